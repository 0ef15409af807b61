//! The write routes: line protocol to a session, line by line in the answer where something is wrong.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use model::sqlstate;
use model::time::MICROSECOND_NS;
use protocols::lines::{BadLine, Parsed, Precision, parse};
use query::influxql::{Defaults, Statement};
use query::{Session, Written};
use serde_json::json;

use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
use crate::{prometheus, utf8};

/// The most threads that read one body.
const THREADS_MAX: usize = 8;
/// The most lines the answer names one by one.
const REPORTED_MAX: usize = 100;

/// InfluxDB 3's path, on which the first write creates its database.
pub(crate) const INFLUX3_PATH: &str = "/api/v3/write_lp";

/// Creates the database of a write, if the user may.
pub(crate) async fn create_database(session: &Arc<Session>, name: &str) -> query::Result<()> {
    let statement = Statement::CreateDatabase { name: name.to_owned(), policy: None };
    query::influxql::execute(session, &statement, &Defaults::default()).await.map(drop)
}

/// Takes lines as InfluxDB 1 and 2 do.
pub(crate) async fn influx(mut call: AuthenticatedRequest) -> Result<StatusCode, Failure> {
    write(&mut call, Precision::Unstated).await.map(|()| StatusCode::NO_CONTENT)
}

/// Takes lines as InfluxDB 3 does.
pub(crate) async fn influx3(mut call: AuthenticatedRequest) -> Result<StatusCode, Failure> {
    write(&mut call, Precision::Auto).await.map(|()| StatusCode::NO_CONTENT)
}

/// Serves `/api/v1/write`, which is our path for lines and Prometheus' for remote write.
pub(crate) async fn own(mut call: AuthenticatedRequest) -> Result<Response, Failure> {
    if prometheus::is_remote_write(&call.headers) {
        return prometheus::write(call).await;
    }
    write(&mut call, Precision::Unstated).await?;
    Ok(StatusCode::OK.into_response())
}

/// Stores the lines of a request. It fails unless all are stored.
async fn write(call: &mut AuthenticatedRequest, default: Precision) -> Result<(), Failure> {
    let precision = call.parameters.precision()?.unwrap_or(default);
    let _memory = utf8::repair(call)?;
    // Drivers read microseconds, and must find a row again by the time that they have read.
    let (body, now) = (call.body.clone(), call.session.now_ns() / MICROSECOND_NS * MICROSECOND_NS);
    let backslashes = call.shared.backslashes;
    let parsed = tokio::task::spawn_blocking(move || {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let body = query::clean_text(&body)?;
        Ok::<_, query::Error>(parse(&body, precision, now, threads.min(THREADS_MAX), backslashes))
    })
    .await;
    let Parsed { batches, mut bad, mut bad_count, .. } =
        parsed.map_err(|_| Failure::bad_request("the lines could not be read"))??;
    let unreadable = (bad_count > 0).then_some("unable to parse");
    if call.parameters.is_strict() && bad_count > 0 {
        return Err(partial_write(bad, bad_count, 0).with_influx_cause(unreadable));
    }
    let (mut batches, lines): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
    let database = query::influxql::write_target(&call.session, call.parameters.policy()).await?;
    if call.shared.separate_types {
        call.session.separate_types(&database, &mut batches);
    }
    if call.parameters.is_strict()
        && let Some((batch, error)) = call.session.first_type_conflict(&database, &batches)
    {
        let line =
            |number: &u32| BadLine { number: *number as usize, reason: error.message.clone() };
        let bad = lines[batch].iter().take(REPORTED_MAX).map(line).collect();
        return Err(
            partial_write(bad, lines[batch].len(), 0).with_influx_cause(influx_cause(&error))
        );
    }
    let Written { kept, refused } =
        query::write_batches(&call.session, Some(database), &batches).await?;
    call.shared.metrics.rows_in("lines", kept);
    // Whoever may not write at all is told by the status.
    if let Some((_, error)) = refused.first().filter(|(_, error)| kept == 0 && !error.is_of_rows())
    {
        return Err(error.clone().into());
    }
    let mut unwritten = Vec::new();
    for (part, error) in &refused {
        bad_count += part.rows.len();
        let rows = part.rows.iter().take(REPORTED_MAX);
        unwritten
            .extend(rows.map(|row| (lines[part.batch][*row as usize] as usize, &error.message)));
    }
    unwritten.sort_unstable();
    let first = unwritten.into_iter().take(REPORTED_MAX);
    bad.extend(first.map(|(number, reason)| BadLine { number, reason: reason.clone() }));
    if bad_count == 0 {
        return Ok(());
    }
    let cause = unreadable.or_else(|| refused.iter().find_map(|(_, error)| influx_cause(error)));
    Err(partial_write(bad, bad_count, kept).with_influx_cause(cause))
}

/// Returns InfluxDB's words for why rows were refused, if it has any.
fn influx_cause(error: &query::Error) -> Option<&'static str> {
    match error.sqlstate {
        sqlstate::DATATYPE_MISMATCH => Some("field type conflict"),
        sqlstate::DATETIME_FIELD_OVERFLOW => Some("points beyond retention policy"),
        _ => None,
    }
}

/// Names the lines that were not taken. Agents log only the message, so it has the first reason.
fn partial_write(mut bad: Vec<BadLine>, count: usize, kept: usize) -> Failure {
    bad.sort_by_key(|line| line.number);
    bad.truncate(REPORTED_MAX);
    let first = bad.first().map(|line| format!("; line {}: {}", line.number, line.reason));
    let message = format!(
        "partial write: {count} lines were not taken, {kept} were{}",
        first.unwrap_or_default()
    );
    let lines = bad.iter().map(|line| json!({ "line": line.number, "reason": line.reason }));
    Failure::new(StatusCode::BAD_REQUEST, "22P02", message).with_lines(lines.collect())
}
