//! Knows the databases that may have a problem, so that a search for problems skips all others.

use std::sync::Arc;

use cluster::Agenda;
use meta::{Catalog, Database};
use model::DatabaseId;
use parking_lot::Mutex;

use super::{CHANGES_REJECTS, old_views};

/// A suspect is due at each search, so this agenda needs no clock.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<Agenda<DatabaseId, ()>>);

impl Suspects {
    /// Returns the databases with a hold, too few replicas, a table of rejects, a cold store or an
    /// old view.
    pub(super) fn of<'a>(&self, catalog: &'a Arc<Catalog>) -> Vec<&'a Database> {
        let (mut agenda, mut suspects) = (self.0.lock(), Vec::new());
        agenda.follow(catalog, ());
        for id in agenda.due(()) {
            match catalog.database_by_id(id).filter(|database| is_suspect(catalog, database)) {
                Some(database) => suspects.push(&**database),
                None => agenda.set(id, None),
            }
        }
        suspects
    }
}

fn is_suspect(catalog: &Catalog, database: &Database) -> bool {
    database.expired.holds().next().is_some()
        || database.cold.store.is_some()
        || catalog.relation(database.id, CHANGES_REJECTS).is_some()
        || cluster::short_sets_count(catalog, database.id) > 0
        || catalog.possible_replicas(database).is_some()
        || old_views(catalog, database).next().is_some()
}
