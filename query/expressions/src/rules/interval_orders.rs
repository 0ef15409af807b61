//! An analyzer rule, before types are coerced: windows order intervals by their length, and so do frames of RANGE.
//!
//! DataFusion knows no frame over intervals, and each window that has an order has one.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, WindowFrameBound, WindowFrameUnits,
};
use datafusion::optimizer::AnalyzerRule;

use crate::functions::time_ordered::interval_type;
use crate::rules::checked_arithmetic::{length, length_of};
use crate::rules::walk::{columns_read, for_each_expression, rewrite_expressions};
use values::error::Error;

/// Orders windows by the length of intervals.
#[derive(Debug)]
pub struct IntervalOrders;

impl AnalyzerRule for IntervalOrders {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut any = false;
        for_each_expression(&plan, |expr| any |= matches!(expr, Expr::WindowFunction(_)))?;
        if !any {
            return Ok(plan);
        }
        plan.transform_up_with_subqueries(|plan| {
            let schema = columns_read(&plan)?;
            rewrite_expressions(plan, |expr| {
                let Expr::WindowFunction(mut window) = expr else {
                    return Ok(Transformed::no(expr));
                };
                let is_interval = |expr: &Expr| {
                    matches!(
                        expr.get_type(&schema),
                        Ok(DataType::Interval(_) | DataType::Duration(_))
                    )
                };
                let keys = &mut window.params.order_by;
                if !keys.first().is_some_and(|key| is_interval(&key.expr)) {
                    return Ok(Transformed::no(Expr::WindowFunction(window)));
                }
                for key in keys.iter_mut().filter(|key| is_interval(&key.expr)) {
                    key.expr = length_of(std::mem::take(&mut key.expr));
                }
                let frame = &mut window.params.window_frame;
                if frame.units == WindowFrameUnits::Range {
                    for bound in [&mut frame.start_bound, &mut frame.end_bound] {
                        in_length(bound)?;
                    }
                }
                Ok(Transformed::yes(Expr::WindowFunction(window)))
            })
        })
        .data()
    }

    fn name(&self) -> &'static str {
        "interval_orders"
    }
}

/// Writes how far a frame goes as a length.
fn in_length(bound: &mut WindowFrameBound) -> Result<()> {
    let (WindowFrameBound::Preceding(far) | WindowFrameBound::Following(far)) = bound else {
        return Ok(());
    };
    // NULL is without an end.
    if !far.is_null() {
        let ScalarValue::IntervalMonthDayNano(Some(span)) = far.cast_to(&interval_type())? else {
            return Err(Error::internal("an interval").into());
        };
        *far = ScalarValue::Decimal128(Some(length(span)), 38, 0);
    }
    Ok(())
}
