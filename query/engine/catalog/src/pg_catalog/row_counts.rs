//! Fills `reltuples` and `n_live_tup`. Only a scan that reads such a column asks the nodes.
//!
//! A role that policies limit gets the values of a table that was never counted.

use std::sync::Arc;

use cluster::census::Census;
use datafusion::arrow::array::{AsArray, UInt64Array};
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{cast, is_not_null};
use datafusion::arrow::datatypes::{DataType, Int32Type, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::{ExecutionPlan, collect};
use futures::future::BoxFuture;

use super::objects::{TEMPORARY_OID, storage_id};
use super::{SystemCatalog, lookup};
use crate::sizes;

/// A system table whose first column has the OIDs of relations.
#[derive(Debug)]
struct RowCounts {
    system: Arc<SystemCatalog>,
    rows: Arc<dyn TableProvider>,
    column: &'static str,
    /// The count of a relation that stores nothing; `None` leaves the column as it is.
    when_empty: Option<u64>,
}

/// Returns a system table with its counts of rows, if it has such a column.
pub(super) fn added(
    system: &Arc<SystemCatalog>,
    name: &str,
    rows: Arc<dyn TableProvider>,
) -> Arc<dyn TableProvider> {
    let (column, when_empty) = match name {
        "pg_class" => ("reltuples", None),
        "pg_stat_all_tables" | "pg_stat_user_tables" => ("n_live_tup", Some(0)),
        _ => return rows,
    };
    Arc::new(RowCounts { system: Arc::clone(system), rows, column, when_empty })
}

impl RowCounts {
    fn filled(&self, batch: &RecordBatch, at: usize, census: &Census) -> Result<RecordBatch> {
        let (catalog, objects) = (self.system.catalog(), self.system.objects());
        let count = |oid: Option<i32>| {
            let oid = oid.filter(|oid| *oid < TEMPORARY_OID)?;
            if objects.owning(oid).is_some_and(|one| one.hides_statistics(&self.system, &catalog)) {
                return None;
            }
            let size = census.tables.get(&storage_id(&catalog, oid));
            size.map(|size| size.rows_count).or(self.when_empty)
        };
        let (oids, mut columns) =
            (cast(batch.column(0), &DataType::Int32)?, batch.columns().to_vec());
        let counts: UInt64Array = oids.as_primitive::<Int32Type>().iter().map(count).collect();
        columns[at] =
            zip(&is_not_null(&counts)?, &cast(&counts, columns[at].data_type())?, &columns[at])?;
        Ok(RecordBatch::try_new(batch.schema(), columns)?)
    }

    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move {
            let (at, mut rows) = (self.schema().index_of(self.column)?, Arc::clone(&self.rows));
            if projection.is_none_or(|read| read.contains(&at))
                && let Some(census) = sizes::estimates(&self.system).await
            {
                let batches =
                    collect(rows.scan(state, None, filters, None).await?, state.task_ctx()).await?;
                let batches = batches.iter().map(|batch| self.filled(batch, at, &census));
                rows = Arc::new(MemTable::try_new(
                    self.schema(),
                    vec![batches.collect::<Result<_>>()?],
                )?);
            }
            rows.scan(state, projection, filters, limit).await
        })
    }
}

impl TableProvider for RowCounts {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(lookup::pushdown(&self.schema(), filters))
    }

    execution::scan_by!(plan_scan);
}
