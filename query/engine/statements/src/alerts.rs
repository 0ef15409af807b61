//! Alerts in SQL: CREATE ALERT and SHOW ALERTS. The crate `alerts` has their states and messages.
//!
//! | module    | holds                                                              |
//! |-----------|--------------------------------------------------------------------|
//! | `create`  | CREATE ALERT, and a definition as SQL again                        |
//! | `results` | evaluates the queries of an alert and its templates                |
//! | `tables`  | the stored state, and the metrics `ALERTS` and `ALERTS_FOR_STATE`  |
//! | `run`     | one run: evaluate, store, notify                                   |

pub(crate) mod create;
mod results;
pub mod run;
mod tables;

use std::sync::Arc;

pub use alerts::{
    Alert, Condition, Instance, Phase, ReceiverConfig, Receivers, RecordingRule, rfc3339,
};
use alerts::{Receiver, State};
use catalog::descriptions::time_text;
use futures::future::BoxFuture;
use meta::{Schedule, ScheduleKind};
use model::sqlstate;
use runtime::access::{Need, Object};
use runtime::database::usage::Counted;
use serde_json::json;
use session::Session;
use session::view_changes::schedules::renamed_query;
use values::error::{Error, Result};

use crate::supervision::Supervision;

/// Columns of SHOW ALERTS.
pub(crate) const COLUMNS: [&str; 8] = [
    "alert_name",
    "database_name",
    "state",
    "active_since",
    "value",
    "labels",
    "annotations",
    "last_error",
];
/// The most instances that are listed at once.
const LISTED_MAX: usize = 100_000;

/// An alert with its stored state.
#[derive(Debug)]
pub struct AlertStatus {
    /// Its schedule.
    pub schedule: Arc<Schedule>,
    /// The name of its database.
    pub database: String,
    /// Its definition.
    pub alert: Alert,
    /// Its instances.
    pub state: State,
}

/// Lists the alerts of the session's database, if the session may read it.
///
/// # Errors
/// Those of any statement.
pub async fn of_database(session: &Arc<Session>) -> Result<Vec<AlertStatus>> {
    session.check(Need::See)?;
    let supervision = Supervision::begin(session, "PROMQL", "alerts".to_owned())?;
    supervision.run(Some(Counted::Queries), statuses(session, Some(session.database_name()))).await
}

/// Returns a line for each pending or firing instance, and one for each alert that has none.
pub(crate) async fn alert_lines(session: &Arc<Session>) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let mut lines = Vec::new();
    for AlertStatus { schedule, database, state, .. } in statuses(session, None).await? {
        let line = |cells: [String; 5]| {
            let names = [schedule.definition.name.clone(), database.clone()];
            let error = schedule.progress.error.clone().unwrap_or_default();
            names.into_iter().chain(cells).chain([error]).collect::<Vec<_>>()
        };
        if state.active().next().is_none() {
            lines.push(line(["inactive", "", "", "", ""].map(str::to_owned)));
        }
        for it in state.active() {
            let [labels, annotations] =
                [&it.labels, &it.annotations].map(|it| json!(it).to_string());
            let (phase, since) = (it.phase().name().to_owned(), time_text(it.active_ns));
            lines.push(line([phase, since, it.value.clone(), labels, annotations]));
        }
    }
    Ok(lines)
}

/// Returns the alerts of the databases that the session may read, or of one of them, by database and name.
fn statuses(
    session: &Arc<Session>,
    only: Option<String>,
) -> BoxFuture<'_, Result<Vec<AlertStatus>>> {
    Box::pin(async move {
        let (mut all, mut count) = (Vec::new(), 0);
        for (database, schedule) in readable(session, only.as_deref()) {
            let definition = &schedule.definition;
            let alert = decode(&session.catalog(), definition)?;
            let state = tables::read_state(session, &database, definition, &alert).await?;
            count += state.instances.len();
            if count > LISTED_MAX {
                let message = format!("the alerts have more than {LISTED_MAX} instances");
                return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                    .hint("query the metric ALERTS instead"));
            }
            all.push(AlertStatus { schedule, database, alert, state });
        }
        Ok(all)
    })
}

/// Reads the definition of an alert, with the present names of its tables and columns.
fn decode(catalog: &meta::Catalog, schedule: &meta::ScheduleDefinition) -> Result<Alert> {
    let mut alert = Alert::decode(&schedule.text).map_err(error)?;
    if let Some(query) = renamed_query(catalog, schedule) {
        alert.condition = Condition::Sql(query);
    }
    Ok(alert)
}

fn readable(session: &Session, only: Option<&str>) -> Vec<(String, Arc<Schedule>)> {
    let (catalog, mut all) = (session.catalog(), Vec::new());
    for schedule in crate::schedules::of_tenant(session, &catalog) {
        if schedule.definition.kind == ScheduleKind::Alert
            && let Some(database) =
                schedule.definition.database.and_then(|id| catalog.database_by_id(id))
            && only.is_none_or(|name| name == database.name)
            && session.check(Need::Read(Object::database(database.id))).is_ok()
        {
            all.push((database.name.clone(), Arc::clone(schedule)));
        }
    }
    all.sort_by_cached_key(|(database, it)| (database.clone(), it.definition.name.clone()));
    all
}

/// Returns a receiver of this node. Those of other tenants do not exist for the session.
fn receiver<'a>(session: &'a Session, name: &str) -> Result<&'a Receiver> {
    let usable = session.database().receivers().of_tenant(&session.configured_tenant());
    usable.iter().copied().find(|receiver| receiver.name() == name).ok_or_else(|| {
        let names: Vec<_> = usable.iter().map(|receiver| receiver.name()).collect();
        let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        Error::new(sqlstate::UNDEFINED_OBJECT, format!("receiver \"{name}\" does not exist")).hint(format!(
            "receivers are named under [receivers] in the settings of each node; this tenant may use {known}"
        ))
    })
}

fn error(error: alerts::Error) -> Error {
    let code = match error {
        alerts::Error::Invalid(_) => sqlstate::INVALID_PARAMETER_VALUE,
        alerts::Error::Duplicate(_) => sqlstate::CARDINALITY_VIOLATION,
        alerts::Error::Limit | alerts::Error::LeftOut(_) | alerts::Error::OwnLimit(_) => {
            sqlstate::PROGRAM_LIMIT_EXCEEDED
        }
        alerts::Error::Undelivered(_) => sqlstate::CONNECTION_FAILURE,
    };
    Error::new(code, error.to_string())
}
