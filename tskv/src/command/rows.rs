//! The change that carries conditions and writes of ordinary tables, inside a transaction.
// FORMAT: docs/formats/command.md, v1

use std::sync::Arc;

use bytes::Bytes;
use model::wire::{Decoded, Reader, Write};
use rowstore::{Batch, RowChanges};

use super::{Change, HEAD_BYTES, ROWS, TRANSACTION, begin, transaction};
use crate::sessions::WriteId;

/// Flags that let a leader admit a command without decoding it.
const ADDS_ROWS: u8 = 1;
const CHANGES_TABLES: u8 = 2;

/// What a whole transaction of a table set writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowCommit {
    /// Nothing but keys of the control table.
    ControlKeys,
    /// Rows or entries of indexes.
    Tables,
}

/// Encodes sorted changes, to be put into a `transaction` or a `prepare`.
pub fn encode_rows(changes: &RowChanges) -> Bytes {
    let mut out = begin(ROWS, WriteId { session: 0, sequence: 0 }, 0);
    let (adds, changes_tables) = (changes.adds_rows(), changes.changes_tables());
    out.put_u8(u8::from(adds) * ADDS_ROWS + u8::from(changes_tables) * CHANGES_TABLES);
    changes.encode(&mut out);
    out.into()
}

/// Returns what a command writes, if it is a whole transaction of a table set.
pub fn row_commit(command: &[u8]) -> Option<RowCommit> {
    if command.get(1) != Some(&TRANSACTION) {
        return None;
    }
    let changes = transaction::changes_of(command).ok()?;
    let flags = changes.into_iter().filter_map(flags).reduce(|all, one| all | one)?;
    Some(if flags & CHANGES_TABLES == 0 { RowCommit::ControlKeys } else { RowCommit::Tables })
}

/// Returns the bytes that a change writes to ordinary tables, before their compression.
pub fn row_bytes(change: &[u8]) -> usize {
    let of_writes = || {
        let mut sections = Reader::new(flags(change).and(change.get(HEAD_BYTES + 1..))?);
        sections.varint().and(sections.bytes()).and(sections.varint()).ok()
    };
    of_writes().map_or(0, |bytes| u32::try_from(bytes).unwrap_or(u32::MAX) as usize)
}

pub(super) fn adds_rows(change: &[u8]) -> bool {
    flags(change).is_some_and(|flags| flags & ADDS_ROWS != 0)
}

pub(super) fn take_rows(reader: &mut Reader<'_>) -> Decoded<Change> {
    reader.u8()?;
    Ok(Change::Rows(Arc::new(Batch::decode(reader)?)))
}

fn flags(change: &[u8]) -> Option<u8> {
    change.get(HEAD_BYTES).copied().filter(|_| change.get(1) == Some(&ROWS))
}
