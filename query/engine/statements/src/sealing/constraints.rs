//! Checks hidden rows against the constraints of their table, once they are shown or a view needs them.
//!
//! A new constraint skips hidden rows while no view needs them. So a longer TTL is refused if it
//! would show a row that breaks one.

use std::sync::Arc;

use catalog::uses::relations_with_needed_rows;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{Catalog, Command};
use model::{DatabaseId, TableSchema, TimeRange, sqlstate};
use session::state::hidden_rows::{ReadingExpired, hidden_times};
use session::write::constraint_queries::{Violation, keys_query, violations_of};
use session::write::ordinary::{atomically, check_foreign_key};
use session::write::rewrite::rows_within;
use session::{Session, planning};
use sql::fragment::Fragment;
use values::error::{Error, Result};

/// Checks the hidden rows of a database that some commands show, or make its views need.
pub(crate) fn check_hidden_rows<'a>(
    session: &'a Arc<Session>,
    database: DatabaseId,
    commands: &'a [Command],
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (before, now_ns) = (session.catalog(), session.database().old_by_ns());
        // Submitting the commands reports their errors.
        let Ok(after) = before.with(&Command::All(commands.to_vec())).map(Box::new) else {
            return Ok(());
        };
        for (table, times) in &newly_needed(session, database, &before, &after) {
            atomically(session, database, || Box::pin(check_table(session, table, *times))).await?;
        }
        let Some(altered) = after.database_by_id(database) else { return Ok(()) };
        for table in Vec::from_iter(before.tables(database)) {
            let visible =
                TimeRange { min: altered.visible_from(table.id, now_ns), ..TimeRange::ALL };
            let shown = hidden_times(&before, table, now_ns).map(|times| times.intersect(&visible));
            if let Some(shown) = shown.filter(|times| !times.is_empty()) {
                Box::pin(check_shown(session, table, shown)).await?;
            }
        }
        Ok(())
    })
}

/// Refuses to show some hidden rows if one breaks a constraint.
async fn check_shown(session: &Arc<Session>, table: &TableSchema, shown: TimeRange) -> Result<()> {
    if !has_constraints(table)? {
        return Ok(());
    }
    let hint = "this statement would show an expired row: drop the constraint, and add it again once that row is corrected";
    let broken =
        atomically(session, table.database, || Box::pin(find_broken(session, table, shown)));
    broken.await?.into_iter().next().map_or(Ok(()), |error| Err(error.hint(hint)))
}

/// Returns whether a stored row could break any.
fn has_constraints(table: &TableSchema) -> Result<bool> {
    let has_keys = table.definition().is_some_and(|own| !own.foreign_keys.is_empty());
    Ok(has_keys || !violations(&Fragment::name(&table.name), table)?.is_empty())
}

/// Returns the queries for some rows that break a constraint other than a foreign key.
fn violations(rows: &Fragment, table: &TableSchema) -> Result<Vec<Violation>> {
    let time = table.column(table.time_name()).ok_or_else(|| Error::internal("it has a time"))?;
    violations_of(rows, (&without_constraints(table), table), &[time.id])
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
    let hint =
        "a materialized view would need this expired row: a longer TTL of the database shows it";
    let first = find_broken(session, table, hidden).await?.into_iter().next();
    first.map_or(Ok(()), |error| Err(error.hint(hint)))
}

/// Returns the error of each valid constraint that some hidden rows break. None shows a value.
async fn find_broken(
    session: &Arc<Session>,
    table: &TableSchema,
    hidden: TimeRange,
) -> Result<Vec<Error>> {
    let _hidden = ReadingExpired::begin(session);
    let _open = session.open_as_owner(table.id);
    let (from, bounds) = rows_within(session, table, hidden)?;
    let rows = Fragment::fill("(SELECT * FROM {0}) AS {1}", &[&from, &Fragment::name(&table.name)]);
    let mut broken = Vec::new();
    for violation in violations(&rows, table)? {
        let found = async {
            let rows = planning::query(session, &violation.query, &bounds).await?;
            Ok::<Vec<_>, Error>(rows.try_collect().await?)
        };
        match found.await {
            Ok(found) if found.iter().all(|batch| batch.num_rows() == 0) => {}
            // A check that fails for a row, as by a division by zero, would refuse it too.
            Err(error) if !["22", "P0"].iter().any(|class| error.sqlstate.starts_with(class)) => {
                return Err(error);
            }
            Ok(_) | Err(_) => broken.push(violation.error),
        }
    }
    let Some(definition) = table.definition() else { return Ok(broken) };
    for key in definition.foreign_keys.iter().filter(|key| !key.is_unvalidated) {
        let keys = planning::query(session, &keys_query(&rows, table, key)?, &bounds).await?;
        match check_foreign_key(session, table, key, keys).await {
            Err(Error { sqlstate: code @ sqlstate::FOREIGN_KEY_VIOLATION, message, .. }) => {
                broken.push(Error::new(code, message).of_constraint(table, &key.name));
            }
            checked => checked?,
        }
    }
    Ok(broken)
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
