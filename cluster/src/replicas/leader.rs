//! Finding the member of a replica set that leads, and asking it.
//!
//! The node that answered last is asked first; one that does not lead names who does, as far as it
//! knows. While nobody leads one waits, within the request's deadline.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meta::{Bucket, ReplicaSet, VnodePlace};
use model::{ErrorKind, NodeId, VnodeId};
use replication::transport::{CallError, transfer_time};
use tokio::time::Instant;
use tskv::{CommitStep, Outcome, commit_step};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::messages::ReplicaRequest;
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::{Answered, Peers, Request, Response, not_answered};

/// How long a request may look for a leader.
const DEADLINE: Duration = Duration::from_secs(15);
/// How long one node may take to answer; a write may wait for memory there.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// After so long without an answer others are asked whether somebody else leads.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// A pause while nobody leads.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Who leads a replica set.
pub(crate) enum Leader {
    /// This node's member.
    Here(Arc<HostedVnode>),
    /// A member on another node.
    There(VnodePlace),
}

/// Goes through the members of a replica set until one of them leads.
pub(crate) struct Search<'a> {
    cluster: &'a Cluster,
    bucket: &'a Bucket,
    set: &'a ReplicaSet,
    deadline: Instant,
    next: usize,
    hint: Option<NodeId>,
    failed: Option<Error>,
    /// Whether somebody who was asked may have done it without saying so.
    may_be_done: bool,
    /// Whether it goes on in a dropped bucket that a snapshot keeps.
    is_within_snapshots: bool,
}

impl<'a> Search<'a> {
    pub(crate) fn new(cluster: &'a Cluster, bucket: &'a Bucket, set: &'a ReplicaSet) -> Self {
        let hint = cluster.vnodes.leader_hint(set.id);
        let deadline = Instant::now() + DEADLINE;
        let (next, failed, may_be_done, is_within_snapshots) = Default::default();
        Self {
            cluster,
            bucket,
            set,
            deadline,
            next,
            hint,
            failed,
            may_be_done,
            is_within_snapshots,
        }
    }

    /// Lets it go on in a dropped bucket that a snapshot keeps.
    pub(crate) fn within_snapshots(self) -> Self {
        Self { is_within_snapshots: true, ..self }
    }

    /// Returns the member to ask next.
    ///
    /// # Errors
    /// What the last one said, where time is up; a vnode of this node that does not open; a dropped bucket.
    pub(crate) async fn next(&mut self) -> Result<Leader> {
        loop {
            if self.failed.is_some()
                && let Err(dropped) = self.cluster.check_not_dropped(self.bucket.id)
                && !(self.is_within_snapshots && self.cluster.catalog_with(self.bucket.id).is_ok())
            {
                return Err(match self.may_be_done {
                    true => Error::Unanswered(dropped.to_string()),
                    false => dropped,
                });
            }
            if Instant::now() >= self.deadline {
                let why = self.failed.take().map(|error| format!(": {error}")).unwrap_or_default();
                let (set, all) = (self.set.id, self.set.vnodes.len());
                let message = format!(
                    "replica set {set} has no leader that a majority of its {all} vnodes follows{why}"
                );
                return Err(match self.may_be_done {
                    true => Error::Unanswered(message),
                    false => Error::of_kind(ErrorKind::Unavailable, message),
                });
            }
            let place = self.place()?;
            if place.node != self.cluster.config.node {
                return Ok(Leader::There(place));
            }
            let hosted = match self.cluster.vnode(self.bucket, self.set).await {
                Ok(hosted) => hosted,
                // Another replica may be in better health.
                Err(error) if self.set.vnodes.len() > 1 => {
                    self.no_answer(error).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            if hosted.group.leads() {
                // Otherwise each search would begin with a call to the first replica.
                if self.failed.is_some() {
                    self.cluster.vnodes.note_leader(self.set.id, place.node);
                }
                return Ok(Leader::Here(hosted));
            }
            let leader = hosted.group.status().leader;
            drop(hosted);
            // Such a hint would lead straight back here, without a pause.
            let leader = leader.map(|(_, node)| node).filter(|node| *node != place.node);
            self.not_leader(leader).await;
        }
    }

    /// Begins anew, for the same command.
    pub(crate) fn restart(&mut self) {
        *self = Self {
            may_be_done: self.may_be_done,
            ..Self::new(self.cluster, self.bucket, self.set)
        };
    }

    /// A transaction or a write must not be reported as failed if only its repetition was refused.
    pub(crate) fn refusal(&self, error: Error, command: &[u8]) -> Error {
        if self.is_in_doubt(command) || self.is_write_in_doubt(command) {
            return Error::Unanswered(error.to_string());
        }
        error
    }

    /// The same for a refusal at apply. It leaves no trace in the session, so the other copy may still be applied.
    fn answer<T>(&self, response: Response<T>, command: &[u8]) -> Result<Response<T>> {
        let is_unsure = |outcome: Outcome| match outcome {
            // The other refusals of a write last, so they meet the other copy too.
            Outcome::Busy if self.is_write_in_doubt(command) => true,
            outcome => outcome.is_refusal() && self.is_in_doubt(command),
        };
        match response {
            Response::Proposed { outcome, .. }
                if Outcome::from_code(outcome).is_some_and(is_unsure) =>
            {
                Err(Error::Unanswered(
                    "it was sent twice, and only one copy was refused".to_owned(),
                ))
            }
            response => Ok(response),
        }
    }

    fn is_in_doubt(&self, command: &[u8]) -> bool {
        self.may_be_done && commit_step(command) == Some(CommitStep::Whole)
    }

    fn is_write_in_doubt(&self, command: &[u8]) -> bool {
        self.may_be_done && tskv::is_plain_write(command)
    }

    fn place(&mut self) -> Result<VnodePlace> {
        let places = &self.set.vnodes;
        if let Some(hint) = self.hint.take()
            && !self.cluster.vnodes.is_suspected(hint)
            && let Some(place) = places.iter().find(|place| place.node == hint)
        {
            return Ok(*place);
        }
        let turn = |at: usize| places.get((self.next + at) % places.len().max(1));
        let trusted = (0..places.len())
            .filter_map(turn)
            .find(|place| !self.cluster.vnodes.is_suspected(place.node));
        let place = trusted.or_else(|| turn(0));
        self.next += 1;
        place.copied().ok_or_else(|| Error::internal("a replica set without vnodes"))
    }

    /// Notes that the member asked last does not lead, and waits where nobody knows who does.
    pub(crate) async fn not_leader(&mut self, leader: Option<NodeId>) {
        self.failed = Some(Error::Replication(replication::Error::NotLeader { leader: None }));
        self.cluster.vnodes.forget_leader(self.set.id);
        // A suspected leader is not asked, so its followers would be asked in turn without a pause.
        self.hint = leader.filter(|leader| !self.cluster.vnodes.is_suspected(*leader));
        if self.hint.is_none() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Notes that the member asked last gave no answer.
    pub(crate) async fn no_answer(&mut self, error: Error) {
        self.failed = Some(error);
        self.cluster.vnodes.forget_leader(self.set.id);
        tokio::time::sleep(RETRY_DELAY).await;
    }

    /// Returns the node that leads, once one other than `than` does. Not at once: the member here may
    /// be the one that has not heard of the newest leader yet.
    pub(crate) async fn other_leader(&self, peers: &Peers, than: NodeId) -> NodeId {
        tokio::time::sleep(SUSPECT_AFTER).await;
        let places = &self.set.vnodes;
        if places.iter().any(|place| place.node == self.cluster.config.node)
            && let Ok(hosted) = self.cluster.called_vnode(self.bucket, self.set).await
            && let Ok(leader) = hosted.group.wait_for_other_leader(than).await
        {
            return leader;
        }
        let others = places.iter().filter(|place| place.node != than);
        for place in others.cycle() {
            tokio::time::sleep(SUSPECT_AFTER).await;
            let request = ReplicaRequest::Leader { vnode: place.id };
            let asked = peers.ask(place.node, &request, &[], SUSPECT_AFTER).await;
            if let Ok((Response::NotLeader { leader: Some(leader) }, _)) = asked
                && leader != than
            {
                return leader;
            }
        }
        // There is nobody else to ask.
        std::future::pending().await
    }

    /// Asks the member of another node. `None`: ask the next.
    ///
    /// # Errors
    /// What it refuses.
    pub(crate) async fn ask<R: Request>(
        &mut self,
        place: VnodePlace,
        request: &R,
        payload: &[u8],
    ) -> Result<Option<(Response<R::Reply>, Bytes)>> {
        let Some(peers) = &self.cluster.peers else {
            return Err(Error::internal(format!("node {} is another one", place.node)));
        };
        // A command travels twice: to the leader, and on to its followers.
        let patience = ANSWER_TIMEOUT + 2 * transfer_time(payload.len());
        let asked = peers.ask(place.node, request, payload, patience);
        let answer = tokio::select! {
            answer = asked => answer,
            // It may be cut off, or stand still: whoever leads now is asked instead. What the other
            // may have done is known by its id.
            leader = self.other_leader(peers, place.node) => {
                // What else it led is looked for elsewhere at once.
                self.cluster.vnodes.doubt(place.node);
                self.cluster.vnodes.note_leader(self.set.id, leader);
                self.hint = Some(leader);
                self.may_be_done = true;
                return Ok(None);
            }
        };
        match answer {
            Ok((Response::NotLeader { leader }, _)) => {
                self.not_leader(leader).await;
                Ok(None)
            }
            Ok((response @ Response::Unknown { .. }, _)) => {
                self.may_be_done = true;
                self.no_answer(response.into_error()).await;
                Ok(None)
            }
            Ok((response @ Response::Failed { .. }, _)) => Err(response.into_error()),
            Ok(answer) => {
                self.cluster.vnodes.note_leader(self.set.id, place.node);
                Ok(Some(answer))
            }
            Err(error @ (CallError::Unreachable { .. } | CallError::Unknown { .. })) => {
                self.may_be_done |= matches!(error, CallError::Unknown { .. });
                self.no_answer(not_answered(&error)).await;
                Ok(None)
            }
            Err(error @ CallError::Refused(_)) => {
                self.no_answer(not_answered(&error)).await;
                Ok(None)
            }
        }
    }
}

impl Cluster {
    /// Asks the member of a replica set that leads; `here` answers where this node's does.
    pub(crate) async fn ask_leader<R: Request, F>(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        request: impl Fn(VnodeId) -> R,
        payload: &[u8],
        here: impl Fn(Arc<HostedVnode>) -> F,
    ) -> Result<(NodeId, Response<R::Reply>, Bytes)>
    where
        F: Future<Output = Answered<R::Reply>>,
    {
        self.ask_by(&mut Search::new(self, bucket, set), request, payload, here).await
    }

    /// Does [`Self::ask_leader`] by a search, which remembers whether an earlier request may have had its effect.
    pub(crate) async fn ask_by<R: Request, F>(
        &self,
        search: &mut Search<'_>,
        request: impl Fn(VnodeId) -> R,
        payload: &[u8],
        here: impl Fn(Arc<HostedVnode>) -> F,
    ) -> Result<(NodeId, Response<R::Reply>, Bytes)>
    where
        F: Future<Output = Answered<R::Reply>>,
    {
        // A large command whose leader changes under way is sent again: its travel does not count.
        let mut allowance = 2 * transfer_time(payload.len());
        loop {
            let leader = Box::pin(search.next()).await;
            let begun = Instant::now();
            match leader.map_err(|error| search.refusal(error, payload))? {
                Leader::Here(hosted) => match Box::pin(here(hosted)).await {
                    Ok((response, bytes)) => {
                        return Ok((self.config.node, search.answer(response, payload)?, bytes));
                    }
                    Err(Error::Replication(replication::Error::NotLeader { leader })) => {
                        search.not_leader(leader.map(|(_, node)| node)).await;
                    }
                    Err(
                        error @ Error::Replication(
                            replication::Error::Stopped(_) | replication::Error::NotReady(_),
                        ),
                    ) => {
                        search.may_be_done = true;
                        search.no_answer(error).await;
                    }
                    Err(error) => return Err(search.refusal(error, payload)),
                },
                Leader::There(place) => {
                    let answer = search.ask(place, &request(place.id), payload).await;
                    if let Some((response, bytes)) =
                        answer.map_err(|error| search.refusal(error, payload))?
                    {
                        return Ok((place.node, search.answer(response, payload)?, bytes));
                    }
                }
            }
            let travelled = begun.elapsed().min(allowance);
            allowance -= travelled;
            search.deadline += travelled;
        }
    }
}
