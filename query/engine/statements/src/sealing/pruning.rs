//! A DELETE of all rows before a time, under materialized views with the option `keep_pruned`.
//!
//! TimescaleDB keeps the windows that no refresh reaches any more, so its programs prune in this way.
//! The views seal those rows in the commit that deletes them. For all other copies it is a delete.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, FromTable};
use futures::future::BoxFuture;
use meta::View;
use model::{TableSchema, TimeRange, sqlstate};
use session::state::notice::Notice;
use session::timescale::drops::has_downsampled_windows;
use session::write::aggregates::{Aggregate, views_over};
use session::write::change::storage_answers;
use session::write::ordinary::atomically;
use session::write::returned::ChangedRows;
use session::write::watched_times::watch;
use session::{Session, planning, write};
use sql::ast::select_from_all;
use sql::statement::Statement;
use values::error::Result;

use super::{Removal, seal};
use crate::timescale::ages::refreshed_age;

/// Returns the views with that option over a series table.
pub(crate) fn views_keeping_pruned(session: &Session, table: &TableSchema) -> Vec<Arc<View>> {
    let catalog = session.catalog();
    let keeps = |view: &Arc<View>| view.materialized.as_ref().is_some_and(|own| own.keeps_pruned);
    if !catalog.views_of_tenant(session.identity().tenant).any(keeps) {
        return Vec::new();
    }
    let mut views = views_over(session, table.id);
    views.retain(|view| keeps(view) && !has_downsampled_windows(&catalog, view));
    views
}

/// Runs a DELETE of a series table if it prunes under those views. Returns `None` for any other.
pub(crate) async fn prune(
    session: &Arc<Session>,
    table: &TableSchema,
    views: &[Arc<View>],
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Option<ChangedRows>> {
    if pruned_times(session, table, statement, params).await?.is_none() {
        return Ok(None);
    }
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            // Each attempt is another transaction, with another `now()`.
            if let Some(times) = pruned_times(session, table, statement, params).await? {
                watch(session, table, times).await?;
                for view in views {
                    match unrefreshed_times(session, view, table).await {
                        // A move sets the option for all views, also for those that cannot seal.
                        Err(error) if error.sqlstate == sqlstate::FEATURE_NOT_SUPPORTED => {
                            session.notice(Notice::warning(sqlstate::WARNING, error.message))
                        }
                        kept => {
                            seal(session, view, times.intersect(&kept?), Removal::InCommit).await?
                        }
                    }
                }
            }
            write::run(session, statement, params).await
        })
    };
    atomically(session, table.database, work).await.map(Some)
}

/// Returns the times of a DELETE whose only condition is an upper bound of the time.
async fn pruned_times(
    session: &Session,
    table: &TableSchema,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Option<TimeRange>> {
    let Statement::Delete(delete) = statement else { return Ok(None) };
    if delete.using.is_some() || delete.limit.is_some() || delete.selection.is_none() {
        return Ok(None);
    }
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
    let time =
        ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(sql::ast::quoted(table.time_name())));
    let query = select_from_all(from.clone(), delete.selection.clone(), vec![time]);
    let plan = planning::physical_plan(session, &query, params.to_vec()).await?;
    let now_ns = session.database().old_by_ns();
    let first = session
        .catalog()
        .database_by_id(table.database)
        .map(|one| one.visible_from(table.id, now_ns));
    let times = storage_answers(&plan).filter(|scan| scan.filter.is_empty()).map(|scan| scan.times);
    Ok(times.filter(|times| Some(times.min) <= first && times.max < i64::MAX && !times.is_empty()))
}

/// Returns the times of the windows that end before all that the policies of a view refresh.
async fn unrefreshed_times(
    session: &Arc<Session>,
    view: &View,
    table: &TableSchema,
) -> Result<TimeRange> {
    let aggregate = Aggregate::sealing(session, view, Some(table.id)).await?;
    let Ok(age) = i64::try_from(refreshed_age(&session.catalog(), view.id)) else {
        return Ok(TimeRange::EMPTY);
    };
    let Some((now, window)) = aggregate.now(session).await?.zip(aggregate.sealed.window()) else {
        return Ok(TimeRange::ALL);
    };
    let end = window.start_of(now.saturating_sub(age).min(now));
    Ok(TimeRange { max: end.saturating_sub(1), ..TimeRange::ALL })
}
