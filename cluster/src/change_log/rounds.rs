//! Rounds, which make cuts: read the last commit, ask the replica sets, submit their answers.
//!
//! The catalog's leader runs one every 200 ms, and any node may run one more. The journal refuses
//! a round that another has overtaken.
//!
//! Invariant: a cut has all records of its commits. For that, each set of such a commit must answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::{StreamExt, TryStreamExt, stream};
use meta::{JournalCommand, NewCut, Reply};
use model::{ErrorKind, ReplicaSetId};
use tokio::time::{Instant, MissedTickBehavior, sleep, timeout};

use super::host::{self, LogRequest, Probe};
use super::{submit, unavailable};
use crate::Cluster;
use crate::error::Result;
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::client::{Request, Response};

const ROUND_EVERY: Duration = Duration::from_millis(200);
/// A node or a set that takes longer is left for a later cut, unless a commit needs it.
const SHORT_WAIT: Duration = Duration::from_millis(250);
/// One round in so many waits longer, so that a slow set is not left out for ever.
const LONG_WAIT_ROUNDS: u64 = 16;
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
}

/// Runs rounds while there are readers and this node leads the catalog.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (mut ticks, mut was_failing) = (tokio::time::interval(ROUND_EVERY), false);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in 1_u64.. {
        ticks.tick().await;
        if !cluster.catalog().has_readers() {
            return;
        }
        if cluster.meta.leading_term().is_none() {
            continue;
        }
        let wait = if number.is_multiple_of(LONG_WAIT_ROUNDS) { LONG_WAIT } else { SHORT_WAIT };
        let failure = Round::default().run(&cluster, Some(wait)).await.err();
        if let Some(error) = failure.as_ref().filter(|_| !was_failing) {
            tracing::warn!(%error, "the change log gets no cuts for now");
        }
        was_failing = failure.is_some();
    }
}

/// Adds the last records that the nodes know of.
async fn survey(cluster: &Cluster, patience: Duration, reported: &mut BTreeMap<ReplicaSetId, u64>) {
    let nodes = cluster.catalog().vnodes_by_node().into_keys();
    let asked =
        nodes.map(|node| timeout(patience, host::ask(cluster, node, LogRequest::Survey, patience)));
    for answer in join_all(asked).await {
        let Ok(Ok((Response::LastRecords(sets), _))) = answer else { continue };
        for (set, last) in sets {
            let known = reported.entry(set).or_default();
            *known = last.max(*known);
        }
    }
}

impl Round {
    /// Returns a cut that has the records which some probes found, and all DDL so far.
    pub(super) async fn covering(mut self, cluster: &Cluster, probes: &Probes) -> Result<u64> {
        self.required = probes.iter().map(|(set, probe)| (*set, probe.bounds.last)).collect();
        let (start, mut wait) = (Instant::now(), Some(SHORT_WAIT));
        while start.elapsed() < ROUND_TIMEOUT {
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
    async fn run(&self, cluster: &Cluster, wait: Option<Duration>) -> Result<Option<u64>> {
        let stretch =
            |wait| cluster.peers.as_ref().map_or(wait, |peers| peers.0.round_trip().stretch(wait));
        for attempt in 1..=ATTEMPTS_MAX {
            // DDL during a round could be cut before the writes that it followed.
            let version = (attempt < ATTEMPTS_MAX).then(|| cluster.catalog().version());
            if let Some(cut) = self.attempt(cluster, wait.map(stretch), version).await? {
                return Ok(Some(cut));
            }
        }
        Ok(None)
    }

    fn attempt<'a>(
        &'a self,
        cluster: &'a Cluster,
        wait: Option<Duration>,
        catalog_version: Option<u64>,
    ) -> BoxFuture<'a, Result<Option<u64>>> {
        Box::pin(async move {
            let mut reported = self.required.clone();
            if let Some(wait) = wait {
                survey(cluster, wait, &mut reported).await;
            }
            let head = cluster.meta.journal_head(&reported).await?;
            let (commit, mut needed) = (head.last_commit, head.committed);
            needed.extend(head.uncut.iter().filter(|set| self.required.contains_key(set)));
            let (probes, others) = tokio::join!(
                probe_all(cluster, &needed, commit),
                probe_within(cluster, &head.uncut - &needed, commit, wait.unwrap_or_default())
            );
            if needed.is_empty() && others.is_empty() && !head.has_rows && !self.is_urgent {
                return Ok(Some(head.last_cut));
            }
            let sets = probes?.into_iter().chain(others).map(|(set, probe)| (set, probe.bounds));
            let cut = NewCut {
                previous: head.last_cut,
                commit,
                time_ns: cluster.clock.now_ns(),
                catalog_version,
                sets: sets.collect(),
                is_urgent: self.is_urgent,
            };
            match submit(cluster, JournalCommand::Cut(cut)).await {
                Ok(Reply::Cut(number)) => Ok(Some(number)),
                Err(error) if error.kind() != ErrorKind::Conflict => Err(error.into()),
                _ => Ok(None),
            }
        })
    }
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
        let request = |vnode| Request::Log(LogRequest::Probe { vnode, epoch, commit });
        let dropped =
            async { catalogs.wait_for(|now| now.replica_set(id).is_none()).await.is_ok() };
        tokio::select! {
            biased;
            true = dropped => Ok(None),
            answer = cluster.ask_leader((bucket, set), request, &[], here) => match answer?.1 {
                Response::Probed(probe) => Ok(Some((id, probe))),
                other => Err(other.into_error()),
            },
        }
    })
}
