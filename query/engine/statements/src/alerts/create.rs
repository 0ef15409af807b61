//! CREATE ALERT, and the definition of an alert as SQL again. All that can be checked before a run is checked here.

use std::collections::BTreeSet;

use alerts::{Alert, AlertOptions, Condition};
use datafusion::sql::sqlparser::ast;
use meta::{Catalog, ScheduleDefinition, ScheduleKind};
use model::sqlstate;
use model::time::{Span, exact_span};
use runtime::access::{Need, Object};
use session::Session;
use sql::marks::{self, Mark};
use sql::statement::definition::{AlertQuery, NewAlert};
use sql::written::written;
use values::error::{Error, Result};
use values::quoting;

use super::results::{label_columns, parse_query};
use super::{error, receiver};
use crate::ddl::skip;
use crate::output::Output;
use crate::schedules::{duration_clause, pairs_clause, put_schedule};
use crate::upgrade;
use crate::views::{columns_of_statement, qualify};

const TAG: &str = "CREATE ALERT";

pub(crate) async fn create_alert(session: &Session, new: &NewAlert) -> Result<Output> {
    let (database, name) = session.split_table(&new.name)?;
    let database = session.user_database(&database)?;
    session.check(Need::Define(Object::database(database.id)))?;
    let (who, kind) = (session.identity(), ScheduleKind::Alert);
    let old = session.catalog().schedule(who.tenant, Some(database.id), kind, name).cloned();
    if new.if_not_exists && old.is_some() {
        return Ok(skip(session, "alert", name, "already exists", TAG));
    }
    check_ttl(&database, new)?;
    let mut alert = checked(session, &database.name, new).await?;
    let old = old.filter(|_| new.replace);
    if let Some(old) = &old {
        alert.created_ns = Alert::decode(&old.definition.text).map_err(error)?.created_ns;
    }
    let definition = ScheduleDefinition {
        name: name.to_owned(),
        tenant: who.tenant,
        database: Some(database.id),
        owner: session.new_owner()?,
        kind,
        text: alert.encode(),
        every_ns: new.every_ns,
        offset_ns: 0,
        delay_ns: new.delay_ns,
        missed: Vec::new(),
    };
    put_schedule(session, definition, old.as_deref()).await?;
    Ok(Output::Done(TAG))
}

/// Returns the statement that creates a schedule again, if it is an alert.
pub(crate) fn statement(catalog: &Catalog, schedule: &ScheduleDefinition) -> Option<String> {
    let database = quoting::name(&catalog.database_by_id(schedule.database?)?.name);
    let (name, every) = (quoting::name(&schedule.name), exact_span(Span::Ns(schedule.every_ns)));
    Some(format!(
        "{TAG} IF NOT EXISTS {database}.{name} EVERY '{every}' {}",
        clauses(catalog, schedule)?
    ))
}

/// Returns what follows the interval in that statement.
pub(crate) fn clauses(catalog: &Catalog, schedule: &ScheduleDefinition) -> Option<String> {
    let alert =
        super::decode(catalog, schedule).ok().filter(|_| schedule.kind == ScheduleKind::Alert)?;
    let options = &alert.options;
    let receivers: Vec<_> = alert.receivers.iter().map(|name| quoting::name(name)).collect();
    let clauses = [
        duration_clause("DELAY", schedule.delay_ns),
        duration_clause("FOR", alert.for_ns),
        duration_clause("KEEP FIRING FOR", options.keep_firing_ns),
        options.limit.map(|limit| format!("LIMIT {limit}")),
        options.alert_name.as_ref().map(|name| format!("NAMED {}", quoting::text(name))),
        options.is_like_prometheus.then(|| "LIKE PROMETHEUS".to_owned()),
        pairs_clause("LABELS", &alert.labels),
        pairs_clause("ANNOTATIONS", &alert.annotations),
        pairs_clause("EXTERNAL LABELS", &options.external_labels),
        (!options.external_url.is_empty())
            .then(|| format!("EXTERNAL URL {}", quoting::text(&options.external_url))),
        (!receivers.is_empty()).then(|| format!("NOTIFY {}", receivers.join(", "))),
        Some(match &alert.condition {
            Condition::Sql(query) => format!("AS {}", catalog::views::shown_query(query)),
            Condition::Promql(expression) => format!("AS PROMQL {}", quoting::text(expression)),
        }),
    ];
    Some(clauses.into_iter().flatten().collect::<Vec<_>>().join(" "))
}

/// Refuses an alert whose state would expire between its runs.
fn check_ttl(database: &meta::Database, new: &NewAlert) -> Result<()> {
    let needed_ns = new.every_ns.saturating_mul(2).saturating_add(new.delay_ns);
    if matches!(database.options.ttl, Span::Ns(ttl_ns) if ttl_ns < needed_ns) {
        let message = format!(
            "the TTL of \"{}\" is too short to keep the state of this alert",
            database.name
        );
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
            .hint("it must cover two intervals and the delay"));
    }
    Ok(())
}

async fn checked(session: &Session, database: &str, new: &NewAlert) -> Result<Alert> {
    new.receivers.iter().try_for_each(|name| receiver(session, name).map(drop))?;
    let (condition, columns) = match &new.query {
        AlertQuery::Promql(expression) => {
            crate::promql::check(expression)?;
            (Condition::Promql(expression.clone()), None)
        }
        AlertQuery::Sql { mark, query } => {
            let (text, columns) = checked_sql(session, database, query.clone(), *mark).await?;
            (Condition::Sql(text), Some(columns))
        }
    };
    let alert = Alert {
        condition,
        for_ns: new.for_ns,
        labels: new.labels.clone(),
        annotations: new.annotations.clone(),
        receivers: new.receivers.iter().cloned().collect(),
        created_ns: session.now_ns(),
        options: AlertOptions {
            alert_name: new.named.clone(),
            keep_firing_ns: new.keep_firing_ns,
            limit: new.limit,
            is_like_prometheus: new.is_like_prometheus,
            external_labels: new.external_labels.clone(),
            external_url: new.external_url.clone(),
        },
    };
    let named = alert.check_templates().map_err(error)?;
    if let Some(name) = columns.and_then(|all| named.into_iter().find(|it| !all.contains(*it))) {
        let message =
            format!("a template names the label \"{name}\", which the query does not give");
        return Err(Error::new(sqlstate::UNDEFINED_COLUMN, message)
            .hint("each column other than value is a label"));
    }
    Ok(alert)
}

/// Returns a query as it is stored, and the names of its labels.
async fn checked_sql(
    session: &Session,
    database: &str,
    mut query: Box<ast::Query>,
    mark: Option<Mark>,
) -> Result<(String, BTreeSet<String>)> {
    if qualify(session, &mut query, Some(database).filter(|own| *own != session.database_name()))? {
        return Err(Error::unsupported("an alert on a temporary table"));
    }
    let old_rules = upgrade::old_rules(session, mark);
    // Functions such as promql() read the current database, which for a run is that of the alert.
    let tenant = session.tenant_name();
    let connect =
        || Session::connect(session.database(), session.user_name(), database, Some(&tenant));
    let elsewhere = (database != session.database_name()).then(connect).transpose()?.map(Box::new);
    let session = elsewhere.as_deref().unwrap_or(session);
    if let Some(rules) = old_rules {
        let old = analyzer::OldQuery::new(&query, rules);
        query = Box::pin(session::planning::upgrade::upgraded(session, old)).await?;
    }
    let text = marks::marked(&written(&query)?);
    let schema = columns_of_statement(session, parse_query(&text)?).await?;
    Ok((text, label_columns(&schema)?.into_keys().collect()))
}
