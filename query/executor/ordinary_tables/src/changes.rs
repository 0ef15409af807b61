//! What a transaction has written to ordinary tables, and what it has read of the committed state.
//!
//! Invariant: a condition is about committed entries alone, and a range has one digest: a transaction that has seen
//! two can never commit.

mod sorted_map;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{Condition, Digest, KeyRange, RowChanges};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use model::DatabaseId;
use parking_lot::Mutex;
use values::error::{Error, Result};

use self::sorted_map::SortedMap;

/// The most bytes of memory that a transaction holds.
const HELD_BYTES_MAX: usize = 1 << 30;
/// About what an entry takes beside its key and value.
const ENTRY_BYTES: usize = 112;
/// Memory is reserved in steps of this size.
const STEP_BYTES: usize = 64 << 10;

/// A key and its new value; `None` deletes it.
pub type Written = (Bytes, Option<Bytes>);

/// The writes and conditions of a transaction, in all databases.
#[derive(Debug)]
pub struct Changes(Mutex<State>);

#[derive(Debug)]
struct State {
    databases: BTreeMap<DatabaseId, WriteSet>,
    /// The way back, from the first savepoint on that had changes before it.
    undo: Option<Vec<(DatabaseId, Undo)>>,
    bytes: usize,
    memory: MemoryReservation,
}

#[derive(Debug, Default)]
struct WriteSet {
    writes: SortedMap<Bytes, Option<Bytes>>,
    conditions: SortedMap<KeyRange, Digest>,
}

#[derive(Debug)]
enum Undo {
    Added(Bytes),
    Replaced(Written),
    Condition(KeyRange),
}

/// What the keys held that a transaction has written since some position.
#[derive(Debug)]
pub(crate) struct Earlier(
    /// `None` if it had written nothing then.
    Option<BTreeMap<(DatabaseId, Bytes), Option<Written>>>,
);

impl Earlier {
    /// Returns what a key held then. Fences stay, because the catalog does not go back either.
    pub(crate) fn of(&self, database: DatabaseId, now: Written) -> Option<Written> {
        if crate::key::is_system(&now.0) {
            return Some(now);
        }
        self.0.as_ref()?.get(&(database, now.0.clone())).cloned().unwrap_or(Some(now))
    }
}

impl Changes {
    /// Starts without changes. They will take memory of `pool`.
    pub fn new(pool: &Arc<dyn MemoryPool>) -> Self {
        Self::within(MemoryConsumer::new("transaction rows").register(pool))
    }

    pub fn within(memory: MemoryReservation) -> Self {
        Self(Mutex::new(State { databases: BTreeMap::new(), undo: None, bytes: 0, memory }))
    }

    /// Returns changes that have only these writes, and take memory of the same pool; `None` if it has too little.
    pub(crate) fn copy_of(
        &self,
        database: DatabaseId,
        mut writes: impl Iterator<Item = Written>,
    ) -> Option<Self> {
        let copy = Self::within(self.0.lock().memory.new_empty());
        writes.try_for_each(|written| copy.write(database, written)).ok()?;
        Some(copy)
    }

    /// Replaces a condition on keys that the transaction has changed by a commit of its own.
    pub fn renew(&self, database: DatabaseId, Condition { range, digest }: Condition) {
        self.0.lock().databases.entry(database).or_default().conditions.insert(range, digest);
    }

    /// Returns the present state, for [`Self::truncate`]. 0 is the empty one.
    pub fn position(&self) -> usize {
        let mut state = self.0.lock();
        if state.databases.is_empty() { 0 } else { state.undo.get_or_insert_default().len() + 1 }
    }

    pub(crate) fn since(&self, position: usize) -> Earlier {
        let state = self.0.lock();
        let Some((kept, undo)) = position.checked_sub(1).zip(state.undo.as_ref()) else {
            return Earlier(None);
        };
        let mut before = BTreeMap::new();
        for (database, step) in undo.iter().skip(kept).rev() {
            match step {
                Undo::Added(key) => before.insert((*database, key.clone()), None),
                Undo::Replaced(old) => before.insert((*database, old.0.clone()), Some(old.clone())),
                Undo::Condition(_) => None,
            };
        }
        Earlier(Some(before))
    }

    /// Goes back to an earlier state.
    pub fn truncate(&self, position: usize) {
        let state = &mut *self.0.lock();
        let (Some(kept), Some(undo)) = (position.checked_sub(1), &mut state.undo) else {
            (state.databases, state.undo, state.bytes) = Default::default();
            state.memory.free();
            return;
        };
        for (database, step) in undo.drain(kept.min(undo.len())..).rev() {
            let held = state.databases.entry(database).or_default();
            match step {
                Undo::Added(key) => held.writes.remove(&key),
                Undo::Replaced((key, value)) => drop(held.writes.insert(key, value)),
                Undo::Condition(range) => held.conditions.remove(&range),
            }
        }
    }

    /// Returns about how much memory they take.
    pub fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Returns whether a commit would store anything.
    pub fn has_writes(&self) -> bool {
        self.0.lock().databases.values().any(|held| !held.writes.is_empty())
    }

    /// Returns what the cluster has to check and to store.
    pub fn to_commit(&self) -> Vec<(DatabaseId, RowChanges)> {
        let state = self.0.lock();
        let all = state
            .databases
            .iter()
            .filter(|(_, held)| !held.writes.is_empty() || !held.conditions.is_empty());
        let changes = |(database, held): (&DatabaseId, &WriteSet)| {
            let conditions = held
                .conditions
                .to_vec()
                .into_iter()
                .map(|(range, digest)| Condition { range, digest });
            (
                *database,
                RowChanges { conditions: conditions.collect(), writes: held.writes.to_vec() },
            )
        };
        all.map(changes).collect()
    }

    pub(crate) fn write(&self, database: DatabaseId, (key, value): Written) -> Result<()> {
        let state = &mut *self.0.lock();
        state.reserve(key.len() + value.as_ref().map_or(0, Bytes::len))?;
        let undo = state.undo.as_mut().map(|undo| (undo, key.clone()));
        let before = state.databases.entry(database).or_default().writes.insert(key, value);
        match (undo, before) {
            (Some((undo, key)), None) => undo.push((database, Undo::Added(key))),
            (Some((undo, key)), Some(value)) => undo.push((database, Undo::Replaced((key, value)))),
            (None, _) => {}
        }
        Ok(())
    }

    /// Makes the commit depend on the committed entries of a range.
    ///
    /// # Errors
    /// 40001 if the transaction has seen other entries there.
    pub fn depend_on(
        &self,
        database: DatabaseId,
        Condition { range, digest }: Condition,
    ) -> Result<()> {
        let state = &mut *self.0.lock();
        let conditions = &mut state.databases.entry(database).or_default().conditions;
        if let Some(known) = conditions.get(&range) {
            return if *known == digest { Ok(()) } else { Err(conflict()) };
        }
        let bytes = range.start.len() + range.end.len();
        if let Some(undo) = &mut state.undo {
            undo.push((database, Undo::Condition(range.clone())));
        }
        conditions.insert(range, digest);
        state.reserve(bytes)
    }

    /// Returns whether the commit depends on a range.
    pub fn depends_on(&self, database: DatabaseId, range: &KeyRange) -> bool {
        self.0
            .lock()
            .databases
            .get(&database)
            .is_some_and(|held| held.conditions.get(range).is_some())
    }

    /// Returns the transaction's own write of a key.
    pub fn written(&self, database: DatabaseId, key: &Bytes) -> Option<Written> {
        let value = self.0.lock().databases.get(&database)?.writes.get(key)?.clone();
        Some((key.clone(), value))
    }

    /// Returns whether the transaction has written a key from the least to the greatest of these.
    pub(crate) fn has_written_among(&self, database: DatabaseId, keys: &[Bytes]) -> bool {
        let Some((least, greatest)) = keys.iter().min().zip(keys.iter().max()) else {
            return false;
        };
        let state = self.0.lock();
        state.databases.get(&database).is_some_and(|held| {
            held.writes.iter_from(least).next().is_some_and(|(key, _)| key <= greatest)
        })
    }

    /// Returns the transaction's own writes within a range, in order.
    pub(crate) fn written_in(&self, database: DatabaseId, range: &KeyRange) -> Vec<Written> {
        let state = self.0.lock();
        let held = state.databases.get(&database).into_iter();
        let writes = held.flat_map(|held| held.writes.iter_from(&range.start));
        writes.take_while(|(key, _)| range.contains(key)).cloned().collect()
    }
}

impl State {
    fn reserve(&mut self, bytes: usize) -> Result<()> {
        let hint = "commit more often";
        self.bytes += bytes + ENTRY_BYTES * if self.undo.is_some() { 2 } else { 1 };
        if self.bytes > HELD_BYTES_MAX {
            let message =
                format!("a transaction holds {} MiB of changes at most", HELD_BYTES_MAX >> 20);
            return Err(Error::new("54000", message).hint(hint));
        }
        if self.bytes > self.memory.size() {
            let refused =
                |_| Error::new("53200", "out of memory for uncommitted transactions").hint(hint);
            self.memory.try_resize(self.bytes.next_multiple_of(STEP_BYTES)).map_err(refused)?;
        }
        Ok(())
    }
}

pub(crate) fn conflict() -> Error {
    Error::new("40001", "could not serialize access due to concurrent update")
        .hint("run the transaction again")
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;

    const DATABASE: DatabaseId = DatabaseId(1);

    fn changes(bytes: usize) -> Changes {
        Changes::new(&(Arc::new(GreedyMemoryPool::new(bytes)) as Arc<dyn MemoryPool>))
    }

    fn written(key: &'static str, value: Option<&'static str>) -> Written {
        (key.into(), value.map(Bytes::from))
    }

    #[test]
    fn each_savepoint_restores_its_writes_and_conditions() {
        let (changes, all) = (changes(1 << 20), KeyRange::prefix(b"k"));
        let steps = [
            written("k1", Some("a")),
            written("k1", None),
            written("k2", Some("b")),
            written("k1", Some("c")),
        ];
        let mut saved = Vec::new();
        for step in steps {
            saved.push((changes.position(), changes.written_in(DATABASE, &all)));
            changes.write(DATABASE, step).unwrap();
        }
        changes
            .depend_on(DATABASE, Condition { range: all.clone(), digest: Digest::default() })
            .unwrap();
        for (position, writes) in saved.into_iter().rev() {
            changes.truncate(position);
            assert_eq!(changes.written_in(DATABASE, &all), writes);
            assert!(!changes.depends_on(DATABASE, &all));
        }
    }

    #[test]
    fn two_digests_of_one_range_are_a_conflict() {
        let (changes, mut other) = (changes(1 << 20), Digest::default());
        other.add(b"k", b"v");
        changes
            .depend_on(
                DATABASE,
                Condition { range: KeyRange::key(b"k"), digest: Digest::default() },
            )
            .unwrap();
        assert_eq!(
            changes
                .depend_on(DATABASE, Condition { range: KeyRange::key(b"k"), digest: other })
                .unwrap_err()
                .sqlstate,
            "40001"
        );
    }

    #[test]
    fn a_copy_takes_memory_of_the_same_pool_until_it_is_dropped() {
        let changes = changes(STEP_BYTES);
        let copy = || changes.copy_of(DATABASE, [written("k", None)].into_iter());
        let first = copy().unwrap();
        assert!(copy().is_none());
        drop(first);
        assert!(copy().is_some());
    }

    #[test]
    fn writes_beyond_the_memory_of_queries_are_refused() {
        assert_eq!(changes(100).write(DATABASE, written("k", None)).unwrap_err().sqlstate, "53200");
    }
}
