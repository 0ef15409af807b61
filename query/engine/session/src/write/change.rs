//! DELETE, UPDATE and TRUNCATE.
//!
//! A delete whose WHERE storage answers by itself becomes one tombstone. Everything else reads the
//! rows first, by an ordinary query, and names them one by one; rows without a key have no names, and `keyless` writes
//! all rows of their times anew.
//!
//! A statement first computes its changes. Outside of a transaction it holds the change locks from before the reading
//! until they are committed. In a transaction they are held, and COMMIT checks what was read.

pub mod changed;
mod downsampled;
mod keyless;
pub mod published;
mod whole;

use std::sync::Arc;

use cluster::{ChangeLock, RowChange, ScanRequest, SeriesFilter, UncommittedChange};
use datafusion::arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use execution::plan_nodes::passes_all_rows;
use execution::scan::TskvScanExec;
use execution::storage_error::LOCK_LOST;
use expressions::walk::Walk;
use futures::StreamExt;
use futures::future::BoxFuture;
use model::{DatabaseId, Points, TableSchema, TimeRange};
use runtime::database::row_changes::points_of;
use sql::ast::parts;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::{Check, Expected, Matched, Reading, ReadingLeaders};
use crate::state::transaction::held::{deletes, writes};
use crate::write::change::changed::{Assignments, Changed};
use crate::write::change::downsampled::History;
use crate::write::hypertable::has_row_constraints;
use crate::write::insert::{SELECTED_BYTES_MAX, SELECTED_ROWS_MAX, convert, in_column};
use crate::write::ordinary::atomically;
use crate::write::points::Target;
use crate::write::returned::ChangedRows;
use model::sqlstate;
use runtime::access::{Need, Object};

/// In a transaction a DELETE names up to so many rows one by one, so that rows which others add until COMMIT stay.
const NAMED_ROWS_MAX: u64 = 100_000;

/// What a statement is going to do.
pub(super) struct Computed {
    pub(super) changes: Vec<UncommittedChange>,
    pub(super) rows: ChangedRows,
    pub(super) matched: Matched,
}

/// Runs a DELETE, an UPDATE or a TRUNCATE.
pub fn change<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        if let Statement::Update(update) = statement
            && session.held().is_none()
            && let Ok(changed) = session.update_target(update)
            && (has_row_constraints(&changed.table)
                || changed.assignments(update).is_ok_and(|all| all.has_time))
        {
            // A transaction checks constraints, and locks the times that rows move to.
            let work = || -> BoxFuture<'a, _> { Box::pin(session.hold_change(statement, params)) };
            return atomically(session, changed.database.id, work).await;
        }
        let mut attempts = 1;
        loop {
            let changed = match statement {
                Statement::Truncate(truncate) => session.truncate(truncate).await,
                _ if session.held().is_some() => session.hold_change(statement, params).await,
                _ => session.change_locked(statement, params, attempts).await,
            };
            match changed {
                Err(error) if session.may_retry(&error, attempts) => attempts += 1,
                changed => return changed,
            }
        }
    })
}

/// Adds the delete of rows, by series and time, to the open transaction. The caller checks privileges.
pub fn hold_deletes(session: &Session, target: &Target, rows: Vec<Points>) -> Result<()> {
    let holder = session.holder().ok_or_else(|| Error::internal("a transaction is open"))?;
    holder
        .add(
            deletes(target.database.id, rows),
            &session.database().catalog(),
            session.consistency(),
        )
        .map(drop)
}

/// Runs the UPDATE that fills a new column. In a transaction it also covers the rows that others add until COMMIT.
pub async fn backfill(session: &Arc<Session>, update: &Statement) -> Result<()> {
    if session.held().is_none() {
        return change(session, update, &[]).await.map(drop);
    }
    let reading = Reading::begin(session);
    let changes = compute_unlocked(session, update, &[], None).await?.changes;
    reading.finish((update, &[]), Expected::Backfill, changes, false).map(drop)
}

/// Computes the changes of an UPDATE or DELETE in a transaction. COMMIT gives its `first` run.
pub(super) fn compute_unlocked<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    first: Option<&'a Check>,
) -> BoxFuture<'a, Result<Computed>> {
    Box::pin(async move {
        let (changed, assignments) = session.writable(statement)?;
        if let Some(history) = History::of(session, &changed, assignments.is_none(), params).await?
        {
            return history.compute(session, (&changed, assignments.as_ref()), params).await;
        }
        // A tombstone would also take rows that the other parts of the statement have not seen.
        let names_rows = match first {
            Some(first) => {
                first.shares_view && !matches!(first.expected, Expected::Matched(Matched::Count(_)))
            }
            None => session.compound().is_some_and(|whole| whole.rereads(changed.table.id)),
        };
        if assignments.is_none() && !changed.needs_whole_rows() && !names_rows {
            let rows = changed.rows(&[]);
            let count = session.count(&rows, params).await?;
            if count > NAMED_ROWS_MAX {
                let plan = planning::physical_plan(session, &rows, params.to_vec()).await?;
                if let Some(tombstone) = tombstone(&plan, &changed)
                    && !published::names_rows(session, &changed.table, &tombstone, count).await?
                {
                    return Ok(Computed::of_tombstone(tombstone, count));
                }
            }
        }
        session.compute(&changed, assignments.as_ref(), params).await
    })
}

impl Computed {
    fn of_tombstone(tombstone: UncommittedChange, count: u64) -> Self {
        let changes = if count > 0 { vec![tombstone] } else { Vec::new() };
        Self { changes, rows: ChangedRows::counted(count), matched: Matched::Count(count) }
    }
}

/// Returns the query that stands for the rows a DELETE or UPDATE reads, so that its parameters can
/// be typed.
pub fn reading(session: &Session, statement: &Statement) -> Result<Option<DfStatement>> {
    let read = match statement {
        Statement::Delete(delete) => session.delete_target(delete)?.rows(&[]),
        Statement::Update(update) => {
            let changed = session.update_target(update)?;
            let assignments = changed.assignments(update)?;
            let names: Vec<String> = assignments.all.iter().map(|(name, _)| name.clone()).collect();
            changed.rows_with(&names, &assignments)
        }
        _ => return Ok(None),
    };
    match read {
        Statement::Query(query) => Ok(Some(*query)),
        _ => Ok(None),
    }
}

/// Returns the query that stands for RETURNING, so that its columns are known.
pub fn returned_reading(session: &Session, statement: &Statement) -> Result<Option<Statement>> {
    let changed = match statement {
        Statement::Delete(delete) => session.delete_target(delete)?,
        Statement::Update(update) => session.update_target(update)?,
        _ => return Ok(None),
    };
    Ok(changed.returning.map(|items| changed.query(items.to_vec())))
}

impl Session {
    /// Returns the table of an UPDATE or DELETE, if the user may write it, and what an UPDATE assigns.
    fn writable<'a>(&self, statement: &'a Statement) -> Result<(Changed<'a>, Option<Assignments>)> {
        let (changed, update) = match statement {
            Statement::Delete(delete) => (self.delete_target(delete)?, None),
            Statement::Update(update) => (self.update_target(update)?, Some(update)),
            _ => return Err(Error::internal("a statement that changes no rows")),
        };
        self.check(Need::Write(changed.object()))?;
        let assignments = update.map(|update| changed.assignments(update)).transpose()?;
        Ok((changed, assignments))
    }

    async fn hold_change(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let reading = Reading::begin(self);
        let Computed { changes, rows, matched } =
            compute_unlocked(self, statement, params, None).await?;
        let is_strict = self.settings.lock().is_serializable();
        let check =
            reading.finish((statement, params), Expected::Matched(matched), changes, is_strict)?;
        rows.returned.iter().try_for_each(|rows| check.note_rows(rows))?;
        Ok(rows)
    }

    async fn change_locked(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
        attempt: usize,
    ) -> Result<ChangedRows> {
        let _leaders = ReadingLeaders::begin(self);
        let (changed, assignments) = self.writable(statement)?;
        let plan = planning::physical_plan(self, &changed.rows(&[]), params.to_vec()).await?;
        let tombstone = tombstone(&plan, &changed).filter(|_| assignments.is_none());
        // What WHERE says of times may depend on the clock: later attempts lock them all.
        let times = if attempt > 1 { TimeRange::ALL } else { times_read(&plan, &changed)? };
        let is_cold = plan.exists(|node| {
            Ok(node.downcast_ref::<TskvScanExec>().is_some_and(|scan| scan.is_cold))
        })?;
        drop(plan);
        // Cold rows are read into the cache first, so that no writer waits behind the lock for the store.
        if is_cold && tombstone.is_some() {
            self.count(&changed.rows(&[]), params).await?;
        } else if is_cold {
            let mut rows = planning::query(self, &changed.rows(&changed.columns()), params).await?;
            while rows.next().await.transpose()?.is_some() {}
        }
        let history = History::of(self, &changed, assignments.is_none(), params).await?;
        let times = history.as_ref().map_or(times, |history| history.locked_with(times));
        let lock = self.lock(changed.table(), times).await?;
        let Computed { changes, rows, .. } = match (history, tombstone) {
            (Some(history), _) => {
                history.compute(self, (&changed, assignments.as_ref()), params).await?
            }
            (None, Some(all)) => Box::pin(self.delete_matching(&changed, all, params)).await?,
            (None, None) => self.compute(&changed, assignments.as_ref(), params).await?,
        };
        if !changes.iter().filter_map(points_of).all(|points| times.covers(&points.time_range())) {
            return Err(Error::new(LOCK_LOST, "rows of other times have come to match"));
        }
        self.commit_statement(changes, lock).await?;
        Ok(rows)
    }

    /// Deletes by a tombstone, unless subscribers need the rows, and they are not too many.
    async fn delete_matching(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        tombstone: UncommittedChange,
        params: &[ScalarValue],
    ) -> Result<Computed> {
        let count = self.count(&changed.rows(&[]), params).await?;
        if published::names_rows(self, &changed.table, &tombstone, count).await? {
            match self.compute(changed, None, params).await {
                Err(error) if error.sqlstate == sqlstate::PROGRAM_LIMIT_EXCEEDED => {}
                named => return named,
            }
        }
        Ok(Computed::of_tombstone(tombstone, count))
    }

    /// Reads the matching rows and names them in changes: updates, or deletes if nothing is assigned.
    fn compute<'a>(
        self: &'a Arc<Self>,
        changed: &'a Changed<'_>,
        assignments: Option<&'a Assignments>,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Computed>> {
        let reads_more = |all: &Assignments| all.moves() || has_row_constraints(&changed.table);
        if changed.table.keyless
            || changed.needs_whole_rows()
            || assignments.is_some_and(reads_more)
        {
            return Box::pin(self.change_whole_rows(changed, assignments, params));
        }
        Box::pin(self.change_by_key(changed, assignments, params))
    }

    async fn change_by_key(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        assignments: Option<&Assignments>,
        params: &[ScalarValue],
    ) -> Result<Computed> {
        let nothing = Assignments::default();
        let (assigned, mut names) = (assignments.unwrap_or(&nothing), changed.key());
        names.extend(assigned.all.iter().map(|(name, _)| name.clone()));
        let read = changed.rows_with(&names, assigned);
        let (count, points) = self.read(&read, &changed.target(&names)?, params).await?;
        let changes_of = if assignments.is_some() { writes } else { deletes };
        let changes = changes_of(changed.database.id, points);
        Ok(Computed { changes, rows: ChangedRows::counted(count), matched: Matched::Named })
    }

    /// Runs a TRUNCATE: all tables are there before the first is emptied.
    async fn truncate(self: &Arc<Self>, truncate: &ast::Truncate) -> Result<ChangedRows> {
        let mut changes = Vec::new();
        for target in &truncate.table_names {
            let (database, table) = match self.user_table(&parts(&target.name)?) {
                Err(error) if truncate.if_exists && error.sqlstate == sqlstate::UNDEFINED_TABLE => {
                    continue;
                }
                found => found?,
            };
            self.check(Need::Write(Object::table(database.id, table.id)))?;
            published::warn_of_truncate(self, &database, &table);
            changes.extend(Box::pin(published::late_deletes(self, &table)).await?);
            let (filter, times) = (SeriesFilter::default(), TimeRange::ALL);
            let change = RowChange::DeleteMatching { table: table.id, filter, times };
            changes.push(UncommittedChange { database: database.id, change });
        }
        if let Some(holder) = self.holder() {
            holder.add(changes, &self.database().catalog(), self.consistency())?;
        } else {
            let lock = self.lock_sets(&[], &changes).await?;
            self.commit_statement(changes, lock).await?;
        }
        Ok(ChangedRows::counted(0))
    }

    /// Holds other writers of a table back. It must be as the statement knows it.
    pub async fn lock(
        &self,
        (database, table): (DatabaseId, &TableSchema),
        times: TimeRange,
    ) -> Result<ChangeLock> {
        let lock = self.lock_sets(&[(database, times)], &[]).await?;
        // Whole rows may be written anew, with all the columns there are by now.
        self.database().meta().refresh().await;
        let now = self.catalog().table_by_id(table.id).cloned();
        if now.is_none_or(|now| now.version != table.version) {
            return Err(Error::new(LOCK_LOST, "the table was changed meanwhile"));
        }
        Ok(lock)
    }

    async fn count(self: &Arc<Self>, query: &Statement, params: &[ScalarValue]) -> Result<u64> {
        let mut stream = planning::query(self, query, params).await?;
        let mut rows = 0;
        while let Some(batch) = stream.next().await {
            rows += batch?.num_rows() as u64;
        }
        Ok(rows)
    }

    /// Reads rows as points of a target, all before the first is changed.
    async fn read(
        self: &Arc<Self>,
        query: &Statement,
        target: &Target,
        params: &[ScalarValue],
    ) -> Result<(u64, Vec<Points>)> {
        let mut stream = coalesce_batches(planning::query(self, query, params).await?);
        let (mut rows, mut bytes, mut batches) = (0, 0, Vec::new());
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            rows += batch.num_rows();
            bytes += batch.get_array_memory_size();
            if rows > SELECTED_ROWS_MAX || bytes > SELECTED_BYTES_MAX {
                return Err(too_many("a change"));
            }
            let arrays = converted(target, batch.columns())?;
            batches.extend(target.new_points(&arrays, i64::MIN)?);
        }
        Ok((rows as u64, batches))
    }
}

pub(crate) fn converted(target: &Target, arrays: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let one =
        |(array, column)| convert(array, column, target).map_err(|error| in_column(error, column));
    arrays.iter().zip(&target.columns).map(one).collect()
}

pub fn keys(points: &Points) -> impl Iterator<Item = (&[u8], i64)> {
    let series = points.row_series.iter().map(|number| points.series[*number as usize].as_ref());
    series.zip(points.times.iter().copied())
}

fn too_many(what: &str) -> Error {
    let message = format!("{what} of more than {SELECTED_ROWS_MAX} rows or 1 GiB");
    Error::new("54000", message).hint("split it by time")
}

/// Returns the times within which a plan reads a table: all where it says nothing of it.
fn times_read(plan: &Arc<dyn ExecutionPlan>, changed: &Changed<'_>) -> Result<TimeRange> {
    let mut read: Option<TimeRange> = None;
    plan.apply(|node| {
        let scan = node.downcast_ref::<TskvScanExec>().map(TskvScanExec::request);
        if let Some(request) = scan.filter(|request| request.table == changed.table.id) {
            let times = request.times;
            read = Some(read.map_or(times, |read| TimeRange {
                min: read.min.min(times.min),
                max: read.max.max(times.max),
            }));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(read.unwrap_or(TimeRange::ALL))
}

/// Returns the one change that deletes the rows of a plan, if there is one.
fn tombstone(plan: &Arc<dyn ExecutionPlan>, changed: &Changed<'_>) -> Option<UncommittedChange> {
    // A command names the values of tags, and tests none.
    let request = storage_answers(plan)
        .filter(|request| request.filter.tests.is_empty() && !changed.needs_whole_rows())?;
    let (table, filter, times) = (changed.table.id, request.filter.clone(), request.times);
    Some(UncommittedChange {
        database: changed.database.id,
        change: RowChange::DeleteMatching { table, filter, times },
    })
}

/// Returns the request of a plan that storage answers by itself: a scan, and nothing that chooses
/// among its rows.
fn storage_answers(plan: &Arc<dyn ExecutionPlan>) -> Option<&ScanRequest> {
    if let Some(scan) = plan.downcast_ref::<TskvScanExec>() {
        return Some(scan.request());
    }
    match plan.children().as_slice() {
        [child] if plan.is::<ProjectionExec>() || passes_all_rows(plan) => storage_answers(child),
        _ => None,
    }
}
