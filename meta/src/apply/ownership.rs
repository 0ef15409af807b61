//! Notes that a cluster was moved or copied, and pauses and resumes its schedules.

use model::NodeId;
use serde::{Deserialize, Serialize};

use super::Changes;
use crate::catalog::{
    Catalog, Change, DataDirectory, Entity, LogState, Schedule, ScheduleDefinition,
};

/// A change of what a cluster owns. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnershipCommand {
    /// Notes where a node runs. Other files than before put a primary in doubt.
    Start(NodeId, DataDirectory),
    /// Ends the doubt: nothing shows that the original runs.
    Moved,
    /// The original runs. The cluster takes this identity, and pauses what affects other systems.
    Copied(u64),
    /// Takes over all that was left to the original.
    Resume,
    /// Takes over the schedule that the command before has created.
    ResumeNewest,
}

pub(super) fn apply(catalog: &Catalog, command: OwnershipCommand, changes: &mut Changes) {
    let mut state = LogState::clone(&catalog.log);
    let own = &mut state.ownership;
    let schedules = catalog.schedules().map(|one| Schedule::clone(one));
    match command {
        OwnershipCommand::Start(node, directory) => {
            let fingerprint = directory.fingerprint;
            own.directories.retain(|node, _| catalog.node(*node).is_some());
            let before = own.directories.insert(node, directory);
            if before.is_some_and(|before| before.fingerprint != fingerprint) {
                own.last_shared_base = catalog.counters.base;
                own.is_in_doubt = !catalog.is_read_only();
            }
        }
        OwnershipCommand::Moved => own.is_in_doubt = false,
        OwnershipCommand::Copied(identity) => {
            (own.identity, own.is_in_doubt) = (Some(identity), false);
            own.last_shared_base = catalog.counters.base;
            for mut schedule in schedules.filter(|one| one.definition.kind.reaches_out()) {
                schedule.progress.pause();
                changes.put(Entity::Schedule(schedule));
            }
        }
        OwnershipCommand::Resume => {
            (own.last_shared_base, own.is_in_doubt) = (0, false);
            // The schedules of a read-only cluster are as its log says.
            let paused = schedules.filter(|one| one.progress.is_paused && !catalog.is_read_only());
            paused.for_each(|schedule| resume(schedule, changes));
        }
        OwnershipCommand::ResumeNewest => {
            let newest = schedules.filter(|one| one.id.0 == catalog.counters.schedule);
            newest.for_each(|schedule| resume(schedule, changes));
        }
    }
    changes.put(Entity::Log(state));
}

/// Pauses a schedule that replaces a paused one, as `ALTER` does.
pub(super) fn keep_paused(before: &Catalog, change: &mut Change) {
    let Change::Put(entity) = change else { return };
    let Entity::Schedule(new) = &mut **entity else { return };
    let ScheduleDefinition { tenant, database, kind, name, .. } = &new.definition;
    let old = before.schedule(*tenant, *database, *kind, name);
    if old.is_some_and(|old| old.progress.is_paused) {
        new.progress.pause();
    }
}

fn resume(mut schedule: Schedule, changes: &mut Changes) {
    (schedule.progress.is_paused, schedule.progress.error) = (false, None);
    changes.put(Entity::Schedule(schedule));
}
