//! Finds the objects that dotted names mean, along the search path. It checks no privilege on them.

use std::sync::Arc;

use datafusion::catalog::CatalogProviderList;
use execution::table::BoundValues;
use expressions::functions::postgres::quoted_ident;
use meta::{Database, DatabaseTerms, TEMPORARY_SCHEMA};
use model::TableSchema;
use model::routine::Routine;
use model::sqlstate::INVALID_SCHEMA_NAME;
use runtime::access::{Need, Object, check};
use sql::parser::PG_CATALOG;
use values::error::{Error, Result, nearest};

use crate::state::Session;

impl Session {
    /// Returns the row type of rows that the statement holds under a name, if they are those of a table.
    pub(crate) fn held_row_type(&self, name: &str) -> Option<i32> {
        self.held_rows.row_type(name)
    }

    /// Returns the database of what has no search path, such as PromQL and SHOW TABLES.
    pub fn database_name(&self) -> String {
        let current = self.system.search_path().lasting().next().map(str::to_owned);
        current.unwrap_or_else(|| self.settings.lock().first_database())
    }

    /// Finds a table of any kind, or a sequence.
    pub fn relation_named(&self, name: &[String]) -> Option<Arc<TableSchema>> {
        let ((database, table), catalog) = (self.locate(name).ok()?, self.catalog());
        catalog.relation(catalog.schema(self.identity.tenant, &database)?.id, table).cloned()
    }

    /// Splits the name of an existing relation or index. A bare name that nothing has gets a
    /// schema that was searched, so that the caller finds it missing there.
    pub fn locate<'a>(&self, name: &'a [String]) -> Result<(String, &'a str)> {
        match name {
            [bare] => Ok((self.schema_of_relation(bare), bare)),
            _ => self.split_table(name),
        }
    }

    /// Returns whether a dotted name means a temporary object.
    pub fn is_temporary(&self, name: &[String]) -> bool {
        match name {
            [bare] => {
                self.temporary.contains(bare) && self.schema_of_relation(bare) == TEMPORARY_SCHEMA
            }
            _ => name.iter().nth_back(1).is_some_and(|schema| schema == TEMPORARY_SCHEMA),
        }
    }

    /// Finds a database of the tenant, or that of the session's temporary objects.
    pub fn schema(&self, name: &str) -> Result<Arc<Database>> {
        if name == TEMPORARY_SCHEMA && self.temporary.is_empty() {
            self.open_temporary();
        }
        self.catalog()
            .schema(self.identity.tenant, name)
            .cloned()
            .map_or_else(|| self.user_database(name), Ok)
    }

    /// Finds a user table by its dotted name.
    pub fn user_table(&self, name: &[String]) -> Result<(Arc<Database>, Arc<TableSchema>)> {
        let (database, table) = self.locate(name)?;
        let database = self.schema(&database)?;
        let catalog = self.catalog();
        if let Some(found) = catalog.table(database.id, table) {
            return Ok((database, Arc::clone(found)));
        }
        if let Some(view) = catalog.view(database.id, table) {
            let what = if view.external { "an external table" } else { "a view" };
            let message = format!("\"{table}\" is {what}, which is read only");
            return Err(Error::new("42809", message));
        }
        if let Some(other) = catalog.relation(database.id, table) {
            let what = if other.sequence().is_some() { "a sequence" } else { "an ordinary table" };
            return Err(Error::new("42809", format!("\"{table}\" is {what}, not a series table")));
        }
        let error = Error::new("42P01", format!("relation \"{}\" does not exist", name.join(".")));
        let names = catalog.relations(database.id).map(|table| table.name.as_str());
        Err(Error { hint: self.hint_of_missing(table, names), ..error })
    }

    /// Names the table that may be meant: a namesake that the user may read elsewhere, or else a similar neighbour.
    pub(crate) fn hint_of_missing<'a>(
        &self,
        name: &str,
        neighbours: impl Iterator<Item = &'a str>,
    ) -> Option<String> {
        let catalog = self.catalog();
        let elsewhere = catalog.databases(self.identity.tenant).find(|database| {
            let table = catalog.relation(database.id, name);
            table.is_some_and(|one| {
                check(&catalog, self.identity, Need::Read(Object::table(database.id, one.id)))
                    .is_ok()
            })
        });
        match elsewhere {
            Some(database) => Some(format!(
                "there is a table {}.{}",
                quoted_ident(&database.name),
                quoted_ident(name)
            )),
            None => nearest(name, neighbours).map(|near| format!("perhaps you meant \"{near}\"")),
        }
    }

    /// Splits the name of a new object into database and object; another tenant's does not exist.
    pub fn split_table<'a>(&self, name: &'a [String]) -> Result<(String, &'a str)> {
        match name {
            [table] => Ok((self.schema_of_new_objects()?, table)),
            [database, table] => Ok((database.clone(), table)),
            [tenant, database, table] if self.tenant_names().contains(tenant) => {
                Ok((database.clone(), table))
            }
            [tenant, _, _] => {
                Err(Error::new("3D000", format!("tenant \"{tenant}\" does not exist")))
            }
            _ => Err(Error::syntax(format!("improper qualified name: {}", name.join(".")))),
        }
    }

    /// Finds a database of the tenant.
    pub fn user_database(&self, name: &str) -> Result<Arc<Database>> {
        let catalog = self.catalog();
        if let Some(found) = catalog.database(self.identity.tenant, name) {
            return Ok(Arc::clone(found));
        }
        let DatabaseTerms { tenant: outer, database: inner, .. } =
            catalog.database_terms(self.identity.tenant);
        let error = Error::new("3F000", format!("{inner} \"{name}\" does not exist"));
        let names = catalog.databases(self.identity.tenant).map(|one| one.name.as_str());
        Err(match nearest(name, names) {
            _ if name == self.tenant_name() => {
                let own = self.database_name();
                error.hint(format!(
                    "\"{name}\" is the {outer}; the current {inner} within it is \"{own}\""
                ))
            }
            Some(near) => error.hint(format!("perhaps you meant \"{near}\"")),
            None => error,
        })
    }

    /// Returns the users' functions that a dotted name may mean, each with its database. One hides
    /// those with the same inputs that come later in the search path.
    pub fn routines_named(&self, name: &[String]) -> Vec<(Arc<Database>, Routine)> {
        let mut found: Vec<(_, Routine)> = Vec::new();
        for database in self.databases_searched(name) {
            for routine in database.routines.iter().filter(|one| Some(&one.name) == name.last()) {
                if found.iter().all(|(_, other)| other.input_types() != routine.input_types()) {
                    found.push((Arc::clone(&database), routine.clone()));
                }
            }
        }
        found
    }

    /// Returns the database of the enum that a dotted name means.
    pub fn database_of_enum(&self, name: &[String]) -> Option<Arc<Database>> {
        let mut searched = self.databases_searched(name).into_iter();
        searched.find(|database| database.enums.iter().any(|one| Some(&one.name) == name.last()))
    }

    /// Returns the databases that may have the function, type or constraint of a dotted name.
    pub(crate) fn databases_searched(&self, name: &[String]) -> Vec<Arc<Database>> {
        let catalog = self.catalog();
        let find = |schema: &str| catalog.schema(self.identity.tenant, schema).cloned();
        match name {
            [_] => self.system.search_path().lasting().filter_map(find).collect(),
            _ => self.split_table(name).iter().filter_map(|(schema, _)| find(schema)).collect(),
        }
    }

    fn schema_of_relation(&self, name: &str) -> String {
        let path = self.system.search_path();
        let mut all = path.searched().filter(|schema| self.has_relation(schema, name));
        let found = match all.next() {
            Some(PG_CATALOG) if name == catalog::pg_catalog::statistics::STATEMENTS => {
                all.next().or(Some(PG_CATALOG))
            }
            found => found,
        };
        // Even the empty path searches `pg_temp`.
        let first = || path.lasting().find(|one| *one != PG_CATALOG).unwrap_or(TEMPORARY_SCHEMA);
        found.unwrap_or_else(first).to_owned()
    }

    /// Returns whether a schema has a table, a view, a sequence or an index of a name.
    pub fn has_relation(&self, schema: &str, name: &str) -> bool {
        let catalog = match schema {
            TEMPORARY_SCHEMA => return self.temporary.contains(name),
            PG_CATALOG if !name.starts_with("pg_") => return false,
            _ => self.catalog(),
        };
        let Some(database) = catalog.database(self.identity.tenant, schema) else {
            let tenant = self.catalogs(&BoundValues::default()).catalog(&self.tenant);
            return tenant
                .and_then(|all| all.schema(schema))
                .is_some_and(|one| one.table_exist(name));
        };
        catalog.relation(database.id, name).is_some()
            || catalog.table_of_index(database.id, name).is_some()
            || catalog.view(database.id, name).is_some()
    }

    fn schema_of_new_objects(&self) -> Result<String> {
        let first = self.system.search_path().current().map(str::to_owned);
        if first.as_deref() == Some(TEMPORARY_SCHEMA) {
            let error = Error::unsupported("a new object while search_path begins with pg_temp");
            return Err(error.hint("write TEMP, or name its schema"));
        }
        first.ok_or_else(|| {
            Error::new(INVALID_SCHEMA_NAME, "no schema has been selected to create in")
                .hint("name its schema, or put one that exists into search_path")
        })
    }
}
