//! `usage_schema.daily`: what each tenant has used on each day, in the whole cluster.

use datafusion::arrow::record_batch::RecordBatch;
use model::TenantId;
use model::time::{DAY_NS, SECOND_NS};
use runtime::database::QueryRuntime;
use runtime::database::usage::daily::report;
use values::error::Result;
use values::pg_type::{DATE, FLOAT8, INT8, TEXT};

use crate::pg_catalog::rows::{Rows, SystemTable};

const COLUMNS: [(&str, i32); 9] = [
    ("day", DATE),
    ("tenant", TEXT),
    ("cpu_seconds", FLOAT8),
    ("rows_written", INT8),
    ("bytes_written", INT8),
    ("rows_read", INT8),
    ("bytes_read", INT8),
    ("bytes_stored", INT8),
    ("missing_nodes", TEXT),
];

/// Returns the rows of one tenant, or of all.
pub(super) async fn usage(runtime: &QueryRuntime, tenant: Option<TenantId>) -> Result<RecordBatch> {
    let report = report(runtime, tenant).await;
    let missing: Vec<String> = report.missing_nodes.iter().map(ToString::to_string).collect();
    let missing = (!missing.is_empty()).then(|| missing.join(", "));
    let columns = SystemTable::of("daily", &COLUMNS);
    let mut rows = Rows::new(&columns);
    for ((day, _), usage) in &report.rows {
        let date = chrono::DateTime::from_timestamp_nanos(day.saturating_mul(DAY_NS)).date_naive();
        rows.add_all([
            date.to_string().into(),
            (&usage.name).into(),
            (usage.cpu_ns as f64 / SECOND_NS as f64).into(),
            usage.rows_written.into(),
            usage.bytes_written.into(),
            usage.rows_read.into(),
            usage.bytes_read.into(),
            usage.bytes_stored.into(),
            missing.clone().into(),
        ]);
    }
    rows.finish()
}
