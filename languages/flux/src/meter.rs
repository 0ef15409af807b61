//! Counts the memory and the work of a script, and lets the caller stop it.
//!
//! The steps of a stream hold memory side by side, so each has a reservation of its own.

use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;

use crate::error::Result;

/// The caller is asked whether to go on after this many rows, calls or elements.
const WORK_BETWEEN_CHECKS: usize = 4096;
/// Going over this many bytes counts as much work as a row.
const BYTES_PER_WORK: usize = 32;
/// No single request is larger, so that sums cannot overflow.
const REQUEST_BYTES_MAX: usize = usize::MAX >> 8;

/// The memory and the work of a script.
#[derive(Clone)]
pub struct Meter(Rc<Counters>);

struct Counters {
    memory: RefCell<influxql::Meter>,
    work: Cell<usize>,
}

/// Memory that is given back when this is dropped.
pub(crate) struct Reservation {
    meter: Meter,
    bytes: Cell<usize>,
}

impl Meter {
    /// Shares a meter between the steps of a script.
    #[must_use]
    pub fn new(meter: influxql::Meter) -> Self {
        Self(Rc::new(Counters { memory: RefCell::new(meter), work: Cell::new(0) }))
    }

    /// Counts work, and fails if the script has to stop.
    #[inline]
    pub(crate) fn work(&self, amount: usize) -> Result<()> {
        let work = self.0.work.get().saturating_add(amount);
        if work < WORK_BETWEEN_CHECKS {
            self.0.work.set(work);
            return Ok(());
        }
        self.0.work.set(0);
        Ok(self.inner().check()?)
    }

    pub(crate) fn work_on_bytes(&self, bytes: usize) -> Result<()> {
        self.work(1 + bytes / BYTES_PER_WORK)
    }

    pub(crate) fn reservation(&self) -> Reservation {
        Reservation { meter: self.clone(), bytes: Cell::new(0) }
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<Reservation> {
        let reservation = self.reservation();
        reservation.grow(bytes)?;
        Ok(reservation)
    }

    /// Lends the meter to InfluxQL's code, and gives back the memory which that has counted.
    pub(crate) fn lend<T>(&self, borrower: impl FnOnce(&mut influxql::Meter) -> T) -> T {
        let mut meter = self.inner();
        let bytes = meter.bytes();
        let result = borrower(&mut meter);
        meter.release_to(bytes);
        result
    }

    fn inner(&self) -> RefMut<'_, influxql::Meter> {
        self.0.memory.borrow_mut()
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(crate) fn grow(&self, bytes: usize) -> Result<()> {
        let bytes = bytes.min(REQUEST_BYTES_MAX);
        self.bytes.set(self.bytes.get() + bytes);
        self.meter.inner().add(bytes)?;
        self.meter.work_on_bytes(bytes)
    }

    pub(crate) fn shrink_to(&self, bytes: usize) {
        if bytes < self.bytes.get() {
            let mut meter = self.meter.inner();
            let rest = meter.bytes().saturating_sub(self.bytes.replace(bytes) - bytes);
            meter.release_to(rest);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
