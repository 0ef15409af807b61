//! A sequence as a table of one row, as `pg_dump` reads it.

use std::sync::Arc;

use cluster::Cluster;
use datafusion::arrow::array::{ArrayRef, BooleanArray, Int64Array};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{Session, TableProvider};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use model::TableSchema;

use crate::sequences::Sequences;

/// A sequence in a query.
#[derive(Debug)]
pub struct SequenceRow {
    /// Its definition.
    pub sequence: Arc<TableSchema>,
    /// The blocks of this node.
    pub sequences: Arc<Sequences>,
    /// The way to the store.
    pub cluster: Arc<Cluster>,
}

impl TableProvider for SequenceRow {
    fn schema(&self) -> SchemaRef {
        Arc::new(Schema::new(vec![
            Field::new("last_value", DataType::Int64, false),
            Field::new("log_cnt", DataType::Int64, false),
            Field::new("is_called", DataType::Boolean, false),
        ]))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_by!(plan_scan);
}

impl SequenceRow {
    fn plan_scan<'a>(
        &'a self,
        _: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _: &'a [Expr],
        _: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let (last, is_called) = self.sequences.state(&self.cluster, &self.sequence).await?;
            let columns: Vec<ArrayRef> = vec![
                Arc::new(Int64Array::from(vec![last])),
                Arc::new(Int64Array::from(vec![0])),
                Arc::new(BooleanArray::from(vec![is_called])),
            ];
            let row = RecordBatch::try_new(self.schema(), columns)?;
            Ok(MemorySourceConfig::try_new_exec(&[vec![row]], self.schema(), projection.cloned())?
                as Arc<dyn ExecutionPlan>)
        })
    }
}
