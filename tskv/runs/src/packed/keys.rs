//! The series and times of a row group in packed form: evenly spaced times are a start and a step.
//! Irregular times stay as they are, beside the number of rows of each series.

use arrow::buffer::ScalarBuffer;
use model::TimeRange;

use super::{ENTRY_BYTES, count_while};
use crate::run::{Run, position_of};

/// Spans save memory if they have more rows than this on average.
const SPAN_ROWS_MIN: usize = 4;

/// Rows of one series that lie together: (series, start, end).
pub type SeriesRows = (u32, usize, usize);

/// Evenly spaced numbers: (first, step, count).
type Even = (i64, i64, usize);

/// The series and times of a row group.
#[derive(Debug)]
pub struct PackedKeys {
    spans: Vec<Span>,
    /// All times, if they are irregular. Each span is then a whole series, and has no step.
    times: Option<ScalarBuffer<i64>>,
}

/// Evenly spaced rows of one series.
#[derive(Debug)]
struct Span {
    series: u32,
    rows: u32,
    first: i64,
    step: i64,
}

impl Span {
    fn time(&self, row: usize) -> i64 {
        self.first.wrapping_add(self.step.wrapping_mul(row as i64))
    }

    /// Returns how many rows there are before the first whose time fails a test.
    fn rows_while(&self, listed: Option<&[i64]>, passes: impl Fn(i64) -> bool) -> usize {
        match listed {
            Some(times) => times.partition_point(|time| passes(*time)),
            None => count_while(self.rows.into(), |row| passes(self.time(row as usize))) as usize,
        }
    }
}

impl PackedKeys {
    /// Packs the keys of a run; `None` if its series are too short to save memory.
    pub fn new(run: &Run) -> Option<Self> {
        Self::even(run).or_else(|| Self::irregular(run))
    }

    fn irregular(run: &Run) -> Option<Self> {
        let span = |(series, start, end): SeriesRows| Span {
            series,
            rows: (end - start) as u32,
            first: run.times[start],
            step: 0,
        };
        let spans: Vec<Span> = run.series_rows().map(span).collect();
        (spans.len() < run.rows() / SPAN_ROWS_MIN)
            .then(|| Self { spans, times: Some(run.times.clone()) })
    }

    fn even(run: &Run) -> Option<Self> {
        let mut spans = Vec::new();
        for (series, start, end) in run.series_rows() {
            let mut times = &run.times[start..end];
            while let Some(first) = times.first() {
                let step = times.get(1).map_or(0, |next| next.wrapping_sub(*first));
                let even = times.windows(2).take_while(|two| two[1].wrapping_sub(two[0]) == step);
                let rows = even.count() + 1;
                spans.push(Span { series, rows: rows as u32, first: *first, step });
                times = &times[rows..];
            }
        }
        spans.shrink_to_fit();
        (spans.len() < run.rows() / SPAN_ROWS_MIN).then_some(Self { spans, times: None })
    }

    /// Packs series and times that are evenly spaced; `None` unless each stretch of times is one series.
    pub fn of_stretches(series: &[Even], times: &[Even]) -> Option<Self> {
        let span = |(&(id, ids_step, rows), &(first, step, time_rows)): (&Even, &Even)| {
            let is_one = (ids_step == 0 || rows == 1) && rows == time_rows && rows > 0;
            let (series, rows) = (u32::try_from(id).ok()?, u32::try_from(rows).ok()?);
            is_one.then_some(Span { series, rows, first, step })
        };
        let spans = series.iter().zip(times).map(span).collect::<Option<_>>();
        spans.filter(|_| series.len() == times.len()).map(|spans| Self { spans, times: None })
    }

    /// Returns where the rows of some series, which ascend, are within some times.
    pub fn places(&self, ids: &[u32], times: TimeRange) -> Vec<SeriesRows> {
        let (mut places, mut start): (Vec<SeriesRows>, usize) =
            (Vec::with_capacity(ids.len().min(self.spans.len())), 0);
        // Neighbours often have the same times, and so the same rows within the range.
        let (mut searched, mut within) = (None, (0, 0));
        for span in &self.spans {
            let listed = self.times.as_ref().map(|all| &all[start..][..span.rows as usize]);
            let last = span.rows as usize - 1;
            let last = listed.map_or_else(|| span.time(last), |listed| listed[last]);
            let meets = span.first <= times.max && last >= times.min;
            if meets && position_of(ids, span.series).is_some() {
                let spacing = Some((span.first, span.step, span.rows));
                if times.min <= span.first && last <= times.max {
                    (searched, within) = (None, (0, span.rows as usize));
                } else if listed.is_some() || searched != spacing {
                    searched = spacing;
                    within.0 = span.rows_while(listed, |time| time < times.min);
                    within.1 = span.rows_while(listed, |time| time <= times.max);
                }
                let (from, to) = (start + within.0, start + within.1);
                match places.last_mut() {
                    _ if from >= to => {}
                    Some((series, _, end)) if (*series, *end) == (span.series, from) => *end = to,
                    _ => places.push((span.series, from, to)),
                }
            }
            start += span.rows as usize;
        }
        places
    }

    /// Returns a run without columns.
    pub fn unpack(&self, keyless: bool) -> Run {
        let mut start = 0;
        let place = |span: &Span| {
            start += span.rows as usize;
            (span.series, start - span.rows as usize, start)
        };
        self.unpack_places(&self.spans.iter().map(place).collect::<Vec<_>>(), keyless)
    }

    /// Returns the keys of some rows, which ascend, under the numbers of series that their places have.
    pub fn unpack_places(&self, places: &[SeriesRows], keyless: bool) -> Run {
        let rows = places.iter().map(|(_, start, end)| end - start).sum();
        let (mut series, mut times) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
        let (mut at, mut span_start) = (0, 0);
        for &(number, mut start, end) in places {
            if let Some(all) = &self.times {
                times.extend_from_slice(&all[start..end]);
                start = end;
            }
            while start < end {
                let span = &self.spans[at];
                let span_end = span_start + span.rows as usize;
                if start >= span_end {
                    (at, span_start) = (at + 1, span_end);
                    continue;
                }
                // Additions of 64 bits have vector instructions everywhere; multiplications have not.
                let step = span.step;
                let mut time = span.time(start - span_start).wrapping_sub(step);
                times.extend((start..end.min(span_end)).map(move |_| {
                    time = time.wrapping_add(step);
                    time
                }));
                start = span_end;
            }
            series.resize(times.len(), number);
        }
        Run { series: series.into(), times: times.into(), columns: Vec::new(), keyless }
    }

    pub fn bytes(&self) -> usize {
        size_of_val(self.spans.as_slice())
            + self.times.as_deref().map_or(0, size_of_val)
            + ENTRY_BYTES
    }
}
