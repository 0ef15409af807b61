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
/// A range takes a query and a commit, so a table gets one for so many of its rows, or else a few.
const ROWS_OF_RANGE: usize = 32_768;
const RANGES_MIN: usize = 16;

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
        let mut pause = POLL_INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            let begun = tokio::time::Instant::now();
            if let Err(error) = self.ask(RANGES_MAX).await {
                return error;
            }
            // Asking must leave most of the time to the copy.
            pause = POLL_INTERVAL.max(begun.elapsed() * 4);
        }
    }

    /// Returns ranges, in order, with all that was written since the last call to a table of so many rows.
    pub async fn take(&mut self, table_rows: usize) -> Result<Vec<TimeRange>> {
        let most = (table_rows / ROWS_OF_RANGE).clamp(RANGES_MIN, RANGES_MAX);
        self.ask(most).await.map(|()| std::mem::take(&mut self.ranges))
    }

    /// Returns the mark until which it knows all writes.
    pub fn into_mark(self) -> ReadMark {
        self.mark
    }

    async fn ask(&mut self, ranges_max: usize) -> Result<()> {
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
            if self.ranges.len() <= ranges_max {
                break;
            }
        }
        Ok(())
    }
}
