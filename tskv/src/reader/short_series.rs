//! Reads units of many short series without a merge, whose cost for each series would dominate.
//!
//! Invariant: sources are chained only if no row of one can replace a row of another.

use std::sync::Arc;

use model::TimeRange;
use runs::{Place, Run, chain};

use super::exact::disjoint;
use super::{Found, RowReader};

/// A unit with this many series has short ones.
const SERIES_MIN: usize = 256;

impl Found {
    /// Takes a run of ranks as one place, which suffices for a chain; `None` if it has no rows.
    pub(super) fn for_chain(run: Run) -> Option<Self> {
        Some(Self { places: vec![(*run.series.first()?, 0, run.rows())], run: Arc::new(run) })
    }
}

impl RowReader {
    /// Lets the rows of short series come in any order. Runs are then no longer sorted.
    pub(crate) fn allow_any_order(&mut self) {
        self.any_order = true;
    }

    /// Returns whether row groups, as (file, number), and rows in memory can just follow each other.
    pub(super) fn needs_no_merge(
        &self,
        series_count: usize,
        groups: &[(usize, usize)],
        in_memory: &[Found],
    ) -> bool {
        if series_count < SERIES_MIN || self.rank.is_some() {
            return false;
        }
        is_one_file(groups, in_memory) || (self.any_order && self.are_final(groups, in_memory))
    }

    /// Returns whether no row of some row groups, as (file, number), or in memory can replace another.
    pub(super) fn are_final(&self, groups: &[(usize, usize)], in_memory: &[Found]) -> bool {
        if self.keyless || is_one_file(groups, in_memory) {
            return true;
        }
        let in_files = groups.iter().map(|(file, number)| {
            let group = &self.files[*file].file.groups()[*number];
            (*file, Place { series: group.series, times: group.times })
        });
        let in_memory = (self.files.len()..).zip(in_memory.iter().map(|one| self.place_of(one)));
        disjoint(in_files.chain(in_memory).collect())
    }

    /// Returns the rows of such sources.
    pub(super) fn chained(&self, found: &[Found]) -> Vec<Run> {
        let runs = found.iter().filter_map(|Found { run, places }| {
            let count = |rows: usize, &(rank, start, end): &(u32, usize, usize)| {
                (run.series[start] == rank).then_some(rows + end - start)
            };
            let is_whole_and_ranked = places.iter().try_fold(0, count) == Some(run.rows());
            if is_whole_and_ranked { Some(Run::clone(run)) } else { self.taken(run, places) }
        });
        chain(&runs.collect::<Vec<_>>(), &self.fields)
    }

    /// Returns the ids and times that some rows lie within.
    fn place_of(&self, Found { run, places }: &Found) -> Place {
        let (mut lowest, mut highest, mut min, mut max) = (u32::MAX, 0, i64::MAX, i64::MIN);
        for &(rank, start, end) in places {
            let id = self.series[rank as usize];
            (lowest, highest) = (lowest.min(id), highest.max(id));
            (min, max) = (min.min(run.times[start]), max.max(run.times[end - 1]));
        }
        Place { series: (lowest, highest), times: TimeRange { min, max } }
    }
}

pub(super) fn is_one_file(groups: &[(usize, usize)], in_memory: &[Found]) -> bool {
    in_memory.is_empty() && groups.iter().all(|(file, _)| *file == groups[0].0)
}
