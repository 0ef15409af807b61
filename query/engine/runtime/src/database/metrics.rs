//! What can be measured of the database at any moment, for those who watch it.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use meta::ScheduleKind;
use model::time::SECOND_NS;
use ordinary_tables::read::ColumnCache;

use crate::database::QueryRuntime;
use crate::database::running::BUCKET_SECONDS;

/// How long a scrape waits for the readers of the change log.
const READERS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// How a number changes.
#[derive(Clone, Debug, PartialEq)]
pub enum MetricKind {
    /// Up and down.
    Gauge,
    /// Up only, from the start of the process or of what is counted.
    Counter,
    /// Observations by size: each bucket's upper bound, and how many fell into it and no lower one.
    /// The value is their sum.
    Histogram(Vec<(f64, u64)>),
}

/// A number, what it is called and of what it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// How it changes.
    pub kind: MetricKind,
    /// Its name, unit last.
    pub name: &'static str,
    /// One sentence on it.
    pub help: &'static str,
    /// Names and values that tell it from others of its name.
    pub labels: Vec<(&'static str, String)>,
    /// Its value now.
    pub value: f64,
}

impl Metric {
    /// A number that goes up and down.
    pub fn gauge(name: &'static str, help: &'static str, value: f64) -> Self {
        Self { kind: MetricKind::Gauge, name, help, labels: Vec::new(), value }
    }

    /// A number that goes up only.
    pub fn counter(name: &'static str, help: &'static str, value: f64) -> Self {
        Self { kind: MetricKind::Counter, name, help, labels: Vec::new(), value }
    }

    /// Bytes of memory, and who takes them.
    pub fn memory(consumer: &str, bytes: f64) -> Self {
        Self::gauge("memory_bytes", "Memory by who takes it", bytes).with("consumer", consumer)
    }

    /// Adds what tells it from others of its name.
    #[must_use]
    pub fn with(mut self, label: &'static str, value: &str) -> Self {
        self.labels.push((label, value.to_owned()));
        self
    }
}

/// What the vnodes of one database on this node add up to.
#[derive(Default)]
struct Files {
    vnodes: f64,
    files: f64,
    bytes: f64,
    tombstones: f64,
    series: f64,
    memcache: f64,
    flushed: f64,
    compacted: f64,
    compactions: f64,
}

impl QueryRuntime {
    /// Measures this node.
    pub fn measures(&self) -> BoxFuture<'_, Vec<Metric>> {
        Box::pin(async move {
            let mut measures = Vec::from(self.catalog().object_counts().map(|(kind, count)| {
                Metric::gauge("catalog_objects", "Objects of the catalog", count as f64)
                    .with("kind", kind)
            }));
            let pool = &self.template().runtime_env().memory_pool;
            measures.extend([
                Metric::gauge(
                    "clock_in_doubt",
                    "Whether the clock took a step that nobody confirmed: what seems old is kept",
                    f64::from(u8::from(self.cluster().clock_in_doubt())),
                ),
                Metric::gauge(
                    "running_statements",
                    "Statements that run now",
                    self.running().count() as f64,
                ),
            ]);
            let storage = self.cluster().storage_memory();
            let columns = self.template().config().get_extension::<ColumnCache>();
            measures.extend(
                [
                    ("queries", pool.reserved().saturating_sub(self.session_memory.reserved())),
                    ("sessions", self.session_memory.reserved()),
                    ("plan_cache", self.plans().bytes()),
                    ("system_tables", self.system_tables().bytes()),
                    ("memcache", storage.memcache),
                    ("log_tail", storage.log_tail),
                    ("series_cache", storage.series_cache),
                    ("decoded_cache", storage.decoded_cache),
                    ("column_cache", columns.map_or(0, |cache| cache.bytes())),
                    ("formulas", self.formula_memory().reserved()),
                ]
                .map(|(consumer, bytes)| Metric::memory(consumer, bytes as f64)),
            );
            measures.extend(self.heap_measures());
            measures.extend(self.tenant_measures());
            measures.extend(self.catalog_measures());
            measures.extend(self.cache_measures());
            measures.extend(self.group_measures().await);
            measures.extend(self.statement_measures());
            measures.extend(self.disk_measures());
            measures.extend(self.backup_measures());
            measures.extend(self.log_measures());
            let (readers, problems) =
                tokio::join!(self.reader_measures(), super::problems::measures(self));
            measures.extend(readers.into_iter().chain(problems));
            measures.extend(self.cold_measures());
            measures.extend(self.alert_measures());
            measures.extend(self.sources().measures(&self.catalog()));
            measures.extend(self.late_rows_measure());
            measures.extend(self.wal_measures());
            measures.extend(self.vnode_measures().await);
            measures
        })
    }

    fn late_rows_measure(&self) -> Option<Metric> {
        let views = stored_views::NodeViews::of(self.template().config()).ok()?;
        let count = views.late_rows_count.load(std::sync::atomic::Ordering::Relaxed);
        Some(Metric::counter(
            "view_late_rows",
            "Written rows that a view has left out",
            count as f64,
        ))
    }

    fn heap_measures(&self) -> [Metric; 3] {
        let (allocated, stops) = (heap::allocated_bytes(), self.watchdog().memory_stops());
        [
            Metric::gauge("heap_bytes", "Memory that the process has allocated", allocated as f64),
            Metric::gauge("heap_ceiling_bytes", "Its ceiling", heap::ceiling_bytes() as f64),
            Metric::counter("memory_stops", "Statements stopped at that ceiling", stops as f64),
        ]
    }

    fn tenant_measures(&self) -> [Metric; 2] {
        let (waits, misses) = (self.watchdog().turn_waits(), self.system_tables().misses());
        [
            Metric::counter(
                "turn_waits",
                "Tasks that waited for their tenant's turn",
                waits as f64,
            ),
            Metric::counter(
                "system_table_misses",
                "Times that a user's system tables were missing or outdated",
                misses as f64,
            ),
        ]
    }

    fn cold_measures(&self) -> Vec<Metric> {
        let (catalog, read, failures) =
            (self.catalog(), self.cold().cache_totals(), self.cold().failure_count());
        let mut measures = vec![
            Metric::counter(
                "cold_requests",
                "Requests for blocks of cold rows",
                read.requests as f64,
            ),
            Metric::counter(
                "cold_fetched_bytes",
                "Bytes that they returned",
                read.fetched_bytes as f64,
            ),
            Metric::counter(
                "cold_cache_hits",
                "Reads that the cold cache answered",
                read.hits as f64,
            ),
            Metric::gauge("cold_cache_bytes", "Size of the cold cache", read.cached_bytes as f64),
            Metric::gauge(
                "cold_failures",
                "Moves and removals that failed last time",
                failures as f64,
            ),
        ];
        let mut stored: BTreeMap<_, u64> = BTreeMap::new();
        for base in catalog.bases() {
            let set = base.set.and_then(|set| catalog.replica_set(set));
            if let Some(database) =
                set.and_then(|(bucket, _)| catalog.database_by_id(bucket.database))
                && let Some(tenant) = catalog.tenant_by_id(database.tenant)
            {
                *stored.entry((&tenant.name, &database.name)).or_default() += base.stored_bytes();
            }
        }
        measures.extend(stored.into_iter().map(|((tenant, database), bytes)| {
            Metric::gauge("cold_bytes", "Bytes in cold stores", bytes as f64)
                .with("tenant", tenant)
                .with("database", database)
        }));
        measures
    }

    /// Measures this node's part in the catalog, where it has one.
    fn catalog_measures(&self) -> Vec<Metric> {
        let Some((status, bytes)) = self.meta().member() else { return Vec::new() };
        let leads = status.leader.is_some_and(|(_, node)| node == self.cluster().node());
        let of = |name, help, value| Metric::gauge(name, help, value);
        vec![
            Metric::memory("catalog", bytes as f64),
            of("meta_leads", "Whether this node leads the catalog", f64::from(u8::from(leads))),
            of("meta_term", "The term of the catalog's group", status.term as f64),
            of(
                "meta_unapplied_entries",
                "Entries of the catalog's log not applied here",
                status.unapplied() as f64,
            ),
            of(
                "meta_behind_entries",
                "Entries that the slowest member lacks, as the leader knows",
                if leads { status.behind() as f64 } else { 0.0 },
            ),
        ]
    }

    fn statement_measures(&self) -> impl Iterator<Item = Metric> {
        self.running().ended().into_iter().flat_map(|(kind, ended)| {
            let buckets = BUCKET_SECONDS.into_iter().zip(ended.buckets).collect();
            let help = "Statements that have ended, by how long they took";
            let sum = Metric::counter("statement_duration_seconds", help, ended.seconds);
            [
                Metric::counter("statements", "Statements that have ended", ended.count as f64),
                Metric::counter("statement_seconds", "How long they took", ended.seconds),
                Metric { kind: MetricKind::Histogram(buckets), ..sum },
            ]
            .map(|measure| measure.with("kind", kind))
        })
    }

    fn disk_measures(&self) -> Vec<Metric> {
        let Some((free, size)) = self.cluster().disk_space() else { return Vec::new() };
        vec![
            Metric::gauge("disk_free_bytes", "Free space on the disk of the data", free as f64),
            Metric::gauge("disk_size_bytes", "Size of that disk", size as f64),
        ]
    }

    /// Measures the scheduled backups, as the catalog records them.
    fn backup_measures(&self) -> Vec<Metric> {
        let catalog = self.catalog();
        let seconds = |ns: i64| (ns / SECOND_NS) as f64;
        let mut measures = Vec::new();
        for schedule in catalog.active_schedules() {
            let (definition, progress) = (&schedule.definition, &schedule.progress);
            if definition.kind != ScheduleKind::Backup {
                continue;
            }
            let tenant = catalog.tenant_by_id(definition.tenant).map_or("", |tenant| &tenant.name);
            let of = |name, help, value| {
                let measure = Metric::gauge(name, help, value);
                measure.with("tenant", tenant).with("schedule", &definition.name)
            };
            let has_failed = f64::from(u8::from(progress.error.is_some()));
            let interval = seconds(definition.every_ns);
            measures.push(of("backup_failed", "Whether the last run failed", has_failed));
            measures.push(of("backup_interval_seconds", "Time between runs", interval));
            measures.extend(progress.succeeded.map(|due| {
                let age = seconds(self.now_ns().saturating_sub(due));
                of("backup_age_seconds", "Time since the last good backup was due", age)
            }));
        }
        measures
    }

    fn log_measures(&self) -> Vec<Metric> {
        let (catalog, (bytes, bytes_max)) =
            (self.catalog(), cluster::ChangeLog::new(self.cluster()).kept_here());
        let is_read_only = f64::from(u8::from(catalog.is_read_only()));
        let mut measures = vec![
            Metric::gauge("changes_bytes", "Disk that unread changes take", bytes as f64),
            Metric::gauge("changes_max_bytes", "Their limit", bytes_max as f64),
            Metric::gauge("read_only", "Whether the cluster refuses writes", is_read_only),
        ];
        if let Some(standby) = catalog.standby() {
            let (lag, has_failed) =
                (self.seconds_since(standby.time_ns), f64::from(u8::from(standby.error.is_some())));
            measures.push(Metric::gauge(
                "standby_lag_seconds",
                "Age of what the standby shows",
                lag,
            ));
            measures.push(Metric::gauge("standby_failed", "Whether it is held up", has_failed));
        }
        measures
    }

    /// Measures the readers of the change log, on the node that leads the catalog.
    async fn reader_measures(&self) -> Vec<Metric> {
        let (catalog, mut measures) = (self.catalog(), Vec::new());
        if self.meta().leading_term().is_none() {
            return measures;
        }
        let Ok(Ok(all)) = tokio::time::timeout(READERS_TIMEOUT, self.meta().readers()).await else {
            return measures;
        };
        for meta::ReaderReport { reader, kept_bytes, oldest_unread_ns } in all.readers {
            let tenant = reader.name.tenant.and_then(|id| catalog.tenant_by_id(id));
            let of = |name, help, value| {
                Metric::gauge(name, help, value)
                    .with("tenant", tenant.map_or("", |tenant| &tenant.name))
                    .with("kind", reader.name.kind.name())
                    .with("reader", &reader.name.name)
            };
            let lag = oldest_unread_ns.map_or(0.0, |time_ns| self.seconds_since(time_ns));
            let has_failed = f64::from(u8::from(reader.last_error.is_some()));
            measures.extend([
                of("reader_lag_seconds", "Age of the oldest unread change", lag),
                of("reader_kept_bytes", "Size of the unread changes", kept_bytes as f64),
                of("reader_failed", "Whether it reports an error", has_failed),
                of(
                    "reader_lost",
                    "Whether it has missed changes",
                    u8::from(reader.is_lost()).into(),
                ),
            ]);
        }
        measures
    }

    fn seconds_since(&self, time_ns: i64) -> f64 {
        self.now_ns().saturating_sub(time_ns).max(0) as f64 / SECOND_NS as f64
    }

    fn alert_measures(&self) -> Vec<Metric> {
        let (catalog, mut measures) = (self.catalog(), Vec::new());
        let schedules = catalog.active_schedules();
        for schedule in schedules.filter(|it| it.definition.kind == ScheduleKind::Alert) {
            let definition = &schedule.definition;
            let tenant = catalog.tenant_by_id(definition.tenant).map_or("", |tenant| &tenant.name);
            let database = definition.database.and_then(|id| catalog.database_by_id(id));
            let of = |name, help, value| {
                Metric::gauge(name, help, value)
                    .with("tenant", tenant)
                    .with("database", database.map_or("", |database| &database.name))
                    .with("alert", &definition.name)
            };
            let has_failed = f64::from(u8::from(schedule.progress.error.is_some()));
            measures.push(of("alert_failed", "Whether the last run failed", has_failed));
            for (phase, count) in self.alert_states().counts(schedule.id).into_iter().flatten() {
                let measure = of("alert_instances", "Pending and firing instances", count as f64);
                measures.push(measure.with("state", phase.name()));
            }
        }
        for receiver in self.receivers().iter() {
            for (outcome, count) in
                [("sent", receiver.sent_count()), ("failed", receiver.failed_count())]
            {
                let measure =
                    Metric::counter("alert_messages", "Messages to a receiver", count as f64);
                measures.push(measure.with("receiver", receiver.name()).with("outcome", outcome));
            }
        }
        measures
    }

    fn cache_measures(&self) -> impl Iterator<Item = Metric> {
        let series = self.cluster().series_cache_totals();
        let plans = self.plans().totals();
        let caches = [
            ("series", series.keys as f64, series.hits as f64, series.misses as f64),
            ("plans", plans.kinds as f64, plans.hits as f64, plans.misses as f64),
        ];
        let phases = plans.phases.map(|(phase, count)| {
            Metric::counter("statement_phases", "Steps of preparing statements", count as f64)
                .with("phase", phase)
        });
        let caches = caches.into_iter().flat_map(|(cache, keys, hits, misses)| {
            [
                Metric::gauge("cache_keys", "What a cache holds", keys),
                Metric::counter("cache_hits", "Questions a cache answered", hits),
                Metric::counter("cache_misses", "Questions it did not", misses),
            ]
            .map(|measure| measure.with("cache", cache))
        });
        caches.chain(phases)
    }

    async fn group_measures(&self) -> Vec<Metric> {
        let catalog = self.catalog();
        let mut measures = Vec::new();
        for (database, totals) in self.cluster().group_totals().await {
            let Some(database) = catalog.database_by_id(database) else { continue };
            let tenant = catalog.tenant_by_id(database.tenant).map_or("", |tenant| &tenant.name);
            let labeled =
                |measure: Metric| measure.with("tenant", tenant).with("database", &database.name);
            let roles = [
                ("leader", totals.led),
                ("follower", totals.followed),
                ("leaderless", totals.leaderless),
            ];
            measures.extend(roles.map(|(role, count)| {
                let help = "Raft groups open on this node, by its part in them";
                labeled(Metric::gauge("raft_groups", help, count as f64)).with("role", role)
            }));
            let of = |name, help, value: u64| labeled(Metric::gauge(name, help, value as f64));
            measures.extend([
                of("raft_terms", "Terms of the groups added up: elections", totals.terms),
                of("raft_unapplied_entries", "Entries not applied here", totals.unapplied),
                of(
                    "raft_behind_entries",
                    "Entries that the slowest members of groups led here lack",
                    totals.behind,
                ),
            ]);
        }
        measures
    }

    fn wal_measures(&self) -> [Metric; 4] {
        let totals = self.cluster().wal_totals();
        let seconds = totals.sync_ns as f64 / 1e9;
        [
            Metric::counter("wal_syncs", "Groups made durable by one fsync", totals.syncs as f64),
            Metric::counter("wal_sync_seconds", "How long they took", seconds),
            Metric::counter("wal_requests", "Requests that were in them", totals.requests as f64),
            Metric::counter("wal_bytes", "Bytes that were in them", totals.bytes as f64),
        ]
    }

    async fn vnode_measures(&self) -> Vec<Metric> {
        let catalog = self.catalog();
        let mut sums: BTreeMap<(String, String), Files> = BTreeMap::new();
        for one in self.cluster().files_here().await {
            let Some(database) = catalog.database_by_id(one.database) else { continue };
            let tenant = catalog.tenant_by_id(database.tenant).map(|tenant| tenant.name.clone());
            let key = (tenant.unwrap_or_default(), database.name.clone());
            let sum = sums.entry(key).or_default();
            sum.vnodes += 1.0;
            sum.files += one.size.files as f64;
            sum.bytes += one.size.file_bytes as f64;
            sum.tombstones += one.size.tombstones as f64;
            sum.series += one.size.series as f64;
            sum.memcache += one.size.memcache_bytes as f64;
            sum.flushed += one.flushed_bytes as f64;
            sum.compacted += one.compacted_bytes as f64;
            sum.compactions += one.compactions as f64;
        }
        let mut measures = Vec::new();
        for ((tenant, database), sum) in sums {
            let labeled =
                |measure: Metric| measure.with("tenant", &tenant).with("database", &database);
            let of = |name, help, value| labeled(Metric::gauge(name, help, value));
            let since = |name, help, value| labeled(Metric::counter(name, help, value));
            measures.extend([
                of("vnodes_open", "Vnodes open on this node", sum.vnodes),
                of("tsm_files", "TSM files of open vnodes", sum.files),
                of("tsm_bytes", "Bytes of the TSM files of open vnodes", sum.bytes),
                of("tombstones", "Tombstones of open vnodes", sum.tombstones),
                of("series", "Series of open vnodes", sum.series),
                of("memcache_bytes", "Bytes of rows not yet in a file", sum.memcache),
                since("flushed_bytes", "Bytes flushed since vnodes were opened", sum.flushed),
                since("compacted_bytes", "Bytes compacted since vnodes were opened", sum.compacted),
                since("compactions", "Compactions since vnodes were opened", sum.compactions),
            ]);
        }
        measures
    }
}
