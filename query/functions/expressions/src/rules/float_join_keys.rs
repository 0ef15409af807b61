//! An optimizer rule: joins compare 0 and -0 as one value, as PostgreSQL does.
//!
//! DataFusion filters the rows of one side by the keys of the other, and tells the two zeros apart there.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, ExprSchemable, JoinConstraint, LogicalPlan};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::rules::checked_arithmetic::{is_unsigned_zero, unsigned_zero};

/// Joins by keys without the sign of a zero.
#[derive(Debug)]
pub struct FloatJoinKeys;

impl OptimizerRule for FloatJoinKeys {
    fn name(&self) -> &'static str {
        "float_join_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Join(mut join) = plan else { return Ok(Transformed::no(plan)) };
        let mut any = false;
        for (left, right) in &mut join.on {
            if !left.get_type(join.left.schema())?.is_floating() || is_unsigned_zero(left) {
                continue;
            }
            for key in [left, right] {
                *key = unsigned_zero(std::mem::take::<Expr>(key));
            }
            // USING names columns, which these are not any more.
            join.join_constraint = JoinConstraint::On;
            any = true;
        }
        Ok(Transformed::new_transformed(LogicalPlan::Join(join), any))
    }
}
