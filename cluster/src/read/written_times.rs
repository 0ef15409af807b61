//! Finds the times of a table that were written since a mark, by halving them.

use std::collections::VecDeque;

use model::{DatabaseId, TableId, TimeRange};

use crate::error::Result;
use crate::read::without_series;
use crate::{Cluster, ReadFrom, ReadMark};

/// Halving ends when this many ranges are found.
const RANGES_MAX: usize = 16;
/// Ranges begin at whole seconds, which every type of time can name.
const GRAIN_NS: i64 = 1_000_000_000;

impl Cluster {
    /// Returns the mark that a scan of all rows of a table would get now.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub async fn mark(&self, database: DatabaseId, table: TableId) -> Result<ReadMark> {
        let request = without_series(table, TimeRange::ALL);
        Ok(self.scan(database, &request, ReadFrom::Leader).await?.mark)
    }

    /// Returns ranges, in order, that hold all rows which have changed since a mark. They begin at whole seconds.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub async fn written_times(&self, mark: &ReadMark) -> Result<Vec<TimeRange>> {
        let (mut open, mut found) = (VecDeque::from([mark.times]), Vec::new());
        while let Some(times) = open.pop_front() {
            if !mark.is_outdated_by(&self.mark_again(mark, times).await?, times) {
                continue;
            }
            let middle = times.min.midpoint(times.max);
            let middle = middle.saturating_sub(middle.rem_euclid(GRAIN_NS));
            if middle > times.min && open.len() + found.len() < RANGES_MAX {
                open.push_back(TimeRange { max: middle - 1, ..times });
                open.push_back(TimeRange { min: middle, ..times });
            } else {
                found.push(times);
            }
        }
        found.sort_unstable_by_key(|times| times.min);
        found.dedup_by(|next, last| {
            let follows = last.max + 1 == next.min;
            last.max = if follows { next.max } else { last.max };
            follows
        });
        Ok(found)
    }
}
