//! A rule: `sum(n / 10.0)` and `avg(n / 10.0)` of integers become aggregates that divide themselves.
//!
//! `__numeric_sum(n / 10.0)` becomes `__numeric_sum_of_quotients(n, 10.0)`, which builds no numeric for a row.
//! Invariant: each quotient is still rounded at its own scale, so the digits and the scale stay the same.

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Case, Expr, ExprSchemable, LogicalPlan, lit};
use datafusion::optimizer::OptimizerConfig;
use values::numeric::Divisor;
use values::numeric::arrays::free_form;
use values::numeric::columns::NumericReader;

use crate::numeric::epoch_windows::arguments;
use crate::numeric::moments::name_of_quotients;
use crate::numeric::scalars::{Kernel, function};

/// Rewrites the aggregates of an aggregation.
pub fn divide_in_aggregates(
    mut plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    let LogicalPlan::Aggregate(node) = &mut plan else { return Ok(Transformed::no(plan)) };
    let mut is_changed = false;
    for expr in &mut node.aggr_expr {
        if let Some(call) = rewrite(expr, node.input.schema(), config) {
            *expr = names.save(expr).restore(call);
            is_changed = true;
        }
    }
    Ok(Transformed::new_transformed(plan, is_changed))
}

fn rewrite(expr: &Expr, schema: &DFSchema, config: &dyn OptimizerConfig) -> Option<Expr> {
    let call = match expr {
        Expr::Alias(alias) => return rewrite(&alias.expr, schema, config),
        Expr::AggregateFunction(call) if !call.params.distinct => call,
        _ => return None,
    };
    let name = name_of_quotients(call.func.name())?;
    let (integers, divisor) = split_quotient(call.params.args.first()?, schema)?;
    let mut params = call.params.clone();
    params.args = vec![integers, lit(divisor)];
    let func = config.function_registry()?.udaf(name).ok()?;
    Some(Expr::AggregateFunction(AggregateFunction { func, params }))
}

/// Returns the dividend as a `bigint`, and the constant divisor in the fixed form.
fn split_quotient(expr: &Expr, schema: &DFSchema) -> Option<(Expr, ScalarValue)> {
    // The analyzer puts such a CASE around the argument of a call with FILTER.
    if let Expr::Case(Case { expr: operand, when_then_expr, else_expr: None }) = expr
        && let [(condition, quotient)] = when_then_expr.as_slice()
    {
        let (integers, divisor) = split_quotient(quotient, schema)?;
        let branch = vec![(condition.clone(), Box::new(integers))];
        return Some((Expr::Case(Case::new(operand.clone(), branch, None)), divisor));
    }
    let [dividend, divisor] = arguments(expr, function("/")?)? else { return None };
    let [value, _] = arguments(dividend, Kernel::Cast)? else { return None };
    let integers =
        integer_operand(value, schema)?.clone().cast_to(&DataType::Int64, schema).ok()?;
    let divisor = divisor.as_literal().filter(|divisor| divisor.data_type() == free_form())?;
    let divisor = NumericReader::new(&divisor.to_array().ok()?).ok()?.constant()?;
    let (digits, scale) = Divisor::new(divisor).map(|_| divisor.parts())?;
    let scale = i8::try_from(scale)
        .ok()
        .filter(|scale| scale.cast_unsigned() <= DECIMAL128_MAX_PRECISION)?;
    Some((integers, ScalarValue::Decimal128(Some(digits), DECIMAL128_MAX_PRECISION, scale)))
}

/// Returns the signed integer that an operand of numerics is, without a cast that cannot fail.
pub fn integer_operand<'a>(operand: &'a Expr, schema: &DFSchema) -> Option<&'a Expr> {
    let integer = match operand {
        Expr::Cast(cast) if operand.get_type(schema).ok()?.is_decimal() => &cast.expr,
        _ => operand,
    };
    let digits = match integer.get_type(schema).ok()? {
        DataType::Int16 => 5,
        DataType::Int32 => 10,
        DataType::Int64 => 19,
        _ => return None,
    };
    match operand.get_type(schema).ok()? {
        DataType::Decimal128(precision, 0) if precision >= digits => Some(integer),
        form => form.is_integer().then_some(integer),
    }
}
