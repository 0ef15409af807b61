//! The statements that check the constraints of hypertables and run the actions of their foreign
//! keys. Their rows have no index entries, so only queries find them.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use foldhash::HashSet;
use model::ordinary::{Action, ForeignKey};
use model::{ColumnId, TableSchema, sqlstate};
use ordinary_tables::key::key_bytes;
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::hypertable::{ChildAction, KEYS_AT_ONCE};
use writer::{Table, TableDefinition, existing_check, existing_null, stale};

use crate::planning;
use crate::state::Session;
use crate::write::bind::table_expressions::first_violation;

/// A query that finds the rows which a new constraint of a hypertable refuses.
pub struct Violation {
    /// It has no rows if the constraint holds.
    pub query: Statement,
    /// What is reported otherwise.
    pub error: Error,
}

/// Returns the queries for the NOT NULL, CHECK and unique constraints that a new definition adds. The `filled` columns
/// have a value in every row.
///
/// # Errors
/// A relation that is no table.
pub fn violations_of(
    name: &Fragment,
    (old, new): (&TableSchema, &TableSchema),
    filled: &[ColumnId],
) -> Result<Vec<Violation>> {
    let (old, new) = (TableDefinition::of(old)?, TableDefinition::of(new)?);
    let (old, new, mut all) = (old.table().definition, new.table(), Vec::new());
    for column in
        new.definition.columns.iter().filter(|one| one.not_null && !filled.contains(&one.id))
    {
        if old.position(column.id).is_none_or(|at| !old.columns[at].not_null) {
            let parts = [name, &Fragment::name(&column.name)];
            let query = Fragment::fill("SELECT 1 FROM {0} WHERE {1} IS NULL LIMIT 1", &parts);
            all.push(Violation { query: query.statement()?, error: existing_null(&new, column) });
        }
    }
    for check in
        new.definition.checks.iter().filter(|check| new.definition.validates(old, check.id))
    {
        let query = first_violation(name, &check.condition)?;
        all.push(Violation { query, error: existing_check(&new, check) });
    }
    for index in new.unique_indexes().filter(|new| old.indexes.iter().all(|old| old.id != new.id)) {
        let key = names(&new, &index.leading_columns().collect::<Vec<_>>())?;
        let complete =
            Fragment::join(" AND ", key.iter().map(|column| column.clause("{0} IS NOT NULL")));
        let query = Fragment::fill(
            "SELECT 1 FROM {0} WHERE {1} GROUP BY {2} HAVING count(*) > 1 LIMIT 1",
            &[name, &complete, &Fragment::join(", ", key)],
        );
        let message = format!("could not create unique index \"{}\"", index.name);
        let error = Error::new(sqlstate::UNIQUE_VIOLATION, message).detail("A key is duplicated.");
        all.push(Violation { query: query.statement()?, error });
    }
    Ok(all)
}

/// Returns the query of the distinct keys that the rows of a hypertable refer to.
///
/// # Errors
/// A relation that is no table.
pub fn keys_query(name: &Fragment, table: &TableSchema, key: &ForeignKey) -> Result<Statement> {
    let columns = Fragment::join(", ", names(&Table::of(table)?, &key.columns)?);
    Fragment::fill("SELECT DISTINCT {0} FROM {1}", &[&columns, name]).statement()
}

/// Does [`writer::Host::child_keys`].
pub(super) async fn child_keys(
    session: &Arc<Session>,
    child: &TableSchema,
    foreign_key: &ForeignKey,
    firsts: ArrayRef,
) -> Result<SendableRecordBatchStream> {
    let (name, columns) =
        (name_of(session, child)?, names(&Table::of(child)?, &foreign_key.columns)?);
    let list = Fragment::join(", ", (1..=firsts.len()).map(Fragment::parameter));
    let query = Fragment::fill(
        "SELECT DISTINCT {0} FROM {1} WHERE {2} IN ({3})",
        &[&Fragment::join(", ", columns.clone()), &name, &columns[0], &list],
    );
    let params = (0..firsts.len()).map(|row| ScalarValue::try_from_array(&firsts, row));
    let params = params.collect::<std::result::Result<Vec<_>, _>>()?;
    planning::query(session, &query.statement()?, &params).await
}

/// Does [`writer::Host::change_children`].
pub(super) async fn change_children(session: &Arc<Session>, action: ChildAction<'_>) -> Result<()> {
    let ChildAction { child, foreign_key, action, old_keys, new_keys } = action;
    let (name, columns) =
        (name_of(session, child)?, names(&Table::of(child)?, &foreign_key.columns)?);
    let pairs = |value: &dyn Fn(usize) -> Fragment| {
        let pair = |(at, column)| Fragment::fill("{0} = {1}", &[column, &value(at)]);
        columns.iter().enumerate().map(pair).collect::<Vec<_>>()
    };
    let condition = Fragment::join(" AND ", pairs(&|at| Fragment::parameter(at + 1)));
    let is_delete = new_keys.is_none();
    let new_keys = new_keys.as_deref().filter(|_| action == Action::Cascade);
    if let Some(new_keys) = new_keys {
        let left = key_bytes(&old_keys)?;
        let left: HashSet<_> = left.iter().collect();
        if key_bytes(new_keys)?.iter().any(|key| left.contains(&key)) {
            let (update, params) = exchange(child, &name, &columns, &old_keys, new_keys)?;
            return super::run(session, &update, &params).await.map(drop);
        }
    }
    let assignments = pairs(&|at| match action {
        Action::SetDefault => Fragment::sql("DEFAULT"),
        Action::Cascade => Fragment::parameter(columns.len() + at + 1),
        _ => Fragment::sql("NULL"),
    });
    let assignments: Vec<_> =
        foreign_key.assigned(is_delete).map(|at| assignments[at].clone()).collect();
    let change = match (action, new_keys) {
        (Action::Cascade, None) => {
            Fragment::fill("DELETE FROM {0} WHERE {1}", &[&name, &condition])
        }
        _ => Fragment::fill(
            "UPDATE {0} SET {1} WHERE {2}",
            &[&name, &Fragment::join(", ", assignments), &condition],
        ),
    };
    let change = change.statement()?;
    for row in 0..old_keys[0].len() {
        let values = old_keys.iter().chain(new_keys.unwrap_or_default());
        let params = values.map(|values| ScalarValue::try_from_array(values, row));
        let params = params.collect::<std::result::Result<Vec<_>, _>>()?;
        super::run(session, &change, &params).await?;
    }
    Ok(())
}

/// Returns one UPDATE for keys that take each other's place: one after the other, they would move a row twice.
fn exchange(
    child: &TableSchema,
    name: &Fragment,
    columns: &[Fragment],
    old: &[ArrayRef],
    new: &[ArrayRef],
) -> Result<(Statement, Vec<ScalarValue>)> {
    let count = old.first().map_or(0, Array::len);
    if count > KEYS_AT_ONCE {
        let message = format!(
            "more than {KEYS_AT_ONCE} keys that \"{}\" refers to would take each other's place",
            child.name
        );
        return Err(Error::new("54000", message).hint("change them to unused values first"));
    }
    let values = old.iter().chain(new);
    let params =
        values.flat_map(|part| (0..count).map(|row| ScalarValue::try_from_array(part, row)));
    let params = params.collect::<std::result::Result<_, _>>()?;
    let value = |part: usize, row: usize| Fragment::parameter(part * count + row + 1);
    let case = |then: &dyn Fn(usize) -> Fragment| {
        let branch = |row: usize| {
            let equal = |(part, column)| Fragment::fill("{0} = {1}", &[column, &value(part, row)]);
            let condition = Fragment::join(" AND ", columns.iter().enumerate().map(equal));
            Fragment::fill("WHEN {0} THEN {1}", &[&condition, &then(row)])
        };
        Fragment::join(" ", (0..count).map(branch)).clause("CASE {0} END")
    };
    let assignment = |(part, column): (usize, &Fragment)| {
        Fragment::fill("{0} = {1}", &[column, &case(&|row| value(columns.len() + part, row))])
    };
    let assignments = Fragment::join(", ", columns.iter().enumerate().map(assignment));
    let parts = [name, &assignments, &case(&|_| Fragment::sql("true"))];
    Ok((Fragment::fill("UPDATE {0} SET {1} WHERE {2}", &parts).statement()?, params))
}

fn names(table: &Table<'_>, ids: &[ColumnId]) -> Result<Vec<Fragment>> {
    let name =
        |id: &ColumnId| Ok(Fragment::name(&table.definition.columns[table.position(*id)?].name));
    ids.iter().map(name).collect()
}

fn name_of(session: &Session, table: &TableSchema) -> Result<Fragment> {
    let catalog = session.catalog();
    let database = catalog.database_by_id(table.database).ok_or_else(stale)?;
    Ok(Fragment::dotted([database.name.as_str(), table.name.as_str()]))
}
