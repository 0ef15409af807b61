//! Tells whether a table was written since it was read, so that a commit need not read it again.

use futures::future::BoxFuture;
use model::{DatabaseId, ReplicaSetId, TableId, TimeRange};
use serde::{Deserialize, Serialize};
use tskv::SeenCommits;

use crate::error::Result;
use crate::read::without_series;
use crate::{Cluster, ReadFrom};

/// The log positions at which the scans of a table were pinned.
// FORMAT: docs/formats/iceberg.md, v1
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadMark {
    pub(crate) database: DatabaseId,
    pub(crate) table: TableId,
    pub(crate) times: TimeRange,
    pub(crate) sets: Vec<MarkedSet>,
}

// FORMAT: docs/formats/iceberg.md, v1
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MarkedSet {
    pub(crate) id: ReplicaSetId,
    /// The times of its bucket.
    pub(crate) times: TimeRange,
    pub(crate) seen: SeenCommits,
}

impl Cluster {
    /// Returns whether the table may have changed in any bucket that the marked scans would read now.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn written_since<'a>(&'a self, mark: &'a ReadMark) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            Ok(mark.is_outdated_by(&self.mark_again(mark, mark.times).await?, mark.times))
        })
    }

    /// Returns the mark that scans of the same table would get now for some times.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn mark_again<'a>(
        &'a self,
        mark: &'a ReadMark,
        times: TimeRange,
    ) -> BoxFuture<'a, Result<ReadMark>> {
        Box::pin(async move {
            let request = without_series(mark.table, times);
            Ok(self.scan(mark.database, &request, ReadFrom::Leader).await?.mark)
        })
    }
}

impl ReadMark {
    /// Returns the same positions as the earlier mark of another table of the database.
    #[must_use]
    pub fn of_table(&self, table: TableId) -> Self {
        Self { table, ..self.clone() }
    }

    /// Returns whether rows within some times may have changed until a later mark. Both marks must cover these times.
    pub fn is_outdated_by(&self, now: &Self, times: TimeRange) -> bool {
        let within = |set: &&MarkedSet| set.times.overlaps(&times);
        let is_dropped = self.sets.iter().filter(within).any(|set| now.applied(set.id).is_none());
        let mut sets = now.sets.iter().filter(within);
        is_dropped || sets.any(|set| set.seen.changed > self.applied(set.id).unwrap_or(0))
    }

    pub(super) fn applied(&self, id: ReplicaSetId) -> Option<u64> {
        self.sets.iter().find(|set| set.id == id).map(|set| set.seen.applied)
    }
}
