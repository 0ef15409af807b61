//! The messages of logical replication, in version 1 of pgoutput, with values as strings.

use std::fmt;

use values::error::Result;

use crate::options::invalid;
use crate::postgres::client::{Fields, malformed};
use crate::target::Row;

/// A position in PostgreSQL's log.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lsn(pub(crate) u64);

impl Lsn {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
        let lsn =
            text.split_once('/').and_then(|(high, low)| Some((half(high)? << 32) | half(low)?));
        lsn.map(Self).ok_or_else(|| invalid(format!("\"{text}\" is no position in a log")))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

pub(crate) enum Message {
    /// All transactions that committed before `sent` have been sent.
    Keepalive {
        sent: Lsn,
        wants_reply: bool,
    },
    Begin {
        commit: Lsn,
        id: u32,
    },
    Commit {
        end: Lsn,
    },
    /// With its schema and its name.
    Relation(u32, [String; 2], Relation),
    /// Until `MoveEnd`, changes only move rows into or out of TimescaleDB's compressed batches.
    MoveStart,
    MoveEnd,
    Change(u32, Change),
    Truncate(Vec<u32>),
    Ignored,
}

/// The columns of the changes that follow.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Relation {
    pub(crate) names: Vec<String>,
    pub(crate) types: Vec<(u32, i32)>,
    /// The columns that an old row has.
    pub(crate) identity: Vec<usize>,
    /// Whether those are all columns, and so need not be unique.
    pub(crate) is_identity_full: bool,
}

pub(crate) enum Change {
    Insert(Row),
    /// `old` is missing if the identity stays. `unchanged` are large values that `new` lacks.
    Update {
        old: Option<Row>,
        new: Row,
        unchanged: Vec<usize>,
    },
    Delete(Row),
}

impl Relation {
    /// Removes a column.
    pub(crate) fn remove(&mut self, at: usize) {
        close_up(&mut self.identity, at);
        self.names.remove(at);
        self.types.remove(at);
    }
}

impl Change {
    /// Removes the value of a column.
    pub(crate) fn remove(&mut self, at: usize) -> Result<()> {
        let rows = match self {
            Self::Insert(row) | Self::Delete(row) => [Some(row), None],
            Self::Update { old, new, unchanged } => {
                close_up(unchanged, at);
                [old.as_mut(), Some(new)]
            }
        };
        for row in rows.into_iter().flatten() {
            (at < row.len()).then(|| row.remove(at)).ok_or_else(malformed)?;
        }
        Ok(())
    }
}

fn close_up(places: &mut Vec<usize>, removed: usize) {
    places.retain(|place| *place != removed);
    places.iter_mut().for_each(|place| *place -= usize::from(*place > removed));
}

pub(crate) fn decode(mut fields: Fields) -> Result<Message> {
    let (kind, position, _) = (fields.u8()?, fields.u64()?, fields.u64()?);
    match kind {
        b'k' => {
            return Ok(Message::Keepalive { sent: Lsn(position), wants_reply: fields.u8()? != 0 });
        }
        b'w' => fields.u64()?,
        _ => return Err(malformed()),
    };
    Ok(match fields.u8()? {
        b'B' => {
            let (commit, _time) = (Lsn(fields.u64()?), fields.u64()?);
            Message::Begin { commit, id: fields.u32()? }
        }
        b'C' => {
            let (_flags, _commit) = (fields.u8()?, fields.u64()?);
            Message::Commit { end: Lsn(fields.u64()?) }
        }
        b'R' => Message::Relation(
            fields.u32()?,
            [fields.name()?, fields.name()?],
            relation(&mut fields)?,
        ),
        kind @ (b'I' | b'U' | b'D') => Message::Change(fields.u32()?, change(kind, &mut fields)?),
        b'T' => {
            let (count, _options) = (fields.u32()?, fields.u8()?);
            Message::Truncate((0..count).map(|_| fields.u32()).collect::<Result<_>>()?)
        }
        b'M' => marker(&mut fields)?,
        b'O' | b'Y' => Message::Ignored,
        _ => return Err(malformed()),
    })
}

/// Returns the message that lets PostgreSQL forget its log up to `stored`.
pub(crate) fn status(received: Lsn, stored: Lsn, wants_reply: bool) -> Vec<u8> {
    let numbers = [received.0, stored.0, stored.0, 0].map(u64::to_be_bytes);
    [b"r".as_slice(), numbers.as_flattened(), &[u8::from(wants_reply)]].concat()
}

fn marker(fields: &mut Fields) -> Result<Message> {
    let (is_transactional, _position) = (fields.u8()? & 1 == 1, fields.u64()?);
    Ok(match fields.name()?.strip_prefix("::timescaledb-").filter(|_| is_transactional) {
        Some("compression-start" | "decompression-start") => Message::MoveStart,
        Some("compression-end" | "decompression-end") => Message::MoveEnd,
        _ => Message::Ignored,
    })
}

fn relation(fields: &mut Fields) -> Result<Relation> {
    let mut relation = Relation { is_identity_full: fields.u8()? == b'f', ..Relation::default() };
    for index in 0..usize::from(fields.u16()?) {
        if fields.u8()? & 1 == 1 {
            relation.identity.push(index);
        }
        relation.names.push(fields.name()?);
        relation.types.push((fields.u32()?, fields.u32()?.cast_signed()));
    }
    Ok(relation)
}

fn change(kind: u8, fields: &mut Fields) -> Result<Change> {
    let (is_new, (row, unchanged)) = (fields.u8()? == b'N', tuple(fields)?);
    Ok(match kind {
        b'U' if is_new => Change::Update { old: None, new: row, unchanged },
        // A row filter has made it of an update. It fails for its table, which lacks the old row.
        b'I' if !unchanged.is_empty() => Change::Update { old: None, new: row, unchanged },
        b'U' => {
            let (_, (new, unchanged)) = (fields.u8()?, tuple(fields)?);
            Change::Update { old: Some(row), new, unchanged }
        }
        b'I' => Change::Insert(row),
        _ => Change::Delete(row),
    })
}

fn tuple(fields: &mut Fields) -> Result<(Row, Vec<usize>)> {
    let (mut row, mut unchanged) = (vec![None; fields.u16()?.into()], Vec::new());
    for (index, value) in row.iter_mut().enumerate() {
        match fields.u8()? {
            b't' => *value = fields.value()?,
            b'u' => unchanged.push(index),
            b'n' => {}
            _ => return Err(malformed()),
        }
    }
    Ok((row, unchanged))
}
