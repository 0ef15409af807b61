//! The ceiling, and the files that hold the large blocks of statements which would exceed it.
//!
//! One step of an operator can ask for gigabytes, as when a join repeats a long value for a whole
//! batch. An allocator cannot refuse without aborting the process. So the block is a mapped file,
//! which the kernel can write out, until the step has ended and the statement can be stopped.

#![allow(unsafe_code, reason = "the standard library does not map files")]

use std::alloc::Layout;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use rustix::fs::{FallocateFlags, fallocate};

use crate::accounts::{self, AccountId, allocated_bytes};

/// A smaller block always lies in memory.
const BLOCK_BYTES_MIN: usize = 1 << 20;
/// A mapping begins at a page, which has at least this size.
const ALIGNMENT_MAX: usize = 4_096;
/// The most files. Their list stays below [`BLOCK_BYTES_MIN`], so it can grow under its own lock.
const MAPPINGS_MAX: usize = 8_192;
/// A statement with less than the ceiling divided by this is not the cause of a shortage.
const SMALL_DIVISOR: usize = 64;
/// Before a block of the ceiling divided by this, free pages go back to the system.
const PURGE_DIVISOR: usize = 32;

static CEILING: OnceLock<Ceiling> = OnceLock::new();
static MAPPINGS: Mutex<Vec<Mapping>> = Mutex::new(Vec::new());
static MAPPED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The most that the process allocates in memory, and where more goes.
#[derive(Debug)]
pub struct Ceiling {
    /// The ceiling itself.
    pub bytes: usize,
    /// The directory of the files, which have no names.
    pub overflow_dir: PathBuf,
    /// The most bytes of all files. Beyond it, and if the disk is full, blocks lie in memory.
    pub overflow_bytes_max: usize,
}

/// Sets the ceiling of the process. Only the first call counts.
pub fn set_ceiling(ceiling: Ceiling) {
    CEILING.get_or_init(|| ceiling);
}

/// Returns the ceiling; `usize::MAX` if there is none.
pub fn ceiling_bytes() -> usize {
    CEILING.get().map_or(usize::MAX, |ceiling| ceiling.bytes)
}

/// Returns whether this thread's account may allocate so much more. A small account always may.
pub fn has_room_for(bytes: usize) -> bool {
    let (ceiling, account) = (ceiling_bytes(), accounts::current());
    let bytes = bytes.saturating_add(account.overflow_bytes());
    allocated_bytes().saturating_add(bytes) <= ceiling
        || account.heap_bytes().saturating_add(bytes) < ceiling / SMALL_DIVISOR
}

/// Leaves the pages of all files to the kernel's cache. Their contents stay.
pub fn release_overflow_pages() {
    if MAPPED_BYTES.load(Ordering::Acquire) == 0 {
        return;
    }
    for mapping in mappings().iter() {
        let block = std::ptr::without_provenance_mut(mapping.address);
        // SAFETY: the lock keeps the range mapped, and a shared mapping is read from its file again.
        unsafe { libc::madvise(block, mapping.size, libc::MADV_DONTNEED) };
    }
}

/// Returns a block in a file, if there is no room for it in place of a block of `replaced` bytes.
#[inline]
pub(crate) fn map(layout: Layout, replaced: usize) -> Option<*mut u8> {
    if layout.size() < BLOCK_BYTES_MIN { None } else { map_large(layout, replaced) }
}

/// Returns whether a block came from [`map`].
#[inline]
pub(crate) fn is_mapped(block: *mut u8, size: usize) -> bool {
    may_be_mapped(size) && mappings().iter().any(|mapping| mapping.address == block.addr())
}

/// Frees a block if it came from [`map`], and returns whether it did.
///
/// # Safety
/// The block is not used again.
#[inline]
pub(crate) unsafe fn unmap(block: *mut u8, size: usize) -> bool {
    if !may_be_mapped(size) || !unlist(block.addr()) {
        return false;
    }
    // SAFETY: this is a whole mapping, which nobody uses.
    unsafe { libc::munmap(block.cast(), size) };
    true
}

/// Returns the pages of a huge block that was just freed to the system, if memory is scarce. The count
/// has room for others at once, and they would fill it while these pages are still there.
#[inline]
pub(crate) fn note_freed(size: usize) {
    if size >= BLOCK_BYTES_MIN
        && size >= ceiling_bytes() / PURGE_DIVISOR
        && allocated_bytes() + size > ceiling_bytes() / 2
    {
        purge_free_pages();
    }
}

struct Mapping {
    address: usize,
    size: usize,
    account: AccountId,
}

fn mappings() -> MutexGuard<'static, Vec<Mapping>> {
    MAPPINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

#[inline]
fn may_be_mapped(size: usize) -> bool {
    size >= BLOCK_BYTES_MIN && MAPPED_BYTES.load(Ordering::Acquire) > 0
}

#[cold]
fn map_large(layout: Layout, replaced: usize) -> Option<*mut u8> {
    let (ceiling, account, size) = (CEILING.get()?, accounts::current(), layout.size());
    if size > replaced && size >= ceiling.bytes / PURGE_DIVISOR {
        purge_free_pages();
    }
    if account == AccountId::NONE
        || size <= replaced
        || has_room_for(size - replaced)
        || layout.align() > ALIGNMENT_MAX
        || MAPPED_BYTES.load(Ordering::Acquire).saturating_add(size) > ceiling.overflow_bytes_max
        || mappings().len() >= MAPPINGS_MAX
    {
        return None;
    }
    let file = tempfile::tempfile_in(&ceiling.overflow_dir).ok()?;
    // A page that the disk has no room for would end the process when it is written.
    fallocate(&file, FallocateFlags::empty(), 0, size as u64).ok()?;
    let (anywhere, access) = (null_mut(), libc::PROT_READ | libc::PROT_WRITE);
    // SAFETY: the kernel chooses the range, and nobody else can open the file.
    let block =
        unsafe { libc::mmap(anywhere, size, access, libc::MAP_SHARED, file.as_raw_fd(), 0) };
    if block == libc::MAP_FAILED {
        return None;
    }
    MAPPED_BYTES.fetch_add(size, Ordering::AcqRel);
    account.add_overflow(size.cast_signed());
    mappings().push(Mapping { address: block.addr(), size, account });
    Some(block.cast())
}

/// jemalloc leaves that to a thread, which comes too late for a statement that frees one huge block after another.
fn purge_free_pages() {
    // This number stands for all arenas. A failure only leaves the pages to that thread.
    let name = c"arena.4096.purge";
    // SAFETY: the command neither reads nor writes a value.
    unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
}

#[cold]
fn unlist(address: usize) -> bool {
    let mut all = mappings();
    let Some(index) = all.iter().position(|mapping| mapping.address == address) else {
        return false;
    };
    let Mapping { size, account, .. } = all.swap_remove(index);
    MAPPED_BYTES.fetch_sub(size, Ordering::AcqRel);
    account.add_overflow(-size.cast_signed());
    true
}
