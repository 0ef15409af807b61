//! Recognizes the sealed rows that return with another table, such as a restored one.
//!
//! A view merges the late rows of a table without a key, and would so count these twice. They become
//! rows that are sealed *ahead*. Only numbers tell them from late rows, so a span with another number
//! than was sealed keeps its rows as rejects when they expire.

use futures::TryStreamExt;
use model::TimeRange;
use values::error::Result;

use super::Sealed;
use super::late::Fate;
use super::spans::{SpanBuilder, Spans};
use super::table::{Edit, Kind};

/// The rows within sealed spans that a view merges only because their table has no key.
#[derive(Default)]
pub struct DoubtfulRows {
    sealed: Spans,
    /// Each part is the start of a sealed span.
    found: SpanBuilder,
}

impl Sealed {
    /// Counts the doubtful rows of the source.
    ///
    /// # Errors
    /// XX001 for damaged states; what the cluster says.
    pub async fn doubtful_rows(&self) -> Result<DoubtfulRows> {
        if self.late_rows_option().is_some() || self.rows_may_repeat() {
            return Ok(DoubtfulRows::default());
        }
        let mut entries = self.table.select(&|entry| entry.kind == Kind::Times);
        let times = entries.iter().fold(TimeRange::EMPTY, |all, entry| all.hull(&entry.times));
        let times = self.times_with_rows(times).await?;
        if times.is_empty() {
            return Ok(DoubtfulRows::default());
        }
        entries.retain(|entry| entry.times.overlaps(&times));
        let sealed = self.spans(&entries, Kind::Times, &self.series_naming()).await?;
        let guards = self.guards(times, TimeRange::EMPTY).await?;
        let mut batches = self.guarded_columns(&guards, times).await?;
        let mut found = SpanBuilder::default();
        while let Some(rows) = batches.try_next().await? {
            let places = guards.places(&rows)?;
            for row in (0..rows.num_rows()).filter(|row| guards.fate(&places, *row) == Fate::Merges)
            {
                let (series, time) = (places.series.value(row), places.times.value(row));
                if let Some(span) = sealed.find(series, time) {
                    found.add(series, span.range.min, time);
                }
            }
        }
        Ok(DoubtfulRows { sealed, found })
    }

    /// Returns the edit that leaves out the doubtful rows of a new source. Where the `former` source
    /// had at least as many, they are its late rows, and go on counting.
    ///
    /// # Errors
    /// As [`Self::doubtful_rows`].
    pub async fn leave_out_returned(&self, former: &DoubtfulRows) -> Result<Edit> {
        let DoubtfulRows { sealed, mut found } = self.doubtful_rows().await?;
        found.retain(&|series, start, span| {
            let has_returned = span.row_count > former.found.row_count(series, start);
            span.row_count = sealed.find(series, start).map_or(0, |sealed| sealed.row_count);
            has_returned
        });
        let mut edit = self.table.edit();
        self.add_spans(&mut edit, Kind::Ahead, &found)?;
        Ok(edit)
    }
}
