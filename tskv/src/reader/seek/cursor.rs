//! Cursors, which count the rows of one series from one end of a range of time.
//!
//! A cursor must get the rows of a source in its direction. Lists of cursors ascend by series.

use std::ops::Range;

use model::TimeRange;
use runs::Run;

use crate::reader::surviving_rows;
use crate::seek::Ends;
use crate::tombstone::Masks;

#[derive(Clone, Copy)]
pub(super) struct Cursor {
    pub(super) series: u32,
    /// Never empty. It shrinks once a source has enough rows, because none beyond them can matter.
    pub(super) times: TimeRange,
    /// The rows that the present source has still to give, without ties.
    left: usize,
    /// Whether the present source has no more rows for it.
    pub(super) is_done: bool,
}

impl Cursor {
    pub(super) fn new(series: u32, times: TimeRange, ends: Ends) -> Self {
        Self { series, times, left: ends.count.max(1) as usize, is_done: false }
    }

    /// Begins with another source, whose rows lie within some times.
    pub(super) fn rewind(&mut self, ends: Ends, source: TimeRange) {
        let is_done = !self.times.overlaps(&source);
        *self = Self { is_done, ..Self::new(self.series, self.times, ends) };
    }

    /// Returns those of the next rows of its series that it needs.
    pub(super) fn take(&mut self, ends: Ends, run: &Run, rows: Range<usize>) -> Range<usize> {
        if self.is_done {
            return 0..0;
        }
        let (mut start, mut end) = run.within(rows.start, rows.end, self.times);
        if end - start < self.left {
            self.left -= end - start;
            return start..end;
        }
        match std::mem::take(&mut self.left) {
            0 => {}
            left if ends.is_backward => {
                start = end - left;
                self.times.min = run.times[start];
            }
            left => {
                end = start + left;
                self.times.max = run.times[end - 1];
            }
        }
        if ends.has_ties {
            (start, end) = run.within(rows.start, rows.end, self.times);
        }
        let is_past_ties = if ends.is_backward { rows.start < start } else { end < rows.end };
        self.is_done = is_past_ties || !ends.has_ties;
        start..end
    }
}

/// Returns the numbers below `count`, from the end at which a seek begins.
pub(super) fn in_direction(count: usize, ends: Ends) -> impl Iterator<Item = usize> {
    (0..count).map(move |at| if ends.is_backward { count - 1 - at } else { at })
}

pub(super) fn rewound(cursors: &mut [Cursor], ends: Ends) -> &mut [Cursor] {
    cursors.iter_mut().for_each(|cursor| cursor.rewind(ends, TimeRange::ALL));
    cursors
}

/// Returns the cursors within an inclusive range of series.
pub(super) fn of_series(cursors: &mut [Cursor], series: (u32, u32)) -> &mut [Cursor] {
    let start = cursors.partition_point(|cursor| cursor.series < series.0);
    let end = cursors.partition_point(|cursor| cursor.series <= series.1);
    &mut cursors[start..end.max(start)]
}

/// Moves cursors through a run. Returns the rows that they take, ascending and each once.
pub(super) fn advance(cursors: &mut [Cursor], ends: Ends, run: &Run, masks: &Masks) -> Vec<u32> {
    let (mut taken, mut alive, mut end) = (Vec::new(), Vec::new(), 0);
    for cursors in cursors.chunk_by_mut(|one, next| one.series == next.series) {
        if cursors.iter().all(|cursor| cursor.is_done) {
            continue;
        }
        let series = cursors[0].series;
        let start = end + gallop(&run.series[end..], |id| *id < series);
        end = start + gallop(&run.series[start..], |id| *id == series);
        alive.clear();
        surviving_rows(run, masks, (series, start, end), |start, end| alive.push(start..end));
        for cursor in cursors {
            let stretches = in_direction(alive.len(), ends).map(|at| alive[at].clone());
            let rows = stretches.map(|rows| cursor.take(ends, run, rows));
            taken.extend(rows.filter(|rows| !rows.is_empty()));
        }
    }
    taken.sort_unstable_by_key(|rows| rows.start);
    let mut all: Vec<u32> = Vec::with_capacity(taken.len());
    for rows in taken {
        let next = all.last().map_or(0, |last| last + 1);
        all.extend(next.max(rows.start as u32)..rows.end as u32);
    }
    all
}

/// Like `partition_point`, and faster if that is near the start.
fn gallop(ids: &[u32], is_before: impl Fn(&u32) -> bool) -> usize {
    let mut end = 1;
    while ids.get(end).is_some_and(&is_before) {
        end *= 2;
    }
    ids[..end.min(ids.len())].partition_point(is_before)
}
