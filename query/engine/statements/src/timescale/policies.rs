//! Adds, removes and runs policies.
//!
//! The age of a retention policy is an option of its table. `add_retention_policy` also gives it a
//! job; without one, the schedule `retention` applies it. Invariant: a paused policy is no option of
//! its table, so no dump or restore makes it drop rows.

use std::sync::Arc;

use catalog::timescale::jobs::{
    DROP_AFTER, config_value, default_settings, retention_age, shared_retention,
};
use futures::future::BoxFuture;
use meta::{Command, JobPolicy, JobSettings, JobWork, ScheduledJob, ScheduledJobCommand};
use model::time::HOUR_NS;
use model::{DatabaseId, TableId, TableSchema, sqlstate};
use serde_json::{Map, Value};
use session::Session;
use session::state::notice::Notice;
use session::timescale::arguments::Arguments;
use session::timescale::chunks::schedule_retention;
use sql::statement::definition::{Definition, MaterializedView};
use sql::statement::ordinary::HypertableOptions;
use sql::timescale_functions::Declared;
use values::error::{Error, Result};

use super::ages::{self, RefreshWindow};
use super::calls::{Row, single, tell_needless, truth};
use super::jobs::{new_job, submit, with_arguments};
use super::runs::length_ns;
use super::tables::{series_table, set_options};
use crate::ddl::ordinary::in_transaction;
use crate::{expiry, materialized};

/// The number of a policy that was not added.
const NO_JOB: i32 = -1;
/// Unless it has an initial start, a policy first runs after its interval, or after this time.
const FIRST_RUN_NS_MAX: i64 = HOUR_NS;
/// The arguments that become members of a policy's config.
pub(super) const CONFIG_MEMBERS: &str = "drop_after compress_after compress_created_before index_name \
    start_offset end_offset buckets_per_batch max_batches_per_execution";

pub(super) async fn add(
    session: &Arc<Session>,
    declared: &Declared,
    policy: JobPolicy,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    if policy == JobPolicy::Retention {
        let arguments = &arguments.of_new_history(session).await?;
        let work = || -> BoxFuture<'_, _> { Box::pin(add_retention(session, arguments)) };
        return in_transaction(session, &arguments.name()?, work).await.map(single);
    }
    let relation = relation_of(session, policy, arguments)?;
    Box::pin(add_needless(session, declared, policy, relation, arguments)).await.map(single)
}

/// Returns the table or view of a policy, if the user may change it.
fn relation_of(
    session: &Session,
    policy: JobPolicy,
    arguments: &Arguments,
) -> Result<(DatabaseId, TableId)> {
    if policy == JobPolicy::Refresh {
        materialized::refresh(session, &arguments.name()?)?;
    }
    let Some(view) = arguments.view(session) else {
        return series_table(session, arguments).map(|table| (table.database, table.id));
    };
    session.check(runtime::access::Need::own_view(&view))?;
    Ok((view.database, view.id))
}

/// Adds a policy whose work CnosDB does by itself. Its job is only for programs that look for it.
async fn add_needless(
    session: &Session,
    declared: &Declared,
    policy: JobPolicy,
    (database, relation): (DatabaseId, TableId),
    arguments: &Arguments,
) -> Result<i32> {
    let (catalog, settings) = (session.catalog(), settings_of(session, policy, arguments)?);
    ages::check(session, policy, arguments, &settings).await?;
    let window = RefreshWindow::of(&settings);
    let others = catalog.policy_jobs(policy, relation);
    let others: Vec<_> = others.map(|job| RefreshWindow::of(&job.settings)).collect();
    // Policies without offsets all have the same window.
    if others.contains(&window) {
        return exists(session, policy, arguments);
    }
    if others.iter().any(|other| other.overlaps(window)) {
        let message = described(policy, "overlaps with an existing one", arguments)?;
        return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message).hint("remove that one first"));
    }
    let id = session.reserve_ids(1).await?;
    let job = policy_job(session, (id, JobWork::Policy(policy, relation)), settings, arguments)?;
    let number = job.number();
    add_job(session, database, job).await?;
    if policy != JobPolicy::Refresh {
        tell_needless(session, declared);
    }
    Ok(number)
}

async fn add_retention(session: &Arc<Session>, arguments: &Arguments) -> Result<i32> {
    let (policy, catalog) = (JobPolicy::Retention, session.catalog());
    let table = series_table(session, arguments)?;
    if arguments.text("drop_created_before").is_some() {
        return Err(Error::unsupported("drop_created_before")
            .hint("when a chunk was created is not recorded: use drop_after"));
    }
    // A restored database has its policies, but not their schedule.
    if shared_retention(&catalog, &table).is_some()
        || catalog.policy_jobs(policy, table.id).next().is_some()
    {
        return exists(session, policy, arguments);
    }
    set_age(session, &table, Some(arguments.required(DROP_AFTER)?)).await?;
    // A restored table has this policy already.
    expiry::reset_policy(session, &table).await?;
    schedule_retention(session, table.database).await?;
    let work = (table.id, JobWork::Policy(policy, table.id));
    let job = policy_job(session, work, settings_of(session, policy, arguments)?, arguments)?;
    let number = job.number();
    add_job(session, table.database, job).await.map(|()| number)
}

/// Stores the job of a policy. It runs as the first user, as the shared schedule does, so that it
/// does not keep its author from being dropped.
pub(super) async fn add_job(
    session: &Session,
    database: DatabaseId,
    job: ScheduledJob,
) -> Result<()> {
    submit(session, ScheduledJobCommand::Add(database, meta::FIRST_USER_ID, Box::new(job))).await
}

fn settings_of(session: &Session, policy: JobPolicy, arguments: &Arguments) -> Result<JobSettings> {
    let mut config = Map::new();
    for name in CONFIG_MEMBERS.split_whitespace() {
        let is_listed = policy == JobPolicy::Refresh && name.ends_with("_offset");
        let value = arguments.text(name).map(config_value).or(is_listed.then_some(Value::Null));
        config.extend(value.map(|value| (name.to_owned(), value)));
    }
    let defaults = JobSettings {
        config: Some(Value::Object(config).to_string()),
        is_fixed: arguments.time(session, "initial_start")?.is_some_and(|ns| ns != i64::MAX),
        ..default_settings(Some(policy))
    };
    with_arguments(session, defaults, arguments)
}

fn policy_job(
    session: &Session,
    work: (TableId, JobWork),
    settings: JobSettings,
    arguments: &Arguments,
) -> Result<ScheduledJob> {
    let soon = session.now_ns() + length_ns(settings.every).min(FIRST_RUN_NS_MAX);
    Ok(new_job(work, settings, arguments.time(session, "initial_start")?.unwrap_or(soon)))
}

fn exists(session: &Session, policy: JobPolicy, arguments: &Arguments) -> Result<i32> {
    let message = described(policy, "already exists", arguments)?;
    if !arguments.is_set("if_not_exists") {
        return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message)
            .hint("remove the policy first, or add if_not_exists => true"));
    }
    session.notice(Notice::plain(format!("{message}, skipping")));
    Ok(NO_JOB)
}

fn described(policy: JobPolicy, state: &str, arguments: &Arguments) -> Result<String> {
    let (kind, of) = match policy {
        JobPolicy::Retention => ("retention", "hypertable"),
        JobPolicy::Refresh => ("refresh", "continuous aggregate"),
        JobPolicy::Compression => ("columnstore", "hypertable"),
        JobPolicy::Reorder => ("reorder", "hypertable"),
    };
    Ok(format!(
        "{kind} policy {state} for {of} \"{}\"",
        arguments.name()?.pop().unwrap_or_default()
    ))
}

pub(super) async fn remove(
    session: &Arc<Session>,
    policy: JobPolicy,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let is_retention = policy == JobPolicy::Retention;
    let arguments = &if is_retention { arguments.of_history(session) } else { arguments.clone() };
    // A view without a history has never had a retention policy.
    let has_age = is_retention && arguments.view(session).is_none();
    let table = has_age.then(|| series_table(session, arguments)).transpose()?;
    let relation = match &table {
        Some(table) => table.id,
        None => relation_of(session, policy, arguments)?.1,
    };
    let catalog = session.catalog();
    let delete = |job: &ScheduledJob| Command::ScheduledJob(ScheduledJobCommand::Delete(job.id));
    let deletes: Vec<_> = catalog.policy_jobs(policy, relation).map(delete).collect();
    let table = table.filter(|table| table.drop_after().is_some());
    let is_found = table.is_some() || !deletes.is_empty();
    if let Some(table) = &table {
        set_age(session, table, None).await?;
    }
    session.submit_all(deletes).await?;
    if !is_found {
        // TimescaleDB gives new hypertables a columnstore policy, which programs then remove.
        let must_exist = policy != JobPolicy::Compression;
        let message = described(policy, "not found", arguments)?;
        if must_exist && !arguments.is_set("if_exists") && !arguments.is_set("if_not_exists") {
            return Err(Error::new(sqlstate::UNDEFINED_OBJECT, message));
        }
        session.notice(Notice::plain(format!("{message}, skipping")));
    }
    Ok(match policy {
        JobPolicy::Retention | JobPolicy::Refresh => single(""),
        _ => single(truth(is_found)),
    })
}

/// Sets or removes the option `drop_after` of a table.
pub(super) async fn set_age(
    session: &Arc<Session>,
    table: &TableSchema,
    age: Option<&str>,
) -> Result<()> {
    let options =
        HypertableOptions { drop_after: Some(age.map(str::to_owned)), ..Default::default() };
    Box::pin(set_options(session, name_of(session, table.id)?, options)).await
}

fn name_of(session: &Session, relation: TableId) -> Result<Vec<String>> {
    let catalog = session.catalog();
    let name = catalog.relation_name(relation).and_then(|(database, name)| {
        Some(vec![catalog.database_by_id(database)?.name.clone(), name.to_owned()])
    });
    name.ok_or_else(|| catalog::deferred::catalog_conflict("the relation was dropped"))
}

/// Does what REFRESH MATERIALIZED VIEW does.
pub(super) async fn refresh(session: &Arc<Session>, name: Vec<String>) -> Result<()> {
    let has_expired = |view: &Arc<meta::View>| session.catalog().sealed_of(view).is_some();
    if let Some(view) = session.view_named(&name).filter(has_expired) {
        session.notice(Notice::plain(format!(
            "a refresh keeps the windows of dropped chunks: drop_chunks of \"{}\" removes them",
            view.name
        )));
    }
    let refresh =
        MaterializedView::Refresh { name, tag: "CALL", is_concurrent: false, with_data: true };
    crate::ddl::define(session, &Definition::Materialized(refresh)).await.map(drop)
}

/// Runs a policy once.
pub(super) async fn run(session: &Arc<Session>, job: &ScheduledJob) -> Result<()> {
    let (catalog, _all_rows) = (session.catalog(), session.begin_maintenance());
    match job.work {
        JobWork::Policy(JobPolicy::Retention, id) => {
            let found = catalog.table_by_id(id).and_then(|table| {
                Some((
                    catalog.database_by_id(table.database)?,
                    table,
                    retention_age(table, &job.settings)?,
                ))
            });
            let (database, table, age) = found
                .ok_or_else(|| catalog::deferred::catalog_conflict("the policy was removed"))?;
            expiry::check_clock(session)?;
            Box::pin(expiry::apply_policy(session, database, table, &age)).await
        }
        JobWork::Policy(JobPolicy::Refresh, id) => refresh(session, name_of(session, id)?).await,
        _ => {
            let message = "has nothing to do: CnosDB compresses all rows, and keeps them in the order of time";
            session.notice(Notice::plain(format!("job {} {message}", job.number())));
            Ok(())
        }
    }
}
