//! Gives back the pages that deep recursion has left in the stack of a thread.
//!
//! No account has them, and each thread that has planned a very deep statement would keep some 30 MiB.

#![allow(unsafe_code, reason = "the standard library does not tell where a stack lies")]

use std::mem::MaybeUninit;
use std::ops::Range;

/// So much below the caller's frame stays, and up to as much again. It is a multiple of every size of a page.
const KEPT_BYTES: usize = 1 << 20;

thread_local! {
    static STACK: Range<usize> = own_stack().unwrap_or_default();
}

/// Releases the part of this thread's stack that lies far below the caller. It takes one system call.
#[inline(never)]
pub fn release_unused_stack() {
    let stack = STACK.with(Range::clone);
    let frame = std::hint::black_box(&raw const stack).addr();
    let unused = stack.start..(frame / KEPT_BYTES).saturating_sub(1) * KEPT_BYTES;
    // A recursion may have moved to a stack of its own. Its callers then still use this one.
    if stack.contains(&frame) && !unused.is_empty() {
        let start = std::ptr::without_provenance_mut(unused.start);
        // SAFETY: the range is a part of this thread's stack, which grows downwards and has no frame there.
        unsafe { libc::madvise(start, unused.len(), libc::MADV_DONTNEED) };
    }
}

/// Returns `None` for the main thread: its stack grows on demand, and other mappings may lie in its range.
fn own_stack() -> Option<Range<usize>> {
    let (mut attributes, mut start, mut size) = (MaybeUninit::uninit(), std::ptr::null_mut(), 0);
    // SAFETY: the attributes are read and destroyed only once they have been filled in.
    unsafe {
        if libc::syscall(libc::SYS_gettid) == libc::c_long::from(libc::getpid())
            || libc::pthread_getattr_np(libc::pthread_self(), attributes.as_mut_ptr()) != 0
        {
            return None;
        }
        let failure =
            libc::pthread_attr_getstack(attributes.as_ptr(), &raw mut start, &raw mut size);
        libc::pthread_attr_destroy(attributes.as_mut_ptr());
        (failure == 0).then(|| start.addr()..start.addr() + size)
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    /// Returns an address near the end of a large frame, which a release within it has left whole.
    #[inline(never)]
    fn use_large_frame() -> usize {
        let mut frame = [1_u8; 8 * KEPT_BYTES];
        let address = black_box(&mut frame).as_ptr().addr();
        release_unused_stack();
        assert!(!black_box(&frame).contains(&0));
        address.next_multiple_of(KEPT_BYTES)
    }

    fn is_resident(page: usize) -> bool {
        let (page, mut state) = (std::ptr::without_provenance_mut(page), 0);
        // SAFETY: one page has one byte of state.
        let failure = unsafe { libc::mincore(page, 1, &raw mut state) };
        assert_eq!(failure, 0);
        state & 1 == 1
    }

    #[test]
    fn the_pages_of_a_frame_are_released_once_it_has_ended() {
        let thread = std::thread::Builder::new().stack_size(32 * KEPT_BYTES).spawn(|| {
            let page = use_large_frame();
            let before = is_resident(page);
            release_unused_stack();
            (before, is_resident(page))
        });
        assert_eq!(thread.unwrap().join().unwrap(), (true, false));
    }
}
