//! The queries of views, and what they read.

use std::sync::Arc;

use catalog::uses::{names, read_through};
use datafusion::sql::sqlparser::ast;
use meta::{Catalog, Dependent, TextForm, Used, View};
use model::UserId;
use model::sqlstate::INVALID_OBJECT_DEFINITION;
use sql::locking::claims::skips_locked;
use sql::relations::each_table;
use sql::windowed::after_stored;
use sql::{marks, view_sources};
use values::error::{Error, Result};

use crate::state::Session;

/// Returns the time before which a history has the windows of its view, if it has any.
pub fn stored_until(history: &model::TableSchema) -> Option<&str> {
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
    let old_mark = marks::outdated_mark(&view.definition);
    if skips_locked(&query) {
        let what = format!("SKIP LOCKED in view \"{}\"", view.name);
        return Err(Error::unsupported(what).hint("write it in the query itself"));
    }
    let columns: Vec<_> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    if let (Some(history), [.., database, _]) = (catalog.history_of(view), path.as_slice())
        && let Some(until) = stored_until(history)
    {
        query = after_stored(query, &columns, database, history, until)?;
    }
    let uses = catalog.uses(Dependent::Relation(view.id)).filter(|uses| !uses.is_by_name);
    let routines =
        uses.into_iter().flat_map(|uses| &uses.objects).filter_map(|(_, one)| match *one {
            Used::Function(database, number) => catalog.function(database, number).cloned(),
            _ => None,
        });
    let (routines, materialized) =
        (routines.collect(), view.materialized.as_ref().map(|_| view.id));
    let is_barrier = catalog.view_security(view.id).is_barrier();
    Ok(analyzer::View {
        path,
        query,
        columns,
        old_mark,
        reader,
        routines,
        materialized,
        is_barrier,
    })
}

impl Session {
    /// Refuses a query that reads, through any views, the view whose definition it is to become.
    pub fn refuse_recursion(&self, query: &ast::Query, replaced: &View) -> Result<()> {
        each_table(&mut query.clone(), |name, _| match self.view_named(name) {
            Some(view) if read_through(&self.catalog(), view.id).contains(&replaced.id) => {
                let message = format!("infinite recursion in view \"{}\"", replaced.name);
                Err(Error::new(INVALID_OBJECT_DEFINITION, message))
            }
            _ => Ok(()),
        })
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
    let catalog = session.catalog();
    for view in read_through(&catalog, view.id).into_iter().filter_map(|id| catalog.view_by_id(id))
    {
        if !view.external && !sql::normalize::is_still(&*query_of(&catalog, view)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the query of a view, with the present names of what it reads.
pub fn query_of(catalog: &Catalog, view: &View) -> Result<Box<ast::Query>> {
    let broken = |_| Error::new("XX001", format!("view \"{}\" cannot be read", view.name));
    let definition = view_sources::definition(catalog, view);
    let mut query = Box::new(names::query_of(&TextForm::Query, &definition).map_err(broken)?);
    // Version 0.1.0 had no materialized views.
    if view.materialized.is_none() && marks::is_old(&view.definition) {
        analyzer::restore_replacements(&mut query);
    }
    Ok(query)
}
