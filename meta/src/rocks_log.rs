//! Reads the logs that RocksDB left, before RocksDB does: it takes a damaged record for the end of its log, and would
//! forget all that was defined after it.
//!
//! A log is made of blocks of 32 KiB. A record lies within one block: masked CRC32C, length, kind, payload. What a power cut
//! left unfinished ends with the file, or has sectors of zeros, which were never written; any other bad record was damaged.
#![deny(clippy::indexing_slicing)]

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crc::{CRC_32_ISCSI, Crc};

use crate::error::{Error, Result};
use crate::verify;

/// What RocksDB calls the family of the Raft log: the first that was made after its own.
const LOG_FAMILY: u8 = 1;
const BLOCK: usize = 32 << 10;
const SECTOR: usize = 512;
/// Checksum, length and kind.
const HEADER: usize = 7;
/// The same, and the number of the log, in logs that are written over.
const HEADER_OF_REUSED: usize = 11;
/// A whole record has one of these kinds, or one above [`IGNORED`].
const KINDS: std::ops::RangeInclusive<u8> = 1..=11;
const KINDS_OF_REUSED: [u8; 6] = [5, 6, 7, 8, 11, 131];
const KINDS_THAT_BEGIN: [u8; 4] = [1, 2, 5, 6];
const IGNORED: u8 = 128;
/// So many zeros at least are a part of a sector that was never written, not values.
const ZEROS: usize = 16;

static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);

/// A whole record.
#[derive(Clone, Copy)]
struct Record<'a> {
    /// Whether it begins a write; long ones go on in further records.
    begins: bool,
    payload: &'a [u8],
    start: usize,
    end: usize,
}

enum Next<'a> {
    Whole(Record<'a>),
    Bad(usize, &'static str),
    End,
}

/// Where a log was damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Damage {
    /// Where the last whole record before it ends.
    end: usize,
    offset: usize,
    reason: &'static str,
}

/// Returns whether a record was synced before the next one was written.
type IsSynced = fn(&Record<'_>) -> bool;

/// Reads what follows `at`, where a record or the end of a block is.
fn next(bytes: &[u8], at: usize) -> Next<'_> {
    let left = BLOCK - at % BLOCK;
    let start = if left < HEADER { at + left } else { at };
    let block_end = (start - start % BLOCK + BLOCK).min(bytes.len());
    let rest = bytes.get(start..block_end).unwrap_or_default();
    if rest.is_empty() {
        return Next::End;
    }
    let (Some((header, _)), Some(kind)) = (rest.split_first_chunk::<6>(), rest.get(6)) else {
        return Next::Bad(start, "a record is cut off");
    };
    if !KINDS.contains(kind) && *kind < IGNORED {
        return Next::Bad(start, "a record has no kind");
    }
    let [a, b, c, d, low, high] = *header;
    let header = if KINDS_OF_REUSED.contains(kind) { HEADER_OF_REUSED } else { HEADER };
    let len = header + usize::from(u16::from_le_bytes([low, high]));
    let (Some(covered), Some(payload)) = (rest.get(6..len), rest.get(header..len)) else {
        return Next::Bad(start, "a record is cut off");
    };
    if masked(covered) != u32::from_le_bytes([a, b, c, d]) {
        return Next::Bad(start, "a record's checksum does not match");
    }
    let begins = KINDS_THAT_BEGIN.contains(kind);
    Next::Whole(Record { begins, payload, start, end: start + len })
}

/// Returns the checksum as it is stored.
fn masked(bytes: &[u8]) -> u32 {
    CRC.checksum(bytes).rotate_right(15).wrapping_add(0xa282_ead8)
}

/// Finds the damage in a log.
fn examine(bytes: &[u8], is_synced: IsSynced) -> Option<Damage> {
    let mut end = 0;
    loop {
        match next(bytes, end) {
            Next::Whole(record) => end = record.end,
            Next::End => return None,
            Next::Bad(offset, reason) => {
                let is_damage = !was_unfinished(bytes, offset, is_synced);
                return is_damage.then_some(Damage { end, offset, reason });
            }
        }
    }
}

/// Returns whether a bad record is what a power cut left of the last writes.
fn was_unfinished(bytes: &[u8], offset: usize, is_synced: IsSynced) -> bool {
    let behind = records_behind(bytes, offset);
    // All before a synced record was durable when the next one was written.
    let synced = behind.iter().position(is_synced);
    if synced.is_some_and(|first| first + 1 < behind.len()) {
        return false;
    }
    let region = bytes.get(offset..behind.first().map_or(bytes.len(), |record| record.start));
    let region = region.unwrap_or_default();
    if has_unwritten(region, offset) {
        return true;
    }
    // Cut off by the end of the file, unless all is there and only its length is wrong.
    let is_cut = offset - offset % BLOCK + BLOCK >= bytes.len() && behind.is_empty();
    let whole = || match (region.split_first_chunk::<4>(), region.get(6..)) {
        (Some((crc, _)), Some(covered)) => masked(covered) == u32::from_le_bytes(*crc),
        _ => false,
    };
    is_cut && says_more(region) && !whole()
}

/// Returns whether the record that begins here is longer than what there is.
fn says_more(region: &[u8]) -> bool {
    match region {
        [_, _, _, _, low, high, ..] => {
            HEADER + usize::from(u16::from_le_bytes([*low, *high])) > region.len()
        }
        _ => true,
    }
}

/// Returns whether a part of a sector is all zeros.
fn has_unwritten(region: &[u8], offset: usize) -> bool {
    let (first, rest) = region.split_at((SECTOR - offset % SECTOR).min(region.len()));
    let zeros = |piece: &[u8]| piece.iter().all(|byte| *byte == 0);
    // A record begins with its checksum.
    (first.len() >= 4 && zeros(first))
        || rest.chunks(SECTOR).any(|piece| piece.len() >= ZEROS && zeros(piece))
}

/// Finds whole records behind a bad one: anywhere in its block, then where blocks begin.
fn records_behind(bytes: &[u8], bad: usize) -> Vec<Record<'_>> {
    let block_end = bad - bad % BLOCK + BLOCK;
    let mut found = Vec::new();
    let mut at = bad + 1;
    while at < bytes.len() {
        at = match next(bytes, at) {
            Next::Whole(record) => {
                found.push(record);
                record.end
            }
            _ if at < block_end => at + 1,
            _ => at - at % BLOCK + BLOCK,
        };
    }
    found
}

/// The log of writes: entries of the Raft log are synced. A payload is a sequence number, a count, and changes, each of
/// which names its column family first.
fn is_raft_entry(record: &Record<'_>) -> bool {
    record.begins && record.payload.get(13) == Some(&LOG_FAMILY)
}

/// The list of files: every change of it is synced.
fn is_always(_: &Record<'_>) -> bool {
    true
}

/// Returns the logs in a folder, oldest first, and how each is written.
fn logs(folder: &Path) -> io::Result<Vec<(PathBuf, IsSynced)>> {
    let mut logs = Vec::new();
    let manifest = match fs::read_to_string(folder.join("CURRENT")) {
        Ok(name) => Some(folder.join(name.trim_end())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            let message = format!("{}: {error}", folder.join("CURRENT").display());
            return Err(io::Error::new(error.kind(), message));
        }
    };
    let names = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(logs),
        other => other?,
    };
    for entry in names {
        let path = entry?.path();
        let digits =
            path.file_stem().is_some_and(|stem| stem.to_string_lossy().parse::<u64>().is_ok());
        if digits && is_log(&path) {
            logs.push((path, is_raft_entry as IsSynced));
        } else if Some(&path) == manifest.as_ref() {
            logs.push((path, is_always as IsSynced));
        }
    }
    logs.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(logs)
}

fn unavailable(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::Unavailable(format!("{}: {error}", path.display()))
}

/// Returns where logs were damaged: the first place of each.
///
/// # Errors
/// What the disk says.
pub(crate) fn damages(folder: &Path) -> Result<Vec<verify::Damage>> {
    let mut damages = Vec::new();
    let logs = logs(folder).map_err(unavailable(folder))?;
    if !logs.is_empty() && logs.iter().all(|(path, _)| is_log(path)) {
        // RocksDB would begin a new database.
        let (path, reason) = (folder.join("CURRENT"), "is missing, or names no file".to_owned());
        damages.push(verify::Damage { path, offset: None, reason });
    }
    for (path, is_synced) in logs {
        let bytes = fs::read(&path).map_err(unavailable(&path))?;
        if let Some(Damage { offset, reason, .. }) = examine(&bytes, is_synced) {
            let (offset, reason) = (Some(offset as u64), reason.to_owned());
            damages.push(verify::Damage { path, offset, reason });
        }
    }
    Ok(damages)
}

/// Refuses logs that were damaged.
///
/// # Errors
/// `Corrupt`, with file and offset.
pub(crate) fn check(folder: &Path) -> Result<()> {
    let Some(damage) = damages(folder)?.into_iter().next() else { return Ok(()) };
    let (path, data_dir) = (damage.path.display(), folder.parent().unwrap_or(folder).display());
    let offset = damage.offset.map_or_else(String::new, |offset| format!(", offset {offset}"));
    let remedy = if is_log(&damage.path) {
        format!("\"cnosdb repair --cut-catalog {data_dir}\" opens it up to there")
    } else {
        format!("restore a dump with \"cnosdb catalog restore {data_dir} FILE\"")
    };
    Err(Error::Corrupt(format!("{path}{offset}: {}. {remedy}", damage.reason)))
}

/// Returns whether a file is a log of writes, not the list of files.
fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// Cuts a catalog's log where it was damaged, so that it opens as it was before: all that was defined later is gone from
/// it. The log, and those after it, are kept in `aside`. Returns the files that were cut or moved; none where there is no damage.
///
/// # Errors
/// Damage to the list of files, which nothing can be read without; what the disk says.
pub fn cut(folder: &Path, aside: &Path) -> Result<Vec<PathBuf>> {
    let mut done = Vec::new();
    for (path, is_synced) in logs(folder).map_err(unavailable(folder))? {
        let bytes = fs::read(&path).map_err(unavailable(&path))?;
        let Some(name) = path.file_name() else { continue };
        let kept = aside.join(name);
        let is_log = is_log(&path);
        let damage = examine(&bytes, is_synced);
        if damage.is_some() && !is_log {
            return Err(Error::Corrupt(format!(
                "{} is damaged: restore the catalog of a dump, or have the node join again",
                path.display()
            )));
        }
        let end = match damage {
            Some(damage) => damage.end,
            // What follows damage was written after what is lost.
            None if is_log && !done.is_empty() => 0,
            None => continue,
        };
        let cut = || -> io::Result<()> {
            fs::create_dir_all(aside)?;
            fs::copy(&path, &kept)?;
            File::open(&kept)?.sync_all()?;
            File::open(aside)?.sync_all()?;
            let log = File::options().write(true).open(&path)?;
            log.set_len(end as u64)?;
            log.sync_all()
        };
        cut().map_err(unavailable(&path))?;
        done.push(path);
    }
    Ok(done)
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "tests stop where they do not get what they want")]
mod tests {
    use super::*;

    /// Makes a log of records as RocksDB does; returns where each begins.
    fn log_of(payloads: &[Vec<u8>]) -> (Vec<u8>, Vec<usize>) {
        let (mut log, mut starts) = (Vec::new(), Vec::new());
        for payload in payloads {
            let mut rest = payload.as_slice();
            let mut kind = 1;
            starts.push(log.len());
            loop {
                let left = BLOCK - log.len() % BLOCK;
                if left < HEADER {
                    log.resize(log.len() + left, 0);
                    continue;
                }
                let (part, after) = rest.split_at(rest.len().min(left - HEADER));
                let is_first = rest.len() == payload.len();
                if !after.is_empty() || !is_first {
                    kind = if after.is_empty() {
                        4
                    } else if is_first {
                        2
                    } else {
                        3
                    };
                }
                let covered = [&[kind], part].concat();
                log.extend(masked(&covered).to_le_bytes());
                log.extend((part.len() as u16).to_le_bytes());
                log.extend(&covered);
                rest = after;
                if rest.is_empty() {
                    break;
                }
            }
        }
        (log, starts)
    }

    fn payloads(count: usize, len: usize) -> Vec<Vec<u8>> {
        let byte = |at: usize, number: usize| (at * 31 + number * 7) as u8 | 1;
        (0..count).map(|number| (0..len).map(|at| byte(at, number)).collect()).collect()
    }

    #[test]
    fn whole_logs_are_whole() {
        for len in [20, 700, 40_000] {
            let (log, _) = log_of(&payloads(5, len));
            assert_eq!(examine(&log, is_always), None, "records of {len} bytes");
        }
    }

    #[test]
    fn every_flipped_bit_is_told_from_an_unfinished_write() {
        let (log, _) = log_of(&payloads(9, 100));
        for at in 0..log.len() * 8 {
            let mut hurt = log.clone();
            hurt[at / 8] ^= 1 << (at % 8);
            assert!(examine(&hurt, is_always).is_some(), "bit {at}");
        }
    }

    #[test]
    fn a_log_that_ends_anywhere_was_being_written() {
        let (log, starts) = log_of(&payloads(9, 700));
        for len in 0..log.len() {
            assert_eq!(examine(&log[..len], is_always), None, "{len} bytes");
        }
        // The power went when the first sector of the last record was written.
        let mut hurt = log.clone();
        hurt[starts[8] + 100..].fill(0);
        assert_eq!(examine(&hurt, is_always), None);
    }

    #[test]
    fn zeros_among_records_that_were_synced_are_damage() {
        let (log, starts) = log_of(&payloads(9, 2_000));
        let mut hurt = log.clone();
        let sector = (starts[3] + 600).next_multiple_of(SECTOR);
        hurt[sector..sector + SECTOR].fill(0);
        assert!(examine(&hurt, is_always).is_some());
        // As far as is known, none of these was.
        assert_eq!(examine(&hurt, |_| false), None);
    }
}
