//! What there is on the server: databases, running queries, shards, the version; and KILL QUERY.
//! A shard group of InfluxDB is a bucket, and a shard is a replica set.

use std::sync::Arc;

use influxql::{Series, Value, format_go_duration, format_time};
use meta::{Bucket, Catalog, Database, RetentionPolicy};
use model::sqlstate;
use model::time::Span;
use runtime::access::Need;
use runtime::database::running::visible;
use session::Session;
use values::error::{Error, Result};

use super::listing;
use statements::running;

/// Returns the databases of the tenant that InfluxQL can name, the oldest first.
pub(crate) fn all_databases(session: &Session) -> Vec<Arc<Database>> {
    let catalog = session.catalog();
    let mut all: Vec<_> = catalog.databases(session.identity().tenant).cloned().collect();
    all.retain(|database| !database.is_retention_policy());
    all.sort_by_key(|database| database.id);
    all
}

pub(super) fn databases(session: &Session) -> Vec<Series> {
    let rows = all_databases(session).into_iter().map(|one| vec![one.name.as_str().into()]);
    vec![listing("databases", &["name"], rows)]
}

/// Lists the statements of all languages that run on this node.
pub(super) fn queries(session: &Session) -> Vec<Series> {
    let rows = visible(session.database(), session.identity()).into_iter().map(|one| {
        let elapsed = i64::try_from(one.since.elapsed().as_nanos()).unwrap_or(i64::MAX);
        let unit = [1_000_000_000, 1_000_000, 1_000].into_iter().find(|unit| elapsed >= *unit);
        vec![
            Value::Unsigned(one.id),
            one.text.shown.as_ref().into(),
            one.client.database.as_str().into(),
            format_go_duration(elapsed - elapsed % unit.unwrap_or(1)).into(),
            if one.token.is_cancelled() { "killed" } else { "running" }.into(),
        ]
    });
    vec![listing("", &["qid", "query", "database", "duration", "status"], rows)]
}

pub(super) fn kill(session: &Session, id: u64, host: &str) -> Result<()> {
    if !host.is_empty() {
        return Err(Error::unsupported("KILL QUERY … ON").hint("send it to that node"));
    }
    running::kill(session, id).map(drop).map_err(|error| match error.sqlstate {
        sqlstate::UNDEFINED_OBJECT => {
            Error::new(sqlstate::UNDEFINED_OBJECT, format!("no such query id: {id}"))
        }
        _ => error,
    })
}

pub(super) fn shards(session: &Session) -> Result<Vec<Series>> {
    const COLUMNS: [&str; 8] = [
        "id",
        "database",
        "retention_policy",
        "shard_group",
        "start_time",
        "end_time",
        "expiry_time",
        "owners",
    ];
    session.check(Need::Govern)?;
    let catalog = session.catalog();
    let series = all_databases(session).into_iter().map(|database| {
        let mut rows = Vec::new();
        for (policy, bucket) in buckets(&catalog, &database) {
            for set in &bucket.replica_sets {
                let mut row = bucket_row(&database, policy, &bucket);
                let group = std::mem::replace(&mut row[0], Value::Unsigned(set.id.0.into()));
                row.insert(3, group);
                let nodes: Vec<_> =
                    set.vnodes.iter().map(|vnode| vnode.node.0.to_string()).collect();
                row.push(nodes.join(",").into());
                rows.push(row);
            }
        }
        listing(&database.name, &COLUMNS, rows)
    });
    Ok(series.collect())
}

pub(super) fn shard_groups(session: &Session) -> Result<Vec<Series>> {
    session.check(Need::Govern)?;
    let (catalog, mut rows) = (session.catalog(), Vec::new());
    for database in all_databases(session) {
        let buckets = buckets(&catalog, &database).into_iter();
        rows.extend(buckets.map(|(policy, bucket)| bucket_row(&database, policy, &bucket)));
    }
    let columns = ["id", "database", "retention_policy", "start_time", "end_time", "expiry_time"];
    Ok(vec![listing("shard groups", &columns, rows)])
}

/// Lists the version and the clock; an empty `module` means both.
pub(super) fn diagnostics(session: &Session, module: &str) -> Vec<Series> {
    let version = concat!("CnosDB ", env!("CARGO_PKG_VERSION"));
    let mut all = vec![
        listing("build", &["Version"], [vec![version.into()]]),
        listing("system", &["currentTime"], [vec![format_time(session.now_ns(), None).into()]]),
    ];
    all.retain(|series| module.is_empty() || series.name == module);
    all
}

fn buckets<'a>(
    catalog: &'a Catalog,
    database: &Database,
) -> Vec<(RetentionPolicy<'a>, Arc<Bucket>)> {
    let of_policy = |policy: RetentionPolicy<'a>| {
        let buckets = catalog.buckets(policy.database.id, model::TimeRange::ALL);
        buckets.into_iter().map(move |bucket| (policy, bucket))
    };
    catalog.retention_policies(database).into_iter().flat_map(of_policy).collect()
}

fn bucket_row(database: &Database, policy: RetentionPolicy<'_>, bucket: &Bucket) -> Vec<Value> {
    let end = bucket.times.max.saturating_add(1);
    let expiry = match policy.database.options.ttl {
        Span::Infinite => end,
        Span::Ns(ttl) => end.saturating_add(ttl),
    };
    let mut row = vec![
        Value::Unsigned(bucket.id.0.into()),
        database.name.as_str().into(),
        policy.name.into(),
    ];
    row.extend([bucket.times.min, end, expiry].map(|time| format_time(time, None).into()));
    row
}
