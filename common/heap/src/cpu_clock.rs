//! The processor time of a thread. It is here because only this crate may call the C library.

#![allow(unsafe_code, reason = "the standard library has no such clock")]

use std::time::Duration;

/// Returns how long this thread has computed. It takes one system call.
pub fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to this structure, and leaves it as it is if it fails.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_not_charged_for_the_work_of_another() {
        const WORK: Duration = Duration::from_millis(50);
        let before = thread_cpu_time();
        let compute = || (0..100_000_000).any(|_| thread_cpu_time() >= WORK);
        assert!(std::thread::spawn(compute).join().unwrap());
        assert!(thread_cpu_time() - before < WORK / 2);
    }
}
