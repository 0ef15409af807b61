//! Rewrites the queries that old releases stored, for the callers that run or store them by themselves.
//! The analyzer does so for the views and the expressions that a statement reads.

use analyzer::{OldQuery, OldRules, Upgraded, upgrade_query};
use datafusion::sql::sqlparser::ast;
use meta::{Catalog, View};
use runtime::database::threads::leave_connection_thread;
use sql::ast::{parts, quoted};
use sql::marks::{self, Mark};
use sql::object_names::{Name, each_name};
use values::error::Result;

use super::binding::prefers_routine;
use super::relations::Relations;
use super::views::query_of;
use crate::state::Session;

/// Returns the rules by which an old release has read a text with an outdated mark.
pub fn rules_of(session: &Session, mark: Mark) -> OldRules {
    match mark {
        Mark::Old => OldRules::Cnosdb,
        _ if session.has_separate_databases() => OldRules::Timescale,
        _ => OldRules::Postgresql,
    }
}

/// Names the schema of each built-in function that has hidden a user's, which would be preferred today.
fn with_built_ins_named(session: &Session, old: OldQuery<'_>) -> Result<ast::Query> {
    let mut query = old.query.clone();
    if old.rules != OldRules::Timescale {
        each_name(&mut query, &|name| {
            if let Name::Function(name) = name
                && let path @ [bare] = parts(name)?.as_slice()
                && analyzer::is_built_in(session.database().template(), bare)
                && prefers_routine(session, path)
            {
                *name = vec![quoted(analyzer::EXTENSION_SCHEMA), quoted(bare)].into();
            }
            Ok(())
        })?;
    }
    Ok(query)
}

/// Returns a query that has the old rules as one that has the present rules.
///
/// # Errors
/// Those of the analysis of the rewritten query.
pub async fn upgraded(session: &Session, old: OldQuery<'_>) -> Result<Box<ast::Query>> {
    let state = Box::new(session.state()?);
    let relations = Relations::new(session, state.catalog_list().as_ref());
    let old = OldQuery { query: &with_built_ins_named(session, old)?, ..old };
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
pub fn upgraded_in_part(session: &Session, old: OldQuery<'_>) -> Result<Box<ast::Query>> {
    let state = Box::new(session.state()?);
    let relations = Relations::new(session, state.catalog_list().as_ref());
    let old = OldQuery { query: &with_built_ins_named(session, old)?, ..old };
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
    let Some(mark) = marks::outdated_mark(&view.definition) else { return Ok(query) };
    let columns: Vec<_> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    let rules = rules_of(session, mark);
    let old = OldQuery { query: &query, rules, columns: &columns, keeps_states };
    Box::pin(upgraded(session, old)).await
}
