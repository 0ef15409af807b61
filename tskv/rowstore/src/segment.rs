//! Divides the keys of a space into segments, each with a version, so that readers can cache what
//! they make of its entries. It reads no file.
//!
//! Invariant: two segments with one version have the same entries, on whichever node. A write
//! changes only the versions of the segments that have its keys.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use bytes::Bytes;
use model::wire::Write;
use twox_hash::XxHash3_128;

use crate::file::RowFile;
use crate::layout::KeySpace;
use crate::memtable::Run;
use crate::range::KeyRange;

/// A segment has so many blocks of a file, and about so many entries or bytes of a run.
const BLOCKS: usize = 48;
const RUN_ENTRIES: usize = 8_192;
const RUN_BYTES: usize = 1 << 20;
/// The most segments that one file is divided into.
const SEGMENTS_OF_FILE_MAX: usize = 4_096;

/// Neighbouring keys of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// Its keys.
    pub range: KeyRange,
    /// A hash of the range, and of the files and runs that have keys in it.
    pub version: u128,
    /// About how many entries it has, with deleted and replaced ones.
    pub entries: u64,
}

/// Identifies an open file or a run. It is random, because other nodes cache by it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SourceId(u64);

impl SourceId {
    pub(crate) fn fresh() -> Self {
        Self(RandomState::new().hash_one(()))
    }
}

impl Segment {
    /// Returns the items that stand for it in a list between nodes.
    pub fn to_items(&self) -> [Bytes; 4] {
        let version = Bytes::copy_from_slice(&self.version.to_le_bytes());
        let entries = Bytes::copy_from_slice(&self.entries.to_le_bytes());
        [self.range.start.clone(), self.range.end.clone(), version, entries]
    }

    /// Reads the items of several segments; `None` if they are malformed.
    pub fn from_items(items: &[Option<Bytes>]) -> Option<Vec<Self>> {
        let segment = |items: &[Option<Bytes>]| {
            let [Some(start), Some(end), Some(version), Some(entries)] = items else { return None };
            Some(Self {
                range: KeyRange { start: start.clone(), end: end.clone() },
                version: u128::from_le_bytes(version[..].try_into().ok()?),
                entries: u64::from_le_bytes(entries[..].try_into().ok()?),
            })
        };
        items.chunks(4).map(segment).collect()
    }
}

pub(crate) fn segments(
    files: &[Arc<RowFile>],
    runs: &[Arc<Run>],
    space: &KeyRange,
) -> Vec<Segment> {
    let mut starts: Vec<&[u8]> = vec![&space.start];
    let mut densities = Vec::new();
    for file in files {
        let size = file.spaces().iter().find(|size| size.space == KeySpace::of(&space.start));
        let (Some(size), blocks) = (size, file.blocks_of(space)) else { continue };
        densities.push((file, size.entries.div_ceil(blocks.len().max(1) as u64)));
        let step = BLOCKS.max(blocks.len() / SEGMENTS_OF_FILE_MAX);
        starts.extend(blocks.step_by(step).skip(1).map(|block| file.first_key(block)));
    }
    for Run { entries, .. } in runs.iter().map(Arc::as_ref) {
        let places = entries.places_of(space);
        let step =
            (places.len() * RUN_BYTES / entries.bytes_of(space).max(1)).clamp(1, RUN_ENTRIES);
        // Without its first key, many runs of appended rows would share one segment.
        let skipped = usize::from(places.len() < step / 2);
        starts.extend(places.step_by(step).skip(skipped).map(|at| entries.key(at)));
    }
    starts.sort_unstable();
    starts.dedup();
    starts.push(&space.end);
    let bounds: Vec<Bytes> = starts.into_iter().map(Bytes::copy_from_slice).collect();
    let segment = |bounds: &[Bytes]| {
        let range = KeyRange { start: bounds[0].clone(), end: bounds[1].clone() };
        let in_files = densities
            .iter()
            .map(|(file, density)| (file.id, file.blocks_of(&range).len() as u64 * density));
        let in_runs = runs.iter().map(|run| (run.id, run.entries.places_of(&range).len() as u64));
        let (mut hashed, mut entries) = (Vec::new(), 0);
        bounds.iter().for_each(|bound| hashed.put_bytes(bound));
        for (SourceId(id), count) in in_files.chain(in_runs).filter(|(_, count)| *count > 0) {
            hashed.extend(id.to_le_bytes());
            entries += count;
        }
        Segment { range, version: XxHash3_128::oneshot(&hashed), entries }
    };
    bounds.windows(2).map(segment).collect()
}
