//! Joins the runs of one series, and cuts the steps between them at the edges of windows.
//!
//! Invariant: the pieces of a step add up to that step, and depend only on its two ends.

use datafusion::common::Result;
use model::sqlstate::{FEATURE_NOT_SUPPORTED, PROGRAM_LIMIT_EXCEEDED};
use values::error::Error;

use crate::calendar::Calendar;
use crate::curve::Reading;
use crate::run::{Quantity, Rule, Run};

/// The most windows between two readings.
const STEP_WINDOWS_MAX: usize = 1_000_000;

/// A batch, and a row in it.
pub type RowId = (usize, usize);

/// A run, with the group that has it.
#[derive(Clone, Copy, Debug)]
pub struct GroupRun {
    pub run: Run,
    pub group: RowId,
    /// Whether it lies outside the range of the query, where groups have no windows.
    pub is_outside: bool,
}

/// What a series has done within one window, from a time on.
#[derive(Clone, Copy, Debug)]
pub struct Piece {
    /// The group of the last reading up to that time.
    pub group: RowId,
    pub time: i64,
    pub amount: f64,
    /// How long the piece lasts.
    pub covered: f64,
}

/// Puts the runs of a series into the order of time.
pub fn sort_runs(runs: &mut [GroupRun]) {
    let times = |one: &GroupRun| (one.run.first.time, one.run.last.time);
    runs.sort_by_key(times);
    // A series that moves may have a reading of one time in both groups. That of the old one is first.
    for at in 1..runs.len() {
        let group = |place: Option<usize>| Some(runs.get(place?)?.group);
        if times(&runs[at - 1]) == times(&runs[at])
            && (group(at.checked_sub(2)) == group(Some(at))
                || group(Some(at + 1)) == group(Some(at - 1)))
        {
            runs.swap(at - 1, at);
        }
    }
}

/// Joins the neighbouring runs of one group, which breaks or possible moves have kept apart.
fn join_runs(runs: &mut Vec<GroupRun>, rule: &Rule, calendar: &Calendar) {
    runs.dedup_by(|next, kept| {
        let (from, to) = (kept.run.last.time, next.run.first.time);
        let joins = next.group == kept.group
            && from < to
            && !rule.is_gap(from, to)
            && !calendar.has_cut(from, to);
        if joins {
            rule.step(&mut kept.run, next.run.first);
            rule.quantity.extend(&mut kept.run, &next.run);
        }
        joins
    });
}

/// Returns the pieces of the sorted runs of a series, whose last value holds `until` a time.
///
/// # Errors
/// 0A000 if the runs do not fit together; 54000 for a step across too many windows.
pub fn pieces(
    mut runs: Vec<GroupRun>,
    rule: Rule,
    until: Option<i64>,
    calendar: &mut Calendar,
) -> Result<Vec<Piece>> {
    join_runs(&mut runs, &rule, calendar);
    let Some((first, last)) = runs.first().zip(runs.last()) else { return Ok(Vec::new()) };
    let end = Reading { time: last.run.last.time.max(until.unwrap_or(i64::MIN)), ..last.run.last };
    let start = first.run.first;
    let mut walk = Walk {
        rule,
        calendar,
        horizon: end.time,
        past: Run { mark: Some(start.value), ..Run::of(start) },
        group: first.group,
        edge: i64::MIN,
        pieces: Vec::with_capacity(2 * runs.len()),
    };
    for next in &runs {
        walk.step_to(next.run.first)?;
        walk.pass(next)?;
    }
    walk.step_to(end)?;
    Ok(walk.pieces)
}

/// The way along one series.
struct Walk<'a> {
    rule: Rule,
    calendar: &'a mut Calendar,
    horizon: i64,
    /// The readings so far. Its amount is what no piece has yet.
    past: Run,
    group: RowId,
    /// The end of the window of the last piece.
    edge: i64,
    pieces: Vec<Piece>,
}

impl Walk<'_> {
    /// Makes the last piece the one that a time belongs to.
    fn enter(&mut self, time: i64) -> Result<()> {
        if time >= self.edge || self.pieces.last().is_none_or(|piece| piece.group != self.group) {
            self.edge = self.calendar.edge_after(time, self.horizon)?;
            self.pieces.push(Piece { group: self.group, time, amount: 0.0, covered: 0.0 });
        }
        Ok(())
    }

    fn add(&mut self, amount: f64, covered: f64) {
        if let Some(piece) = self.pieces.last_mut() {
            piece.amount += amount;
            piece.covered += covered;
        }
    }

    /// Passes through a run that begins with the last reading.
    fn pass(&mut self, GroupRun { run, group, is_outside }: &GroupRun) -> Result<()> {
        self.group = *group;
        self.enter(run.first.time)?;
        if run.last.time > self.edge && !is_outside {
            let message = "a window begins amid readings that are summed up already";
            let hint =
                "windows must not repeat, and the periods of a view's expired rows must not change";
            return Err(Error::new(FEATURE_NOT_SUPPORTED, message).hint(hint).into());
        }
        self.rule.quantity.extend(&mut self.past, run);
        let amount = std::mem::take(&mut self.past.amount);
        self.add(amount, run.first.distance(run.last.time));
        Ok(())
    }

    fn step_to(&mut self, to: Reading) -> Result<()> {
        let from = self.past.last;
        if to.time < from.time {
            let message = "the readings of one series alternate between several groups";
            let hint = "if a column of GROUP BY tells series apart, add it to series => (…); \
                if it is a state or a tariff, add by_step => true";
            return Err(Error::new(FEATURE_NOT_SUPPORTED, message).hint(hint).into());
        }
        self.rule.step(&mut self.past, to);
        if to.time == from.time {
            return Ok(());
        }
        let whole = std::mem::take(&mut self.past.amount);
        if self.rule.is_gap(from.time, to.time) {
            return Ok(());
        }
        let mut start = from.time;
        for _ in 0..STEP_WINDOWS_MAX {
            self.enter(start)?;
            let end = self.edge.min(to.time);
            let covered = end.abs_diff(start) as f64;
            let amount = match self.rule.quantity {
                Quantity::Area(method) => method
                    .area(method.reading_at(from, to, start), method.reading_at(from, to, end)),
                _ => whole * covered / from.distance(to.time),
            };
            self.add(amount, covered);
            if end == to.time {
                return Ok(values::token::check()?);
            }
            start = end;
        }
        let message = format!("more than {STEP_WINDOWS_MAX} windows lie between two readings");
        let hint = "bound the time in WHERE, leave the gap out with max_gap, or use longer windows";
        Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint(hint).into())
    }
}
