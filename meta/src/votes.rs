//! Which nodes vote in the catalog's group. Its leader moves the votes to the nodes that are alive.
//!
//! Every node with the role `meta` is a member, and up to five of them vote. Invariant: one vote
//! changes at a time, and only if a majority of the new voters has just answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use model::NodeId;
use replication::transport::{CallError, Transport};
use replication::{Group, GroupStatus};
use tokio::time::{Instant, MissedTickBehavior};

use crate::catalog::{Catalog, Node};
use crate::client::MetaClient;
use crate::lease::CACHE;
use crate::service::{META, MetaService, Request, Response, decode, encode};

/// The most voters; further members follow.
const VOTERS_MAX: usize = 5;
/// A silent voter keeps its vote if fewer would be left, because it adds to their safety when it returns.
const VOTERS_KEPT: usize = 3;
/// How often the leader looks who should vote.
const ROUND: Duration = Duration::from_millis(500);
/// How long the leader waits for a new member's log before it leaves the promotion to a later round.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(400);
/// A member that lacks no more entries than this may vote.
const LAG_MAX: u64 = 8;
/// How long a member may take to show that it is alive.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a node that waits for its vote looks whether others have all of them.
const VOTE_POLL: Duration = Duration::from_millis(100);

/// What the leader knows about a member.
#[derive(Clone, Debug)]
struct Member {
    id: u64,
    zone: String,
    votes: bool,
    /// Whether the catalog lists it as a node that keeps the catalog.
    is_listed: bool,
    is_caught_up: bool,
    /// Whether its last heartbeat is so old that it counts as lost.
    is_overdue: bool,
    answers: bool,
}

/// Keeps the members and their votes as the catalog and the nodes' health ask for.
pub(crate) async fn keep_votes(
    service: Arc<MetaService>,
    transport: Arc<dyn Transport>,
    lost_after: Duration,
) {
    let mut round = tokio::time::interval(ROUND);
    round.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        round.tick().await;
        if service.leads()
            && let Err(error) = change_members(&service, &*transport, lost_after).await
        {
            tracing::warn!(%error, "the members that keep the catalog stay as they are for now");
        }
    }
}

async fn change_members(
    service: &MetaService,
    transport: &dyn Transport,
    lost_after: Duration,
) -> replication::Result<()> {
    let (group, catalog) = (&service.group, service.catalog());
    if !catalog.nodes().any(|node| node.keeps_catalog()) {
        return Ok(());
    }
    let status = group.status();
    if !status.settled {
        // A former leader was halfway. All voters of both halves are one of the two configurations.
        return group.set_voters(voters_of(&status)).await;
    }
    add_learners(group, &catalog).await?;
    for _ in 0..VOTERS_MAX {
        let mut members = members_of(service, lost_after);
        if !may_change(&members) {
            break;
        }
        let asked = members.iter().map(|member| answers(transport, service.node, member.id));
        let answered = join_all(asked).await;
        members.iter_mut().zip(answered).for_each(|(member, answers)| member.answers = answers);
        let Some(voters) = next_voters(&members) else { break };
        if !voters.contains(&service.node.0) {
            // As a follower, this node hears who leads after it.
            let heir = members.iter().find(|one| one.answers && voters.contains(&one.id));
            return group.hand_over(heir.map_or(service.node.0, |heir| heir.id)).await;
        }
        tracing::info!(?voters, "the members that keep the catalog change");
        group.set_voters(voters).await?;
    }
    let members = members_of(service, lost_after).into_iter();
    let gone: BTreeSet<u64> =
        members.filter(|one| !one.votes && !one.is_listed).map(|one| one.id).collect();
    if !gone.is_empty() {
        group.remove_learners(gone).await?;
    }
    Ok(())
}

async fn add_learners(group: &Group, catalog: &Catalog) -> replication::Result<()> {
    let members = group.status().members;
    let mut added = Vec::new();
    for node in catalog.nodes().filter(|node| node.keeps_catalog()) {
        if members.iter().all(|one| one.node != node.id) {
            tracing::info!(node = %node.id, "a node begins to keep the catalog");
            group.add_learner(node.id.0, node.id).await?;
            added.push(group.wait_for_member(node.id.0, CATCH_UP_TIMEOUT));
        }
    }
    for error in join_all(added).await.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "a node gets its vote later");
    }
    Ok(())
}

/// Returns all members, none of which has been asked yet whether it is alive.
fn members_of(service: &MetaService, lost_after: Duration) -> Vec<Member> {
    let (status, catalog) = (service.group.status(), service.catalog());
    let last = status.last_index.unwrap_or(0);
    let members = status.members.iter().map(|one| {
        let node = catalog.node(one.node);
        Member {
            id: one.member,
            zone: node.map(|node| node.zone.clone()).unwrap_or_default(),
            votes: one.votes,
            is_listed: node.is_some_and(|node| node.keeps_catalog()),
            is_caught_up: one.matched.is_some_and(|matched| matched + LAG_MAX >= last),
            is_overdue: service.silence_of(one.node) >= lost_after,
            answers: false,
        }
    });
    members.collect()
}

/// Asks a member directly: a node that starts, or replays a long log, sends no heartbeats yet.
async fn answers(transport: &dyn Transport, own: NodeId, member: u64) -> bool {
    if member == own.0 {
        return true;
    }
    let patience = transport.round_trip().stretch(ANSWER_TIMEOUT);
    let asked = transport.call(NodeId(member), CACHE, encode(&0_u64), patience).await;
    // A node that is opening its catalog does not offer the service yet.
    matches!(asked, Ok(_) | Err(CallError::Refused(_)))
}

/// Returns whether it is worth asking the members.
fn may_change(members: &[Member]) -> bool {
    let count = members.iter().filter(|one| one.votes).count();
    members.iter().any(|one| match one.votes {
        true => !one.is_listed || (one.is_overdue && count > VOTERS_KEPT),
        false => one.is_listed && one.is_caught_up && count < VOTERS_MAX,
    })
}

/// Returns the voters after the next change, if one is due and safe.
fn next_voters(members: &[Member]) -> Option<BTreeSet<u64>> {
    let voters: Vec<&Member> = members.iter().filter(|one| one.votes).collect();
    let has_majority = |ids: &BTreeSet<u64>| {
        members.iter().filter(|one| one.answers && ids.contains(&one.id)).count() * 2 > ids.len()
    };
    let ids = || voters.iter().map(|one| one.id);
    let is_lost = |one: &Member| one.is_overdue && !one.answers && voters.len() > VOTERS_KEPT;
    let mut leaving: Vec<&Member> =
        voters.iter().copied().filter(|one| !one.is_listed || is_lost(one)).collect();
    leaving.sort_by_key(|one| one.answers);
    let fewer = leaving.iter().map(|gone| ids().filter(|id| *id != gone.id).collect());
    let in_zone = |zone: &str| voters.iter().filter(|one| one.answers && one.zone == zone).count();
    let joining = members
        .iter()
        .filter(|one| !one.votes && one.is_listed && one.is_caught_up && one.answers)
        .min_by_key(|one| (in_zone(&one.zone), one.id))
        .filter(|_| voters.len() < VOTERS_MAX);
    let more = joining.map(|new| ids().chain([new.id]).collect());
    fewer.chain(more).find(has_majority)
}

pub(crate) fn voters_of(status: &GroupStatus) -> BTreeSet<u64> {
    status.members.iter().filter(|one| one.votes).map(|one| one.member).collect()
}

/// Returns whether a member has its vote, or other nodes have all that there are.
pub(crate) fn is_seated(status: &GroupStatus, catalog: &Catalog, node: NodeId) -> bool {
    let voters = voters_of(status);
    let is_listed = |id: &&u64| catalog.node(NodeId(**id)).is_some_and(|one| one.keeps_catalog());
    status.settled
        && (voters.contains(&node.0) || voters.iter().filter(is_listed).count() >= VOTERS_MAX)
}

/// Waits until this member is seated. Returns whether it is.
pub(crate) async fn wait_for_seat(service: &MetaService, patience: Duration) -> bool {
    let deadline = Instant::now() + patience;
    while Instant::now() < deadline {
        match service.group.wait_for_vote(VOTE_POLL).await {
            Ok(()) => return true,
            Err(replication::Error::NotReady(_)) => {}
            Err(_) => return false,
        }
        if is_seated(&service.group.status(), &service.catalog(), service.node) {
            return true;
        }
    }
    false
}

impl Node {
    /// Returns whether it is to be a member of the catalog's group.
    pub fn keeps_catalog(&self) -> bool {
        self.roles.meta && !self.is_replaced
    }
}

impl MetaClient {
    /// Returns the nodes that vote; `None` while that changes or no leader answers. It asks all
    /// members, so it also works on a node that has left their group.
    pub fn voters(&self) -> BoxFuture<'_, Option<BTreeSet<NodeId>>> {
        Box::pin(async move {
            let (transport, catalog) = (self.transport.as_ref()?, self.catalog());
            let patience = transport.round_trip().stretch(ANSWER_TIMEOUT);
            let mut asked = Vec::new();
            for node in catalog.nodes().filter(|node| node.keeps_catalog()) {
                asked.push(transport.call(node.id, META, encode(&Request::Voters), patience));
            }
            join_all(asked).await.into_iter().find_map(|answer| match decode(&answer.ok()?) {
                Ok(Response::Voters(voters)) => Some(voters.into_iter().map(NodeId).collect()),
                _ => None,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies all changes that are due. Members are numbered from 1, and each has a word: `V` votes,
    /// `L` does not; `-` does not answer, `!` is also overdue; `x` is not listed; `z` has its own zone.
    fn steps(words: &str) -> Vec<String> {
        let member = |(id, word): (u64, &str)| Member {
            id,
            zone: word.matches('z').collect(),
            votes: word.contains('V'),
            is_listed: !word.contains('x'),
            is_caught_up: true,
            is_overdue: word.contains('!'),
            answers: !word.contains(['-', '!']),
        };
        let mut members: Vec<Member> = (1..).zip(words.split(' ')).map(member).collect();
        let mut steps = Vec::new();
        while let Some(voters) = next_voters(&members) {
            assert!(may_change(&members) && steps.len() < 10, "{words}: {steps:?}");
            members.iter_mut().for_each(|one| one.votes = voters.contains(&one.id));
            steps.push(voters.iter().map(u64::to_string).collect());
        }
        steps
    }

    #[test]
    fn a_replaced_node_loses_its_vote_before_its_successor_gets_one() {
        assert_eq!(steps("V V Vx- L"), ["12", "124"]);
    }

    #[test]
    fn lost_voters_lose_their_votes_while_three_remain() {
        assert_eq!(steps("V V V V! V!"), ["1235", "123"]);
        assert!(steps("V V V!").is_empty());
        assert!(steps("V V V V- V-").is_empty());
    }

    #[test]
    fn the_vote_of_a_lost_node_goes_to_a_living_one_in_another_zone() {
        assert_eq!(steps("V V V V V! L- L Lz"), ["1234", "12348"]);
        assert_eq!(steps("V V V! L"), ["1234", "124"]);
    }

    #[test]
    fn a_removed_node_keeps_its_vote_while_the_majority_needs_it() {
        assert!(steps("V Vx V-").is_empty());
        assert_eq!(steps("V Vx Vx-"), ["12", "1"]);
    }
}
