//! Numbers for the timestamps of temporary tables in the dialect `cnosdb`. As in 0.2.0 they are cast
//! where they are written: only there does a literal count seconds, and an `integer` nanoseconds.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{self, Expr, TimezoneInfo};
use model::TableSchema;
use model::ordinary::OrdinaryColumn;
use sql::ast::{cast_to, parts};
use sql::statement::Statement;
use values::column_types::arrow_type;

/// Returns a statement with such casts in VALUES or SET; `None` if it needs none.
pub(super) fn with_casts(table: &TableSchema, statement: &Statement) -> Option<Box<Statement>> {
    let table = table.ordinary()?;
    table.columns.iter().find_map(timestamp_type)?;
    let named = |name: &ast::ObjectName| timestamp_type(table.column(&parts(name).ok()?.pop()?)?.1);
    let mut statement = Box::new(statement.clone());
    match statement.as_mut() {
        Statement::Insert(insert) => {
            let types: Vec<_> = match insert.columns.as_slice() {
                [] => table.columns.iter().map(timestamp_type).collect(),
                listed => listed.iter().map(named).collect(),
            };
            let ast::SetExpr::Values(values) = insert.source.as_mut()?.body.as_mut() else {
                return None;
            };
            for row in &mut values.rows {
                row.content.iter_mut().zip(&types).for_each(|(value, to)| cast(value, to.clone()));
            }
        }
        Statement::Update(update) => {
            for ast::Assignment { target, value } in &mut update.assignments {
                if let ast::AssignmentTarget::ColumnName(name) = target {
                    cast(value, named(name));
                }
            }
        }
        _ => return None,
    }
    Some(statement)
}

fn timestamp_type(column: &OrdinaryColumn) -> Option<ast::DataType> {
    let DataType::Timestamp(_, zone) =
        column.is_lenient.then(|| arrow_type(&column.column_type))?
    else {
        return None;
    };
    Some(ast::DataType::Timestamp(None, zone.map_or(TimezoneInfo::None, |_| TimezoneInfo::Tz)))
}

fn cast(value: &mut Expr, to: Option<ast::DataType>) {
    let Some(to) = to else { return };
    let number = sql::visit::visit_expressions(&*value, |part| match part {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(..), .. }) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    if number.is_break() {
        *value = cast_to(value.clone(), to);
    }
}
