//! Tests rows against the condition of a subscription or a publication.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Int64Array, RecordBatch};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::sql::sqlparser::ast::{Expr, SelectItem};
use session::Session;

use sql::ast::quoted;
use values::error::Result;

use crate::change::with_column;

/// Numbers the rows, because the results may come in any order.
const ROW: &str = "?row?";

/// Returns for each row of a table whether a condition is true.
pub(crate) async fn passing(
    session: &Arc<Session>,
    table: &str,
    rows: &RecordBatch,
    filter: &Expr,
) -> Result<Vec<bool>> {
    let numbers = Arc::new(Int64Array::from_iter_values(0..rows.num_rows() as i64));
    let relation = (quoted(table), with_column(rows, ROW, numbers)?);
    let is_true = Expr::IsTrue(Box::new(Expr::Nested(Box::new(filter.clone()))));
    let items = Vec::from([Expr::Identifier(quoted(ROW)), is_true].map(SelectItem::UnnamedExpr));
    let results = Box::pin(session.returned(vec![relation], &[], &items, &[])).await?;
    let (numbers, mut passes) =
        (results.column(0).as_primitive::<Int64Type>(), vec![false; rows.num_rows()]);
    for (row, result) in numbers.values().iter().zip(results.column(1).as_boolean().values()) {
        passes[*row as usize] = result;
    }
    Ok(passes)
}
