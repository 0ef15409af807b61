//! Reads units of many short series row by row, because any step for each series would dominate.
//!
//! Invariant: sources are chained only if no row of one can replace a row of another.

use std::sync::Arc;

use model::TimeRange;
use runs::{Place, Run, chain};

use super::exact::disjoint;
use super::{Found, PASSING_SHARE, RowReader, Unit, Wanted};
use crate::decoded::GroupPart;
use crate::error::Result;
use crate::tsm::RowGroup;

/// A unit with this many series has short ones.
const SERIES_MIN: usize = 256;
/// Sources with fewer rows of each series, on average, are read without the places of their series.
const PIECE_ROWS_MAX: usize = 12;
/// That looks at the rows of all ids between the lowest and the highest. One in so many must be wanted.
const WANTED_ID_SHARE: usize = 4;
/// Row groups are cached in packed form if they have so many series, with fewer rows each than this.
const PACKED_SERIES_MIN: usize = 16_384;
const PACKED_ROWS_MAX: usize = 32;
/// The rank of a series that is not read.
const NO_RANK: u32 = u32::MAX;

/// The rank of each id from the lowest of a unit to its highest.
pub(super) struct RankTable {
    lowest: u32,
    ranks: Vec<u32>,
    has_gaps: bool,
}

/// Returns whether row groups have so many short series that packed keys find a few times much sooner.
pub(super) fn gain_by_packing<'a>(groups: impl Iterator<Item = &'a RowGroup>) -> bool {
    let (rows, series) = groups.fold((0, 0), |(rows, series), group| {
        (rows + group.rows as usize, series + group.series_count as usize)
    });
    series >= PACKED_SERIES_MIN && rows < series * PACKED_ROWS_MAX
}

impl Found {
    /// Takes a run of ranks; `None` if it has no rows.
    pub(super) fn ranked(run: Run) -> Option<Self> {
        (run.rows() > 0).then(|| Self { run: Arc::new(run), places: Vec::new(), is_ranked: true })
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
        chain(&self.ranked_runs(found), &self.fields)
    }

    /// Returns the rows of each source under their ranks.
    pub(super) fn ranked_runs(&self, found: &[Found]) -> Vec<Run> {
        let runs = found.iter().filter_map(|Found { run, places, is_ranked }| {
            let count = |rows: usize, &(rank, start, end): &(u32, usize, usize)| {
                (run.series[start] == rank).then_some(rows + end - start)
            };
            let is_whole_and_ranked =
                *is_ranked || places.iter().try_fold(0, count) == Some(run.rows());
            if is_whole_and_ranked { Some(Run::clone(run)) } else { self.taken(run, places) }
        });
        runs.collect()
    }

    /// Returns the ranks of a unit's series, if these are many, and short in its row groups and in memory.
    pub(super) fn ranks_if_short(
        &self,
        unit: &Unit,
        ids: &[u32],
        groups: &[(usize, usize)],
    ) -> Option<RankTable> {
        let (lowest, highest) = (*ids.first()?, *ids.last()?);
        let span = (highest - lowest) as usize + 1;
        if ids.len() < SERIES_MIN || self.rank.is_some() || span > ids.len() * WANTED_ID_SHARE {
            return None;
        }
        let in_files = groups.iter().map(|(file, number)| {
            let group = &self.files[*file].file.groups()[*number];
            (group.rows as usize, group.series_count as usize)
        });
        let runs = self.runs.iter().filter(|source| source.extent.times.overlaps(&unit.times));
        let in_memory = runs.map(|source| {
            let series = source.extent.series_count.min(span);
            (source.run.rows() * series / source.extent.series_count, series)
        });
        let (rows, pieces) = in_files
            .chain(in_memory)
            .fold((0, 0), |(rows, pieces), more| (rows + more.0, pieces + more.1));
        (rows < pieces * PIECE_ROWS_MAX).then(|| {
            let mut ranks = vec![NO_RANK; span];
            for (id, rank) in ids.iter().zip(unit.ranks.0 as u32..) {
                ranks[(id - lowest) as usize] = rank;
            }
            RankTable { lowest, ranks, has_gaps: ids.len() < span }
        })
    }

    /// Finds the rows of short series in memory.
    pub(super) fn ranked_in_memory(
        &self,
        ranks: &RankTable,
        (ids, times): (&[u32], TimeRange),
    ) -> Vec<Found> {
        let runs = self.runs.iter().filter(|source| source.extent.times.overlaps(&times));
        let found = runs.filter_map(|source| {
            let (series, held) = (source.extent.series, source.extent.times);
            if source.masks.iter().any(|mask| mask.touches(series, &held)) {
                return self.in_run(source, ids, times);
            }
            let within = Some(times).filter(|times| !times.covers(&held));
            Found::ranked(self.ranked_rows(&source.run, ranks, within))
        });
        found.collect()
    }

    /// Returns the rows of short series in a row group; `None` if it has deletes or packed keys.
    pub(super) fn ranked_group(
        &mut self,
        (file, number): (usize, usize),
        ranks: &RankTable,
        times: TimeRange,
    ) -> Result<Option<Run>> {
        let source = &self.files[file];
        let group = &source.file.groups()[number];
        let is_masked = source.masks.iter().any(|mask| mask.touches(group.series, &group.times));
        if is_masked || self.is_packed((file, number)) {
            return Ok(None);
        }
        let within = Some(times).filter(|times| !times.covers(&group.times));
        let run =
            self.rows_of((file, GroupPart { group: number, vector: None }), Wanted::Fields)?;
        Ok(Some(self.ranked_rows(&run, ranks, within)))
    }

    /// Returns the rows that a run has of a unit, under their ranks. Without `within`, all its times are wanted.
    fn ranked_rows(&self, run: &Run, table: &RankTable, within: Option<TimeRange>) -> Run {
        let start = run.series.partition_point(|id| *id < table.lowest);
        let place = |id: &u32| (id - table.lowest) as usize;
        let end = start + run.series[start..].partition_point(|id| place(id) < table.ranks.len());
        let ranks: Vec<u32> =
            run.series[start..end].iter().map(|id| table.ranks[place(id)]).collect();
        let has_others = table.has_gaps && ranks.contains(&NO_RANK);
        let columns = self.fields.iter().filter_map(|(id, _)| run.column(*id));
        let rows = Run {
            series: ranks.into(),
            times: run.times.slice(start, end - start),
            columns: columns.map(|column| column.slice(start, end)).collect(),
            keyless: run.keyless,
        };
        if within.is_none() && !has_others {
            return rows;
        }
        let TimeRange { min, max } = within.unwrap_or(TimeRange::ALL);
        let keys = rows.series.iter().zip(&rows.times).zip(0_u32..);
        let wanted =
            keys.filter(|((rank, time), _)| (min..=max).contains(*time) && **rank != NO_RANK);
        picked(&rows, &wanted.map(|(_, row)| row).collect::<Vec<_>>())
    }

    /// Leaves out the final rows of a ranked run that fail a test, if they are most.
    pub(super) fn tested(&self, found: Found) -> Option<Found> {
        if !found.is_ranked {
            return Some(found);
        }
        let passing = self.sought.among(&found.run, found.run.passing(&self.tests));
        if passing.count_set_bits() > passing.len() / PASSING_SHARE {
            return Some(found);
        }
        let picks: Vec<u32> = passing.set_indices().map(|row| row as u32).collect();
        Found::ranked(picked(&found.run, &picks))
    }

    /// Returns the ids and times that some rows lie within.
    fn place_of(&self, Found { run, places, is_ranked }: &Found) -> Place {
        if *is_ranked {
            let Place { series: (first, last), times } = run.place();
            return Place {
                series: (self.series[first as usize], self.series[last as usize]),
                times,
            };
        }
        let (mut lowest, mut highest, mut min, mut max) = (u32::MAX, 0, i64::MAX, i64::MIN);
        for &(rank, start, end) in places {
            let id = self.series[rank as usize];
            (lowest, highest) = (lowest.min(id), highest.max(id));
            (min, max) = (min.min(run.times[start]), max.max(run.times[end - 1]));
        }
        Place { series: (lowest, highest), times: TimeRange { min, max } }
    }
}

fn picked(run: &Run, rows: &[u32]) -> Run {
    run.pick(rows, rows.iter().map(|row| run.series[*row as usize]).collect())
}

pub(super) fn is_one_file(groups: &[(usize, usize)], in_memory: &[Found]) -> bool {
    in_memory.is_empty() && groups.iter().all(|(file, _)| *file == groups[0].0)
}
