//! Keeps the first rows of many probes out of rows that come in any order.
//!
//! Memory: the rows that some probe needs, and about as many again.

use std::ops::Range;

use cluster::Ends;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::compute::interleave;
use datafusion::arrow::row::Rows;
use datafusion::common::{HashMap, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use model::TimeRange;
use model::points::array_bytes;

/// So many bytes may gather before the rows that no probe needs are dropped.
const SPARE_BYTES: usize = 2 << 20;

/// The probes of the outer rows with equal keys.
#[derive(Clone)]
pub(super) struct KeyProbes {
    /// The keys in Arrow's row format.
    pub(super) key: Box<[u8]>,
    pub(super) probes: Vec<Probe>,
}

/// The times in which an outer row looks for rows.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) outer_row: usize,
    pub(super) times: TimeRange,
}

/// A batch of the table's rows.
pub(super) struct ScannedRows {
    /// The last one is binary, and orders the rows of one time.
    pub(super) columns: Vec<ArrayRef>,
    pub(super) keys: Option<Rows>,
    pub(super) times: Vec<i64>,
    /// Which rows meet the query's other conditions; `None` if all do.
    pub(super) passing: Option<BooleanArray>,
}

#[derive(Clone, Copy)]
pub(super) struct Candidate {
    time: i64,
    batch: usize,
    pub(super) row: usize,
    pub(super) passes: bool,
}

pub(super) struct Candidates<'a> {
    ends: Ends,
    places: HashMap<&'a [u8], usize>,
    keys: Vec<KeyCandidates>,
    batches: Vec<Vec<ArrayRef>>,
    memory: MemoryReservation,
    settled_bytes: usize,
}

struct KeyCandidates {
    /// For each probe, the times in which a further row could be one of its first.
    ranges: Vec<TimeRange>,
    hull: TimeRange,
    rows: Vec<Candidate>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(all: &'a [KeyProbes], ends: Ends, memory: MemoryReservation) -> Self {
        let keys = all.iter().map(|one| {
            let ranges: Vec<TimeRange> = one.probes.iter().map(|probe| probe.times).collect();
            KeyCandidates { hull: hull(ranges.iter().copied()), ranges, rows: Vec::new() }
        });
        let places = all.iter().map(|one| one.key.as_ref()).zip(0..).collect();
        Self { ends, places, keys: keys.collect(), batches: Vec::new(), memory, settled_bytes: 0 }
    }

    /// Returns the ranges of a key that may still need rows of some times.
    pub(super) fn open_ranges(&self, key: usize, times: TimeRange) -> Vec<TimeRange> {
        self.keys[key].ranges.iter().filter(|range| range.overlaps(&times)).copied().collect()
    }

    pub(super) fn add(&mut self, rows: ScannedRows) -> Result<()> {
        let (batch, mut added) = (self.batches.len(), 0);
        for (row, time) in rows.times.into_iter().enumerate() {
            let key = rows.keys.as_ref().map_or(&[][..], |keys| keys.row(row).data());
            if let Some(key) = self.places.get(key).map(|at| &mut self.keys[*at])
                && key.hull.contains(time)
            {
                let passing = rows.passing.as_ref();
                let passes = passing.is_none_or(|all| all.is_valid(row) && all.value(row));
                key.rows.push(Candidate { time, batch, row, passes });
                added += 1;
            }
        }
        if added > 0 {
            self.hold(rows.columns, added)?;
        }
        if self.memory.size() > 2 * self.settled_bytes + SPARE_BYTES {
            self.settle()?;
        }
        Ok(())
    }

    fn hold(&mut self, columns: Vec<ArrayRef>, candidates: usize) -> Result<()> {
        let bytes: usize = columns.iter().map(array_bytes).sum();
        self.batches.push(columns);
        self.memory.try_grow(bytes + candidates * size_of::<Candidate>())
    }

    /// Sorts the rows, keeps the needed ones as one batch, and narrows the ranges that have enough.
    pub(super) fn settle(&mut self) -> Result<()> {
        if self.memory.size() == self.settled_bytes {
            return Ok(());
        }
        let batches = std::mem::take(&mut self.batches);
        let ties = batches.iter().filter_map(|columns| columns.last());
        let ties: Vec<_> = ties.map(AsArray::as_binary::<i32>).collect();
        // Inverting all bits reverses the order of integers.
        let (invert, mut picks) = (-i64::from(self.ends.is_backward), Vec::new());
        for key in &mut self.keys {
            key.rows.sort_by_key(|one| (one.time ^ invert, ties[one.batch].value(one.row)));
            key.keep_first(self.ends);
            for one in &mut key.rows {
                picks.push((one.batch, one.row));
                (one.batch, one.row) = (0, picks.len() - 1);
            }
        }
        self.memory.free();
        self.hold(interleaved(&batches, &picks)?, picks.len())?;
        self.settled_bytes = self.memory.size();
        Ok(())
    }

    /// Returns the first rows of a key within some times. The rows must be settled.
    pub(super) fn first(&self, key: usize, times: TimeRange) -> &[Candidate] {
        let rows = &self.keys[key].rows;
        &rows[first_within(rows, times, self.ends)]
    }

    /// Returns the columns of the settled rows, if there were any.
    pub(super) fn into_columns(mut self) -> Option<Vec<ArrayRef>> {
        self.batches.pop()
    }
}

impl KeyCandidates {
    fn keep_first(&mut self, ends: Ends) {
        let mut are_needed = vec![false; self.rows.len()];
        for times in &mut self.ranges {
            let first = first_within(&self.rows, *times, ends);
            if first.len() == ends.count as usize {
                let far = if ends.is_backward { &mut times.min } else { &mut times.max };
                *far = self.rows[first.end - 1].time;
            }
            are_needed[first].fill(true);
        }
        let needed = self.rows.iter().zip(are_needed).filter(|(_, is_needed)| *is_needed);
        self.rows = needed.map(|(row, _)| *row).collect();
        self.hull = hull(self.ranges.iter().copied());
    }
}

fn first_within(sorted: &[Candidate], times: TimeRange, ends: Ends) -> Range<usize> {
    let start = sorted.partition_point(|one| match ends.is_backward {
        true => one.time > times.max,
        false => one.time < times.min,
    });
    let within = sorted[start..].partition_point(|one| times.contains(one.time));
    start..start + within.min(ends.count as usize)
}

pub(super) fn hull(ranges: impl Iterator<Item = TimeRange>) -> TimeRange {
    ranges.fold(TimeRange::EMPTY, |all, one| all.hull(&one))
}

/// Picks rows by (batch, row). The result has the columns of the first batch.
pub(super) fn interleaved(
    batches: &[Vec<ArrayRef>],
    picks: &[(usize, usize)],
) -> Result<Vec<ArrayRef>> {
    let column = |at: usize| {
        let all: Vec<&dyn Array> = batches.iter().map(|columns| columns[at].as_ref()).collect();
        Ok(interleave(&all, picks)?)
    };
    (0..batches.first().map_or(0, Vec::len)).map(column).collect()
}
