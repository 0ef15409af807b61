//! Lets the leader's machine test commands in the order of the log, before they enter it.
//!
//! Invariant: a command with a precondition is tested after all earlier entries are applied, and is proposed in the term
//! of its test.

use std::sync::Weak;

use bytes::Bytes;
use tokio::time::timeout;

use crate::config::TERM_TIMEOUT;
use crate::error::{Error, Result};
use crate::machine::{DynMachine, Proposed, Raft};
use crate::network::node_of;
use crate::proposer::Proposal;
use crate::types::Metrics;

/// The tester of one proposer.
pub(crate) struct Preconditions {
    pub(crate) raft: Raft,
    pub(crate) machine: Weak<dyn DynMachine>,
}

impl Preconditions {
    /// Answers the proposals that fail, and returns the others. `applied_term` is the term of the proposer's last entry,
    /// if that is applied.
    pub(crate) async fn passing(
        &self,
        proposals: Vec<Proposal>,
        applied_term: Option<u64>,
    ) -> Vec<Proposal> {
        let proposed = |one: &Proposal| Proposed {
            command: one.command.clone(),
            precondition: one.bounds.precondition.clone(),
        };
        let entry = proposals.iter().map(proposed).collect();
        let refusals = self.refusals(entry, applied_term).await;
        let mut passing = Vec::with_capacity(proposals.len());
        for (at, proposal) in proposals.into_iter().enumerate() {
            let refusal = match &refusals {
                Ok(refusals) => refusals[at].clone().map(|reply| Ok((reply, 0))),
                Err(error) => proposal.bounds.precondition.as_ref().map(|_| Err(error.clone())),
            };
            match refusal {
                Some(refusal) => proposal.answer(refusal),
                None => passing.push(proposal),
            }
        }
        passing
    }

    async fn refusals(
        &self,
        entry: Vec<Proposed>,
        applied_term: Option<u64>,
    ) -> Result<Vec<Option<Bytes>>> {
        let term = self.leading_term()?;
        if applied_term != Some(term) {
            self.wait_for_applied(term).await?;
        }
        let machine = self.machine.upgrade().ok_or(Error::NotLeader { leader: None })?;
        let refusals = machine.test_preconditions(entry).await;
        let refusals = refusals.map_err(|error| Error::Refused(error.to_string()))?;
        match self.leading_term()? == term {
            true => Ok(refusals),
            false => Err(Error::NotLeader { leader: None }),
        }
    }

    fn leading_term(&self) -> Result<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        if metrics.state.is_leader() {
            return Ok(metrics.current_term);
        }
        let node = |leader| node_of(metrics.membership_config.membership().get_node(&leader)?);
        let leader = metrics.current_leader;
        Err(Error::NotLeader { leader: leader.zip(leader.and_then(node)) })
    }

    /// Waits until the whole log is applied, or a term is over.
    async fn wait_for_applied(&self, term: u64) -> Result<()> {
        // The metrics may not show the last entry yet.
        let last = self.raft.with_raft_state(|state| state.log_ids.last().copied()).await;
        let last = last.map_err(Error::stopped)?;
        let is_over = |now: &Metrics| {
            now.last_applied >= last || now.current_term != term || !now.state.is_leader()
        };
        let waited = timeout(TERM_TIMEOUT, self.raft.metrics().until(is_over)).await;
        waited.map_err(|_| Error::NotLeader { leader: None })
    }
}
