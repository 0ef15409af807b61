//! The ends of all series of a file or of runs in memory, which are kept in the cache of decoded data.
//!
//! Invariant: they depend on those sources alone. An entry without rows says that they are too many.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use arrow::row::{RowConverter, SortField};
use model::TimeRange;
use runs::{Columns, Run, RunColumn, merge};

use super::cursor::{Cursor, in_direction};
use super::picked;
use crate::decoded::{Cached, FileMark, Part};
use crate::error::{Error, Result};
use crate::memcache::{Extent, SMALL_RUN_ROWS};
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
    /// Makes the reading take the ends of sources instead of their rows, where it can. In a table with
    /// a key, no other source may share times with one: it could change the field of a row.
    /// Without a key, no later file that stays may do so: ties keep the order of their arrival.
    pub(super) fn replace_sources_by_ends(&mut self, ends: Ends) -> Result<()> {
        let of_files = self.files.iter().map(|FileSource { file, .. }| {
            let groups = file.groups()[file.groups_of(self.table)].iter();
            groups.fold(TimeRange::EMPTY, |all, group| all.hull(&group.times))
        });
        let all: Vec<_> = of_files.chain(self.runs.iter().map(|one| one.extent.times)).collect();
        let is_alone =
            |times: &TimeRange| all.iter().filter(|one| one.overlaps(times)).count() == 1;
        self.replace_runs_by_ends(ends, is_alone)?;
        let (mut runs, mut staying) = (Vec::new(), TimeRange::EMPTY);
        for (source, times) in std::mem::take(&mut self.files).into_iter().zip(&all).rev() {
            let is_final = if self.keyless { !staying.overlaps(times) } else { is_alone(times) };
            match if is_final { self.ends_of_file(&source, ends, self.times)? } else { None } {
                Some(run) => {
                    runs.push(source_of(run, source.file.mark()));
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

    /// Puts their common ends in the place of the oldest runs. The small runs at the end stay, because
    /// the next writes merge them. Later scans go on from the cached ends, and read only the new runs.
    fn replace_runs_by_ends(
        &mut self,
        ends: Ends,
        is_alone: impl Fn(&TimeRange) -> bool,
    ) -> Result<()> {
        let Some(cache) = self.recent_groups.cache() else { return Ok(()) };
        let is_fit = |RunSource { extent, masks, .. }: &&RunSource| {
            !is_cut(extent.times, ends, self.times)
                && (self.keyless || is_alone(&extent.times))
                && masks.iter().all(|one| one.fill().is_none())
                && self.series.len() * ASKED_SHARE >= extent.series_count
        };
        let fit = &self.runs[..self.runs.iter().take_while(is_fit).count()];
        let Some(last) = fit.iter().rposition(|one| one.run.rows() >= SMALL_RUN_ROWS) else {
            return Ok(());
        };
        let mut hasher = self.hash_of_fields();
        let parts = Vec::from_iter(fit[..=last].iter().map(|one| {
            one.mark.hash(&mut hasher);
            Part::Ends { table: self.table, ends, hash: hasher.finish() }
        }));
        let known = (0..=last).rev().find_map(|at| match cache.get(fit[at].mark, parts[at])? {
            Cached::Run(run) => Some((at + 1, Some(run))),
            _ => None,
        });
        let (covered, mut found) = known.unwrap_or_default();
        for source in &fit[covered..=last] {
            if found.as_ref().is_none_or(|run| run.rows() > 0) {
                let run = self.extended_ends(found.as_deref(), &source.run, ends)?;
                let fits = run.rows() <= ROWS_MAX && run.bytes() <= cache.scan_bytes_max();
                found = Some(if fits { Arc::new(run) } else { Arc::default() });
            }
        }
        let (run, mark) = (found.unwrap_or_default(), fit[last].mark);
        if covered <= last {
            cache.put(mark, parts[last], Cached::Run(Arc::clone(&run)));
        }
        // The oldest run has the tombstones of all later ones too.
        if self.are_valid(&run, &fit[0].masks) {
            self.runs.splice(..=last, [source_of(run, mark)]);
        }
        Ok(())
    }

    /// Returns the ends of a run together with those of the runs before it.
    fn extended_ends(&self, earlier: Option<&Run>, run: &Run, ends: Ends) -> Result<Run> {
        let by = self.fields.iter().find(|(id, _)| ends.by == Some(*id));
        let ends_of = |run: &Run| -> Result<Run> {
            let by = by.map(|field| run.column_or_nulls(*field));
            Ok(picked(run, &SeriesCursors::new(0, ends).take(run, by)?, &self.fields))
        };
        let own = ends_of(run)?;
        let both = Vec::from_iter(earlier.into_iter().chain([&own]));
        ends_of(&merge(&both, &Columns::These(&self.fields)))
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
        let is_cut = |group: &RowGroup| is_cut(group.times, ends, times);
        if groups.iter().any(is_cut) || masks.iter().any(|one| one.fill().is_some()) {
            return Ok(None);
        }
        let Some(cache) = self.recent_groups.cache().cloned() else { return Ok(None) };
        let part = Part::Ends { table: self.table, ends, hash: self.hash_of_fields().finish() };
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
        Ok(self.are_valid(&run, masks).then_some(run))
    }

    fn hash_of_fields(&self) -> DefaultHasher {
        let mut hasher = DefaultHasher::new();
        Vec::from_iter(self.fields.iter().map(|(id, _)| *id)).hash(&mut hasher);
        hasher
    }

    /// Returns whether cached ends have the fields of this reading, and none of them was deleted.
    fn are_valid(&self, ends: &Run, masks: &Masks) -> bool {
        let columns = ends.columns.iter().map(|column| (column.id, column.value_type));
        ends.rows() > 0
            && columns.eq(self.fields.iter().copied())
            && (masks.is_empty() || survivors(ends, masks).is_none())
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

/// Returns whether a source has rows beyond the end of the asked times at which a seek begins.
fn is_cut(source: TimeRange, ends: Ends, asked: TimeRange) -> bool {
    if ends.is_backward { source.max > asked.max } else { source.min < asked.min }
}

fn source_of(ends: Arc<Run>, mark: FileMark) -> RunSource {
    RunSource { extent: Extent::of(&ends), run: ends, mark, masks: Masks::default() }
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
