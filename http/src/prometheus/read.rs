//! Remote read: matchers become SQL, rows become series. Patterns are matched as in PromQL.

use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, TimestampNanosecondType};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use model::labels::{VALUE, label_of, tag_of};
use model::time::MILLISECOND_NS;
use prost::Message;
use protocols::prometheus::{
    Label, QueryResult, ReadQuery, ReadRequest, ReadResponse, Sample, TimeSeries,
};
use query::promql::Matcher;
use query::{Fragment, Session};

use super::{NAME, STALE, chunks, message};
use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
use crate::sql::{rows, texts};

/// The most bytes of what a read asks, once unpacked.
const READ_BYTES_MAX: usize = 1 << 20;
/// The most bytes a read answers with: 16 for a sample, the labels of a series and 64 more.
const ANSWER_BYTES_MAX: usize = 512 << 20;
const SAMPLE_BYTES: usize = 16;
const SERIES_BYTES: usize = 64;
/// The most values of a label that are listed in SQL. Beyond that, all series are read and tested.
const LISTED_MAX: usize = 10_000;
/// The types of a response.
const SAMPLES: i32 = 0;
const STREAMED_CHUNKS: i32 = 1;

/// Answers a remote read.
pub(crate) async fn read(call: AuthenticatedRequest) -> Result<Response, Failure> {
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
        let matchers = matchers(query)?;
        for table in tables(session, &matchers).await? {
            match read_table(session, &table, query, &matchers, &mut left).await {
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

/// Returns the matchers of a query. Their kinds are `=`, `!=`, `=~` and `!~`.
fn matchers(query: &ReadQuery) -> Result<Vec<Matcher>, Failure> {
    let mut matchers = Vec::new();
    for sent in &query.matchers {
        let mut matcher = match sent.kind {
            0 | 1 => Matcher::equal(&sent.name, &sent.value),
            2 | 3 => Matcher::regex(&sent.name, &sent.value)
                .map_err(|problem| query::Error::new("2201B", problem))?,
            other => return Err(Failure::bad_request(format!("matcher of kind {other}"))),
        };
        matcher.is_negated = sent.kind % 2 == 1;
        matchers.push(matcher);
    }
    Ok(matchers)
}

/// Returns the metrics that pass the matchers on `__name__`.
async fn tables(session: &Arc<Session>, matchers: &[Matcher]) -> Result<Vec<String>, Failure> {
    let on_names = || matchers.iter().filter(|matcher| matcher.name == NAME);
    let named = on_names().find_map(Matcher::equal_to).map(Fragment::text).unwrap_or_default();
    let sql = Fragment::fill(
        "SELECT table_name FROM information_schema.columns WHERE table_schema = current_schema() \
         AND column_name = {0} AND column_type = 'FIELD' AND data_type = 'double precision' {1} \
         ORDER BY table_name",
        &[&Fragment::text(VALUE), &named.clause("AND table_name = {0}")],
    );
    let names = texts::<1>(session, &sql).await?.into_iter().map(|[name]| name);
    Ok(names.filter(|name| on_names().all(|matcher| matcher.matches(name))).collect())
}

/// Returns the tags of a table.
async fn tags(session: &Arc<Session>, table: &str) -> Result<Vec<String>, Failure> {
    let keys = texts::<2>(session, &Fragment::name(table).clause("SHOW TAG KEYS FROM {0}")).await?;
    Ok(keys.into_iter().map(|[_, key]| key).collect())
}

/// Returns whether a table has more fields than `value`.
async fn has_others(session: &Arc<Session>, table: &str) -> Result<bool, Failure> {
    let sql = Fragment::name(table).clause("SHOW FIELD KEYS FROM {0}");
    Ok(texts::<2>(session, &sql).await?.len() > 1)
}

/// Returns `FROM … WHERE …` for rows that include those of the series that pass the matchers on
/// tags; `None` if there are none.
async fn source(
    session: &Arc<Session>,
    table: &str,
    query: &ReadQuery,
    on_tags: &[(&str, &Matcher)],
) -> Result<Option<Fragment>, Failure> {
    let mut terms = vec![Fragment::name(table).clause("FROM {0} WHERE true")];
    for (operator, ms) in [(">=", query.start_ms), ("<=", query.end_ms)] {
        // What no instant can be bounds nothing.
        if let Some(ns) = ms.checked_mul(MILLISECOND_NS) {
            terms.push(Fragment::fill(
                "time {0} arrow_cast({1}, 'Timestamp(Nanosecond, Some(\"+00:00\"))')",
                &[&Fragment::sql(operator), &Fragment::integer(ns)],
            ));
        }
    }
    let mut others = Vec::new();
    for (tag, matcher) in on_tags {
        let tag = Fragment::name(tag);
        match matcher.equal_to().filter(|value| !value.is_empty()) {
            Some(value) => terms.push(Fragment::join(" = ", [tag, Fragment::text(value)])),
            None => others.push((tag, matcher)),
        }
    }
    for (tag, matcher) in others {
        // With max(time), only the newest row of each series is read.
        let sql = Fragment::fill(
            "SELECT coalesce(CAST({0} AS TEXT), '') \
             FROM (SELECT {0}, max(time) AS time {1} GROUP BY {0}) AS series",
            &[&tag, &Fragment::join(" AND ", terms.clone())],
        );
        let mut values = texts::<1>(session, &sql).await?;
        let count = values.len();
        values.retain(|[value]| matcher.matches(value));
        if values.is_empty() {
            return Ok(None);
        }
        if values.len() < count && values.len() <= LISTED_MAX {
            let list = Fragment::join(", ", values.iter().map(|[value]| Fragment::text(value)));
            terms.push(Fragment::fill("coalesce(CAST({0} AS TEXT), '') IN ({1})", &[&tag, &list]));
        }
    }
    // Beside other fields a row may say nothing of the value.
    if has_others(session, table).await? {
        terms.push(Fragment::name(VALUE).clause("{0} IS NOT NULL"));
    }
    Ok(Some(Fragment::join(" AND ", terms)))
}

async fn read_table(
    session: &Arc<Session>,
    table: &str,
    query: &ReadQuery,
    matchers: &[Matcher],
    left: &mut usize,
) -> Result<Vec<TimeSeries>, Failure> {
    let tags = tags(session, table).await?;
    let mut on_tags = Vec::new();
    for matcher in matchers.iter().filter(|matcher| matcher.name != NAME) {
        let name = tag_of(matcher.name.clone());
        match tags.iter().find(|tag| **tag == name) {
            Some(tag) => on_tags.push((tag.as_str(), matcher)),
            // A label that no series has is empty in all of them.
            None if matcher.matches("") => {}
            None => return Ok(Vec::new()),
        }
    }
    let Some(source) = source(session, table, query, &on_tags).await? else {
        return Ok(Vec::new());
    };
    let key = Fragment::names(tags.iter().map(String::as_str).chain(["time"]));
    let sql = Fragment::fill(
        "SELECT {0}, {1} {2} ORDER BY {1}",
        &[&Fragment::name(VALUE), &key, &source],
    );
    let passes = |labels: &[Label]| {
        matchers.iter().all(|matcher| {
            let label = labels.iter().find(|label| label.name == matcher.name);
            // SQL has tested equality, by the type of the tag.
            matcher.equal_to().is_some_and(|value| !value.is_empty())
                || matcher.matches(label.map_or("", |label| &label.value))
        })
    };
    series(session, &sql, (table, &tags), &passes, left).await
}

/// Runs a query for the value, the tags and the time, and returns the series whose labels pass.
async fn series(
    session: &Arc<Session>,
    sql: &Fragment,
    (table, tags): (&str, &[String]),
    passes: &(dyn Fn(&[Label]) -> bool + Sync),
    left: &mut usize,
) -> Result<Vec<TimeSeries>, Failure> {
    let mut is_wanted = false;
    let mut found: Vec<TimeSeries> = Vec::new();
    let mut current: Option<Vec<Option<String>>> = None;
    rows(session, sql, &mut |batch| {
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
                let labels = labels(table, tags, &set);
                (current, is_wanted) = (Some(set), passes(&labels));
                if is_wanted {
                    let bytes = labels.iter().map(|one| one.name.len() + one.value.len());
                    take(left, bytes.sum::<usize>() + SERIES_BYTES)?;
                    found.push(TimeSeries { labels, samples: Vec::new() });
                }
            }
            if !is_wanted {
                continue;
            }
            take(left, SAMPLE_BYTES)?;
            let value =
                if values.is_valid(row) { values.value(row) } else { f64::from_bits(STALE) };
            let sample = Sample { value, timestamp: times.value(row).div_euclid(MILLISECOND_NS) };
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
