//! Sends clients as `integer` the columns that `sql::integer_columns` finds. Tables and files made of a query keep 64 bits.

use std::sync::Arc;

use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::parser::Statement as DfStatement;
use futures::StreamExt;
use sql::integer_columns::integer_columns;
use sql::statement::Statement;

use crate::state::prepared::Prepared;

/// Gives a prepared query the columns that its client gets.
pub fn described(mut prepared: Prepared) -> Prepared {
    if let Some(Statement::Query(query)) = prepared.statement.as_deref() {
        prepared.columns = prepared.columns.map(|columns| narrowed_schema(query, columns));
    }
    prepared
}

fn narrowed_schema(query: &DfStatement, mut schema: SchemaRef) -> SchemaRef {
    let mut changed = None;
    for at in integer_columns(query) {
        let Some(field) = schema.fields().get(at) else { break };
        let Some(narrow) = narrowed(field.data_type()) else { continue };
        let fields = changed.get_or_insert_with(|| schema.fields().to_vec());
        fields[at] = Arc::new(field.as_ref().clone().with_data_type(narrow));
    }
    if let Some(fields) = changed {
        schema = Arc::new(Schema::new(fields));
    }
    schema
}

/// Returns the rows that go with [`described`].
pub(super) fn narrowed_rows(
    query: &DfStatement,
    rows: SendableRecordBatchStream,
) -> SendableRecordBatchStream {
    let schema = narrowed_schema(query, rows.schema());
    if Arc::ptr_eq(&schema, &rows.schema()) {
        return rows;
    }
    let wanted = Arc::clone(&schema);
    let rows = rows.map(move |batch| {
        let (batch, options) = (batch?, CastOptions { safe: false, ..CastOptions::default() });
        let columns = batch.columns().iter().zip(wanted.fields());
        let columns =
            columns.map(|(column, field)| cast_with_options(column, field.data_type(), &options));
        Ok(RecordBatch::try_new(Arc::clone(&wanted), columns.collect::<Result<_, _>>()?)?)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

fn narrowed(data_type: &DataType) -> Option<DataType> {
    match data_type {
        DataType::Int64 => Some(DataType::Int32),
        DataType::List(item) => Some(DataType::new_list(narrowed(item.data_type())?, true)),
        _ => None,
    }
}
