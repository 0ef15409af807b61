//! What the catalog's leader changes in the catalog by itself: it ends a rolling upgrade, records the
//! default number of replicas, undoes abandoned jobs, and removes the nodes that will not return.
//!
//! Nothing is remembered between rounds, so any leader continues where another stopped.

use std::sync::Arc;
use std::time::Duration;

use model::TableId;
use tokio::time::MissedTickBehavior;

use crate::apply::jobs::JobCommand;
use crate::catalog::{Catalog, Node};
use crate::client::MetaClient;
use crate::command::{Command, Formats};
use crate::service::MetaService;
use crate::votes::{is_seated, voters_of};

const ROUND: Duration = Duration::from_millis(500);

/// The settings that a member uses while it leads.
#[derive(Clone, Copy, Debug)]
pub struct LeaderSettings {
    /// A node that is silent for so long loses its vote and its jobs; one that only serves clients is removed.
    pub lost_after: Duration,
    /// `REPLICA` of databases that are created without one; with 0 they follow the cluster.
    pub default_replicas: u32,
}

pub(crate) async fn run(service: Arc<MetaService>, client: MetaClient, settings: LeaderSettings) {
    let mut round = tokio::time::interval(ROUND);
    round.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        round.tick().await;
        while service.leads()
            && let Some(command) = next_command(&service, settings)
        {
            tracing::info!(?command, "the catalog's leader changes the catalog");
            if let Err(error) = client.submit(&command).await {
                tracing::warn!(%error, ?command, "the catalog stays as it is for now");
                break;
            }
        }
    }
}

fn next_command(service: &MetaService, settings: LeaderSettings) -> Option<Command> {
    let catalog = service.catalog();
    catalog.node(service.node)?;
    let others = catalog.nodes().filter(|node| node.id != service.node && !node.is_replaced);
    let read_by_all =
        others.map(|node| service.formats_of(node).catalog).fold(Formats::OWN.catalog, u32::min);
    if read_by_all >= Formats::PREVIOUS_RELEASE && !catalog.uses_formats(read_by_all) {
        return Some(Command::EnableFormats(read_by_all));
    }
    if catalog.is_upgraded() {
        if let Some(id) = abandoned_job(service, &catalog, settings) {
            return Some(Command::Job(JobCommand::Undo(id)));
        }
        if catalog.configured_replicas() != settings.default_replicas {
            return Some(Command::SetDefaultReplicas(settings.default_replicas));
        }
    }
    let is_lost = |node: &Node| {
        node.roles.is_query_only() && service.silence_of(node.id) >= settings.lost_after
    };
    let mut gone =
        catalog.nodes().filter(|node| is_lost(node) || is_succeeded(service, &catalog, node));
    let empty = gone.find(|node| !catalog.vnodes_by_node().contains_key(&node.id));
    empty.map(|node| Command::RemoveNode { node: node.id })
}

/// Returns a job whose owner is lost, or a copy without a job: one of an earlier version, or of a standby's primary.
fn abandoned_job(
    service: &MetaService,
    catalog: &Catalog,
    settings: LeaderSettings,
) -> Option<TableId> {
    if catalog.is_read_only() {
        return None;
    }
    let is_lost =
        |node| catalog.node(node).is_none() || service.silence_of(node) >= settings.lost_after;
    let without_owner = catalog.jobs().filter(|job| is_lost(job.node)).map(|job| job.id);
    let without_job = catalog.copies().map(|copy| copy.id).filter(|id| catalog.job(*id).is_none());
    without_owner.chain(without_job).next()
}

/// Returns whether a node was replaced, and its vote has gone to its successor.
fn is_succeeded(service: &MetaService, catalog: &Catalog, node: &Node) -> bool {
    if !node.is_replaced {
        return false;
    }
    let status = service.group.status();
    let mut successors = catalog.nodes().filter(|one| one.name == node.name && one.keeps_catalog());
    !voters_of(&status).contains(&node.id.0)
        && successors.all(|successor| is_seated(&status, catalog, successor.id))
}
