//! Gives up the sealed groups whose rows were loaded again, so that the view computes them from those.
//!
//! Invariant: unless it is forced, a group goes only if each span that reaches its window has
//! returned, with the same ends and at least as many rows.

use std::cmp::Ordering;

use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::compute::filter_record_batch;
use futures::TryStreamExt;
use model::TimeRange;
use values::error::Result;

use super::Sealed;
use super::deletion::NamedWindows;
use super::spans::{Naming, SpanBuilder};
use super::table::{Edit, Kind};
use crate::window::Window;

/// The rows that a refresh takes instead of sealed states.
#[derive(Clone, Copy, Debug)]
pub struct Reload {
    /// Only the windows that lie wholly within these times count.
    pub times: TimeRange,
    /// Whether any row at sealed times replaces its group.
    pub is_forced: bool,
}

impl Sealed {
    /// Returns a range with the times of all rows that it has sealed.
    pub fn sealed_times(&self) -> TimeRange {
        let spans = self.table.select(&|entry| matches!(entry.kind, Kind::Times | Kind::Windows));
        spans.iter().fold(TimeRange::EMPTY, |all, entry| all.hull(&entry.times))
    }

    /// Returns the edit that removes the pieces and the spans of reloaded groups.
    ///
    /// # Errors
    /// XX001 for damaged states; what the cluster says.
    pub async fn give_up_reloaded(&self, reload: Reload) -> Result<Edit> {
        let mut edit = self.table.edit();
        let Some(window) = self.window().filter(|_| self.rows.lower.is_none()) else {
            return Ok(edit);
        };
        let (kind, naming) = match self.can_merge() {
            true => (Kind::Times, self.series_naming()),
            false => (Kind::Windows, self.group_naming()),
        };
        let reloaded = Box::pin(self.reloaded_windows(reload, window, kind, &naming)).await?;
        if reloaded.is_empty() {
            return Ok(edit);
        }
        let shared = self.shared_with_keys(&naming);
        for entry in self.blocks(self.windows_of(reload.times)) {
            let block = self.table.block(&entry).await?;
            let stays = |(name, start): (Vec<u8>, i64)| {
                Some(reloaded.get(&name).is_none_or(|windows| !windows.contains(&start)))
            };
            let staying: BooleanArray =
                self.names_and_windows(&shared, &block)?.into_iter().map(stays).collect();
            if staying.false_count() > 0 {
                self.add_block(&mut edit, &filter_record_batch(&block, &staying)?, entry.times)?;
                edit.removed.push(entry.ids);
            }
        }
        self.cut_spans(&mut edit, kind, &naming, reloaded).await?;
        Ok(edit)
    }

    async fn reloaded_windows(
        &self,
        Reload { times, is_forced }: Reload,
        window: &Window,
        kind: Kind,
        naming: &Naming,
    ) -> Result<NamedWindows> {
        // The late rows that a view merges are no reload, unless its owner says so.
        let mut entries = match is_forced {
            true => self.table.select(&|entry| entry.times.overlaps(&times)),
            false => self.guard_entries(times),
        };
        entries.retain(|entry| entry.kind == kind);
        let sealed_times = entries.iter().fold(TimeRange::EMPTY, |all, one| all.hull(&one.times));
        let (with_rows, mut reloaded) =
            (self.times_with_rows(sealed_times).await?, NamedWindows::new());
        if with_rows.is_empty() {
            return Ok(reloaded);
        }
        let (spans, shared) =
            (self.spans(&entries, kind, naming).await?, self.shared_with_keys(naming));
        let (guards, mut found) =
            (self.guards(TimeRange::EMPTY, TimeRange::EMPTY).await?, SpanBuilder::default());
        let mut batches = self.guarded_columns(&guards, with_rows).await?;
        while let Some(rows) = batches.try_next().await? {
            let places = guards.places(&rows)?;
            let (names, positions) = match kind {
                Kind::Windows => (&places.groups, &places.windows),
                _ => (&places.series, &places.times),
            };
            for row in 0..rows.num_rows() {
                let (name, position) = (names.value(row), positions.value(row));
                let Some(span) = spans.find(name, position) else { continue };
                found.add(name, span.range.min, position);
                reloaded
                    .entry(naming.narrowed(name, &shared))
                    .or_default()
                    .insert(places.windows.value(row));
            }
        }
        for (name, span) in spans.iter() {
            // Such a span stands for all series, and cannot be cut for one.
            if name.is_empty() {
                return Ok(NamedWindows::new());
            }
            if !is_forced
                && !found.repeats(name, span).is_some_and(Ordering::is_ge)
                && let Some(windows) = reloaded.get_mut(&naming.narrowed(name, &shared))
            {
                let lacking =
                    if kind == Kind::Windows { span.range } else { self.windows_of(span.range) };
                windows.retain(|start| !lacking.contains(*start));
            }
        }
        // Rows that are sealed ahead are the rest of their window, and have never left.
        let ahead = self.table.select(&|entry| entry.kind == Kind::Ahead);
        reloaded.retain(|_, windows| {
            windows.retain(|start| {
                times.min <= window.first_time_after(start.saturating_sub(1))
                    && window.first_time_after(*start).saturating_sub(1) <= times.max
                    && !ahead.iter().any(|entry| entry.windows.contains(*start))
            });
            !windows.is_empty()
        });
        Ok(reloaded)
    }
}
