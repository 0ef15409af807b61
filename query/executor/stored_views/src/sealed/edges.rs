//! Keeps the last readings before the cut, when retention removes the oldest windows of a view.
//!
//! The value of `consumption` in a window includes a part of the step from the reading before. So the
//! last removed piece of each series stays as an *edge*, which gives that step and no row of its own.
//!
//! Invariant: a block has only edges, or none.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray, LargeBinaryArray};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::TimeRange;
use timelines::aggregate::is_summary;
use timelines::summary::{as_edge, entries};
use values::error::Result;

use super::Sealed;
use super::table::Edit;

/// A series: the keys of its group without the window, the slot of a summary, and its name there.
type SeriesName = (Vec<ScalarValue>, String, Vec<u8>);

impl Sealed {
    /// Returns the columns of blocks that are summaries of readings.
    pub(super) async fn summary_slots(&self) -> Result<Vec<String>> {
        let calls = &self.measures.calls;
        if !calls.iter().any(|call| is_summary(&call.func)) {
            return Ok(Vec::new());
        }
        let Some(layout) = self.layout().await? else { return Ok(Vec::new()) };
        let slots = self.slots(&layout)?.split_off(self.rows.aggregation.node.group_expr.len());
        Ok(slots
            .into_iter()
            .zip(calls)
            .filter(|(_, call)| is_summary(&call.func))
            .map(|(slot, _)| slot)
            .collect())
    }

    /// Adds the edges to an edit that removes some windows, if these are the oldest. They replace
    /// the earlier edges of their series. Returns ranges with the windows of the new ones.
    pub(super) async fn keep_edges(
        &self,
        edit: &mut Edit,
        removed: TimeRange,
    ) -> Result<Vec<TimeRange>> {
        let slots = self.summary_slots().await?;
        let earlier = TimeRange { max: removed.min.saturating_sub(1), ..TimeRange::ALL };
        if slots.is_empty() || !self.windows(earlier).await?.is_empty() {
            return Ok(Vec::new());
        }
        let (blocks, mut last_windows) =
            (self.blocks(TimeRange { max: removed.max, ..earlier }), HashMap::new());
        for entry in &blocks {
            let (block, windows) = self.block_with_windows(entry).await?;
            for (row, &window) in
                windows.values().iter().enumerate().filter(|(_, one)| **one <= removed.max)
            {
                for series in self.series_of(&block, row, &slots)? {
                    let last = last_windows.entry(series).or_insert(window);
                    *last = window.max(*last);
                }
            }
        }
        // Removed windows without a reading lie between an edge and the cut.
        let cut = self.window().map_or(i64::MIN, |window| window.first_time_after(removed.max));
        for entry in blocks {
            let (block, windows) = self.block_with_windows(&entry).await?;
            let is_last = |row: usize| {
                let all = self.series_of(&block, row, &slots)?;
                Ok(Some(
                    all.iter().any(|series| last_windows.get(series) == Some(&windows.value(row))),
                ))
            };
            let last = (0..block.num_rows()).map(is_last).collect::<Result<BooleanArray>>()?;
            if has_edges(&block, &slots) {
                // The removal may have rewritten it already.
                if edit.removed.contains(&entry.ids) {
                    continue;
                }
                edit.removed.push(entry.ids);
            }
            self.add_block(
                edit,
                &into_edges(&filter_record_batch(&block, &last)?, &slots, cut)?,
                entry.times,
            )?;
        }
        let windows: BTreeSet<i64> = last_windows.into_values().collect();
        Ok(windows.into_iter().map(|min| TimeRange { min, max: min }).collect())
    }

    fn series_of(
        &self,
        block: &RecordBatch,
        row: usize,
        slots: &[String],
    ) -> Result<Vec<SeriesName>> {
        let keys = block.columns().iter().take(self.rows.aggregation.node.group_expr.len());
        // Further roundings of the time differ from window to window too.
        let keys = keys.enumerate().filter(|(key, values)| {
            self.window().is_some_and(|window| window.key != *key)
                && !values.data_type().is_temporal()
        });
        let keys = keys
            .map(|(_, values)| Ok(ScalarValue::try_from_array(values, row)?))
            .collect::<Result<Vec<_>>>()?;
        let mut all = Vec::new();
        for slot in slots {
            for entry in entries(summaries(block, slot).map_or(&[], |values| values.value(row))) {
                all.push((keys.clone(), slot.clone(), entry?.series.to_vec()));
            }
        }
        Ok(all)
    }
}

/// Returns whether the pieces of a block are edges.
pub(super) fn has_edges(block: &RecordBatch, slots: &[String]) -> bool {
    let all = slots.iter().filter_map(|slot| summaries(block, slot)).flatten().flatten();
    all.flat_map(entries).flatten().next().is_some_and(|entry| entry.removed_before.is_some())
}

fn summaries<'a>(block: &'a RecordBatch, slot: &str) -> Option<&'a LargeBinaryArray> {
    block.column_by_name(slot)?.as_binary_opt()
}

fn into_edges(pieces: &RecordBatch, slots: &[String], cut: i64) -> Result<RecordBatch> {
    let mut columns = pieces.columns().to_vec();
    for slot in slots {
        let Some(values) = summaries(pieces, slot) else { continue };
        let edges =
            values.iter().map(|summary| summary.map(|bytes| as_edge(bytes, cut)).transpose());
        columns[pieces.schema().index_of(slot)?] =
            Arc::new(edges.collect::<Result<LargeBinaryArray>>()?);
    }
    Ok(RecordBatch::try_new(pieces.schema(), columns)?)
}
