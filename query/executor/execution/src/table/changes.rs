//! What a table tells those who keep results of its rows: which times have changed, and which are hidden.

use cluster::{Positions, TableChanges};
use datafusion::common::Result;
use model::TimeRange;

use crate::storage_error::storage_error;
use crate::table::context::StoredRows;
use crate::table::{ReadOptions, ReadTable, TskvTable};

impl TskvTable {
    /// Returns the changes of the buckets of some times. For a transaction, that counts as a read of these times.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn changes_since(
        &self,
        times: TimeRange,
        since: &Positions,
        options: &ReadOptions,
    ) -> Result<TableChanges> {
        let table = (self.table.database.id, self.table.table.id);
        let changes = self.cluster.changes_since(table, times, since, options.for_cluster());
        let changes = changes.await.map_err(storage_error)?;
        options.tell_transaction(table, times, &changes.mark);
        Ok(changes)
    }

    /// Keeps the snapshots of other nodes for scans that the statement opens later.
    pub fn keep_snapshots(&self, options: &ReadOptions) {
        if let Some(context) = &options.context {
            context.view.expect_late_scans(self.table.database.tenant);
        }
    }

    /// Returns the table with the expired rows that are still stored, and without downsampled states.
    #[must_use]
    pub fn with_hidden_rows(mut self) -> Self {
        self.table.reads_hidden = true;
        self
    }

    /// Returns the time from which a query sees all stored rows.
    pub fn visible_from(&self, options: &ReadOptions) -> i64 {
        match self.table.reads_expired(options) {
            true => i64::MIN,
            false => {
                self.table.database.visible_from(self.table.table.id, self.cluster.old_by_ns())
            }
        }
    }

    /// Returns the last time at which a query may find no rows, or downsampled ones, because they have expired.
    pub fn hidden_until(&self, options: &ReadOptions) -> Option<i64> {
        if !self.may_have_history() || self.table.reads_expired(options) {
            return None;
        }
        let ReadTable { database, table, .. } = &self.table;
        let buckets = self.cluster.catalog().buckets(database.id, TimeRange::ALL);
        let thin =
            buckets.iter().rfind(|bucket| bucket.thin.is_some()).map(|bucket| bucket.times.max);
        thin.max(database.visible_from(table.id, self.cluster.old_by_ns()).checked_sub(1))
    }
}

impl ReadTable {
    pub(super) fn reads_expired(&self, options: &ReadOptions) -> bool {
        self.stored_rows(options) != StoredRows::Visible
    }

    pub(super) fn stored_rows(&self, options: &ReadOptions) -> StoredRows {
        match &options.context {
            _ if self.reads_hidden => StoredRows::All,
            Some(context) => context.stored_rows,
            None => StoredRows::Visible,
        }
    }
}
