//! Lets the STABLE functions of a query read the snapshot that the query reads.
//!
//! Their statements are planned only when they run, so the query must make its snapshot last before it knows of them.
//! It does so if its text leads to a STABLE function that may read a table.

use std::collections::HashSet;
use std::sync::Arc;

use cluster::ReadView;
use datafusion::sql::parser::Statement;
use meta::Catalog;
use model::TenantId;
use model::routine::Volatility;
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

/// Whether a query may call a STABLE function that reads a table.
#[derive(Default)]
struct CallsStableReaders(ContextCell<bool>);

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
        let is_shared = !view.is_confirmed() && self.calls_stable_readers(query);
        if is_shared {
            view.expect_late_scans(self.identity.tenant);
        }
        if let Some(views) = &mut *self.routines.views.0.lock() {
            views.own = is_shared.then(|| Arc::clone(view));
        }
    }

    /// Returns whether a query may call a STABLE function that reads a table.
    pub(crate) fn calls_stable_readers(&self, query: &Tree<Statement>) -> bool {
        let (catalog, tenant) = (self.catalog(), self.identity.tenant);
        if stable_routines(&catalog, tenant).next().is_none() {
            return false;
        }
        let (cache, context) =
            (query.derived(|_| CallsStableReaders::default()), self.statement_context());
        cache.0.get(&context).unwrap_or_else(|| {
            let found = leads_to_stable_reader(&catalog, tenant, &query.as_ref().to_string());
            cache.0.set(&context, found);
            found
        })
    }
}

fn stable_routines(
    catalog: &Catalog,
    tenant: TenantId,
) -> impl Iterator<Item = (&String, &String)> {
    let routines = catalog.schemas(tenant).flat_map(|schema| &schema.routines);
    let stable = routines.filter(|routine| routine.volatility == Volatility::Stable);
    stable.map(|routine| (&routine.name, &routine.body))
}

fn leads_to_stable_reader(catalog: &Catalog, tenant: TenantId, query: &str) -> bool {
    let views = catalog.schemas(tenant).flat_map(|schema| catalog.views(schema.id));
    let views = views.map(|view| (&view.name, &view.definition)).collect();
    let called = reachable_words(words(query).collect(), views);
    let first = stable_routines(catalog, tenant).filter(|(name, _)| is_among(name, &called));
    let first = first.flat_map(|(_, body)| words(body)).collect();
    let routines = catalog.schemas(tenant).flat_map(|schema| &schema.routines);
    let sharing = routines.filter(|routine| routine.volatility != Volatility::Volatile);
    let reached = reachable_words(first, sharing.map(|one| (&one.name, &one.body)).collect());
    ["from", "table", "execute"].into_iter().any(|word| reached.contains(word))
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
