//! Lets the STABLE functions of a query read the moment that the query reads.
//!
//! Their statements are planned only when they run, so their tables are not known before. The query
//! anticipates each table whose name is a word of a body. Any other is pinned when it is first read.

use std::collections::HashSet;
use std::sync::Arc;

use cluster::ReadView;
use datafusion::sql::parser::Statement;
use meta::Catalog;
use model::routine::Volatility;
use model::{TableSchema, TenantId};
use parking_lot::Mutex;
use sql::tree::Tree;

use crate::state::Session;
use crate::state::context::ContextCell;

/// The views of the innermost statement of a session; `None` outside of statements.
#[derive(Default)]
pub(crate) struct StatementViews(Mutex<Option<Views>>);

/// Brings the views of the outer statement back when it is dropped.
pub(crate) struct ViewGuard<'a>(&'a StatementViews, Option<Views>);

#[derive(Clone, Default)]
struct Views {
    /// What it reads, if it runs in a function that is not volatile.
    inherited: Option<Arc<ReadView>>,
    /// What its last query has read, if that may call such a function.
    own: Option<Arc<ReadView>>,
}

/// The tables that the functions of a query may read; `None` if it calls no STABLE one.
#[derive(Default)]
struct FunctionTables(ContextCell<Option<Arc<[Arc<TableSchema>]>>>);

impl StatementViews {
    /// Begins a statement.
    pub(crate) fn enter(&self) -> ViewGuard<'_> {
        self.replace(self.inherited())
    }

    /// Begins a call. A volatile function reads the newest rows.
    pub(crate) fn call(&self, is_volatile: bool) -> ViewGuard<'_> {
        let outer = self.0.lock().clone().filter(|_| !is_volatile);
        self.replace(outer.and_then(|views| views.inherited.or(views.own)))
    }

    pub(crate) fn inherited(&self) -> Option<Arc<ReadView>> {
        self.0.lock().as_ref()?.inherited.clone()
    }

    fn replace(&self, inherited: Option<Arc<ReadView>>) -> ViewGuard<'_> {
        ViewGuard(self, self.0.lock().replace(Views { inherited, own: None }))
    }
}

impl Drop for ViewGuard<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = self.1.take();
    }
}

impl Session {
    /// Shares the view of a query, which has opened no scan yet, with its functions.
    pub(crate) fn share_view(&self, query: &Tree<Statement>, view: &Arc<ReadView>) {
        let (catalog, tenant) = (self.catalog(), self.identity.tenant);
        let mut routines = catalog.schemas(tenant).flat_map(|schema| &schema.routines);
        let mut tables = None;
        if !view.is_confirmed() && routines.any(|routine| routine.volatility == Volatility::Stable)
        {
            let (cache, context) =
                (query.derived(|_| FunctionTables::default()), self.statement_context());
            tables = cache
                .0
                .get(&context)
                .unwrap_or_else(|| function_tables(&catalog, tenant, &query.as_ref().to_string()));
            cache.0.set(&context, tables.clone());
        }
        let from = self.settings.lock().read_from();
        tables
            .iter()
            .flat_map(|tables| tables.iter())
            .for_each(|table| view.anticipate(table, from));
        if let Some(views) = &mut *self.routines.views.0.lock() {
            views.own = tables.map(|_| Arc::clone(view));
        }
    }
}

fn function_tables(
    catalog: &Catalog,
    tenant: TenantId,
    query: &str,
) -> Option<Arc<[Arc<TableSchema>]>> {
    let schemas = || catalog.schemas(tenant);
    let views = schemas().flat_map(|schema| catalog.views(schema.id));
    let mut texts: Vec<_> = views.map(|view| (&view.name, &view.definition)).collect();
    let called = reachable_words(words(query).collect(), texts.clone());
    let stable = || {
        let routines = schemas().flat_map(|schema| &schema.routines);
        routines.filter(|routine| routine.volatility == Volatility::Stable)
    };
    let bodies = stable().filter(|routine| is_among(&routine.name, &called));
    let first: HashSet<_> = bodies.flat_map(|routine| words(&routine.body)).collect();
    if first.is_empty() {
        return None;
    }
    texts.extend(stable().map(|routine| (&routine.name, &routine.body)));
    let named = reachable_words(first, texts);
    let tables = schemas().flat_map(|schema| catalog.relations(schema.id));
    let tables = tables.filter(|table| !table.id.is_temporary() && is_among(&table.name, &named));
    Some(tables.map(|table| Arc::clone(catalog.parent_of(table).unwrap_or(table))).collect())
}

/// Adds the words of each text whose name is among the words.
fn reachable_words(
    mut all: HashSet<String>,
    mut texts: Vec<(&String, &String)>,
) -> HashSet<String> {
    while let Some(position) = texts.iter().position(|(name, _)| is_among(name, &all)) {
        all.extend(words(texts.swap_remove(position).1));
    }
    all
}

fn is_among(name: &str, all: &HashSet<String>) -> bool {
    words(name).all(|word| all.contains(&word))
}

fn words(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty()).map(str::to_lowercase)
}
