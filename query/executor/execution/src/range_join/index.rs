//! The left side of a range join in memory: an entry for each row, ordered by key and start.
//!
//! A search takes logarithmic time for each match, also where one long range covers many short ones.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{HashMap, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use values::error::Error;
use values::token;

use super::condition::{Fidelity, RangeJoin};

/// What a key takes beside its own bytes, about.
const KEY_BYTES: usize = 48;
/// What a row takes beside its columns: its entry, its flag, and its share of the blocks.
const ROW_BYTES: usize = size_of::<Entry>() + 2;
/// A block has two to this power of entries, or of blocks of the level below.
const BLOCK_BITS: usize = 4;

#[derive(Debug)]
pub(super) struct RangeIndex {
    pub(super) rows: RecordBatch,
    pub(super) fidelity: Fidelity,
    /// Whether each row has found a partner.
    pub(super) matched: Vec<AtomicBool>,
    /// How many partitions of the right side have not ended.
    pub(super) probe_count: AtomicUsize,
    /// The number of each key.
    keys: HashMap<Box<[u8]>, u32>,
    /// Where the entries of each key begin, and where the last ones end.
    offsets: Vec<usize>,
    entries: Vec<Entry>,
    /// The greatest end in each block, level by level.
    block_ends: Vec<Vec<i64>>,
    _memory: MemoryReservation,
}

#[derive(Debug)]
struct Entry {
    key: u32,
    row: u32,
    start: i64,
    end: i64,
    /// The greatest end of the key's entries up to this one.
    reach: i64,
}

impl RangeIndex {
    pub(super) fn new(
        schema: &SchemaRef,
        batches: &[RecordBatch],
        join: &RangeJoin,
        memory: MemoryReservation,
        probe_count: usize,
    ) -> Result<Self> {
        let (mut entries, mut row_count) = (Vec::new(), 0);
        let (mut keys, mut fidelity) = (HashMap::<Box<[u8]>, u32>::new(), Fidelity::Exact);
        for batch in batches {
            token::check()?;
            let mut bytes = ROW_BYTES * batch.num_rows();
            let ranges = join.left.ranges(batch);
            for (key, rows) in join.left.keys(batch)?.runs() {
                let next = keys.len() as u32;
                let key = keys.get(key).copied().unwrap_or_else(|| {
                    bytes += key.len() + KEY_BYTES;
                    keys.insert(key.into(), next);
                    next
                });
                entries.extend(rows.map(|row| {
                    let (start, end) = (ranges.starts[row], ranges.ends[row]);
                    Entry { key, row: (row_count + row) as u32, start, end, reach: end }
                }));
            }
            memory.try_grow(bytes)?;
            fidelity = fidelity.max(ranges.fidelity);
            row_count += batch.num_rows();
        }
        if u32::try_from(row_count).is_err() {
            let error = Error::new(PROGRAM_LIMIT_EXCEEDED, "a side of a join has too many rows");
            return Err(error.hint("filter it first").into());
        }
        Ok(Self {
            rows: concat_batches(schema, batches)?,
            fidelity,
            matched: std::iter::repeat_with(AtomicBool::default).take(row_count).collect(),
            probe_count: probe_count.into(),
            keys,
            offsets: sort(&mut entries)?,
            block_ends: block_ends(&entries),
            entries,
            _memory: memory,
        })
    }

    /// Returns the entries of a key.
    pub(super) fn of_key(&self, key: &[u8]) -> Option<Range<usize>> {
        let number = *self.keys.get(key)? as usize;
        Some(self.offsets[number]..self.offsets[number + 1])
    }

    /// Returns the first entry of a key that ends at `start` or later. It is mostly `hint`, the last answer.
    #[inline]
    pub(super) fn first(&self, of_key: &Range<usize>, start: i64, hint: usize) -> usize {
        let (entries, hint) = (&self.entries[of_key.clone()], hint.wrapping_sub(of_key.start));
        let is_before = |entry: &Entry| entry.reach < start;
        let holds = entries.split_at_checked(hint).is_some_and(|(before, after)| {
            before.last().is_none_or(is_before) && !after.first().is_some_and(is_before)
        });
        of_key.start + if holds { hint } else { entries.partition_point(is_before) }
    }

    /// Takes from `rest` the next entry that overlaps a range, and returns its row.
    #[inline]
    pub(super) fn next(&self, rest: &mut Range<usize>, start: i64, end: i64) -> Option<u32> {
        loop {
            let at = rest.next()?;
            let entry = Some(&self.entries[at]).filter(|entry| entry.start <= end)?;
            if entry.end >= start {
                return Some(entry.row);
            }
            for (level, ends) in self.block_ends.iter().enumerate() {
                let bits = BLOCK_BITS * (level + 1);
                if ends[at >> bits] >= start {
                    break;
                }
                rest.start = ((at >> bits) + 1) << bits;
            }
        }
    }
}

/// Orders entries and sets their reach. Returns the offsets of the keys.
fn sort(entries: &mut [Entry]) -> Result<Vec<usize>> {
    entries.sort_unstable_by_key(|entry| entry.key);
    let (mut offsets, mut offset) = (vec![0], 0);
    for of_key in entries.chunk_by_mut(|one, next| one.key == next.key) {
        token::check()?;
        of_key.sort_unstable_by_key(|entry| (entry.start, entry.row));
        offset += of_key.len();
        offsets.push(offset);
        let mut reach = i64::MIN;
        for entry in of_key {
            reach = reach.max(entry.end);
            entry.reach = reach;
        }
    }
    Ok(offsets)
}

fn block_ends(entries: &[Entry]) -> Vec<Vec<i64>> {
    let blocks = entries.chunks(1 << BLOCK_BITS);
    let lowest = blocks.filter_map(|block| block.iter().map(|entry| entry.end).max()).collect();
    let levels = std::iter::successors(Some(lowest), |ends: &Vec<i64>| {
        let above = ends.chunks(1 << BLOCK_BITS).filter_map(|block| block.iter().max());
        (ends.len() > 1).then(|| above.copied().collect())
    });
    levels.collect()
}
