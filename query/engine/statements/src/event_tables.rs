//! Creates the hypertables in which a protocol stores events, such as log records.
//!
//! As with line protocol, the privilege to write to the database is enough. Invariant: such a table
//! has no key, because two events of one instant are two rows.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use sql::fragment::Fragment;
use sql::statement::ordinary::Ddl;
use sql::statement::{Definition, Statement};
use values::error::{Error, Result};

use crate::ddl::ordinary::{apply_ddl_needing, in_transaction};

/// The definition of a table of events.
#[derive(Clone, Copy, Debug)]
pub struct EventTable {
    /// The column after `time`: a string that names the series.
    pub tag: &'static str,
    /// The names and SQL types of the other columns.
    pub fields: &'static [(&'static str, &'static str)],
    /// The field that has an index.
    pub indexed: &'static str,
}

impl EventTable {
    /// Creates the table in the session's database if it is missing, and checks that it takes events.
    ///
    /// # Errors
    /// 42501; 42809 for a table of another kind or with a key; 42703 if it lacks a column.
    pub fn ensure<'a>(
        &'a self,
        session: &'a Arc<Session>,
        name: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let database = session.user_database(&session.database_name())?;
            let name = [name.to_owned()];
            let found = session.relation_named(&name);
            let table = found.as_ref().map(|table| table.id);
            session.check(Need::insert(Object { database: database.id, table }))?;
            if let Some(table) = found {
                return self.check(&table);
            }
            if database.options.strict_write {
                let message = format!("relation \"{}\" does not exist", name[0]);
                return Err(Error::new(sqlstate::UNDEFINED_TABLE, message)
                    .hint("the database has STRICT_WRITE: tables and columns are made by SQL"));
            }
            let create = || -> BoxFuture<'_, _> { Box::pin(self.create(session, &name[0])) };
            let Err(error) = in_transaction(session, &name, create).await else { return Ok(()) };
            // Another sender may have been quicker.
            session.database().meta().refresh().await;
            session.relation_named(&name).map_or(Err(error), |table| self.check(&table))
        })
    }

    async fn create(&self, session: &Arc<Session>, name: &str) -> Result<()> {
        let column = |&(name, sql_type): &(&str, &'static str)| {
            Fragment::fill("{0} {1}", &[&Fragment::name(name), &Fragment::sql(sql_type)])
        };
        let (name, fields) =
            (Fragment::name(name), Fragment::join(", ", self.fields.iter().map(column)));
        let table = Fragment::fill(
            "CREATE TABLE {0} (time timestamptz NOT NULL, {1} text, {2}) \
             WITH (tsdb.hypertable, tsdb.segmentby = {3})",
            &[&name, &Fragment::name(self.tag), &fields, &Fragment::text(self.tag)],
        );
        let index =
            Fragment::fill("CREATE INDEX ON {0} ({1})", &[&name, &Fragment::name(self.indexed)]);
        for sql in [table, index] {
            let other = || Error::internal("a generated definition is of another kind");
            let Statement::Definition(definition) = sql.statement()? else { return Err(other()) };
            let ddl = match *definition {
                Definition::CreateTable(new) => {
                    Ddl::CreateHypertable(new.table, new.hypertable.ok_or_else(other)?)
                }
                Definition::Ordinary(ddl) => ddl,
                _ => return Err(other()),
            };
            apply_ddl_needing(session, &ddl, Need::Write).await?;
        }
        Ok(())
    }

    fn check(&self, table: &TableSchema) -> Result<()> {
        const REMEDY: &str = "rename or drop the table, or name another one in the header table";
        if table.hypertable().is_none_or(|table| table.unique_indexes().next().is_some()) {
            let message = format!("\"{}\" is not a hypertable without a key", table.name);
            return Err(Error::new(sqlstate::WRONG_OBJECT_TYPE, message).hint(REMEDY));
        }
        let mut names = self.fields.iter().map(|(name, _)| *name).chain([self.tag]);
        let Some(missing) = names.find(|name| table.column(name).is_none()) else { return Ok(()) };
        let message = format!("column \"{missing}\" of relation \"{}\" does not exist", table.name);
        Err(Error::new(sqlstate::UNDEFINED_COLUMN, message).hint(REMEDY))
    }
}
