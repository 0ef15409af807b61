//! What a group knows of one series: runs, and the readings that are not folded yet.
//!
//! Of several readings at one time the greatest counts. Another batch may have such a tie, so the
//! first and the last of some ordered readings stay out of their run until the group is complete.
//! A run ends at a gap, at a cut, and at a break of `steps`.

use crate::curve::Reading;
use crate::options::{Input, first_after};
use crate::run::{Rule, Run};

/// Without a largest rate, breaks serve only warnings, so a track ends no more runs at them.
const DOUBTFUL_BREAKS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Track {
    pub(crate) readings: Vec<Reading>,
    pub(crate) runs: Vec<Run>,
    /// Whether two different readings had one time.
    pub(crate) has_ties: bool,
    open: Option<OpenRun>,
}

/// Ordered readings that the next one may continue.
#[derive(Clone, Copy, Debug)]
struct OpenRun {
    first: Reading,
    /// Those between the first and the last.
    inner: Option<Run>,
    last: Reading,
    cut: i64,
    ends_at_breaks: bool,
}

impl OpenRun {
    #[inline]
    fn admits(&self, next: Reading, rule: &Rule) -> bool {
        self.last.time < next.time
            && next.time < self.cut
            && !rule.is_gap(self.last.time, next.time)
            && !(self.ends_at_breaks && rule.is_break(self.last, next))
    }

    /// Takes readings, and returns the first that it does not admit.
    fn fold(
        &mut self,
        readings: &mut impl Iterator<Item = Reading>,
        rule: &Rule,
    ) -> Option<Reading> {
        // The copy stays in registers.
        let mut open = *self;
        let refused = readings.find(|next| {
            if !open.admits(*next, rule) {
                return true;
            }
            match &mut open.inner {
                Some(run) => rule.quantity.step(run, open.last),
                None if open.first.time == open.last.time => open.first = open.last,
                None => open.inner = Some(Run::of(open.last)),
            }
            open.last = *next;
            false
        });
        *self = open;
        refused
    }
}

fn ends_at_breaks(rule: &Rule, runs_count: usize) -> bool {
    rule.max_rate.is_some() || runs_count < DOUBTFUL_BREAKS_MAX
}

/// Keeps the greater of two readings of one time, and returns whether they differ.
fn break_tie(kept: &mut Reading, other: Reading) -> bool {
    let differs = kept.value != other.value;
    kept.value = kept.value.max(other.value);
    differs
}

impl Track {
    /// Adds the values that are finite.
    pub(crate) fn add(&mut self, times: &[i64], values: &[f64], rule: &Rule, input: &Input) {
        let readings = times.iter().zip(values).map(|(&time, &value)| Reading { time, value });
        let mut readings = readings.filter(|reading| reading.value.is_finite());
        if !input.is_ordered {
            return self.readings.extend(readings);
        }
        loop {
            let next = match &mut self.open {
                Some(open) => open.fold(&mut readings, rule),
                None => readings.next(),
            };
            let Some(mut next) = next else { return };
            if let Some(open) = self.open.as_mut().filter(|open| open.last.time == next.time) {
                self.has_ties |= break_tie(&mut open.last, next);
                // The greater reading may make a break of a step that was admitted.
                let before = open.inner.map(|run| run.last).filter(|_| open.ends_at_breaks);
                if !before.is_some_and(|before| rule.is_break(before, open.last)) {
                    continue;
                }
                next = open.last;
            }
            self.close();
            let cut = first_after(&input.cuts, next.time).unwrap_or(i64::MAX);
            let ends_at_breaks = ends_at_breaks(rule, self.readings.len() / 2);
            self.open = Some(OpenRun { first: next, inner: None, last: next, cut, ends_at_breaks });
        }
    }

    /// Moves all that it knows into `readings` and `runs`.
    pub(crate) fn close(&mut self) {
        if let Some(OpenRun { first, inner, last, cut: _, ends_at_breaks: _ }) = self.open.take() {
            self.readings.extend([first, last]);
            self.runs.extend(inner);
        }
    }

    /// Makes as few runs as gaps, cuts and breaks allow. The group must have all its readings.
    pub(crate) fn finish(&mut self, rule: &Rule, input: &Input) {
        let mut parts = self.take_in_order().peekable();
        if input.may_return {
            // Other groups may have readings between these.
            return self.runs.extend(parts);
        }
        let mut cut = i64::MAX;
        while let Some(next) = parts.next() {
            let ends_at_breaks = ends_at_breaks(rule, self.runs.len());
            let continues = |from: Reading, to: Reading| {
                (from.time..cut).contains(&to.time)
                    && !rule.is_gap(from.time, to.time)
                    && !(ends_at_breaks && rule.is_break(from, to))
            };
            // With a largest rate the last reading stays a run of its own, which can be skipped.
            let may_join = rule.max_rate.is_none()
                || parts.peek().is_some_and(|after| continues(next.last, after.first));
            match self.runs.last_mut() {
                Some(run) if may_join && continues(run.last, next.first) => {
                    rule.quantity.step(run, next.first);
                    rule.quantity.extend(run, &next);
                }
                _ => {
                    cut = first_after(&input.cuts, next.first.time).unwrap_or(i64::MAX);
                    self.runs.push(next);
                }
            }
        }
    }

    /// Takes all readings and runs, in the order of time and without ties.
    fn take_in_order(&mut self) -> impl Iterator<Item = Run> + use<> {
        self.close();
        let (mut readings, mut runs) =
            (std::mem::take(&mut self.readings), std::mem::take(&mut self.runs));
        readings.sort_by_key(|reading| reading.time);
        readings.dedup_by(|later, kept| {
            self.has_ties |= later.time == kept.time && break_tie(kept, *later);
            later.time == kept.time
        });
        runs.sort_by_key(|run| run.first.time);
        let (mut readings, mut runs) =
            (readings.into_iter().peekable(), runs.into_iter().peekable());
        std::iter::from_fn(move || {
            let next = readings.peek().map(|reading| reading.time);
            runs.next_if(|run| next.is_none_or(|time| run.first.time < time))
                .or_else(|| readings.next().map(Run::of))
        })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.readings.capacity() * size_of::<Reading>() + self.runs.capacity() * size_of::<Run>()
    }
}
