//! The two stores that turn the writer's rows into changes of series.
//!
//! | store           | changes                            | COMMIT, if the table was written since |
//! |-----------------|------------------------------------|----------------------------------------|
//! | `Buffer`        | are returned when a statement ends | runs the statement again               |
//! | `InTransaction` | go into the transaction at once    | needs the same old rows, and free keys |
//!
//! A statement with triggers has effects of its own, so it cannot run again.

mod keyless;
mod keys;

use std::borrow::Cow;
use std::sync::Arc;

use cluster::UncommittedChange;
use datafusion::arrow::record_batch::RecordBatch;
use execution::table::context::StoredRows;
use futures::future::BoxFuture;
use model::{Column, Points, TableSchema};
use parking_lot::Mutex;
use values::error::Result;
use values::floats::with_one_nan;
use writer::series::{EqualRows, Key, Replacement, SeriesStore, is_key};
use writer::{ChangedRows, in_stored_form, stale};

use self::keys::Moment;
use crate::state::Session;
use crate::state::hidden_rows::ReadingExpired;
use crate::state::transaction::checks::{Expected, Matched, NewKeys, Reading};
use crate::state::transaction::held::{check_unaltered, deletes, writes};
use crate::write::change::Computed;
use crate::write::expired::{check_visible, note_late_rows, note_late_write, stamped};
use crate::write::late_rows;
use crate::write::new_buckets::make_buckets;
use crate::write::points::{Target, WriteContext, admit, store, times_of};
use crate::write::returned::rows_of;

/// A write of more rows is a load, which waits for new buckets.
const UNWAITED_ROWS_MAX: usize = 100;

/// Keeps the changes of one statement.
pub(super) struct Buffer<'a> {
    session: &'a Arc<Session>,
    /// The columns that new rows have.
    target: &'a Target,
    /// The rows with the statement's keys, if they are read already.
    present: Option<RecordBatch>,
    computed: Mutex<(Vec<UncommittedChange>, Matched)>,
    found: Mutex<Vec<RecordBatch>>,
}

/// Adds each change to the open transaction, with a check of its own.
pub(super) struct InTransaction<'a>(pub(super) &'a Arc<Session>);

impl<'a> Buffer<'a> {
    pub(super) fn new(
        session: &'a Arc<Session>,
        target: &'a Target,
        present: Option<RecordBatch>,
    ) -> Self {
        let computed = Mutex::new((Vec::new(), Matched::Named));
        Self { session, target, present, computed, found: Mutex::default() }
    }

    /// Returns the stored rows that its statement has looked up. No batch is empty.
    pub(super) fn found_rows(&self) -> Vec<RecordBatch> {
        self.found.lock().clone()
    }

    pub(super) fn finish(&self, rows: ChangedRows) -> Computed {
        let (changes, matched) =
            std::mem::replace(&mut *self.computed.lock(), (Vec::new(), Matched::Named));
        Computed { changes, rows, matched }
    }
}

impl SeriesStore for Buffer<'_> {
    fn may_repeat(&self) -> bool {
        true
    }

    fn changes_count(&self, _: &TableSchema) -> usize {
        0
    }

    fn admit(
        &self,
        _: &TableSchema,
        rows: RecordBatch,
        columns: &[&Column],
    ) -> Result<RecordBatch> {
        admitted(self.target, rows, columns)
    }

    fn find<'a>(
        &'a self,
        _: &'a TableSchema,
        columns: &'a [usize],
        rows: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<RecordBatch>> {
        Box::pin(async move {
            let found = match &self.present {
                Some(present) => present.clone(),
                None => {
                    keys::find(self.session, self.target, columns, rows, Moment::Newest).await?
                }
            };
            if found.num_rows() > 0 {
                self.found.lock().push(found.clone());
            }
            Ok(found)
        })
    }

    /// The only key of these rows was looked for under the statement's lock or check.
    fn insert<'a>(
        &'a self,
        _: &'a TableSchema,
        rows: &'a RecordBatch,
        _: Vec<Key>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let is_stored = |column: &Column| self.target.stored().any(|one| one.id == column.id);
            let points =
                stamped(self.session, self.target, points_of(self.target, rows, &is_stored)?);
            self.computed.lock().0.extend(writes(self.target.database.id, points));
            Ok(())
        })
    }

    fn replace<'a>(&'a self, _: &'a TableSchema, rows: Replacement) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (changes, matched) = changes_of(self.session, self.target, &rows).await?;
            let computed = &mut *self.computed.lock();
            computed.0.extend(changes);
            computed.1 = matched;
            Ok(())
        })
    }
}

impl InTransaction<'_> {
    /// Deletes the dropped rows that have a key of new ones, so that windows count each key once.
    async fn delete_dropped(&self, target: &Target, rows: &RecordBatch) -> Result<()> {
        let table = &target.table;
        let Some(own) = table.hypertable() else { return Ok(()) };
        let _dropped = ReadingExpired::only(self.0, StoredRows::Dropped);
        for index in own.unique_indexes() {
            let place = |id| {
                let name = &own.column(id)?.name;
                table.columns.iter().position(|column| column.name == *name)
            };
            let key: Vec<usize> = index.leading_columns().filter_map(place).collect();
            let reading = Reading::begin(self.0);
            let old = keys::find_equal(self.0, target, &key, rows).await?;
            drop(reading);
            if old.num_rows() > 0 {
                let deleted =
                    Replacement { old, new: None, assigned: Vec::new(), keys: Vec::new() };
                self.replace(table, deleted).await?;
            }
        }
        Ok(())
    }
}

impl SeriesStore for InTransaction<'_> {
    fn may_repeat(&self) -> bool {
        false
    }

    fn changes_count(&self, table: &TableSchema) -> usize {
        let changes = self.0.held().map(|held| held.changes()).unwrap_or_default();
        changes.iter().filter(|change| change.table() == table.id).count()
    }

    fn admit(
        &self,
        table: &TableSchema,
        rows: RecordBatch,
        columns: &[&Column],
    ) -> Result<RecordBatch> {
        admitted(&whole_target(self.0, table)?, rows, columns)
    }

    fn find<'a>(
        &'a self,
        table: &'a TableSchema,
        columns: &'a [usize],
        rows: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<RecordBatch>> {
        Box::pin(async move {
            let target = whole_target(self.0, table)?;
            // It sees the earlier parts of its statement. Only the writes that follow have checks.
            let reading = Reading::begin(self.0);
            let is_serializable = self.0.settings.lock().is_serializable();
            let log = Arc::clone(&self.0.transaction.lock().checks.unrepeatable);
            let _reading = if is_serializable { reading.logging_to(log) } else { reading };
            keys::find(self.0, &target, columns, rows, Moment::Newest).await
        })
    }

    fn insert<'a>(
        &'a self,
        table: &'a TableSchema,
        rows: &'a RecordBatch,
        keys: Vec<Key>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (session, target) = (self.0, whole_target(self.0, table)?);
            // From then on, the checks of keys read the hidden chunks too.
            let is_late = note_late_rows(session, &target, rows).await?;
            for key in &keys {
                let (new, reading) =
                    (NewKeys::of(&target, key, rows, None)?, Reading::begin(session));
                new.check(session, table, key).await?;
                reading.finish_lookup(Expected::FreeKeys(new), Vec::new())?;
            }
            // Storage itself puts a row in the place of one with its stored key.
            if is_late && table.hypertable().is_some_and(|own| !own.has_only_stored_key()) {
                Box::pin(self.delete_dropped(&target, rows)).await?;
            }
            let points = stamped(session, &target, new_points(session, &target, rows).await?);
            store(session.database(), &target, points).await?;
            tokio::task::yield_now().await;
            target.intake.running.upgrade().map_or(Ok(()), |running| running.check())
        })
    }

    fn replace<'a>(
        &'a self,
        table: &'a TableSchema,
        rows: Replacement,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (target, reading) = (whole_target(self.0, table)?, Reading::begin(self.0));
            let changes = changes_if_unchanged(self.0, table, &rows).await?;
            reading.finish_lookup(Expected::Unchanged(target.table, rows), changes)?;
            check_unaltered(&self.0.database().catalog(), table)
        })
    }
}

/// Returns the target of all columns of a table, which must still have this definition.
pub(super) fn whole_target(session: &Session, table: &TableSchema) -> Result<Target> {
    current_target(session, table, Arc::from(table.columns.as_slice()))
}

/// Returns the committed rows that have the time and the tags of some rows.
pub(super) async fn find_committed(
    session: &Arc<Session>,
    table: &TableSchema,
    rows: &RecordBatch,
) -> Result<RecordBatch> {
    let target = whole_target(session, table)?;
    keys::find(session, &target, &stored_key(table), rows, Moment::Committed).await
}

/// Does [`whole_target`] for a caller that has a copy of the columns.
pub(super) fn current_target(
    session: &Session,
    table: &TableSchema,
    columns: Arc<[Column]>,
) -> Result<Target> {
    let catalog = session.catalog();
    let found = catalog.database_by_id(table.database).zip(catalog.table_by_id(table.id));
    let found = found.filter(|(_, now)| now.version == table.version);
    let altered =
        || catalog::deferred::catalog_conflict(format!("table \"{}\" was altered", table.name));
    let (database, table) = found.ok_or_else(altered)?;
    let mut target = Target::with_columns(Arc::clone(database), Arc::clone(table), columns);
    target.intake = WriteContext::of(session);
    Ok(target)
}

/// Returns the positions of the time and the tags.
pub(super) fn stored_key(table: &TableSchema) -> Vec<usize> {
    (0..table.columns.len()).filter(|at| is_key(&table.columns[*at])).collect()
}

/// Returns the points of whole new rows, whose buckets then exist.
pub(super) async fn new_points(
    session: &Session,
    target: &Target,
    rows: &RecordBatch,
) -> Result<Vec<Points>> {
    let points = points_of(target, rows, &|_| true)?;
    if session.settings.lock().stored_rows == StoredRows::Visible {
        points.iter().try_for_each(|rows| target.check_alive(&rows.times, session.now_ns()))?;
        late_rows::check(session, &target.table, &points).await?;
    }
    if rows.num_rows() > UNWAITED_ROWS_MAX {
        make_buckets(session.database(), target, &points).await?;
    }
    Ok(points)
}

/// Returns the points of the key and some fields of rows, whose columns are in the table's order.
fn points_of(
    target: &Target,
    rows: &RecordBatch,
    is_chosen: &dyn Fn(&Column) -> bool,
) -> Result<Vec<Points>> {
    let mut given = rows.schema_ref().fields().iter().zip(rows.columns()).peekable();
    let (mut columns, mut arrays) = (Vec::new(), Vec::new());
    for column in &target.table.columns {
        let values = given.next_if(|(field, _)| *field.name() == column.name);
        if let Some((_, values)) = values.filter(|_| is_key(column) || is_chosen(column)) {
            columns.push(column);
            arrays.push(with_one_nan(&in_stored_form(values, column)?));
        }
    }
    let mut target = Cow::Borrowed(target);
    if target.columns.len() != columns.len()
        || !target.stored().map(|one| one.id).eq(columns.iter().map(|one| one.id))
    {
        let chosen = columns.into_iter().cloned().collect();
        let (database, table) = (Arc::clone(&target.database), Arc::clone(&target.table));
        target = Cow::Owned(Target::with_columns(database, table, chosen));
    }
    target.points(&arrays, i64::MIN)
}

fn admitted(target: &Target, rows: RecordBatch, columns: &[&Column]) -> Result<RecordBatch> {
    let mut points = points_of(target, &rows, &|column| columns.contains(&column))?;
    points.iter_mut().try_for_each(|points| admit(&target.table, points))?;
    let (admitted, (schema, mut values, _)) = (rows_of(&target.table, &points)?, rows.into_parts());
    for Column { name, .. } in columns {
        values[schema.index_of(name)?] = Arc::clone(&admitted[name.as_str()]);
    }
    Ok(RecordBatch::try_new(schema, values)?)
}

/// Returns the changes that replace whole rows.
///
/// # Errors
/// 40001, with the reason `StaleRow`, if one of them is no longer as the statement saw it.
pub(super) async fn changes_if_unchanged(
    session: &Arc<Session>,
    table: &TableSchema,
    rows: &Replacement,
) -> Result<Vec<UncommittedChange>> {
    let (target, mut old) = (whole_target(session, table)?, EqualRows::new(&rows.old)?);
    old.pair(&keys::find(session, &target, &stored_key(table), &rows.old, Moment::Newest).await?)?;
    if old.unpaired_max() > 0 {
        return Err(stale());
    }
    Ok(changes_of(session, &target, rows).await?.0)
}

/// Does [`writer::Host::check_in_snapshot`].
pub(super) async fn check_in_snapshot(
    session: &Arc<Session>,
    table: &TableSchema,
    rows: &RecordBatch,
) -> Result<()> {
    let (target, key) = (whole_target(session, table)?, stored_key(table));
    if keys::are_in_snapshot(session, &target, &key, rows).await? { Ok(()) } else { Err(stale()) }
}

/// Refuses an UPDATE that gives a late row the key of a dropped one, which its windows still count.
async fn check_dropped_keys(
    session: &Arc<Session>,
    target: &Target,
    rows: &Replacement,
    updated: &RecordBatch,
) -> Result<()> {
    let _dropped = ReadingExpired::only(session, StoredRows::Dropped);
    for key in &rows.keys {
        NewKeys::of(target, key, updated, Some(&rows.old))?
            .check(session, &target.table, key)
            .await?;
    }
    Ok(())
}

async fn changes_of(
    session: &Arc<Session>,
    target: &Target,
    rows: &Replacement,
) -> Result<(Vec<UncommittedChange>, Matched)> {
    let (Target { database, table, .. }, Replacement { old, assigned, .. }) = (target, rows);
    let is_assigned = |column: &Column| assigned.contains(&column.name);
    let has_time = assigned.iter().any(|name| name == table.time_name());
    let moves = has_time || table.tags().any(is_assigned);
    let mut new = Vec::new();
    if let Some(updated) = &rows.new {
        new = points_of(target, updated, &|field| moves || table.keyless || is_assigned(field))?;
        for key in &rows.keys {
            NewKeys::of(target, key, updated, Some(old))?.check(session, table, key).await?;
        }
    }
    if has_time {
        new.iter().try_for_each(|rows| target.check_alive(&rows.times, session.now_ns()))?;
        new.iter().try_for_each(|rows| check_visible(database, rows))?;
    }
    if let Some(updated) = &rows.new
        && Some(times_of(&new).min) < database.expired.hidden_before(table.id)
    {
        if has_time {
            note_late_write(session, target).await?;
        }
        Box::pin(check_dropped_keys(session, target, rows, updated)).await?;
    }
    // Programs assign keys their own values too.
    let differs = |Column { name, .. }: &Column| {
        rows.new.as_ref().is_some_and(|new| new.column_by_name(name) != old.column_by_name(name))
    };
    let has_new_keys = moves && table.columns.iter().filter(|column| is_key(column)).any(differs);
    if has_new_keys {
        late_rows::check(session, table, &new).await?;
    }
    let old_times = || Ok(times_of(&points_of(target, old, &|_| false)?));
    late_rows::check_change(session, table, has_new_keys, old_times).await?;
    // Deletes come first: a row may move to where another one was.
    let (mut changes, matched) = match &rows.new {
        _ if table.keyless => {
            let in_place = if has_time { Vec::new() } else { std::mem::take(&mut new) };
            Box::pin(keyless::replace(session, target, old, in_place)).await?
        }
        Some(_) if assigned.is_empty() => return Ok((Vec::new(), Matched::Named)),
        Some(_) if !moves => (Vec::new(), Matched::Named),
        _ => (deletes(database.id, points_of(target, old, &|_| false)?), Matched::Named),
    };
    changes.extend(writes(database.id, stamped(session, target, new)));
    // Such changes are valid only together.
    let are_linked = has_time || !rows.keys.is_empty();
    Ok((changes, if are_linked { Matched::Count(old.num_rows() as u64) } else { matched }))
}
