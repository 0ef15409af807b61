//! The scheduled run of a job, and when its next one is due.
//!
//! Invariant: the catalog has a run before it begins. One that a lost leader left open counts as
//! failed, and is tried again as after any failure.

use std::sync::Arc;

use chrono::{Days, Months};
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{
    Command, JobInterval, JobRun, JobSettings, Schedule, ScheduleDefinition, ScheduledJob,
    ScheduledJobCommand,
};
use model::sqlstate;
use model::time::{DAY_NS, SECOND_NS};
use runtime::database::QueryRuntime;
use runtime::database::threads::caught;
use runtime::database::usage::Counted;
use session::Session;
use values::error::{Error, Result};
use values::time_zone::Zone;

use super::{jobs, policies};
use crate::supervision::{Supervision, owner_session};

const SEARCH_PATH: &str = "search_path";
/// The pause after a failure grows by the retry period up to so many times.
const RETRY_PERIODS_MAX: u32 = 20;
/// It is at most so many of the job's intervals.
const RETRY_INTERVALS_MAX: i64 = 5;
/// The average length of a month.
const MONTH_NS: i64 = 2_629_746 * SECOND_NS;
/// An estimate of how many intervals have passed is off by less than this.
const ESTIMATE_ERROR_MAX: i64 = 3;

/// Does the run of a job that is due, or ends one that another leader has begun.
///
/// # Errors
/// The catalog has not taken a record. An error of the job itself is recorded instead.
pub fn run_due<'a>(
    runtime: &'a Arc<QueryRuntime>,
    schedule: &'a Schedule,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let job = schedule.job.as_deref().ok_or_else(|| Error::internal("a job was expected"))?;
        let mut run = JobRun { config: job.settings.config.clone(), ..JobRun::default() };
        let outcome = if let Some(started_ns) = job.state.running_since_ns {
            run.started_ns = started_ns;
            Err(Error::new(
                sqlstate::ADMIN_SHUTDOWN,
                "the node that ran the job stopped, or ceased to lead",
            ))
        } else {
            run.started_ns = runtime.now_ns();
            record(runtime, ScheduledJobCommand::Begin { id: job.id, now_ns: run.started_ns })
                .await?;
            caught(Box::pin(in_session(runtime, schedule, &mut run))).await
        };
        run.finished_ns = runtime.now_ns();
        let settings = present(runtime, job).settings;
        let mut next_start_ns = next_after_success(&settings, run.finished_ns);
        if let Err(error) = outcome {
            if job.state.recent_failures_count == 0 {
                tracing::warn!(job = job.number(), %error, "a run of a job failed");
            }
            let failures_count = job.state.recent_failures_count.saturating_add(1);
            let retry_ns =
                run.finished_ns.saturating_add(retry_pause_ns(&settings, failures_count));
            next_start_ns = if settings.is_fixed { retry_ns.min(next_start_ns) } else { retry_ns };
            run.error = Some((error.sqlstate.to_owned(), error.message));
        }
        record(
            runtime,
            ScheduledJobCommand::Finish { id: job.id, run: Box::new(run), next_start_ns },
        )
        .await
    })
}

async fn record(runtime: &QueryRuntime, command: ScheduledJobCommand) -> Result<()> {
    runtime.meta().submit(&Command::ScheduledJob(command)).await.map(drop).map_err(storage_error)
}

/// Returns a job as the catalog has it now.
fn present(runtime: &QueryRuntime, job: &ScheduledJob) -> ScheduledJob {
    let catalog = runtime.catalog();
    catalog.scheduled_job(job.id).map_or(job, |(_, one)| one).clone()
}

/// Runs a job in a new session of its owner.
async fn in_session(
    runtime: &Arc<QueryRuntime>,
    schedule: &Schedule,
    run: &mut JobRun,
) -> Result<()> {
    let (definition, catalog) = (&schedule.definition, runtime.catalog());
    let job = schedule.job.as_deref().ok_or_else(|| Error::internal("a job was expected"))?;
    let job = &present(runtime, job);
    let schema = definition.database.and_then(|id| catalog.database_by_id(id));
    let schema = schema.map_or("", |one| &one.name);
    let session = Arc::new(match job.relation() {
        Some(_) => owner_session(runtime, definition)?,
        None => routine_session(runtime, definition, schema)?,
    });
    (run.pid, run.config) = (Some(session.pid()), job.settings.config.clone());
    let timeout_ms = length_ns(job.settings.runtime_max).unsigned_abs().div_ceil(1_000_000);
    session.set("statement_timeout", Some(&timeout_ms.min(i32::MAX as u64).to_string()))?;
    session.set("application_name", Some(&format!("{} [{}]", job.settings.name, job.number())))?;
    if job.relation().is_some() {
        let supervision =
            Supervision::begin(&session, "SCHEDULE", format!("job {}", job.number()))?;
        return supervision
            .run(Some(Counted::Queries), Box::pin(policies::run(&session, job)))
            .await;
    }
    let call = jobs::statement_of(&session, schema, job)?;
    let _job = session.routines.nest(|own| own.is_job = true);
    let outcome = crate::execute::execute(&session, &call, &[]).await.map(drop);
    session.close().await;
    outcome
}

/// Opens the session for the job of a routine, with the settings that its owner would have. Unless
/// those have a search path, the routine's schema comes before the default one.
fn routine_session(
    runtime: &Arc<QueryRuntime>,
    definition: &ScheduleDefinition,
    schema: &str,
) -> Result<Session> {
    let session =
        owner_session(runtime, &ScheduleDefinition { database: None, ..definition.clone() })?;
    let default_path = session.setting(SEARCH_PATH)?;
    if let Some(instance) = runtime.catalog().instance(definition.tenant) {
        session.take_stored_settings(instance);
    }
    if schema != meta::FIRST_DATABASE && session.setting(SEARCH_PATH)? == default_path {
        let path = format!("{}, {default_path}", values::quoting::name(schema));
        session.set_initial(SEARCH_PATH, &path)?;
    }
    Ok(session)
}

/// Returns about how long an interval is.
pub(super) fn length_ns((months, days, ns): JobInterval) -> i64 {
    let whole = i64::from(months).saturating_mul(MONTH_NS);
    whole.saturating_add(i64::from(days).saturating_mul(DAY_NS)).saturating_add(ns)
}

fn retry_pause_ns(settings: &JobSettings, failures_count: u32) -> i64 {
    let count = i64::from(failures_count.min(RETRY_PERIODS_MAX));
    let longest = length_ns(settings.every).saturating_mul(RETRY_INTERVALS_MAX);
    length_ns(settings.retry_period).saturating_mul(count).min(longest).max(SECOND_NS)
}

/// Returns when a job is due after a run that has ended at some time.
pub(super) fn next_after_success(settings: &JobSettings, ended_ns: i64) -> i64 {
    let origin_ns = settings.initial_start_ns.filter(|_| settings.is_fixed).unwrap_or(ended_ns);
    let zone = settings.zone.as_deref().and_then(Zone::named).unwrap_or_default();
    let passed = ended_ns.saturating_sub(origin_ns) / length_ns(settings.every).max(SECOND_NS);
    let first = (passed - ESTIMATE_ERROR_MAX).max(0);
    let due = |count| shifted(origin_ns, settings.every, count, &zone);
    let mut times = (first..=first + 2 * ESTIMATE_ERROR_MAX + 1).map_while(due);
    times.find(|ns| *ns > ended_ns).unwrap_or(i64::MAX)
}

/// Adds an interval so many times. Days and months are those of a zone.
fn shifted(time_ns: i64, (months, days, ns): JobInterval, count: i64, zone: &Zone) -> Option<i64> {
    let times = |part: i32| u32::try_from(i64::from(part).checked_mul(count)?).ok();
    let moved_ns = match (times(months)?, times(days)?) {
        (0, 0) => time_ns,
        (months, days) => {
            let wall = zone.wall(time_ns)?.checked_add_months(Months::new(months))?;
            zone.instant(&wall.checked_add_days(Days::new(days.into()))?)?
        }
    };
    moved_ns.checked_add(ns.checked_mul(count)?)
}
