//! Sorted keys with their values in one immutable buffer: a run in memory, a block of a file, or the writes of a command.
// FORMAT: docs/formats/rows.md, v1

use std::ops::Range;

use bytes::Bytes;
use model::wire::{Decoded, Reader, Write, malformed};

use crate::range::KeyRange;

/// Entries in strictly ascending order of their keys. An entry without a value is a delete.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    bytes: Bytes,
    slots: Vec<Slot>,
}

/// Where an entry is. Its value follows its key.
#[derive(Clone, Copy, Debug)]
struct Slot {
    key_at: u32,
    key_len: u32,
    /// 0 for a delete, else the length plus 1.
    value_tag: u32,
}

/// Collects entries that come in order, below 4 GiB in all.
#[derive(Debug, Default)]
pub(crate) struct EntriesWriter {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
}

impl Entries {
    pub(crate) fn decode(bytes: Bytes) -> Decoded<Self> {
        if u32::try_from(bytes.len()).is_err() {
            return malformed("entries of more than 4 GiB");
        }
        let (mut reader, mut slots, mut before) = (Reader::new(&bytes), Vec::new(), None);
        while reader.remaining() > 0 {
            let (key_len, value_tag) = (reader.count(1)?, reader.varint()?);
            let key_at = reader.position() as u32;
            let key = Some(reader.take(key_len)?);
            reader.take(usize::try_from(value_tag.saturating_sub(1)).unwrap_or(usize::MAX))?;
            if key <= before {
                return malformed("keys out of order");
            }
            before = key;
            slots.push(Slot { key_at, key_len: key_len as u32, value_tag: value_tag as u32 });
        }
        slots.shrink_to_fit();
        Ok(Self { bytes, slots })
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the bytes of memory that they take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(self.slots.as_slice())
    }

    pub(crate) fn key(&self, at: usize) -> &[u8] {
        &self.bytes[self.slots[at].key()]
    }

    pub(crate) fn value(&self, at: usize) -> Option<&[u8]> {
        self.slots[at].value().map(|range| &self.bytes[range])
    }

    /// Returns a key and its value without copying them; `None` for a delete.
    pub(crate) fn shared(&self, at: usize) -> Option<(Bytes, Bytes)> {
        let slot = self.slots[at];
        slot.value().map(|value| (self.bytes.slice(slot.key()), self.bytes.slice(value)))
    }

    /// Returns the position of the first key that is not below `key`.
    pub(crate) fn seek(&self, key: &[u8]) -> usize {
        self.slots.partition_point(|slot| self.bytes[slot.key()] < *key)
    }

    /// Like [`Self::seek`], among the keys from a position on. The nearer it is, the less is searched.
    pub(crate) fn seek_from(&self, mut from: usize, key: &[u8]) -> usize {
        let is_below = |slot: &Slot| self.bytes[slot.key()] < *key;
        let mut jump = 1;
        while self.slots.get(from + jump - 1).is_some_and(is_below) {
            from += jump;
            jump *= 2;
        }
        from + self.slots[from..self.len().min(from + jump - 1)].partition_point(is_below)
    }

    /// Returns about how many bytes the entries of a range take.
    pub(crate) fn bytes_of(&self, range: &KeyRange) -> usize {
        let offset =
            |at| self.slots.get(at).map_or(self.bytes.len(), |slot: &Slot| slot.key().start);
        let places = self.places_of(range);
        offset(places.end).saturating_sub(offset(places.start))
    }

    /// Returns the positions of the keys of a range.
    pub(crate) fn places_of(&self, range: &KeyRange) -> Range<usize> {
        let end = self.slots.partition_point(|slot| range.ends_after(&self.bytes[slot.key()]));
        self.seek(&range.start)..end
    }

    /// Returns the first key that is not below `key`.
    pub(crate) fn key_from(&self, key: &[u8]) -> Option<&[u8]> {
        self.slots.get(self.seek(key)).map(|slot| &self.bytes[slot.key()])
    }

    /// Returns the entry of a key, which may be a delete.
    pub(crate) fn find(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let at = self.seek(key);
        (at < self.len() && self.key(at) == key).then(|| self.value(at))
    }
}

impl Slot {
    fn key(self) -> Range<usize> {
        self.key_at as usize..(self.key_at + self.key_len) as usize
    }

    /// Returns where the next entry begins.
    fn end(self) -> u32 {
        self.key_at + self.key_len + self.value_tag.saturating_sub(1)
    }

    fn value(self) -> Option<Range<usize>> {
        let start = self.key().end;
        self.value_tag.checked_sub(1).map(|len| start..start + len as usize)
    }
}

impl EntriesWriter {
    /// Makes room for all of `sources`.
    pub(crate) fn sized_for<'a>(sources: impl Iterator<Item = &'a Entries> + Clone) -> Self {
        Self {
            bytes: Vec::with_capacity(sources.clone().map(|source| source.bytes.len()).sum()),
            slots: Vec::with_capacity(sources.map(Entries::len).sum()),
        }
    }

    /// Appends neighbouring entries, of which there must be one.
    pub(crate) fn copy(&mut self, source: &Entries, places: Range<usize>) {
        let start = places.start.checked_sub(1).map_or(0, |before| source.slots[before].end());
        let end = source.slots[places.end - 1].end();
        self.bytes.extend_from_slice(&source.bytes[start as usize..end as usize]);
        let new_end = u32::try_from(self.bytes.len()).expect("merged runs are limited in size");
        let moved = |slot: &Slot| Slot { key_at: new_end - (end - slot.key_at), ..*slot };
        self.slots.extend(source.slots[places].iter().map(moved));
    }

    pub(crate) fn finish(self) -> Entries {
        Entries { bytes: self.bytes.into(), slots: self.slots }
    }
}

pub(crate) fn put_entry(out: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) {
    out.put_varint(key.len() as u64);
    out.put_varint(value.map_or(0, |value| value.len() as u64 + 1));
    out.extend_from_slice(key);
    out.extend_from_slice(value.unwrap_or_default());
}
