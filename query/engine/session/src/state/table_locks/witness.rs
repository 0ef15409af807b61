//! The rows of a table when LOCK TABLE has closed it to writers, or before a migration copies them.
//!
//! A node that is cut off from the keeper writes without table locks, and so does the delivery of a
//! queued write. The keeper cannot know of that, so the commit checks it where the rows are stored.

use std::collections::HashSet;
use std::sync::Arc;

use cluster::{Condition, KeyRange, TableSnapshot, fence_key};
use execution::storage_error::storage_error;
use execution::table::context::{OpenedScan, ScanObserver};
use model::{TableId, TableSchema, TimeRange};
use ordinary_tables::access::Access;
use ordinary_tables::key::space_prefix;
use values::error::Result;

use crate::state::Session;

/// The conditions of a commit cover an ordinary table up to this size, whatever its versions say.
const SMALL_TABLE_ENTRIES_MAX: u64 = 8_192;

/// How much of a large ordinary table becomes conditions of the commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coverage {
    /// All rows. That reads the table, and each replica reads it again.
    AllRows,
    /// The segments that have a new version when COMMIT begins. A write during the commit itself
    /// is noticed only there, and in the rows that the transaction has written or locked.
    ChangedSegments,
}

/// What tells whether a table was written since.
#[derive(Clone, Debug)]
pub(super) enum Witness {
    /// The table is gone, or there is no other node.
    Unneeded,
    Series(OpenedScan),
    Ordinary(Arc<TableSchema>, TableSnapshot),
}

impl Witness {
    pub(super) async fn take(session: &Session, object_id: TableId) -> Result<Self> {
        let (cluster, catalog) = (session.database.cluster(), session.database.catalog());
        // The table may have been rewritten while the session waited for its lock.
        let table = catalog.storage_id(object_id);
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
    pub(super) async fn require_unchanged(
        &self,
        session: &Session,
        coverage: Coverage,
    ) -> Result<()> {
        match self {
            Self::Unneeded => {}
            Self::Series(scan) => {
                session.transaction.lock().checks.unrepeatable.opened(scan.clone())
            }
            Self::Ordinary(table, snapshot) => {
                let Some((own, changes)) = table.ordinary().zip(session.row_changes()) else {
                    return Ok(());
                };
                let rows = KeyRange::prefix(&space_prefix(table.id, own.rows));
                let (fence_source, ranges) = match coverage {
                    Coverage::AllRows => (snapshot.clone(), vec![rows]),
                    // The fence is read now, because SHARE lets others create an index.
                    Coverage::ChangedSegments => {
                        let present =
                            session.database.cluster().table_snapshot(table.database, None);
                        let present = present.await.map_err(storage_error)?;
                        let ranges = suspect_ranges(snapshot, &present, rows).await?;
                        (present, ranges)
                    }
                };
                let fence = [fence_key(table.id)];
                if !changes.depends_on(table.database, &KeyRange::key(&fence[0])) {
                    let value =
                        fence_source.get(&fence).await.map_err(storage_error)?.pop().flatten();
                    changes
                        .depend_on(table.database, Condition::key(&fence[0], value.as_deref()))?;
                }
                // Each page that is read becomes a condition.
                let access = Access::of(table.database, snapshot.clone(), changes);
                for range in &ranges {
                    let mut pages = access.cursor(range);
                    while pages.next_page().await?.is_some() {}
                }
            }
        }
        Ok(())
    }
}

/// Returns the ranges of `rows` that may differ between two snapshots, or all of a small table.
async fn suspect_ranges(
    earlier: &TableSnapshot,
    present: &TableSnapshot,
    rows: KeyRange,
) -> Result<Vec<KeyRange>> {
    let mut segments = earlier.segments(&rows).await.map_err(storage_error)?;
    if segments.iter().map(|segment| segment.entries).sum::<u64>() <= SMALL_TABLE_ENTRIES_MAX {
        return Ok(vec![rows]);
    }
    let present_segments = present.segments(&rows).await.map_err(storage_error)?;
    let versions: HashSet<u128> = present_segments.iter().map(|segment| segment.version).collect();
    segments.retain(|segment| !versions.contains(&segment.version));
    Ok(segments.into_iter().map(|segment| segment.range).collect())
}
