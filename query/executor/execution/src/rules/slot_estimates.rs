//! A rule: estimates the rows of a filter that compares a column with a slot, as for a constant.
//!
//! DataFusion takes a fifth of all rows to pass what it does not know. A cached plan would then
//! build its hash tables of other sides than the plan of the same query with its constants.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use expressions::walk::Walk;

use crate::plan_nodes::{index_of, statistics};
use crate::plan_template::is_slot;

/// Gives such filters the selectivity of one of the column's values.
pub fn estimate_filters(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    let estimate = |node: Arc<dyn ExecutionPlan>| {
        if let Some(filter) = node.downcast_ref::<FilterExec>()
            && let Some(percent) = percent_passing(filter)
        {
            let filter = filter.clone().with_default_selectivity(percent)?;
            return Ok(Transformed::yes(Arc::new(filter) as _));
        }
        Ok(Transformed::no(node))
    };
    plan.transform_up(estimate).data()
}

fn percent_passing(filter: &FilterExec) -> Option<u8> {
    let values_count = |column: usize| {
        let input = statistics(filter.input())?;
        input.column_statistics.get(column)?.distinct_count.get_value().copied()
    };
    let columns = split_conjunction(filter.predicate()).into_iter().filter_map(equal_to_slot);
    let most = columns.filter_map(values_count).max()?;
    u8::try_from(100_usize.div_ceil(most.max(1))).ok()
}

fn equal_to_slot(condition: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let equality = condition.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Eq)?;
    let column = |one, other| index_of(one).filter(|_| is_slot(other));
    column(equality.left(), equality.right()).or_else(|| column(equality.right(), equality.left()))
}
