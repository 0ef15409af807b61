//! Puts the queries of views in the places of their names. A view reads with the rights of who asks, not of who made it.

use std::sync::Arc;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, VisitMut};
use meta::View;
use model::TableId;
use sql::ast::quoted;
use sql::desugar::early_views;
use sql::locking::skip::skips_locked;
use sql::parser::parse_one;
use sql::relations::{RELATIONS_MAX, each_table, too_many_relations};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::planning::columns_and_key;
use crate::state::Session;

/// How deep views may read views.
const DEPTH_MAX: usize = 16;

/// What is known while views are put in the places of their names.
pub struct Expansion {
    /// A view that must not be among them.
    pub forbidden: Option<TableId>,
    /// How many there were.
    pub views: usize,
}

/// Expands what a node reads.
pub fn expand<T: VisitMut>(
    session: &Session,
    node: &mut T,
    depth: usize,
    expansion: &mut Expansion,
) -> Result<()> {
    if depth > DEPTH_MAX {
        let message = format!("views read views more than {DEPTH_MAX} deep");
        return Err(Error::new("54001", message));
    }
    each_table(node, |name, factor| {
        let Some(view) = session.view_named(name) else { return Ok(()) };
        expansion.views += 1;
        if expansion.views > RELATIONS_MAX {
            return Err(too_many_relations());
        }
        if expansion.forbidden == Some(view.id) {
            let message = format!("infinite recursion in view \"{}\"", view.name);
            return Err(Error::new("42P17", message));
        }
        let mut query = query_of(&view)?;
        if skips_locked(&query) {
            let what = format!("SKIP LOCKED in view \"{}\"", view.name);
            return Err(Error::unsupported(what).hint("write it in the query itself"));
        }
        expand(session, query.as_mut(), depth + 1, expansion)?;
        if early_views::selects_all(&query.body) {
            let state = session.state()?;
            let names: Vec<&str> = view.columns.iter().map(|(name, _)| name.as_str()).collect();
            early_views::restore_columns(&mut query, &names, &|table| {
                columns_and_key(&state, table)
            });
        }
        let ast::TableFactor::Table { alias, .. } = &*factor else { return Ok(()) };
        *factor = in_place(&view, query, alias.as_ref());
        Ok(())
    })
}

impl Session {
    /// Puts the queries of views in the places of their names.
    pub(crate) fn expand_views(&self, statement: &mut ast::Statement) -> Result<()> {
        expand(self, statement, 0, &mut Expansion { forbidden: None, views: 0 })
    }

    pub(super) fn view_named(&self, name: &[String]) -> Option<Arc<View>> {
        let (database, view) = self.split_table(name).ok()?;
        let catalog = self.catalog();
        let database = catalog.database(self.identity().tenant, &database)?;
        catalog.view(database.id, view).filter(|view| !view.external).cloned()
    }
}

/// Reads the query that is kept of a view.
pub fn query_of(view: &View) -> Result<Box<ast::Query>> {
    let broken = || Error::new("XX001", format!("view \"{}\" cannot be read", view.name));
    let Some(Statement::Query(parsed)) = parse_one(&view.definition)? else {
        return Err(broken());
    };
    let DfStatement::Statement(parsed) = *parsed else { return Err(broken()) };
    let ast::Statement::Query(mut query) = *parsed else { return Err(broken()) };
    // Version 0.1.0 had no materialized views.
    if view.materialized.is_none() && view.definition.contains('$') {
        early_views::restore_replacements(&mut query);
    }
    Ok(query)
}

/// Returns the query of a view, to stand where it is named.
fn in_place(
    view: &View,
    query: Box<ast::Query>,
    alias: Option<&ast::TableAlias>,
) -> ast::TableFactor {
    let column = |(name, _): &(String, String)| ast::TableAliasColumnDef {
        name: quoted(name),
        data_type: None,
    };
    let mut alias = alias.cloned().unwrap_or_else(|| ast::TableAlias {
        explicit: true,
        name: quoted(&view.name),
        columns: Vec::new(),
        at: None,
    });
    alias.columns.extend(view.columns.iter().skip(alias.columns.len()).map(column));
    ast::TableFactor::Derived { lateral: false, subquery: query, alias: Some(alias), sample: None }
}
