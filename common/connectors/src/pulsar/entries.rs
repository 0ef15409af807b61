//! Turns Pulsar's entries into messages. An entry has one message, several, or a chunk of one.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::link::take_sized;
use super::wire::{BatchedHeader, EntryHeader, EntryId};
use crate::compression::Codec;
use crate::consumer::{time_of, too_large};
use crate::{Batch, Error, Message, MessageId, Result};

const CHECKSUM_MAGIC: [u8; 2] = [0x0e, 0x01];

pub(super) struct Entry {
    topic: Arc<str>,
    id: EntryId,
    header: EntryHeader,
    payload: Bytes,
}

/// The chunks of the messages that are not whole yet.
#[derive(Default)]
pub(super) struct Chunks(BTreeMap<(Arc<str>, String), Vec<Entry>>);

impl Entry {
    pub(super) fn read(topic: &Arc<str>, id: EntryId, mut bytes: Bytes) -> Result<Self> {
        let damaged = || {
            Error::protocol(format!("entry {}:{} of \"{topic}\" is damaged", id.ledger, id.entry))
        };
        if bytes.starts_with(&CHECKSUM_MAGIC) {
            bytes.advance(CHECKSUM_MAGIC.len());
            if bytes.try_get_u32().ok() != Some(crc32c::crc32c(&bytes)) {
                return Err(damaged());
            }
        }
        let header = take_sized(&mut bytes).ok_or_else(damaged)?;
        Ok(Self { topic: Arc::clone(topic), id, header, payload: bytes })
    }

    /// Returns how many permits the broker has taken for it.
    pub(super) fn permits(&self) -> u32 {
        self.header.batch_count.unwrap_or(1).max(1).unsigned_abs()
    }

    pub(super) fn publish_ms(&self) -> u64 {
        self.header.publish_ms
    }

    fn message_id(&self, index: u32) -> MessageId {
        MessageId::Pulsar { ledger: self.id.ledger, entry: self.id.entry, index }
    }

    fn reject(&self, fault: impl ToString, batch: &mut Batch) {
        batch.push(Message::faulty(&self.topic, self.message_id(0), self.payload.clone(), fault));
    }

    fn messages(&self) -> io::Result<Vec<Message>> {
        let header = &self.header;
        if !header.encryption_keys.is_empty() {
            return Err(io::Error::other("it is encrypted"));
        }
        let lz4 = Codec::Lz4Block { unpacked_bytes: header.unpacked_bytes as usize };
        let codecs = [Codec::None, lz4, Codec::Zlib, Codec::Zstd, Codec::Snappy];
        let codec = codecs
            .get(header.compression as usize)
            .ok_or_else(|| io::Error::other("unknown compression"))?;
        let mut rest = codec.unpack(&self.payload)?;
        let message = |index, event_ms: u64, payload| Message {
            topic: Arc::clone(&self.topic),
            id: self.message_id(index),
            time_ns: time_of(event_ms as i64).or(time_of(header.publish_ms as i64)),
            payload,
            fault: None,
        };
        if header.batch_count.is_none() {
            return Ok(vec![message(0, header.event_ms, rest)]);
        }
        let mut messages = Vec::new();
        for index in 0..self.permits() {
            let one = take_sized::<BatchedHeader>(&mut rest)
                .filter(|one| one.payload_bytes as usize <= rest.len());
            let one = one.ok_or(io::ErrorKind::UnexpectedEof)?;
            let payload = rest.split_to(one.payload_bytes as usize);
            messages.extend((!one.is_compacted_out).then(|| message(index, one.event_ms, payload)));
        }
        Ok(messages)
    }
}

impl Chunks {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the messages of an entry to a batch, once they are whole.
    pub(super) fn add(&mut self, mut entry: Entry, batch: &mut Batch) {
        if entry.header.chunks_count > 1 {
            let key = (Arc::clone(&entry.topic), entry.header.chunked_id.clone());
            let mut earlier = self.0.remove(&key).unwrap_or_default();
            let index = entry.header.chunk_index as usize;
            if index > earlier.len() {
                return entry.reject("the earlier chunks of the message are missing", batch);
            }
            // A producer that reconnects sends chunks again.
            earlier.truncate(index);
            if index + 1 < entry.header.chunks_count as usize {
                batch.bytes += size_of::<Entry>() + entry.payload.len();
                earlier.push(entry);
                self.0.insert(key, earlier);
                return;
            }
            let parts: Vec<&[u8]> =
                earlier.iter().chain([&entry]).map(|one| &one.payload[..]).collect();
            entry.payload = parts.concat().into();
        }
        match entry.messages() {
            Ok(messages) => messages.into_iter().for_each(|message| batch.push(message)),
            Err(error) => entry.reject(format!("the entry cannot be read: {error}"), batch),
        }
    }

    /// Rejects the messages that are not whole.
    pub(super) fn give_up(self, batch: &mut Batch) {
        for first in self.0.values().filter_map(|chunks| chunks.first()) {
            first.reject(
                format!("its last chunks have not come in time, or {}", too_large()),
                batch,
            );
        }
    }
}
