//! Folds the rows that no valid state stands for, of one source or of all together.

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use model::TimeRange;
use runs::position_of;
use window_states::States;

use super::cover::{SeriesTimes, gaps, take_own};
use super::{StateReader, UnitSeries};
use crate::error::Result;
use crate::read_cost::{FOLDED_ROW_NS, MERGED_ROW_NS, OPENED_GROUP_NS};
use crate::reader::RunSource;

/// A run with fewer rows for each series would give too many states by itself.
const SERIES_ROWS_MIN: usize = 16;
/// With fewer rows for each series, a flush writes no states by itself.
const FLUSHED_SERIES_ROWS_MIN: usize = 256;

impl UnitSeries {
    /// Returns for each series what sorted ranges leave of some times.
    pub(super) fn times_outside(
        &self,
        mut ranges: &[(usize, TimeRange)],
        times: TimeRange,
    ) -> SeriesTimes {
        let mut outside = Vec::new();
        for number in (0..self.ids.len()).take_while(|_| !times.is_empty()) {
            let inside = take_own(&mut ranges, number).filter(|range| range.overlaps(&times));
            outside.extend(gaps(times, inside).into_iter().map(|gap| (number, gap)));
        }
        outside
    }

    /// Folds the rows that a run has within some sorted times, where they lie. Returns their number.
    fn fold_run(
        &self,
        RunSource { run, extent, .. }: &RunSource,
        wanted: &[(usize, TimeRange)],
        states: &mut States,
    ) -> usize {
        let mut stretches: Vec<Range<usize>> = Vec::new();
        let (mut last_number, mut of_series) = (None, (0, 0));
        for (number, times) in wanted {
            if last_number.replace(number) != Some(number) {
                of_series = run.rows_from(of_series.1, self.ids[*number]);
            }
            let (start, end) = match times.covers(&extent.times) {
                true => of_series,
                false => run.within(of_series.0, of_series.1, *times),
            };
            match stretches.last_mut() {
                _ if start == end => {}
                Some(last) if last.end == start => last.end = end,
                _ => stretches.push(start..end),
            }
        }
        let place =
            |id| self.places[position_of(&self.ids, id).expect("only its series are taken")];
        for rows in &stretches {
            let run = run.slice(rows.start, rows.end);
            let values = |id| run.column(id).map(|column| &column.values);
            states.add_rows((&run.series, &run.times), place, values);
        }
        stretches.iter().map(Range::len).sum()
    }
}

impl StateReader {
    /// Folds the rows of one file with states, by its number among those. `None` stands for all
    /// other files and the runs.
    pub(super) fn fold_source(
        &mut self,
        stored: Option<usize>,
        unit: &UnitSeries,
        wanted: &[(usize, TimeRange)],
        states: &mut States,
    ) -> Result<()> {
        if wanted.is_empty() {
            return Ok(());
        }
        // The other files stay in the list without their row groups, so that all keep their numbers.
        let mut hidden_groups = Vec::new();
        for (number, source) in self.rows.files.iter_mut().enumerate() {
            if self.stored.iter().position(|other| Arc::ptr_eq(&other.file, &source.file)) != stored
            {
                hidden_groups.push((number, take(&mut source.groups)));
            }
        }
        let (runs, mut folded_rows) = (take(&mut self.rows.runs), 0);
        for source in runs.iter().filter(|_| stored.is_none()) {
            if self.counts_by_itself(source) {
                folded_rows += unit.fold_run(source, wanted, states) as u64;
                self.bound_states(states);
            } else {
                self.rows.runs.push(source.clone());
            }
        }
        let has_rows = hidden_groups.len() < self.rows.files.len() || !self.rows.runs.is_empty();
        let folded = if has_rows { self.fold_rows(unit, wanted, states) } else { Ok(0) };
        let merging_ns = folded.as_ref().map_or(0, |time_ns| *time_ns);
        match stored {
            // Without deletes, these rows lie at the edges of the query's range.
            Some(file) if self.stored[file].masks.is_empty() => {}
            Some(file) if self.stored[file].has_unflushed_masks => {
                self.lost.unflushed_ns += merging_ns;
            }
            Some(_) => self.lost.unmerged_ns += merging_ns,
            None => self.note_rows_without_states(&runs, folded_rows * FOLDED_ROW_NS, merging_ns),
        }
        self.rows.runs = runs;
        for (number, groups) in hidden_groups {
            self.rows.files[number].groups = groups;
        }
        folded.map(drop)
    }

    /// Notes the time that it took to fold some of all `runs` where they lie, and to merge the
    /// sources that the reader of rows has now.
    fn note_rows_without_states(&mut self, runs: &[RunSource], folding_ns: u64, merging_ns: u64) {
        let rows_of = |runs: &[RunSource]| runs.iter().map(|source| source.run.rows()).sum();
        let in_files = self.rows.files.iter().flat_map(|source| {
            source.groups.iter().map(|number| source.file.groups()[*number].rows as usize)
        });
        let (in_files, in_runs): (usize, usize) = (in_files.sum(), rows_of(&self.rows.runs));
        let unflushed_ns = self.lost.unflushed_ns;
        self.lost.unflushed_ns += folding_ns;
        self.lost.add(merging_ns, in_runs as f64 / (in_runs + in_files).max(1) as f64);
        let series = runs.iter().map(|source| source.extent.series_count).max().unwrap_or(0);
        if self.stored.is_empty() || rows_of(runs) < FLUSHED_SERIES_ROWS_MIN * series {
            self.lost.unflushed_ns = unflushed_ns;
        }
    }

    /// Returns whether a run can be folded without a merge. Shared keys are known only beside stored states.
    fn counts_by_itself(&self, RunSource { run, extent, masks, .. }: &RunSource) -> bool {
        !self.stored.is_empty()
            && run.rows() >= SERIES_ROWS_MIN * extent.series_count
            && !masks.iter().any(|mask| mask.touches(extent.series, &extent.times))
    }

    /// Merges the states of a unit once they are many, because each source may add one to each window.
    pub(super) fn bound_states(&self, states: &mut States) {
        if states.len() > 2 * self.query.unit_states() {
            states.sort();
        }
    }

    /// Folds the merged rows of some sorted times. Returns about how many nanoseconds that took.
    pub(super) fn fold_rows(
        &mut self,
        unit: &UnitSeries,
        wanted: &[(usize, TimeRange)],
        states: &mut States,
    ) -> Result<u64> {
        let (groups_before, mut rows) = (self.rows.counts().groups, 0);
        // Most series want the same times, and are read together. The others are read in the order
        // of the files, so that a row group is decoded once.
        let mut series_by_times: BTreeMap<Vec<(i64, i64)>, Vec<usize>> = BTreeMap::new();
        for ranges in wanted.chunk_by(|a, b| a.0 == b.0) {
            let times = ranges.iter().map(|(_, times)| (times.min, times.max)).collect();
            series_by_times.entry(times).or_default().push(ranges[0].0);
        }
        let mut readings = Vec::from_iter(series_by_times);
        readings.sort_unstable_by_key(|(_, numbers)| numbers[0]);
        for (ranges, numbers) in readings {
            for (min, max) in ranges {
                let ids = numbers.iter().map(|number| unit.ids[*number]).collect();
                self.rows.restart(ids, TimeRange { min, max });
                while let Some(run) = self.rows.next_run()? {
                    let place = |rank: u32| unit.places[numbers[rank as usize]];
                    let values = |id| run.column(id).map(|column| &column.values);
                    states.add_rows((&run.series, &run.times), place, values);
                    rows += run.rows() as u64;
                }
            }
        }
        let groups = (self.rows.counts().groups - groups_before) as u64;
        Ok(rows * MERGED_ROW_NS + groups * OPENED_GROUP_NS)
    }
}
