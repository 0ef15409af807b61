//! One run of an alert: evaluate, store the state, notify, store what was delivered.
//!
//! A state is stored before it is sent, so the next leader resolves whatever this one has fired. No step that fails keeps
//! the later ones from being tried: after a failed query the instances stay as they were, and are sent again.

use std::sync::Arc;
use std::time::Duration;

use alerts::{Alert, Origin, State, Tick};
use futures::future::BoxFuture;
use futures::future::join_all;
use meta::Run;
use model::sqlstate;
use model::time::MINUTE_NS;
use session::Session;
use values::error::{Error, Result};

use super::{error, receiver, results, tables};

/// A query may take one interval, or this long. Alertmanager would resolve the instances after four times as long.
const QUERY_TIMEOUT_NS_MIN: i64 = MINUTE_NS;

/// Does a run in a session of the alert's owner and database.
///
/// # Errors
/// That of the first step that failed.
pub fn run<'a>(session: &'a Arc<Session>, run: &'a Run) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (id, schedule) = (run.schedule.id, &run.schedule.definition);
        let alert = super::decode(&session.catalog(), schedule)?;
        let tick = Tick { name: &schedule.name, time_ns: run.due, every_ns: schedule.every_ns };
        let cache = session.database().alert_states();
        let (before, was_stored) = match cache.get(id) {
            Some(cached) => cached,
            None => (
                tables::read_state(session, &session.database_name(), schedule, &alert).await?,
                true,
            ),
        };
        let (state, evaluated) = match next_state(session, &alert, tick, &before).await {
            Ok(state) => (state, Ok(())),
            Err(error) => (before.clone(), Err(error)),
        };
        let mut stored = Ok(());
        if !(was_stored && before.instances.is_empty() && state.instances.is_empty()) {
            // The run may be cancelled at any point from here on.
            cache.put(id, &state, false);
            let mut rows = tables::metric_rows(tick, [&before, &state]);
            rows.push(tables::state_row(tick, &state));
            stored = tables::write(session, &rows).await;
        }
        let (delivered, notified) = notify(session, &alert, tick, &state).await;
        if delivered != state {
            stored =
                stored.and(tables::write(session, &[tables::state_row(tick, &delivered)]).await);
        }
        cache.put(id, &delivered, stored.is_ok());
        evaluated.and(notified).and(stored)?;
        state.left_out.map_or(Ok(()), |count| Err(error(alerts::Error::LeftOut(count))))
    })
}

async fn next_state(
    session: &Arc<Session>,
    alert: &Alert,
    tick: Tick<'_>,
    before: &State,
) -> Result<State> {
    let timeout = Duration::from_nanos(tick.every_ns.max(QUERY_TIMEOUT_NS_MIN).unsigned_abs());
    let query = results::evaluate(session, &alert.condition, tick.time_ns);
    let results = tokio::time::timeout(timeout, query).await.map_err(|_| {
        let message =
            format!("the query of the alert took more than {} seconds", timeout.as_secs());
        Error::new(sqlstate::QUERY_CANCELED, message)
    })??;
    let lookups = results::look_up(session, alert, tick.time_ns, &results).await;
    before.after(alert, tick, results, &lookups).map_err(error)
}

/// Tells all receivers at once. Returns the state with the deliveries, and the first failure.
async fn notify(
    session: &Session,
    alert: &Alert,
    tick: Tick<'_>,
    state: &State,
) -> (State, Result<()>) {
    let (tenant, database) = (session.tenant_name(), session.database_name());
    let origin = Origin { tenant: &tenant, database: &database, tick, now_ns: session.now_ns() };
    let mut requests = Vec::new();
    for name in &alert.receivers {
        requests.push(async move {
            receiver(session, name)?.notify(state, origin).await.map_err(error)
        });
    }
    let outcomes = join_all(requests).await;
    let mut delivered = state.clone();
    for (name, _) in alert.receivers.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
        delivered.note_delivery(alert, name);
    }
    (delivered, outcomes.into_iter().collect())
}
