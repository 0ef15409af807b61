//! The queries of views, as they are stored. A view reads with the rights of who asks, not of who made it.

use std::sync::Arc;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use meta::View;
use model::sqlstate::INVALID_OBJECT_DEFINITION;
use sql::early_views;
use sql::locking::skip::skips_locked;
use sql::parser::parse_one;
use sql::relations::each_table;
use sql::statement::Statement;
use sql::view_dialect;
use values::error::{Error, Result};

use crate::state::Session;

/// Returns a view as the analyzer reads it.
pub(super) fn analyzed(view: &View, path: Vec<String>) -> Result<analyzer::View> {
    let query = query_of(view)?;
    if skips_locked(&query) {
        let what = format!("SKIP LOCKED in view \"{}\"", view.name);
        return Err(Error::unsupported(what).hint("write it in the query itself"));
    }
    let columns = view.columns.iter().map(|(name, _)| name.clone()).collect();
    let (dialect, _) = view_dialect::unmarked(&view.definition);
    Ok(analyzer::View { path, query, columns, dialect })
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
                left.push(*query_of(&view)?);
                Ok(())
            })?;
        }
        Ok(())
    }

    pub fn view_named(&self, name: &[String]) -> Option<Arc<View>> {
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

impl Session {
    /// Returns whether a view reads a table, by itself or through other views.
    pub(crate) fn view_reads(&self, view: &View, table: &model::TableSchema) -> bool {
        let (mut waiting, mut seen) =
            (vec![view.definition.clone()], std::collections::HashSet::new());
        while let Some(definition) = waiting.pop() {
            for name in sql::relations::tables_of(&definition) {
                if self.relation_named(&name).is_some_and(|found| found.id == table.id) {
                    return true;
                }
                let view = self.view_named(&name).filter(|view| seen.insert(view.id));
                waiting.extend(view.map(|view| view.definition.clone()));
            }
        }
        false
    }
}
