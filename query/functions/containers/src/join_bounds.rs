//! An optimizer rule that lets a join on ranges search, instead of testing each pair.
//!
//! `ON during @> time` also gets `lower(during) <= time AND time <= upper(during)`, as integers.
//! The physical planner makes a range join of such bounds.
//!
//! Invariant: the operator stays, and implies the added terms. So every bound counts as inclusive,
//! and a range that is empty or NULL counts as endless.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue, internal_datafusion_err};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, ScalarUDF, cast, lit, when};
use datafusion::optimizer::OptimizerConfig;
use expressions::overloads::Function;
use expressions::walk::Walk;
use model::extension_type::{ExtensionType, RangeKind};
use values::extension_types::of_oid;

use crate::ranges;

/// The operators that hold only between ranges that overlap or touch, or with an empty one.
const MEETING: [&str; 3] = ["__range_overlaps", "__range_contains", "__range_adjacent"];

/// Adds to the condition of a join the bounds that its first operator of ranges implies.
///
/// # Errors
/// Only internal ones.
pub fn add_bounds(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Join(mut join) = plan else { return Ok(Transformed::no(plan)) };
    let terms = join.filter.iter().flat_map(split_conjunction);
    let found = terms.map(|term| implied_bounds(term, &join)).find_map(Result::transpose);
    let Some(bounds) = found.transpose()? else {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    };
    join.filter = conjunction(join.filter.take().into_iter().chain([bounds]));
    Ok(Transformed::yes(LogicalPlan::Join(join)))
}

fn implied_bounds(term: &Expr, join: &Join) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(call) = term else { return Ok(None) };
    let [type_oid, range, other] = &call.args[..] else { return Ok(None) };
    if !has_integer_elements(type_oid) || !are_on_different_sides(range, other, join) {
        return Ok(None);
    }
    let (lower, upper) = (implementation("__range_lower")?, implementation("__range_upper")?);
    let may_vary = term.exists(|part| {
        let is_query =
            matches!(part, Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_));
        Ok(is_query || part.is_volatile_node())
    })?;
    // The rule runs in each pass of the optimizer.
    let own_bound = lower.call(vec![type_oid.clone(), range.clone()]);
    let has_bounds = |filter: &Expr| filter.exists(|part| Ok(*part == own_bound));
    if may_vary || join.filter.as_ref().map_or(Ok(false), has_bounds)? {
        return Ok(None);
    }
    let bound = |function: &ScalarUDF, of: &Expr, endless: i64| {
        let digits = function.call(vec![type_oid.clone(), of.clone()]);
        when(digits.clone().is_null(), lit(endless)).otherwise(cast(digits, DataType::Int64))
    };
    let is_call_of = |name: &str| implementation(name).is_ok_and(|own| own.name() == call.name());
    let (other_start, other_end) = if is_call_of("__range_has") {
        let element = cast(other.clone(), DataType::Int64);
        (element.clone(), element)
    } else if MEETING.into_iter().any(is_call_of) {
        (bound(&lower, other, i64::MIN)?, bound(&upper, other, i64::MAX)?)
    } else {
        return Ok(None);
    };
    let (start, end) = (bound(&lower, range, i64::MIN)?, bound(&upper, range, i64::MAX)?);
    Ok(Some(start.lt_eq(other_end).and(other_start.lt_eq(end))))
}

/// Returns whether a constant is the OID of a range whose elements have the digits of an integer.
fn has_integer_elements(type_oid: &Expr) -> bool {
    let Some(ScalarValue::Int64(Some(number))) = type_oid.as_literal() else { return false };
    let ty = i32::try_from(*number).ok().and_then(of_oid);
    matches!(ty, Some(ExtensionType::Range(kind)) if kind != RangeKind::Numeric)
}

fn are_on_different_sides(one: &Expr, other: &Expr, join: &Join) -> bool {
    let reads_only = |expr: &Expr, side: &LogicalPlan| {
        let columns = expr.column_refs();
        !columns.is_empty() && columns.into_iter().all(|column| side.schema().has_column(column))
    };
    (reads_only(one, &join.left) && reads_only(other, &join.right))
        || (reads_only(one, &join.right) && reads_only(other, &join.left))
}

fn implementation(name: &str) -> Result<Arc<ScalarUDF>> {
    let function = ranges::ALL.iter().find(|function| function.names.contains(&name));
    function.map(Function::implementation).ok_or_else(|| internal_datafusion_err!("no {name}"))
}
