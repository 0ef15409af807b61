//! Arithmetic of floats over whole columns, which spares `map` the interpreter for each row.

use crate::column::Cells;
use crate::error::Result;
use crate::meter::Meter;
use crate::operators::of_floats;
use crate::syntax::{Expr, ExprKind};
use crate::table::Table;
use crate::value::Value;

/// Returns the values of an expression of float constants and of columns of `r` that have floats and no null; `None` for
/// any other.
pub(super) fn floats(meter: &Meter, expr: &Expr, table: &Table) -> Result<Option<Vec<f64>>> {
    Ok(match &expr.kind {
        ExprKind::Literal(Value::Float(value)) => Some(vec![*value; table.rows]),
        ExprKind::Member(record, name) if record.is_name("r") => {
            match table.find(name).map(|column| &column.cells) {
                Some(Cells::Floats(values)) => Some(values.to_vec()),
                _ => None,
            }
        }
        ExprKind::Binary(operator, left, right) => {
            let _memory = meter.reserve(2 * table.rows * size_of::<f64>())?;
            let Some(left) = floats(meter, left, table)? else { return Ok(None) };
            let Some(right) = floats(meter, right, table)? else { return Ok(None) };
            meter.work(table.rows)?;
            left.into_iter().zip(right).map(|(a, b)| of_floats(*operator, a, b)).collect()
        }
        _ => None,
    })
}
