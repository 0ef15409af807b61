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
use foldhash::HashSet;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use model::TableSchema;
use model::hypertable::{Hypertable, UPSERT};
use model::ordinary::{Action, ForeignKey, OrdinaryColumn, SpaceId};
use ordinary_tables::key::{index_prefixes, key_bytes};
use ordinary_tables::row::RowId;
use values::error::Result;
use values::time_zone::Zone;

use crate::assign::assign;
use crate::redefine::pause::Pause;
use crate::redefine::{all_rows, next_rows};
use crate::references::taken;
use crate::rows::Writer;
use crate::{Context, Table, TableDefinition};

/// The space of marks among the keys of a parent. No definition hands it out.
const MARKS: SpaceId = SpaceId(u32::MAX);
/// How many keys one query looks for among the children.
pub const KEYS_AT_ONCE: usize = 1_000;

/// What a foreign key does to the rows of a hypertable whose parents gave up their keys.
pub struct ChildAction<'a> {
    pub child: &'a TableSchema,
    pub foreign_key: &'a ForeignKey,
    pub action: Action,
    /// The keys that rows refer to, by column.
    pub old_keys: Vec<ArrayRef>,
    /// What those have become; `None` if the parents are deleted.
    pub new_keys: Option<Vec<ArrayRef>>,
}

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

/// Checks that the keys which a hypertable refers to have parents.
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
        let rows = self.with_defaults(table, given, rows.num_rows()).await?;
        let rows = self.generated(table, rows).await?;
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
        if changed.is_empty() || table.definition.skips_foreign_keys || self.host.is_replica() {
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

fn marks(foreign_key: &ForeignKey, keys: &[ArrayRef]) -> Result<Vec<Bytes>> {
    let prefixes = index_prefixes(foreign_key.parent, MARKS, keys)?.into_iter();
    Ok(prefixes.map(|prefix| prefix.bytes).collect())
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
        let (count, mut found) = (keys.first().map_or(0, Array::len), HashSet::default());
        for start in (0..count).step_by(KEYS_AT_ONCE) {
            let firsts = keys[0].slice(start, KEYS_AT_ONCE.min(count - start));
            let rows = self
                .ctx
                .gather(self.ctx.host.child_keys(child.schema, foreign_key, firsts).await?)
                .await?;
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
        let old_keys = taken(keys, &used)?;
        let new_keys = new_keys.map(|keys| taken(keys, &used)).transpose()?;
        self.ctx
            .host
            .change_children(ChildAction {
                child: child.schema,
                foreign_key,
                action,
                old_keys,
                new_keys,
            })
            .await
    }
}
