//! Numbers for the timestamps of temporary tables in the dialect `cnosdb`. As in 0.2.0 they are cast
//! where they are written: only there does a literal count seconds, and an `integer` nanoseconds.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TimezoneInfo};
use model::TableSchema;
use model::ordinary::OrdinaryColumn;
use sql::ast::{alias_of, cast_to, of_query, parts, select_from};
use sql::statement::Statement;
use values::column_types::arrow_type;
use writer::bound::Subplan;
use writer::{counts_time, lenient_parameter};

use super::Binder;
use super::describe::parameter;
use super::subplans::Opening;

/// The query of an INSERT, with further parameters that count nanoseconds.
struct NanosecondSource {
    query: Arc<dyn Subplan>,
    /// For each of those, the position of the parameter that it is made of, and its column.
    converted: Vec<(usize, OrdinaryColumn)>,
}

impl Subplan for NanosecondSource {
    fn open<'a>(&'a self, inputs: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        let further = self
            .converted
            .iter()
            .filter_map(|(at, column)| lenient_parameter(&params[*at], column));
        let params: Vec<_> = params.iter().cloned().chain(further).collect();
        Box::pin(async move { self.query.open(inputs, &params).await })
    }
}

impl Binder<'_> {
    /// Binds the query of an INSERT into some columns. For such timestamps it becomes a subquery,
    /// whose literals have 32 bits.
    pub(super) fn bind_inserted_query(
        &self,
        query: &ast::Query,
        columns: &[&OrdinaryColumn],
    ) -> Arc<dyn Subplan> {
        let (mut subquery, mut converted) = (Box::new(query.clone()), Vec::new());
        if !columns.iter().copied().any(counts_time) || !query.locks.is_empty() {
            return self.source_query(of_query(subquery));
        }
        if let ast::SetExpr::Select(select) = subquery.body.as_mut() {
            for (item, &column) in select.projection.iter_mut().zip(columns) {
                let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item
                else {
                    break;
                };
                if let Some(at) = parameter(expr).filter(|_| counts_time(column))
                    && self.parameter_types.get(at) == Some(&DataType::Int64)
                {
                    converted.push((at, column.clone()));
                    let number = self.parameter_types.len() + converted.len();
                    *expr = Expr::value(ast::Value::Placeholder(format!("${number}")));
                }
            }
        }
        let alias = Some(alias_of("incoming"));
        let relation = ast::TableFactor::Derived { lateral: false, subquery, alias, sample: None };
        let from = ast::TableWithJoins { relation, joins: Vec::new() };
        let query = select_from(from, None, vec![SelectItem::Wildcard(Default::default())]);
        Arc::new(NanosecondSource { query: self.source_query(query), converted })
    }
}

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
