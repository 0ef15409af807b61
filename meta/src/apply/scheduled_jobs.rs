//! Adds, changes and deletes scheduled jobs, and records their runs.
//!
//! Invariant: a run begins once, and the job of a policy lives as long as its relation.

use std::collections::BTreeMap;

use model::time::{DAY_NS, SECOND_NS};
use model::{DatabaseId, ErrorKind, TableId, UserId};
use serde::{Deserialize, Serialize};

use super::Changes;
use super::databases::database_of;
use super::schedules::next_id;
use super::users::user_of;
use crate::catalog::{
    Catalog, Change, Entity, JobPolicy, JobRun, JobSettings, JobWork, Key, Progress, Schedule,
    ScheduleDefinition, ScheduleKind, ScheduledJob,
};
use crate::error::{Error, Result};

/// The most jobs of a tenant.
const JOBS_MAX: usize = 10_000;
/// The longest config, together with the name.
const CONFIG_BYTES_MAX: usize = 64 << 10;
/// A job keeps so many of its successful runs, and as many of the failed ones.
const HISTORY_RUNS_MAX: usize = 16;
/// The longest message and the longest config that are kept of a run.
const RUN_TEXT_BYTES_MAX: usize = 1_024;

/// A change of a scheduled job.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduledJobCommand {
    /// Creates it in a database, to run as a user.
    Add(DatabaseId, UserId, Box<ScheduledJob>),
    /// Replaces its settings.
    Alter {
        /// Which.
        id: TableId,
        /// The settings that it must still have.
        old: Box<JobSettings>,
        /// Those that it gets.
        new: Box<JobSettings>,
        /// Another time for its next run.
        next_start_ns: Option<i64>,
    },
    /// Removes it, if it exists.
    Delete(TableId),
    /// Claims a run. Refused unless the job is due and no run is open.
    Begin {
        /// Which.
        id: TableId,
        /// The caller's clock.
        now_ns: i64,
    },
    /// Ends a run. Does nothing unless that run is open.
    Finish {
        /// Which.
        id: TableId,
        /// How it went.
        run: Box<JobRun>,
        /// When the next one is due, unless that was set meanwhile.
        next_start_ns: i64,
    },
    /// Lets its later runs have the privileges of another user, if the job exists.
    Give(TableId, UserId),
}

impl ScheduledJobCommand {
    /// Returns whether it only records a run.
    pub(crate) fn is_of_run(&self) -> bool {
        matches!(self, Self::Begin { .. } | Self::Finish { .. })
    }
}

pub(super) fn apply(
    catalog: &Catalog,
    command: ScheduledJobCommand,
    changes: &mut Changes,
) -> Result<()> {
    let find = |id| catalog.scheduled_job(id);
    let conflict = || Error::refused(ErrorKind::Conflict, "the job was changed meanwhile");
    match command {
        ScheduledJobCommand::Add(database, owner, job) => {
            add(catalog, (database, owner), *job, changes)?
        }
        ScheduledJobCommand::Alter { id, old, new, next_start_ns } => {
            let found = find(id).filter(|(_, job)| job.settings == *old);
            let (schedule, job) = found.ok_or_else(conflict)?;
            check_settings(&new)?;
            let mut job = ScheduledJob { settings: *new, ..job.clone() };
            job.state.next_start_ns = next_start_ns.or(job.state.next_start_ns);
            put(schedule.clone(), job, changes);
        }
        ScheduledJobCommand::Delete(id) => {
            find(id).into_iter().for_each(|(one, _)| changes.delete(Key::Schedule(one.id)));
        }
        ScheduledJobCommand::Give(id, owner) => {
            user_of(catalog, owner)?;
            if let Some((schedule, _)) = find(id) {
                let mut given = schedule.clone();
                given.definition.owner = owner;
                changes.put(Entity::Schedule(given));
            }
        }
        ScheduledJobCommand::Begin { id, now_ns } => {
            let is_due =
                |job: &ScheduledJob| job.state.running_since_ns.is_none() && job.due_ns() <= now_ns;
            let (schedule, job) = find(id).filter(|(_, job)| is_due(job)).ok_or_else(conflict)?;
            let mut job = job.clone();
            (job.state.running_since_ns, job.state.next_start_ns) = (Some(now_ns), None);
            put(schedule.clone(), job, changes);
        }
        ScheduledJobCommand::Finish { id, run, next_start_ns } => {
            let is_open = |job: &ScheduledJob| job.state.running_since_ns == Some(run.started_ns);
            if let Some((schedule, job)) = find(id).filter(|(_, job)| is_open(job)) {
                let (mut schedule, mut job) = (schedule.clone(), job.clone());
                job.state.next_start_ns.get_or_insert(next_start_ns);
                let run = JobRun { number: catalog.version(), ..*run };
                finish(&mut schedule.progress, &mut job, run);
                put(schedule, job, changes);
            }
        }
    }
    Ok(())
}

pub(super) fn add(
    catalog: &Catalog,
    (database, owner): (DatabaseId, UserId),
    job: ScheduledJob,
    changes: &mut Changes,
) -> Result<()> {
    let tenant = database_of(catalog, database)?.tenant;
    user_of(catalog, owner)?;
    check_settings(&job.settings)?;
    if let Some(id) = job.relation().filter(|id| catalog.relation_name(*id).is_none()) {
        return Err(Error::not_found("relation", &id.to_string()));
    }
    // Only refreshes may be several, for different offsets.
    let is_single = matches!(job.work, JobWork::Policy(policy, _) if policy != JobPolicy::Refresh);
    let mut beside = job.relation().into_iter().flat_map(|id| catalog.jobs_of_relation(id));
    if catalog.scheduled_job(job.id).is_some()
        || (is_single && beside.any(|(_, other)| other.work == job.work))
    {
        return Err(Error::exists("job", job.work.routine_name()));
    }
    if catalog.jobs_of_tenant(tenant).count() >= JOBS_MAX {
        let message = format!("a tenant has at most {JOBS_MAX} jobs");
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    let definition = ScheduleDefinition {
        name: job.schedule_name(),
        tenant,
        database: Some(database),
        owner,
        kind: ScheduleKind::Job,
        text: job.work.routine_name().to_owned(),
        every_ns: SECOND_NS,
        offset_ns: 0,
        delay_ns: 0,
        missed: Vec::new(),
    };
    let id = next_id(catalog, changes);
    put(Schedule { id, definition, progress: Progress::default(), job: None }, job, changes);
    Ok(())
}

fn check_settings(settings: &JobSettings) -> Result<()> {
    if settings.name.len() + settings.config.as_ref().map_or(0, String::len) > CONFIG_BYTES_MAX {
        let message = format!("the config of a job has at most {CONFIG_BYTES_MAX} bytes");
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    Ok(())
}

/// Stores a job in its schedule, whose interval is that of the job with months of 30 days.
fn put(mut schedule: Schedule, job: ScheduledJob, changes: &mut Changes) {
    let (months, days, ns) = job.settings.every;
    let days_ns = (i64::from(months) * 30 + i64::from(days)).saturating_mul(DAY_NS);
    schedule.definition.every_ns = days_ns.saturating_add(ns).max(SECOND_NS);
    schedule.job = Some(Box::new(job));
    changes.put(Entity::Schedule(schedule));
}

fn finish(progress: &mut Progress, job: &mut ScheduledJob, mut run: JobRun) {
    let state = &mut job.state;
    state.running_since_ns = None;
    run.config.take_if(|config| config.len() > RUN_TEXT_BYTES_MAX);
    if let Some((sqlstate, message)) = &mut run.error {
        message.truncate(message.floor_char_boundary(RUN_TEXT_BYTES_MAX));
        progress.error = Some(format!("{sqlstate}: {message}"));
        state.failures_count = state.failures_count.saturating_add(1);
        state.recent_failures_count = state.recent_failures_count.saturating_add(1);
        let retries_max = u32::try_from(job.settings.retries_max);
        job.settings.is_scheduled &=
            !retries_max.is_ok_and(|most| state.recent_failures_count >= most);
    } else {
        (progress.error, progress.succeeded) = (None, Some(run.started_ns));
        state.successes_count = state.successes_count.saturating_add(1);
        state.recent_failures_count = 0;
    }
    let is_alike = |other: &JobRun| other.error.is_some() == run.error.is_some();
    if state.history.iter().filter(|other| is_alike(other)).count() >= HISTORY_RUNS_MAX
        && let Some(oldest) = state.history.iter().position(is_alike)
    {
        state.history.remove(oldest);
    }
    state.history.push(run);
}

/// Gives the policies of a table to the copy that replaces it.
pub(super) fn pass_on(catalog: &Catalog, from: TableId, to: TableId, changes: &mut Changes) {
    for (schedule, job) in catalog.jobs_of_relation(from) {
        if let JobWork::Policy(policy, _) = job.work {
            let mut schedule = schedule.clone();
            let database = catalog.relation_name(to).map(|(database, _)| database);
            schedule.definition.database = database.or(schedule.definition.database);
            let job = ScheduledJob { work: JobWork::Policy(policy, to), ..job.clone() };
            put(schedule, job, changes);
        }
    }
}

/// Drops or moves the policies of the relations that the changes of a command drop or move. The
/// job of a retention policy also ends with the table's option, unless it is paused.
pub(super) fn follow_relations(before: &Catalog, changes: &mut Changes) {
    // The database of each relation that is left, and whether it has lost its retention.
    let mut changed = BTreeMap::new();
    for change in &changes.list {
        let (Key::Table(id) | Key::View(id)) = change.key() else { continue };
        let had_age = || before.table_by_id(id).is_some_and(|old| old.drop_after().is_some());
        let entity = if let Change::Put(entity) = change { Some(&**entity) } else { None };
        let left = match entity {
            Some(Entity::Table(new)) => {
                Some((new.database, new.drop_after().is_none() && had_age()))
            }
            Some(Entity::View(new)) => Some((new.database, false)),
            _ => None,
        };
        changed.insert(id, left);
    }
    for (schedule, job) in changed.keys().flat_map(|id| before.jobs_of_relation(*id)) {
        let JobWork::Policy(policy, id) = job.work else { continue };
        let needs_age = policy == JobPolicy::Retention && job.settings.is_scheduled;
        match changed.get(&id).map(|left| left.filter(|(_, has_lost)| !(needs_age && *has_lost))) {
            Some(None) => changes.delete(Key::Schedule(schedule.id)),
            Some(Some((database, _))) if Some(database) != schedule.definition.database => {
                let mut moved = schedule.clone();
                moved.definition.database = Some(database);
                changes.put(Entity::Schedule(moved));
            }
            _ => {}
        }
    }
}
