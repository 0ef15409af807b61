//! Finds the times of a table that were written since a mark, by halving them.

use std::collections::{BTreeSet, VecDeque};

use futures::future::try_join_all;
use model::time::DAY_NS;
use model::{DatabaseId, TableId, TimeRange};

use crate::error::Result;
use crate::read::without_series;
use crate::{Cluster, ReadFrom, ReadMark};

/// Halving ends when this many ranges are found.
const RANGES_MAX: usize = 16;
/// Ranges begin at whole seconds, which every type of time can name.
const GRAIN_NS: i64 = 1_000_000_000;
/// After this many questions about a bucket, its remaining days count as written.
const PROBES_MAX: usize = 128;
/// So many of them are asked together, because each waits for the leaders.
const PROBES_AT_ONCE: usize = 32;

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

    /// Returns the days since 1970, in UTC, whose rows may have changed between two marks of all
    /// rows of a table. Without an earlier mark these are the days of all buckets.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub async fn written_days(
        &self,
        since: Option<&ReadMark>,
        now: &ReadMark,
    ) -> Result<BTreeSet<i64>> {
        let days_of =
            |times: TimeRange| times.min.div_euclid(DAY_NS)..=times.max.div_euclid(DAY_NS);
        let Some(since) = since else {
            return Ok(now.sets.iter().flat_map(|set| days_of(set.times)).collect());
        };
        // A log is shorter than before if an older copy of the data directory was put back.
        let gone = since.sets.iter().filter(|set| now.applied(set.id) < Some(set.seen.applied));
        let mut days: BTreeSet<i64> = gone.flat_map(|set| days_of(set.times)).collect();
        let written =
            now.sets.iter().filter(|set| set.seen.changed > since.applied(set.id).unwrap_or(0));
        let mut buckets: Vec<TimeRange> = written.map(|set| set.times).collect();
        buckets.dedup();
        for bucket in buckets {
            let (mut open, mut probes_left) = (VecDeque::from([bucket]), PROBES_MAX);
            while let count @ 1.. = open.len().min(probes_left).min(PROBES_AT_ONCE) {
                probes_left -= count;
                let asked: Vec<TimeRange> = open.drain(..count).collect();
                let probes: Vec<_> =
                    asked.iter().map(|times| self.mark_again(since, *times)).collect();
                let marks = try_join_all(probes).await?;
                for (times, mark) in asked.into_iter().zip(marks) {
                    if !since.is_outdated_by(&mark, times) {
                        continue;
                    }
                    let (first, last) = days_of(times).into_inner();
                    if first == last {
                        days.insert(first);
                        continue;
                    }
                    let middle = (first + (last - first + 1) / 2) * DAY_NS;
                    open.extend([
                        TimeRange { max: middle - 1, ..times },
                        TimeRange { min: middle, ..times },
                    ]);
                }
            }
            days.extend(open.into_iter().flat_map(days_of));
        }
        Ok(days)
    }
}
