//! CREATE TABLE, TRUNCATE, and DROP with the foreign keys and sequences of the dropped tables.

use std::collections::BTreeSet;

use model::TableId;
use model::ordinary::{OrdinaryTable, Relation};
use sql::statement::ordinary::{NewTable, ObjectKind};
use values::error::{Error, Result};

use super::RowsChange;
use super::draft::Draft;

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
            if kind == ObjectKind::Index && self.skips_default_index(name)? {
                continue;
            }
            let id = self.find_allowed(kind, name, if_exists)?;
            found.extend(id.zip(name.last()));
        }
        match kind {
            ObjectKind::Table => self.drop_tables(found.iter().map(|(id, _)| *id), cascade),
            ObjectKind::Index => {
                found.iter().try_for_each(|(id, name)| self.drop_index(*id, name, cascade))
            }
            ObjectKind::Sequence => {
                found.iter().try_for_each(|(id, _)| self.drop_sequence(*id, cascade))
            }
        }
    }

    /// Accepts REPLICA IDENTITY, which has no effect.
    pub(super) fn note_replica_identity(
        &mut self,
        table: &model::TableSchema,
        index: Option<&str>,
    ) -> Result<()> {
        if let Some(index) = index.filter(|index| table.index_names().all(|own| own != *index)) {
            let message = format!("index \"{index}\" for table \"{}\" does not exist", table.name);
            return Err(Error::new(model::sqlstate::UNDEFINED_OBJECT, message));
        }
        self.notice(format!(
            "REPLICA IDENTITY changes nothing: publications identify a row of \"{}\" by its key, or by all columns if it has none",
            table.name
        ));
        Ok(())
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
        Ok(())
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
            for child in self.tables_referring(table.database, |key| key.parent == id) {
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
