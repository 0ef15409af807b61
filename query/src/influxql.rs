//! InfluxQL, the query language of InfluxDB 1.x: runs a statement in a session, with the rights and limits of SQL.
//! The message of an error is InfluxDB's, where InfluxDB has one.
//!
//! | module | holds |
//! |---|---|
//! | `select`, `into` | SELECT, and the writing of its rows |
//! | `users` | users and their grants |
//! | `continuous` | continuous queries, which are schedules |
//! | `measurements` | the tables that a statement names, and the tags of their series |
//! | `show`, `cardinality` | lists and counts of measurements, series, tags and fields |
//! | `delete` | DELETE, DROP SERIES, DROP MEASUREMENT |
//! | `listings` | databases, running queries, shards, diagnostics |
//!
//! Databases and their retention policies are defined in `statements/ddl/retention`, which COPY INTO DATABASE uses too.
//!
//! Change a statement: also touch docs/show/influxql.md and tests/clients/influxql_compared.py.

mod cardinality;
pub(crate) mod continuous;
pub(crate) mod delete;
pub(crate) mod into;
pub(crate) mod listings;
pub(crate) mod measurements;
pub(crate) mod select;
mod show;
mod subscriptions;
mod users;

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use influxql::{Measurement, Select};
use model::sqlstate;
use runtime::access::Need;
use runtime::database::audit::TEXT_BYTES_MAX;
use runtime::database::usage::Counted;
use session::Session;
use sql::statement::definition::Definition;
use values::error::{Error, Result};

pub use influxql::{Parameters, Series, Statement, Value, Zone, format_time, parse};
pub use statements::ddl::retention::write_target;
use statements::ddl::{self, retention as policies};
use statements::supervision::Supervision;

/// The result of a statement, as it is computed. A long series may come in several pieces.
pub type SeriesStream = BoxStream<'static, Result<Series>>;

/// What a request means where a statement names nothing. Either may be empty.
#[derive(Clone, Debug, Default)]
pub struct Defaults {
    /// The database.
    pub database: String,
    /// The retention policy.
    pub policy: String,
}

/// The columns of SHOW SUBSCRIPTIONS.
pub const SUBSCRIPTION_COLUMNS: [&str; 4] = ["retention_policy", "name", "mode", "destinations"];

/// What a statement does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing.
    Reads,
    /// It writes or deletes rows.
    Writes,
    /// It changes the catalog, or stops a query.
    Defines,
}

impl Effect {
    /// Returns what a statement does.
    pub fn of(statement: &Statement) -> Self {
        match statement {
            Statement::Select(select) if select.target.is_some() => Self::Writes,
            Statement::Delete { .. } | Statement::DropSeries { .. } => Self::Writes,
            Statement::DropMeasurement { .. }
            | Statement::DropShard { .. }
            | Statement::CreateDatabase { .. }
            | Statement::DropDatabase { .. }
            | Statement::CreateRetentionPolicy { .. }
            | Statement::AlterRetentionPolicy { .. }
            | Statement::DropRetentionPolicy { .. }
            | Statement::CreateContinuousQuery(_)
            | Statement::DropContinuousQuery { .. }
            | Statement::CreateSubscription { .. }
            | Statement::DropSubscription(_)
            | Statement::CreateUser { .. }
            | Statement::DropUser { .. }
            | Statement::SetPassword { .. }
            | Statement::Grant { .. }
            | Statement::Revoke { .. }
            | Statement::KillQuery { .. } => Self::Defines,
            _ => Self::Reads,
        }
    }
}

/// Runs a statement. It is listed, and can be cancelled, until its result ends or is dropped.
///
/// # Errors
/// What InfluxDB would say, with the SQLSTATE of the same error in SQL.
pub fn execute<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    defaults: &'a Defaults,
) -> BoxFuture<'a, Result<SeriesStream>> {
    Box::pin(async move {
        // The text has no passwords.
        let (mut text, effect) = (statement.to_string(), Effect::of(statement));
        let (kind, counted) = match effect {
            Effect::Reads => ("INFLUXQL", Some(Counted::Queries)),
            Effect::Writes => ("INFLUXQL", Some(Counted::Writes)),
            Effect::Defines => ("DEFINITION", None),
        };
        let supervision = Supervision::begin(session, kind, text.clone())?;
        let work = run_refreshed(session, statement, defaults).boxed();
        let outcome = supervision.run(counted, work).await;
        if effect == Effect::Defines || matches!(statement, Statement::DropSeries { .. }) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            session.audit_event(&text, outcome.as_ref().err().map_or("ok", |error| error.sqlstate));
        }
        Ok(guarded(outcome.map_err(reword_stop)?, supervision))
    })
}

/// Returns InfluxDB's warning for a statement that changed something in a request that should only read.
pub fn read_only_warning(
    session: &Session,
    statement: &Statement,
    defaults: &Defaults,
) -> Option<String> {
    let text = match statement {
        _ if Effect::of(statement) == Effect::Reads => return None,
        Statement::Delete { .. } => return None,
        Statement::Select(select) => qualified(session, select, defaults).ok()?.to_string(),
        other => other.to_string(),
    };
    Some(format!(
        "deprecated use of '{text}' in a read only context, please use a POST request instead"
    ))
}

/// Runs a statement, and once more if another node or session has just changed what it names.
async fn run_refreshed(
    session: &Arc<Session>,
    statement: &Statement,
    defaults: &Defaults,
) -> Result<SeriesStream> {
    if !matches!(statement, Statement::SetPassword { name, .. } if name == session.user_name()) {
        session.check(Need::See)?;
    }
    let meta = session.database().meta();
    // A DROP of what this node does not know yet would succeed and do nothing.
    if Effect::of(statement) != Effect::Reads {
        meta.refresh().await;
    }
    match run(session, statement, defaults).await {
        Err(error) if error.names_unknown() && meta.refresh().await => {}
        // Many agents create the same database at once.
        Err(error) if error.sqlstate == sqlstate::DUPLICATE_SCHEMA => drop(meta.refresh().await),
        outcome => return outcome,
    }
    run(session, statement, defaults).await
}

fn run<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    defaults: &'a Defaults,
) -> BoxFuture<'a, Result<SeriesStream>> {
    Box::pin(async move {
        let series = match statement {
            Statement::Select(select) => {
                let select = qualified(session, select, defaults)?;
                let rows = select::run(session, &select, session.now_ns()).await?;
                let Some(target) = &select.target else { return Ok(rows) };
                vec![into::write(session, target, rows).await?]
            }
            Statement::Explain { select, analyze } => {
                let select = qualified(session, select, defaults)?;
                vec![select::explain(session, &select, session.now_ns(), *analyze).await?]
            }
            _ if Effect::of(statement) == Effect::Reads => {
                list(session, statement, defaults).await?
            }
            _ => change(session, statement, defaults).await.map(|()| Vec::new())?,
        };
        Ok(futures::stream::iter(series).map(Ok).boxed())
    })
}

async fn list(
    session: &Arc<Session>,
    statement: &Statement,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    match statement {
        Statement::ShowMeasurements(shown) => show::measurements(session, shown, defaults).await,
        Statement::ShowSeries(shown) => show::series(session, shown, defaults).await,
        Statement::ShowTagKeys(shown) => show::tag_keys(session, shown, defaults).await,
        Statement::ShowTagValues(shown) => show::tag_values(session, shown, defaults).await,
        Statement::ShowFieldKeys(shown) => show::field_keys(session, shown, defaults),
        Statement::ShowCardinality { counted, exact, show } => {
            cardinality::count(session, (*counted, *exact), show, defaults).await
        }
        Statement::ShowRetentionPolicies { database } => {
            policies::list(session, defaults.database_or(database)?)
        }
        Statement::ShowContinuousQueries => Ok(continuous::list(session)),
        Statement::ShowDatabases => Ok(listings::databases(session)),
        Statement::ShowUsers => users::list(session),
        Statement::ShowGrants { user } => users::grants(session, user),
        Statement::ShowQueries => Ok(listings::queries(session)),
        Statement::ShowShards => listings::shards(session),
        Statement::ShowShardGroups => listings::shard_groups(session),
        Statement::ShowDiagnostics { module } => Ok(listings::diagnostics(session, module)),
        Statement::ShowSubscriptions => Ok(subscriptions::list(session)),
        Statement::ShowStats { .. } => Err(Error::unsupported("SHOW STATS").hint("read /metrics")),
        _ => Err(Error::internal("a statement that lists was expected")),
    }
}

async fn change(session: &Arc<Session>, statement: &Statement, defaults: &Defaults) -> Result<()> {
    let database = &defaults.database;
    match statement {
        Statement::Delete { sources, condition } => {
            delete::rows(session, database, sources, condition.as_ref()).await
        }
        Statement::DropSeries { sources, condition } => {
            measurements::refuse_time("DROP SERIES", condition.as_ref())?;
            delete::rows(session, database, sources, condition.as_ref()).await
        }
        Statement::DropMeasurement { name } => delete::measurement(session, database, name).await,
        Statement::CreateDatabase { name, policy } => {
            policies::create_database(session, name, policy.as_ref()).await
        }
        Statement::DropDatabase { name } => policies::drop_database(session, name).await,
        Statement::CreateRetentionPolicy { database, policy } => {
            policies::create_policy(session, database, policy).await
        }
        Statement::AlterRetentionPolicy { database, policy } => {
            policies::alter_policy(session, database, policy).await
        }
        Statement::DropRetentionPolicy { database, name } => {
            policies::drop_policy(session, database, name).await
        }
        Statement::CreateContinuousQuery(query) => {
            continuous::create(session, query, defaults).await
        }
        Statement::DropContinuousQuery { database, name } => {
            continuous::remove(session, database, name).await
        }
        Statement::CreateUser { name, password, admin } => {
            users::create(session, name, password, *admin).await
        }
        Statement::DropUser { name } => users::remove(session, name).await,
        Statement::SetPassword { name, password } => {
            users::set_password(session, name, password).await
        }
        Statement::Grant { database: None, user, .. } => {
            users::set_admin(session, user, true).await
        }
        Statement::Revoke { database: None, user, .. } => {
            users::set_admin(session, user, false).await
        }
        Statement::Grant { privilege, database: Some(database), user } => {
            users::grant(session, user, *privilege, database).await
        }
        Statement::Revoke { privilege, database: Some(database), user } => {
            users::revoke(session, user, *privilege, database).await
        }
        Statement::KillQuery { id, host } => listings::kill(session, *id, host),
        Statement::DropShard { .. } => {
            Err(Error::unsupported("DROP SHARD").hint("DELETE the rows of its times"))
        }
        Statement::CreateSubscription { subscription, mode, destinations } => {
            subscriptions::create(session, subscription, mode, destinations).await
        }
        Statement::DropSubscription(subscription) => {
            subscriptions::remove(session, subscription).await
        }
        _ => Err(Error::internal("a statement that changes something was expected")),
    }
}

impl Defaults {
    /// Returns the database that is named, or else that of the request.
    fn database_or<'a>(&'a self, named: &'a str) -> Result<&'a str> {
        let found = [named, &self.database].into_iter().find(|name| !name.is_empty());
        found.ok_or_else(|| invalid("database name required"))
    }

    /// Fills in the database and the retention policy of a measurement. The policy need not exist.
    fn qualify(&self, session: &Session, measurement: &mut Measurement) -> Result<()> {
        let database = policies::database(session, self.database_or(&measurement.database)?)?;
        measurement.database.clone_from(&database.name);
        if measurement.policy.is_empty() {
            let named = Some(self.policy.as_str()).filter(|policy| !policy.is_empty());
            measurement.policy = named.unwrap_or(database.retention.default_name()).to_owned();
        }
        Ok(())
    }
}

/// Returns a SELECT whose sources and target name a database and a retention policy that exist.
fn qualified(session: &Session, select: &Select, defaults: &Defaults) -> Result<Select> {
    let mut select = select.clone();
    let mut target = select.target.take();
    for measurement in target.iter_mut().chain(select.measurements_mut()) {
        refuse_system_name(&measurement.name)?;
        defaults.qualify(session, measurement)?;
        policies::resolve(session, &measurement.database, Some(&measurement.policy))?;
    }
    Ok(Select { target, ..select })
}

/// Refuses the names that InfluxDB reserves for its index.
fn refuse_system_name(name: &str) -> Result<()> {
    let instead = match name {
        "_fieldKeys" => "SHOW FIELD KEYS",
        "_measurements" => "SHOW MEASUREMENTS",
        "_series" => "SHOW SERIES",
        "_tagKeys" => "SHOW TAG KEYS",
        "_tags" => "SHOW TAG VALUES",
        _ => return Ok(()),
    };
    Err(invalid(format!("unable to use system source '{name}': use {instead} instead")))
}

/// Counts the rows of a result, and ends it when its statement is cancelled or out of time.
fn guarded(rows: SeriesStream, supervision: Supervision) -> SeriesStream {
    let next = |(mut rows, supervision): (SeriesStream, Supervision)| async move {
        let piece = supervision.run(None, rows.next().map(Option::transpose).boxed());
        let Some(piece) = piece.await.map_err(reword_stop)? else { return Ok(None) };
        let bytes = piece.rows.iter().flatten().map(|value| match value {
            Value::String(text) => text.len(),
            _ => size_of::<u64>(),
        });
        let bytes = bytes.sum::<usize>() as u64;
        supervision.count_output(piece.rows.len() as u64, bytes).await?;
        Ok(Some((piece, (rows, supervision))))
    };
    futures::stream::try_unfold((rows, supervision), next).boxed()
}

/// Gives the errors of KILL and of the time limit InfluxDB's words.
fn reword_stop(error: Error) -> Error {
    match error.sqlstate {
        "57014" if error.reason == model::Reason::TimedOut => {
            Error::new("57014", "query-timeout limit exceeded")
        }
        sqlstate::QUERY_CANCELED => Error::new(sqlstate::QUERY_CANCELED, "query interrupted"),
        _ => error,
    }
}

/// Runs a definition of SQL.
async fn define(session: &Arc<Session>, definition: Definition) -> Result<()> {
    ddl::define(session, &definition).await.map(drop)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new("22023", message)
}

/// Makes a series without tags.
fn listing(name: &str, columns: &[&str], rows: impl IntoIterator<Item = Vec<Value>>) -> Series {
    let columns = columns.iter().map(|column| (*column).to_owned()).collect();
    Series { name: name.to_owned(), columns, rows: rows.into_iter().collect(), ..Series::default() }
}
