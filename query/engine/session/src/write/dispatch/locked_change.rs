//! UPDATE and DELETE of series, which wait for the writers of the same rows.
//!
//! Few rows are treated as those of an ordinary table: they are read, locked, and compared with the
//! newest ones, and the statement starts again if one differs. For many rows, their range of times is
//! locked first. The statement then runs as a whole, and can be a tombstone.

use std::sync::Arc;

use cluster::RowLockMode;
use datafusion::common::ScalarValue;
use execution::plan_template::scans;
use execution::table::context::StoredRows;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::{TableSchema, TimeRange, sqlstate};
use parking_lot::Mutex;
use runtime::database::row_locks::LockedRows;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::locks::series_span;
use writer::series::RowsBound;
use writer::{ChangedRows, Context};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::ReadingLeaders;
use crate::write::bind::{BoundStatement, Triggers, bind_checked};
use crate::write::change;
use crate::write::destination::name_of;
use crate::write::ordinary::{Writing, atomically};

/// Does [`change::attempt`] under row locks.
pub(super) fn attempt<'a>(
    session: &'a Arc<Session>,
    table: &'a Arc<TableSchema>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    number: usize,
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let (is_alone, bound) = (!session.is_in_block(), &RowsBound::default());
        let is_visible = session.settings.lock().stored_rows == StoredRows::Visible;
        // A foreign key may act while another statement is being checked.
        if !is_visible || session.fixed_now_ns().is_some() {
            return change::attempt(session, statement, params, number).await;
        }
        // As for triggers, which need whole rows. Its table has none for this statement.
        let first = bind_checked(session, table, Triggers::Fire, statement, params).await?;
        let is_second_change = || {
            session
                .compound()
                .is_some_and(|whole| whole.changed_series(session).contains(&table.id))
        };
        // Its functions see its rows only in a transaction, so it has no other way.
        let is_row_by_row = first.write.writes_row_by_row();
        if (number == 1 || is_row_by_row) && !names_history(session, &first, params).await? {
            // Only a new start looks the table up again.
            let unused = Mutex::new(Some(Arc::clone(&first)));
            let work = || -> BoxFuture<'_, _> {
                let known = unused.lock().take();
                Box::pin(async move {
                    let change = match known {
                        Some(change) => change,
                        None => bind_again(session, statement, params).await?,
                    };
                    let writing = Writing::of(session);
                    let rows_bound = (!is_row_by_row).then_some(bound);
                    let ctx = Context { is_alone, rows_bound, ..writing.context()? };
                    writer::run(&ctx, &change.write, params).await
                })
            };
            // It needs no lock of the ordinary tables to get through, so it names no database.
            match atomically(session, Default::default(), work).await {
                Err(_) if bound.is_exceeded() => {}
                // Only the change lock keeps out writers that take no row locks.
                Err(error)
                    if is_alone
                        && !is_row_by_row
                        && error.sqlstate == sqlstate::SERIALIZATION_FAILURE =>
                {
                    session.allow_cancel()
                }
                // The conflict is with its own statement, so it is refused below instead of repeated.
                Err(error)
                    if error.sqlstate == sqlstate::SERIALIZATION_FAILURE && is_second_change() => {}
                done => return done,
            }
        }
        session.leave_snapshot();
        if let Some(times) = matching_times(session, &first, params).await? {
            let rows = LockedRows::Range(series_span(first.write.target.schema(), times));
            session.lock_rows(rows, session.write_locking(RowLockMode::Update, is_alone)).await?;
        }
        change::attempt(session, statement, params, number).await
    })
}

/// Binds it to the table that has its name now.
async fn bind_again(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Arc<BoundStatement>> {
    let (_, table) = session.user_table(&name_of(statement)?)?;
    bind_checked(session, &table, Triggers::Fire, statement, params).await
}

fn times_query(change: &BoundStatement) -> Result<&Statement> {
    let queries = change.series_queries.as_deref();
    Ok(&queries.ok_or_else(|| Error::internal("a change of series was expected"))?.times)
}

/// Returns whether it names downsampled times, whose states only a tombstone reaches.
async fn names_history(
    session: &Session,
    change: &BoundStatement,
    params: &[ScalarValue],
) -> Result<bool> {
    let (catalog, database) = (session.catalog(), change.write.target.schema().database);
    if catalog.retained(database).is_empty() && !catalog.has_thin_buckets(database) {
        return Ok(false);
    }
    let plan = planning::physical_plan(session, times_query(change)?, params.to_vec()).await?;
    Ok(scans(&plan).iter().any(|scan| scan.times_with_history().is_some()))
}

/// Returns the times from the first row that matches to the last.
async fn matching_times(
    session: &Arc<Session>,
    change: &BoundStatement,
    params: &[ScalarValue],
) -> Result<Option<TimeRange>> {
    let (_leaders, notices) = (ReadingLeaders::begin(session), session.notices_count());
    let (table, mut all) = (change.write.target.table()?, None);
    let mut rows = planning::unchecked_query(session, times_query(change)?, params).await?;
    while let Some(batch) = rows.try_next().await? {
        let times = table.lock_times(batch.column(0))?.into_iter();
        let times = times.map(|time| TimeRange { min: time, max: time });
        all = times.chain(all).reduce(|all, next| all.hull(&next));
    }
    session.truncate_notices(notices);
    Ok(all)
}
