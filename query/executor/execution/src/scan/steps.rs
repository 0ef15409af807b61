//! The steps of a scan of series for [`crate::widening`]: ranges at the newest or the oldest end of its times, or at both.
//!
//! The key may be a window of time. A window never starts after its rows, so every group that starts
//! within a range at the newest end is complete. Where all rows of many series reach the sort, storage
//! also drops those that cannot be among the first.

use std::future::ready;
use std::iter::successors;
use std::sync::Arc;

use cluster::TopTimes;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, TimestampNanosecondType};
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use expressions::functions::stored::to_stored;
use expressions::time_operations::time_of_window;
use futures::future::BoxFuture;
use model::TimeRange;
use model::schema::time_type;

use super::TskvScanExec;
use crate::plan_nodes::index_of;
use crate::widening::{GROWTH, Goal, Step, StepBound, SteppedScan};

/// The first range is meant to hold this many rows of each series, if they are aggregated, and of all of them.
const FIRST_ROWS_OF_SERIES: usize = 64;
const FIRST_ROWS_MIN: usize = 512;
/// The same below a filter or a join, where an attempt may fail.
const FIRST_FILTERED_ROWS_MIN: usize = 4_096;
/// The most rows that an attempt fetches from other nodes. More are left to the stages of the input.
const ROWS_ELSEWHERE_MAX: usize = 1 << 17;

impl SteppedScan for TskvScanExec {
    fn row_estimate(&self) -> Option<usize> {
        Some(self.rows_expected())
    }

    fn can_run_again(&self) -> bool {
        false
    }

    fn has_steps(&self, goal: &Goal) -> bool {
        let is_by_time = |keys: &Vec<PhysicalSortExpr>| {
            // The first rows of an ascending order could be of a window that goes on beyond the range.
            let is_descending = keys[0].options.descending;
            successors(Some(&keys[0].expr), |key| time_of_window(key).filter(|_| is_descending))
                .find_map(index_of)
                .is_some_and(|at| self.is_time(at))
        };
        // Seeks and statistics find the extremes of all rows sooner.
        let has_no_shortcut = goal.is_filtered && self.takes_row_filter();
        goal.orders.iter().all(is_by_time)
            // One end follows the other, and a grouping may rely on the order of the scan.
            && (goal.orders.len() == 1 || !goal.has_groups)
            && !self.is_small()
            && (!goal.is_of_extremes || has_no_shortcut)
    }

    fn step<'a>(&'a self, goal: &'a Goal, number: usize) -> BoxFuture<'a, Result<Option<Step>>> {
        Box::pin(ready(Ok(self.step_now(goal, number))))
    }

    fn explain_steps(&self, goal: &Goal) -> String {
        self.top_times(goal).map(|it| format!(": top_times={}", it.count)).unwrap_or_default()
    }
}

impl TskvScanExec {
    fn step_now(&self, goal: &Goal, number: usize) -> Option<Step> {
        let top_times = self.top_times(goal);
        let all = top_times.map(|_| TimeRange::ALL);
        let (mut ends, mut bounds) = (Vec::new(), Vec::<StepBound>::new());
        for is_descending in goal.orders.iter().map(|keys| keys[0].options.descending) {
            let range = self.step_ranges(goal, is_descending).into_iter().chain(all).nth(number)?;
            ends.push(self.within(range)?);
            let finals = match is_descending {
                true => TimeRange { max: i64::MAX, ..range },
                false => TimeRange { min: i64::MIN, ..range },
            };
            if Some(range) != all {
                bounds.push(Box::new(move |keys| count_within(&keys[0], finals)));
            }
        }
        let scan = match (ends.into_iter().reduce(Self::followed_by)?, top_times) {
            (scan, Some(wanted)) => scan.with_top_times(wanted),
            (scan, None) if scan.rows_elsewhere() <= ROWS_ELSEWHERE_MAX => scan,
            _ => return None,
        };
        Some(Step { scan: Arc::new(scan), bounds })
    }

    /// Appends another part of the same scan to each partition, which loses its order by that.
    fn followed_by(mut self, other: Self) -> Self {
        for (scans, more) in self.partitions.iter_mut().zip(other.partitions) {
            scans.extend(more);
        }
        self
    }

    /// Returns the rows that are needed, if their times alone tell.
    fn top_times(&self, goal: &Goal) -> Option<TopTimes> {
        let keys = &goal.orders[0];
        let sorts_all_rows =
            !goal.is_filtered && !goal.has_groups && index_of(&keys[0].expr).is_some();
        (sorts_all_rows && self.has_many_series()).then_some(TopTimes {
            count: goal.count,
            descending: keys[0].options.descending,
            with_ties: goal.with_ties || keys.len() > 1,
        })
    }

    /// Returns the ranges to try before all rows are read. None is longer than an eighth of all times.
    fn step_ranges(&self, goal: &Goal, is_descending: bool) -> Vec<TimeRange> {
        let of_series = match goal.has_groups {
            true => FIRST_ROWS_OF_SERIES,
            false => usize::from(self.top_times(goal).is_none()),
        };
        let rows_min = if goal.is_filtered { FIRST_FILTERED_ROWS_MIN } else { FIRST_ROWS_MIN };
        let wanted = (self.series() * of_series).max(rows_min);
        let parts = self.rows_expected() / wanted.max(2 * goal.count);
        let Some(all) = (parts >= GROWTH).then(|| self.times_held()).flatten() else {
            return Vec::new();
        };
        let range = |parts: usize| {
            let length = all.min.abs_diff(all.max) / parts as u64;
            match is_descending {
                true => TimeRange { min: all.max.saturating_sub_unsigned(length), ..all },
                false => TimeRange { max: all.min.saturating_add_unsigned(length), ..all },
            }
        };
        let parts = successors(Some(parts), |parts| Some(parts / GROWTH));
        parts.take_while(|parts| *parts >= GROWTH).map(range).collect()
    }
}

/// Counts the times, or the starts of windows, that lie within some stored times.
fn count_within(keys: &ArrayRef, times: TimeRange) -> Result<usize> {
    let keys = match keys.data_type() {
        DataType::Timestamp(..) => Arc::clone(keys),
        _ => to_stored(keys, &time_type())?,
    };
    let Some(keys) = keys.as_primitive_opt::<TimestampNanosecondType>() else { return Ok(0) };
    Ok(keys.iter().flatten().filter(|key| times.contains(*key)).count())
}
