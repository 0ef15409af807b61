//! The plans for which some physical rules of DataFusion are sound. Those rules skip all other plans.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use expressions::rules::levels::{LEVELS_MAX, deepest_path, physical_levels};
use expressions::walk::Walk;

type Plan = Arc<dyn ExecutionPlan>;

/// How many copies of a column a filter may get on its way down through projections.
const COPIES_MAX: usize = 4_096;

/// Applies a rule only to the plans that pass a test.
#[derive(Debug)]
pub struct Only {
    rule: Box<dyn PhysicalOptimizerRule + Send + Sync>,
    test: fn(&Plan) -> bool,
}

impl Only {
    pub fn new(rule: impl PhysicalOptimizerRule + Send + Sync, test: fn(&Plan) -> bool) -> Self {
        Self { rule: Box::new(rule), test }
    }
}

impl PhysicalOptimizerRule for Only {
    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        if (self.test)(&plan) { self.rule.optimize(plan, options) } else { Ok(plan) }
    }

    fn name(&self) -> &str {
        self.rule.name()
    }

    fn schema_check(&self) -> bool {
        self.rule.schema_check()
    }
}

/// Tells that no total with FILTER reads another aggregation, whose statistics would be taken for its answer.
pub fn has_plain_totals(plan: &Plan) -> bool {
    !has_node(plan, |node| {
        node.downcast_ref::<AggregateExec>().is_some_and(|total| {
            total.mode().input_mode() == AggregateInputMode::Raw
                && total.group_expr().is_empty()
                && total.filter_expr().iter().any(Option::is_some)
                && has_node(total.input(), |below| below.is::<AggregateExec>())
        })
    })
}

/// Tells that no `min` or `max` reads a cast that changes the order of values.
///
/// DataFusion casts the extremes of the statistics. But of the integers up to 119, the greatest as
/// a string is '99'.
pub fn has_ordered_extremes(plan: &Plan) -> bool {
    let projects_reordered = |node: &Plan| {
        node.downcast_ref::<ProjectionExec>().is_some_and(|projection| {
            let schema = projection.input().schema();
            projection.expr().iter().any(|column| reorders(column.expr.as_ref(), &schema))
        })
    };
    !has_node(plan, |node| {
        let Some(total) = node.downcast_ref::<AggregateExec>() else { return false };
        let mut extremes =
            total.aggr_expr().iter().filter(|call| call.fun().is_descending().is_some());
        extremes.any(|call| {
            let schema = total.input_schema();
            call.expressions().iter().any(|argument| reorders(argument.as_ref(), &schema))
                || has_node(total.input(), projects_reordered)
        })
    })
}

/// Tells whether a chain of casts may change the order. Those that do so among times are functions
/// by now: see `opaque_casts`.
fn reorders(expr: &dyn PhysicalExpr, schema: &Schema) -> bool {
    let Some(cast) = expr.downcast_ref::<CastExpr>() else { return false };
    let is_quantity = |data_type: &DataType| data_type.is_numeric() || data_type.is_temporal();
    let target = cast.cast_type();
    let keeps_order =
        |source: DataType| source == *target || (is_quantity(&source) && is_quantity(target));
    !cast.expr().data_type(schema).is_ok_and(keeps_order) || reorders(cast.expr().as_ref(), schema)
}

/// Tells that no two columns of a node have the same name.
///
/// Pushing filters down looks columns up by name, so a filter of the second is applied to the first (DataFusion's issue
/// 25296). Projections are pushed down twice, the second time past filters that have one, which mixes the columns up.
pub fn has_distinct_names(plan: &Plan) -> bool {
    !has_node(plan, |node| {
        let mut seen = HashSet::new();
        !node.schema().fields().iter().all(|field| seen.insert(field.name().clone()))
    })
}

/// Tells that the projections on each path can be written into each other. The limit is generous, because most of their
/// expressions do not read each other.
pub fn has_shallow_projections(plan: &Plan) -> bool {
    let levels = |node: &Plan| {
        let list = node.downcast_ref::<ProjectionExec>().map_or(&[][..], ProjectionExec::expr);
        list.iter().map(|one| physical_levels(&one.expr)).max().unwrap_or(0)
    };
    deepest_path(plan, levels) <= 2 * LEVELS_MAX
}

/// Tells that filters can be pushed into a scan of files. All other scans got theirs from the logical plan.
pub fn can_filter_files(plan: &Plan) -> bool {
    let reads_files = |node: &Plan| {
        let scan = node.downcast_ref::<DataSourceExec>();
        scan.is_some_and(|scan| scan.data_source().is::<FileScanConfig>())
    };
    has_node(plan, reads_files)
        && has_distinct_names(plan)
        && copies(plan) <= COPIES_MAX
        && has_shallow_projections(plan)
}

/// Tells that each window reads one partition, and no other window.
///
/// Only then does a limit below it keep the rows that it needs. The partitions of a sort share one threshold, so each may
/// have gaps, and the rows that several frames look ahead are not added up.
pub fn has_lone_windows(plan: &Plan) -> bool {
    !has_node(plan, |node| {
        node.downcast_ref::<BoundedWindowAggExec>().is_some_and(|window| {
            window.input().output_partitioning().partition_count() > 1
                || has_node(window.input(), |below| below.is::<BoundedWindowAggExec>())
        })
    })
}

fn has_node(plan: &Plan, test: impl Fn(&Plan) -> bool) -> bool {
    plan.exists(|node| Ok(test(node))).unwrap_or(true)
}

/// Returns at most how many columns of a scan one column of a node is written out as.
fn copies(node: &Plan) -> usize {
    fn columns(expr: &Arc<dyn PhysicalExpr>) -> usize {
        usize::from(expr.is::<Column>()) + expr.children().into_iter().map(columns).sum::<usize>()
    }
    let list = node.downcast_ref::<ProjectionExec>().map_or(&[][..], ProjectionExec::expr);
    let own = list.iter().map(|item| columns(&item.expr)).fold(1, usize::max);
    own.saturating_mul(node.children().into_iter().map(copies).fold(1, usize::max))
}
