//! Runs long work at a low priority, so that writes and queries get the processors first.

/// Beside one busy thread, such work still gets a tenth of a processor.
const NICENESS_STEPS: i32 = 10;

/// Blocks until the work is done. It gets a thread of its own, because only root may raise a priority again.
pub(crate) fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> std::io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("low-priority".to_owned()).spawn_scoped(
            scope,
            || {
                // Elsewhere it would apply to the whole process.
                if cfg!(target_os = "linux")
                    && let Err(error) = rustix::process::nice(NICENESS_STEPS)
                {
                    tracing::debug!(%error, "a thread keeps its priority");
                }
                work()
            },
        )?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}
