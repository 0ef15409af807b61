//! What a restore prepares unseen: vnodes in `<data>/restore/<session>/`, or the rows of a table.
//!
//! A restore is a transaction of a session of its own, and one commit record decides it. A node that has staged something
//! asks for that outcome when the restore ends, when its lease does, or after a restart; asking aborts what is undecided.
//! Invariant: nothing is removed before the outcome is known, and a vnode is taken over before it is first opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, try_join_all};
use meta::{Command, Commit, ReplicaSet, Reply, VnodePlace};
use model::{DatabaseId, ErrorKind, NodeId, TableId, TransactionId, VnodeId};
use parking_lot::Mutex;
use rowstore::{RowChanges, fence_key};
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tskv::disk::{Disk, parent, read_file, replace_file};
use tskv::{DecodedCache, Schemas, StagedImage, TableIds, Vnode, VnodeConfig};

use super::{BackupRequest, LEASE, RENEWAL, TIMEOUT, blocking, unavailable};
use crate::error::{Error, Result};
use crate::{Cluster, Transaction};

/// The folder in the data directory.
const FOLDER: &str = "restore";
/// The file that names a table which is being filled.
const TABLE_FILE: &str = "table";
/// The most restores that a node stages files for.
const RESTORES_MAX: usize = 64;
/// How long a node may take to sync and renumber the files of a vnode.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The restores that have staged something on this node.
#[derive(Debug)]
pub(crate) struct Staged {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    /// By session, the end of the lease.
    leases: Mutex<BTreeMap<u64, Instant>>,
    /// Held while a folder is moved or removed.
    moving: Mutex<()>,
}

/// A restore that is not decided yet. It is undone if it is dropped before [`Staging::commit`] has succeeded.
#[derive(Debug)]
pub struct Staging {
    cluster: Arc<Cluster>,
    session: u64,
    nodes: Arc<Mutex<BTreeSet<NodeId>>>,
    renewal: JoinHandle<()>,
}

/// A table that is being filled. A series table is the copy of a job instead.
// FORMAT: docs/formats/data_directory.md, v1
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum StagedTable {
    /// An ordinary table that is not in the catalog yet. Its fence keeps its keys.
    Ordinary(DatabaseId, TableId),
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> tskv::Error {
    let context = format!("restore in {}", path.display());
    move |source| tskv::Error::Io { context, source }
}

/// Returns the numbers among the names in a folder, which need not be there.
fn numbers(disk: &dyn Disk, folder: &Path) -> tskv::Result<Vec<u64>> {
    match disk.list(folder) {
        Ok(names) => Ok(names.iter().filter_map(|name| name.parse().ok()).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(io_error(folder)(error)),
    }
}

impl Staged {
    /// Finds what was staged before the start; its leases are over. Blocks on the disk.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> tskv::Result<Self> {
        let (folder, now) = (data_dir.join(FOLDER), Instant::now());
        let leases = numbers(&*disk, &folder)?.into_iter().map(|restore| (restore, now)).collect();
        Ok(Self { disk, folder, leases: Mutex::new(leases), moving: Mutex::default() })
    }

    /// Moves a vnode to its folder if it was staged. Blocks on the disk.
    pub(crate) fn take_over(&self, vnode: VnodeId, to: &Path) -> tskv::Result<()> {
        let restores: Vec<u64> = self.leases.lock().keys().copied().collect();
        for from in restores.into_iter().map(|restore| self.folder_of(restore)) {
            let _moving = self.moving.lock();
            if numbers(&*self.disk, &from)?.contains(&vnode.0) {
                let moved = || {
                    self.disk.make_folders(parent(to))?;
                    self.disk.rename(&from.join(vnode.to_string()), to)?;
                    self.disk.sync_folder(parent(to))?;
                    self.disk.sync_folder(&from)
                };
                return moved().map_err(io_error(to));
            }
        }
        Ok(())
    }

    pub(super) fn renew(&self, restore: u64) {
        if let Some(until) = self.leases.lock().get_mut(&restore) {
            *until = Instant::now() + LEASE;
        }
    }

    /// Starts or renews a lease, and returns the folder of the restore.
    fn enter(&self, restore: u64) -> Result<PathBuf> {
        let mut leases = self.leases.lock();
        if leases.len() >= RESTORES_MAX && !leases.contains_key(&restore) {
            let message = format!("a node takes part in {RESTORES_MAX} restores");
            return Err(Error::of_kind(ErrorKind::LimitReached, message));
        }
        leases.insert(restore, Instant::now() + LEASE);
        Ok(self.folder_of(restore))
    }

    fn folder_of(&self, restore: u64) -> PathBuf {
        self.folder.join(restore.to_string())
    }

    fn table(&self, restore: u64) -> tskv::Result<Option<StagedTable>> {
        let path = self.folder_of(restore).join(TABLE_FILE);
        match read_file(&*self.disk, &path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error(&path)(error)),
        }
    }
}

impl Cluster {
    /// Starts a restore.
    ///
    /// # Errors
    /// An unavailable catalog.
    pub fn begin_staging(self: &Arc<Self>) -> BoxFuture<'_, Result<Staging>> {
        Box::pin(async move {
            let Reply::Session(session) = self.meta.submit(&Command::NewSession).await? else {
                return Err(Error::internal("a session was asked for"));
            };
            let nodes = Arc::<Mutex<BTreeSet<NodeId>>>::default();
            let (cluster, told) = (Arc::clone(self), Arc::clone(&nodes));
            let renewal = tokio::spawn(async move {
                loop {
                    tokio::time::sleep(RENEWAL).await;
                    let renew = BackupRequest::RenewStaged { restore: session };
                    let nodes = told.lock().clone();
                    Arc::clone(&cluster).tell_all(nodes, renew).await;
                }
            });
            Ok(Staging { cluster: Arc::clone(self), session, nodes, renewal })
        })
    }

    /// Returns the nodes that can take restored vnodes now, those with the fewest first.
    ///
    /// # Errors
    /// An unavailable catalog.
    pub fn ready_nodes(&self) -> BoxFuture<'_, Result<Vec<NodeId>>> {
        Box::pin(async move {
            let ((_, reports), catalog) = (self.meta.nodes().await?, self.meta.catalog());
            let is_ready = |report: &&meta::NodeReport| {
                let takes = |node: &Arc<meta::Node>| {
                    node.roles.data && node.state == meta::NodeState::Ready
                };
                catalog.node(report.node).is_some_and(takes)
                    && !report.load.is_full()
                    && (report.node == self.config.node
                        || report.was_heard_within(self.config.node_silence))
            };
            let mut nodes: Vec<_> = reports.iter().filter(is_ready).map(|one| one.node).collect();
            let held = catalog.vnodes_by_node();
            nodes.sort_by_key(|node| held.get(node));
            Ok(nodes)
        })
    }

    /// Ends the restores whose leases are over.
    pub(crate) async fn end_abandoned_restores(self: &Arc<Self>) {
        let mut leases = self.staged.leases.lock().clone();
        leases.retain(|_, until| *until <= Instant::now());
        for restore in leases.into_keys() {
            if let Err(error) = self.end_staged(restore).await {
                tracing::warn!(restore, %error, "the files of a restore stay for now");
            }
        }
    }

    pub(super) fn staged_image(&self, restore: u64, vnode: VnodeId) -> Result<StagedImage> {
        let folder = self.staged.enter(restore)?.join(vnode.to_string());
        Ok(StagedImage { disk: Arc::clone(&self.disk), folder })
    }

    pub(super) async fn end_staged(self: &Arc<Self>, restore: u64) -> Result<()> {
        let outcome = self.meta.submit(&Command::Settle(self.restore_id(restore))).await?;
        let staged = Arc::clone(&self.staged);
        if outcome == Reply::Aborted
            && let Some(table) = blocking(move || staged.table(restore)).await?
        {
            self.undo_table(table).await?;
        }
        let cluster = Arc::clone(self);
        blocking(move || {
            let (staged, catalog) = (&cluster.staged, cluster.meta.catalog());
            let folder = staged.folder_of(restore);
            for vnode in numbers(&*staged.disk, &folder)?.into_iter().map(VnodeId) {
                // It has no folder if it was dropped since.
                let found = catalog.replica_set_of(vnode);
                if let Some(to) = found.and_then(|(of, set)| cluster.folder(of, set, vnode).ok()) {
                    staged.take_over(vnode, &to)?;
                }
            }
            let _moving = staged.moving.lock();
            staged.disk.remove_folder(&folder).map_err(io_error(&folder))?;
            staged.leases.lock().remove(&restore);
            Ok(())
        })
        .await
    }

    async fn undo_table(self: &Arc<Self>, table: StagedTable) -> Result<()> {
        let StagedTable::Ordinary(database, table) = table;
        if self.meta.catalog().table_bucket(database).is_some() {
            let writes = vec![(fence_key(table), None)];
            let rows = vec![(database, RowChanges { writes, ..RowChanges::default() })];
            self.commit(Transaction { rows, ..Transaction::default() }).await?;
        }
        Ok(())
    }

    fn restore_id(&self, session: u64) -> TransactionId {
        TransactionId { node: self.config.node, session, number: 0 }
    }

    async fn tell_all(self: Arc<Self>, nodes: BTreeSet<NodeId>, request: BackupRequest) {
        let tell = |node| Arc::clone(&self).tell_for_backup(node, request.clone());
        join_all(nodes.into_iter().map(tell)).await;
    }
}

impl Staging {
    /// Writes bytes to a file of each vnode of a replica set that the catalog does not have yet.
    ///
    /// # Errors
    /// A node that does not answer, or whose disk is full.
    pub async fn write(
        &self,
        set: &ReplicaSet,
        file: u64,
        offset: u64,
        bytes: Bytes,
    ) -> Result<()> {
        let piece_bytes = tskv::PIECE_BYTES_MAX as usize;
        for (piece, offset) in bytes.chunks(piece_bytes).zip((offset..).step_by(piece_bytes)) {
            let stage = |vnode| BackupRequest::Stage { restore: self.session, vnode, file, offset };
            self.ask_each(set, stage, bytes.slice_ref(piece), TIMEOUT).await?;
        }
        Ok(())
    }

    /// Makes the files of a manifest the founders of a replica set; with `ids`, under other ids of tables.
    ///
    /// # Errors
    /// As [`Self::write`]; a file that does not open.
    pub async fn finish(
        &self,
        set: &ReplicaSet,
        manifest: Bytes,
        ids: Option<&TableIds>,
    ) -> Result<()> {
        let finish = |vnode| BackupRequest::Finish {
            restore: self.session,
            vnode,
            founders: set.vnodes.iter().map(|place| (place.id, place.node)).collect(),
            ids: ids.map(|ids| ids.clone().into_iter().collect()),
        };
        self.ask_each(set, finish, manifest, FINISH_TIMEOUT).await
    }

    /// Returns a replica set that is staged on this node only, for [`Self::open_scratch`].
    pub fn scratch(&self) -> ReplicaSet {
        // No catalog reaches these ids, so the files are never taken over.
        let id = VnodeId(u64::MAX - self.cluster.held.number());
        let (node, state) = (self.cluster.config.node, meta::VnodeState::Founder);
        self.nodes.lock().insert(node);
        ReplicaSet {
            id: model::ReplicaSetId(0),
            vnodes: vec![VnodePlace { id, node, state, replaces: None }],
        }
    }

    /// Opens a scratch vnode that is finished, or an empty one if nothing was staged.
    ///
    /// # Errors
    /// What the disk says.
    pub async fn open_scratch(&self, id: VnodeId) -> Result<Vnode> {
        let StagedImage { disk, folder } = self.cluster.staged_image(self.session, id)?;
        let config = VnodeConfig {
            bases: None,
            disk,
            folder,
            gauge: Arc::default(),
            cache: Arc::clone(&self.cluster.series_cache),
            decoded: Arc::new(DecodedCache::new(0)),
            schemas: Schemas::unknown(),
            partitions: 1,
            readers_max: None,
            footers: tskv::FooterBudget::new(usize::MAX),
        };
        blocking(move || Vnode::open(config, id)).await
    }

    /// Removes the files of a scratch vnode. Those that are open stay readable.
    ///
    /// # Errors
    /// What the disk says.
    pub async fn remove_scratch(&self, id: VnodeId) -> Result<()> {
        let StagedImage { disk, folder } = self.cluster.staged_image(self.session, id)?;
        blocking(move || disk.remove_folder(&folder).map_err(io_error(&folder))).await
    }

    /// Notes durably which table is to be removed unless the restore commits. Call it before the table is written.
    ///
    /// # Errors
    /// What the disk says.
    pub async fn note_table(&self, table: StagedTable) -> Result<()> {
        self.nodes.lock().insert(self.cluster.config.node);
        let (folder, disk) =
            (self.cluster.staged.enter(self.session)?, Arc::clone(&self.cluster.disk));
        let bytes = serde_json::to_vec(&table).map_err(Error::internal)?;
        blocking(move || {
            let made = disk.make_folders(&folder);
            let written =
                made.and_then(|()| replace_file(&*disk, &folder.join(TABLE_FILE), &bytes));
            written.map_err(io_error(&folder))
        })
        .await
    }

    /// Applies commands to the catalog, unless a node has given the restore up.
    ///
    /// # Errors
    /// After `CommitUnknown` it may have committed; after any other error it has not.
    pub async fn commit(&self, catalog: Vec<Command>) -> Result<()> {
        let transaction = self.cluster.restore_id(self.session);
        let (unfinished, sets) = (vec![0], Vec::new());
        let commit = Commit { transaction, catalog, next: 1, unfinished, sets, lock_term: None };
        let meta = &self.cluster.meta;
        let (outcome, reason) = match meta.submit(&Command::Commit(commit)).await {
            // The request may have been sent twice, and the other copy may fare better.
            Err(refusal @ meta::Error::Refused { .. }) => {
                (meta.submit(&Command::Settle(transaction)).await, refusal.into())
            }
            outcome => (outcome, unavailable("a node restarted or was cut off: restore again")),
        };
        let outcome = outcome.map_err(|error| Error::CommitUnknown(error.to_string()))?;
        if outcome == Reply::Committed { Ok(()) } else { Err(reason) }
    }

    /// Has all nodes take over or remove what is staged, and waits for those that answer.
    pub async fn end(self) {
        self.ending().await;
    }

    fn ending(&self) -> BoxFuture<'static, ()> {
        self.renewal.abort();
        let nodes = std::mem::take(&mut *self.nodes.lock());
        let end = BackupRequest::EndStaged { restore: self.session };
        Box::pin(Arc::clone(&self.cluster).tell_all(nodes, end))
    }

    async fn ask_each(
        &self,
        set: &ReplicaSet,
        request: impl Fn(VnodeId) -> BackupRequest,
        payload: Bytes,
        patience: Duration,
    ) -> Result<()> {
        self.nodes.lock().extend(set.vnodes.iter().map(|place| place.node));
        let mut asked = Vec::new();
        for place in &set.vnodes {
            let message = (request(place.id), payload.clone());
            asked.push(self.cluster.ask_for_backup(place.node, message, patience));
        }
        try_join_all(asked).await.map(drop)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        tokio::spawn(self.ending());
    }
}
