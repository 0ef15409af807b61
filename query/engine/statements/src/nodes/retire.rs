//! `ALTER NODE … RETIRE`: drains a node, removes it, and waits until its vote has moved.
//!
//! Here and by `REMOVE NODE`, a living node is removed only when it has delivered the writes of
//! `consistency = 'any'` that it keeps. A silent node cannot be asked, so its removal warns.
//!
//! The statement keeps no state. If it is cancelled the node goes on draining, and it can be repeated.

use std::time::Duration;

use execution::storage_error::storage_error;
use meta::{Catalog, Command, Node, NodeChange, NodeReport, NodeState};
use model::{NodeId, sqlstate};
use session::Session;
use session::state::notice::Notice;
use sql::statement::NodeRef;
use tokio::time::{Instant, sleep, timeout};
use values::error::{Error, Result};

use super::{DRAIN_REMEDY, drain_obstacle, no_object, node_id};
use crate::ddl::skip;
use crate::output::Output;

const TAG: &str = "ALTER NODE";
/// How often the statement looks how far the drain is.
const POLL: Duration = Duration::from_millis(200);
/// How often it checks that the drain can still end.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// How long the vote of a removed node may take to move.
const VOTE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long REMOVE NODE waits for the node's queued writes.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// What is known of the writes that a node keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Queue {
    Empty,
    /// It has some, or lives and has not said yet.
    Pending,
    Unreachable,
}

/// Which nodes live, by `cluster.silence_seconds`. One whose silence the catalog's leader cannot tell is
/// neither alive nor silent.
struct Health {
    reports: Vec<NodeReport>,
    silence: Duration,
}

impl Health {
    async fn of(session: &Session) -> Option<Self> {
        let (_, reports) = session.database().meta().nodes().await.ok()?;
        Some(Self { reports, silence: session.database().cluster().node_silence() })
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.reports.iter().any(|one| one.node == node && one.was_heard_within(self.silence))
    }

    fn is_silent(&self, node: NodeId) -> bool {
        let mut silences = self.reports.iter().filter(|one| one.node == node);
        silences.any(|one| one.silent_ms.is_some_and(|ms| Duration::from_millis(ms) > self.silence))
    }
}

pub(super) async fn retire(session: &Session, named: &NodeRef, if_exists: bool) -> Result<Output> {
    let meta = session.database().meta();
    let catalog = meta.catalog();
    let exists = |node: &std::sync::Arc<Node>| match named {
        NodeRef::Number(id) => node.id == *id,
        NodeRef::Name(name) => node.name == *name,
    };
    if if_exists && !catalog.nodes().any(exists) {
        let name = named.to_string();
        return Ok(skip(session, "node", name.trim_matches('\''), "does not exist", TAG));
    }
    let node = catalog.node(node_id(&catalog, named)?).ok_or_else(|| no_object("node", named))?;
    check_rest(session, &catalog, node).await?;
    let drain =
        Command::AlterNode { node: node.id, change: NodeChange::State(NodeState::Draining) };
    meta.submit(&drain).await.map_err(storage_error)?;
    remove_once_drained(session, node.id).await?;
    // Whoever runs the statement may stop the node as soon as it returns.
    let has_no_vote = async {
        while meta.voters().await.is_none_or(|voters| voters.contains(&node.id)) {
            sleep(POLL).await;
        }
    };
    if node.roles.meta && timeout(VOTE_TIMEOUT, has_no_vote).await.is_err() {
        let message = format!("node {} is removed, but may still vote in the catalog", node.id);
        let error = Error::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, message);
        return Err(error.hint("let it run until all other nodes with the role meta are ready"));
    }
    Ok(Output::Done(TAG))
}

async fn remove_once_drained(session: &Session, id: NodeId) -> Result<()> {
    let (meta, mut checked_at) = (session.database().meta(), Instant::now());
    loop {
        let catalog = meta.catalog();
        let Some(node) = catalog.node(id) else { return Ok(()) };
        if node.state != NodeState::Draining {
            let message = format!("node {id} does not retire: its drain was cancelled");
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let is_drained = !catalog.vnodes_by_node().contains_key(&id);
        let mut queue = Queue::Pending;
        if is_drained || checked_at.elapsed() >= CHECK_PAUSE {
            queue = check_rest(session, &catalog, node).await?;
            checked_at = Instant::now();
        }
        if is_drained && queue != Queue::Pending {
            match meta.submit(&Command::RemoveNode { node: id }).await {
                Ok(_) => {
                    warn_of_queue(session, id, queue);
                    return Ok(());
                }
                // The next round shows whether it was removed, or got a replica meanwhile.
                Err(error) => tracing::debug!(%error, "a node is not removed yet"),
            }
        }
        sleep(POLL).await;
    }
}

/// Runs REMOVE NODE.
pub(super) async fn remove(session: &Session, named: &NodeRef) -> Result<Output> {
    let catalog = session.catalog();
    let node = node_id(&catalog, named)?;
    let queue = prepare_removal(session, &catalog, node).await?;
    session.database().meta().submit(&Command::RemoveNode { node }).await.map_err(storage_error)?;
    warn_of_queue(session, node, queue);
    Ok(Output::Done("REMOVE NODE"))
}

/// Refuses a node that cannot be drained, and waits for the writes that it keeps.
async fn prepare_removal(session: &Session, catalog: &Catalog, id: NodeId) -> Result<Queue> {
    if let Some(reason) = drain_obstacle(catalog, id) {
        let message = format!("node {id} cannot be removed or drained: {reason}");
        return Err(Error::new(sqlstate::OBJECT_IN_USE, message).hint(DRAIN_REMEDY));
    }
    // The catalog refuses an unknown node, and one with vnodes.
    let drained = catalog.node(id).filter(|_| !catalog.vnodes_by_node().contains_key(&id));
    let Some(node) = drained else { return Ok(Queue::Empty) };
    let (meta, start) = (session.database().meta(), Instant::now());
    while start.elapsed() < DELIVERY_TIMEOUT {
        meta.wait_for_majority().await.map_err(storage_error)?;
        if let Some(health) = Health::of(session).await {
            let queue = queue_of(session, node, &health).await?;
            if queue != Queue::Pending {
                return Ok(queue);
            }
        }
        sleep(POLL).await;
    }
    let message = format!("node {id} may still keep writes of consistency 'any'");
    let hint = "repeat the statement when cluster_schema.hand_off lists none of them";
    Err(Error::new(sqlstate::OBJECT_IN_USE, message).hint(hint))
}

/// Returns what is known of the writes that a node keeps. Refuses if it cannot deliver them.
async fn queue_of(session: &Session, node: &Node, health: &Health) -> Result<Queue> {
    if !(node.roles.query || node.roles.data) {
        return Ok(Queue::Empty);
    }
    if health.is_silent(node.id) {
        return Ok(Queue::Unreachable);
    }
    let Ok(queues) = session.database().cluster().handed_off_by(node.id).await else {
        return Ok(if health.is_alive(node.id) { Queue::Pending } else { Queue::Unreachable });
    };
    let catalog = session.database().catalog();
    let mut sets = queues.iter().filter_map(|queue| catalog.replica_set(queue.replica_set));
    let stuck = sets.find(|(_, set)| cluster::lacks_majority(set, |id| !health.is_silent(id)));
    let Some((_, set)) = stuck else {
        return Ok(if queues.is_empty() { Queue::Empty } else { Queue::Pending });
    };
    let message =
        format!("node {} keeps writes for replica set {}, which has no majority", node.id, set.id);
    let hint = "start the silent nodes; to give the writes up, stop this node first";
    Err(Error::new(sqlstate::OBJECT_IN_USE, message).hint(hint))
}

/// Tells the client if a removed node may have taken acknowledged writes with it.
fn warn_of_queue(session: &Session, node: NodeId, queue: Queue) {
    if queue == Queue::Unreachable {
        let message = format!(
            "node {node} did not answer: any writes of consistency 'any' that it still kept are lost"
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Refuses if the other nodes could not do without this one.
async fn check_rest(session: &Session, catalog: &Catalog, node: &Node) -> Result<Queue> {
    let meta = session.database().meta();
    // The catalog may elect a leader just now.
    meta.wait_for_majority().await.map_err(storage_error)?;
    let Some(health) = Health::of(session).await else { return Ok(Queue::Pending) };
    let refuse = |reason: String, remedy: &str| {
        let message = format!("node {} cannot retire: {reason}", node.id);
        Err(Error::new(sqlstate::OBJECT_IN_USE, message).hint(remedy))
    };
    if let Some(reason) = drain_obstacle(catalog, node.id).or_else(|| too_few_nodes(catalog, node))
    {
        return refuse(reason, DRAIN_REMEDY);
    }
    match lost_majority(catalog, node, &health) {
        Some(reason) => refuse(reason, "start the silent nodes, or add a node"),
        None => queue_of(session, node, &health).await,
    }
}

/// Returns why new buckets would find too few data nodes.
fn too_few_nodes(catalog: &Catalog, node: &Node) -> Option<String> {
    let stays =
        |one: &Node| one.id != node.id && one.roles.data && one.state != NodeState::Draining;
    let left = catalog.nodes().filter(|one| stays(one)).count();
    let replicas_of = |database: &meta::Database| catalog.replicas_without(database, Some(node.id));
    let widest = catalog.all_databases().max_by_key(|database| replicas_of(database))?;
    let (name, replicas) = (&widest.name, replicas_of(widest));
    (node.roles.data && left < replicas as usize).then(|| {
        format!("database \"{name}\" has REPLICA {replicas}, and {left} data nodes would be left")
    })
}

/// Returns why the catalog would have no majority, or a replica cannot be copied.
fn lost_majority(catalog: &Catalog, node: &Node, health: &Health) -> Option<String> {
    let is_alive = |id| health.is_alive(id);
    let keepers = || catalog.nodes().filter(|one| one.id != node.id && one.keeps_catalog());
    let alive = keepers().filter(|one| is_alive(one.id)).count();
    // Three of five voters suffice, however many more nodes are lost.
    if node.roles.meta && alive < 3 && alive * 2 <= keepers().count() {
        return Some("the catalog would be left without a majority".to_owned());
    }
    let sets = catalog.replica_sets().map(|(_, set)| set);
    let mut held = sets.filter(|set| set.vnodes.iter().any(|place| place.node == node.id));
    let lost = held.find(|set| cluster::lacks_majority(set, is_alive))?;
    Some(format!("replica set {} has no majority from which to copy its replica", lost.id))
}
