//! System tables with columns of SQL text. Only a scan that reads such a column pays for the deparser.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use deparser::Style;
use futures::future::BoxFuture;

use super::Texts;
use crate::pg_catalog::lookup;
use crate::pg_catalog::names::CatalogNames;

/// The tables of `pg_catalog` and `information_schema`, and their columns, that the deparser writes.
const TEXT_COLUMNS: [(&str, &[&str]); 9] = [
    ("check_constraints", &["check_clause"]),
    ("columns", &["column_default", "generation_expression"]),
    ("parameters", &["parameter_default"]),
    ("pg_indexes", &["indexdef"]),
    ("pg_matviews", &["definition"]),
    ("pg_policies", &["qual", "with_check"]),
    ("pg_views", &["definition"]),
    ("triggers", &["action_condition"]),
    ("views", &["view_definition"]),
];

/// It may leave out the rows that the conditions refuse.
type MakeRows = dyn Fn(&Texts<'_>, &[Expr]) -> Result<Vec<RecordBatch>> + Send + Sync;

/// A table whose rows are made when it is scanned.
pub(crate) struct OnDemand {
    pub(crate) names: CatalogNames,
    pub(crate) schema: SchemaRef,
    pub(crate) text_columns: &'static [&'static str],
    /// Its rows with the stored texts, if they are cached.
    pub(crate) cached: Option<Arc<dyn TableProvider>>,
    pub(crate) make_rows: Box<MakeRows>,
}

/// Returns the columns of a table that a session is shown otherwise than they are stored.
pub(crate) fn text_columns(table: &str) -> Option<&'static [&'static str]> {
    TEXT_COLUMNS.into_iter().find(|(name, _)| *name == table).map(|(_, columns)| columns)
}

impl OnDemand {
    fn rows(
        &self,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
    ) -> Result<Arc<dyn TableProvider>> {
        let is_text =
            |at: &usize| self.text_columns.contains(&self.schema.field(*at).name().as_str());
        let reads_text =
            !self.text_columns.is_empty() && projection.is_none_or(|read| read.iter().any(is_text));
        let texts = match &self.cached {
            _ if reads_text => Texts::new(&self.names, Style::default()),
            Some(cached) => return Ok(Arc::clone(cached)),
            None => Texts::stored(&self.names),
        };
        Ok(Arc::new(MemTable::try_new(
            Arc::clone(&self.schema),
            vec![(self.make_rows)(&texts, filters)?],
        )?))
    }

    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move {
            self.rows(projection, filters)?.scan(state, projection, filters, limit).await
        })
    }
}

impl fmt::Debug for OnDemand {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("OnDemand").field(&self.text_columns).finish()
    }
}

impl TableProvider for OnDemand {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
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
