//! DELETE, DROP SERIES and DROP MEASUREMENT, in all retention policies of a database.
//!
//! A condition is first turned into lists of tag values, so that each DELETE of SQL is one tombstone however many
//! rows it covers. Rights are checked for all tables before any is changed; tables are changed one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use influxql::{Condition, DataType, Expr, Measurement, Variable};
use runtime::access::Need;
use session::Session;
use sql::fragment::Fragment;
use sql::statement::definition::Definition;
use values::error::Result;

use super::measurements::{
    Budget, LIST_VALUES_MAX, Policies, Table, condition, find, one_of, time_terms, variables,
    where_clause,
};
use super::{Defaults, define, invalid, policies};
use statements::execute::run_refreshed;

/// Deletes the rows of some measurements that meet a condition on times and tags.
pub(super) async fn rows(
    session: &Arc<Session>,
    database: &str,
    sources: &[Measurement],
    clause: Option<&Expr>,
) -> Result<()> {
    let tables = tables(session, database, sources)?;
    for table in &tables {
        session.check(Need::Hold(table.object(), meta::Privileges::DELETE))?;
        refuse_fields(session, table, clause)?;
    }
    let condition = condition(session, clause)?;
    for table in &tables {
        matching(session, table, &condition).await?;
    }
    Ok(())
}

/// Deletes the rows of one table that meet a condition.
pub(crate) async fn matching(
    session: &Arc<Session>,
    table: &Table,
    condition: &Condition,
) -> Result<()> {
    for mut terms in tag_terms(session, table, condition).await? {
        terms.extend(time_terms(table.schema.time_name(), condition.times));
        let delete =
            Fragment::fill("DELETE FROM {0} {1}", &[&table.quoted(), &where_clause(terms)]);
        run_refreshed(session, &delete.statement()?, &[]).await?;
    }
    Ok(())
}

/// Drops the tables of a measurement.
pub(super) async fn measurement(session: &Arc<Session>, database: &str, name: &str) -> Result<()> {
    let source = Measurement { name: name.to_owned(), ..Measurement::default() };
    let tables = tables(session, database, &[source])?;
    let names = tables.iter().map(|table| vec![table.database.name.clone(), name.to_owned()]);
    define(
        session,
        Definition::DropTable { names: names.collect(), if_exists: true, cascade: false },
    )
    .await
}

fn tables(session: &Session, database: &str, sources: &[Measurement]) -> Result<Vec<Table>> {
    let database = policies::database(session, database)?.name.clone();
    if sources.iter().any(|source| !source.database.is_empty() || !source.policy.is_empty()) {
        return Err(invalid("rows are deleted from all retention policies: name none"));
    }
    let defaults = Defaults { database, ..Defaults::default() };
    Ok(find(session, sources, &defaults, Policies::All)?.into_values().flatten().collect())
}

fn refuse_fields(session: &Session, table: &Table, clause: Option<&Expr>) -> Result<()> {
    let is_field = |variable: &&Variable| match variable.data_type {
        DataType::Tag => false,
        DataType::Unknown => {
            table.tag(&variable.name).is_none()
                && table.fields().any(|(key, _)| key == variable.name)
        }
        _ => true,
    };
    if !variables(clause).iter().any(is_field) {
        return Ok(());
    }
    let buckets = session.catalog().database_buckets(table.database.id);
    let first = buckets.iter().flat_map(|bucket| &bucket.replica_sets).next();
    let shard = first.map_or_else(String::new, |set| format!("shard {}: ", set.id.0));
    Err(invalid(format!("{shard}fields not supported in WHERE clause during deletion")))
}

/// Returns conditions on tags which together choose the series that meet a condition.
async fn tag_terms(
    session: &Arc<Session>,
    table: &Table,
    condition: &Condition,
) -> Result<Vec<Vec<Fragment>>> {
    let named = variables(condition.rest.as_ref());
    let tags = named.iter().filter_map(|one| Some((one.name.as_str(), table.tag(&one.name)?)));
    let (keys, tags): (Vec<_>, Vec<_>) = tags.collect::<BTreeMap<_, _>>().into_iter().unzip();
    let (mut joined, mut budget) = (BTreeSet::new(), Budget::default());
    let mut add = |values: &[&str]| budget.insert(&mut joined, &values.join("\0"));
    table.read_tags(session, &keys, condition, &mut add).await?;
    let matching: Vec<Vec<&str>> = joined.iter().map(|one| one.split('\0').collect()).collect();
    // The tag with the most values is listed; each combination of the others takes a statement.
    let distinct = |at: &usize| matching.iter().map(|one| one[*at]).collect::<BTreeSet<_>>().len();
    let Some(listed) = (0..tags.len()).max_by_key(distinct) else {
        return Ok(vec![Vec::new(); matching.len()]);
    };
    let mut lists: BTreeMap<Vec<Fragment>, Vec<&str>> = BTreeMap::new();
    for values in &matching {
        let others = (0..tags.len()).filter(|at| *at != listed);
        let others = others.map(|at| one_of(tags[at], &values[at..=at])).collect();
        lists.entry(others).or_default().push(values[listed]);
    }
    let mut all = Vec::new();
    for (others, values) in lists {
        for part in values.chunks(LIST_VALUES_MAX) {
            all.push([others.as_slice(), &[one_of(tags[listed], part)]].concat());
        }
    }
    Ok(all)
}
