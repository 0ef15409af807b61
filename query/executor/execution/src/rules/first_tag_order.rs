//! A rule: `ORDER BY host, time` needs no sort where no two series have the same host.
//!
//! Rows come by all tags, then time. Tables often have one tag that names the source and others that describe it.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use expressions::walk::Walk;

use crate::plan_nodes::recomputed;
use crate::scan::TskvScanExec;

/// Removes sorts by the first tag and the time, where rows come in that order.
pub fn use_tag_order(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    let rewrite = |node: Arc<dyn ExecutionPlan>| {
        let sort = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_none());
        if let Some(sort) = sort
            && let Some(input) = by_first_tag(sort.input())
            && input.output_partitioning().partition_count()
                == node.output_partitioning().partition_count()
            && input.equivalence_properties().ordering_satisfy(sort.expr().clone())?
        {
            return Ok(Transformed::yes(input));
        }
        Ok(Transformed::no(node))
    };
    plan.transform_up(rewrite).data()
}

/// Returns a scan, or a filter of one, that declares the shorter order.
fn by_first_tag(node: &Arc<dyn ExecutionPlan>) -> Option<Arc<dyn ExecutionPlan>> {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let input = by_first_tag(filter.input())?;
        return Arc::clone(node).replace_children(vec![input], recomputed()).ok();
    }
    // Sorting few rows costs nothing, and their plan then fits other constants too.
    let scan = node.downcast_ref::<TskvScanExec>().filter(|scan| !scan.is_small())?;
    Some(Arc::new(scan.by_first_tag()?))
}
