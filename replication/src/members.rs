//! Who is in a group and who leads it: looked at, waited for, changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use model::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, LogIdOptionExt};

use crate::error::{Error, Result};
use crate::group::Group;
use crate::network::{LAST_ENTRIES_TIMEOUT, node_entry, node_of};
use crate::proposer::{Written, translate};
use crate::types::Metrics;
use crate::votes::{adopt, next_term, position};

/// How long who takes over the lead may take to have it.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a change of members may take; it goes on without anybody waiting for it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// What a member knows of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The term.
    pub term: u64,
    /// The member that leads and its node, where one is known.
    pub leader: Option<(u64, NodeId)>,
    /// The last index of this member's log.
    pub last_index: Option<u64>,
    /// The last index this member has applied.
    pub applied: Option<u64>,
    /// All members, this one too.
    pub members: Vec<MemberStatus>,
    /// Whether the members are agreed on: no change of them is under way.
    pub settled: bool,
}

impl GroupStatus {
    /// Returns how many entries of its log this member has not applied.
    pub fn unapplied(&self) -> u64 {
        let count = |index: Option<u64>| index.map_or(0, |index| index + 1);
        count(self.last_index).saturating_sub(count(self.applied))
    }

    /// Returns how many entries the slowest member lacks, as the leader knows; 0 where another leads.
    pub fn behind(&self) -> u64 {
        let count = |index: Option<u64>| index.map_or(0, |index| index + 1);
        let slowest = self.members.iter().map(|one| count(one.matched)).min();
        count(self.last_index).saturating_sub(slowest.unwrap_or(0))
    }
}

/// A member of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its id.
    pub member: u64,
    /// Its node.
    pub node: NodeId,
    /// Whether it votes; a learner only follows.
    pub votes: bool,
    /// The index up to which it holds the leader's log; known by the leader alone.
    pub matched: Option<u64>,
}

impl Group {
    /// Returns what this member knows of its group.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(member, node)| {
            let others = metrics.replication.as_ref();
            let matched = others.and_then(|others| others.get(member)).and_then(|id| id.index());
            let own = (*member == self.member).then_some(metrics.last_log_index).flatten();
            MemberStatus {
                member: *member,
                node: node_of(node).unwrap_or(NodeId(0)),
                votes: voters.contains(member),
                matched: matched.or(own),
            }
        });
        let settled = membership.get_joint_config().len() == 1
            && *metrics.membership_config.log_id() <= metrics.last_applied;
        GroupStatus {
            settled,
            term: self.elections.term(&metrics),
            leader: self.leader_in(&metrics),
            last_index: metrics.last_log_index,
            applied: metrics.last_applied.index(),
            members: members.collect(),
        }
    }

    /// Returns the member that leads and its node, if both are known.
    fn leader_in(&self, metrics: &Metrics) -> Option<(u64, NodeId)> {
        let own_lead = self.elections.leads(metrics).then_some(self.member);
        let leader = metrics.current_leader.or(own_lead)?;
        let node = metrics.membership_config.membership().get_node(&leader)?;
        Some((leader, node_of(node).unwrap_or(NodeId(0))))
    }

    /// Returns whether this member has applied all that was acknowledged, without asking another.
    /// That can be known only in a group of one or two voters, which commits nothing without it.
    pub fn has_all_acknowledged(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let configs = metrics.membership_config.membership().get_joint_config();
        let is_needed = |voters: &BTreeSet<u64>| voters.len() <= 2 && voters.contains(&self.member);
        // A leader acknowledges its own entries only after it has applied them.
        let rest_is_own = metrics.vote.leader_id.node_id == self.member
            && metrics.last_applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id);
        configs.iter().any(is_needed)
            && !self.is_restoring()
            && (metrics.last_log_index == metrics.last_applied.index() || rest_is_own)
    }

    /// Returns whether this member leads.
    pub fn leads(&self) -> bool {
        self.elections.leads(&self.raft.metrics().borrow())
    }

    /// Returns the term in which this member leads, if it does.
    pub fn leading_term(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        self.elections.leads(&metrics).then(|| self.elections.term(&metrics))
    }

    /// Keeps the member from sending heartbeats and from standing for election, or lets it again: who is
    /// about to be closed wakes nobody.
    pub fn quiesce(&self, still: bool) {
        self.heartbeats.quiesce(still);
        self.elections.quiesce(still);
    }

    /// Waits until a leader is known and returns it.
    ///
    /// # Errors
    /// `NotReady` where none is known in time.
    pub fn wait_for_leader(&self, patience: Duration) -> BoxFuture<'_, Result<(u64, NodeId)>> {
        Box::pin(async move {
            // The next election may have begun when the wait ends, so later metrics must not be read.
            let metrics = self.wait(|metrics| self.leader_in(metrics).is_some(), patience).await?;
            let leader = self.leader_in(&metrics);
            leader.ok_or_else(|| Error::NotReady("the leader is being changed".to_owned()))
        })
    }

    /// Waits until this member knows of a leader on another node than `than`.
    ///
    /// # Errors
    /// What stopped the group.
    pub fn wait_for_other_leader(&self, than: NodeId) -> BoxFuture<'_, Result<NodeId>> {
        Box::pin(async move {
            let leader = |metrics: &Metrics| {
                let leader = metrics.current_leader?;
                let node = metrics.membership_config.membership().get_node(&leader)?;
                node_of(node).filter(|node| *node != than)
            };
            let mut metrics = self.raft.metrics();
            let known = metrics
                .wait_until(|metrics| leader(metrics).is_some() || metrics.running_state.is_err());
            let known = known.await.map_err(Error::stopped)?;
            leader(&known).ok_or_else(|| Error::Stopped("it failed".to_owned()))
        })
    }

    /// Waits until this member has applied an index.
    ///
    /// # Errors
    /// `NotReady` where it has not in time.
    pub fn wait_for_applied(&self, index: u64, patience: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let reached = move |metrics: &Metrics| metrics.last_applied.index() >= Some(index);
            self.wait(reached, patience).await.map(|_| ())
        })
    }

    /// Runs a change of members. openraft refuses one until an entry of this term is committed.
    async fn change_members(&self, change: impl Future<Output = Written>) -> Result<()> {
        let has_begun_term = |metrics: &Metrics| {
            let committed_term = metrics.local_committed.map(|log_id| log_id.leader_id.term);
            !metrics.state.is_leader() || committed_term == Some(metrics.current_term)
        };
        let changed = tokio::time::timeout(CHANGE_TIMEOUT, async {
            self.elections.hold_deferred(&self.raft).await;
            self.raft.metrics().until(has_begun_term).await;
            let log_id = change.await.map_err(|error| translate(&error))?.log_id;
            self.raft.metrics().until(|metrics| metrics.last_applied >= Some(log_id)).await;
            Ok(())
        });
        let late = |_| Error::NotReady("no quorum agreed to the change of members".to_owned());
        changed.await.map_err(late)?
    }

    /// Lets a member follow: it gets the log, or an image, and does not vote yet.
    ///
    /// # Errors
    /// `NotLeader`; a change of members that is under way.
    pub fn add_learner(&self, member: u64, node: NodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let added = self.raft.add_learner(member, node_entry(node), false);
            self.change_members(added).await
        })
    }

    /// Sets who votes; whoever no longer does is a member no more.
    ///
    /// # Errors
    /// `NotLeader`; `Refused` where one is no learner yet or another change is under way.
    pub fn set_voters(&self, voters: BTreeSet<u64>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let changed = self.raft.change_membership(voters, false);
            self.change_members(changed).await
        })
    }

    /// Removes learners.
    ///
    /// # Errors
    /// `NotLeader`; `Refused` where one votes.
    pub fn remove_learners(&self, members: BTreeSet<u64>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let change = ChangeMembers::<u64, openraft::BasicNode>::RemoveNodes(members);
            let changed = self.raft.change_membership(change, false);
            self.change_members(changed).await
        })
    }

    /// Waits until a member has nearly all of the log.
    ///
    /// # Errors
    /// `NotReady` where it has not in time.
    pub fn wait_for_member(&self, member: u64, patience: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            const NEARLY: u64 = 64;
            let caught_up = move |metrics: &Metrics| {
                let others: Option<&BTreeMap<_, _>> = metrics.replication.as_ref();
                let matched =
                    others.and_then(|others| others.get(&member)).and_then(|id| id.index());
                matched
                    .is_some_and(|matched| matched + NEARLY >= metrics.last_log_index.unwrap_or(0))
            };
            self.wait(caught_up, patience).await.map(|_| ())
        })
    }

    /// Waits until this member votes, and no majority of the members before it is needed.
    ///
    /// # Errors
    /// `NotReady` where it does not in time.
    pub fn wait_for_vote(&self, patience: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let member = self.member;
            let votes = move |metrics: &Metrics| {
                let voters = metrics.membership_config.membership().get_joint_config();
                matches!(voters.as_slice(), [voters] if voters.contains(&member))
            };
            self.wait(votes, patience).await.map(|_| ())
        })
    }

    /// Ends this member's term as leader, so that the others elect one. It needs no answer from them.
    ///
    /// # Errors
    /// What stopped the group.
    pub fn step_down(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let metrics = self.raft.metrics().borrow().clone();
            if !metrics.state.is_leader() {
                return Ok(());
            }
            adopt(&self.raft, next_term(&metrics.vote)).await
        })
    }

    /// Transfers the lead to another voter. Proposals wait meanwhile.
    ///
    /// # Errors
    /// `NotLeader`, or `NotReady` if the target does not take over in time. Then this member leads
    /// on, perhaps in a new term.
    pub fn hand_over(&self, target: u64) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if target == self.member && self.leads() {
                return Ok(());
            }
            let not_leader = || Error::NotLeader { leader: self.status().leader };
            if !self.leads() {
                return Err(not_leader());
            }
            let status = self.status();
            let voter = status.members.iter().find(|one| one.member == target && one.votes);
            let node = voter.map(|voter| voter.node).ok_or_else(|| {
                Error::Refused(format!("member {target} is no voter of the group"))
            })?;
            self.wait_for_member(target, HAND_OVER_TIMEOUT).await?;
            let network = self.network.as_ref();
            let network = network.ok_or_else(|| Error::Refused("the group is alone".to_owned()))?;
            let own = position(&self.raft).await?;
            if !own.vote.committed || own.vote.leader_id.node_id != self.member {
                return Err(not_leader());
            }
            // A transfer that fails costs an election, so the target must answer first.
            let patience = self.elections.stretch(LAST_ENTRIES_TIMEOUT);
            let confirmed =
                network.wait_for_entry((node, target), own.vote, own.last_log_id, patience);
            confirmed.await.map_err(|error| Error::NotReady(error.to_string()))?;
            self.raft.trigger().transfer_leader(target).await.map_err(Error::stopped)?;
            let is_decided =
                |metrics: &Metrics| metrics.vote > own.vote && metrics.current_leader.is_some();
            match self
                .wait(is_decided, self.elections.stretch(HAND_OVER_TIMEOUT))
                .await?
                .current_leader
            {
                Some(leader) if leader == target => Ok(()),
                Some(leader) if leader == self.member => {
                    Err(Error::NotReady(format!("member {target} has not taken the lead")))
                }
                _ => Err(not_leader()),
            }
        })
    }
}
