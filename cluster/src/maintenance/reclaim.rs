//! Finds the vnodes of this node that hold garbage, and frees it ([`tskv::reclaim`]).
//!
//! A vnode is surveyed after a start, after a change, and after its database has lost a table or a
//! column. One that sleeps is surveyed from its files, and is woken only if that pays. A round
//! does not visit it again until it wakes, or its tenant's part of the catalog changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meta::{Bucket, Catalog, ReplicaSet};
use model::{DatabaseId, ErrorKind, VnodeId};
use replication::Bounds;
use tokio::time::{Instant, timeout};
use tskv::reclaim::{self, Garbage, Step, Urgency};
use tskv::{CompactionRequest, UnusedSeries, Vnode};

use super::COLD;
use super::compaction::{flush_for_rewrite, prepare_rewrite};
use super::turns::Turn;
use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::change_queue::ChangeScope;
use crate::replicas::vnodes::{HostedVnode, idle};
use crate::transaction::change_locks::host::exclude_writers;

/// So many sleeping vnodes are surveyed in one round.
const SLEEPERS_MAX: usize = 32;
/// The pause between two surveys of a vnode is so many times as long as the survey.
const PAUSE_FACTOR: u32 = 50;
/// The longest of these pauses, and the one after an attempt that has freed nothing.
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// The pause after readers or writers were in the way.
const IN_USE_PAUSE: Duration = Duration::from_secs(5);
/// The pause after a failure.
const FAILURE_PAUSE: Duration = Duration::from_secs(120);
/// A vnode gets so many steps before the others have their turn.
const STEPS_MAX: usize = 64;
/// Writers queue behind the wait for the change lock, so it is short.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);

/// The last survey of each vnode.
#[derive(Default)]
pub(super) struct GarbageSurveys {
    surveys: BTreeMap<VnodeId, Survey>,
    /// The vnodes that are open, or that sleep and may need a survey.
    watched: BTreeSet<VnodeId>,
    catalog: Arc<Catalog>,
}

#[derive(Default)]
struct Survey {
    /// `None` if another survey is needed in any case.
    state: Option<VnodeState>,
    not_before: Option<Instant>,
    /// The garbage that the vnode was last woken for. It is not woken for the same again.
    woken_for: Garbage,
}

/// A survey holds as long as this stays the same.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VnodeState {
    Asleep,
    Open { applied: Option<u64>, totals: (u64, u64, u64), leads: bool, urgency: Urgency },
}

/// A vnode of this node.
struct Place<'a> {
    cluster: &'a Cluster,
    bucket: &'a Bucket,
    set: &'a ReplicaSet,
    id: VnodeId,
}

impl GarbageSurveys {
    /// Runs one round.
    pub(super) async fn run(&mut self, cluster: &Cluster) {
        let catalog = cluster.meta.catalog();
        self.follow_catalog(cluster, &catalog);
        for id in std::mem::take(&mut *cluster.compactions.opened.lock()) {
            self.watch_again(id);
        }
        self.watched.extend(cluster.vnodes.open_now().iter().map(|(member, _)| VnodeId(*member)));
        let mut sleepers = 0;
        for id in self.watched.clone() {
            let is_here = |(_, set): &(_, &ReplicaSet)| {
                let mut places = set.vnodes.iter();
                places.any(|place| {
                    place.id == id && place.node == cluster.config.node && place.state.counts()
                })
            };
            let Some((bucket, set)) = catalog.replica_set_of(id).filter(is_here) else {
                self.watched.remove(&id);
                self.surveys.remove(&id);
                continue;
            };
            let survey = self.surveys.entry(id).or_default();
            let place = Place { cluster, bucket, set, id };
            let state = place.state().await;
            if survey.state == Some(state) && state == VnodeState::Asleep {
                self.watched.remove(&id);
            }
            if survey.state == Some(state)
                || survey.not_before.is_some_and(|at| Instant::now() < at)
            {
                continue;
            }
            sleepers += usize::from(state == VnodeState::Asleep);
            if state == VnodeState::Asleep && sleepers > SLEEPERS_MAX {
                continue;
            }
            let pause = Box::pin(place.visit(survey, state)).await.unwrap_or_else(|error| {
                if cluster.meta.catalog().replica_set_of(id).is_some() {
                    if error.kind() != ErrorKind::Unavailable {
                        cluster.compactions.failed.lock().insert(id, Instant::now());
                    }
                    tracing::warn!(vnode = %id, %error, "the space of deleted rows is freed later");
                }
                *survey = Survey::default();
                FAILURE_PAUSE
            });
            survey.not_before = Some(Instant::now() + pause);
        }
    }

    /// Watches the vnodes of the tenants that have changed since the last round.
    fn follow_catalog(&mut self, cluster: &Cluster, newer: &Arc<Catalog>) {
        let older = std::mem::replace(&mut self.catalog, Arc::clone(newer));
        let vnodes_here = |bucket: &Bucket| -> Vec<VnodeId> {
            let places = bucket.replica_sets.iter().flat_map(|set| &set.vnodes);
            places.filter(|place| place.node == cluster.config.node).map(|place| place.id).collect()
        };
        // The round forgets those of them that have left.
        for bucket in older.buckets_changed_in(newer) {
            self.watched.extend(vnodes_here(&bucket));
        }
        for tenant in older.tenants_changed_in(newer) {
            for database in newer.named_databases(tenant) {
                let has_shrunk = has_shrunk(&older, newer, database.id);
                let buckets = newer.database_buckets(database.id);
                for id in buckets.iter().flat_map(|bucket| vnodes_here(bucket)) {
                    if has_shrunk || !self.surveys.contains_key(&id) {
                        self.watch_again(id);
                    }
                }
            }
        }
    }

    fn watch_again(&mut self, id: VnodeId) {
        self.watched.insert(id);
        self.surveys.entry(id).or_default().state = None;
    }
}

impl Place<'_> {
    async fn state(&self) -> VnodeState {
        let Some(hosted) = self.cluster.vnodes.open_one(self.id).await else {
            return VnodeState::Asleep;
        };
        let is_idle = idle(&hosted) >= COLD || self.cluster.space.is_filling();
        VnodeState::Open {
            applied: hosted.group.status().applied,
            totals: hosted.replica.vnode.compaction_totals().get(),
            leads: hosted.group.leads(),
            urgency: if is_idle { Urgency::Idle } else { Urgency::Busy },
        }
    }

    /// Surveys the vnode and frees its garbage. Returns the pause until the next survey.
    async fn visit(&self, survey: &mut Survey, state: VnodeState) -> Result<Duration> {
        let (cluster, begun) = (self.cluster, Instant::now());
        let urgency = match state {
            VnodeState::Asleep => Urgency::Idle,
            VnodeState::Open { urgency, .. } => urgency,
        };
        let garbage = self.garbage(urgency).await?;
        let pause = PAUSE_MAX.min(begun.elapsed() * PAUSE_FACTOR);
        survey.state = Some(state);
        let is_known = state == VnodeState::Asleep
            && std::mem::replace(&mut survey.woken_for, garbage) == garbage;
        if is_known || garbage == Garbage::default() {
            return Ok(pause);
        }
        cluster.before_opening(self.id).await;
        let hosted = cluster.called_vnode(self.bucket, self.set).await?;
        let is_retired = garbage.series_to_retire == 0 || self.retire_series(&hosted).await?;
        let has_work = garbage.bytes > 0 || garbage.series_to_remove > 0;
        let mut step = if has_work { Step::Done } else { Step::Made };
        // Right after a flush, scans of a busy vnode would always hold an earlier version.
        if has_work && garbage.bytes == 0 {
            step = self.free(&hosted, urgency).await?;
        }
        if step == Step::Done {
            flush_for_rewrite(cluster, &hosted).await?;
            step = self.free(&hosted, urgency).await?;
        }
        if step == Step::InUse || !is_retired || (has_work && step == Step::Made) {
            *survey = Survey::default();
        }
        Ok(match step {
            Step::Made if is_retired => pause,
            Step::Made | Step::InUse => pause.max(IN_USE_PAUSE),
            Step::Done => PAUSE_MAX,
        })
    }

    async fn garbage(&self, urgency: Urgency) -> Result<Garbage> {
        let cluster = self.cluster;
        // The group is not held, so that it can go to sleep meanwhile.
        let open = cluster.vnodes.open_one(self.id).await.map(|one| Arc::clone(&one.replica.vnode));
        if let Some(vnode) = open {
            return blocking(move || reclaim::garbage(&vnode, urgency)).await;
        }
        let folder = cluster.folder(self.bucket, self.set, self.id)?;
        let (disk, schemas) = (Arc::clone(&cluster.disk), cluster.schemas(self.id));
        let found = blocking(move || reclaim::garbage_in(&*disk, &folder, &schemas)).await;
        // It may have woken meanwhile, or may need the recovery that opening it does.
        Ok(found.unwrap_or_else(|error| {
            tracing::debug!(vnode = %self.id, %error, "a sleeping vnode cannot be surveyed");
            Garbage { bytes: 1, ..Garbage::default() }
        }))
    }

    /// Returns `Step::Made` if it has freed anything.
    async fn free(&self, hosted: &HostedVnode, urgency: Urgency) -> Result<Step> {
        let (cluster, vnode) = (self.cluster, &hosted.replica.vnode);
        if vnode.kept_states().is_some()
            && cluster.compact_once(hosted, CompactionRequest::Due).await?
        {
            return Ok(Step::Made);
        }
        for steps in 0..STEPS_MAX {
            let turn = cluster.compactions.turns.take(self.id).await;
            // A dropped vnode stays on disk while it is held.
            if cluster.meta.catalog().replica_set_of(self.id).is_none() {
                break;
            }
            match step(cluster, vnode, urgency, &turn).await? {
                Step::Made => {}
                last if steps == 0 => return Ok(last),
                Step::Done | Step::InUse => break,
            }
        }
        Ok(Step::Made)
    }

    /// Retires the series without rows if this replica leads. Returns false if it must try again.
    async fn retire_series(&self, hosted: &Arc<HostedVnode>) -> Result<bool> {
        let cluster = self.cluster;
        if !hosted.group.leads() {
            return Ok(true);
        }
        let vnode = Arc::clone(&hosted.replica.vnode);
        let (unused, vnode) = blocking(move || Ok((UnusedSeries::of(&vnode)?, vnode))).await?;
        let Ok(Ok((guard, term))) =
            timeout(LOCK_TIMEOUT, Box::pin(exclude_writers(hosted, ChangeScope::All))).await
        else {
            return Ok(false);
        };
        let (id, now) = (cluster.vnodes.next_write(self.set.id), cluster.clock.now_ns());
        let command = blocking(move || unused.into_command(&vnode, id, now)).await?;
        let bounds = Bounds { term: Some(term), guard: Some(Box::new(guard)), ..Bounds::default() };
        Box::pin(cluster.propose_bounded(hosted, (self.bucket.id, false), bounds, command)).await?;
        Ok(true)
    }
}

/// Makes one step.
pub(super) async fn step(
    cluster: &Cluster,
    vnode: &Arc<Vnode>,
    urgency: Urgency,
    turn: &Arc<Turn>,
) -> Result<Step> {
    let is_current = prepare_rewrite(cluster, vnode).await;
    // Half, because sizes are estimates, and the log and the catalog need room too.
    let room_bytes = cluster.space.free_bytes().saturating_sub(cluster.gauge.bytes() as u64) / 2;
    let (vnode, turn) = (Arc::clone(vnode), Arc::clone(turn));
    match blocking(move || reclaim::step(&vnode, urgency, room_bytes, &turn.stop)).await? {
        Step::Done if !is_current => Err(Error::of_kind(
            ErrorKind::Unavailable,
            "dropped tables stay until the leader of the catalog answers".to_owned(),
        )),
        step => Ok(step),
    }
}

pub(super) fn in_use(vnode: VnodeId) -> Error {
    let message = format!(
        "the disk has no room for a copy of vnode {vnode}, and a query, a backup or a transfer \
         still reads its files: try again when that has ended"
    );
    Error::of_kind(ErrorKind::Unavailable, message)
}

/// Returns whether a database has lost a series table or one of its columns. A drop among
/// ordinary tables changes their vnode anyway.
fn has_shrunk(older: &Catalog, newer: &Catalog, database: DatabaseId) -> bool {
    let has_shrunk = |table: &Arc<meta::Table>| {
        let lacks_column = |new: &Arc<meta::Table>| {
            let is_kept = |id| new.columns.iter().any(|column| column.id == id);
            !Arc::ptr_eq(new, table) && !table.columns.iter().all(|column| is_kept(column.id))
        };
        table.is_series() && newer.table_by_id(table.id).is_none_or(lacks_column)
    };
    older.relations_and_copies(database).any(has_shrunk)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> tskv::Result<T> + Send + 'static,
) -> Result<T> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(Error::internal)??)
}
