//! A rule: arithmetic with a constant is applied to the result of an aggregate instead of each row.
//!
//! | written | computed |
//! |---|---|
//! | `max(x / 0.5)` of a `numeric` or an integer | `max(x) / 0.5` |
//! | `sum(x + 1), sum(x * 2), …` of integers | each from one `sum`, `count`, `min` and `max` of `x` |
//!
//! Invariant: the digits and the errors stay the same. So floats are left alone, and so are the sums of groups, whose
//! overflow a HAVING or a LIMIT could hide.

mod linear_sum;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, ScalarUDF, cast, ident,
};
use datafusion::optimizer::OptimizerConfig;
use expressions::numeric::integer_operand;
use expressions::registry::{self, PartialState, Role};
use values::numeric::columns::NumericReader;
use values::numeric::{Divisor, Short};

use self::linear_sum::LinearSum;
use crate::table::TskvTable;
use crate::window_states::history::reads_table;

/// Fewer sums of one value take less time than the four aggregates that would replace them.
const SUMS_MIN: usize = 4;
/// A quotient has at least 16 digits, so different values of so many digits have different quotients.
const DIGITS_MAX: u8 = 15;

/// Rewrites an aggregation.
pub fn apply_constants_last(
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(node) = &plan else { return Ok(Transformed::no(plan)) };
    let (schema, mut calls) = (node.input.schema(), Calls::default());
    let as_sum =
        |expr| LinearSum::of(plain_call(expr).filter(|_| node.group_expr.is_empty())?, schema);
    let sums: Vec<_> = node.aggr_expr.iter().map(as_sum).collect();
    let is_shared = |value| sums.iter().flatten().filter(|sum| sum.1 == value).nth(SUMS_MIN - 1);
    let results = node.aggr_expr.iter().zip(&sums).map(|(expr, sum)| match sum {
        Some((sum, value)) if is_shared(*value).is_some() => {
            let total = cast(Expr::clone(value), DataType::Decimal128(20, 0));
            let mut parts = vec![calls.column(plain_call(expr)?.func.call(vec![total]))];
            for name in ["count", "min", "max"] {
                parts.push(calls.column(aggregate(name, value, config)?));
            }
            Some(ScalarUDF::from(sum.clone()).call(parts))
        }
        _ => extreme(plain_call(expr)?, schema, &mut calls, config),
    });
    let results: Vec<Option<Expr>> = results.collect();
    // The plain aggregates would also read the times that have only window states.
    if calls.0.is_empty() || reads_table(&plan, &TskvTable::is_downsampled)? {
        return Ok(Transformed::no(plan));
    }
    let mut keys = node.schema.columns();
    let names = keys.split_off(keys.len() - results.len());
    let mut shown: Vec<Expr> = keys.into_iter().map(Expr::Column).collect();
    for ((result, written), name) in results.into_iter().zip(&node.aggr_expr).zip(names) {
        let result = result.unwrap_or_else(|| calls.column(written.clone().unalias()));
        shown.push(result.alias_qualified(name.relation, name.name));
    }
    let named = calls.0.into_iter().enumerate().map(|(at, call)| call.alias(Calls::name(at)));
    let groups =
        Aggregate::try_new(Arc::clone(&node.input), node.group_expr.clone(), named.collect())?;
    let shown = Projection::try_new(shown, Arc::new(LogicalPlan::Aggregate(groups)))?;
    Ok(Transformed::yes(LogicalPlan::Projection(shown)))
}

/// The aggregates that remain, each once.
#[derive(Default)]
struct Calls(Vec<Expr>);

impl Calls {
    fn name(at: usize) -> String {
        format!("__aggregate_{at}")
    }

    fn column(&mut self, call: Expr) -> Expr {
        let known = self.0.iter().position(|known| *known == call && !call.is_volatile());
        ident(Self::name(known.unwrap_or_else(|| {
            self.0.push(call);
            self.0.len() - 1
        })))
    }
}

/// Returns an aggregate of all rows.
fn plain_call(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => plain_call(&alias.expr),
        Expr::AggregateFunction(call) if !call.params.distinct && call.params.filter.is_none() => {
            (!expr.is_volatile() && !expr.contains_outer()).then_some(call)
        }
        _ => None,
    }
}

/// Returns `min` or `max` of a quotient of numerics, as the quotient of an extreme. No such division fails.
fn extreme(
    call: &AggregateFunction,
    schema: &DFSchema,
    calls: &mut Calls,
    config: &dyn OptimizerConfig,
) -> Option<Expr> {
    let state = registry::aggregate(&call.func).state;
    let (PartialState::Extreme(end), [argument]) = (state, &call.params.args[..]) else {
        return None;
    };
    let mut result = argument.clone();
    let [quotient] = arguments(&mut result, Role::NumericBytes)? else { return None };
    let [dividend, divisor] = arguments(quotient, Role::NumericQuotient)? else { return None };
    let [value, _] = arguments(dividend, Role::NumericCast)? else { return None };
    let divisor = NumericReader::new(&divisor.as_literal()?.to_array().ok()?).ok()?.short(0)?;
    let is_positive = Short::default().is_below(divisor)?;
    let operand = integer_operand(value, schema).unwrap_or(value);
    let keeps_order = match operand.get_type(schema).ok()? {
        DataType::Int16 | DataType::Int32 | DataType::Decimal128(..=DIGITS_MAX, _) => true,
        DataType::Int64 => Divisor::new(divisor)?.is_exact(),
        _ => false,
    };
    if !keeps_order || !(is_positive || divisor.is_below(Short::default())?) {
        return None;
    }
    let end = if is_positive { end } else { end.opposite() };
    *value = calls.column(aggregate(end.of(("min", "max")), operand, config)?);
    Some(result)
}

/// Calls the aggregate that other nodes find by this name.
fn aggregate(name: &str, value: &Expr, config: &dyn OptimizerConfig) -> Option<Expr> {
    Some(config.function_registry()?.udaf(name).ok()?.call(vec![value.clone()]))
}

fn arguments(expr: &mut Expr, role: Role) -> Option<&mut [Expr]> {
    match expr {
        Expr::ScalarFunction(call) if registry::scalar(&call.func).role == Some(role) => {
            Some(&mut call.args)
        }
        _ => None,
    }
}
