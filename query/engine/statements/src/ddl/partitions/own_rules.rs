//! Builds the [own rules](writer::partition_rules) of partitions again after DDL.

use std::sync::Arc;

use meta::Catalog;
use model::{TableId, TableSchema};
use session::Session;
use session::write::ordinary::{build_own_rules, pause_writers};
use sql::statement::ordinary::{ColumnAction, Ddl, TableAction};
use values::error::Result;
use writer::partition_rules::own_rules;

use super::{current, definition, redefine, rows};

/// Returns whether a table would have own rules as a partition of another.
pub(in crate::ddl) fn has_any(parent: &TableSchema, table: &TableSchema) -> bool {
    let both = parent.ordinary().zip(table.ordinary());
    both.is_some_and(|(whole, part)| own_rules(whole, part).is_some())
}

/// Rebuilds the partitions that a statement has changed, even if it named other tables.
pub(super) async fn follow(session: &Arc<Session>, ddl: &Ddl, before: &Catalog) -> Result<()> {
    let catalog = session.catalog();
    let versions = |id| before.table_by_id(id)?.ordinary().zip(catalog.table_by_id(id)?.ordinary());
    let is_altered = |id| versions(id).is_some_and(|(old, new)| old.epoch != new.epoch);
    let has_new_rows = |id| versions(id).is_some_and(|(old, new)| old.rows != new.rows);
    let converts = matches!(
        ddl,
        Ddl::AlterTable { action: TableAction::AlterColumn(_, ColumnAction::Type(_)), .. }
    );
    let tables =
        catalog.databases(session.identity().tenant).flat_map(|one| catalog.relations(one.id));
    let parents: Vec<_> =
        tables.filter(|one| one.partitioning().is_some() && !one.is_series()).collect();
    for parent in parents {
        for table in catalog.partitions_of(parent) {
            let keys = &definition(&table)?.foreign_keys;
            let is_outdated = is_altered(table.id)
                || has_new_rows(parent.id)
                || (converts && keys.iter().any(|key| is_altered(key.parent)));
            if !(is_outdated && has_any(parent, &table)) {
                continue;
            }
            if matches!(ddl, Ddl::Truncate { cascade: true, .. }) && has_new_rows(table.id) {
                Box::pin(rows::remove(session, &*current(session, parent)?, &table)).await?;
            }
            Box::pin(rebuild(session, parent, &table)).await?;
        }
    }
    Ok(())
}

/// Rebuilds all partitions of a table whose rows were rewritten.
pub(in crate::ddl) async fn rebuild_all(session: &Arc<Session>, parent: TableId) -> Result<()> {
    let catalog = session.catalog();
    let Some(parent) = catalog.table_by_id(parent) else { return Ok(()) };
    for table in catalog.partitions_of(parent) {
        if has_any(parent, &table) {
            Box::pin(rebuild(session, parent, &table)).await?;
        }
    }
    Ok(())
}

/// Empties the indexes of a partition, and fills them from the rows of its table.
pub(super) async fn rebuild(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<()> {
    stop_writers(session, parent).await?;
    redefine(session, table, |table| {
        table.leave_spaces();
        table.epoch += 1;
    })
    .await?;
    build_own_rules(session, &*current(session, parent)?, table).await
}

/// Locks a partitioned table, and fails the writers that still follow its former rules.
pub(super) async fn stop_writers(session: &Arc<Session>, parent: &TableSchema) -> Result<()> {
    crate::table_locks::lock_whole(session, parent).await?;
    pause_writers(session, parent).await?;
    redefine(session, &*current(session, parent)?, |parent| parent.epoch += 1).await
}
