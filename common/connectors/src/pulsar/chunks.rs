//! Joins the chunks of large messages of one partition. Those of several producers may alternate.

use std::time::Duration;

use tokio::time::Instant;

use super::entries::Entry;
use super::wire::EntryId;
use crate::Batch;

/// A message is given up if it has had no chunk for so long.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// The messages that are not whole yet, in the order of their first chunks.
#[derive(Default)]
pub(super) struct Chunks(Vec<PartialMessage>);

/// What an entry amounts to.
pub(super) enum Assembly {
    Whole(Entry),
    /// A chunk without the earlier ones.
    Orphan(Entry),
    Incomplete,
}

struct PartialMessage {
    /// Never empty.
    chunks: Vec<Entry>,
    /// The entry before its first chunk, unless that is acknowledged.
    after: Option<EntryId>,
    grown_at: Instant,
}

impl Chunks {
    pub(super) fn bytes(&self) -> usize {
        self.0
            .iter()
            .flat_map(|message| &message.chunks)
            .map(|one| size_of::<Entry>() + one.payload.len())
            .sum()
    }

    /// Takes the entry that follows `previous`.
    pub(super) fn add(&mut self, mut entry: Entry, previous: &mut Option<EntryId>) -> Assembly {
        let (index, count) = (entry.header.chunk_index as usize, entry.header.chunks_count);
        if count <= 1 {
            return Assembly::Whole(entry);
        }
        let at = match self
            .0
            .iter()
            .position(|it| it.chunks[0].header.chunked_id == entry.header.chunked_id)
        {
            Some(at) if index <= self.0[at].chunks.len() => at,
            None if index == 0 => {
                self.0.push(PartialMessage {
                    chunks: vec![entry],
                    after: previous.take(),
                    grown_at: Instant::now(),
                });
                return Assembly::Incomplete;
            }
            _ => return Assembly::Orphan(entry),
        };
        let message = &mut self.0[at];
        // A producer that reconnects sends chunks again.
        message.chunks.truncate(index);
        if index + 1 < count as usize {
            message.chunks.push(entry);
            message.grown_at = Instant::now();
            return Assembly::Incomplete;
        }
        let earlier = self.0.remove(at).chunks;
        let parts: Vec<&[u8]> =
            earlier.iter().chain([&entry]).map(|one| &one.payload[..]).collect();
        entry.payload = parts.concat().into();
        Assembly::Whole(entry)
    }

    /// Takes the entry up to which the broker need not send anything again.
    pub(super) fn take_finished(&mut self, last_read: &mut Option<EntryId>) -> Option<EntryId> {
        self.0.first_mut().map_or(last_read, |oldest| &mut oldest.after).take()
    }

    /// Returns when the oldest message had its last chunk.
    pub(super) fn oldest_grown_at(&self) -> Option<Instant> {
        self.0.first().map(|oldest| oldest.grown_at)
    }

    pub(super) fn reject_oldest(&mut self, fault: &str, batch: &mut Batch) {
        if !self.0.is_empty() {
            self.0.remove(0).chunks[0].reject(fault, batch);
        }
    }

    /// To be called when no entry waits to be read.
    pub(super) fn expire(&mut self, batch: &mut Batch) {
        while self.oldest_grown_at().is_some_and(|at| at.elapsed() >= CHUNK_TIMEOUT) {
            self.reject_oldest("its last chunks have not come in time", batch);
        }
    }
}
