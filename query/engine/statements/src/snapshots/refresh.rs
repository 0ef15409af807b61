//! REFRESH of a snapshot, in the open transaction.

use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use datafusion::sql::sqlparser::ast;
use feeds::definition::Subscription;
use meta::{Catalog, Snapshot, View, ViewChange};
use model::ordinary::Index;
use model::{DatabaseId, TableSchema, sqlstate};
use session::Session;
use session::planning::upgrade::current_query;
use session::write::refresh::{InZone, Reader, store};
use sql::ast::of_query;
use sql::fragment::Fragment;
use sql::marks;
use sql::statement::ordinary::NewColumn;
use table_definitions::define::column_of_query;
use values::error::{Error, Result};
use writer::Refill;

use crate::table_as::refuse_summaries;
use crate::views::columns_of_statement;

/// Refreshes a snapshot. Subscribers get only the difference, whatever was asked for.
pub(super) async fn run(
    session: &Arc<Session>,
    view: &View,
    how: Refill,
    with_data: bool,
) -> Result<()> {
    let catalog = session.catalog();
    let how = match catalog.table_by_id(view.id) {
        // Cached plans notice only a new version of the table.
        _ if catalog.is_unpopulated(view.id) => Refill::Whole,
        Some(table) if is_sent(&catalog, table) => Refill::Difference,
        _ => how,
    };
    let reader = with_data.then(|| Reader::of(session, &view.name, view.owner)).transpose()?;
    Box::pin(fill(session, view, how, reader.as_ref())).await.map(drop)
}

/// Stores the rows that the query gives for a `reader`, or none. Returns their number.
pub(super) async fn fill(
    session: &Arc<Session>,
    view: &View,
    how: Refill,
    reader: Option<&Reader>,
) -> Result<u64> {
    let (catalog, old) = (session.catalog(), view.snapshot.clone().unwrap_or_default());
    let table =
        catalog.table_by_id(view.id).ok_or_else(|| catalog_conflict("the view was dropped"))?;
    let count = match reader {
        Some(reader) => {
            let _owner = reader.act_as_owner();
            let _zone = InZone::begin(&reader.session, old.zone.as_deref())?;
            let mut query = current_query(&reader.session, &catalog, view).await?;
            if marks::is_old(&view.definition) {
                query = with_stored_types(&reader.session, table, query).await?;
            }
            check_types(table, &columns_of(&reader.session, view.database, &query).await?)?;
            store(session, table, how, Some((reader, &of_query(query)))).await?
        }
        None => store(session, table, how, None).await?,
    };
    if old.is_populated != reader.is_some() {
        let new = Snapshot { is_populated: reader.is_some(), ..old };
        session.submit_all(vec![view.altered(ViewChange::Snapshot(new))]).await?;
    }
    Ok(count)
}

/// Returns the columns that hold the result of a query in a database.
pub(super) async fn columns_of(
    session: &Session,
    database: DatabaseId,
    query: &ast::Query,
) -> Result<Vec<NewColumn>> {
    let schema = Box::pin(columns_of_statement(session, of_query(Box::new(query.clone())))).await?;
    refuse_summaries(&schema)?;
    let catalog = session.catalog();
    let enums = catalog.database_by_id(database).map_or(&[][..], |one| &one.enums);
    schema.fields().iter().map(|field| column_of_query(field, enums)).collect()
}

/// Returns the rewritten query of an old snapshot with casts to the types of its columns. Those have
/// no lengths, enums or precisions of times, and their numerics have fixed digits.
pub(crate) async fn with_stored_types(
    session: &Session,
    table: &TableSchema,
    query: Box<ast::Query>,
) -> Result<Box<ast::Query>> {
    let found = columns_of(session, table.database, &query).await?;
    if check_types(table, &found).is_ok() {
        return Ok(query);
    }
    let stored = table.ordinary().map_or(&[][..], |table| &table.columns);
    let casts = stored.iter().map(|column| {
        let parts = [&Fragment::name(&column.name), &Fragment::column_type(&column.column_type)];
        Fragment::fill("CAST({0} AS {1}) AS {0}", &parts)
    });
    let names = Fragment::names(stored.iter().map(|column| &column.name));
    let template = "SELECT {0} FROM (SELECT 1) AS stored ({1})";
    let outer = Fragment::fill(template, &[&Fragment::join(", ", casts), &names]).query()?;
    Ok(::upgrade::queries::around(outer, query))
}

/// Refuses CONCURRENTLY where PostgreSQL does, although it needs no index here.
pub(super) fn check_concurrent(session: &Session, view: &View, with_data: bool) -> Result<()> {
    let catalog = session.catalog();
    if catalog.is_unpopulated(view.id) {
        let message = "CONCURRENTLY cannot be used when the materialized view is not populated";
        return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    if !with_data {
        return Err(Error::syntax("CONCURRENTLY and WITH NO DATA options cannot be used together"));
    }
    let is_key = |index: &Index| index.is_unique() && index.expressions().next().is_none();
    let table = catalog.table_by_id(view.id).and_then(|table| table.ordinary());
    if !table.is_some_and(|one| one.indexes.iter().any(is_key)) {
        let message = format!("cannot refresh materialized view \"{}\" concurrently", view.name);
        return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("create a unique index of its columns, without WHERE"));
    }
    Ok(())
}

/// Refuses a query whose types have changed with its tables, because a cast could round its values.
fn check_types(table: &TableSchema, found: &[NewColumn]) -> Result<()> {
    for (stored, found) in table.ordinary().iter().flat_map(|one| &one.columns).zip(found) {
        let (old, new) = (stored.column_type.sql(), found.column_type.sql());
        if old != new || stored.second_digits != found.second_digits {
            let (column, view, old) = (&stored.name, &table.name, stored.type_sql());
            let message = format!(
                "column \"{column}\" of materialized view \"{view}\" is of type {old}, but its query now gives {new}"
            );
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, message).hint(format!(
                "give it that type by ALTER MATERIALIZED VIEW \"{view}\" ALTER … TYPE"
            )));
        }
    }
    Ok(())
}

fn is_sent(catalog: &Catalog, table: &TableSchema) -> bool {
    let tenant =
        catalog.database_by_id(table.database).and_then(|one| catalog.tenant_by_id(one.tenant));
    tenant.is_some_and(|tenant| {
        tenant.publications.values().any(|one| one.tables.contains(&table.id))
    }) || is_subscribed(catalog, table)
}

/// Returns whether a subscription sends a table.
pub(crate) fn is_subscribed(catalog: &Catalog, table: &TableSchema) -> bool {
    let mut beside =
        catalog.subscriptions().filter(|one| one.definition.database == Some(table.database));
    beside.any(|one| Subscription::of(&one.definition).is_ok_and(|one| one.selects(catalog, table)))
}
