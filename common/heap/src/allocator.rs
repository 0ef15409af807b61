//! The allocator that counts. It passes each request on, unless the block has to go to a file.

#![allow(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout};

use tikv_jemallocator::Jemalloc;

use crate::{accounts, overflow};

/// Its code is compiled where it is declared, and this crate is optimized in every profile.
#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Counts what jemalloc hands out.
struct Counting;

// SAFETY: each block comes from jemalloc or from `overflow::map`, which both honour its layout, and
// goes back to where it came from. Nothing here unwinds.
unsafe impl GlobalAlloc for Counting {
    #[inline(always)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = overflow::map(layout, 0) {
            return block;
        }
        // SAFETY: the caller's promises are those that jemalloc needs.
        counted(unsafe { Jemalloc.alloc(layout) }, layout.size())
    }

    #[inline(always)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // A new file reads as zeros.
        if let Some(block) = overflow::map(layout, 0) {
            return block;
        }
        // SAFETY: as in `alloc`.
        counted(unsafe { Jemalloc.alloc_zeroed(layout) }, layout.size())
    }

    #[inline(always)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller has given up the block. If it is no mapping, it came from jemalloc.
        unsafe {
            if !overflow::unmap(block, layout.size()) {
                accounts::remove(block.addr(), layout.size());
                Jemalloc.dealloc(block, layout);
                overflow::note_freed(layout.size());
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises that `size` makes a valid layout with this alignment.
        let resized = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        let moved = if overflow::is_mapped(block, layout.size()) {
            // SAFETY: as in `alloc`.
            Some(unsafe { self.alloc(resized) })
        } else {
            overflow::map(resized, layout.size())
        };
        if let Some(moved) = moved {
            if !moved.is_null() {
                // SAFETY: both blocks are live, apart, and at least so long.
                unsafe {
                    moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                    self.dealloc(block, layout);
                }
            }
            return moved;
        }
        // Before the call: afterwards another thread may own the address.
        accounts::remove(block.addr(), layout.size());
        // SAFETY: the block came from jemalloc, with this layout.
        let moved =
            accounts::while_moving(size, || unsafe { Jemalloc.realloc(block, layout, size) });
        if moved.is_null() {
            accounts::add(block.addr(), layout.size());
        }
        let moved = counted(moved, size);
        overflow::note_freed(layout.size());
        moved
    }
}

#[inline]
fn counted(block: *mut u8, size: usize) -> *mut u8 {
    if !block.is_null() {
        accounts::add(block.addr(), size);
    }
    block
}

#[cfg(test)]
mod tests {
    use crate::{Account, AccountId, Ceiling, charge_to, measure};

    #[test]
    fn a_large_block_counts_for_its_account_until_any_thread_frees_it() {
        let account = Account::open();
        charge_to(account.id());
        let (block, bytes) = measure(|| vec![1_u8; 100_000]);
        charge_to(AccountId::NONE);
        assert_eq!((bytes, account.heap_bytes()), (100_000, 100_000));
        std::thread::spawn(move || drop(block)).join().unwrap();
        assert_eq!(account.heap_bytes(), 0);
    }

    #[test]
    fn a_block_beyond_the_ceiling_keeps_its_bytes_in_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let overflow_dir = directory.path().to_owned();
        crate::set_ceiling(Ceiling { bytes: 8 << 20, overflow_dir, overflow_bytes_max: 64 << 20 });
        let account = Account::open();
        charge_to(account.id());
        let mut block = vec![1_u8; 2 << 20];
        block.resize(16 << 20, 2);
        crate::release_overflow_pages();
        block.resize(32 << 20, 3);
        assert_eq!((account.overflow_bytes(), account.heap_bytes() >> 20), (32 << 20, 0));
        assert_eq!([0, 2 << 20, 16 << 20].map(|at| block[at]), [1, 2, 3]);
        let beyond_the_limit = vec![4_u8; 40 << 20];
        assert_eq!((account.overflow_bytes(), account.heap_bytes() >> 20), (32 << 20, 40));
        drop(std::hint::black_box(beyond_the_limit));
        block.truncate(1);
        block.shrink_to_fit();
        assert_eq!((account.overflow_bytes(), block), (0, vec![1]));
    }
}
