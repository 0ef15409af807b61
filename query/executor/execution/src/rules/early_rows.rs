//! A rule: below a join of which few rows are wanted, filters hand on each batch at once.
//!
//! A filter gathers a full batch before it gives one. If few rows pass, it has by then read a table
//! whose first row would have answered an `EXISTS`.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};

/// For more rows, full batches are worth the wait.
const ROWS_WANTED_MAX: usize = 1_024;

/// Keeps the filters on the probe side of such a join from gathering rows.
pub fn pass_rows_early(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    hastened(plan, false)
}

fn hastened(mut plan: Arc<dyn ExecutionPlan>, is_awaited: bool) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(filter) = plan.downcast_ref::<FilterExec>().filter(|_| is_awaited) {
        // Larger batches pass as they are.
        plan = Arc::new(filter.with_batch_size(1)?);
    }
    let awaits = |side: usize| match plan.is::<HashJoinExec>() {
        true => side == 1 && plan.fetch().is_some_and(|rows| rows <= ROWS_WANTED_MAX),
        false => is_awaited && (plan.is::<ProjectionExec>() || plan.is::<CooperativeExec>()),
    };
    let children = plan.children().into_iter().enumerate();
    let children = children.map(|(side, child)| hastened(Arc::clone(child), awaits(side)));
    let children = children.collect::<Result<_>>()?;
    replace_children_if_necessary(plan, children)
}
