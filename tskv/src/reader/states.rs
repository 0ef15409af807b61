//! Reads a table as window states: the stored ones where they are valid, and all other rows folded as they are read.
//!
//! Invariant: each row counts exactly once. Where sources share a key, the rows of all of them are merged. In all other
//! times each file counts by itself: `cover` chooses those that are read from its layers, and `rows` folds the rest.
//! No layer has the parts of numerics. For those, the cached states of row groups take the place of its groups.
//! Memory: one unit of states, a few decoded state groups, and what the reading of rows takes.

mod cover;
mod rows;
mod ties;

use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;

use model::windows::{WindowSet, WindowWishes, window_of};
use model::{ColumnId, TableId, TimeRange};
use window_states::{FieldLayout, States, Stretch, states_within};

use self::cover::Stored;
use super::expected::Estimate;
use super::{RowReader, RowRequest, SERIES_COUNTED_MAX, ScanCounts, UNIT_SERIES_MAX};
use crate::decoded::{Cached, Part};
use crate::error::Result;
use crate::read_cost::LostTime;
use crate::series_ranges::SeriesRanges;
use crate::tsm::VECTOR_ROWS;
use crate::version::SuperVersion;

/// The bytes of the states that are made at a time, and the bounds of their number.
const UNIT_BYTES: usize = 8 << 20;
const UNIT_STATES: Range<usize> = 256..65_536;
/// With no more windows than this, a series is taken to have rows in each.
const WINDOWS_FEW: usize = 16;
/// The same for its rows in memory, where counting them takes a search of each run.
const MEMORY_WINDOWS_FEW: usize = 64;
/// A unit has about so many rows at most if its row groups may have to be folded, so that a query can stop.
const FOLDED_ROWS_MAX: usize = 1 << 20;
/// Decoded state groups that are kept, for series that share them.
const GROUPS_AT_HAND: usize = 8;

/// Which states are wanted.
#[derive(Clone, Debug)]
pub(crate) struct StateQuery {
    /// `None`: all times are one window.
    pub(crate) step_ns: Option<i64>,
    pub(crate) layout: Vec<FieldLayout>,
    /// Series that agree in these tags are all read or all left out, and need not be told apart. `None`: each series
    /// must have its own states.
    pub(crate) tags: Option<Vec<ColumnId>>,
}

/// A reading of states under way. A clone starts where it stands.
#[derive(Clone)]
pub(crate) struct StateReader {
    query: StateQuery,
    times: TimeRange,
    /// In the order they are to come.
    series: Arc<Vec<u32>>,
    /// The places of those that are not read yet.
    unread: Range<usize>,
    /// The times that are left of a long series, which is the one before them.
    slices: VecDeque<TimeRange>,
    stored: Vec<Stored>,
    /// The windows with keys that several sources have, once they are known.
    merged_windows: Option<SeriesRanges>,
    /// The share of those that rows in memory cause.
    merged_memory_share: f64,
    /// Reads the rest.
    rows: RowReader,
    /// The times of all files.
    in_files: TimeRange,
    /// The mean number of rows that a series has in memory.
    in_memory: usize,
    /// The number of windows that the rows in memory span.
    memory_windows: usize,
    lost: LostTime,
    recent_groups: VecDeque<(GroupPlace, Arc<States>)>,
    states_read: usize,
    state_rows: usize,
}

/// A state group: the numbers of its file among those with states, of its layer, and its own. With
/// numerics, that is the number of a row group.
type GroupPlace = (usize, usize, usize);

/// The series of a unit: ascending ids, and the place of each in the order of the reading.
struct UnitSeries {
    ids: Vec<u32>,
    places: Vec<u32>,
}

impl StateQuery {
    /// Returns whether it wants parts that only rows have.
    fn has_numerics(&self) -> bool {
        self.layout.iter().any(|field| field.numerics().next().is_some())
    }

    /// Returns whether windows of a step lie within those that are wanted.
    fn takes_step(&self, step_ns: i64) -> bool {
        self.step_ns.is_none_or(|wanted| wanted % step_ns == 0)
    }

    /// Returns whether the states of a set, or else those of each series, have what is wanted.
    fn takes(&self, step_ns: i64, set: Option<&WindowSet>) -> bool {
        let has_field = |field: &FieldLayout| match set {
            None => field.sketches().next().is_none(),
            Some(set) => {
                set.fields.contains(&(field.id, field.value_type))
                    && field.numerics().next().is_none()
                    && field.sketches().all(|kind| set.sketches.contains(&(field.id, kind)))
            }
        };
        let has_tags = |set: &WindowSet| {
            self.tags.as_ref().is_some_and(|tags| tags.iter().all(|tag| set.tags.contains(tag)))
        };
        self.takes_step(step_ns) && set.is_none_or(has_tags) && self.layout.iter().all(has_field)
    }

    /// Returns the set with most of the fields, and the query without the others, if no states of a closed vnode have
    /// all of them: a view that got a further field has no values of it for older times.
    fn partial_set<'a>(&self, kept: &'a WindowWishes) -> Option<(Self, &'a WindowSet)> {
        let part = |set: &'a WindowSet| {
            let mut part = self.clone();
            part.layout.retain(|field| set.fields.contains(&(field.id, field.value_type)));
            (!part.layout.is_empty() && part.takes(set.step_ns, Some(set))).then_some((part, set))
        };
        let has_all = kept.steps_ns.iter().any(|step| self.takes(*step, None));
        let best = kept.sets.iter().filter_map(part).max_by_key(|(part, _)| part.layout.len());
        best.filter(|(part, _)| !has_all && part.layout.len() < self.layout.len())
    }

    /// Returns how many windows some times touch.
    pub(crate) fn windows(&self, times: TimeRange) -> usize {
        match self.step_ns {
            _ if times.is_empty() => 0,
            None => 1,
            Some(step) => {
                let between = times.max.div_euclid(step).abs_diff(times.min.div_euclid(step));
                usize::try_from(between).unwrap_or(usize::MAX).saturating_add(1)
            }
        }
    }

    /// Returns how many states are made at a time.
    pub(crate) fn unit_states(&self) -> usize {
        states_within(UNIT_BYTES, &self.layout).clamp(UNIT_STATES.start, UNIT_STATES.end)
    }
}

impl StateReader {
    /// Prepares to read some series of a table, in this order.
    pub(crate) fn new(
        pinned: &SuperVersion,
        (table, times): (TableId, TimeRange),
        series: Arc<Vec<u32>>,
        query: StateQuery,
    ) -> Self {
        let (times, stored, fields) = cover::stored(pinned, table, times, &query);
        let request = RowRequest { times, ..RowRequest::all(table, fields, Vec::new()) };
        let mut rows = RowReader::new(pinned, request);
        let mean = Estimate::mean(&rows.runs, series.len().max(1));
        rows.in_memory = (series.len() > SERIES_COUNTED_MAX).then_some(mean);
        let groups = rows.files.iter().flat_map(|source| {
            source.groups.iter().map(|number| source.file.groups()[*number].times)
        });
        let in_files = groups.chain(stored.iter().map(|one| one.times));
        let in_files = in_files.fold(TimeRange::EMPTY, |all, more| all.hull(&more));
        let of_runs = rows.runs.iter().map(|source| source.extent.times);
        let of_runs = of_runs.fold(TimeRange::EMPTY, |all, more| all.hull(&more));
        Self {
            memory_windows: query.windows(of_runs.intersect(&times)),
            lost: LostTime::default(),
            query,
            times,
            unread: 0..series.len(),
            series,
            slices: VecDeque::new(),
            stored,
            merged_windows: None,
            merged_memory_share: 0.0,
            rows,
            in_files: in_files.intersect(&times),
            in_memory: mean.rows,
            recent_groups: VecDeque::new(),
            states_read: 0,
            state_rows: 0,
        }
    }

    /// Prepares to read what a reader of rows has not read yet, with its cache.
    pub(crate) fn instead_of(reader: &RowReader, pinned: &SuperVersion, query: StateQuery) -> Self {
        let series = Arc::clone(&reader.series);
        let mut states = Self::new(pinned, (reader.table, reader.times), series, query);
        states.restrict(reader.next_series, reader.end_series);
        states.rows.recent_groups = reader.recent_groups.emptied();
        states.rows.shared_keys = reader.shared_keys.clone();
        states
    }

    /// Restricts the reading to a part of the series, by their place in the order.
    pub(crate) fn restrict(&mut self, start: usize, end: usize) {
        self.unread = start..end;
        self.rows.counts.series = end - start;
    }

    /// Returns what was read so far.
    pub(crate) fn counts(&self) -> ScanCounts {
        ScanCounts { states: self.states_read, state_rows: self.state_rows, ..self.rows.counts() }
    }

    /// Returns the time that a flush or a merge would have spared it since the last call.
    pub(crate) fn take_lost_time(&mut self) -> LostTime {
        std::mem::take(&mut self.lost)
    }

    /// Returns the times of the files that it reads.
    pub(crate) fn times_in_files(&self) -> TimeRange {
        self.in_files
    }

    /// Returns about how many states will come, if so many rows would.
    pub(crate) fn states_expected(&self, rows: usize) -> usize {
        let thin = self.stored.iter().filter(|one| one.file.is_thin());
        let thin = thin.filter_map(|one| one.layers().next()).map(|layer| layer.states as usize);
        let in_memory = self.in_memory.min(self.query.windows(self.times));
        let windows = self.query.windows(self.in_files).saturating_add(in_memory);
        windows.saturating_mul(self.unread.len()).min(rows + thin.sum::<usize>())
    }

    /// Returns the next states, in order of (place of the series, time); `None` at the end. In the answer a series is
    /// its place in the order. Blocks on the disk.
    ///
    /// # Errors
    /// `Corrupt`, naming file and offset; what the disk says.
    pub(crate) fn next_states(&mut self) -> Result<Option<States>> {
        while let Some((places, times)) = self.next_unit() {
            let states = self.read(places, times)?;
            if !states.is_empty() {
                return Ok(Some(states));
            }
        }
        Ok(None)
    }

    fn next_unit(&mut self) -> Option<(Range<usize>, TimeRange)> {
        let start = self.unread.start;
        if let Some(times) = self.slices.pop_front() {
            return Some((start - 1..start, times));
        }
        if self.times.is_empty() {
            return None;
        }
        let (most, mut states, mut rows) = (self.query.unit_states(), 0, 0);
        while !self.unread.is_empty() && self.unread.start - start < UNIT_SERIES_MAX {
            let id = self.series[self.unread.start];
            let more = (states + self.states_about(id), rows + self.rows_to_fold(id));
            if self.unread.start > start && (more.0 > most || more.1 > FOLDED_ROWS_MAX) {
                break;
            }
            (states, rows) = more;
            self.unread.start += 1;
        }
        if rows > FOLDED_ROWS_MAX {
            let parts = rows.div_ceil(FOLDED_ROWS_MAX);
            self.slices = self.rows.slices(self.series[start], parts).into();
            return self.next_unit();
        }
        if states > most {
            self.slices = self.slices_of(&[self.series[start]]).into();
            return self.next_unit();
        }
        (self.unread.start > start).then_some((start..self.unread.start, self.times))
    }

    /// Returns about how many rows of a series are folded for their numerics, unless the cache has the states.
    fn rows_to_fold(&self, id: u32) -> usize {
        if !self.query.has_numerics() {
            return 0;
        }
        self.rows.groups_of(id).map(|group| (group.rows / group.series_count.max(1)) as usize).sum()
    }

    /// Returns about how many states a series has, rather too many.
    fn states_about(&self, id: u32) -> usize {
        let states = |(_, states): (TimeRange, usize)| states;
        let mut in_files = self.query.windows(self.in_files);
        if in_files > WINDOWS_FEW {
            in_files = in_files.min(self.parts_in_files(id).map(states).sum());
        }
        let in_memory = match self.rows.in_memory {
            Some(mean) => mean.rows,
            None if self.memory_windows <= MEMORY_WINDOWS_FEW => self.memory_windows,
            None => self.parts_in_memory(id).map(states).sum(),
        };
        in_files + in_memory.min(self.memory_windows)
    }

    /// Returns the times of each row group or thin state group of a series, and about how many states it gives.
    fn parts_in_files(&self, id: u32) -> impl Iterator<Item = (TimeRange, usize)> {
        let rows = self.rows.groups_of(id);
        let rows = rows.map(|group| (group.times, group.rows.div_ceil(group.series_count.max(1))));
        let thin = self.stored.iter().filter(|one| one.file.is_thin());
        let thin = thin.filter_map(|one| one.layers().next());
        let thin = thin.flat_map(move |layer| layer.groups_with(id));
        let all = rows.chain(thin.map(|(_, group)| (group.times, group.states)));
        all.map(|(times, items)| (times, self.query.windows(times).min(items as usize)))
    }

    /// Returns the same for pieces of its rows in memory.
    fn parts_in_memory(&self, id: u32) -> impl Iterator<Item = (TimeRange, usize)> {
        let pieces = self.rows.runs.iter().flat_map(move |source| {
            let (start, end) = source.run.rows_of(id, self.times);
            source.run.times[start..end].chunks(VECTOR_ROWS)
        });
        pieces.map(|piece| {
            let times = TimeRange { min: piece[0], max: piece[piece.len() - 1] };
            (times, self.query.windows(times).min(piece.len()))
        })
    }

    /// Cuts the times between windows, so that the states of some series, once merged, fit a unit in each part.
    pub(crate) fn slices_of(&self, ids: &[u32]) -> Vec<TimeRange> {
        let Some(step) = self.query.step_ns else { return vec![self.times] };
        let parts =
            ids.iter().flat_map(|id| self.parts_in_files(*id).chain(self.parts_in_memory(*id)));
        let mut parts: Vec<(TimeRange, usize)> = parts.collect();
        parts.sort_unstable_by_key(|(times, _)| times.max);
        let held = parts.iter().fold(TimeRange::EMPTY, |all, (times, _)| all.hull(times));
        let most = self.query.unit_states();
        let (mut slices, mut from, mut states) = (Vec::new(), self.times.min, 0);
        for (times, more) in parts {
            states += more;
            let slice = TimeRange { min: from, max: window_of(times.max, step).max };
            let is_full = states.min(self.query.windows(slice.intersect(&held))) >= most;
            if is_full && slice.max < self.times.max {
                slices.push(slice);
                (from, states) = (slice.max + 1, 0);
            }
        }
        slices.push(TimeRange { min: from, max: self.times.max });
        slices
    }

    fn read(&mut self, places: Range<usize>, times: TimeRange) -> Result<States> {
        let mut pairs: Vec<(u32, u32)> = places.map(|at| (self.series[at], at as u32)).collect();
        pairs.sort_unstable();
        let (ids, places) = pairs.into_iter().unzip();
        let unit = UnitSeries { ids, places };
        let mut states = States::new(self.query.step_ns, &self.query.layout);
        let merged = self.merged_times(&unit.ids, times)?;
        for file in 0..self.stored.len() {
            let mut covered = merged.clone();
            for (layer, wanted) in self.cover(file, &unit.ids, times)?.iter().enumerate() {
                self.add_stored((file, layer), &unit, wanted, &mut states)?;
                covered.extend(wanted);
            }
            covered.sort_unstable_by_key(|(number, times)| (*number, times.min));
            let in_file = times.intersect(&self.stored[file].times);
            self.fold_source(
                Some(file),
                &unit,
                &unit.times_outside(&covered, in_file),
                &mut states,
            )?;
            self.bound_states(&mut states);
        }
        self.fold_source(None, &unit, &unit.times_outside(&merged, times), &mut states)?;
        let merging_ns = self.fold_rows(&unit, &merged, &mut states)?;
        self.lost.add(merging_ns, self.merged_memory_share);
        self.rows.restart(Vec::new(), self.times);
        states.sort();
        Ok(states)
    }

    /// Adds the states that a layer has of some series within some times.
    fn add_stored(
        &mut self,
        (file, layer): (usize, usize),
        unit: &UnitSeries,
        wanted: &[(usize, TimeRange)],
        states: &mut States,
    ) -> Result<()> {
        let of_layer = self.stored[file].layer(layer);
        let mut asked: Vec<(usize, usize, TimeRange)> = Vec::new();
        for (number, times) in wanted {
            if self.query.has_numerics() {
                let groups = self.stored[file].row_groups_with(unit.ids[*number], *times);
                asked.extend(groups.map(|group| (group, *number, *times)));
                continue;
            }
            let groups = of_layer.groups_with(unit.ids[*number]);
            let groups = groups.filter(|(_, group)| group.times.overlaps(times));
            asked.extend(groups.map(|(group, _)| (group, *number, *times)));
        }
        asked.sort_unstable_by_key(|(group, number, times)| (*group, *number, times.min));
        for asked in asked.chunk_by(|a, b| a.0 == b.0) {
            let group = self.group((file, layer, asked[0].0))?;
            let stretches = asked.iter().map(|(_, number, times)| Stretch {
                series: unit.places[*number],
                states: states_of(&group, unit.ids[*number], *times),
            });
            let stretches: Vec<Stretch> = stretches.collect();
            for stretch in &stretches {
                self.states_read += stretch.states.len();
                self.state_rows +=
                    group.rows()[stretch.states.clone()].iter().sum::<u64>() as usize;
            }
            states.add_states(&group, &stretches);
        }
        Ok(())
    }

    fn group(&mut self, place: GroupPlace) -> Result<Arc<States>> {
        if let Some((_, states)) = self.recent_groups.iter().find(|(other, _)| *other == place) {
            return Ok(Arc::clone(states));
        }
        let states = self.decoded(place)?;
        if self.recent_groups.len() == GROUPS_AT_HAND {
            self.recent_groups.pop_front();
        }
        self.recent_groups.push_back((place, Arc::clone(&states)));
        Ok(states)
    }

    /// Takes a state group out of the cache, or decodes it. Sketches are not cached: their size is not known.
    fn decoded(&mut self, (file, layer, group): GroupPlace) -> Result<Arc<States>> {
        let (stored, wanted) = (&self.stored[file], self.query.layout.as_slice());
        let layout = BuildHasherDefault::<DefaultHasher>::default().hash_one(wanted);
        let part =
            Part::States { table: self.rows.table, layer: stored.layers[layer], group, layout };
        if let Some(Cached::States(has, states)) =
            self.rows.recent_groups.cached(&stored.file, part)
            && *has == *wanted
        {
            return Ok(states);
        }
        let layer = stored.layer(layer);
        let states = Arc::new(if self.query.has_numerics() {
            self.rows.recent_groups.groups += 1;
            let run = stored.file.read(&stored.file.groups()[group], &self.rows.fields)?;
            let mut states = States::new(Some(layer.step_ns), wanted);
            let values = |id| run.column(id).map(|column| &column.values);
            states.add_rows((&run.series, &run.times), |id| id, values);
            states
        } else {
            stored.file.read_states(layer, &layer.groups()[group], wanted)?
        });
        if wanted.iter().all(|field| field.sketches().next().is_none()) {
            let cached = Cached::States(wanted.into(), Arc::clone(&states));
            self.rows.recent_groups.offer(&stored.file, part, cached, 0);
        }
        Ok(states)
    }
}

/// Returns about how many rows of all series the valid states would stand for if nothing had changed since they were
/// written: in files with rows, and in thin ones.
pub(crate) fn rows_in_states(
    pinned: &SuperVersion,
    (table, times): (TableId, TimeRange),
    query: &StateQuery,
) -> (usize, usize) {
    let (times, stored, _) = cover::stored(pinned, table, times, query);
    let rows = |is_thin: bool| {
        let files = stored.iter().filter(|one| one.file.is_thin() == is_thin);
        files.map(|one| one.rows_covered(times)).sum()
    };
    (rows(false), rows(true))
}

/// Returns the places of the states of a series that begin within some times.
fn states_of(states: &States, id: u32, times: TimeRange) -> Range<usize> {
    let start = states.series().partition_point(|series| *series < id);
    let end = start + states.series()[start..].partition_point(|series| *series == id);
    let first_times = &states.first_times()[start..end];
    let from = first_times.partition_point(|time| *time < times.min);
    let to = first_times.partition_point(|time| *time <= times.max);
    start + from..start + to.max(from)
}
