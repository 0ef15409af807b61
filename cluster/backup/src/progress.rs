//! How far a backup, a restore or a removal is, for people.

use std::fmt;

use parking_lot::Mutex;

/// The step that a statement is at.
#[derive(Debug, Default)]
pub struct Progress {
    step: Mutex<Step>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Step {
    doing: &'static str,
    bytes: u64,
    /// 0 if it is not known.
    total_bytes: u64,
}

impl Progress {
    pub(crate) fn begin(&self, doing: &'static str, total_bytes: u64) {
        *self.step.lock() = Step { doing, bytes: 0, total_bytes };
    }

    pub(crate) fn add(&self, bytes: u64) {
        self.step.lock().bytes += bytes;
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Step { doing, bytes, total_bytes } = *self.step.lock();
        f.write_str(if doing.is_empty() { "reading the store" } else { doing })?;
        match (bytes, total_bytes) {
            (0, 0) => Ok(()),
            (_, 0) => write!(f, ": {} MiB", bytes >> 20),
            _ => write!(f, ": {} of {} MiB", bytes >> 20, total_bytes.div_ceil(1 << 20)),
        }
    }
}
