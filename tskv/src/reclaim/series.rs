//! Takes series without rows out of the index, in two steps.
//!
//! 1. The leader *retires* the series that none of its files and runs names. That is a command,
//!    because a later write of such a key gets a new id, and all replicas must agree on ids.
//! 2. Each replica *removes* the keys of retired series once its own files no longer name them.
//!    Until then scans must list them, to notice the window states that their deletes spoil.

use std::ops::Range;
use std::sync::atomic::AtomicBool;

use arrow::array::BooleanBufferBuilder;
use bytes::Bytes;
use model::TimeRange;

use super::{Garbage, Step};
use crate::command::encode_retire;
use crate::decoded::FileMark;
use crate::error::Result;
use crate::index::{Postings, Segment, SeriesIndex};
use crate::sessions::WriteId;
use crate::snapshot::Sources;
use crate::tsm::TsmFile;
use crate::vnode::{State, Vnode};

/// Fewer series are not worth a command.
const RETIRED_MIN: usize = 256;
/// This keeps a command below 4 MiB.
const RETIRED_MAX: usize = 1 << 20;
/// Series are retired, and a segment is rewritten, once this part of them has no rows.
const UNUSED_SHARE: usize = 8;

/// The series of a vnode that no file and no run names.
#[derive(Debug)]
pub struct UnusedSeries {
    is_used: BooleanBufferBuilder,
    /// The files that are accounted for.
    files: Vec<FileMark>,
}

impl UnusedSeries {
    /// Searches a vnode. Blocks on the disk.
    pub fn of(vnode: &Vnode) -> Result<Self> {
        let sources = Sources::of(&vnode.state.lock());
        Self::among(&sources, &vnode.series)
    }

    /// Returns the command that retires those that are still unused. It reads only what is new, and
    /// has an effect only if it is the next one in the log.
    pub fn into_command(mut self, vnode: &Vnode, id: WriteId, time_ns: i64) -> Result<Bytes> {
        let (sources, applied) = {
            let _between_entries = vnode.applying.lock();
            let state = vnode.state.lock();
            (Sources::of(&state), state.progress.as_ref().map_or(0, |progress| progress.applied))
        };
        self.add(&sources)?;
        let retired = vnode.series.retired();
        let series = self.ids().filter(|id| !retired.contains(*id)).take(RETIRED_MAX).collect();
        Ok(encode_retire(id, time_ns, applied, &series))
    }

    fn among(sources: &Sources, index: &SeriesIndex) -> Result<Self> {
        let mut unused = Self { is_used: BooleanBufferBuilder::new(0), files: Vec::new() };
        unused
            .is_used
            .append_n(index.segments().last().map_or(0, |last| last.ids().end as usize), false);
        unused.add(sources).map(|()| unused)
    }

    fn add(&mut self, sources: &Sources) -> Result<()> {
        for one in sources.in_memory().flat_map(|rows| &rows.runs) {
            self.mark(one.run.series_rows().map(|(series, ..)| series));
        }
        for one in &sources.version.files {
            if !self.files.contains(&one.file.mark()) {
                self.files.push(one.file.mark());
                self.add_file(&one.file)?;
            }
        }
        Ok(())
    }

    fn add_file(&mut self, file: &TsmFile) -> Result<()> {
        for group in file.groups() {
            let (low, high) = group.series;
            if group.series_count <= 2 {
                self.mark([low, high]);
            } else if high.saturating_sub(low) < group.series_count || file.content.base().is_some()
            {
                // The keys of a stub are not worth a request to its store.
                self.mark(low..=high);
            } else if (low..=high).any(|id| self.contains(id)) {
                self.mark(file.read(group, &[])?.series.iter().copied());
            }
        }
        let layers = file.table_states().iter().flat_map(|states| &states.layers);
        for layer in layers.filter(|layer| file.is_thin() || layer.set().is_some()) {
            for group in layer.groups() {
                if (group.series.0..=group.series.1).any(|id| self.contains(id)) {
                    self.mark(file.read_states(layer, group, &[])?.series().iter().copied());
                }
            }
        }
        Ok(())
    }

    fn mark(&mut self, used: impl IntoIterator<Item = u32>) {
        for id in used {
            if self.contains(id) {
                self.is_used.set_bit(id as usize, true);
            }
        }
    }

    fn contains(&self, id: u32) -> bool {
        (id as usize) < self.is_used.len() && !self.is_used.get_bit(id as usize)
    }

    fn ids(&self) -> impl Iterator<Item = u32> {
        (0..self.is_used.len() as u32).filter(|id| self.contains(*id))
    }

    /// Returns the ids that a segment can do without, if that is worth a rewrite.
    fn removable(&self, segment: &Segment, retired: &Postings) -> Option<Postings> {
        let ids: Postings =
            segment.ids().filter(|id| self.contains(*id) && retired.contains(*id)).collect();
        let gain = ids.len().saturating_sub(segment.removed_count());
        (gain > 0 && gain * UNUSED_SHARE >= segment.ids().len() - segment.removed_count())
            .then_some(ids)
    }
}

/// Applies a command that was made at one log index and stands at another.
pub(crate) fn retire(
    state: &mut State,
    index: &SeriesIndex,
    entries: Range<u64>,
    series: &Postings,
) {
    let follows_write = state.commits.last.history.last_index() == entries.end;
    if entries.start.saturating_add(1) != entries.end || follows_write {
        return;
    }
    index.retire(series);
    // It counts as a change, so that no replica adopts a cold base that was cut before it.
    let no_rows = TimeRange { min: i64::MIN, max: i64::MIN };
    state.commits.note_change(rowstore::CONTROL_TABLE, entries.end, &[no_rows]);
    // A vnode that holds nothing in memory is closed without a flush.
    state.mutable.hold(size_of::<Postings>());
}

pub(super) fn garbage(sources: &Sources, index: &SeriesIndex) -> Result<Garbage> {
    let mut garbage = Garbage::default();
    if index.live_count() < RETIRED_MIN && !index.stores_retired() {
        return Ok(garbage);
    }
    let (unused, retired) = (UnusedSeries::among(sources, index)?, index.retired());
    let count = unused.ids().filter(|id| !retired.contains(*id)).count();
    if count >= RETIRED_MIN.max(index.live_count() / UNUSED_SHARE) {
        garbage.series_to_retire = count;
    }
    for segment in index.segments() {
        let ids = unused.removable(&segment, &retired);
        garbage.series_to_remove += ids.map_or(0, |ids| ids.len() - segment.removed_count());
    }
    Ok(garbage)
}

/// Rewrites the segments that have many keys of retired series.
pub(super) fn remove_retired(vnode: &Vnode, room_bytes: u64, stop: &AtomicBool) -> Result<Step> {
    if !vnode.series.stores_retired() {
        return Ok(Step::Done);
    }
    let (sources, segments) = {
        let state = vnode.state.lock();
        (Sources::of(&state), vnode.series.segments())
    };
    // Older files may have rows of these series, and so may the base that replaces a cut.
    let is_in_use = !sources.version.lineage.is_alone() || vnode.cut.lock().strong_count() > 0;
    // Only flushed retirements count: a replay of the log before them needs the keys.
    let retired = Postings::union(segments.iter().map(|segment| segment.retired()));
    let (unused, mut step) = (UnusedSeries::among(&sources, &vnode.series)?, Step::Done);
    for segment in segments {
        let Some(ids) = unused.removable(&segment, &retired) else { continue };
        if is_in_use {
            return Ok(Step::InUse);
        }
        let key_bytes = segment.bytes() / (segment.ids().len() - segment.removed_count()) as u64;
        if key_bytes * (segment.ids().len() - ids.len()) as u64 <= room_bytes {
            vnode.merge_segments(&[segment], &ids, stop)?;
            step = Step::Made;
        }
    }
    Ok(step)
}
