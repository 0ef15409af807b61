//! Commands as records keep them, and as the readers of the change log see them.
// FORMAT: docs/formats/changes.md, v1

use bytes::Bytes;
use model::wire::{Decoded, Reader, malformed};
use model::{Points, TableId, TimeRange};
use records::{LogSwitch, Record, decode_marks};
use rowstore::KeyChange;

use super::{Change, Command, HEAD_BYTES, ROWS, SWITCH_LOG, begin, renumber};
use crate::fill::Fill;
use crate::index::SeriesFilter;
use crate::sessions::WriteId;

/// What a record did in its replica set.
#[derive(Debug)]
pub enum RecordedChange {
    /// Rows were written. Of one that `is_new`, the series had none in that microsecond.
    Write { points: Points, is_new: Vec<bool> },
    /// The rows that a batch names by series and time were deleted.
    DeleteRows(Points),
    /// The rows of some series within some times were deleted.
    DeleteMatching { table: TableId, filter: SeriesFilter, times: TimeRange },
    /// The rows of a table within some times expired.
    Expire { table: TableId, times: TimeRange },
    /// The earlier records of a table only brought it the rows of the one that it replaces.
    Copied { table: TableId },
    /// All rows of a table got a value for a new field.
    Fill { table: TableId, fill: Fill },
    /// Keys of ordinary tables were written, in ascending order.
    Keys(Vec<KeyChange>),
}

/// Encodes the command that turns recording on or off.
pub fn encode_log_switch(id: WriteId, time_ns: i64, switch: LogSwitch) -> Bytes {
    let mut out = begin(SWITCH_LOG, id, time_ns);
    switch.encode(&mut out);
    out.into()
}

/// Decodes a record.
pub fn recorded_changes(record: &Record) -> Decoded<Vec<RecordedChange>> {
    let mut marks = Reader::new(&record.notes);
    let mut write = |points: Points| -> Decoded<RecordedChange> {
        let rows = points.rows();
        let is_new =
            if points.keyless { vec![false; rows] } else { decode_marks(&mut marks, rows)? };
        Ok(RecordedChange::Write { points, is_new })
    };
    Ok(match Command::decode(&record.command)?.change {
        Change::Write(batches) => batches.into_iter().map(write).collect::<Decoded<_>>()?,
        Change::Move { deleted, written } => {
            vec![RecordedChange::DeleteRows(deleted), write(written)?]
        }
        Change::DeleteRows(points) => vec![RecordedChange::DeleteRows(points)],
        Change::DeleteMatching { table, filter, times } => {
            vec![RecordedChange::DeleteMatching { table, filter, times }]
        }
        Change::Expire { table, times } => vec![RecordedChange::Expire { table, times }],
        Change::Copied { table } => vec![RecordedChange::Copied { table }],
        Change::Fill { table, fill } => vec![RecordedChange::Fill { table, fill }],
        Change::Rows(batch) => vec![RecordedChange::Keys(batch.with_former(&record.notes)?)],
        Change::Close(_) => Vec::new(),
        _ => return malformed("a record that is no change of rows"),
    })
}

/// Returns a change without its id and its conditions.
pub(crate) fn recorded_form(command: &[u8]) -> Decoded<Bytes> {
    if command.get(1) != Some(&ROWS) {
        return renumber(command, WriteId { session: 0, sequence: 0 }, 0);
    }
    let mut reader = Reader::new(command);
    let mut out = reader.take(HEAD_BYTES + 1)?.to_vec();
    rowstore::Batch::copy_writes(&mut reader, &mut out).map(|()| out.into())
}

impl Change {
    /// Returns whether it becomes a record. Of a transaction, each change does.
    pub(crate) fn is_recorded(&self) -> bool {
        match self {
            Self::Write(_) | Self::DeleteRows(_) | Self::Move { .. } | Self::Close(_) => true,
            Self::DeleteMatching { .. } | Self::Fill { .. } => true,
            Self::Expire { .. } | Self::Copied { .. } => true,
            Self::Rows(batch) => batch.tables().any(|table| table != rowstore::VIEW_STORES),
            Self::Transaction { changes, .. } => changes.iter().any(Self::is_recorded),
            Self::Prepare { .. } | Self::Resolve(_) | Self::Retire { .. } => false,
            Self::Checksum | Self::End { .. } | Self::SwitchLog(_) => false,
        }
    }
}
