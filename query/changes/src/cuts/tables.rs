//! The tables of a cut that a reader wants, and what the cut's DDL means for their rows.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use cluster::Cut;
use feeds::position::CopyReason;
use meta::Catalog;
use model::ordinary::OrdinaryTable;
use model::{ColumnId, TableId, TableSchema};

use crate::change::{Selection, Table, children, is_being_filled};

pub(super) struct CutTables {
    pub(super) before: Arc<Catalog>,
    pub(super) catalog: Arc<Catalog>,
    selection: Selection,
    known: HashMap<TableId, Option<Arc<Table>>>,
    stale: BTreeMap<TableId, CopyReason>,
}

impl CutTables {
    pub(super) fn new(catalog: Arc<Catalog>, selection: Selection) -> Self {
        Self {
            before: Arc::clone(&catalog),
            catalog,
            selection,
            known: HashMap::new(),
            stale: BTreeMap::new(),
        }
    }

    pub(super) fn enter(&mut self, cut: &Cut) {
        if !Arc::ptr_eq(&self.before, &cut.catalog) {
            self.known.clear();
        }
        (self.before, self.catalog) = (Arc::clone(&cut.before), Arc::clone(&cut.catalog));
    }

    /// Returns a table whose records are to be sent. One that the cut drops has its last definition.
    pub(super) fn get(&mut self, id: TableId) -> Option<Arc<Table>> {
        let find = || {
            let (catalog, schema) = [&self.catalog, &self.before]
                .into_iter()
                .find_map(|one| Some((one, one.table_by_id(id)?)))?;
            Table::select(catalog, schema, &self.selection)
        };
        self.known.entry(id).or_insert_with(find).clone()
    }

    pub(super) fn mark_stale(&mut self, id: TableId) {
        self.stale.insert(id, CopyReason::Stale);
    }

    pub(super) fn mark_redefined(&mut self, id: TableId) {
        self.stale.entry(id).or_insert(CopyReason::Redefined);
    }

    pub(super) fn take_stale(&mut self) -> BTreeMap<TableId, CopyReason> {
        std::mem::take(&mut self.stale)
    }

    /// Returns the tables that the cut creates or alters, wanted or not.
    pub(super) fn redefined(&self) -> Vec<TableId> {
        if Arc::ptr_eq(&self.before, &self.catalog) {
            return Vec::new();
        }
        let all =
            self.catalog.all_databases().flat_map(|database| self.catalog.relations(database.id));
        all.filter(|table| self.before.table_by_id(table.id) != Some(table))
            .map(|table| table.id)
            .collect()
    }

    /// Looks at a redefined table. Returns whether the cut empties it, and then has all its rows.
    /// An ordinary table `is_written` if the cut has its first key, which is its fence.
    pub(super) fn compare(&mut self, table: &Table, is_written: bool) -> bool {
        let (new, old) = (&table.schema, self.before.table_by_id(table.schema.id).cloned());
        let Some(old) = old.as_ref().filter(|old| !is_being_filled(old)) else {
            let tenant = self
                .catalog
                .database_by_id(new.database)
                .and_then(|it| self.catalog.tenant_by_id(it.tenant));
            let originals: Vec<_> = tenant.iter().flat_map(|it| it.predecessors(new.id)).collect();
            // The copied rows cannot be told from new ones. An empty table has none.
            let is_restored = new.ordinary().is_some() && !is_written;
            if old.is_some()
                || is_restored
                || (is_written && originals.iter().any(|id| self.before.table_by_id(*id).is_some()))
            {
                self.known.extend(originals.into_iter().map(|id| (id, None)));
                self.replace_by_copy(new.id);
            }
            return false;
        };
        let follows_ddl = !table.wanted.is_postgres;
        if follows_ddl && is_renamed(old, new) {
            self.mark_redefined(new.id);
        }
        let Some((was, is)) = old.ordinary().zip(new.ordinary()) else { return false };
        // A space that was reserved before has got rows in earlier cuts. A reader without truncates
        // misses the old rows of this cut, unless they can still be decoded.
        let needs_copy = (table.wanted.is_postgres && self.has_staying_child(new))
            || is.rows.0 < was.next_space
            || (!table.wanted.truncates && is.columns != was.columns);
        if (is.rows != was.rows && needs_copy) || (follows_ddl && key_of(was) != key_of(is)) {
            self.replace_by_copy(new.id);
            return false;
        }
        if follows_ddl
            && is
                .columns
                .iter()
                .any(|column| column.missing.is_some() && was.position(column.id).is_none())
        {
            self.mark_redefined(new.id);
        }
        is.rows != was.rows
    }

    /// Returns whether a table refers to this one, and is not emptied with it. PostgreSQL would refuse the TRUNCATE.
    fn has_staying_child(&self, parent: &TableSchema) -> bool {
        let space = |table: &TableSchema| table.ordinary().map(|it| it.rows);
        children(&self.catalog, parent).any(|child| {
            self.before.table_by_id(child.id).is_some_and(|old| space(old) == space(child))
        })
    }

    fn replace_by_copy(&mut self, id: TableId) {
        self.known.insert(id, None);
        self.mark_stale(id);
    }
}

fn key_of(table: &OrdinaryTable) -> Option<Vec<ColumnId>> {
    table.primary_key().map(|key| key.leading_columns().collect())
}

fn is_renamed(old: &TableSchema, new: &TableSchema) -> bool {
    let (was, is) = (column_names(old), column_names(new));
    old.name != new.name || was.iter().any(|(id, name)| is.get(id).is_some_and(|now| now != name))
}

fn column_names(table: &TableSchema) -> HashMap<ColumnId, &str> {
    let ordinary = table
        .ordinary()
        .into_iter()
        .flat_map(|table| &table.columns)
        .map(|column| (column.id, column.name.as_str()));
    ordinary.chain(table.columns.iter().map(|column| (column.id, column.name.as_str()))).collect()
}
