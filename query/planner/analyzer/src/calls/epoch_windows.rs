//! Windows by a fraction of a second in the dialect `cnosdb`: `floor(extract(epoch FROM time) / 0.2)`.
//!
//! Grafana writes them so. The epoch is a double there, and neither it nor 0.2 is exact, so a row on
//! an edge could fall into the window before. Whole microseconds are exact, and so is their quotient.
//! As in PostgreSQL, a finer time counts as its nearest microsecond.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use expressions::time_operations::{Node, Operation, Shape, operation};
use values::error::Result;

use crate::analyzer::Analyzer;
use crate::typed::Typed;

const SECOND_US: f64 = 1e6;

impl Analyzer<'_> {
    /// Computes such a quotient in microseconds, before it is rounded. Any other number stays.
    pub(super) fn make_epoch_quotient_exact(&mut self, number: &mut Typed) -> Result<()> {
        let Some((Operation::Divide(_), seconds)) =
            operation(&number.expr).filter(|(_, inner)| is_epoch(inner))
        else {
            return Ok(());
        };
        let (Shape::Binary(_, _, width) | Shape::Call(_, [_, width])) = number.expr.shape() else {
            return Ok(());
        };
        let Ok(Some(ScalarValue::Float64(Some(width)))) = self.evaluated(width) else {
            return Ok(());
        };
        let width_us = (width * SECOND_US).round();
        if width.fract() != 0.0 && width_us / SECOND_US == width {
            let seconds = Typed::of_form(seconds.clone(), DataType::Float64);
            let arguments = vec![seconds, Typed::literal(SECOND_US), Typed::literal(width_us)];
            number.expr = self.expand("round($1 * $2) / $3", arguments)?.expr;
        }
        Ok(())
    }
}

/// Returns whether a number is the epoch of a time, perhaps moved by an offset.
fn is_epoch(mut seconds: &Expr) -> bool {
    loop {
        match operation(seconds) {
            Some((Operation::Epoch, _)) => return true,
            Some((Operation::Shift { .. } | Operation::Cast(DataType::Float64), inner)) => {
                seconds = inner
            }
            _ => return false,
        }
    }
}
