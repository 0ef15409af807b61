//! Frees the space of deleted rows, of dropped tables and columns, and of series without rows.
//!
//! `waste` estimates the dead bytes of each file. A wasteful file is rewritten by itself, so little
//! free space is needed. If even that is lacking, `shorten` takes it apart from its end. `series`
//! does the index. Stubs are left to cold storage.

pub(crate) mod series;
pub(crate) mod shorten;
pub(crate) mod waste;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rowstore::Snapshot;

use crate::compaction::CompactionRequest;
use crate::disk::Disk;
use crate::error::Result;
use crate::index::SeriesIndex;
use crate::schemas::Schemas;
use crate::snapshot::Sources;
use crate::vnode::Vnode;
use crate::{image, inspect, rows};

/// How much rewriting a dead byte is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The vnode is in use, and further deletes may follow.
    Busy,
    /// The vnode is idle, or the disk is filling.
    Idle,
    /// A statement asks for all space.
    Demanded,
}

/// The space that is worth freeing in a vnode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Garbage {
    /// Dead bytes in files of rows.
    pub bytes: u64,
    /// Series without rows, which the log has not retired yet.
    pub series_to_retire: usize,
    /// Retired series whose keys can be removed.
    pub series_to_remove: usize,
}

/// The outcome of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A file or a part of it was rewritten. There may be more to do.
    Made,
    /// Nothing is left to do, or the step was stopped.
    Done,
    /// A scan, a backup or a transfer still reads what the next step would remove.
    InUse,
}

/// Returns the garbage of an open vnode, with the deletes in memory. Blocks on the disk.
pub fn garbage(vnode: &Vnode, urgency: Urgency) -> Result<Garbage> {
    let (sources, map) = {
        let state = vnode.state.lock();
        (Sources::of(&state), state.pin_rows())
    };
    vnode.damage.note(survey(&sources, &map, &vnode.series, &vnode.schemas, urgency))
}

/// Returns the garbage in the directory of a vnode that is not open. It writes nothing.
pub fn garbage_in(disk: &dyn Disk, folder: &Path, schemas: &Schemas) -> Result<Garbage> {
    let (version, index) = image::load_uncached(disk, folder, &inspect::whole(disk, folder)?)?;
    survey(&Sources::of_files(version), &Snapshot::default(), &index, schemas, Urgency::Idle)
}

/// Drops the images that no replica has begun to fetch, because their open files keep their space.
/// Raft asks for one whenever it opens a vnode. A replica that wants one is offered a new one.
pub fn release_unread_images(vnode: &Vnode) {
    vnode.pinned_images.lock().retain(|image| image.is_read);
}

/// Frees some flushed garbage, and writes about `room_bytes` at most. Blocks on the disk.
pub fn step(vnode: &Vnode, urgency: Urgency, room_bytes: u64, stop: &AtomicBool) -> Result<Step> {
    let _only = vnode.compacting.lock();
    release_unread_images(vnode);
    vnode.totals.running.store(true, Ordering::Release);
    let step = rewrite_file(vnode, urgency, room_bytes, stop).and_then(|step| match step {
        Step::Done => series::remove_retired(vnode, room_bytes, stop),
        other => Ok(other),
    });
    vnode.totals.running.store(false, Ordering::Release);
    vnode.damage.note(step).map(|step| if stop.load(Ordering::Acquire) { Step::Done } else { step })
}

fn survey(
    sources: &Sources,
    map: &Snapshot,
    index: &SeriesIndex,
    schemas: &Schemas,
    urgency: Urgency,
) -> Result<Garbage> {
    let version = &sources.version;
    let in_memory = || sources.in_memory().flat_map(|rows| &rows.tombstones).map(|(_, one)| one);
    let mut bytes = rows::files::waste(&version.row_files, map, schemas).worth_freeing(urgency);
    for one in version.files.iter().filter(|one| one.file.content.base().is_none()) {
        let deletes = version.masks(&one.entry).chain(in_memory());
        let gauge = waste::FileGauge::new(&one.file, deletes, |table| schemas.table(table));
        bytes += gauge.waste()?.worth_freeing(urgency);
    }
    Ok(Garbage { bytes, ..series::garbage(sources, index)? })
}

/// Rewrites the wasteful file of which least stays, because that makes room for the larger ones.
fn rewrite_file(
    vnode: &Vnode,
    urgency: Urgency,
    room_bytes: u64,
    stop: &AtomicBool,
) -> Result<Step> {
    let version = Arc::clone(&vnode.state.lock().version);
    let (fixed, mut wasteful) = (vnode.fixed_files(&version), Vec::new());
    let newest_delete = version.tombstones.iter().map(|(_, one)| one.index).max().unwrap_or(0);
    let gauge = |at: usize| {
        let one = &version.files[at];
        let status = |table| vnode.schemas.table_until(table, one.entry.seen.max(newest_delete));
        waste::FileGauge::new(&one.file, version.masks(&one.entry), status)
    };
    // Any compaction of a closed vnode frees its space, and must take all its files at once.
    for at in (fixed..version.files.len()).filter(|_| version.closed.is_none()) {
        let waste = gauge(at).waste()?;
        if waste.worth_freeing(urgency) > 0 {
            wasteful.push((waste.live_bytes(), at));
        }
    }
    if let Some((_, at)) = wasteful.into_iter().min() {
        let first = gauge(at).tail_within(room_bytes)?;
        return match first {
            0 => vnode.merge_files(&version, at..at + 1, stop).map(|_| Step::Made),
            _ => shorten::split(vnode, version, at, first, stop),
        };
    }
    let waste = rows::files::waste(&version.row_files, &Snapshot::default(), &vnode.schemas);
    if waste.worth_freeing(urgency) > 0
        && (waste.live_bytes() <= room_bytes || urgency == Urgency::Demanded)
        && let Some(merge) = vnode.pick_row_files(&version, CompactionRequest::Whole)
        && merge.removes_entries()
    {
        return vnode.merge_row_files(merge, stop).map(|_| Step::Made);
    }
    Ok(if fixed > 0 && vnode.cut.lock().strong_count() > 0 { Step::InUse } else { Step::Done })
}
