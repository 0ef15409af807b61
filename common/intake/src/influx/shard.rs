//! Reads a shard as InfluxDB's queries see it: a newer TSM file wins over an older one, a tombstone hides values
//! of its own file only, and the WAL wins over all files.
//!
//! The indexes of all files are merged by key. The fields of one series are then read side by side, a few blocks
//! at a time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use model::input_error::Result;
use model::{TimeRange, ValueType};

use super::deletes::{DELETES_BYTES_MAX, Deletes};
use super::field::FieldValues;
use super::folder::Shard;
use super::join::{Joiner, Remarks, STEP_ROWS};
use super::keys::{Series, split_field};
use super::source::{File, Source, Window};
use super::tsm::{Block, Entry, Index};
use super::{blocks, wal};

/// Memory for reading ahead, shared by the indexes of a shard, and again by the fields of a series.
const AHEAD_BYTES: u64 = 16 << 20;
const READ_BYTES_MIN: u64 = 4 << 10;
const READ_BYTES_MAX: u64 = 1 << 20;
/// No more blocks of a field are decoded in advance once they take so much memory.
const STEP_BYTES: usize = 256 << 10;
/// The most memory for the decoded blocks of a series.
const DECODED_BYTES_MAX: usize = 1 << 30;

/// Adds all values of a shard, and flushes the joiner.
///
/// # Errors
/// 22P04 with file and offset for damaged files; what the source and the joiner's receiver say.
pub fn read_shard(source: Source<'_>, shard: &Shard, joiner: &mut Joiner<'_>) -> Result<()> {
    let mut merge = Merge::open(source, shard)?;
    while let Some((series, fields)) = merge.next_series(&mut joiner.remarks)? {
        merge.read_series(&series, fields, joiner)?;
    }
    joiner.flush()?;
    wal::read(source, &shard.wal, joiner)?;
    joiner.flush()
}

/// The TSM files of a shard, oldest first.
struct Merge<'a> {
    source: Source<'a>,
    files: Vec<TsmFile<'a>>,
    /// The next key of each file that has one.
    keys: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
}

struct TsmFile<'a> {
    file: &'a File,
    index: Index<'a>,
    /// The entry of its next key.
    entry: Option<Entry>,
    tombstones: Deletes,
    /// What any field read last: the next series mostly lies there too.
    window: Window,
}

/// One field of the series that is being read.
struct FieldReader {
    name: Vec<u8>,
    value_type: ValueType,
    parts: Vec<Part>,
    /// Blocks that are not decoded yet, the earliest last.
    pending: Vec<(Rank, Block)>,
    /// Decoded blocks by rank, and how many values were taken of each.
    decoded: Vec<(Rank, FieldValues, usize)>,
}

/// A field in one file.
struct Part {
    file: usize,
    deleted: Vec<TimeRange>,
    window: Window,
}

/// The part that a block is in, and its place there. Of two values with one time, that of the higher rank counts.
type Rank = (usize, usize);

fn read_bytes(readers: usize) -> u64 {
    (AHEAD_BYTES / readers.max(1) as u64).clamp(READ_BYTES_MIN, READ_BYTES_MAX)
}

impl<'a> Merge<'a> {
    fn open(source: Source<'a>, shard: &'a Shard) -> Result<Self> {
        let mut merge = Self { source, files: Vec::new(), keys: BinaryHeap::new() };
        let mut room_bytes = DELETES_BYTES_MAX;
        for (number, (file, tombstones)) in shard.tsm.iter().enumerate() {
            let tombstones =
                tombstones.as_ref().map(|file| Deletes::read(source, file, room_bytes));
            let tombstones = tombstones.transpose()?.unwrap_or_default();
            room_bytes -= tombstones.size_bytes;
            let index = Index::open(source, file, read_bytes(shard.tsm.len()))?;
            let window = Window::default();
            merge.files.push(TsmFile { file, index, entry: None, tombstones, window });
            merge.advance(number)?;
        }
        Ok(merge)
    }

    /// Moves on to the next entry of a file. Returns the one before.
    fn advance(&mut self, number: usize) -> Result<Option<Entry>> {
        let file = &mut self.files[number];
        let mut next = file.index.next()?;
        if let Some(entry) = &mut next {
            self.keys.push(Reverse((std::mem::take(&mut entry.key), number)));
        }
        Ok(std::mem::replace(&mut file.entry, next))
    }

    fn next_series(&mut self, remarks: &mut Remarks) -> Result<Option<(Series, Vec<FieldReader>)>> {
        let Some(Reverse((first, number))) = self.keys.peek().cloned() else { return Ok(None) };
        let (series_key, name) = split_field(&first).expect("the index has checked its keys");
        let prefix = &first[..first.len() - name.len()];
        let TsmFile { file, entry, .. } = &self.files[number];
        let offset = entry.as_ref().map_or(0, |entry| entry.offset);
        let series = Series::parse(series_key, remarks);
        let series = series.map_err(|what| file.damaged(offset, what))?;
        let mut fields: Vec<FieldReader> = Vec::new();
        while self.keys.peek().is_some_and(|next| next.0.0.starts_with(prefix))
            && let Some(Reverse((key, number))) = self.keys.pop()
            && let Some(entry) = self.advance(number)?
        {
            // A field that was dropped may have come back with another type.
            let (name, value_type) = (&key[prefix.len()..], entry.value_type);
            let same_name = fields.iter().enumerate().rev().take_while(|(_, one)| one.name == name);
            let found = same_name.filter(|(_, one)| one.value_type == value_type).last();
            let at = found.map_or(fields.len(), |(at, _)| at);
            if at == fields.len() {
                fields.push(FieldReader::new(name, value_type));
            }
            fields[at].add(number, entry.blocks, self.files[number].tombstones.since(&key, 0));
        }
        for field in &mut fields {
            field.pending.sort_by_key(|(_, block)| Reverse(block.times.min));
        }
        Ok(Some((series, fields)))
    }

    fn read_series(
        &mut self,
        series: &Series,
        mut fields: Vec<FieldReader>,
        joiner: &mut Joiner<'_>,
    ) -> Result<()> {
        let parts: usize = fields.iter().map(|field| field.parts.len()).sum();
        let ahead_bytes = read_bytes(parts.max(self.files.len()));
        while fields.iter().any(|field| !field.pending.is_empty() || !field.decoded.is_empty()) {
            let mut decoded_bytes = 0;
            for field in &mut fields {
                decoded_bytes += field.decoded_bytes();
                while field.needs_block()
                    && let Some((rank, block)) = field.pending.pop()
                {
                    let part = &mut field.parts[rank.0];
                    let values = self.decode(part, (&block, field.value_type), ahead_bytes)?;
                    decoded_bytes += values.size_bytes();
                    if decoded_bytes > DECODED_BYTES_MAX {
                        let what = "one block of each field of a series takes more than 1 GiB";
                        return Err(self.files[part.file].file.too_large(what));
                    }
                    if values.len() > 0 {
                        let at = field.decoded.partition_point(|(other, ..)| *other < rank);
                        field.decoded.insert(at, (rank, values, 0));
                    }
                }
            }
            let before = fields.iter().filter_map(FieldReader::next_block_time).min();
            let step = fields.iter_mut().map(|field| (field.name.clone(), field.take(before)));
            joiner.join(series, step.collect())?;
        }
        Ok(())
    }

    /// Returns the values of a block that are not deleted, by time.
    fn decode(
        &mut self,
        part: &mut Part,
        (block, value_type): (&Block, ValueType),
        ahead_bytes: u64,
    ) -> Result<FieldValues> {
        let TsmFile { file, window: shared, .. } = &mut self.files[part.file];
        if !part.window.holds(&block.place) {
            shared.read((self.source, file), block.place.clone(), ahead_bytes)?;
            part.window = shared.clone();
        }
        let bytes = part.window.read((self.source, file), block.place.clone(), ahead_bytes)?;
        let damaged = |what| file.damaged(block.place.start, what);
        let values = blocks::decode(bytes).map_err(damaged)?.sorted();
        let ends = [values.times.first(), values.times.last()];
        if values.value_type != value_type
            || !ends.into_iter().flatten().all(|time| block.times.contains(*time))
        {
            return Err(damaged("a block differs from its entry in the index"));
        }
        let deleted: Vec<_> =
            part.deleted.iter().filter(|one| one.overlaps(&block.times)).collect();
        if deleted.is_empty() {
            return Ok(values);
        }
        let is_kept = |at: &usize| !deleted.iter().any(|times| times.contains(values.times[*at]));
        Ok(values.select((0..values.len()).filter(is_kept)))
    }
}

impl FieldReader {
    fn new(name: &[u8], value_type: ValueType) -> Self {
        let (parts, pending, decoded) = (Vec::new(), Vec::new(), Vec::new());
        Self { name: name.to_vec(), value_type, parts, pending, decoded }
    }

    /// Adds the blocks of a file that is newer than those before.
    fn add(&mut self, file: usize, blocks: Vec<Block>, deleted: Vec<TimeRange>) {
        let part = self.parts.len();
        let blocks = blocks.into_iter().enumerate().map(|(at, block)| ((part, at), block));
        let is_deleted = |block: &Block| deleted.iter().any(|times| times.covers(&block.times));
        self.pending.extend(blocks.filter(|(_, block)| !is_deleted(block)));
        self.parts.push(Part { file, deleted, window: Window::default() });
    }

    fn next_block_time(&self) -> Option<i64> {
        self.pending.last().map(|(_, block)| block.times.min)
    }

    fn decoded_bytes(&self) -> usize {
        self.decoded.iter().map(|(_, values, _)| values.size_bytes()).sum()
    }

    /// Returns whether there is another block, and too few values lie before it.
    fn needs_block(&self) -> bool {
        let Some(next) = self.next_block_time() else { return false };
        let before = |(_, values, taken): &(Rank, FieldValues, usize)| {
            values.times[*taken..].partition_point(|time| *time < next)
        };
        let ready: usize = self.decoded.iter().map(before).sum();
        ready == 0 || (ready < STEP_ROWS && self.decoded_bytes() < STEP_BYTES)
    }

    /// Takes the decoded values before a time, or all.
    fn take(&mut self, before: Option<i64>) -> FieldValues {
        let mut merged = FieldValues::new(self.value_type);
        for (_, values, taken) in &mut self.decoded {
            let end = values.times.partition_point(|time| before.is_none_or(|end| *time < end));
            merged.extend(values, *taken..end);
            *taken = end;
        }
        self.decoded.retain(|(_, values, taken)| *taken < values.len());
        merged.sorted()
    }
}
