//! Scans for a materialized view that had sealed nothing when its query was planned.
//!
//! Such a plan reads only the table. A subquery that opens a bucket after the first seal would miss the sealed rows.

use std::sync::Arc;

use cluster::Cluster;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use expressions::walk::WalkPlan;
use meta::View;
use model::{TableId, sqlstate};
use values::error::Error;

use crate::table::{ReadOptions, ReadTable, TskvTable};

/// Makes the scans in the plan of a view fail if they may miss rows that it seals later.
///
/// # Errors
/// None that is known.
pub fn guard_scans(plan: LogicalPlan, view: TableId) -> Result<LogicalPlan> {
    let guarded = plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        let Some(mut table) = TskvTable::of_scan(scan) else { return Ok(Transformed::no(node)) };
        table.table.unsealed_view = Some(view);
        let source = provider_as_source(Arc::new(table));
        Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..scan.clone() })))
    });
    guarded.data()
}

/// Returns the error of a plan that is older than the first seal of a view.
pub fn first_seal(view: &View) -> Error {
    let message = format!(
        "the first rows of materialized view \"{}\" expired meanwhile: run the statement again",
        view.name
    );
    Error::new(sqlstate::SERIALIZATION_FAILURE, message)
}

impl ReadTable {
    /// Checks a scan that was just opened.
    pub(super) async fn check_unsealed(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
    ) -> Result<()> {
        let both = self.unsealed_view.zip(options.context.as_ref());
        let Some((id, context)) = both.filter(|(_, context)| context.view.has_late_moments())
        else {
            return Ok(());
        };
        let (then, now) = (context.view.catalog(), context.view.newest_catalog(cluster).await);
        match now.view_by_id(id).filter(|view| now.has_sealed_since(&then, view)) {
            Some(view) => Err(first_seal(view).into()),
            None => Ok(()),
        }
    }
}
