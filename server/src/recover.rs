//! `cnosdb recover`: turns the data directory of one surviving node into a cluster of its own.
//!
//! It prints the plan, and carries it out only on the operator's word that the others are stopped.

use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use cluster::{CommitFate, InterruptedCommit, RecoveredSet, RecoveryPlan};
use meta::{Catalog, Node, SurvivingCatalog};
use model::ReplicaSetId;
use model::time::{DAY_NS, SECOND_NS};
use replication::grpc::NodeNumber;
use tskv::disk::OsDisk;
use tskv::inspect::Table;

use crate::catalog::FOLDER;
use crate::log_repair::day;
use crate::membership::identity::Identity;
use crate::output::print_line;
use crate::tools::{Format, claim, print};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A proxy without a node behind it closes a connection within this time. A node waits longer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The arguments of the command.
#[derive(Args)]
pub(crate) struct Arguments {
    /// The data directory of the survivor, which must be stopped.
    data_dir: PathBuf,
    /// Confirms that all other nodes are stopped for good. Without it, only the plan is printed.
    #[arg(long)]
    others_are_stopped: bool,
    /// The address of a lost node at which another program listens now. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    ignore_address: Vec<String>,
}

/// Prints the plan, and runs it if it is confirmed.
///
/// # Errors
/// One line that says what is wrong.
pub(crate) fn run(arguments: &Arguments) -> Result<(), String> {
    let data_dir = &arguments.data_dir;
    let at = |error: &dyn std::fmt::Display| format!("{}: {error}", data_dir.display());
    let _lock = claim(data_dir)?;
    let mut identity = Identity::read(&OsDisk, data_dir)?
        .ok_or_else(|| at(&"is not the data directory of a node"))?;
    if !data_dir.join(FOLDER).is_dir() {
        return Err(at(&"has no catalog: give it a dump with \"cnosdb catalog restore\" first"));
    }
    let surviving = SurvivingCatalog::read(&data_dir.join(FOLDER), &identity.identity)
        .map_err(|error| at(&error))?;
    let (catalog, old, node) =
        (Arc::clone(surviving.catalog()), surviving.old_node(), surviving.new_node());
    let others: Vec<&Node> =
        catalog.nodes().filter(|other| other.id != old).map(AsRef::as_ref).collect();
    if others.is_empty() {
        return Err(at(&"is the only node of its cluster already: start it"));
    }
    let plan =
        RecoveryPlan::new(Arc::new(OsDisk), data_dir, surviving).map_err(|error| at(&error))?;
    let version = catalog.version();
    print_line(format!(
        "Node {old} becomes node {node}, and keeps version {version} of the catalog."
    ))?;
    for other in &others {
        print_line(format!("Node {} ({}) is removed.", other.id, other.name))?;
    }
    print_plan(&catalog, &plan)?;
    if !arguments.others_are_stopped {
        return print_line("Nothing was changed. To recover, add --others-are-stopped.");
    }
    for Node { id, addr, .. } in others {
        if !arguments.ignore_address.contains(addr) && is_listening(addr) {
            return Err(format!(
                "node {id} still listens on {addr}, so nothing was changed: stop it. If that is \
                 another program, add --ignore-address {addr}"
            ));
        }
    }
    // The number first: from then on no former member reaches a half-recovered node.
    identity.update(&OsDisk, data_dir, NodeNumber { cluster: catalog.cluster(), node }, false)?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().build().map_err(|error| at(&error))?;
    runtime.block_on(plan.run()).map_err(|error| at(&format!("{error}; run the command again")))?;
    print_line("Recovered. Start this node, let empty nodes join it, and run REPLICA GROW.")
}

/// Returns whether a process waits for a greeting at an address, even one that stands still.
fn is_listening(addr: &str) -> bool {
    let waits = |addr: SocketAddr| {
        let Ok(mut stream) = TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT) else {
            return false;
        };
        let read =
            stream.set_read_timeout(Some(CLOSE_TIMEOUT)).and_then(|()| stream.read(&mut [0]));
        read.is_err_and(|error| error.kind() != ErrorKind::ConnectionReset)
    };
    addr.to_socket_addrs().is_ok_and(|mut resolved| resolved.any(waits))
}

fn print_plan(catalog: &Catalog, plan: &RecoveryPlan) -> Result<(), String> {
    let columns =
        vec!["replica set", "tenant", "database", "holds", "outcome", "may lack writes after"];
    let rows = plan.sets.iter().map(|set| set_row(catalog, set)).collect();
    print(&Table { columns, rows }, Format::Table)?;
    if plan.transactions.is_empty() {
        return print_line("The logs show no incomplete transaction.");
    }
    print_line("These transactions were committing:")?;
    let rows = plan.transactions.iter().map(commit_row).collect();
    print(&Table { columns: vec!["time", "replica sets", "outcome"], rows }, Format::Table)
}

fn set_row(catalog: &Catalog, set: &RecoveredSet) -> Vec<String> {
    let database = catalog.database_by_id(set.database);
    let tenant = database.and_then(|database| catalog.tenant_by_id(database.tenant));
    let holds = set.times.map(|times| format!("{} to {}", day(times.min), day(times.max)));
    let outcome = match set {
        RecoveredSet { vnode: None, .. } => "LOST: no copy here",
        RecoveredSet { is_partial: true, .. } => "PARTIAL: was being copied here",
        RecoveredSet { last_write_ns: None, .. } => "empty here",
        _ => "kept",
    };
    vec![
        set.id.to_string(),
        tenant.map(|tenant| tenant.name.clone()).unwrap_or_default(),
        database.map(|database| database.name.clone()).unwrap_or_default(),
        holds.unwrap_or_else(|| "ordinary tables".to_owned()),
        outcome.to_owned(),
        set.last_write_ns.map(time_text).unwrap_or_default(),
    ]
}

fn commit_row(commit: &InterruptedCommit) -> Vec<String> {
    let outcome = match &commit.fate {
        CommitFate::RolledBack => "rolled back".to_owned(),
        CommitFate::Completed => "completed".to_owned(),
        CommitFate::Incomplete(sets) => format!("INCOMPLETE: lost in {}", list(sets)),
        CommitFate::Unlisted => "committed here; other parts and DDL may be lost".to_owned(),
    };
    vec![time_text(commit.time_ns), list(&commit.sets), outcome]
}

fn list<'a>(sets: impl IntoIterator<Item = &'a ReplicaSetId>) -> String {
    sets.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn time_text(ns: i64) -> String {
    let seconds = ns.rem_euclid(DAY_NS) / SECOND_NS;
    format!("{} {:02}:{:02}:{:02} UTC", day(ns), seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
