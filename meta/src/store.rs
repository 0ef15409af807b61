//! The catalog's rows, its Raft log and its Raft state, each in a map of an engine, which is RocksDB.
//!
//! Invariant: entries and votes are synced before they are acknowledged; what apply writes is not,
//! as the log replays it, but it is written in one batch with the raft state it belongs to.

pub(crate) mod engine;
mod rocks;

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use replication::{BegunAlone, Completion, LogStore};

use crate::error::{Error, Result};
use crate::journal::JournalKey;
use crate::receipts::Receipt;
use engine::Durability::{Buffered, Synced};
use engine::Family::{Log, Rows, State};
use engine::{Edit, Family, StoreEngine};
use rocks::Rocks;

const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";
const APPLIED: &[u8] = b"applied";
const FORMAT: &[u8] = b"format";
const SNAPSHOT: &[u8] = b"snapshot";
/// The version of what is stored.
const VERSION: &[u8] = b"1";
/// A key above those of all entries of the log.
const LOG_END: &[u8] = &[0xff; 9];

/// The open database of a meta member.
#[derive(Clone, Debug)]
pub struct MetaStore {
    engine: Arc<dyn StoreEngine>,
}

impl MetaStore {
    /// Opens the database in `folder`, or begins one.
    ///
    /// # Errors
    /// A folder in use, a newer format, damage.
    pub fn open(folder: &Path) -> Result<Self> {
        Self::from_engine(Arc::new(Rocks::open(folder)?))
    }

    /// Opens the database that an engine holds, or begins one.
    ///
    /// # Errors
    /// A newer format, damage.
    pub fn from_engine(engine: Arc<dyn StoreEngine>) -> Result<Self> {
        let store = Self { engine };
        let damaged = |error: io::Error| Error::Corrupt(error.to_string());
        match store.engine.get(State, FORMAT).map_err(damaged)? {
            None => store.put_state(FORMAT, VERSION).map_err(damaged)?,
            Some(version) if version == VERSION => {}
            Some(version) => {
                let version = String::from_utf8_lossy(&version).into_owned();
                return Err(Error::Corrupt(format!(
                    "catalog format {version}; this program reads 1"
                )));
            }
        }
        Ok(store)
    }

    /// Opens the database in `folder` to be read, also where it is in use or cannot be written.
    ///
    /// # Errors
    /// A folder without a database; damage that prevents its use.
    pub(crate) fn open_read_only(folder: &Path) -> Result<Self> {
        Ok(Self { engine: Arc::new(Rocks::open_read_only(folder)?) })
    }

    /// Reads all blocks, whose checksums are compared. Returns the first failure of each family.
    pub(crate) fn read_all(&self) -> Vec<String> {
        let failure = |family| self.engine.scan(family, &[], &mut |_, _| true).err();
        Family::ALL.into_iter().filter_map(failure).map(|error| error.to_string()).collect()
    }

    /// Writes all that is in memory and the log into files, whose blocks have checksums.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.engine.flush()
    }

    /// Returns the free bytes of its disk; `None` where that does not say.
    pub(crate) fn disk_free(&self) -> Option<u64> {
        self.engine.disk_free()
    }

    /// Returns the bytes of memory of blocks, indexes and what is not in a file yet.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.engine.memory_bytes()
    }

    fn put_state(&self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.engine.write(&[Edit::Put(State, key, value)], Synced)
    }

    /// Returns all rows of the catalog.
    pub(crate) fn rows(&self) -> io::Result<Vec<Bytes>> {
        self.rows_where(|_| true)
    }

    /// Returns the rows without the journal and the receipts, which may be many.
    pub(crate) fn cached_rows(&self) -> io::Result<Vec<Bytes>> {
        self.rows_where(|key| !matches!(*key, [JournalKey::KIND | Receipt::KIND, ..]))
    }

    fn rows_where(&self, is_wanted: fn(&[u8]) -> bool) -> io::Result<Vec<Bytes>> {
        let mut rows = Vec::new();
        self.engine.scan(Rows, &[], &mut |key, row| {
            rows.extend(is_wanted(key).then_some(row));
            true
        })?;
        Ok(rows)
    }

    /// Returns the raft state of what was applied.
    pub(crate) fn applied(&self) -> io::Result<Option<Bytes>> {
        self.engine.get(State, APPLIED)
    }

    /// Writes changed rows and the raft state they belong to, in one batch.
    pub(crate) fn apply(
        &self,
        rows: &[(Vec<u8>, Option<Vec<u8>>)],
        raft_state: &[u8],
    ) -> io::Result<()> {
        let mut edits = Vec::with_capacity(rows.len() + 1);
        for (key, row) in rows {
            edits.push(match row {
                Some(row) => Edit::Put(Rows, key, row),
                None => Edit::Delete(Rows, key),
            });
        }
        edits.push(Edit::Put(State, APPLIED, raft_state));
        self.engine.write(&edits, Buffered)
    }

    /// Replaces all rows, durably; `snapshot` is the image they came from.
    pub(crate) fn replace(
        &self,
        rows: &[(Vec<u8>, Bytes)],
        (raft_state, snapshot): (&[u8], &[u8]),
    ) -> io::Result<()> {
        self.engine.write(&replacement(rows, raft_state, snapshot), Synced)
    }

    /// Begins as the only member of a group that has rows already, durably; `snapshot` is their image.
    /// An earlier log goes in the same step.
    pub(crate) fn begin_with(
        &self,
        rows: &[(Vec<u8>, Bytes)],
        snapshot: &[u8],
        begun: &BegunAlone,
    ) -> io::Result<()> {
        let first = index_key(0);
        let purged = [&index_key(begun.last_index)[..], &begun.last[..]].concat();
        let mut edits = replacement(rows, &begun.state, snapshot);
        edits.extend([
            Edit::DeleteRange(Log, &first, LOG_END),
            Edit::Delete(State, COMMITTED),
            Edit::Put(State, VOTE, &begun.vote),
            Edit::Put(State, PURGED, &purged),
        ]);
        self.engine.write(&edits, Synced)
    }

    /// Keeps an image as the current snapshot, durably, and with it all that was applied.
    pub(crate) fn keep_snapshot(&self, snapshot: &[u8]) -> io::Result<()> {
        self.put_state(SNAPSHOT, snapshot)
    }

    /// Returns the image kept last.
    pub(crate) fn snapshot(&self) -> io::Result<Option<Bytes>> {
        self.engine.get(State, SNAPSHOT)
    }

    /// Runs a write off the async threads.
    async fn blocking(
        &self,
        write: impl FnOnce(&Self) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        self.engine.wait_for_disk().await;
        let store = self.clone();
        let done = tokio::task::spawn_blocking(move || write(&store)).await;
        done.map_err(io::Error::other)?
    }
}

fn index_key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

fn replacement<'a>(
    rows: &'a [(Vec<u8>, Bytes)],
    raft_state: &'a [u8],
    snapshot: &'a [u8],
) -> Vec<Edit<'a>> {
    let mut edits = vec![Edit::DeleteRange(Rows, &[0], &[0xff])];
    edits.extend(rows.iter().map(|(key, row)| Edit::Put(Rows, key, row)));
    edits.extend([Edit::Put(State, APPLIED, raft_state), Edit::Put(State, SNAPSHOT, snapshot)]);
    edits
}

impl LogStore for MetaStore {
    fn purged(&self) -> io::Result<Option<Bytes>> {
        let purged = self.engine.get(State, PURGED)?;
        Ok(purged.map(|value| value.slice(8..)))
    }

    fn last(&self) -> io::Result<Option<Bytes>> {
        self.engine.last(Log)
    }

    fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Bytes>> {
        let mut entries: Vec<Bytes> = Vec::new();
        let mut bytes = 0;
        self.engine.scan(Log, &index_key(start), &mut |key, entry| {
            if *key >= index_key(end)[..] || (bytes >= bytes_max && !entries.is_empty()) {
                return false;
            }
            bytes += entry.len();
            entries.push(entry);
            true
        })?;
        Ok(entries)
    }

    fn vote(&self) -> io::Result<Option<Bytes>> {
        self.engine.get(State, VOTE)
    }

    fn committed(&self) -> io::Result<Option<Bytes>> {
        self.engine.get(State, COMMITTED)
    }

    fn append(
        &self,
        entries: Vec<(u64, Bytes)>,
        done: Completion,
    ) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let written = self.blocking(move |store| {
                let keys: Vec<_> = entries.iter().map(|(index, _)| index_key(*index)).collect();
                let edits =
                    keys.iter().zip(&entries).map(|(key, (_, entry))| Edit::Put(Log, key, entry));
                store.engine.write(&edits.collect::<Vec<_>>(), Synced)
            });
            done(written.await);
            Ok(())
        })
    }

    fn save_vote(&self, vote: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.blocking(move |store| store.put_state(VOTE, &vote)))
    }

    fn save_committed(&self, committed: Bytes) -> io::Result<()> {
        self.engine.write(&[Edit::Put(State, COMMITTED, &committed)], Buffered)
    }

    fn truncate(&self, from: u64) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.blocking(move |store| {
            store.engine.write(&[Edit::DeleteRange(Log, &index_key(from), LOG_END)], Synced)
        }))
    }

    fn purge(&self, upto: u64, log_id: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.blocking(move |store| {
            let before = store.engine.get(State, PURGED)?;
            let (first, end) = (index_key(0), index_key(upto.saturating_add(1)));
            let purged = [&index_key(upto)[..], &log_id[..]].concat();
            let mut edits = vec![Edit::DeleteRange(Log, &first, &end)];
            if before.is_none_or(|before| before[..8] < index_key(upto)[..]) {
                edits.push(Edit::Put(State, PURGED, &purged));
            }
            store.engine.write(&edits, Synced)
        }))
    }
}
