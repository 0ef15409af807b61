//! The results of one run, as many as an alert has room for.
//!
//! Beyond that the first by their labels stay, so that each run keeps the same ones in whatever
//! order its query gives them.

use crate::alert::Labels;

/// The most instances of an alert, given enough memory.
pub const INSTANCES_MAX: usize = 20_000;
const INSTANCES_MIN: usize = 1_000;
/// The memory of queries that allows one instance. A run holds several copies, and their messages.
const MEMORY_BYTES_PER_INSTANCE: usize = 32 << 10;
/// The most bytes of their labels and annotations, given enough memory.
const STATE_BYTES_MAX: usize = 8 << 20;
const STATE_BYTES_MIN: usize = 2 << 20;
const MEMORY_BYTES_PER_STATE_BYTE: usize = 64;
/// Results beyond so many times the capacity are only counted.
const COMPARED_FACTOR: usize = 10;

/// The labels and values that the query of an alert has given.
#[derive(Debug)]
pub struct Results {
    pub(crate) samples: Vec<(Labels, f64)>,
    /// Includes those that were left out.
    pub(crate) count: usize,
    pub(crate) capacity: Capacity,
    size_bytes: usize,
}

/// The room for the active instances of an alert. The resolved ones have as much again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    count: usize,
    pub(crate) bytes: usize,
}

impl Results {
    /// Takes the memory that queries may have.
    pub fn new(memory_bytes: usize) -> Self {
        let capacity = Capacity {
            count: (memory_bytes / MEMORY_BYTES_PER_INSTANCE).clamp(INSTANCES_MIN, INSTANCES_MAX),
            bytes: (memory_bytes / MEMORY_BYTES_PER_STATE_BYTE)
                .clamp(STATE_BYTES_MIN, STATE_BYTES_MAX),
        };
        Self { samples: Vec::new(), count: 0, capacity, size_bytes: 0 }
    }

    /// Adds `count` results, which `sample` reads by their index.
    ///
    /// # Errors
    /// That of `sample`.
    pub fn extend<E>(
        &mut self,
        count: usize,
        sample: impl Fn(usize) -> Result<(Labels, f64), E>,
    ) -> Result<(), E> {
        let wanted = (COMPARED_FACTOR * self.capacity.count).saturating_sub(self.count);
        self.count += count;
        for index in 0..count.min(wanted) {
            let (labels, value) = sample(index)?;
            self.size_bytes += values_bytes(&labels);
            self.samples.push((labels, value));
            if self.samples.len() > 2 * self.capacity.count
                || self.size_bytes > 2 * self.capacity.bytes
            {
                self.trim();
            }
        }
        Ok(())
    }

    /// Sorts the results, and drops those that do not fit. Call it after the last one.
    pub fn trim(&mut self) {
        let mut room = self.capacity;
        self.samples.sort_by(|one, other| one.0.cmp(&other.0));
        self.samples.retain(|(labels, _)| room.take(values_bytes(labels)));
        self.size_bytes = self.capacity.bytes - room.bytes;
    }
}

impl Capacity {
    /// Takes the room for one instance, and returns whether there was enough.
    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        let fits = self.count > 0 && bytes <= self.bytes;
        if fits {
            *self = Self { count: self.count - 1, bytes: self.bytes - bytes };
        }
        fits
    }
}

fn values_bytes(labels: &Labels) -> usize {
    labels.values().map(String::len).sum()
}
