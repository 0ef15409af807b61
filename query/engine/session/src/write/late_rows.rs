//! Tells a writer of the rows that a materialized view will leave out, or refuses them.
//!
//! No answer depends on this check: queries and expiry decide for themselves. A write pays for it
//! only at the times of dropped chunks.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::uses::read_through;
use futures::future::BoxFuture;
use meta::{LateRows, View};
use model::{Points, TableSchema, TimeRange, sqlstate};
use stored_views::NodeViews;
use values::error::{Error, Result};

use crate::state::Session;
use crate::write::aggregates::{Aggregate, frozen_windows};
use crate::write::expired::are_late;
use crate::write::returned::rows_of;

/// Checks new rows of a table.
///
/// # Errors
/// 22008 if a view with `late_rows = 'refuse'` would leave one out.
pub(crate) async fn check(session: &Session, table: &TableSchema, points: &[Points]) -> Result<()> {
    let catalog = session.catalog();
    let database = catalog
        .database_by_id(table.database)
        .filter(|one| !one.expired.dropped(table.id).is_empty());
    if !database.is_some_and(|database| points.iter().any(|rows| are_late(database, rows))) {
        return Ok(());
    }
    let mut views = Vec::from_iter(catalog.views_of_tenant(session.identity().tenant));
    views.retain(|view| {
        catalog.sealed_of(view).or_else(|| catalog.history_of(view)).is_some()
            && read_through(&catalog, view.id).contains(&table.id)
    });
    for view in views {
        let refuses =
            view.materialized.as_ref().is_some_and(|own| own.late_rows == Some(LateRows::Refuse));
        let count = match count_left_out(session, view, table, points).await {
            Err(error) if refuses => return Err(error),
            // A view that fails holds back expiry, and shows its error there.
            Ok(0) | Err(_) => continue,
            Ok(count) => count,
        };
        let (table, view) = (&table.name, &view.name);
        if refuses {
            let message = format!(
                "a row of \"{table}\" is late for the sealed windows of materialized view \"{view}\""
            );
            return Err(Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, message)
                .hint("the view's option late_rows decides this"));
        }
        NodeViews::of(session.database().template().config())?
            .late_rows_count
            .fetch_add(count as u64, Ordering::Relaxed);
        session.warn_once(format!(
            "materialized view \"{view}\" leaves out late rows of \"{table}\": its sealed windows may count them already, or cannot merge them"
        ));
    }
    Ok(())
}

/// It asks in a session of its own, because a writer need not be allowed to read.
fn count_left_out<'a>(
    writer: &'a Session,
    view: &'a View,
    table: &'a TableSchema,
    points: &'a [Points],
) -> BoxFuture<'a, Result<usize>> {
    Box::pin(async move {
        let session = Session::of_administrator(writer.database(), view.database)?;
        let found = Aggregate::open(&session, view).await?;
        let Some(found) = found.filter(|one| one.table().is_ok_and(|own| own.id == table.id))
        else {
            return Ok(0);
        };
        let times = points.iter().fold(TimeRange::EMPTY, |all, rows| all.hull(&rows.time_range()));
        let frozen = frozen_windows(&session, view).await?;
        found.sealed.count_left_out(&rows_of(table, points)?, times, frozen).await
    })
}
