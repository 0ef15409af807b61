//! The metrics of this node, sampled each minute, in a ring of one file for each hour of a week.
//!
//! A sample has no labels, so its size does not grow with the number of tenants or databases.
//! A file is replaced whole, so a quiet node writes it rarely and shows the newer samples from memory.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use model::time::{HOUR_NS, SECOND_NS};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::database::QueryRuntime;
use crate::database::metrics::{Metric, MetricKind};

/// The pause between two samples.
const INTERVAL: Duration = Duration::from_secs(60);
/// The length of the ring.
const HOURS: i64 = 7 * 24;
/// Each start adds a sample, and a clock may be set back.
const HOUR_SAMPLES_MAX: usize = 90;
/// A quiet node writes after so many samples.
const UNWRITTEN_SAMPLES_MAX: usize = 20;
/// A node is quiet while none of these counters grows by more than [`QUIET_RATE_MAX`] a second.
const ACTIVITY_COUNTERS: [&str; 2] =
    ["cnosdb_statement_seconds_total", "cnosdb_wal_sync_seconds_total"];
const QUIET_RATE_MAX: f32 = 0.01;

/// The current hour, while it has samples that its file lacks.
#[derive(Debug, Default)]
pub(crate) struct UnwrittenHour(Mutex<Option<Hour>>);

/// The samples of one hour.
// FORMAT: docs/formats/history.md, v1
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Hour {
    /// Counted from 1970.
    number: i64,
    /// The time of each sample.
    pub times_ns: Vec<i64>,
    /// The values of each metric, by the position of their time.
    pub values: BTreeMap<String, Vec<Option<f64>>>,
    /// The increase of each counter per second since the sample before.
    pub rates: BTreeMap<String, Vec<Option<f32>>>,
}

/// Turns measurements into samples.
#[derive(Default)]
struct Sampler {
    hour: Hour,
    last_ns: Option<i64>,
    /// The counters at that time, by name and labels.
    counters: BTreeMap<(&'static str, Vec<String>), f64>,
}

/// Reads the hours of the last week, the oldest first.
pub fn hours(runtime: &QueryRuntime) -> BoxFuture<'_, Vec<Hour>> {
    Box::pin(async move {
        let (now, mut hours) = (runtime.now_ns() / HOUR_NS, Vec::new());
        let mut unwritten = runtime.unwritten_metrics.0.lock().clone();
        for number in now - HOURS + 1..=now {
            match unwritten.take_if(|hour| hour.number == number) {
                Some(hour) => hours.push(hour),
                None => hours.extend(read_hour(runtime, number).await),
            }
        }
        hours
    })
}

/// Takes samples until it is stopped.
pub(crate) async fn keep(runtime: &QueryRuntime, stop: &CancellationToken) {
    let mut sampler = Sampler::default();
    while let Some(metrics) = stop.run_until_cancelled(runtime.measures()).await {
        let now_ns = runtime.now_ns();
        let number = now_ns / HOUR_NS;
        if sampler.hour.number != number {
            write_unwritten(runtime).await;
            sampler.hour =
                read_hour(runtime, number).await.unwrap_or(Hour { number, ..Hour::default() });
        }
        if sampler.hour.times_ns.len() < HOUR_SAMPLES_MAX {
            sampler.add(now_ns, metrics);
            *runtime.unwritten_metrics.0.lock() = Some(sampler.hour.clone());
            if sampler.is_write_due() {
                write_unwritten(runtime).await;
            }
        }
        stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await;
    }
    write_unwritten(runtime).await;
}

async fn write_unwritten(runtime: &QueryRuntime) {
    let unwritten = &runtime.unwritten_metrics.0;
    let Some(hour) = unwritten.lock().clone() else { return };
    if super::write(runtime.cluster(), &file_of(hour.number), &hour).await {
        *unwritten.lock() = None;
    }
}

impl Sampler {
    /// The samples before a crash matter most, and a busy node is the likelier to have one.
    fn is_write_due(&self) -> bool {
        let count = self.hour.times_ns.len();
        let rate = |name: &&str| *self.hour.rates.get(*name)?.get(count - 1)?;
        // The first sample after a start has no rates.
        let highest = ACTIVITY_COUNTERS.iter().filter_map(rate).reduce(f32::max);
        highest.is_none_or(|rate| rate > QUIET_RATE_MAX)
            || count.is_multiple_of(UNWRITTEN_SAMPLES_MAX)
    }

    fn add(&mut self, now_ns: i64, metrics: Vec<Metric>) {
        let (at, earlier) = (self.hour.times_ns.len(), std::mem::take(&mut self.counters));
        let last_ns = self.last_ns.replace(now_ns).filter(|last_ns| *last_ns < now_ns);
        let seconds = last_ns.map(|last_ns| (now_ns - last_ns) as f64 / SECOND_NS as f64);
        self.hour.times_ns.push(now_ns);
        for Metric { kind, name, labels, value, .. } in metrics {
            if kind == MetricKind::Gauge {
                let all = slot(&mut self.hour.values, format!("cnosdb_{name}"), at);
                // Ages and lags do not add up.
                *all = if name.ends_with("_seconds") { all.max(value) } else { *all + value };
            } else if kind == MetricKind::Counter {
                let key = (name, labels.into_iter().map(|(_, label)| label).collect());
                let name = format!("cnosdb_{name}_total");
                if let Some(seconds) = seconds {
                    // A counter of open vnodes falls when one of them goes to sleep.
                    let increase = (value - earlier.get(&key).unwrap_or(&0.0)).max(0.0);
                    *slot(&mut self.hour.rates, name.clone(), at) += (increase / seconds) as f32;
                }
                *slot(&mut self.hour.values, name, at) += value;
                self.counters.insert(key, value);
            }
        }
    }
}

fn slot<T: Clone + Default>(
    columns: &mut BTreeMap<String, Vec<Option<T>>>,
    name: String,
    at: usize,
) -> &mut T {
    let column = columns.entry(name).or_default();
    column.resize(at + 1, None);
    column[at].get_or_insert_default()
}

async fn read_hour(runtime: &QueryRuntime, number: i64) -> Option<Hour> {
    super::read(runtime.cluster(), &file_of(number))
        .await
        .filter(|hour: &Hour| hour.number == number)
}

fn file_of(hour: i64) -> String {
    format!("history/metrics-{:03}", hour.rem_euclid(HOURS))
}
