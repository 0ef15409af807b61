//! Estimates the entries of key ranges from the directories of files and from runs. It reads no block.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::file::RowFile;
use crate::layout::KeySpace;
use crate::memtable::Run;
use crate::range::KeyRange;

/// How many entries some ranges have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// The likely number, with deleted and replaced ones.
    pub about: u64,
    /// A number that the live ones reach, unless their sizes differ greatly.
    pub least: u64,
}

impl Estimate {
    /// Returns what stands for it in a list between nodes.
    pub fn to_item(self) -> Bytes {
        [self.about, self.least].map(u64::to_le_bytes).concat().into()
    }

    /// Reads such an item; `None` if it is malformed.
    pub fn from_item(item: &[u8]) -> Option<Self> {
        let (about, least) = item.split_first_chunk()?;
        let least = u64::from_le_bytes(least.try_into().ok()?);
        Some(Self { about: u64::from_le_bytes(*about), least })
    }
}

/// The ranges must not overlap, and each must lie within one space.
pub(crate) fn estimate(files: &[Arc<RowFile>], runs: &[Arc<Run>], ranges: &[KeyRange]) -> Estimate {
    let mut all = Estimate::default();
    let same_space =
        |one: &KeyRange, next: &KeyRange| KeySpace::of(&one.start) == KeySpace::of(&next.start);
    for ranges in ranges.chunk_by(same_space) {
        let space = KeySpace::of(&ranges[0].start);
        // Several sources may have the same keys, so only the largest counts for sure.
        let (mut largest, mut deletes) = (0, 0);
        for file in files {
            let Some(size) = file.spaces().iter().find(|size| size.space == space) else {
                continue;
            };
            let whole = space.range();
            let density = size.entries as f64 / file.blocks_of(&whole).len().max(1) as f64;
            let (mut about, mut inner) = (0.0, 0);
            for range in ranges {
                let blocks = file.blocks_of(range);
                inner += blocks.len().saturating_sub(2);
                about += match *range == whole {
                    true => blocks.len() as f64,
                    false => covered_blocks(file, blocks, range),
                };
            }
            all.about += (about * density).round() as u64;
            largest = largest.max((inner as f64 * density / 2.0) as u64);
            deletes += size.deletes;
        }
        for run in runs {
            let count = ranges.iter().map(|range| run.entries.places_of(range).len() as u64).sum();
            all.about += count;
            largest = largest.max(count);
            deletes += run.deletes.min(count);
        }
        // A delete is an entry, and hides another.
        all.least += largest.saturating_sub(2 * deletes);
    }
    all
}

/// Returns how many blocks a range fills. In those at its ends, keys are taken to be spread evenly.
fn covered_blocks(file: &RowFile, blocks: Range<usize>, range: &KeyRange) -> f64 {
    if blocks.is_empty() {
        return 0.0;
    }
    let end = if range.end.is_empty() { 1.0 } else { position(file, blocks.end - 1, &range.end) };
    ((blocks.len() - 1) as f64 + end - position(file, blocks.start, &range.start)).max(0.0)
}

/// Returns where a key lies between the first and the last of a block, from 0 to 1.
fn position(file: &RowFile, block: usize, key: &[u8]) -> f64 {
    let (first, last) = (file.first_key(block), file.last_key(block));
    if key <= first || key > last {
        return if key <= first { 0.0 } else { 1.0 };
    }
    let shared = first.iter().zip(last).take_while(|(one, other)| one == other).count();
    let number = |key: &[u8]| {
        u64::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)))
    };
    (number(key) - number(first)) as f64 / (number(last) - number(first)).max(1) as f64
}
