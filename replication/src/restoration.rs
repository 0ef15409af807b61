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
use std::io;
use std::time::Duration;

use futures::future::join_all;
use model::NodeId;
use openraft::Raft;
use openraft::raft::VoteResponse;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::codec::{decode_vote, encode_vote};
use crate::error::{Error, Result};
use crate::log::LogStore;
use crate::messages::{Message, Reply};
use crate::network::Network;
use crate::types::{LogId, TypeConfig, Vote};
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

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Step {
    Asking,
    CatchingUp(Option<LogId>),
    #[default]
    Done,
}

/// Keeps a member from leading on in its stored term, whose log ids it may have used already.
pub(crate) async fn forget_leader(log: &impl LogStore) -> io::Result<()> {
    let Some(stored) = log.vote()? else { return Ok(()) };
    let vote = decode_vote(&stored).map_err(io::Error::other)?;
    log.save_vote(encode_vote(&Vote { committed: false, ..vote })).await
}

impl Restoration {
    pub(crate) fn begin(&self) {
        *self.0.lock() = Step::Asking;
    }

    pub(crate) fn is_asking(&self) -> bool {
        *self.0.lock() == Step::Asking
    }

    pub(crate) fn is_done(&self) -> bool {
        *self.0.lock() == Step::Done
    }

    /// Refuses a message that the member must not act on yet.
    pub(crate) fn admit(&self, message: &Message) -> Result<()> {
        let is_admitted = match (*self.0.lock(), message) {
            (Step::Done, _) | (_, Message::HearsLeader) => true,
            (_, Message::Vote(request)) if *request == position_request() => true,
            (Step::Asking, _) | (_, Message::Elect) => false,
            (Step::CatchingUp(longest), Message::Vote(request)) => request.last_log_id >= longest,
            (Step::CatchingUp(_), _) => true,
        };
        let refusal = || Error::NotReady("the member runs on a copy of its files".to_owned());
        is_admitted.then_some(()).ok_or_else(refusal)
    }

    /// Takes the steps. It waits for as long as the witnesses need.
    pub(crate) async fn run(
        &self,
        raft: &Raft<TypeConfig>,
        network: &Network,
        witnesses: &[(NodeId, u64)],
    ) -> Result<()> {
        if self.is_done() {
            return Ok(());
        }
        let (positions, own) = (collect_positions(network, witnesses).await, position(raft).await?);
        let longest = positions.iter().filter_map(|other| other.last_log_id).max();
        let leader_id =
            positions.iter().map(|other| other.vote.leader_id).fold(own.vote.leader_id, Ord::max);
        let highest = Vote { leader_id, committed: false };
        // Only the leader of a new term forgets which entries this member has confirmed.
        adopt(raft, if own.last_log_id < longest { next_term(&highest) } else { highest }).await?;
        *self.0.lock() = Step::CatchingUp(longest);
        while position(raft).await?.last_log_id < longest {
            sleep(RETRY_PAUSE).await;
        }
        *self.0.lock() = Step::Done;
        Ok(())
    }
}

async fn collect_positions(
    network: &Network,
    witnesses: &[(NodeId, u64)],
) -> Vec<VoteResponse<u64>> {
    // Of three voters these are both others, and of five three.
    let needed = witnesses.len() / 2 + 1;
    let (question, mut positions) = (Message::Vote(position_request()), BTreeMap::new());
    loop {
        let mut asked = Vec::new();
        for witness in witnesses {
            asked.push(network.ask(*witness, &question, ANSWER_TIMEOUT));
        }
        for (index, answer) in join_all(asked).await.into_iter().enumerate() {
            if let Ok(Reply::Vote(position)) = answer {
                positions.insert(index, position);
            }
        }
        if positions.len() >= needed {
            return positions.into_values().collect();
        }
        sleep(RETRY_PAUSE).await;
    }
}
