//! Probes the other nodes and looks at the disk once a second, and passes the verdict to replication.
//!
//! A round writes nothing: the speed of the disk is that of the writes which the logs do anyway.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture, join_all};
use model::NodeId;
use replication::Router;
use replication::transport::{Answer, CallError, NodeNetwork, Transport};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::diagnosis::{ProbeAnswer, Round};
use super::messages::{Ailment, Fitness, HEALTH, Report, decode, encode};
use super::{Health, leadership};
use crate::Cluster;

const ROUND: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A disk without a write for this long no longer counts as slow.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(10);

/// Offers the service to other nodes, and starts the rounds.
pub(crate) fn start(cluster: &Arc<Cluster>, network: &NodeNetwork, tasks: &mut JoinSet<()>) {
    network.services.offer(HEALTH, Arc::<Health>::clone(&cluster.health));
    tasks.spawn(run(Arc::clone(cluster), Arc::clone(&network.router)));
    tasks.spawn(leadership::yield_while_sick(Arc::clone(cluster)));
}

async fn run(cluster: Arc<Cluster>, router: Arc<Router>) {
    loop {
        let begun = Instant::now();
        let round = measure(&cluster, &router).await;
        conclude(&cluster.health, &router, round);
        sleep_until(begun + ROUND).await;
    }
}

async fn measure(cluster: &Cluster, router: &Router) -> Round {
    let catalog = cluster.catalog();
    let others = || catalog.nodes().filter(|node| node.id != cluster.node());
    // Only these offer every service, and so can forward any call.
    let forwarders: Vec<NodeId> =
        others().filter(|node| node.roles.meta).map(|node| node.id).collect();
    let probes: Vec<_> =
        others().map(|node| probe(&cluster.health, router, node.id, &forwarders)).collect();
    let mut answers: BTreeMap<_, _> = join_all(probes).await.into_iter().collect();
    for (node, quickest) in router.take_quickest_answers() {
        if let Some(Some(answer)) = answers.get_mut(&node) {
            answer.round_trip = answer.round_trip.min(quickest);
        }
    }
    let has_rows = catalog.node(cluster.node()).is_some_and(|node| !node.roles.is_query_only());
    let certain = [
        (has_rows && cluster.would_refuse_rows()).then_some(Ailment::DiskFull),
        cluster.meta.group().and_then(|group| group.failure()).map(|_| Ailment::CatalogStopped),
        (!cluster.vnodes.restored.is_empty()).then_some(Ailment::Restoring),
    ];
    let vitals = router.vitals();
    Round {
        answers,
        declared_round_trip: router.round_trip().duration(),
        write_latency: vitals.write_latency(SAMPLE_AGE_MAX).unwrap_or_default(),
        has_written: vitals.write_latency(ROUND).is_some(),
        pending_write_age: vitals.pending_write_age(),
        certain: certain.into_iter().flatten().collect(),
    }
}

async fn probe(
    health: &Health,
    router: &Router,
    node: NodeId,
    forwarders: &[NodeId],
) -> (NodeId, Option<ProbeAnswer>) {
    let request = encode(&health.diagnosis.lock().probe_for(node));
    let via = health.diagnosis.lock().detour_to_try(node, forwarders);
    let patience = PROBE_TIMEOUT + router.round_trip().duration();
    // Both at once: a node that merely stood still then answers both or neither.
    let direct = timed(router.direct().call(node, HEALTH, request.clone(), patience), None);
    let forwarded = via
        .map(|via| timed(router.call_via(via, node, HEALTH, request, patience * 3 / 4), Some(via)));
    let (direct, forwarded) = futures::future::join(direct, OptionFuture::from(forwarded)).await;
    (node, direct.or(forwarded.flatten()))
}

async fn timed(call: BoxFuture<'static, Answer>, via: Option<NodeId>) -> Option<ProbeAnswer> {
    let begun = Instant::now();
    let report = match call.await.and_then(|answer| decode(&answer)) {
        Ok(report) => report,
        // The node is starting.
        Err(CallError::Refused(_)) => Report::default(),
        Err(CallError::Unreachable { .. } | CallError::Unknown { .. }) => return None,
    };
    Some(ProbeAnswer { report, round_trip: begun.elapsed(), via })
}

fn conclude(health: &Health, router: &Router, round: Round) {
    let (vitals, declared) = (router.vitals(), round.declared_round_trip);
    let mut diagnosis = health.diagnosis.lock();
    let before = diagnosis.report().ailments.clone();
    diagnosis.note_round(round);
    router.set_detours(diagnosis.detours());
    vitals.set_excess_round_trip(diagnosis.majority_round_trip().saturating_sub(declared));
    vitals.set_unfit_to_lead(diagnosis.report().fitness == Fitness::Unfit);
    let after = diagnosis.report().ailments.clone();
    drop(diagnosis);
    health.round_ended.notify_waiters();
    for ailment in after.iter().filter(|ailment| !before.contains(ailment)) {
        tracing::warn!(%ailment, "this node has a problem");
    }
    for ailment in before.iter().filter(|ailment| !after.contains(ailment)) {
        tracing::info!(%ailment, "a problem of this node is over");
    }
}
