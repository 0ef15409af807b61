//! What a transaction commits to one map: conditions and writes, their bytes in the log, and conflicts between them.
// FORMAT: docs/formats/rows.md, v1

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use model::TableId;
use model::wire::{Decoded, Reader, Write, malformed};

use crate::condition::{Condition, Digest};
use crate::entries::{Entries, put_entry};
use crate::layout::{CONTROL_TABLE, KeySpace, fence_key};
use crate::range::KeyRange;
use crate::wire::{decode_list, put_section, take_section};

/// Flags of a condition.
const ONE_KEY: u8 = 1;
const HAS_ENTRIES: u8 = 2;
/// More than what an entry or a condition takes beside its keys and its value.
const OVERHEAD_BYTES: usize = 28;

/// Conditions and writes. The writes take effect if all conditions hold before any of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowChanges {
    /// Sorted by the start of their ranges, which may overlap.
    pub conditions: Vec<Condition>,
    /// Sorted by key, each key once. `None` deletes.
    pub writes: Vec<(Bytes, Option<Bytes>)>,
}

/// Changes as they are read from the log.
#[derive(Debug)]
pub struct Batch {
    pub(crate) conditions: Vec<Condition>,
    /// For each condition, the position of the one that ends last among it and those before it.
    reach: Vec<usize>,
    pub(crate) writes: Arc<Entries>,
}

/// A written key. `None` stands for its absence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: Bytes,
    /// Its value before.
    pub former: Option<Bytes>,
    /// Its value afterwards.
    pub value: Option<Bytes>,
}

impl RowChanges {
    /// Returns whether there is neither a condition nor a write.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty() && self.writes.is_empty()
    }

    /// Returns an upper bound of their size before compression.
    pub fn bytes(&self) -> usize {
        self.conditions.iter().map(condition_bytes).chain(self.writes.iter().map(write_bytes)).sum()
    }

    /// Returns whether they put or delete a key outside the control table.
    pub fn changes_tables(&self) -> bool {
        self.writes.iter().any(|(key, _)| !is_control(key))
    }

    /// Returns whether they put a key outside the control table.
    pub fn adds_rows(&self) -> bool {
        self.writes.iter().any(|(key, value)| value.is_some() && !is_control(key))
    }

    /// Returns a table whose keys have conditions although its fence is neither expected nor written.
    pub fn unfenced_table(&self) -> Option<TableId> {
        let starts = self.conditions.iter().map(|condition| &condition.range.start);
        let keys = starts.clone().chain(self.writes.iter().map(|(key, _)| key));
        let control: HashSet<&Bytes> = keys.filter(|key| is_control(key)).collect();
        let mut tables: Vec<TableId> = starts.map(|start| KeySpace::of(start).table).collect();
        tables.dedup();
        tables
            .into_iter()
            .find(|table| *table != CONTROL_TABLE && !control.contains(&fence_key(*table)))
    }

    /// Splits them into parts of about `part_bytes`: conditions first, then writes. Input that is out of order is sorted,
    /// and the last write of a key wins.
    ///
    /// Every part with conditions repeats those on the control table. Replicas remove dropped keys at different times, so
    /// a condition has the same result on all of them only together with its fence.
    pub fn split(mut self, part_bytes: usize) -> Vec<Self> {
        self.sort();
        if self.bytes() <= part_bytes {
            return vec![self];
        }
        let control = self.conditions.partition_point(|one| is_control(&one.range.start));
        let fences: Vec<Condition> = self.conditions.drain(..control).collect();
        let fenced = || Self { conditions: fences.clone(), writes: Vec::new() };
        let (mut parts, mut part, mut bytes) = (Vec::new(), fenced(), 0);
        for condition in self.conditions {
            if bytes >= part_bytes {
                parts.push(std::mem::replace(&mut part, fenced()));
                bytes = 0;
            }
            bytes += condition_bytes(&condition);
            part.conditions.push(condition);
        }
        let mut writes = self.writes.into_iter();
        loop {
            let fitting = writes.as_slice().iter().take_while(|write| {
                let is_first = bytes == 0;
                bytes += write_bytes(write);
                is_first || bytes <= part_bytes
            });
            let count = fitting.count();
            part.writes = writes.by_ref().take(count).collect();
            parts.push(std::mem::take(&mut part));
            bytes = 0;
            if writes.as_slice().is_empty() {
                return parts;
            }
        }
    }

    /// Appends their bytes.
    ///
    /// # Panics
    /// If they are not sorted, as the parts of [`Self::split`] are.
    pub fn encode(&self, out: &mut Vec<u8>) {
        assert!(self.is_sorted(), "changes are sorted before they are logged");
        let mut raw = Vec::with_capacity(self.bytes());
        self.conditions.iter().for_each(|condition| put_condition(&mut raw, condition));
        put_section(out, &raw);
        raw.clear();
        self.writes.iter().for_each(|(key, value)| put_entry(&mut raw, key, value.as_deref()));
        put_section(out, &raw);
    }

    fn is_sorted(&self) -> bool {
        self.conditions.is_sorted_by(|one, next| one.range.start <= next.range.start)
            && self.writes.is_sorted_by(|one, next| one.0 < next.0)
    }

    fn sort(&mut self) {
        if !self.is_sorted() {
            self.conditions.sort_by(|one, other| one.range.start.cmp(&other.range.start));
            self.writes.reverse();
            self.writes.sort_by(|one, other| one.0.cmp(&other.0));
            self.writes.dedup_by(|one, other| one.0 == other.0);
        }
    }
}

impl Batch {
    /// Returns how many keys it expects or writes; `None` if it expects a range.
    pub fn keys_count(&self) -> Option<usize> {
        let are_keys = self.conditions.iter().all(|condition| condition.range.is_one_key());
        are_keys.then(|| self.conditions.len() + self.writes.len())
    }

    /// Returns the bytes of its writes in memory.
    pub fn written_bytes(&self) -> usize {
        self.writes.bytes()
    }

    /// Reads what [`RowChanges::encode`] wrote.
    ///
    /// # Errors
    /// Other bytes.
    pub fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let conditions = take_conditions(&take_section(reader)?.into())?;
        let writes = Arc::new(Entries::decode(take_section(reader)?.into())?);
        let mut last = 0;
        let reach = conditions.iter().enumerate().map(|(at, Condition { range, .. })| {
            let end = &conditions[last].range.end;
            if !end.is_empty() && range.ends_after(end) {
                last = at;
            }
            last
        });
        let reach = reach.collect();
        Ok(Self { conditions, reach, writes })
    }

    /// Copies encoded changes without their conditions.
    pub fn copy_writes(reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Decoded<()> {
        reader.varint()?;
        reader.bytes()?;
        put_section(out, &[]);
        out.extend_from_slice(reader.take(reader.remaining())?);
        Ok(())
    }

    /// Returns the written keys in order, each with its value; `None` deletes.
    pub fn writes(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        (0..self.writes.len()).map(|at| match self.writes.shared(at) {
            Some((key, value)) => (key, Some(value)),
            None => (Bytes::copy_from_slice(self.writes.key(at)), None),
        })
    }

    /// Joins the writes with an encoded list of the values that they replaced.
    pub fn with_former(&self, former: &Bytes) -> Decoded<Vec<KeyChange>> {
        let former = decode_list(former)?;
        if former.len() != self.writes.len() {
            return malformed("not one former value for each key");
        }
        let joined = self.writes().zip(former);
        Ok(joined.map(|((key, value), former)| KeyChange { key, former, value }).collect())
    }

    /// Returns the tables whose keys it puts or deletes.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        let first_from = move |key: &[u8]| Some(KeySpace::of(self.writes.key_from(key)?).table);
        std::iter::successors(first_from(&[]), move |table| {
            first_from(&table.0.checked_add(1)?.to_be_bytes())
        })
    }

    /// Returns whether it puts or deletes anything.
    pub fn has_writes(&self) -> bool {
        self.writes.len() > 0
    }

    /// Returns whether one of two batches writes a key that the other reads or writes.
    pub fn conflicts(&self, other: &Self) -> bool {
        self.writes_any(|key| other.first_read_from(key))
            || other.writes_any(|key| self.first_read_from(key))
            || self.writes_any(|key| other.writes.key_from(key))
    }

    /// Intersects the written keys with another set, given by its first key from a key on. Each side skips ahead to the
    /// other, so a small batch is checked quickly against a large one.
    fn writes_any<'a>(&'a self, first_from: impl Fn(&'a [u8]) -> Option<&'a [u8]>) -> bool {
        let mut from: &[u8] = &[];
        while let Some(key) = self.writes.key_from(from) {
            match first_from(key) {
                None => return false,
                Some(next) if next == key => return true,
                Some(next) => from = next,
            }
        }
        false
    }

    /// Returns `key` if a condition covers it, else the start of the next condition.
    fn first_read_from<'a>(&'a self, key: &'a [u8]) -> Option<&'a [u8]> {
        let at = self.reach.partition_point(|last| !self.conditions[*last].range.ends_after(key));
        self.conditions.get(at).map(|condition| key.max(&condition.range.start[..]))
    }
}

fn is_control(key: &[u8]) -> bool {
    KeySpace::of(key).table == CONTROL_TABLE
}

fn condition_bytes(Condition { range, .. }: &Condition) -> usize {
    OVERHEAD_BYTES + range.end.len() + if range.is_one_key() { 0 } else { range.start.len() }
}

fn write_bytes((key, value): &(Bytes, Option<Bytes>)) -> usize {
    OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len)
}

fn put_condition(out: &mut Vec<u8>, Condition { range, digest }: &Condition) {
    let (is_one_key, has_entries) = (range.is_one_key(), *digest != Digest::default());
    out.put_u8(u8::from(is_one_key) * ONE_KEY + u8::from(has_entries) * HAS_ENTRIES);
    out.put_bytes(&range.end);
    if !is_one_key {
        out.put_bytes(&range.start);
    }
    if has_entries {
        out.extend_from_slice(&digest.0);
    }
}

fn take_conditions(bytes: &Bytes) -> Decoded<Vec<Condition>> {
    let (mut reader, mut conditions) = (Reader::new(bytes), Vec::<Condition>::new());
    while reader.remaining() > 0 {
        let (flags, end) = (reader.u8()?, reader.bytes()?);
        let start = match (flags & !HAS_ENTRIES, end) {
            (0, _) => reader.bytes()?,
            (ONE_KEY, [key @ .., 0]) => key,
            _ => return malformed(format!("a condition with flags {flags}")),
        };
        if conditions.last().is_some_and(|before| *before.range.start > *start) {
            return malformed("conditions out of order");
        }
        let mut digest = Digest::default();
        if flags & HAS_ENTRIES != 0 {
            digest.0.copy_from_slice(reader.take(size_of::<Digest>())?);
        }
        let range = KeyRange { start: bytes.slice_ref(start), end: bytes.slice_ref(end) };
        conditions.push(Condition { range, digest });
    }
    Ok(conditions)
}
