//! What the catalog says of the materialized views that outlive their rows.

use std::sync::Arc;

use catalog::uses::{read_through, relations_with_needed_rows};
use meta::{Catalog, View};
use model::{DatabaseId, TableId, TableSchema};

use crate::state::Session;

impl Session {
    /// Returns the views with sealed states or a history that read a relation, or are that relation.
    pub fn outliving_views(&self, relation: TableId) -> Vec<Arc<View>> {
        let catalog = self.catalog();
        let outlives = |view: &&Arc<View>| {
            catalog.sealed_of(view).or_else(|| catalog.history_of(view)).is_some()
                && read_through(&catalog, view.id).contains(&relation)
        };
        catalog.views_of_tenant(self.identity().tenant).filter(outlives).cloned().collect()
    }

    /// Returns whether the open transaction edits the sealed states that a table has.
    pub(crate) fn is_sealing_into(&self, database: DatabaseId, table: TableId) -> bool {
        let count =
            |catalog: &Catalog| catalog.database_by_id(database)?.expired.table(table)?.edits_count;
        count(&self.catalog()) > count(&self.database().catalog())
    }

    /// Returns whether a view with a longer `ttl` reads the hidden rows of a table until it seals them.
    pub fn needs_hidden_rows(&self, table: &TableSchema) -> bool {
        relations_with_needed_rows(&self.catalog(), table.database).contains(&table.id)
    }
}
