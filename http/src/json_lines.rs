//! Answers of one JSON object a line, written by work that runs only while the client reads them.

use std::convert::Infallible;

use arrow::record_batch::RecordBatch;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures::{FutureExt, StreamExt};
use query::{Error, Output, Session, pg_name, typed_columns};
use serde_json::{Value, json};
use tokio::sync::mpsc;

/// Lines that may wait for the client.
const LINES_AHEAD: usize = 4;
/// The most rows of one line, so that a client can parse it without a pause.
const LINE_ROWS_MAX: usize = 1_000;

/// Where the lines of an answer go.
pub(crate) struct JsonLines(mpsc::Sender<Bytes>);

/// What a statement did.
pub(crate) struct Outcome {
    /// The command's name, unless the statement is a query.
    pub(crate) tag: Option<&'static str>,
    /// The rows that were sent or changed.
    pub(crate) rows: Option<u64>,
    /// Whether there were more rows than were sent.
    pub(crate) is_truncated: bool,
}

impl JsonLines {
    /// Answers with the lines that `work` sends. Closing the connection drops `work`, which cancels its statement.
    pub(crate) fn respond<F>(work: impl FnOnce(Self) -> F) -> Response
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, mut receiver) = mpsc::channel(LINES_AHEAD);
        let lines = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
        let work = work(Self(sender)).boxed().into_stream().filter_map(|()| async { None });
        let body = futures::stream::select(lines, work).map(Ok::<Bytes, Infallible>);
        ([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(body)).into_response()
    }

    pub(crate) async fn send(&self, line: Value) {
        if self.0.send(format!("{line}\n").into()).await.is_err() {
            tracing::debug!("a client left before the end of its answer");
        }
    }

    pub(crate) async fn send_notices(&self, session: &Session) {
        for notice in session.take_notices() {
            let severity = if notice.is_warning() { "WARNING" } else { "NOTICE" };
            let fields = json!({ "severity": severity, "sqlstate": notice.sqlstate, "message": notice.message });
            self.send(json!({ "notice": fields })).await;
        }
    }

    pub(crate) async fn send_error(&self, error: Error) {
        let fields = json!({
            "sqlstate": error.sqlstate,
            "message": error.message,
            "detail": error.details.and_then(|details| details.text),
            "hint": error.hint,
            "position": error.position,
        });
        self.send(json!({ "error": fields })).await;
    }

    /// Sends the columns and at most `rows_max` rows of an output that has some.
    pub(crate) async fn send_output(
        &self,
        session: &Session,
        output: Output,
        rows_max: u64,
    ) -> query::Result<Outcome> {
        let done = |tag, rows| Ok(Outcome { tag, rows, is_truncated: false });
        let (tag, mut batches) = match output {
            Output::Rows(rows) | Output::Fetched(rows) => (None, rows),
            Output::Returned(tag, rows) => (tag.split(' ').next(), rows),
            Output::Affected(tag, rows) => return done(Some(tag), Some(rows)),
            Output::Done(tag) => return done(Some(tag), None),
            Output::CopyIn(_) | Output::CopyOut(_) | Output::Empty => return done(None, None),
        };
        let schema = batches.schema();
        let columns = schema.fields().iter();
        let columns = columns
            .map(|field| json!({ "name": field.name(), "type": pg_name(field.data_type()) }));
        let columns: Vec<Value> = columns.collect();
        self.send(json!({ "columns": columns })).await;
        let mut sent = 0;
        while let Some(batch) = batches.next().await {
            let batch = batch?;
            let count =
                batch.num_rows().min(usize::try_from(rows_max - sent).unwrap_or(usize::MAX));
            for start in (0..count).step_by(LINE_ROWS_MAX) {
                let rows =
                    texts_of(&batch.slice(start, LINE_ROWS_MAX.min(count - start)), session)?;
                self.send(Value::from_iter([("rows", rows)])).await;
            }
            sent += count as u64;
            if count < batch.num_rows() {
                return Ok(Outcome { tag, rows: Some(sent), is_truncated: true });
            }
        }
        done(tag, Some(sent))
    }

    pub(crate) async fn send_end(&self, outcome: Outcome, begun: tokio::time::Instant) {
        let fields = json!({
            "tag": outcome.tag,
            "rows": outcome.rows,
            "truncated": outcome.is_truncated,
            "elapsed_ms": begun.elapsed().as_secs_f64() * 1e3,
        });
        self.send(json!({ "end": fields })).await;
    }
}

/// Returns rows as lists of PostgreSQL's texts, which lose no digit in any client.
fn texts_of(batch: &RecordBatch, session: &Session) -> query::Result<Value> {
    let columns = typed_columns(batch, &session.zone())?;
    let (mut rows, mut text) = (Vec::with_capacity(batch.num_rows()), BytesMut::new());
    for row in 0..batch.num_rows() {
        let mut values = Vec::with_capacity(columns.len());
        for column in &columns {
            text.clear();
            let is_present = column.put_text(row, &mut text)?;
            values.push(if is_present {
                String::from_utf8_lossy(&text).into()
            } else {
                Value::Null
            });
        }
        rows.push(Value::Array(values));
    }
    Ok(Value::Array(rows))
}
