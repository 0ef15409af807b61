//! Points as rows again, for RETURNING, checks and locks.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, StringBuilder, TimestampNanosecondArray, new_null_array,
};
use datafusion::arrow::compute::{cast, concat};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use expressions::functions::stored::from_stored;
use model::schema::TIME_ZONE;
use model::{Column, ColumnId, ColumnKind, Points, TableSchema, series_key};
use values::error::Result;
pub use writer::ChangedRows;

/// Returns points as rows with all columns of their table; a column that they do not name is NULL.
pub fn rows_of(table: &TableSchema, points: &[Points]) -> Result<RecordBatch> {
    rows_in(values::declared::schema(table), table, points)
}

/// Does [`rows_of`] for a caller that has the schema of the rows.
pub(super) fn rows_in(
    schema: SchemaRef,
    table: &TableSchema,
    points: &[Points],
) -> Result<RecordBatch> {
    let rows = points.iter().map(Points::rows).sum();
    let columns = table.columns.iter().map(|column| match column.kind {
        ColumnKind::Time => {
            let times = points.iter().flat_map(|points| points.times.iter().copied());
            let times = TimestampNanosecondArray::from_iter_values(times);
            Ok(Arc::new(times.with_timezone(TIME_ZONE)) as ArrayRef)
        }
        ColumnKind::Tag => Ok(tag_values(column.id, points)),
        ColumnKind::Field(_) => field_values(column, points),
    });
    let options = RecordBatchOptions::new().with_row_count(Some(rows));

    let typed =
        columns.zip(schema.fields()).zip(&table.columns).map(|((stored, field), column)| {
            let stored = stored?;
            Ok(match column.exact_type {
                Some(_) => from_stored(&stored, field.data_type())?,
                None if stored.data_type() == field.data_type() => stored,
                None => cast(&stored, field.data_type())?,
            })
        });
    let columns = typed.collect::<Result<Vec<_>>>()?;
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}

fn tag_values(tag: ColumnId, points: &[Points]) -> ArrayRef {
    let mut texts = StringBuilder::with_capacity(points.iter().map(Points::rows).sum(), 0);
    for points in points {
        let of_series: Vec<Option<&str>> =
            points.series.iter().map(|key| series_key::tag(key, tag)).collect();
        points.row_series.iter().for_each(|at| texts.append_option(of_series[*at as usize]));
    }
    Arc::new(texts.finish())
}

fn field_values(column: &Column, points: &[Points]) -> Result<ArrayRef> {
    let values = points.iter().map(|points| {
        let named = points.fields.iter().find(|field| field.id == column.id);
        let nulls = || new_null_array(column.arrow().data_type(), points.rows());
        named.map_or_else(nulls, |field| Arc::clone(&field.values))
    });
    let values: Vec<ArrayRef> = values.collect();
    if let [only] = values.as_slice() {
        return Ok(Arc::clone(only));
    }
    let values: Vec<&dyn Array> = values.iter().map(AsRef::as_ref).collect();
    if values.is_empty() {
        return Ok(new_null_array(column.arrow().data_type(), 0));
    }
    Ok(concat(&values)?)
}
