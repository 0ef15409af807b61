//! Local times in the hour that occurs twice when clocks go back.
//!
//! Such a time is read as the later instant, as in PostgreSQL. If the rows of a series pass through
//! the hour twice, their order tells the two apart, and those of the earlier hour are moved there.

use std::collections::HashMap;
use std::sync::Arc;

use model::calendar::ParseTime;
use model::time::{DAY_NS, SECOND_NS};

/// The zone in which times without an offset are read.
#[derive(Clone)]
pub struct LocalClock {
    /// Returns the seconds that the zone is ahead of UTC at an instant.
    pub offset_at: Arc<dyn Fn(i64) -> i32 + Send + Sync>,
    /// Reads texts in a zone with an offset that this one never has. A text with an offset of its
    /// own means the same there.
    pub parse_elsewhere: ParseTime,
    /// Whether two rows of a series cannot have one time.
    pub has_key: bool,
}

/// Finds the instants that lie in a repeated hour.
#[derive(Clone)]
pub(crate) struct ClockWatch {
    pub(crate) clock: LocalClock,
    /// The day of the last instant, and whether clocks go back around it.
    day: Option<(i64, bool)>,
}

/// A time that may also mean an earlier instant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Repeat {
    /// How far clocks went back.
    pub(crate) shift_ns: i64,
    pub(crate) has_key: bool,
}

/// Rows of one series that follow each other in a repeated hour.
struct Passage {
    repeat: Repeat,
    /// The time of the series' row before them.
    before: Option<i64>,
    rows: Vec<usize>,
}

impl ClockWatch {
    pub(crate) fn new(clock: LocalClock) -> Self {
        Self { clock, day: None }
    }

    /// Returns by how much clocks had shown the wall time of this instant before, if they had.
    pub(crate) fn repeat(&mut self, ns: i64) -> Option<Repeat> {
        let offset = |from: i64, by: i64| (self.clock.offset_at)(from.saturating_add(by));
        let day = ns.div_euclid(DAY_NS);
        if self.day.is_none_or(|(known, _)| known != day) {
            let start = day.saturating_mul(DAY_NS);
            self.day = Some((day, offset(start, -DAY_NS) > offset(start, DAY_NS)));
        }
        self.day.filter(|(_, is_near)| *is_near)?;
        let shift_ns = i64::from(offset(ns, -DAY_NS) - offset(ns, 0)) * SECOND_NS;
        (shift_ns > 0 && offset(ns, -shift_ns) > offset(ns, 0))
            .then_some(Repeat { shift_ns, has_key: self.clock.has_key })
    }
}

/// Moves rows to the earlier hour where their order shows it. `repeats` has the rows in question,
/// ascending, and `series` the series of each row. Returns whether any was moved.
pub(crate) fn separate(times: &mut [i64], series: &[u32], repeats: &[(usize, Repeat)]) -> bool {
    let (mut open, mut last) = (HashMap::<u32, Passage>::new(), HashMap::new());
    let (mut repeats, mut has_moved) = (repeats.iter().peekable(), false);
    for (row, series) in series.iter().enumerate() {
        let time = times[row];
        if let Some((_, repeat)) = repeats.next_if(|(at, _)| *at == row) {
            let before = last.get(series).copied();
            let begun = || Passage { repeat: *repeat, before, rows: Vec::new() };
            open.entry(*series).or_insert_with(begun).rows.push(row);
            continue;
        }
        last.insert(*series, time);
        has_moved |= open.remove(series).is_some_and(|passage| passage.separate(times, Some(time)));
    }
    for passage in open.values() {
        has_moved |= passage.separate(times, None);
    }
    has_moved
}

impl Passage {
    /// `after` is the time of the series' next row.
    fn separate(&self, times: &mut [i64], after: Option<i64>) -> bool {
        let mut rows = self.rows.clone();
        let first = times[rows[0]];
        let is_newest_first = match (self.before, after) {
            (Some(before), Some(after)) if (before < first) == (after < first) => return false,
            (Some(before), _) => before > first,
            (None, Some(after)) => after < first,
            (None, None) => {
                let steps = rows.windows(2).map(|pair| times[pair[1]].cmp(&times[pair[0]]) as i64);
                steps.sum::<i64>() < 0
            }
        };
        if is_newest_first {
            rows.reverse();
        }
        let earlier = self.earlier(&rows, times, after);
        for row in &earlier {
            times[*row] = times[*row].saturating_sub(self.repeat.shift_ns);
        }
        !earlier.is_empty()
    }

    /// Returns the rows of the earlier hour among `rows`, which come oldest first.
    fn earlier(&self, rows: &[usize], times: &[i64], after: Option<i64>) -> Vec<usize> {
        let Repeat { shift_ns, has_key } = self.repeat;
        let step_back = |at: usize| times[rows[at - 1]].saturating_sub(times[rows[at]]);
        let mut backs = (1..rows.len()).filter(|at| step_back(*at) > 0);
        let equal = || rows.chunk_by(|one, other| times[*one] == times[*other]);
        let is_near = |neighbour: i64| {
            (-2 * shift_ns..=shift_ns).contains(&neighbour.saturating_sub(times[rows[0]]))
        };
        // In a series with longer steps, a single pair is a row and its correction.
        let is_dense = rows.len() > 2 || self.before.into_iter().chain(after).any(is_near);
        match (backs.next(), backs.next()) {
            // A small step back is a row that came late.
            (Some(at), None) if (shift_ns / 2..shift_ns).contains(&step_back(at)) => {
                rows[..at].to_vec()
            }
            // A row an hour, or rows that were sorted by their local time.
            (None, _) if has_key && is_dense && equal().all(|same| same.len() == 2) => {
                equal().map(|same| same[0]).collect()
            }
            _ => Vec::new(),
        }
    }
}
