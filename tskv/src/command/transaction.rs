//! The commands that commit transactions. They contain ordinary writes and deletes, whose own ids are ignored.
// FORMAT: docs/formats/command.md, v1

use bytes::Bytes;
use model::wire::{Decoded, Reader, Write, malformed};
use model::{NodeId, TransactionId};

use super::{
    CLOSE, COPIED, Change, Command, DELETE_MATCHING, DELETE_ROWS, EXPIRE, FILL, HEAD_BYTES, MOVE,
    MOVE_KEYLESS, PREPARE, RESOLVE, ROWS, TRANSACTION, WRITE, WRITE_KEYLESS, begin,
};
use crate::sessions::WriteId;

/// Describes one part of the changes that a transaction prepares in a replica set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// The transaction.
    pub transaction: TransactionId,
    /// Whether no part follows, so that the transaction may commit at any moment.
    pub is_last: bool,
    /// Whether it holds the change lock. No other change is applied before it is resolved, even under a new leader.
    pub is_exclusive: bool,
}

/// The outcome of a prepared transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolve {
    /// The transaction.
    pub transaction: TransactionId,
    /// Whether its changes take effect.
    pub is_committed: bool,
    /// A version of the catalog that has its tables and buckets.
    pub catalog_version: u64,
    /// The number of its commit in the change log; 0 if none of its replica sets records.
    pub commit: u64,
}

/// Encodes writes and deletes that take effect together. The catalog of that version has their tables and bucket.
pub fn encode_transaction(
    id: WriteId,
    time_ns: i64,
    catalog_version: u64,
    changes: &[Bytes],
) -> Bytes {
    let mut out = begin(TRANSACTION, id, time_ns);
    put_changes(&mut out, changes);
    out.put_u64(catalog_version);
    out.into()
}

/// Encodes writes and deletes that stay invisible until they are resolved.
pub fn encode_prepare(id: WriteId, time_ns: i64, part: Prepare, changes: &[Bytes]) -> Bytes {
    let mut out = begin(PREPARE, id, time_ns);
    put_changes(&mut out, changes);
    put_id(&mut out, part.transaction);
    out.put_u8(part.is_last.into());
    out.put_u8(part.is_exclusive.into());
    out.into()
}

/// Encodes the outcome of a transaction. It does nothing where the transaction is not prepared.
pub fn encode_resolve(id: WriteId, time_ns: i64, resolve: Resolve) -> Bytes {
    let mut out = begin(RESOLVE, id, time_ns);
    put_id(&mut out, resolve.transaction);
    out.put_u8(resolve.is_committed.into());
    out.put_u64(resolve.catalog_version);
    if resolve.commit > 0 {
        out.put_u64(resolve.commit);
    }
    out.into()
}

pub(super) fn take_transaction(reader: &mut Reader<'_>) -> Decoded<Change> {
    Ok(Change::Transaction { changes: take_changes(reader)?, catalog_version: reader.u64()? })
}

pub(super) fn take_prepare(reader: &mut Reader<'_>) -> Decoded<Change> {
    Ok(Change::Prepare { changes: take_changes(reader)?, part: take_part(reader)? })
}

fn take_part(reader: &mut Reader<'_>) -> Decoded<Prepare> {
    let (transaction, is_last) = (take_id(reader)?, reader.u8()? != 0);
    Ok(Prepare { transaction, is_last, is_exclusive: reader.u8()? != 0 })
}

/// Returns which part a `prepare` is, without decoding its changes.
pub(crate) fn prepare_of(command: &[u8]) -> Option<Prepare> {
    let body = command.get(HEAD_BYTES..).filter(|_| command.get(1) == Some(&PREPARE))?;
    let reader = &mut Reader::new(body);
    take_commands(reader).and_then(|_| take_part(reader)).ok()
}

pub(super) fn take_resolve(reader: &mut Reader<'_>) -> Decoded<Change> {
    let (transaction, is_committed) = (take_id(reader)?, reader.u8()? != 0);
    let catalog_version = reader.u64()?;
    let commit = if reader.remaining() > 0 { reader.u64()? } else { 0 };
    Ok(Change::Resolve(Resolve { transaction, is_committed, catalog_version, commit }))
}

/// Returns the encoded changes of a `transaction` or a `prepare`.
pub(crate) fn changes_of(command: &[u8]) -> Decoded<Vec<&[u8]>> {
    take_commands(&mut Reader::new(command.get(HEAD_BYTES..).unwrap_or_default()))
}

fn put_changes(out: &mut Vec<u8>, changes: &[Bytes]) {
    // With room for their lengths and for what follows them, because growing would copy them all.
    out.reserve(changes.iter().map(|change| change.len() + 5).sum::<usize>() + 40);
    out.put_varint(changes.len() as u64);
    changes.iter().for_each(|change| out.put_bytes(change));
}

fn take_commands<'a>(reader: &mut Reader<'a>) -> Decoded<Vec<&'a [u8]>> {
    let commands = (0..reader.count(HEAD_BYTES)?).map(|_| {
        let command = reader.bytes()?;
        match command.get(1).copied() {
            Some(
                WRITE | WRITE_KEYLESS | MOVE | MOVE_KEYLESS | DELETE_ROWS | DELETE_MATCHING | ROWS
                | FILL | CLOSE | EXPIRE | COPIED,
            ) => Ok(command),
            _ => malformed("a transaction contains only writes and deletes"),
        }
    });
    commands.collect()
}

fn take_changes(reader: &mut Reader<'_>) -> Decoded<Vec<Change>> {
    take_commands(reader)?.into_iter().map(|bytes| Ok(Command::decode(bytes)?.change)).collect()
}

fn put_id(out: &mut Vec<u8>, id: TransactionId) {
    out.put_u64(id.node.0);
    out.put_u64(id.session);
    out.put_u64(id.number);
}

fn take_id(reader: &mut Reader<'_>) -> Decoded<TransactionId> {
    Ok(TransactionId { node: NodeId(reader.u64()?), session: reader.u64()?, number: reader.u64()? })
}
