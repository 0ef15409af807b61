//! Keeps a statement from seeing half a transaction, although its scans are pinned at different moments.
//!
//! A transaction that any replica set applied before the view began was prepared in all its sets by then, and scans
//! wait for what is prepared: they all see it. So the scans agree if none sees a transaction applied later. Otherwise
//! they are opened again, from the third attempt on with commits to their tables paused. No clocks are compared.
//!
//! Within one attempt, and after the last, each replica set is read at one moment (`read::moments`).

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use meta::Catalog;
use model::{DatabaseId, ErrorKind, NodeId, TableId, TableSchema, TenantId, TimeRange};
use parking_lot::Mutex;
use rowstore::CONTROL_TABLE;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tskv::SeenCommits;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::messages::{ReadRequest, SCAN_LEASE};
use crate::read::moments::Moments;
use crate::read::pinned_memory::{Pins, REPORT_INTERVAL};
use crate::read::table_snapshot::TableSnapshot;
use crate::read::{ReadFrom, ReadOptions, without_series};
use crate::rpc::{LockId, Response};
use crate::transaction::commit_gate::DRAIN_TIMEOUT;
use crate::transaction::messages::TransactionRequest;

const ATTEMPTS_MAX: u32 = 32;
/// A pause ends by itself after this long, plus twice the time that the last attempt took.
const LEASE: Duration = Duration::from_secs(1);
const LEASE_MAX: Duration = Duration::from_secs(10);
/// The most buckets of a table that are pinned because a statement may read them.
const ACTIVE_BUCKETS_MAX: usize = 32;
/// So many of the newest buckets count as active although this node has none of their vnodes open.
const RECENT_BUCKETS: usize = 4;
/// How long a statement waits for replica sets that it may not need.
const ANTICIPATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Shared by the scans of one statement while they are opened.
#[derive(Debug)]
pub struct ReadView {
    cluster: Weak<Cluster>,
    /// `None` once it is confirmed.
    attempt: Mutex<Option<Attempt>>,
    shared: Mutex<Arc<Shared>>,
    /// The tables that the statement may read while it runs. `CONTROL_TABLE` stands for ordinary ones.
    anticipated: Mutex<Vec<ExpectedScan>>,
}

/// What the scans of one attempt share, also those that are opened after its confirmation.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Buckets that it lacks hold nothing that was acknowledged before the attempt began.
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) moments: Moments,
    pub(crate) began: Instant,
    /// Whether a table was first read in some replica set after the confirmation.
    pub(crate) has_late_moments: AtomicBool,
    /// Whether a scan after the confirmation has seen a newer commit in two phases, as those with the catalog are.
    has_late_commits: AtomicBool,
    /// The databases that were pinned as a whole.
    fixed: OnceLock<Vec<DatabaseId>>,
    /// The ordinary tables of those, and of the databases that are anticipated.
    ordinary: Mutex<Vec<(DatabaseId, TableSnapshot)>>,
    /// Whether it has given up all that it had pinned.
    is_evicted: AtomicBool,
    /// The tables that were pinned for all times before the confirmation.
    whole_tables: OnceLock<Vec<TableId>>,
    /// Keeps the moments of other nodes while the statement runs. It ends with the view.
    renewal: Mutex<JoinSet<()>>,
}

impl Shared {
    fn begin(cluster: &Cluster) -> Arc<Self> {
        Arc::new(Self {
            catalog: cluster.meta.catalog(),
            moments: Moments::default(),
            began: Instant::now(),
            has_late_moments: AtomicBool::new(false),
            has_late_commits: AtomicBool::new(false),
            fixed: OnceLock::new(),
            ordinary: Mutex::default(),
            is_evicted: AtomicBool::new(false),
            whole_tables: OnceLock::new(),
            renewal: Mutex::default(),
        })
    }

    fn fix(&self, snapshots: Vec<(DatabaseId, TableSnapshot)>) {
        self.fixed.get_or_init(|| snapshots.iter().map(|(database, _)| *database).collect());
        *self.ordinary.lock() = snapshots;
    }

    /// Refuses a read that may have missed the pins. So it is called after they are looked up.
    pub(crate) fn check_not_evicted(&self) -> Result<()> {
        if self.is_evicted.load(Ordering::Acquire) { Err(Error::SnapshotEvicted) } else { Ok(()) }
    }

    /// Tells the nodes what the snapshot pins there, until it ends or one of them has no room for it.
    async fn report_pins(shared: Weak<Self>, cluster: Weak<Cluster>, snapshot: LockId) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let Some((shared, cluster)) = shared.upgrade().zip(cluster.upgrade()) else { return };
            let mut pins = Pins::default();
            shared.moments.add_pins(&mut pins);
            shared.ordinary.lock().iter().for_each(|(_, tables)| tables.add_pins(&mut pins));
            let mut has_room = cluster.held.memory.admit(&cluster, snapshot, pins.here);
            for (node, pins) in pins.elsewhere {
                let Some(peers) = &cluster.peers else { break };
                let request = ReadRequest::ReportPins { snapshot, pins };
                let answer = peers.ask(node, &request, &[], REPORT_INTERVAL).await;
                has_room &= !matches!(answer, Ok((Response::Busy, _)));
            }
            if !has_room {
                shared.is_evicted.store(true, Ordering::Release);
                shared.moments.clear();
                return shared.ordinary.lock().clear();
            }
        }
    }

    /// Refuses a scan that would miss rows which the view of a transaction has: they are in a newer table, or their bucket has expired.
    pub(crate) fn check_repeatable(
        &self,
        now: &Catalog,
        database: DatabaseId,
        table: TableId,
        times: TimeRange,
    ) -> Result<()> {
        let Some(tables) = self.fixed.get().and(self.whole_tables.get()) else { return Ok(()) };
        if tables.contains(&table)
            && self.catalog.buckets(database, times).iter().all(|old| stays(old, now))
        {
            return Ok(());
        }
        let name = now.table_by_id(table).map_or("", |one| &one.name);
        Err(Error::SnapshotOutdated { table: name.to_owned() })
    }

    /// Returns whether a table has taken the place of another since a statement began. Its moments lack those rows.
    pub(crate) fn precedes_rewrite(&self, now: &Catalog, table: TableId) -> bool {
        let (then, is_of_statement) = (&self.catalog, self.fixed.get().is_none());
        let replaces_another = |new: &Arc<TableSchema>| {
            let old = then.table_by_object_id(new.object_id()).filter(|old| !old.is_copy());
            old.or_else(|| then.relation(new.database, &new.name))
                .is_some_and(|old| old.id != table)
        };
        is_of_statement
            && then.table_by_id(table).is_none_or(|old| old.is_copy())
            && now.table_by_id(table).is_some_and(replaces_another)
    }

    fn has_database(&self, database: DatabaseId) -> bool {
        self.fixed.get().is_some_and(|all| all.contains(&database))
    }

    /// Returns whether all moments of a table are known to agree.
    pub(crate) fn has_whole(&self, database: DatabaseId, table: TableId) -> bool {
        self.has_database(database)
            || self.whole_tables.get().is_some_and(|all| all.contains(&table))
    }

    fn start_renewal(self: &Arc<Self>) {
        let (mut renewal, shared) = (self.renewal.lock(), Arc::downgrade(self));
        if renewal.is_empty() {
            renewal.spawn(async move {
                loop {
                    tokio::time::sleep(SCAN_LEASE / 3).await;
                    let Some(shared) = shared.upgrade() else { return };
                    shared.moments.renew().await;
                }
            });
        }
    }
}

#[derive(Debug)]
struct Attempt {
    number: u32,
    began: Instant,
    catalog_version: u64,
    /// A table that is read twice is here twice.
    tables: Vec<TableId>,
    /// The times of the scans of series tables.
    scanned_times: Vec<(DatabaseId, TimeRange)>,
    /// What the statement will scan while it runs.
    expected: Vec<ExpectedScan>,
    /// How many of the anticipated tables are pinned.
    anticipated_count: usize,
    scans: usize,
    /// One for all ordinary tables of a database, so that they agree.
    snapshots: Vec<(DatabaseId, TableSnapshot)>,
    saw_new_one_phase: bool,
    saw_new_two_phase: bool,
    /// The newest version of the catalog that a transaction in the scans names.
    catalog_wanted: u64,
    pause: Option<Pause>,
}

/// A scan that a statement opens while it runs, as a subquery does for each outer row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedScan {
    /// The table's database.
    pub database: DatabaseId,
    /// The table.
    pub table: TableId,
    /// The times to pin before the statement runs. Other replica sets are pinned when first read.
    pub times: TimeRange,
    /// Which replicas it reads.
    pub from: ReadFrom,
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
        ReadView {
            cluster: Weak::clone(&self.this),
            attempt,
            shared: Mutex::new(Shared::begin(self)),
            anticipated: Mutex::default(),
        }
    }

    async fn tell_coordinators(&self, request: &TransactionRequest) {
        let Some(peers) = &self.peers else { return };
        let mut others: Vec<NodeId> = self.meta.catalog().nodes().map(|node| node.id).collect();
        others.retain(|node| *node != self.config.node);
        let told = others.into_iter().map(|node| async move {
            if let Err(error) = peers.ask(node, request, &[], 2 * DRAIN_TIMEOUT).await {
                tracing::debug!(%node, %error, "a node does not hear of a pause of commits");
            }
        });
        join_all(told).await;
    }
}

impl ReadView {
    /// Returns whether its scans are being opened again, perhaps while commits wait.
    pub fn is_repeated(&self) -> bool {
        self.attempt.lock().as_ref().is_some_and(|attempt| attempt.number > 1)
    }

    /// Pins all replica sets of some databases. The caller makes sure that they agree, and that no
    /// transaction is in doubt there.
    pub(crate) async fn fixed(cluster: &Cluster, databases: &[DatabaseId]) -> Result<Self> {
        let (view, mut fixed) = (cluster.read_view(), Vec::new());
        for database in databases.iter().copied() {
            let (table, times, from) = (CONTROL_TABLE, TimeRange::ALL, ReadFrom::Leader);
            view.pin(vec![ExpectedScan { database, table, times, from }]).await?;
            fixed.push((database, cluster.table_snapshot(database, None).await?));
        }
        *view.attempt.lock() = None;
        view.shared().fix(fixed);
        view.shared().start_renewal();
        Ok(view)
    }

    /// Returns a confirmed view of some series tables for several queries, and the snapshots of the
    /// ordinary tables of some databases that agree with it.
    ///
    /// # Errors
    /// A replica set without a leader; too many attempts.
    pub async fn of_tables(
        cluster: &Cluster,
        series: &[(DatabaseId, TableId)],
        ordinary: &[DatabaseId],
    ) -> Result<(Self, Vec<(DatabaseId, TableSnapshot)>)> {
        let (view, times, from) = (cluster.read_view(), TimeRange::ALL, ReadFrom::Leader);
        // The view limits the attempts.
        loop {
            let mut snapshots = Vec::new();
            for &database in ordinary {
                snapshots.push((database, cluster.table_snapshot(database, Some(&view)).await?));
            }
            for &(database, table) in series {
                view.expect(ExpectedScan { database, table, times, from });
            }
            if view.confirm().await? {
                view.shared()
                    .whole_tables
                    .get_or_init(|| series.iter().map(|(_, id)| *id).collect());
                return Ok((view, snapshots));
            }
        }
    }

    /// Returns a view of all tables of a tenant, for all queries of a transaction.
    ///
    /// # Errors
    /// As [`Self::of_tables`].
    pub async fn of_tenant(cluster: &Cluster, tenant: TenantId) -> Result<Self> {
        let catalog = cluster.meta.catalog();
        let databases: Vec<_> = catalog.databases(tenant).map(|one| one.id).collect();
        let series: Vec<_> = databases
            .iter()
            .flat_map(|id| catalog.tables(*id))
            .map(|one| (one.database, one.id))
            .collect();
        let (view, snapshots) = Self::of_tables(cluster, &series, &databases).await?;
        let (shared, id) = (view.shared(), cluster.held.lock_id(cluster.vnodes.session()));
        shared.fix(snapshots);
        let reports = Shared::report_pins(Arc::downgrade(&shared), Weak::clone(&cluster.this), id);
        shared.renewal.lock().spawn(reports);
        Ok(view)
    }

    /// Returns whether it is the snapshot of a transaction, and not of a slot or a statement.
    pub fn is_of_transaction(&self) -> bool {
        let shared = self.shared();
        shared.fixed.get().and(shared.whole_tables.get()).is_some()
    }

    /// Returns the catalog as it was when the view was taken.
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.shared().catalog)
    }

    /// Returns whether the scans opened so far see the same transactions. If not, all must be opened again.
    /// A later scan reads at the same moments, unless it might then see a part of a transaction.
    ///
    /// # Errors
    /// Too many attempts.
    pub fn confirm(&self) -> BoxFuture<'_, Result<bool>> {
        let expected =
            self.attempt.lock().as_mut().map(|attempt| std::mem::take(&mut attempt.expected));
        if let Some(expected) = expected.filter(|expected| !expected.is_empty()) {
            return Box::pin(async move {
                self.pin(expected).await?;
                self.confirm().await
            });
        }
        let anticipated = self.attempt.lock().as_mut().map(|attempt| {
            let all = self.anticipated.lock();
            all[std::mem::replace(&mut attempt.anticipated_count, all.len())..].to_vec()
        });
        if let Some(scans) = anticipated.filter(|scans| !scans.is_empty()) {
            return Box::pin(async move {
                let pinned =
                    tokio::time::timeout(ANTICIPATION_TIMEOUT, self.pin_active(scans)).await;
                if !matches!(pinned, Ok(Ok(()))) {
                    tracing::debug!(?pinned, "replica sets are pinned when first read");
                }
                self.confirm().await
            });
        }
        let attempt = self.attempt.lock().take();
        let failed = attempt.filter(|attempt| {
            attempt.may_be_torn()
                || (attempt.tables.len() > 1 && self.has_lost_sealed_rows(attempt))
        });
        match failed {
            None => Box::pin(std::future::ready(Ok(true))),
            Some(failed) => Box::pin(async move { self.begin_again(failed).await.map(|()| false) }),
        }
    }

    /// Makes a later scan part of the view: its replica sets are pinned before the confirmation.
    pub fn expect(&self, scan: ExpectedScan) {
        if self.cluster.upgrade().is_some_and(|cluster| cluster.peers.is_some()) {
            self.shared().start_renewal();
        }
        if let Some(attempt) = &mut *self.attempt.lock()
            && !scan.times.is_empty()
            && !attempt.expected.contains(&scan)
        {
            attempt.expected.push(scan);
        }
    }

    /// Pins the active buckets of a table that the statement may read, before the confirmation. The
    /// others stay closed until they are read, and one that is unavailable fails no statement.
    pub fn anticipate(&self, table: &TableSchema, from: ReadFrom) {
        let (database, times) = (table.database, TimeRange::ALL);
        let table = if table.is_series() { table.id } else { CONTROL_TABLE };
        let (scan, mut all) =
            (ExpectedScan { database, table, times, from }, self.anticipated.lock());
        if !all.contains(&scan) {
            all.push(scan);
        }
    }

    async fn pin_active(&self, scans: Vec<ExpectedScan>) -> Result<()> {
        let (Some(cluster), shared) = (self.cluster.upgrade(), self.shared()) else {
            return Ok(());
        };
        if cluster.peers.is_some() {
            shared.start_renewal();
        }
        for scan in scans {
            if scan.table == CONTROL_TABLE {
                let tables = cluster.table_snapshot(scan.database, Some(self)).await?;
                shared.ordinary.lock().push((scan.database, tables));
                continue;
            }
            let active = active_times(&cluster, &shared.catalog, scan.database).into_iter();
            self.pin(active.map(|times| ExpectedScan { times, ..scan }).collect()).await?;
        }
        Ok(())
    }

    async fn pin(&self, expected: Vec<ExpectedScan>) -> Result<()> {
        let Some(cluster) = self.cluster.upgrade() else { return Ok(()) };
        for ExpectedScan { database, table, times, from } in expected {
            let options = ReadOptions { from, held: &[], view: Some(self) };
            cluster.scan_with(database, &without_series(table, times), options).await?;
        }
        Ok(())
    }

    /// Returns whether the moments of its first scans are final.
    pub fn is_confirmed(&self) -> bool {
        self.attempt.lock().is_none()
    }

    /// Returns whether it has pinned all tables of a database, as that of a transaction or a slot does.
    pub fn has_database(&self, database: DatabaseId) -> bool {
        self.shared().has_database(database)
    }

    /// Returns whether it has pinned a replica set only after its confirmation.
    pub fn has_late_moments(&self) -> bool {
        self.shared().has_late_moments.load(Ordering::Acquire)
    }

    /// Returns a catalog that has the commits which its scans have seen, also if this node lags.
    pub async fn newest_catalog(&self, cluster: &Cluster) -> Arc<Catalog> {
        if self.shared().has_late_commits.load(Ordering::Acquire) {
            cluster.meta.refresh().await;
        }
        cluster.meta.catalog()
    }

    /// Refuses to read a table at a newer moment if it has been rewritten or dropped since the view began.
    ///
    /// # Errors
    /// Storage may have removed its rows.
    pub fn check_not_replaced(&self, now: &Catalog, table: TableId) -> Result<()> {
        match self.shared().catalog.table_by_id(table) {
            Some(old) if now.table_by_id(table).is_none() => {
                Err(Error::SnapshotOutdated { table: old.name.clone() })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared.lock())
    }

    pub(crate) fn note_table(&self, database: DatabaseId, table: TableId, times: TimeRange) {
        if let Some(attempt) = &mut *self.attempt.lock() {
            attempt.tables.push(table);
            attempt.scanned_times.push((database, times));
        }
    }

    /// Returns whether a bucket of the scans has been dropped or downsampled since the attempt began. That counts as a
    /// commit, because a view has moved its rows to sealed states, which the statement may have read before.
    fn has_lost_sealed_rows(&self, attempt: &Attempt) -> bool {
        let Some(now) = self.cluster.upgrade().map(|cluster| cluster.meta.catalog()) else {
            return false;
        };
        let then = self.catalog();
        let has_expired = |old: &Arc<meta::Bucket>| !stays(old, &now);
        then.version() != now.version()
            && attempt.scanned_times.iter().any(|&(database, times)| {
                now.views(database).any(|view| now.sealed_age(view).is_some())
                    && then.buckets(database, times).iter().any(has_expired)
            })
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
            return;
        }
        let shared = self.shared();
        if seen.two_phase.is_some_and(|age| age <= shared.began.elapsed()) {
            shared.has_late_commits.store(true, Ordering::Release);
        }
    }

    pub(crate) fn table_snapshot(&self, database: DatabaseId) -> Option<TableSnapshot> {
        let shared = self.shared();
        let fixed = shared
            .ordinary
            .lock()
            .iter()
            .find(|(id, _)| *id == database)
            .map(|(_, tables)| tables.clone());
        fixed.or_else(|| self.attempt.lock().as_ref()?.snapshot_of(database))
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
            return Err(Error::of_kind(ErrorKind::Unavailable, message));
        };
        if number > 1 {
            let pause = pause.get_or_insert_with(|| Pause {
                cluster: Arc::clone(&cluster),
                id: cluster.held.lock_id(cluster.vnodes.session()),
                runtime: Handle::current(),
            });
            let lease = (LEASE + 2 * began.elapsed()).min(LEASE_MAX);
            let request =
                TransactionRequest::PauseCommits { pause: pause.id, tables: tables.clone(), lease };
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
        *self.shared.lock() = Shared::begin(&cluster);
        *self.attempt.lock() = Some(next);
        Ok(())
    }
}

/// Returns whether a bucket of an older catalog has been neither dropped nor downsampled.
fn stays(old: &meta::Bucket, now: &Catalog) -> bool {
    now.bucket(old.id).is_some_and(|new| new.thin == old.thin)
}

/// Returns the times of the buckets that are likely to be written: a write leaves its vnodes open.
fn active_times(cluster: &Cluster, catalog: &Catalog, database: DatabaseId) -> Vec<TimeRange> {
    let open = cluster.vnodes.open_now();
    let open: HashSet<_> = open.iter().map(|(_, hosted)| hosted.replica.vnode.id()).collect();
    let buckets = catalog.buckets(database, TimeRange::ALL);
    let active = buckets.iter().rev().enumerate().filter(|(age, bucket)| {
        let mut vnodes = bucket.replica_sets.iter().flat_map(|set| &set.vnodes);
        *age < RECENT_BUCKETS || vnodes.any(|vnode| open.contains(&vnode.id))
    });
    let mut times: Vec<_> =
        active.take(ACTIVE_BUCKETS_MAX).map(|(_, bucket)| bucket.times).collect();
    // Adjacent buckets are pinned together.
    times.dedup_by(|earlier, later| {
        let is_adjacent = earlier.max.checked_add(1) == Some(later.min);
        later.min = if is_adjacent { earlier.min } else { later.min };
        is_adjacent
    });
    times
}

impl Attempt {
    fn begin(cluster: &Cluster, number: u32, pause: Option<Pause>) -> Self {
        Self {
            number,
            began: Instant::now(),
            catalog_version: cluster.meta.catalog().version(),
            tables: Vec::new(),
            scanned_times: Vec::new(),
            expected: Vec::new(),
            anticipated_count: 0,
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
            (Arc::clone(&self.cluster), TransactionRequest::ResumeCommits { pause: self.id });
        self.runtime.spawn(async move { cluster.tell_coordinators(&request).await });
    }
}
