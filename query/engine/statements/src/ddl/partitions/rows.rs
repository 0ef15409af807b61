//! Moves or removes the rows of a partition, in the open transaction. No trigger fires.
//!
//! Invariant: no row is left without a partition. The writers of an ordinary table are paused. For a
//! hypertable, COMMIT fails if others have written within the bounds.

use std::sync::Arc;

use execution::coalesce::coalesce_batches;
use futures::{StreamExt, TryStreamExt};
use model::partitions::Bounds;
use model::{TableSchema, sqlstate};
use session::state::notice::Notice;
use session::timescale::drops::{ChunkDrop, outliving_states};
use session::write::change::published::is_published;
use session::write::change::shown_rows::delete_shown_rows;
use session::write::constraint_queries::keys_query;
use session::write::ordinary::{
    check_foreign_key, copy_rows, delete_without_triggers, pause_writers,
};
use session::{Session, partitions, planning};
use sql::fragment::Fragment;
use sql::statement::ordinary::Ddl;
use values::error::{Error, Result};

use super::{apply_directly, current, definition, make_hypertable, path, redefine, rules};
use crate::ddl::checked_rows::{checked_rows, count_checked};
use crate::expiry::drop_partition;
use crate::snapshots::is_subscribed;
use crate::table_locks::lock_whole;

/// With more rows, a partition of a hypertable is detached as a hypertable, whose rows need not fit in memory.
const ORDINARY_ROWS_MAX: u32 = 100_000;

/// Returns whether some rows of a table are more than `count`.
pub(super) async fn exceed(
    session: &Arc<Session>,
    parent: &TableSchema,
    source: &Fragment,
    count: u32,
) -> Result<bool> {
    let _open = session.open_table(parent.id);
    let query = Fragment::fill(
        "SELECT 1 FROM {0} LIMIT 1 OFFSET {1}",
        &[source, &Fragment::integer(count)],
    )
    .statement()?;
    let rows: Vec<_> = planning::query(session, &query, &[]).await?.try_collect().await?;
    Ok(rows.iter().any(|batch| batch.num_rows() > 0))
}

/// Moves the rows of an ordinary table into the table that has just listed it. Returns whether it had any.
pub(super) async fn move_in(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<bool> {
    let name = path(session, table);
    lock_whole(session, table).await?;
    pause_writers(session, table).await?;
    let has_rows = exceed(session, table, &Fragment::dotted(&name), 0).await?;
    let open = session.open_partition(parent.id, table.id);
    copy_rows(session, table, parent, None).await?;
    drop(open);
    // A copy checks only those of a hypertable.
    for key in parent.ordinary().map_or(&[][..], |own| &own.foreign_keys) {
        let query = keys_query(&Fragment::dotted(&name), parent, key)?;
        check_foreign_key(session, parent, key, planning::query(session, &query, &[]).await?)
            .await?;
    }
    apply_directly(session, &Ddl::Truncate { names: vec![name], restarts: false, cascade: false })
        .await
        .map(|()| has_rows)
}

/// Makes a partition a table that stores its rows itself. For subscribers and copies they expire.
pub(super) async fn move_out(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<()> {
    let source = reserve(session, parent, table).await?;
    let condition = partitions::rows_of(&session.catalog(), table)?.condition(None);
    redefine(session, table, |table| {
        table.is_partition = false;
        // The entries of its own rules name rows of the partitioned table.
        table.leave_spaces();
    })
    .await?;
    if parent.is_series()
        && (table.database == parent.database || !rules::ages_rows(session, table))
        && exceed(session, parent, &source, ORDINARY_ROWS_MAX).await?
    {
        make_hypertable(session, table, parent.time_name()).await?;
    }
    let (table, _open) = (current(session, table)?, session.open_table(parent.id));
    let columns = Fragment::names(definition(parent)?.columns.iter().map(|one| &one.name));
    let query = Fragment::fill("SELECT {0} FROM {1}", &[&columns, &source]).statement()?;
    let rows = match parent.is_series() {
        true => checked_rows(session, parent, &query).await?,
        false => planning::query(session, &query, &[]).await?,
    };
    let rows = coalesce_batches(rows).map_err(Error::from).boxed();
    copy_rows(session, parent, &table, Some(rows)).await?;
    if can_expire(parent, &table) && has_archive(session, parent) {
        match Box::pin(ChunkDrop::of_partition(session, &Arc::new(parent.clone()), &source)).await {
            // A view that cannot seal the rows loses them. They stay in the detached table.
            Err(error) if error.sqlstate == sqlstate::FEATURE_NOT_SUPPORTED => {
                session.notice(Notice::warning(sqlstate::WARNING, error.message))
            }
            // Their windows would count beside rows that are changed and attached again.
            Ok(Some(rows)) if rows.layers(&session.catalog()).is_some() => {}
            rows => match expire_rows(session, parent, rows?, &source).await {
                // A hold has removed nothing, and the detached table has the rows.
                Err(error) if error.sqlstate == sqlstate::OBJECT_IN_USE => {}
                done => return done,
            },
        }
    }
    if has_archive(session, parent) && exceed(session, parent, &source, 0).await? {
        let message = format!(
            "the subscribers and copies of \"{}\" lose the rows of \"{}\", which is detached",
            parent.name, table.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
    // The detached table has not got the downsampled windows, so they stay.
    if parent.is_series() && may_have_windows(session, parent) {
        let name = Fragment::dotted(path(session, parent));
        Box::pin(delete_shown_rows(session, parent, (&name, &condition))).await?;
        return check_none_is_left(session, parent, &source).await;
    }
    delete(session, parent, &source).await
}

/// Returns whether windows of a hypertable may have outlived their rows.
fn may_have_windows(session: &Session, table: &TableSchema) -> bool {
    let catalog = session.catalog();
    let database = catalog.database_by_id(table.database);
    database.is_some_and(|one| one.expired.has_state_rows(table.id))
        || catalog.has_thin_buckets(table.database)
        || !outliving_states(&catalog, table).is_empty()
}

/// Removes the rows of a dropped partition, and leaves them to subscribers, copies and views.
/// The caller checks privileges.
pub(super) async fn expire(
    session: &Arc<Session>,
    parent: &Arc<TableSchema>,
    table: &TableSchema,
) -> Result<()> {
    let source = reserve(session, parent, table).await?;
    if !can_expire(parent, table) {
        if has_archive(session, parent) && exceed(session, parent, &source, 0).await? {
            let what = format!(
                "dropping partition \"{}\", whose rows the subscribers and copies of \"{}\" would lose,",
                table.name, parent.name
            );
            return Err(
                Error::unsupported(what).hint("TRUNCATE it first to delete its rows everywhere")
            );
        }
        return delete(session, parent, &source).await;
    }
    let _open = session.open_table(parent.id);
    let rows = Box::pin(ChunkDrop::of_partition(session, parent, &source)).await?;
    expire_rows(session, parent, rows, &source).await
}

/// Only a range of times can expire. Between the values of a list lie those of other partitions.
fn can_expire(parent: &TableSchema, table: &TableSchema) -> bool {
    let own = parent.partitioning().and_then(|all| all.partition(table.id));
    parent.is_series() && own.is_some_and(|own| matches!(own.bounds, Bounds::Range(..)))
}

async fn expire_rows(
    session: &Arc<Session>,
    parent: &TableSchema,
    rows: Option<ChunkDrop>,
    source: &Fragment,
) -> Result<()> {
    if let Some(rows) = rows {
        Box::pin(drop_partition(session, &rows)).await?;
    }
    check_none_is_left(session, parent, source).await
}

/// Returns whether a subscriber or an Iceberg copy would keep rows that expire in a table.
fn has_archive(session: &Session, table: &TableSchema) -> bool {
    let catalog = session.catalog();
    let is_kept =
        catalog.database_by_id(table.database).is_some_and(|one| one.expired.has_keeping_copy);
    (is_kept && table.is_series()) || is_published(session, table) || is_subscribed(&catalog, table)
}

/// Deletes the rows of a truncated partition. The caller checks privileges.
pub(super) async fn remove(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<()> {
    let source = reserve(session, parent, table).await?;
    delete(session, parent, &source).await
}

/// Returns the table and the condition of a partition's rows, once the writers of its table wait.
async fn reserve(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<Fragment> {
    lock_whole(session, parent).await?;
    if !parent.is_series() {
        pause_writers(session, parent).await?;
    }
    Ok(partitions::rows_of(&session.catalog(), table)?.source())
}

async fn delete(session: &Arc<Session>, parent: &TableSchema, source: &Fragment) -> Result<()> {
    let _open = session.open_table(parent.id);
    let delete = source.clause("DELETE FROM {0}").statement()?;
    Box::pin(delete_without_triggers(session, parent, &delete)).await?;
    check_none_is_left(session, parent, source).await
}

/// Makes COMMIT fail if others have written within the bounds of a hypertable.
async fn check_none_is_left(
    session: &Arc<Session>,
    parent: &TableSchema,
    source: &Fragment,
) -> Result<()> {
    let left = source.clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
    if parent.is_series() && count_checked(session, parent, &left).await? > 0 {
        return Err(writer::stale());
    }
    Ok(())
}
