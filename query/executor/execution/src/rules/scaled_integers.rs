//! A rule: an aggregate gets `n::numeric` and `n * 1.8 + 32` of integers from one pass without checks.
//!
//! The types prove that each value fits. Arrow's casts and sums check each row, which takes most of the time.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use expressions::numeric::Kernel;
use expressions::time_operations::{Node, Shape};
use expressions::walk::Walk;
use values::numeric::columns::Layout;

type Plan = Arc<dyn ExecutionPlan>;
type Expression = Arc<dyn PhysicalExpr>;

/// Rewrites the arguments of the aggregates that read rows.
pub fn fuse_arithmetic(plan: Plan, options: &ConfigOptions) -> Result<Plan> {
    let rewrite = |node: Plan| {
        let reads_rows = |aggregate: &&AggregateExec| {
            matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single)
        };
        let Some(aggregate) = node.downcast_ref::<AggregateExec>().filter(reads_rows) else {
            return Ok(Transformed::no(node));
        };
        let (schema, mut calls) = (aggregate.input().schema(), aggregate.aggr_expr().to_vec());
        let mut is_changed = false;
        for call in &mut calls {
            if let Some(fused) = fused_call(call, &schema, options)? {
                (*call, is_changed) = (Arc::new(fused), true);
            }
        }
        if !is_changed {
            return Ok(Transformed::no(node));
        }
        Ok(Transformed::yes(Arc::new(aggregate.with_new_aggr_exprs(calls)) as Plan))
    };
    plan.transform_up(rewrite).data()
}

/// Returns the operand and the type of a cast, also of one that this rule has replaced. A cached
/// plan asks for statistics only when it is filled.
pub(crate) fn cast_parts(expr: &Expression) -> Option<(&Expression, &DataType)> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return Some((cast.expr(), cast.cast_type()));
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let [integers, factor] = call.args() else { return None };
    let is_one = matches!(factor.shape(), Shape::Literal(ScalarValue::Decimal128(Some(1), _, 0)));
    (is_one && Kernel::Scaled.is(call.fun())).then(|| (integers, call.return_type()))
}

fn fused_call(
    call: &AggregateFunctionExpr,
    schema: &Schema,
    options: &ConfigOptions,
) -> Result<Option<AggregateFunctionExpr>> {
    let arguments = call.expressions();
    let ([argument], []) = (arguments.as_slice(), call.order_bys()) else { return Ok(None) };
    let fused = Arc::clone(argument).transform_up(|part| {
        let Some(arguments) = scaled_arguments(&part, schema) else {
            return Ok(Transformed::no(part));
        };
        let function = Arc::new(Kernel::Scaled.function(Layout::Sortable));
        let call =
            ScalarFunctionExpr::try_new(function, arguments, schema, Arc::new(options.clone()))?;
        Ok(Transformed::yes(Arc::new(call) as Expression))
    })?;
    Ok(fused.transformed.then(|| call.with_new_expressions(vec![fused.data], Vec::new())).flatten())
}

/// Returns the integers, the factor and the offset that give the value of an expression.
fn scaled_arguments(expr: &Expression, schema: &Schema) -> Option<Vec<Expression>> {
    match expr.shape() {
        Shape::Cast(integers, DataType::Decimal128(digits @ 19.., 0)) => {
            let one = ScalarValue::Decimal128(Some(1), *digits, 0);
            let is_signed = integers.data_type(schema).ok()?.is_signed_integer();
            is_signed.then(|| vec![Arc::clone(integers), lit(one)])
        }
        Shape::Binary(left, sign @ (Operator::Plus | Operator::Minus), right) => {
            let is_product_first = right.is_constant();
            let (product, offset) = if is_product_first { (left, right) } else { (right, left) };
            let Shape::Call(function, [integers, factor]) = product.shape() else { return None };
            // With 38 digits, the type may be too narrow for the result.
            let form = expr.data_type(schema).ok()?;
            if !Kernel::Scaled.is(function) || !matches!(form, DataType::Decimal128(..38, _)) {
                return None;
            }
            let constant = |expr: &Expression, is_second: bool| {
                let Shape::Literal(value) = expr.shape() else { return None };
                let value = value.cast_to(&form).ok().filter(|value| !value.is_null())?;
                let is_negated = is_second && sign == Operator::Minus;
                Some(lit(if is_negated { value.arithmetic_negate().ok()? } else { value }))
            };
            let (factor, offset) =
                (constant(factor, !is_product_first)?, constant(offset, is_product_first)?);
            Some(vec![Arc::clone(integers), factor, offset])
        }
        _ => None,
    }
}
