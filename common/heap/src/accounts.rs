//! The bytes of the process, and of each account.
//!
//! A large block belongs to the account that allocated it, whichever thread frees it: batches are
//! freed by connections, and written rows by storage. Small blocks are summed in each thread first,
//! and count for the account that is current when they are allocated or freed.
//! Nothing here allocates or panics.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicU32};

/// The least size of a large block. No two of them begin within so many bytes.
const LARGE_BYTES: usize = 16 << 10;
/// A thread publishes the sum of its small blocks when it has changed by so much.
const PENDING_BYTES_MAX: usize = 64 << 10;
/// The most accounts that are open at once. Further ones stay at 0 bytes.
const SLOTS_COUNT: usize = 1 << 14;
/// Covers 64 GiB of addresses. Blocks that share an entry may count for the wrong account.
const OWNERS_COUNT: usize = 1 << 22;

static TOTAL: AtomicIsize = AtomicIsize::new(0);
static NEXT_ID: AtomicU32 = AtomicU32::new(1);
static SLOTS: [Slot; SLOTS_COUNT] = [const { Slot::free() }; SLOTS_COUNT];
/// The account of each large block, by its address. Only the pages in use take memory.
static OWNERS: [AtomicU32; OWNERS_COUNT] = [const { AtomicU32::new(0) }; OWNERS_COUNT];

thread_local! {
    static THREAD: ThreadCount = const {
        ThreadCount {
            pending: Cell::new(0),
            pending_max: Cell::new(0),
            published: Cell::new(0),
            account: Cell::new(AccountId::NONE),
        }
    };
    static EXIT: PublishAtExit = const { PublishAtExit };
}

/// Names an account, also after it is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountId(u32);

impl AccountId {
    /// What threads are charged to outside of statements.
    pub const NONE: Self = Self(0);

    fn slot(self) -> Option<&'static Slot> {
        let slot = &SLOTS[self.0 as usize % SLOTS_COUNT];
        (self != Self::NONE && slot.id.load(Relaxed) == self.0).then_some(slot)
    }

    pub(crate) fn heap_bytes(self) -> usize {
        self.slot().map_or(0, |slot| not_negative(&slot.heap))
    }

    pub(crate) fn overflow_bytes(self) -> usize {
        self.slot().map_or(0, |slot| not_negative(&slot.overflow))
    }

    fn add_heap(self, bytes: isize) {
        TOTAL.fetch_add(bytes, Relaxed);
        if let Some(slot) = self.slot() {
            slot.heap.fetch_add(bytes, Relaxed);
        }
    }

    pub(crate) fn add_overflow(self, bytes: isize) {
        if let Some(slot) = self.slot() {
            slot.overflow.fetch_add(bytes, Relaxed);
        }
    }
}

/// The memory that one statement has allocated and not freed. Dropping it closes it.
#[derive(Debug)]
pub struct Account(AccountId);

impl Account {
    /// Opens an empty account.
    pub fn open() -> Self {
        for _ in 0..SLOTS_COUNT {
            let id = NEXT_ID.fetch_add(1, Relaxed);
            let slot = &SLOTS[id as usize % SLOTS_COUNT];
            if id != 0 && slot.id.compare_exchange(0, id, Relaxed, Relaxed).is_ok() {
                slot.heap.store(0, Relaxed);
                slot.overflow.store(0, Relaxed);
                return Self(AccountId(id));
            }
        }
        Self(AccountId::NONE)
    }

    /// Returns what [`charge_to`] takes.
    pub fn id(&self) -> AccountId {
        self.0
    }

    /// Returns its bytes in memory.
    pub fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    /// Returns its bytes in files, because they would have exceeded the ceiling.
    pub fn overflow_bytes(&self) -> usize {
        self.0.overflow_bytes()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        if let Some(slot) = self.0.slot() {
            slot.id.store(0, Relaxed);
        }
    }
}

/// Returns the bytes that the process has allocated in memory and not freed.
pub fn allocated_bytes() -> usize {
    not_negative(&TOTAL)
}

/// Charges what this thread allocates from now on to an account. Returns the previous one.
pub fn charge_to(account: AccountId) -> AccountId {
    THREAD.with(|thread| {
        if thread.account.get() != account {
            thread.publish();
        }
        thread.account.replace(account)
    })
}

/// Returns what `make` returns, and the bytes that it has allocated on this thread and not freed.
pub fn measure<T>(make: impl FnOnce() -> T) -> (T, usize) {
    let before = THREAD.with(ThreadCount::balance);
    let made = make();
    (made, THREAD.with(ThreadCount::balance).wrapping_sub(before).max(0).unsigned_abs())
}

pub(crate) fn current() -> AccountId {
    THREAD.with(|thread| thread.account.get())
}

/// Counts a block that was just allocated.
#[inline]
pub(crate) fn add(address: usize, size: usize) {
    THREAD.with(|thread| {
        if size < LARGE_BYTES {
            return thread.add_small(size.cast_signed());
        }
        owner_of(address).store(thread.account.get().0, Relaxed);
        thread.add_to(thread.account.get(), size.cast_signed());
    });
}

/// Takes off a block that is about to be freed.
#[inline]
pub(crate) fn remove(address: usize, size: usize) {
    THREAD.with(|thread| {
        if size < LARGE_BYTES {
            return thread.add_small(-size.cast_signed());
        }
        thread.add_to(AccountId(owner_of(address).load(Relaxed)), -size.cast_signed());
    });
}

/// Counts a large block for the process while it is copied, so that no other thread takes its room.
#[inline]
pub(crate) fn while_moving<T>(size: usize, copy: impl FnOnce() -> T) -> T {
    if size < LARGE_BYTES {
        return copy();
    }
    TOTAL.fetch_add(size.cast_signed(), Relaxed);
    let moved = copy();
    TOTAL.fetch_sub(size.cast_signed(), Relaxed);
    moved
}

fn owner_of(address: usize) -> &'static AtomicU32 {
    &OWNERS[address / LARGE_BYTES % OWNERS_COUNT]
}

/// A count is negative if it has freed more than others allocated for it.
fn not_negative(bytes: &AtomicIsize) -> usize {
    bytes.load(Relaxed).max(0).unsigned_abs()
}

struct Slot {
    /// 0 while it is free.
    id: AtomicU32,
    heap: AtomicIsize,
    overflow: AtomicIsize,
}

impl Slot {
    const fn free() -> Self {
        Self { id: AtomicU32::new(0), heap: AtomicIsize::new(0), overflow: AtomicIsize::new(0) }
    }
}

/// It has no destructor, so it outlives those of the thread, which free memory too.
struct ThreadCount {
    pending: Cell<isize>,
    /// 0 until [`PublishAtExit`] is registered, and again once it has run.
    pending_max: Cell<usize>,
    published: Cell<isize>,
    account: Cell<AccountId>,
}

impl ThreadCount {
    #[inline]
    fn add_small(&self, bytes: isize) {
        let pending = self.pending.get().wrapping_add(bytes);
        self.pending.set(pending);
        if pending.unsigned_abs() > self.pending_max.get() {
            self.publish();
        }
    }

    #[cold]
    fn publish(&self) {
        self.add_to(self.account.get(), self.pending.replace(0));
        if self.pending_max.get() == 0 && EXIT.try_with(|_| ()).is_ok() {
            self.pending_max.set(PENDING_BYTES_MAX);
        }
    }

    fn add_to(&self, account: AccountId, bytes: isize) {
        self.published.set(self.published.get().wrapping_add(bytes));
        account.add_heap(bytes);
    }

    fn balance(&self) -> isize {
        self.published.get().wrapping_add(self.pending.get())
    }
}

/// Without it, the total would drift with each thread that ends.
struct PublishAtExit;

impl Drop for PublishAtExit {
    fn drop(&mut self) {
        THREAD.with(|thread| {
            thread.pending_max.set(0);
            thread.publish();
        });
    }
}
