//! Tells a writer of the changes that a materialized view will leave out, or refuses them.
//!
//! No answer depends on these checks: queries and expiry decide for themselves. A write pays for
//! them only at the times of dropped chunks, and at those that are sealed ahead.

use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use meta::{Catalog, LateRows, View};
use model::{Points, TableSchema, TimeRange, sqlstate};
use stored_views::NodeViews;
use values::error::{Error, Result};

use crate::state::Session;
use crate::write::aggregates::{Aggregate, frozen_windows, views_over};
use crate::write::points::times_of;
use crate::write::returned::rows_of;

/// Checks new rows of a table.
///
/// # Errors
/// 22008 if a view with `late_rows = 'refuse'` would leave one out.
pub(crate) async fn check(session: &Session, table: &TableSchema, points: &[Points]) -> Result<()> {
    let catalog = session.catalog();
    let Some(database) = catalog.database_by_id(table.database) else { return Ok(()) };
    let dropped = database.expired.dropped(table.id).iter().map(|one| one.times);
    let mut sealed = dropped.chain(database.expired.sealed_ahead(table.id));
    if !sealed.any(|times| points.iter().any(|rows| times.overlaps(&rows.time_range()))) {
        return Ok(());
    }
    for view in &session.outliving_views(table.id) {
        let refuses =
            view.materialized.as_ref().is_some_and(|own| own.late_rows == Some(LateRows::Refuse));
        let left_out_count = match count_late(session, view, table, points).await {
            Err(error) if refuses => return Err(error),
            // A view that fails holds back expiry, and shows its error there.
            Err(_) => continue,
            Ok(count) => count,
        };
        if left_out_count == 0 {
            continue;
        }
        // Over another view, only the times of the rows are known.
        let is_lowest = views_over(session, table.id).iter().any(|one| one.id == view.id);
        let leaves = if is_lowest { "leaves" } else { "may leave" };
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
            .fetch_add(left_out_count as u64, Ordering::Relaxed);
        session.warn_once(format!(
            "materialized view \"{view}\" {leaves} out late rows of \"{table}\": its sealed windows may count them already, or cannot merge them"
        ));
    }
    Ok(())
}

/// Warns if an UPDATE or a DELETE meets rows that a view has sealed ahead of their removal. The times
/// of its rows are asked for only if the table has any such.
///
/// # Errors
/// 22008 if it `moves` them to other times or tags, where the view would count them again.
pub(crate) async fn check_change(
    writer: &Session,
    table: &TableSchema,
    moves: bool,
    times: impl FnOnce() -> Result<TimeRange>,
) -> Result<()> {
    let catalog = writer.catalog();
    let database = catalog.database_by_id(table.database);
    let Some(ahead) = database.and_then(|one| one.expired.sealed_ahead(table.id)) else {
        return Ok(());
    };
    let times = ahead.intersect(&times()?);
    if times.is_empty() {
        return Ok(());
    }
    for view in &writer.outliving_views(table.id) {
        let session = Session::of_administrator(writer.database(), view.database)?;
        if let Ok(Some(Aggregate { sealed, .. })) = Aggregate::open(&session, view).await
            && sealed.rows().aggregation.source_id() == Some(table.id)
            && sealed.has_rows_ahead(times)
        {
            let message = format!(
                "materialized view \"{}\" does not follow changes of the oldest rows of \"{}\", which it has sealed",
                view.name, table.name
            );
            if moves {
                return Err(Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, message)
                    .hint("it would count them twice: change only later rows, or drop the oldest chunks first"));
            }
            writer.warn_once(message);
        }
    }
    Ok(())
}

/// Returns whether a view may have joined an ordinary table to rows that it has sealed ahead.
pub(crate) fn is_joined_ahead(catalog: &Catalog, table: &TableSchema) -> bool {
    let database = catalog.database_by_id(table.database).filter(|_| !table.is_series());
    database.is_some_and(|one| one.expired.sealed_ahead(table.id).is_some())
}

/// Warns the writer of such a table, if some of those rows are still visible.
pub(crate) async fn check_joined(writer: &Session, joined: &TableSchema) -> Result<()> {
    let (catalog, now_ns) = (writer.catalog(), writer.database().old_by_ns());
    for view in &writer.outliving_views(joined.id) {
        let session = Session::of_administrator(writer.database(), view.database)?;
        if let Ok(Some(found)) = Aggregate::open(&session, view).await
            && let Ok(table) = found.table()
            && let Some(database) = catalog.database_by_id(table.database)
            && let min = database.visible_from(table.id, now_ns)
            && found.sealed.has_rows_ahead(TimeRange { min, ..TimeRange::ALL })
        {
            writer.warn_once(format!(
                "materialized view \"{}\" does not follow changes of \"{}\" for the oldest rows of \"{}\", which it has sealed",
                view.name, joined.name, table.name
            ));
        }
    }
    Ok(())
}

/// It asks in a session of its own, because a writer need not be allowed to read.
fn count_late<'a>(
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
        let frozen = frozen_windows(&session, view).await?;
        found.sealed.count_late(&rows_of(table, points)?, times_of(points), frozen).await
    })
}
