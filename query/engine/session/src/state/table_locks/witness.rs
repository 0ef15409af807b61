//! The rows of a table before a migration copies them.
//!
//! A node that is cut off from the keeper writes without table locks, and so does the delivery of a
//! queued write. The keeper cannot know of that, so the commit checks it where the rows are stored.

use std::sync::Arc;

use cluster::{Condition, KeyRange, TableSnapshot, fence_key};
use execution::storage_error::storage_error;
use execution::table::context::{OpenedScan, ScanObserver};
use model::{TableId, TableSchema, TimeRange};
use ordinary_tables::access::Access;
use ordinary_tables::key::space_prefix;
use values::error::Result;

use crate::state::Session;

/// What tells whether a table was written since.
#[derive(Clone, Debug)]
pub(super) enum Witness {
    /// The table is gone, or there is no other node.
    Unneeded,
    Series(OpenedScan),
    Ordinary(Arc<TableSchema>, TableSnapshot),
}

impl Witness {
    pub(super) async fn take(session: &Session, table: TableId) -> Result<Self> {
        let (cluster, catalog) = (session.database.cluster(), session.database.catalog());
        let Some(schema) = catalog.table_by_id(table).filter(|_| catalog.nodes().count() > 1)
        else {
            return Ok(Self::Unneeded);
        };
        let database = schema.database;
        if schema.is_series() {
            let mark = Some(cluster.mark(database, table).await.map_err(storage_error)?);
            return Ok(Self::Series(OpenedScan { database, table, times: TimeRange::ALL, mark }));
        }
        let snapshot = cluster.table_snapshot(database, None).await.map_err(storage_error)?;
        Ok(Self::Ordinary(Arc::clone(schema), snapshot))
    }

    /// Makes the commit fail if the rows have changed.
    pub(super) async fn require_unchanged(&self, session: &Session) -> Result<()> {
        match self {
            Self::Unneeded => {}
            Self::Series(scan) => {
                session.transaction.lock().checks.unrepeatable.opened(scan.clone())
            }
            Self::Ordinary(table, snapshot) => {
                let Some((own, changes)) = table.ordinary().zip(session.row_changes()) else {
                    return Ok(());
                };
                let fence = [fence_key(table.id)];
                if !changes.depends_on(table.database, &KeyRange::key(&fence[0])) {
                    let value = snapshot.get(&fence).await.map_err(storage_error)?.pop().flatten();
                    changes
                        .depend_on(table.database, Condition::key(&fence[0], value.as_deref()))?;
                }
                // Each page that is read becomes a condition.
                let rows = KeyRange::prefix(&space_prefix(table.id, own.rows));
                let mut pages = Access::of(table.database, snapshot.clone(), changes).cursor(&rows);
                while pages.next_page().await?.is_some() {}
            }
        }
        Ok(())
    }
}
