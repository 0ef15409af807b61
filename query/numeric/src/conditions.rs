//! An analyzer rule: a quotient of floats in a condition takes a divisor of zero.
//!
//! The analyzer cannot choose that kernel, because HAVING must find the very expressions of GROUP BY.

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;

use crate::{FloatOperation, Kernel};

/// Puts [`FloatOperation::DivideInCondition`] into filters and joins.
#[derive(Debug)]
pub struct AllowZeroDivisors;

impl AnalyzerRule for AllowZeroDivisors {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |node: LogicalPlan| match node {
            LogicalPlan::Filter(_) | LogicalPlan::Join(_) => {
                node.map_expressions(|condition| condition.transform_up(|part| Ok(lenient(part))))
            }
            other => Ok(Transformed::no(other)),
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }

    fn name(&self) -> &'static str {
        "allow_zero_divisors"
    }
}

fn lenient(expr: Expr) -> Transformed<Expr> {
    match expr {
        Expr::ScalarFunction(call) if Kernel::Float(FloatOperation::Divide).is(&call.func) => {
            Transformed::yes(Kernel::Float(FloatOperation::DivideInCondition).call(call.args))
        }
        other => Transformed::no(other),
    }
}
