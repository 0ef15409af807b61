//! `cluster_schema.disk_usage`: the parts of each node's data directory, which add up to `du`.

use std::collections::BTreeMap;

use cluster::census::{DirectoryUsage, directories};
use datafusion::arrow::record_batch::RecordBatch;
use model::TenantId;
use runtime::database::QueryRuntime;
use values::error::Result;
use values::pg_type::{INT8, TEXT};

use crate::pg_catalog::rows::{Rows, SystemTable};

/// A name and a description.
type Part = (&'static str, &'static str);

const COLUMNS: [(&str, i32); 5] =
    [("node_id", INT8), ("part", TEXT), ("tenant", TEXT), ("bytes", INT8), ("description", TEXT)];
const TABLES: Part = ("tables", "Rows and indexes. usage_schema.tables lists them.");
const DROPPED: Part =
    ("dropped tables", "Dropped tables that are not freed yet, and unfinished copies.");
const OVERHEAD: Part = (
    "bucket overhead",
    "Directories, partly filled blocks, unread changes, and files being written.",
);
const UNKNOWN: Part = ("unknown", "The node does not answer.");

pub(super) async fn usage(runtime: &QueryRuntime) -> Result<RecordBatch> {
    let nodes = directories(runtime.cluster()).await;
    let (catalog, table) = (runtime.catalog(), SystemTable::of("disk_usage", &COLUMNS));
    let mut rows = Rows::new(&table);
    for (node, usage) in nodes {
        let Some(usage) = usage else {
            rows.add([
                ("node_id", node.0.into()),
                ("part", UNKNOWN.0.into()),
                ("description", UNKNOWN.1.into()),
            ]);
            continue;
        };
        for ((tenant, (part, description)), bytes) in parts(&usage) {
            let tenant = tenant.and_then(|id| catalog.tenant_by_id(id)).map(|tenant| &tenant.name);
            rows.add_all([
                node.0.into(),
                part.into(),
                tenant.into(),
                bytes.into(),
                description.into(),
            ]);
        }
    }
    rows.finish()
}

fn parts(usage: &DirectoryUsage) -> BTreeMap<(Option<TenantId>, Part), u64> {
    let mut parts = BTreeMap::new();
    for (name, bytes) in &usage.entries {
        let Ok(tenant) = name.parse().map(TenantId) else {
            *parts.entry((None, part_of(name))).or_default() += bytes;
            continue;
        };
        // A file system that compresses allocates less than the files' lengths.
        let mut left = *bytes;
        for (part, sums) in [(TABLES, &usage.tables), (DROPPED, &usage.dropped)] {
            let own = left.min(sums.get(&tenant).copied().unwrap_or(0));
            parts.insert((Some(tenant), part), own);
            left -= own;
        }
        parts.insert((Some(tenant), OVERHEAD), left);
    }
    parts.retain(|_, bytes| *bytes > 0);
    parts
}

/// The names are those of docs/formats/data_directory.md.
fn part_of(entry: &str) -> Part {
    match entry.split('.').next().unwrap_or_default() {
        "wal" => ("write-ahead log", "Recent writes. storage.wal_segments_max limits it."),
        "reserve" => ("reserve", "Room for deletes on a full disk: storage.reserve_bytes."),
        "meta" => ("catalog", "Definitions of tables, users and buckets."),
        "cold-cache" => ("cold cache", "Blocks that were read from cold stores."),
        "spill" => ("temporary files", "Large running queries and transactions."),
        "hand_off" => ("waiting writes", "cluster_schema.hand_off lists them."),
        "files" => ("files", "Users' exports and files to import."),
        "audit" => ("audit log", "Logins and changes of definitions."),
        "history" => ("history", "Slow statements and a week of metrics."),
        "daily_usage" => ("daily usage", "The days of usage_schema.daily."),
        "restore" => ("restore", "A restore that has not finished."),
        "quarantine" | "removed" => {
            ("set aside", "The directories quarantine and removed, which only you delete.")
        }
        _ => ("other", "The node's identity and counters, and files that are not the server's."),
    }
}
