//! Writes rows of series tables and hypertables.
//!
//! Such rows have no ids and no index entries. A change names them by their old values, and the
//! store looks for their keys with queries.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster::RowLockMode;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::physical_expr::utils::collect_columns;
use futures::future::BoxFuture;
use model::ordinary::Index;
use model::points::array_bytes;
use model::{Column, ColumnKind, TableSchema, sqlstate};
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::bound::BoundValue;
use crate::rows::Writer;
use crate::violations::{self, Shown};
use crate::{ConflictAction, Context, Styles, Table, TableDefinition, stale, take_rows};

/// The most rows that a statement gathers before it stores the first.
pub const GATHERED_ROWS_MAX: usize = 10_000_000;
/// The most bytes of them.
pub const GATHERED_BYTES_MAX: usize = 1 << 30;

/// The storage of series, as one statement sees it.
pub trait SeriesStore: Send + Sync {
    /// Returns whether COMMIT may run the statement again, which then has to make the same kind of change.
    fn may_repeat(&self) -> bool;

    /// Returns a number that changes when the transaction writes a table.
    fn changes_count(&self, table: &TableSchema) -> usize;

    /// Checks the shapes and applies the lossy codecs of some columns.
    ///
    /// # Errors
    /// A text that is not the shape of its column.
    fn admit(
        &self,
        table: &TableSchema,
        rows: RecordBatch,
        columns: &[&Column],
    ) -> Result<RecordBatch>;

    /// Reads the rows that equal one of `rows` in some columns, and perhaps others of their times.
    fn find<'a>(
        &'a self,
        table: &'a TableSchema,
        columns: &'a [usize],
        rows: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<RecordBatch>>;

    /// Stores whole rows, unless another row has one of their `keys`.
    fn insert<'a>(
        &'a self,
        table: &'a TableSchema,
        rows: &'a RecordBatch,
        keys: Vec<Key>,
    ) -> BoxFuture<'a, Result<()>>;

    /// Updates or deletes rows.
    fn replace<'a>(
        &'a self,
        table: &'a TableSchema,
        rows: Replacement,
    ) -> BoxFuture<'a, Result<()>>;
}

/// A unique key.
#[derive(Debug)]
pub struct Key {
    index: Index,
    /// The positions of its columns.
    pub columns: Vec<usize>,
    /// Whether ON CONFLICT has just found it free for the new rows.
    pub was_free: bool,
}

/// Rows that are updated or deleted. If the stored key names them and stays, they may lack the
/// fields that are not assigned.
#[derive(Debug)]
pub struct Replacement {
    pub old: RecordBatch,
    /// `None` for a delete.
    pub new: Option<RecordBatch>,
    /// The names of the columns that get new values.
    pub assigned: Vec<String>,
    /// The keys with such a column.
    pub keys: Vec<Key>,
}

/// How much a statement has read of the rows that it changes.
#[derive(Default)]
pub struct Gathered {
    rows: usize,
    bytes: usize,
}

/// Bounds the rows of an UPDATE or DELETE whose caller has another way for more.
#[derive(Debug, Default)]
pub struct RowsBound {
    is_exceeded: AtomicBool,
}

/// Pairs some rows with stored ones that have the same values.
pub struct EqualRows {
    converter: RowConverter,
    /// The positions of the rows that have no partner yet, by their values.
    unpaired: HashMap<Box<[u8]>, Vec<usize>>,
}

/// Returns whether a column is the time or a tag.
pub fn is_key(column: &Column) -> bool {
    !matches!(column.kind, ColumnKind::Field(_))
}

/// Checks NOT NULL and CHECK of whole rows. A blind write of a keyed table keeps the stored values
/// of the fields for which `is_unknown` holds.
///
/// # Errors
/// 23502 and 23514; 0A000 for a check of both known and unknown fields.
pub async fn check_rows(
    ctx: &Context<'_>,
    table: &TableDefinition<'_>,
    rows: &RecordBatch,
    is_unknown: &(dyn Fn(&Column) -> bool + Sync),
) -> Result<()> {
    let table = table.table();
    let columns = &table.schema.columns;
    for check in &table.definition.checks {
        let read = collect_columns(
            &Box::pin(ctx.compile(&table, &check.condition, Styles::Session)).await?.expression,
        );
        let fields = || read.iter().map(|one| &columns[one.index()]).filter(|one| !is_key(one));
        if let Some(field) = fields().filter(|one| is_unknown(one)).min_by_key(|one| one.id)
            && !fields().all(is_unknown)
        {
            let (check, table, field) = (&check.name, table.name(), &field.name);
            let message =
                format!("check constraint \"{check}\" of \"{table}\" also needs \"{field}\"");
            return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .hint("write all fields of the check together, or use INSERT"));
        }
    }
    ctx.check_columns(&table, rows, &|at| !is_unknown(&columns[at])).await
}

impl Key {
    /// Returns the error for a row whose key another row has.
    pub fn duplicate(
        &self,
        table: &TableSchema,
        key: &[ArrayRef],
        row: usize,
        zone: &Zone,
    ) -> Error {
        let key = Shown { columns: key, row, zone };
        match TableDefinition::of(table) {
            Ok(table) => violations::duplicate(&table.table(), &self.index, key),
            Err(error) => error,
        }
    }
}

impl RowsBound {
    const ROWS_MAX: usize = 10_000;
    const BYTES_MAX: usize = 8 << 20;

    /// Returns whether it has ended the statement, before any row was locked or written.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Ordering::Relaxed)
    }

    pub(super) fn check(&self, size: &Gathered) -> Result<()> {
        if size.rows <= Self::ROWS_MAX && size.bytes <= Self::BYTES_MAX {
            return Ok(());
        }
        self.is_exceeded.store(true, Ordering::Relaxed);
        Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many rows to lock one by one"))
    }
}

impl Gathered {
    /// Counts further rows.
    ///
    /// # Errors
    /// 54000 beyond [`GATHERED_ROWS_MAX`] or [`GATHERED_BYTES_MAX`].
    pub fn add(&mut self, rows: &RecordBatch, what: &str) -> Result<()> {
        self.rows += rows.num_rows();
        self.bytes += rows.columns().iter().map(array_bytes).sum::<usize>();
        if self.rows > GATHERED_ROWS_MAX || self.bytes > GATHERED_BYTES_MAX {
            let message = format!("{what} of more than {GATHERED_ROWS_MAX} rows or 1 GiB");
            return Err(Error::new("54000", message).hint("split it by time"));
        }
        Ok(())
    }
}

fn converter(rows: &RecordBatch) -> Result<RowConverter> {
    let types = rows.columns().iter().map(|values| values.data_type().clone());
    Ok(RowConverter::new(types.map(SortField::new).collect())?)
}

impl EqualRows {
    /// Starts without pairs.
    pub fn new(rows: &RecordBatch) -> Result<Self> {
        let mut all = Self { converter: converter(rows)?, unpaired: HashMap::new() };
        for (at, row) in all.converter.convert_columns(rows.columns())?.iter().enumerate().rev() {
            all.unpaired.entry(row.data().into()).or_insert_with(|| Vec::with_capacity(1)).push(at);
        }
        Ok(all)
    }

    /// Returns the position of each stored row's partner.
    pub fn pair(&mut self, stored: &RecordBatch) -> Result<Vec<Option<usize>>> {
        let stored = self.converter.convert_columns(stored.columns())?;
        Ok(stored.iter().map(|row| self.unpaired.get_mut(row.data())?.pop()).collect())
    }

    /// Returns the most equal rows that have no partner.
    pub fn unpaired_max(&self) -> usize {
        self.unpaired.values().map(Vec::len).max().unwrap_or(0)
    }
}

impl Table<'_> {
    pub(super) fn key(&self, index: &Index) -> Key {
        Key { index: index.clone(), columns: self.key_columns(index), was_free: false }
    }

    pub(super) fn key_columns(&self, index: &Index) -> Vec<usize> {
        index.leading_columns().filter_map(|id| self.definition.position(id)).collect()
    }

    /// Returns whether a new row takes the place of the one with its key.
    pub(super) fn upserts(&self) -> bool {
        self.schema.hypertable().is_some_and(|own| own.upserts() && own.has_only_stored_key())
    }

    /// Returns whether a column is the time, a tag, or in a unique key.
    pub fn is_in_key(&self, at: usize) -> bool {
        let column = &self.definition.columns[at];
        self.schema.column(&column.name).is_some_and(is_key)
            || self.unique_indexes().flat_map(Index::leading_columns).any(|id| id == column.id)
    }
}

impl Context<'_> {
    /// Does [`SeriesStore::changes_count`]; `None` for an ordinary table.
    pub(super) fn series_changes_count(&self, table: &Table<'_>) -> Option<usize> {
        table.schema.is_series().then(|| self.series.changes_count(table.schema))
    }

    /// Returns rows as they will be stored, once some of their columns have new values.
    pub(super) async fn finished(
        &self,
        table: &Table<'_>,
        rows: RecordBatch,
        assigned: &[(usize, BoundValue)],
    ) -> Result<RecordBatch> {
        let is_special = |column: &&Column| column.codec.is_lossy() || column.shape.is_some();
        let is_assigned = |column: &&Column| {
            assigned.iter().any(|(at, _)| table.definition.columns[*at].id == column.id)
        };
        let special: Vec<_> =
            table.schema.columns.iter().filter(is_special).filter(is_assigned).collect();
        match special.is_empty() {
            true => self.generated(table, rows).await,
            false => self.series.admit(table.schema, rows, &special),
        }
    }

    /// Returns one position for each stored row among the matches of a join. A join gives a row once
    /// for each partner, and cannot tell equal rows apart.
    pub(super) async fn stored_once(
        &self,
        table: &Table<'_>,
        matches: &RecordBatch,
    ) -> Result<Vec<usize>> {
        let mut equal = EqualRows::new(matches)?;
        if equal.unpaired_max() <= 1 {
            return Ok((0..matches.num_rows()).collect());
        }
        let stored = self.series.find(table.schema, &table.listed(&[])?, matches).await?;
        let once: Vec<_> = equal.pair(&stored)?.into_iter().flatten().collect();
        // Rows may have changed since the query of the matches.
        let distinct = EqualRows::new(&take_rows(matches, once.iter().copied())?)?.unpaired.len();
        if distinct < equal.unpaired.len() { Err(stale()) } else { Ok(once) }
    }
}

impl Writer<'_> {
    pub(super) async fn insert_series(&self, table: &Table<'_>, rows: &RecordBatch) -> Result<()> {
        self.ctx.check_rows(table, rows).await?;
        let is_blind = self.arbiters.is_empty() && table.upserts();
        if is_blind || (self.arbiters.is_empty() && table.schema.is_plain_series()) {
            Box::pin(self.ctx.check_overwritten(table, rows)).await?;
        }
        let key =
            |index: &Index| Key { was_free: self.arbiters.contains(&index.id), ..table.key(index) };
        let keys = table.unique_indexes().filter(|_| !is_blind).map(key).collect();
        self.ctx.series.insert(table.schema, rows, keys).await?;
        // As in PostgreSQL, a taken key is reported before a missing parent.
        self.ctx.check_parents(table, rows, &|_| true).await
    }

    pub(super) async fn replace_series(
        &self,
        table: &Table<'_>,
        old: &RecordBatch,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        let (ctx, columns, mut written) = (self.ctx, &table.definition.columns, Vec::new());
        if let Some(new) = new {
            written = self.written(table, old, new);
            ctx.check_columns(table, new, &|at| written.contains(&at)).await?;
        }
        let keeps_keys = new.is_some() && !written.iter().any(|at| table.is_in_key(*at));
        let mode = if keeps_keys { RowLockMode::NoKeyUpdate } else { RowLockMode::Update };
        ctx.lock_series(table, mode, old).await?;
        let is_blind = self.moves_as_new && table.upserts() && table.rules.is_none();
        let is_moved = |index: &&Index| {
            !is_blind && table.key_columns(index).iter().any(|at| written.contains(at))
        };
        let moved: Vec<_> = table.unique_indexes().filter(is_moved).collect();
        if let Some(new) = new.filter(|_| !moved.is_empty()) {
            Box::pin(ctx.lock_inserted(table, &moved, new, ConflictAction::None)).await?;
        }
        let rows = Replacement {
            old: old.clone(),
            new: new.cloned(),
            assigned: written.iter().map(|at| columns[*at].name.clone()).collect(),
            keys: moved.into_iter().map(|index| table.key(index)).collect(),
        };
        ctx.series.replace(table.schema, rows).await?;
        match new {
            Some(new) => ctx.check_parents(table, new, &|at| written.contains(&at)).await,
            None => Ok(()),
        }
    }

    /// Returns the positions of the columns that an update writes.
    fn written(&self, table: &Table<'_>, old: &RecordBatch, new: &RecordBatch) -> Vec<usize> {
        let is_written = |at: &usize| {
            let column = &table.definition.columns[*at];
            let is_assigned = self.assigned.contains(&column.id) || column.generated().is_some();
            match self.ctx.series.may_repeat() {
                true => is_assigned,
                // Triggers change any column, and tools assign keys to themselves.
                false => {
                    (is_assigned && !table.is_in_key(*at)) || old.column(*at) != new.column(*at)
                }
            }
        };
        (0..new.num_columns()).filter(is_written).collect()
    }
}
