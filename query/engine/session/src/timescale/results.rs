//! The columns of TimescaleDB's functions, and what a statement makes of their rows.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, StringArray, new_empty_array};
use datafusion::arrow::datatypes::DataType::{self, Boolean, Int32, Int64, Utf8};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use sql::ast::{of_query, quoted};
use sql::statement::timescale::{Call, CallResult, Function};
use values::error::{Error, Result};

use crate::state::Session;

/// One row of a function.
pub type Row = Vec<ScalarValue>;

/// The answer of a statement that calls a function.
pub enum Answer<Guard> {
    /// CALL has none.
    Nothing,
    /// The rows of the function.
    Rows(RecordBatch),
    /// A query of these rows, which it finds while the guard lives.
    Query(sql::statement::Statement, Guard),
}

/// Returns the columns of a function. A single one has no name of its own.
fn columns(function: Function) -> &'static [(&'static str, DataType)] {
    match function {
        Function::CreateHypertable => &[
            ("hypertable_id", Int32),
            ("schema_name", Utf8),
            ("table_name", Utf8),
            ("created", Boolean),
        ],
        Function::CreateByRange => &[("hypertable_id", Int32), ("created", Boolean)],
        Function::NeedlessColumn => &[("dimension_id", Int32), ("created", Boolean)],
        Function::DetailedSize => &[
            ("table_bytes", Int64),
            ("index_bytes", Int64),
            ("toast_bytes", Int64),
            ("total_bytes", Int64),
            ("node_name", Utf8),
        ],
        Function::ShowChunks
        | Function::DropChunks
        | Function::SetChunkInterval
        | Function::SetIntegerNow
        | Function::RemoveRetention => &[("", Utf8)],
        Function::AddRetention | Function::AddNeedlessJob => &[("", Int32)],
        Function::RemoveNeedlessJob => &[("", Boolean)],
        Function::RowCount => &[("", Int64)],
    }
}

/// Returns what a statement answers if its function has these rows.
///
/// # Errors
/// Rows beyond the session's memory.
pub fn over_rows<'a>(
    session: &'a Session,
    call: &Call,
    rows: &[Row],
) -> Result<Answer<impl Sized + use<'a>>> {
    let mut query = match &call.result {
        CallResult::Nothing => return Ok(Answer::Nothing),
        CallResult::Column(name) if columns(call.function).len() > 1 => {
            let records: ArrayRef =
                Arc::new(StringArray::from_iter_values(rows.iter().map(record)));
            return Ok(Answer::Rows(RecordBatch::try_from_iter_with_nullable([(
                name, records, true,
            )])?));
        }
        CallResult::Column(name) => return batch(call.function, name, rows).map(Answer::Rows),
        CallResult::Query(query) => query.clone(),
    };
    let from = match query.body.as_mut() {
        ast::SetExpr::Select(select) => select.from.first_mut(),
        _ => None,
    };
    let Some(ast::TableFactor::Table { name, args, alias, .. }) =
        from.map(|from| &mut from.relation)
    else {
        return Err(Error::internal("the function stands in FROM"));
    };
    let unnamed =
        ast::TableAlias { explicit: true, name: quoted(call.name), columns: Vec::new(), at: None };
    let rows = batch(call.function, &sql::parser::fold(&alias.get_or_insert(unnamed).name), rows)?;
    let held = session.hold(rows)?;
    (*name, *args) = (held.name(), None);
    Ok(Answer::Query(of_query(query), held))
}

fn batch(function: Function, single: &str, rows: &[Row]) -> Result<RecordBatch> {
    let column = |(at, (name, data_type)): (usize, &(&'static str, DataType))| {
        let cells = rows.iter().map(|row| row[at].clone());
        let values = if rows.is_empty() {
            new_empty_array(data_type)
        } else {
            ScalarValue::iter_to_array(cells)?
        };
        Ok((if name.is_empty() { single } else { name }, values, true))
    };
    let columns = columns(function).iter().enumerate().map(column).collect::<Result<Vec<_>>>()?;
    Ok(RecordBatch::try_from_iter_with_nullable(columns)?)
}

/// Writes a row as PostgreSQL writes a record.
fn record(row: &Row) -> String {
    let cell = |value: &ScalarValue| match value {
        _ if value.is_null() => String::new(),
        ScalarValue::Boolean(Some(value)) => if *value { "t" } else { "f" }.to_owned(),
        ScalarValue::Utf8(Some(text)) if text.contains([' ', ',', '(', ')', '"', '\\']) => {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
        }
        other => other.to_string(),
    };
    format!("({})", row.iter().map(cell).collect::<Vec<_>>().join(","))
}
