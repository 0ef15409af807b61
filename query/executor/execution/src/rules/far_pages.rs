//! A rule: `ORDER BY … LIMIT 10 OFFSET 2000000` sorts on disk where memory is short.
//!
//! For the first rows of an order DataFusion holds as many rows in memory as are asked for, those that are
//! skipped among them, and cannot spill them.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use expressions::walk::Walk;

/// The most rows of an order that are held in memory.
const HELD_MAX: usize = 100_000;

/// Sorts all rows where many of the first are asked for.
pub fn spill_large_offset(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    let rewrite = |node: Arc<dyn ExecutionPlan>| {
        let sort = node.downcast_ref::<SortExec>();
        let far = sort.and_then(|sort| Some((sort, sort.fetch().filter(|rows| *rows > HELD_MAX)?)));
        let Some((sort, rows)) = far else { return Ok(Transformed::no(node)) };
        let all = Arc::new(sort.with_fetch(None));
        Ok(Transformed::yes(Arc::new(LocalLimitExec::new(all, rows)) as _))
    };
    plan.transform_up(rewrite).data()
}
