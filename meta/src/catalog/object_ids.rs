//! Translates between the two ids of a table: the object id, which clients see, and that of its storage.
//!
//! They differ only after a rewrite. Views, indexes and constraints have one id, which is both.
//! Invariant: no two relations have the same object id.

use std::sync::Arc;

use model::TableId;

use super::{Catalog, Table};

impl Catalog {
    /// Returns the object id of a relation, an index or a constraint.
    pub fn object_id(&self, id: TableId) -> TableId {
        self.table_by_id(id).map_or(id, |table| table.object_id())
    }

    /// Returns the id under which the catalog and the vnodes have an object now.
    pub fn storage_id(&self, object_id: TableId) -> TableId {
        self.storage_ids.get(&object_id).copied().unwrap_or(object_id)
    }

    /// Returns the table or the sequence with an object id.
    pub fn table_by_object_id(&self, object_id: TableId) -> Option<&Arc<Table>> {
        self.table_by_id(self.storage_id(object_id)).filter(|table| table.object_id() == object_id)
    }
}
