//! The links between partitioned tables and their partitions, which may be in different databases.
//!
//! Invariant: each partition that a table lists exists, because dumps read its rows by those names.

use std::sync::Arc;

use model::{DatabaseId, ErrorKind, TableSchema};

use crate::catalog::Catalog;
use crate::error::{Error, Result};

impl Catalog {
    /// Returns the table that stores the rows of a partition.
    pub fn parent_of(&self, partition: &TableSchema) -> Option<&Arc<TableSchema>> {
        let database =
            self.database_by_id(partition.database).filter(|_| partition.is_partition())?;
        let mut tables = self.databases(database.tenant).flat_map(|one| self.relations(one.id));
        tables
            .find(|one| one.partitioning().is_some_and(|all| all.partition(partition.id).is_some()))
    }

    /// Returns the partitions of a table.
    pub fn partitions_of(&self, parent: &TableSchema) -> Vec<Arc<TableSchema>> {
        let listed = parent.partitioning().into_iter().flat_map(|all| &all.partitions);
        listed.filter_map(|one| self.table_by_id(one.table).cloned()).collect()
    }

    /// Refuses to remove a database with a partition of another one's table.
    pub(crate) fn check_no_outer_parents(&self, database: DatabaseId) -> Result<()> {
        for table in self.relations(database) {
            if let Some(parent) = self.parent_of(table).filter(|one| one.database != database) {
                let message = format!(
                    "\"{}\" is a partition of \"{}\" in another schema: drop or detach it first",
                    table.name, parent.name
                );
                return Err(Error::refused(ErrorKind::Conflict, message));
            }
        }
        Ok(())
    }
}
