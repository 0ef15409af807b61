//! The hand-off queue: writes of `consistency = 'any'` that no majority could take, kept by this node until one
//! can.
//!
//! Each is a file of its own, made durable before the writer is told; oldest first they are proposed again, many in
//! one entry, and so take their place in the order of the log then: over newer values, where there are such. What is
//! not delivered in time is given up.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Bucket, Catalog, ReplicaSet};
use model::wire::{Decoded, Write};
use model::{ErrorKind, NodeId, Points, ReplicaSetId, TableId};
use parking_lot::Mutex;
use replication::transport::transfer_time;
use tokio::time::Instant;
use tskv::disk::{Disk, read_file, replace_file};
use tskv::{rows_written, sealed};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::members;
use crate::rpc::{Response, not_answered};
use crate::write::messages::{HandedOff, WriteReply, WriteRequest};
use crate::write::schema_check::has_successor;
use crate::write::stamps::{check_stamp, stamp_overtaken};
use crate::write::{Consistency, fits_an_entry};

const FOLDER: &str = "hand_off";
const MAGIC: &[u8; 8] = b"CNOSHAND";
const VERSION: u32 = 1;
/// What a file takes at least.
const BLOCK: u64 = 4096;
/// How long a majority may take before a write is kept.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A replica set that had no majority is not asked again for so long.
const AWAY_TIME: Duration = Duration::from_secs(1);
/// The most that the files of one delivery take, unless it has only one. Many writers fill the queue at once, so it
/// would never empty if each write had a round of Raft and a sync of its own.
const DELIVERY_BYTES_MAX: u64 = 256 * BLOCK;

/// A write that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Waiting {
    replica_set: ReplicaSetId,
    since_ns: i64,
    bytes: u64,
}

#[derive(Debug, Default)]
struct State {
    last: u64,
    bytes: u64,
    waiting: BTreeMap<u64, Waiting>,
    /// Replica sets that had no majority, and when.
    away: HashMap<ReplicaSetId, Instant>,
}

/// The queue of a node.
#[derive(Debug)]
pub(crate) struct HandOff {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    bytes_max: u64,
    state: Mutex<State>,
}

// FORMAT: docs/formats/hand_off.md, v1
fn encode(replica_set: ReplicaSetId, since_ns: i64, command: &[u8]) -> Vec<u8> {
    let mut bytes = sealed::begin(MAGIC, VERSION);
    bytes.put_u32(replica_set.0);
    bytes.put_i64(since_ns);
    bytes.put_bytes(command);
    sealed::seal(bytes)
}

fn decode(bytes: &[u8]) -> Decoded<(ReplicaSetId, i64, Bytes)> {
    let mut reader = sealed::open(bytes, MAGIC, VERSION)?;
    let (replica_set, since_ns) = (ReplicaSetId(reader.u32()?), reader.i64()?);
    Ok((replica_set, since_ns, Bytes::copy_from_slice(reader.bytes()?)))
}

fn taken(len: usize) -> u64 {
    (len as u64).next_multiple_of(BLOCK)
}

impl HandOff {
    /// Opens the queue of a data directory. What is damaged is put aside.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path, bytes_max: u64) -> io::Result<Self> {
        let folder = data_dir.join(FOLDER);
        disk.make_folders(&folder)?;
        let mut state = State::default();
        for name in disk.list(&folder)? {
            let path = folder.join(&name);
            let parts = name.split_once('.').map(|(number, kind)| (number.parse(), kind));
            let Some((Ok(number), kind)) = parts else { continue };
            // A file that was put aside must not be overwritten.
            state.last = state.last.max(number);
            if kind != "write" {
                continue;
            }
            let bytes = read_file(&*disk, &path)?;
            match decode(&bytes) {
                Ok((replica_set, since_ns, _)) => {
                    state.insert(
                        number,
                        Waiting { replica_set, since_ns, bytes: taken(bytes.len()) },
                    );
                }
                Err(error) => {
                    tracing::error!(path = %path.display(), %error, "a write that waits is put aside");
                    disk.rename(&path, &path.with_extension("damaged"))?;
                }
            }
        }
        Ok(Self { disk, folder, bytes_max, state: Mutex::new(state) })
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number}.write"))
    }

    /// Keeps a write. Blocks on the disk.
    fn keep(&self, replica_set: ReplicaSetId, since_ns: i64, command: &[u8]) -> Result<()> {
        let file = encode(replica_set, since_ns, command);
        let bytes = taken(file.len());
        let number = {
            let mut state = self.state.lock();
            if state.bytes + bytes > self.bytes_max {
                let message = format!(
                    "the hand-off queue of this node is full ({} bytes: storage.hand_off_bytes)",
                    self.bytes_max
                );
                return Err(Error::of_kind(ErrorKind::LimitReached, message));
            }
            state.bytes += bytes;
            state.last += 1;
            state.last
        };
        let written = replace_file(&*self.disk, &self.path(number), &file);
        let mut state = self.state.lock();
        state.bytes -= bytes;
        written.map_err(Error::internal)?;
        state.insert(number, Waiting { replica_set, since_ns, bytes });
        Ok(())
    }

    /// Keeps a write.
    pub(crate) async fn keep_for(
        self: &Arc<Self>,
        replica_set: ReplicaSetId,
        since_ns: i64,
        command: Bytes,
    ) -> Result<()> {
        self.blocking(move |queue| queue.keep(replica_set, since_ns, &command)).await
    }

    /// Returns the command of a write that waits. Blocks on the disk.
    fn command(&self, number: u64) -> Result<Bytes> {
        let bytes = read_file(&*self.disk, &self.path(number)).map_err(Error::internal)?;
        Ok(decode(&bytes).map_err(Error::internal)?.2)
    }

    /// Returns the rows of writes that wait, in their order. Blocks on the disk.
    fn rows(&self, numbers: &[u64]) -> Result<Vec<Points>> {
        let mut rows = Vec::new();
        for number in numbers {
            rows.extend(rows_written(&self.command(*number)?).map_err(Error::internal)?);
        }
        Ok(rows)
    }

    /// Lets go of writes. Blocks on the disk.
    fn remove(&self, numbers: &[u64]) -> Result<()> {
        for number in numbers {
            match self.disk.remove(&self.path(*number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(Error::internal(error));
                }
                Ok(()) | Err(_) => self.state.lock().remove(*number),
            }
        }
        self.disk.sync_folder(&self.folder).map_err(Error::internal)
    }

    /// Puts writes aside that cannot be delivered, for people to look at. Blocks on the disk.
    fn put_aside(&self, numbers: &[u64]) -> Result<()> {
        numbers.iter().try_for_each(|number| {
            let path = self.path(*number);
            self.state.lock().remove(*number);
            self.disk.rename(&path, &path.with_extension("refused")).map_err(Error::internal)
        })
    }

    /// Does what blocks on the disk.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let queue = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || work(&queue)).await;
        done.map_err(Error::internal)?
    }

    fn waiting(&self) -> Vec<(u64, Waiting)> {
        self.state.lock().waiting.iter().map(|(number, waiting)| (*number, *waiting)).collect()
    }

    fn note_away(&self, set: ReplicaSetId) {
        self.state.lock().away.insert(set, Instant::now());
    }

    fn is_away(&self, set: ReplicaSetId) -> bool {
        let mut state = self.state.lock();
        state.away.retain(|_, since| since.elapsed() < AWAY_TIME);
        state.away.contains_key(&set)
    }
}

impl State {
    fn insert(&mut self, number: u64, waiting: Waiting) {
        self.bytes += waiting.bytes;
        self.waiting.insert(number, waiting);
    }

    fn remove(&mut self, number: u64) {
        if let Some(gone) = self.waiting.remove(&number) {
            self.bytes -= gone.bytes;
        }
    }
}

/// Writes for one replica set that are delivered as one.
#[derive(Debug)]
struct Delivery {
    replica_set: ReplicaSetId,
    numbers: Vec<u64>,
    bytes: u64,
}

/// Groups writes into deliveries, in the order of their oldest writes.
fn deliveries(waiting: &[(u64, Waiting)]) -> VecDeque<Delivery> {
    let mut all = VecDeque::<Delivery>::new();
    let mut newest = HashMap::<ReplicaSetId, usize>::new();
    for &(number, Waiting { replica_set, bytes, .. }) in waiting {
        match newest.get(&replica_set).map(|at| &mut all[*at]) {
            Some(delivery) if delivery.bytes + bytes <= DELIVERY_BYTES_MAX => {
                delivery.numbers.push(number);
                delivery.bytes += bytes;
            }
            Some(_) | None => {
                newest.insert(replica_set, all.len());
                all.push_back(Delivery { replica_set, numbers: vec![number], bytes });
            }
        }
    }
    all
}

/// Returns whether a job is copying a table, or has done so.
fn is_being_replaced(catalog: &Catalog, table: TableId) -> bool {
    match catalog.table_by_id(table) {
        Some(table) => {
            catalog.jobs().any(|job| job.database == table.database && job.table == table.name)
        }
        None => has_successor(catalog, table),
    }
}

fn check_not_rewritten(catalog: &Catalog, rows: &Points) -> Result<()> {
    match has_successor(catalog, rows.table) {
        true => Err(Error::of_kind(
            ErrorKind::Conflict,
            "its table was rewritten while this node was away",
        )),
        false => Ok(()),
    }
}

impl Cluster {
    /// Writes where a majority takes it at once; else keeps the write for later. Returns `false`
    /// if it needs a majority after all, because a copy of its table would miss it.
    pub(crate) async fn write_or_hand_off(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        rows: &[Points],
        command: Bytes,
        check: &(dyn Fn() -> Result<Option<u64>> + Sync),
    ) -> Result<bool> {
        fits_an_entry(&command)?;
        if !self.hand_off.is_away(set.id) {
            let proposed =
                Box::pin(self.propose_checked((bucket, set), &command, Default::default(), check));
            match tokio::time::timeout(TIMEOUT, proposed).await {
                Ok(Ok(_)) => return Ok(true),
                Ok(Err(error @ Error::Ended { .. })) => return Err(error),
                Ok(Err(error)) if error.kind() != ErrorKind::Unavailable => return Err(error),
                Ok(Err(_)) | Err(_) => self.hand_off.note_away(set.id),
            }
        }
        if rows.iter().any(|rows| is_being_replaced(&self.meta.catalog(), rows.table)) {
            return Ok(false);
        }
        // A removed node is about to be stopped for good.
        if self.meta.catalog().has_left(self.config.node) {
            let message = "this node was removed, and queues no writes: use another".to_owned();
            return Err(Error::of_kind(ErrorKind::Unavailable, message));
        }
        self.hand_off.keep_for(set.id, self.clock.now_ns(), command).await.map(|()| true)
    }

    /// Delivers what waits for replica sets that have a majority again; gives up what waited too long.
    pub(crate) async fn deliver(self: &Arc<Self>) {
        let catalog = self.meta.catalog();
        if catalog.is_read_only() {
            return;
        }
        let age = i64::try_from(self.config.hand_off_max.as_nanos()).unwrap_or(i64::MAX);
        let (overdue, waiting): (Vec<_>, Vec<_>) = (self.hand_off.waiting().into_iter())
            .partition(|(_, write)| self.old_by_ns().saturating_sub(write.since_ns) > age);
        for Delivery { replica_set, numbers, .. } in deliveries(&overdue) {
            tracing::error!(%replica_set, writes = numbers.len(), "a write waited too long and is given up");
            self.end_wait(numbers, HandOff::remove).await;
        }
        let mut away = BTreeSet::new();
        let mut left = deliveries(&waiting);
        while let Some(Delivery { replica_set, numbers, bytes }) = left.pop_front() {
            if away.contains(&replica_set) {
                continue;
            }
            match Box::pin(self.deliver_to(replica_set, numbers.clone())).await {
                Ok(()) => self.end_wait(numbers, HandOff::remove).await,
                Err(Error::ReadOnly) => return,
                Err(error)
                    if error.kind() == ErrorKind::Unavailable
                        || matches!(error, Error::ChunksDropped { .. }) =>
                {
                    tracing::debug!(%replica_set, %error, "writes wait on");
                    away.insert(replica_set);
                }
                // Each gets a try of its own, to find the one that is refused.
                Err(_) if numbers.len() > 1 => {
                    for number in numbers.into_iter().rev() {
                        left.push_front(Delivery { replica_set, numbers: vec![number], bytes });
                    }
                }
                // Those behind it must not wait for what will never be.
                Err(error) => {
                    tracing::error!(%replica_set, number = numbers[0], %error, "a write that waited is refused");
                    self.end_wait(numbers, HandOff::put_aside).await;
                }
            }
        }
    }

    async fn end_wait(&self, numbers: Vec<u64>, end: fn(&HandOff, &[u64]) -> Result<()>) {
        if let Err(error) = self.hand_off.blocking(move |queue| end(queue, &numbers)).await {
            tracing::error!(%error, "a write that waits no more is kept on");
        }
    }

    async fn deliver_to(self: &Arc<Self>, set: ReplicaSetId, numbers: Vec<u64>) -> Result<()> {
        let mut rows = self.hand_off.blocking(move |queue| queue.rows(&numbers)).await?;
        stamp_overtaken(self, &mut rows).await?;
        let catalog = self.meta.catalog();
        if let Some((bucket, set)) = catalog.replica_set(set) {
            match self.propose_queued((bucket, set), &rows).await {
                Err(Error::Ended { .. }) => self.wait_for_end(bucket).await?,
                proposed => return proposed,
            }
        }
        self.deliver_elsewhere(rows).await
    }

    async fn propose_queued(&self, set: (&Bucket, &ReplicaSet), rows: &[Points]) -> Result<()> {
        let check = || {
            let catalog = self.meta.catalog();
            rows.iter().try_for_each(|rows| check_not_rewritten(&catalog, rows))?;
            rows.iter().try_for_each(|rows| check_stamp(&catalog, rows))?;
            Ok(Some(self.checked_version(&catalog)))
        };
        // Under its first id a write might be taken for one so old that nobody knows whether it was applied.
        let command = self.write_command(set.1.id, rows);
        let proposed = self.propose_checked(set, &command, Default::default(), &check);
        let late = |_| Error::of_kind(ErrorKind::Unavailable, "no majority answers");
        // It travels to the leader, and from there to the others.
        let patience = TIMEOUT + 2 * transfer_time(command.len());
        tokio::time::timeout(patience, proposed).await.map_err(late)?.map(|_| ())
    }

    /// Writes rows that waited to where they belong by now: their bucket has ended, or is gone.
    async fn deliver_elsewhere(self: &Arc<Self>, mut rows: Vec<Points>) -> Result<()> {
        let catalog = self.meta.catalog();
        rows.iter().try_for_each(|rows| check_not_rewritten(&catalog, rows))?;
        // Of a table that was dropped nothing is wanted.
        let table_of =
            |rows: &Points| Some((rows.table, Arc::clone(catalog.table_by_id(rows.table)?)));
        let tables: BTreeMap<_, _> = rows.iter().filter_map(table_of).collect();
        rows.retain(|rows| tables.contains_key(&rows.table));
        // They come from one replica set, and so from one database.
        let Some(database) = tables.values().next().map(|table| table.database) else {
            return Ok(());
        };
        self.write_for(database, (rows, tables.into_values().collect()), Consistency::Quorum).await
    }

    /// Returns what waits in the queue of this node.
    pub fn handed_off_here(&self) -> Vec<HandedOff> {
        let mut sets = BTreeMap::new();
        for (_, waiting) in self.hand_off.waiting() {
            let none = HandedOff {
                node: self.config.node,
                replica_set: waiting.replica_set,
                writes: 0,
                bytes: 0,
                oldest_ns: waiting.since_ns,
            };
            let one = sets.entry(waiting.replica_set).or_insert(none);
            one.writes += 1;
            one.bytes += waiting.bytes;
            one.oldest_ns = one.oldest_ns.min(waiting.since_ns);
        }
        sets.into_values().collect()
    }

    /// Returns what waits in the queue of one node.
    ///
    /// # Errors
    /// The node does not answer.
    pub fn handed_off_by(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<HandedOff>>> {
        Box::pin(async move {
            let Some(peers) = self.peers.as_ref().filter(|_| node != self.config.node) else {
                return Ok(self.handed_off_here());
            };
            let asked = peers.ask(node, &WriteRequest::HandedOff, &[], members::TIMEOUT).await;
            match asked.map_err(|error| not_answered(&error))?.0 {
                Response::Reply(WriteReply::HandedOff(queues)) => Ok(queues),
                other => Err(other.into_error()),
            }
        })
    }

    /// Returns what waits in the queues of all nodes. A node that does not answer is left out.
    pub fn handed_off(&self) -> BoxFuture<'_, Vec<HandedOff>> {
        Box::pin(async move {
            let mut all = self.handed_off_here();
            for response in self.ask_all(&WriteRequest::HandedOff).await {
                if let Response::Reply(WriteReply::HandedOff(more)) = response {
                    all.extend(more);
                }
            }
            all.sort_by_key(|one| (one.node, one.replica_set));
            all
        })
    }
}

#[cfg(test)]
mod tests {
    use tskv::disk::SimDisk;

    use super::*;

    fn open(disk: &SimDisk) -> HandOff {
        HandOff::open(Arc::new(disk.clone()), Path::new("data"), 5 * BLOCK).unwrap()
    }

    #[test]
    fn what_is_kept_outlives_a_power_cut_and_the_queue_has_a_limit() {
        let disk = SimDisk::default();
        let queue = open(&disk);
        for write in 1..=5_u8 {
            queue.keep(ReplicaSetId(7), i64::from(write), &[write; 100]).unwrap();
        }
        let refused = queue.keep(ReplicaSetId(7), 6, b"one more").unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::LimitReached);
        let kept = queue.waiting();
        for seed in 0..16 {
            let queue = open(&disk.state().crash(seed));
            assert_eq!(queue.waiting(), kept);
            assert_eq!(queue.command(3).unwrap(), [3; 100].as_slice());
            queue.remove(&[3]).unwrap();
            queue.keep(ReplicaSetId(8), 6, b"there is place again").unwrap();
            assert_eq!(queue.waiting().last().unwrap().0, 6, "numbers are not used again");
        }
    }

    #[test]
    fn writes_that_are_put_aside_keep_their_files_after_a_restart() {
        let disk = SimDisk::default();
        for _ in 0..2 {
            let queue = open(&disk);
            queue.keep(ReplicaSetId(7), 1, b"refused").unwrap();
            queue.put_aside(&[queue.waiting()[0].0]).unwrap();
        }
        assert_eq!(disk.list(&open(&disk).folder).unwrap().len(), 2);
    }

    #[test]
    fn deliveries_are_bounded_and_keep_the_order_of_each_replica_set() {
        let write = |set, bytes| Waiting { replica_set: ReplicaSetId(set), since_ns: 0, bytes };
        let (small, large) = (BLOCK, 2 * DELIVERY_BYTES_MAX);
        let writes = [(7, small), (8, small), (7, small), (7, large), (7, small), (8, small)];
        let waiting: Vec<_> = (1..).zip(writes.map(|(set, bytes)| write(set, bytes))).collect();
        let numbers: Vec<_> = deliveries(&waiting).into_iter().map(|one| one.numbers).collect();
        assert_eq!(numbers, [vec![1, 3], vec![2, 6], vec![4], vec![5]]);
    }

    #[test]
    fn a_damaged_write_is_put_aside_and_the_others_are_delivered() {
        let disk = SimDisk::default();
        let queue = open(&disk);
        queue.keep(ReplicaSetId(7), 1, b"first").unwrap();
        queue.keep(ReplicaSetId(7), 2, b"second").unwrap();
        assert!(disk.flip(&queue.path(1), 20, 1));
        let numbers: Vec<u64> = open(&disk).waiting().iter().map(|(number, _)| *number).collect();
        assert_eq!(numbers, [2]);
    }
}
