//! DELETE, UPDATE and TRUNCATE of series, where no trigger fires.
//!
//! A delete whose WHERE storage answers by itself becomes one tombstone. For everything else the
//! writer reads the rows, and the changes name them.
//!
//! A statement first computes its changes. Outside of a transaction it holds the change locks from before the reading
//! until they are committed. In a transaction they are held, and COMMIT checks what was read.

mod downsampled;
pub mod published;
pub mod shown_rows;

use std::sync::Arc;

use cluster::{ChangeLock, ChangeScope, RowChange, ScanRequest, SeriesFilter, UncommittedChange};
use datafusion::arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use execution::plan_nodes::passes_all_rows;
use execution::plan_template::scans;
use execution::scan::TskvScanExec;
use execution::storage_error::LOCK_LOST;
use futures::StreamExt;
use futures::future::BoxFuture;
use model::{DatabaseId, Points, TableSchema, TimeRange};
use runtime::database::row_changes::points_of;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::{Check, Expected, Matched, Reading, ReadingLeaders};
use crate::state::transaction::held::{check_unaltered, deletes};
use crate::write::bind::outline::{Truncation, truncation};
use crate::write::bind::{BoundStatement, SeriesQueries, Triggers, bind_checked};
use crate::write::change::downsampled::History;
use crate::write::destination::{name_of, table_of};
use crate::write::hypertable::has_row_constraints;
use crate::write::late_rows::check_change;
use crate::write::ordinary::{Writing, atomically};
use crate::write::points::Target;
use crate::write::points::convert;
use crate::write::returned::ChangedRows;
use crate::write::series::Buffer;
use model::sqlstate;
use runtime::access::{Need, Object};
use writer::in_column;

/// In a transaction a DELETE names up to so many rows one by one, so that rows which others add until COMMIT stay.
const NAMED_ROWS_MAX: u64 = 100_000;

/// What a statement is going to do.
pub(super) struct Computed {
    pub(super) changes: Vec<UncommittedChange>,
    pub(super) rows: ChangedRows,
    pub(super) matched: Matched,
}

/// An UPDATE or DELETE of a table that the user may write.
struct Change<'a> {
    session: &'a Arc<Session>,
    bound: Arc<BoundStatement>,
    params: &'a [ScalarValue],
    target: Target,
    matching: Arc<SeriesQueries>,
}

/// Runs a TRUNCATE, or a DELETE or UPDATE that fires no triggers.
pub fn change<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let mut number = 1;
        loop {
            match attempt(session, statement, params, number).await {
                Err(error) if session.may_retry(&error, number) => number += 1,
                changed => return changed,
            }
        }
    })
}

/// Tries [`change`] once.
pub(super) fn attempt<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    number: usize,
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let hold = || -> BoxFuture<'a, _> { Box::pin(session.hold_change(statement, params)) };
        let change = match statement {
            Statement::Truncate(_) => return session.truncate(&truncation(statement)?).await,
            _ if session.held().is_some() => return hold().await,
            _ => Change::of(session, statement, params).await?,
        };
        let is_checked =
            matches!(statement, Statement::Update(_)) && has_row_constraints(&change.target.table);
        // A transaction checks constraints, and locks the times that rows move to.
        match is_checked || change.matching.moves_in_time {
            true => atomically(session, change.target.database.id, hold).await,
            false => change.run_locked(number).await,
        }
    })
}

/// Adds the delete of rows, by series and time, to the open transaction. The caller checks privileges.
pub fn hold_deletes(session: &Session, target: &Target, rows: Vec<Points>) -> Result<()> {
    let holder = session.holder().ok_or_else(|| Error::internal("a transaction is open"))?;
    holder.add(
        deletes(target.database.id, rows),
        &session.database().catalog(),
        session.consistency(),
    )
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
        let change = Change::of(session, statement, params).await?;
        let table = &change.target.table;
        if let Some(history) = History::of(&change).await? {
            return history.compute(&change).await;
        }
        // A tombstone would also take rows that the other parts of the statement have not seen.
        let names_rows = match first {
            Some(first) => {
                first.shares_view && !matches!(first.expected, Expected::Matched(Matched::Count(_)))
            }
            None => session.compound().is_some_and(|whole| whole.rereads(table.id)),
        };
        if change.matching.is_plain_delete && !names_rows {
            let count = change.count().await?;
            if count > NAMED_ROWS_MAX
                && let Some(tombstone) = change.tombstone(&change.plan().await?)
                && !published::names_rows(session, table, &tombstone, count).await?
            {
                return change.delete_by(tombstone, count).await;
            }
        }
        change.compute().await
    })
}

impl<'a> Change<'a> {
    async fn of(
        session: &'a Arc<Session>,
        statement: &'a Statement,
        params: &'a [ScalarValue],
    ) -> Result<Self> {
        let (database, table) = session.user_table(&name_of(statement)?)?;
        let target = Target::whole(database, table);
        let bound = bind_checked(session, &target.table, Triggers::Skip, statement, params).await?;
        let matching = bound
            .series_queries
            .clone()
            .ok_or_else(|| Error::internal("a change of series was expected"))?;
        Ok(Self { session, bound, params, target, matching })
    }

    async fn run_locked(&self, attempt: usize) -> Result<ChangedRows> {
        let (session, table) = (self.session, &*self.target.table);
        let _leaders = ReadingLeaders::begin(session);
        let plan = self.plan().await?;
        let tombstone = self.tombstone(&plan);
        // What WHERE says of times may depend on the clock: later attempts lock them all.
        let times = if attempt > 1 { TimeRange::ALL } else { times_read(&plan, table) };
        let is_cold = scans(&plan).iter().any(|scan| scan.is_cold);
        drop(plan);
        // Cold rows are read into the cache first, so that no writer waits behind the lock for the store.
        if is_cold {
            let SeriesQueries { times, rows, .. } = &*self.matching;
            self.count_of(if tombstone.is_some() { times } else { rows }).await?;
        }
        let history = History::of(self).await?;
        let times = history.as_ref().map_or(times, |history| history.locked_with(times));
        let lock = session.lock((table.database, table), times).await?;
        let Computed { changes, rows, .. } = match (history, tombstone) {
            (Some(history), _) => history.compute(self).await?,
            (None, Some(all)) => Box::pin(self.delete_matching(all)).await?,
            (None, None) => self.compute().await?,
        };
        if !changes.iter().filter_map(points_of).all(|points| times.covers(&points.time_range())) {
            return Err(Error::new(LOCK_LOST, "rows of other times have come to match"));
        }
        session.commit_statement(changes, lock).await?;
        Ok(rows)
    }

    /// Deletes by a tombstone, unless subscribers need the rows, and they are not too many.
    async fn delete_matching(&self, tombstone: UncommittedChange) -> Result<Computed> {
        let count = self.count().await?;
        if published::names_rows(self.session, &self.target.table, &tombstone, count).await? {
            match self.compute().await {
                Err(error) if error.sqlstate == sqlstate::PROGRAM_LIMIT_EXCEEDED => {}
                named => return named,
            }
        }
        self.delete_by(tombstone, count).await
    }

    async fn delete_by(&self, tombstone: UncommittedChange, count: u64) -> Result<Computed> {
        if let (RowChange::DeleteMatching { times, .. }, 1..) = (&tombstone.change, count) {
            check_change(self.session, &self.target.table, false, || Ok(*times)).await?;
        }
        let changes = if count > 0 { vec![tombstone] } else { Vec::new() };
        Ok(Computed { changes, rows: ChangedRows::counted(count), matched: Matched::Count(count) })
    }

    /// Has the writer read the matching rows, and returns the changes that name them.
    async fn compute(&self) -> Result<Computed> {
        let (store, writing) =
            (Buffer::new(self.session, &self.target, None), Writing::of(self.session));
        let ctx = writing.context_over(&store);
        Ok(store.finish(writer::run(&ctx, &self.bound.write, self.params).await?))
    }

    async fn plan(&self) -> Result<Arc<dyn ExecutionPlan>> {
        // Only a plan with literals shows whether storage answers the whole condition.
        if !self.matching.is_plain_delete
            && let Some(plan) =
                planning::generic_plan(self.session, &self.matching.times, self.params).await
        {
            return Ok(plan);
        }
        planning::physical_plan(self.session, &self.matching.times, self.params.to_vec()).await
    }

    async fn count(&self) -> Result<u64> {
        self.count_of(&self.matching.times).await
    }

    async fn count_of(&self, query: &Statement) -> Result<u64> {
        let (mut stream, mut rows) = (planning::query(self.session, query, self.params).await?, 0);
        while let Some(batch) = stream.next().await {
            rows += batch?.num_rows() as u64;
        }
        Ok(rows)
    }

    /// Returns the one change that deletes the rows of its plan, if there is one.
    fn tombstone(&self, plan: &Arc<dyn ExecutionPlan>) -> Option<UncommittedChange> {
        // A command names the values of tags, and tests none.
        let request = storage_answers(plan)
            .filter(|request| request.filter.tests.is_empty() && self.matching.is_plain_delete)?;
        let (table, filter, times) = (self.target.table.id, request.filter.clone(), request.times);
        let change = RowChange::DeleteMatching { table, filter, times };
        Some(UncommittedChange { database: self.target.database.id, change })
    }
}

impl Session {
    async fn hold_change(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let table = table_of(self, statement);
        let reading = Reading::begin(self);
        let Computed { changes, rows, matched } =
            compute_unlocked(self, statement, params, None).await?;
        let is_strict = self.settings.lock().is_serializable();
        let check =
            reading.finish((statement, params), Expected::Matched(matched), changes, is_strict)?;
        if let (Statement::Update(_), Ok(table)) = (statement, table) {
            check_unaltered(&self.database().catalog(), &table)?;
        }
        rows.returned.iter().try_for_each(|rows| check.note_rows(rows))?;
        Ok(rows)
    }

    /// Runs a TRUNCATE: all tables are there before the first is emptied.
    async fn truncate(self: &Arc<Self>, truncate: &Truncation) -> Result<ChangedRows> {
        let (mut changes, mut tables) = (Vec::new(), Vec::new());
        for name in &truncate.tables {
            let (database, table) = match self.user_table(name) {
                Err(error) if truncate.if_exists && error.sqlstate == sqlstate::UNDEFINED_TABLE => {
                    continue;
                }
                found => found?,
            };
            self.check(Need::Hold(
                Object::table(database.id, table.id),
                meta::Privileges::TRUNCATE,
            ))?;
            published::warn_of_truncate(self, &database, &table);
            check_change(self, &table, false, || Ok(TimeRange::ALL)).await?;
            changes.extend(Box::pin(published::late_deletes(self, &table)).await?);
            let (filter, times) = (SeriesFilter::default(), TimeRange::ALL);
            let change = RowChange::DeleteMatching { table: table.id, filter, times };
            let delete = UncommittedChange { database: database.id, change };
            changes.extend(super::state_rows::delete_beside(&self.catalog(), &delete));
            changes.push(delete);
            tables.push(table);
        }
        if let Some(holder) = self.holder() {
            holder.add(changes, &self.database().catalog(), self.consistency())?;
        } else {
            let lock = self
                .lock_within(
                    ChangeScope::Tables(changes.iter().map(UncommittedChange::table).collect()),
                    &[],
                    &changes,
                )
                .await?;
            // It may have waited for a rewrite.
            self.database().meta().refresh().await;
            let catalog = self.catalog();
            if tables
                .iter()
                .any(|old| catalog.table_by_id(old.id).is_none_or(|now| !now.is_series()))
            {
                return Err(Error::new(LOCK_LOST, "a table was replaced meanwhile"));
            }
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
        let lock =
            self.lock_within(ChangeScope::of_table(table.id), &[(database, times)], &[]).await?;
        // Whole rows may be written anew, with all the columns there are by now.
        self.database().meta().refresh().await;
        let now = self.catalog().table_by_id(table.id).cloned();
        if now.is_none_or(|now| now.version != table.version) {
            return Err(Error::new(LOCK_LOST, "the table was changed meanwhile"));
        }
        Ok(lock)
    }
}

pub(crate) fn converted(target: &Target, arrays: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let one =
        |(array, column)| convert(array, column, target).map_err(|error| in_column(error, column));
    arrays.iter().zip(target.columns.iter()).map(one).collect()
}

pub fn keys(points: &Points) -> impl Iterator<Item = (&[u8], i64)> {
    let series = points.row_series.iter().map(|number| points.series[*number as usize].as_ref());
    series.zip(points.times.iter().copied())
}

/// Returns the times within which a plan reads a table: all where it says nothing of it.
fn times_read(plan: &Arc<dyn ExecutionPlan>, table: &TableSchema) -> TimeRange {
    let scans = scans(plan);
    let requests = scans.iter().map(TskvScanExec::request);
    let times = requests.filter(|request| request.table == table.id).map(|request| request.times);
    times.reduce(|all, times| all.hull(&times)).unwrap_or(TimeRange::ALL)
}

/// Returns the request of a plan that storage answers by itself: a scan, and nothing that chooses
/// among its rows.
pub fn storage_answers(plan: &Arc<dyn ExecutionPlan>) -> Option<&ScanRequest> {
    if let Some(scan) = plan.downcast_ref::<TskvScanExec>() {
        return Some(scan.request());
    }
    match plan.children().as_slice() {
        [child] if plan.is::<ProjectionExec>() || passes_all_rows(plan) => storage_answers(child),
        _ => None,
    }
}
