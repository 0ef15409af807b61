//! The extents of the operands of an operator of ranges, by which a join searches.
//!
//! Invariant: they overlap wherever the operator is true. So every bound counts as inclusive, and a
//! range that is empty or NULL counts as endless.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, internal_datafusion_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ScalarUDF, cast, lit, when};
use expressions::overloads::Function;
use model::extension_type::{ExtensionType, RangeKind};
use values::extension_types::of_oid;

use crate::ranges;

/// The operators that hold only between ranges that overlap or touch, or with an empty one.
const MEETING: [&str; 3] = ["__range_overlaps", "__range_contains", "__range_adjacent"];

/// Returns the start and the end of both operands of a call, if it is such an operator.
///
/// # Errors
/// Only internal ones.
pub fn extents(call: &ScalarFunction) -> Result<Vec<[[Expr; 2]; 2]>> {
    let [type_oid, range, other] = &call.args[..] else { return Ok(Vec::new()) };
    if !has_integer_elements(type_oid) {
        return Ok(Vec::new());
    }
    let (lower, upper) = (implementation("__range_lower")?, implementation("__range_upper")?);
    let bound = |function: &ScalarUDF, of: &Expr, endless: i64| {
        let digits = function.call(vec![type_oid.clone(), of.clone()]);
        when(digits.clone().is_null(), lit(endless)).otherwise(cast(digits, DataType::Int64))
    };
    let is_call_of = |name: &str| implementation(name).is_ok_and(|own| own.name() == call.name());
    let of_other = if is_call_of("__range_has") {
        let element = cast(other.clone(), DataType::Int64);
        [element.clone(), element]
    } else if MEETING.into_iter().any(is_call_of) {
        [bound(&lower, other, i64::MIN)?, bound(&upper, other, i64::MAX)?]
    } else {
        return Ok(Vec::new());
    };
    Ok(vec![[[bound(&lower, range, i64::MIN)?, bound(&upper, range, i64::MAX)?], of_other]])
}

/// Returns whether a constant is the OID of a range whose elements have the digits of an integer.
fn has_integer_elements(type_oid: &Expr) -> bool {
    let Some(ScalarValue::Int64(Some(number))) = type_oid.as_literal() else { return false };
    let ty = i32::try_from(*number).ok().and_then(of_oid);
    matches!(ty, Some(ExtensionType::Range(kind)) if kind != RangeKind::Numeric)
}

fn implementation(name: &str) -> Result<Arc<ScalarUDF>> {
    let function = ranges::ALL.iter().find(|function| function.names.contains(&name));
    function.map(Function::implementation).ok_or_else(|| internal_datafusion_err!("no {name}"))
}
