//! Rewrites the queries that old releases stored, for the callers that run or store them by themselves.
//! The analyzer does so for the views and the expressions that a statement reads.

use analyzer::{OldQuery, Upgraded, upgrade_query};
use datafusion::sql::sqlparser::ast;
use meta::{Catalog, View};
use runtime::database::threads::leave_connection_thread;
use sql::marks;
use values::error::Result;

use super::relations::Relations;
use super::views::query_of;
use crate::state::Session;

/// Returns a query that has the old rules as one that has the present rules.
///
/// # Errors
/// Those of the analysis of the rewritten query.
pub async fn upgraded(session: &Session, old: OldQuery<'_>) -> Result<Box<ast::Query>> {
    let state = Box::new(session.state()?);
    let relations = Relations::new(session, state.catalog_list().as_ref());
    leave_connection_thread().await;
    // Each round finds one more table, and their number has a limit.
    loop {
        let Upgraded { query, error } = upgrade_query(old, (&state, &relations));
        let Some(error) = error else { return Ok(query) };
        if !relations.add_ctid(&error) && !relations.wait().await? {
            return Err(error);
        }
    }
}

/// Rewrites those expressions of a query whose types it can find. It opens no file.
///
/// # Errors
/// The session's database was dropped.
pub fn upgraded_in_part(session: &Session, query: &ast::Query) -> Result<Box<ast::Query>> {
    let state = Box::new(session.state()?);
    let relations = Relations::new(session, state.catalog_list().as_ref());
    let old = OldQuery { query, columns: &[], keeps_states: false };
    Ok(upgrade_query(old, (&state, &relations)).query)
}

/// Returns the query of a view with the present names and rules, as its readers get it.
///
/// # Errors
/// As [`upgraded`].
pub async fn current_query(
    session: &Session,
    catalog: &Catalog,
    view: &View,
) -> Result<Box<ast::Query>> {
    query_of_view(session, catalog, view, view.materialized.is_some()).await
}

/// Does [`current_query`]. With `keeps_states`, an old view keeps the aggregate calls of its plan.
///
/// # Errors
/// As [`upgraded`].
pub async fn query_of_view(
    session: &Session,
    catalog: &Catalog,
    view: &View,
    keeps_states: bool,
) -> Result<Box<ast::Query>> {
    let query = query_of(catalog, view)?;
    if !marks::is_old(&view.definition) {
        return Ok(query);
    }
    let columns: Vec<_> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    Box::pin(upgraded(session, OldQuery { query: &query, columns: &columns, keeps_states })).await
}
