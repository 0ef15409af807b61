//! Tombstones: recorded deletes and fills (`fill`), and the files that keep them.
//!
//! Invariant: a tombstone masks only rows older than itself. A file says up to which Raft index
//! tombstones were applied to its rows; rows in memory are told apart by the order of their arrival.
#![deny(clippy::indexing_slicing, clippy::cast_possible_truncation)]

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use model::wire::{Decoded, Reader, Write, malformed};
use model::{TableId, TimeRange};

use crate::disk::{Disk, read_file, write_new_file};
use crate::error::{Context, Error, Result};
use crate::fill::Fill;
use crate::sealed;
use crate::series_ranges::SeriesRanges;

const MAGIC: &[u8; 8] = b"CNOSTMB\0";
/// The version of a file with a fill, and that of any other.
const VERSION: u32 = 2;
const DELETES_VERSION: u32 = 1;
const ALL: u8 = 0;
const SERIES: u8 = 1;
const ROWS: u8 = 2;
const FILLED: u8 = 3;
/// A delete of more series stays a tombstone of its own, which takes less memory.
const INDEXED_SERIES_MAX: usize = 64;
/// The id under which an index has the ranges of all series. No series gets it.
const EVERY_SERIES: u32 = u32::MAX;

/// A recorded delete.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Tombstone {
    /// The Raft index of the command.
    pub(crate) index: u64,
    pub(crate) table: TableId,
    pub(crate) rows: Deleted,
}

/// Which rows of a table a tombstone deletes.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Deleted {
    /// Those of every series within the times.
    All(TimeRange),
    /// Those of these series, ascending, within the times.
    Series(Vec<u32>, TimeRange),
    /// These, ascending.
    Rows(Vec<(u32, i64)>),
    /// Those of many deletes of ranges, indexed. A file has them one by one.
    Ranges(SeriesRanges),
    /// None: all of them get a value.
    Filled(Fill),
}

/// The tombstones that are newer than the rows of one source.
pub(crate) type Masks = Arc<[Arc<Tombstone>]>;

impl Tombstone {
    /// Returns the bytes it takes in memory.
    pub(crate) fn bytes(&self) -> usize {
        64 + match &self.rows {
            Deleted::All(_) | Deleted::Filled(_) => 0,
            Deleted::Series(series, _) => series.len() * 4,
            Deleted::Rows(rows) => rows.len() * 16,
            Deleted::Ranges(ranges) => size_of_val(ranges.as_slice()),
        }
    }

    /// Returns how many separate rows or ranges it lists.
    pub(crate) fn entry_count(&self) -> usize {
        match &self.rows {
            Deleted::All(_) | Deleted::Series(..) | Deleted::Filled(_) => 1,
            Deleted::Rows(rows) => rows.len(),
            Deleted::Ranges(ranges) => ranges.as_slice().len(),
        }
    }

    /// Returns whether it is known to delete all rows within some times.
    pub(crate) fn covers(&self, times: TimeRange) -> bool {
        match &self.rows {
            Deleted::All(deleted) => deleted.covers(&times),
            Deleted::Ranges(ranges) => {
                ranges.within((EVERY_SERIES, EVERY_SERIES), times).next() == Some(times)
            }
            _ => false,
        }
    }

    /// Returns whether it may delete or fill a row of these series within these times.
    pub(crate) fn touches(&self, series: (u32, u32), times: &TimeRange) -> bool {
        match &self.rows {
            Deleted::Filled(_) => true,
            Deleted::Ranges(ranges) => deleted_times(ranges, series, *times).next().is_some(),
            Deleted::All(deleted) => deleted.overlaps(times),
            Deleted::Series(ids, deleted) => {
                let first = ids.partition_point(|id| *id < series.0);
                deleted.overlaps(times) && ids.get(first).is_some_and(|id| *id <= series.1)
            }
            Deleted::Rows(rows) => {
                let first = rows.partition_point(|row| *row < (series.0, times.min));
                let last = rows.partition_point(|row| *row <= (series.1, times.max));
                let inside = rows.get(first..last).unwrap_or_default();
                inside.iter().any(|(_, time)| times.contains(*time))
            }
        }
    }

    /// Calls `found` with what it changes of ascending series within some times: the number of a series among them, and
    /// times.
    pub(crate) fn each_range(
        &self,
        ids: &[u32],
        within: TimeRange,
        mut found: impl FnMut(usize, TimeRange),
    ) {
        if let Deleted::All(times) | Deleted::Series(_, times) = &self.rows
            && times.intersect(&within).is_empty()
        {
            return;
        }
        for (number, id) in ids.iter().enumerate() {
            match &self.rows {
                Deleted::Filled(_) => found(number, within),
                Deleted::Ranges(ranges) => {
                    deleted_times(ranges, (*id, *id), within).for_each(|part| found(number, part));
                }
                Deleted::Series(series, _) if series.binary_search(id).is_err() => {}
                Deleted::All(times) | Deleted::Series(_, times) => {
                    found(number, times.intersect(&within));
                }
                Deleted::Rows(rows) => {
                    let first = rows.partition_point(|row| *row < (*id, within.min));
                    let rows = rows.iter().skip(first).take_while(|row| **row <= (*id, within.max));
                    rows.for_each(|(_, time)| found(number, TimeRange { min: *time, max: *time }));
                }
            }
        }
    }

    /// Clears the places of deleted rows of one series, whose times ascend.
    fn clear(&self, series: u32, times: &[i64], kept: &mut [bool]) {
        let mut clear_range = |range: &TimeRange| {
            let from = times.partition_point(|time| *time < range.min);
            let to = times.partition_point(|time| *time <= range.max);
            kept.get_mut(from..to.max(from)).unwrap_or_default().fill(false);
        };
        match &self.rows {
            Deleted::Filled(_) => {}
            Deleted::All(range) => clear_range(range),
            Deleted::Ranges(ranges) => {
                let (Some(&min), Some(&max)) = (times.first(), times.last()) else { return };
                deleted_times(ranges, (series, series), TimeRange { min, max })
                    .for_each(|range| clear_range(&range));
            }
            Deleted::Series(ids, range) => {
                if ids.binary_search(&series).is_ok() {
                    clear_range(range);
                }
            }
            Deleted::Rows(rows) => {
                let (Some(min), Some(max)) = (times.first(), times.last()) else { return };
                let first = rows.partition_point(|row| *row < (series, *min));
                let of_series = rows.iter().skip(first).take_while(|row| **row <= (series, *max));
                for (_, time) in of_series {
                    // Several rows have one time where the table has no key.
                    let at = times.partition_point(|other| other < time);
                    let rows = times.iter().skip(at).take_while(|other| *other == time);
                    kept.get_mut(at..at + rows.count()).unwrap_or_default().fill(false);
                }
            }
        }
    }
}

/// Returns which rows of a series survive; `None` where all do. `times` ascend.
pub(crate) fn surviving(masks: &Masks, series: u32, times: &[i64]) -> Option<Vec<bool>> {
    let (first, last) = (*times.first()?, *times.last()?);
    let range = TimeRange { min: first, max: last };
    let deletes = masks.iter().filter(|one| one.fill().is_none());
    let mut touching = deletes.filter(|one| one.touches((series, series), &range)).peekable();
    touching.peek()?;
    let mut kept = vec![true; times.len()];
    for tombstone in touching {
        tombstone.clear(series, times, &mut kept);
    }
    Some(kept)
}

/// Returns what an index deletes of some series within some times.
fn deleted_times(
    ranges: &SeriesRanges,
    series: (u32, u32),
    times: TimeRange,
) -> impl Iterator<Item = TimeRange> {
    ranges.within((EVERY_SERIES, EVERY_SERIES), times).chain(ranges.within(series, times))
}

/// Unites tombstones that all sources see or all do not, such as those of one flush. The single rows
/// of a table become one sorted list and its ranges another, so that a reader searches many small
/// deletes as it does one large one.
pub(crate) fn unite(tombstones: &[Arc<Tombstone>], index: u64) -> Vec<Tombstone> {
    let mut keys: BTreeMap<TableId, Vec<(u32, i64)>> = BTreeMap::new();
    let mut ranges: BTreeMap<TableId, Vec<(u32, TimeRange)>> = BTreeMap::new();
    let mut united = Vec::new();
    for Tombstone { table, rows, .. } in tombstones.iter().map(AsRef::as_ref) {
        match rows {
            Deleted::Rows(rows) => keys.entry(*table).or_default().extend(rows),
            Deleted::Ranges(more) => ranges.entry(*table).or_default().extend(more.as_slice()),
            Deleted::All(times) => ranges.entry(*table).or_default().push((EVERY_SERIES, *times)),
            Deleted::Series(ids, times) if ids.len() <= INDEXED_SERIES_MAX => {
                ranges.entry(*table).or_default().extend(ids.iter().map(|id| (*id, *times)));
            }
            Deleted::Series(..) | Deleted::Filled(_) => united.push((*table, rows.clone())),
        }
    }
    for (table, mut keys) in keys {
        // The stable sort merges lists that are sorted already.
        keys.sort();
        keys.dedup();
        united.push((table, Deleted::Rows(keys)));
    }
    for (table, ranges) in ranges {
        united.push((table, Deleted::Ranges(ranges.into_iter().collect())));
    }
    united.into_iter().map(|(table, rows)| Tombstone { index, table, rows }).collect()
}

/// Reads a file of tombstones, and unites them again.
pub(crate) fn read_united(disk: &dyn Disk, path: &Path) -> Result<Vec<Tombstone>> {
    let stored = read(disk, path)?;
    let of_flushes = stored.chunk_by(|a, b| a.index == b.index);
    Ok(of_flushes.filter_map(|same| Some(unite(same, same.first()?.index))).flatten().collect())
}

/// Returns a tombstone as the records of a file.
fn records(tombstone: &Tombstone) -> Vec<Cow<'_, Tombstone>> {
    let Deleted::Ranges(ranges) = &tombstone.rows else { return vec![Cow::Borrowed(tombstone)] };
    let mut series_by_times: BTreeMap<(i64, i64), Vec<u32>> = BTreeMap::new();
    for (id, times) in ranges.as_slice() {
        series_by_times.entry((times.min, times.max)).or_default().push(*id);
    }
    let records = series_by_times.into_iter().map(|((min, max), ids)| {
        let times = TimeRange { min, max };
        let rows = if ids.last() == Some(&EVERY_SERIES) {
            Deleted::All(times)
        } else {
            Deleted::Series(ids, times)
        };
        Cow::Owned(Tombstone { rows, ..*tombstone })
    });
    records.collect()
}

/// Writes tombstones as one file.
// FORMAT: docs/formats/tombstone.md, v2
pub(crate) fn write(disk: &dyn Disk, path: &Path, tombstones: &[Tombstone]) -> Result<()> {
    let has_fill = tombstones.iter().any(|one| one.fill().is_some());
    let mut bytes = sealed::begin(MAGIC, if has_fill { VERSION } else { DELETES_VERSION });
    let tombstones: Vec<_> = tombstones.iter().flat_map(records).collect();
    bytes.put_varint(tombstones.len() as u64);
    for tombstone in tombstones {
        bytes.put_u64(tombstone.index);
        bytes.put_u32(tombstone.table.0);
        match &tombstone.rows {
            Deleted::Ranges(_) => unreachable!("an index is split into records"),
            Deleted::Filled(fill) => {
                bytes.put_u8(FILLED);
                fill.encode(&mut bytes);
            }
            Deleted::All(times) => {
                bytes.put_u8(ALL);
                put_times(times, &mut bytes);
            }
            Deleted::Series(series, times) => {
                bytes.put_u8(SERIES);
                put_times(times, &mut bytes);
                bytes.put_varint(series.len() as u64);
                series.iter().for_each(|id| bytes.put_u32(*id));
            }
            Deleted::Rows(rows) => {
                bytes.put_u8(ROWS);
                bytes.put_varint(rows.len() as u64);
                for (series, time) in rows {
                    bytes.put_u32(*series);
                    bytes.put_i64(*time);
                }
            }
        }
    }
    write_new_file(disk, path, &sealed::seal(bytes)).context("write", path)
}

/// Reads a file of tombstones.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Vec<Arc<Tombstone>>> {
    let bytes = read_file(disk, path).context("read", path)?;
    decode(&bytes).map_err(|error| Error::corrupt(path, 0, error))
}

fn decode(bytes: &[u8]) -> Decoded<Vec<Arc<Tombstone>>> {
    let mut reader = sealed::open(bytes, MAGIC, VERSION)
        .or_else(|_| sealed::open(bytes, MAGIC, DELETES_VERSION))?;
    let count = reader.count(14)?;
    let mut tombstones = Vec::with_capacity(count);
    for _ in 0..count {
        let (index, table) = (reader.u64()?, TableId(reader.u32()?));
        let rows = match reader.u8()? {
            FILLED => Deleted::Filled(Fill::decode(&mut reader)?),
            ALL => Deleted::All(take_times(&mut reader)?),
            SERIES => {
                let times = take_times(&mut reader)?;
                let count = reader.count(4)?;
                let series = (0..count).map(|_| reader.u32()).collect::<Decoded<Vec<_>>>()?;
                if !series.is_sorted_by(|a, b| a < b) {
                    return malformed("series out of order");
                }
                Deleted::Series(series, times)
            }
            ROWS => {
                let count = reader.count(12)?;
                let rows = (0..count).map(|_| Ok((reader.u32()?, reader.i64()?)));
                let rows = rows.collect::<Decoded<Vec<_>>>()?;
                if !rows.is_sorted_by(|a, b| a < b) {
                    return malformed("rows out of order");
                }
                Deleted::Rows(rows)
            }
            other => return malformed(format!("tombstone kind {other}")),
        };
        tombstones.push(Arc::new(Tombstone { index, table, rows }));
    }
    reader.finish()?;
    Ok(tombstones)
}

fn put_times(times: &TimeRange, out: &mut Vec<u8>) {
    out.put_i64(times.min);
    out.put_i64(times.max);
}

fn take_times(reader: &mut Reader<'_>) -> Decoded<TimeRange> {
    Ok(TimeRange { min: reader.i64()?, max: reader.i64()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tombstone(rows: Deleted) -> Arc<Tombstone> {
        Arc::new(Tombstone { index: 7, table: TableId(3), rows })
    }

    #[test]
    fn masks_clear_ranges_series_and_single_rows() {
        let range = |min, max| TimeRange { min, max };
        let masks: Masks = Arc::from([
            tombstone(Deleted::All(range(0, 1))),
            tombstone(Deleted::Series(vec![4, 6], range(5, 9))),
            tombstone(Deleted::Rows(vec![(4, 3), (5, 4)])),
        ]);
        let kept = surviving(&masks, 4, &[1, 2, 3, 4, 5]);
        assert_eq!(kept, Some(vec![false, true, false, true, false]));
        assert_eq!(surviving(&masks, 5, &[2, 3]), None);
        assert_eq!(surviving(&masks, 4, &[]), None);
    }

    #[test]
    fn a_file_survives_a_round_trip_and_no_flipped_bit_goes_unseen() {
        let disk = disk::SimDisk::default();
        let folder = Path::new("t");
        disk.make_folders(folder).unwrap();
        let written = unite(
            &[
                tombstone(Deleted::Rows(vec![(4, 3)])),
                tombstone(Deleted::Rows(vec![(1, 9), (4, 3)])),
                tombstone(Deleted::Series(vec![1, 2], TimeRange::ALL)),
                tombstone(Deleted::All(TimeRange { min: 3, max: 8 })),
            ],
            9,
        );
        assert_eq!(written.len(), 2);
        write(&disk, &folder.join("a"), &written).unwrap();
        assert_eq!(read_united(&disk, &folder.join("a")).unwrap(), written);
        let bytes = read_file(&disk, &folder.join("a")).unwrap();
        for at in 0..bytes.len() {
            let mut hurt = bytes.clone();
            if let Some(byte) = hurt.get_mut(at) {
                *byte ^= 1;
            }
            assert!(decode(&hurt).is_err(), "byte {at}");
        }
    }
}
