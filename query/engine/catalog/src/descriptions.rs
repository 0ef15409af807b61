//! What the catalog holds in words, for SHOW and for the system schemas.

use meta::{Catalog, Database, PlacementPolicy};
use model::size::bytes_in_words;
use model::time::{Span, exact_span};

/// Writes an instant.
pub fn time_text(ns: i64) -> String {
    use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
    timestamp_ns_to_datetime(ns).map_or_else(|| ns.to_string(), |time| time.to_string())
}

/// What a database is told to do, as columns.
pub const OPTIONS: [&str; 15] = [
    "ttl",
    "shard",
    "vnode_duration",
    "replica",
    "precision",
    "max_memcache_size",
    "memcache_partitions",
    "wal_max_file_size",
    "wal_sync",
    "strict_write",
    "max_cache_readers",
    "windows",
    "downsample",
    "max_size",
    "max_future",
];

/// Returns the values of [`OPTIONS`].
pub fn option_values(catalog: &Catalog, database: &Database) -> Vec<String> {
    let options = &database.options;
    vec![
        exact_span(options.ttl),
        format!("{}{}", options.shards, if options.auto_shards { " (auto)" } else { "" }),
        exact_span(Span::Ns(options.vnode_duration_ns)),
        catalog.replicas_of(database).to_string(),
        options.precision.sql().to_owned(),
        options.max_memcache_bytes.map(bytes_in_words).unwrap_or_default(),
        options.memcache_partitions.unwrap_or(1).to_string(),
        options.wal_max_file_bytes.map(bytes_in_words).unwrap_or_default(),
        (!options.wal_sync_off).to_string(),
        options.strict_write.to_string(),
        options.max_cache_readers.map(|count| count.to_string()).unwrap_or_default(),
        if options.windows_off { "off" } else { "on" }.to_owned(),
        options.downsample.to_string(),
        options.max_size_bytes.map_or_else(|| "off".to_owned(), bytes_in_words),
        options.max_future_ns.map_or_else(|| "off".to_owned(), |ns| exact_span(Span::Ns(ns))),
    ]
}

/// Columns of SHOW PLACEMENT POLICIES, as the original's system table has them.
pub const POLICY_COLUMNS: [&str; 5] = ["name", "type", "dc", "rack", "in_use_dbs"];

/// Returns a policy in the words of [`POLICY_COLUMNS`].
pub fn policy_in_words(catalog: &Catalog, policy: &PlacementPolicy) -> Vec<String> {
    let users = catalog.all_databases().filter(|one| one.options.placement == Some(policy.id));
    let users = users.filter_map(|database| {
        let tenant = catalog.tenant_by_id(database.tenant)?;
        Some(format!("{}.{}", tenant.name, database.name))
    });
    let terms = &policy.terms;
    vec![
        policy.name.clone(),
        terms.rule.sql().to_owned(),
        terms.data_centers.join(","),
        terms.racks.join(","),
        users.collect::<Vec<_>>().join(","),
    ]
}

/// Returns the kind of a table, as the manual names it.
pub fn table_kind(catalog: &Catalog, table: &model::TableSchema) -> &'static str {
    match table.ordinary() {
        _ if catalog.role_of(table).is_of_view() => "materialized view",
        Some(_) => "ordinary table",
        None if table.hypertable().is_some() => "hypertable",
        None => "series table",
    }
}
