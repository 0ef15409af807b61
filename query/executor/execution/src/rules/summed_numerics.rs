//! A rule: a scan need not convert the stored texts of free numerics that are only summed or counted.
//!
//! Invariant: no expression between the scan and the aggregation looks at such a column.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{Partitioning, PhysicalExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use expressions::registry::{self, PartialState};
use expressions::walk::Walk;
use values::numeric::arrays::is_free;

use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Tells the scans below such aggregations.
pub fn pass_texts(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let rewrite = |node: Plan| {
        let applies = node.downcast_ref::<AggregateExec>().is_some_and(takes_texts);
        Ok(applies
            .then(|| over_texts(&node))
            .flatten()
            .map_or(Transformed::no(node), Transformed::yes))
    };
    plan.transform_up(rewrite).data()
}

fn takes_texts(aggregate: &AggregateExec) -> bool {
    let input = aggregate.input();
    let fits = |function: &Arc<AggregateFunctionExpr>| {
        let state = registry::aggregate(function.fun()).state;
        let sums = matches!(state, PartialState::NumericMoments { .. } | PartialState::Count);
        let fits = |argument: &Arc<dyn PhysicalExpr>| {
            (sums && !function.is_distinct() && argument.is::<Column>())
                || ignores_numerics(argument, input)
        };
        function.order_bys().is_empty() && function.expressions().iter().all(fits)
    };
    let keys = aggregate.group_expr().expr().iter().map(|(key, _)| key);
    let mut others = keys.chain(aggregate.filter_expr().iter().flatten());
    matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single)
        && input.schema().fields().iter().any(|field| is_free(field.data_type()))
        && aggregate.aggr_expr().iter().all(fits)
        && others.all(|expr| ignores_numerics(expr, input))
}

fn ignores_numerics(expr: &Arc<dyn PhysicalExpr>, input: &Plan) -> bool {
    let schema = input.schema();
    let is_other = |column: &Column| column.data_type(&schema).is_ok_and(|form| !is_free(&form));
    collect_columns(expr).iter().all(is_other)
}

fn over_texts(node: &Plan) -> Option<Plan> {
    let input = node.children().pop()?;
    let input: Plan = match input.downcast_ref::<TskvScanExec>() {
        Some(scan) => Arc::new(scan.clone().with_numeric_texts()),
        None if passes_texts(input) => over_texts(input)?,
        None => return None,
    };
    replace_children_if_necessary(Arc::clone(node), vec![input]).ok()
}

fn passes_texts(node: &Plan) -> bool {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return ignores_numerics(filter.predicate(), filter.input());
    }
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        let mut exprs = projection.expr().iter().map(|item| &item.expr);
        return exprs.all(|expr| expr.is::<Column>() || ignores_numerics(expr, projection.input()));
    }
    let exchange = node.downcast_ref::<RepartitionExec>();
    matches!(exchange.map(RepartitionExec::partitioning), Some(Partitioning::RoundRobinBatch(_)))
}
