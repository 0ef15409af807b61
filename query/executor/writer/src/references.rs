//! Foreign keys: their actions, and the check that every key which rows refer to has its parent.
//!
//! Both sides read index entries alone, so a new child never conflicts with an update of its parent's other columns.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use cluster::{KeyRange, RowLockMode};
use datafusion::arrow::array::{ArrayRef, new_null_array};
use datafusion::arrow::compute::take;
use datafusion::arrow::record_batch::RecordBatch;
use futures::future::try_join_all;
use model::ordinary::{Action, ForeignKey, Index, SpaceId, Timing};
use model::routine::Event;
use model::{ColumnId, DatabaseId, TableId};
use ordinary_tables::key::index_prefixes;
use ordinary_tables::row::RowId;
use values::error::{Error, Result};

use crate::assign::assign;
use crate::rows::Writer;
use crate::violations::{self, Shown};
use crate::{Context, Table, indices};

/// How many foreign key actions may follow from one another.
const CASCADE_DEPTH_MAX: usize = 10_000;
/// The children of more keys are found by one scan from the first key to the last.
const SCANNED_KEYS_MAX: usize = 256;
/// How many scans run at once.
const SCANS_AT_ONCE: usize = 16;

/// Keys of a foreign key that must have a parent if rows refer to them.
#[derive(Clone, Debug)]
pub(super) struct Reference {
    pub(super) database: DatabaseId,
    pub(super) child: TableId,
    pub(super) foreign_key: TableId,
    pub(super) cause: Cause,
    /// No NULL is among them.
    pub(super) keys: Vec<ArrayRef>,
}

/// Why keys are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    ChildWritten,
    ParentRemoved,
}

/// Keys that parents gave up, and what happens to their children.
pub(super) struct Orphans<'a> {
    child: Table<'a>,
    foreign_key: &'a ForeignKey,
    action: Action,
    keys: Vec<ArrayRef>,
    /// The parents' new keys; `None` if they are deleted.
    new_keys: Option<Vec<ArrayRef>>,
    depth: usize,
}

impl Reference {
    pub(super) fn of(
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        cause: Cause,
        keys: Vec<ArrayRef>,
    ) -> Self {
        let (database, child) = (child.schema.database, child.schema.id);
        Self { database, child, foreign_key: foreign_key.id, cause, keys }
    }
}

impl Context<'_> {
    /// Locks the keys that a change of rows takes from parents, and shares those that it gives to children. So a parent's
    /// delete and a new child wait for each other. Deferred foreign keys lock nothing, as in PostgreSQL before COMMIT.
    /// Returns whether there were any.
    pub(super) async fn lock_references(
        &self,
        table: &Table<'_>,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
    ) -> Result<bool> {
        let has_parents = match new.filter(|_| !table.definition.foreign_keys.is_empty()) {
            Some(new) => Box::pin(self.lock_parents(table, old, new)).await?,
            None => false,
        };
        if old.or(new).is_none_or(|rows| !self.has_room_for(rows.num_rows())) {
            return Ok(has_parents);
        }
        // The locks of the keys that some columns have in `rows` and not in `others`.
        let names = |key: &ForeignKey, columns: &[ColumnId], rows, others: Option<&RecordBatch>| {
            let keys = table.project(rows, columns)?;
            let others = others.map(|others| table.project(others, columns)).transpose()?;
            let keys = taken(&keys, &differing(&keys, others.as_deref())?)?;
            // No row or entry has such a key, so inserts and upserts of the parent do not wait.
            let names = index_prefixes(key.parent_index, SpaceId(0), &keys)?;
            Ok::<_, Error>(names.into_iter().map(|name| name.bytes))
        };
        let is_due = |key: &&ForeignKey| key.timing != Timing::Deferred;
        let (mut removed, mut referred) = (Vec::new(), Vec::new());
        if let Some(old) = old.filter(|old| !keeps_keys(table, old, new)) {
            let tables =
                self.catalog.referring_tables(table.schema).filter_map(|one| one.definition());
            let keys = tables.flat_map(|child| &child.foreign_keys).filter(is_due);
            for key in keys.filter(|key| key.parent == table.schema.id) {
                let columns: Vec<ColumnId> = parent_index(table, key)?.leading_columns().collect();
                removed.extend(names(key, &columns, old, new)?);
            }
        }
        if let Some(new) = new {
            for key in table.definition.foreign_keys.iter().filter(is_due) {
                referred.extend(names(key, &key.columns, new, old)?);
            }
        }
        let has_any = !(removed.is_empty() && referred.is_empty());
        for (mode, mut names) in [(RowLockMode::Update, removed), (RowLockMode::KeyShare, referred)]
        {
            names.sort_unstable();
            names.dedup();
            self.lock(mode, &names).await?;
        }
        Ok(has_any)
    }
}

impl<'a> Writer<'a> {
    /// Notes what a change of rows means for foreign keys, from and to their table.
    pub(super) fn note_references(
        &mut self,
        table: &Table<'a>,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
    ) -> Result<()> {
        if table.definition.skips_foreign_keys || self.ctx.host.is_replica() {
            return Ok(());
        }
        // The rows of a hypertable are checked before they are written.
        if let Some(new) = new.filter(|_| !table.schema.is_series()) {
            for foreign_key in &table.definition.foreign_keys {
                self.note_children(table, foreign_key, old, new)?;
            }
            self.note_own_references(table, old, new)?;
        }
        let Some(old) = old.filter(|old| !keeps_keys(table, old, new)) else { return Ok(()) };
        for (child, foreign_key) in self.referring(table)? {
            let columns: Vec<ColumnId> =
                parent_index(table, foreign_key)?.leading_columns().collect();
            let keys = table.project(old, &columns)?;
            let new_keys = new.map(|new| table.project(new, &columns)).transpose()?;
            let rows = differing(&keys, new_keys.as_deref())?;
            if rows.is_empty() {
                continue;
            }
            if table.schema.is_series() {
                self.mark_removal(&child, foreign_key)?;
            }
            let action = if new.is_some() { foreign_key.on_update } else { foreign_key.on_delete };
            let keys = taken(&keys, &rows)?;
            // The default may be the very key that has gone.
            // A trigger may skip the action.
            if matches!(action, Action::NoAction | Action::SetDefault)
                || child.has_before_triggers()
            {
                self.references.push(Reference::of(
                    &child,
                    foreign_key,
                    Cause::ParentRemoved,
                    keys.clone(),
                ));
            }
            if action != Action::NoAction {
                let new_keys = new_keys.map(|keys| taken(&keys, &rows)).transpose()?;
                let depth = self.depth + 1;
                self.orphans.push_back(Orphans {
                    child,
                    foreign_key,
                    action,
                    keys,
                    new_keys,
                    depth,
                });
            }
        }
        Ok(())
    }

    /// Notes the keys that rows have come to refer to.
    pub(super) fn note_children(
        &mut self,
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        old: Option<&RecordBatch>,
        new: &RecordBatch,
    ) -> Result<()> {
        let keys = child.project(new, &foreign_key.columns)?;
        let before = old.map(|old| child.project(old, &foreign_key.columns)).transpose()?;
        self.note_keys(child, foreign_key, keys, before.as_deref())
    }

    /// Notes the keys that have no NULL, and differ from those `before`.
    pub(super) fn note_keys(
        &mut self,
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        keys: Vec<ArrayRef>,
        before: Option<&[ArrayRef]>,
    ) -> Result<()> {
        let nulls = |row: usize| keys.iter().filter(|key| key.is_null(row)).count();
        if foreign_key.is_full
            && (0..keys[0].len()).any(|row| (1..keys.len()).contains(&nulls(row)))
        {
            let message = format!(
                "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
                child.name(),
                foreign_key.name
            );
            return Err(Error::new("23503", message)
                .detail("MATCH FULL does not allow mixing of null and nonnull key values.")
                .of_constraint(child.schema, &foreign_key.name));
        }
        let rows = differing(&keys, before)?;
        if !rows.is_empty() {
            self.references.push(Reference::of(
                child,
                foreign_key,
                Cause::ChildWritten,
                taken(&keys, &rows)?,
            ));
        }
        Ok(())
    }

    /// Returns the foreign keys that refer to a table, in the order they were created.
    pub(super) fn referring(&self, parent: &Table<'_>) -> Result<Vec<(Table<'a>, &'a ForeignKey)>> {
        let mut found = Vec::new();
        for table in self.ctx.catalog.referring_tables(parent.schema) {
            let child = self.table(table.id)?;
            let keys = child.definition.foreign_keys.iter();
            found.extend(
                keys.filter(|key| key.parent == parent.schema.id).map(|key| (child.clone(), key)),
            );
        }
        found.sort_by_key(|(_, foreign_key)| foreign_key.id);
        Ok(found)
    }

    /// Ends a statement: runs the actions, checks the foreign keys, and leaves those that are deferred to COMMIT.
    pub(super) async fn finish(mut self) -> Result<()> {
        while let Some(orphans) = self.orphans.pop_front() {
            self.ctx.host.lock_child(orphans.child.schema).await?;
            Box::pin(self.act(orphans)).await?;
        }
        self.finish_references().await?;
        for table in &self.written {
            if let Some(warning) = self.ctx.host.warn_of_change(table) {
                warning.await?;
            }
        }
        for changed in &self.changed {
            Box::pin(changed.after(self.ctx)).await?;
        }
        Ok(())
    }

    pub(super) async fn finish_references(&mut self) -> Result<()> {
        let (ctx, references) = (self.ctx, std::mem::take(&mut self.references));
        let due = ctx.postponed.defer(ctx.catalog, references);
        Box::pin(self.check(&due)).await
    }

    /// Refuses keys that rows refer to and no parent has.
    pub(super) async fn check(&mut self, references: &[Reference]) -> Result<()> {
        let (home, mut seen) = (self.access.database(), HashSet::new());
        // For each database, the index entries of parents, and the reference and the row of each.
        let mut wanted = BTreeMap::<DatabaseId, (Vec<_>, Vec<_>)>::new();
        let mut missing = vec![Vec::new(); references.len()];
        for (at, reference) in references.iter().enumerate() {
            let Some((child, foreign_key)) = self.constraint_of(reference) else { continue };
            let parent = self.table(foreign_key.parent)?;
            self.follow_to(&child).await?;
            self.follow_to(&parent).await?;
            if parent.schema.is_series() {
                missing[at] =
                    Box::pin(self.missing_in_hypertable(&child, foreign_key, &reference.keys))
                        .await?;
                continue;
            }
            let (entries, places) = wanted.entry(parent.schema.database).or_default();
            let space = parent_index(&parent, foreign_key)?.space;
            for (row, prefix) in
                index_prefixes(parent.schema.id, space, &reference.keys)?.into_iter().enumerate()
            {
                if seen.insert((foreign_key.id, prefix.bytes.clone())) {
                    entries.push(prefix.bytes);
                    places.push((at, row));
                }
            }
        }
        for (database, (entries, places)) in wanted {
            self.turn_to(database).await?;
            let found = places.into_iter().zip(self.access.get(&entries).await?);
            for ((at, row), _) in found.filter(|(_, parent)| parent.is_none()) {
                missing[at].push(row);
            }
        }
        for (reference, rows) in references.iter().zip(missing) {
            if rows.is_empty() {
                continue;
            }
            let Some((child, foreign_key)) = self.constraint_of(reference) else { continue };
            self.turn_to(child.schema.database).await?;
            self.refuse_children(
                &child,
                foreign_key,
                &taken(&reference.keys, &rows)?,
                reference.cause,
            )
            .await?;
        }
        self.turn_to(home).await
    }

    /// Returns `None` if the transaction has dropped the foreign key since.
    fn constraint_of(&self, reference: &Reference) -> Option<(Table<'a>, &'a ForeignKey)> {
        let child = self.table(reference.child).ok()?;
        let foreign_key =
            child.definition.foreign_keys.iter().find(|key| key.id == reference.foreign_key)?;
        Some((child, foreign_key))
    }

    async fn refuse_children(
        &self,
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        keys: &[ArrayRef],
        cause: Cause,
    ) -> Result<()> {
        let first = match (child.schema.is_series(), cause) {
            // The rows of a hypertable are checked before they are written.
            (true, Cause::ChildWritten) => Some(0),
            (true, Cause::ParentRemoved) => {
                self.keys_in_use(child, foreign_key, keys).await?.first().copied()
            }
            (false, _) => {
                self.children(child, foreign_key, keys).await?.iter().map(|(row, _)| *row).min()
            }
        };
        let Some(row) = first else { return Ok(()) };
        let (parent, key) = (
            self.table(foreign_key.parent)?,
            Shown { columns: keys, row, zone: &self.ctx.clock.zone },
        );
        Err(match cause {
            Cause::ChildWritten => violations::missing_parent((child, &parent), foreign_key, key),
            Cause::ParentRemoved => {
                violations::still_referenced((child, &parent), foreign_key, key)
            }
        })
    }

    async fn act(&mut self, orphans: Orphans<'a>) -> Result<()> {
        let Orphans { child, foreign_key, action, keys, new_keys, depth } = orphans;
        self.follow_to(&child).await?;
        if action == Action::Restrict {
            return self.refuse_children(&child, foreign_key, &keys, Cause::ParentRemoved).await;
        }
        if child.schema.is_series() {
            return self
                .act_on_hypertable((&child, foreign_key), action, &keys, new_keys.as_deref())
                .await;
        }
        let ctx = self.ctx;
        let _open = ctx.host.open(child.schema);
        let deletes = action == Action::Cascade && new_keys.is_none();
        let parts: Vec<_> = foreign_key.assigned(new_keys.is_none()).collect();
        self.assigned = parts.iter().map(|part| foreign_key.columns[*part]).collect();
        self.ctx
            .announce(&child, if deletes { Event::Delete } else { Event::Update }, &self.assigned)
            .await?;
        let (parents, ids): (Vec<usize>, Vec<RowId>) =
            self.children(&child, foreign_key, &keys).await?.into_iter().unzip();
        if ids.is_empty() {
            return Ok(());
        }
        if depth > CASCADE_DEPTH_MAX {
            let message = format!(
                "foreign key \"{}\" cascades more than {CASCADE_DEPTH_MAX} levels deep",
                foreign_key.name
            );
            return Err(Error::new("54001", message).hint("change the deepest rows first"));
        }
        self.depth = depth;
        let mode = if deletes { RowLockMode::Update } else { RowLockMode::NoKeyUpdate };
        self.lock_found(&child, mode, &ids).await?;
        let old = self.read(&child, ids).await?;
        if deletes {
            return self.replace_each(&child, &old, None).await.map(drop);
        }
        let (mut columns, count) = (old.rows.columns().to_vec(), parents.len());
        for part in parts {
            let at = child.position(foreign_key.columns[part])?;
            let column = &child.definition.columns[at];
            columns[at] = match (action, &new_keys) {
                (Action::Cascade, Some(new_keys)) => {
                    let values = take(&new_keys[part], &indices(parents.iter().copied()), None)?;
                    assign(&values, column, &self.ctx.clock.zone)?
                }
                (Action::SetDefault, _) => self.ctx.defaults(column, count).await?,
                _ => new_null_array(columns[at].data_type(), count),
            };
        }
        let new = self.ctx.generated(&child, child.batch(columns, count)?).await?;
        self.replace_each(&child, &old, Some(&new)).await.map(drop)
    }

    /// Finds the rows that refer to distinct keys, each with the position of its key.
    async fn children(
        &self,
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        keys: &[ArrayRef],
    ) -> Result<Vec<(usize, RowId)>> {
        let prefixes =
            index_prefixes(child.schema.id, child_index(child, foreign_key)?.space, keys)?;
        let mut prefixes: Vec<(Bytes, usize)> =
            prefixes.into_iter().map(|prefix| prefix.bytes).zip(0..).collect();
        prefixes.sort_unstable();
        let mut ranges: Vec<KeyRange> =
            prefixes.iter().map(|(prefix, _)| KeyRange::prefix(prefix)).collect();
        if ranges.len() > SCANNED_KEYS_MAX {
            ranges = vec![KeyRange {
                start: ranges[0].start.clone(),
                end: ranges[ranges.len() - 1].end.clone(),
            }];
        }
        let mut found = Vec::new();
        for ranges in ranges.chunks(SCANS_AT_ONCE) {
            let scans: Vec<_> = ranges.iter().map(|range| self.access.scan(range)).collect();
            for (key, id) in try_join_all(scans).await?.into_iter().flatten() {
                let before = prefixes.partition_point(|(prefix, _)| *prefix <= key);
                if let Some((prefix, row)) = prefixes[..before].last()
                    && key.starts_with(prefix)
                {
                    found.push((*row, RowId::from_bytes(&id)?));
                }
            }
        }
        Ok(found)
    }
}

pub(super) fn parent_index<'a>(parent: &Table<'a>, foreign_key: &ForeignKey) -> Result<&'a Index> {
    let found = parent.definition.indexes.iter().find(|index| index.id == foreign_key.parent_index);
    found.ok_or_else(|| Error::internal("a foreign key has lost the index of its parent"))
}

fn child_index<'a>(child: &Table<'a>, foreign_key: &ForeignKey) -> Result<&'a Index> {
    let found = child.definition.indexes.iter().find(|index| finds_children(index, foreign_key));
    found.ok_or_else(|| Error::internal("a foreign key has no index"))
}

/// Returns whether an index finds the rows that refer to a key.
pub(super) fn finds_children(index: &Index, foreign_key: &ForeignKey) -> bool {
    let columns = &foreign_key.columns;
    index.predicate.is_none()
        && index.leading_columns().take(columns.len()).eq(columns.iter().copied())
}

/// Returns whether a change assigns no column that a foreign key could refer to.
pub(super) fn keeps_keys(table: &Table<'_>, old: &RecordBatch, new: Option<&RecordBatch>) -> bool {
    let Some(new) = new else { return false };
    let is_kept = |at| Arc::ptr_eq(old.column(at), new.column(at));
    table
        .unique_indexes()
        .flat_map(Index::leading_columns)
        .all(|id| table.definition.position(id).is_some_and(is_kept))
}

/// Returns the rows whose key has no NULL and is not their key in `others`.
pub(super) fn differing(keys: &[ArrayRef], others: Option<&[ArrayRef]>) -> Result<Vec<usize>> {
    let Some(others) = others else {
        let is_whole = |row: &usize| keys.iter().all(|key| key.is_valid(*row));
        return Ok((0..keys.first().map_or(0, |key| key.len())).filter(is_whole).collect());
    };
    if keys.iter().zip(others).all(|(key, other)| Arc::ptr_eq(key, other)) {
        return Ok(Vec::new());
    }
    let encoded = |keys| index_prefixes(TableId(0), SpaceId(0), keys);
    let (keys, others) = (encoded(keys)?, encoded(others)?);
    let differs = |row: usize| others[row].bytes != keys[row].bytes;
    Ok((0..keys.len()).filter(|row| !keys[*row].has_null && differs(*row)).collect())
}

pub(super) fn taken(columns: &[ArrayRef], rows: &[usize]) -> Result<Vec<ArrayRef>> {
    let rows = indices(rows.iter().copied());
    columns.iter().map(|column| Ok(take(column, &rows, None)?)).collect()
}
