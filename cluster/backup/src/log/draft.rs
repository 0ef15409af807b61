//! The next object of a log while its cuts are collected. Full pieces go to the store at once.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cluster::{Cut, CutStream, Record, SetRecords};
use meta::LogScope;
use model::{BucketId, ReplicaSetId};
use tskv::records::encode_block;

use super::{Block, Log, LogObject, LoggedCut, Piece, name_of};
use crate::blocking;
use crate::error::{Error, Result};
use crate::store::random_name;

/// With this many bytes of records in memory, all are compressed.
const PLAIN_BYTES_MAX: usize = 4 << 20;
const PIECE_BYTES: usize = 8 << 20;
/// A smaller last piece is stored within the object.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// An object ends with the cut that reaches one of these. A standby commits it as a whole.
const RECORD_BYTES_MAX: usize = 64 << 20;
const ROWS_MAX: usize = 4_096;
/// The most events that are named for one cut.
const EVENTS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) object: LogObject,
    plain: BTreeMap<ReplicaSetId, (Block, Vec<Record>)>,
    plain_bytes: usize,
    /// The piece that is being filled.
    blocks: Vec<Block>,
    packed: Vec<u8>,
    record_bytes: usize,
    rows: usize,
}

impl Draft {
    pub(super) fn after(last: &LogObject) -> Self {
        Self { object: last.next(), ..Self::default() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.record_bytes >= RECORD_BYTES_MAX || self.rows >= ROWS_MAX
    }

    /// Adds the cut that the stream has just returned.
    pub(super) async fn add(
        &mut self,
        log: &Log,
        scope: &LogScope,
        cut: &Cut,
        stream: &mut CutStream,
    ) -> Result<()> {
        while let Some(records) = stream.next_records().await? {
            self.add_records(cut, records)?;
            if self.plain_bytes >= PLAIN_BYTES_MAX {
                self.compress().await?;
            }
            if self.packed.len() >= PIECE_BYTES {
                self.send_piece(log).await?;
            }
        }
        let rows = cut.rows.iter().filter(|row| row.concerns(scope, &cut.catalog));
        let events = rows.clone().filter_map(|row| row.describe(scope, &cut.before, &cut.catalog));
        let mut events: Vec<String> = events.collect();
        name_replacements(&mut events);
        if events.len() > EVENTS_MAX {
            let more = events.drain(EVENTS_MAX..).count();
            events.push(format!("{more} more"));
        }
        let incomplete = stream.dropped_sets().iter().filter_map(|set| shard_of(cut, *set));
        let incomplete = incomplete.map(|(bucket, _)| bucket).collect();
        let Cut { number, time_ns, .. } = *cut;
        self.object.cuts.push(LoggedCut {
            number,
            time_ns,
            rows: rows.cloned().collect(),
            events,
            incomplete,
        });
        self.object.until_ns = self.object.until_ns.max(time_ns);
        self.rows += cut.rows.len();
        Ok(())
    }

    /// Stores the last piece, and returns the object that names them all.
    pub(super) async fn finish(mut self, log: &Log) -> Result<LogObject> {
        self.compress().await?;
        if self.packed.len() > INLINE_BYTES_MAX {
            self.send_piece(log).await?;
        } else if !self.blocks.is_empty() {
            self.object.pieces.push(Piece { name: None, blocks: self.blocks });
            self.object.inline = self.packed.into();
        }
        Ok(self.object)
    }

    fn add_records(
        &mut self,
        cut: &Cut,
        SetRecords { set, records, .. }: SetRecords,
    ) -> Result<()> {
        let (bucket, shard) =
            shard_of(cut, set).ok_or_else(|| Error::internal("records without a bucket"))?;
        let empty = Block { bucket, shard, bytes: 0, cuts: Vec::new() };
        let (block, kept) = self.plain.entry(set).or_insert((empty, Vec::new()));
        block.cuts.push((cut.number, records.len()));
        for record in records {
            // A copy, because a slice would keep all that was fetched with it.
            let command = Bytes::copy_from_slice(&record.command);
            self.plain_bytes += record.bytes();
            self.record_bytes += size_of::<Record>() + command.len().max(tskv::row_bytes(&command));
            kept.push(Record { command, notes: Bytes::new(), ..record });
        }
        Ok(())
    }

    async fn compress(&mut self) -> Result<()> {
        self.plain_bytes = 0;
        for (block, records) in std::mem::take(&mut self.plain).into_values() {
            let bytes = blocking(move || encode_block(&records)).await?.map_err(Error::internal)?;
            self.blocks.push(Block { bytes: bytes.len(), ..block });
            self.packed.extend(bytes);
        }
        Ok(())
    }

    async fn send_piece(&mut self, log: &Log) -> Result<()> {
        // Another node may be writing an object of this number.
        let name = format!("{}.{}", name_of(self.object.number), random_name()?);
        log.put_piece(&name, std::mem::take(&mut self.packed)).await?;
        self.object
            .pieces
            .push(Piece { name: Some(name), blocks: std::mem::take(&mut self.blocks) });
        Ok(())
    }
}

fn shard_of(cut: &Cut, set: ReplicaSetId) -> Option<(BucketId, usize)> {
    let (bucket, _) = cut.catalog.replica_set(set)?;
    Some((bucket.id, bucket.replica_sets.iter().position(|one| one.id == set)?))
}

/// A rewrite of a table drops it and creates it under another id.
fn name_replacements(events: &mut Vec<String>) {
    let all: BTreeSet<String> = events.iter().cloned().collect();
    events.retain_mut(|event| match event.split_once(' ') {
        Some(("drop", name)) => !all.contains(&format!("create {name}")),
        Some(("create", name)) if all.contains(&format!("drop {name}")) => {
            *event = format!("replace {name}");
            true
        }
        _ => true,
    });
}
