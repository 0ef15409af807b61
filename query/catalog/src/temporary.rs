//! Temporary tables: rows of any types, without time and tags, in the memory of one session, which alone
//! sees them. A bare name means one of them before a table of the database, as in PostgreSQL.
//!
//! `table` holds the rows of one, and what they must obey; the statements are in `statements/temporary`.

pub mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::sql::sqlparser::ast;
use parking_lot::Mutex;
use sql::ast::quoted;
use values::error::{Error, Result};

use crate::temporary::table::{Numbered, SavedRows, TemporaryTable};

/// The schema that temporary tables are in.
pub const TEMPORARY_SCHEMA: &str = "pg_temp";
/// The most temporary tables of a session.
const TABLES_MAX: usize = 1_000;
/// The most bytes of memory of all of them.
const BYTES_MAX: usize = 256 << 20;
/// What a table's name ends with where its rows are wanted with their numbers.
pub const NUMBERED: &str = "\u{1}numbered";

/// What the names of tables begin with that only one statement reads.
pub const HIDDEN: &str = "\u{1}rows";

/// A table that is there as long as a statement needs it.
pub struct HeldTable {
    tables: Arc<TemporaryTables>,
    name: String,
}

impl Drop for HeldTable {
    fn drop(&mut self) {
        self.tables.0.lock().remove(&self.name);
    }
}

/// The temporary tables of a session.
#[derive(Debug, Default)]
pub struct TemporaryTables(Mutex<BTreeMap<String, Arc<TemporaryTable>>>);

/// The temporary tables at one moment, which a rollback returns to.
#[derive(Clone, Debug)]
pub struct SavedTables(Vec<(Arc<TemporaryTable>, SavedRows)>);

impl TemporaryTables {
    pub fn save(&self) -> SavedTables {
        SavedTables(self.0.lock().values().map(|table| (Arc::clone(table), table.save())).collect())
    }

    pub fn restore(&self, saved: &SavedTables) {
        let mut tables = self.0.lock();
        tables.clear();
        for (table, rows) in &saved.0 {
            table.restore(rows);
            tables.insert(table.name().to_owned(), Arc::clone(table));
        }
    }

    /// Returns the table that a dotted name means.
    pub fn named(&self, name: &[String]) -> Option<Arc<TemporaryTable>> {
        match name {
            [table] => self.get(table),
            [schema, table] if schema == TEMPORARY_SCHEMA => self.get(table),
            _ => None,
        }
    }

    fn get(&self, name: &str) -> Option<Arc<TemporaryTable>> {
        self.0.lock().get(name).cloned()
    }

    /// Returns the tables that the user made.
    pub fn listed(&self) -> Vec<Arc<TemporaryTable>> {
        let tables = self.0.lock();
        let listed = tables.iter().filter(|(name, _)| !name.starts_with(HIDDEN));
        listed.map(|(_, table)| Arc::clone(table)).collect()
    }

    /// Refuses rows for which the session has no room.
    pub fn check_room(&self, bytes: usize) -> Result<()> {
        let held: usize = self.0.lock().values().map(|table| table.bytes()).sum();
        if held.saturating_add(bytes) <= BYTES_MAX {
            return Ok(());
        }
        let message = format!("temporary tables of a session take {BYTES_MAX} bytes at most");
        Err(Error::new("53200", message))
    }

    pub fn add(&self, name: &str, table: TemporaryTable) -> Result<()> {
        if name.starts_with("pg_") {
            let message = format!("name \"{name}\" is reserved: it begins with \"pg_\"");
            return Err(Error::new("42939", message));
        }
        let mut tables = self.0.lock();
        if tables.contains_key(name) {
            return Err(Error::new("42P07", format!("relation \"{name}\" already exists")));
        }
        if tables.len() >= TABLES_MAX {
            let message = format!("a session has {TABLES_MAX} temporary tables at most");
            return Err(Error::new("54000", message));
        }
        tables.insert(name.to_owned(), Arc::new(table));
        Ok(())
    }

    /// Keeps rows under a name that begins with [`HIDDEN`], until what is returned is dropped.
    pub fn hold(self: &Arc<Self>, name: &str, table: TemporaryTable) -> HeldTable {
        self.0.lock().insert(name.to_owned(), Arc::new(table));
        HeldTable { tables: Arc::clone(self), name: name.to_owned() }
    }

    /// Drops the table that a dotted name means. Returns whether there was one.
    pub fn remove(&self, name: &[String]) -> bool {
        let found = self.named(name).is_some();
        if let (true, Some(table)) = (found, name.last()) {
            self.0.lock().remove(table);
        }
        found
    }

    /// Returns whether there is one of a name.
    pub fn contains(&self, name: &str) -> bool {
        self.0.lock().contains_key(name)
    }

    /// Drops all.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

pub fn qualified(table: &str) -> ast::ObjectName {
    ast::ObjectName::from(vec![quoted(TEMPORARY_SCHEMA), quoted(table)])
}

pub fn alias_of(table: &str) -> ast::TableAlias {
    ast::TableAlias { explicit: true, name: quoted(table), columns: Vec::new(), at: None }
}

/// The temporary tables of a session, as a schema.
#[derive(Debug)]
pub(crate) struct TemporarySchema(pub(crate) Arc<TemporaryTables>);

#[async_trait]
impl SchemaProvider for TemporarySchema {
    fn table_names(&self) -> Vec<String> {
        self.0.0.lock().keys().filter(|name| !name.starts_with(HIDDEN)).cloned().collect()
    }

    async fn table(
        &self,
        name: &str,
    ) -> datafusion::common::Result<Option<Arc<dyn TableProvider>>> {
        if let Some(name) = name.strip_suffix(NUMBERED) {
            let table = self.0.get(name);
            return Ok(table.map(|table| Arc::new(Numbered(table)) as Arc<dyn TableProvider>));
        }
        Ok(self.0.get(name).map(|table| table as Arc<dyn TableProvider>))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.0.get(name.strip_suffix(NUMBERED).unwrap_or(name)).is_some()
    }
}
