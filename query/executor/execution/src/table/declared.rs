//! Columns that storage holds in another type: conversions above the scan, and constants as storage has them.
//!
//! The scan's order is that of the texts. A cast from text keeps no order, so the planner sorts by the values.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::{CastExpr, Column as PhysicalColumn, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use expressions::functions::stored::{self, FROM_STORED, to_stored};
use model::{Column, ColumnKind, DeclaredType, TableSchema};
use values::declared::date_of_days;

type Expression = Arc<dyn PhysicalExpr>;

/// Returns a table's schema with the types that storage has. Times keep the zone that they are shown in.
pub(super) fn scanned(table: &TableSchema, shown: &SchemaRef) -> SchemaRef {
    if table.columns.iter().all(|column| column.declared.is_none() && column.exact_type.is_none()) {
        return Arc::clone(shown);
    }
    let field = |(column, field): (&Column, &Arc<Field>)| match (column.kind, field.data_type()) {
        (ColumnKind::Time, DataType::Timestamp(..)) => Arc::clone(field),
        _ => Arc::new(field.as_ref().clone().with_data_type(column.arrow().data_type().clone())),
    };
    Arc::new(Schema::new(table.columns.iter().zip(shown.fields()).map(field).collect::<Vec<_>>()))
}

/// Gives the columns of a scan the types that they have in `shown`.
pub(super) fn typed(
    scan: Arc<dyn ExecutionPlan>,
    table: &TableSchema,
    shown: &Schema,
) -> Result<Arc<dyn ExecutionPlan>> {
    let scanned = scan.schema();
    let pairs = || scanned.fields().iter().zip(shown.fields());
    if pairs().all(|(scanned, shown)| scanned.data_type() == shown.data_type()) {
        return Ok(scan);
    }
    let columns = pairs().enumerate().map(|(at, (scanned, shown))| {
        let column: Expression = Arc::new(PhysicalColumn::new(shown.name(), at));
        let is_declared = || table.column(shown.name()).is_some_and(|one| one.declared.is_some());
        let column = match shown.data_type() {
            wanted if wanted == scanned.data_type() => column,
            wanted if is_declared() => Arc::new(CastExpr::new(column, wanted.clone(), None)),
            _ => from_stored(column, shown)?,
        };
        Ok((column, shown.name().clone()))
    });
    Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Result<Vec<_>>>()?, scan)?))
}

/// Returns the expression that reads stored values as those of a column.
pub(crate) fn from_stored(stored: Expression, column: &FieldRef) -> Result<Expression> {
    let of_type = Arc::new(Literal::new(ScalarValue::try_from(column.data_type())?));
    let (arguments, field) = (vec![stored, of_type as Expression], Arc::clone(column));
    let options = Arc::new(ConfigOptions::default());
    Ok(Arc::new(ScalarFunctionExpr::new(FROM_STORED, stored::scalar(), arguments, field, options)))
}

/// Returns the stored values that an expression reads, and the type that it gives them.
pub(crate) fn stored_in(expr: &Expression) -> Option<(&Expression, &DataType)> {
    let call =
        expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == FROM_STORED)?;
    Some((call.args().first()?, call.return_type()))
}

/// Returns a number that is read from storage and widened again as an expression of the stored one.
pub(crate) fn as_stored(expr: Expression) -> Expression {
    let Some(cast) = expr.downcast_ref::<CastExpr>() else { return expr };
    match (stored_in(cast.expr()), cast.cast_type()) {
        (Some((stored, DataType::Int16 | DataType::Int32)), DataType::Int64)
        | (Some((stored, DataType::Float32)), DataType::Float64) => Arc::clone(stored),
        (Some((stored, DataType::Int16 | DataType::Int32)), DataType::Float64) => {
            Arc::new(CastExpr::new(Arc::clone(stored), DataType::Float64, None))
        }
        (Some((_, DataType::Decimal128(digits, scale))), DataType::Decimal128(more, same))
            if more >= digits && scale == same =>
        {
            Arc::clone(cast.expr())
        }
        _ => expr,
    }
}

/// Returns whether a node only gives columns their types, under their own names. `time` is not cast.
pub(crate) fn only_casts(plan: &Arc<dyn ExecutionPlan>, time: &str) -> bool {
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else { return false };
    projection.expr().iter().all(|item| {
        let cast = item.expr.downcast_ref::<CastExpr>().filter(|_| item.alias != time);
        let read = cast.map(CastExpr::expr).or(stored_in(&item.expr).map(|(stored, _)| stored));
        let column = read.unwrap_or(&item.expr).downcast_ref::<PhysicalColumn>();
        column.is_some_and(|column| column.name() == item.alias)
    })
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
