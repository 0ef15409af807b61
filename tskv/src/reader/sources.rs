//! Finds the rows of a unit in each of its row groups and runs, and merges them.

use model::TimeRange;
use runs::{Piece, Run, merge_pieces, merge_short};

use super::short_series::is_one_file;
use super::{Found, RowReader, RunSource, Unit, Wanted};
use crate::error::Result;
use crate::fill::filled;

/// The rows of a unit, source by source.
pub(super) struct UnitRows {
    pub(super) found: Vec<Found>,
    /// Whether it is known that no row replaces another.
    pub(super) are_final: bool,
    /// Whether the sources may follow each other, too.
    are_chained: bool,
    /// Whether the sources have few rows of each series.
    are_short: bool,
}

impl RowReader {
    /// Reads the rows of a unit out of all sources.
    pub(super) fn read(&mut self, unit: &Unit) -> Result<Vec<Run>> {
        let rows = self.find(unit, false)?;
        Ok(if rows.are_chained { self.chained(&rows.found) } else { self.in_order(&rows) })
    }

    /// Merges the rows of a unit whose sources may not just follow each other.
    pub(super) fn in_order(&self, rows: &UnitRows) -> Vec<Run> {
        if !rows.are_short {
            return self.merged(&rows.found);
        }
        merge_short(&Vec::from_iter(&self.ranked_runs(&rows.found)), &self.fields)
    }

    /// Finds the rows of a unit in each source. Without tests it learns that they are final only if it `asks_final`.
    pub(super) fn find(&mut self, unit: &Unit, asks_final: bool) -> Result<UnitRows> {
        let ids = self.ids_of(unit);
        let (groups, with_memory) = self.groups_of_unit(unit, &ids);
        let ranks = self.ranks_if_short(unit, &ids, &groups);
        let (are_short, times) = (ranks.is_some(), unit.times);
        let mut in_memory = match &ranks {
            _ if !with_memory => Vec::new(),
            Some(ranks) => self.ranked_in_memory(ranks, (&ids, times)),
            None => self.in_memory(&ids, times),
        };
        let has_tests = !self.tests.is_empty() || self.sought.column().is_some();
        let are_chained = self.needs_no_merge(ids.len(), &groups, &in_memory);
        // Tests of several sources cost more than they save, unless the scan has wide rows, a bound or short series.
        let is_asked =
            (self.row_filter.is_some() && (has_tests || asks_final)) || (are_short && has_tests);
        let are_final = are_chained
            || is_one_file(&groups, &in_memory)
            || (is_asked && self.are_final(&groups, &in_memory));
        // Only rows that nothing else may be merged with can be tested by themselves.
        let are_tested = has_tests && are_final;
        let mut found: Vec<Found> = Vec::new();
        for (file, number) in groups {
            let group = &self.files[file].file.groups()[number];
            if are_tested && self.tests.iter().any(|test| group.fails(test)) {
                continue;
            }
            if (are_chained || are_short)
                && !are_tested
                && let Some(run) = self.alike_rows((file, number), unit)
            {
                self.recent_groups.groups += usize::from(run.rows() > 0);
                found.extend(Found::ranked(run));
                continue;
            }
            if let Some(ranks) = ranks.as_ref().filter(|_| !are_tested)
                && let Some(run) = self.ranked_group((file, number), ranks, times)?
            {
                found.extend(Found::ranked(run));
                continue;
            }
            self.add_rows((file, number), (&ids, times), are_tested, &mut found)?;
        }
        // The bound of a row filter may need the NULLs in memory, which pass no test.
        if are_tested && self.row_filter.is_none() {
            in_memory = in_memory.into_iter().filter_map(|rows| self.tested(rows)).collect();
        }
        found.extend(in_memory);
        Ok(UnitRows { found, are_final, are_chained, are_short })
    }

    /// Returns the series of a unit, ascending.
    pub(super) fn ids_of(&self, unit: &Unit) -> Vec<u32> {
        let mut ids = self.series[unit.ranks.0..unit.ranks.1].to_vec();
        ids.sort_unstable();
        ids
    }

    /// Returns a unit's row groups with some of its series, and whether the rows in memory belong to it.
    pub(super) fn groups_of_unit(&self, unit: &Unit, ids: &[u32]) -> (Vec<(usize, usize)>, bool) {
        let mut groups = self.groups_asked(ids, unit.times);
        let with_memory = unit.groups.contains(&groups.len());
        groups.truncate(unit.groups.end);
        groups.drain(..unit.groups.start.min(groups.len()));
        (groups, with_memory)
    }

    /// Finds the rows of some series and times in memory.
    pub(super) fn in_memory(&self, ids: &[u32], times: TimeRange) -> Vec<Found> {
        let runs = self.runs.iter().filter(|one| one.extent.times.overlaps(&times));
        runs.filter_map(|source| self.in_run(source, ids, times)).collect()
    }

    /// Finds them in one run.
    pub(super) fn in_run(
        &self,
        source: &RunSource,
        ids: &[u32],
        times: TimeRange,
    ) -> Option<Found> {
        let found = self.found(&source.run, &source.masks, ids, times)?;
        Some(Found { run: filled(found.run, &source.masks), ..found })
    }

    /// Adds the rows that a row group has of some series and times.
    pub(super) fn add_rows(
        &mut self,
        (file, number): (usize, usize),
        (ids, times): (&[u32], TimeRange),
        are_tested: bool,
        found: &mut Vec<Found>,
    ) -> Result<()> {
        if let Some(packed) = self.packed_rows((file, number), (ids, times), are_tested) {
            self.recent_groups.groups += usize::from(!packed.is_empty());
            found.extend(packed);
            return Ok(());
        }
        for part in self.parts_asked((file, number), ids, times)? {
            if are_tested {
                self.add_passing((file, part), ids, times, found)?;
            } else {
                let run = self.rows_of((file, part), Wanted::Fields)?;
                found.extend(self.found(&run, &self.files[file].masks, ids, times));
            }
        }
        Ok(())
    }

    /// Merges the rows of sources, of which the oldest comes first.
    pub(super) fn merged(&self, found: &[Found]) -> Vec<Run> {
        let pieces = found.iter().enumerate().flat_map(|(run, found)| {
            let places = found.places.iter();
            places.map(move |(series, start, end)| Piece {
                series: *series,
                run,
                start: *start,
                end: *end,
            })
        });
        let runs: Vec<&Run> = found.iter().map(|found| found.run.as_ref()).collect();
        merge_pieces(&runs, pieces.collect(), &self.fields)
    }
}
