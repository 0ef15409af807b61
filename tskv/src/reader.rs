//! Reads the rows of one table out of files and memory: prunes by series and time, applies
//! tombstones, merges what overlaps. Scans and compactions both read through it.
//!
//! Memory: one unit of rows, bounded by [`UNIT_ROWS`] and [`UNIT_BYTES`], and the pages it is made of.

pub(crate) mod exact;
pub(crate) mod expected;
pub(crate) mod known;
mod lookups;
mod packed;
mod recent_groups;
pub(crate) mod row_filter;
pub(crate) mod seek;
mod shared_keys;
mod short_series;
mod sources;
pub(crate) mod states;
mod tag_blocks;
pub(crate) mod top_times;
pub(crate) mod turns;

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::UInt32Array;
use model::{ColumnId, TableId, TimeRange, ValueType};
use runs::{Run, RunColumn, ValueTest, position_of};
use serde::{Deserialize, Serialize};

use self::expected::Estimate;
use self::recent_groups::RecentGroups;
use self::row_filter::RowFilter;
use self::short_series::gain_by_packing;
use self::turns::Turn;
use crate::decoded::{DecodedCache, FileMark, GroupPart};
use crate::error::Result;
use crate::fill::{filled, fills, masks_of};
use crate::memcache::{Extent, MemoryRun};
use crate::tombstone::{Masks, surviving};
use crate::tsm::{RowGroup, TsmFile, VECTOR_ROWS};
use crate::version::SuperVersion;

/// Rows merged at a time, estimated.
const UNIT_ROWS: usize = 65_536;
/// Fewer are merged at a time where fewer are wanted, but not fewer than this.
const UNIT_ROWS_MIN: usize = 2_048;
/// Bytes of values merged at a time, estimated.
const UNIT_BYTES: usize = 16 << 20;
/// Rows that pass are picked out where they are less than this part; else who asks sorts them out.
const PASSING_SHARE: usize = 4;
/// Where a run has so many rows, or so many series, for each series asked for, these are searched for, else it is
/// walked.
const ROWS_WALKED: usize = 256;
const SERIES_WALKED: usize = 16;
/// Where so many row groups end at one instant, as they may without a key, they are read one after another.
const CROWDED_GROUPS: usize = 8;
/// Series merged at a time.
const UNIT_SERIES_MAX: usize = 8_192;
/// What lies in a run is copied out of it where it is less than this part: the rest need not be held for it.
const HELD_SHARE: usize = 4;
/// Above so many series, each is taken to have the mean of rows in memory.
const SERIES_COUNTED_MAX: usize = 4_096;

/// A file's row groups that may hold rows asked for, and the tombstones over them.
#[derive(Clone)]
struct FileSource {
    file: Arc<TsmFile>,
    groups: Arc<Vec<usize>>,
    masks: Masks,
}

/// A run in memory and the tombstones over it.
#[derive(Clone)]
struct RunSource {
    run: Arc<Run>,
    extent: Extent,
    mark: FileMark,
    masks: Masks,
}

/// What was read of how much.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanCounts {
    /// Files with rows of the table in the time range.
    pub files: usize,
    /// All files.
    pub files_all: usize,
    /// Row groups that were looked into, as far as the scan came.
    pub groups: usize,
    /// Row groups of the table.
    pub groups_all: usize,
    /// Vectors that were looked into without the rest of their row group.
    #[serde(default)]
    pub vectors: usize,
    /// Series the filter kept.
    pub series: usize,
    /// Stored window states that were read.
    #[serde(default)]
    pub states: usize,
    /// The rows that these stand for.
    #[serde(default)]
    pub state_rows: usize,
}

/// Which rows a reader yields, and in which order of series.
pub(crate) struct RowRequest {
    pub(crate) table: TableId,
    pub(crate) times: TimeRange,
    pub(crate) fields: Vec<(ColumnId, ValueType)>,
    /// In the order they are to come.
    pub(crate) series: Vec<u32>,
    /// Rows that fail one may be left out.
    pub(crate) tests: Vec<ValueTest>,
}

impl RowRequest {
    /// Asks for all rows of some series.
    pub(crate) fn all(
        table: TableId,
        fields: Vec<(ColumnId, ValueType)>,
        series: Vec<u32>,
    ) -> Self {
        Self { table, times: TimeRange::ALL, fields, series, tests: Vec::new() }
    }
}

/// A reading under way. It sees what was pinned; a clone starts where it stands.
#[derive(Clone)]
pub(crate) struct RowReader {
    table: TableId,
    times: TimeRange,
    fields: Vec<(ColumnId, ValueType)>,
    tests: Vec<ValueTest>,
    sought: lookups::Sought,
    row_filter: Option<Arc<RowFilter>>,
    files: Vec<FileSource>,
    runs: Vec<RunSource>,
    series: Arc<Vec<u32>>,
    /// Where in `series` each stands; nothing where they ascend.
    rank: Option<Arc<HashMap<u32, u32>>>,
    next_series: usize,
    end_series: usize,
    unit_rows: usize,
    turn: Turn,
    /// Whether several rows of a series may have one time.
    keyless: bool,
    /// Whether the rows of short series may come in any order.
    any_order: bool,
    units: VecDeque<Unit>,
    /// What is left of the last unit.
    ready: VecDeque<Run>,
    recent_groups: RecentGroups,
    counts: ScanCounts,
    /// Where series are many: the mean of their rows in memory.
    in_memory: Option<Estimate>,
    shared_keys: shared_keys::KeySearches,
}

/// Which fields of a row group are wanted.
#[derive(Clone, Copy)]
enum Wanted {
    /// None: series and times alone.
    Keys,
    /// All that are asked for.
    Fields,
    /// Those of the tests.
    Tested,
}

/// Rows of a run.
struct Found {
    run: Arc<Run>,
    /// Where they are: (rank of the series, start, end).
    places: Vec<(u32, usize, usize)>,
    /// Whether they are all its rows, under their ranks already. They have no places then.
    is_ranked: bool,
}

impl Found {
    fn all(run: Run) -> Self {
        Self { places: run.series_rows().collect(), run: Arc::new(run), is_ranked: false }
    }
}

/// Rows merged together: some series within some time.
#[derive(Clone, Debug)]
struct Unit {
    ranks: (usize, usize),
    times: TimeRange,
    /// Which of the row groups with such rows; what is in memory comes after the last.
    groups: Range<usize>,
}

impl Unit {
    fn all(ranks: (usize, usize), times: TimeRange) -> Self {
        Self { ranks, times, groups: 0..usize::MAX }
    }
}

impl RowReader {
    pub(crate) fn new(pinned: &SuperVersion, request: RowRequest) -> Self {
        let RowRequest { table, times, fields, series, mut tests } = request;
        tests.retain(|test| fields.contains(&(test.column, test.number.value_type())));
        let mut counts = ScanCounts {
            files_all: pinned.version.files.len(),
            series: series.len(),
            ..ScanCounts::default()
        };
        let mut files = Vec::new();
        for one in &pinned.version.files {
            let of_table = one.file.groups_of(table);
            counts.groups_all += of_table.len();
            let inside = |number: &usize| one.file.groups()[*number].times.overlaps(&times);
            let groups = Arc::new(of_table.filter(inside).collect::<Vec<_>>());
            if !groups.is_empty() {
                counts.files += 1;
                let masks = masks_of(pinned.file_masks(&one.entry, table), &fields);
                files.push(FileSource { file: Arc::clone(&one.file), groups, masks });
            }
        }
        let runs = pinned.runs.iter().filter(|one| one.extent.times.overlaps(&times));
        let runs = runs.map(|MemoryRun { order, run, extent, mark }| RunSource {
            mark: *mark,
            run: Arc::clone(run),
            extent: *extent,
            masks: masks_of(pinned.run_masks(*order), &fields),
        });
        let runs: Vec<RunSource> = runs.collect();
        tests.retain(|test| !files.iter().any(|source| fills(&source.masks, test.column)));
        let in_memory =
            (series.len() > SERIES_COUNTED_MAX).then(|| Estimate::mean(&runs, series.len()));
        let keyless = runs.iter().any(|source| source.run.keyless)
            || files.iter().any(|source| source.file.groups()[source.groups[0]].keyless);
        let ranks = || series.iter().enumerate().map(|(rank, id)| (*id, rank as u32)).collect();
        let rank = (!series.is_sorted()).then(|| Arc::new(ranks()));
        Self {
            table,
            times,
            fields,
            tests,
            sought: lookups::Sought::default(),
            row_filter: None,
            files,
            runs,
            in_memory,
            next_series: 0,
            end_series: series.len(),
            unit_rows: UNIT_ROWS,
            turn: Turn::ALONE,
            keyless,
            series: Arc::new(series),
            rank,
            any_order: false,
            units: VecDeque::new(),
            ready: VecDeque::new(),
            recent_groups: RecentGroups::default(),
            counts,
            shared_keys: shared_keys::KeySearches::new(pinned),
        }
    }

    /// Has what is decoded kept in a cache, and takes from there what others have decoded.
    pub(crate) fn with_cache(self, cache: Arc<DecodedCache>) -> Self {
        let files = self.files.iter().map(|source| &source.file);
        let groups = files.flat_map(|file| &file.groups()[file.groups_of(self.table)]);
        let bytes =
            |group: &RowGroup| group.rows as usize * (12 + 8 * group.column_types().count());
        let packs = cache.packs(groups.clone().map(bytes).sum()) || gain_by_packing(groups);
        Self { recent_groups: RecentGroups::with_cache(cache, packs), ..self }
    }

    /// Returns the series, in visiting order.
    pub(crate) fn series(&self) -> &[u32] {
        &self.series
    }

    /// Returns where a series stands among them.
    fn rank(&self, id: u32) -> u32 {
        match &self.rank {
            Some(rank) => rank[&id],
            None => {
                position_of(&self.series, id).expect("only series that are read have a rank") as u32
            }
        }
    }

    /// Returns what was read so far.
    pub(crate) fn counts(&self) -> ScanCounts {
        let groups = self.counts.groups + self.recent_groups.groups;
        ScanCounts { groups, vectors: self.recent_groups.vectors, ..self.counts }
    }

    /// Restricts the reading to a part of the series, by their place in the order.
    pub(crate) fn restrict(&mut self, start: usize, end: usize) {
        assert!(start <= end && end <= self.series.len(), "part of the series");
        (self.next_series, self.end_series) = (start, end);
        self.counts.series = end - start;
    }

    /// Restricts the reading to a part of its times.
    pub(crate) fn narrow(&mut self, times: TimeRange) {
        self.times = self.times.intersect(&times);
        for FileSource { file, groups, .. } in &mut self.files {
            Arc::make_mut(groups).retain(|number| file.groups()[*number].times.overlaps(&times));
        }
        self.files.retain(|source| !source.groups.is_empty());
        self.runs.retain(|source| source.extent.times.overlaps(&times));
    }

    /// Returns times that include all rows to be read.
    pub(crate) fn times_held(&self) -> Option<TimeRange> {
        let in_files = self.files.iter().flat_map(|FileSource { file, groups, .. }| {
            groups.iter().map(|number| file.groups()[*number].times)
        });
        let in_memory = self.runs.iter().map(|source| source.extent.times);
        let all = in_files.chain(in_memory).filter(|times| times.overlaps(&self.times));
        let all = all.reduce(|all, times| all.hull(&times))?;
        Some(all.intersect(&self.times))
    }

    /// Begins anew with other series, which ascend, and with times within those it was made for.
    fn restart(&mut self, series: Vec<u32>, times: TimeRange) {
        assert!(self.units.is_empty() && self.ready.is_empty(), "the last reading has ended");
        (self.next_series, self.end_series) = (0, series.len());
        (self.series, self.rank, self.times) = (Arc::new(series), None, times);
    }

    /// Has about so many rows merged at a time, where no more are wanted.
    pub(crate) fn limit(&mut self, rows: usize) {
        self.unit_rows = rows.clamp(UNIT_ROWS_MIN, UNIT_ROWS);
    }

    /// Returns the next rows, in order of (place of the series, time); `None` at the end. In the
    /// answer a series is its place in the order asked for. Blocks on the disk.
    /// With a row filter, a unit without rows gives an empty run, so that the caller can stop.
    ///
    /// # Errors
    /// `Corrupt`, naming file and offset; what the disk says.
    pub(crate) fn next_run(&mut self) -> Result<Option<Run>> {
        while self.ready.is_empty() {
            let Some(unit) = self.next_unit() else { return Ok(None) };
            if !self.turn.takes_next() {
                continue;
            }
            if let Some(filter) = self.row_filter.clone() {
                self.ready = self.read_filtered(&unit, &filter)?.into();
                return Ok(Some(self.ready.pop_front().unwrap_or_default()));
            }
            self.ready = self.read(&unit)?.into();
        }
        Ok(self.ready.pop_front())
    }

    fn next_unit(&mut self) -> Option<Unit> {
        if let Some(unit) = self.take_unit() {
            return Some(unit);
        }
        let start = self.next_series;
        let mut all = Estimate::default();
        let end = self.end_series.min(start + UNIT_SERIES_MAX);
        while self.next_series < end {
            let one = self.estimate(self.series[self.next_series]);
            let fitting = all.room_for(one, Estimate { rows: self.unit_rows, bytes: UNIT_BYTES });
            if all.rows > 0 && fitting == 0 {
                break;
            }
            let count = self.count_alike(&self.series[self.next_series..end]).min(fitting.max(1));
            all.rows += one.rows * count;
            all.bytes += one.bytes * count;
            self.next_series += count;
        }
        if start == self.next_series {
            return None;
        }
        let ranks = (start, self.next_series);
        let parts = (all.rows / self.unit_rows).max(all.bytes / UNIT_BYTES);
        if ranks.1 - ranks.0 == 1 && parts > 1 {
            let slices = self.slices(self.series[start], parts);
            self.units = slices.into_iter().map(|times| Unit::all(ranks, times)).collect();
            return self.take_unit();
        }
        Some(Unit::all(ranks, self.times))
    }

    /// Takes the next unit of those that are cut already.
    fn take_unit(&mut self) -> Option<Unit> {
        let unit = self.units.pop_front()?;
        if !self.keyless || unit.groups.end < usize::MAX {
            return Some(unit);
        }
        let mut parts = self.uncrowded(unit).into_iter();
        let first = parts.next();
        parts.rev().for_each(|part| self.units.push_front(part));
        first
    }

    /// Cuts the last instant off a unit of one series where many rows without a key are of it, and has them read
    /// by and by: they are merged with none.
    fn uncrowded(&self, unit: Unit) -> Vec<Unit> {
        let (series, last) = (self.series[unit.ranks.0], unit.times.max);
        let at_last = TimeRange { min: last, max: last };
        let count = self.groups_asked(&[series], at_last).len();
        if count < CROWDED_GROUPS {
            return vec![unit];
        }
        let mut units = Vec::new();
        if unit.times.min < last {
            let times = TimeRange { min: unit.times.min, max: last - 1 };
            units.push(Unit { times, ..unit.clone() });
        }
        for first in (0..=count).step_by(CROWDED_GROUPS) {
            let groups = first..first + CROWDED_GROUPS;
            units.push(Unit { times: at_last, groups, ..unit.clone() });
        }
        units
    }

    /// Returns the row groups that may hold rows of some series, which ascend, within some times, as (file, number).
    fn groups_asked(&self, ids: &[u32], times: TimeRange) -> Vec<(usize, usize)> {
        let (Some(lowest), Some(highest)) = (ids.first(), ids.last()) else { return Vec::new() };
        let mut groups: Vec<(usize, usize)> = Vec::new();
        for (file, source) in self.files.iter().enumerate() {
            let numbers = groups_with(source, *lowest, *highest).iter().copied();
            let holds = |number: &usize| {
                let group = &source.file.groups()[*number];
                let first = ids.partition_point(|id| *id < group.series.0);
                let holds = ids.get(first).is_some_and(|id| *id <= group.series.1);
                holds && group.times.overlaps(&times)
            };
            groups.extend(numbers.filter(holds).map(|number| (file, number)));
        }
        groups
    }

    fn groups_of(&self, series: u32) -> impl Iterator<Item = &RowGroup> {
        self.files.iter().flat_map(move |source| {
            let groups = groups_with(source, series, series).iter();
            let groups = groups.map(|number| &source.file.groups()[*number]);
            groups.filter(|group| group.times.overlaps(&self.times))
        })
    }

    /// Cuts the time of one long series into about so many parts, where its row groups end.
    fn slices(&self, series: u32, parts: usize) -> Vec<TimeRange> {
        let all = self.times;
        let mut ends: Vec<i64> = self.groups_of(series).map(|group| group.times.max).collect();
        for source in &self.runs {
            let (start, end) = source.run.rows_of(series, all);
            let step = ((end - start) / parts.max(1)).clamp(1, UNIT_ROWS / 8);
            ends.extend(source.run.times[start..end].iter().skip(step).step_by(step));
        }
        ends.sort_unstable();
        let step = (ends.len() / parts.max(1)).max(1);
        let mut slices = Vec::new();
        let mut from = all.min;
        for end in ends.iter().skip(step - 1).step_by(step) {
            if from <= *end && *end < all.max {
                slices.push(TimeRange { min: from, max: *end });
                from = *end + 1;
            }
        }
        slices.push(TimeRange { min: from, max: all.max });
        slices
    }

    /// Returns whether a test or a lookup reads a field.
    fn is_tested(&self, id: ColumnId) -> bool {
        self.sought.column() == Some(id) || self.tests.iter().any(|test| test.column == id)
    }

    /// Returns what has to be decoded of a row group for the rows of some series and times.
    fn parts_asked(
        &mut self,
        (file, number): (usize, usize),
        ids: &[u32],
        times: TimeRange,
    ) -> Result<Vec<GroupPart>> {
        let all = GroupPart { group: number, vector: None };
        let group = &self.files[file].file.groups()[number];
        let from = ids.partition_point(|id| *id < group.series.0);
        let to = ids.partition_point(|id| *id <= group.series.1);
        let has_others = to - from < group.series_count as usize;
        let has_all_times = times.intersect(&group.times) == group.times;
        if !group.has_vectors(&self.fields) || (!has_others && has_all_times) {
            return Ok(vec![all]);
        }
        let run = self.rows_of((file, all), Wanted::Keys)?;
        let places = self.places(&run, &self.files[file].masks, ids, times);
        let rows = places.into_iter().map(|(_, start, end)| start..end);
        Ok(self.parts_with(rows, &run, (file, number)))
    }

    /// Returns the vectors that some rows of a row group are in, or all of it where they are most, or all is
    /// decoded.
    fn parts_with(
        &self,
        rows: impl Iterator<Item = Range<usize>>,
        run: &Run,
        (file, number): (usize, usize),
    ) -> Vec<GroupPart> {
        let group = &self.files[file].file.groups()[number];
        let is_decoded =
            |(id, _): &(ColumnId, ValueType)| run.column(*id).is_some() || !group.has_column(*id);
        let part = |vector| GroupPart { group: number, vector };
        if !group.has_vectors(&self.fields) || self.fields.iter().all(is_decoded) {
            return vec![part(None)];
        }
        let mut vectors: Vec<usize> = rows
            .flat_map(|rows| rows.start / VECTOR_ROWS..rows.end.div_ceil(VECTOR_ROWS))
            .collect();
        vectors.sort_unstable();
        vectors.dedup();
        if vectors.len() > group.vectors() / 2 {
            return vec![part(None)];
        }
        vectors.into_iter().map(|vector| part(Some(vector))).collect()
    }

    /// Adds the rows of a part of a row group that pass the tests, and maybe others. Fields that are tested are
    /// read first, then the others of vectors where a row passes.
    fn add_passing(
        &mut self,
        (file, part): (usize, GroupPart),
        ids: &[u32],
        times: TimeRange,
        found: &mut Vec<Found>,
    ) -> Result<()> {
        let run = self.rows_of((file, part), Wanted::Tested)?;
        let places = self.places(&run, &self.files[file].masks, ids, times);
        let Some(tested) = self.taken(&run, &places) else { return Ok(()) };
        let passing = self.sought.among(&tested, tested.passing(&self.tests));
        let count = passing.count_set_bits();
        if count == 0 {
            return Ok(());
        }
        let are_few = count <= tested.rows() / PASSING_SHARE;
        if are_few && part.vector.is_none() {
            let rows: Vec<usize> = places.iter().flat_map(|(_, start, end)| *start..*end).collect();
            let rows = passing.set_indices().map(|row| rows[row]..rows[row] + 1);
            let parts = self.parts_with(rows, &run, (file, part.group));
            if parts.iter().all(|part| part.vector.is_some()) {
                let mut parts = parts.into_iter();
                return parts
                    .try_for_each(|part| self.add_passing((file, part), ids, times, found));
            }
        }
        let run = self.rows_of((file, part), Wanted::Fields)?;
        found.extend(self.taken(&run, &places).map(|all| {
            Found::all(if are_few {
                let picks: Vec<u32> = passing.set_indices().map(|row| row as u32).collect();
                let series = picks.iter().map(|row| all.series[*row as usize]).collect();
                all.pick(&picks, series)
            } else {
                all
            })
        }));
        Ok(())
    }

    /// Returns a part of a file's row group with the fields wanted, and maybe others.
    fn rows_of(&mut self, (file, part): (usize, GroupPart), wanted: Wanted) -> Result<Arc<Run>> {
        let is_tested = |(id, _): &&(ColumnId, ValueType)| self.is_tested(*id);
        let fields = match wanted {
            Wanted::Keys => Vec::new(),
            Wanted::Fields => self.fields.clone(),
            Wanted::Tested => self.fields.iter().filter(is_tested).copied().collect(),
        };
        let FileSource { file: source, masks, .. } = &self.files[file];
        let run = self.recent_groups.read((file, source), part, &fields)?;
        Ok(if matches!(wanted, Wanted::Fields) { filled(run, masks) } else { run })
    }

    /// Finds the rows of some series and times in a run.
    fn found(&self, run: &Arc<Run>, masks: &Masks, ids: &[u32], times: TimeRange) -> Option<Found> {
        let places = self.places(run, masks, ids, times);
        let rows: usize = places.iter().map(|(_, start, end)| end - start).sum();
        if rows < run.rows() / HELD_SHARE {
            return self.taken(run, &places).map(Found::all);
        }
        (rows > 0).then(|| Found { run: Arc::clone(run), places, is_ranked: false })
    }

    /// Takes the rows of some series and times out of one run, in order of rank.
    fn part(&self, run: &Run, masks: &Masks, ids: &[u32], times: TimeRange) -> Option<Run> {
        self.taken(run, &self.places(run, masks, ids, times))
    }

    /// Returns where the rows of some series and times are in a run, as (rank, start, end) in order of rank.
    fn places(
        &self,
        run: &Run,
        masks: &Masks,
        ids: &[u32],
        times: TimeRange,
    ) -> Vec<(u32, usize, usize)> {
        let (Some(first), Some(last)) = (run.series.first(), run.series.last()) else {
            return Vec::new();
        };
        let from = ids.partition_point(|id| id < first);
        let to = ids.partition_point(|id| id <= last);
        let ids = &ids[from..to.max(from)];
        let mut found: Vec<(u32, usize, usize)> = Vec::new();
        let mut find = |id: u32, (start, end): (usize, usize)| {
            if start < end {
                let rank = self.rank(id);
                surviving_rows(run, masks, (id, start, end), |start, end| {
                    found.push((rank, start, end));
                });
            }
        };
        let (Some(lowest), Some(highest)) = (ids.first(), ids.last()) else { return Vec::new() };
        let mut start = run.series.partition_point(|id| id < lowest);
        let walked = &run.series[start..run.series.partition_point(|id| id <= highest)];
        // At most so many series would be walked.
        let span = (highest - lowest) as usize + 1;
        let are_few = ids.len() < walked.len() / ROWS_WALKED || ids.len() < span / SERIES_WALKED;
        if are_few && ids.len() < walked.len() / SERIES_WALKED {
            ids.iter().for_each(|id| find(*id, run.rows_of(*id, times)));
        } else {
            // Walking the run costs less than searching it for each.
            for rows in walked.chunk_by(|one, next| one == next) {
                if position_of(ids, rows[0]).is_some() {
                    find(rows[0], run.within(start, start + rows.len(), times));
                }
                start += rows.len();
            }
        }
        found.sort_unstable();
        found
    }

    /// Takes the rows in some places out of a run; `None` where there are none.
    fn taken(&self, run: &Run, places: &[(u32, usize, usize)]) -> Option<Run> {
        let (_, start, _) = *places.first()?;
        let rows = places.iter().map(|(_, start, end)| end - start).sum();
        let mut ranks = Vec::with_capacity(rows);
        for (rank, start, end) in places {
            ranks.resize(ranks.len() + end - start, *rank);
        }
        let together = places.windows(2).all(|pair| pair[0].2 == pair[1].1);
        let is_wanted = |column: &&RunColumn| self.fields.iter().any(|(id, _)| *id == column.id);
        let columns = run.columns.iter().filter(is_wanted);
        if together {
            let end = start + ranks.len();
            let times = run.times.slice(start, end - start);
            let columns = columns.map(|column| column.slice(start, end)).collect();
            return Some(Run { series: ranks.into(), times, columns, keyless: run.keyless });
        }
        let picks: Vec<u32> =
            places.iter().flat_map(|(_, start, end)| *start as u32..*end as u32).collect();
        let times = picks.iter().map(|row| run.times[*row as usize]).collect();
        let picks = UInt32Array::from(picks);
        let columns = columns.map(|column| column.pick(&picks)).collect();
        Some(Run { series: ranks.into(), times, columns, keyless: run.keyless })
    }
}

/// Returns the rows of a run that no tombstone deleted; `None` where that is all of them.
pub(crate) fn survivors(run: &Run, masks: &Masks) -> Option<Run> {
    let mut picks: Vec<u32> = Vec::with_capacity(run.rows());
    for (series, start, end) in run.series_rows() {
        surviving_rows(run, masks, (series, start, end), |start, end| {
            picks.extend(start as u32..end as u32);
        });
    }
    let series = picks.iter().map(|row| run.series[*row as usize]).collect();
    (picks.len() < run.rows()).then(|| run.pick(&picks, series))
}

/// Returns a file's row groups that may hold series from `lowest` to `highest`.
fn groups_with(source: &FileSource, lowest: u32, highest: u32) -> &[usize] {
    let groups = source.file.groups();
    let start = source.groups.partition_point(|number| groups[*number].series.1 < lowest);
    let end = source.groups.partition_point(|number| groups[*number].series.0 <= highest);
    &source.groups[start..end.max(start)]
}

/// Calls `keep` with each stretch of rows of a series that no tombstone deleted.
fn surviving_rows(
    run: &Run,
    masks: &Masks,
    (series, start, end): (u32, usize, usize),
    mut keep: impl FnMut(usize, usize),
) {
    let Some(kept) = surviving(masks, series, &run.times[start..end]) else {
        keep(start, end);
        return;
    };
    let mut at = 0;
    for stretch in kept.chunk_by(|a, b| a == b) {
        if stretch[0] {
            keep(start + at, start + at + stretch.len());
        }
        at += stretch.len();
    }
}
