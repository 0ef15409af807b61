//! Deleted time ranges by key, and the tombstone files that hold those of a TSM file.
//!
//! Version 1 of the file is a key on each line. Later ones have a header, then keys with time ranges:
//! plain in version 2, compressed with gzip in versions 3 and 4.

use std::collections::HashMap;
use std::io::Read;

use flate2::bufread::MultiGzDecoder;
use foldhash::fast::RandomState;
use model::TimeRange;
use model::input_error::Result;

use super::cursor::{Cursor, Decoded};
use super::source::{File, Source, Window};

/// The most memory for the tombstones of a shard, and for the deletes in its WAL.
pub(super) const DELETES_BYTES_MAX: usize = 256 << 20;
/// About what a delete takes in memory besides its key.
const DELETE_BYTES: usize = 128;

/// Deleted times of fields of series.
#[derive(Debug, Default)]
pub(super) struct Deletes {
    /// With each range, the number of the log entry that deleted it.
    ranges: HashMap<Vec<u8>, Vec<(u64, TimeRange)>, RandomState>,
    pub size_bytes: usize,
}

impl Deletes {
    /// Reads a tombstone file into at most `room_bytes` of memory.
    pub(super) fn read(source: Source<'_>, file: &File, room_bytes: usize) -> Result<Self> {
        if file.size_bytes > room_bytes as u64 {
            return Err(too_many(file));
        }
        let (mut window, mut deletes) = (Window::default(), Self::default());
        let mut unpacked = Vec::new();
        let (entries, is_packed) = match window.read((source, file), 0..file.size_bytes, 0)? {
            [0, 0, 0x15, 2, entries @ ..] => (entries, false),
            [0, 0, 0x15, 3 | 4] => (&[][..], true),
            [0, 0, 0x15, 3 | 4, packed @ ..] => {
                let mut decoder = MultiGzDecoder::new(packed).take(room_bytes as u64 + 1);
                if decoder.read_to_end(&mut unpacked).is_err() {
                    let unread = decoder.get_ref().get_ref().len() as u64;
                    return Err(file.damaged(file.size_bytes - unread, "invalid compressed data"));
                }
                (unpacked.as_slice(), true)
            }
            // No key begins so, but a damaged header does.
            bytes if bytes.iter().take(2).any(|byte| *byte == 0) => {
                return Err(file.damaged(0, "this is not a tombstone file of InfluxDB 1.x"));
            }
            lines => {
                for key in lines.split(|byte| *byte == b'\n').filter(|key| !key.is_empty()) {
                    deletes.add(key, 0, TimeRange::ALL);
                    deletes.check_room(file, room_bytes)?;
                }
                return Ok(deletes);
            }
        };
        if entries.len() > room_bytes {
            return Err(too_many(file));
        }
        let mut entries = Cursor(entries);
        while !entries.is_empty() {
            let offset = if is_packed { 4 } else { file.size_bytes - entries.0.len() as u64 };
            let (key, times) =
                tombstone(&mut entries).map_err(|what| file.damaged(offset, what))?;
            deletes.add(key, 0, times);
            deletes.check_room(file, room_bytes)?;
        }
        Ok(deletes)
    }

    pub(super) fn add(&mut self, key: &[u8], entry_number: u64, times: TimeRange) {
        self.size_bytes += key.len() + DELETE_BYTES;
        self.ranges.entry(key.to_vec()).or_default().push((entry_number, times));
    }

    pub(super) fn check_room(&self, file: &File, room_bytes: usize) -> Result<()> {
        if self.size_bytes > room_bytes { Err(too_many(file)) } else { Ok(()) }
    }

    /// Returns the times of a key that a log entry and those after it deleted. Tombstones count as entry 0.
    pub(super) fn since(&self, key: &[u8], entry_number: u64) -> Vec<TimeRange> {
        let ranges = self.ranges.get(key).into_iter().flatten();
        ranges.filter(|(number, _)| *number >= entry_number).map(|(_, times)| *times).collect()
    }
}

fn tombstone<'a>(bytes: &mut Cursor<'a>) -> Decoded<(&'a [u8], TimeRange)> {
    Ok((bytes.counted_u32()?, TimeRange { min: bytes.i64()?, max: bytes.i64()? }))
}

fn too_many(file: &File) -> crate::Error {
    file.too_large("the deletes of its shard take more than 256 MiB")
        .hint("let InfluxDB run until it has compacted the shard")
}
