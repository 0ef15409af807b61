//! Nodes of the cluster, and which of them hold what: shown and changed.

mod retire;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use execution::storage_error::storage_error;
use meta::{Bucket, Catalog, Command, NodeChange, NodeState, ReplicaSet};
use model::{NodeId, ReplicaSetId, VnodeId, sqlstate};
use sql::statement::{NodeRef, NodeStatement};
use values::error::{Error, Result};

use crate::backups::{ownership, standby};
use crate::ddl::skip;
use crate::jobs;
use crate::output::{Output, rows};
use crate::policies;
use catalog::descriptions::time_text;
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;

/// A node that gave no sign of life for longer is shown as silent.
const SILENT_MS: u64 = 5_000;

/// What lets a drain end that no node has room for.
const DRAIN_REMEDY: &str =
    "add or uncordon a data node, lower REPLICA of the database, or change its placement policy";

type Lines = Vec<Vec<String>>;

/// Columns of SHOW NODES.
pub(crate) const NODES: [&str; 11] = [
    "node_id",
    "name",
    "address",
    "zone",
    "roles",
    "state",
    "silent_ms",
    "vnodes",
    "leads",
    "disk_free_bytes",
    "clock",
];
/// Columns of SHOW REPLICAS; the vnode that leads has a star.
pub(crate) const REPLICAS: [&str; 5] =
    ["replica_id", "location", "database", "start_time", "end_time"];
/// Columns of SHOW VNODES.
pub(crate) const VNODES: [&str; 10] = [
    "vnode_id",
    "node_id",
    "replica_id",
    "database",
    "state",
    "role",
    "leader_vnode_id",
    "term",
    "last_index",
    "applied_index",
];

fn no_object(what: &str, id: impl std::fmt::Display) -> Error {
    Error::new("42704", format!("{what} {id} does not exist"))
}

/// Runs a statement about nodes.
pub(crate) async fn change(session: &Session, statement: &NodeStatement) -> Result<Output> {
    use NodeStatement as Node;
    session.check(Need::Administer)?;
    match statement {
        Node::Checksum(set) => checksum_group(session, ReplicaSetId(*set)).await,
        Node::Repair(set) => repair_replicas(session, ReplicaSetId(*set)).await,
        Node::TruncateShards(database) => truncate_shards(session, database.as_deref()).await,
        Node::Grow(database) => grow_replica_sets(session, database.as_deref()).await,
        Node::KillJob(name) => jobs::kill_job(session, name).await,
        Node::DemoteCluster => Box::pin(standby::demote(session)).await,
        Node::PromoteCluster(how) => Box::pin(standby::promote(session, *how)).await,
        Node::ResumeCluster => Box::pin(ownership::resume(session)).await,
        Node::ConfirmClock => confirm_clock(session).await,
        Node::CreatePolicy { name, if_not_exists, terms } => {
            policies::create_policy(session, name, *if_not_exists, terms).await
        }
        Node::AlterPolicy { name, if_exists, terms } => {
            policies::alter_policy(session, name, *if_exists, terms).await
        }
        Node::DropPolicy { name, if_exists } => {
            policies::drop_policy(session, name, *if_exists).await
        }
        Node::Retire { node, if_exists } => retire::retire(session, node, *if_exists).await,
        Node::Remove(NodeRef::Number(id)) if session.catalog().has_left(*id) => {
            Ok(skip_departed(session, *id, "REMOVE NODE"))
        }
        Node::State(NodeRef::Number(id), NodeState::Draining)
            if session.catalog().has_left(*id) =>
        {
            Ok(skip_departed(session, *id, "ALTER NODE"))
        }
        Node::Remove(node) => retire::remove(session, node).await,
        Node::Promote(set, node) => {
            let catalog = session.catalog();
            let vnode = vnode_on(&catalog, *set, node_id(&catalog, node)?)?;
            session.database().cluster().promote(vnode).await.map_err(storage_error)?;
            Ok(Output::Done("REPLICA PROMOTE"))
        }
        _ => {
            let catalog = session.catalog();
            let (command, tag) = command_of(&catalog, statement)?;
            let changed = match &command {
                Command::AddVnode { replica_set, .. } => Some(*replica_set),
                Command::LeaveVnode { vnode } => Some(set_of(&catalog, vnode.0)?),
                _ => None,
            };
            if let Some(set) = changed {
                session
                    .database()
                    .cluster()
                    .ensure_replica_set_led(set)
                    .await
                    .map_err(storage_error)?;
            }
            session.database().meta().submit(&command).await.map_err(storage_error)?;
            if let Command::AlterNode { node, change: NodeChange::State(NodeState::Draining) } =
                command
                && let Some(reason) = drain_obstacle(&catalog, node)
            {
                let message =
                    format!("the drain of node {node} cannot end: {reason}; {DRAIN_REMEDY}");
                session.notice(Notice::warning(sqlstate::WARNING, message));
            }
            Ok(Output::Done(tag))
        }
    }
}

async fn confirm_clock(session: &Session) -> Result<Output> {
    session.database().cluster().confirm_clock().await.map_err(storage_error)?;
    Ok(Output::Done("ALTER SYSTEM"))
}

/// Replaced nodes and stopped query nodes leave by themselves, but scripts may still drain and remove them.
fn skip_departed(session: &Session, node: NodeId, tag: &'static str) -> Output {
    skip(session, "node", &node.to_string(), "has left the cluster", tag)
}

/// Refuses a feature that needs a version of the formats, unless all nodes read that version.
pub(crate) async fn require_formats(session: &Session, version: u32, feature: &str) -> Result<()> {
    if session.database().cluster().enable_formats(version).await {
        return Ok(());
    }
    let message = format!("{feature} needs all nodes to run this version");
    Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint("upgrade all nodes"))
}

/// Returns why a node cannot be drained as the cluster stands.
fn drain_obstacle(catalog: &Catalog, node: NodeId) -> Option<String> {
    let stranded = cluster::stranded_replicas(catalog, node);
    let database = catalog.database_by_id(*stranded.first()?)?;
    let (count, name) = (stranded.len(), &database.name);
    Some(format!(
        "no other node can take {count} of its replicas, such as one of database \"{name}\""
    ))
}

pub(crate) async fn node_lines(session: &Session) -> Result<Lines> {
    session.check(Need::Administer)?;
    let meta = session.database().meta();
    let catalog = session.catalog();
    // Without a quorum of meta members the nodes are known all the same, but not how they are.
    let reports = meta.nodes().await.map(|(_, reports)| reports).unwrap_or_default();
    let lines = catalog.nodes().map(|node| {
        let report = reports.iter().find(|report| report.node == node.id);
        let silent = report.and_then(|report| report.silent_ms).is_some_and(|ms| ms > SILENT_MS);
        let number = |value: Option<u64>| value.map(|n| n.to_string()).unwrap_or_default();
        let roles =
            [(node.roles.meta, "meta"), (node.roles.data, "data"), (node.roles.query, "query")];
        let roles = roles.iter().filter(|(has, _)| *has).map(|(_, name)| *name);
        vec![
            node.id.to_string(),
            node.name.clone(),
            node.addr.clone(),
            node.zone.clone(),
            roles.collect::<Vec<_>>().join(","),
            match report {
                None => "unknown",
                Some(_) if silent => "silent",
                Some(_) => node.state.name(),
            }
            .to_owned(),
            number(report.and_then(|report| report.silent_ms)),
            number(report.map(|report| report.load.vnodes)),
            number(report.map(|report| report.load.leads)),
            number(report.map(|report| report.load.disk_free)),
            clock_of(report.map(|report| report.load)).to_owned(),
        ]
    });
    Ok(lines.collect())
}

/// Returns the replica sets of the tenant with their buckets.
fn replica_sets(session: &Session, catalog: &Catalog) -> Vec<(String, Arc<Bucket>, ReplicaSet)> {
    let mut sets = Vec::new();
    for database in catalog.databases(session.identity().tenant) {
        for bucket in catalog.database_buckets(database.id) {
            for set in &bucket.replica_sets {
                sets.push((database.name.clone(), Arc::clone(&bucket), set.clone()));
            }
        }
    }
    sets.sort_by_key(|(_, _, set)| set.id);
    sets
}

pub(crate) async fn replica_lines(session: &Session) -> Result<Lines> {
    session.check(Need::See)?;
    let catalog = session.catalog();
    let groups = session.database().cluster().groups().await;
    let lines = replica_sets(session, &catalog).into_iter().map(|(database, bucket, set)| {
        let leads = |vnode: VnodeId| {
            groups.iter().any(|group| group.vnode == vnode && group.leader == Some(vnode))
        };
        let places = set.vnodes.iter().map(|place| {
            let star = if leads(place.id) { "*" } else { "" };
            format!("{}{star}", place.node)
        });
        let time = |ns| if bucket.holds_tables() { "tables".to_owned() } else { time_text(ns) };
        vec![
            set.id.to_string(),
            places.collect::<Vec<_>>().join(","),
            database,
            time(bucket.times.min),
            time(bucket.times.max),
        ]
    });
    Ok(lines.collect())
}

pub(crate) async fn vnode_lines(session: &Session) -> Result<Lines> {
    session.check(Need::See)?;
    let catalog = session.catalog();
    let groups = session.database().cluster().groups().await;
    let mut lines = Vec::new();
    for (database, _, set) in replica_sets(session, &catalog) {
        for place in &set.vnodes {
            let group = groups.iter().find(|group| group.vnode == place.id);
            let number = |value: Option<u64>| value.map(|n| n.to_string()).unwrap_or_default();
            let role = group.map(|group| match (group.leader == Some(place.id), group.votes) {
                (true, _) => "leader",
                (false, true) => "follower",
                (false, false) => "learner",
            });
            lines.push(vec![
                place.id.to_string(),
                place.node.to_string(),
                set.id.to_string(),
                database.clone(),
                place.state.name().to_owned(),
                role.unwrap_or("closed").to_owned(),
                number(group.and_then(|group| group.leader).map(|leader| leader.0)),
                number(group.map(|group| group.term)),
                number(group.map(|group| group.last_index)),
                number(group.map(|group| group.applied)),
            ]);
        }
    }
    Ok(lines)
}

async fn truncate_shards(session: &Session, database: Option<&str>) -> Result<Output> {
    let only = database.map(|name| session.user_database(name)).transpose()?;
    let ended = session
        .database()
        .cluster()
        .end_hot_buckets(only.map(|one| one.id))
        .await
        .map_err(storage_error)?;
    let catalog = session.catalog();
    let lines: Lines = ended
        .into_iter()
        .map(|one| {
            let database = catalog.database_by_id(one.database);
            let name = database.map(|database| database.name.clone()).unwrap_or_default();
            // One that is gone held no rows.
            let end = one.until.map(time_text).unwrap_or_default();
            vec![one.bucket.to_string(), name, end]
        })
        .collect();
    text_rows(&["bucket_id", "database", "end_time"], &lines)
}

async fn grow_replica_sets(session: &Session, database: Option<&str>) -> Result<Output> {
    let only = database.map(|name| session.user_database(name)).transpose()?;
    let grown = cluster::grow_sets(session.database().cluster(), only.map(|database| database.id));
    grown.await.map(|()| Output::Done("REPLICA GROW")).map_err(storage_error)
}

async fn repair_replicas(session: &Session, set: ReplicaSetId) -> Result<Output> {
    let rebuilt = session.database().cluster().repair_replicas(set).await.map_err(storage_error)?;
    let lines: Lines = rebuilt.iter().map(|vnode| vec![vnode.to_string()]).collect();
    text_rows(&["rebuilt_vnode_id"], &lines)
}

async fn checksum_group(session: &Session, set: ReplicaSetId) -> Result<Output> {
    let checksums = session.database().cluster().checksums(set).await.map_err(storage_error)?;
    let lines: Lines = checksums
        .into_iter()
        .map(|one| {
            let (rows, checksum) = match one.checksum {
                Ok(sum) => (sum.rows.to_string(), format!("{:016x}", sum.hash)),
                Err(error) => (String::new(), error.to_string()),
            };
            vec![one.vnode.to_string(), one.node.to_string(), rows, checksum]
        })
        .collect();
    text_rows(&["vnode_id", "node_id", "rows", "checksum"], &lines)
}

/// Says what is known of a node's clock.
fn clock_of(load: Option<meta::NodeLoad>) -> &'static str {
    match load {
        Some(load) if load.clock_in_doubt => "in doubt",
        Some(load) if load.clock_ns > 0 => "ok",
        _ => "",
    }
}

fn set_of(catalog: &Catalog, vnode: u64) -> Result<ReplicaSetId> {
    let found = catalog.replica_set_of(VnodeId(vnode)).map(|(_, set)| set.id);
    found.ok_or_else(|| no_object("vnode", vnode))
}

fn vnode_on(catalog: &Catalog, set: u32, node: NodeId) -> Result<VnodeId> {
    let found = catalog.replica_set(ReplicaSetId(set)).map(|(_, set)| set);
    let found = found.ok_or_else(|| no_object("replica set", set))?;
    let place = found.vnodes.iter().find(|place| place.node == node);
    let message = || format!("replica set {set} has no vnode on node {node}");
    place.map(|place| place.id).ok_or_else(|| Error::new(sqlstate::UNDEFINED_OBJECT, message()))
}

/// Returns the number of a node; a given number is not checked. A name means the successor while the
/// node that it has replaced is still listed.
fn node_id(catalog: &Catalog, node: &NodeRef) -> Result<NodeId> {
    let name = match node {
        NodeRef::Number(id) => return Ok(*id),
        NodeRef::Name(name) => name,
    };
    let mut named: Vec<_> = catalog.nodes().filter(|one| one.name == *name).collect();
    if named.iter().any(|one| !one.is_replaced) {
        named.retain(|one| !one.is_replaced);
    }
    match named.as_slice() {
        [] => Err(no_object("node", node).hint("SHOW NODES lists the names")),
        [only] => Ok(only.id),
        several => {
            let message = format!("{} nodes have the name {node}", several.len());
            let error = Error::new(sqlstate::INVALID_PARAMETER_VALUE, message);
            Err(error.hint("use the number that SHOW NODES lists"))
        }
    }
}

/// Returns what a statement asks of the catalog, and its tag.
fn command_of(catalog: &Catalog, statement: &NodeStatement) -> Result<(Command, &'static str)> {
    use NodeStatement as Node;
    let id = |node: &NodeRef| node_id(catalog, node);
    let add = |replica_set, node, replaces| Command::AddVnode { replica_set, node, replaces };
    Ok(match statement {
        Node::State(node, state) => {
            let change = NodeChange::State(*state);
            (Command::AlterNode { node: id(node)?, change }, "ALTER NODE")
        }
        Node::Address(node, addr) => {
            let node = id(node)?;
            check_address(catalog, node, addr)?;
            (Command::AlterNode { node, change: NodeChange::Address(addr.clone()) }, "ALTER NODE")
        }
        Node::Move(vnode, node) => {
            (add(set_of(catalog, *vnode)?, id(node)?, Some(VnodeId(*vnode))), "ALTER VNODE")
        }
        Node::Copy(vnode, node) => (add(set_of(catalog, *vnode)?, id(node)?, None), "ALTER VNODE"),
        Node::Drop(vnode) => {
            set_of(catalog, *vnode)?;
            (Command::LeaveVnode { vnode: VnodeId(*vnode) }, "DROP VNODE")
        }
        Node::Add(set, node) => (add(ReplicaSetId(*set), id(node)?, None), "REPLICA ADD"),
        Node::RemoveReplica(set, node) => {
            (Command::LeaveVnode { vnode: vnode_on(catalog, *set, id(node)?)? }, "REPLICA REMOVE")
        }
        Node::Destroy(set) => {
            let (replica_set, nodes) = (ReplicaSetId(*set), Vec::new());
            (Command::ResetReplicaSet { replica_set, nodes }, "REPLICA DESTROY")
        }
        other => return Err(Error::internal(format!("{other:?} is no change of the catalog"))),
    })
}

fn check_address(catalog: &Catalog, node: NodeId, addr: &str) -> Result<()> {
    let port = addr
        .rsplit_once(':')
        .and_then(|(host, port)| (!host.is_empty()).then(|| port.parse::<u16>().ok()).flatten());
    if port.is_none_or(|port| port == 0) {
        return Err(Error::new("22023", format!("\"{addr}\" is not an address host:port")));
    }
    match catalog.nodes().find(|other| other.addr == addr && other.id != node) {
        Some(other) => {
            Err(Error::new("42710", format!("node {} has the address {addr}", other.id)))
        }
        None => Ok(()),
    }
}

/// Makes rows of lines of text.
pub(crate) fn text_rows(names: &[&str], lines: &Lines) -> Result<Output> {
    let fields: Vec<Field> =
        names.iter().map(|name| Field::new(*name, DataType::Utf8, true)).collect();
    let column = |at: usize| {
        Arc::new(StringArray::from_iter_values(lines.iter().map(|line| &line[at]))) as ArrayRef
    };
    let columns = (0..names.len()).map(column).collect();
    Ok(rows(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?))
}
