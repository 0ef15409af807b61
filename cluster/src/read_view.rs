//! Keeps a statement from seeing half a transaction, although its scans are pinned at different moments.
//!
//! A transaction that any replica set applied before the view began was prepared in all its sets by then, and scans
//! wait for what is prepared: they all see it. So the scans agree if none sees a transaction applied later. Otherwise
//! they are opened again, from the third attempt on with commits to their tables paused. No clocks are compared.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use model::{DatabaseId, ErrorKind, NodeId, TableId};
use parking_lot::Mutex;
use rowstore::CONTROL_TABLE;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tskv::SeenCommits;

use crate::Cluster;
use crate::commit_gate::DRAIN_PATIENCE;
use crate::error::{Error, Result};
use crate::peers::{LockId, Request};
use crate::table_snapshot::TableSnapshot;

const ATTEMPTS_MAX: u32 = 32;
/// A pause ends by itself after this long, plus twice the time that the last attempt took.
const LEASE: Duration = Duration::from_secs(1);
const LEASE_MAX: Duration = Duration::from_secs(10);

/// Shared by the scans of one statement while they are opened.
#[derive(Debug)]
pub struct ReadView {
    cluster: Weak<Cluster>,
    /// `None` once it is confirmed.
    attempt: Mutex<Option<Attempt>>,
}

#[derive(Debug)]
struct Attempt {
    number: u32,
    began: Instant,
    catalog_version: u64,
    /// A table that is read twice is here twice.
    tables: Vec<TableId>,
    scans: usize,
    /// One for all ordinary tables of a database, so that they agree.
    snapshots: Vec<(DatabaseId, TableSnapshot)>,
    saw_new_one_phase: bool,
    saw_new_two_phase: bool,
    /// The newest version of the catalog that a transaction in the scans names.
    catalog_wanted: u64,
    pause: Option<Pause>,
}

/// Ends a pause on all nodes when dropped.
#[derive(Debug)]
struct Pause {
    cluster: Arc<Cluster>,
    id: LockId,
    runtime: Handle,
}

impl Cluster {
    /// Begins the view of a statement, before it looks up its tables.
    pub fn read_view(&self) -> ReadView {
        let attempt = Mutex::new(Some(Attempt::begin(self, 1, None)));
        ReadView { cluster: Weak::clone(&self.this), attempt }
    }

    async fn tell_coordinators(&self, request: &Request) {
        let Some(peers) = &self.peers else { return };
        let mut others: Vec<NodeId> = self.meta.catalog().nodes().map(|node| node.id).collect();
        others.retain(|node| *node != self.config.node);
        let told = others.into_iter().map(|node| async move {
            if let Err(error) = peers.ask(node, request, &[], 2 * DRAIN_PATIENCE).await {
                tracing::debug!(%node, %error, "a node does not hear of a pause of commits");
            }
        });
        join_all(told).await;
    }
}

impl ReadView {
    /// Returns whether the scans opened so far see the same transactions. If not, all must be opened again.
    /// Scans that are opened after a confirmation are checked table by table.
    ///
    /// # Errors
    /// Too many attempts.
    pub fn confirm(&self) -> BoxFuture<'_, Result<bool>> {
        let failed = self.attempt.lock().take().filter(Attempt::may_be_torn);
        match failed {
            None => Box::pin(std::future::ready(Ok(true))),
            Some(failed) => Box::pin(async move { self.begin_again(failed).await.map(|()| false) }),
        }
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.attempt.lock().is_none()
    }

    pub(crate) fn note_table(&self, table: TableId) {
        if let Some(attempt) = &mut *self.attempt.lock() {
            attempt.tables.push(table);
        }
    }

    /// Notes a scan that was just opened. Any delay makes its transactions look newer, which is safe.
    pub(crate) fn note_scan(&self, seen: SeenCommits) {
        if let Some(attempt) = &mut *self.attempt.lock() {
            let began = attempt.began;
            let is_new = |age: Option<Duration>| age.is_some_and(|age| age <= began.elapsed());
            attempt.scans += 1;
            attempt.saw_new_one_phase |= is_new(seen.one_phase);
            attempt.saw_new_two_phase |= is_new(seen.two_phase);
            attempt.catalog_wanted = attempt.catalog_wanted.max(seen.catalog_version);
        }
    }

    pub(crate) fn table_snapshot(&self, database: DatabaseId) -> Option<TableSnapshot> {
        self.attempt.lock().as_ref()?.snapshot_of(database)
    }

    /// Notes a snapshot that was just pinned. Returns the one to use: another may have been pinned meanwhile.
    pub(crate) fn note_table_snapshot(
        &self,
        database: DatabaseId,
        snapshot: TableSnapshot,
        seen: SeenCommits,
    ) -> TableSnapshot {
        if let Some(attempt) = &mut *self.attempt.lock() {
            if let Some(first) = attempt.snapshot_of(database) {
                return first;
            }
            attempt.snapshots.push((database, snapshot.clone()));
            attempt.tables.push(CONTROL_TABLE);
        }
        // A commit in one phase changes this table set alone, which is pinned only once.
        self.note_scan(SeenCommits { one_phase: None, ..seen });
        snapshot
    }

    async fn begin_again(&self, failed: Attempt) -> Result<()> {
        let Attempt { number, began, tables, mut pause, .. } = failed;
        let Some(cluster) = self.cluster.upgrade().filter(|_| number < ATTEMPTS_MAX) else {
            let message = format!("commits overlapped {number} attempts to read: try again");
            return Err(Error::Remote { kind: ErrorKind::Unavailable, message });
        };
        if number > 1 {
            let pause = pause.get_or_insert_with(|| Pause {
                cluster: Arc::clone(&cluster),
                id: cluster.held.lock_id(cluster.vnodes.session()),
                runtime: Handle::current(),
            });
            let lease = (LEASE + 2 * began.elapsed()).min(LEASE_MAX);
            let request = Request::PauseCommits { pause: pause.id, tables: tables.clone(), lease };
            tokio::join!(
                cluster.gate.pause(pause.id, tables, lease),
                cluster.tell_coordinators(&request)
            );
        }
        let mut known = failed.catalog_version;
        if failed.catalog_wanted > known.max(cluster.meta.catalog().version()) {
            if cluster.meta.wait_for_majority().await? < failed.catalog_wanted {
                // The catalog was put back to an older state, so there is nothing to wait for.
                known = failed.catalog_wanted;
            }
            cluster.meta.refresh().await;
        }
        let mut next = Attempt::begin(&cluster, number + 1, pause);
        next.catalog_version = next.catalog_version.max(known);
        *self.attempt.lock() = Some(next);
        Ok(())
    }
}

impl Attempt {
    fn begin(cluster: &Cluster, number: u32, pause: Option<Pause>) -> Self {
        Self {
            number,
            began: Instant::now(),
            catalog_version: cluster.meta.catalog().version(),
            tables: Vec::new(),
            scans: 0,
            snapshots: Vec::new(),
            saw_new_one_phase: false,
            saw_new_two_phase: false,
            catalog_wanted: 0,
            pause,
        }
    }

    fn snapshot_of(&self, database: DatabaseId) -> Option<TableSnapshot> {
        self.snapshots.iter().find(|(of, _)| *of == database).map(|(_, one)| one.clone())
    }

    fn may_be_torn(&self) -> bool {
        // The rest of a transaction may be in a bucket that this node did not know yet.
        self.catalog_wanted > self.catalog_version
            || (self.saw_new_two_phase && self.scans > 1)
            || (self.saw_new_one_phase && self.tables.len() > 1)
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.cluster.gate.leave(self.id);
        let (cluster, request) =
            (Arc::clone(&self.cluster), Request::ResumeCommits { pause: self.id });
        self.runtime.spawn(async move { cluster.tell_coordinators(&request).await });
    }
}
