//! Optimizer rules: `IS NOT DISTINCT FROM` is the key of a join only at the end of each pass.
//!
//! A join has one setting for whether the NULLs of its keys are equal. DataFusion keeps it when it adds keys to the join,
//! and gives that of one join to all when it reorders them.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, binary_expr};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

/// Makes conditions of such keys, before joins are reordered and filters are pushed into them.
pub fn keys_to_conditions(
    plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    use JoinType::{Full, Inner, Left, Right};
    match plan {
        LogicalPlan::Join(mut join)
            if join.null_equality == NullEquality::NullEqualsNull
                && matches!(join.join_type, Inner | Left | Right | Full) =>
        {
            let same = |(left, right)| binary_expr(left, Operator::IsNotDistinctFrom, right);
            join.filter = conjunction(join.on.drain(..).map(same).chain(join.filter.take()));
            join.null_equality = NullEquality::NullEqualsNothing;
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Makes keys of such conditions again, where a join has no others.
pub fn conditions_to_keys(
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let is_null_safe = |part: &Expr| matches!(part, Expr::BinaryExpr(both) if both.op == Operator::IsNotDistinctFrom);
    match &plan {
        LogicalPlan::Join(join)
            if join.null_equality == NullEquality::NullEqualsNothing
                && join.filter.iter().flat_map(split_conjunction).any(is_null_safe) =>
        {
            ExtractEquijoinPredicate::new().rewrite(plan, config)
        }
        _ => Ok(Transformed::no(plan)),
    }
}
