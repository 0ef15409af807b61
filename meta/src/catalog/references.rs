//! The tables that foreign keys join. Two ordinary tables may be in different databases of their
//! tenant.

use std::sync::Arc;

use model::{DatabaseId, ErrorKind, TableSchema};

use crate::catalog::Catalog;
use crate::error::{Error, Result};

impl Catalog {
    /// Returns the databases whose foreign keys may refer to the tables of one, itself first.
    pub fn referring_databases(&self, database: DatabaseId) -> impl Iterator<Item = DatabaseId> {
        let own = self.database_by_id(database).filter(|own| own.id != DatabaseId::TEMPORARY);
        let tenant = own.map(|own| own.tenant).filter(|tenant| self.instance(*tenant).is_some());
        let all = tenant.into_iter().flat_map(|tenant| self.databases(tenant)).map(|one| one.id);
        std::iter::once(database).chain(all.filter(move |other| *other != database))
    }

    /// Returns the tables whose foreign keys refer to one.
    pub fn referring_tables<'a>(
        &'a self,
        parent: &TableSchema,
    ) -> impl Iterator<Item = &'a Arc<TableSchema>> + use<'a> {
        let id = parent.id;
        let tables = self.referring_databases(parent.database).flat_map(|one| self.relations(one));
        tables.filter(move |table| {
            table
                .definition()
                .is_some_and(|own| own.foreign_keys.iter().any(|key| key.parent == id))
        })
    }

    /// Returns a table of another database that a foreign key joins to this one, either way.
    pub fn joined_across_databases(&self, table: &TableSchema) -> Option<&Arc<TableSchema>> {
        let keys = table.ordinary()?.foreign_keys.iter();
        let parents = keys.filter_map(|key| self.table_by_id(key.parent));
        parents.chain(self.referring_tables(table)).find(|other| other.database != table.database)
    }

    /// Refuses to remove a database that a foreign key joins to another.
    pub(crate) fn check_no_outer_references(&self, database: DatabaseId) -> Result<()> {
        for table in self.relations(database) {
            if let Some(other) = self.joined_across_databases(table) {
                let message = format!(
                    "a foreign key joins \"{}\" to \"{}\" in another schema: drop it first",
                    table.name, other.name
                );
                return Err(Error::refused(ErrorKind::Conflict, message));
            }
        }
        Ok(())
    }
}
