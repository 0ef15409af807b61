//! The columns of files as a query sees them.
//!
//! Invariant: whatever a file says, each column and each part of it may be NULL, each instant has the session's zone,
//! and NaN has no sign. So a file's values behave as those of a stored table.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use values::floats::with_one_nan;

/// The name of the function that removes the sign of NaN, by which Arrow would sort it below all numbers.
pub(super) const UNSIGNED_NAN: &str = "__unsigned_nan";

/// Converts a type that has no parts.
type Conversion<'a> = &'a dyn Fn(&DataType) -> DataType;

/// Returns columns that may all be NULL, and whose instants have a zone.
pub fn in_zone(columns: &Schema, zone: &str) -> SchemaRef {
    normalize(columns, &|data_type| match data_type {
        DataType::Timestamp(unit, Some(_)) => DataType::Timestamp(*unit, Some(zone.into())),
        other => other.clone(),
    })
}

/// Returns how the columns that the catalog holds are read. All may be NULL. One that had only NULLs when the table was
/// made is text, so that its later values are not lost.
pub fn from_catalog(columns: &Schema) -> SchemaRef {
    normalize(columns, &|data_type| match data_type {
        DataType::Null => DataType::Utf8,
        other => other.clone(),
    })
}

/// Gives the rows of a scan the types that `wanted` has under the same names, and removes the sign of NaN.
pub(super) fn convert(
    scan: Arc<dyn ExecutionPlan>,
    wanted: &Schema,
    options: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    let (found, options) = (scan.schema(), Arc::new(options.clone()));
    let mut outputs = Vec::new();
    for (index, field) in found.fields().iter().enumerate() {
        let mut value: Arc<dyn PhysicalExpr> = Arc::new(Column::new(field.name(), index));
        let data_type = wanted.field_with_name(field.name())?.data_type();
        if data_type != field.data_type() {
            value = Arc::new(CastExpr::new(value, data_type.clone(), None));
        } else if data_type.is_floating() {
            let (function, options) = (Arc::new(unsigned_nan(data_type)), Arc::clone(&options));
            value = Arc::new(ScalarFunctionExpr::try_new(function, vec![value], &found, options)?);
        }
        outputs.push((value, field.name().clone()));
    }
    if outputs.iter().all(|(value, _)| value.is::<Column>()) {
        return Ok(scan);
    }
    // As a part of the scan it stays out of the way of TopK, which chooses the order of row groups.
    let projection = ProjectionExec::try_new(outputs, Arc::clone(&scan))?;
    Ok(scan.try_swapping_with_projection(&projection)?.unwrap_or_else(|| Arc::new(projection)))
}

fn unsigned_nan(float: &DataType) -> ScalarUDF {
    let compute = |arguments: &[ColumnarValue]| -> Result<ColumnarValue> {
        Ok(match &arguments[0] {
            ColumnarValue::Array(values) => with_one_nan(values).into(),
            ColumnarValue::Scalar(value) => {
                ScalarValue::try_from_array(&with_one_nan(&value.to_array()?), 0)?.into()
            }
        })
    };
    let arguments = vec![float.clone()];
    create_udf(UNSIGNED_NAN, arguments, float.clone(), Volatility::Immutable, Arc::new(compute))
}

fn normalize(columns: &Schema, convert: Conversion<'_>) -> SchemaRef {
    let fields = columns.fields().iter().map(|field| nullable(field, convert));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn nullable(field: &FieldRef, convert: Conversion<'_>) -> FieldRef {
    let data_type = normalize_type(field.data_type(), convert);
    Arc::new(field.as_ref().clone().with_data_type(data_type).with_nullable(true))
}

fn normalize_type(data_type: &DataType, convert: Conversion<'_>) -> DataType {
    let inner = |field| nullable(field, convert);
    match data_type {
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::List(element) => DataType::List(inner(element)),
        DataType::LargeList(element) => DataType::LargeList(inner(element)),
        DataType::FixedSizeList(element, length) => {
            DataType::FixedSizeList(inner(element), *length)
        }
        DataType::Dictionary(key, value) => {
            DataType::Dictionary(key.clone(), Box::new(normalize_type(value, convert)))
        }
        DataType::Map(entries, is_sorted) => {
            let DataType::Struct(pair) = entries.data_type() else { return data_type.clone() };
            // Arrow lets neither an entry nor its key be NULL.
            let parts = pair.iter().enumerate().map(|(index, part)| {
                nullable(part, convert).as_ref().clone().with_nullable(index > 0)
            });
            let entries =
                entries.as_ref().clone().with_data_type(DataType::Struct(parts.collect()));
            DataType::Map(Arc::new(entries), *is_sorted)
        }
        other => convert(other),
    }
}
