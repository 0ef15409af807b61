//! Chooses the tables that a slot sends again, and those of them that the subscriber empties first.
//! PostgreSQL cannot delete a range, so a table is not emptied if rows of it have expired here.

use std::collections::BTreeSet;
use std::sync::Arc;

use meta::{Catalog, Removals};
use model::{TableId, TableSchema};

use crate::change::{Selection, Table, successor};
use crate::expired::expired_times;

pub(super) struct Copies {
    /// That of the snapshot.
    pub(super) catalog: Arc<Catalog>,
    pub(super) selection: Selection,
    pub(super) removals: Box<Removals>,
    pub(super) now_ns: i64,
    /// The stale tables, by their ids in the cuts.
    pub(super) stale: BTreeSet<TableId>,
}

impl Copies {
    /// Returns the tables to send.
    pub(super) fn tables(&self) -> Vec<Arc<Table>> {
        let catalog = &self.catalog;
        let all = catalog.all_databases().flat_map(|database| catalog.relations(database.id));
        let mut tables = Vec::new();
        for table in all.filter_map(|table| Table::select(catalog, table, &self.selection)) {
            if self.is_stale(&table) {
                let is_emptied = self.empties(&table.schema);
                tables.extend(if is_emptied { self.family(&table.schema) } else { vec![table] });
            }
        }
        tables.sort_unstable_by_key(|table| table.schema.id);
        tables.dedup_by_key(|table| table.schema.id);
        tables
    }

    pub(super) fn is_stale(&self, table: &Table) -> bool {
        table.ids.iter().any(|id| self.stale.contains(id))
    }

    /// Returns whether a copy of a table replaces all that the subscriber has of it.
    pub(super) fn empties(&self, table: &TableSchema) -> bool {
        let family = self.family(table);
        !family.is_empty() && family.iter().all(|one| self.is_mirrored(one))
    }

    /// Returns a table with those that refer to it, which PostgreSQL empties only together.
    fn family(&self, table: &TableSchema) -> Vec<Arc<Table>> {
        let mut left = Vec::from_iter(successor(&self.catalog, table));
        let (mut family, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some(schema) = left.pop() {
            if seen.insert(schema.id)
                && let Some(table) = Table::select(&self.catalog, schema, &self.selection)
            {
                left.extend(self.catalog.referring_tables(schema));
                family.push(table);
            }
        }
        family
    }

    /// Returns whether the subscriber is meant to have no rows but those that are here.
    fn is_mirrored(&self, table: &Table) -> bool {
        table.wanted.deletes_rows
            && table.wanted.truncates
            && expired_times(&self.catalog, table, &self.removals, self.now_ns).is_empty()
    }
}
