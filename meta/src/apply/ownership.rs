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
    /// Notes where a node runs at some time. Other files than before put a primary in doubt.
    Start(NodeId, DataDirectory, i64),
    /// Notes that the original with this identity may run. Only nodes up to 0.5.0 send it.
    Doubt(u64),
    /// Ends the doubt: nothing shows that the original runs.
    Alone,
    /// The cluster has the data of another one. A trial pauses what affects other systems.
    Derived { original: u64, is_trial: bool },
    /// The original of a copied directory runs. The cluster takes this identity, and pauses too.
    Copied(u64),
    /// A clone of a node runs. Either may be the original, so both keep the present cold bases.
    Cloned,
    /// Takes over all that was left to the original.
    Resume,
    /// Takes over the schedule that the command before has created.
    ResumeNewest,
    /// Pauses the schedule that the command before has created. Needs [`crate::Formats::RESTORED_SCHEDULES`].
    PauseNewest,
}

pub(super) fn apply(catalog: &Catalog, command: OwnershipCommand, changes: &mut Changes) {
    let mut state = LogState::clone(&catalog.log);
    let own = &mut state.ownership;
    let schedules = catalog.schedules().map(|one| Schedule::clone(one));
    match command {
        OwnershipCommand::Start(node, directory, now) => {
            own.registered_ns = now;
            let fingerprint = directory.fingerprint;
            own.directories.retain(|node, _| catalog.node(*node).is_some());
            let before = own.directories.insert(node, directory);
            if before.is_some_and(|before| before.fingerprint != fingerprint) {
                own.last_shared_base = catalog.counters.base;
                own.doubted = (!catalog.is_read_only()).then(|| catalog.identity());
            }
        }
        OwnershipCommand::Doubt(primary) => own.doubted = Some(primary),
        OwnershipCommand::Alone => own.doubted = None,
        OwnershipCommand::Derived { original, is_trial } => {
            (own.original, own.is_trial, own.doubted) = (Some(original), is_trial, None);
            schedules.filter(|_| is_trial).for_each(|schedule| pause(schedule, changes));
        }
        OwnershipCommand::Copied(identity) => {
            (own.original, own.is_trial, own.doubted) = (Some(catalog.identity()), true, None);
            (own.identity, own.last_shared_base) = (Some(identity), catalog.counters.base);
            schedules.for_each(|schedule| pause(schedule, changes));
        }
        OwnershipCommand::Cloned => own.last_shared_base = catalog.counters.base,
        OwnershipCommand::Resume => {
            (own.last_shared_base, own.doubted, own.is_trial) = (0, None, false);
            // The schedules of a read-only cluster are as its log says.
            let paused = schedules.filter(|one| one.progress.is_paused && !catalog.is_read_only());
            paused.for_each(|schedule| resume(schedule, changes));
        }
        OwnershipCommand::ResumeNewest => {
            let newest = schedules.filter(|one| one.id.0 == catalog.counters.schedule);
            newest.for_each(|schedule| resume(schedule, changes));
        }
        OwnershipCommand::PauseNewest => {
            for mut newest in schedules.filter(|one| one.id.0 == catalog.counters.schedule) {
                newest.progress.pause_restored();
                changes.put(Entity::Schedule(newest));
            }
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

fn pause(mut schedule: Schedule, changes: &mut Changes) {
    if schedule.definition.kind.reaches_out() {
        schedule.progress.pause();
        changes.put(Entity::Schedule(schedule));
    }
}

fn resume(mut schedule: Schedule, changes: &mut Changes) {
    (schedule.progress.is_paused, schedule.progress.error) = (false, None);
    changes.put(Entity::Schedule(schedule));
}
