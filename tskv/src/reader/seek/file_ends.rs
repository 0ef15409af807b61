//! The ends of all series of a file, which are computed once and kept in the cache of decoded data.
//!
//! Invariant: they depend on the file alone. An entry without rows says that they are too many.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use arrow::row::{RowConverter, SortField};
use model::TimeRange;
use runs::{Columns, Run, RunColumn, merge};

use super::cursor::{Cursor, in_direction};
use super::picked;
use crate::decoded::{Cached, Part};
use crate::error::{Error, Result};
use crate::memcache::Extent;
use crate::reader::{FileSource, RowReader, RunSource, UNIT_SERIES_MAX, survivors};
use crate::seek::Ends;
use crate::tombstone::Masks;
use crate::tsm::{RowGroup, TsmFile};

/// The most rows that are kept of a file.
const ROWS_MAX: usize = 1 << 18;
/// The most values of a field that a series may have. This stops at a field that never repeats.
const VALUES_MAX: usize = 1 << 16;
/// The ends of a file are computed for a scan that reads at least this part of it.
const ASKED_SHARE: usize = 4;

/// The cursors of the series that a walk through a file has reached.
struct SeriesCursors {
    ends: Ends,
    whole: Cursor,
    /// One for each value of [`Ends::by`].
    of_values: HashMap<Box<[u8]>, Cursor>,
}

impl RowReader {
    /// Makes the reading take the ends of files instead of their rows, where it can. In a table with
    /// a key, no other source may share times with the file: it could change the field of a row.
    /// Without a key, no later file that stays may do so: ties keep the order of their arrival.
    pub(super) fn replace_files_by_ends(&mut self, ends: Ends) -> Result<()> {
        let of_files = self.files.iter().map(|FileSource { file, .. }| {
            let groups = file.groups()[file.groups_of(self.table)].iter();
            groups.fold(TimeRange::EMPTY, |all, group| all.hull(&group.times))
        });
        let all: Vec<_> = of_files.chain(self.runs.iter().map(|one| one.extent.times)).collect();
        let (mut runs, mut staying) = (Vec::new(), TimeRange::EMPTY);
        for (source, times) in std::mem::take(&mut self.files).into_iter().zip(&all).rev() {
            let is_final = match self.keyless {
                true => !staying.overlaps(times),
                false => all.iter().filter(|one| one.overlaps(times)).count() == 1,
            };
            match if is_final { self.ends_of_file(&source, ends, self.times)? } else { None } {
                Some(run) => {
                    runs.push(RunSource { extent: Extent::of(&run), run, masks: Masks::default() });
                }
                None => {
                    staying = staying.hull(times);
                    self.files.insert(0, source);
                }
            }
        }
        self.runs.splice(0..0, runs.into_iter().rev());
        Ok(())
    }

    /// Returns the ends of a file, if they are also its ends within some times.
    pub(super) fn ends_of_file(
        &mut self,
        source: &FileSource,
        ends: Ends,
        times: TimeRange,
    ) -> Result<Option<Arc<Run>>> {
        let FileSource { file, masks, .. } = source;
        let groups = &file.groups()[file.groups_of(self.table)];
        let is_cut = |group: &RowGroup| match ends.is_backward {
            true => group.times.max > times.max,
            false => group.times.min < times.min,
        };
        if groups.iter().any(is_cut) || masks.iter().any(|one| one.fill().is_some()) {
            return Ok(None);
        }
        let Some(cache) = self.recent_groups.cache().cloned() else { return Ok(None) };
        let ids: Vec<_> = self.fields.iter().map(|(id, _)| *id).collect();
        let fields = BuildHasherDefault::<DefaultHasher>::default().hash_one(ids);
        let part = Part::Ends { table: self.table, ends, fields };
        let run = match cache.get(file.mark(), part) {
            Some(Cached::Run(run)) => run,
            _ if self.is_worth_caching(source, ends) => {
                let run = self.compute_ends(file, ends, cache.scan_bytes_max())?;
                let run = Arc::new(run.unwrap_or_default());
                cache.put(file.mark(), part, Cached::Run(Arc::clone(&run)));
                run
            }
            _ => return Ok(None),
        };
        let columns = run.columns.iter().map(|column| (column.id, column.value_type));
        let is_valid = run.rows() > 0
            && columns.eq(self.fields.iter().copied())
            && (masks.is_empty() || survivors(&run, masks).is_none());
        Ok(is_valid.then_some(run))
    }

    fn is_worth_caching(&self, source: &FileSource, ends: Ends) -> bool {
        let groups = &source.file.groups()[source.file.groups_of(self.table)];
        let continued = groups.windows(2).filter(|two| two[0].series.1 == two[1].series.0).count();
        let series: usize = groups.iter().map(|group| group.series_count as usize).sum();
        let series = series.saturating_sub(continued);
        let read = source.groups.iter().map(|number| &source.file.groups()[*number]);
        let read = read.filter(|group| !self.tests.iter().any(|test| group.fails(test)));
        // If the ends of several files evict each other, later units must not compute them again.
        let is_early = self.counts.series <= self.end_series - self.next_series + UNIT_SERIES_MAX;
        is_early
            && series.saturating_mul(ends.count as usize) <= ROWS_MAX
            && self.series.len() * ASKED_SHARE >= series
            && (ends.by.is_none() || read.count() * ASKED_SHARE >= groups.len())
    }

    /// Returns `None` if they are too many.
    fn compute_ends(
        &mut self,
        file: &TsmFile,
        ends: Ends,
        bytes_max: usize,
    ) -> Result<Option<Run>> {
        let groups = &file.groups()[file.groups_of(self.table)];
        let (by, others): (Vec<_>, Vec<_>) =
            self.fields.iter().copied().partition(|(id, _)| ends.by == Some(*id));
        let mut cursors = SeriesCursors::new(0, ends);
        let (mut runs, mut count, mut bytes) = (Vec::new(), 0, 0);
        for group in in_direction(groups.len(), ends).map(|at| &groups[at]) {
            let Cursor { series, is_done, .. } = cursors.whole;
            if is_done && group.series == (series, series) {
                continue;
            }
            self.counts.groups += 1;
            let stored = (ends == Ends::LAST_ROW).then(|| file.read_last(group, &self.fields));
            let (mut run, missing) = match stored.transpose()?.flatten() {
                Some(run) => (run, &[][..]),
                None => (file.read(group, &by)?, others.as_slice()),
            };
            let rows = cursors.take(&run, by.first().map(|field| run.column_or_nulls(*field)))?;
            if rows.is_empty() {
                continue;
            }
            run.columns.extend(file.read_columns(group, missing, 0..group.vectors())?);
            let run = picked(&run, &rows, &self.fields);
            (count, bytes) = (count + run.rows(), bytes + run.bytes());
            if count > ROWS_MAX || bytes > bytes_max || cursors.of_values.len() > VALUES_MAX {
                return Ok(None);
            }
            runs.push(run);
        }
        let runs: Vec<&Run> = in_direction(runs.len(), ends).map(|at| &runs[at]).collect();
        Ok(Some(merge(&runs, &Columns::These(&self.fields))).filter(|run| run.bytes() <= bytes_max))
    }
}

impl SeriesCursors {
    fn new(series: u32, ends: Ends) -> Self {
        Self { ends, whole: Cursor::new(series, TimeRange::ALL, ends), of_values: HashMap::new() }
    }

    /// Returns the rows of the next row group that are among the ends, ascending.
    fn take(&mut self, run: &Run, by: Option<RunColumn>) -> Result<Vec<u32>> {
        let values = by.map(|RunColumn { values, value_type, .. }| {
            RowConverter::new(vec![SortField::new(value_type.arrow())])?.convert_columns(&[values])
        });
        let values =
            values.transpose().map_err(|error| Error::Stopped(format!("seek: {error}")))?;
        let (ends, mut taken) = (self.ends, Vec::new());
        let stretches: Vec<_> = run.series_rows().collect();
        for (series, start, end) in in_direction(stretches.len(), ends).map(|at| stretches[at]) {
            if series != self.whole.series {
                *self = Self::new(series, ends);
            }
            let Some(values) = &values else {
                taken.extend(self.whole.take(ends, run, start..end));
                continue;
            };
            for row in in_direction(end - start, ends).map(|at| start + at) {
                let value = values.row(row).data();
                let cursor = match self.of_values.get_mut(value) {
                    Some(cursor) => cursor,
                    None => self.of_values.entry(value.into()).or_insert(self.whole),
                };
                taken.extend(cursor.take(ends, run, row..row + 1));
            }
        }
        taken.sort_unstable();
        Ok(taken.into_iter().map(|row| row as u32).collect())
    }
}
