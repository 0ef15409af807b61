//! Jobs in dumps: as the statements of SHOW DDL, and as the notes that `pg_dump` writes into routines.
//!
//! A restored job gets a new number and no history. `pg_dump` creates routines before it loads rows,
//! so their jobs wait for `timescaledb_post_restore`.

use catalog::timescale::jobs::{
    AFTER_RESTORE_NS, JOB_INPUTS, ListedJob, interval_text, listed_jobs, retention_age, time_text,
};
use meta::{Catalog, JobPolicy, JobSettings, JobWork, ScheduledJob, ScheduledJobCommand};
use model::{TenantId, UserId, sqlstate};
use runtime::access::Need;
use runtime::access::postgres::Actor;
use serde_json::{Map, Value};
use session::Session;
use session::state::notice::Notice;
use values::error::{Error, Result};
use values::quoting::{dotted, text};

use super::jobs::{check_intervals, check_owns, new_job, routine_named, submit};
use super::policies::CONFIG_MEMBERS;
use super::runs::next_after_success;

/// Returns the statements for the jobs of a tenant, each with the user who has to own what it creates.
pub(crate) fn statements(catalog: &Catalog, tenant: TenantId) -> Vec<(UserId, String)> {
    let mut lines = Vec::new();
    for found in listed_jobs(catalog, tenant).filter(|one| !one.is_shared) {
        let own = statements_of(catalog, &found).unwrap_or_default();
        lines.extend(own.into_iter().map(|line| (found.owner, line)));
    }
    lines
}

fn statements_of(catalog: &Catalog, found: &ListedJob) -> Option<Vec<String>> {
    let ScheduledJob { work, settings, .. } = &found.job;
    let database = &catalog.database_by_id(found.database)?.name;
    let named = |name: &str| text(&dotted(&[database.clone(), name.to_owned()]));
    let id = match work {
        JobWork::Policy(JobPolicy::Retention, id) => *id,
        JobWork::Policy(policy, id) => {
            let relation = named(catalog.relation_name(*id)?.1);
            return Some(vec![needless_policy(*policy, &relation, found)?]);
        }
        JobWork::Routine(name) => {
            let add = format!("add_job({}, '1 day', scheduled => false)", named(name));
            return Some(vec![altered(&add, &found.job, found.config(catalog))]);
        }
    };
    let relation = named(catalog.relation_name(id)?.1);
    let age = text(&retention_age(catalog.table_by_id(id)?, settings)?);
    let add = format!("add_retention_policy({relation}, {age}, initial_start => 'infinity')");
    Some(vec![
        format!("CALL remove_retention_policy({relation}, if_exists => true)"),
        altered(&add, &found.job, found.config(catalog)),
    ])
}

/// Returns the statement for a policy whose work CnosDB does by itself.
fn needless_policy(policy: JobPolicy, relation: &str, found: &ListedJob) -> Option<String> {
    let (function, more) = match policy {
        JobPolicy::Refresh => ("add_continuous_aggregate_policy", ", schedule_interval => '1 day'"),
        JobPolicy::Compression => ("add_compression_policy", ""),
        JobPolicy::Reorder => ("add_reorder_policy", ""),
        JobPolicy::Retention => return None,
    };
    let mut config: Map<String, Value> =
        serde_json::from_str(found.job.settings.config.as_deref()?).ok()?;
    let argument = |name: &str| {
        let value = match config.get(name)? {
            Value::Null => "NULL".to_owned(),
            Value::String(value) => text(value),
            other => other.to_string(),
        };
        Some(format!(", {name} => {value}"))
    };
    let arguments: String = CONFIG_MEMBERS.split_whitespace().filter_map(argument).collect();
    let add = format!("{function}({relation}{arguments}{more}, if_not_exists => true)");
    // The relation gets another id.
    config.retain(|name, _| !name.ends_with("hypertable_id"));
    // The number of a policy that exists is -1, which alter_job then skips.
    let add = format!("{add}, if_exists => true");
    Some(altered(&add, &found.job, Some(Value::Object(config).to_string())))
}

/// Returns the statement that gives the job which a call adds the settings of another.
fn altered(add: &str, job: &ScheduledJob, config: Option<String>) -> String {
    let ScheduledJob { settings, state, .. } = job;
    let arguments = [
        ("schedule_interval", Some(interval_text(settings.every))),
        ("max_runtime", Some(interval_text(settings.runtime_max))),
        ("max_retries", Some(settings.retries_max.to_string())),
        ("retry_period", Some(interval_text(settings.retry_period))),
        ("scheduled", Some(settings.is_scheduled.to_string())),
        ("config", config),
        ("next_start", state.next_start_ns.map(time_text)),
        ("check_config", settings.check.as_ref().map(|name| dotted(name))),
        ("fixed_schedule", Some(settings.is_fixed.to_string())),
        ("initial_start", settings.initial_start_ns.map(time_text)),
        ("timezone", settings.zone.clone()),
        ("job_name", Some(settings.name.clone())),
    ];
    let given = arguments
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name} => {}", text(&value?))));
    format!("CALL alter_job({add}, {})", given.collect::<Vec<_>>().join(", "))
}

/// Adds the jobs that a note names for a new routine.
pub(crate) async fn restore(session: &Session, name: &[String], note: &str) -> Result<()> {
    let jobs: Vec<(String, JobSettings)> = serde_json::from_str(note)
        .map_err(|error| Error::syntax(format!("invalid comment cnosdb.jobs: {error}")))?;
    let name = [session.split_table(name)?.0, name.last().cloned().unwrap_or_default()];
    let (database, routine) = routine_named(session, &name, JOB_INPUTS)?;
    for (owner_name, mut settings) in jobs {
        check_intervals(&settings)?;
        let owner = owner_named(session, &owner_name);
        settings.is_scheduled &= owner.is_some();
        let (start_ns, fate) = match settings.is_scheduled {
            true => {
                (AFTER_RESTORE_NS, Some("starts with SELECT timescaledb_post_restore()".to_owned()))
            }
            false => (
                next_after_success(&settings, session.now_ns()),
                owner.is_none().then(|| {
                    format!("is paused and yours, because you cannot give it to \"{owner_name}\"")
                }),
            ),
        };
        let work = (session.reserve_ids(1).await?, JobWork::Routine(routine.name.clone()));
        let (job, owner) =
            (new_job(work, settings, start_ns), owner.unwrap_or(session.identity().user));
        if let Some(fate) = fate {
            let message = format!("job {} of {} {fate}", job.number(), routine.name);
            session.notice(Notice::warning(sqlstate::WARNING, message));
        }
        submit(session, ScheduledJobCommand::Add(database.id, owner, Box::new(job))).await?;
    }
    Ok(())
}

/// Returns a user, if the session may create a job that runs with its privileges.
fn owner_named(session: &Session, name: &str) -> Option<UserId> {
    let (catalog, who) = (session.catalog(), session.identity());
    let id = session.role_or_user(name)?;
    let is_member = |instance| Actor::of(instance, who.user).is_member(id);
    let is_own = id == who.user || catalog.instance(who.tenant).is_some_and(is_member);
    (is_own || session.check(Need::Administer).is_ok()).then_some(id)
}

/// Starts those of the restored jobs that the user may change.
pub(super) async fn start_restored(session: &Session) -> Result<()> {
    let catalog = session.catalog();
    let mut waiting = Vec::from_iter(listed_jobs(&catalog, session.identity().tenant));
    waiting.retain(|one| {
        one.job.state.next_start_ns == Some(AFTER_RESTORE_NS)
            && check_owns(session, one, "start").is_ok()
    });
    for ListedJob { job, .. } in waiting {
        let next_start_ns = Some(next_after_success(&job.settings, session.now_ns()));
        let (old, new) = (Box::new(job.settings.clone()), Box::new(job.settings));
        submit(session, ScheduledJobCommand::Alter { id: job.id, old, new, next_start_ns }).await?;
    }
    Ok(())
}
