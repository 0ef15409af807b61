//! Rounds, which make cuts: read the last commit, ask the replica sets, submit their answers.
//!
//! The catalog's leader runs one every 200 ms, and any node may run one more. The journal refuses
//! a round that another has overtaken.
//!
//! Invariant: each set of the commits in a cut has answered, or the cut names it as lacking.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::{StreamExt, TryStreamExt, stream};
use meta::{JournalCommand, JournalHead, NewCut, Reply};
use model::{DatabaseId, ErrorKind, ReplicaSetId};
use tokio::time::{Instant, MissedTickBehavior, sleep, timeout};

use super::host::{self, LogEnvelope, LogReply, LogRequest, Probe};
use super::{databases_of, describe_wait, submit, unavailable};
use crate::Cluster;
use crate::error::Result;
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::Response;

const ROUND_EVERY: Duration = Duration::from_millis(200);
/// A node or a set that takes longer is left for a later cut, unless a commit needs it.
const SHORT_WAIT: Duration = Duration::from_millis(250);
/// One round in so many waits longer, so that a slow set is not left out for ever.
const LONG_WAIT_ROUNDS: u64 = 16;
/// Also how long a set with part of a commit holds up the readers of other databases.
const LONG_WAIT: Duration = Duration::from_secs(3);
/// How long a round that somebody waits for is repeated.
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// Attempts of a round. Only the last accepts that the catalog has changed meanwhile.
const ATTEMPTS_MAX: u32 = 4;
const ASKED_AT_ONCE: usize = 32;

pub(super) type Probes = BTreeMap<ReplicaSetId, Probe>;

#[derive(Debug, Default)]
pub(super) struct Round {
    /// For some sets, a record that the cut must reach.
    pub(super) required: BTreeMap<ReplicaSetId, u64>,
    pub(super) is_urgent: bool,
    /// The databases whose readers need not get this cut.
    pub(super) spared: BTreeSet<DatabaseId>,
    /// Whether that holds for all databases.
    pub(super) spares_all: bool,
    /// The sets with uncut changes that did not answer the last attempt.
    pub(super) left_out: BTreeSet<ReplicaSetId>,
    /// The databases that the journal knew as stalled then.
    pub(super) stalled: BTreeSet<DatabaseId>,
    /// A later cut than this will do, whoever makes it, if it has the required records.
    pub(super) accepts_after: Option<u64>,
}

enum Attempt {
    Cut(u64),
    Overtaken,
    /// The cut would have DDL, and might lack earlier writes to a slow set.
    TooHasty,
}

/// Runs rounds while there are readers and this node leads the catalog.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let mut ticks = tokio::time::interval(ROUND_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut noted = String::new();
    for number in 1_u64.. {
        ticks.tick().await;
        if !cluster.catalog().has_readers() {
            return;
        }
        // A standby has the cuts of its primary.
        if cluster.meta.leading_term().is_none() || cluster.catalog().standby().is_some() {
            continue;
        }
        let wait = if number.is_multiple_of(LONG_WAIT_ROUNDS) { LONG_WAIT } else { SHORT_WAIT };
        let mut round = Round { spares_all: true, ..Round::default() };
        let (outcome, catalog) = (round.run(&cluster, Some(wait)).await, cluster.catalog());
        let (stalled, reason) = match (outcome, round.left_out.first()) {
            (Ok(Some(_)), None) => (BTreeSet::new(), String::new()),
            (Err(error), _) => {
                (databases_of(&catalog).collect(), format!("no cuts are made: {error}"))
            }
            (Ok(_), Some(set)) if wait == LONG_WAIT => {
                let found = round.left_out.iter().filter_map(|set| catalog.replica_set(*set));
                (found.map(|(bucket, _)| bucket.database).collect(), describe_wait(&catalog, *set))
            }
            (Ok(_), _) => continue,
        };
        if stalled != round.stalled || reason != noted {
            noted.clone_from(&reason);
            note_stall(&cluster, stalled, reason).await;
        }
    }
}

async fn note_stall(cluster: &Cluster, databases: BTreeSet<DatabaseId>, reason: String) {
    if !databases.is_empty() {
        tracing::warn!(reason, "the change log is held up");
    }
    if let Err(error) = submit(cluster, JournalCommand::NoteStall(databases, reason)).await {
        tracing::debug!(%error, "readers hear of a stall later");
    }
}

/// Adds the last records that the nodes know of. Returns whether a living node was too slow.
async fn survey(
    cluster: &Cluster,
    patience: Duration,
    reported: &mut BTreeMap<ReplicaSetId, u64>,
) -> bool {
    let ask = |node| async move {
        (node, timeout(patience, host::ask(cluster, node, LogRequest::Survey, 2 * patience)).await)
    };
    let mut is_any_slow = false;
    for (node, answer) in join_all(cluster.catalog().vnodes_by_node().into_keys().map(ask)).await {
        is_any_slow |= answer.is_err() && cluster.vnodes.is_living(node);
        let Ok(Ok((Response::Reply(LogReply::LastRecords(sets)), _))) = answer else { continue };
        for (set, last) in sets {
            let known = reported.entry(set).or_default();
            *known = last.max(*known);
        }
    }
    is_any_slow
}

impl Round {
    /// Returns a cut that has the records which some probes found, and all DDL so far.
    pub(super) async fn covering(mut self, cluster: &Cluster, probes: &Probes) -> Result<u64> {
        self.required = probes.iter().map(|(set, probe)| (*set, probe.bounds.last)).collect();
        let (start, mut wait) = (Instant::now(), Some(SHORT_WAIT));
        let before = cluster.meta.journal_head(&BTreeMap::new()).await?.last_cut;
        while start.elapsed() < ROUND_TIMEOUT {
            // A slow node may never be faster than the leader, whose cuts are not urgent.
            self.accepts_after =
                (!self.is_urgent || start.elapsed() > LONG_WAIT).then_some(before + 1);
            // Waiting for other sets each time could lose against the leader's rounds for ever.
            match self.run(cluster, wait.take()).await? {
                Some(cut) => return Ok(cut),
                None => sleep(RETRY_DELAY).await,
            }
        }
        Err(unavailable("changes of the catalog overtook each cut: try again"))
    }

    /// Returns the last cut; `None` if each attempt was overtaken. With `wait`, the cut also has the
    /// sets that are not required, if they answer within that time.
    async fn run(&mut self, cluster: &Cluster, mut wait: Option<Duration>) -> Result<Option<u64>> {
        for attempt in 1..=ATTEMPTS_MAX {
            // DDL during a round could be cut before the writes that it followed.
            let version = (attempt < ATTEMPTS_MAX).then(|| cluster.catalog().version());
            match self.attempt(cluster, wait.map(|wait| stretch(cluster, wait)), version).await? {
                Attempt::Cut(number) => return Ok(Some(number)),
                Attempt::Overtaken => {}
                Attempt::TooHasty => wait = Some(LONG_WAIT),
            }
        }
        Ok(None)
    }

    fn attempt<'a>(
        &'a mut self,
        cluster: &'a Cluster,
        wait: Option<Duration>,
        catalog_version: Option<u64>,
    ) -> BoxFuture<'a, Result<Attempt>> {
        Box::pin(async move {
            let mut reported = self.required.clone();
            let is_any_slow = match wait {
                Some(wait) => survey(cluster, wait, &mut reported).await,
                None => false,
            };
            let head = cluster.meta.journal_head(&reported).await?;
            self.stalled.clone_from(&head.stalled);
            if self.accepts_after.is_some_and(|before| head.last_cut > before)
                && head.lacking.iter().all(|set| self.spares(cluster, *set))
                && !head.uncut.iter().any(|set| self.required.contains_key(set))
            {
                return Ok(Attempt::Cut(head.last_cut));
            }
            let probes = self.probe_changed(cluster, &head, wait.unwrap_or_default()).await?;
            let lacking = &self.left_out & &head.committed;
            let may_lack_writes =
                is_any_slow || (self.left_out != lacking && head.stalled.is_empty());
            if head.has_rows && may_lack_writes && wait < Some(LONG_WAIT) {
                return Ok(Attempt::TooHasty);
            }
            let has_commits = lacking != head.committed || lacking != head.lacking;
            if probes.is_empty() && !has_commits && !head.has_rows && !self.is_urgent {
                return Ok(Attempt::Cut(head.last_cut));
            }
            let sets = probes.into_iter().map(|(set, probe)| (set, probe.bounds));
            let cut = NewCut {
                previous: head.last_cut,
                commit: head.last_commit,
                time_ns: cluster.clock.now_ns(),
                catalog_version,
                sets: sets.collect(),
                lacking,
                is_urgent: self.is_urgent,
            };
            match submit(cluster, JournalCommand::Cut(cut)).await {
                Ok(Reply::Cut(number)) => Ok(Attempt::Cut(number)),
                Err(error) if error.kind() != ErrorKind::Conflict => Err(error.into()),
                _ => Ok(Attempt::Overtaken),
            }
        })
    }

    /// Asks the sets with uncut changes, and notes those that are left out.
    async fn probe_changed(
        &mut self,
        cluster: &Cluster,
        head: &JournalHead,
        wait: Duration,
    ) -> Result<Probes> {
        let (changed, commit) = (&head.committed | &head.uncut, head.last_commit);
        let mut needed = changed.clone();
        needed.retain(|set| {
            self.required.contains_key(set)
                || (head.committed.contains(set) && !self.spares(cluster, *set))
        });
        let (awaited, optional): (BTreeSet<_>, _) = (&changed - &needed)
            .into_iter()
            .partition(|set| head.committed.contains(set) && !head.lacking.contains(set));
        let (probes, awaited, optional) = tokio::join!(
            probe_all(cluster, &needed, commit),
            probe_within(cluster, awaited, commit, stretch(cluster, LONG_WAIT)),
            probe_within(cluster, optional, commit, wait)
        );
        let (mut probes, catalog) = (probes?, cluster.catalog());
        probes.extend(awaited.into_iter().chain(optional));
        self.left_out = changed;
        self.left_out
            .retain(|set| !probes.contains_key(set) && catalog.replica_set(*set).is_some());
        Ok(probes)
    }

    pub(super) fn spares(&self, cluster: &Cluster, set: ReplicaSetId) -> bool {
        cluster
            .catalog()
            .replica_set(set)
            .is_some_and(|(bucket, _)| self.spares_all || self.spared.contains(&bucket.database))
    }
}

fn stretch(cluster: &Cluster, wait: Duration) -> Duration {
    cluster.peers.as_ref().map_or(wait, |peers| peers.0.round_trip().stretch(wait))
}

/// Returns the answers of those sets that give one in time.
async fn probe_within(
    cluster: &Cluster,
    sets: BTreeSet<ReplicaSetId>,
    commit: u64,
    wait: Duration,
) -> Probes {
    let ask = |set| async move { timeout(wait, probe(cluster, set, commit)).await.ok()?.ok()? };
    let answers: Vec<_> =
        stream::iter(sets).map(ask).buffer_unordered(ASKED_AT_ONCE).collect().await;
    answers.into_iter().flatten().collect()
}

/// Asks the leaders of replica sets. Only those that were dropped are left out.
pub(super) async fn probe_all(
    cluster: &Cluster,
    sets: &BTreeSet<ReplicaSetId>,
    commit: u64,
) -> Result<Probes> {
    let asked = stream::iter(sets.clone()).map(|set| probe(cluster, set, commit));
    let answers: Vec<_> = asked.buffer_unordered(ASKED_AT_ONCE).try_collect().await?;
    Ok(answers.into_iter().flatten().collect())
}

fn probe(
    cluster: &Cluster,
    id: ReplicaSetId,
    commit: u64,
) -> BoxFuture<'_, Result<Option<(ReplicaSetId, Probe)>>> {
    Box::pin(async move {
        let (catalog, mut catalogs) = (cluster.catalog(), cluster.meta.watch());
        let Some((bucket, set)) = catalog.replica_set(id) else { return Ok(None) };
        if let Some(own) = set.vnodes.iter().find(|place| place.node == cluster.node()) {
            // In a task, because it puts other vnodes to sleep, which must not be cancelled.
            if let Some(cluster) = cluster.this.upgrade() {
                let vnode = own.id;
                let noted = tokio::spawn(async move { cluster.before_opening(vnode).await });
                noted.await.map_err(crate::Error::internal)?;
            }
        }
        let epoch = catalog.log_epoch();
        let here = |hosted: Arc<HostedVnode>| async move {
            host::probe(cluster, &hosted, epoch, commit).await
        };
        let request = |vnode| LogEnvelope::Log(LogRequest::Probe { vnode, epoch, commit });
        let dropped =
            async { catalogs.wait_for(|now| now.replica_set(id).is_none()).await.is_ok() };
        tokio::select! {
            biased;
            true = dropped => Ok(None),
            answer = cluster.ask_leader((bucket, set), request, &[], here) => match answer?.1 {
                Response::Reply(LogReply::Probed(probe)) => Ok(Some((id, probe))),
                other => Err(other.into_error()),
            },
        }
    })
}
