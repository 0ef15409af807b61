//! Stores log records and spans as rows of two hypertables without a key.
//!
//! Change a column: also touch docs/load/opentelemetry.md. Existing tables keep the columns they have.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, StringArray, TimestampNanosecondArray};
use chrono::{DateTime, SecondsFormat};
use model::schema::TIME_ZONE;
use model::time::MICROSECOND_NS;
use model::{RowBatch, TagSet};
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::logs::v1::{LogRecord, LogsData};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link};
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use query::EventTable;
use serde_json::{Value, json};

use super::answer::{Rejected, check_written};
use super::attributes::{JsonAttributes, find, text_of, to_json, without_nul};
use super::{Export, Signal};
use crate::body::Allowance;
use crate::failure::Failure;

const SERVICE: &str = "service_name";
const TRACE_ID_BYTES: usize = 16;
const SPAN_ID_BYTES: usize = 8;
/// The names of the kinds and statuses of spans, by their numbers.
const KINDS: [&str; 6] = ["unspecified", "internal", "server", "client", "producer", "consumer"];
const STATUSES: [&str; 3] = ["unset", "ok", "error"];
/// Each of these names four severity numbers, from 1 on.
const SEVERITIES: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];

const LOGS: EventTable = EventTable {
    tag: SERVICE,
    indexed: "trace_id",
    fields: &[
        ("severity_text", "text"),
        ("severity_number", "integer"),
        ("body", "text"),
        ("event_name", "text"),
        ("trace_id", "text"),
        ("span_id", "text"),
        ("observed_time", "timestamptz"),
        ("flags", "bigint"),
        ("attributes", "jsonb"),
        ("resource", "jsonb"),
        ("scope_name", "text"),
        ("scope_version", "text"),
        ("scope_attributes", "jsonb"),
    ],
};

const TRACES: EventTable = EventTable {
    tag: SERVICE,
    indexed: "trace_id",
    fields: &[
        ("name", "text"),
        ("kind", "text"),
        ("duration_ns", "bigint"),
        ("status_code", "text"),
        ("status_message", "text"),
        ("trace_id", "text"),
        ("span_id", "text"),
        ("parent_span_id", "text"),
        ("trace_state", "text"),
        ("end_time", "timestamptz"),
        ("flags", "bigint"),
        ("events", "jsonb"),
        ("links", "jsonb"),
        ("attributes", "jsonb"),
        ("resource", "jsonb"),
        ("scope_name", "text"),
        ("scope_version", "text"),
        ("scope_attributes", "jsonb"),
    ],
};

pub(super) async fn store(export: &Export<'_>) -> Result<Rejected, Failure> {
    let (definition, default_name) = match export.signal {
        Signal::Logs => (&LOGS, "otel_logs"),
        _ => (&TRACES, "otel_traces"),
    };
    let table = export.option("table").unwrap_or_else(|| default_name.to_owned());
    let mut rows = EventRows::new(export.shared.bodies.allowance());
    let batch = tokio::task::block_in_place(|| {
        let columns = if export.signal == Signal::Logs {
            let request = export.decode(super::json::logs, &mut rows.memory)?;
            let now_ns = export.session.now_ns() / MICROSECOND_NS * MICROSECOND_NS;
            log_columns(&request, now_ns, &mut rows)?
        } else {
            span_columns(&export.decode(super::json::traces, &mut rows.memory)?, &mut rows)?
        };
        Ok::<_, Failure>(rows.finish(table, definition, columns))
    })?;
    if batch.times.is_empty() {
        return Ok(rows.rejected);
    }
    definition.ensure(export.session, &batch.table).await?;
    let written = query::write_batches(export.session, None, &[batch]).await?;
    export.shared.metrics.rows_in("otlp", written.kept);
    check_written(&written)?;
    for (part, error) in &written.refused {
        rows.rejected.add(part.rows.len(), &error.message);
    }
    Ok(rows.rejected)
}

/// The times, resources and scopes of the valid events of a request.
struct EventRows {
    memory: Allowance,
    rejected: Rejected,
    times: Vec<i64>,
    /// For each resource its service, and its attributes in JSON.
    series: Vec<TagSet>,
    resources: Vec<String>,
    /// For each scope its three columns.
    scopes: Vec<[String; 3]>,
    row_resources: Vec<u32>,
    row_scopes: Vec<usize>,
}

impl EventRows {
    fn new(memory: Allowance) -> Self {
        let (rejected, times, series, resources, scopes, row_resources, row_scopes) =
            Default::default();
        Self { memory, rejected, times, series, resources, scopes, row_resources, row_scopes }
    }

    fn begin_resource(&mut self, resource: Option<&Resource>) {
        let attributes = resource.map_or(&[][..], |resource| &resource.attributes);
        let service = Some((SERVICE, find(attributes, "service.name")));
        self.series.push(TagSet::new(service.filter(|(_, name)| !name.is_empty()).as_slice()));
        self.resources.push(to_json(&JsonAttributes(attributes)));
    }

    fn begin_scope(&mut self, scope: Option<&InstrumentationScope>) {
        let none = InstrumentationScope::default();
        let InstrumentationScope { name, version, attributes, .. } = scope.unwrap_or(&none);
        self.scopes.push([name.clone(), version.clone(), to_json(&JsonAttributes(attributes))]);
    }

    /// Adds an event of the last scope, or rejects it. Returns whether it is added.
    fn add(&mut self, time_ns: Result<i64, &str>) -> Result<bool, Failure> {
        let Ok(time_ns) = time_ns.inspect_err(|reason| self.rejected.add(1, reason)) else {
            return Ok(false);
        };
        let (resource, scope) = (self.resources.len() - 1, self.scopes.len() - 1);
        // Each row gets a copy of what was sent once.
        let shared = self.scopes[scope].iter().chain([&self.resources[resource]]);
        self.memory.add(shared.map(String::len).sum())?;
        self.times.push(time_ns);
        self.row_resources.push(resource as u32);
        self.row_scopes.push(scope);
        Ok(true)
    }

    /// `columns` are the fields of the definition before `resource`.
    fn finish(
        &mut self,
        table: String,
        definition: &EventTable,
        mut columns: Vec<ArrayRef>,
    ) -> RowBatch {
        columns.push(texts(&self.row_resources, &|at| self.resources[at as usize].as_str().into()));
        for part in 0..3 {
            columns.push(texts(&self.row_scopes, &|at| without_nul(&self.scopes[at][part])));
        }
        assert_eq!(columns.len(), definition.fields.len());
        let names = definition.fields.iter().map(|(name, _)| (*name).to_owned());
        RowBatch {
            table,
            series: std::mem::take(&mut self.series),
            row_series: std::mem::take(&mut self.row_resources),
            times: std::mem::take(&mut self.times),
            fields: names.zip(columns).collect(),
        }
    }
}

fn log_columns(
    request: &LogsData,
    now_ns: i64,
    rows: &mut EventRows,
) -> Result<Vec<ArrayRef>, Failure> {
    let mut logs = Vec::new();
    for resource in &request.resource_logs {
        rows.begin_resource(resource.resource.as_ref());
        for scope in &resource.scope_logs {
            rows.begin_scope(scope.scope.as_ref());
            for log in &scope.log_records {
                let times = [log.time_unix_nano, log.observed_time_unix_nano];
                let time = times.into_iter().find(|time| *time > 0).map_or(Some(now_ns), time_of);
                let time = time.ok_or("the time of a log record is out of range");
                logs.extend(rows.add(time)?.then_some(log));
            }
        }
    }
    Ok(vec![
        texts(&logs, &severity_of),
        integers(&logs, |log| (log.severity_number != 0).then_some(log.severity_number.into())),
        texts(&logs, &|log| text_of(log.body.as_ref())),
        texts(&logs, &|log| without_nul(&log.event_name)),
        texts(&logs, &|log| hex(&log.trace_id)),
        texts(&logs, &|log| hex(&log.span_id)),
        timestamps(&logs, |log| log.observed_time_unix_nano),
        integers(&logs, |log| Some(log.flags.into())),
        texts(&logs, &|log| to_json(&JsonAttributes(&log.attributes)).into()),
    ])
}

fn span_columns(request: &TracesData, rows: &mut EventRows) -> Result<Vec<ArrayRef>, Failure> {
    let mut spans = Vec::new();
    for resource in &request.resource_spans {
        rows.begin_resource(resource.resource.as_ref());
        for scope in &resource.scope_spans {
            rows.begin_scope(scope.scope.as_ref());
            for span in &scope.spans {
                spans.extend(rows.add(start_of(span))?.then_some(span));
            }
        }
    }
    Ok(vec![
        texts(&spans, &|span| without_nul(&span.name)),
        texts(&spans, &|span| name_of(&KINDS, span.kind)),
        integers(&spans, |span| Some(time_of(span.end_time_unix_nano)? - start_of(span).ok()?)),
        texts(&spans, &|span| name_of(&STATUSES, span.status.as_ref().map_or(0, |own| own.code))),
        texts(&spans, &|span| without_nul(span.status.as_ref().map_or("", |own| &own.message))),
        texts(&spans, &|span| hex(&span.trace_id)),
        texts(&spans, &|span| hex(&span.span_id)),
        texts(&spans, &|span| hex(&span.parent_span_id)),
        texts(&spans, &|span| without_nul(&span.trace_state)),
        timestamps(&spans, |span| span.end_time_unix_nano),
        integers(&spans, |span| Some(span.flags.into())),
        texts(&spans, &|span| json_array(span.events.iter().map(event_json))),
        texts(&spans, &|span| json_array(span.links.iter().map(link_json))),
        texts(&spans, &|span| to_json(&JsonAttributes(&span.attributes)).into()),
    ])
}

fn start_of(span: &Span) -> Result<i64, &'static str> {
    if span.trace_id.len() != TRACE_ID_BYTES || span.span_id.len() != SPAN_ID_BYTES {
        return Err("a span needs a trace id of 16 bytes and a span id of 8");
    }
    time_of(span.start_time_unix_nano).ok_or("the start of a span is missing or out of range")
}

fn severity_of(log: &LogRecord) -> Cow<'_, str> {
    match log.severity_number {
        number @ 1..=24 if log.severity_text.is_empty() => name_of(&SEVERITIES, (number - 1) / 4),
        _ => without_nul(&log.severity_text),
    }
}

fn event_json(event: &Event) -> Value {
    let time = time_of(event.time_unix_nano).map(DateTime::from_timestamp_nanos);
    json!({
        "time": time.map(|time| time.to_rfc3339_opts(SecondsFormat::Nanos, true)),
        "name": without_nul(&event.name),
        "attributes": JsonAttributes(&event.attributes),
    })
}

fn link_json(link: &Link) -> Value {
    json!({
        "trace_id": hex(&link.trace_id),
        "span_id": hex(&link.span_id),
        "trace_state": without_nul(&link.trace_state),
        "attributes": JsonAttributes(&link.attributes),
    })
}

fn json_array(values: impl Iterator<Item = Value>) -> Cow<'static, str> {
    format!("[{}]", values.map(|value| to_json(&value)).collect::<Vec<_>>().join(",")).into()
}

fn name_of(names: &[&'static str], number: i32) -> Cow<'static, str> {
    let name = usize::try_from(number).ok().and_then(|at| names.get(at));
    name.map_or_else(|| number.to_string().into(), |name| (*name).into())
}

fn time_of(sent_ns: u64) -> Option<i64> {
    i64::try_from(sent_ns).ok().filter(|time| *time > 0)
}

/// Returns an id in lower case. One of zeros means none, and is empty.
fn hex(id: &[u8]) -> Cow<'static, str> {
    if id.iter().all(|byte| *byte == 0) {
        return "".into();
    }
    let digits = id.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

/// Returns a column in which empty strings are NULL, because protobuf sends neither.
fn texts<'a, T: Copy>(items: &[T], value: &dyn Fn(T) -> Cow<'a, str>) -> ArrayRef {
    let values = items.iter().map(|item| Some(value(*item)).filter(|text| !text.is_empty()));
    Arc::new(values.collect::<StringArray>())
}

fn integers<T: Copy>(items: &[T], value: fn(T) -> Option<i64>) -> ArrayRef {
    Arc::new(items.iter().copied().map(value).collect::<Int64Array>())
}

fn timestamps<T: Copy>(items: &[T], value: fn(T) -> u64) -> ArrayRef {
    let times: TimestampNanosecondArray = items.iter().copied().map(value).map(time_of).collect();
    Arc::new(times.with_timezone(TIME_ZONE))
}
