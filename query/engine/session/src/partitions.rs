//! Redirects the reads and writes of a partition to the partitioned table that stores its rows.
//!
//! They take privileges on the partition alone, as in PostgreSQL.

use std::sync::Arc;

use meta::Catalog;
use model::partitions::Bounds;
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use model::{DatabaseId, TableSchema};
use sql::partitions::{BoundedRows, named_after_only};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::state::Session;

/// Returns the table that stores the rows of a partition.
///
/// # Errors
/// 55000 if it was restored without that table.
pub fn parent_of<'a>(
    catalog: &'a Catalog,
    partition: &TableSchema,
) -> Result<&'a Arc<TableSchema>> {
    catalog.parent_of(partition).ok_or_else(|| {
        let message = format!("partition \"{}\" has lost its partitioned table", partition.name);
        Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("drop it: its rows are stored and restored with that table")
    })
}

/// Returns the series table that InfluxQL or Flux names as a measurement.
///
/// # Errors
/// 0A000 for a partition, which would seem to have no rows.
pub fn measurement<'a>(
    catalog: &'a Catalog,
    database: DatabaseId,
    name: &str,
) -> Result<Option<&'a Arc<TableSchema>>> {
    let Some(table) = catalog.relation(database, name) else { return Ok(None) };
    writer::partitions::refuse_partition(table, "InfluxDB's use")?;
    Ok(table.is_series().then_some(table))
}

/// Returns the rows of a partitioned table within some bounds.
pub fn rows_within<'a>(
    catalog: &'a Catalog,
    parent: &'a TableSchema,
    bounds: &'a Bounds,
) -> Result<BoundedRows<'a>> {
    let found = catalog.database_by_id(parent.database).zip(parent.definition());
    let (schema, definition) = found.ok_or_else(writer::stale)?;
    Ok(BoundedRows { name: [&schema.name, &parent.name], definition, bounds })
}

/// Returns the rows of a partition.
pub fn rows_of<'a>(catalog: &'a Catalog, partition: &TableSchema) -> Result<BoundedRows<'a>> {
    let parent = parent_of(catalog, partition)?;
    let listed = parent.partitioning().and_then(|all| all.partition(partition.id));
    rows_within(catalog, parent, &listed.ok_or_else(writer::stale)?.bounds)
}

/// Returns a partition as the analyzer reads it; `None` for another table. The caller checks privileges.
///
/// # Errors
/// 40001 if its name meant other rows in the snapshot that the transaction reads.
pub(crate) fn view_of(
    session: &Session,
    table: &TableSchema,
    path: &[String],
) -> Result<Option<analyzer::View>> {
    let (then, is_dump) = {
        let own = session.transaction.lock();
        (own.snapshot.as_ref().map(|view| view.catalog()), own.dump_catalog.is_some())
    };
    let now = session.catalog();
    if let Some(then) = then.as_ref().filter(|_| !table.id.is_temporary())
        && then.relation(table.database, &table.name).is_none()
        && (table.is_partition()
            || then.table_by_id(table.id).is_some_and(|old| old.is_partition())
            || then.database_by_id(table.database).is_none())
    {
        return Err(catalog::deferred::catalog_conflict(format!(
            "\"{}\" is newer than the snapshot",
            table.name
        )));
    }
    if let Some(then) = &then
        && let Some(old) = then.relation(table.database, &table.name)
    {
        // A dump keeps no plans, so it can go on beside new partitions.
        if is_dump && old.is_partition() && table.is_partition() {
            return as_view(then, old, path).map(Some);
        }
        let source = |catalog: &Catalog, one: &TableSchema| {
            rows_of(catalog, one).ok().map(|rows| rows.source())
        };
        if (old.is_partition() || table.is_partition()) && source(then, old) != source(&now, table)
        {
            return Err(catalog::deferred::catalog_conflict(format!(
                "the partition bounds of \"{}\" were changed",
                table.name
            )));
        }
    }
    table.is_partition().then(|| as_view(&now, table, path)).transpose()
}

fn as_view(catalog: &Catalog, partition: &TableSchema, path: &[String]) -> Result<analyzer::View> {
    let rows = rows_of(catalog, partition)?;
    Ok(analyzer::View {
        path: path.to_vec(),
        query: rows.source().clause("SELECT * FROM {0}").query()?,
        columns: rows.definition.columns.iter().map(|one| one.name.clone()).collect(),
        old_mark: None,
        reader: catalog.user(meta::FIRST_USER).map(|user| user.id),
        routines: Default::default(),
        materialized: None,
        is_barrier: false,
    })
}

/// Returns the table that takes the writes of a partition.
pub(crate) fn written_table(
    catalog: &Catalog,
    partition: &TableSchema,
) -> Result<Arc<TableSchema>> {
    let parent = parent_of(catalog, partition)?;
    let mut triggers = parent.definition().into_iter().flat_map(|own| &own.triggers);
    // PostgreSQL would not run them.
    if triggers.any(|one| one.is_for_statement && one.is_enabled) {
        writer::partitions::refuse_partition(partition, "beside a statement trigger, a write")?;
    }
    Ok(Arc::clone(parent))
}

/// Returns the write of a table that a write of a partition stands for; `None` for any other statement.
///
/// # Errors
/// 0A000 for ONLY before a partitioned table.
pub fn redirect(session: &Session, statement: &Statement) -> Result<Option<Statement>> {
    check_only(session, statement)?;
    let target = sql::ast::target_name(statement)
        .and_then(|name| session.relation_named(&sql::ast::parts(name).ok()?));
    let Some(partition) = target.filter(|one| one.is_partition()) else { return Ok(None) };
    let catalog = session.catalog();
    written_table(&catalog, &partition)?;
    rows_of(&catalog, &partition)?.rewrite(&partition.name, statement.clone()).map(Some)
}

/// Refuses a statement that names a partitioned table after ONLY.
///
/// # Errors
/// 0A000.
pub fn check_only(session: &Session, statement: &Statement) -> Result<()> {
    named_after_only(statement).iter().try_for_each(|name| refuse_only(session, name))
}

/// Refuses a name after ONLY if it means a partitioned table, which has no rows of its own in PostgreSQL.
pub(crate) fn refuse_only(session: &Session, name: &[String]) -> Result<()> {
    match session.relation_named(name).filter(|one| one.partitioning().is_some()) {
        Some(table) => {
            Err(Error::unsupported(format!("ONLY before the partitioned table \"{}\"", table.name))
                .hint("leave it out, or name a partition"))
        }
        None => Ok(()),
    }
}
