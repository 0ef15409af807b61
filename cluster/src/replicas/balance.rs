//! Evening out what nodes hold and lead.
//!
//! Moves start only once things were uneven for a while, because a node may be down for just a
//! moment. They then run side by side, within the limits of `copies`, until all is even.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meta::{Catalog, Command, Node, NodeState, ReplicaSet, VnodePlace};
use model::{NodeId, VnodeId};
use tokio::time::Instant;

use crate::Cluster;
use crate::error::Result;
use crate::replicas::lacks_majority;
use crate::replicas::members::{BALANCE_TIMEOUT, LAG_MAX, Seen};

/// A node that gave a sign of life within this time may be given the lead.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_millis(1_500);
/// So many leads may return to their preferred data center in one round.
const RETURNS_MAX: usize = 32;
/// So many moves of vnodes or leads may start in one round.
const STEPS_MAX: usize = 32;
/// What differs by less than this is even.
const UNEVEN: usize = 2;

/// What evens things out.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// A vnode goes to another node.
    Move { vnode: VnodeId, to: NodeId },
    /// A vnode that is there leads from now on.
    Lead { vnode: VnodeId },
}

impl Cluster {
    /// Gives the lead of one replica set back to the node it was placed on first, where that answers: a
    /// node that was away would lead nothing for ever.
    pub(crate) async fn balance_leaders(&self) {
        if self.peers.is_none() {
            return;
        }
        let Ok((_, reports)) = self.meta.nodes().await else { return };
        let answers = |node: NodeId| {
            let mut reports = reports.iter().filter(|one| one.node == node);
            self.health.is_sound(node)
                && reports.any(|one| one.was_heard_within(HEARTBEAT_AGE_MAX) && !one.load.is_full())
        };
        let (catalog, mut returned) = (self.meta.catalog(), 0);
        for (member, hosted) in self.vnodes.open_now() {
            let Some((_, set)) = catalog.replica_set_of(VnodeId(member)) else { continue };
            if !hosted.group.leads() {
                continue;
            }
            let status = hosted.group.status();
            // Under writes it never holds all: what it lacks it is given while they wait.
            let last = status.last_index.unwrap_or(0);
            let follows = |one: &replication::MemberStatus, place: &VnodePlace| {
                let near = one.matched.is_some_and(|has| has + LAG_MAX >= last);
                one.member == place.id.0 && one.votes && near
            };
            let fit = |place: &&VnodePlace| {
                let follows = status.members.iter().any(|one| follows(one, place));
                place.id.0 != member && status.settled && follows && answers(place.node)
            };
            let mut stay = set.vnodes.iter().filter(|place| !place.state.leaves());
            let Some(heir) = stay.next().filter(fit) else { continue };
            match self.hand_over_here(&hosted, heir.id, BALANCE_TIMEOUT).await {
                Ok(()) => {
                    tracing::debug!(replica_set = %set.id, "the lead was given away")
                }
                Err(error) => {
                    tracing::debug!(%error, "the lead stays where it is")
                }
            }
            returned += 1;
            if returned >= RETURNS_MAX || !is_preferred(&catalog, set, heir.node) {
                return;
            }
        }
    }

    /// Moves vnodes, then leads, from the nodes that have most to those that have least. Returns whether
    /// all was even, and no move under way.
    pub(crate) async fn even_out(&self, seen: &mut Seen) -> Result<bool> {
        for steps_count in 0..STEPS_MAX {
            let catalog = self.meta.catalog();
            let is_quiet = catalog.replica_sets().all(|(_, set)| is_settled(set));
            let Some(step) = next_step(&catalog, seen, is_quiet) else {
                seen.uneven.take_if(|_| is_quiet);
                return Ok(is_quiet && steps_count == 0);
            };
            if seen.uneven.get_or_insert_with(Instant::now).elapsed() < self.config.balance_after {
                break;
            }
            self.take_step(&catalog, step).await?;
            seen.recount_copies(&self.meta.catalog(), self.config.copies);
        }
        Ok(false)
    }

    async fn take_step(&self, catalog: &Catalog, step: Step) -> Result<()> {
        let (Step::Move { vnode, .. } | Step::Lead { vnode }) = step;
        let Some((bucket, set)) = catalog.replica_set_of(vnode) else { return Ok(()) };
        tracing::info!(replica_set = %set.id, ?step, "what nodes hold is evened out");
        let command = match step {
            Step::Move { vnode, to } => {
                self.ensure_led(bucket, set).await?;
                Command::AddVnode { replica_set: set.id, node: to, replaces: Some(vnode) }
            }
            Step::Lead { vnode } => Command::PreferVnode { vnode },
        };
        self.meta.submit(&command).await?;
        Ok(())
    }
}

/// Returns whether a node can take vnodes.
fn takes(node: &Node, seen: &Seen) -> bool {
    node.roles.data
        && node.state == NodeState::Ready
        && !seen.silent.contains_key(&node.id)
        && !seen.full.contains(&node.id)
}

/// Returns the node with the fewest vnodes that can take one of a set in the stead of another or beside all,
/// in a zone of its own where there is one.
pub(crate) fn target(
    catalog: &Catalog,
    set: &ReplicaSet,
    going: Option<VnodeId>,
    seen: &Seen,
) -> Option<NodeId> {
    let held = catalog.vnodes_by_node();
    let zones = zones(catalog, set.vnodes.iter().filter(|place| Some(place.id) != going));
    let fit = catalog.nodes().filter(|node| {
        takes(node, seen)
            && set.vnodes.iter().all(|place| place.node != node.id)
            && is_allowed(catalog, set, going, node)
    });
    let mut staying = set.vnodes.iter().filter(|place| Some(place.id) != going);
    let has_preferred = staying.any(|place| is_preferred(catalog, set, place.node));
    let best = fit.min_by_key(|node| {
        let may_lead = has_preferred || is_preferred(catalog, set, node.id);
        (!may_lead, zones.contains(node.zone.as_str()), held.get(&node.id))
    });
    best.map(|node| node.id)
}

/// Returns the database of each replica on a node that must be replaced before the node is drained, and that no other
/// node may take. Only the catalog counts: a node that is silent or full may recover.
pub fn stranded_replicas(catalog: &Catalog, node: NodeId) -> Vec<model::DatabaseId> {
    let is_draining =
        |id: NodeId| catalog.node(id).is_none_or(|node| node.state == NodeState::Draining);
    let mut stranded = Vec::new();
    for bucket in catalog.all_buckets() {
        let Some(database) = catalog.database_by_id(bucket.database) else { continue };
        for set in &bucket.replica_sets {
            let going = set.vnodes.iter().find(|place| place.node == node && !place.state.leaves());
            let Some(going) = going else { continue };
            let stays = |place: &&VnodePlace| {
                place.node != node && !place.state.leaves() && !is_draining(place.node)
            };
            let wanted =
                (catalog.replicas_without(database, Some(node)) as usize).min(set.vnodes.len());
            if set.vnodes.iter().filter(stays).count() < wanted
                && target(catalog, set, Some(going.id), &Seen::default()).is_none()
            {
                stranded.push(bucket.database);
            }
        }
    }
    stranded
}

/// Returns whether the placement policy of a set's database lets a node have a replica in the stead of
/// another.
fn is_allowed(catalog: &Catalog, set: &ReplicaSet, going: Option<VnodeId>, node: &Node) -> bool {
    let database = catalog.replica_set(set.id).map(|(bucket, _)| bucket.database);
    let policy = database.and_then(|database| catalog.policy_of(database));
    let others = set.vnodes.iter().filter(|place| Some(place.id) != going);
    let others = others.filter_map(|place| catalog.node(place.node).map(AsRef::as_ref));
    policy.is_none_or(|policy| policy.terms.allows_beside(node, others))
}

/// Returns whether a node is in the data center that a set's placement policy names for leaders.
fn is_preferred(catalog: &Catalog, set: &ReplicaSet, node: NodeId) -> bool {
    let policy =
        catalog.replica_set(set.id).and_then(|(bucket, _)| catalog.policy_of(bucket.database));
    policy
        .zip(catalog.node(node))
        .is_some_and(|(policy, node)| policy.terms.prefers_as_leader(node))
}

/// Returns whether a replica or a lead would leave the data center that is named for leaders.
fn leaves_preferred(catalog: &Catalog, set: &ReplicaSet, from: NodeId, to: NodeId) -> bool {
    is_preferred(catalog, set, from) && !is_preferred(catalog, set, to)
}

/// Returns a vnode that should lead its set because of its data center, and is not the first yet.
fn preferred_leader(catalog: &Catalog, seen: &Seen) -> Option<VnodeId> {
    catalog.policies().find(|policy| policy.terms.leader.is_some())?;
    catalog.replica_sets().find_map(|(_, set)| {
        let first = set.vnodes.first()?;
        let is_better = |place: &&VnodePlace| {
            leaves_preferred(catalog, set, place.node, first.node)
                && catalog.node(place.node).is_some_and(|node| takes(node, seen))
        };
        set.vnodes.iter().find(is_better).map(|place| place.id)
    })
}

fn zones<'a>(
    catalog: &'a Catalog,
    places: impl Iterator<Item = &'a VnodePlace>,
) -> BTreeSet<&'a str> {
    places.filter_map(|place| catalog.node(place.node).map(|node| node.zone.as_str())).collect()
}

/// Returns the pairs of nodes of which the first has more than the second, the most uneven first.
fn uneven(counts: &BTreeMap<NodeId, usize>) -> Vec<(NodeId, NodeId)> {
    let pairs = counts.iter().flat_map(|(from, more)| {
        counts.iter().filter_map(move |(to, fewer)| {
            let by = more.saturating_sub(*fewer);
            (by >= UNEVEN).then_some((by, *from, *to))
        })
    });
    let mut pairs: Vec<_> = pairs.collect();
    pairs.sort_by_key(|(by, from, to)| (usize::MAX - by, *from, *to));
    pairs.into_iter().map(|(_, from, to)| (from, to)).collect()
}

/// Returns whether no vnode of a set comes or goes.
fn is_settled(set: &ReplicaSet) -> bool {
    set.vnodes.iter().all(|place| place.state.stays())
}

/// Returns what evens out what nodes hold, then what they lead. Moves under way count as done, and
/// leads change only once all sets are settled (`is_quiet`).
fn next_step(catalog: &Catalog, seen: &Seen, is_quiet: bool) -> Option<Step> {
    if is_quiet && let Some(vnode) = preferred_leader(catalog, seen) {
        return Some(Step::Lead { vnode });
    }
    let nodes = catalog.nodes().filter(|node| takes(node, seen));
    let mut held: BTreeMap<NodeId, usize> = nodes.map(|node| (node.id, 0)).collect();
    let mut led = held.clone();
    for (_, set) in catalog.replica_sets() {
        for (at, place) in set.vnodes.iter().filter(|place| !place.state.leaves()).enumerate() {
            held.entry(place.node).and_modify(|count| *count += 1);
            if at == 0 {
                led.entry(place.node).and_modify(|count| *count += 1);
            }
        }
    }
    let total: usize = held.values().sum();
    let place_on = |set: &ReplicaSet, node: NodeId| {
        set.vnodes.iter().position(|place| place.node == node).map(|at| (at, set.vnodes[at].id))
    };
    for (from, to) in uneven(&held) {
        // While the emptiest node is busy, a move to a fuller one would have to be made twice.
        let is_final = held[&to] * held.len() < total && held[&from] * held.len() > total;
        if !(seen.copies.has_room(to) && (is_quiet || is_final)) {
            continue;
        }
        let leads_too = led.get(&from) > led.get(&to);
        let moved = catalog.replica_sets().filter_map(|(bucket, set)| {
            let (at, vnode) = place_on(set, from)?;
            let stay = set.vnodes.iter().filter(|place| place.id != vnode);
            let mut then = zones(catalog, stay);
            then.insert(catalog.node(to)?.zone.as_str());
            let fits = place_on(set, to).is_none()
                && is_settled(set)
                && seen.may_copy(catalog, set, to)
                && !lacks_majority(set, |node| !seen.silent.contains_key(&node))
                && !leaves_preferred(catalog, set, from, to)
                && is_allowed(catalog, set, Some(vnode), catalog.node(to)?)
                && then.len() >= zones(catalog, set.vnodes.iter()).len();
            // Of those that fit the newest, for that is where rows come.
            fits.then_some(((leads_too == (at == 0), bucket.times.max), vnode))
        });
        if let Some((_, vnode)) = moved.max_by_key(|(order, _)| *order) {
            return Some(Step::Move { vnode, to });
        }
    }
    if !is_quiet {
        return None;
    }
    for (from, to) in uneven(&led) {
        let shared = catalog.replica_sets().filter_map(|(bucket, set)| {
            let led = set.vnodes.first().is_some_and(|first| first.node == from);
            let (_, vnode) = place_on(set, to)?;
            (led && !leaves_preferred(catalog, set, from, to)).then_some((bucket.times.max, vnode))
        });
        if let Some((_, vnode)) = shared.max_by_key(|(newest, _)| *newest) {
            return Some(Step::Lead { vnode });
        }
    }
    None
}
