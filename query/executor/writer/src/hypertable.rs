//! The foreign keys of hypertables, and the rows that a new definition copies or checks.
//!
//! Invariant: a foreign key holds although its child lies in other replica sets. A writer depends on
//! the parent's index entry, and writes a new value into the *mark* of each key that it refers to. A
//! statement that removes a key depends on its mark, and looks for children afterwards. So one of two
//! such transactions that overlap fails.

mod referenced;
pub mod written_times;

use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Int32Type, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use foldhash::HashSet;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use model::hypertable::{Hypertable, UPSERT};
use model::ordinary::{Action, ForeignKey, OrdinaryColumn, SpaceId};
use model::{ColumnId, Dialect, TableSchema, sqlstate};
use ordinary_tables::key::{index_prefixes, key_bytes};
use ordinary_tables::row::RowId;
use sql::dialect_marks::unmarked;
use sql::fragment::Fragment;
use sql::statement::Statement;
use sql::written::read_expression;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::assign::assign;
use crate::redefine::pause::Pause;
use crate::redefine::{all_rows, next_rows};
use crate::references::taken;
use crate::rows::Writer;
use crate::violations::{self};
use crate::{Context, Table, TableDefinition};

/// The space of marks among the keys of a parent. No definition hands it out.
const MARKS: SpaceId = SpaceId(u32::MAX);
/// How many keys one query looks for among the children.
const KEYS_AT_ONCE: usize = 1_000;

/// Converts values of any type to the type of a column.
///
/// # Errors
/// Values that the column does not take.
pub fn assigned(values: &ArrayRef, column: &OrdinaryColumn, zone: &Zone) -> Result<ArrayRef> {
    assign(values, column, zone)
}

/// Returns the first row of each key without a NULL.
///
/// # Errors
/// A key that is too long.
pub fn distinct_rows(key: &[ArrayRef]) -> Result<Vec<usize>> {
    fn firsts<T: Eq + Hash>(keys: impl Iterator<Item = Option<T>>) -> Vec<usize> {
        let mut seen = HashSet::default();
        keys.enumerate().filter_map(|(row, key)| seen.insert(key?).then_some(row)).collect()
    }
    Ok(match (key, key.first().map(Array::data_type)) {
        ([only], Some(DataType::Int32)) => firsts(only.as_primitive::<Int32Type>().iter()),
        ([only], Some(DataType::Int64)) => firsts(only.as_primitive::<Int64Type>().iter()),
        ([only], Some(DataType::Utf8)) => firsts(only.as_string::<i32>().iter()),
        _ => firsts(key_bytes(key)?.iter()),
    })
}

/// Checks the foreign keys of new rows.
///
/// # Errors
/// 23503.
pub fn check_parents<'a>(
    ctx: &'a Context<'a>,
    table: &'a TableSchema,
    rows: &'a RecordBatch,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move { ctx.check_parents(&Table::of(table)?, rows, &|_| true).await })
}

/// Copies the rows of a table into the hypertable that replaces it. `selected` are those of a series table.
///
/// # Errors
/// Rows that the hypertable does not take.
pub fn copy_rows<'a>(
    ctx: &'a Context<'a>,
    from: &'a TableSchema,
    to: &'a TableSchema,
    selected: Option<BoxStream<'static, Result<RecordBatch>>>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let to = TableDefinition::of(to)?.without_triggers();
        let to = to.table();
        if let Some(mut selected) = selected {
            while let Some(rows) = selected.try_next().await? {
                ctx.append_by_name(&to, &rows).await?;
            }
            return Ok(());
        }
        // The scan is a condition of the commit.
        let (from, mut writer) = (Table::of(from)?, Writer::open(ctx, from.database).await?);
        writer.enter(&from).await?;
        let mut pages = all_rows(&writer, &from);
        while let Some(found) = next_rows(&mut pages, &from).await? {
            ctx.append_by_name(&to, &found.rows).await?;
        }
        Ok(())
    })
}

/// Returns the definition under which a copy gets its rows. They may violate what is NOT VALID, and
/// must not replace each other if their keys become equal.
pub fn while_copied(table: &Hypertable) -> Hypertable {
    let mut table = table.clone();
    table.definition.checks.retain(|check| !check.is_unvalidated);
    table.definition.foreign_keys.retain(|key| !key.is_unvalidated);
    table.options.remove(UPSERT);
    table
}

/// Pauses the writers of an ordinary table until the transaction ends, and returns its rows; `None`
/// if it is small.
///
/// # Errors
/// 40001 if it was altered meanwhile.
pub async fn paused_rows(
    ctx: &Context<'_>,
    schema: &TableSchema,
) -> Result<Option<BoxStream<'static, Result<RecordBatch>>>> {
    let table = Table::of(schema)?;
    Writer::open(ctx, schema.database).await?.enter(&table).await?;
    if Pause::if_large(ctx, &table).await?.is_none() {
        return Ok(None);
    }
    let pages = all_rows(&Writer::open(ctx, schema.database).await?.unchecked(), &table);
    let rows =
        stream::try_unfold((pages, Arc::new(schema.clone())), |(mut pages, schema)| async move {
            let found = next_rows(&mut pages, &Table::of(&schema)?).await?;
            Ok(found.map(|found| (found.rows, (pages, schema))))
        });
    Ok(Some(rows.boxed()))
}

/// A query that finds the rows which a new constraint of a hypertable refuses.
pub struct Violation {
    /// It has no rows if the constraint holds.
    pub query: Statement,
    /// The dialect in which it is read.
    pub dialect: Dialect,
    /// What is reported otherwise.
    pub error: Error,
}

/// Returns the queries for the NOT NULL, CHECK and unique constraints that a new definition adds. The `filled` columns
/// have a value in every row.
///
/// # Errors
/// A relation that is no table.
pub fn violations_of(
    name: &Fragment,
    (old, new): (&TableSchema, &TableSchema),
    filled: &[ColumnId],
) -> Result<Vec<Violation>> {
    let (old, new) = (TableDefinition::of(old)?, TableDefinition::of(new)?);
    let (old, new, mut all) = (old.table().definition, new.table(), Vec::new());
    for column in
        new.definition.columns.iter().filter(|one| one.not_null && !filled.contains(&one.id))
    {
        if old.position(column.id).is_none_or(|at| !old.columns[at].not_null) {
            let parts = [name, &Fragment::name(&column.name)];
            let query = Fragment::fill("SELECT 1 FROM {0} WHERE {1} IS NULL LIMIT 1", &parts);
            all.push(Violation {
                query: query.statement()?,
                dialect: Dialect::Cnosdb,
                error: violations::existing_null(&new, column),
            });
        }
    }
    for check in
        new.definition.checks.iter().filter(|check| new.definition.validates(old, check.id))
    {
        let mut query = name.clause("SELECT 1 FROM {0} LIMIT 1").query()?;
        if let ast::SetExpr::Select(select) = query.body.as_mut() {
            let condition = ast::Expr::Nested(Box::new(read_expression(&check.condition)?));
            select.selection = Some(ast::Expr::IsFalse(Box::new(condition)));
        }
        all.push(Violation {
            query: sql::ast::of_query(query),
            dialect: unmarked(&check.condition).0,
            error: violations::existing_check(&new, check),
        });
    }
    for index in new.unique_indexes().filter(|new| old.indexes.iter().all(|old| old.id != new.id)) {
        let key = new.names(&index.leading_columns().collect::<Vec<_>>())?;
        let complete =
            Fragment::join(" AND ", key.iter().map(|column| column.clause("{0} IS NOT NULL")));
        let query = Fragment::fill(
            "SELECT 1 FROM {0} WHERE {1} GROUP BY {2} HAVING count(*) > 1 LIMIT 1",
            &[name, &complete, &Fragment::join(", ", key)],
        );
        let message = format!("could not create unique index \"{}\"", index.name);
        let error = Error::new(sqlstate::UNIQUE_VIOLATION, message).detail("A key is duplicated.");
        all.push(Violation { query: query.statement()?, dialect: Dialect::Cnosdb, error });
    }
    Ok(all)
}

/// Returns the query of the distinct keys that the rows of a hypertable refer to.
///
/// # Errors
/// A relation that is no table.
pub fn keys_query(name: &Fragment, table: &TableSchema, key: &ForeignKey) -> Result<Statement> {
    let columns = Fragment::join(", ", Table::of(table)?.names(&key.columns)?);
    Fragment::fill("SELECT DISTINCT {0} FROM {1}", &[&columns, name]).statement()
}

/// Checks that rows of [`keys_query`] have parents.
///
/// # Errors
/// 23503 for a key without one.
pub fn check_keys<'a>(
    ctx: &'a Context<'a>,
    table: &'a TableSchema,
    foreign_key: &'a ForeignKey,
    keys: &'a RecordBatch,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (table, mut writer) = (Table::of(table)?, Writer::open(ctx, table.database).await?);
        writer.mark(foreign_key, keys.columns())?;
        writer.note_keys(&table, foreign_key, keys.columns().to_vec(), None)?;
        let references = std::mem::take(&mut writer.references);
        writer.check(&references).await
    })
}

impl Context<'_> {
    /// Stores rows whose columns have the table's names. The others get their defaults.
    async fn append_by_name(&self, table: &Table<'_>, rows: &RecordBatch) -> Result<()> {
        let given = table.definition.columns.iter().map(|column| {
            let values = rows.column_by_name(&column.name);
            values.map(|values| assign(values, column, &self.clock.zone)).transpose()
        });
        let given = given.collect::<Result<Vec<_>>>()?;
        let rows = self.completed(table, given, rows.num_rows()).await?;
        Writer::of(self, table).await?.insert(table, &rows).await
    }

    /// Checks the foreign keys of the columns that are written. Others may still wait for their actions.
    pub(super) async fn check_parents(
        &self,
        table: &Table<'_>,
        rows: &RecordBatch,
        is_written: &(dyn Fn(usize) -> bool + Sync),
    ) -> Result<()> {
        let is_changed = |key: &&ForeignKey| {
            key.columns.iter().filter_map(|id| table.definition.position(*id)).any(is_written)
        };
        let changed: Vec<_> = table.definition.foreign_keys.iter().filter(is_changed).collect();
        if changed.is_empty() || table.definition.skips_foreign_keys {
            return Ok(());
        }
        let mut writer = Writer::open(self, table.schema.database).await?;
        for foreign_key in changed {
            let keys = table.project(rows, &foreign_key.columns)?;
            let distinct = taken(&keys, &distinct_rows(&keys)?)?;
            writer.mark(foreign_key, &distinct)?;
            // MATCH FULL must see the keys with NULL too.
            writer.note_keys(
                table,
                foreign_key,
                if foreign_key.is_full { keys } else { distinct },
                None,
            )?;
        }
        Box::pin(writer.finish_references()).await
    }
}

impl Table<'_> {
    fn names(&self, ids: &[ColumnId]) -> Result<Vec<Fragment>> {
        let name =
            |id: &ColumnId| Ok(Fragment::name(&self.definition.columns[self.position(*id)?].name));
        ids.iter().map(name).collect()
    }
}

fn marks(foreign_key: &ForeignKey, keys: &[ArrayRef]) -> Result<Vec<Bytes>> {
    let prefixes = index_prefixes(foreign_key.parent, MARKS, keys)?.into_iter();
    Ok(prefixes.map(|prefix| prefix.bytes).collect())
}

/// Returns one UPDATE for keys that take each other's place: one after the other, they would move a row twice.
fn exchange(
    child: &Table<'_>,
    name: &Fragment,
    columns: &[Fragment],
    (old, new): (&[ArrayRef], &[ArrayRef]),
) -> Result<(Statement, Vec<ScalarValue>)> {
    let count = old.first().map_or(0, Array::len);
    if count > KEYS_AT_ONCE {
        let message = format!(
            "more than {KEYS_AT_ONCE} keys that \"{}\" refers to would take each other's place",
            child.name()
        );
        return Err(Error::new("54000", message).hint("change them to unused values first"));
    }
    let values = old.iter().chain(new);
    let params =
        values.flat_map(|part| (0..count).map(|row| ScalarValue::try_from_array(part, row)));
    let params = params.collect::<std::result::Result<_, _>>()?;
    let value = |part: usize, row: usize| Fragment::parameter(part * count + row + 1);
    let case = |then: &dyn Fn(usize) -> Fragment| {
        let branch = |row: usize| {
            let equal = |(part, column)| Fragment::fill("{0} = {1}", &[column, &value(part, row)]);
            let condition = Fragment::join(" AND ", columns.iter().enumerate().map(equal));
            Fragment::fill("WHEN {0} THEN {1}", &[&condition, &then(row)])
        };
        Fragment::join(" ", (0..count).map(branch)).clause("CASE {0} END")
    };
    let assignment = |(part, column): (usize, &Fragment)| {
        Fragment::fill("{0} = {1}", &[column, &case(&|row| value(columns.len() + part, row))])
    };
    let assignments = Fragment::join(", ", columns.iter().enumerate().map(assignment));
    let parts = [name, &assignments, &case(&|_| Fragment::sql("true"))];
    Ok((Fragment::fill("UPDATE {0} SET {1} WHERE {2}", &parts).statement()?, params))
}

impl Writer<'_> {
    fn mark(&self, foreign_key: &ForeignKey, keys: &[ArrayRef]) -> Result<()> {
        let fresh = RowId::fresh(self.ctx.cluster.row_session());
        marks(foreign_key, keys)?.into_iter().try_for_each(|mark| self.put_entry(mark, fresh))
    }

    /// Returns the positions of those keys that rows of a hypertable refer to.
    pub(super) async fn keys_in_use(
        &self,
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        keys: &[ArrayRef],
    ) -> Result<Vec<usize>> {
        self.access.get(&marks(foreign_key, keys)?).await?;
        let _open = self.ctx.host.open(child.schema);
        let (name, columns) = (self.name_of(child)?, child.names(&foreign_key.columns)?);
        let (count, mut found) = (keys.first().map_or(0, Array::len), HashSet::default());
        for start in (0..count).step_by(KEYS_AT_ONCE) {
            let rows = start..count.min(start + KEYS_AT_ONCE);
            let list = Fragment::join(", ", (1..=rows.len()).map(Fragment::parameter));
            let query = Fragment::fill(
                "SELECT DISTINCT {0} FROM {1} WHERE {2} IN ({3})",
                &[&Fragment::join(", ", columns.clone()), &name, &columns[0], &list],
            );
            let params = rows.map(|row| ScalarValue::try_from_array(&keys[0], row));
            let params = params.collect::<std::result::Result<Vec<_>, _>>()?;
            let rows = self.ctx.collect(&query.statement()?, &params).await?;
            found.extend(key_bytes(rows.columns())?.iter().flatten().map(<[u8]>::to_vec));
        }
        let keys = key_bytes(keys)?;
        Ok(keys
            .iter()
            .enumerate()
            .filter_map(|(row, key)| found.contains(key?).then_some(row))
            .collect())
    }

    /// Deletes or updates the rows of a hypertable whose parents gave up their keys.
    pub(super) async fn act_on_hypertable(
        &self,
        (child, foreign_key): (&Table<'_>, &ForeignKey),
        action: Action,
        keys: &[ArrayRef],
        new_keys: Option<&[ArrayRef]>,
    ) -> Result<()> {
        let used = self.keys_in_use(child, foreign_key, keys).await?;
        let _open = self.ctx.host.open(child.schema);
        let (name, columns) = (self.name_of(child)?, child.names(&foreign_key.columns)?);
        let pairs = |value: &dyn Fn(usize) -> Fragment| {
            let pair = |(at, column)| Fragment::fill("{0} = {1}", &[column, &value(at)]);
            columns.iter().enumerate().map(pair).collect::<Vec<_>>()
        };
        let condition = Fragment::join(" AND ", pairs(&|at| Fragment::parameter(at + 1)));
        let is_delete = new_keys.is_none();
        let new_keys = new_keys.filter(|_| action == Action::Cascade);
        if let Some(new_keys) = new_keys {
            let (old, new) = (taken(keys, &used)?, taken(new_keys, &used)?);
            let left = key_bytes(&old)?;
            let left: HashSet<_> = left.iter().collect();
            if key_bytes(&new)?.iter().any(|key| left.contains(&key)) {
                let (update, params) = exchange(child, &name, &columns, (&old, &new))?;
                return self.ctx.host.change_series(&update, &params).await;
            }
        }
        let assignments = pairs(&|at| match action {
            Action::SetDefault => Fragment::sql("DEFAULT"),
            Action::Cascade => Fragment::parameter(columns.len() + at + 1),
            _ => Fragment::sql("NULL"),
        });
        let assignments: Vec<_> =
            foreign_key.assigned(is_delete).map(|at| assignments[at].clone()).collect();
        let change = match (action, new_keys) {
            (Action::Cascade, None) => {
                Fragment::fill("DELETE FROM {0} WHERE {1}", &[&name, &condition])
            }
            _ => Fragment::fill(
                "UPDATE {0} SET {1} WHERE {2}",
                &[&name, &Fragment::join(", ", assignments), &condition],
            ),
        };
        let change = change.statement()?;
        for row in used {
            let values = keys.iter().chain(new_keys.unwrap_or_default());
            let params = values.map(|values| ScalarValue::try_from_array(values, row));
            let params = params.collect::<std::result::Result<Vec<_>, _>>()?;
            self.ctx.host.change_series(&change, &params).await?;
        }
        Ok(())
    }

    fn name_of(&self, table: &Table<'_>) -> Result<Fragment> {
        let database =
            self.ctx.catalog.database_by_id(table.schema.database).ok_or_else(super::stale)?;
        Ok(Fragment::dotted([database.name.as_str(), table.name()]))
    }
}
