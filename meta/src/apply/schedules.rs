//! Creates and drops schedules, and records their progress.

use model::time::{DAY_NS, SECOND_NS};
use model::{DatabaseId, ErrorKind, ScheduleId, TenantId};

use super::databases::database_of;
use super::limits::{OLDER_SCHEDULES_MAX, SCHEDULES_MAX};
use super::tenants::tenant_of;
use super::users::user_of;
use super::{Changes, check_name, nested};
use crate::catalog::{Catalog, Entity, Key, Progress, Schedule, ScheduleDefinition, User};
use crate::command::{Command, Formats};
use crate::error::{Error, Result};

/// The longest text of a task.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// The longest interval and delay: ten years.
const EVERY_NS_MAX: i64 = 3_660 * DAY_NS;

pub(super) fn define_schedule(
    catalog: &Catalog,
    command: Command,
    changes: &mut Changes,
) -> Result<()> {
    match command {
        Command::CreateSchedule { definition, now } => {
            check(catalog, &definition)?;
            let id = next_id(catalog, changes);
            let progress = Progress { passed: now, ..Progress::default() };
            changes.put(Entity::Schedule(Schedule { id, definition, progress, job: None }));
        }
        Command::DropSchedule { schedule } => changes.delete(Key::Schedule(schedule)),
        Command::RecordProgress(records) => {
            for (id, progress) in records {
                if let Some(old) = catalog.schedule_by_id(id).filter(|old| old.progress != progress)
                    && !old.progress.is_paused
                    && !progress.is_paused
                {
                    changes.put(Entity::Schedule(Schedule { progress, ..Schedule::clone(old) }));
                }
            }
        }
        _ => return Err(nested()),
    }
    Ok(())
}

pub(super) fn next_id(catalog: &Catalog, changes: &mut Changes) -> ScheduleId {
    if catalog.standby().is_none() {
        changes.counters.schedule += 1;
        return ScheduleId(changes.counters.schedule);
    }
    // The version keeps the id of a dropped one from coming back.
    let least = Schedule::FIRST_LOCAL_ID.0 | catalog.version() as u32;
    ScheduleId(catalog.schedules().map(|one| one.id.0.saturating_add(1)).fold(least, u32::max))
}

pub(super) fn check(catalog: &Catalog, definition: &ScheduleDefinition) -> Result<()> {
    let ScheduleDefinition { name, tenant, database, kind, .. } = definition;
    check_name("schedule", name)?;
    tenant_of(catalog, *tenant)?;
    user_of(catalog, definition.owner)?;
    database.map(|database| database_of(catalog, database)).transpose()?;
    if catalog.schedule(*tenant, *database, *kind, name).is_some() {
        return Err(Error::exists(kind.name(), name));
    }
    let refuse = |kind, message: &str| Err(Error::refused(kind, message));
    if !(SECOND_NS..=EVERY_NS_MAX).contains(&definition.every_ns) {
        let message = "the interval of a schedule must be between one second and ten years";
        return refuse(ErrorKind::InvalidInput, message);
    }
    if !(0..=EVERY_NS_MAX).contains(&definition.delay_ns) {
        let message = "the delay of a schedule must be between zero and ten years";
        return refuse(ErrorKind::InvalidInput, message);
    }
    if definition.text.len() > TEXT_BYTES_MAX {
        let message = format!("the text of a schedule has at most {TEXT_BYTES_MAX} bytes");
        return refuse(ErrorKind::LimitReached, &message);
    }
    let own = catalog.schedules_of(*tenant);
    let (count_max, remedy) = match catalog.uses_formats(Formats::HIGHER_LIMITS) {
        true => (SCHEDULES_MAX, ""),
        false => (OLDER_SCHEDULES_MAX, ": upgrade all nodes for more"),
    };
    if own.filter(|one| one.job.is_none()).count() >= count_max {
        let message = format!("a tenant has at most {count_max} schedules{remedy}");
        return refuse(ErrorKind::LimitReached, &message);
    }
    Ok(())
}

/// Drops the schedules of a database, or those of a tenant that have no database.
pub(super) fn drop_schedules(
    catalog: &Catalog,
    place: (TenantId, Option<DatabaseId>),
    changes: &mut Changes,
) {
    for schedule in catalog.schedules_of(place.0) {
        if schedule.definition.database == place.1 {
            changes.delete(Key::Schedule(schedule.id));
        }
    }
}

/// Refuses to drop a user whose schedules would then stop unnoticed.
pub(super) fn check_owns_no_schedule(catalog: &Catalog, user: &User) -> Result<()> {
    let Some(owned) = catalog.active_schedules().find(|one| one.definition.owner == user.id) else {
        return Ok(());
    };
    let ScheduleDefinition { name, kind, tenant, .. } = &owned.definition;
    let message = format!(
        "user \"{}\" owns the {} \"{name}\" of tenant \"{}\": drop that first",
        user.name,
        kind.name(),
        tenant_of(catalog, *tenant)?.name
    );
    Err(Error::refused(ErrorKind::Conflict, message))
}
