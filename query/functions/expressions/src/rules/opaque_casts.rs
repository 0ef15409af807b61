//! An optimizer rule: casts are hidden that the planner takes to keep the order of their values, though they do not.
//!
//! It believes that of all casts among instants, dates and times of day, and would not sort `time::time`.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::optimizer::OptimizerConfig;

use crate::rules::timestamps::is_utc;
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::Walk;

/// Puts a function in the place of such casts.
pub fn hide_casts(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    // The terms of filters are hidden whole, after the optimizer.
    if matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::TableScan(_))
        || !has_cast_of_times(&plan)?
    {
        return Ok(Transformed::no(plan));
    }
    let schema = columns_read(&plan)?;
    rewrite_expressions(plan, |expr| hide(expr, &schema))
}

fn has_cast_of_times(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_expressions(|expr| {
        found |= expr.exists(|expr| {
            Ok(matches!(expr, Expr::Cast(cast) if cast.field.data_type().is_temporal()))
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn hide(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::Cast(Cast { expr: inner, field }) = expr else { return Ok(Transformed::no(expr)) };
    let is_seen = inner.column_refs().is_empty()
        || inner.get_type(schema).is_ok_and(|from| keeps_order(&from, field.data_type()));
    if is_seen {
        return Ok(Transformed::no(Expr::Cast(Cast { expr: inner, field })));
    }
    Ok(Transformed::yes(hidden(Cast { expr: inner, field })))
}

/// Returns a cast that the optimizer does not look into. Its result has no metadata and is no key.
pub fn hidden(Cast { expr, field }: Cast) -> Expr {
    let signature = Signature::any(1, Volatility::Immutable);
    let func = Arc::new(ScalarUDF::from(HiddenCast { to: field, signature }));
    Expr::ScalarFunction(ScalarFunction { func, args: vec![*expr] })
}

/// Returns the type that a function casts to, if [`hidden`] has made it.
pub(crate) fn hidden_type(function: &ScalarUDF) -> Option<&DataType> {
    Some(function.inner().downcast_ref::<HiddenCast>()?.to.data_type())
}

/// Returns whether a cast keeps the order of values, among those that the planner believes it of.
fn keeps_order(from: &DataType, to: &DataType) -> bool {
    use DataType::{Date32, Date64, Time32, Time64, Timestamp};
    match (from, to) {
        (Time32(_) | Time64(_), Time32(_) | Time64(_)) => true,
        (from, Time32(_) | Time64(_)) => !from.is_temporal(),
        // Where clocks are put back, what comes later is earlier.
        (Timestamp(_, Some(zone)), Timestamp(_, None) | Date32 | Date64) => is_utc(zone),
        _ => true,
    }
}

/// `hidden_cast(x)`: x as another type.
#[derive(Debug, PartialEq, Eq, Hash)]
struct HiddenCast {
    to: FieldRef,
    signature: Signature,
}

impl ScalarUDFImpl for HiddenCast {
    fn name(&self) -> &'static str {
        "hidden_cast"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.to.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(self.to.as_ref().clone().with_nullable(true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        args.args[0].cast_to(self.to.data_type(), None)
    }
}
