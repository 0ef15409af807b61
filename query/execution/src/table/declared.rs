//! Whole numbers and dates that storage holds as texts: casts above the scan, and constants as storage spells them.
//!
//! The scan's order is that of the texts. A cast from text keeps no order, so the planner sorts by the values.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column as PhysicalColumn};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use model::{Column, DeclaredType, TableSchema};
use values::declared::date_of_days;

/// Returns a table's schema with texts where storage has them.
pub(super) fn scanned(table: &TableSchema, shown: &SchemaRef) -> SchemaRef {
    if table.columns.iter().all(|column| column.declared.is_none()) {
        return Arc::clone(shown);
    }
    let field = |(column, field): (&Column, &Arc<Field>)| match column.declared {
        Some(_) => Arc::new(field.as_ref().clone().with_data_type(DataType::Utf8)),
        None => Arc::clone(field),
    };
    Arc::new(Schema::new(table.columns.iter().zip(shown.fields()).map(field).collect::<Vec<_>>()))
}

/// Gives the columns of a scan the types that they have in `shown`.
pub(super) fn typed(
    scan: Arc<dyn ExecutionPlan>,
    shown: &Schema,
) -> Result<Arc<dyn ExecutionPlan>> {
    let scanned = scan.schema();
    let pairs = || scanned.fields().iter().zip(shown.fields());
    if pairs().all(|(scanned, shown)| scanned.data_type() == shown.data_type()) {
        return Ok(scan);
    }
    let columns = pairs().enumerate().map(|(at, (scanned, shown))| {
        let mut column: Arc<dyn PhysicalExpr> = Arc::new(PhysicalColumn::new(shown.name(), at));
        if scanned.data_type() != shown.data_type() {
            column = Arc::new(CastExpr::new(column, shown.data_type().clone(), None));
        }
        (column, shown.name().clone())
    });
    Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Vec<_>>(), scan)?))
}

/// Returns whether a node only casts columns other than `time`, under their own names.
pub(crate) fn only_casts(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else { return false };
    projection.expr().iter().all(|item| {
        let cast = item.expr.downcast_ref::<CastExpr>().filter(|_| item.alias != "time");
        let column = cast.map_or(&item.expr, CastExpr::expr).downcast_ref::<PhysicalColumn>();
        column.is_some_and(|column| column.name() == item.alias)
    })
}

/// Returns a constant as a tag spells it; `None` if it is of another type, or no tag can have it.
pub(super) fn spelling(tag: &Column, constant: &ScalarValue) -> Option<String> {
    match (tag.declared, constant) {
        (Some(DeclaredType::Integer), ScalarValue::Int64(number)) => Some((*number)?.to_string()),
        (Some(DeclaredType::Date), ScalarValue::Date32(days)) => date_of_days((*days)?),
        (None | Some(DeclaredType::Uuid), _) => constant.try_as_str().flatten().map(str::to_owned),
        _ => None,
    }
}
