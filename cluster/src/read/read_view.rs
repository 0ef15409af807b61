//! Gives all scans of a statement one snapshot (`read::snapshot`), unless they read a single replica set.
//!
//! A statement opens its first scans and asks for their *confirmation*. If that fails, it opens them again, in another
//! *attempt*. Scans after the confirmation are *late*: they cannot be repeated, so their snapshot must last.
//!
//! A view without snapshots pins each replica set when it first reads it (`read::moments`), and `read::ages` checks its
//! scans. So it is for stale reads, for readers that keep a position of each set, and beside a node of 0.5.0.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Formats};
use model::{DatabaseId, ErrorKind, ReplicaSetId, TableId, TableSchema, TenantId, TimeRange};
use parking_lot::Mutex;
use rowstore::CONTROL_TABLE;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tskv::SeenCommits;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::ages::{NewCommits, Pause};
use crate::read::messages::SCAN_LEASE;
use crate::read::moments::Moments;
use crate::read::pinned_memory::REPORT_INTERVAL;
use crate::read::snapshot::Snapshot;
use crate::read::table_snapshot::TableSnapshot;
use crate::read::{ReadFrom, ReadOptions, without_series};

const ATTEMPTS_MAX: u32 = 32;
/// So many attempts follow each other at once. Later ones give a node the time to be heard of again.
const QUICK_ATTEMPTS: u32 = 3;
/// Each of those waits this much longer than the one before.
const PAUSE_STEP: Duration = Duration::from_millis(10);

/// Shared by the scans of one statement while they are opened.
#[derive(Debug)]
pub struct ReadView {
    cluster: Weak<Cluster>,
    /// Whether it may take a snapshot.
    has_snapshots: bool,
    /// Whether it takes one even if its first scan reads a single replica set.
    expects_several_sets: AtomicBool,
    /// The tenant of its late scans.
    late_scans: OnceLock<TenantId>,
    /// `None` once it is confirmed.
    attempt: Mutex<Option<Attempt>>,
    shared: Mutex<Arc<Shared>>,
}

/// What the scans of one attempt share, also those that are opened after its confirmation.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Buckets that it lacks hold nothing that was acknowledged before the attempt began.
    pub(crate) catalog: Arc<Catalog>,
    /// It ends with the confirmation, unless late scans are expected.
    snapshot: Mutex<Option<Arc<Snapshot>>>,
    /// Held while that is taken.
    taking: tokio::sync::Mutex<()>,
    pub(crate) moments: Moments,
    pub(crate) began: Instant,
    /// Whether a late scan may have read rows that are newer than the catalog.
    pub(crate) has_late_moments: AtomicBool,
    /// Whether a scan after the confirmation has seen a newer commit in two phases, as those with the catalog are.
    has_late_commits: AtomicBool,
    /// The databases that it has as a whole.
    fixed: OnceLock<Vec<DatabaseId>>,
    /// The ordinary tables that its late scans read.
    ordinary: Mutex<Vec<(DatabaseId, TableSnapshot)>>,
    /// Whether it has given up all that it had pinned.
    is_evicted: AtomicBool,
    /// The tables that it has for all times.
    whole_tables: OnceLock<Vec<TableId>>,
    /// Keeps its leases while the statement runs. It ends with the view.
    renewal: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct Attempt {
    number: u32,
    /// The version of the catalog that is known to need no waiting for.
    catalog_version: u64,
    /// A table that is read twice is here twice.
    tables: Vec<TableId>,
    /// The times of the scans of series tables.
    scanned_times: Vec<(DatabaseId, TimeRange)>,
    /// One for all ordinary tables of a database, so that they agree.
    ordinary: Vec<(DatabaseId, TableSnapshot)>,
    /// What it has read without a snapshot, although it may take one.
    direct: Option<DirectRead>,
    /// Whether a scan is known to disagree with the others.
    is_spoiled: bool,
    /// Whether its snapshot has waited for large commits.
    has_waited: bool,
    new_commits: NewCommits,
    /// The newest version of the catalog that a transaction in the scans names.
    catalog_wanted: u64,
    pause: Option<Pause>,
}

/// The scans of an attempt that needs no snapshot: they read at most one replica set, at one log index.
#[derive(Clone, Copy, Debug, Default)]
struct DirectRead {
    set: Option<ReplicaSetId>,
    applied: Option<u64>,
}

impl Shared {
    fn begin(cluster: &Cluster) -> Arc<Self> {
        Arc::new(Self {
            catalog: cluster.meta.catalog(),
            snapshot: Mutex::default(),
            taking: tokio::sync::Mutex::default(),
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

    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.lock().clone()
    }

    /// Returns its snapshot, if that has a database.
    pub(crate) fn snapshot_of(&self, now: &Catalog, database: DatabaseId) -> Option<Arc<Snapshot>> {
        let tenant = now.database_by_id(database)?.tenant;
        self.snapshot().filter(|snapshot| snapshot.tenant == tenant)
    }

    /// Returns the catalog that goes with its rows.
    fn catalog_of_rows(&self) -> Arc<Catalog> {
        Arc::clone(self.snapshot.lock().as_ref().map_or(&self.catalog, |own| &own.catalog))
    }

    /// Refuses a read that may have missed the pins. So it is called after they are looked up.
    pub(crate) fn check_not_evicted(&self) -> Result<()> {
        if self.is_evicted.load(Ordering::Acquire) { Err(Error::SnapshotEvicted) } else { Ok(()) }
    }

    /// Refuses a scan that would miss rows which the view of a transaction has: they are in a newer table, or their
    /// bucket has expired. A snapshot keeps a dropped bucket, but a view would show its rows as sealed states too.
    pub(crate) fn check_repeatable(
        &self,
        now: &Catalog,
        database: DatabaseId,
        table: TableId,
        times: TimeRange,
    ) -> Result<()> {
        let Some(tables) = self.fixed.get().and(self.whole_tables.get()) else { return Ok(()) };
        let is_kept = |old: &meta::Bucket| {
            now.bucket(old.id).is_none() && self.snapshot().is_some() && !seals(now, database)
        };
        let buckets = self.catalog_of_rows().buckets(database, times);
        if tables.contains(&table) && buckets.iter().all(|old| stays(old, now) || is_kept(old)) {
            return Ok(());
        }
        Err(outdated(now, table))
    }

    /// Returns whether a table has taken the place of another since a statement began. Its moments lack those rows.
    pub(crate) fn precedes_rewrite(&self, now: &Catalog, table: TableId) -> bool {
        let (then, is_of_statement) = (self.catalog_of_rows(), self.fixed.get().is_none());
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

    fn start_renewal(self: &Arc<Self>, cluster: &Weak<Cluster>) {
        let mut renewal = self.renewal.lock();
        if renewal.is_empty() {
            renewal.spawn(Self::keep_leases(Arc::downgrade(self), Weak::clone(cluster)));
        }
    }

    /// Renews its snapshot and its moments, until it ends or a node has no room for it.
    async fn keep_leases(shared: Weak<Self>, cluster: Weak<Cluster>) {
        let mut moments_renewed = Instant::now();
        loop {
            sleep(REPORT_INTERVAL).await;
            let Some((shared, cluster)) = shared.upgrade().zip(cluster.upgrade()) else { return };
            if let Some(snapshot) = shared.snapshot()
                && !snapshot.renew(&cluster).await
            {
                shared.is_evicted.store(true, Ordering::Release);
                snapshot.end();
                shared.moments.clear();
                return shared.ordinary.lock().clear();
            }
            if moments_renewed.elapsed() >= SCAN_LEASE / 3 {
                moments_renewed = Instant::now();
                shared.moments.renew().await;
            }
        }
    }
}

impl Cluster {
    /// Begins the view of a statement, before it looks up its tables.
    pub fn read_view(&self) -> ReadView {
        self.read_view_from(ReadFrom::Leader)
    }

    /// Does the same for a session that may allow stale reads.
    pub fn read_view_from(&self, from: ReadFrom) -> ReadView {
        let are_kept = self.peers.is_none() || self.meta.catalog().uses_formats(Formats::SNAPSHOTS);
        ReadView::begin(self, are_kept && !from.may_lag())
    }

    /// Begins a view that takes no snapshot: it sees each replica set as that is when it first reads it.
    pub fn pinning_view(&self) -> ReadView {
        ReadView::begin(self, false)
    }
}

/// Views for several statements.
impl ReadView {
    /// Pins all replica sets of some databases. The caller makes sure that they agree, and that no
    /// transaction is in doubt there.
    pub(crate) async fn fixed(cluster: &Cluster, databases: &[DatabaseId]) -> Result<Self> {
        let (view, mut ordinary) = (cluster.pinning_view(), Vec::new());
        for database in databases.iter().copied() {
            view.pin(cluster, database, CONTROL_TABLE).await?;
            ordinary.push((database, cluster.table_snapshot(database, None).await?));
        }
        *view.attempt.lock() = None;
        view.fix(databases.to_vec(), ordinary);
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
        let (view, catalog) = (cluster.read_view(), cluster.meta.catalog());
        if let Some(database) = series.first().and_then(|(id, _)| catalog.database_by_id(*id)) {
            view.expect_late_scans(database.tenant);
        }
        // The view limits the attempts.
        loop {
            let mut snapshots = Vec::new();
            for &database in ordinary {
                snapshots.push((database, cluster.table_snapshot(database, Some(&view)).await?));
            }
            for &(database, table) in series {
                view.pin(cluster, database, table).await?;
            }
            if view.confirm().await? {
                let tables = || series.iter().map(|(_, id)| *id).collect();
                view.shared().whole_tables.get_or_init(tables);
                return Ok((view, snapshots));
            }
        }
    }

    /// Returns a view of all tables of a tenant, for all queries of a transaction.
    ///
    /// # Errors
    /// As [`Self::of_tables`].
    pub async fn of_tenant(cluster: &Cluster, tenant: TenantId) -> Result<Self> {
        let view = cluster.read_view();
        if view.expect_late_scans(tenant) {
            while !view.confirm().await? {}
        }
        let catalog = view.shared().catalog_of_rows();
        let databases: Vec<_> = catalog.databases(tenant).map(|one| one.id).collect();
        let tables = databases.iter().flat_map(|id| catalog.tables(*id));
        let series: Vec<_> = tables.map(|one| (one.database, one.id)).collect();
        let (view, ordinary) = match view.has_snapshots {
            true => (view, Vec::new()),
            false => Self::of_tables(cluster, &series, &databases).await?,
        };
        view.shared().whole_tables.get_or_init(|| series.iter().map(|(_, id)| *id).collect());
        view.fix(databases, ordinary);
        Ok(view)
    }

    async fn pin(&self, cluster: &Cluster, database: DatabaseId, table: TableId) -> Result<()> {
        let options = ReadOptions { view: Some(self), ..ReadOptions::default() };
        cluster.scan_with(database, &without_series(table, TimeRange::ALL), options).await.map(drop)
    }

    fn fix(&self, databases: Vec<DatabaseId>, ordinary: Vec<(DatabaseId, TableSnapshot)>) {
        let shared = self.shared();
        shared.fixed.get_or_init(|| databases);
        *shared.ordinary.lock() = ordinary;
        shared.start_renewal(&self.cluster);
    }

    /// Returns whether it is the snapshot of a transaction, and not of a slot or a statement.
    pub fn is_of_transaction(&self) -> bool {
        let shared = self.shared();
        shared.fixed.get().and(shared.whole_tables.get()).is_some()
    }

    /// Returns whether it has all tables of a database, as that of a transaction or a slot does.
    pub fn has_database(&self, database: DatabaseId) -> bool {
        self.shared().has_database(database)
    }
}

/// The attempts of a statement.
impl ReadView {
    fn begin(cluster: &Cluster, has_snapshots: bool) -> Self {
        let shared = Shared::begin(cluster);
        Self {
            cluster: Weak::clone(&cluster.this),
            has_snapshots,
            // A node without peers takes a snapshot for less than another attempt might cost.
            expects_several_sets: AtomicBool::new(cluster.peers.is_none()),
            late_scans: OnceLock::new(),
            attempt: Mutex::new(Some(Attempt::begin(1, shared.catalog.version(), None))),
            shared: Mutex::new(shared),
        }
    }

    /// Spares an attempt by saying, before the first scan, that others will read further replica sets.
    pub fn expect_several_sets(&self) {
        self.expects_several_sets.store(true, Ordering::Release);
    }

    /// Says, before the confirmation, that scans of a tenant will follow it. Returns whether they get its snapshot.
    pub fn expect_late_scans(&self, tenant: TenantId) -> bool {
        if self.is_confirmed() {
            return false;
        }
        self.expect_several_sets();
        self.late_scans.get_or_init(|| tenant);
        self.shared().start_renewal(&self.cluster);
        self.has_snapshots
    }

    /// Returns the snapshot in which some replica sets of a database are read; `None` if they are read as they are.
    pub(crate) async fn snapshot_for(
        &self,
        cluster: &Cluster,
        database: DatabaseId,
        sets: &[ReplicaSetId],
    ) -> Result<Option<Arc<Snapshot>>> {
        let (shared, catalog) = (self.shared(), cluster.meta.catalog());
        if self.has_snapshots
            && !self.is_confirmed()
            && let Some(tenant) = catalog.database_by_id(database).map(|one| one.tenant)
        {
            let _alone = shared.taking.lock().await;
            if shared.snapshot().is_none() && self.needs_snapshot(sets) {
                self.take_snapshot(cluster, &shared, tenant).await?;
            }
        }
        Ok(shared.snapshot_of(&catalog, database))
    }

    /// Notes a read that can do without a snapshot, or that comes too late for one.
    fn needs_snapshot(&self, sets: &[ReplicaSetId]) -> bool {
        let Some(attempt) = &mut *self.attempt.lock() else { return false };
        let only = attempt.direct.and_then(|direct| direct.set).or(sets.first().copied());
        let is_one = sets.iter().all(|set| Some(*set) == only);
        if attempt.direct.is_none()
            && (!is_one || self.expects_several_sets.load(Ordering::Acquire))
        {
            return true;
        }
        attempt.direct.get_or_insert_default().set = only;
        attempt.is_spoiled |= !is_one;
        false
    }

    async fn take_snapshot(
        &self,
        cluster: &Cluster,
        shared: &Shared,
        tenant: TenantId,
    ) -> Result<()> {
        let late_scans = self.late_scans.get().copied();
        let snapshot =
            Snapshot::take(cluster, late_scans.unwrap_or(tenant), late_scans.is_some()).await?;
        if let Some(attempt) = &mut *self.attempt.lock() {
            attempt.catalog_version = attempt.catalog_version.max(snapshot.catalog.version());
            attempt.has_waited = late_scans.is_some();
        }
        *shared.snapshot.lock() = Some(Arc::new(snapshot));
        Ok(())
    }

    /// Has the confirmation fail. Returns false if it is too late for that.
    pub(crate) fn spoil(&self) -> bool {
        self.attempt.lock().as_mut().map(|attempt| attempt.is_spoiled = true).is_some()
    }

    /// Returns whether the scans opened so far see the same commits. If not, all must be opened again.
    ///
    /// # Errors
    /// Too many attempts.
    pub fn confirm(&self) -> BoxFuture<'_, Result<bool>> {
        let (Some(cluster), shared) = (self.cluster.upgrade(), self.shared()) else {
            return Box::pin(std::future::ready(Err(Error::internal("the node stopped"))));
        };
        let late_scans = self.late_scans.get().copied().filter(|_| self.has_snapshots);
        let has_read_nothing = self.attempt.lock().as_ref().is_some_and(|it| it.direct.is_none());
        if let Some(tenant) = late_scans.filter(|_| has_read_nothing && shared.snapshot().is_none())
        {
            return Box::pin(async move {
                self.take_snapshot(&cluster, &shared, tenant).await?;
                self.confirm().await
            });
        }
        let Some(attempt) = self.attempt.lock().take() else {
            return Box::pin(std::future::ready(Ok(true)));
        };
        if self.has_failed(&attempt, &shared, &cluster.meta.catalog()) {
            *shared.snapshot.lock() = None;
            return Box::pin(async move {
                self.begin_again(cluster, attempt, shared.began).await.map(|()| false)
            });
        }
        match self.late_scans.get() {
            Some(_) => *shared.ordinary.lock() = attempt.ordinary,
            None => *shared.snapshot.lock() = None,
        }
        Box::pin(std::future::ready(Ok(true)))
    }

    fn has_failed(&self, attempt: &Attempt, shared: &Shared, now: &Catalog) -> bool {
        let (then, has_late_scans) = (&shared.catalog, self.late_scans.get().is_some());
        let may_disagree = match shared.snapshot() {
            Some(snapshot) => {
                // Late scans are planned with the earlier catalog.
                let is_newer = snapshot.catalog.version() != then.version();
                let cannot_last = (snapshot.has_large_commit && !attempt.has_waited)
                    || (is_newer && attempt.number < QUICK_ATTEMPTS);
                has_late_scans && cannot_last
            }
            // An earlier commit may lie in a bucket that was created meanwhile.
            None if self.has_snapshots => {
                attempt.direct.is_some() && (has_late_scans || now.version() != then.version())
            }
            None => attempt.new_commits.may_be_torn(attempt.tables.len()),
        };
        may_disagree
            || attempt.is_spoiled
            // The rest of a transaction may be in a bucket that this node did not know yet.
            || attempt.catalog_wanted > attempt.catalog_version
            || (attempt.tables.len() > 1 && attempt.has_lost_sealed_rows(then, now))
    }

    async fn begin_again(
        &self,
        cluster: Arc<Cluster>,
        failed: Attempt,
        began: Instant,
    ) -> Result<()> {
        let Attempt { number, tables, mut pause, .. } = failed;
        if number >= ATTEMPTS_MAX {
            let message = format!("{number} attempts to read saw no consistent state: try again");
            return Err(Error::of_kind(ErrorKind::Unavailable, message));
        }
        if self.has_snapshots && number >= QUICK_ATTEMPTS {
            sleep(PAUSE_STEP * number).await;
        } else if !self.has_snapshots && number > 1 {
            let pause = pause.get_or_insert_with(|| Pause::new(Arc::clone(&cluster)));
            pause.extend(tables, began.elapsed()).await;
        }
        let mut known = failed.catalog_version;
        if failed.catalog_wanted > known.max(cluster.meta.catalog().version()) {
            if cluster.meta.wait_for_majority().await? < failed.catalog_wanted {
                // The catalog was put back to an older state, so there is nothing to wait for.
                known = failed.catalog_wanted;
            }
            cluster.meta.refresh().await;
        }
        self.expect_several_sets();
        let shared = Shared::begin(&cluster);
        // Its scans may take longer to open than a lease lasts.
        shared.start_renewal(&self.cluster);
        let next = Attempt::begin(number + 1, known.max(shared.catalog.version()), pause);
        *self.shared.lock() = shared;
        *self.attempt.lock() = Some(next);
        Ok(())
    }

    /// Returns whether its first scans are final.
    pub fn is_confirmed(&self) -> bool {
        self.attempt.lock().is_none()
    }

    /// Returns whether its scans are being opened again, perhaps while commits wait.
    pub fn is_repeated(&self) -> bool {
        !self.has_snapshots && self.attempt.lock().as_ref().is_some_and(|it| it.number > 1)
    }
}

/// What scans ask, and tell.
impl ReadView {
    /// Returns the catalog as it was when the view was taken.
    pub fn catalog(&self) -> Arc<Catalog> {
        let shared = self.shared();
        match shared.fixed.get() {
            Some(_) => shared.catalog_of_rows(),
            None => Arc::clone(&shared.catalog),
        }
    }

    /// Returns the catalog of the snapshot that a scan would read now, if that is a late one.
    pub fn catalog_of_late_scans(&self) -> Option<Arc<Catalog>> {
        let snapshot = self.is_confirmed().then(|| self.shared().snapshot()).flatten()?;
        Some(Arc::clone(&snapshot.catalog))
    }

    /// Returns whether a late scan may have read rows that are newer than its catalog.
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

    /// Notes a scan that was just opened.
    pub(crate) fn note_scan(&self, seen: SeenCommits) {
        let shared = self.shared();
        if let Some(attempt) = &mut *self.attempt.lock() {
            attempt.new_commits.note(seen, shared.began.elapsed());
            attempt.catalog_wanted = attempt.catalog_wanted.max(seen.catalog_version);
            if let Some(direct) = &mut attempt.direct {
                attempt.is_spoiled |= *direct.applied.get_or_insert(seen.applied) != seen.applied;
            }
        } else if seen.two_phase.is_some_and(|age| age <= shared.began.elapsed()) {
            shared.has_late_commits.store(true, Ordering::Release);
        }
    }

    pub(crate) fn table_snapshot(&self, database: DatabaseId) -> Option<TableSnapshot> {
        let lasting = tables_of(&self.shared().ordinary.lock(), database);
        lasting.or_else(|| tables_of(&self.attempt.lock().as_ref()?.ordinary, database))
    }

    /// Notes ordinary tables that were just pinned. Returns those to use: others may have been pinned meanwhile.
    pub(crate) fn note_table_snapshot(
        &self,
        database: DatabaseId,
        tables: TableSnapshot,
        seen: Option<SeenCommits>,
    ) -> TableSnapshot {
        let shared = self.shared();
        if let Some(attempt) = &mut *self.attempt.lock() {
            if let Some(first) = tables_of(&attempt.ordinary, database) {
                return first;
            }
            attempt.ordinary.push((database, tables.clone()));
            attempt.tables.push(CONTROL_TABLE);
        } else if self.late_scans.get().is_some() {
            shared.ordinary.lock().push((database, tables.clone()));
        }
        // A commit in one phase changes this table set alone, which is pinned only once.
        if let Some(seen) = seen {
            self.note_scan(SeenCommits { one_phase: None, ..seen });
        }
        tables
    }
}

impl Attempt {
    fn begin(number: u32, catalog_version: u64, pause: Option<Pause>) -> Self {
        Self {
            number,
            catalog_version,
            tables: Vec::new(),
            scanned_times: Vec::new(),
            ordinary: Vec::new(),
            direct: None,
            is_spoiled: false,
            has_waited: false,
            new_commits: NewCommits::default(),
            catalog_wanted: 0,
            pause,
        }
    }

    /// Returns whether a bucket of the scans has been dropped or downsampled since the attempt began. That counts as a
    /// commit, because a view has moved its rows to sealed states, which the statement may have read before.
    fn has_lost_sealed_rows(&self, then: &Catalog, now: &Catalog) -> bool {
        then.version() != now.version()
            && self.scanned_times.iter().any(|&(database, times)| {
                seals(now, database)
                    && then.buckets(database, times).iter().any(|old| !stays(old, now))
            })
    }
}

fn tables_of(all: &[(DatabaseId, TableSnapshot)], database: DatabaseId) -> Option<TableSnapshot> {
    all.iter().find(|(of, _)| *of == database).map(|(_, tables)| tables.clone())
}

/// Returns whether a bucket of an older catalog has been neither dropped nor downsampled.
fn stays(old: &meta::Bucket, now: &Catalog) -> bool {
    now.bucket(old.id).is_some_and(|new| new.thin == old.thin)
}

/// Returns whether a view of a database outlives its rows.
fn seals(catalog: &Catalog, database: DatabaseId) -> bool {
    catalog.views(database).any(|view| catalog.sealed_age(view).is_some())
}

/// Returns the error of a scan whose snapshot lacks rows of a table.
pub(crate) fn outdated(catalog: &Catalog, table: TableId) -> Error {
    let name = catalog.table_by_id(table).map_or("", |one| &one.name);
    Error::SnapshotOutdated { table: name.to_owned() }
}
