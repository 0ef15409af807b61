//! Columns that storage holds in another type: arguments and constants as storage has them.
//!
//! The scan converts the rows themselves (`scan::typed`).

use std::sync::Arc;

use cluster::ScanRequest;
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use expressions::functions::stored::{self, FROM_STORED, to_stored};
use model::{Column, DeclaredType, TableSchema, ValueType};
use values::declared::date_of_days;

use crate::plan_nodes::index_of;
use crate::rules::scaled_integers::cast_parts;
use crate::scan::TskvScanExec;

type Expression = Arc<dyn PhysicalExpr>;

/// Returns the schema in which storage is asked for a table's columns.
pub(super) fn stored_schema(table: &TableSchema) -> SchemaRef {
    let fields = table.columns.iter().map(|column| match column.declared {
        Some(DeclaredType::Integer) => ScanRequest::in_integer_order(column.arrow()),
        _ => column.arrow(),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Returns the expression that reads stored values as those of a column.
pub(crate) fn from_stored(stored: Expression, column: &FieldRef) -> Result<Expression> {
    let of_type = Arc::new(Literal::new(ScalarValue::try_from(column.data_type())?));
    let (arguments, field) = (vec![stored, of_type as Expression], Arc::clone(column));
    let options = Arc::new(ConfigOptions::default());
    Ok(Arc::new(ScalarFunctionExpr::new(FROM_STORED, stored::scalar(), arguments, field, options)))
}

/// Returns an argument of an aggregate over a scan as an expression of the stored fields, and the
/// type that stored results must be converted to, if any. `None` for a cast that changes values.
pub(crate) fn as_stored<'a>(
    argument: &'a Expression,
    scan: &'a TskvScanExec,
) -> Option<(&'a Expression, Option<&'a DataType>)> {
    let cast = cast_parts(argument);
    let column = cast.map_or(argument, |(operand, _)| operand);
    let field = index_of(column).and_then(|at| Some((scan.field(at)?.1, scan.declared_type(at))));
    let Some((stored, declared)) = field else { return Some((argument, None)) };
    let Some((_, wanted)) = cast else { return Some((column, declared)) };
    match (declared, wanted) {
        (Some(DataType::Int16 | DataType::Int32), DataType::Int64)
        | (Some(DataType::Float32), DataType::Float64) => Some((column, None)),
        (Some(DataType::Decimal128(digits, scale)), DataType::Decimal128(more, same)) => {
            (more >= digits && scale == same).then_some((column, declared))
        }
        // PostgreSQL sums a `bigint` as a `numeric`.
        (None, DataType::Decimal128(20.., 0)) if stored == ValueType::I64 => {
            Some((column, Some(wanted)))
        }
        (None | Some(DataType::Int16 | DataType::Int32), DataType::Float64) => {
            Some((argument, None))
        }
        _ => None,
    }
}

/// Returns a constant as a field stores it; `None` if it has another type than the field shows.
pub(super) fn stored_constant(
    field: &Column,
    shown: &DataType,
    constant: &ScalarValue,
) -> Option<ScalarValue> {
    let constant = constant.to_array().ok().filter(|constant| constant.data_type() == shown)?;
    ScalarValue::try_from_array(&to_stored(&constant, field.arrow().data_type()).ok()?, 0).ok()
}

/// Returns a constant as a tag spells it; `None` if it is of another type, or no tag can have it.
pub(super) fn spelling(tag: &Column, constant: &ScalarValue) -> Option<String> {
    match (tag.declared, constant) {
        (Some(DeclaredType::Integer), ScalarValue::Int64(number)) => Some((*number)?.to_string()),
        (Some(DeclaredType::Integer), ScalarValue::Int32(number)) => Some((*number)?.to_string()),
        (Some(DeclaredType::Integer), ScalarValue::Int16(number)) => Some((*number)?.to_string()),
        (Some(DeclaredType::Date), ScalarValue::Date32(days)) => date_of_days((*days)?),
        (None | Some(DeclaredType::Uuid), _) => constant.try_as_str().flatten().map(str::to_owned),
        _ => None,
    }
}
