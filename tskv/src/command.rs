//! The commands of a replica set's log: versioned bytes, encoded once by the writer.
#![deny(clippy::indexing_slicing, clippy::cast_possible_truncation)]

mod recorded;
mod rows;
mod transaction;

use std::sync::Arc;

use bytes::Bytes;
use model::windows::KeptStates;
use model::wire::{Decoded, Reader, Write, malformed};
use model::{ColumnId, Points, TableId, TimeRange};
use rowstore::Batch;

use crate::fill::Fill;
use crate::index::{ALL_IDS, Postings, SeriesFilter};
use crate::sessions::WriteId;
pub(crate) use recorded::recorded_form;
pub use recorded::{RecordedChange, encode_log_switch, recorded_changes};
pub use rows::{RowCommit, encode_rows, row_bytes, row_commit};
pub use transaction::{Prepare, Resolve, encode_prepare, encode_resolve, encode_transaction};
pub(crate) use transaction::{changes_of, prepare_of};

const VERSION: u8 = 1;
const WRITE: u8 = 1;
const DELETE_ROWS: u8 = 2;
const DELETE_MATCHING: u8 = 3;
const MOVE: u8 = 4;
const CHECKSUM: u8 = 5;
const END: u8 = 6;
const CLOSE: u8 = 8;
const TRANSACTION: u8 = 11;
const PREPARE: u8 = 12;
const RESOLVE: u8 = 13;
/// As `WRITE` and `MOVE`, of tables without a key.
const WRITE_KEYLESS: u8 = 14;
const MOVE_KEYLESS: u8 = 15;
const ROWS: u8 = 16;
const FILL: u8 = 17;
const SWITCH_LOG: u8 = 18;
const EXPIRE: u8 = 19;
const COPIED: u8 = 20;
const RETIRE: u8 = 21;
/// Version, kind, session, sequence and time.
const HEAD_BYTES: usize = 26;

/// A command as apply sees it.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) id: WriteId,
    pub(crate) time_ns: i64,
    pub(crate) change: Change,
}

/// What a command changes.
#[derive(Debug)]
pub(crate) enum Change {
    /// Rows are written.
    Write(Vec<Points>),
    /// The rows a batch names, by series and time, are deleted.
    DeleteRows(Points),
    /// The rows of some series within some times are deleted.
    DeleteMatching { table: TableId, filter: SeriesFilter, times: TimeRange },
    /// The rows of a table within some times expire. The states of a closed vnode stay.
    Expire { table: TableId, times: TimeRange },
    /// Nothing changes. Up to here, a table has got just the rows of the one that it replaces.
    Copied { table: TableId },
    /// All rows of a table get a value for a new field.
    Fill { table: TableId, fill: Fill },
    /// Rows are deleted and others written in their stead.
    Move { deleted: Points, written: Points },
    /// Keys of ordinary tables are written, if conditions hold.
    Rows(Arc<Batch>),
    /// Series without rows are retired, if nothing has happened since the log index `after`.
    Retire { after: u64, series: Postings },
    /// Nothing changes; what is visible is kept for a checksum.
    Checksum,
    /// No rows later than this are taken any more.
    End { until: i64 },
    /// No rows are taken any more, and these states stay instead of those there are.
    Close(KeptStates),
    /// Writes and deletes take effect together.
    Transaction { catalog_version: u64, changes: Vec<Self> },
    /// Writes and deletes are kept invisible until they are resolved.
    Prepare { part: Prepare, changes: Vec<Self> },
    /// Prepared changes take effect or are dropped.
    Resolve(Resolve),
    /// Recording is turned on or off.
    SwitchLog(records::LogSwitch),
}

/// The role of a command in a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitStep {
    /// The whole transaction.
    Whole,
    /// The first phase.
    Prepare,
    /// The second phase.
    Resolve,
}

/// Returns the role of a command in a commit, if it has one.
pub fn commit_step(command: &[u8]) -> Option<CommitStep> {
    match *command.get(1)? {
        TRANSACTION => Some(CommitStep::Whole),
        PREPARE => Some(CommitStep::Prepare),
        RESOLVE => Some(CommitStep::Resolve),
        _ => None,
    }
}

/// Rows that change their series: which are deleted, and what is written.
#[derive(Clone, Copy, Debug)]
pub struct Move<'a> {
    /// The rows as they were. Apply ignores their fields.
    pub deleted: &'a Points,
    /// The rows as they become.
    pub written: &'a Points,
}

/// What applying a command did; alike on every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The rows are there.
    Applied,
    /// The rows were there already: this was a retry.
    AppliedBefore,
    /// A retry so late that nobody knows any more; it was not applied.
    Unknown,
    /// It has rows later than the vnode takes any more; nothing of it was applied.
    Ended,
    /// It conflicts with a prepared transaction; nothing of it was applied.
    Busy,
    /// Keys that it has read have changed; nothing of it was applied.
    ConditionFailed,
    /// The vnode is closed, and it is no delete of whole window states; nothing of it was applied.
    Closed,
    /// The cluster was demoted; nothing of it was applied.
    ReadOnly,
}

/// Encodes a write of rows; `time_ns` is the writer's clock.
// FORMAT: docs/formats/command.md, v1
pub fn encode_write(id: WriteId, time_ns: i64, points: &[Points]) -> Bytes {
    let keyless = points.iter().any(|points| points.keyless);
    assert!(points.iter().all(|points| points.keyless == keyless), "tables of one kind");
    let mut out = begin(if keyless { WRITE_KEYLESS } else { WRITE }, id, time_ns);
    out.put_varint(points.len() as u64);
    // Growing would copy all that was written.
    out.reserve(points.iter().map(estimated_bytes).sum());
    points.iter().for_each(|points| points.encode(&mut out));
    out.into()
}

/// Returns a little more than the size of an encoded batch.
fn estimated_bytes(points: &Points) -> usize {
    let rows = points.rows();
    let of_field = |field: &model::points::PointsColumn| match field.value_type {
        model::ValueType::Str => model::points::array_bytes(&field.values),
        _ => 8 * rows,
    };
    let keys: usize = points.series.iter().map(|key| key.len() + 2).sum();
    let fields: usize = points.fields.iter().map(|field| of_field(field) + rows / 8 + 8).sum();
    keys + 12 * (rows + 1) + fields
}

/// Encodes a delete of the rows a batch names. Apply ignores its fields: they are for subscribers.
pub fn encode_delete_rows(id: WriteId, time_ns: i64, rows: &Points) -> Bytes {
    let mut out = begin(DELETE_ROWS, id, time_ns);
    rows.encode(&mut out);
    out.into()
}

/// Encodes a delete of the rows of some series of a table within some times.
///
/// # Panics
/// Where the filter has tests: a command names values.
pub fn encode_delete_matching(
    id: WriteId,
    time_ns: i64,
    table: TableId,
    (filter, times): (&SeriesFilter, TimeRange),
) -> Bytes {
    assert!(filter.tests.is_empty(), "a delete names the values of tags");
    let mut out = begin(DELETE_MATCHING, id, time_ns);
    out.put_u32(table.0);
    out.put_i64(times.min);
    out.put_i64(times.max);
    out.put_varint(filter.terms.len() as u64);
    for (column, values) in &filter.terms {
        out.put_u32(column.0);
        out.put_varint(values.len() as u64);
        for value in values {
            out.put_u8(u8::from(value.is_some()));
            out.put_bytes(value.as_deref().unwrap_or_default().as_bytes());
        }
    }
    out.into()
}

/// Encodes the expiry of a table's rows within some times.
pub fn encode_expire(id: WriteId, time_ns: i64, table: TableId, times: TimeRange) -> Bytes {
    let mut out = begin(EXPIRE, id, time_ns);
    out.put_u32(table.0);
    out.put_i64(times.min);
    out.put_i64(times.max);
    out.into()
}

/// Encodes the end of the rows that a rewrite has copied.
pub fn encode_copied(id: WriteId, time_ns: i64, table: TableId) -> Bytes {
    let mut out = begin(COPIED, id, time_ns);
    out.put_u32(table.0);
    out.into()
}

/// Encodes the value that the rows of a table get for a new field.
pub fn encode_fill(id: WriteId, time_ns: i64, table: TableId, fill: &Fill) -> Bytes {
    let mut out = begin(FILL, id, time_ns);
    out.put_u32(table.0);
    fill.encode(&mut out);
    out.into()
}

/// Encodes a move of rows to other series.
pub fn encode_move(id: WriteId, time_ns: i64, moved: &Move<'_>) -> Bytes {
    let kind = if moved.written.keyless { MOVE_KEYLESS } else { MOVE };
    let mut out = begin(kind, id, time_ns);
    moved.deleted.encode(&mut out);
    moved.written.encode(&mut out);
    out.into()
}

/// Encodes the wish for a checksum of what is visible at its place in the log.
pub fn encode_checksum(id: WriteId, time_ns: i64) -> Bytes {
    begin(CHECKSUM, id, time_ns).into()
}

/// Encodes the end of a vnode's times: rows later than `until` are refused from its place in the log on.
pub fn encode_end(id: WriteId, time_ns: i64, until: i64) -> Bytes {
    let mut out = begin(END, id, time_ns);
    out.put_i64(until);
    out.into()
}

/// Encodes the closing of a vnode: from its place in the log on it takes no rows, and keeps only these states. Closing it
/// again can only narrow them.
pub fn encode_close(id: WriteId, time_ns: i64, kept: &KeptStates) -> Bytes {
    let mut out = begin(CLOSE, id, time_ns);
    kept.encode(&mut out);
    out.into()
}

pub(crate) fn encode_retire(id: WriteId, time_ns: i64, after: u64, series: &Postings) -> Bytes {
    let mut out = begin(RETIRE, id, time_ns);
    out.put_u64(after);
    out.put_bytes(&series.encode(&ALL_IDS));
    out.into()
}

/// Returns the rows that a command writes.
///
/// # Errors
/// What is no command of this version.
pub fn rows_written(command: &[u8]) -> Decoded<Vec<Points>> {
    Ok(Command::decode(command)?.change.written().into_iter().cloned().collect())
}

/// Returns the series tables whose rows a command changes; `None` if it does anything else.
pub fn tables_changed(command: &[u8]) -> Option<Vec<TableId>> {
    Command::decode(command).ok()?.change.series_tables()
}

/// Returns the transaction of a `resolve`.
pub fn resolved_transaction(command: &[u8]) -> Option<model::TransactionId> {
    match Command::decode(command).ok()?.change {
        Change::Resolve(resolve) => Some(resolve.transaction),
        _ => None,
    }
}

/// Returns whether a command only writes rows of series, outside of a transaction.
pub fn is_plain_write(command: &[u8]) -> bool {
    matches!(command.get(1).copied(), Some(WRITE | WRITE_KEYLESS))
}

/// Returns whether a command adds rows, so that it needs more of the disk than its place in the log.
pub fn adds_rows(command: &[u8]) -> bool {
    match command.get(1).copied() {
        Some(WRITE | MOVE | WRITE_KEYLESS | MOVE_KEYLESS) => true,
        Some(ROWS) => rows::adds_rows(command),
        Some(TRANSACTION | PREPARE) => {
            changes_of(command).is_ok_and(|changes| changes.into_iter().any(adds_rows))
        }
        _ => false,
    }
}

/// Returns a command under another id and time: another write of the same rows.
///
/// # Errors
/// What is no command of this version.
pub fn renumber(command: &[u8], id: WriteId, time_ns: i64) -> Decoded<Bytes> {
    let mut reader = Reader::new(command);
    let (version, kind) = (reader.u8()?, reader.u8()?);
    if version != VERSION {
        return malformed(format!("command version {version}; this program reads {VERSION}"));
    }
    reader.take(3 * size_of::<u64>())?;
    let mut out = begin(kind, id, time_ns);
    out.extend_from_slice(reader.take(reader.remaining())?);
    Ok(out.into())
}

fn begin(kind: u8, id: WriteId, time_ns: i64) -> Vec<u8> {
    // Room for the head, which would otherwise make the buffer grow three times.
    let mut out = Vec::with_capacity(64);
    out.put_u8(VERSION);
    out.put_u8(kind);
    out.put_u64(id.session);
    out.put_u64(id.sequence);
    out.put_i64(time_ns);
    out
}

impl Command {
    pub(crate) fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != VERSION {
            return malformed(format!("command version {version}; this program reads {VERSION}"));
        }
        let kind = reader.u8()?;
        let id = WriteId { session: reader.u64()?, sequence: reader.u64()? };
        let time_ns = reader.i64()?;
        let change = match kind {
            WRITE | WRITE_KEYLESS => {
                let (count, keyless) = (reader.count(7)?, kind == WRITE_KEYLESS);
                let points =
                    (0..count).map(|_| Ok(Points { keyless, ..Points::decode(&mut reader)? }));
                Change::Write(points.collect::<Decoded<_>>()?)
            }
            DELETE_ROWS => Change::DeleteRows(Points::decode(&mut reader)?),
            DELETE_MATCHING => take_matching(&mut reader)?,
            MOVE | MOVE_KEYLESS => {
                let deleted = Points::decode(&mut reader)?;
                let written = Points::decode(&mut reader)?;
                Change::Move {
                    deleted,
                    written: Points { keyless: kind == MOVE_KEYLESS, ..written },
                }
            }
            FILL => {
                Change::Fill { table: TableId(reader.u32()?), fill: Fill::decode(&mut reader)? }
            }
            EXPIRE => Change::Expire {
                table: TableId(reader.u32()?),
                times: TimeRange { min: reader.i64()?, max: reader.i64()? },
            },
            COPIED => Change::Copied { table: TableId(reader.u32()?) },
            ROWS => rows::take_rows(&mut reader)?,
            RETIRE => Change::Retire {
                after: reader.u64()?,
                series: Postings::decode(reader.bytes()?, &ALL_IDS)?,
            },
            CHECKSUM => Change::Checksum,
            SWITCH_LOG => Change::SwitchLog(records::LogSwitch::decode(&mut reader)?),
            END => Change::End { until: reader.i64()? },
            CLOSE => Change::Close(KeptStates::decode(&mut reader)?),
            TRANSACTION => transaction::take_transaction(&mut reader)?,
            PREPARE => transaction::take_prepare(&mut reader)?,
            RESOLVE => transaction::take_resolve(&mut reader)?,
            other => return malformed(format!("command kind {other}")),
        };
        reader.finish()?;
        Ok(Self { id, time_ns, change })
    }
}

fn take_matching(reader: &mut Reader<'_>) -> Decoded<Change> {
    let table = TableId(reader.u32()?);
    let times = TimeRange { min: reader.i64()?, max: reader.i64()? };
    let count = reader.count(5)?;
    let mut terms = Vec::with_capacity(count);
    for _ in 0..count {
        let column = ColumnId(reader.u32()?);
        let count = reader.count(2)?;
        let mut values = Vec::with_capacity(count);
        for _ in 0..count {
            let is_some = reader.u8()? != 0;
            let value = reader.str()?;
            values.push(is_some.then(|| value.to_owned()));
        }
        terms.push((column, values));
    }
    let filter = SeriesFilter { terms, ..SeriesFilter::default() };
    Ok(Change::DeleteMatching { table, filter, times })
}

impl Change {
    /// Returns the batches whose series come to be where they are not there.
    pub(crate) fn written(&self) -> Vec<&Points> {
        match self {
            Self::Write(batches) => batches.iter().collect(),
            Self::Move { written, .. } => vec![written],
            Self::Transaction { changes, .. } | Self::Prepare { changes, .. } => {
                changes.iter().flat_map(Self::written).collect()
            }
            Self::DeleteRows(_)
            | Self::Rows(_)
            | Self::Resolve(_)
            | Self::DeleteMatching { .. }
            | Self::Expire { .. }
            | Self::Copied { .. }
            | Self::Fill { .. }
            | Self::Checksum
            | Self::Retire { .. }
            | Self::SwitchLog(_)
            | Self::Close(_)
            | Self::End { .. } => Vec::new(),
        }
    }

    fn series_tables(&self) -> Option<Vec<TableId>> {
        match self {
            Self::Write(_) | Self::DeleteRows(_) | Self::Move { .. } => {
                Some(self.batches().iter().map(|points| points.table).collect())
            }
            Self::DeleteMatching { table, .. } => Some(vec![*table]),
            Self::Transaction { changes, .. } | Self::Prepare { changes, .. } => {
                Some(changes.iter().map(Self::series_tables).collect::<Option<Vec<_>>>()?.concat())
            }
            _ => None,
        }
    }

    /// Returns whether it writes a row later than `until`.
    pub(crate) fn is_later_than(&self, until: i64) -> bool {
        self.written().iter().any(|points| points.times.iter().any(|time| *time > until))
    }

    /// Returns its conditions and writes of ordinary tables.
    pub(crate) fn row_batches(&self) -> Vec<&Arc<Batch>> {
        match self {
            Self::Rows(batch) => vec![batch],
            Self::Transaction { changes, .. } | Self::Prepare { changes, .. } => {
                changes.iter().flat_map(Self::row_batches).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the batches it names series by.
    pub(crate) fn batches(&self) -> Vec<&Points> {
        match self {
            Self::Write(batches) => batches.iter().collect(),
            Self::DeleteRows(points) => vec![points],
            Self::Move { deleted, written } => vec![deleted, written],
            Self::Transaction { changes, .. } | Self::Prepare { changes, .. } => {
                changes.iter().flat_map(Self::batches).collect()
            }
            Self::DeleteMatching { .. }
            | Self::Expire { .. }
            | Self::Copied { .. }
            | Self::Fill { .. }
            | Self::Rows(_)
            | Self::Checksum
            | Self::Retire { .. }
            | Self::SwitchLog(_)
            | Self::Resolve(_)
            | Self::Close(_)
            | Self::End { .. } => Vec::new(),
        }
    }
}

impl Outcome {
    /// Returns the byte that stands for the outcome in a reply.
    pub fn code(self) -> u8 {
        match self {
            Self::Applied => 0,
            Self::AppliedBefore => 1,
            Self::Unknown => 2,
            Self::Ended => 3,
            Self::Busy => 4,
            Self::ConditionFailed => 5,
            Self::Closed => 6,
            Self::ReadOnly => 7,
        }
    }

    /// Returns whether the command was not applied, and not noted either: a repetition may be applied.
    pub fn is_refusal(self) -> bool {
        !matches!(self, Self::Applied | Self::AppliedBefore | Self::Unknown)
    }

    /// Returns the outcome a byte stands for.
    pub fn from_code(code: u8) -> Option<Self> {
        let all = [
            Self::Applied,
            Self::AppliedBefore,
            Self::Unknown,
            Self::Ended,
            Self::Busy,
            Self::ConditionFailed,
            Self::Closed,
            Self::ReadOnly,
        ];
        all.into_iter().find(|outcome| outcome.code() == code)
    }
}
