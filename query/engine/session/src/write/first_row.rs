//! Tells whether the first INSERT without a column list into an undecided table leaves `time` out.
//!
//! It does if it has a value for each declared column, and the first is no time, or one near 1970.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use model::TableSchema;
use model::time::DAY_NS;
use sql::ast::{of_query, parts, quoted, select_values};
use sql::fragment::Fragment;
use sql::statement::Statement;
use table_definitions::define::undecided::lacks_time;
use values::error::Result;
use values::time_zone::parse_zoned_timestamp;

use crate::planning;
use crate::state::Session;
use crate::state::notice::Notice;
use crate::state::transaction::checks::ReadingLeaders;

/// A number that is closer to 1970 is not meant as a time.
const NEAR_EPOCH_NS: i64 = 365 * DAY_NS;

/// Returns such an INSERT with the declared columns as its list.
pub async fn with_column_list(
    session: &Arc<Session>,
    insert: &ast::Insert,
    params: &[ScalarValue],
) -> Result<Option<Statement>> {
    let (ast::TableObject::TableName(name), Some(source), []) =
        (&insert.table, &insert.source, insert.columns.as_slice())
    else {
        return Ok(None);
    };
    let name = parts(name)?;
    let Some(table) = session.relation_named(&name).filter(|table| lacks_time(table)) else {
        return Ok(None);
    };
    let declared: Vec<_> = table.fields().map(|(field, _)| quoted(&field.name)).collect();
    let first = match source.body.as_ref() {
        ast::SetExpr::Values(values) => match values.rows.first().map(|row| row.content.as_slice())
        {
            Some(row) if row.len() == declared.len() => select_values(&row[..1]),
            _ => return Ok(None),
        },
        _ => of_query(source.clone()),
    };
    let mut rows = match planning::query(session, &first, params).await {
        Ok(rows) => rows,
        // The INSERT might succeed, and put its values into the wrong columns.
        Err(error) if error.is_transient() => return Err(error),
        // What cannot be planned gets its error from the INSERT.
        Err(_) => return Ok(None),
    };
    let is_values = matches!(source.body.as_ref(), ast::SetExpr::Values(_));
    let schema = rows.schema();
    let is_time = matches!(schema.field(0).data_type(), DataType::Timestamp(..) | DataType::Date32);
    if !(is_values || schema.fields().len() == declared.len()) || has_rows(session, &name).await? {
        return Ok(None);
    }
    if is_time {
        session.notice(shift_warning(&table));
        return Ok(None);
    }
    while let Some(batch) = rows.try_next().await? {
        if batch.num_rows() > 0 {
            let first = ScalarValue::try_from_array(batch.column(0), 0)?;
            if is_meant_as_time(session, &table, &first) {
                session.notice(shift_warning(&table));
                return Ok(None);
            }
            let columns =
                declared.into_iter().map(|name| ast::ObjectName::from(vec![name])).collect();
            return Ok(Some(Statement::Insert(ast::Insert { columns, ..insert.clone() }.into())));
        }
    }
    Ok(None)
}

/// Tells that the values do not go into the columns that were declared for them.
fn shift_warning(table: &TableSchema) -> Notice {
    let message = format!(
        "the first value looks like a time, so \"{}\" is a series table: that value goes into the column \"time\", \
         the others move one column to the left, and a row replaces another of its time. \
         To keep the declared columns, name them in the INSERT, or create the table with USING heap",
        table.name
    );
    Notice::warning(model::sqlstate::WARNING, message)
}

fn is_meant_as_time(session: &Session, table: &TableSchema, value: &ScalarValue) -> bool {
    let text = value.to_string();
    let Ok(number) = text.trim().parse::<f64>() else {
        return parse_zoned_timestamp(&text, &session.zone(), session.now_ns()).is_some();
    };
    let unit_ns = session
        .catalog()
        .database_by_id(table.database)
        .map_or(1, |one| one.options.precision.ns());
    // `'20260131'` is a day.
    let is_day = value.data_type() == DataType::Utf8 && text.len() == "20260131".len();
    (number * unit_ns as f64).abs() >= NEAR_EPOCH_NS as f64
        || (is_day && parse_zoned_timestamp(&text, &session.zone(), session.now_ns()).is_some())
}

/// Returns whether a table has a row.
pub async fn has_rows(session: &Arc<Session>, name: &[String]) -> Result<bool> {
    let any = Fragment::dotted(name).clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
    let _leaders = ReadingLeaders::begin(session);
    let rows = planning::query(session, &any, &[]).await?;
    Ok(rows.try_fold(false, |found, rows| async move { Ok(found || rows.num_rows() > 0) }).await?)
}
