//! Turns the record batches (version 2) of a fetch into messages, a few at a time.
//!
//! A broker sends the records of aborted transactions too, with the offset at which each began.
//! From there up to its abort marker, the transactional batches of that producer are left out.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};

use super::Partition;
use crate::compression::Codec;
use crate::consumer::time_of;
use crate::{Batch, Error, Headers, Message, Result};

/// The first offset and the length.
const PREFIX_BYTES: usize = 12;
const HEADER_BYTES: usize = 61;
const HEADERS_MAX: i64 = 4_096;
const VERSION_AT: usize = 16;
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4Frame, Codec::Zstd];
const CODEC_BITS: u16 = 7;
const HAS_APPEND_TIME: u16 = 1 << 3;
const IS_TRANSACTIONAL: u16 = 1 << 4;
const IS_CONTROL: u16 = 1 << 5;
/// The type of a control record, which follows the version in its key.
const ABORT: [u8; 2] = [0, 0];

/// What one fetch has brought of a partition.
pub(super) struct Fetched {
    pub(super) partition: Partition,
    pub(super) next_offset: i64,
    /// That of the leader that wrote the last batch that was opened.
    pub(super) epoch: Option<i32>,
    rest: Bytes,
    /// Those that have not begun yet, the latest first.
    aborted: Vec<AbortedTransaction>,
    aborting_producers: HashSet<i64>,
    /// Decompressed, and partly read.
    open: Option<RecordBatch>,
}

struct RecordBatch {
    first_offset: i64,
    /// It stays when compaction removes the last records.
    last_offset: i64,
    attributes: u16,
    first_ms: i64,
    latest_ms: i64,
    producer: i64,
    records: Bytes,
}

struct Record {
    offset: i64,
    time_ms: i64,
    key: Bytes,
    headers: Bytes,
    value: Bytes,
}

impl Fetched {
    /// Returns `None` if there are no records.
    pub(super) fn new(partition: Partition, next_offset: i64, data: PartitionData) -> Option<Self> {
        let rest = data.records.filter(|records| !records.is_empty())?;
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        aborted.sort_unstable_by_key(|one| std::cmp::Reverse(one.first_offset));
        Some(Self {
            partition,
            next_offset,
            epoch: None,
            rest,
            aborted,
            aborting_producers: HashSet::new(),
            open: None,
        })
    }

    /// Returns the size of the records that are decompressed and not read yet.
    pub(super) fn unpacked_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.records.len())
    }

    /// Adds messages until the batch is full or none is left.
    pub(super) fn fill(&mut self, batch: &mut Batch) -> Result<()> {
        while !batch.is_full() {
            let (mut open, opened) = match self.open.take() {
                Some(open) => (open, Ok(())),
                None => {
                    let Some(mut next) = self.next_batch()? else { break };
                    let opened = self.unpack(&mut next);
                    (next, opened)
                }
            };
            // The checksum was right, so another fetch would bring the same.
            if let Err(error) = opened.and_then(|()| self.read(&mut open, batch)) {
                let first = self.next_offset.max(open.first_offset);
                let fault =
                    format!("offsets {first} to {} cannot be read: {error}", open.last_offset);
                batch.push(Message::faulty(
                    &self.partition.topic,
                    self.partition.id(first),
                    std::mem::take(&mut open.records),
                    fault,
                ));
            }
            if open.records.is_empty() {
                self.next_offset = self.next_offset.max(open.last_offset.saturating_add(1));
            } else {
                self.open = Some(open);
            }
        }
        Ok(())
    }

    fn read(&mut self, open: &mut RecordBatch, batch: &mut Batch) -> io::Result<()> {
        while !open.records.is_empty() && !batch.is_full() {
            let before = open.records.len();
            let Record { offset, time_ms, key, value, headers } = open.next_record()?;
            // A fetch begins with the whole batch that has its offset.
            if offset >= self.next_offset {
                self.next_offset = offset.saturating_add(1);
                // The value shares its memory with the key and the headers.
                batch.bytes += before - open.records.len() - value.len();
                let (topic, id) = (Arc::clone(&self.partition.topic), self.partition.id(offset));
                batch.push(Message {
                    topic,
                    id,
                    time_ns: time_of(time_ms),
                    payload: value,
                    key,
                    // A single byte is their count of zero.
                    headers: (headers.len() > 1).then(|| Box::new(Headers::Kafka(headers))),
                    fault: None,
                });
            }
        }
        Ok(())
    }

    /// Decompresses the records that a consumer may see, and drops the others.
    fn unpack(&mut self, next: &mut RecordBatch) -> io::Result<()> {
        while let Some(begun) = self.aborted.pop_if(|one| one.first_offset <= next.last_offset) {
            self.aborting_producers.insert(begun.producer_id.0);
        }
        let is_control = next.attributes & IS_CONTROL != 0;
        if !is_control
            && next.attributes & IS_TRANSACTIONAL != 0
            && self.aborting_producers.contains(&next.producer)
        {
            next.records.clear();
        }
        if next.records.is_empty() {
            return Ok(());
        }
        let codec = CODECS.get(usize::from(next.attributes & CODEC_BITS));
        next.records =
            codec.ok_or_else(|| io::Error::other("unknown compression"))?.unpack(&next.records)?;
        if is_control {
            if next.next_record()?.key.get(2..4) == Some(&ABORT) {
                self.aborting_producers.remove(&next.producer);
            }
            next.records.clear();
        }
        Ok(())
    }

    /// Returns `None` at the end, where the broker may have cut a batch off.
    fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let Some(mut prefix) = self.rest.get(..PREFIX_BYTES) else { return Ok(None) };
        let (first_offset, len) = (prefix.get_i64(), PREFIX_BYTES + prefix.get_u32() as usize);
        if len > self.rest.len() {
            return Ok(None);
        }
        let mut bytes = self.rest.split_to(len);
        let refuse = |reason| {
            Err(Error::protocol(format!("offset {first_offset} of {} {reason}", self.partition)))
        };
        if len < HEADER_BYTES || bytes[VERSION_AT] != 2 {
            return refuse("is not in the message format of Kafka 0.11 or later");
        }
        bytes.advance(PREFIX_BYTES);
        self.epoch = Some(bytes.get_i32()).filter(|epoch| *epoch >= 0);
        let _version = bytes.get_u8();
        if bytes.get_u32() != crc32c::crc32c(&bytes) {
            return refuse("has a wrong checksum");
        }
        Ok(Some(RecordBatch {
            first_offset,
            attributes: bytes.get_u16(),
            last_offset: first_offset.saturating_add(bytes.get_i32().into()),
            first_ms: bytes.get_i64(),
            latest_ms: bytes.get_i64(),
            producer: bytes.get_i64(),
            records: bytes.slice(bytes.len() - (len - HEADER_BYTES)..),
        }))
    }
}

impl RecordBatch {
    fn next_record(&mut self) -> io::Result<Record> {
        let mut rest = &self.records[..];
        let mut record = take_bytes(&mut rest)?;
        let _attributes = record.try_get_u8()?;
        let created_ms = self.first_ms.saturating_add(take_varint(&mut record)?);
        let read = Record {
            time_ms: if self.attributes & HAS_APPEND_TIME == 0 {
                created_ms
            } else {
                self.latest_ms
            },
            offset: self.first_offset.saturating_add(take_varint(&mut record)?),
            key: self.records.slice_ref(take_bytes(&mut record)?),
            value: self.records.slice_ref(take_bytes(&mut record)?),
            headers: self.records.slice_ref(record),
        };
        let len = self.records.len() - rest.len();
        self.records.advance(len);
        Ok(read)
    }
}

/// Reads the end of a record.
pub(crate) fn headers(bytes: &Bytes) -> io::Result<Vec<(Bytes, Bytes)>> {
    let mut rest = &bytes[..];
    let count = take_varint(&mut rest)?;
    if count > HEADERS_MAX {
        return Err(io::Error::other(format!("it has more than {HEADERS_MAX} headers")));
    }
    let mut next = || take_bytes(&mut rest).map(|part| bytes.slice_ref(part));
    (0..count).map(|_| Ok((next()?, next()?))).collect()
}

fn take_varint(bytes: &mut &[u8]) -> io::Result<i64> {
    let zigzag = prost::encoding::decode_varint(bytes)?;
    Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

/// Takes bytes that follow their length. A null has none.
fn take_bytes<'a>(bytes: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let len = usize::try_from(take_varint(bytes)?).unwrap_or(0);
    Ok(bytes.split_off(..len).ok_or(io::ErrorKind::UnexpectedEof)?)
}
