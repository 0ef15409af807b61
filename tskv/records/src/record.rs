//! A record, and its bytes: in plain lists between nodes, and in compressed blocks where it is stored.
// FORMAT: docs/formats/changes.md, v1

use std::io;

use bytes::Bytes;
use model::wire::{Decoded, Malformed, Reader, Write, malformed};

use crate::stripes::{self, STRIPE_BYTES};

/// Zstandard's level. Records are compressed as fast as they are written.
const LEVEL: i32 = 1;
/// No block is larger before compression.
const BLOCK_BYTES_MAX: u64 = 2 << 30;

/// One change that took effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its place among the records of its replica set, from 1 on.
    pub number: u64,
    /// The Raft index at which it took effect.
    pub index: u64,
    /// The number of its two-phase commit, or 0.
    pub commit: u64,
    /// The change, without an id and without conditions.
    pub command: Bytes,
    /// Which rows are new, or the former values of keys. Replicas may differ in the former.
    pub notes: Bytes,
}

impl Record {
    /// Returns the bytes of memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.command.len() + self.notes.len()
    }
}

/// Encodes records without compression.
pub fn encode_list(records: &[Record]) -> Vec<u8> {
    let mut out = Vec::with_capacity(records.iter().map(Record::bytes).sum());
    for record in records {
        out.put_varint(record.number);
        out.put_varint(record.index);
        out.put_varint(record.commit);
        out.put_bytes(&record.command);
        out.put_bytes(&record.notes);
    }
    out
}

/// Decodes such a list without copying.
pub fn decode_list(bytes: &Bytes) -> Decoded<Vec<Record>> {
    let (mut reader, mut records) = (Reader::new(bytes), Vec::new());
    while reader.remaining() > 0 {
        records.push(Record {
            number: reader.varint()?,
            index: reader.varint()?,
            commit: reader.varint()?,
            command: bytes.slice_ref(reader.bytes()?),
            notes: bytes.slice_ref(reader.bytes()?),
        });
    }
    Ok(records)
}

/// Compresses records, and appends a checksum.
pub fn encode_block(records: &[Record]) -> io::Result<Vec<u8>> {
    let (mut list, mut out) = (encode_list(records), Vec::new());
    out.put_varint(list.len() as u64);
    let flags = stripes::transpose(&mut list);
    list.reserve_exact(flags.len());
    list.extend(flags);
    out.extend_from_slice(&zstd::bulk::compress(&list, LEVEL)?);
    out.put_u32(crc32fast::hash(&out));
    Ok(out)
}

/// Checks and decodes such a block.
pub fn decode_block(block: &[u8]) -> Decoded<Vec<Record>> {
    let mut reader = Reader::new(checked(block)?);
    let len = reader.varint()?;
    if len > BLOCK_BYTES_MAX {
        return malformed(format!("a block of {len} bytes"));
    }
    let len = len as usize;
    let list = zstd::bulk::decompress(reader.take(reader.remaining())?, len + len / STRIPE_BYTES);
    let mut list = list.map_err(|error| Malformed(error.to_string()))?;
    let flags = list.split_off(len.min(list.len()));
    stripes::restore(&mut list, &flags);
    decode_list(&list.into())
}

/// Returns the bytes before a checksum, if it is theirs.
pub(crate) fn checked(bytes: &[u8]) -> Decoded<&[u8]> {
    match bytes.split_last_chunk() {
        Some((body, crc)) if crc32fast::hash(body) == u32::from_le_bytes(*crc) => Ok(body),
        _ => malformed("checksum"),
    }
}
