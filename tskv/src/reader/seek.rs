//! Answers a seek from the row groups at the ends of its ranges.
//!
//! Invariant: one of the first rows of a range is also among the first of each source that has a
//! part of it. Other rows may lack parts after the merge, so the merged rows are cut again.

mod cached_ends;
mod cursor;

use std::collections::HashMap;
use std::sync::Arc;

use model::series_key::tags;
use model::{ColumnId, TimeRange, ValueType};
use runs::{Columns, Run, merge};

use self::cursor::{Cursor, advance, in_direction, of_series, rewound};
use super::{RowReader, UNIT_ROWS, UNIT_SERIES_MAX, Wanted, groups_with};
use crate::decoded::GroupPart;
use crate::error::Result;
use crate::fill::filled;
use crate::index::SeriesView;
use crate::seek::{Ends, Probes, Seek};
use crate::tombstone::Masks;
use crate::tsm::VECTOR_ROWS;

/// If a unit holds more, as with very many ties, the rest of the scan reads all rows instead.
const FOUND_BYTES_MAX: usize = 32 << 20;

/// A seek under way.
#[derive(Clone)]
pub(crate) struct OpenSeek {
    pub(crate) seek: Arc<Seek>,
    stage: Stage,
}

#[derive(Clone)]
enum Stage {
    New,
    /// With the place of each probed series in [`Probes::ranges`].
    Seeking(HashMap<u32, usize>),
    ReadingAll,
}

/// The rows that the sources have given for a unit, in the direction of the seek.
struct FoundRows {
    ends: Ends,
    runs: Vec<Run>,
    bytes: usize,
}

impl OpenSeek {
    pub(crate) fn new(seek: Arc<Seek>) -> Self {
        Self { seek, stage: Stage::New }
    }

    /// Returns the next rows, like [`RowReader::next_run`].
    pub(crate) fn next_run(
        &mut self,
        reader: &mut RowReader,
        index: &SeriesView,
    ) -> Result<Option<Run>> {
        if matches!(self.stage, Stage::New) {
            self.stage = reader.begin_seek(&self.seek, index)?;
        }
        let start = reader.next_series;
        if let Stage::Seeking(probed) = &self.stage
            && start < reader.end_series
        {
            let cursors = reader.next_cursors(&self.seek, probed);
            if let Some(run) = reader.read_ends(self.seek.ends, cursors)? {
                return Ok(Some(run));
            }
            (reader.next_series, self.stage) = (start, Stage::ReadingAll);
        }
        reader.next_run()
    }
}

impl FoundRows {
    fn add(&mut self, run: Run) {
        if run.rows() > 0 {
            self.bytes += run.bytes();
            self.runs.push(run);
        }
    }

    fn are_too_many(&self) -> bool {
        self.bytes > FOUND_BYTES_MAX && self.ends != Ends::LAST_ROW
    }
}

impl RowReader {
    fn begin_seek(&mut self, seek: &Seek, index: &SeriesView) -> Result<Stage> {
        if seek.ends.by.is_some() {
            if seek.probes.is_none() {
                self.replace_sources_by_ends(seek.ends)?;
            }
            return Ok(Stage::ReadingAll);
        }
        let Some(probes) = &seek.probes else { return Ok(Stage::Seeking(HashMap::new())) };
        let probed = self.probed_series(probes, index)?;
        let ranges: usize = probed.values().map(|at| probes.ranges[*at].1.len()).sum();
        let is_dense = ranges > UNIT_ROWS && ranges > self.rows_expected();
        Ok(if is_dense { Stage::ReadingAll } else { Stage::Seeking(probed) })
    }

    fn probed_series(&self, probes: &Probes, index: &SeriesView) -> Result<HashMap<u32, usize>> {
        let listed = probes.ranges.iter().map(|(key, _)| key.iter().map(String::as_str).collect());
        let places: HashMap<Vec<&str>, usize> = listed.zip(0..).collect();
        let mut ids = self.series[self.next_series..self.end_series].to_vec();
        ids.sort_unstable();
        let mut probed = HashMap::new();
        for ids in ids.chunks(UNIT_SERIES_MAX) {
            for (id, key) in ids.iter().zip(index.keys(ids)?) {
                let value = |tag: &ColumnId| Some(tags(&key).find(|(id, _)| id == tag)?.1);
                let values: Option<Vec<&str>> = probes.tags.iter().map(value).collect();
                probed.extend(values.and_then(|values| Some((*id, *places.get(&values)?))));
            }
        }
        Ok(probed)
    }

    /// Takes the series of the next unit. Returns their cursors in the order of ids.
    fn next_cursors(&mut self, seek: &Seek, probed: &HashMap<u32, usize>) -> Vec<Cursor> {
        let cursors_max = (UNIT_ROWS / seek.ends.count.max(1) as usize).clamp(1, UNIT_SERIES_MAX);
        let mut cursors = Vec::new();
        while self.next_series < self.end_series && cursors.len() < cursors_max {
            let id = self.series[self.next_series];
            self.next_series += 1;
            let ranges: &[TimeRange] = match &seek.probes {
                Some(probes) => probed.get(&id).map_or(&[], |at| &probes.ranges[*at].1),
                None => &[TimeRange::ALL],
            };
            let ranges = ranges.iter().map(|times| times.intersect(&self.times));
            let ranges = ranges.filter(|times| !times.is_empty());
            cursors.extend(ranges.map(|times| Cursor::new(id, times, seek.ends)));
        }
        cursors.sort_unstable_by_key(|cursor| cursor.series);
        cursors
    }

    /// Returns the rows of a unit, or `None` if they are too many.
    fn read_ends(&mut self, ends: Ends, mut cursors: Vec<Cursor>) -> Result<Option<Run>> {
        let mut found = FoundRows { ends, runs: Vec::new(), bytes: 0 };
        // Later sources mostly have later rows, so the first ones narrow the ranges for the rest.
        for source in in_direction(self.files.len() + self.runs.len(), ends) {
            match source.checked_sub(self.files.len()) {
                Some(run) => self.seek_in_memory(run, &mut cursors, &mut found),
                None => self.seek_in_file(source, rewound(&mut cursors, ends), &mut found)?,
            }
            if found.are_too_many() {
                return Ok(None);
            }
        }
        let runs: Vec<&Run> =
            in_direction(found.runs.len(), ends).map(|at| &found.runs[at]).collect();
        let (mut run, masks) = (merge(&runs, &Columns::These(&self.fields)), Masks::default());
        if runs.len() > 1 {
            let rows = advance(rewound(&mut cursors, ends), ends, &run, &masks);
            run = picked(&run, &rows, &self.fields);
        }
        let mut ids: Vec<u32> = cursors.iter().map(|cursor| cursor.series).collect();
        ids.dedup();
        Ok(Some(self.part(&run, &masks, &ids, self.times).unwrap_or_default()))
    }

    fn seek_in_memory(&self, run: usize, cursors: &mut [Cursor], found: &mut FoundRows) {
        let source = &self.runs[run];
        let cursors = of_series(cursors, source.extent.series);
        cursors.iter_mut().for_each(|cursor| cursor.rewind(found.ends, source.extent.times));
        let rows = advance(cursors, found.ends, &source.run, &source.masks);
        if !rows.is_empty() {
            let run = Arc::new(picked(&source.run, &rows, &self.fields));
            found.add(Arc::unwrap_or_clone(filled(run, &source.masks)));
        }
    }

    fn seek_in_file(
        &mut self,
        file: usize,
        cursors: &mut [Cursor],
        found: &mut FoundRows,
    ) -> Result<()> {
        let (source, ends) = (self.files[file].clone(), found.ends);
        let (Some(first), Some(last)) = (cursors.first(), cursors.last()) else { return Ok(()) };
        let numbers = groups_with(&source, first.series, last.series);
        let times = numbers.iter().map(|number| source.file.groups()[*number].times);
        let Some(times) = times.reduce(|all, one| all.hull(&one)) else { return Ok(()) };
        let Some(shared) = shared_times(cursors, times) else { return Ok(()) };
        if let Some(run) = self.ends_of_file(&source, ends, shared)? {
            // The other cursors may begin amid the rows of the file.
            cursors.iter_mut().for_each(|cursor| cursor.rewind(ends, times));
            found.add(picked(&run, &advance(cursors, ends, &run, &Masks::default()), &self.fields));
            return Ok(());
        }
        for number in in_direction(numbers.len(), ends).map(|at| numbers[at]) {
            let group = &source.file.groups()[number];
            let cursors = of_series(cursors, group.series);
            let Some(shared) = shared_times(cursors, group.times) else { continue };
            if ends == Ends::LAST_ROW
                && group.times.max <= shared.max
                && !source.masks.iter().any(|one| one.touches(group.series, &group.times))
                && let Some(run) = source.file.read_last(group, &self.fields)?
            {
                self.counts.groups += 1;
                found.add(picked(&run, &advance(cursors, ends, &run, &source.masks), &self.fields));
                continue;
            }
            self.seek_in_group(file, GroupPart { group: number, vector: None }, cursors, found)?;
            if found.are_too_many() {
                break;
            }
        }
        Ok(())
    }

    /// Finds the rows by the keys of a row group, and decodes only their vectors.
    fn seek_in_group(
        &mut self,
        file: usize,
        whole: GroupPart,
        cursors: &mut [Cursor],
        found: &mut FoundRows,
    ) -> Result<()> {
        let keys = self.rows_of((file, whole), Wanted::Keys)?;
        let rows = advance(cursors, found.ends, &keys, &self.files[file].masks);
        if rows.is_empty() {
            return Ok(());
        }
        let ranges = rows.iter().map(|row| *row as usize..*row as usize + 1);
        let parts = self.parts_with(ranges, &keys, (file, whole.group));
        for part in in_direction(parts.len(), found.ends).map(|at| parts[at]) {
            let run = self.rows_of((file, part), Wanted::Fields)?;
            let first = (part.vector.unwrap_or(0) * VECTOR_ROWS) as u32;
            let own = rows.iter().filter_map(|row| row.checked_sub(first));
            let own: Vec<u32> = own.take_while(|row| (*row as usize) < run.rows()).collect();
            found.add(picked(&run, &own, &self.fields));
        }
        Ok(())
    }
}

/// Intersects the ranges of the cursors that need rows of some times. `None` if no cursor does.
fn shared_times(cursors: &[Cursor], times: TimeRange) -> Option<TimeRange> {
    let open = cursors.iter().filter(|cursor| !cursor.is_done && cursor.times.overlaps(&times));
    open.map(|cursor| cursor.times).reduce(|all, one| all.intersect(&one))
}

/// Copies some fields of ascending rows, so that the rest of the run need not be held.
fn picked(run: &Run, rows: &[u32], fields: &[(ColumnId, ValueType)]) -> Run {
    let mut run = run.clone();
    run.columns.retain(|column| fields.iter().any(|(id, _)| *id == column.id));
    if rows.len() == run.rows() {
        return run;
    }
    run.pick(rows, rows.iter().map(|row| run.series[*row as usize]).collect())
}
