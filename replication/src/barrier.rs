//! The read barrier: Raft's ReadIndex (Ongaro's dissertation, section 6.4).
//!
//! openraft has one too, but sends a member only one heartbeat at a time. A read would wait for the
//! round before its own, and one lost answer would hold up all reads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::config::TERM_TIMEOUT;
use crate::error::{Error, Result};
use crate::group::Group;
use crate::messages::{AppendRequest, AppendResponse};
use crate::types::{LogId, Metrics, StoredMembership, Vote};
use crate::votes::{is_majority, other_voters};

/// How long a near and fast voter may take to confirm the lead.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);
const UNCONFIRMED: Error = Error::NotLeader { leader: None };

/// The state of a leader at the start of a read.
struct LeaderState {
    vote: Vote,
    committed: Option<LogId>,
    members: Arc<StoredMembership>,
}

impl Group {
    /// Returns once what this member then holds is all that was acknowledged before the call.
    ///
    /// # Errors
    /// `NotLeader`, also where a quorum cannot be asked.
    pub fn read_barrier(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // What a member alone has acknowledged, it has applied.
            if self.leads_alone() {
                return Ok(());
            }
            let patience = TERM_TIMEOUT + self.elections.slack();
            timeout(patience, self.pass_barrier(patience)).await.unwrap_or(Err(UNCONFIRMED))
        })
    }

    fn leads_alone(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let configs = metrics.membership_config.membership().get_joint_config();
        self.elections.leads(&metrics)
            && configs.iter().flatten().all(|voter| *voter == self.member)
    }

    async fn pass_barrier(&self, patience: Duration) -> Result<()> {
        let state = self.leader_state().await?;
        if !self.is_confirmed(&state).await {
            return Err(UNCONFIRMED);
        }
        // A new leader knows what is committed only once an entry of its own term is.
        let leader = state.vote.leader_id;
        let wanted = state.committed.max(Some(LogId::new(leader, 0)));
        let is_over = move |metrics: &Metrics| {
            metrics.last_applied >= wanted || metrics.current_term > leader.term
        };
        match self.wait(is_over, patience).await {
            Ok(metrics) if metrics.last_applied >= wanted => Ok(()),
            Ok(_) | Err(Error::NotReady(_)) => Err(UNCONFIRMED),
            Err(error) => Err(error),
        }
    }

    async fn leader_state(&self) -> Result<LeaderState> {
        let member = self.member;
        let state = self.raft.with_raft_state(move |state| {
            let (vote, members) = (*state.vote_ref(), state.membership_state.effective());
            let leads = state.server_state.is_leader()
                && vote.committed
                && vote.leader_id.node_id == member;
            let (committed, members) = (state.local_committed().copied(), Arc::clone(members));
            leads.then_some(LeaderState { vote, committed, members })
        });
        let state = state.await.map_err(Error::stopped)?;
        state.ok_or_else(|| Error::NotLeader { leader: self.status().leader })
    }

    /// Sends a round of heartbeats. Returns whether a majority has accepted them.
    async fn is_confirmed(&self, state: &LeaderState) -> bool {
        let Some(network) = &self.network else { return false };
        let (vote, leader_commit) = (state.vote, state.committed);
        let patience = self.elections.stretch(CONFIRMATION_TIMEOUT);
        let mut answers = FuturesUnordered::new();
        for target in other_voters(&state.members, self.member) {
            let (network, prev_log_id) = (network.clone(), self.matched_by(target.1, vote));
            let request = AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit };
            // It outlives the majority, because a follower that reads learns the commit index by it.
            answers.push(tokio::spawn(async move {
                (target.1, network.append(target, request, patience).await)
            }));
        }
        let mut confirmed = BTreeSet::from([self.member]);
        while !is_majority(&state.members, &confirmed) {
            match answers.next().await {
                None | Some(Ok((_, Ok(AppendResponse::HigherVote(_))))) => return false,
                Some(Ok((voter, Ok(_)))) => drop(confirmed.insert(voter)),
                Some(_) => {}
            }
        }
        true
    }

    /// Returns the last entry that a voter has confirmed to the leader with this vote.
    fn matched_by(&self, voter: u64, vote: Vote) -> Option<LogId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        *metrics.replication.as_ref().filter(|_| metrics.vote == vote)?.get(&voter)?
    }
}
