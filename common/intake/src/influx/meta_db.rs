//! Reads `meta.db`, a protocol buffer: databases, their retention policies and continuous queries.
//! Users and their password hashes are not read.

use model::input_error::Result;

use super::cursor::{Cursor, Decoded};
use super::source::{File, Source, Window};

/// The largest file that is read.
const META_BYTES_MAX: u64 = 256 << 20;

/// A database of InfluxDB.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Database {
    /// Its name.
    pub name: String,
    /// The name of its default retention policy.
    pub default_policy: String,
    /// Its retention policies, oldest first.
    pub policies: Vec<Policy>,
    /// The statements that create its continuous queries.
    pub continuous_queries: Vec<String>,
}

/// A retention policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Its name.
    pub name: String,
    /// How long it keeps rows, nanoseconds; 0 is for ever.
    pub duration_ns: i64,
    /// The length of its shards, nanoseconds.
    pub shard_duration_ns: i64,
    /// The shards that are not deleted, each with the time at which it begins.
    pub shards: Vec<(u64, i64)>,
}

/// A field of a message, with its number.
enum Part<'a> {
    Number(u64, u64),
    Bytes(u64, &'a [u8]),
}

/// Reads the databases of a `meta.db`.
///
/// # Errors
/// 22P04 with the offset of a part that is damaged.
pub fn read_meta(source: Source<'_>, file: &File) -> Result<Vec<Database>> {
    if file.size_bytes > META_BYTES_MAX {
        return Err(file.too_large("it has more than 256 MiB"));
    }
    let mut window = Window::default();
    let mut bytes = Cursor(window.read((source, file), 0..file.size_bytes, 0)?);
    let (mut databases, mut is_whole) = (Vec::new(), false);
    while !bytes.is_empty() {
        let offset = file.size_bytes - bytes.0.len() as u64;
        let damaged = |what| file.damaged(offset, what);
        match part(&mut bytes).map_err(damaged)? {
            Part::Bytes(5, bytes) => databases.push(database(bytes).map_err(damaged)?),
            // The highest id of a shard is required, and follows the databases.
            Part::Number(9, _) => is_whole = true,
            _ => {}
        }
    }
    if !is_whole {
        return Err(file.damaged(file.size_bytes, "the file ends too early"));
    }
    Ok(databases)
}

/// Reads a `meta.db` that is part of another file.
pub(super) fn read_meta_bytes(path: &str, meta: &[u8]) -> Result<Vec<Database>> {
    let file = File { path: path.to_owned(), size_bytes: meta.len() as u64 };
    read_meta(&|_, range| Ok(meta[range.start as usize..range.end as usize].to_vec()), &file)
}

fn database(bytes: &[u8]) -> Decoded<Database> {
    let mut database = Database::default();
    for part in parts(bytes) {
        match part? {
            Part::Bytes(1, name) => database.name = text(name)?,
            Part::Bytes(2, name) => database.default_policy = text(name)?,
            Part::Bytes(3, bytes) => database.policies.push(policy(bytes)?),
            Part::Bytes(4, query) => {
                for part in parts(query) {
                    if let Part::Bytes(2, statement) = part? {
                        database.continuous_queries.push(text(statement)?);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(database)
}

fn policy(bytes: &[u8]) -> Decoded<Policy> {
    let mut policy = Policy::default();
    let duration = |ns| i64::try_from(ns).map_err(|_| "a duration is negative");
    for part in parts(bytes) {
        match part? {
            Part::Bytes(1, name) => policy.name = text(name)?,
            Part::Number(2, ns) => policy.duration_ns = duration(ns)?,
            Part::Number(3, ns) => policy.shard_duration_ns = duration(ns)?,
            Part::Bytes(5, group) => policy.shards.extend(shard_group(group)?),
            _ => {}
        }
    }
    Ok(policy)
}

fn shard_group(bytes: &[u8]) -> Decoded<Vec<(u64, i64)>> {
    let (mut start, mut is_deleted, mut ids) = (0, false, Vec::new());
    for part in parts(bytes) {
        match part? {
            Part::Number(2, time) => start = time.cast_signed(),
            Part::Number(4, deleted_at) => is_deleted = deleted_at != 0,
            Part::Bytes(5, shard) => {
                for part in parts(shard) {
                    if let Part::Number(1, id) = part? {
                        ids.push(id);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(ids.into_iter().filter(|_| !is_deleted).map(|id| (id, start)).collect())
}

fn parts(message: &[u8]) -> impl Iterator<Item = Decoded<Part<'_>>> {
    let mut bytes = Cursor(message);
    std::iter::from_fn(move || (!bytes.is_empty()).then(|| part(&mut bytes)))
}

fn part<'a>(bytes: &mut Cursor<'a>) -> Decoded<Part<'a>> {
    let tag = bytes.varint()?;
    match tag & 7 {
        0 => Ok(Part::Number(tag >> 3, bytes.varint()?)),
        2 => Ok(Part::Bytes(tag >> 3, bytes.counted()?)),
        _ => Err("this is not the meta.db of InfluxDB 1.x"),
    }
}

fn text(bytes: &[u8]) -> Decoded<String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| "a name is not UTF-8")
}
