//! Sends clients as `integer` the columns that are computed in 64 bits. Tables and files made of a query keep 64 bits.

use std::sync::Arc;

use analyzer::answer_form;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{Field, FieldRef, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;

use crate::state::prepared::Prepared;

/// Gives a prepared query the columns that its client gets.
pub fn described(mut prepared: Prepared) -> Prepared {
    prepared.columns = prepared.columns.map(narrowed_schema);
    prepared
}

fn narrowed_schema(schema: SchemaRef) -> SchemaRef {
    if schema.fields().iter().all(|field| answer_form(field).is_none()) {
        return schema;
    }
    let narrowed = |field: &FieldRef| {
        answer_form(field).map_or_else(
            || Arc::clone(field),
            |form| Arc::new(Field::new(field.name(), form, field.is_nullable())),
        )
    };
    Arc::new(Schema::new(schema.fields().iter().map(narrowed).collect::<Vec<_>>()))
}

/// Returns the rows that go with [`described`].
pub(super) fn narrowed_rows(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = narrowed_schema(rows.schema());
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
