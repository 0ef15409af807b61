//! How a node that starts finds the others: whether it joins a cluster or founds one.
//!
//! Nodes with equal arguments must never found two clusters. So an empty node founds one only if all
//! addresses of its list answer, all are empty, all have the same list, and all name it as the founder.
//! A node changes its choice only between two rounds of questions, so two cannot both see all choices
//! fall on themselves. The module owns no disk and no clock but tokio's, so that a seed replays a start.
// FORMAT: docs/formats/rpc.md, v2

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, join_all};
use parking_lot::Mutex;
use replication::transport::{Answer, CallError, NodeNetwork, Service, Transport};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::service::{decode, encode};

const DISCOVERY: &str = "discovery";
/// How long another node may take to answer, its handshake included.
const GREETING_TIMEOUT: Duration = Duration::from_millis(2_500);
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// How long all must agree before a cluster is founded. The members of an existing cluster call their
/// lost nodes twice a second, so they are noticed within this time.
const AGREEMENT_MIN: Duration = Duration::from_millis(1_500);
/// How often a node that waits repeats why.
const WARNING_PAUSE: Duration = Duration::from_secs(5);
/// The most addresses that are greeted because other nodes named them.
const REFERRALS_MAX: usize = 64;

/// What a node knows before it has met any other.
#[derive(Clone, Debug)]
pub struct Newcomer {
    /// The random number of its data directory.
    pub identity: String,
    /// Where other nodes reach it.
    pub addr: String,
    /// `cluster.join`. Without any, an empty node founds a cluster unless the members of one call it.
    pub seeds: Vec<String>,
    /// Whether it has the role `meta`.
    pub keeps_catalog: bool,
    /// Whether its data directory belongs to a cluster.
    pub is_member: bool,
}

/// What an empty node is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// It founds the cluster.
    Found,
    /// It joins through one of these addresses.
    Join(Vec<String>),
}

/// Asks other nodes who they are, and answers the same question.
#[derive(Debug)]
pub struct Discovery {
    transport: Arc<dyn Transport>,
    addr: String,
    seeds: Vec<String>,
    own: Mutex<Greeting>,
}

/// What a node says about itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Greeting {
    identity: String,
    stage: Stage,
    keeps_catalog: bool,
    seeds: BTreeSet<String>,
    /// The identity of the node that it would let found the cluster.
    founder: Option<String>,
    /// Addresses of members of a cluster that it has met.
    peers: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Empty,
    /// It asks a cluster to take it in, which may have happened already.
    Joining,
    Member,
}

/// An address and what it answered.
type Greeted = (String, Result<Greeting, CallError>);

/// What a round of questions has shown.
enum Verdict {
    Join(Vec<String>),
    Founder { identity: String, is_unanimous: bool },
    Wait(String),
}

impl Discovery {
    /// Lets other nodes ask this one. It must be called before the port for nodes opens.
    pub fn offer(network: &NodeNetwork, node: Newcomer) -> Arc<Self> {
        let Newcomer { identity, addr, seeds, keeps_catalog, is_member } = node;
        let stage = if is_member { Stage::Member } else { Stage::Empty };
        let sorted: BTreeSet<String> = seeds.into_iter().collect();
        let seeds = sorted.iter().cloned().collect();
        let own = Greeting {
            identity,
            stage,
            keeps_catalog,
            seeds: sorted,
            founder: None,
            peers: vec![],
        };
        let transport = Arc::clone(&network.transport);
        let discovery = Arc::new(Self { transport, addr, seeds, own: Mutex::new(own) });
        network.services.offer(DISCOVERY, Arc::<Self>::clone(&discovery));
        discovery
    }

    /// Waits until an empty node can join or found a cluster. It is called again if a join fails.
    pub fn decide(&self) -> BoxFuture<'_, Start> {
        Box::pin(async move {
            self.set_stage(Stage::Empty);
            let (mut agreed_since, mut warned_at) = (None, None::<Instant>);
            loop {
                let (founder, reason) = match self.ask_seeds().await {
                    Verdict::Join(addresses) => {
                        self.set_stage(Stage::Joining);
                        return Start::Join(addresses);
                    }
                    Verdict::Founder { identity, is_unanimous } => {
                        let is_chosen = is_unanimous && identity == self.own.lock().identity;
                        agreed_since = is_chosen.then(|| agreed_since.unwrap_or_else(Instant::now));
                        (Some(identity), None)
                    }
                    Verdict::Wait(reason) => {
                        agreed_since = None;
                        (None, Some(reason))
                    }
                };
                if agreed_since.is_some_and(|since| since.elapsed() >= self.agreement_min()) {
                    self.set_stage(Stage::Member);
                    return Start::Found;
                }
                self.own.lock().founder = founder;
                let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_PAUSE);
                if let Some(reason) = reason.filter(|_| is_due) {
                    tracing::warn!(reason, "this node can neither join nor found a cluster yet");
                    warned_at = Some(Instant::now());
                }
                sleep(ROUND_PAUSE).await;
            }
        })
    }

    /// Notes that the node's data directory belongs to a cluster now.
    pub fn set_member(&self) {
        self.set_stage(Stage::Member);
    }

    /// Greets the seeds, `others`, and the nodes that those have met; both ends learn each other's
    /// address by it. Returns the addresses at which the catalog is kept.
    pub fn find_members<'a>(&'a self, others: &'a [String]) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let addresses: BTreeSet<&String> = self.seeds.iter().chain(others).collect();
            let mut answers = self.greet(addresses).await;
            let referred = self.greet_referrals(&answers).await;
            answers.extend(referred);
            keepers(&answers)
        })
    }

    fn agreement_min(&self) -> Duration {
        // Without seeds nobody has to agree, and only the call of a member is awaited.
        let share = if self.seeds.is_empty() { 2 } else { 1 };
        self.transport.round_trip().stretch(AGREEMENT_MIN) / share
    }

    fn set_stage(&self, stage: Stage) {
        let mut own = self.own.lock();
        (own.stage, own.founder) = (stage, None);
    }

    async fn ask_seeds(&self) -> Verdict {
        let answers = self.greet(&self.seeds).await;
        let members = keepers(&answers);
        if !members.is_empty() {
            return Verdict::Join(members);
        }
        let mut greetings = Vec::new();
        let mut missing = Vec::new();
        for (addr, answer) in &answers {
            match answer {
                Ok(greeting) => greetings.push((addr.as_str(), greeting)),
                Err(CallError::Unreachable { reason, .. } | CallError::Unknown { reason, .. }) => {
                    missing.push(format!("{addr} does not answer ({reason})"));
                }
                Err(CallError::Refused(reason)) => missing.push(format!("{addr}: {reason}")),
            }
        }
        if !missing.is_empty() {
            return Verdict::Wait(missing.join("; "));
        }
        // All seeds may have lost their directories while other nodes keep the cluster alive.
        let members = keepers(&self.greet_referrals(&answers).await);
        if !members.is_empty() {
            return Verdict::Join(members);
        }
        self.choose_founder(&greetings)
    }

    /// Chooses among the answers of all seeds, which are in the order of their addresses.
    fn choose_founder(&self, greetings: &[(&str, &Greeting)]) -> Verdict {
        let own = self.own.lock();
        if self.seeds.is_empty() {
            return Verdict::Founder { identity: own.identity.clone(), is_unanimous: true };
        }
        let mut identities = BTreeSet::new();
        for (addr, greeting) in greetings {
            let problem = if greeting.stage != Stage::Empty {
                "belongs to a cluster, but cannot take this node in"
            } else if greeting.seeds != own.seeds {
                "has another cluster.join"
            } else if !identities.insert(&greeting.identity) {
                "leads to the same node as another address of cluster.join"
            } else if greetings.len() == 1
                && greeting.identity == own.identity
                && *addr != self.addr
            {
                // It may be a name for all nodes, which leads each of them to itself in turn.
                "leads to this node, but is not its cluster.advertised_addr"
            } else {
                continue;
            };
            return Verdict::Wait(format!("{addr} {problem}"));
        }
        let Some((_, first)) = greetings.iter().find(|(_, greeting)| greeting.keeps_catalog) else {
            return Verdict::Wait("no node of cluster.join has the role meta".to_owned());
        };
        let identity = first.identity.clone();
        let is_unanimous = greetings.iter().all(|(_, one)| one.founder.as_ref() == Some(&identity));
        Verdict::Founder { identity, is_unanimous }
    }

    async fn greet_referrals(&self, answers: &[Greeted]) -> Vec<Greeted> {
        let own = self.transport.recent_peers();
        let told = answers.iter().flat_map(|(_, answer)| answer).flat_map(|one| &one.peers);
        let is_new = |addr: &&String| answers.iter().all(|(asked, _)| asked != *addr);
        let referrals: BTreeSet<&String> = own.iter().chain(told).filter(is_new).collect();
        let referrals: Vec<&String> = referrals.into_iter().take(REFERRALS_MAX).collect();
        self.greet(referrals).await
    }

    fn greet<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a String>,
    ) -> BoxFuture<'static, Vec<Greeted>> {
        let patience = self.transport.round_trip().stretch(GREETING_TIMEOUT);
        let mut asked = Vec::new();
        for addr in addresses {
            let answer = self.transport.call_address(addr, DISCOVERY, Bytes::new(), patience);
            let addr = addr.clone();
            asked.push(async move { (addr, answer.await.and_then(|answer| decode(&answer))) });
        }
        join_all(asked).boxed()
    }
}

/// Returns the addresses of members that keep the catalog.
fn keepers(answers: &[Greeted]) -> Vec<String> {
    let keeps = |answer: &Result<Greeting, CallError>| {
        answer.as_ref().is_ok_and(|node| node.stage == Stage::Member && node.keeps_catalog)
    };
    answers.iter().filter(|(_, answer)| keeps(answer)).map(|(addr, _)| addr.clone()).collect()
}

impl Service for Discovery {
    fn call(self: Arc<Self>, _request: Bytes) -> BoxFuture<'static, Answer> {
        let peers = self.transport.recent_peers();
        let greeting = encode(&Greeting { peers, ..self.own.lock().clone() });
        async move { Ok(greeting) }.boxed()
    }
}
