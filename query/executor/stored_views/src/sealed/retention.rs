//! Removes sealed windows, for the retention or the `ttl` of a view.
//!
//! Invariant: a window goes whole or not at all. So one that still has rows in the source stays.

use std::collections::BTreeSet;

use datafusion::arrow::array::{BooleanArray, Int64Array};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::record_batch::RecordBatch;
use futures::TryStreamExt;
use model::TimeRange;
use values::error::Result;

use super::Sealed;
use super::edges::has_edges;
use super::table::{Edit, Entry, Kind};
use crate::window::numbers;

/// One call removes at most so many ranges of windows.
const RANGES_MAX: usize = 64;

impl Sealed {
    /// Returns the sealed windows within a range.
    ///
    /// # Errors
    /// XX001 for damaged states; what the cluster says.
    pub async fn windows(&self, range: TimeRange) -> Result<BTreeSet<i64>> {
        let (mut all, slots) = (BTreeSet::new(), self.summary_slots().await?);
        for entry in self.window().map(|_| self.blocks(range)).unwrap_or_default() {
            let (block, windows) = self.block_with_windows(&entry).await?;
            if has_edges(&block, &slots) {
                continue;
            }
            all.extend(windows.values().iter().filter(|window| range.contains(**window)));
        }
        Ok(all)
    }

    /// Returns ranges with those of some sealed windows that have no rows in the source.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn removable(&self, windows: &BTreeSet<i64>) -> Result<Vec<TimeRange>> {
        let Some((&min, &max)) = windows.first().zip(windows.last()) else { return Ok(Vec::new()) };
        let (guards, mut live) =
            (self.guards(TimeRange::EMPTY, TimeRange::EMPTY).await?, BTreeSet::<i64>::new());
        let mut batches =
            self.guarded_columns(&guards, self.times_of(TimeRange { min, max })).await?;
        while let Some(rows) = batches.try_next().await? {
            live.extend(guards.places(&rows)?.windows.values());
        }
        let mut ranges = Vec::<TimeRange>::new();
        for &window in windows.difference(&live) {
            match ranges.last_mut() {
                Some(last) if live.range(last.max..window).next().is_none() => last.max = window,
                _ => ranges.push(TimeRange { min: window, max: window }),
            }
        }
        ranges.truncate(RANGES_MAX);
        Ok(ranges)
    }

    /// Returns the edit that removes such ranges, and the spans that then guard no piece, of its
    /// own or of an additive view `above` it.
    ///
    /// # Errors
    /// XX001 for damaged states; what the cluster says.
    pub async fn remove(&self, ranges: &[TimeRange], above: &[&Self]) -> Result<Edit> {
        let (mut edit, mut left) = (self.table.edit(), Vec::new());
        let stays = |window: i64| !ranges.iter().any(|range| range.contains(window));
        for entry in self.blocks(TimeRange::ALL) {
            if !ranges.iter().any(|range| range.overlaps(&entry.windows)) {
                left.push(entry.windows);
                continue;
            }
            if !ranges.iter().any(|range| range.covers(&entry.windows)) {
                let (block, windows) = self.block_with_windows(&entry).await?;
                let rest = filter_record_batch(&block, &BooleanArray::from_unary(&windows, stays))?;
                self.add_block(&mut edit, &rest, entry.times)?;
                left.extend((rest.num_rows() > 0).then_some(entry.windows));
            }
            edit.removed.push(entry.ids);
        }
        if let Some(oldest) = ranges.first() {
            // A late row could not merge with an edge, so the spans of its window stay.
            left.extend(Box::pin(self.keep_edges(&mut edit, *oldest)).await?);
        }
        for upper in above.iter().filter(|upper| upper.rows.aggregation.is_additive) {
            let sealed = upper.table.select(&|entry| entry.kind == Kind::Times);
            left.extend(sealed.iter().map(|entry| entry.times).chain(ranges.iter().copied()));
        }
        let unused = self.table.select(&|entry| {
            matches!(entry.kind, Kind::Times | Kind::Windows | Kind::Ahead)
                && ranges.last().is_some_and(|last| entry.windows.min <= last.max)
                && !left.iter().any(|windows| windows.overlaps(&entry.windows))
        });
        edit.removed.extend(unused.into_iter().map(|entry| entry.ids));
        Ok(edit)
    }

    /// Returns the edit that forgets the rows which were sealed ahead, and have gone since.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn forget_removed_rows(&self) -> Result<Edit> {
        let mut edit = self.table.edit();
        let ahead = self.table.select(&|entry| entry.kind == Kind::Ahead);
        for entry in ahead {
            if self.times_with_rows(entry.times).await?.is_empty() {
                edit.removed.push(entry.ids);
            }
        }
        Ok(edit)
    }

    pub(super) async fn block_with_windows(
        &self,
        entry: &Entry,
    ) -> Result<(RecordBatch, Int64Array)> {
        let block = self.table.block(entry).await?;
        let key = self.window().and_then(|window| block.columns().get(window.key));
        let windows = numbers(key.ok_or_else(|| self.table.unreadable(entry))?)?;
        Ok((block, windows))
    }
}
