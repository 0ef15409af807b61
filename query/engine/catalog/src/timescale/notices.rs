//! The notices that tell where an answer about storage is not TimescaleDB's.
//!
//! A view of `timescaledb_information` gives one only to a query that reads a column which it concerns.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{MemTable, Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use execution::table::context::ScanContext;
use futures::future::BoxFuture;
use model::hypertable::Hypertable;
use table_definitions::listed_options::{Dimension, OrderKey};

/// For the chunks of a hypertable with further dimensions.
pub const UNDIVIDED: &str =
    "only the time divides chunks in CnosDB: each chunk has all partitions of the other dimensions";
/// For the state and the statistics of compression.
pub const COMPRESSED: &str = "CnosDB compresses all rows as it stores them: each chunk counts as compressed, has the layout of its table, and has no size before compression";
/// For the chunks and the size of a continuous aggregate.
pub const NO_MATERIALIZATION: &str = "a continuous aggregate has no hypertable of its own in CnosDB: only the windows whose rows have expired have chunks and a size";
/// For a hypertable without options of compression.
pub const NOT_ENABLED: &str = "CnosDB compresses all rows, but lists compression only for a hypertable with the option columnstore, segmentby or orderby";
const NO_CREATION_TIME: &str = "chunk_creation_time is NULL: CnosDB does not record it";
const NO_SPARSE_INDEXES: &str = "index is NULL: CnosDB has no sparse indexes to configure";
const NO_MERGES: &str = "compress_interval_length is NULL: CnosDB merges no chunks";
const ALWAYS_CURRENT: &str = "materialized_only and compression_enabled do not follow their options: a continuous aggregate is always current and compressed in CnosDB";
pub(super) const AS_WRITTEN: &str = "a view_definition has the query as it was written, because CnosDB lacks PostgreSQL's spelling of it";

/// A notice with the column that it concerns, or with `None` if it concerns the rows.
pub(super) type ColumnNotice = (Option<&'static str>, &'static str);

/// The rows of a view with its notices.
#[derive(Debug)]
pub(super) struct RowsWithNotices {
    pub(super) rows: MemTable,
    pub(super) notices: BTreeSet<ColumnNotice>,
}

/// Returns the notices for the rows that a view has of a hypertable.
pub(super) fn of_view(view: &str, table: &Hypertable) -> Vec<ColumnNotice> {
    let is_divided = !Dimension::all_of(table).is_empty();
    let has_option = |end: &str| table.options.keys().any(|name| name.ends_with(end));
    match view {
        "hypertables" => {
            let unset = (!super::asks_for_compression(table))
                .then_some((Some("compression_enabled"), NOT_ENABLED));
            unset.into_iter().chain(is_divided.then_some((Some("num_chunks"), UNDIVIDED))).collect()
        }
        "chunks" => {
            [(Some("is_compressed"), COMPRESSED), (Some("chunk_creation_time"), NO_CREATION_TIME)]
                .into_iter()
                .chain(is_divided.then_some((None, UNDIVIDED)))
                .collect()
        }
        "continuous_aggregates" => vec![
            (Some("materialized_only"), ALWAYS_CURRENT),
            (Some("compression_enabled"), ALWAYS_CURRENT),
            (Some("materialization_hypertable_schema"), NO_MATERIALIZATION),
            (Some("materialization_hypertable_name"), NO_MATERIALIZATION),
        ],
        _ if view.starts_with("chunk_") => vec![(None, COMPRESSED)],
        _ if view.starts_with("hypertable_") => {
            let has_indexes = has_option("index") || !OrderKey::all_of(table).is_empty();
            let merges =
                has_option("interval").then_some((Some("compress_interval_length"), NO_MERGES));
            merges
                .into_iter()
                .chain(has_indexes.then_some((Some("index"), NO_SPARSE_INDEXES)))
                .collect()
        }
        _ => Vec::new(),
    }
}

impl RowsWithNotices {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        let schema = self.rows.schema();
        let is_read = |name: &str| {
            projection.is_none_or(|read| read.iter().any(|at| schema.field(*at).name() == name))
        };
        if let Some(scans) = state.config().get_extension::<ScanContext>() {
            for (_, text) in self.notices.iter().filter(|(column, _)| column.is_none_or(is_read)) {
                scans.notices.add_late((*text).to_owned());
            }
        }
        self.rows.scan(state, projection, filters, limit)
    }
}

impl TableProvider for RowsWithNotices {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    execution::scan_by!(plan_scan);
}
