//! The downsampled windows of a table that a rewrite has replaced, in the types of its successor.
//!
//! Thin files are never rewritten for a new type. Only integers and decimals change on their way:
//! they get more decimal places, or become floats.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{
    ArrowNativeTypeOp, DataType, Decimal128Type, Float64Type, Int64Type, Schema,
};
use arrow::error::ArrowError;
use meta::FormerTable;
use model::ordinary::ColumnType;
use model::{ColumnId, DatabaseId, TableId, TableSchema, TimeRange, ValueType};
use tskv::{ScanRequest, SeriesFilter, StatePart, StateRequest};

use super::{ReadFrom, Scan, without_series};
use crate::Cluster;
use crate::error::{Error, Result};

/// A scan of such windows. It yields no rows.
#[derive(Clone, Debug)]
pub struct WidenedScan {
    pub(super) stored: Scan,
    fields: BTreeMap<ColumnId, Widening>,
    /// What becomes of each part of the states, once they are asked for.
    parts: Option<Vec<Option<Widening>>>,
}

#[derive(Clone, Copy, Debug)]
enum Widening {
    Multiply(i64),
    DivideAsFloat(f64),
}

/// Returns the decimal places of each field that is a number and is stored as an integer.
pub fn stored_scales(table: &TableSchema) -> BTreeMap<ColumnId, u32> {
    let integers = table.fields().filter(|(_, stored)| *stored == ValueType::I64);
    let scales = integers.filter_map(|(field, _)| match field.exact_type.as_ref()? {
        ColumnType::I16 | ColumnType::I32 | ColumnType::I64 => Some((field.id, 0)),
        ColumnType::Numeric(Some((_, scale))) => Some((field.id, u32::try_from(*scale).ok()?)),
        _ => None,
    });
    scales.collect()
}

/// Returns whether a downsampled bucket has a series of a table.
///
/// # Errors
/// As [`Cluster::scan`].
pub async fn has_windows(cluster: &Cluster, database: DatabaseId, table: TableId) -> Result<bool> {
    let mut buckets = cluster.catalog().buckets(database, TimeRange::ALL);
    buckets.retain(|bucket| bucket.thin.is_some());
    while let Some(bucket) = buckets.pop() {
        let filter = SeriesFilter::default();
        let request = ScanRequest { filter, ..without_series(table, bucket.times) };
        let scans = cluster.scan(database, &request, ReadFrom::Leader).await?;
        if scans.parts.iter().any(|part| part.scan.counts().series > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes a scan of a former table yield the types of the present one.
pub(crate) fn widened(stored: Scan, former: &FormerTable, table: &TableSchema) -> Scan {
    let scales = stored_scales(table);
    let fields = table.fields().filter_map(|(field, value_type)| {
        let before = *former.scales.get(&field.id)?;
        let widening = if value_type == ValueType::F64 {
            Widening::DivideAsFloat(10_f64.powi(before.cast_signed()))
        } else {
            let more = scales.get(&field.id)?.checked_sub(before).filter(|more| *more > 0)?;
            Widening::Multiply(10_i64.saturating_pow(more))
        };
        Some((field.id, widening))
    });
    let fields: BTreeMap<_, _> = fields.collect();
    if fields.is_empty() {
        return stored;
    }
    Scan::Widened(Box::new(WidenedScan { stored, fields, parts: None }))
}

impl WidenedScan {
    pub(super) fn only_states(self, request: &StateRequest) -> Self {
        use StatePart::{First, Last, Max, Min, Sum};
        let (mut request, mut parts) = (request.clone(), Vec::new());
        for (field, value_type, part) in &mut request.parts {
            let widening = self.fields.get(field).copied();
            if widening.is_some() {
                *value_type = ValueType::I64;
            }
            parts.push(widening.filter(|_| matches!(part, Sum | Min | Max | First | Last)));
        }
        Self { stored: self.stored.only_states(&request), fields: self.fields, parts: Some(parts) }
    }

    pub(super) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let Some(parts) = &self.parts else { return Ok(None) };
        let Some(batch) = self.stored.next_batch()? else { return Ok(None) };
        let (mut fields, mut columns) =
            (batch.schema().fields().to_vec(), batch.columns().to_vec());
        // The parts are the last columns.
        for ((field, values), part) in
            fields.iter_mut().zip(&mut columns).rev().zip(parts.iter().rev())
        {
            let Some(widening) = part else { continue };
            *values = widening.apply(values).map_err(Error::internal)?;
            Arc::make_mut(field).set_data_type(values.data_type().clone());
        }
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)
            .map(Some)
            .map_err(Error::internal)
    }
}

impl Widening {
    fn apply(self, values: &ArrayRef) -> std::result::Result<ArrayRef, ArrowError> {
        Ok(match (self, values.as_primitive_opt::<Decimal128Type>()) {
            (Self::DivideAsFloat(divisor), _) => {
                let floats = cast(values, &DataType::Float64)?;
                let floats = floats.as_primitive::<Float64Type>();
                Arc::new(floats.unary::<_, Float64Type>(|value| value / divisor))
            }
            (Self::Multiply(factor), Some(sums)) => {
                let sums =
                    sums.try_unary::<_, Decimal128Type, _>(|sum| sum.mul_checked(factor.into()))?;
                Arc::new(sums.with_data_type(values.data_type().clone()))
            }
            (Self::Multiply(factor), None) => {
                let integers = values.as_primitive::<Int64Type>();
                Arc::new(integers.try_unary::<_, Int64Type, _>(|value| value.mul_checked(factor))?)
            }
        })
    }
}
