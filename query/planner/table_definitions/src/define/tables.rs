//! CREATE TABLE, TRUNCATE, and DROP with what depends on the dropped objects.

use std::collections::BTreeSet;

use meta::{Command, View};
use model::ordinary::{OrdinaryTable, Relation};
use model::{DatabaseId, TableId};
use sql::relations::tables_of;
use sql::statement::ordinary::{NewTable, ObjectKind};
use values::error::{Error, Result};

use super::draft::{Draft, has_dependents};
use super::{RowsChange, Step};

/// Returns a table without columns, before its first epoch.
pub(super) fn empty_table() -> OrdinaryTable {
    let mut table = OrdinaryTable { next_column: 1, ..OrdinaryTable::default() };
    table.rows = table.new_space();
    table
}

impl Draft<'_> {
    /// Returns the new table, unless IF NOT EXISTS applies.
    pub(super) fn create_table(&mut self, table: &NewTable) -> Result<Option<TableId>> {
        let (database, name) = (self.scope.resolve)(&table.name)?;
        (self.scope.allow)(database, None)?;
        if table.if_not_exists && self.skips(database, &name) {
            return Ok(None);
        }
        if table.columns.is_empty() {
            return Err(Error::unsupported("a table without columns").hint("add a column"));
        }
        let id = self.create(database, name, Relation::Table(empty_table()))?;
        self.add_columns(id, &table.columns)?;
        self.add_constraints(id, &table.constraints).map(|()| Some(id))
    }

    pub(super) fn drop_objects(
        &mut self,
        kind: ObjectKind,
        names: &[Vec<String>],
        (if_exists, cascade): (bool, bool),
    ) -> Result<()> {
        let mut found = BTreeSet::new();
        for name in names {
            let id = self.find_allowed(kind, name, if_exists)?;
            found.extend(id.zip(name.last()));
        }
        match kind {
            ObjectKind::Table => self.drop_tables(found.iter().map(|(id, _)| *id), cascade),
            ObjectKind::Index => {
                found.iter().try_for_each(|(id, name)| self.drop_index(*id, name, cascade))
            }
            ObjectKind::Sequence => {
                if cascade {
                    let named = found.iter().flat_map(|(id, _)| self.get(*id));
                    let named = named.map(|one| (one.database, one.name.clone())).collect();
                    self.drop_dependent_views(named, cascade)?;
                }
                found.iter().try_for_each(|(id, _)| self.drop_sequence(*id, cascade))
            }
        }
    }

    fn drop_tables(&mut self, ids: impl Iterator<Item = TableId>, cascade: bool) -> Result<()> {
        let tables = ids.map(|id| self.table(id)).collect::<Result<Vec<_>>>()?;
        // First all of them: they may depend on each other.
        tables.iter().for_each(|table| self.remove(table.id));
        for table in &tables {
            let what = format!("table {}", table.name);
            self.drop_references(table.database, |key| key.parent == table.id, (&what, cascade))?;
            for sequence in self.owned_sequences(table, None) {
                self.drop_sequence(sequence, cascade)?;
            }
        }
        let names = tables.into_iter().map(|table| (table.database, table.name));
        self.drop_dependent_views(names.collect(), cascade)
    }

    /// Drops the views that read some relations, and those that read these views.
    fn drop_dependent_views(
        &mut self,
        mut dropped: Vec<(DatabaseId, String)>,
        cascade: bool,
    ) -> Result<()> {
        let catalog = self.scope.catalog;
        let first = dropped.first().and_then(|(database, _)| catalog.database_by_id(*database));
        let databases = first.into_iter().flat_map(|first| catalog.schemas(first.tenant));
        let views = databases.flat_map(|one| catalog.views(one.id)).filter(|view| !view.external);
        let mut views: Vec<_> = views.map(|view| (view, self.relations_read(view))).collect();
        let mut commands = Vec::new();
        while let Some(relation) = dropped.pop() {
            for (view, _) in views.extract_if(.., |(_, read)| read.contains(&relation)) {
                let dependent = format!("view {}", view.name);
                if !cascade {
                    return Err(has_dependents(&format!("table {}", relation.1), &dependent));
                }
                self.notice(format!("drop cascades to {dependent}"));
                commands.push(Command::DropView { view: view.id });
                dropped.push((view.database, view.name.clone()));
            }
        }
        self.plan.steps.push(Step { commands, ..Step::default() });
        Ok(())
    }

    fn relations_read(&self, view: &View) -> Vec<(DatabaseId, String)> {
        // A view that waits for a table under the old name does not hold the renamed one.
        let definition = match sql::view_sources::prefers_names(view) {
            true => view.definition.as_str().into(),
            false => sql::view_sources::definition(self.scope.catalog, view),
        };
        tables_of(&definition).iter().flat_map(|name| (self.scope.resolve)(name)).collect()
    }

    pub(super) fn truncate(
        &mut self,
        names: &[Vec<String>],
        (restarts, cascade): (bool, bool),
    ) -> Result<()> {
        let mut all =
            names.iter().map(|name| self.allowed_table(name)).collect::<Result<BTreeSet<_>>>()?;
        let mut waiting = all.clone();
        while let Some(id) = waiting.pop_first() {
            let table = self.table(id)?;
            let refers = |one: &OrdinaryTable| one.foreign_keys.iter().any(|key| key.parent == id);
            for child in self.tables_where(table.database, refers) {
                if !all.insert(child.id) {
                    continue;
                }
                if !cascade {
                    let message = "cannot truncate a table referenced in a foreign key constraint";
                    return Err(Error::new("0A000", message)
                        .detail(format!("Table \"{}\" references \"{}\".", child.name, table.name))
                        .hint("truncate both at once, or use TRUNCATE … CASCADE"));
                }
                (self.scope.allow)(child.database, Some(child.id))?;
                self.notice(format!("truncate cascades to table \"{}\"", child.name));
                waiting.insert(child.id);
            }
            self.rewrite(id, RowsChange::Truncate)?;
            if restarts {
                for sequence in self.owned_sequences(&table, None) {
                    self.restart_sequence(sequence, None)?;
                }
            }
        }
        Ok(())
    }
}
