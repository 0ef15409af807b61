//! Binds the expressions that belong to a table and to no statement: checks, defaults, index keys and
//! generated columns. The WHERE of a COPY is bound like a check.

use std::sync::Arc;

use analyzer::{Analyzed, Parameters};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast;
use model::sqlstate::{FEATURE_NOT_SUPPORTED, UNDEFINED_COLUMN};
use model::{Column, TableSchema};
use sql::ast::{of_query, quoted, select_from_all, select_values, table_as};
use sql::fragment::Fragment;
use sql::marks::{read_marked, read_stored};
use sql::statement::Statement;
use sql::visit::visit_expressions;
use sql::written::read_expression;
use table_definitions::define::RowsChange;
use values::bytes::ByteaOutput;
use values::date_style::{DateOrder, DateStyle};
use values::error::{Error, Result};
use values::interval_style::IntervalStyle;
use writer::bound::Projection;
use writer::{AnalyzedExpression, Styles, Table, TableExpression, in_column};

use super::Binder;
use super::constants::is_subquery;
use crate::planning;
use crate::state::Session;
use crate::write::ordinary::ImposedSettings;

impl Binder<'_> {
    /// Does [`writer::Host::bind_check`].
    pub(crate) fn bind_check(&self, table: &Table<'_>, condition: &str) -> Result<Projection> {
        let rows = (quoted(table.name()), Arc::clone(&table.columns));
        Ok(self.bind_projection(&[rows], &[&read_stored(condition)?]))
    }
}

/// Binds the WHERE of a COPY FROM, which cannot read generated columns.
///
/// # Errors
/// 42809 for a relation that is no table.
pub fn bind_copy_filter(
    session: &Arc<Session>,
    table: &TableSchema,
    condition: &ast::Expr,
) -> Result<Projection> {
    let table = Table::of(table)?;
    let columns = &table.definition.columns;
    let given: Vec<_> =
        (0..columns.len()).filter(|at| columns[*at].generated().is_none()).collect();
    let rows = (quoted(table.name()), Arc::new(table.columns.project(&given)?));
    Ok(Binder::new(session, &[]).bind_projection(&[rows], &[condition]))
}

/// Returns the query of the first row of a table that fails the stored condition of a check.
pub(crate) fn first_violation(table: &Fragment, condition: &str) -> Result<Statement> {
    let mut query = table.clause("SELECT 1 FROM {0} LIMIT 1").query()?;
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        let condition = ast::Expr::Nested(Box::new(read_stored(condition)?));
        select.selection = Some(ast::Expr::IsFalse(Box::new(condition)));
    }
    Ok(of_query(query))
}

/// Refuses a computed default of a series table if it reads a column, has a subquery, calls a user's
/// function, or cannot be planned.
pub(crate) async fn check_computed_default(session: &Session, column: &Column) -> Result<()> {
    let Some(text) = &column.default else { return Ok(()) };
    let refused = |what: &str| {
        Error::new(FEATURE_NOT_SUPPORTED, format!("cannot use {what} in DEFAULT expression"))
    };
    let query = select_values(&[read_marked(text)?]);
    if visit_expressions(&query, is_subquery).is_break() {
        return Err(refused("subquery"));
    }
    let had_calls = session.routines.calls.are_planned();
    let planned = planning::physical_plan(session, &query, Vec::new()).await;
    if !had_calls && session.routines.calls.are_planned() {
        return Err(refused("a user's function").hint("create the table with USING heap"));
    }
    planned.map(drop).map_err(|error| match error.sqlstate {
        UNDEFINED_COLUMN => refused("column reference"),
        _ => in_column(error, column),
    })
}

/// Does [`writer::Host::plan`].
pub(crate) async fn analyze_table_expression(
    session: &Arc<Session>,
    relation: Option<(&str, RecordBatch)>,
    expression: TableExpression<'_>,
    styles: Styles,
) -> Result<AnalyzedExpression> {
    let expression = read_table_expression(expression)?;
    let mut from = Vec::new();
    let held = relation.as_ref().map(|(_, rows)| session.hold(rows.clone())).transpose()?;
    if let Some(((alias, _), held)) = relation.zip(held.as_ref()) {
        from.push(ast::TableWithJoins {
            relation: table_as(held.name(), quoted(alias)),
            joins: Vec::new(),
        });
    }
    let Statement::Query(query) =
        select_from_all(from, None, vec![ast::SelectItem::UnnamedExpr(expression)])
    else {
        return Err(Error::internal("a query was expected"));
    };
    let _imposed = match &styles {
        Styles::Stored(settings) => Some(ImposedSettings::begin(session, settings)),
        Styles::Session | Styles::Default => None,
    };
    let mut state = session.state()?;
    if styles == Styles::Default {
        let options = &mut state.config_mut().options_mut().extensions;
        options.insert(DateStyle(DateOrder::MonthFirst));
        options.insert(IntervalStyle::default());
        options.insert(ByteaOutput::Hex);
    }
    let analyzed = session.analyze(&state, &query, Parameters::Values(&[]));
    let Analyzed { plan, columns, .. } = Box::pin(analyzed).await?;
    Ok(AnalyzedExpression { state, plan, columns })
}

fn read_table_expression(expression: TableExpression<'_>) -> Result<ast::Expr> {
    match expression {
        TableExpression::Stored(text) => read_stored(text),
        TableExpression::AsJson(text) => to_jsonb(text),
        TableExpression::Conversion(RowsChange::Keep(using), position) => {
            Ok(using[position].1.clone())
        }
        TableExpression::Conversion(RowsChange::Truncate, _) => {
            Err(Error::internal("TRUNCATE converts no rows"))
        }
    }
}

fn to_jsonb(stored: &str) -> Result<ast::Expr> {
    // A bare argument with a mark would be taken for one with VARIADIC.
    let value = ast::Expr::Nested(Box::new(read_stored(stored)?));
    let mut call = read_expression("to_jsonb()")?;
    if let ast::Expr::Function(ast::Function { args: ast::FunctionArguments::List(list), .. }) =
        &mut call
    {
        list.args.push(ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)));
    }
    Ok(call)
}
