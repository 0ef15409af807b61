//! Conditions on the number that the time is made of: for the time `to_timestamp(ts)`, the term
//! `ts >= 1761264000` is a bound of the range.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, ident};
use expressions::rules::timestamps::INSTANT_OF;
use expressions::time_operations::{Operation, operation};
use expressions::walk::Walk;
use timelines::node::TIME;
use values::error::Result;
use values::numeric::arrays::cast;

use super::{Readings, replaced};

impl Readings<'_> {
    /// Returns a traced expression that compares the time wherever it compared that number with a constant.
    pub(super) fn with_epochs_as_times(&self, traced: Expr) -> Result<Expr> {
        let is_number = |column: &&Expr| self.form_of(column).is_some_and(|form| form.is_numeric());
        let Some(epoch) = epoch_column(&self.traced_time).filter(is_number) else {
            return Ok(traced);
        };
        let rewritten = traced.transform_up(|part| {
            let Some((op, bound)) = comparison_with(&part, epoch) else {
                return Ok(Transformed::no(part));
            };
            let bound = replaced(self.traced_time.clone(), epoch, bound)?;
            Ok(Transformed::yes(binary_expr(ident(TIME), op, bound)))
        })?;
        Ok(rewritten.data)
    }
}

/// Returns the column of which `to_timestamp` makes a time, if a greater number gives a later one.
fn epoch_column(time: &Expr) -> Option<&Expr> {
    let mut number = match time {
        Expr::ScalarFunction(call) if [INSTANT_OF, "__time_ofepoch"].contains(&call.name()) => {
            call.args.last()?
        }
        _ => return None,
    };
    while number.try_as_col().is_none() {
        number = match operation(number)? {
            (Operation::Cast(_) | Operation::Convert, operand) => operand,
            (Operation::Divide(Some(divisor)), operand) if keeps_order(divisor) => operand,
            _ => return None,
        };
    }
    Some(number)
}

/// A division of integers gives several numbers one time.
fn keeps_order(divisor: &ScalarValue) -> bool {
    let as_double = || {
        let doubles = cast(&divisor.to_array().ok()?, &DataType::Float64).ok()?;
        f64::try_from(ScalarValue::try_from_array(&doubles, 0).ok()?).ok()
    };
    !divisor.data_type().is_integer() && as_double().is_some_and(|double| double > 0.0)
}

/// Returns how an expression compares a column with a constant, and that constant.
fn comparison_with<'e>(expr: &'e Expr, column: &Expr) -> Option<(Operator, &'e Expr)> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | NotEq | Gt | GtEq | Lt | LtEq), right }) =
        expr
    else {
        return None;
    };
    let is_column = |side: &Expr| match operation(side) {
        Some((Operation::Cast(to), operand)) => to.is_numeric() && operand == column,
        _ => side == column,
    };
    if is_column(left) && !right.any_column_refs() {
        Some((*op, right.as_ref()))
    } else if is_column(right) && !left.any_column_refs() {
        Some((op.swap()?, left.as_ref()))
    } else {
        None
    }
}
