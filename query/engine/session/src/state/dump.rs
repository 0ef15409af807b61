//! What the transaction of `pg_dump` reads of the tables below materialized views.
//!
//! Invariant: a dump that succeeds has each row once, in its table or in the sealed states.

use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use meta::View;
use model::{TableSchema, sqlstate};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::transaction::compound::tables_read;

impl Session {
    /// Returns whether this is a dump, and a view needs the hidden rows of a table.
    pub(crate) fn dumps_hidden_rows(&self, table: &TableSchema) -> bool {
        let is_dump = self.transaction.lock().dump_catalog.is_some();
        is_dump && self.needs_hidden_rows(table)
    }

    /// Fails the query of a dump if a view that the dump could not lock has sealed rows of its tables.
    /// Its scans must be confirmed, because only then the catalog has all commits that they see.
    pub(crate) fn check_dump(&self, query: &Statement) -> Result<()> {
        let Some(then) = self.transaction.lock().dump_catalog.clone() else { return Ok(()) };
        let Statement::Statement(query) = query else { return Ok(()) };
        let ast::Statement::Query(query) = &**query else { return Ok(()) };
        let now = self.catalog();
        let has_sealed = |view: &View| match then.view_by_id(view.id) {
            Some(old) => {
                then.is_read_only() && then.sealed_edits_count(old) != now.sealed_edits_count(view)
            }
            None => now.sealed_edits_count(view) > 0,
        };
        for table in tables_read(self, query)? {
            let views = match table.is_series() {
                true => self.outliving_views(table.id),
                false => Vec::from_iter(now.view_kept_in(&table).cloned()),
            };
            if let Some(name) = views.iter().find(|one| has_sealed(one)).map(|one| &one.name) {
                let message =
                    format!("materialized view \"{name}\" has sealed rows since the dump began");
                return Err(Error::new(sqlstate::SERIALIZATION_FAILURE, message).hint(
                    "dump again, on the primary or between two runs of retention, or take a backup",
                ));
            }
        }
        Ok(())
    }
}
