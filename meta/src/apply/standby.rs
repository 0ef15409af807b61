//! The role of the cluster: what a read-only catalog refuses, and how a standby takes its primary's rows.
//!
//! A standby keeps the ids of all objects but replica sets and vnodes, which are its own.

use std::collections::BTreeSet;

use model::{ErrorKind, NodeId, ReplicaSetId};
use serde::{Deserialize, Serialize};

use super::Changes;
use super::buckets::new_set;
use super::restore::check_cluster_is_empty;
use crate::catalog::{
    Bucket, Catalog, CatalogRow, Change, ClusterRole, Counters, Entity, Key, LogState, Schedule,
    ScheduleKind, Standby,
};
use crate::command::{ColdCommand, Command, Formats};
use crate::error::{Error, Result};
use crate::journal::{JournalCommand, Mirror};
use crate::placement::{NodeLoad, candidates, choose};

/// A change of the cluster's role, or a step of a standby. One with `from` is refused unless the
/// cluster still has that role and position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoleCommand {
    /// Stops the writes of a primary.
    Demote,
    /// Notes that another cluster has ended its log.
    Fence,
    /// Lets the cluster take writes.
    Promote { from: ClusterRole },
    /// The same, whatever its role is.
    ForcePromote,
    /// Replaces all rows by those of a primary. Their buckets name staged vnodes.
    Load {
        from: ClusterRole,
        to: Standby,
        rows: Vec<CatalogRow>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mirror: Option<Box<Mirror>>,
    },
    /// Creates the buckets among the next rows, so that their records can be prepared. The `ready` nodes are preferred.
    Place { from: ClusterRole, rows: Vec<CatalogRow>, ready: Vec<NodeId> },
    /// Takes the next rows.
    Advance {
        from: ClusterRole,
        to: Standby,
        rows: Vec<CatalogRow>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mirror: Option<Box<Mirror>>,
    },
}

/// Refuses what would make a read-only cluster differ from its log.
pub(crate) fn check_allowed(catalog: &Catalog, command: &Command) -> Result<()> {
    if !catalog.is_read_only() || leaves_data(catalog, command) {
        return Ok(());
    }
    let message = format!("cluster is read-only ({})", catalog.role().name());
    Err(Error::refused_for(model::Reason::ReadOnlyCluster, ErrorKind::Conflict, message))
}

fn leaves_data(catalog: &Catalog, command: &Command) -> bool {
    match command {
        Command::All(commands) => commands.iter().all(|one| leaves_data(catalog, one)),
        Command::Commit(commit) => matches!(commit.catalog.first(), Some(Command::Role(_))),
        Command::Cold(command) => {
            !matches!(command, ColdCommand::SetAfter(..) | ColdCommand::SetStore(..))
        }
        Command::Journal(command) => !matches!(command, JournalCommand::CreateReader { .. }),
        Command::CreateSchedule { definition, .. } => {
            definition.kind == ScheduleKind::Backup
                && catalog.standby().is_some()
                && catalog.uses_formats(Formats::MIRRORS)
        }
        Command::DropSchedule { schedule } => *schedule >= Schedule::FIRST_LOCAL_ID,
        Command::RecordProgress(all) => all.iter().all(|(id, _)| *id >= Schedule::FIRST_LOCAL_ID),
        Command::Role(_)
        | Command::Ownership(_)
        | Command::Bootstrap { .. }
        | Command::NewSession
        | Command::EnableTransactions
        | Command::EnableFormats(_)
        | Command::Settle(_)
        | Command::ReserveForRestore { tables: 0, .. }
        | Command::SetDefaultReplicas(_)
        | Command::GiveUpVnode { .. }
        | Command::RegisterNode(_)
        | Command::RegisterSuccessor(_)
        | Command::AlterNode { .. }
        | Command::RemoveNode { .. }
        | Command::AddVnode { .. }
        | Command::VnodeJoined { .. }
        | Command::LeaveVnode { .. }
        | Command::RebuildVnode { .. }
        | Command::PreferVnode { .. }
        | Command::RemoveVnode { .. } => true,
        _ => false,
    }
}

pub(super) fn apply(catalog: &Catalog, command: RoleCommand, changes: &mut Changes) -> Result<()> {
    let role = match command {
        RoleCommand::Demote if !catalog.is_read_only() => ClusterRole::Demoted,
        RoleCommand::Fence if catalog.standby().is_none() => ClusterRole::Fenced,
        RoleCommand::Demote | RoleCommand::Fence => return Ok(()),
        RoleCommand::ForcePromote => ClusterRole::Primary,
        RoleCommand::Promote { from } => expect(catalog, &from).map(|()| ClusterRole::Primary)?,
        RoleCommand::Load { from, to, rows, .. } => {
            expect(catalog, &from)?;
            load(catalog, rows, changes)?;
            ClusterRole::Standby(to)
        }
        RoleCommand::Place { from, rows, ready } => {
            expect(catalog, &from)?;
            return take(catalog, needed_by_buckets(catalog, rows), &ready, changes);
        }
        RoleCommand::Advance { from, to, rows, .. } => {
            expect(catalog, &from)?;
            take(catalog, rows, &[], changes)?;
            ClusterRole::Standby(to)
        }
    };
    let is_same = role.name() == catalog.role().name();
    let epoch = if is_same { catalog.log_epoch() } else { catalog.version() + 1 };
    changes.put(Entity::Log(LogState { epoch, role, ..LogState::clone(&catalog.log) }));
    // The primary cannot drop a local schedule with its database.
    for Schedule { id, definition, .. } in catalog.schedules().map(AsRef::as_ref) {
        let is_orphan = catalog.tenant_by_id(definition.tenant).is_none()
            || definition.database.is_some_and(|id| catalog.database_by_id(id).is_none());
        if is_orphan && *id >= Schedule::FIRST_LOCAL_ID {
            changes.delete(Key::Schedule(*id));
        }
    }
    Ok(())
}

fn expect(catalog: &Catalog, role: &ClusterRole) -> Result<()> {
    if catalog.role() == role {
        return Ok(());
    }
    Err(Error::refused(
        ErrorKind::Conflict,
        "the role or position of the cluster has changed meanwhile",
    ))
}

fn load(catalog: &Catalog, rows: Vec<CatalogRow>, changes: &mut Changes) -> Result<()> {
    if !catalog.is_read_only() {
        check_cluster_is_empty(catalog)?;
        // Sessions and caches may still know dropped objects, whose ids the primary uses too.
        let Counters { user, tenant, table, .. } = catalog.counters;
        if user > 1 || tenant as usize > catalog.tenants().count() || table > 0 {
            let message =
                "a standby needs a new cluster, and this one has had users, tenants or tables";
            return Err(Error::refused(ErrorKind::Conflict, message));
        }
    }
    catalog.logged_keys().filter(|key| *key != Key::Counters).for_each(|key| changes.delete(key));
    for mut row in rows {
        for set in row.bucket_mut().into_iter().flat_map(|bucket| &mut bucket.replica_sets) {
            if let Some(gone) = set.vnodes.iter().find(|place| catalog.node(place.node).is_none()) {
                return Err(Error::not_found("node", &gone.node.to_string()));
            }
            changes.counters.replica_set += 1;
            set.id = ReplicaSetId(changes.counters.replica_set);
        }
        put(row, changes);
    }
    Ok(())
}

/// Keeps the buckets and their owners. Dropped owners go too, because new ones may have their names.
fn needed_by_buckets(catalog: &Catalog, mut rows: Vec<CatalogRow>) -> Vec<CatalogRow> {
    let dropped = rows.iter().filter(|row| matches!(row.0, Change::Delete(_)));
    let dropped: BTreeSet<Key> = dropped.map(|row| row.0.key()).collect();
    rows.retain(|row| match row.0.key() {
        Key::Counters | Key::Database(_) | Key::Bucket(_) | Key::Policy(_) => true,
        key @ Key::Tenant(id) => dropped.contains(&key) || catalog.tenant_by_id(id).is_none(),
        key => catalog.database_of_row(key).is_some_and(|id| dropped.contains(&Key::Database(id))),
    });
    rows
}

fn take(
    catalog: &Catalog,
    mut rows: Vec<CatalogRow>,
    ready: &[NodeId],
    changes: &mut Changes,
) -> Result<()> {
    let data_nodes = catalog
        .nodes()
        .filter(|node| node.roles.data && node.state == crate::NodeState::Ready)
        .map(|node| node.id);
    let (nodes, theirs): (Vec<NodeId>, _) = (data_nodes.collect(), catalog.with_rows(&rows));
    for database in rows.iter_mut().filter_map(CatalogRow::database_mut) {
        let options = &mut database.options;
        options.replicas = options.replicas.min(nodes.len() as u32).max(1);
        let policy = theirs.policy_of(database.id).map(AsRef::as_ref);
        if choose(catalog, policy, (&nodes, 0), options.replicas as usize).is_err() {
            options.placement = None;
        }
    }
    let others = rows.iter().filter(|row| !matches!(row.0.key(), Key::Bucket(_)));
    let owners = catalog.with_rows(&others.cloned().collect::<Vec<_>>());
    for mut row in rows {
        if let Some(bucket) = row.bucket_mut() {
            place(&owners, bucket, ready, changes)?;
        }
        put(row, changes);
    }
    Ok(())
}

/// Gives a bucket the replica sets that it has here, or new ones.
fn place(
    catalog: &Catalog,
    bucket: &mut Bucket,
    ready: &[NodeId],
    changes: &mut Changes,
) -> Result<()> {
    bucket.ending = None;
    if let Some(own) = catalog.bucket(bucket.id) {
        bucket.replica_sets.clone_from(&own.replica_sets);
        return Ok(());
    }
    let database = super::databases::database_of(catalog, bucket.database)?;
    let policy = catalog.policy_of(bucket.database).map(AsRef::as_ref);
    let nodes =
        candidates(catalog, bucket.database, |node| ready.contains(&node), |_| NodeLoad::default());
    let replicas = catalog.replicas_of_new_set(database, &nodes);
    for set in &mut bucket.replica_sets {
        *set = new_set(catalog, policy, &nodes, replicas, changes)?;
    }
    Ok(())
}

fn put(CatalogRow(change): CatalogRow, changes: &mut Changes) {
    if let Change::Put(entity) = &change
        && let Entity::Counters(theirs) = **entity
    {
        changes.counters.raise_to(&theirs);
    } else if change.key().is_logged() && change.key() != Key::Counters {
        changes.list.push(change);
    }
}
