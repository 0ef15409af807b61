//! Moves a table or a sequence to another database. Each database stores its own rows, so a copy
//! replaces it under the same OID. Invariant: COMMIT fails if others have written what was copied.

use std::cell::Cell;
use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use catalog::uses::names::renamed;
use meta::{Catalog, Command, Database, Used, moved_table};
use model::TableSchema;
use model::sqlstate::OBJECT_IN_USE;
use ordinary_tables::relocation::relocate;
use session::Session;
use session::timescale::chunks::schedule_retention;
use session::write::ordinary::check_deferred;
use session::write::rewrite::Rewrite;
use table_definitions::define::UsingClauses;
use values::error::{Error, Result};

use super::Followers;
use crate::ddl::replacement;

/// Moves it with the sequences that it owns, in the open transaction.
pub(super) async fn move_table(
    session: &Arc<Session>,
    old: &TableSchema,
    to: &Database,
) -> Result<()> {
    writer::partitions::refuse_partition(old, "SET SCHEMA")
        .map_err(|error| error.hint("detach it first"))?;
    if !old.is_series() {
        // A series table is copied beside its writers, and locked for the last round.
        crate::table_locks::lock_whole(session, old).await?;
    }
    let catalog = session.catalog();
    if let Some(partition) = catalog
        .partitions_of(old)
        .iter()
        .find(|one| crate::ddl::partitions::own_rules::has_any(old, one))
    {
        let what = format!("SET SCHEMA beside the constraints of partition \"{}\"", partition.name);
        return Err(Error::unsupported(what).hint("detach it first"));
    }
    let is_owned = |one: &&Arc<TableSchema>| {
        one.sequence().and_then(|it| it.owner).is_some_and(|(owner, _)| owner == old.id)
    };
    let mut moved: Vec<_> =
        catalog.relations(old.database).filter(is_owned).map(|it| it.id).collect();
    moved.push(old.id);
    let followers =
        Followers::of(session, moved.iter().flat_map(|id| Used::whole(*id)).collect()).await?;
    let mut ids = Vec::new();
    for id in &moved {
        ids.push((*id, session.reserve_ids(1).await?));
    }
    session.start_holding()?;
    // COMMIT would not find the table that these checks are for.
    Box::pin(check_deferred(session)).await?;
    if old.is_series() {
        refuse_promql(&catalog, old)?;
        ids.pop();
        let new = moved_table(old, to.id, &ids);
        Box::pin(replacement::replace(
            session,
            Rewrite { old, new: &new, using: UsingClauses::NONE },
        ))
        .await?;
        if new.drop_after().is_some() {
            schedule_retention(session, to.id).await?;
        }
    }
    for (id, _) in &ids {
        let old = session.catalog().table_by_id(*id).cloned();
        let old = old.ok_or_else(|| catalog_conflict("the table was dropped"))?;
        replace(session, &old, &moved_table(&old, to.id, &ids)).await?;
    }
    followers.follow(session, &to.name, None).await
}

/// Refuses to take a table from a stored call of `promql()`, which may read any of its database.
fn refuse_promql(catalog: &Catalog, table: &TableSchema) -> Result<()> {
    let Some(database) = catalog.database_by_id(table.database) else { return Ok(()) };
    let is_called = Cell::new(false);
    for dependent in catalog.unbound(database.tenant) {
        for one in catalog.texts(dependent) {
            renamed(&one.form, &one.text, &|_, path| {
                is_called.set(is_called.get() || path == [database.name.as_str(), "promql"]);
                None
            })?;
            if let Some(name) =
                catalog.describe_part(dependent, &one.part).filter(|_| is_called.get())
            {
                let message =
                    format!("cannot move table {} because {name} calls promql()", table.name);
                return Err(Error::new(OBJECT_IN_USE, message).hint("drop that first"));
            }
        }
    }
    Ok(())
}

/// Replaces an ordinary table or a sequence.
async fn replace(session: &Session, old: &TableSchema, new: &TableSchema) -> Result<()> {
    let TableSchema { id, database, name, relation, .. } = new.clone();
    let (relation, changes) = relation
        .zip(session.row_changes())
        .ok_or_else(|| Error::internal("a transaction is open"))?;
    let mut commands = vec![
        Command::ExpectTable { table: old.id, version: old.version },
        Command::CreateRelation { id, database, name, relation },
    ];
    commands.extend(replacement::swap(old, new, Vec::new()));
    session.submit_all(commands).await?;
    let runtime = session.database();
    Box::pin(relocate(runtime.cluster(), runtime.sequences(), changes, old, new)).await
}
