//! Brings the replicas of a set to one base, or back to the disks.
//!
//! 1. Each replica makes a cut. Later writes go to later files, so none waits for the store.
//! 2. The replicas are compared, because the rows of one will replace those of all.
//! 3. This node sends its cut, and the catalog makes that base the current one.
//! 4. Each replica adopts it. One that cannot stays correct, and the steps run again for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{Agenda, Error, Result};
use futures::future::join_all;
use meta::{Base, BaseState, Catalog, ColdCommand, ReplicaSet, VnodePlace};
use model::time::DAY_NS;
use model::{BaseId, NodeId, ReplicaSetId};
use tokio::time::Instant;
use tskv::cold::CutReport;

use crate::replica::Request;
use crate::store::{StoreError, check_marker};
use crate::{ColdTier, RETRY_ROUNDS, seconds, streaming, unavailable, upload};

/// A cold set is visited once in so many quiet periods, and a busy one waits no longer.
const PERIODS_MAX: u32 = 24;
/// A base is renewed once the files beside it are this part of its size.
const LATE_SHARE: u64 = 10;
/// At this age any change renews a base: deleted rows leave the store, and late ones get states.
const CHANGED_AGE_NS_MAX: i64 = 7 * DAY_NS;
/// How long the writers of a bucket are held back, if a write has come between the cuts.
const LOCKED_MAX: Duration = Duration::from_secs(5);
/// The pause after a failure doubles so many times.
const DOUBLINGS_MAX: u32 = 5;

/// Where the rows of a set belong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    Store(String),
    Disks,
}

/// The sets that this node works on, and those that will get a goal.
#[derive(Default)]
struct Mover {
    /// When a set becomes cold, by the time by which rows grow old.
    goals: Agenda<ReplicaSetId, i64>,
    /// The times of `visits`, in order.
    next_visits: Agenda<ReplicaSetId, Instant>,
    visits: BTreeMap<ReplicaSetId, Visit>,
    /// They decide which node works on a set.
    living: Vec<NodeId>,
}

/// When a set is visited next. A change of its goal or its replicas brings that forward.
struct Visit {
    seen: (Goal, Vec<VnodePlace>),
    due: Instant,
    waiting: Waiting,
}

/// The last change of a set that waits to be quiet, and the number of periods that it has waited.
#[derive(Default)]
struct Waiting {
    changed_index: Option<u64>,
    periods: u32,
    /// The visits that have failed since the last success.
    failures: u32,
}

/// One visit of a set.
struct Move<'a> {
    tier: &'a ColdTier,
    set: ReplicaSetId,
    own: VnodePlace,
    /// The replicas that have not failed so far.
    places: Vec<VnodePlace>,
    /// The failure of a replica, which does not hold up the others.
    failure: Option<Error>,
}

/// Returns `None` for a set that needs no visit. One that is cold stays so if `COLD_AFTER` is raised.
pub(crate) fn goal(catalog: &Catalog, set: ReplicaSetId, now_ns: i64) -> Option<Goal> {
    let (bucket, _) = catalog.replica_set(set)?;
    let has_base = catalog
        .bases_of(set)
        .any(|base| matches!(base.state, BaseState::Current | BaseState::Retired));
    match catalog.database_by_id(bucket.database)?.cold.due(bucket) {
        Some((store, due_ns)) => {
            (due_ns <= now_ns || has_base).then(|| Goal::Store(store.to_owned()))
        }
        None => (has_base && bucket.thin.is_none()).then_some(Goal::Disks),
    }
}

pub(crate) async fn run(tier: Arc<ColdTier>) {
    let mut mover = Mover::default();
    loop {
        tokio::time::sleep(tier.round()).await;
        Box::pin(mover.round(&tier)).await;
        tier.errors.lock().moves.retain(|set, _| mover.visits.contains_key(set));
    }
}

impl Mover {
    async fn round(&mut self, tier: &ColdTier) {
        let (catalog, now_ns) = (tier.meta.catalog(), tier.cluster.old_by_ns());
        if std::mem::replace(&mut self.living, tier.living_nodes()) != self.living {
            self.goals.review_all();
        }
        self.goals.follow(&catalog, now_ns);
        let mut due = BTreeSet::from_iter(self.goals.due(now_ns));
        due.extend(self.next_visits.due(Instant::now()));
        for id in due {
            let (found, goal) = (catalog.replica_set(id), goal(&catalog, id, now_ns));
            let cold_from = found.filter(|_| goal.is_none()).and_then(|(bucket, _)| {
                Some(catalog.database_by_id(bucket.database)?.cold.due(bucket)?.1)
            });
            self.goals.set(id, cold_from);
            let is_own = |set| tier.steward_among(Some(set), &self.living) == tier.cluster.node();
            match found.map(|(_, set)| set).filter(|set| is_own(*set)).zip(goal) {
                Some((set, goal)) => self.visit_if_due(tier, &catalog, set, goal).await,
                None => _ = self.visits.remove(&id),
            }
            self.next_visits.set(id, self.visits.get(&id).map(|visit| visit.due));
        }
    }

    async fn visit_if_due(
        &mut self,
        tier: &ColdTier,
        catalog: &Catalog,
        set: &ReplicaSet,
        goal: Goal,
    ) {
        let quiet = seconds(tier.config.quiet_seconds).max(tier.round());
        let seen = (goal, set.vnodes.clone());
        let visit = self.visits.entry(set.id).or_insert_with(|| {
            // A start must not wake all cold sets at once.
            let is_settled = looks_settled(tier, catalog, set.id, &seen.0);
            let periods = if is_settled { set.id.0 % PERIODS_MAX } else { 0 };
            let due = Instant::now() + quiet * periods;
            Visit { seen: seen.clone(), due, waiting: Waiting::default() }
        });
        if visit.seen == seen && Instant::now() < visit.due {
            return;
        }
        let pause = match Box::pin(visit_set(tier, set.id, Some(&mut visit.waiting))).await {
            Ok(true) => {
                visit.waiting = Waiting::default();
                quiet * PERIODS_MAX
            }
            Ok(false) => quiet,
            Err(error) => {
                tracing::warn!(replica_set = %set.id, %error, "a move to or from cold storage is put off");
                let doublings = visit.waiting.failures.min(DOUBLINGS_MAX);
                visit.waiting.failures = doublings + 1;
                tier.round() * (RETRY_ROUNDS << doublings)
            }
        };
        (visit.seen, visit.due) = (seen, Instant::now() + pause);
    }
}

/// Moves a set without waiting for quiet, and with all its late changes.
pub(crate) async fn settle(tier: &ColdTier, set: ReplicaSetId) -> Result<()> {
    Box::pin(visit_set(tier, set, None)).await.map(drop)
}

fn looks_settled(tier: &ColdTier, catalog: &Catalog, set: ReplicaSetId, goal: &Goal) -> bool {
    catalog.current_base(set).is_some_and(|base| {
        *goal == Goal::Store(base.store.clone())
            && base.since_ns < tier.cluster.old_by_ns() - DAY_NS
    })
}

/// Returns false if the set waits to be quiet.
async fn visit_set(
    tier: &ColdTier,
    set: ReplicaSetId,
    waiting: Option<&mut Waiting>,
) -> Result<bool> {
    let _only = tier.moving.lock().await;
    let catalog = tier.meta.catalog();
    let Some((goal, (_, found))) =
        goal(&catalog, set, tier.cluster.old_by_ns()).zip(catalog.replica_set(set))
    else {
        return Ok(true);
    };
    let places: Vec<_> =
        found.vnodes.iter().filter(|place| place.state.counts()).copied().collect();
    let own = places.iter().find(|place| place.node == tier.cluster.node());
    let own = *own.ok_or_else(|| unavailable(format!("replica set {set} has moved: try again")))?;
    let mut work = Move { tier, set, own, places: places.clone(), failure: None };
    let outcome = match goal {
        Goal::Store(store) => Box::pin(work.cool(&store, waiting)).await,
        Goal::Disks => work.thaw().await.map(|()| true),
    };
    join_all(
        places.into_iter().map(|place| tier.ask::<()>(place.node, Request::Release(place.id))),
    )
    .await;
    let outcome = match (outcome, work.failure) {
        (Ok(true), Some(failure)) => Err(failure),
        (outcome, _) => outcome,
    };
    match &outcome {
        Ok(_) => tier.errors.lock().moves.remove(&set),
        Err(error) => tier.errors.lock().moves.insert(set, error.to_string()),
    };
    outcome
}

impl Waiting {
    fn is_over(&mut self, changed_index: u64) -> bool {
        self.periods = self.periods.saturating_add(1);
        self.changed_index.replace(changed_index) == Some(changed_index)
            || self.periods > PERIODS_MAX
    }
}

impl Move<'_> {
    async fn cool(&mut self, store: &str, waiting: Option<&mut Waiting>) -> Result<bool> {
        let (own, cuts) = self.cut().await?;
        let current = self.tier.meta.catalog().current_base(self.set).cloned();
        if let Some(base) = current.filter(|base| base.store == store) {
            let is_old = base.since_ns <= self.tier.cluster.old_by_ns() - CHANGED_AGE_NS_MAX;
            let is_urgent =
                waiting.is_none() || is_old || own.local_bytes * LATE_SHARE >= own.base_bytes;
            let has_changes = own.local_bytes > 0 || own.has_erased_rows;
            let stays = if own.base != Some(base.id) {
                // A catalog from a dump may name a base that is long gone.
                self.check_objects(&base).await.is_ok()
            } else if (has_changes && is_urgent) || own.is_outdated {
                // Missing objects do no harm if their tables were dropped.
                false
            } else {
                self.check_objects(&base).await.map(|()| true)?
            };
            if stays && self.adopt(base.id, &cuts).await? {
                // A node that has crashed may have left one.
                return self.retire(BaseState::Sending).await.map(|()| true);
            }
        } else if cuts.iter().all(|(_, cut)| cut.base_bytes + cut.local_bytes == 0) {
            return self.thaw().await.map(|()| true);
        }
        if waiting.is_some_and(|waiting| !waiting.is_over(own.first_index)) {
            return Ok(false);
        }
        upload::probe(self.tier, store, Vec::new()).await?;
        Box::pin(self.renew(store)).await.map(|()| true)
    }

    async fn renew(&mut self, store: &str) -> Result<()> {
        let (tier, cuts) = (self.tier, self.cut_together().await?);
        let cut = tier.cuts.get(self.own.id).ok_or_else(|| self.changed_meanwhile())?;
        let report = cut.report;
        self.compare(report.base_bytes + report.local_bytes).await?;
        // A compacted file is sent as it is.
        let bytes = if report.is_compacted { 0 } else { report.base_bytes + report.local_bytes };
        let sent = if tier.cluster.has_room_to_compact(bytes) {
            let file = tier
                .cluster
                .rewrite_vnode(self.own.id, bytes, move |vnode, stop| vnode.write_base(&cut, stop));
            let Some(file) = file.await? else { return self.thaw().await };
            Some(upload::send(tier, store, Some(self.set), file).await?)
        } else {
            Box::pin(streaming::send(tier, store, self.set, self.own.id, cut)).await?
        };
        let Some(mut sent) = sent else { return self.thaw().await };
        sent.contents.indexes = Some((report.first_index, report.last_index));
        tier.meta.submit(&sent.finish(self.own.id)).await?;
        tracing::info!(replica_set = %self.set, base = %sent.id, bytes = sent.contents.bytes, store, "a replica set is cold");
        if self.adopt(sent.id, &cuts).await? { Ok(()) } else { Err(self.changed_meanwhile()) }
    }

    async fn thaw(&mut self) -> Result<()> {
        self.retire(BaseState::Current).await?;
        self.ask_each::<()>(self.places.clone(), Request::Thaw).await.map(drop)
    }

    async fn retire(&self, state: BaseState) -> Result<()> {
        let found =
            self.tier.meta.catalog().bases_of(self.set).find(|base| base.state == state).cloned();
        if let Some(base) = found {
            let now = self.tier.cluster.old_by_ns();
            self.tier
                .submit(ColdCommand::Advance {
                    base: base.id,
                    step: base.step,
                    to: BaseState::Retired,
                    now,
                })
                .await?;
        }
        Ok(())
    }

    /// Returns the report of this node's replica, and those of all.
    async fn cut(&mut self) -> Result<(CutReport, Vec<(VnodePlace, CutReport)>)> {
        let index = self.tier.cluster.acknowledged_index(self.set).await?;
        let cuts =
            self.ask_each(self.places.clone(), |vnode| Request::Cut { vnode, index }).await?;
        let own = cuts.iter().find(|(place, _)| *place == self.own).map(|(_, cut)| *cut);
        Ok((own.expect("the failure of this node's replica ends the visit"), cuts))
    }

    async fn cut_together(&mut self) -> Result<Vec<(VnodePlace, CutReport)>> {
        let if_equal = |(own, cuts): (CutReport, Vec<(VnodePlace, CutReport)>)| {
            cuts.iter().all(|(_, cut)| cut.meets(own.first_index, own.last_index)).then_some(cuts)
        };
        if let Some(cuts) = if_equal(self.cut().await?) {
            return Ok(cuts);
        }
        let (tier, catalog) = (self.tier, self.tier.meta.catalog());
        let (bucket, _) = catalog.replica_set(self.set).ok_or_else(|| self.changed_meanwhile())?;
        let _lock = tier.cluster.lock_for_change(bucket.database, bucket.times).await?;
        let cuts = tokio::time::timeout(LOCKED_MAX, self.cut()).await.ok().transpose()?;
        cuts.and_then(if_equal).ok_or_else(|| self.changed_meanwhile())
    }

    /// Returns whether all replicas that answer now build on a base.
    async fn adopt(&mut self, base: BaseId, cuts: &[(VnodePlace, CutReport)]) -> Result<bool> {
        let lacking = cuts
            .iter()
            .filter(|(_, cut)| cut.base != Some(base))
            .map(|(place, _)| *place)
            .collect();
        let answers =
            self.ask_each::<bool>(lacking, |vnode| Request::Adopt { vnode, base }).await?;
        Ok(answers.iter().all(|(_, has_adopted)| *has_adopted))
    }

    async fn compare(&self, bytes: u64) -> Result<()> {
        let (cluster, set) = (&self.tier.cluster, self.set);
        if self.places.len() == 1 && self.failure.is_none() {
            return Ok(());
        }
        let mut sums = BTreeSet::new();
        for replica in cluster.checksums_of_size(set, bytes).await? {
            match replica.checksum {
                Ok(sum) => drop(sums.insert((sum.rows, sum.hash))),
                Err(_) if self.places.iter().all(|place| place.id != replica.vnode) => {}
                Err(error) => return Err(error),
            }
        }
        if sums.len() > 1 {
            cluster.repair_replicas(set).await?;
            return Err(unavailable(format!(
                "the replicas of set {set} differ, and stay on the disks until they agree"
            )));
        }
        Ok(())
    }

    async fn check_objects(&self, base: &Base) -> Result<()> {
        let objects = self.tier.bases.cache.stores.list(&base.store, &base.prefix).await?;
        let (found, written) =
            (objects.iter().map(|(_, bytes)| bytes).sum::<u64>(), base.stored_bytes());
        if found < written {
            check_marker(&*self.tier.bases.cache.stores, &base.store, &base.prefix).await?;
            let reason = format!("{} holds {found} of {written} bytes", base.prefix);
            return Err(StoreError::damaged(&base.store, reason).into());
        }
        Ok(())
    }

    /// Asks replicas side by side. Another node's replica that fails is left out from then on.
    async fn ask_each<T: serde::de::DeserializeOwned>(
        &mut self,
        places: Vec<VnodePlace>,
        request: impl Fn(model::VnodeId) -> Request,
    ) -> Result<Vec<(VnodePlace, T)>> {
        let asked: Vec<_> =
            places.iter().map(|place| self.tier.ask(place.node, request(place.id))).collect();
        let mut answers = Vec::new();
        for (place, answer) in places.into_iter().zip(join_all(asked).await) {
            match answer {
                Ok(answer) => answers.push((place, answer)),
                Err(error) if place == self.own => return Err(error),
                Err(error) => {
                    self.places.retain(|other| *other != place);
                    self.failure = Some(error);
                }
            }
        }
        Ok(answers)
    }

    fn changed_meanwhile(&self) -> Error {
        unavailable(format!("replica set {} kept changing while it was moved: try again", self.set))
    }
}
