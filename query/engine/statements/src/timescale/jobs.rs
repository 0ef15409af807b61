//! `add_job`, `alter_job`, `delete_job` and `run_job`.
//!
//! Invariant: only a user with the privileges of a job's owner changes or runs it.

use std::sync::Arc;

use catalog::timescale::jobs::{
    DROP_AFTER, JOB_INPUTS, ListedJob, age_in, config_value, default_settings, find_job,
    interval_text, is_finite, listed_jobs, retention_age, time_text,
};
use futures::future::BoxFuture;
use meta::{
    Catalog, Command, Database, JobInterval, JobPolicy, JobSettings, JobState, JobWork,
    ScheduledJob, ScheduledJobCommand, Securable,
};
use model::routine::Routine;
use model::time::SECOND_NS;
use model::{TableId, TableSchema, UserId, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use session::timescale::arguments::Arguments;
use sql::fragment::Fragment;
use sql::parser::timescale::table_name;
use sql::statement::Statement;
use values::error::{Error, Result};
use values::time_zone::Zone;

use super::calls::{Row, single, truth};
use super::runs::{length_ns, next_after_success};
use super::{has_privileges_of, policies};
use crate::ddl::ordinary::in_transaction;
use crate::functions::run_nested;

/// The inputs of the routine that checks a job's config.
const CHECK_INPUTS: &[&str] = &["jsonb"];
/// The longest name of a job.
const NAME_BYTES_MAX: usize = 63;

pub(super) async fn add(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let (Some(name), Some(_)) = (arguments.text("proc"), arguments.text("schedule_interval"))
    else {
        return Err(invalid("a job needs a function or procedure, and a schedule_interval"));
    };
    let (database, routine) = routine_named(session, &table_name(name)?, JOB_INPUTS)?;
    let mut settings = with_arguments(session, default_settings(None), arguments)?;
    let start_ns = arguments.time(session, "initial_start")?.unwrap_or(session.now_ns());
    if settings.is_fixed {
        settings.initial_start_ns.get_or_insert(session.now_ns());
    }
    check_config(session, &settings).await?;
    let work = (session.reserve_ids(1).await?, JobWork::Routine(routine.name));
    let job = Box::new(new_job(work, settings, start_ns));
    let number = job.number();
    submit(session, ScheduledJobCommand::Add(database.id, session.new_owner()?, job)).await?;
    Ok(single(number))
}

pub(super) fn new_job(
    (id, work): (TableId, JobWork),
    settings: JobSettings,
    start_ns: i64,
) -> ScheduledJob {
    let state = JobState { next_start_ns: Some(start_ns), ..JobState::default() };
    ScheduledJob { id, work, settings, state }
}

pub(super) async fn submit(session: &Session, command: ScheduledJobCommand) -> Result<()> {
    session.submit_all(vec![Command::ScheduledJob(command)]).await
}

/// Returns settings with those that a call gives.
pub(super) fn with_arguments(
    session: &Session,
    old: JobSettings,
    arguments: &Arguments,
) -> Result<JobSettings> {
    let zone = |name: &str| {
        let known = Zone::named(name).map(|_| name.to_owned());
        known.ok_or_else(|| invalid(format!("time zone \"{name}\" not recognized")))
    };
    let check = match arguments.text("check_config") {
        None => old.check,
        Some("0" | "-") => None,
        Some(name) => {
            let (database, routine) = routine_named(session, &table_name(name)?, CHECK_INPUTS)?;
            Some([database.name.clone(), routine.name])
        }
    };
    if arguments.text("job_name").is_some_and(|name| name.len() > NAME_BYTES_MAX) {
        return Err(invalid(format!("job_name is longer than {NAME_BYTES_MAX} bytes")));
    }
    let start_ns = arguments.time(session, "initial_start")?;
    let new = JobSettings {
        name: arguments.text("job_name").map_or(old.name, str::to_owned),
        every: arguments.interval("schedule_interval")?.unwrap_or(old.every),
        runtime_max: arguments.interval("max_runtime")?.unwrap_or(old.runtime_max),
        retries_max: arguments.integer("max_retries")?.unwrap_or(old.retries_max),
        retry_period: arguments.interval("retry_period")?.unwrap_or(old.retry_period),
        is_scheduled: arguments.boolean("scheduled")?.unwrap_or(old.is_scheduled),
        is_fixed: arguments.boolean("fixed_schedule")?.unwrap_or(old.is_fixed),
        initial_start_ns: start_ns.filter(|ns| is_finite(*ns)).or(old.initial_start_ns),
        zone: arguments.text("timezone").map(zone).transpose()?.or(old.zone),
        config: arguments.text("config").map(values::json::canonical).transpose()?.or(old.config),
        check,
        dialect: old.dialect,
    };
    check_intervals(&new).map(|()| new)
}

pub(super) fn check_intervals(settings: &JobSettings) -> Result<()> {
    let is_negative = |(months, days, ns): JobInterval| months < 0 || days < 0 || ns < 0;
    if [settings.every, settings.runtime_max, settings.retry_period].into_iter().any(is_negative) {
        return Err(invalid("the intervals of a job cannot be negative"));
    }
    if length_ns(settings.every) < SECOND_NS {
        return Err(invalid("the schedule_interval of a job must be at least a second"));
    }
    let (months, days, ns) = settings.every;
    if settings.is_fixed && months > 0 && (days, ns) != (0, 0) {
        return Err(invalid("month intervals cannot have day or time component")
            .hint("give the interval in days, or add fixed_schedule => false"));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}

/// Finds a lasting routine with some inputs, if the user may run it.
pub(super) fn routine_named(
    session: &Session,
    name: &[String],
    inputs: &[&str],
) -> Result<(Arc<Database>, Routine)> {
    let mut named = session.routines_named(name);
    named.retain(|(database, _)| database.id != model::DatabaseId::TEMPORARY);
    let (whole, is_known) = (name.join("."), !named.is_empty());
    let Some((database, routine)) = named.into_iter().find(|(_, one)| one.input_types() == inputs)
    else {
        let code =
            if is_known { sqlstate::INVALID_PARAMETER_VALUE } else { sqlstate::UNDEFINED_FUNCTION };
        let message =
            format!("function or procedure {whole}({}) does not exist", inputs.join(", "));
        return Err(Error::new(code, message).hint("create it with these arguments"));
    };
    session.check_execute(database.id, &routine, true)?;
    Ok((database, routine))
}

/// Returns the statement that runs a routine with a job's config, after its number if one is given.
fn call_of(
    session: &Session,
    name: &[String],
    number: Option<i32>,
    config: Option<&str>,
) -> Result<Statement> {
    let inputs = if number.is_some() { JOB_INPUTS } else { CHECK_INPUTS };
    let (_, routine) = routine_named(session, name, inputs)?;
    let number = number.map(|number| Fragment::integer(number).clause("CAST({0} AS integer)"));
    let config = config.map_or(Fragment::sql("NULL"), Fragment::text).clause("CAST({0} AS jsonb)");
    let parts =
        [&Fragment::dotted(name), &Fragment::join(", ", number.into_iter().chain([config]))];
    let call = if routine.is_procedure { "CALL {0}({1})" } else { "SELECT * FROM {0}({1})" };
    Fragment::fill(call, &parts).statement()
}

/// Returns the statement that runs the job of a routine in a database.
pub(super) fn statement_of(
    session: &Session,
    database: &str,
    job: &ScheduledJob,
) -> Result<Statement> {
    let name = [database.to_owned(), job.work.routine_name().to_owned()];
    call_of(session, &name, Some(job.number()), job.settings.config.as_deref())
}

async fn check_config(session: &Arc<Session>, settings: &JobSettings) -> Result<()> {
    let Some(name) = &settings.check else { return Ok(()) };
    let call = call_of(session, name, None, settings.config.as_deref())?;
    let _atomic = session.routines.nest(|own| own.may_commit = false);
    run_nested(session, &call, &[], session.routines.nesting().volatility).await.map(drop)
}

/// Finds the job of a call, if the user may change it. Returns `None` only with `if_exists`.
fn job_of(session: &Session, arguments: &Arguments, verb: &str) -> Result<Option<ListedJob>> {
    let (catalog, who) = (session.catalog(), session.identity());
    let number = match arguments.integer("job_id")? {
        None if arguments.is_set("if_exists") => return Ok(None),
        number => number.ok_or_else(|| invalid("job ID cannot be NULL"))?,
    };
    let Some(found) = find_job(&catalog, who.tenant, number) else {
        let message = format!("job {number} not found");
        if !arguments.is_set("if_exists") {
            return Err(Error::new(sqlstate::UNDEFINED_OBJECT, message)
                .hint("timescaledb_information.jobs lists them"));
        }
        session.notice(Notice::plain(format!("{message}, skipping")));
        return Ok(None);
    };
    check_owns(session, &found, verb).map(|()| Some(found))
}

pub(super) fn check_owns(session: &Session, found: &ListedJob, verb: &str) -> Result<()> {
    let (catalog, number) = (session.catalog(), found.job.number());
    match found.job.relation() {
        Some(id) if catalog.table_by_id(id).is_some() => {
            session.check(Need::Define(Object::table(found.database, id)))?
        }
        Some(id) => session.check(Need::Own(found.database, Securable::Relation(id)))?,
        None if has_privileges_of(session, found.owner) => {}
        None => session.check(Need::Administer).map_err(|_| {
            let message = format!("insufficient permissions to {verb} job {number}");
            Error::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).hint("it belongs to another user")
        })?,
    }
    Ok(())
}

/// Returns the table of a job that is a retention policy.
fn retained_table(session: &Session, job: &ScheduledJob) -> Option<Arc<TableSchema>> {
    let JobWork::Policy(JobPolicy::Retention, id) = job.work else { return None };
    session.catalog().table_by_id(id).cloned()
}

pub(super) async fn alter(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let work = || -> BoxFuture<'_, _> { Box::pin(alter_once(session, arguments)) };
    in_transaction(session, &[String::new()], work).await
}

async fn alter_once(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let Some(found) = job_of(session, arguments, "alter")? else { return Ok(Vec::new()) };
    let (old, table) = (&found.job, retained_table(session, &found.job));
    let mut new = with_arguments(session, old.settings.clone(), arguments)?;
    if new.is_fixed {
        new.initial_start_ns.get_or_insert(session.now_ns());
    }
    if arguments.text("config").or(arguments.text("check_config")).is_some() {
        check_config(session, &new).await?;
    }
    if let Some((config, relation)) = arguments.text("config").zip(old.relation()) {
        super::ages::check_config(config, relation)?;
    }
    if let Some(table) = &table {
        let age = match arguments.text("config") {
            Some(config) => age_in(config),
            None => retention_age(table, &old.settings),
        };
        let age =
            age.ok_or_else(|| invalid("the config of a retention policy needs drop_after"))?;
        new.config = Some(serde_json::json!({ DROP_AFTER: config_value(&age) }).to_string());
        // This also checks the age of a policy that stays paused.
        if table.drop_after() != Some(&age)
            && (new.is_scheduled || new.config != old.settings.config)
        {
            policies::set_age(session, table, Some(&age)).await?;
        }
    }
    if found.is_shared {
        policies::add_job(session, found.database, old.clone()).await?;
    }
    let next_start_ns = arguments.time(session, "next_start")?.or(moved_start(session, old, &new));
    let (id, is_paused) = (old.id, !new.is_scheduled);
    let (old, new) = (Box::new(old.settings.clone()), Box::new(new));
    submit(session, ScheduledJobCommand::Alter { id, old, new, next_start_ns }).await?;
    let table = retained_table(session, &found.job);
    if let Some(table) = table.filter(|table| is_paused && table.drop_after().is_some()) {
        policies::set_age(session, &table, None).await?;
    }
    Ok(Vec::from_iter(job_of(session, arguments, "alter")?.map(|new| altered_row(session, &new))))
}

/// Returns when a job is due under new settings, if these change that.
fn moved_start(session: &Session, old: &ScheduledJob, new: &JobSettings) -> Option<i64> {
    let timing =
        |one: &JobSettings| (one.every, one.is_fixed, one.initial_start_ns, one.zone.clone());
    if timing(&old.settings) == timing(new) || old.state.running_since_ns.is_some() {
        return None;
    }
    let ended_ns = old.state.history.last().map(|run| run.finished_ns).filter(|_| !new.is_fixed);
    Some(next_after_success(new, ended_ns.unwrap_or(session.now_ns())))
}

fn altered_row(session: &Session, found: &ListedJob) -> Row {
    let ScheduledJob { settings, state, .. } = &found.job;
    let mut row = vec![
        ("job_id", found.job.number().to_string()),
        ("schedule_interval", interval_text(settings.every)),
        ("max_runtime", interval_text(settings.runtime_max)),
        ("max_retries", settings.retries_max.to_string()),
        ("retry_period", interval_text(settings.retry_period)),
        ("scheduled", truth(settings.is_scheduled)),
        ("fixed_schedule", truth(settings.is_fixed)),
        ("application_name", found.application_name()),
    ];
    let optional = [
        ("config", found.config(&session.catalog())),
        ("next_start", state.next_start_ns.map(time_text)),
        ("check_config", settings.check.as_ref().map(|name| name.join("."))),
        ("initial_start", settings.initial_start_ns.map(time_text)),
        ("timezone", settings.zone.clone()),
    ];
    row.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
    row
}

pub(super) async fn delete(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    if arguments.text("job_id").is_none() {
        return Ok(Vec::new());
    }
    let Some(found) = job_of(session, arguments, "delete")? else { return Ok(Vec::new()) };
    if let Some(table) =
        retained_table(session, &found.job).filter(|one| one.drop_after().is_some())
    {
        policies::set_age(session, &table, None).await?;
    }
    if !found.is_shared {
        submit(session, ScheduledJobCommand::Delete(found.job.id)).await?;
    }
    Ok(single(""))
}

/// Runs a job with the caller's privileges, as TimescaleDB does. That leaves no record.
pub(super) async fn run(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let Some(found) = job_of(session, arguments, "run")? else { return Ok(Vec::new()) };
    if found.job.relation().is_some() {
        return Box::pin(policies::run(session, &found.job)).await.map(|()| single(""));
    }
    let database = session.catalog().database_by_id(found.database).map(|one| one.name.clone());
    let call = statement_of(session, &database.unwrap_or_default(), &found.job)?;
    run_nested(session, &call, &[], session.routines.nesting().volatility).await.map(|_| single(""))
}

/// Deletes the jobs of a routine that is dropped with CASCADE or by a restore, and refuses the drop otherwise.
pub(crate) async fn drop_with_routine(
    session: &Session,
    database: &Database,
    routine: &Routine,
    cascade: bool,
) -> Result<()> {
    let (catalog, work) = (session.catalog(), JobWork::Routine(routine.name.clone()));
    let own = catalog.jobs_of_tenant(database.tenant).filter(|(schedule, job)| {
        schedule.definition.database == Some(database.id) && job.work == work
    });
    let own: Vec<_> =
        own.filter(|_| routine.input_types() == JOB_INPUTS).map(|(_, job)| job).collect();
    if let Some(job) = own.first().filter(|_| !cascade && !session.is_restoring()) {
        let message =
            format!("cannot drop {} because job {} depends on it", routine.name, job.number());
        return Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .hint("call delete_job first, or use DROP … CASCADE"));
    }
    let delete = |job: &&ScheduledJob| Command::ScheduledJob(ScheduledJobCommand::Delete(job.id));
    session.submit_all(own.iter().map(delete).collect()).await
}

/// Refuses a change of what a job runs, unless the user may alter that job. The owner of a routine
/// may change it, because the job's owner has chosen to trust that role. ALL on its database is not enough.
pub(crate) fn check_definable(session: &Session, command: &Command) -> Result<()> {
    let Command::DefineRoutine { database, old, new: Some(new) } = command else { return Ok(()) };
    let (catalog, work) = (session.catalog(), JobWork::Routine(new.name.clone()));
    let is_own = |old: &Routine| {
        has_privileges_of(session, catalog.acl(Securable::Function(*database, old.number)).owner)
    };
    if new.input_types() != JOB_INPUTS || old.as_deref().is_some_and(is_own) {
        return Ok(());
    }
    listed_jobs(&catalog, session.identity().tenant)
        .filter(|one| one.database == *database && one.job.work == work)
        .try_for_each(|one| check_owns(session, &one, "change the routine of"))
}

/// Returns the commands of REASSIGN OWNED for jobs. A policy belongs to the owner of its relation.
pub(crate) fn reassigned(session: &Session, from: &[UserId], to: UserId) -> Vec<Command> {
    let catalog = session.catalog();
    listed_jobs(&catalog, session.identity().tenant)
        .filter(|one| one.job.relation().is_none() && from.contains(&one.owner))
        .map(|one| Command::ScheduledJob(ScheduledJobCommand::Give(one.job.id, to)))
        .collect()
}

/// Refuses to move or rename a routine that a job knows by its name.
pub(crate) fn check_movable(catalog: &Catalog, from: &Database, routine: &Routine) -> Result<()> {
    let (work, inputs) = (JobWork::Routine(routine.name.clone()), routine.input_types());
    let check = Some([from.name.clone(), routine.name.clone()]);
    let mut own = catalog.jobs_of_tenant(from.tenant);
    let found = own.find(|(schedule, job)| match inputs == JOB_INPUTS {
        true => schedule.definition.database == Some(from.id) && job.work == work,
        false => inputs == CHECK_INPUTS && job.settings.check == check,
    });
    let Some((_, job)) = found else { return Ok(()) };
    let message =
        format!("cannot move or rename {} because job {} calls it", routine.name, job.number());
    Err(Error::new(sqlstate::OBJECT_IN_USE, message)
        .hint("call delete_job first, and add_job afterwards"))
}

/// Returns the commands that let jobs find their `check_config` in a database with a new name.
pub(crate) fn follow_name(catalog: &Catalog, database: &Database, name: &str) -> Vec<Command> {
    let follow = |job: &ScheduledJob| {
        let [_, routine] = job.settings.check.clone().filter(|[old, _]| *old == database.name)?;
        let new = JobSettings { check: Some([name.to_owned(), routine]), ..job.settings.clone() };
        let (id, old, new) = (job.id, Box::new(job.settings.clone()), Box::new(new));
        Some(Command::ScheduledJob(ScheduledJobCommand::Alter {
            id,
            old,
            new,
            next_start_ns: None,
        }))
    };
    let own = catalog.jobs_of_tenant(database.tenant);
    own.filter_map(|(_, job)| follow(job)).collect()
}
