//! Optimizer rules of DataFusion that skip the nodes which they would rewrite wrongly.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// Prepares a node for a rule, and returns whether the rule may rewrite it.
type Guard = fn(&mut LogicalPlan) -> bool;

/// Returns a rule with the guard that it needs, if any.
pub fn guarded(rule: Rule) -> Rule {
    let guard: Guard = match rule.name() {
        "push_down_filter" => |plan| {
            put_literals_last(plan);
            !filters_a_total(plan)
        },
        "single_distinct_aggregation_to_group_by" => |plan| !sums_decimals(plan),
        _ => return rule,
    };
    Arc::new(Guarded { rule, guard })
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
/// row would remain: `HAVING (SELECT false)` would count 0.
fn filters_a_total(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => filters_a_total(&filter.input),
        LogicalPlan::Aggregate(node) => matches!(node.group_expr[..], [] | [Expr::GroupingSet(_)]),
        _ => false,
    }
}

/// A sum of sums would have more digits than the nodes above expect.
fn sums_decimals(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(node) = plan else { return false };
    node.aggr_expr.iter().any(|expr| {
        matches!(expr, Expr::AggregateFunction(call) if call.func.name() == "sum" && !call.params.distinct)
            && matches!(expr.get_type(node.input.schema()), Ok(DataType::Decimal128(..38, _)))
    })
}

#[derive(Debug)]
struct Guarded {
    rule: Rule,
    guard: Guard,
}

impl OptimizerRule for Guarded {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(
        &self,
        mut plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if (self.guard)(&mut plan) {
            self.rule.rewrite(plan, config)
        } else {
            Ok(Transformed::no(plan))
        }
    }
}
