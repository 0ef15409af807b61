//! An analyzer rule for casts from and to wide timestamps. Arrow's casts know no infinities, and no rules of zones for
//! far years.

use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::utils::base_type;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use values::moment::{is_wide, is_zoned};
use values::time_zone::Zone;

use crate::wide_times::Kernel;

/// Puts [`Kernel::Cast`] in the place of such casts.
pub fn replace_wide_casts(plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |plan| {
        if !casts_to_time(&plan)? {
            return Ok(Transformed::no(plan));
        }
        let schema = columns_read(&plan)?;
        rewrite_expressions(plan, |expr| match expr {
            Expr::Cast(cast)
                if cast
                    .expr
                    .get_type(&schema)
                    .is_ok_and(|from| needs_kernel(&from, cast.field.data_type())) =>
            {
                Ok(Transformed::yes(Kernel::Cast.call(
                    vec![*cast.expr],
                    cast.field.data_type(),
                    &Zone::of_query(options),
                )?))
            }
            other => Ok(Transformed::no(other)),
        })
    });
    rewritten.data()
}

fn casts_to_time(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_expressions(|expr| {
        found |= expr.exists(|part| {
            Ok(matches!(part, Expr::Cast(cast) if base_type(cast.field.data_type()).is_temporal()))
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn needs_kernel(from: &DataType, to: &DataType) -> bool {
    use DataType::{Date32, Time64, Timestamp};
    match (from, to) {
        (DataType::List(from), DataType::List(to)) => {
            needs_kernel(from.data_type(), to.data_type())
        }
        (Timestamp(..), _) if is_wide(to) => is_zoned(from) != is_zoned(to),
        (Date32, _) => is_wide(to),
        (_, Date32 | Time64(TimeUnit::Nanosecond) | Timestamp(TimeUnit::Nanosecond, _)) => {
            is_wide(from)
        }
        _ => false,
    }
}
