//! Walks the index of a TSM file, key by key, without holding it in memory.
//!
//! A file is a header, blocks, the index, and the offset of the index. An entry of the index is a key, a type,
//! and the time range and place of each of its blocks. Keys ascend.

use std::ops::Range;

use model::input_error::Result;
use model::{TimeRange, ValueType};

use super::blocks::value_type;
use super::cursor::{Cursor, Decoded, UNPACKED_BYTES_MAX};
use super::keys::split_field;
use super::source::{File, Source, Window};

/// The magic number and the version.
const HEADER: [u8; 5] = [0x16, 0xd1, 0x16, 0xd1, 1];
const FOOTER_BYTES: u64 = 8;
const BLOCK_ENTRY_BYTES: u64 = 28;

/// Where a block is.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub times: TimeRange,
    pub place: Range<u64>,
}

/// The blocks of one field of one series.
#[derive(Debug)]
pub(super) struct Entry {
    /// Where it is in its file.
    pub offset: u64,
    /// The series key, a separator and the field's name.
    pub key: Vec<u8>,
    pub value_type: ValueType,
    pub blocks: Vec<Block>,
}

/// The unread part of an index.
pub(super) struct Index<'a> {
    source: Source<'a>,
    file: &'a File,
    window: Window,
    ahead_bytes: u64,
    /// Where the blocks end.
    start: u64,
    rest: Range<u64>,
    last_key: Vec<u8>,
}

impl<'a> Index<'a> {
    pub(super) fn open(source: Source<'a>, file: &'a File, ahead_bytes: u64) -> Result<Self> {
        let (mut window, header_bytes) = (Window::default(), HEADER.len() as u64);
        if file.size_bytes < header_bytes + FOOTER_BYTES
            || window.read((source, file), 0..header_bytes, 0)? != HEADER
        {
            return Err(file.damaged(0, "this is not a TSM file of InfluxDB 1.x"));
        }
        let end = file.size_bytes - FOOTER_BYTES;
        let start = Cursor(window.read((source, file), end..file.size_bytes, 0)?).u64();
        let start = start.ok().filter(|start| (header_bytes..end).contains(start));
        let start = start.ok_or_else(|| file.damaged(end, "the footer points to no index"))?;
        let (rest, last_key) = (start..end, Vec::new());
        Ok(Self { source, file, window, ahead_bytes, start, rest, last_key })
    }

    pub(super) fn next(&mut self) -> Result<Option<Entry>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let (offset, start) = (self.rest.start, self.start);
        let key_bytes = self.take(2, |bytes| bytes.u16())?;
        let key = self.take(key_bytes.into(), |bytes| Ok(bytes.0.to_vec()))?;
        if key < self.last_key || split_field(&key).is_none() {
            return Err(self.file.damaged(offset, "a key of the index is invalid or out of order"));
        }
        self.last_key.clone_from(&key);
        let (value_type, count) =
            self.take(3, |bytes| Ok((value_type(bytes.u8()?)?, bytes.u16()?)))?;
        let blocks = self.take(u64::from(count) * BLOCK_ENTRY_BYTES, |bytes| {
            (0..count).map(|_| block(bytes, start)).collect()
        })?;
        Ok(Some(Entry { offset, key, value_type, blocks }))
    }

    fn take<T>(
        &mut self,
        len: u64,
        decode: impl FnOnce(&mut Cursor<'_>) -> Decoded<T>,
    ) -> Result<T> {
        let range = self.rest.start..self.rest.start + len;
        let damaged = |what| self.file.damaged(range.start, what);
        if range.end > self.rest.end {
            return Err(damaged("the index ends too early"));
        }
        let bytes = self.window.read((self.source, self.file), range.clone(), self.ahead_bytes)?;
        let decoded = decode(&mut Cursor(bytes)).map_err(damaged)?;
        self.rest.start = range.end;
        Ok(decoded)
    }
}

fn block(bytes: &mut Cursor<'_>, blocks_end: u64) -> Decoded<Block> {
    let times = TimeRange { min: bytes.i64()?, max: bytes.i64()? };
    let (offset, len) = (bytes.u64()?, bytes.u32()?);
    let place = offset..offset.saturating_add(len.into());
    if times.is_empty() || place.end > blocks_end || len as usize > UNPACKED_BYTES_MAX {
        return Err("an entry of the index describes no block");
    }
    Ok(Block { times, place })
}
