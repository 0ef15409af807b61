//! The queries of views, and what they read.

use std::collections::BTreeSet;
use std::sync::Arc;

use analyzer::Parameters;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use expressions::walk::WalkPlan;
use meta::{Catalog, View};
use model::UserId;
use model::sqlstate::INVALID_OBJECT_DEFINITION;
use sql::early_views;
use sql::locking::skip::skips_locked;
use sql::parser::parse_one;
use sql::relations::each_table;
use sql::statement::Statement;
use sql::windowed::after_stored;
use sql::{dialect_marks, view_sources};
use values::error::{Error, Result};

use crate::state::Session;

/// Returns the time before which a history has the windows of its view, if it has any.
pub(crate) fn stored_until(history: &model::TableSchema) -> Option<&str> {
    let until = history.hypertable()?.options.get(View::STORED_UNTIL)?;
    Some(until.as_str()).filter(|until| !until.is_empty())
}

/// Returns a view as the analyzer reads it.
pub(super) fn analyzed(
    catalog: &Catalog,
    view: &View,
    path: Vec<String>,
    reader: Option<UserId>,
) -> Result<analyzer::View> {
    let mut query = query_of(catalog, view)?;
    let (dialect, _) = dialect_marks::unmarked(&view.definition);
    if dialect == analyzer::Dialect::Postgresql && skips_locked(&query) {
        let what = format!("SKIP LOCKED in view \"{}\"", view.name);
        return Err(Error::unsupported(what).hint("write it in the query itself"));
    }
    let columns: Vec<_> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    if let (Some(history), [.., database, _]) = (catalog.history_of(view), path.as_slice())
        && let Some(until) = stored_until(history)
    {
        let name = [database.clone(), history.name.clone()];
        query = after_stored(query, &columns, (&name, history.time_name(), until))?;
    }
    Ok(analyzer::View { path, query, columns, dialect, reader })
}

impl Session {
    /// Refuses a query that reads, through any views, the view whose definition it is to become.
    pub fn refuse_recursion(&self, query: &ast::Query, replaced: &View) -> Result<()> {
        let (mut left, mut seen) = (vec![query.clone()], Vec::new());
        while let Some(mut query) = left.pop() {
            each_table(&mut query, |name, _| {
                let Some(view) = self.view_named(name).filter(|view| !seen.contains(&view.id))
                else {
                    return Ok(());
                };
                if view.id == replaced.id {
                    return Err(Error::new(
                        INVALID_OBJECT_DEFINITION,
                        format!("infinite recursion in view \"{}\"", view.name),
                    ));
                }
                seen.push(view.id);
                left.push(*query_of(&self.catalog(), &view)?);
                Ok(())
            })?;
        }
        Ok(())
    }

    pub fn view_named(&self, name: &[String]) -> Option<Arc<View>> {
        let (database, view) = self.locate(name).ok()?;
        let catalog = self.catalog();
        let database = catalog.schema(self.identity().tenant, &database)?;
        catalog.view(database.id, view).filter(|view| !view.external).cloned()
    }
}

/// Returns whether neither a view nor those below it have a string such as `'today'`.
pub(super) fn is_still(session: &Session, view: &Arc<View>) -> Result<bool> {
    let (mut seen, mut left) = (vec![view.id], vec![Arc::clone(view)]);
    while let Some(view) = left.pop() {
        let mut query = query_of(&session.catalog(), &view)?;
        if !sql::normalize::is_still(&query) {
            return Ok(false);
        }
        each_table(&mut query, |name, _| {
            let below = session.view_named(name).filter(|view| !seen.contains(&view.id));
            seen.extend(below.as_ref().map(|view| view.id));
            left.extend(below);
            Ok(())
        })?;
    }
    Ok(true)
}

/// Returns the columns that a view needs, each after the name of its table.
pub async fn columns_read(session: &Session, view: &View) -> Result<BTreeSet<(String, String)>> {
    let query = ast::Statement::Query(query_of(&session.catalog(), view)?);
    let (query, state) = (DfStatement::Statement(Box::new(query)), session.state()?);
    let (dialect, _) = dialect_marks::unmarked(&view.definition);
    let plan = session.analyze(&state, &query, dialect, Parameters::Values(&[])).await?.plan;
    let mut columns = BTreeSet::new();
    state.optimize(&plan)?.inspect_with_subqueries(&mut |node| {
        if let LogicalPlan::TableScan(scan) = node {
            let listed = scan.projected_schema.fields().iter().map(|field| field.name());
            let tested = scan.filters.iter().flat_map(Expr::column_refs).map(|one| &one.name);
            columns.extend(
                listed.chain(tested).map(|name| (scan.table_name.to_string(), name.clone())),
            );
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(columns)
}

/// Returns the query of a view, with the present names of what it reads.
pub fn query_of(catalog: &Catalog, view: &View) -> Result<Box<ast::Query>> {
    parsed(view, &view_sources::definition(catalog, view))
}

/// Reads a text of the query of a view.
pub fn parsed(view: &View, definition: &str) -> Result<Box<ast::Query>> {
    let broken = || Error::new("XX001", format!("view \"{}\" cannot be read", view.name));
    let Some(Statement::Query(parsed)) = parse_one(definition)? else {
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
