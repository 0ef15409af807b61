//! What the DDL of a cut means for a subscription: copies, warnings, or a stop.

use std::sync::Arc;

use feeds::definition::Format;
use feeds::position::CopyReason;
use meta::Catalog;
use model::{TableId, TableSchema, sqlstate};
use tokio::time::Instant;
use values::error::{Error, Result};

use super::Sender;
use crate::change::{Table, successor};
use crate::cuts::OpenCut;
use crate::shape::TableShape;

impl Sender {
    /// Lists the copies that a cut makes necessary, and warns of what no copy can mend.
    pub(super) async fn plan_copies(&mut self, cut: &OpenCut) -> Result<()> {
        if !Arc::ptr_eq(&cut.before, &cut.catalog) {
            self.follow_keyless_tables(&cut.catalog);
        }
        let mut warnings = self.missed_rows(cut);
        let selection = Arc::clone(&self.selection);
        let find =
            |id: &TableId| Table::select(&cut.catalog, cut.catalog.table_by_id(*id)?, &selection);
        let misses_deletes = self.options.deletes_rows && !self.options.deletes_ranges;
        for (id, reason) in &cut.findings.stale {
            self.position.copy_table(*id, *reason);
            if misses_deletes
                && *reason == CopyReason::Stale
                && let Some(table) = find(id)
            {
                let name = &table.shape.name;
                warnings
                    .push(format!("\"{name}\" is copied again, and deleted rows may stay there"));
            }
        }
        for table in cut.findings.renamed_keys.iter().filter_map(find) {
            if self.options.format == Format::Body {
                // The receiver finds the column by its id, which a rewrite would change.
                self.batch.enter(self.choice.shape(&table));
                self.gathered_at.get_or_insert_with(Instant::now);
            } else if self.options.deletes_ranges {
                self.position.copy_table(table.schema.id, CopyReason::Stale);
            } else {
                // A copy would double the rows.
                let name = &table.shape.name;
                warnings.push(format!("sent rows of \"{name}\" keep the old name of a key column"));
            }
        }
        for message in warnings {
            self.progress.warn(&message).await?;
        }
        Ok(())
    }

    /// Lists the ordinary tables without a key for a copy once they are sent.
    pub(super) fn follow_keyless_tables(&mut self, catalog: &Catalog) {
        if self.options.sends_row_ids && !self.position.has_row_ids {
            for table in catalog.relations(self.database) {
                if (self.selection)(catalog, table).is_some_and(|wanted| wanted.row_ids) {
                    self.position.copy_table(table.id, CopyReason::Stale);
                }
            }
        }
        self.position.has_row_ids = self.options.sends_row_ids;
    }

    /// Remembers which table the subscription names in a catalog.
    pub(super) fn find_named_table(&mut self, catalog: &Catalog) {
        let found = self
            .subscription
            .table
            .as_ref()
            .and_then(|name| catalog.sent_table(self.database, name));
        self.named_table = found.cloned().or(self.named_table.take());
    }

    /// Fails while the table or a column of the subscription is missing: it may have been renamed.
    /// The last changes of a table that was dropped are sent.
    pub(super) fn check_names(&self) -> Result<()> {
        let Some(name) = &self.subscription.table else { return Ok(()) };
        let catalog = self.session.catalog();
        let dropped =
            self.named_table.as_ref().filter(|table| successor(&catalog, table).is_none());
        let shape =
            catalog.sent_table(self.database, name).or(dropped).map(|table| TableShape::of(table));
        if shape.is_some_and(|shape| {
            self.subscription.columns.iter().all(|name| shape.column(name).is_some())
        }) {
            return Ok(());
        }
        let message = format!("table \"{name}\" or one of the listed columns does not exist");
        Err(Error::new(sqlstate::UNDEFINED_OBJECT, message)
            .hint("give the new name by ALTER SUBSCRIPTION"))
    }

    /// Returns a warning for each table that loses rows before a pending copy has them.
    fn missed_rows(&self, cut: &OpenCut) -> Vec<String> {
        if cut.findings.trimmed.is_empty() && Arc::ptr_eq(&cut.before, &cut.catalog) {
            return Vec::new();
        }
        let loses_rows = |table: &TableSchema| {
            cut.findings.trimmed.contains(&table.id) || successor(&cut.catalog, table).is_none()
        };
        cut.before
            .relations(self.database)
            .filter(|table| self.position.will_copy(table.id) && loses_rows(table))
            .filter_map(|table| Table::select(&cut.before, table, &self.selection))
            .map(|table| {
                format!(
                    "rows of \"{}\" were removed before its copy was complete",
                    table.shape.name
                )
            })
            .collect()
    }
}
