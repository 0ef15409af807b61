//! Gives the stored rows of a hypertable a new value index. Later files get it when they are written.

use std::sync::Arc;

use model::TableSchema;
use sql::statement::ordinary::NewIndex;
use values::error::Result;

use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::has_rows;

/// Compacts the files of a table that has got an indexed field, or says when that happens. `old` is the table before.
///
/// # Errors
/// What a query of the table says.
pub async fn build(
    session: &Arc<Session>,
    index: &NewIndex,
    old: Option<Arc<TableSchema>>,
) -> Result<()> {
    let fields = |table: &TableSchema| table.hypertable().map(|table| table.indexed_fields());
    let Some((old, new)) = old.zip(session.relation_named(&index.table)) else { return Ok(()) };
    if fields(&old) == fields(&new) || !has_rows(session, &index.table).await? {
        return Ok(());
    }
    let (now_ns, mut reason) = (session.database().old_by_ns(), String::new());
    // A compaction removes the rows that the TTL hides, in all tables of the database.
    let can_undo = |own: &Arc<meta::Database>| own.recoverable_ttl(now_ns) > own.options.ttl;
    if session.catalog().database_by_id(new.database).is_some_and(can_undo) {
        reason = " (that removes the rows which a longer TTL can still bring back)".to_owned();
    } else if !index.is_concurrent && !session.is_in_block() {
        match session.database().cluster().compact(new.database, None).await {
            Ok(()) => return Ok(()),
            Err(error) => reason = format!(" ({error})"),
        }
    }
    session.notice(Notice::plain(format!(
        "the stored rows of \"{}\" get the index when they are next compacted{reason}; COMPACT DATABASE does that now",
        new.name
    )));
    Ok(())
}
