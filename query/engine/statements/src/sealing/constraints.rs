//! Checks the hidden rows that a view begins to need against the constraints of their table.
//!
//! A new constraint skips hidden rows while no view needs them. Once one does, dumps have these rows,
//! and could not be restored if they broke it.

use std::sync::Arc;

use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{Catalog, Command};
use model::{DatabaseId, Dialect, TableSchema, TimeRange};
use session::state::hidden_rows::{ReadingExpired, hidden_times, relations_with_needed_rows};
use session::write::ordinary::{atomically, check_foreign_key};
use session::write::points::bound_of;
use session::{Session, planning};
use sql::fragment::Fragment;
use values::error::Result;
use writer::hypertable::{keys_query, violations_of};

use crate::ddl::replacement::name_of;

/// Checks the hidden rows that the views of a database will need after some commands.
pub(crate) fn check_hidden_rows<'a>(
    session: &'a Arc<Session>,
    database: DatabaseId,
    commands: &'a [Command],
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let before = session.catalog();
        // Submitting the commands reports their errors.
        let Ok(after) = before.with(&Command::All(commands.to_vec())).map(Box::new) else {
            return Ok(());
        };
        for (table, times) in &newly_needed(session, database, &before, &after) {
            atomically(session, database, || Box::pin(check_table(session, table, *times))).await?;
        }
        Ok(())
    })
}

/// Checks those that the open transaction has made them need since an earlier catalog.
pub(crate) async fn check_hidden_rows_since(
    session: &Arc<Session>,
    database: DatabaseId,
    before: &Catalog,
) -> Result<()> {
    for (table, times) in &newly_needed(session, database, before, &session.catalog()) {
        Box::pin(check_table(session, table, *times)).await?;
    }
    Ok(())
}

fn newly_needed(
    session: &Session,
    database: DatabaseId,
    before: &Catalog,
    after: &Catalog,
) -> Vec<(Arc<TableSchema>, TimeRange)> {
    let [old, new] = [before, after].map(|catalog| relations_with_needed_rows(catalog, database));
    let (tables, now_ns) = (
        new.difference(&old).filter_map(|id| before.table_by_id(*id)),
        session.database().old_by_ns(),
    );
    tables
        .filter(|table| table.database == database)
        .filter_map(|table| Some((Arc::clone(table), hidden_times(before, table, now_ns)?)))
        .collect()
}

async fn check_table(session: &Arc<Session>, table: &TableSchema, hidden: TimeRange) -> Result<()> {
    find_violation(session, table, hidden).await.map_err(|error| match error.sqlstate.starts_with("23") {
        true => error.hint("a materialized view would need this expired row: a longer TTL of the database shows it"),
        false => error,
    })
}

async fn find_violation(
    session: &Arc<Session>,
    table: &TableSchema,
    hidden: TimeRange,
) -> Result<()> {
    let (_hidden, _imposed) = (ReadingExpired::begin(session), session.impose(Dialect::Cnosdb));
    let parts = [
        &name_of(session, table)?,
        &Fragment::name(table.time_name()),
        &Fragment::name(&table.name),
    ];
    let rows = Fragment::fill("(SELECT * FROM {0} WHERE {1} < $1) AS {2}", &parts);
    let end = [bound_of(table, hidden.max + 1)];
    for violation in violations_of(&rows, (&without_constraints(table), table), &[])? {
        let _imposed = session.impose(violation.dialect);
        let found: Vec<_> =
            planning::query(session, &violation.query, &end).await?.try_collect().await?;
        if found.iter().any(|batch| batch.num_rows() > 0) {
            return Err(violation.error);
        }
    }
    let Some(definition) = table.definition() else { return Ok(()) };
    for key in &definition.foreign_keys {
        if definition.validated().any(|id| id == key.id) {
            let keys = planning::query(session, &keys_query(&rows, table, key)?, &end).await?;
            check_foreign_key(session, table, key, keys).await?;
        }
    }
    Ok(())
}

/// Returns a table with only the key that storage keeps unique by itself.
fn without_constraints(table: &TableSchema) -> TableSchema {
    let mut bare = table.clone();
    bare.rules.checks.clear();
    bare.columns.iter_mut().for_each(|column| column.not_null = false);
    if let Some(definition) = bare.relation.as_mut().and_then(|own| own.definition_mut()) {
        definition.checks.clear();
        definition.columns.iter_mut().for_each(|column| column.not_null = false);
        if table.hypertable().is_some_and(|own| !own.has_only_stored_key()) {
            definition.indexes.clear();
        }
    }
    bare
}
