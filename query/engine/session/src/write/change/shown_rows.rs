//! Deletes the rows that a hypertable shows, and leaves the windows that have outlived others.

use std::sync::Arc;

use model::{TableSchema, TimeRange};
use sql::fragment::Fragment;
use values::error::Result;

use crate::planning;
use crate::state::Session;
use crate::write::bounds::time_in;
use crate::write::change::change;
use crate::write::points::time_value;

/// Deletes the rows of a partition of a hypertable, but none of its downsampled windows. The caller
/// checks privileges.
///
/// # Errors
/// Those of a DELETE.
pub async fn delete_shown_rows(
    session: &Arc<Session>,
    parent: &TableSchema,
    (table, condition): (&Fragment, &Fragment),
) -> Result<()> {
    let time = Fragment::name(parent.time_name());
    let parts = [table, condition, &time, &Fragment::parameter(1)];
    let first = Fragment::fill("SELECT min({2}) FROM {0} WHERE {1}", &parts).statement()?;
    let Some(first) = time_in(planning::query(session, &first, &[]).await?).await? else {
        return Ok(());
    };
    let (catalog, later) = (session.catalog(), TimeRange { min: first, max: i64::MAX });
    let database = catalog.database_by_id(parent.database).ok_or_else(writer::stale)?;
    // A delete by range would take the windows of dropped chunks between the rows.
    let delete = match database.expired.state_rows(parent.id, later).is_empty() {
        true => "DELETE FROM {0} WHERE ({1}) AND {2} >= {3}",
        false => "DELETE FROM {0} WHERE ({1}) AND {2} IN (SELECT {2} FROM {0} WHERE {2} >= {3})",
    };
    let delete = Fragment::fill(delete, &parts).statement()?;
    change(session, &delete, &[time_value(parent, first)]).await.map(drop)
}
