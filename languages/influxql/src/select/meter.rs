//! Counts the memory of a statement and lets the caller stop it.

use crate::error::Result;

/// The caller is asked for memory in steps of this size.
const STEP_BYTES: usize = 256 << 10;

/// The memory that a statement holds.
pub struct Meter {
    supervise: Box<dyn FnMut(usize) -> Result<()> + Send>,
    bytes: usize,
    reserved_bytes: usize,
}

impl Meter {
    /// `supervise` is called with the bytes that the statement needs in all: when they change, and
    /// regularly during long work. An error that it returns ends the statement.
    pub fn new(supervise: impl FnMut(usize) -> Result<()> + Send + 'static) -> Self {
        Self { supervise: Box::new(supervise), bytes: 0, reserved_bytes: 0 }
    }

    /// Returns the bytes in use.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Gives back all but `bytes`.
    pub fn release_to(&mut self, bytes: usize) {
        self.bytes = bytes;
        self.reserved_bytes = self.reserved_bytes.min(bytes.saturating_add(STEP_BYTES));
    }

    /// Counts more memory.
    pub fn add(&mut self, bytes: usize) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= self.reserved_bytes {
            return Ok(());
        }
        self.reserved_bytes = self.bytes.saturating_add(STEP_BYTES);
        self.check()
    }

    /// Asks the caller whether to go on.
    pub fn check(&mut self) -> Result<()> {
        (self.supervise)(self.reserved_bytes)
    }
}
