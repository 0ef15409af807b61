//! The seam to a log, and openraft's view of it.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use model::wire::Decoded;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::codec;
use crate::transport::copy_in_place;
use crate::types::{Commands, Entry, LARGE_BYTES, LogId, TypeConfig, Vote, bytes_of};
use crate::vitals::Vitals;

/// Called with the outcome once entries are durable.
pub type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The most bytes of entries sent to a follower at once.
const READ_BYTES_MAX: usize = 1 << 20;

/// The log of one member of one group. Entries and states are opaque bytes.
pub trait LogStore: Send + Sync + 'static {
    /// Returns the log id of the last purged entry.
    fn purged(&self) -> io::Result<Option<Bytes>>;
    /// Returns the last entry that is there.
    fn last(&self) -> io::Result<Option<Bytes>>;
    /// Returns the entries from `start` to before `end` that are there, stopping after `bytes_max`
    /// but not before the first.
    fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Bytes>>;
    /// Returns the stored vote.
    fn vote(&self) -> io::Result<Option<Bytes>>;
    /// Returns what was last noted as committed.
    fn committed(&self) -> io::Result<Option<Bytes>>;
    /// Appends entries by index: readable on return, durable when `done` hears of success.
    fn append(&self, entries: Vec<(u64, Bytes)>, done: Completion)
    -> BoxFuture<'_, io::Result<()>>;
    /// Stores the vote, durably.
    fn save_vote(&self, vote: Bytes) -> BoxFuture<'_, io::Result<()>>;
    /// Notes what is committed; need not be durable.
    fn save_committed(&self, committed: Bytes) -> io::Result<()>;
    /// Removes the entries from `from` on.
    fn truncate(&self, from: u64) -> BoxFuture<'_, io::Result<()>>;
    /// Removes the entries up to and with `upto`, whose log id is given.
    fn purge(&self, upto: u64, log_id: Bytes) -> BoxFuture<'_, io::Result<()>>;
}

/// Who waits for entries to be durable here. An entry is known by where its first command lies: openraft
/// hands the bytes on as they are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durable(Arc<Mutex<HashMap<usize, Vec<oneshot::Sender<()>>>>>);

/// Returns once it is told that an entry is durable here; never, where nobody will tell.
pub async fn told(durable: Option<oneshot::Receiver<()>>) {
    if let Some(durable) = durable
        && durable.await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Forgets who waits once the entry is over.
pub(crate) struct Noted(Durable, usize);

impl Drop for Noted {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

fn place(commands: &Commands) -> usize {
    commands.0.first().map_or(0, |first| first.as_ptr().addr())
}

impl Durable {
    /// Notes who waits for an entry that is about to be proposed.
    pub(crate) fn note(
        &self,
        commands: &Commands,
        waiting: Vec<oneshot::Sender<()>>,
    ) -> Option<Noted> {
        if waiting.is_empty() {
            return None;
        }
        let place = place(commands);
        self.0.lock().insert(place, waiting);
        Some(Noted(self.clone(), place))
    }

    fn take(&self, commands: &Commands) -> Vec<oneshot::Sender<()>> {
        self.0.lock().remove(&place(commands)).unwrap_or_default()
    }
}

/// Counts the calls that change a log and have not returned. openraft does nothing else during one.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingWrites(Arc<AtomicU32>);

/// Counts as one of them until it is dropped.
struct PendingWrite<'a>(&'a AtomicU32);

impl PendingWrites {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    fn begin(&self) -> PendingWrite<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        PendingWrite(&self.0)
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// openraft's view of a [`LogStore`].
#[derive(Clone)]
pub(crate) struct RaftLog {
    pub(crate) store: Arc<dyn LogStore>,
    /// The member that owns the log; `None` in tests of the log alone.
    pub(crate) member: Option<u64>,
    pub(crate) durable: Durable,
    pub(crate) writes: PendingWrites,
    /// The index after the last large append. A read from below it may take long.
    pub(crate) large_until: Arc<AtomicU64>,
    /// Measures the writes of a node that has peers.
    pub(crate) vitals: Option<Arc<Vitals>>,
}

fn decoded<T>(record: Option<Bytes>, decode: fn(&[u8]) -> Decoded<T>) -> io::Result<Option<T>> {
    record.as_deref().map(decode).transpose().map_err(io::Error::other)
}

impl RaftLog {
    pub(crate) fn new(store: impl LogStore) -> Self {
        Self {
            store: Arc::new(store),
            member: None,
            durable: Durable::default(),
            writes: PendingWrites::default(),
            large_until: Arc::default(),
            vitals: None,
        }
    }

    fn entries(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let bytes = if start < self.large_until.load(Ordering::Relaxed) { LARGE_BYTES } else { 0 };
        let entries = copy_in_place(bytes, || self.store.read(start, end, bytes_max))?;
        entries.iter().map(codec::decode_entry).collect::<Decoded<_>>().map_err(io::Error::other)
    }
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => *before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.entries(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.entries(start, end, READ_BYTES_MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        decoded(self.store.vote()?, codec::decode_vote)
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let purged = decoded(self.store.purged()?, codec::decode_log_id)?;
        let last = decoded(self.store.last()?, codec::entry_log_id)?;
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        // A leader keeps the vote that it stored as a candidate. Releases up to 0.4.0 would lead on
        // with a committed one, and reuse the ids of entries that were sent but not durable here.
        if vote.committed && Some(vote.leader_id.node_id) == self.member {
            return Ok(());
        }
        let _write = self.writes.begin();
        let _timer = self.vitals.as_ref().map(|vitals| vitals.time_write(0));
        self.store.save_vote(codec::encode_vote(vote)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let _write = self.writes.begin();
        committed.map_or(Ok(()), |log_id| self.store.save_committed(codec::encode_log_id(log_id)))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        // Others can commit an entry before it is durable here, so the note may outlive it.
        let last = self.get_log_state().await?.last_log_id;
        let committed = decoded(self.store.committed()?, codec::decode_log_id)?;
        Ok(committed.filter(|_| committed <= last))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut waiting = Vec::new();
        let encode = |entry: Entry| {
            if let EntryPayload::Normal(commands) = &entry.payload {
                waiting.extend(self.durable.take(commands));
            }
            (entry.log_id.index, codec::encode_entry(&entry))
        };
        let entries: Vec<Entry> = entries.into_iter().collect();
        let bytes = bytes_of(&entries);
        if let Some(last) = entries.last().filter(|_| bytes >= LARGE_BYTES) {
            self.large_until.store(last.log_id.index + 1, Ordering::Relaxed);
        }
        let entries = copy_in_place(bytes, || entries.into_iter().map(encode).collect());
        let timer = self.vitals.as_ref().map(|vitals| vitals.time_write(bytes));
        let done: Completion = Box::new(move |outcome| {
            drop(timer);
            if outcome.is_ok() {
                for one in waiting {
                    if one.send(()).is_err() {
                        tracing::trace!("who waited was answered otherwise");
                    }
                }
            }
            callback.io_completed(outcome);
        });
        let _write = self.writes.begin();
        self.store.append(entries, done).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let _write = self.writes.begin();
        self.store.truncate(last.next_index()).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let _write = self.writes.begin();
        self.store.purge(log_id.index, codec::encode_log_id(log_id)).await
    }
}
