//! Keeps `CREATE TABLE … AS` from rounding the nanoseconds of series and files to microseconds.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use model::sqlstate::DATETIME_FIELD_OVERFLOW;
use session::{Session, planning};
use sql::compound::has_changes;
use sql::fragment::Fragment;
use sql::visit::any_relation;
use values::error::{Error, Result};

use crate::output::Output;

/// Refuses a query with a timestamp that PostgreSQL's types cannot hold, in the open transaction.
///
/// # Errors
/// 22008 for such a timestamp, and those of the query.
pub(super) async fn refuse_rounding(
    session: &Arc<Session>,
    query: &ast::Query,
    columns: &Schema,
) -> Result<()> {
    let may_be_finer = |name: &[String]| match session.relation_named(name) {
        Some(table) => table.is_plain_series(),
        None => session.view_named(name).is_some() || session.external(name).is_some(),
    };
    if !any_relation(query, &may_be_finer) {
        return Ok(());
    }
    let Some(search) = search_in(query, columns)? else { return Ok(()) };
    // The query runs again to fill the table, so what it changes here is undone.
    let savepoint = session.savepoint();
    let rows = if has_changes(&search) {
        match crate::compound::run(session, &search, &[]).await? {
            Output::Rows(rows) => rows,
            _ => return Err(Error::internal("a query has rows")),
        }
    } else {
        planning::query(session, &sql::ast::of_query(search), &[]).await?
    };
    if rows.try_any(|batch| std::future::ready(batch.num_rows() > 0)).await? {
        let message = "the query has timestamps with nanoseconds, which the new table would round";
        return Err(Error::new(DATETIME_FIELD_OVERFLOW, message).hint(
            "write USING series or TAGS (…) before AS to keep them, or cut them with date_trunc('microseconds', …)",
        ));
    }
    session.start_again(&savepoint).await;
    Ok(())
}

/// Returns the query for one such row, unless no column can have nanoseconds.
fn search_in(query: &ast::Query, columns: &Schema) -> Result<Option<Box<ast::Query>>> {
    let names: Vec<_> = (0..columns.fields().len()).map(|at| format!("column{at}")).collect();
    let tests: Vec<_> = (columns.fields().iter().zip(&names))
        .filter(|(field, _)| {
            matches!(field.data_type(), DataType::Timestamp(TimeUnit::Nanosecond, _))
        })
        .map(|(_, name)| Fragment::name(name).clause("{0} <> date_trunc('microseconds', {0})"))
        .collect();
    if tests.is_empty() {
        return Ok(None);
    }
    let parts = [&Fragment::names(&names), &Fragment::join(" OR ", tests)];
    let template = "SELECT 1 FROM (SELECT 1) AS source ({0}) WHERE {1} LIMIT 1";
    let (mut search, mut source) = (Fragment::fill(template, &parts).query()?, query.clone());
    // Only the outermost WITH may change rows.
    search.with = source.with.take();
    if let ast::SetExpr::Select(select) = search.body.as_mut()
        && let ast::TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        **subquery = source;
    }
    Ok(Some(search))
}
