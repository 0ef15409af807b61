//! Statements about schedules: CREATE RULE, DROP RULE, DROP ALERT, DROP SCHEDULE, SHOW SCHEDULES.

use std::sync::Arc;

use alerts::{Labels, RecordingRule};
use catalog::descriptions::time_text;
use meta::{Catalog, Command, Schedule, ScheduleDefinition, ScheduleKind};
use model::sqlstate;
use model::time::{Span, exact_span};
use runtime::access::{Need, Object};
use session::Session;
use sql::statement::definition::{Definition, NewRule};
use values::error::{Error, Result};
use values::quoting;

use crate::alerts::create::{clauses, create_alert};
use crate::ddl::{skip, submit};
use crate::output::Output;
use crate::promql::NAME;

/// Columns of SHOW SCHEDULES.
pub(crate) const COLUMNS: [&str; 10] = [
    "schedule_name",
    "kind",
    "database_name",
    "owner",
    "every",
    "last_run",
    "next_run",
    "skipped_runs",
    "last_error",
    "definition",
];

/// Runs a definition that creates or drops a schedule.
pub(crate) async fn define(session: &Session, definition: &Definition) -> Result<Output> {
    match definition {
        Definition::CreateRule(rule) => create_rule(session, rule).await,
        Definition::DropRule { name, if_exists } => {
            drop_of_kind(session, ScheduleKind::Rule, name, *if_exists).await
        }
        Definition::CreateAlert(alert) => create_alert(session, alert).await,
        Definition::DropAlert { name, if_exists } => {
            drop_of_kind(session, ScheduleKind::Alert, name, *if_exists).await
        }
        Definition::DropSchedule { database, name, if_exists } => {
            drop_schedule(session, (database.as_deref(), name), *if_exists).await
        }
        _ => Err(Error::internal("a definition of something other than a schedule")),
    }
}

async fn create_rule(session: &Session, rule: &NewRule) -> Result<Output> {
    const TAG: &str = "CREATE RULE";
    let (database, name) = session.split_table(&rule.name)?;
    let database = session.user_database(&database)?.id;
    session.check(Need::Define(Object::database(database)))?;
    let (who, kind) = (session.identity(), ScheduleKind::Rule);
    let old = session.catalog().schedule(who.tenant, Some(database), kind, name).cloned();
    if rule.if_not_exists && old.is_some() {
        return Ok(skip(session, "rule", name, "already exists", TAG));
    }
    let old = old.filter(|_| rule.replace);
    if old.is_some() {
        session.check(Need::own_schema(database))?;
    }
    crate::promql::check(&rule.expression)?;
    if rule.labels.contains_key(NAME) {
        let message = format!("the label \"{NAME}\" is reserved");
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint("use NAMED"));
    }
    let recording = RecordingRule {
        expression: rule.expression.clone(),
        metric: rule.named.clone(),
        labels: rule.labels.clone(),
        limit: rule.limit,
    };
    let definition = ScheduleDefinition {
        name: name.to_owned(),
        tenant: who.tenant,
        database: Some(database),
        owner: session.new_owner()?,
        kind,
        text: recording.encode(),
        every_ns: rule.every_ns,
        offset_ns: 0,
        delay_ns: rule.delay_ns,
        missed: Vec::new(),
    };
    put_schedule(session, definition, old.as_deref()).await?;
    Ok(Output::Done(TAG))
}

/// Creates a rule or an alert, or replaces one. One that does not change goes on undisturbed.
pub(crate) async fn put_schedule(
    session: &Session,
    definition: ScheduleDefinition,
    replaced: Option<&Schedule>,
) -> Result<()> {
    let Some(old) = replaced else { return session.create_schedule(definition).await };
    if old.definition == definition && !old.progress.is_paused {
        return Ok(());
    }
    // The runs of a rule that still wait for its delay would leave a gap in its metric.
    let waiting_ns =
        if definition.kind == ScheduleKind::Rule { old.definition.delay_ns } else { 0 };
    let create = Command::CreateSchedule { definition, now: session.now_ns() - waiting_ns };
    session.submit_all(vec![Command::DropSchedule { schedule: old.id }, create]).await
}

/// Returns the statement that creates a rule again.
pub(crate) fn rule_statement(catalog: &Catalog, rule: &ScheduleDefinition) -> Option<String> {
    let database = quoting::name(&catalog.database_by_id(rule.database?)?.name);
    let (name, every) = (quoting::name(&rule.name), exact_span(Span::Ns(rule.every_ns)));
    let clauses = rule_clauses(rule);
    Some(format!("CREATE RULE IF NOT EXISTS {database}.{name} EVERY '{every}' {clauses}"))
}

/// Returns what follows the interval in that statement.
fn rule_clauses(schedule: &ScheduleDefinition) -> String {
    let rule = RecordingRule::decode(&schedule.text);
    let clauses = [
        duration_clause("DELAY", schedule.delay_ns),
        rule.limit.map(|limit| format!("LIMIT {limit}")),
        rule.metric.as_ref().map(|metric| format!("NAMED {}", quoting::text(metric))),
        pairs_clause("LABELS", &rule.labels),
        Some(format!("AS PROMQL {}", quoting::text(&rule.expression))),
    ];
    clauses.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

pub(crate) fn duration_clause(words: &str, ns: i64) -> Option<String> {
    (ns > 0).then(|| format!("{words} '{}'", exact_span(Span::Ns(ns))))
}

pub(crate) fn pairs_clause(words: &str, pairs: &Labels) -> Option<String> {
    let pair = |(name, text): (&String, &String)| {
        format!("{} = {}", quoting::name(name), quoting::text(text))
    };
    let list: Vec<_> = pairs.iter().map(pair).collect();
    (!list.is_empty()).then(|| format!("{words} ({})", list.join(", ")))
}

/// Drops a rule or an alert.
async fn drop_of_kind(
    session: &Session,
    kind: ScheduleKind,
    name: &[String],
    if_exists: bool,
) -> Result<Output> {
    let tag = if kind == ScheduleKind::Alert { "DROP ALERT" } else { "DROP RULE" };
    let (database, name) = session.split_table(name)?;
    let database = session.user_database(&database)?.id;
    session.check(Need::own_schema(database))?;
    let (catalog, tenant) = (session.catalog(), session.identity().tenant);
    match catalog.schedule(tenant, Some(database), kind, name) {
        Some(found) => submit(session, Command::DropSchedule { schedule: found.id }, tag).await,
        None if if_exists => Ok(skip(session, kind.name(), name, "does not exist", tag)),
        None => Err(missing(kind.name(), name)),
    }
}

/// Drops a schedule of any kind. Without a database its name must be unique in the tenant.
async fn drop_schedule(
    session: &Session,
    (database, name): (Option<&str>, &str),
    if_exists: bool,
) -> Result<Output> {
    const TAG: &str = "DROP SCHEDULE";
    session.check(Need::See)?;
    let database = database.map(|name| session.user_database(name)).transpose()?.map(|one| one.id);
    let catalog = session.catalog();
    let named = of_tenant(session, &catalog).filter(|schedule| {
        let one = &schedule.definition;
        one.name == name && (database.is_none() || one.database == database)
    });
    let mut named: Vec<_> = named.collect();
    // One without a database has no longer name.
    if named.iter().any(|schedule| schedule.definition.database.is_none()) {
        named.retain(|schedule| schedule.definition.database.is_none());
    }
    match named[..] {
        [] if if_exists => Ok(skip(session, "schedule", name, "does not exist", TAG)),
        [] => Err(missing("schedule", name)),
        [schedule] => {
            session.check(need(schedule, Need::Define))?;
            submit(session, Command::DropSchedule { schedule: schedule.id }, TAG).await
        }
        _ => Err(Error::new("42702", format!("several schedules are named \"{name}\""))
            .hint("write database.name, or use DROP RULE, DROP ALERT or DROP CONTINUOUS QUERY")),
    }
}

/// Lists the schedules of the databases that the session may read.
pub(crate) fn schedule_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let (catalog, now) = (session.catalog(), session.now_ns());
    let visible = of_tenant(session, &catalog);
    let visible = visible.filter(|schedule| session.check(need(schedule, Need::Read)).is_ok());
    Ok(visible.map(|schedule| line(&catalog, schedule, now)).collect())
}

pub(crate) fn of_tenant<'a>(
    session: &Session,
    catalog: &'a Catalog,
) -> impl Iterator<Item = &'a Arc<Schedule>> + use<'a> {
    let tenant = session.identity().tenant;
    let timed = catalog.active_schedules().filter(|one| one.definition.kind.is_timed());
    timed.filter(move |schedule| schedule.definition.tenant == tenant)
}

/// Returns a right on the database of a schedule. One without a database is for administrators.
fn need(schedule: &Schedule, right: fn(Object) -> Need) -> Need {
    schedule.definition.database.map_or(Need::Administer, |id| right(Object::database(id)))
}

fn line(catalog: &Catalog, schedule: &Schedule, now: i64) -> Vec<String> {
    let Schedule { definition, progress, .. } = schedule;
    let database = definition.database.and_then(|id| catalog.database_by_id(id));
    let passed = progress.passed.max(now.saturating_sub(definition.delay_ns));
    let next = match &schedule.job {
        Some(job) => {
            job.state.next_start_ns.filter(|_| catalog::timescale::jobs::is_finite(job.due_ns()))
        }
        None => Some(definition.due_after(passed)),
    };
    vec![
        definition.name.clone(),
        definition.kind.name().to_owned(),
        database.map(|database| database.name.clone()).unwrap_or_default(),
        catalog.user_by_id(definition.owner).map(|user| user.name.clone()).unwrap_or_default(),
        exact_span(Span::Ns(definition.every_ns)),
        progress.succeeded.map(time_text).unwrap_or_default(),
        next.map(time_text).unwrap_or_default(),
        progress.skipped.to_string(),
        progress.error.clone().unwrap_or_default(),
        match definition.kind {
            ScheduleKind::Rule if RecordingRule::decode(&definition.text).needs_version_2() => {
                rule_clauses(definition)
            }
            _ => clauses(catalog, definition).unwrap_or_else(|| definition.text.clone()),
        },
    ]
}

fn missing(what: &str, name: &str) -> Error {
    Error::new("42704", format!("{what} \"{name}\" does not exist"))
        .hint("SHOW SCHEDULES lists them")
}
