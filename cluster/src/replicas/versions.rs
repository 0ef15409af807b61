//! This node's part in snapshots: it stamps the entries that its vnodes apply, and keeps their earlier versions.
//!
//! A snapshot is a stamp, and has the entries with stamps up to it. An entry gets its stamp when it is about to be
//! applied: one more than the highest snapshot that was marked here. Stamps are neither logged nor stored.
//!
//! Invariant: from a snapshot's mark to its release, no vnode of its tenant acknowledges an entry with a higher stamp,
//! or else the release says so. Before a vnode applies such an entry, its version is kept.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meta::Catalog;
use model::{BucketId, TableId, TableSchema, TenantId, VnodeId};
use parking_lot::Mutex;
use replication::EntryId;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;
use tskv::{CommitStamp, Snapshot, Vnode};

use crate::error::{Error, Result};
use crate::rpc::LockId;

/// A snapshot that nobody renews ends after this long.
const LEASE: Duration = Duration::from_secs(60);
/// One that is not released ends this long after its hold.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The snapshots that this node takes part in.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The highest stamp of a snapshot.
    marked: u64,
    /// The highest stamp of an entry that was let through.
    applied: u64,
    snapshots: BTreeMap<LockId, Registration>,
    /// Outlives the openings of each vnode.
    vnodes: HashMap<VnodeId, Arc<VnodeStamps>>,
    /// The vnodes that have a large transaction in doubt.
    large_commits: HashMap<VnodeId, TenantId>,
}

#[derive(Debug)]
struct Registration {
    mark: Mark,
    /// The catalog of this node at the mark. Storage removes nothing that it has.
    catalog: Arc<Catalog>,
    hold_until: Instant,
    /// Whether an entry has passed because the hold had run out.
    is_breached: bool,
    release: Option<Arc<Release>>,
    lease_until: Instant,
    kept: HashMap<VnodeId, Kept>,
}

#[derive(Debug)]
struct Kept {
    version: Arc<Snapshot>,
    proof: Proof,
}

/// Whether a version has all that its replica set had acknowledged when the snapshot was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// It has, unless an entry of another leader is yet to come.
    Pending,
    Complete,
    /// An entry of another leader has followed, which that leader may have acknowledged in time.
    Impossible,
}

/// The first message about a snapshot.
// FORMAT: docs/formats/rpc.md, v4
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) tenant: TenantId,
    pub(crate) stamp: u64,
    /// After so long, entries pass without a release.
    pub(crate) hold: Duration,
}

/// The second message: what decides whether a commit in several replica sets belongs to the snapshot.
// FORMAT: docs/formats/rpc.md, v4
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Release {
    pub(crate) stamp: u64,
    pub(crate) catalog_version: u64,
    /// The sessions of the nodes that were marked.
    pub(crate) sessions: Vec<u64>,
}

/// A stamp, and the session of the node that gave it.
// FORMAT: docs/formats/rpc.md, v4
pub(crate) type Stamp = (u64, u64);

/// The version of a vnode in a snapshot.
pub(crate) struct Version {
    pub(crate) rows: Arc<Snapshot>,
    pub(crate) release: Arc<Release>,
}

/// Stamps the entries of one vnode.
#[derive(Debug)]
pub(crate) struct VnodeStamps {
    id: VnodeId,
    tenant: TenantId,
    /// The end of its log when this process first opened it. Entries up to there are in all snapshots.
    inherited: EntryId,
    /// The last index that was let through. It is locked from an entry's stamp until it is applied.
    turn: tokio::sync::Mutex<u64>,
    /// The stamp of the last entry that it has led.
    last_stamp: AtomicU64,
}

/// Keeps versions from being taken while an entry is applied.
pub(crate) type Turn<'a> = tokio::sync::MutexGuard<'a, u64>;

impl Release {
    /// Returns whether a commit belongs to the snapshot; `None` if that cannot be told.
    pub(crate) fn includes(&self, commit: &CommitStamp) -> Option<bool> {
        // The stamps of a node that was not marked mean nothing.
        if !commit.sessions.iter().all(|session| self.sessions.contains(session)) {
            return None;
        }
        if commit.stamp > self.stamp {
            return Some(false);
        }
        match commit.catalog_versions {
            None => Some(true),
            Some((_, having)) if having <= self.catalog_version => Some(true),
            Some((lacking, _)) => (self.catalog_version <= lacking).then_some(false),
        }
    }
}

impl VnodeStamps {
    /// Returns a stamp that none of the entries exceeds which it has acknowledged.
    pub(crate) fn last_stamp(&self) -> u64 {
        self.last_stamp.load(Ordering::Acquire)
    }
}

impl State {
    /// Returns the snapshots that lack an entry of a vnode.
    fn lacking(
        &mut self,
        vnode: &VnodeStamps,
        stamp: u64,
    ) -> impl Iterator<Item = &mut Registration> {
        let (tenant, all) = (vnode.tenant, self.snapshots.values_mut());
        all.filter(move |one| one.mark.tenant == tenant && one.mark.stamp < stamp)
    }

    fn register(&mut self, id: LockId, mark: Mark, catalog: Arc<Catalog>) -> &mut Registration {
        let now = Instant::now();
        self.marked = self.marked.max(mark.stamp);
        self.snapshots.entry(id).or_insert(Registration {
            mark,
            catalog,
            hold_until: now + mark.hold,
            is_breached: false,
            release: None,
            // A mark may arrive after its reader has given up.
            lease_until: now + mark.hold + RELEASE_TIMEOUT,
            kept: HashMap::new(),
        })
    }

    fn has_large_commit(&self, tenant: TenantId) -> bool {
        self.large_commits.values().any(|of| *of == tenant)
    }
}

/// The life of a snapshot.
impl Versions {
    /// Returns the lowest stamp that is above all snapshots and entries of this node.
    pub(crate) fn next_stamp(&self) -> u64 {
        self.state.lock().marked + 1
    }

    /// Registers a snapshot, and holds back newer entries. Returns whether its tenant has a large commit in doubt.
    ///
    /// # Errors
    /// A stamp that would be accepted, if an entry with a higher one than the mark's was applied.
    pub(crate) fn mark(
        &self,
        id: LockId,
        mark: Mark,
        catalog: Arc<Catalog>,
    ) -> std::result::Result<bool, u64> {
        let mut state = self.state.lock();
        if state.applied > mark.stamp {
            return Err(state.marked + 1);
        }
        state.register(id, mark, catalog);
        Ok(state.has_large_commit(mark.tenant))
    }

    /// Lets entries pass again. Returns whether none has passed since the mark.
    pub(crate) fn release(&self, id: LockId, release: Release) -> bool {
        let has_held = self.state.lock().snapshots.get_mut(&id).is_some_and(|one| {
            (one.release, one.lease_until) = (Some(Arc::new(release)), Instant::now() + LEASE);
            !one.is_breached
        });
        self.released.notify_waiters();
        has_held
    }

    /// Marks and releases in one step, as a node without peers can. Returns the catalog of that instant, and whether
    /// the tenant has a large commit in doubt.
    pub(crate) fn take_alone(
        &self,
        id: LockId,
        tenant: TenantId,
        catalog: impl FnOnce() -> Arc<Catalog>,
    ) -> (Arc<Catalog>, bool) {
        let mut state = self.state.lock();
        let (stamp, catalog) = (state.marked + 1, catalog());
        let release =
            Release { stamp, catalog_version: catalog.version(), sessions: vec![id.session] };
        let mark = Mark { tenant, stamp, hold: Duration::ZERO };
        let own = state.register(id, mark, Arc::clone(&catalog));
        (own.release, own.lease_until) = (Some(Arc::new(release)), own.hold_until + LEASE);
        (catalog, state.has_large_commit(tenant))
    }

    /// Extends the lease of a snapshot, and returns the versions that it keeps.
    pub(crate) fn renew(&self, id: LockId) -> Vec<Arc<Snapshot>> {
        let mut state = self.state.lock();
        let Some(one) = state.snapshots.get_mut(&id) else { return Vec::new() };
        one.lease_until = Instant::now() + LEASE;
        one.kept.values().map(|kept| Arc::clone(&kept.version)).collect()
    }

    pub(crate) fn close(&self, id: LockId) {
        let closed = self.state.lock().snapshots.remove(&id);
        if closed.is_some_and(|one| one.release.is_none()) {
            self.released.notify_waiters();
        }
    }

    /// Ends the snapshots whose leases are over at a time, or all.
    pub(crate) fn expire(&self, now: Option<Instant>) {
        let is_over =
            |_: &LockId, one: &mut Registration| now.is_none_or(|it| one.lease_until <= it);
        let ended: Vec<_> = self.state.lock().snapshots.extract_if(.., is_over).collect();
        if !ended.is_empty() {
            self.released.notify_waiters();
        }
    }
}

/// The entries of vnodes.
impl Versions {
    /// Returns the stamps of a vnode that is being opened, whose log ends with an entry.
    pub(crate) fn of_vnode(&self, id: VnodeId, tenant: TenantId, end: EntryId) -> Arc<VnodeStamps> {
        let (turn, last_stamp) = Default::default();
        let first = || Arc::new(VnodeStamps { id, tenant, inherited: end, turn, last_stamp });
        Arc::clone(self.state.lock().vnodes.entry(id).or_insert_with(first))
    }

    /// Stops waiting for the commits of a vnode that has left the catalog: nobody resolves them.
    pub(crate) fn forget_commits(&self, vnode: VnodeId) {
        self.state.lock().large_commits.remove(&vnode);
    }

    /// Forgets a vnode that is removed. Its kept versions stay.
    pub(crate) fn forget(&self, vnode: VnodeId) {
        self.forget_commits(vnode);
        self.state.lock().vnodes.remove(&vnode);
    }

    /// Stamps an entry, waits for the holds below its stamp, and keeps the version before it.
    pub(crate) async fn admit<'a>(
        &self,
        (stamps, vnode): (&'a VnodeStamps, &Vnode),
        entry: EntryId,
        has_commands: bool,
    ) -> Turn<'a> {
        let (mut turn, end) = (stamps.turn.lock().await, stamps.inherited);
        let is_replayed =
            entry.index <= *turn || (entry.index <= end.index && entry.term <= end.term);
        let is_own = entry.leader == stamps.id.0;
        if !is_replayed && (has_commands || !is_own) {
            let (stamp, is_lacked) = self.pass(stamps, is_own, has_commands).await;
            if is_lacked {
                // Not under the lock of the registry: storage asks for that while it has its own.
                let version = has_commands.then(|| Arc::new(vnode.snapshot()));
                self.keep(stamps, stamp, version.as_ref(), is_own);
            }
        }
        *turn = entry.index.max(*turn);
        turn
    }

    /// Returns the stamp of an entry once it may be applied, and whether a snapshot must hear of it.
    async fn pass(&self, vnode: &VnodeStamps, is_own: bool, has_commands: bool) -> (u64, bool) {
        let mut given = None;
        loop {
            let released = self.released.notified();
            let held_until = {
                let mut state = self.state.lock();
                let (stamp, now) = (*given.get_or_insert(state.marked + 1), Instant::now());
                // A follower acknowledges nothing, so it need not wait.
                let is_holding = |one: &&mut Registration| is_own && one.release.is_none();
                let holds = state.lacking(vnode, stamp).filter(is_holding);
                match holds.map(|one| one.hold_until).max().filter(|until| *until > now) {
                    Some(until) => until,
                    None => {
                        let mut is_lacked = false;
                        for one in state.lacking(vnode, stamp) {
                            one.is_breached |= is_own && one.release.is_none();
                            is_lacked |= !is_own || !one.kept.contains_key(&vnode.id);
                        }
                        if has_commands {
                            state.applied = state.applied.max(stamp);
                        }
                        if is_own {
                            vnode.last_stamp.store(stamp, Ordering::Release);
                        }
                        return (stamp, is_lacked);
                    }
                }
            };
            tokio::time::timeout_at(held_until, released).await.unwrap_or_default();
        }
    }

    fn keep(&self, vnode: &VnodeStamps, stamp: u64, version: Option<&Arc<Snapshot>>, is_own: bool) {
        for one in self.state.lock().lacking(vnode, stamp) {
            if let Some(version) = version {
                let first = || Kept { version: Arc::clone(version), proof: Proof::Pending };
                one.kept.entry(vnode.id).or_insert_with(first);
            }
            let unproved = one.kept.get_mut(&vnode.id).filter(|it| it.proof == Proof::Pending);
            if let Some(kept) = unproved.filter(|_| !is_own) {
                kept.proof = Proof::Impossible;
            }
        }
    }

    /// Notes whether a vnode has a large transaction in doubt.
    pub(crate) fn note_large_commit(&self, vnode: &VnodeStamps, is_in_doubt: bool) {
        let all = &mut self.state.lock().large_commits;
        if is_in_doubt {
            all.insert(vnode.id, vnode.tenant);
        } else {
            all.remove(&vnode.id);
        }
    }
}

/// Reads, and what storage must leave for them.
impl Versions {
    /// Returns the version of a vnode in a snapshot, if that is proved.
    ///
    /// # Errors
    /// `SnapshotLost` if it never will be.
    pub(crate) fn proved(&self, id: LockId, vnode: VnodeId) -> Result<Option<Version>> {
        let state = self.state.lock();
        let one = state.snapshots.get(&id).ok_or(Error::SnapshotLost)?;
        let release = Arc::clone(one.release.as_ref().ok_or(Error::SnapshotLost)?);
        match one.kept.get(&vnode) {
            Some(Kept { version, proof: Proof::Complete }) => {
                Ok(Some(Version { rows: Arc::clone(version), release }))
            }
            Some(Kept { proof: Proof::Impossible, .. }) => Err(Error::SnapshotLost),
            Some(Kept { proof: Proof::Pending, .. }) | None => Ok(None),
        }
    }

    /// Returns the released snapshots whose versions of a vnode may yet be proved.
    pub(crate) fn unproved(&self, vnode: &VnodeStamps) -> Vec<LockId> {
        let is_unproved = |one: &Registration| {
            one.mark.tenant == vnode.tenant
                && one.release.is_some()
                && one.kept.get(&vnode.id).is_none_or(|kept| kept.proof == Proof::Pending)
        };
        let state = self.state.lock();
        state.snapshots.iter().filter(|(_, one)| is_unproved(one)).map(|(id, _)| *id).collect()
    }

    /// Proves the version of a vnode that has applied all which was acknowledged before the snapshot's release.
    /// A follower's must not go beyond the index of its leader's, `applied_max`.
    pub(crate) async fn prove(
        &self,
        id: LockId,
        (stamps, vnode): (&VnodeStamps, &Vnode),
        applied_max: u64,
    ) {
        let is_kept = |state: &State| {
            state.snapshots.get(&id).is_none_or(|one| one.kept.contains_key(&stamps.id))
        };
        let mut present = None;
        if !is_kept(&self.state.lock()) {
            // An entry that is under way may belong to the snapshot.
            let turn = stamps.turn.lock().await;
            present = Some((turn, Arc::new(vnode.snapshot())));
        }
        let mut state = self.state.lock();
        let Some(one) = state.snapshots.get_mut(&id) else { return };
        if let Some((_, version)) = &present {
            let first = || Kept { version: Arc::clone(version), proof: Proof::Pending };
            one.kept.entry(stamps.id).or_insert_with(first);
        }
        if let Some(kept) = one.kept.get_mut(&stamps.id).filter(|it| it.proof == Proof::Pending) {
            let is_ahead = kept.version.applied() > applied_max;
            kept.proof = if is_ahead { Proof::Impossible } else { Proof::Complete };
        }
    }

    /// Returns the oldest definition of a table that a snapshot may read.
    pub(crate) fn oldest_definition(&self, table: TableId) -> Option<Arc<TableSchema>> {
        let has_table = |catalog: &Catalog, tenant| {
            let database = catalog.table_by_id(table).map(|one| one.database);
            database.and_then(|id| catalog.database_by_id(id)).is_some_and(|it| it.tenant == tenant)
        };
        self.oldest_catalog(has_table)?.table_by_id(table).cloned()
    }

    /// Returns a catalog with a vnode whose bucket has been dropped, if a snapshot may still read it.
    pub(crate) fn retaining(&self, now: &Catalog, vnode: VnodeId) -> Option<Arc<Catalog>> {
        self.retaining_by(now, |catalog| Some(catalog.replica_set_of(vnode)?.0.id))
    }

    /// Returns such a catalog for a bucket.
    pub(crate) fn retaining_bucket(&self, now: &Catalog, bucket: BucketId) -> Option<Arc<Catalog>> {
        self.retaining_by(now, |_| Some(bucket))
    }

    fn retaining_by(
        &self,
        now: &Catalog,
        find: impl Fn(&Catalog) -> Option<BucketId>,
    ) -> Option<Arc<Catalog>> {
        self.oldest_catalog(|catalog, tenant| {
            let bucket = find(catalog).and_then(|id| catalog.bucket(id));
            let dropped = bucket.filter(|bucket| now.bucket(bucket.id).is_none());
            let database = dropped.and_then(|bucket| now.database_by_id(bucket.database));
            database.is_some_and(|database| database.tenant == tenant)
        })
    }

    fn oldest_catalog(
        &self,
        is_wanted: impl Fn(&Catalog, TenantId) -> bool,
    ) -> Option<Arc<Catalog>> {
        let state = self.state.lock();
        let wanted =
            state.snapshots.values().filter(|one| is_wanted(&one.catalog, one.mark.tenant));
        wanted.map(|one| &one.catalog).min_by_key(|catalog| catalog.version()).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_belongs_to_a_snapshot_by_its_stamp_and_by_its_change_of_the_catalog() {
        let release = Release { stamp: 10, catalog_version: 5, sessions: vec![1] };
        let includes = |stamp, session, catalog_versions| {
            release.includes(&CommitStamp { stamp, sessions: [session].into(), catalog_versions })
        };
        assert_eq!(includes(10, 1, None), Some(true));
        assert_eq!(includes(10, 2, None), None);
        assert_eq!(includes(11, 1, None), Some(false));
        assert_eq!(includes(11, 2, None), None);
        assert_eq!(includes(10, 1, Some((4, 5))), Some(true));
        assert_eq!(includes(11, 1, Some((5, 5))), Some(false));
        assert_eq!(includes(10, 1, Some((5, 6))), Some(false));
        assert_eq!(includes(10, 1, Some((4, 6))), None);
    }
}
