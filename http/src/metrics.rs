//! What was done over HTTP, counted; and `/metrics`, which gives it with what the database measures of
//! itself, as OpenMetrics 1.0 or in Prometheus' text format 0.0.4.

mod histogram;

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crate::call::{AuthenticatedRequest, Shared};
use crate::failure::Failure;
use crate::form::weighted;
use crate::metrics::histogram::{CountedHistogram, Histograms};
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use query::{Metric, MetricKind};

/// Every name begins with it.
const PREFIX: &str = "cnosdb";
/// Buckets of durations: from 1 ms, each twice the one before, to 16 s.
const BUCKETS: u16 = 15;

type Labels = Vec<(&'static str, String)>;
type Gauges = Family<Labels, Gauge<f64, AtomicU64>>;
type Counters = Family<Labels, Counter<f64, AtomicU64>>;

/// Gives the status port the metrics of the front end, while that runs.
#[derive(Clone, Default)]
pub struct HttpMetrics(Arc<OnceLock<Weak<Shared>>>);

impl HttpMetrics {
    pub(crate) fn attach(&self, front_end: &Arc<Shared>) {
        self.0.get_or_init(|| Arc::downgrade(front_end));
    }

    /// Answers a scrape with these metrics and `measures`.
    pub(crate) fn answer(
        &self,
        measures: Vec<Metric>,
        headers: &HeaderMap,
    ) -> Result<Response, Failure> {
        match self.0.get().and_then(Weak::upgrade) {
            Some(shared) => answer_with_front_end(&shared, measures, headers),
            None => Metrics::default().answer(measures, headers),
        }
    }
}

/// Counters of the front end.
#[derive(Clone)]
pub(crate) struct Metrics {
    requests: Family<Labels, Counter>,
    seconds: Family<Labels, Histogram>,
    bytes: Family<Labels, Counter>,
    rows: Family<Labels, Counter>,
}

impl Default for Metrics {
    fn default() -> Self {
        let histogram = || Histogram::new(exponential_buckets(0.001, 2.0, BUCKETS));
        Self {
            requests: Family::default(),
            seconds: Family::new_with_constructor(histogram),
            bytes: Family::default(),
            rows: Family::default(),
        }
    }
}

impl Metrics {
    /// Counts a request that was answered.
    pub(crate) fn answered(&self, path: &'static str, status: StatusCode, took: Duration) {
        let labels = vec![("path", path.to_owned()), ("status", status.as_u16().to_string())];
        self.requests.get_or_create(&labels).inc();
        let labels = vec![("path", path.to_owned())];
        self.seconds.get_or_create(&labels).observe(took.as_secs_f64());
    }

    /// Counts rows that were stored.
    pub(crate) fn rows_in(&self, protocol: &str, rows: usize) {
        let labels = vec![("protocol", protocol.to_owned())];
        self.rows.get_or_create(&labels).inc_by(rows as u64);
    }

    /// Counts the bytes of a body, as sent, of a path that is served.
    pub(crate) fn bytes_in(&self, path: &str, bytes: usize) {
        self.bytes.get_or_create(&vec![("path", path.to_owned())]).inc_by(bytes as u64);
    }

    /// Answers with these counters, the metrics of the process and `measures`, in the format that
    /// the headers of the request prefer.
    fn answer(&self, measures: Vec<Metric>, headers: &HeaderMap) -> Result<Response, Failure> {
        let text = self.text([measures_of_process(), measures].concat());
        let text = text.map_err(|_| Failure::bad_request("the numbers could not be written"))?;
        let (kind, text) = if prefers_plain_text(headers) {
            ("text/plain; version=0.0.4; charset=utf-8", plain_text(&text))
        } else {
            ("application/openmetrics-text; version=1.0.0; charset=utf-8", text)
        };
        Ok(([(CONTENT_TYPE, kind)], text).into_response())
    }

    /// Writes all numbers as text.
    fn text(&self, measures: Vec<Metric>) -> Result<String, std::fmt::Error> {
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register("http_requests", "Requests over HTTP", self.requests.clone());
        registry.register("http_request_seconds", "How long they took", self.seconds.clone());
        registry.register("http_in_bytes", "Bytes of their bodies, as sent", self.bytes.clone());
        registry.register("http_in_rows", "Rows stored over HTTP", self.rows.clone());
        let (mut gauges, mut counters) = (HashMap::new(), HashMap::new());
        let mut histograms: HashMap<_, Histograms> = HashMap::new();
        for Metric { kind, name, help, labels, value } in measures {
            match kind {
                MetricKind::Gauge => {
                    let family: &Gauges = gauges.entry(name).or_insert_with(|| {
                        let family = Gauges::default();
                        registry.register(name, help, family.clone());
                        family
                    });
                    family.get_or_create(&labels).set(value);
                }
                MetricKind::Counter => {
                    let family: &Counters = counters.entry(name).or_insert_with(|| {
                        let family = Counters::default();
                        registry.register(name, help, family.clone());
                        family
                    });
                    family.get_or_create(&labels).inc_by(value);
                }
                MetricKind::Histogram(buckets) => {
                    let histogram = CountedHistogram { labels, sum: value, buckets };
                    histograms.entry((name, help)).or_default().0.push(histogram);
                }
            }
        }
        for ((name, help), family) in histograms {
            registry.register(name, help, family);
        }
        let mut text = String::new();
        encode(&mut text, &registry)?;
        Ok(text)
    }
}

/// Answers a scrape, of administrators alone: the numbers name tenants.
pub(crate) async fn scrape(call: AuthenticatedRequest) -> Result<Response, Failure> {
    call.session.check_watches()?;
    let measures = call.shared.database.measures().await;
    answer_with_front_end(&call.shared, measures, &call.headers)
}

fn answer_with_front_end(
    shared: &Shared,
    mut measures: Vec<Metric>,
    headers: &HeaderMap,
) -> Result<Response, Failure> {
    measures.push(Metric::memory("http_bodies", shared.bodies.held_bytes() as f64));
    shared.metrics.answer(measures, headers)
}

/// Returns whether `Accept` ranks Prometheus' text format above OpenMetrics.
fn prefers_plain_text(headers: &HeaderMap) -> bool {
    let ranges = weighted(headers, ACCEPT);
    // The most specific range gives the weight. Of equal weights, the more specific range wins.
    let rank = |names: [&str; 3]| {
        names.into_iter().rev().enumerate().rev().find_map(|(specificity, name)| {
            let weights = ranges.iter().filter(|(range, _)| range == name);
            weights.map(|(_, weight)| (*weight, specificity)).max()
        })
    };
    rank(["text/plain", "text/*", "*/*"]).filter(|(weight, _)| *weight > 0)
        > rank(["application/openmetrics-text", "application/*", "*/*"])
}

/// Turns OpenMetrics into Prometheus' text format. The samples are the same, but a counter is
/// described by the name of its samples, and there is no `# EOF`.
fn plain_text(open_metrics: &str) -> String {
    let lines: Vec<&str> = open_metrics.split_terminator('\n').collect();
    let mut text = String::with_capacity(open_metrics.len());
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| **line != "# EOF") {
        // HELP stands right before TYPE.
        let mut types = lines[at..].iter().take(2).filter(|_| line.starts_with('#'));
        let described = types.find_map(|line| line.strip_prefix("# TYPE "));
        match described.and_then(|described| described.strip_suffix(" counter")) {
            Some(name) => text += &line.replacen(name, &format!("{name}_total"), 1),
            None => text += line,
        }
        text.push('\n');
    }
    text
}

/// Returns the version of this process, and its memory if the system tells it.
fn measures_of_process() -> Vec<Metric> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident = status.lines().find_map(|line| {
        let kib = line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.parse::<f64>().ok()?;
        Some(Metric::gauge("process_resident_bytes", "Memory of this process", kib * 1_024.0))
    });
    let build = Metric::gauge("build_info", "The version of the server, as a label", 1.0);
    resident.into_iter().chain([build.with("version", env!("CARGO_PKG_VERSION"))]).collect()
}
