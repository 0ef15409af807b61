//! Remote read: matchers become SQL, rows become series.

use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, TimestampNanosecondType};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use prost::Message;
use query::promql::{VALUE, label_of, tag_of};
use query::{Session, quoting};

use super::messages::{
    Label, Matcher, QueryResult, ReadQuery, ReadRequest, ReadResponse, Sample, TimeSeries,
};
use super::{MS_NS, NAME, STALE, chunks, message};
use crate::call::Call;
use crate::failure::Failure;
use crate::sql::{rows, texts};

/// The most bytes of what a read asks, once unpacked.
const READ_BYTES_MAX: usize = 1 << 20;
/// The most bytes a read answers with: 16 for a sample, the labels of a series and 64 more.
const ANSWER_BYTES_MAX: usize = 512 << 20;
const SAMPLE_BYTES: usize = 16;
const SERIES_BYTES: usize = 64;
/// The types of a response.
const SAMPLES: i32 = 0;
const STREAMED_CHUNKS: i32 = 1;

/// Answers a remote read.
pub(crate) async fn read(call: Call) -> Result<Response, Failure> {
    let request: ReadRequest = message(&call, READ_BYTES_MAX)?;
    let accepted = &request.accepted_response_types;
    let in_chunks = !accepted.is_empty() && !accepted.contains(&SAMPLES);
    if in_chunks && !accepted.contains(&STREAMED_CHUNKS) {
        return Err(Failure::bad_request(
            "the request accepts neither samples nor streamed chunks",
        ));
    }
    let session = &call.session;
    let (mut results, mut left) = (Vec::new(), ANSWER_BYTES_MAX);
    for query in &request.queries {
        let mut timeseries = Vec::new();
        for table in tables(session, query).await? {
            match read_table(session, &table, query, &mut left).await {
                Ok(found) => timeseries.extend(found),
                // What may not be read is not there, unless it was asked for by its name.
                Err(failure) if failure.is_denied() && !names(query, &table) => {}
                Err(failure) => return Err(failure),
            }
        }
        results.push(QueryResult { timeseries });
    }
    if in_chunks {
        return Ok(chunks::response(results));
    }
    let bytes = ReadResponse { results }.encode_to_vec();
    let packed = snap::raw::Encoder::new().compress_vec(&bytes);
    let packed = packed.map_err(|error| Failure::bad_request(error.to_string()))?;
    let headers = [(CONTENT_TYPE, "application/x-protobuf"), (CONTENT_ENCODING, "snappy")];
    Ok((headers, packed).into_response())
}

/// Returns the condition of a matcher on what stands for a label.
fn condition(matcher: &Matcher, column: &str) -> Result<String, Failure> {
    let value = &matcher.value;
    let anchored = || quoting::text(&format!("^(?:{value})$"));
    Ok(match matcher.kind {
        0 if value.is_empty() => format!("coalesce(CAST({column} AS TEXT), '') = ''"),
        0 => format!("{column} = {}", quoting::text(value)),
        1 => format!("coalesce(CAST({column} AS TEXT), '') <> {}", quoting::text(value)),
        2 => format!("coalesce(CAST({column} AS TEXT), '') ~ {}", anchored()),
        3 => format!("coalesce(CAST({column} AS TEXT), '') !~ {}", anchored()),
        other => return Err(Failure::bad_request(format!("matcher of kind {other}"))),
    })
}

/// Returns the metrics a query asks for.
async fn tables(session: &Arc<Session>, query: &ReadQuery) -> Result<Vec<String>, Failure> {
    let mut conditions = Vec::new();
    for matcher in query.matchers.iter().filter(|matcher| matcher.name == NAME) {
        conditions.push(condition(matcher, "table_name")?);
    }
    let conditions = conditions.iter().map(|one| format!(" AND {one}")).collect::<String>();
    let sql = format!(
        "SELECT table_name FROM information_schema.columns WHERE table_schema = current_schema() \
         AND column_name = '{VALUE}' AND column_type = 'FIELD' AND data_type = 'double precision'\
         {conditions} ORDER BY table_name"
    );
    let names = texts::<1>(session, &sql).await?;
    Ok(names.into_iter().map(|[name]| name).collect())
}

/// Returns the tags of a table.
async fn tags(session: &Arc<Session>, table: &str) -> Result<Vec<String>, Failure> {
    let sql = format!("SHOW TAG KEYS FROM {}", quoting::name(table));
    let keys = texts::<2>(session, &sql).await?;
    Ok(keys.into_iter().map(|[_, key]| key).collect())
}

/// Returns whether a table has more fields than `value`.
async fn has_others(session: &Arc<Session>, table: &str) -> Result<bool, Failure> {
    let sql = format!("SHOW FIELD KEYS FROM {}", quoting::name(table));
    Ok(texts::<2>(session, &sql).await?.len() > 1)
}

async fn read_table(
    session: &Arc<Session>,
    table: &str,
    query: &ReadQuery,
    left: &mut usize,
) -> Result<Vec<TimeSeries>, Failure> {
    let tags = tags(session, table).await?;
    // Beside other fields a row may say nothing of the value.
    let mut conditions = vec!["true".to_owned()];
    if has_others(session, table).await? {
        conditions.push(format!("{VALUE} IS NOT NULL"));
    }
    for (op, ms) in [(">=", query.start_ms), ("<=", query.end_ms)] {
        // What no instant can be bounds nothing.
        if let Some(ns) = ms.checked_mul(MS_NS) {
            conditions.push(format!(
                "time {op} arrow_cast({ns}, 'Timestamp(Nanosecond, Some(\"+00:00\"))')"
            ));
        }
    }
    for matcher in query.matchers.iter().filter(|matcher| matcher.name != NAME) {
        let tag = tag_of(matcher.name.clone());
        // A label that no series has is empty in all of them.
        let column =
            if tags.contains(&tag) { quoting::name(&tag) } else { "NULL::text".to_owned() };
        conditions.push(condition(matcher, &column)?);
    }
    let columns: Vec<String> = tags.iter().map(|tag| quoting::name(tag)).collect();
    let list = |more: &str| {
        columns.iter().cloned().chain([more.to_owned()]).collect::<Vec<_>>().join(", ")
    };
    let sql = format!(
        "SELECT {VALUE}, {} FROM {} WHERE {} ORDER BY {}",
        list("time"),
        quoting::name(table),
        conditions.join(" AND "),
        list("time")
    );
    let mut found: Vec<TimeSeries> = Vec::new();
    let mut current: Option<Vec<Option<String>>> = None;
    rows(session, &sql, &mut |batch| {
        take(left, batch.num_rows() * SAMPLE_BYTES)?;
        let values = batch.column(0).as_primitive::<Float64Type>();
        let times = batch.column(tags.len() + 1).as_primitive::<TimestampNanosecondType>();
        // A tag may be a number or a date.
        let texts = batch.columns()[1..=tags.len()].iter().map(|tag| cast(tag, &DataType::Utf8));
        let texts = texts.collect::<Result<Vec<_>, _>>().map_err(query::Error::from)?;
        let texts: Vec<_> = texts.iter().map(AsArray::as_string::<i32>).collect();
        for row in 0..batch.num_rows() {
            let value = |at: usize| texts[at].is_valid(row).then(|| texts[at].value(row));
            let same = current.as_ref().is_some_and(|current| {
                (0..tags.len()).all(|at| current[at].as_deref() == value(at))
            });
            if !same {
                let set: Vec<Option<String>> =
                    (0..tags.len()).map(|at| value(at).map(str::to_owned)).collect();
                let labels = labels(table, &tags, &set);
                let bytes: usize = labels.iter().map(|one| one.name.len() + one.value.len()).sum();
                take(left, bytes + SERIES_BYTES)?;
                found.push(TimeSeries { labels, samples: Vec::new() });
                current = Some(set);
            }
            let value =
                if values.is_valid(row) { values.value(row) } else { f64::from_bits(STALE) };
            let sample = Sample { value, timestamp: times.value(row).div_euclid(MS_NS) };
            if let Some(series) = found.last_mut() {
                series.samples.push(sample);
            }
        }
        Ok(())
    })
    .await?;
    Ok(found)
}

fn take(left: &mut usize, bytes: usize) -> Result<(), Failure> {
    *left = left.checked_sub(bytes).ok_or_else(|| {
        let message = format!("a read of more than {ANSWER_BYTES_MAX} bytes");
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "54000", message)
    })?;
    Ok(())
}

/// Returns whether a query asks for one metric by its name.
fn names(query: &ReadQuery, table: &str) -> bool {
    query.matchers.iter().any(|one| one.kind == 0 && one.name == NAME && one.value == table)
}

/// Returns the labels of a series, sorted, as Prometheus wants them.
fn labels(table: &str, tags: &[String], values: &[Option<String>]) -> Vec<Label> {
    let mut labels = vec![Label { name: NAME.to_owned(), value: table.to_owned() }];
    for (tag, value) in tags.iter().zip(values) {
        if let Some(value) = value {
            labels.push(Label { name: label_of(tag).to_owned(), value: value.clone() });
        }
    }
    labels.sort_by(|one, other| one.name.cmp(&other.name));
    labels
}
