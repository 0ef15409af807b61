//! Folds the rows that are about to expire into pieces.
//!
//! Some rows are sealed *ahead* of their removal: all that the TTL seals, and the rest of a window
//! with a value that cannot merge. Their spans count them, so a row that joins them is noticed.
//! Invariant: sealing the same rows again adds no piece.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::logical_expr::{LogicalPlan, Sort};
use futures::TryStreamExt;
use meta::LateRows;
use model::{TimeRange, sqlstate};
use values::error::{Error, Result};
use values::text::typed_columns;
use values::time_zone::Zone;

use super::Sealed;
use super::late::{Fate, Guards, Places};
use super::spans::SpanBuilder;
use super::table::{Edit, Kind, NewEntry};
use crate::aggregation::{column_at, filtered};
use crate::block;
use crate::ranges::around;
use crate::window::{self, numbers};

/// The size at which a block of several pieces is divided, and a row of rejects ends.
const CONTENT_BYTES: usize = 1 << 20;
/// About how many spans one seal gives a series in a chunk, at most.
const SPANS_OF_CHUNK_MAX: i64 = 64;
/// The most rows within sealed times that one seal keeps as rejects. More are rather chunks that
/// were loaded again, and would take much more space as JSON than their drop frees.
const DOUBTFUL_ROWS_MAX: usize = 100_000;

/// The rows of a view's source that are to be sealed.
#[derive(Clone, Copy, Debug)]
pub struct Expiring {
    /// Their times.
    pub times: TimeRange,
    /// Whether they stay after the commit, until their bucket is dropped.
    pub keeps_rows: bool,
    /// The windows that the view takes from its history. Later rows of these are in it already.
    pub frozen: TimeRange,
    /// The present as the source's time; `None` if that is an integer.
    pub now: Option<i64>,
}

/// One seal.
struct Sealing<'a> {
    sealed: &'a Sealed,
    expiring: Expiring,
    edit: Edit,
    chunk_ns: i64,
    /// A longer pause of a series ends its span, so that the rows of an outage can follow.
    pause_ns: i64,
    /// The kind of span that keeps a sealed row from counting again.
    guard: Kind,
    spans: SpanBuilder,
    /// The rows that stay: before the expiring times, within them, and after them.
    ahead: [SpanBuilder; 3],
    /// The times and the windows of the rows that go into pieces.
    times: TimeRange,
    windows: TimeRange,
}

impl Sealed {
    /// Returns the edit that keeps what some rows add to the view.
    ///
    /// # Errors
    /// Those of the view's query; 55000 if a window that cannot merge has not ended; 54000 if the
    /// edit is too large.
    pub async fn seal(&self, expiring: Expiring) -> Result<Edit> {
        let chunk_ns =
            self.rows.series_table().map_or(i64::MAX, |table| table.definition().chunk_ns());
        let width = self.window().map_or(0, |window| window.width.try_into().unwrap_or(i64::MAX));
        let mut sealing = Sealing {
            sealed: self,
            expiring,
            edit: self.table.edit(),
            chunk_ns,
            pause_ns: width.min(chunk_ns).max(chunk_ns / SPANS_OF_CHUNK_MAX).max(1),
            guard: if self.can_merge() { Kind::Times } else { Kind::Windows },
            spans: SpanBuilder::default(),
            ahead: Default::default(),
            times: TimeRange::EMPTY,
            windows: TimeRange::EMPTY,
        };
        Box::pin(sealing.sort_rows()).await?;
        if !sealing.times.is_empty() {
            Box::pin(sealing.add_pieces()).await?;
        }
        Ok(sealing.edit)
    }

    pub(super) fn add_spans(&self, edit: &mut Edit, kind: Kind, spans: &SpanBuilder) -> Result<()> {
        for (range, block) in spans.blocks()? {
            let (windows, times) = match kind {
                Kind::Windows => (range, self.times_of(range)),
                _ => (self.windows_of(range), range),
            };
            edit.add(NewEntry {
                kind,
                windows,
                times,
                row_count: block.num_rows(),
                content: block::encode(&block)?,
            })?;
        }
        Ok(())
    }

    /// Adds pieces that are in the order of their windows, and were made of rows within some times.
    pub(super) fn add_block(
        &self,
        edit: &mut Edit,
        pieces: &RecordBatch,
        times: TimeRange,
    ) -> Result<()> {
        let row_count = pieces.num_rows();
        let Some(last) = row_count.checked_sub(1) else { return Ok(()) };
        let content =
            if row_count <= block::ROWS_MAX { block::encode(pieces)? } else { Bytes::new() };
        let parts_count =
            row_count.div_ceil(block::ROWS_MAX).max(content.len().div_ceil(CONTENT_BYTES));
        let length = row_count.div_ceil(parts_count);
        if length < row_count {
            let mut parts = (0..row_count)
                .step_by(length)
                .map(|start| pieces.slice(start, length.min(row_count - start)));
            return parts.try_for_each(|part| self.add_block(edit, &part, times));
        }
        let keys = self.window().map(|window| numbers(pieces.column(window.key))).transpose()?;
        let windows = keys
            .map_or(TimeRange::ALL, |keys| TimeRange { min: keys.value(0), max: keys.value(last) });
        edit.add(NewEntry { kind: Kind::States, windows, times, row_count, content })
    }
}

impl Sealing<'_> {
    /// Notes the expiring rows that merge, and reports the late ones.
    async fn sort_rows(&mut self) -> Result<()> {
        let (sealed, Expiring { times, frozen, .. }) = (self.sealed, self.expiring);
        let times = sealed.times_with_rows(times).await?;
        if times.is_empty() {
            return Ok(());
        }
        let guards = sealed.guards(times, frozen.intersect(&sealed.windows_of(times))).await?;
        let found = self.recount_ahead(&guards, times).await?;
        let doubtful = self.count_doubtful(&guards, times).await?;
        let mut room =
            if sealed.late_rows_option() == Some(LateRows::Skip) { 0 } else { DOUBTFUL_ROWS_MAX };
        let mut batches = match guards.is_empty() {
            true => sealed.guarded_columns(&guards, times).await?,
            false => sealed.run(sealed.source(times)?).await?,
        };
        while let Some(rows) = batches.try_next().await? {
            let (places, mut are_rejected) = (guards.places(&rows)?, vec![false; rows.num_rows()]);
            for (row, is_rejected) in are_rejected.iter_mut().enumerate() {
                let time = places.times.value(row);
                match guards.fate(&places, row) {
                    Fate::Merges => self.note(&places, row),
                    Fate::Ahead => {
                        *is_rejected = has_changed(&guards, &found, places.series.value(row), time)
                    }
                    Fate::Frozen => *is_rejected = time <= frozen.max,
                    Fate::Doubtful if sealed.rows.lower.is_none() => {
                        *is_rejected = room > 0
                            && !is_duplicate(&guards, &doubtful, places.series.value(row), time);
                        room -= usize::from(*is_rejected);
                        self.edit.skipped_count += usize::from(!*is_rejected);
                    }
                    Fate::Doubtful | Fate::Closed => *is_rejected = true,
                }
            }
            self.reject(&filter_record_batch(&rows, &BooleanArray::from(are_rejected))?, times)?;
        }
        match self.edit.skipped_count {
            0 => Ok(()),
            count => self.add(Kind::Skipped, times, count, Bytes::new()),
        }
    }

    /// Counts the expiring rows within each span of sealed times.
    async fn count_doubtful(&self, guards: &Guards, times: TimeRange) -> Result<SpanBuilder> {
        let mut found = SpanBuilder::default();
        if guards.times.is_empty() {
            return Ok(found);
        }
        let mut batches = self.sealed.guarded_columns(guards, times).await?;
        while let Some(rows) = batches.try_next().await? {
            let places = guards.places(&rows)?;
            for (series, time) in places.series.iter().flatten().zip(places.times.values()) {
                if let Some(span) = guards.times.find(series, *time) {
                    found.add(series, span.range.min, *time);
                }
            }
        }
        Ok(found)
    }

    /// Replaces the spans of rows that were sealed ahead by those of the rows that stay. Returns how
    /// many rows each old span has now.
    async fn recount_ahead(&mut self, guards: &Guards, times: TimeRange) -> Result<SpanBuilder> {
        let (mut found, mut staying) = (SpanBuilder::default(), <[SpanBuilder; 3]>::default());
        let mut reach = TimeRange::EMPTY;
        for entry in
            self.sealed.guard_entries(times).into_iter().filter(|entry| entry.kind == Kind::Ahead)
        {
            reach = reach.hull(&entry.times);
            self.edit.removed.push(entry.ids);
        }
        if reach.is_empty() {
            return Ok(found);
        }
        let mut batches = self.sealed.guarded_columns(guards, reach).await?;
        while let Some(rows) = batches.try_next().await? {
            let places = guards.places(&rows)?;
            for (series, time) in places.series.iter().flatten().zip(places.times.values()) {
                let Some(span) = guards.ahead.find(series, *time) else { continue };
                found.add(series, span.range.min, *time);
                if let Some(side) = self.side_of(*time) {
                    staying[side].add(series, span.range.min, *time);
                }
            }
        }
        for spans in &mut staying {
            spans.forget_counts(&|series, start| has_changed(guards, &found, series, start));
            self.sealed.add_spans(&mut self.edit, Kind::Ahead, spans)?;
        }
        Ok(found)
    }

    /// Returns where a row stays, unless this commit removes it.
    fn side_of(&self, time: i64) -> Option<usize> {
        let Expiring { times, keeps_rows, .. } = self.expiring;
        (keeps_rows || !times.contains(time))
            .then(|| usize::from(time >= times.min) + usize::from(time > times.max))
    }

    /// Notes a row that goes into a piece.
    fn note(&mut self, places: &Places, row: usize) {
        let (time, window) = (places.times.value(row), places.windows.value(row));
        let (series, chunk) = (places.series.value(row), time.div_euclid(self.chunk_ns));
        self.times = self.times.hull(&TimeRange { min: time, max: time });
        self.windows = self.windows.hull(&TimeRange { min: window, max: window });
        let (name, position) = match self.guard {
            Kind::Windows => (places.groups.value(row), window),
            _ => (series, time),
        };
        self.spans.add(name, position.div_euclid(self.pause_ns), position);
        if let Some(side) = self.side_of(time) {
            self.ahead[side].add(series, chunk, time);
        }
    }

    /// Notes the other rows of the windows that are sealed whole.
    async fn complete_windows(&mut self, guards: &Guards) -> Result<()> {
        let (sealed, windows) = (self.sealed, self.windows);
        let is_open = |window: &window::Window| {
            self.expiring
                .now
                .and_then(|now| window.at(now))
                .is_some_and(|present| windows.contains(present))
        };
        if sealed.window().is_none_or(is_open) {
            let view = &sealed.rows.view.name;
            let message = format!(
                "materialized view \"{view}\" has a value that cannot merge, and its window has not ended"
            );
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("keep the rows until it has"));
        }
        for side in around(self.expiring.times) {
            let mut batches =
                sealed.guarded_columns(guards, side.intersect(&sealed.times_of(windows))).await?;
            while let Some(rows) = batches.try_next().await? {
                let places = guards.places(&rows)?;
                for row in 0..rows.num_rows() {
                    if windows.contains(places.windows.value(row))
                        && guards.fate(&places, row) == Fate::Merges
                    {
                        self.note(&places, row);
                    }
                }
            }
        }
        Ok(())
    }

    async fn add_pieces(&mut self) -> Result<()> {
        let (sealed, aggregation) = (self.sealed, &self.sealed.rows.aggregation);
        let reach = if sealed.can_merge() { self.times } else { sealed.times_of(self.windows) };
        let guards = sealed.guards(reach, self.expiring.frozen.intersect(&self.windows)).await?;
        if !sealed.can_merge() {
            self.complete_windows(&guards).await?;
        }
        let slots = match sealed.layout().await? {
            Some(layout) => sealed.slots(&layout)?,
            None => {
                let layout = sealed.first_layout()?;
                self.edit.add(layout.entry()?)?;
                sealed.slots(&layout)?
            }
        };
        let input = aggregation.input_over(guards.without_counted(sealed.source(self.times)?)?)?;
        let mut pieces = sealed.measures.pieces(&aggregation.node, input)?;
        if let Some(window) = sealed.window() {
            let key = column_at(&pieces, window.key);
            let is_noted =
                window::within(&key, pieces.schema().field(window.key).data_type(), self.windows);
            let input = Arc::new(filtered(pieces, is_noted)?);
            pieces =
                LogicalPlan::Sort(Sort { expr: vec![key.sort(true, true)], input, fetch: None });
        }
        let mut batches = sealed.run(pieces).await?;
        while let Some(pieces) = batches.try_next().await? {
            let block =
                RecordBatch::try_from_iter(slots.iter().zip(pieces.columns().iter().cloned()))?;
            sealed.add_block(&mut self.edit, &block, self.times)?;
        }
        let mut spans = std::mem::take(&mut self.spans);
        spans.join_near(self.pause_ns.unsigned_abs());
        self.sealed.add_spans(&mut self.edit, self.guard, &spans)?;
        std::mem::take(&mut self.ahead)
            .iter()
            .try_for_each(|spans| self.sealed.add_spans(&mut self.edit, Kind::Ahead, spans))
    }

    /// Keeps rows as lines of JSON, with each value as text.
    fn reject(&mut self, rows: &RecordBatch, times: TimeRange) -> Result<()> {
        let (columns, schema) = (typed_columns(rows, &Zone::default())?, rows.schema());
        let (mut lines, mut count) = (Vec::new(), 0);
        for row in 0..rows.num_rows() {
            let mut line = serde_json::Map::new();
            for (field, column) in schema.fields().iter().zip(&columns) {
                let mut text = BytesMut::new();
                if column.put_text(row, &mut text)? {
                    line.insert(field.name().clone(), String::from_utf8_lossy(&text).into());
                }
            }
            lines.extend((count > 0).then_some(b'\n'));
            serde_json::to_writer(&mut lines, &line).map_err(Error::internal)?;
            count += 1;
            if lines.len() >= CONTENT_BYTES || row + 1 == rows.num_rows() {
                self.add(
                    Kind::Rejected,
                    times,
                    std::mem::take(&mut count),
                    std::mem::take(&mut lines).into(),
                )?;
            }
        }
        self.edit.rejected_count += rows.num_rows();
        Ok(())
    }

    fn add(
        &mut self,
        kind: Kind,
        times: TimeRange,
        row_count: usize,
        content: Bytes,
    ) -> Result<()> {
        self.edit.add(NewEntry {
            kind,
            windows: self.sealed.windows_of(times),
            times,
            row_count,
            content,
        })
    }
}

/// Returns whether the span around a row that was sealed ahead has other rows than it had then.
fn has_changed(guards: &Guards, found: &SpanBuilder, series: &[u8], time: i64) -> bool {
    guards
        .ahead
        .find(series, time)
        .is_none_or(|span| span.row_count != found.row_count(series, span.range.min))
}

/// Returns whether a row within sealed times was sent before: it is an end of its span, or the
/// whole span has come again. Any other may fill a gap.
fn is_duplicate(guards: &Guards, doubtful: &SpanBuilder, series: &[u8], time: i64) -> bool {
    guards.times.find(series, time).is_some_and(|span| {
        [span.range.min, span.range.max].contains(&time)
            || doubtful.repeats(series, span) == Some(Ordering::Equal)
    })
}
