//! Gives a node's leads to fitter nodes, because it is sick or stops.
//!
//! A lead stays if no other voter is fitter. So a cluster whose disks are all full or all slow keeps
//! its leaders, and serves what it can.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use model::{NodeId, VnodeId};
use replication::{Group, MemberStatus};
use tokio::time::timeout;

use super::messages::Fitness;
use crate::Cluster;
use crate::error::Error;
use crate::replicas::members::{BALANCE_TIMEOUT, LAG_MAX};
use crate::replicas::vnodes::HostedVnode;

/// How many leads are handed over at once.
const HAND_OVERS_MAX: usize = 16;
/// How long a node waits for its own member to step down. On a stalled disk that member falls
/// silent instead, with the same effect.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_millis(200);

/// What becomes of a lead whose rows are still being changed after [`BALANCE_TIMEOUT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhileLocked {
    /// It stays, so that the change can end.
    Keep,
    /// It moves, and the change begins anew. Under a sick leader one slow change follows another.
    HandOver,
}

/// After each round that finds this node sick, gives away what it leads. An idle group that opens
/// here is led here again, so once is not enough.
pub(super) async fn yield_while_sick(cluster: Arc<Cluster>) {
    let health = &cluster.health;
    loop {
        health.round_ended.notified().await;
        let own = health.diagnosis.lock().report().fitness;
        let worst_heir = match own {
            Fitness::Sound | Fitness::Doubtful => continue,
            Fitness::Slow => Fitness::Sound,
            Fitness::Unfit => Fitness::Slow,
        };
        let catalog = cluster.catalog();
        let is_excluded = |node: &NodeId| health.diagnosis.lock().fitness(*node) > worst_heir;
        let excluded = catalog.nodes().map(|node| node.id).filter(is_excluded).collect();
        let before = count_leads(&cluster);
        // A hand-over needs the heir to reach this node, and this node to write its vote.
        match health.disabling_ailment() {
            Some(_) => step_down_everywhere(&cluster, &excluded).await,
            None => hand_over_all(&cluster, &excluded, WhileLocked::HandOver).await,
        }
        if count_leads(&cluster) < before {
            health.diagnosis.lock().note_leads_given_away();
        }
    }
}

/// Hands over the lead of every open replica set, and then that of the catalog.
pub(crate) async fn hand_over_all(
    cluster: &Cluster,
    excluded: &BTreeSet<NodeId>,
    while_locked: WhileLocked,
) {
    let led = led_vnodes(cluster);
    let hand_overs: Vec<_> =
        led.iter().map(|hosted| hand_over_set(cluster, hosted, excluded, while_locked)).collect();
    stream::iter(hand_overs).for_each_concurrent(HAND_OVERS_MAX, |hand_over| hand_over).await;
    let Some(group) = cluster.meta.group().filter(|group| group.leads()) else { return };
    for heir in heirs(cluster, group, excluded, |_| Some(0)) {
        match group.hand_over(heir).await {
            Ok(()) => return,
            Err(error) => tracing::debug!(heir, %error, "the catalog's lead was not taken"),
        }
    }
}

/// Counts the groups that this node leads.
pub(crate) fn count_leads(cluster: &Cluster) -> usize {
    led_vnodes(cluster).len() + usize::from(cluster.meta.leading_term().is_some())
}

fn led_vnodes(cluster: &Cluster) -> Vec<Arc<HostedVnode>> {
    let open = cluster.vnodes.open_now().into_iter().map(|(_, hosted)| hosted);
    open.filter(|hosted| hosted.group.leads()).collect()
}

async fn hand_over_set(
    cluster: &Cluster,
    hosted: &HostedVnode,
    excluded: &BTreeSet<NodeId>,
    while_locked: WhileLocked,
) {
    let (vnode, catalog) = (hosted.replica.vnode.id(), cluster.catalog());
    let Some((_, set)) = catalog.replica_set_of(vnode) else { return };
    // In the order of the catalog, because balancing returns a lead to the first replica.
    let rank =
        |member| set.vnodes.iter().position(|place| place.id.0 == member && !place.state.leaves());
    for heir in heirs(cluster, &hosted.group, excluded, rank) {
        let handed = match cluster.hand_over_here(hosted, VnodeId(heir), BALANCE_TIMEOUT).await {
            Err(Error::Locked { .. }) if while_locked == WhileLocked::HandOver => {
                hosted.group.hand_over(heir).await.map_err(Error::from)
            }
            handed => handed,
        };
        match handed {
            Ok(()) => return,
            Err(error) => tracing::debug!(%vnode, heir, %error, "a lead was not taken"),
        }
    }
}

/// Returns the voters that could lead at once, by fitness and then by rank. One without a rank cannot.
fn heirs(
    cluster: &Cluster,
    group: &Group,
    excluded: &BTreeSet<NodeId>,
    rank: impl Fn(u64) -> Option<usize>,
) -> Vec<u64> {
    let status = group.status();
    let last = status.last_index.unwrap_or(0);
    let mut heirs = BTreeSet::new();
    for voter in status.members.iter().filter(|member| is_eligible(cluster, member, excluded)) {
        if voter.matched.is_some_and(|matched| matched + LAG_MAX >= last) {
            let fitness = cluster.health.diagnosis.lock().fitness(voter.node);
            heirs.extend(rank(voter.member).map(|rank| (fitness, rank, voter.member)));
        }
    }
    heirs.into_iter().map(|(_, _, member)| member).collect()
}

fn is_eligible(cluster: &Cluster, member: &MemberStatus, excluded: &BTreeSet<NodeId>) -> bool {
    member.votes && member.node != cluster.node() && !excluded.contains(&member.node)
}

/// Steps down wherever the other voters can elect a leader without this node.
async fn step_down_everywhere(cluster: &Cluster, excluded: &BTreeSet<NodeId>) {
    let (led, mut steps) = (led_vnodes(cluster), Vec::new());
    for group in led.iter().map(|hosted| &hosted.group).chain(cluster.meta.group()) {
        let members = group.status().members;
        let eligible = members.iter().filter(|member| is_eligible(cluster, member, excluded));
        if eligible.count() * 2 > members.iter().filter(|member| member.votes).count() {
            steps.push(group.step_down());
        }
    }
    if timeout(STEP_DOWN_TIMEOUT, futures::future::join_all(steps)).await.is_err() {
        tracing::debug!("some members have not stepped down yet");
    }
}
