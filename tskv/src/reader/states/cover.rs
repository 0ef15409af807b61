//! Decides for which series and times the stored states of a file are valid.
//!
//! A state summarizes the rows that its file has in a window. It is valid if the scan wants all of them, no newer
//! tombstone touches the window, and no key of the series in it is shared by two files or runs. Times where that does not
//! hold are *dirty*. Parts of a window before the file's first row or after its last one do not matter.
//! For a query that breaks ties, a key that the file itself has twice is dirty too.

use std::sync::Arc;

use model::windows::window_of;
use model::{ColumnId, TableId, TimeRange, ValueType};
use window_states::FieldLayout;

use super::{StateQuery, StateReader};
use crate::error::{Error, Result};
use crate::fill::masks_of;
use crate::reader::UNIT_SERIES_MAX;
use crate::reader::expected::share;
use crate::series_ranges::{SeriesRanges, hull};
use crate::tombstone::Masks;
use crate::tsm::{Layer, TsmFile};
use crate::version::SuperVersion;

/// A series with more dirty ranges, which take this part of their times, is read in one piece.
const SEPARATE_RANGES_MAX: usize = 4;
const DIRTY_SHARE_MAX: f64 = 0.125;

/// Times of series, each by its number in a list of ids.
pub(super) type SeriesTimes = Vec<(usize, TimeRange)>;

/// A file with layers that a query can use.
#[derive(Clone)]
pub(super) struct Stored {
    pub(super) file: Arc<TsmFile>,
    table: TableId,
    /// The times of the table's rows in the file.
    pub(super) times: TimeRange,
    /// The numbers of the layers, in the order they are tried.
    pub(super) layers: Vec<usize>,
    /// How many of the first ones are window sets over rows. A window of these is valid for all series or for none.
    shared: usize,
    /// The times that each of those covers, once that is known.
    shared_cover: Option<Vec<(usize, TimeRange)>>,
    pub(super) masks: Masks,
    /// Whether some of the masks are in memory, where no merge sees them.
    pub(super) has_unflushed_masks: bool,
}

/// Returns the times to read and the files with usable layers.
///
/// A closed vnode answers the same before and after it becomes thin: in whole windows of the finest kept step that
/// fits, and nothing if none does. The fields are those to fold from rows.
pub(super) fn stored(
    pinned: &SuperVersion,
    table: TableId,
    mut times: TimeRange,
    query: &StateQuery,
) -> (TimeRange, Vec<Stored>, Vec<(ColumnId, ValueType)>) {
    if query.has_numerics() && pinned.closed.is_some() {
        return (TimeRange::EMPTY, Vec::new(), Vec::new());
    }
    let kept = pinned.closed.as_ref().map(|kept| kept.of(table));
    let (part, only) = kept.as_ref().and_then(|kept| query.partial_set(kept)).unzip();
    let query = part.as_ref().unwrap_or(query);
    let fields: Vec<_> = query.layout.iter().map(|field| (field.id, field.value_type)).collect();
    let takes = |step, set: Option<&_>| query.takes(step, set) && (only.is_none() || set == only);
    let mut finest = 1;
    if let Some(kept) = &kept {
        let of_series = kept.steps_ns.iter().map(|step| (*step, None));
        let all = of_series.chain(kept.sets.iter().map(|set| (set.step_ns, Some(set))));
        let fitting = all.filter(|(step, set)| takes(*step, *set)).map(|(step, _)| step);
        let Some(step) = fitting.min() else { return (TimeRange::EMPTY, Vec::new(), fields) };
        (finest, times) = (step, windows_beginning_in(times, step));
    }
    let is_usable = |layer: &Layer| {
        let is_kept = |set| kept.as_ref().is_none_or(|kept| kept.sets.contains(set));
        let nests = layer.step_ns % finest == 0 || finest % layer.step_ns == 0;
        nests && takes(layer.step_ns, layer.set()) && layer.set().is_none_or(is_kept)
    };
    let stored = pinned.version.files.iter().filter_map(|one| {
        let all = one.file.layers(table);
        let mut layers: Vec<usize> = (0..all.len()).filter(|at| is_usable(&all[*at])).collect();
        layers.sort_by_key(|at| all[*at].states);
        let in_file = all[*layers.first()?].times;
        let is_shared = |at: &usize| all[*at].set().is_some() && !one.file.is_thin();
        let shared = layers.iter().take_while(|at| is_shared(at)).count();
        let own = layers.split_off(shared);
        layers.extend(own.into_iter().filter(|at| !is_shared(at)));
        (!in_file.intersect(&times).is_empty()).then(|| Stored {
            file: Arc::clone(&one.file),
            table,
            times: in_file,
            layers,
            shared,
            shared_cover: None,
            masks: masks_of(pinned.file_masks(&one.entry, table), &fields),
            has_unflushed_masks: !pinned.tombstones.is_empty(),
        })
    });
    (times, stored.collect(), fields)
}

impl Stored {
    pub(super) fn layer(&self, number: usize) -> &Layer {
        &self.file.layers(self.table)[self.layers[number]]
    }

    pub(super) fn layers(&self) -> impl Iterator<Item = &Layer> {
        (0..self.layers.len()).map(|number| self.layer(number))
    }

    /// Returns the numbers of the row groups that may have rows of a series within some times.
    pub(super) fn row_groups_with(&self, id: u32, times: TimeRange) -> impl Iterator<Item = usize> {
        let (groups, of_table) = (self.file.groups(), self.file.groups_of(self.table));
        let before = groups[of_table.clone()].partition_point(|group| group.series.1 < id);
        let numbers = of_table.skip(before).take_while(move |at| groups[*at].series.0 <= id);
        numbers.filter(move |at| groups[*at].times.overlaps(&times))
    }

    /// Returns about how many rows lie in whole windows within some times.
    pub(super) fn rows_covered(&self, times: TimeRange) -> usize {
        let (covered, _) = self.tile(vec![times.intersect(&self.times)], 0..self.layers.len());
        let covered: f64 = covered.iter().map(|(_, part)| share(&self.times, part)).sum();
        (self.layer(0).rows as f64 * covered) as usize
    }

    /// Covers clean times with whole windows of some layers: the longest first, finer ones at the edges. Returns the
    /// times of each layer, and what is left.
    fn tile(
        &self,
        mut clean: Vec<TimeRange>,
        layers: std::ops::Range<usize>,
    ) -> (Vec<(usize, TimeRange)>, Vec<TimeRange>) {
        let mut covered = Vec::new();
        for number in layers {
            for times in std::mem::take(&mut clean) {
                let whole = self.whole_windows(times, self.layer(number).step_ns);
                covered.extend(whole.map(|whole| (number, whole)));
                clean.extend(gaps(times, whole));
            }
        }
        (covered, clean)
    }

    /// Returns the part of some times that holds all the file's rows of each window it touches.
    fn whole_windows(&self, times: TimeRange, step: i64) -> Option<TimeRange> {
        let (first, last) = (window_of(times.min, step), window_of(times.max, step));
        let is_first_whole = times.min <= first.min.max(self.times.min);
        let is_last_whole = times.max >= last.max.min(self.times.max);
        let min = if is_first_whole { times.min } else { first.max.checked_add(1)? };
        let max = if is_last_whole { times.max } else { last.min.checked_sub(1)? };
        (min <= max).then_some(TimeRange { min, max })
    }
}

impl StateReader {
    /// Returns, for each usable layer of a file, the series and times that are read from it. `ids` ascend.
    pub(super) fn cover(
        &mut self,
        file: usize,
        ids: &[u32],
        times: TimeRange,
    ) -> Result<Vec<SeriesTimes>> {
        let times = times.intersect(&self.stored[file].times);
        if times.is_empty() {
            return Ok(Vec::new());
        }
        let mut shared = self.shared_cover(file)?;
        shared.iter_mut().for_each(|(_, part)| *part = part.intersect(&times));
        shared.retain(|(_, part)| !part.is_empty());
        let has_own = self.stored[file].shared < self.stored[file].layers.len();
        let dirty = if has_own { self.dirty(file, ids, times)? } else { Vec::new() };
        let (stored, mut dirty) = (&self.stored[file], dirty.as_slice());
        let mut cover = vec![Vec::new(); stored.layers.len()];
        for number in 0..ids.len() {
            let mut taken: Vec<TimeRange> = take_own(&mut dirty, number).collect();
            taken.extend(shared.iter().map(|(_, part)| *part));
            taken.sort_unstable_by_key(|part| part.min);
            let (own, left) = stored.tile(gaps(times, taken), stored.shared..stored.layers.len());
            if stored.file.is_thin() && !left.is_empty() {
                let reason = "only whole windows of downsampled data can be read";
                return Err(Error::Downsampled(reason.to_owned()));
            }
            for (layer, part) in shared.iter().chain(&own) {
                cover[*layer].push((number, *part));
            }
        }
        Ok(cover)
    }

    /// Returns the times that the window sets of a file with rows cover. It looks at all series of the scan, so the
    /// parts of a split scan agree.
    fn shared_cover(&mut self, file: usize) -> Result<Vec<(usize, TimeRange)>> {
        if self.stored[file].shared > 0 && self.stored[file].shared_cover.is_none() {
            let times = self.times.intersect(&self.stored[file].times);
            let mut ids = self.series.to_vec();
            ids.sort_unstable();
            let mut clean = vec![times];
            for ids in ids.chunks(UNIT_SERIES_MAX) {
                let dirty = self.dirty(file, ids, times)?.into_iter().map(|(_, part)| part);
                let mut dirty: Vec<TimeRange> = dirty.chain(gaps(times, clean)).collect();
                dirty.sort_unstable_by_key(|part| part.min);
                clean = gaps(times, dirty);
            }
            let stored = &mut self.stored[file];
            stored.shared_cover = Some(stored.tile(clean, 0..stored.shared).0);
        }
        Ok(self.stored[file].shared_cover.clone().unwrap_or_default())
    }

    /// Returns the dirty times of a file for some series, sorted by series and start. `ids` ascend.
    fn dirty(&mut self, file: usize, ids: &[u32], times: TimeRange) -> Result<SeriesTimes> {
        let mut dirty = self.merged_times(ids, times)?;
        dirty.extend(self.tied_times(file, ids, times)?);
        for tombstone in self.stored[file].masks.iter() {
            tombstone.each_range(ids, times, |number, part| dirty.push((number, part)));
        }
        dirty.sort_unstable_by_key(|(number, part)| (*number, part.min));
        Ok(dirty)
    }

    /// Returns the times in which the rows of all sources must be merged, sorted by series and start.
    pub(super) fn merged_times(&mut self, ids: &[u32], times: TimeRange) -> Result<SeriesTimes> {
        let windows = match self.merged_windows.take() {
            Some(windows) => windows,
            None => self.windows_with_shared_keys()?,
        };
        let of_series = ids.iter().enumerate().flat_map(|(number, id)| {
            windows.within((*id, *id), times).map(move |part| (number, part))
        });
        let merged = of_series.collect();
        self.merged_windows = Some(windows);
        Ok(merged)
    }

    fn windows_with_shared_keys(&mut self) -> Result<SeriesRanges> {
        // Without a key no row replaces another, but the first and last value depend on their order.
        let keys_matter =
            !self.rows.keyless || self.query.layout.iter().any(FieldLayout::depends_on_order);
        let has_several_sources = self.rows.files.len() + self.rows.runs.len() > 1;
        let step = self.stored.iter().flat_map(Stored::layers).map(|layer| layer.step_ns).min();
        let Some(step) = step.filter(|_| keys_matter && has_several_sources) else {
            return Ok(SeriesRanges::default());
        };
        let keys = self.rows.find_shared_keys(&self.series)?;
        self.merged_memory_share = keys.memory_share;
        let windows =
            keys.ranges.as_slice().iter().map(|(id, times)| {
                (*id, window_of(times.min, step).hull(&window_of(times.max, step)))
            });
        let windows: SeriesRanges = windows.collect();
        let pieces = windows.by_series().flat_map(|ranges| {
            let (_, all) = hull(ranges);
            let dirty_share: f64 = ranges.iter().map(|(_, times)| share(&all, times)).sum();
            let is_dense = ranges.len() > SEPARATE_RANGES_MAX && dirty_share > DIRTY_SHARE_MAX;
            ranges.chunks(if is_dense { ranges.len() } else { 1 }).map(hull)
        });
        Ok(pieces.collect())
    }
}

/// Takes the times of one series from the front of a sorted list.
pub(super) fn take_own<'a>(
    list: &mut &'a [(usize, TimeRange)],
    number: usize,
) -> impl Iterator<Item = TimeRange> + use<'a> {
    let (own, rest) = list.split_at(list.iter().take_while(|(of, _)| *of == number).count());
    *list = rest;
    own.iter().map(|(_, times)| *times)
}

/// Returns what is left of some times without parts of them, which are sorted by their start and may overlap.
pub(super) fn gaps(times: TimeRange, taken: impl IntoIterator<Item = TimeRange>) -> Vec<TimeRange> {
    let (mut gaps, mut from) = (Vec::new(), times.min);
    for part in taken {
        if part.min > from {
            gaps.push(TimeRange { min: from, max: part.min - 1 });
        }
        if part.max >= times.max {
            return gaps;
        }
        from = from.max(part.max + 1);
    }
    gaps.push(TimeRange { min: from, max: times.max });
    gaps
}

/// Returns the windows whose start lies within some times.
fn windows_beginning_in(times: TimeRange, step: i64) -> TimeRange {
    let first = window_of(times.min, step);
    let min = if first.min == times.min { Some(times.min) } else { first.max.checked_add(1) };
    match min {
        Some(min) if min <= times.max => TimeRange { min, max: window_of(times.max, step).max },
        _ => TimeRange::EMPTY,
    }
}
