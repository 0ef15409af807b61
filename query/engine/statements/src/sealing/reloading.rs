//! Lets `refresh_continuous_aggregate` take the rows that were loaded again into sealed windows.
//!
//! Invariant: the commit fails if others change the table between the count of its rows and the edit.

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::View;
use model::{TableSchema, TimeRange};
use runtime::access::Need;
use session::Session;
use session::timescale::arguments::Arguments;
use session::write::aggregates::{Aggregate, in_zone_of};
use session::write::bounds::bound_in;
use session::write::ordinary::atomically;
use session::write::watched_times::watch;
use stored_views::sealed::Reload;
use values::error::Result;

use super::DUMP_WAIT_MAX;
use super::dumps::exclude_dumps;

/// Gives up the sealed groups that a call of their owner replaces.
pub(crate) async fn take_reloaded(session: &Arc<Session>, arguments: &Arguments) -> Result<()> {
    let view = arguments.view(session).filter(|view| {
        session.catalog().sealed_of(view).is_some()
            && session.check(Need::own_view(view)).is_ok()
            && !session.catalog().is_read_only()
            && !session.settings.lock().is_read_only()
    });
    let Some(view) = view else { return Ok(()) };
    // The refresh reports a view that fails.
    let Ok(Some(aggregate)) = Aggregate::open(session, &view).await else { return Ok(()) };
    let (table, is_forced) = (aggregate.table()?, arguments.is_set("force"));
    let times = match refreshed_times(session, &table, arguments).await {
        // The rest of a refresh needs no bounds, and takes any.
        Err(_) if !is_forced => return Ok(()),
        times => times?,
    };
    let reload = Reload { times, is_forced };
    // Most calls find nothing, and must not conflict with writers.
    if aggregate.sealed.give_up_reloaded(reload).await?.is_empty() {
        return Ok(());
    }
    let (view, table, sealed) = (&view, &table, aggregate.sealed.sealed_times());
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            watch(session, table, times.intersect(&sealed)).await?;
            give_up(session, view, reload).await
        })
    };
    atomically(session, view.database, work).await
}

async fn refreshed_times(
    session: &Arc<Session>,
    table: &TableSchema,
    arguments: &Arguments,
) -> Result<TimeRange> {
    let mut times = TimeRange::ALL;
    if let Some(start) = arguments.text("window_start").filter(|text| *text != "-infinity") {
        times.min = bound_in(session, table, start).await?;
    }
    if let Some(end) = arguments.text("window_end").filter(|text| *text != "infinity") {
        times.max = bound_in(session, table, end).await?.saturating_sub(1);
    }
    Ok(times)
}

async fn give_up(session: &Arc<Session>, view: &View, reload: Reload) -> Result<()> {
    exclude_dumps(session, view, Some(DUMP_WAIT_MAX)).await?;
    let _zone = in_zone_of(session, view);
    let Some(aggregate) = Aggregate::open(session, view).await? else { return Ok(()) };
    super::write(session, &aggregate, aggregate.sealed.give_up_reloaded(reload).await?).await
}
