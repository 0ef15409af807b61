//! Folds the rows that no valid state stands for, of one source or of all together.

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use model::TimeRange;
use runs::{Run, position_of};
use window_states::States;

use super::cover::{SeriesTimes, gaps, take_own};
use super::{StateReader, UnitSeries};
use crate::error::Result;
use crate::reader::RunSource;

/// A run with fewer rows for each series would give too many states by itself.
const SERIES_ROWS_MIN: usize = 16;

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

    /// Folds the rows that a run has within some sorted times, where they lie.
    fn fold_run(&self, run: &Run, wanted: &[(usize, TimeRange)], states: &mut States) {
        let mut stretches: Vec<Range<usize>> = Vec::new();
        for (number, times) in wanted {
            let (start, end) = run.rows_of(self.ids[*number], *times);
            match stretches.last_mut() {
                _ if start == end => {}
                Some(last) if last.end == start => last.end = end,
                _ => stretches.push(start..end),
            }
        }
        let place =
            |id| self.places[position_of(&self.ids, id).expect("only its series are taken")];
        for rows in stretches {
            let run = run.slice(rows.start, rows.end);
            let values = |id| run.column(id).map(|column| &column.values);
            states.add_rows((&run.series, &run.times), place, values);
        }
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
        let runs = take(&mut self.rows.runs);
        for source in runs.iter().filter(|_| stored.is_none()) {
            if self.counts_by_itself(source) {
                unit.fold_run(&source.run, wanted, states);
                self.bound_states(states);
            } else {
                self.rows.runs.push(source.clone());
            }
        }
        let has_rows = hidden_groups.len() < self.rows.files.len() || !self.rows.runs.is_empty();
        let folded = if has_rows { self.fold_rows(unit, wanted, states) } else { Ok(()) };
        self.rows.runs = runs;
        for (number, groups) in hidden_groups {
            self.rows.files[number].groups = groups;
        }
        folded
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

    /// Folds the merged rows of some sorted times.
    pub(super) fn fold_rows(
        &mut self,
        unit: &UnitSeries,
        wanted: &[(usize, TimeRange)],
        states: &mut States,
    ) -> Result<()> {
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
                }
            }
        }
        Ok(())
    }
}
