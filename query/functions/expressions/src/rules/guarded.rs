//! Optimizer rules of DataFusion that skip the nodes which they would rewrite wrongly.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Filter, LogicalPlan, Operator};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::barrier::Barrier;
use crate::gap_fill::GapFill;
use crate::rules::levels::{LEVELS_MAX, levels};
use crate::walk::Walk;

/// By how many nodes a term of a filter may grow when it passes a projection or the keys of groups.
const GROWTH_NODES_MAX: usize = 256;

/// Moves conditions towards the tables.
#[derive(Debug, Default)]
pub struct PushFiltersDown(PushDownFilter);

/// Computes aggregates of distinct values by two aggregations.
#[derive(Debug, Default)]
pub struct SingleDistinct(SingleDistinctToGroupBy);

impl OptimizerRule for PushFiltersDown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        mut plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        put_literals_last(&mut plan);
        let (terms, input) = filtered(&plan);
        if let Some(barrier) = Barrier::of(input) {
            let passed = barrier.filtered(terms)?;
            return Ok(passed.map_or_else(|| Transformed::no(plan), Transformed::yes));
        }
        if filters_a_total(input) {
            return Ok(Transformed::no(plan));
        }
        let list = match input {
            LogicalPlan::Projection(node) => &node.expr,
            LogicalPlan::Aggregate(node) => &node.group_expr,
            _ => return self.0.rewrite(plan, config),
        };
        let (staying, passing): (Vec<&Expr>, Vec<&Expr>) =
            terms.into_iter().partition(|term| grows_too_much(term, list, input.schema()));
        let Some(staying) = conjunction(staying.into_iter().cloned()) else {
            return self.0.rewrite(plan, config);
        };
        let Some(passing) = conjunction(passing.into_iter().cloned()) else {
            return Ok(Transformed::no(plan));
        };
        let below = LogicalPlan::Filter(Filter::try_new(passing, Arc::new(input.clone()))?);
        let below = Arc::new(self.0.rewrite(below, config)?.data);
        Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(staying, below)?)))
    }
}

impl OptimizerRule for SingleDistinct {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if sums_decimals(&plan) { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
    }
}

/// Returns the terms of any number of filters, the lowest first, and the node below them.
pub fn filtered(plan: &LogicalPlan) -> (Vec<&Expr>, &LogicalPlan) {
    let LogicalPlan::Filter(filter) = plan else { return (Vec::new(), plan) };
    let (mut terms, input) = filtered(&filter.input);
    terms.extend(split_conjunction(&filter.predicate));
    (terms, input)
}

/// Below a projection, a term has a copy of an expression for each use of its column. So `v + v AS v` doubles it.
fn grows_too_much(term: &Expr, list: &[Expr], schema: &DFSchema) -> bool {
    let (mut added, own_levels, mut is_too_deep) = (0, levels(term), false);
    let grows = term.exists(|part| {
        let at = part.try_as_col().and_then(|column| schema.maybe_index_of_column(column));
        if let Some(source) = at.and_then(|at| list.get(at)) {
            let mut nodes = 0;
            source.apply(|node| {
                nodes += usize::from(!matches!(node, Expr::Alias(_)));
                Ok(TreeNodeRecursion::Continue)
            })?;
            added += nodes - 1;
            is_too_deep |= own_levels > 0 && levels(source) > LEVELS_MAX.saturating_sub(own_levels);
        }
        Ok(added > GROWTH_NODES_MAX || is_too_deep)
    });
    grows.unwrap_or(true)
}

/// `2 = x` would be taken to contradict `x = 2`. Such a condition arises when it passes a constant of a select list.
fn put_literals_last(plan: &mut LogicalPlan) {
    let LogicalPlan::Filter(filter) = plan else { return };
    let mut parts = vec![&mut filter.predicate];
    while let Some(part) = parts.pop() {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = part else { continue };
        if *op == Operator::And {
            parts.extend([left.as_mut(), right.as_mut()]);
        } else if let (Expr::Literal(..), Some(swapped), Expr::Column(_)) =
            (left.as_ref(), op.swap(), right.as_ref())
        {
            std::mem::swap(left, right);
            *op = swapped;
        }
    }
}

/// A condition that reads no column would move below the aggregation. A total has a row even without input, so that
/// row would remain: `HAVING (SELECT false)` would count 0. So would the rows of gap filling.
fn filters_a_total(input: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(node) = input else { return GapFill::of(input).is_some() };
    matches!(node.group_expr[..], [] | [Expr::GroupingSet(_)])
}

/// A sum of sums would have more digits than the nodes above expect.
fn sums_decimals(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(node) = plan else { return false };
    node.aggr_expr.iter().any(|expr| {
        matches!(expr, Expr::AggregateFunction(call) if call.func.name() == "sum" && !call.params.distinct)
            && matches!(expr.get_type(node.input.schema()), Ok(DataType::Decimal128(..38, _)))
    })
}
