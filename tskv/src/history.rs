//! The changed times of each table of a vnode, and whether a position lies in their past.
//!
//! An index alone proves nothing: after a restore or a loss, other entries get the same indexes.
//! So a table has a *stamp*, a hash chain of the commands that changed it, alike on all replicas.
//! Only the last stamps are kept. An older position counts if it was taken during a known
//! *opening* of the vnode, because the log of an open vnode only grows.
//! Invariant: a position that cannot be proved is unknown. Apply decides nothing by stamps.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::series_key::hash_bytes;
use model::wire::{Decoded, Reader, Write};
use model::{TableId, TimeRange};
use serde::{Deserialize, Serialize};

use crate::changed_times::{ChangedTimes, join_ranges};
use crate::summary::{self, VersionEdit};

/// The tables of a vnode share this many entries, and as many stamps.
const SHARED_ENTRIES: usize = 16_384;
/// The bounds of one table's share.
const ENTRIES_MIN: usize = 16;
const ENTRIES_MAX: usize = 1_024;
/// The summary keeps one stamp, and four entries, for so many in memory.
const STORED_SHARE: usize = 8;
/// It keeps at most so many stamps of a table, and so many openings.
const STORED_PROOFS_MAX: usize = 8;

/// The state of one table in a replica set.
// FORMAT: docs/formats/summary.md, v2
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    last: Stamp,
    /// The opening during which it was taken.
    opening: u64,
    /// A hash of the table's id and of the states that a closed vnode keeps.
    form: u64,
}

/// A log index, and the hash of a table's changes up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Stamp(u64, u64);

/// The changes of all tables. A writer copies what a snapshot still shares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// What a summary without a history said of all tables.
    before: ChangedTimes,
    /// The first stamp of each table.
    origin: Stamp,
    /// The last change of any table, also of a dropped one.
    last_index: u64,
    /// The random number of each opening with its last stored index, oldest first.
    openings: Vec<(u64, u64)>,
    /// The number of the current opening. It is 0 in the summary.
    opening: u64,
    tables: BTreeMap<TableId, Arc<TableHistory>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TableHistory {
    times: ChangedTimes,
    /// One for each of the last log entries that changed the table, oldest first.
    stamps: VecDeque<Stamp>,
    /// The last one before this opening, once `stamps` has a later one. It is not stored.
    loaded: Option<Stamp>,
}

impl Position {
    /// Returns whether the table has the same rows at both.
    pub fn has_same_rows(&self, other: &Self) -> bool {
        (self.last, self.form) == (other.last, other.form)
    }
}

impl History {
    /// Returns the history of a summary, or begins one from what it has.
    pub(crate) fn of(whole: &VersionEdit) -> Arc<Self> {
        if whole.history.is_some() || whole.raft_state.is_empty() {
            return whole.history.clone().unwrap_or_default();
        }
        let mut bytes = Vec::new();
        let before = if let Some(changed) = &whole.changed {
            // Replicas mostly agree on these, and never on their files.
            changed.encode(&mut bytes);
            whole.sessions.encode(&mut bytes);
            changed.clone()
        } else {
            // It was restored or repaired, and each repair leaves other files.
            bytes = summary::encode(whole);
            ChangedTimes::all_until(whole.applied)
        };
        let last_index = before.last_within(TimeRange::ALL);
        let origin = Stamp(last_index, hash_bytes(&bytes));
        Arc::new(Self { before, origin, last_index, ..Self::default() })
    }

    /// Begins an opening.
    pub(crate) fn opened(&self) -> Self {
        Self { opening: rand::random(), ..self.clone() }
    }

    /// Notes a change by the command with this hash.
    pub(crate) fn note(&mut self, table: TableId, index: u64, ranges: &[TimeRange], command: u64) {
        let (entries_max, last) = (self.entries_max(), self.stamp(table));
        let history = Arc::make_mut(self.tables.entry(table).or_default());
        history.times.note(index, ranges, entries_max);
        history.loaded.get_or_insert(last);
        if last.0 == index {
            history.stamps.pop_back();
        }
        history.stamps.drain(..history.stamps.len().saturating_sub(entries_max - 1));
        let chained = [last.1, index, command].map(u64::to_le_bytes);
        history.stamps.push_back(Stamp(index, hash_bytes(chained.as_flattened())));
        self.last_index = index;
    }

    /// Returns an index after which no row of any table has changed.
    pub(crate) fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Returns an index after which no row of a table within these times has changed.
    pub(crate) fn last_within(&self, table: TableId, times: TimeRange) -> u64 {
        self.times_of(table).map(|changed| changed.last_within(times)).max().unwrap_or(0)
    }

    pub(crate) fn position(&self, table: TableId, form: u64) -> Position {
        Position { last: self.stamp(table), opening: self.opening, form }
    }

    /// Returns the times that have changed since a position, or ever. All, if it is unknown.
    pub(crate) fn since(
        &self,
        table: TableId,
        form: u64,
        since: Option<Position>,
    ) -> Vec<TimeRange> {
        if since.is_some_and(|since| since.form != form || !self.has_passed(table, since)) {
            return vec![TimeRange::ALL];
        }
        let index = since.map_or(0, |since| since.last.0);
        let mut ranges = self.times_of(table).flat_map(|changed| changed.after(index)).collect();
        join_ranges(&mut ranges, 1);
        ranges
    }

    pub(crate) fn forget(&mut self, is_gone: impl Fn(TableId) -> bool) {
        self.tables.retain(|table, _| !is_gone(*table));
    }

    /// Returns what the summary keeps.
    pub(crate) fn stored(&self) -> Self {
        let share = self.entries_max() / STORED_SHARE;
        let stored = |history: &TableHistory| {
            let first = history.stamps.len().saturating_sub(share.min(STORED_PROOFS_MAX));
            let stamps = history.stamps.range(first..).copied().collect();
            let times = ChangedTimes::united([&history.times], 4 * share);
            Arc::new(TableHistory { times, stamps, loaded: None })
        };
        let tables = self.tables.iter().map(|(table, history)| (*table, stored(history))).collect();
        let first = self.openings.len().saturating_sub(STORED_PROOFS_MAX - 1);
        let mut openings = self.openings[first..].to_vec();
        openings.push((self.opening, self.last_index));
        Self { before: self.before.clone(), openings, opening: 0, tables, ..*self }
    }

    // FORMAT: docs/formats/summary.md, v2
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.before.encode(out);
        for number in [self.origin.0, self.origin.1, self.last_index] {
            out.put_u64(number);
        }
        put_pairs(out, self.openings.iter().copied());
        out.put_varint(self.tables.len() as u64);
        for (table, history) in &self.tables {
            out.put_u32(table.0);
            history.times.encode(out);
            put_pairs(out, history.stamps.iter().map(|stamp| (stamp.0, stamp.1)));
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let before = ChangedTimes::decode(reader)?;
        let (origin, last_index) = (Stamp(reader.u64()?, reader.u64()?), reader.u64()?);
        let (openings, mut tables) = (take_pairs(reader)?, BTreeMap::new());
        for _ in 0..reader.count(6)? {
            let (table, times) = (TableId(reader.u32()?), ChangedTimes::decode(reader)?);
            let stamps = take_pairs(reader)?.into_iter().map(|(index, hash)| Stamp(index, hash));
            let history = TableHistory { times, stamps: stamps.collect(), loaded: None };
            tables.insert(table, Arc::new(history));
        }
        Ok(Self { before, origin, last_index, openings, opening: 0, tables })
    }

    fn has_passed(&self, table: TableId, Position { last, opening, .. }: Position) -> bool {
        let Some(history) = self.tables.get(&table) else { return last == self.origin };
        if last == self.origin || Some(last) == history.loaded {
            return true;
        }
        if history.stamps.front().is_none_or(|oldest| oldest.0 <= last.0) {
            return history.stamps.contains(&last);
        }
        opening == self.opening
            || self.openings.iter().any(|(number, index)| *number == opening && last.0 <= *index)
    }

    fn stamp(&self, table: TableId) -> Stamp {
        *self.tables.get(&table).and_then(|history| history.stamps.back()).unwrap_or(&self.origin)
    }

    fn times_of(&self, table: TableId) -> impl Iterator<Item = &ChangedTimes> {
        self.tables.get(&table).map(|history| &history.times).into_iter().chain([&self.before])
    }

    fn entries_max(&self) -> usize {
        (SHARED_ENTRIES / self.tables.len().max(1)).clamp(ENTRIES_MIN, ENTRIES_MAX)
    }
}

fn put_pairs(out: &mut Vec<u8>, pairs: impl ExactSizeIterator<Item = (u64, u64)>) {
    out.put_varint(pairs.len() as u64);
    for (first, second) in pairs {
        out.put_u64(first);
        out.put_u64(second);
    }
}

fn take_pairs(reader: &mut Reader<'_>) -> Decoded<Vec<(u64, u64)>> {
    (0..reader.count(16)?).map(|_| Ok((reader.u64()?, reader.u64()?))).collect()
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;

    const TABLE: TableId = TableId(7);

    /// Writes at each index the row of that time.
    fn write(history: &mut History, indexes: RangeInclusive<u64>, command: u64) -> Position {
        for index in indexes {
            history.note(TABLE, index, &crate::ranges_of(&[index as i64]), command);
        }
        history.position(TABLE, 0)
    }

    fn reopened(history: &History) -> History {
        let mut bytes = Vec::new();
        history.stored().encode(&mut bytes);
        History::decode(&mut Reader::new(&bytes)).unwrap().opened()
    }

    #[test]
    fn a_position_holds_on_another_replica_after_many_writes_and_after_a_restart() {
        let (mut leader, mut follower) = (History::default().opened(), History::default().opened());
        let early = Some(write(&mut leader, 1..=10, 1));
        write(&mut follower, 1..=20, 1);
        assert_eq!(follower.since(TABLE, 0, early), [TimeRange { min: 11, max: 20 }]);
        let late = Some(write(&mut leader, 11..=3_000, 1));
        for history in [&leader, &reopened(&leader)] {
            assert_eq!(history.since(TABLE, 0, early)[0].max, 3_000);
            assert!(history.since(TABLE, 0, late).is_empty());
        }
    }

    #[test]
    fn a_position_of_lost_entries_is_unknown_however_far_the_log_grows_again() {
        let mut history = History::default().opened();
        write(&mut history, 1..=10, 1);
        let mut put_back = reopened(&history);
        let lost = Some(write(&mut history, 11..=20, 1));
        for index in 11..1_200 {
            write(&mut put_back, index..=index, if index == 11 { 2 } else { 1 });
            assert_eq!(put_back.since(TABLE, 0, lost), [TimeRange::ALL]);
        }
        assert_eq!(reopened(&put_back).since(TABLE, 0, lost), [TimeRange::ALL]);
    }

    #[test]
    fn each_repair_makes_positions_unknown() {
        let [first, second] = [1, 2].map(|file| {
            let files = vec![summary::FileEntry { number: file, seen: 0, level: 0 }];
            let raft_state = "state".into();
            History::of(&VersionEdit { files, applied: 9, raft_state, ..VersionEdit::default() })
        });
        assert_eq!(second.since(TABLE, 0, Some(first.position(TABLE, 0))), [TimeRange::ALL]);
    }

    #[test]
    fn a_summary_without_a_history_gives_its_changed_times_to_each_table() {
        let times = TimeRange { min: 30, max: 40 };
        let mut united = ChangedTimes::default();
        united.note(5, &[times], 16);
        for (changed, expected, index) in [(Some(united), times, 5), (None, TimeRange::ALL, 9)] {
            let raft_state = "state".into();
            let edit = VersionEdit { changed, applied: 9, raft_state, ..VersionEdit::default() };
            let history = History::of(&summary::decode(&summary::encode(&edit)).unwrap());
            assert_eq!(history.since(TABLE, 0, None), [expected]);
            assert_eq!(history.last_index(), index);
        }
    }

    #[test]
    fn the_stored_form_is_read() {
        let bytes = include_bytes!("../tests/fixtures/history.bin");
        let history = History::decode(&mut Reader::new(bytes)).unwrap();
        let since = Position { last: Stamp(3, 0), opening: 77, form: 0 };
        assert_eq!(history.since(TABLE, 0, Some(since)), [TimeRange { min: 30, max: 40 }]);
        assert_eq!(history.since(TableId(8), 0, None), [TimeRange { min: -9, max: -8 }]);
    }
}
