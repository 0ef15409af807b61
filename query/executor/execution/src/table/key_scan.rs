//! Reads the rows that may have some keys, for a write. It makes no plan.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::ScanRequest;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, TimestampNanosecondArray};
use datafusion::arrow::compute::{cast, max, min};
use datafusion::arrow::datatypes::{DataType, Date32Type, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, ident, lit};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use expressions::functions::stored::to_stored;
use futures::{StreamExt, TryStreamExt, stream};
use model::schema::time_type;
use model::time::DAY_NS;
use model::{Column, ColumnId, ColumnKind, TableSchema, TimeRange};
use values::error::Error;

use crate::table::{ReadOptions, TableRead, TskvTable};

/// Storage is asked for single values of a tag if there are no more than these.
const LISTED_VALUES_MAX: usize = 100;

/// A request to storage that yields all rows with some keys. It may yield others too.
#[derive(Debug)]
pub struct KeyScan {
    /// The positions of the columns that are read, in any order.
    columns: Vec<usize>,
    times: TimeRange,
    tags: Vec<(ColumnId, Vec<Option<String>>)>,
    /// The bounds of the fields in the key.
    bounds: Vec<Expr>,
}

impl KeyScan {
    /// Returns the scan of some `columns`, for the values that `rows` have in the `key` columns.
    ///
    /// # Errors
    /// A time that cannot be stored.
    pub fn of(
        table: &TableSchema,
        key: &[usize],
        rows: &RecordBatch,
        columns: Vec<usize>,
    ) -> Result<Self> {
        let mut scan =
            Self { columns, times: TimeRange::ALL, tags: Vec::new(), bounds: Vec::new() };
        for at in key.iter().filter(|at| rows.column(**at).null_count() == 0) {
            let (column, values) = (&table.columns[*at], rows.column(*at));
            match column.kind {
                ColumnKind::Time => scan.times = times_of(values)?,
                ColumnKind::Tag => {
                    scan.tags.extend(few_values(values)?.map(|few| (column.id, few)))
                }
                ColumnKind::Field(_) => scan.bounds.extend(bounds_of(column, values)?),
            }
        }
        Ok(scan)
    }
}

impl TskvTable {
    /// Pins the scans of some keys, and returns their rows.
    ///
    /// # Errors
    /// Those of opening a scan in the cluster.
    pub async fn scan_keys(
        &self,
        keys: &KeyScan,
        options: &ReadOptions,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let filters = keys.bounds.iter().filter(|bound| self.table.push(bound).is_some());
        let read = TableRead {
            table: self.table.clone(),
            projection: Some(keys.columns.clone()),
            filters: filters.cloned().collect(),
            limit: None,
        };
        let request = read.request(&[])?.ok_or_else(|| Error::internal("a bound is answered"))?;
        let mut request = ScanRequest { times: keys.times, ..request };
        request.filter.terms.extend_from_slice(&keys.tags);
        let scan: Arc<dyn ExecutionPlan> =
            Arc::new(read.open_request(request, &self.cluster, options, &[]).await?);
        let (schema, partitions) = (scan.schema(), 0..scan.output_partitioning().partition_count());
        let rows = stream::iter(partitions).map(move |at| scan.execute(at, Arc::clone(&context)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows.try_flatten())))
    }
}

fn times_of(values: &ArrayRef) -> Result<TimeRange> {
    let times: TimestampNanosecondArray = match values.as_primitive_opt::<Date32Type>() {
        // A foreign key may ask for a day that no row can have.
        Some(days) => days.unary(|day| i64::from(day).saturating_mul(DAY_NS)),
        None => to_stored(values, &time_type())?.as_primitive().clone(),
    };
    Ok(min(&times).zip(max(&times)).map_or(TimeRange::EMPTY, |(min, max)| TimeRange { min, max }))
}

/// Returns the distinct values of a tag as it spells them, unless they are many.
fn few_values(values: &ArrayRef) -> Result<Option<Vec<Option<String>>>> {
    let (texts, mut distinct) = (to_stored(values, &DataType::Utf8)?, BTreeSet::new());
    for text in texts.as_string::<i32>().iter().flatten() {
        if distinct.insert(text) && distinct.len() > LISTED_VALUES_MAX {
            return Ok(None);
        }
    }
    Ok(Some(distinct.into_iter().map(|text| Some(text.to_owned())).collect()))
}

/// Returns the comparisons of an integer field with the least and the greatest of some values.
fn bounds_of(field: &Column, values: &ArrayRef) -> Result<Vec<Expr>> {
    if !values.data_type().is_signed_integer() {
        return Ok(Vec::new());
    }
    let numbers = cast(values, &DataType::Int64)?;
    let numbers = numbers.as_primitive::<Int64Type>();
    let literal = |number| ScalarValue::Int64(number).cast_to(values.data_type()).map(lit);
    let (least, greatest) = (literal(min(numbers))?, literal(max(numbers))?);
    Ok(vec![ident(&field.name).gt_eq(least), ident(&field.name).lt_eq(greatest)])
}
