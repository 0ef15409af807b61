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

/// Encodes sorted changes, to be put into a `transaction` or a `prepare`.
pub fn encode_rows(changes: &RowChanges) -> Bytes {
    let mut out = begin(ROWS, WriteId { session: 0, sequence: 0 }, 0);
    let (adds, changes_tables) = (changes.adds_rows(), changes.changes_tables());
    out.put_u8(u8::from(adds) * ADDS_ROWS + u8::from(changes_tables) * CHANGES_TABLES);
    changes.encode(&mut out);
    out.into()
}

/// Returns whether a command is a whole transaction that writes nothing but keys of the control table.
pub fn writes_only_control_keys(command: &[u8]) -> bool {
    let is_control = |change: &[u8]| flags(change).is_some_and(|flags| flags & CHANGES_TABLES == 0);
    command.get(1) == Some(&TRANSACTION)
        && transaction::changes_of(command)
            .is_ok_and(|changes| !changes.is_empty() && changes.into_iter().all(is_control))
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
