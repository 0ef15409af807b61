//! Checks hidden rows against the constraints of their table, once they are shown or a view needs them.
//!
//! A new constraint skips hidden rows while no view needs them. A longer TTL saves rows from their
//! removal, so only PostgreSQL mode refuses it for those that break one.

use std::sync::Arc;

use catalog::uses::relations_with_needed_rows;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{AlterTable, Catalog, Command};
use model::{DatabaseId, TableSchema, TimeRange, sqlstate};
use session::state::hidden_rows::{ReadingExpired, hidden_times};
use session::state::notice::Notice;
use session::write::constraint_queries::{Violation, keys_query, violations_of};
use session::write::ordinary::{atomically, check_foreign_key};
use session::write::rewrite::rows_within;
use session::{Session, planning};
use sql::fragment::Fragment;
use values::error::{Details, Error, Result};

/// Checks the hidden rows of a database that some commands show, or make its views need. Adds the
/// commands that make constraints NOT VALID.
pub(crate) fn check_hidden_rows<'a>(
    session: &'a Arc<Session>,
    database: DatabaseId,
    commands: &'a mut Vec<Command>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (before, now_ns) = (session.catalog(), session.database().old_by_ns());
        // Submitting the commands reports their errors.
        let Ok(after) = before.with(&Command::All(commands.clone())).map(Box::new) else {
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
                commands.extend(Box::pin(admit_shown(session, table, shown)).await?);
            }
        }
        Ok(())
    })
}

/// Warns of the constraints that some hidden rows break, and returns the commands that make the checks
/// and foreign keys among them NOT VALID. PostgreSQL mode refuses the rows instead.
async fn admit_shown(
    session: &Arc<Session>,
    table: &TableSchema,
    shown: TimeRange,
) -> Result<Vec<Command>> {
    if !has_constraints(table)? {
        return Ok(Vec::new());
    }
    let warn = |message| session.notice(Notice::warning(sqlstate::WARNING, message));
    let (mut relaxed, name) = (table.clone(), &table.name);
    let found =
        atomically(session, table.database, || Box::pin(find_broken(session, table, shown)));
    let broken = match found.await {
        Err(error) if !session.is_postgres_mode() && error.sqlstate != sqlstate::QUERY_CANCELED => {
            warn(format!(
                "the expired rows of \"{name}\" are shown again without a check of their constraints: {error}"
            ));
            Vec::new()
        }
        found => found?,
    };
    for error in broken {
        if session.is_postgres_mode() {
            return Err(error.hint("this statement would show an expired row: drop the constraint, and add it again once that row is corrected"));
        }
        let Details { constraint, column, .. } = *error.details.unwrap_or_default();
        warn(match constraint.filter(|own| unvalidate(&mut relaxed, own)) {
            Some(own) => format!(
                "constraint \"{own}\" of \"{name}\" is now NOT VALID, because expired rows that break it are shown again: correct them, and run VALIDATE CONSTRAINT"
            ),
            None => format!(
                "expired rows that are shown again break {} of \"{name}\": correct them, or a dump cannot be restored",
                column.map_or("a unique key".to_owned(), |own| format!(
                    "NOT NULL in column \"{own}\""
                ))
            ),
        });
    }
    let change = match relaxed.relation.filter(|own| Some(own) != table.relation.as_ref()) {
        Some(relation) => AlterTable::Define(relation),
        None if relaxed.rules != table.rules => AlterTable::Rules(relaxed.rules),
        None => return Ok(Vec::new()),
    };
    Ok(vec![
        Command::ExpectTable { table: table.id, version: table.version },
        Command::AlterTable { table: table.id, change },
    ])
}

/// Makes a check or a foreign key NOT VALID. Returns whether it was valid.
fn unvalidate(table: &mut TableSchema, name: &str) -> bool {
    let (checks, keys) = match table.relation.as_mut().and_then(|own| own.definition_mut()) {
        Some(own) => (&mut own.checks[..], &mut own.foreign_keys[..]),
        None => (&mut table.rules.checks[..], &mut [][..]),
    };
    let checks = checks.iter_mut().map(|one| (&one.name, &mut one.is_unvalidated));
    let keys = keys.iter_mut().map(|one| (&one.name, &mut one.is_unvalidated));
    let found = checks.chain(keys).find(|(own, _)| *own == name);
    found.is_some_and(|(_, is_unvalidated)| !std::mem::replace(is_unvalidated, true))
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
