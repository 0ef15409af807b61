//! Reads the write-ahead log of a shard: values that InfluxDB had not yet written to TSM files.
//!
//! An entry is a type, a length and bytes compressed with Snappy. A delete affects only earlier entries.
//! The log is read twice, first for its deletes, so that no value has to be held back.

use model::input_error::Result;
use model::{TimeRange, ValueType};

use super::cursor::{Cursor, Decoded, UNPACKED_BYTES_MAX, unsnap};
use super::deletes::{DELETES_BYTES_MAX, Deletes};
use super::field::Value;
use super::join::Joiner;
use super::keys::split_field;
use super::source::{File, Source, Window};

const WRITE: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;
const HEADER_BYTES: u64 = 5;
const AHEAD_BYTES: u64 = 1 << 20;

/// An entry of the log, still compressed.
struct Entry<'a> {
    file: &'a File,
    offset: u64,
    number: u64,
    kind: u8,
    packed: &'a [u8],
}

/// Adds the values of a shard's segments, given in the order in which they were written.
pub(super) fn read(source: Source<'_>, segments: &[File], joiner: &mut Joiner<'_>) -> Result<()> {
    let mut deletes = Deletes::default();
    let torn_tails = walk(source, segments, &mut |entry| {
        if entry.kind != WRITE {
            let added = add_deletes(entry, &mut deletes);
            added.map_err(|what| entry.file.damaged(entry.offset, what))?;
        }
        deletes.check_room(entry.file, DELETES_BYTES_MAX)
    })?;
    joiner.remarks.torn_tails.extend(torn_tails);
    walk(source, segments, &mut |entry| {
        if entry.kind == WRITE {
            let added = add_values(entry, &deletes, joiner);
            added.map_err(|what| entry.file.damaged(entry.offset, what))?;
        }
        joiner.flush_if_full()
    })?;
    Ok(())
}

/// Visits all entries. Returns the segments that end within an entry, which InfluxDB never acknowledged, and where.
fn walk(
    source: Source<'_>,
    segments: &[File],
    visit: &mut dyn FnMut(&Entry<'_>) -> Result<()>,
) -> Result<Vec<(String, u64)>> {
    let (mut number, mut torn_tails) = (0, Vec::new());
    for file in segments {
        let (mut window, mut offset) = (Window::default(), 0);
        while offset < file.size_bytes {
            let Some((kind, end)) = header(&mut window, (source, file), offset)? else {
                torn_tails.push((file.path.clone(), offset));
                break;
            };
            let packed = window.read((source, file), offset + HEADER_BYTES..end, AHEAD_BYTES)?;
            visit(&Entry { file, offset, number, kind, packed })?;
            (offset, number) = (end, number + 1);
        }
    }
    Ok(torn_tails)
}

/// Returns the type of the entry at an offset and where it ends; `None` if it was not written to its end.
fn header(
    window: &mut Window,
    (source, file): (Source<'_>, &File),
    offset: u64,
) -> Result<Option<(u8, u64)>> {
    let end = (offset + HEADER_BYTES).min(file.size_bytes);
    let mut bytes = Cursor(window.read((source, file), offset..end, AHEAD_BYTES)?);
    let (Ok(kind), Ok(len)) = (bytes.u8(), bytes.u32()) else { return Ok(None) };
    if (WRITE..=DELETE_RANGE).contains(&kind) && len as usize <= UNPACKED_BYTES_MAX {
        let end = end + u64::from(len);
        return Ok((end <= file.size_bytes).then_some((kind, end)));
    }
    // After a power failure, a file can end in zeros.
    for start in (offset..file.size_bytes).step_by(AHEAD_BYTES as usize) {
        let range = start..(start + AHEAD_BYTES).min(file.size_bytes);
        if window.read((source, file), range, 0)?.iter().any(|byte| *byte != 0) {
            return Err(file.damaged(offset, "a log entry has an invalid type or length"));
        }
    }
    Ok(None)
}

fn add_deletes(entry: &Entry<'_>, deletes: &mut Deletes) -> Decoded<()> {
    let bytes = unsnap(entry.packed)?;
    let has_room = |deletes: &Deletes| deletes.size_bytes <= DELETES_BYTES_MAX;
    if entry.kind == DELETE {
        let mut keys = bytes.split(|byte| *byte == b'\n');
        while let Some(key) = keys.next().filter(|_| has_room(deletes)) {
            deletes.add(key, entry.number, TimeRange::ALL);
        }
        return Ok(());
    }
    let mut bytes = Cursor(&bytes);
    let times = TimeRange { min: bytes.i64()?, max: bytes.i64()? };
    while !bytes.is_empty() && has_room(deletes) {
        deletes.add(bytes.counted_u32()?, entry.number, times);
    }
    Ok(())
}

fn add_values(entry: &Entry<'_>, deletes: &Deletes, joiner: &mut Joiner<'_>) -> Decoded<()> {
    let bytes = unsnap(entry.packed)?;
    let mut bytes = Cursor(&bytes);
    while !bytes.is_empty() {
        let value_type = match bytes.u8()? {
            1 => ValueType::F64,
            2 => ValueType::I64,
            3 => ValueType::Bool,
            4 => ValueType::Str,
            5 => ValueType::U64,
            _ => return Err("a value has an unknown type"),
        };
        let key_bytes = bytes.u16()?;
        let key = bytes.take(key_bytes.into())?;
        let (series, field) = split_field(key).ok_or("a key has no field")?;
        let (series, deleted) = (joiner.series(series)?, deletes.since(key, entry.number));
        for _ in 0..bytes.u32()? {
            let time = bytes.i64()?;
            let value = match value_type {
                ValueType::Bool => Value::Word((bytes.u8()? == 1).into()),
                ValueType::Str => Value::Text(bytes.counted_u32()?),
                _ => Value::Word(bytes.u64()?),
            };
            if !deleted.iter().any(|times| times.contains(time)) {
                joiner.push(series, (field, value_type), time, value);
            }
        }
    }
    Ok(())
}
