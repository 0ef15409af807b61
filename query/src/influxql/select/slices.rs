//! Answers a SELECT of more rows than should be held at once, one slice of its time range after another.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use influxql::TimeRange;
use values::error::Result;

use super::read::Reader;
use super::{OUT_OF_MEMORY, Pieces, Query, SLICE_BYTES_MAX};

/// A slice that is too large is tried again with this fraction of its length.
const SHRINK: u64 = 4;

struct Slices {
    query: Arc<Query>,
    /// The times that are not answered yet.
    remaining: Option<TimeRange>,
    /// The distance between the first and the last time of the next slice.
    length: u64,
}

pub(super) async fn answer(query: Arc<Query>) -> Result<Pieces> {
    let mut remaining: Option<TimeRange> = None;
    for read in query.plan()?.reads() {
        if let Some(span) = Reader::new(&query.session, &query.tables, read).span().await? {
            let TimeRange { min, max } = remaining.unwrap_or(span);
            remaining = Some(TimeRange { min: min.min(span.min), max: max.max(span.max) });
        }
    }
    let length = remaining.map_or(0, |times| times.max.abs_diff(times.min)) / SHRINK;
    let slices = stream::try_unfold(Slices { query, remaining, length }, Slices::next);
    Ok(slices.try_flatten().boxed())
}

impl Slices {
    async fn next(mut self) -> Result<Option<(Pieces, Self)>> {
        let Some(TimeRange { min, max }) = self.remaining else { return Ok(None) };
        let ascending = self.query.select.order.is_none_or(|order| order.ascending);
        loop {
            self.length = self.length.min(max.abs_diff(min));
            let slice = match ascending {
                true => TimeRange { min, max: min.saturating_add_unsigned(self.length) },
                false => TimeRange { min: max.saturating_sub_unsigned(self.length), max },
            };
            let mut plan = self.query.plan()?;
            plan.restrict(slice);
            // The rows of one time cannot be divided.
            let bytes_max = if self.length == 0 { usize::MAX } else { SLICE_BYTES_MAX };
            match self.query.answer(plan, bytes_max).await {
                Err(error) if error.sqlstate == OUT_OF_MEMORY && self.length > 0 => {
                    self.length /= SHRINK;
                }
                pieces => {
                    self.remaining = match ascending {
                        true => (slice.max < max).then(|| TimeRange { min: slice.max + 1, max }),
                        false => (slice.min > min).then(|| TimeRange { min, max: slice.min - 1 }),
                    };
                    // Slices grow again, so that gaps in the data are passed soon.
                    self.length = self.length.saturating_add(self.length / SHRINK + 1);
                    return Ok(Some((pieces?, self)));
                }
            }
        }
    }
}
