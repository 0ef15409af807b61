//! Writes rows with their index entries, and checks NOT NULL, CHECK and UNIQUE.
//!
//! Invariant: all old entries of a change are deleted before its new ones are checked, so rows may swap their keys.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use cluster::KeyRange;
use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::compute::{not, nullif};
use datafusion::arrow::record_batch::RecordBatch;
use model::ordinary::{Index, IndexKey, IndexKind};
use model::{ColumnId, DatabaseId, TableId, TableSchema};
use ordinary_tables::access::Access;
use ordinary_tables::key::{
    IndexPrefix, column_key, computed_key, index_prefixes, series_keys, space_prefix,
};
use ordinary_tables::row::{RowId, StoredRow, decode_rows, encode_rows};
use values::error::Result;

use crate::compiled::{evaluated, truth_values};
use crate::exclusion::{Span, spans};
use crate::references::{Orphans, Reference};
use crate::taken_keys::are_taken;
use crate::triggers::Changed;
use crate::violations::{self, Shown};
use crate::{Context, PART_ROWS, Table, stale, take_rows};

/// Writes for one statement, over one snapshot of each database.
pub(super) struct Writer<'a> {
    pub(super) ctx: &'a Context<'a>,
    pub(super) access: Access,
    /// Those of the other databases that foreign keys have led to.
    other_accesses: Vec<Access>,
    /// The definition that is about to replace the catalog's.
    pub(super) redefined: Option<Table<'a>>,
    /// Foreign key actions that are still to run, and how many actions led to the running one.
    pub(super) orphans: VecDeque<Orphans<'a>>,
    pub(super) depth: usize,
    /// Keys to check once the actions have run.
    pub(super) references: Vec<Reference>,
    /// The columns that the running UPDATE sets.
    pub(super) assigned: Vec<ColumnId>,
    /// The indexes in which ON CONFLICT has found the keys of the new rows free.
    pub(super) arbiters: Vec<TableId>,
    /// Whether a row of series that gets another key counts as a new one.
    pub(super) moves_as_new: bool,
    /// The rows whose AFTER triggers are still to run.
    pub(super) changed: Vec<Changed<'a>>,
    /// The tables that have changed.
    pub(super) written: Vec<&'a TableSchema>,
    entered: HashSet<TableId>,
}

/// Rows of a table.
pub(super) struct Found {
    /// Empty for series.
    pub(super) ids: Vec<RowId>,
    pub(super) rows: RecordBatch,
}

/// What rows have in an index.
pub(super) struct Keys {
    pub(super) values: Vec<ArrayRef>,
    /// `None` for a row that a partial index leaves out.
    pub(super) prefixes: Vec<Option<IndexPrefix>>,
    /// Empty unless the index is that of an exclusion constraint.
    pub(super) spans: Vec<Option<Span>>,
}

impl Found {
    pub(super) fn of_series(rows: RecordBatch) -> Self {
        Self { ids: Vec::new(), rows }
    }

    pub(super) fn take(&self, rows: &[usize]) -> Result<Self> {
        let ids = rows.iter().filter_map(|row| self.ids.get(*row).copied()).collect();
        Ok(Self { ids, rows: take_rows(&self.rows, rows.iter().copied())? })
    }
}

impl Keys {
    /// Encodes the values of an index of an ordinary table. A partial one has selected some rows.
    fn of_ordinary(
        table: &Table<'_>,
        index: &Index,
        mut values: Vec<ArrayRef>,
        selected: Option<&BooleanArray>,
    ) -> Result<Self> {
        // The values of the rows that it leaves out may be too long for a key.
        if let Some(left_out) = selected.map(not).transpose()? {
            for column in &mut values {
                *column = nullif(column.as_ref(), &left_out)?;
            }
        }
        let held = index.keys.iter().zip(&values).map(|(key, values)| match key {
            IndexKey::Column(id, _) => {
                column_key(values, &table.definition.columns[table.position(*id)?].column_type)
            }
            IndexKey::Expression(_) => computed_key(Arc::clone(values)),
        });
        let mut held = held.collect::<Result<Vec<_>>>()?;
        if let IndexKind::Exclusion(overlap) = index.kind {
            if let Some(at) = overlap {
                held.remove(at);
            }
            let spans = spans(table, index, held, overlap.map(|at| &values[at]))?;
            let prefixes = spans.iter().map(|span| span.as_ref().map(Span::prefix)).collect();
            return Ok(Self { values, prefixes, spans });
        }
        let prefixes = index_prefixes(table.schema.id, index.space, &held)?.into_iter().enumerate();
        let is_selected = |row| selected.is_none_or(|selected| selected.value(row));
        let prefixes = prefixes.map(|(row, mut prefix)| {
            prefix.has_null &= !index.nulls_are_equal;
            is_selected(row).then_some(prefix)
        });
        let prefixes = prefixes.collect();
        Ok(Self { values, prefixes, spans: Vec::new() })
    }
    /// Returns the key of a row that no other row of a unique index may have.
    pub(super) fn unique(&self, row: usize) -> Option<&Bytes> {
        self.prefixes[row].as_ref().filter(|prefix| !prefix.has_null).map(|prefix| &prefix.bytes)
    }

    pub(super) fn entry(&self, index: &Index, row: usize, id: RowId) -> Option<Bytes> {
        self.prefixes[row].as_ref().map(|prefix| prefix.entry(index, id))
    }
}

impl Context<'_> {
    pub(super) async fn keys(
        &self,
        table: &Table<'_>,
        index: &Index,
        rows: &RecordBatch,
    ) -> Result<Keys> {
        let mut selected = None;
        if let Some(predicate) = &index.predicate {
            let (predicate, rows) =
                Box::pin(self.part_of_index((table, index), predicate, rows)).await?;
            let condition = truth_values(&evaluated(&predicate, &rows)?)?;
            selected = Some(
                condition.iter().map(|value| Some(value == Some(true))).collect::<BooleanArray>(),
            );
        }
        let mut values = Vec::with_capacity(index.keys.len());
        for key in &index.keys {
            values.push(match key {
                IndexKey::Column(id, _) => Arc::clone(rows.column(table.position(*id)?)),
                IndexKey::Expression(text) => {
                    let (expression, rows) =
                        Box::pin(self.part_of_index((table, index), text, rows)).await?;
                    let rows = &rows;
                    match &selected {
                        // It may fail for the rows that the index leaves out.
                        Some(selected) => expression
                            .evaluate_selection(rows, selected)?
                            .into_array(rows.num_rows())?,
                        None => evaluated(&expression, rows)?,
                    }
                }
            });
        }
        if table.schema.is_series() {
            let space = space_prefix(table.schema.id, index.space);
            let prefix =
                |key: &[u8]| IndexPrefix { bytes: [&space, key].concat().into(), has_null: false };
            let keys = series_keys(&values, table.schema.is_plain_series())?;
            return Ok(Keys {
                values,
                spans: Vec::new(),
                prefixes: keys.iter().map(|key| key.map(prefix)).collect(),
            });
        }
        Keys::of_ordinary(table, index, values, selected.as_ref())
    }

    /// Checks NOT NULL and CHECK. Like PostgreSQL, it reports the first bad row, and tries checks by name.
    pub(super) async fn check_rows(&self, table: &Table<'_>, rows: &RecordBatch) -> Result<()> {
        self.check_columns(table, rows, &|_| true).await
    }

    /// Does [`Self::check_rows`], with NOT NULL only for the columns that are written.
    pub(super) async fn check_columns(
        &self,
        table: &Table<'_>,
        rows: &RecordBatch,
        is_written: &(dyn Fn(usize) -> bool + Sync),
    ) -> Result<()> {
        self.check_partitions(table, rows)?;
        let shown = |row| Shown { columns: rows.columns(), row, zone: &self.clock.zone };
        let columns = table.definition.columns.iter().zip(rows.columns());
        let nulls =
            columns.enumerate().filter(|(at, (column, _))| column.not_null && is_written(*at));
        let nulls = nulls.filter_map(|(_, (column, values))| Some((first_null(values)?, column)));
        let first = nulls.min_by_key(|(row, _)| *row);
        let mut first =
            first.map(|(row, column)| (row, violations::null(table, column, shown(row))));
        Box::pin(self.check_documents(table, rows)).await?;
        let mut checks: Vec<_> = table.definition.checks.iter().collect();
        checks.sort_by_key(|check| &check.name);
        for check in checks {
            let condition = Box::pin(self.condition(table, &check.condition, rows)).await?;
            if let Some(row) = first_false(&condition)
                && first.as_ref().is_none_or(|(earlier, _)| row < *earlier)
            {
                first = Some((row, violations::check(table, check, shown(row))));
            }
        }
        first.map_or(Ok(()), |(_, error)| Err(error))
    }
}

/// Returns the entry of a row whose key in a unique index another row has too.
// FORMAT: docs/formats/ordinary.md, v3
pub(super) fn further_entry(key: &Bytes, id: RowId) -> Bytes {
    [&key[..], id.bytes()].concat().into()
}

/// Returns each id after a prefix. They share one buffer, because a load has millions.
fn with_prefix<'a>(prefix: &[u8], ids: impl ExactSizeIterator<Item = &'a RowId>) -> Vec<Bytes> {
    let mut buffer = BytesMut::with_capacity(ids.len() * (prefix.len() + size_of::<RowId>()));
    let joined = ids.map(|id| {
        buffer.extend_from_slice(prefix);
        buffer.extend_from_slice(id.bytes());
        buffer.split().freeze()
    });
    joined.collect()
}

pub(super) fn first_null(values: &ArrayRef) -> Option<usize> {
    values.nulls().filter(|nulls| nulls.null_count() > 0)?.iter().position(|is_valid| !is_valid)
}

pub(super) fn first_false(condition: &BooleanArray) -> Option<usize> {
    condition.iter().position(|value| value == Some(false))
}

impl<'a> Table<'a> {
    pub(super) fn row_keys(&self, ids: &[RowId]) -> Vec<Bytes> {
        with_prefix(&space_prefix(self.schema.id, self.definition.rows), ids.iter())
    }

    pub(super) fn decode(&self, stored: &[StoredRow]) -> Result<Found> {
        let ids = stored.iter().map(|row| row.id).collect();
        Ok(Found { ids, rows: decode_rows(self.definition, stored)? })
    }

    /// Returns its primary key and its other unique indexes.
    pub fn unique_indexes(&self) -> impl Iterator<Item = &'a Index> + use<'a> {
        self.definition.indexes.iter().filter(|index| index.is_unique())
    }
}

impl<'a> Writer<'a> {
    /// Takes a snapshot. Locks must be taken before.
    pub(super) async fn open(ctx: &'a Context<'a>, database: DatabaseId) -> Result<Self> {
        let changes = Arc::clone(&ctx.changes);
        let access = match database {
            DatabaseId::TEMPORARY => Access::temporary(ctx.temporary, changes),
            _ => Access::open(ctx.cluster, database, changes).await?,
        };
        let (orphans, references, assigned, changed, entered) = Default::default();
        Ok(Self {
            ctx,
            access,
            other_accesses: Vec::new(),
            redefined: None,
            orphans,
            depth: 0,
            references,
            assigned,
            arbiters: Vec::new(),
            moves_as_new: false,
            changed,
            written: Vec::new(),
            entered,
        })
    }

    /// Opens a writer for the rows of a table. Series without children need no snapshot of the shared map.
    pub(super) async fn of(ctx: &'a Context<'a>, table: &Table<'_>) -> Result<Self> {
        let schema = table.schema;
        let is_apart = schema.is_series() && !table.may_orphan;
        Self::open(ctx, if is_apart { DatabaseId::TEMPORARY } else { schema.database }).await
    }

    /// Takes a new snapshot, which has what the last holders of new locks have committed.
    pub(super) async fn renew_snapshot(&mut self, table: &Table<'_>) -> Result<()> {
        self.access = Self::of(self.ctx, table).await?.access;
        self.entered.clear();
        self.enter(table).await
    }

    /// Makes the commit depend on the definition of a table. Waits while that is changed in parts.
    pub(super) async fn enter(&mut self, table: &Table<'_>) -> Result<()> {
        // Replica sets check the definition of a hypertable.
        let is_new = !table.schema.is_series() && self.entered.insert(table.schema.id);
        if is_new && self.access.enter(table.schema).await? {
            Box::pin(self.end_pause(table)).await?;
        }
        Ok(())
    }

    /// Reads and writes a database from now on.
    pub(super) async fn turn_to(&mut self, database: DatabaseId) -> Result<()> {
        if self.access.database() != database {
            let next = match self.other_accesses.iter().position(|one| one.database() == database) {
                Some(at) => self.other_accesses.swap_remove(at),
                None => Box::pin(self.access.beside(self.ctx.cluster, database)).await?,
            };
            self.other_accesses.push(std::mem::replace(&mut self.access, next));
        }
        Ok(())
    }

    /// Enters the table at one end of a foreign key, and stays in its database.
    pub(super) async fn follow_to(&mut self, table: &Table<'_>) -> Result<()> {
        self.turn_to(table.schema.database).await?;
        self.enter(table).await
    }

    /// Returns a writer whose reads leave no conditions.
    pub(super) fn unchecked(self) -> Self {
        Self { access: self.access.unchecked(), ..self }
    }

    pub(super) fn table(&self, id: TableId) -> Result<Table<'a>> {
        match self.redefined.as_ref().filter(|table| table.schema.id == id) {
            Some(table) => Ok(table.clone()),
            None => self.ctx.table(id),
        }
    }

    /// Reads rows that index entries name.
    pub(super) async fn read(&self, table: &Table<'_>, ids: Vec<RowId>) -> Result<Found> {
        let values = self.access.get(&table.row_keys(&ids)).await?;
        // An entry without its row was written by this transaction, which is bound to fail.
        let stored = ids
            .into_iter()
            .zip(values)
            .map(|(id, value)| Ok(StoredRow { id, value: value.ok_or_else(stale)? }));
        let stored = stored.collect::<Result<Vec<_>>>()?;
        table.decode(&stored)
    }

    pub(super) async fn insert(&mut self, table: &Table<'a>, rows: &RecordBatch) -> Result<()> {
        self.ctx.check_rules(table, |rules| &rules.inserted, rows).await?;
        if table.schema.is_series() && rows.num_rows() > 0 {
            Box::pin(self.insert_series(table, rows)).await?;
            self.ctx.check_rules(table, |rules| &rules.of_views, rows).await?;
            return self.note_written(table, &[], None, Some(rows));
        }
        for start in (0..rows.num_rows()).step_by(PART_ROWS) {
            let part = rows.slice(start, PART_ROWS.min(rows.num_rows() - start));
            let session = self.ctx.cluster.row_session();
            let fresh = |_| {
                if table.schema.id.is_temporary() {
                    RowId::temporary()
                } else {
                    RowId::fresh(session)
                }
            };
            let ids: Vec<RowId> = (0..part.num_rows()).map(fresh).collect();
            Box::pin(self.apply(table, &ids, None, Some(&part))).await?;
        }
        self.ctx.check_rules(table, |rules| &rules.of_views, rows).await
    }

    /// Replaces rows, or deletes them if there are no new ones.
    pub(super) async fn replace(
        &mut self,
        table: &Table<'a>,
        old: &Found,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        if old.rows.num_rows() == 0 {
            return Ok(());
        }
        if let Some(new) = new {
            self.ctx.check_rules(table, |rules| &rules.updated, new).await?;
        }
        if table.schema.is_series() {
            Box::pin(self.replace_series(table, &old.rows, new)).await?;
            self.note_written(table, &[], Some(&old.rows), new)?;
        } else {
            Box::pin(self.apply(table, &old.ids, Some(&old.rows), new)).await?;
        }
        match new {
            Some(new) => self.ctx.check_rules(table, |rules| &rules.of_views, new).await,
            None => Ok(()),
        }
    }

    pub(super) async fn put_rows(
        &self,
        table: &Table<'_>,
        ids: &[RowId],
        rows: &RecordBatch,
    ) -> Result<()> {
        let values = match table.schema.id.is_temporary() {
            true => ordinary_tables::row::encode_within(
                table.definition,
                rows,
                ordinary_tables::temporary::BYTES_MAX,
            )?,
            false => encode_rows(table.definition, rows)?,
        };
        let stored_count = if table.schema.id.is_temporary() { 0 } else { ids.len() };
        self.ctx
            .host
            .account(
                table.schema.database,
                table.schema.id,
                stored_count,
                values.iter().map(Bytes::len).sum(),
            )
            .await?;
        let mut entries = table.row_keys(ids).into_iter().zip(values);
        entries.try_for_each(|(key, value)| self.access.put(key, value))
    }

    pub(super) fn put_entry(&self, key: Bytes, id: RowId) -> Result<()> {
        self.access.put(key, Bytes::copy_from_slice(id.bytes()))
    }

    async fn apply(
        &mut self,
        table: &Table<'a>,
        ids: &[RowId],
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        self.enter(table).await?;
        if let Some(new) = new {
            self.ctx.check_rows(table, new).await?;
        }
        self.change_entries(table, ids, old, new).await?;
        if table.definition.partitioning.is_some() {
            Box::pin(self.apply_own_rules(table, ids, old, new)).await?;
        }
        match new {
            Some(new) => self.put_rows(table, ids, new).await?,
            None => {
                self.ctx.host.pause().await?;
                table.row_keys(ids).into_iter().try_for_each(|key| self.access.delete(key))?;
            }
        }
        self.note_written(table, ids, old, new)
    }

    fn note_written(
        &mut self,
        table: &Table<'a>,
        ids: &[RowId],
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        match &self.ctx.unfinished {
            _ if table.schema.is_series()
                && table.definition.triggers.is_empty()
                && !table.may_orphan =>
            {
                Ok(())
            }
            Some(unfinished) => unfinished.add(self, table, ids, [old, new]),
            None => self.note_change(table, old, new),
        }
    }

    /// Notes the foreign keys and the AFTER triggers that a change leaves to the end of its statement.
    pub(super) fn note_change(
        &mut self,
        table: &Table<'a>,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        if self.written.iter().all(|known| known.id != table.schema.id) {
            self.written.push(table.schema);
        }
        if table.definition.triggers.iter().any(|one| !one.is_before && !one.is_for_statement) {
            self.changed.push(Changed {
                table: table.clone(),
                old: old.cloned(),
                new: new.cloned(),
                assigned: self.assigned.clone(),
            });
        }
        self.note_references(table, old, new)
    }

    /// Deletes the entry of a row in a unique index that has duplicates. One row of a key has the entry
    /// that refuses new rows, and hands it on to the next.
    async fn leave_shared(&self, key: &Bytes, id: RowId) -> Result<()> {
        let own = further_entry(key, id);
        let entries = self.access.scan(&KeyRange::prefix(key)).await?;
        if entries.iter().any(|(entry, _)| *entry == own) {
            return self.access.delete(own);
        }
        let Some((next, row)) = entries.into_iter().find(|(entry, _)| entry != key) else {
            return self.access.delete(key.clone());
        };
        self.access.delete(next)?;
        self.access.put(key.clone(), row)
    }

    pub(super) async fn change_entries(
        &self,
        table: &Table<'_>,
        ids: &[RowId],
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        let indexes = &table.definition.indexes;
        // New entries, and for those that must be unique their row and index.
        let (mut added, mut unique, mut places) = (Vec::new(), Vec::new(), Vec::new());
        let mut values = Vec::with_capacity(indexes.len());
        // As in PostgreSQL, a duplicate key is reported before an overlap.
        let mut exclusions = Ok(());
        for (at, index) in indexes.iter().enumerate() {
            let mut keys = [None, None];
            for (keys, rows) in keys.iter_mut().zip([old, new]) {
                if let Some(rows) = rows {
                    *keys = Some(self.ctx.keys(table, index, rows).await?);
                }
            }
            let ([before, after], mut moved) = (keys, Vec::new());
            for (row, id) in ids.iter().enumerate() {
                let entry = |keys: &Option<Keys>| keys.as_ref()?.entry(index, row, *id);
                let (gone, come) = (entry(&before), entry(&after));
                if gone == come {
                    continue;
                }
                match before.as_ref().and_then(|keys| keys.unique(row)) {
                    Some(key) if index.has_duplicates() => {
                        Box::pin(self.leave_shared(key, *id)).await?
                    }
                    _ => gone.into_iter().try_for_each(|key| self.access.delete(key))?,
                }
                moved.extend(index.is_exclusion().then_some(row));
                added.extend(come.map(|key| (key, *id)));
                if let Some(key) =
                    after.as_ref().filter(|_| index.is_unique()).and_then(|keys| keys.unique(row))
                {
                    unique.push(key.clone());
                    places.push((row, at));
                }
            }
            if let Some(keys) = after.as_ref().filter(|_| !moved.is_empty()) {
                exclusions = exclusions.and(
                    Box::pin(self.check_exclusion(&self.access, (table, index), keys, moved)).await,
                );
            }
            values.push(after.map(|keys| keys.values).unwrap_or_default());
        }
        let existing = are_taken(&self.access, &unique).await?;
        // Ascending keys, such as those of a sequence, differ from each other.
        let may_repeat = !unique.is_sorted_by(|key, next| key < next);
        let mut seen = HashSet::with_capacity(if may_repeat { unique.len() } else { 0 });
        let taken = (0..unique.len())
            .filter(|at| existing[*at] || (may_repeat && !seen.insert(&unique[*at][..])));
        if let Some((row, at)) = taken.map(|at| places[at]).min() {
            // A transaction that has seen the key free is told to run again.
            if self.ctx.host.has_serializable_reads() {
                Box::pin(self.check_in_snapshot(&unique)).await?;
            }
            let key = Shown { columns: &values[at], row, zone: &self.ctx.clock.zone };
            return Err(violations::duplicate(table, &indexes[at], key));
        }
        exclusions?;
        let ids = with_prefix(&[], added.iter().map(|(_, id)| id));
        added.into_iter().zip(ids).try_for_each(|((key, _), id)| self.access.put(key, id))
    }
}
