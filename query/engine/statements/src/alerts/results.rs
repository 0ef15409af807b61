//! Evaluates the query of an alert. In SQL each row is a result: the column `value` is its value, and the others are its
//! labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerts::{Condition, INSTANCES_MAX, Labels, STATE_BYTES_MAX};
use bytes::BytesMut;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::execution::SendableRecordBatchStream;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::labels::VALUE;
use model::sqlstate;
use model::time::MILLISECOND_NS;
use session::Session;
use sql::dialect_marks;
use sql::statement::{READ_ONLY_DEFAULT, Statement};
use values::error::{Error, Result};
use values::numeric::arrays::is_free;
use values::text::{TypedColumn, typed_columns};

use super::error;
use crate::execute::run_refreshed;
use crate::output::Output;

/// Returns the labels and the value of each result. Statements of the session are read-only from then on.
pub(super) async fn evaluate(
    session: &Arc<Session>,
    condition: &Condition,
    time_ns: i64,
) -> Result<Vec<(Labels, f64)>> {
    let expression = match condition {
        Condition::Sql(query) => return of_sql(session, query).await,
        Condition::Promql(expression) => expression,
    };
    let found =
        crate::promql::instant(session, expression, time_ns.div_euclid(MILLISECOND_NS)).await?;
    // One result too many is enough for the error.
    let results = found.iter().take(INSTANCES_MAX + 1).map(|(labels, sample)| {
        (labels.iter().map(|(name, it)| (name.to_owned(), it.to_owned())).collect(), sample.value())
    });
    Ok(results.collect())
}

/// Checks the columns of a query, and returns the index of each label.
pub(super) fn label_columns(schema: &Schema) -> Result<BTreeMap<String, usize>> {
    let mut columns = BTreeMap::new();
    for (index, field) in schema.fields().iter().enumerate() {
        if columns.insert(field.name().clone(), index).is_some() {
            let message = format!("column \"{}\" specified more than once", field.name());
            return Err(Error::new(sqlstate::DUPLICATE_COLUMN, message));
        }
    }
    let is_number = |form: &DataType| form.is_numeric() || is_free(form);
    if columns.remove(VALUE).is_some_and(|index| !is_number(schema.field(index).data_type())) {
        return Err(Error::new(
            sqlstate::DATATYPE_MISMATCH,
            "the column \"value\" of an alert must be a number",
        )
        .hint("cast it to double precision, or give it another name to make it a label"));
    }
    Ok(columns)
}

/// Runs a query as part of a statement that is already supervised.
pub(super) fn rows(
    session: &Arc<Session>,
    query: Statement,
) -> BoxFuture<'_, Result<SendableRecordBatchStream>> {
    Box::pin(async move {
        match run_refreshed(session, &query, &[]).await? {
            Output::Rows(rows) => Ok(rows),
            _ => Err(Error::internal("the query of an alert gives no rows")),
        }
    })
}

/// Returns a value as a client would see it. NULL is empty.
pub(super) fn text_at(column: &TypedColumn, row: usize) -> Result<String> {
    let mut text = BytesMut::new();
    column.put_text(row, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

async fn of_sql(session: &Arc<Session>, stored: &str) -> Result<Vec<(Labels, f64)>> {
    let (dialect, text) = dialect_marks::unmarked(stored);
    let _imposed = session.impose(dialect);
    session.set(READ_ONLY_DEFAULT, Some("on"))?;
    let mut batches = rows(session, parse_query(text)?).await?;
    let (names, value) = (label_columns(&batches.schema())?, batches.schema().index_of(VALUE).ok());
    let (mut results, mut bytes) = (Vec::new(), 0);
    while let Some(batch) = batches.try_next().await? {
        let columns = typed_columns(&batch, &session.zone())?;
        for row in 0..batch.num_rows() {
            let mut labels = Labels::new();
            for (name, index) in &names {
                labels.insert(name.clone(), text_at(&columns[*index], row)?);
            }
            bytes += labels.values().map(String::len).sum::<usize>();
            if bytes > STATE_BYTES_MAX || results.len() == INSTANCES_MAX {
                return Err(error(alerts::Error::Limit));
            }
            // By way of its text, a real of 0.1 does not become 0.10000000149.
            let value = value.map(|index| text_at(&columns[index], row)).transpose()?;
            results.push((labels, value.map_or(1.0, |text| text.parse().unwrap_or(f64::NAN))));
        }
    }
    Ok(results)
}

/// Reads a text that must be a query which changes nothing.
pub(super) fn parse_query(text: &str) -> Result<Statement> {
    let query = sql::parser::parse_one(text)?.filter(|it| matches!(it, Statement::Query(_)));
    query.ok_or_else(|| {
        Error::new(sqlstate::READ_ONLY_SQL_TRANSACTION, "the query of an alert may only read")
    })
}
