//! OpenTSDB's ways in over HTTP: lines, and JSON of `/api/put`. A point that is refused costs no other.

use arrow::array::AsArray;
use arrow::datatypes::Float64Type;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use model::RowBatch;
use model::labels::label_of;
use model::time::MILLISECOND_NS;
use protocols::lines::Precision;
use protocols::opentsdb::{add_json, add_line};
use protocols::samples::Samples;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
use crate::form::json_response;

/// The most points the answer names one by one.
const REPORTED_MAX: usize = 100;
/// The most bytes of a point in JSON.
const POINT_BYTES_MAX: usize = 64 << 10;

/// The points of a request.
#[derive(Default)]
struct Points {
    unit: Option<Precision>,
    samples: Samples,
    bad: Bad,
}

/// Points that were not taken.
#[derive(Default)]
struct Bad {
    count: usize,
    /// The first of them: number, reason and the point. The number is 0 for a point that was read but not stored.
    first: Vec<(usize, String, Value)>,
}

impl Bad {
    fn push(&mut self, number: usize, reason: &str, point: impl FnOnce() -> Value) {
        self.count += 1;
        if self.first.len() < REPORTED_MAX {
            self.first.push((number, reason.to_owned(), point()));
        }
    }
}

/// Takes lines.
pub(crate) async fn lines(mut call: AuthenticatedRequest) -> Result<Response, Failure> {
    let _memory = crate::utf8::repair(&mut call)?;
    let mut points = Points { unit: call.parameters.precision()?, ..Points::default() };
    for (line, number) in call.text()?.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty())
    {
        if let Err(reason) = add_line(&mut points.samples, line, points.unit) {
            points.bad.push(number, &reason, || line.into());
        }
    }
    finish(&call, points).await
}

/// Takes JSON: a point, or a list of points.
pub(crate) async fn put(mut call: AuthenticatedRequest) -> Result<Response, Failure> {
    let _memory = crate::utf8::repair(&mut call)?;
    let mut points = Points { unit: call.parameters.precision()?, ..Points::default() };
    let text = call.text()?;
    let read = tokio::task::block_in_place(|| points.read_json(text));
    read.map_err(|error| Failure::bad_request(format!("the points are not OpenTSDB's: {error}")))?;
    finish(&call, points).await
}

impl Points {
    /// Reads a list point by point: as a whole its tree would take many times the memory of the body.
    fn read_json(&mut self, text: &str) -> serde_json::Result<()> {
        // With the syntax checked, only commas and blanks lie between the points.
        serde_json::from_str::<IgnoredAny>(text)?;
        let list = text.trim().strip_prefix('[').and_then(|list| list.strip_suffix(']'));
        let mut rest = list.unwrap_or(text);
        for number in 1.. {
            let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
            if values.next().transpose()?.is_none() {
                break;
            }
            let (point, after) = rest.split_at(values.byte_offset());
            rest = after.trim_start().trim_start_matches(',');
            if point.len() > POINT_BYTES_MAX {
                let reason = format!("a point of more than {POINT_BYTES_MAX} bytes");
                self.bad.push(number, &reason, Value::default);
                continue;
            }
            let point: Value = serde_json::from_str(point)?;
            if let Err(reason) = add_json(&mut self.samples, &point, self.unit) {
                self.bad.push(number, &reason, || point);
            }
        }
        Ok(())
    }
}

/// Stores what could be read; names what could not.
async fn finish(
    call: &AuthenticatedRequest,
    Points { samples, mut bad, .. }: Points,
) -> Result<Response, Failure> {
    let batches = samples.into_batches();
    let written = query::write_batches(&call.session, None, &batches).await?;
    let stored = written.kept;
    call.shared.metrics.rows_in("opentsdb", stored);
    let counts = call.parameters.details.is_some() || call.parameters.summary.is_some();
    for (part, error) in &written.refused {
        if bad.count == 0 && !(counts && error.is_of_rows()) {
            return Err(Failure::of_rows(error));
        }
        for row in &part.rows {
            bad.push(0, &error.message, || datapoint(&batches[part.batch], *row as usize));
        }
    }
    let first = bad.first.into_iter();
    if counts {
        let status = if bad.count == 0 { StatusCode::OK } else { StatusCode::BAD_REQUEST };
        let mut body = json!({ "success": stored, "failed": bad.count });
        if call.parameters.details.is_some() {
            body["errors"] = first
                .map(
                    |(at, error, point)| json!({ "point": at, "error": error, "datapoint": point }),
                )
                .collect();
        }
        return Ok((status, json_response(&body)).into_response());
    }
    if bad.count == 0 {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let message = format!("partial write: {} points were not taken, {stored} were", bad.count);
    let lines = first.map(|(line, reason, _)| json!({ "line": line, "reason": reason })).collect();
    Err(Failure::new(StatusCode::BAD_REQUEST, "22P02", message).with_lines(lines))
}

/// Returns a row as a point, with its time in milliseconds.
fn datapoint(batch: &RowBatch, row: usize) -> Value {
    let tags = batch.series[batch.row_series[row] as usize].iter();
    json!({
        "metric": batch.table,
        "timestamp": batch.times[row] / MILLISECOND_NS,
        "value": batch.fields[0].1.as_primitive::<Float64Type>().value(row),
        "tags": tags.map(|(tag, value)| (label_of(tag), value)).collect::<Value>(),
    })
}
