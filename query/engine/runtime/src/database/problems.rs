//! Lists whatever is stuck, rejects rows or holds back expiry, for `cluster_schema.problems` and a metric.
//!
//! Each row follows from the state of its subsystem, and goes with its cause.
//! Invariant: a subsystem that does not answer gives a row too, so an empty list means that all is well.

pub(super) mod findings;
pub(super) mod suspects;

use std::time::Duration;

use cluster::{Ailment, KeyRange};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use meta::{Catalog, Database, Formats, MissedName, NodeReport, ReaderReport, ReaderState, View};
use model::time::{HOUR_NS, MINUTE_NS};
use model::{DatabaseId, TableSchema, TenantId};
use ordinary_tables::key::space_prefix;
use stored_views::Store;
use stored_views::sealed::rejected_keys;

use super::QueryRuntime;
use super::metrics::Metric;
use findings::Search;

/// The columns of the view.
pub const COLUMNS: [&str; 6] = ["kind", "tenant_name", "database_name", "name", "state", "detail"];
/// How long the view waits for other nodes, and how long a scrape does.
const VIEW_TIMEOUT: Duration = Duration::from_secs(10);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
/// A scrape reads a table set that sleeps once in this time. The view always reads it.
const FINDING_AGE_MAX: Duration = Duration::from_secs(6 * 3_600);
/// A reader or a standby is behind from this lag on.
const LAG_NS_MAX: i64 = 15 * MINUTE_NS;
/// A sender cannot see whether its rejects were applied, so it reports them for this long.
const REJECTED_AGE_NS_MAX: i64 = HOUR_NS;
/// The table in which a subscription keeps the changes that it could not apply.
const CHANGES_REJECTS: &str = "cnosdb_changes_rejects";
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Failing,
    Lost,
    Behind,
    Rejecting,
    Held,
    Unknown,
}

struct Problem {
    kind: &'static str,
    /// Not needed beside a database.
    tenant: Option<TenantId>,
    database: Option<DatabaseId>,
    name: String,
    state: State,
    detail: String,
}

/// Returns the rows of the view.
pub fn lines(runtime: &QueryRuntime) -> BoxFuture<'_, Vec<Vec<String>>> {
    Box::pin(async move {
        let (all, catalog) = (find(runtime, VIEW_TIMEOUT, Duration::ZERO).await, runtime.catalog());
        let mut lines: Vec<_> = all.iter().map(|problem| problem.line(&catalog)).collect();
        lines.sort_unstable();
        lines
    })
}

/// Counts them by state, on the node that leads the catalog.
pub(super) async fn measures(runtime: &QueryRuntime) -> Vec<Metric> {
    if runtime.meta().leading_term().is_none() {
        return Vec::new();
    }
    let all = find(runtime, SCRAPE_TIMEOUT, FINDING_AGE_MAX).await;
    Vec::from(State::ALL.map(|state| {
        let count = all.iter().filter(|problem| problem.state == state).count();
        Metric::gauge("problems", "Rows of cluster_schema.problems", count as f64)
            .with("state", state.name())
    }))
}

impl State {
    const ALL: [Self; 6] =
        [Self::Failing, Self::Lost, Self::Behind, Self::Rejecting, Self::Held, Self::Unknown];

    fn name(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Lost => "lost",
            Self::Behind => "behind",
            Self::Rejecting => "rejecting",
            Self::Held => "held",
            Self::Unknown => "unknown",
        }
    }
}

impl Problem {
    fn new(kind: &'static str, name: impl ToString, state: State, detail: impl ToString) -> Self {
        Self {
            kind,
            tenant: None,
            database: None,
            name: name.to_string(),
            state,
            detail: detail.to_string(),
        }
    }

    fn within(self, database: Option<DatabaseId>) -> Self {
        Self { database, ..self }
    }

    fn line(&self, catalog: &Catalog) -> Vec<String> {
        let database = self.database.and_then(|id| catalog.database_by_id(id));
        let tenant =
            self.tenant.or(database.map(|it| it.tenant)).and_then(|id| catalog.tenant_by_id(id));
        let (tenant, database) =
            (tenant.map_or("", |it| &it.name), database.map_or("", |it| &it.name));
        [self.kind, tenant, database, &self.name, self.state.name(), &self.detail]
            .map(str::to_owned)
            .into()
    }
}

async fn find(runtime: &QueryRuntime, timeout: Duration, age_max: Duration) -> Vec<Problem> {
    let catalog = runtime.catalog();
    let search = Search::new(runtime, &catalog, age_max);
    let suspects = runtime.suspects.of(&catalog);
    let subsystems = [
        ask("node", timeout, of_nodes(runtime).boxed()),
        ask("reader", timeout, of_readers(runtime).boxed()),
        ask("hand-off", timeout, of_queues(runtime, &catalog).map(Ok).boxed()),
        ask("rejects", timeout, of_rejects(runtime, &catalog, &suspects, &search).boxed()),
        ask("rejects", timeout, of_late_rows(runtime, &catalog, &search).boxed()),
        ask("materialized view", timeout, of_views(runtime, &catalog, &search).map(Ok).boxed()),
        ask("cold storage", timeout, of_cold_storage(runtime, &catalog, &suspects).map(Ok).boxed()),
    ];
    let asked = join_all(subsystems).await.into_iter().flatten();
    asked
        .chain(of_health(runtime))
        .chain(suspects.iter().flat_map(|database| of_database(&catalog, database)))
        .chain(of_catalog(&catalog, runtime.now_ns()))
        .collect()
}

async fn ask(
    kind: &'static str,
    timeout: Duration,
    question: BoxFuture<'_, cluster::Result<Vec<Problem>>>,
) -> Vec<Problem> {
    let reason = match tokio::time::timeout(timeout, question).await {
        Ok(Ok(problems)) => return problems,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", timeout.as_secs()),
    };
    vec![Problem::new(kind, "", State::Unknown, reason)]
}

fn of_catalog(catalog: &Catalog, now_ns: i64) -> Vec<Problem> {
    let mut all = Vec::new();
    for schedule in catalog.schedules() {
        let it = &schedule.definition;
        let missed = catalog.missed_name(it).map(|MissedName { table, column }| {
            let name = column.as_ref().unwrap_or(table);
            format!("it names \"{name}\", which was renamed: create it again with the new name")
        });
        if let Some(error) = schedule.progress.error.as_ref().or(missed.as_ref())
            && is_in_use(catalog, it.database)
        {
            let problem = Problem::new(it.kind.name(), &it.name, State::Failing, error);
            all.push(Problem { tenant: Some(it.tenant), ..problem.within(it.database) });
        }
    }
    for role in catalog.users_and_roles().filter(|it| it.comment.starts_with(meta::RENAMED_ROLE)) {
        let detail = format!(
            "it was {}, because that name is taken: change your scripts, and then remove its \
             comment with COMMENT ON ROLE",
            role.comment
        );
        all.push(Problem {
            tenant: role.scope,
            ..Problem::new("role", &role.name, State::Held, detail)
        });
    }
    if let Some(standby) = catalog.standby() {
        let failure = standby.error.clone().map(|error| (State::Failing, error));
        let trouble = failure.or_else(|| lag(now_ns, standby.time_ns));
        all.extend(
            trouble.map(|(state, detail)| Problem::new("standby", &standby.store, state, detail)),
        );
    }
    all
}

/// Lists the ailments of nodes. It needs no leader of the catalog.
fn of_health(runtime: &QueryRuntime) -> impl Iterator<Item = Problem> {
    runtime.cluster().health.ailments().into_iter().map(|(node, ailment)| {
        let state = match ailment {
            Ailment::DiskFull => State::Rejecting,
            Ailment::DiskSlow | Ailment::LinksSlow | Ailment::Restoring => State::Behind,
            _ => State::Failing,
        };
        Problem::new("node", node, state, ailment)
    })
}

/// Lists what holds up the expiry of a database, the replicas that it lacks, and its old views.
fn of_database(catalog: &Catalog, database: &Database) -> Vec<Problem> {
    let mut all = Vec::new();
    for (table, hold) in database.expired.holds() {
        let option = if database.options.max_size_bytes.is_some() { "MAX_SIZE" } else { "TTL" };
        let name = table.and_then(|id| catalog.table_by_id(id)).map_or(option, |it| &it.name);
        all.push(Problem::new("expiry", name, State::Held, &hold.reason));
    }
    let count = cluster::short_sets_count(catalog, database.id);
    if count > 0 {
        let options = &database.options;
        let remedy = match options.is_resizing || catalog.follows_cluster(options) {
            true => "they grow while enough data nodes are ready",
            false => "run REPLICA GROW",
        };
        let detail = format!("{count} replica sets have too few replicas: {remedy}");
        all.push(Problem::new("replicas", "REPLICA", State::Behind, detail));
    } else if let Some(possible) = catalog.possible_replicas(database) {
        let present = catalog.replicas_of(database);
        let change = if database.options.wal_sync_off { "WAL_SYNC 'true' and " } else { "" };
        let detail = format!(
            "it has REPLICA {present}, and could have {possible}: set {change}REPLICA 'auto' by \
             ALTER DATABASE, or REPLICA {present} to keep that"
        );
        all.push(Problem::new("replicas", "REPLICA", State::Behind, detail));
    }
    // They are upgraded only once no node of the older release can run.
    if catalog.uses_formats(Formats::OWN.catalog) {
        all.extend(old_views(catalog, database).map(|view| {
            let detail = format!(
                "its query, which an older release stored, could not be upgraded yet: run it to \
                 see the error, and create it again: {}",
                sql::marks::unmarked(&view.definition)
            );
            Problem::new("view", &view.name, State::Held, detail)
        }));
    }
    all.into_iter().map(|problem| problem.within(Some(database.id))).collect()
}

/// Returns the views and snapshots whose query has the old rules.
fn old_views<'a>(catalog: &'a Catalog, database: &Database) -> impl Iterator<Item = &'a View> {
    let views = catalog.views_and_snapshots(database.id).map(|view| &**view);
    views.filter(|view| !view.external && sql::marks::is_outdated(&view.definition))
}

async fn of_nodes(runtime: &QueryRuntime) -> cluster::Result<Vec<Problem>> {
    let mut all = Vec::new();
    let health = &runtime.cluster().health;
    let ailments = health.ailments();
    for report in runtime.meta().nodes().await?.1 {
        let NodeReport { node, load, .. } = report;
        let is_silent = !report.was_heard_within(HEARTBEAT_AGE_MAX) || health.is_unreached(node);
        // A single node reports no ailments.
        let is_full = load.refuses_rows && !ailments.contains(&(node, Ailment::DiskFull));
        let troubles = [
            (is_silent, State::Failing, "it does not answer"),
            (is_full, State::Rejecting, "its disk is full"),
            (load.refuses_clients, State::Rejecting, "a port is full: raise its connections_max"),
            (load.failed_compactions > 0, State::Failing, "a compaction has failed: see its log"),
            (load.clock_in_doubt, State::Held, "nothing expires until ALTER SYSTEM CONFIRM CLOCK"),
        ];
        let present = troubles.into_iter().filter(|(is_present, ..)| *is_present);
        all.extend(present.map(|(_, state, detail)| Problem::new("node", node, state, detail)));
    }
    Ok(all)
}

async fn of_readers(runtime: &QueryRuntime) -> cluster::Result<Vec<Problem>> {
    let (now_ns, mut all) = (runtime.now_ns(), Vec::new());
    for ReaderReport { reader, oldest_unread_ns, .. } in runtime.meta().readers().await?.readers {
        let trouble = match (&reader.state, &reader.last_error) {
            (ReaderState::Lost(reason), _) => Some((State::Lost, reason.clone())),
            (_, Some(error)) => Some((State::Failing, error.clone())),
            _ => oldest_unread_ns.and_then(|time_ns| lag(now_ns, time_ns)),
        };
        let note: serde_json::Value = serde_json::from_str(&reader.note).unwrap_or_default();
        let rejected_ns = note["position"]["rejected_ns"].as_i64();
        let rejects =
            rejected_ns.filter(|time_ns| now_ns - time_ns < REJECTED_AGE_NS_MAX).map(|_| {
                let detail =
                    "it has caused rejects within the last hour: see cnosdb_changes_rejects";
                (State::Rejecting, detail.to_owned())
            });
        let database =
            reader.databases.filter(|ids| ids.len() == 1).and_then(|mut ids| ids.pop_first());
        for (state, detail) in trouble.into_iter().chain(rejects) {
            let problem = Problem::new(reader.name.kind.name(), &reader.name.name, state, detail);
            all.push(Problem { tenant: reader.name.tenant, ..problem.within(database) });
        }
    }
    Ok(all)
}

/// Finds the acknowledged writes that no query sees yet.
async fn of_queues(runtime: &QueryRuntime, catalog: &Catalog) -> Vec<Problem> {
    let queues = runtime.cluster().handed_off().await.into_iter().map(|queue| {
        let (set, found) = (queue.replica_set, catalog.replica_set(queue.replica_set));
        let detail = format!("writes wait on node {} for a majority", queue.node);
        Problem::new("hand-off", format!("replica set {set}"), State::Behind, detail)
            .within(found.map(|(bucket, _)| bucket.database))
    });
    queues.collect()
}

/// Finds the tables of rejects that have rows.
async fn of_rejects(
    runtime: &QueryRuntime,
    catalog: &Catalog,
    suspects: &[&Database],
    search: &Search<'_>,
) -> cluster::Result<Vec<Problem>> {
    let (mut tables, mut all) = (Vec::new(), Vec::new());
    for database in suspects {
        let table = catalog.relation(database.id, CHANGES_REJECTS);
        tables.extend(
            table.map(|table| (table, "correct their cause and run APPLY REJECTS, or delete them")),
        );
    }
    for source in catalog.sources() {
        let name = format!("{}_rejects", source.definition.name);
        let table = source.definition.database.and_then(|id| catalog.relation(id, &name));
        tables.extend(table.map(|table| (table, "delete them once they are dealt with")));
    }
    for (table, remedy) in tables {
        let Some(ordinary) = table.ordinary().filter(|_| is_in_use(catalog, Some(table.database)))
        else {
            continue;
        };
        let rows = KeyRange::prefix(&space_prefix(table.id, ordinary.rows));
        let detail = format!("the table has rows: {remedy}");
        all.extend(of_rejected_keys(runtime, search, table, rows, detail).await?);
    }
    Ok(all)
}

/// Finds the materialized views that keep late rows which they have left out.
async fn of_late_rows(
    runtime: &QueryRuntime,
    catalog: &Catalog,
    search: &Search<'_>,
) -> cluster::Result<Vec<Problem>> {
    let views = catalog.materialized_views();
    let mut tables: Vec<_> = views.filter_map(|view| catalog.sealed_of(view)).collect();
    tables.retain(|table| is_in_use(catalog, Some(table.database)));
    let mut all = Vec::new();
    for table in tables {
        let Some(keys) = rejected_keys(table) else { continue };
        let detail = "its view has left out late rows, which it keeps as the kind 'rejected': delete those once they are dealt with";
        all.extend(of_rejected_keys(runtime, search, table, keys, detail.to_owned()).await?);
    }
    Ok(all)
}

/// Returns a problem if a table has a row within some keys.
async fn of_rejected_keys(
    runtime: &QueryRuntime,
    search: &Search<'_>,
    table: &TableSchema,
    keys: KeyRange,
    detail: String,
) -> cluster::Result<Option<Problem>> {
    let read: BoxFuture<'_, cluster::Result<_>> = Box::pin(async move {
        let snapshot = runtime.cluster().table_snapshot(table.database, None).await?;
        Ok((!snapshot.scan(&keys, 1).await?.entries.is_empty()).then_some(detail))
    });
    Ok(search.examine(table.id, read).await?.map(|detail| {
        Problem::new("rejects", &table.name, State::Rejecting, detail).within(Some(table.database))
    }))
}

async fn of_cold_storage(
    runtime: &QueryRuntime,
    catalog: &Catalog,
    suspects: &[&Database],
) -> Vec<Problem> {
    if catalog.bases().next().is_none() && suspects.iter().all(|it| it.cold.store.is_none()) {
        return Vec::new();
    }
    let errors = runtime.cold().last_errors().await;
    let failure = |name, error| Problem::new("cold storage", name, State::Failing, error);
    let moves = errors.moves.into_iter().map(|(set, error)| {
        let database = catalog.replica_set(set).map(|(bucket, _)| bucket.database);
        failure(format!("replica set {set}"), error).within(database)
    });
    let removals =
        errors.removals.into_iter().map(|(base, error)| failure(format!("base {base}"), error));
    moves.chain(removals).collect()
}

fn is_in_use(catalog: &Catalog, database: Option<DatabaseId>) -> bool {
    database.is_none_or(|id| catalog.database_by_id(id).is_some_and(|it| it.drop_at.is_none()))
}

fn lag(now_ns: i64, reached_ns: i64) -> Option<(State, String)> {
    let lag_ns = now_ns.saturating_sub(reached_ns);
    (lag_ns >= LAG_NS_MAX)
        .then(|| (State::Behind, format!("it is {} minutes behind", lag_ns / MINUTE_NS)))
}

async fn of_views(runtime: &QueryRuntime, catalog: &Catalog, search: &Search<'_>) -> Vec<Problem> {
    let mut views: Vec<_> = catalog.materialized_views().collect();
    views.retain(|view| {
        catalog.table_bucket(view.database).is_some() && is_in_use(catalog, Some(view.database))
    });
    let mut all = Vec::new();
    for view in views {
        let read = async move {
            let store = Store::open(runtime.cluster(), view).await;
            store.map(|store| store.status().last_error.clone())
        };
        let found = match search.examine(view.id, Box::pin(read)).await {
            Ok(error) => error.map(|error| (State::Failing, error)),
            Err(error) => Some((State::Unknown, error.to_string())),
        };
        all.extend(found.map(|(state, detail)| {
            Problem::new("materialized view", &view.name, state, detail).within(Some(view.database))
        }));
    }
    all
}
