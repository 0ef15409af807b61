//! Follows which times of a series table are written while it is copied.
//!
//! A vnode remembers only a few ranges, and widens them as more come. Asked once after a long copy,
//! it would name nearly all times for a few late rows. So it is asked often.

use std::time::Duration;

use cluster::{Cluster, Error, ReadMark, Result};
use model::{DatabaseId, TableId, TimeRange};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Beyond so many ranges, the closest ones are joined.
const RANGES_MAX: usize = 4_096;

/// The times that were written until a mark, and have not been taken yet.
pub struct WrittenTimes<'a> {
    cluster: &'a Cluster,
    database: DatabaseId,
    table: TableId,
    mark: ReadMark,
    ranges: Vec<TimeRange>,
}

impl<'a> WrittenTimes<'a> {
    /// Starts with the writes from now on.
    pub async fn begin(cluster: &'a Cluster, database: DatabaseId, table: TableId) -> Result<Self> {
        Ok(Self {
            cluster,
            database,
            table,
            mark: cluster.mark(database, table).await?,
            ranges: Vec::new(),
        })
    }

    /// Gathers times until it is dropped, or fails.
    pub async fn follow(&mut self) -> Error {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Err(error) = self.ask().await {
                return error;
            }
        }
    }

    /// Returns the ranges that were written since the last call, in order.
    pub async fn take(&mut self) -> Result<Vec<TimeRange>> {
        self.ask().await.map(|()| std::mem::take(&mut self.ranges))
    }

    /// Returns the mark until which it knows all writes.
    pub fn into_mark(self) -> ReadMark {
        self.mark
    }

    async fn ask(&mut self) -> Result<()> {
        let next = self.cluster.mark(self.database, self.table).await?;
        self.ranges.extend(self.cluster.written_times(&self.mark).await?);
        self.mark = next;
        self.ranges.sort_unstable_by_key(|times| times.min);
        for gap_ns in (0..i64::BITS - 1).map(|bits| 1 << bits) {
            self.ranges.dedup_by(|next, last| {
                let is_near = next.min <= last.max.saturating_add(gap_ns);
                if is_near {
                    *last = last.hull(next);
                }
                is_near
            });
            if self.ranges.len() <= RANGES_MAX {
                break;
            }
        }
        Ok(())
    }
}
