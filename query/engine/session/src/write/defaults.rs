//! The defaults of series tables in loads, which the writer prepares once for each statement.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::ScalarValue;
use model::{Column, ColumnId, TableId, TableSchema};
use sql::marks::unmarked;
use values::error::{Error, Result};
use writer::bound::BoundDefault;
use writer::{BoundTable, PreparedDefault, Table, TableDefinition, in_column};

use crate::state::Session;
use crate::write::bind::Binder;
use crate::write::bind::table_expressions::check_computed_default;
use crate::write::ordinary::Writing;
use crate::write::statement_now::StatementNow;

/// The defaults of a table's columns, ready to be given to rows. One that has failed matters only to rows that need it.
#[derive(Clone, Debug, Default)]
pub struct Defaults(Arc<[(ColumnId, Result<PreparedDefault>)]>);

impl Defaults {
    /// Prepares the defaults of a table for one statement.
    pub async fn of(session: &Arc<Session>, schema: &Arc<TableSchema>) -> Result<Self> {
        if schema.columns.iter().all(|column| column.default.is_none()) {
            return Ok(Self::default());
        }
        let _now = StatementNow::of_table(session, schema);
        let target =
            BoundTable::without_triggers(Arc::clone(schema)).among(&session.compiled.targets);
        let table = target.table()?;
        let mut defaults = Vec::new();
        for column in &schema.columns {
            if column.default.is_some() {
                let bound = bind(session, &table, column)?;
                let prepared = Box::pin(prepare(session, &table, column, &bound)).await;
                defaults.push((column.id, prepared));
            }
        }
        Ok(Self(defaults.into()))
    }

    /// Returns the stored values of a column for so many rows; `None` where it has no default.
    pub fn values(&self, column: &Column, rows: usize) -> Result<Option<ArrayRef>> {
        let default = self.0.iter().find(|(id, _)| *id == column.id);
        default.map(|(_, default)| default.as_ref().map_err(Error::clone)?.values(rows)).transpose()
    }

    /// Returns the text of a tag for one row; `None` where it is NULL.
    pub fn text(&self, tag: &Column) -> Result<Option<String>> {
        let text = self.values(tag, 1)?.filter(|values| values.is_valid(0));
        Ok(text.map(|values| values.as_string::<i32>().value(0).to_owned()))
    }
}

/// Checks the default of a column that is to be made or changed.
///
/// # Errors
/// 0A000 for columns and subqueries; whatever it gives when it is evaluated, or is no value of the column.
pub async fn check_default(
    session: &Arc<Session>,
    database: &meta::Database,
    column: &Column,
) -> Result<()> {
    if column.default.is_none() {
        return Ok(());
    }
    let schema = table_with(database, column);
    let definition = TableDefinition::of(&schema)?;
    let table = definition.table();
    let bound = bind(session, &table, column)?;
    if matches!(bound, BoundDefault::Expression { .. }) {
        check_computed_default(session, column).await?;
    }
    Box::pin(prepare(session, &table, column, &bound)).await?.values(1).map(drop)
}

/// Returns the stored value that a default gives all rows of this statement, if it is the same for them.
pub(super) async fn constant_default(
    session: &Arc<Session>,
    schema: &TableSchema,
    column: &Column,
) -> Option<ScalarValue> {
    column.default.as_ref()?;
    let definition = TableDefinition::of(schema).ok()?;
    let table = definition.table();
    let bound = bind(session, &table, column).ok()?;
    Box::pin(prepare(session, &table, column, &bound)).await.ok()?.into_constant()
}

fn bind(session: &Arc<Session>, table: &Table<'_>, column: &Column) -> Result<BoundDefault> {
    let bound = Binder::new(session, &[]).bind_inserted_default(table, table.column(&column.name)?);
    bound.map_err(|error| in_column(error, column))
}

async fn prepare(
    session: &Arc<Session>,
    table: &Table<'_>,
    column: &Column,
    default: &BoundDefault,
) -> Result<PreparedDefault> {
    let writing = Writing::of(session);
    let ctx = writing.series_context();
    let needs_query = || {
        let text = column.default.as_deref().map_or("", unmarked);
        Error::unsupported(format!("DEFAULT {text}")).hint("create the table with USING heap")
    };
    let prepared = ctx.prepare_default(table, column, default).await;
    let prepared = prepared.and_then(|prepared| prepared.ok_or_else(needs_query));
    prepared.map_err(|error| in_column(error, column))
}

/// Returns a series table that has only this column.
fn table_with(database: &meta::Database, column: &Column) -> TableSchema {
    TableSchema {
        id: TableId(0),
        database: database.id,
        name: String::new(),
        version: 0,
        next_column: 0,
        relation: None,
        columns: vec![column.clone()],
        keyless: true,
        key_name: None,
        placed_as: None,
        first_id: None,
        rules: Default::default(),
        comments: Vec::new(),
    }
}
