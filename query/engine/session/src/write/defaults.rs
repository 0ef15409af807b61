//! The defaults of series: what a loaded row gets where it leaves a column out. The writer has those of INSERT.
//!
//! An expression is evaluated once for each statement, as `now()` is, or once for each row where it is volatile, as
//! `gen_random_uuid()` is.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::Schema;
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::sql::sqlparser::ast;
use intake::cells::Cell;
use model::sqlstate;
use model::{Column, ColumnId, ColumnKind, TableSchema};
use sql::ast::{bare, literal_text};
use sql::marks::{Mark, read_marked, split_mark, unmarked, with_mark};
use sql::visit::visit_expressions;
use values::error::{Error, Result};
use writer::in_column;

use crate::planning;
use crate::state::Session;
use crate::write::points::{Target, WriteContext, convert, one_value};
use crate::write::statement_now::StatementNow;

/// The defaults of a table's columns, ready to be given to rows.
#[derive(Clone, Debug, Default)]
pub struct Defaults(Arc<[ColumnDefault]>);

#[derive(Debug)]
struct ColumnDefault {
    column: ColumnId,
    value: Value,
}

#[derive(Clone, Debug)]
enum Value {
    Constant(ScalarValue),
    Volatile(Arc<dyn PhysicalExpr>),
}

impl Defaults {
    /// Reads the defaults of a table for one statement.
    ///
    /// # Errors
    /// A default that cannot be evaluated now.
    pub async fn of(
        session: &Session,
        database: &Arc<meta::Database>,
        table: &Arc<TableSchema>,
    ) -> Result<Self> {
        if table.columns.iter().all(|column| column.default.is_none()) {
            return Ok(Self::default());
        }
        let _now = StatementNow::of_table(session, table);
        let mut target = Target::whole(Arc::clone(database), Arc::clone(table));
        target.intake = WriteContext::of(session);
        let mut all = Vec::new();
        for column in &table.columns {
            let Some(text) = &column.default else { continue };
            let value = Box::pin(value(session, read_default(text)?, column, &target)).await;
            let value = value.map_err(|error| in_column(error, column))?;
            all.push(ColumnDefault { column: column.id, value });
        }
        Ok(Self(all.into()))
    }

    /// Returns the values of a column for so many rows; `None` where it has no default.
    pub fn values(
        &self,
        column: &Column,
        rows: usize,
        target: &Target,
    ) -> Result<Option<ArrayRef>> {
        let Some(default) = self.0.iter().find(|default| default.column == column.id) else {
            return Ok(None);
        };
        match &default.value {
            Value::Constant(value) => {
                values::token::check_room(value.size().saturating_mul(rows))?;
                Ok(Some(value.to_array_of_size(rows)?))
            }
            Value::Volatile(expression) => {
                let values = evaluated(expression, rows)?;
                let values = convert(&values, column, target);
                values.map(Some).map_err(|error| in_column(error, column))
            }
        }
    }

    /// Returns the text of a tag for one row; `None` where it is NULL.
    pub fn text(&self, tag: &Column, target: &Target) -> Result<Option<String>> {
        let values = self.values(tag, 1, target)?;
        let text = values.filter(|values| values.is_valid(0));
        Ok(text.map(|values| values.as_string::<i32>().value(0).to_owned()))
    }
}

/// Checks the default of a column that is to be made or changed.
///
/// # Errors
/// 0A000 for columns and subqueries; whatever it gives when it is evaluated, or is no value of the column.
pub async fn check_default(
    session: &Session,
    database: &Arc<meta::Database>,
    column: &Column,
) -> Result<()> {
    let Some(text) = &column.default else { return Ok(()) };
    let target = target_of(session, database, column);
    let refused = |what| Error::new("0A000", format!("cannot use {what} in DEFAULT expression"));
    if visit_expressions(&read_marked(text)?, is_subquery).is_break() {
        return Err(refused("subquery"));
    }
    let had_calls = session.routines.calls.are_planned();
    let value = Box::pin(value(session, read_marked(text)?, column, &target)).await;
    if !had_calls && session.routines.calls.are_planned() {
        return Err(refused("a user's function").hint("create the table with USING heap"));
    }
    let value = value.map_err(|error| match error.sqlstate {
        sqlstate::UNDEFINED_COLUMN => refused("column reference"),
        _ => in_column(error, column),
    })?;
    let default = ColumnDefault { column: column.id, value };
    Defaults(Arc::new([default])).values(column, 1, &target).map(|_| ())
}

/// Returns the stored value that a default gives all rows of this statement, if it is the same for them.
pub(super) async fn constant_default(
    session: &Session,
    database: &Arc<meta::Database>,
    table: &TableSchema,
    column: &Column,
) -> Option<ScalarValue> {
    let mut target = target_of(session, database, column);
    // The definition says to which digits a time is rounded.
    Arc::make_mut(&mut target.table).relation.clone_from(&table.relation);
    match Box::pin(value(session, read_default(column.default.as_ref()?).ok()?, column, &target))
        .await
        .ok()?
    {
        Value::Constant(value) => Some(value),
        Value::Volatile(_) => None,
    }
}

/// Returns the target of a table that has only this column.
fn target_of(session: &Session, database: &Arc<meta::Database>, column: &Column) -> Target {
    let table = TableSchema {
        id: model::TableId(0),
        database: database.id,
        name: String::new(),
        version: 0,
        next_column: 0,
        relation: None,
        columns: vec![column.clone()],
        keyless: false,
        key_name: None,
        placed_as: None,
        first_id: None,
        rules: Default::default(),
        comments: Vec::new(),
    };
    let mut target = Target::whole(Arc::clone(database), Arc::new(table));
    target.intake = WriteContext::of(session);
    target
}

pub(super) fn is_subquery(expression: &ast::Expr) -> ControlFlow<()> {
    match expression {
        ast::Expr::Subquery(_) | ast::Expr::Exists { .. } | ast::Expr::InSubquery { .. } => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    }
}

/// Reads a stored default. A computed one gets a mark, so that it is analyzed as it was when it was
/// stored.
fn read_default(text: &str) -> Result<ast::Expr> {
    use ast::Expr::{BinaryOp, Cast, Function};
    let default = read_marked(text)?;
    let is_computed = matches!(bare(&default), BinaryOp { .. } | Cast { .. } | Function(_));
    let needs_mark = is_computed && !is_now(&default);
    Ok(with_mark(default, needs_mark.then_some(Mark::Current)))
}

async fn value(
    session: &Session,
    expression: ast::Expr,
    column: &Column,
    target: &Target,
) -> Result<Value> {
    if let Some(value) = literal_value(split_mark(&expression).1, column, target) {
        return Ok(Value::Constant(ScalarValue::try_from_array(&value?, 0)?));
    }
    if column.kind == ColumnKind::Time && is_now(&expression) {
        let zone = Some(model::schema::TIME_ZONE.into());
        // As finely as PostgreSQL's clock.
        let now = target.intake.zone.now_ns().unwrap_or(target.intake.now_ns) / 1_000 * 1_000;
        return Ok(Value::Constant(ScalarValue::TimestampNanosecond(Some(now), zone)));
    }
    let query = sql::ast::select_values(&[expression]);
    let plan = planning::physical_plan(session, &query, Vec::new()).await?;
    let projected = plan.downcast_ref::<ProjectionExec>().and_then(|plan| plan.expr().first());
    // A call of `nextval` is a column that another operator computes.
    let projected =
        projected.filter(|one| collect_columns(&one.expr).is_empty()).ok_or_else(|| {
            Error::unsupported(format!(
                "DEFAULT {}",
                column.default.as_deref().map_or("", unmarked)
            ))
            .hint("create the table with USING heap")
        })?;
    if is_volatile(&projected.expr) {
        return Ok(Value::Volatile(Arc::clone(&projected.expr)));
    }
    let value = convert(&evaluated(&projected.expr, 1)?, column, target)?;
    Ok(Value::Constant(ScalarValue::try_from_array(&value, 0)?))
}

/// Reads a default that is a literal.
fn literal_value(
    default: &ast::Expr,
    column: &Column,
    target: &Target,
) -> Option<Result<ArrayRef>> {
    let read = |cell: Cell<'_>| Some(one_value(column, cell, target));
    if let Some(text) = literal_text(default).or_else(|| timestamp_text(default)) {
        return read(Cell::Text(text));
    }
    let (is_negated, unsigned) = match bare(default) {
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => (true, &**expr),
        other => (false, other),
    };
    let ast::Expr::Value(literal) = unsigned else { return None };
    match (&literal.value, is_negated) {
        (ast::Value::Number(digits, _), true) => read(Cell::Number(&format!("-{digits}"))),
        (ast::Value::Number(digits, _), false) => read(Cell::Number(digits)),
        (ast::Value::Boolean(value), false) if column.exact_type.is_none() => {
            read(Cell::Bool(*value))
        }
        (ast::Value::Null, false) => read(Cell::Null),
        _ => None,
    }
}

/// Returns the text of `TIMESTAMP '…'`, which a series table reads as it does a string.
pub(super) fn timestamp_text(expression: &ast::Expr) -> Option<&str> {
    let ast::Expr::TypedString(typed) = bare(expression) else { return None };
    match (&typed.data_type, &typed.value.value) {
        (ast::DataType::Timestamp(..), ast::Value::SingleQuotedString(text)) => Some(text),
        _ => None,
    }
}

/// Evaluates an expression without columns for so many rows.
fn evaluated(expression: &Arc<dyn PhysicalExpr>, rows: usize) -> Result<ArrayRef> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    let schema = Arc::new(Schema::empty());
    let batch = RecordBatch::try_new_with_options(schema, Vec::new(), &options)?;
    Ok(expression.evaluate(&batch)?.into_array(rows)?)
}

/// Returns whether an expression is `now()`.
pub(super) fn is_now(expression: &ast::Expr) -> bool {
    let ast::Expr::Function(function) = expression else { return false };
    let name = function.name.to_string().to_ascii_lowercase();
    ["now", "current_timestamp", "transaction_timestamp"].contains(&name.as_str())
        && match &function.args {
            ast::FunctionArguments::None => true,
            ast::FunctionArguments::List(list) => list.args.is_empty(),
            ast::FunctionArguments::Subquery(_) => false,
        }
}
