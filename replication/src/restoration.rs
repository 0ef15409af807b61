//! A member that starts from a copy of its files, and so may have forgotten votes and entries.
//!
//! It follows the recovery of Viewstamped Replication (Liskov and Cowling, 2012, section 4.3):
//!
//! 1. It takes no part until so many voters have told their positions that each majority with this
//!    member includes one of them. All that it helped to commit is then in the longest of their logs.
//! 2. It adopts the highest vote, and takes entries. It votes only for a candidate with such a log.
//! 3. Once its own log is that long, it is a member like any other.
//!
//! It tells its own position at any time, so members that were all restored do not wait for each other.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use model::NodeId;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::machine::Raft;
use crate::messages::{Message, Reply};
use crate::network::Network;
use crate::types::{LogId, Vote, VoteResponse};
use crate::votes::{adopt, next_term, position, position_request};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The voters that a restored member asks.
#[derive(Clone, Debug)]
pub enum Witnesses {
    /// Those that its own files name.
    Stored,
    /// These nodes and members, from a source that is known to be current.
    Listed(Vec<(NodeId, u64)>),
}

/// How far a member is in the three steps.
#[derive(Debug, Default)]
pub(crate) struct Restoration(Mutex<Step>);

#[derive(Debug, Default, PartialEq)]
enum Step {
    Asking(Vec<(NodeId, u64)>),
    CatchingUp(Option<LogId>),
    #[default]
    Done,
}

impl Restoration {
    pub(crate) fn begin(&self, witnesses: Vec<(NodeId, u64)>) {
        *self.0.lock() = Step::Asking(witnesses);
    }

    pub(crate) fn replace_witnesses(&self, current: Vec<(NodeId, u64)>) {
        if let Step::Asking(witnesses) = &mut *self.0.lock() {
            *witnesses = current;
        }
    }

    fn witnesses(&self) -> Vec<(NodeId, u64)> {
        if let Step::Asking(witnesses) = &*self.0.lock() { witnesses.clone() } else { Vec::new() }
    }

    pub(crate) fn is_asking(&self) -> bool {
        matches!(*self.0.lock(), Step::Asking(_))
    }

    pub(crate) fn is_done(&self) -> bool {
        *self.0.lock() == Step::Done
    }

    /// Refuses a message that the member must not act on yet.
    pub(crate) fn admit(&self, message: &Message) -> Result<()> {
        let is_admitted = match (&*self.0.lock(), message) {
            (Step::Done, _) | (_, Message::HearsLeader) => true,
            (_, Message::Vote(request)) if *request == position_request() => true,
            (Step::Asking(_), _) | (_, Message::Elect) => false,
            (Step::CatchingUp(longest), Message::Vote(request)) => request.last_log_id >= *longest,
            (Step::CatchingUp(_), _) => true,
        };
        let refusal = || Error::NotReady("the member runs on a copy of its files".to_owned());
        is_admitted.then_some(()).ok_or_else(refusal)
    }

    /// Takes the steps. It waits for as long as the witnesses need.
    pub(crate) async fn run(&self, raft: &Raft, network: &Network) -> Result<()> {
        if self.is_done() {
            return Ok(());
        }
        let (positions, own) = (self.collect_positions(network).await, position(raft).await?);
        let longest = positions.iter().filter_map(|other| other.last_log_id).max();
        let leader_id =
            positions.iter().map(|other| other.vote.leader_id).fold(own.vote.leader_id, Ord::max);
        let highest = Vote { leader_id, committed: false };
        // A leader of 0.4.0 forgets only in a new term which entries this member has confirmed.
        adopt(raft, if own.last_log_id < longest { next_term(&highest) } else { highest }).await?;
        *self.0.lock() = Step::CatchingUp(longest);
        while position(raft).await?.last_log_id < longest {
            sleep(RETRY_PAUSE).await;
        }
        *self.0.lock() = Step::Done;
        Ok(())
    }

    async fn collect_positions(&self, network: &Network) -> Vec<VoteResponse> {
        let (question, mut positions) = (Message::Vote(position_request()), BTreeMap::new());
        loop {
            let (witnesses, mut asked) = (self.witnesses(), Vec::new());
            for witness in &witnesses {
                asked.push(network.ask(*witness, &question, ANSWER_TIMEOUT));
            }
            for (answer, witness) in join_all(asked).await.into_iter().zip(&witnesses) {
                if let Ok(Reply::Vote(position)) = answer {
                    positions.insert(*witness, position);
                }
            }
            positions.retain(|witness, _| witnesses.contains(witness));
            // Of three voters these are both others, and of five three.
            if positions.len() > witnesses.len() / 2 {
                return positions.into_values().collect();
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
