//! The memory that a query may hold, and its cancellation. All threads of a query share one budget.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::error::{Error, Result};
use crate::series::STALE;

/// Memory is reserved in pieces of this size.
const RESERVED_AT_ONCE_BYTES: usize = 256 << 10;

/// Counts the memory of a query and stops it on request.
pub struct Budget {
    bytes_max: usize,
    used_bytes: AtomicUsize,
    reserved_bytes: AtomicUsize,
    reserve: Box<dyn Fn(usize) -> bool + Send + Sync>,
    is_cancelled: AtomicBool,
}

impl Budget {
    /// Makes a budget of so many values of 8 bytes. `reserve` is asked for more bytes whenever the query reaches a new
    /// peak; if it refuses, the query stops.
    pub fn new(values_max: usize, reserve: impl Fn(usize) -> bool + Send + Sync + 'static) -> Self {
        Self {
            bytes_max: values_max.saturating_mul(size_of::<f64>()),
            used_bytes: AtomicUsize::new(0),
            reserved_bytes: AtomicUsize::new(0),
            reserve: Box::new(reserve),
            is_cancelled: AtomicBool::new(false),
        }
    }

    /// Stops the query at its next check.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Relaxed);
    }

    /// Fails with [`Error::Stopped`] if the query was cancelled.
    pub fn check(&self) -> Result<()> {
        if self.is_cancelled.load(Relaxed) { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Counts more bytes. Fails above the limit, if the memory is refused, or if the query was cancelled.
    pub fn take(&self, bytes: usize) -> Result<()> {
        self.check()?;
        let used = self.used_bytes.fetch_add(bytes, Relaxed) + bytes;
        if used > self.bytes_max {
            return Err(Error::Limit(
                "query processing would load too many samples into memory in query execution"
                    .to_owned(),
            ));
        }
        let wanted = used.next_multiple_of(RESERVED_AT_ONCE_BYTES);
        let reserved = self.reserved_bytes.fetch_max(wanted, Relaxed);
        if wanted > reserved && !(self.reserve)(wanted - reserved) {
            return Err(Error::Stopped);
        }
        Ok(())
    }

    /// Stops counting bytes that were taken.
    pub fn release(&self, bytes: usize) {
        self.used_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Returns a counted row without values.
    pub(crate) fn row(&self, steps: usize) -> Result<Vec<f64>> {
        self.filled(steps, STALE)
    }

    /// Returns a counted row of one value.
    pub(crate) fn filled<T: Clone>(&self, steps: usize, value: T) -> Result<Vec<T>> {
        self.take(steps * size_of::<T>())?;
        Ok(vec![value; steps])
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }

    /// Sets the count after an expression has freed its operands. No other thread may be at work.
    pub(crate) fn settle(&self, used_bytes: usize) -> Result<()> {
        self.used_bytes.store(0, Relaxed);
        self.take(used_bytes)
    }
}
