//! Divides a pool of memory among operators, by what each can do when it is refused.
//!
//! DataFusion's `FairSpillPool` gives all free memory to the operators that can spill. The merge
//! above them then fails, although it needs only a few batches. Here they share up to three
//! quarters of what the others leave. A refusal that could free no memory is not given: the rows exist already,
//! and the watchdog guards the ceiling.

use datafusion::common::{DataFusionError, Result, human_readable_size};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use parking_lot::Mutex;

/// The batches that scans decode are not reserved. A small pool must leave room for them below the ceiling.
const SCAN_BYTES: usize = 32 << 20;

/// The reservations of one pool. Its size is an argument, because a tenant's quota can change.
#[derive(Debug, Default)]
pub(super) struct MemoryLedger(Mutex<Totals>);

#[derive(Debug, Default)]
struct Totals {
    held_bytes: usize,
    spillable_bytes: usize,
    merge_bytes: usize,
    spilling_count: usize,
    sort_count: usize,
}

/// How a consumer uses its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    /// It holds all its rows, and fails if it is refused: a join, a window, a cursor.
    Holds,
    /// It writes its rows to disk if it is refused: a sort, a grouping, an exchange.
    Spills,
    /// It merges the runs of one sort. It opens further spilled runs until it is refused. But it
    /// fails if it is refused the runs in memory, which are at most what that sort has held.
    MergesRuns,
    /// It merges sorted partitions, and holds about one batch of each.
    MergesPartitions,
}

impl MemoryLedger {
    pub(super) fn register(&self, consumer: &MemoryConsumer) {
        if let Some(count) = self.0.lock().count_of(Usage::from_consumer(consumer)) {
            *count += 1;
        }
    }

    pub(super) fn unregister(&self, consumer: &MemoryConsumer) {
        if let Some(count) = self.0.lock().count_of(Usage::from_consumer(consumer)) {
            *count -= 1;
        }
    }

    pub(super) fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        *self.0.lock().bytes_of(Usage::from_consumer(reservation.consumer())) += additional;
    }

    pub(super) fn shrink(&self, reservation: &MemoryReservation, freed: usize) {
        *self.0.lock().bytes_of(Usage::from_consumer(reservation.consumer())) -= freed;
    }

    /// Grows a reservation within a pool of `size_bytes`.
    ///
    /// # Errors
    /// `ResourcesExhausted` if the consumer has to spill or to fail.
    pub(super) fn try_grow(
        &self,
        size_bytes: usize,
        reservation: &MemoryReservation,
        additional: usize,
    ) -> Result<()> {
        let usage = Usage::from_consumer(reservation.consumer());
        let (mut totals, reserved) = (self.0.lock(), reservation.size());
        if additional > totals.available(size_bytes, usage, reserved) {
            return Err(DataFusionError::ResourcesExhausted(format!(
                "{} has {} and needs {} more, but queries use {} of {}",
                reservation.consumer().name(),
                human_readable_size(reserved),
                human_readable_size(additional),
                human_readable_size(totals.reserved()),
                human_readable_size(size_bytes),
            )));
        }
        *totals.bytes_of(usage) += additional;
        Ok(())
    }

    pub(super) fn reserved(&self) -> usize {
        self.0.lock().reserved()
    }
}

impl Totals {
    /// Returns by how many bytes a reservation of `reserved` ones may grow.
    fn available(&self, size_bytes: usize, usage: Usage, reserved: usize) -> usize {
        let unheld_bytes = size_bytes.saturating_sub(self.held_bytes);
        let shared_bytes = spillable_part(unheld_bytes);
        let rest_of_share = |count: usize| (shared_bytes / count.max(1)).saturating_sub(reserved);
        match usage {
            Usage::Holds => {
                let others = self.spillable_bytes + self.merge_bytes;
                unheld_bytes.saturating_sub(others.min(spillable_part(size_bytes)))
            }
            Usage::MergesPartitions => usize::MAX,
            // No operator can work with less than one batch.
            Usage::Spills | Usage::MergesRuns if reserved == 0 => usize::MAX,
            Usage::Spills => rest_of_share(self.spilling_count),
            Usage::MergesRuns => {
                rest_of_share(self.sort_count).max(shared_bytes.saturating_sub(self.merge_bytes))
            }
        }
    }

    fn reserved(&self) -> usize {
        self.held_bytes + self.spillable_bytes + self.merge_bytes
    }

    fn bytes_of(&mut self, usage: Usage) -> &mut usize {
        match usage {
            Usage::Holds => &mut self.held_bytes,
            Usage::Spills => &mut self.spillable_bytes,
            Usage::MergesRuns | Usage::MergesPartitions => &mut self.merge_bytes,
        }
    }

    fn count_of(&mut self, usage: Usage) -> Option<&mut usize> {
        match usage {
            Usage::Spills => Some(&mut self.spilling_count),
            Usage::MergesRuns => Some(&mut self.sort_count),
            Usage::Holds | Usage::MergesPartitions => None,
        }
    }
}

impl Usage {
    /// DataFusion tells a merge from other consumers only by its name.
    fn from_consumer(consumer: &MemoryConsumer) -> Self {
        let name = consumer.name();
        if consumer.can_spill() {
            Self::Spills
        } else if name.starts_with("ExternalSorterMerge[") {
            Self::MergesRuns
        } else if name.starts_with("SortPreservingMergeExec[")
            || name.starts_with("RepartitionExec[Merge ")
        {
            Self::MergesPartitions
        } else {
            Self::Holds
        }
    }
}

/// Returns how many of some bytes sorts and groupings may take. The rest is kept for operators that
/// cannot spill.
fn spillable_part(bytes: usize) -> usize {
    (bytes / 4 * 3).saturating_sub(SCAN_BYTES).max(bytes / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_that_spill_leave_half_of_a_small_pool_and_a_quarter_of_a_large_one() {
        let totals = Totals { spillable_bytes: 900, spilling_count: 2, ..Totals::default() };
        assert_eq!(totals.available(1_000, Usage::Spills, 200), 50);
        assert_eq!(totals.available(1_000, Usage::Holds, 0), 500);
        assert_eq!(spillable_part(4 << 30), (3 << 30) - SCAN_BYTES);
    }

    #[test]
    fn a_merge_gets_its_share_although_another_has_taken_all() {
        let totals = Totals { merge_bytes: 500, sort_count: 2, ..Totals::default() };
        assert_eq!(totals.available(1_000, Usage::MergesRuns, 450), 0);
        assert_eq!(totals.available(1_000, Usage::MergesRuns, 50), 200);
    }

    #[test]
    fn a_full_pool_refuses_no_first_batch_of_a_sort() {
        let totals = Totals { held_bytes: 1_000, spilling_count: 1, ..Totals::default() };
        assert_eq!(totals.available(1_000, Usage::Spills, 0), usize::MAX);
        assert_eq!(totals.available(1_000, Usage::Spills, 1), 0);
        assert_eq!(totals.available(1_000, Usage::Holds, 0), 0);
    }
}
