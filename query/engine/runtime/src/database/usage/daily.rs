//! Usage by tenant and day in UTC, for a bill. Each node adds the growth of its counters to a file of
//! the day, and a report adds up the files of all nodes.
//!
//! Invariant: everything is counted once, on one node. The days of a dropped tenant stay, under its name.
// FORMAT: docs/formats/usage.md, v1

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use cluster::census::{ask_for_usage, tenant_bytes_here};
use futures::future::{BoxFuture, join_all};
use meta::Catalog;
use model::time::{DAY_NS, HOUR_NS, MINUTE_NS};
use model::{NodeId, TenantId};
use serde::{Deserialize, Serialize};

use super::kept::{checked_body, with_head};
use super::{Counted, Usage};
use crate::database::QueryRuntime;

/// The files are a ring of so many days.
const DAYS: i64 = 100;
/// One question covers so many days, which bounds its answer.
const ASKED_DAYS: i64 = 10;
/// How the first line of each file begins: name and version.
const HEAD: &str = "cnosdb-daily-usage 1 ";
/// The pause between two writes of the current day.
const WRITE_INTERVAL_NS: i64 = MINUTE_NS;
/// The pause between two measurements of all tenants' directories.
const MEASURE_INTERVAL_NS: i64 = HOUR_NS;
/// The counters that a day has.
const BILLED: [Counted; 4] =
    [Counted::RowsIn, Counted::BytesIn, Counted::RowsOut, Counted::BytesOut];

/// What a tenant has used on one day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TenantUsage {
    /// Its last known name.
    pub name: String,
    pub cpu_ns: u64,
    pub rows_written: u64,
    pub bytes_written: u64,
    pub rows_read: u64,
    pub bytes_read: u64,
    /// The highest measurement of its directory.
    pub bytes_stored: u64,
}

/// The usage of the whole cluster.
#[derive(Debug, Default)]
pub struct UsageReport {
    /// By the number of the day since 1970, and the tenant.
    pub rows: BTreeMap<(i64, TenantId), TenantUsage>,
    /// The nodes whose share is missing.
    pub missing_nodes: BTreeSet<NodeId>,
}

/// The content of a file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Day {
    number: i64,
    tenants: BTreeMap<TenantId, TenantUsage>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Question {
    days: RangeInclusive<i64>,
    /// `None` asks for all.
    tenant: Option<TenantId>,
}

/// The current day of this node.
#[derive(Debug)]
pub(super) struct DailyUsage {
    today: Day,
    /// The sums of each tenant's counters that some day has already.
    added: HashMap<TenantId, [u64; BILLED.len()]>,
    /// How often something had been counted before these sums were taken.
    additions_count: u64,
    /// The catalog of the last update, which still names a tenant that was dropped since.
    catalog: Arc<Catalog>,
    is_changed: bool,
    written_ns: i64,
    measured_ns: i64,
}

pub(super) type SharedDailyUsage = Arc<tokio::sync::Mutex<DailyUsage>>;

/// Asks all nodes for the usage of one tenant, or of all.
pub fn report(runtime: &QueryRuntime, tenant: Option<TenantId>) -> BoxFuture<'_, UsageReport> {
    Box::pin(async move {
        let nodes: Vec<NodeId> = runtime.catalog().nodes().map(|node| node.id).collect();
        // The clock of another node may have reached the next day.
        let last = runtime.now_ns().div_euclid(DAY_NS) + 1;
        let answers =
            join_all(nodes.iter().map(|node| days_of(runtime, *node, tenant, last))).await;
        let mut report = UsageReport::default();
        for (node, days) in nodes.into_iter().zip(answers) {
            report.missing_nodes.extend(days.is_none().then_some(node));
            for day in days.unwrap_or_default() {
                for (tenant, usage) in day.tenants {
                    report.rows.entry((day.number, tenant)).or_default().add(usage);
                }
            }
        }
        report
    })
}

impl DailyUsage {
    /// Goes on from the file of the current day, and answers reports from now on. The counters must
    /// have been loaded.
    pub(super) async fn open(runtime: &Arc<QueryRuntime>) -> SharedDailyUsage {
        let now_ns = runtime.now_ns();
        let daily = Arc::new(tokio::sync::Mutex::new(Self {
            today: read_day(runtime, now_ns.div_euclid(DAY_NS)).await,
            additions_count: runtime.usage().additions_count(),
            added: sums_by_tenant(runtime.usage()),
            catalog: runtime.catalog(),
            is_changed: false,
            written_ns: now_ns,
            measured_ns: i64::MIN,
        }));
        let (weak, shared) = (Arc::downgrade(runtime), Arc::clone(&daily));
        runtime.cluster().usage_source.answer_with(move |question| {
            Box::pin(answer(Weak::clone(&weak), Arc::clone(&shared), question))
        });
        daily
    }

    /// Adds what was counted since the last call. Measures and writes the day if that is due.
    pub(super) async fn keep(&mut self, runtime: &QueryRuntime, is_last: bool) {
        self.update(runtime).await;
        let now_ns = runtime.now_ns();
        if !is_last && now_ns.abs_diff(self.measured_ns) >= MEASURE_INTERVAL_NS.unsigned_abs() {
            self.measured_ns = now_ns;
            self.measure(runtime, None).await;
        }
        if is_last || now_ns.abs_diff(self.written_ns) >= WRITE_INTERVAL_NS.unsigned_abs() {
            self.write(runtime).await;
        }
    }

    async fn update(&mut self, runtime: &QueryRuntime) {
        let catalog = runtime.catalog();
        let additions_count = runtime.usage().additions_count();
        if std::mem::replace(&mut self.additions_count, additions_count) != additions_count {
            self.add_growth(&catalog, sums_by_tenant(runtime.usage()));
        }
        for (tenant, cpu_ns) in runtime.watchdog().take_cpu_ns() {
            self.add(&catalog, tenant, TenantUsage { cpu_ns, ..TenantUsage::default() });
        }
        self.catalog = catalog;

        let number = runtime.now_ns().div_euclid(DAY_NS);
        if number != self.today.number {
            self.write(runtime).await;
            (self.today, self.measured_ns) = (read_day(runtime, number).await, i64::MIN);
        }
    }

    fn add_growth(&mut self, catalog: &Catalog, sums: HashMap<TenantId, [u64; BILLED.len()]>) {
        for (tenant, sum) in &sums {
            let before = self.added.get(tenant).copied().unwrap_or_default();
            let [rows_written, bytes_written, rows_read, bytes_read]: [u64; BILLED.len()] =
                std::array::from_fn(|index| sum[index].saturating_sub(before[index]));
            let growth = TenantUsage {
                rows_written,
                bytes_written,
                rows_read,
                bytes_read,
                ..TenantUsage::default()
            };
            self.add(catalog, *tenant, growth);
        }
        self.added = sums;
    }

    fn add(&mut self, catalog: &Catalog, tenant: TenantId, mut growth: TenantUsage) {
        if growth == TenantUsage::default() {
            return;
        }
        let named = catalog.tenant_by_id(tenant).or_else(|| self.catalog.tenant_by_id(tenant));
        growth.name = named.map(|tenant| tenant.name.clone()).unwrap_or_default();
        self.today.tenants.entry(tenant).or_default().add(growth);
        self.is_changed = true;
    }

    /// Raises the stored bytes of one tenant, or of all, to what its directory has now.
    async fn measure(&mut self, runtime: &QueryRuntime, only: Option<TenantId>) {
        let catalog = runtime.catalog();
        let tenants =
            only.map_or_else(|| catalog.tenants().map(|one| one.id).collect(), |id| vec![id]);
        for (tenant, bytes) in tenant_bytes_here(runtime.cluster(), tenants).await {
            let highest = self.today.tenants.get(&tenant).map_or(0, |usage| usage.bytes_stored);
            let bytes_stored = bytes.saturating_sub(highest);
            self.add(&catalog, tenant, TenantUsage { bytes_stored, ..TenantUsage::default() });
        }
    }

    async fn write(&mut self, runtime: &QueryRuntime) {
        if !self.is_changed {
            return;
        }
        let body = serde_json::to_string(&self.today).expect("the keys of a day are numbers");
        let (file, bytes) = (file_of(self.today.number), with_head(HEAD, &body));
        match runtime.cluster().replace_own_file(&file, bytes).await {
            Ok(()) => (self.is_changed, self.written_ns) = (false, runtime.now_ns()),
            Err(error) => tracing::warn!(file, %error, "the usage of the day is not written"),
        }
    }
}

impl TenantUsage {
    fn add(&mut self, other: Self) {
        if !other.name.is_empty() {
            self.name = other.name;
        }
        self.cpu_ns += other.cpu_ns;
        self.rows_written += other.rows_written;
        self.bytes_written += other.bytes_written;
        self.rows_read += other.rows_read;
        self.bytes_read += other.bytes_read;
        self.bytes_stored += other.bytes_stored;
    }
}

impl Day {
    fn part(&self, only: Option<TenantId>) -> Self {
        let wanted = self.tenants.iter().filter(|(id, _)| only.is_none_or(|only| only == **id));
        Self {
            number: self.number,
            tenants: wanted.map(|(id, usage)| (*id, usage.clone())).collect(),
        }
    }
}

/// Returns the days of one node up to the `last`; `None` if it does not answer.
async fn days_of(
    runtime: &QueryRuntime,
    node: NodeId,
    tenant: Option<TenantId>,
    last: i64,
) -> Option<Vec<Day>> {
    let mut days = Vec::new();
    for first in (last - DAYS..=last).step_by(ASKED_DAYS as usize) {
        let question = Question { days: first..=last.min(first + ASKED_DAYS - 1), tenant };
        let answer = ask_for_usage(runtime.cluster(), node, serde_json::to_string(&question).ok()?);
        days.extend(serde_json::from_str::<Vec<Day>>(&answer.await?).ok()?);
    }
    Some(days)
}

async fn answer(
    runtime: Weak<QueryRuntime>,
    daily: SharedDailyUsage,
    question: String,
) -> Option<String> {
    let runtime = runtime.upgrade()?;
    let Question { days, tenant } = serde_json::from_str(&question).ok()?;
    let mut current = None;
    {
        let mut daily = daily.lock().await;
        if daily.today.number <= *days.end() {
            daily.update(&runtime).await;
        }
        if days.contains(&daily.today.number) {
            daily.measure(&runtime, tenant).await;
            current = Some(daily.today.part(tenant));
        }
    }
    let mut found = Vec::new();
    for number in days.take(ASKED_DAYS as usize) {
        found.push(match current.take_if(|today| today.number == number) {
            Some(today) => today,
            None => read_day(&runtime, number).await.part(tenant),
        });
    }
    serde_json::to_string(&found).ok()
}

fn sums_by_tenant(usage: &Usage) -> HashMap<TenantId, [u64; BILLED.len()]> {
    let mut sums = HashMap::<TenantId, [u64; BILLED.len()]>::new();
    for (key, counters) in usage.counters.read().iter() {
        for (sum, counted) in sums.entry(key.tenant).or_default().iter_mut().zip(BILLED) {
            *sum = sum.saturating_add(counters.get(counted));
        }
    }
    sums
}

fn file_of(number: i64) -> String {
    format!("daily_usage/{}", number.rem_euclid(DAYS))
}

/// Returns an empty day if its file is missing or damaged, or has an earlier day of the ring.
async fn read_day(runtime: &QueryRuntime, number: i64) -> Day {
    let file = file_of(number);
    let bytes = runtime.cluster().read_own_file(&file).await.map_err(|error| error.to_string());
    let day = bytes.and_then(|bytes| bytes.map(|bytes| decode(&bytes)).transpose());
    let day = day.inspect_err(|error| tracing::error!(file, error, "the usage of a day is lost"));
    let empty = || Day { number, tenants: BTreeMap::new() };
    day.ok().flatten().filter(|day| day.number == number).unwrap_or_else(empty)
}

fn decode(bytes: &[u8]) -> Result<Day, String> {
    serde_json::from_str(checked_body(HEAD, bytes)?).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_version_1_is_read() {
        let body = r#"{"number":20822,"tenants":{"2":{"name":"shop","cpu_ns":1,"rows_written":2,"bytes_written":3,"rows_read":4,"bytes_read":5,"bytes_stored":6}}}"#;
        let day = decode(&with_head("cnosdb-daily-usage 1 ", body)).unwrap();
        assert_eq!((day.number, day.tenants[&TenantId(2)].bytes_stored), (20_822, 6));
        assert_eq!(serde_json::to_string(&day).unwrap(), body);
    }
}
