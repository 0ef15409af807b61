//! The tables of a cut that a reader wants, and what the cut's DDL means for their rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use cluster::Cut;
use feeds::position::CopyReason;
use meta::{Catalog, Removals};
use model::ordinary::OrdinaryTable;
use model::{ColumnId, TableId, TableSchema};
use session::write::rewrite::Rewrite;
use table_definitions::define::UsingClauses;

use crate::change::{Selection, Table, is_being_filled};
use crate::shape::column_names;

/// What a cut does to tables, beyond the changes that are sent.
#[derive(Default)]
pub(crate) struct Findings {
    /// Those that must be copied from a later snapshot.
    pub(crate) stale: BTreeMap<TableId, CopyReason>,
    /// Those of which a column of the key has a new name.
    pub(crate) renamed_keys: BTreeSet<TableId>,
    /// Those that lose rows which the reader would keep.
    pub(crate) trimmed: BTreeSet<TableId>,
}

pub(super) struct CutTables {
    pub(super) before: Arc<Catalog>,
    pub(super) catalog: Arc<Catalog>,
    selection: Selection,
    known: HashMap<TableId, Option<Arc<Table>>>,
    pub(super) findings: Findings,
    /// What the reader remembers of expiry without a ledger.
    pub(super) removals: Box<Removals>,
}

impl CutTables {
    pub(super) fn new(
        catalog: Arc<Catalog>,
        selection: Selection,
        removals: Box<Removals>,
    ) -> Self {
        Self {
            before: Arc::clone(&catalog),
            catalog,
            selection,
            known: HashMap::new(),
            findings: Findings::default(),
            removals,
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

    /// Returns the table that one replaces in this cut, if PostgreSQL sees no difference between them.
    pub(super) fn equal_original(&self, table: &Table) -> Option<TableId> {
        let old = self.before.table_by_id(*table.ids.get(1)?)?;
        let is_equal = old.name == table.schema.name
            && Rewrite { old, new: &table.schema, using: UsingClauses::NONE }.keeps_values();
        (table.wanted.is_postgres && is_equal).then_some(old.id)
    }

    pub(super) fn mark_stale(&mut self, id: TableId) {
        self.findings.stale.insert(id, CopyReason::Stale);
    }

    pub(super) fn mark_redefined(&mut self, id: TableId) {
        self.findings.stale.entry(id).or_insert(CopyReason::Redefined);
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
            // The rows of a large snapshot lie in earlier cuts.
            let is_prefilled = !table.wanted.is_postgres && self.catalog.snapshot(new.id).is_some();
            if old.is_some()
                || is_prefilled
                || is_restored
                || (is_written && originals.iter().any(|id| self.before.table_by_id(*id).is_some()))
            {
                for id in originals {
                    // The copy lacks the rows of a series table that have expired meanwhile.
                    let is_sent = self.before.table_by_id(id).is_some_and(|old| old.is_series())
                        && (!table.wanted.is_postgres || self.findings.trimmed.contains(&id));
                    if !is_sent {
                        self.known.insert(id, None);
                    }
                }
                self.replace_by_copy(new.id);
            }
            return false;
        };
        let follows_ddl = !table.wanted.is_postgres;
        if follows_ddl {
            self.note_renames(old, table);
        }
        let Some((was, is)) = old.ordinary().zip(new.ordinary()) else { return false };
        // A space that was reserved before has got rows in earlier cuts. A reader without truncates
        // misses the old rows of this cut, unless they can still be decoded.
        // A rewrite is no TRUNCATE, which could reach the rows of others.
        let needs_copy = self.has_staying_child(new)
            || is.rows.0 < was.next_space
            || ((follows_ddl || !table.wanted.truncates) && is.columns != was.columns);
        if (is.rows != was.rows && needs_copy) || (follows_ddl && key_of(was) != key_of(is)) {
            self.replace_by_copy(new.id);
            if follows_ddl && is.rows != was.rows {
                // The changes before the rewrite are sent, because its copy may delete nothing.
                self.known.insert(new.id, Table::select(&self.before, old, &self.selection));
            }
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
        if is.rows != was.rows && !table.wanted.truncates {
            self.findings.trimmed.insert(new.id);
        }
        is.rows != was.rows
    }

    fn note_renames(&mut self, old: &TableSchema, table: &Table) {
        let (id, columns) = (table.schema.id, renamed_columns(old, &table.schema));
        let has_new_name = old.name != table.schema.name;
        if has_new_name && table.wanted.deletes_ranges {
            // It may have had this name before, and the deletes since are missing there.
            self.mark_stale(id);
        } else if has_new_name || columns.iter().any(|name| !table.shape.key.contains(name)) {
            self.mark_redefined(id);
        }
        if !has_new_name && columns.iter().any(|name| table.shape.key.contains(name)) {
            self.findings.renamed_keys.insert(id);
        }
    }

    /// Returns whether a table refers to this one, and is not emptied with it. PostgreSQL would refuse the TRUNCATE.
    fn has_staying_child(&self, parent: &TableSchema) -> bool {
        let space = |table: &TableSchema| table.ordinary().map(|it| it.rows);
        self.catalog.referring_tables(parent).any(|child| {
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

/// Returns the new names of the columns that have one.
fn renamed_columns(old: &TableSchema, new: &TableSchema) -> Vec<String> {
    let (was, is) = (column_names(old), column_names(new));
    let renamed = is.into_iter().filter(|(id, name)| was.get(id).is_some_and(|old| old != name));
    renamed.map(|(_, name)| name.to_owned()).collect()
}
