//! The series and times of a row group in packed form: evenly spaced times are a start and a step.
//! Irregular times stay as they are, beside the number of rows of each series.

use std::iter::repeat_n;
use std::ops::Range;

use arrow::buffer::ScalarBuffer;
use model::TimeRange;

use super::{ENTRY_BYTES, count_while};
use crate::run::{Run, position_of};

/// Spans save memory if they have more rows than this on average.
const SPAN_ROWS_MIN: usize = 4;
/// Spans are unpacked together if on average this many neighbours have the same times.
const ALIKE_SPANS_MIN: usize = 8;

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
    /// The neighbouring spans that have the same times; none if too few are alike.
    blocks: Vec<Range<usize>>,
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

    /// Returns whether another span has the same times, and the series after this one's.
    fn is_repeated_by(&self, next: &Self) -> bool {
        (self.series.wrapping_add(1), self.rows, self.first, self.step)
            == (next.series, next.rows, next.first, next.step)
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

    fn of_spans(spans: Vec<Span>) -> Self {
        let (mut blocks, mut end) = (Vec::new(), 0);
        for block in spans.chunk_by(Span::is_repeated_by) {
            if blocks.len() == spans.len() / ALIKE_SPANS_MIN {
                blocks = Vec::new();
                break;
            }
            blocks.push(end..end + block.len());
            end += block.len();
        }
        Self { spans, times: None, blocks }
    }

    fn irregular(run: &Run) -> Option<Self> {
        let span = |(series, start, end): SeriesRows| Span {
            series,
            rows: (end - start) as u32,
            first: run.times[start],
            step: 0,
        };
        let spans: Vec<Span> = run.series_rows().map(span).collect();
        (spans.len() < run.rows() / SPAN_ROWS_MIN).then(|| Self {
            spans,
            times: Some(run.times.clone()),
            blocks: Vec::new(),
        })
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
        (spans.len() < run.rows() / SPAN_ROWS_MIN).then(|| Self::of_spans(spans))
    }

    /// Packs series and times that are evenly spaced; `None` unless each stretch of times is one series.
    pub fn of_stretches(series: &[Even], times: &[Even]) -> Option<Self> {
        let span = |(&(id, ids_step, rows), &(first, step, time_rows)): (&Even, &Even)| {
            let is_one = (ids_step == 0 || rows == 1) && rows == time_rows && rows > 0;
            let (series, rows) = (u32::try_from(id).ok()?, u32::try_from(rows).ok()?);
            is_one.then_some(Span { series, rows, first, step })
        };
        let spans = series.iter().zip(times).map(span).collect::<Option<_>>();
        spans.filter(|_| series.len() == times.len()).map(Self::of_spans)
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

    /// Returns the keys of the rows that [`Self::places`] finds, and where these lie. The series are
    /// numbered by their places among `ids`, from `first_number` on. Neighbours with the same times
    /// are handled at once; `None` if too few are alike for that to pay.
    pub fn unpack_alike(
        &self,
        ids: &[u32],
        first_number: u32,
        within: TimeRange,
    ) -> Option<(Run, Vec<Range<usize>>)> {
        if self.blocks.is_empty() {
            return None;
        }
        let (mut series, mut times, mut rows) = (Vec::new(), Vec::new(), Vec::new());
        let mut end = 0;
        for block in self.blocks.iter().map(|block| &self.spans[block.clone()]) {
            let (span, stride, start) = (&block[0], block[0].rows as usize, end);
            end += block.len() * stride;
            let from = span.rows_while(None, |time| time < within.min);
            let width = span.rows_while(None, |time| time <= within.max).saturating_sub(from);
            let skipped = ids.partition_point(|id| *id < span.series);
            let asked = &ids[skipped..ids.len().min(skipped + block.len())];
            let asked = &asked[..asked.partition_point(|id| id - span.series < block.len() as u32)];
            if width == 0 || asked.is_empty() {
                continue;
            }
            let first = first_number + skipped as u32;
            repeat_each(first..first + asked.len() as u32, width, &mut series);
            let of_one = (from..from + width).map(|row| span.time(row));
            repeat_all(of_one, asked.len(), &mut times);
            let first_row = |id: &u32| start + (id - span.series) as usize * stride + from;
            let all = first_row(&asked[0])..first_row(&asked[asked.len() - 1]) + width;
            if all.len() == asked.len() * width {
                match rows.last_mut() {
                    Some(Range { end, .. }) if *end == all.start => *end = all.end,
                    _ => rows.push(all),
                }
            } else {
                rows.extend(asked.iter().map(first_row).map(|row| row..row + width));
            }
        }
        let keys = Run { series: series.into(), times: times.into(), ..Run::default() };
        Some((keys, rows))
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
        if let (Some(all), [(number, ..)]) = (&self.times, places)
            && rows == all.len()
        {
            return Run {
                series: vec![*number; rows].into(),
                times: all.clone(),
                columns: Vec::new(),
                keyless,
            };
        }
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
            + size_of_val(self.blocks.as_slice())
            + self.times.as_deref().map_or(0, size_of_val)
            + ENTRY_BYTES
    }
}

/// Appends each number `count` times.
fn repeat_each(numbers: Range<u32>, count: usize, all: &mut Vec<u32>) {
    if count == 1 {
        return all.extend(numbers);
    }
    all.reserve(numbers.len() * count);
    numbers.for_each(|number| all.extend(repeat_n(number, count)));
}

/// Appends all times `count` times, at least once.
fn repeat_all(times: impl ExactSizeIterator<Item = i64>, count: usize, all: &mut Vec<i64>) {
    let (start, end) = (all.len(), all.len() + times.len() * count);
    all.reserve(end - start);
    all.extend(times);
    while all.len() < end {
        all.extend_from_within(start..all.len().min(start + end - all.len()));
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn series_with_the_same_times_unpack_together_as_they_do_one_by_one() {
        let (mut random, mut alike_count) = (StdRng::seed_from_u64(1), 0);
        for round in 0..300 {
            let gap_share = [0.0, 0.003, 0.05][round % 3];
            let all = (5..90).filter(|id| *id != round as u32);
            let all = all.flat_map(|id| (0..12).map(move |hour| (id, hour * 10)));
            let (series, times): (Vec<u32>, Vec<i64>) =
                all.filter(|_| !random.random_bool(gap_share)).unzip();
            let run = Run { series: series.into(), times: times.into(), ..Run::default() };
            let keys = PackedKeys::new(&run).unwrap();
            let ids = random.random_range(0..20_u32)..random.random_range(70..99);
            let ids: Vec<u32> = ids.filter(|_| round % 2 == 0 || random.random_bool(0.7)).collect();
            let min = random.random_range(-60..120);
            let within = TimeRange { min, max: min + [-20, 0, 9, 35, 200][round % 5] };
            let Some((found, rows)) = keys.unpack_alike(&ids, 7, within) else { continue };
            alike_count += 1;
            let mut places = keys.places(&ids, within);
            places.iter_mut().for_each(|(id, ..)| *id = 7 + position_of(&ids, *id).unwrap() as u32);
            let expected = keys.unpack_places(&places, false);
            assert_eq!((found.series, found.times), (expected.series, expected.times), "{round}");
            let expected = places.iter().flat_map(|(_, start, end)| *start..*end);
            assert!(rows.into_iter().flatten().eq(expected), "{round}");
        }
        assert!((101..300).contains(&alike_count), "{alike_count}");
    }
}
