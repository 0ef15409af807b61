//! What a group knows of one series: runs, and the readings that are not folded yet.
//!
//! Of several readings at one time the greatest counts. Another batch may have such a tie, so the
//! first and the last of some ordered readings stay out of their run until the group is complete.

use crate::curve::Reading;
use crate::options::{Input, first_after};
use crate::run::{Rule, Run};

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
}

impl OpenRun {
    #[inline]
    fn admits(&self, next: Reading, rule: &Rule) -> bool {
        self.last.time < next.time
            && next.time < self.cut
            && !rule.is_gap(self.last.time, next.time)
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
            let Some(next) = next else { return };
            if let Some(open) = self.open.as_mut().filter(|open| open.last.time == next.time) {
                self.has_ties |= break_tie(&mut open.last, next);
            } else {
                self.close();
                let cut = first_after(&input.cuts, next.time).unwrap_or(i64::MAX);
                self.open = Some(OpenRun { first: next, inner: None, last: next, cut });
            }
        }
    }

    /// Moves all that it knows into `readings` and `runs`.
    pub(crate) fn close(&mut self) {
        if let Some(OpenRun { first, inner, last, cut: _ }) = self.open.take() {
            self.readings.extend([first, last]);
            self.runs.extend(inner);
        }
    }

    /// Makes as few runs as gaps and cuts allow. The group must have all its readings.
    pub(crate) fn finish(&mut self, rule: &Rule, cuts: &[i64]) {
        self.close();
        let (mut readings, mut runs) =
            (std::mem::take(&mut self.readings), std::mem::take(&mut self.runs));
        readings.sort_by_key(|reading| reading.time);
        readings.dedup_by(|later, kept| {
            self.has_ties |= later.time == kept.time && break_tie(kept, *later);
            later.time == kept.time
        });
        runs.sort_by_key(|run| run.first.time);
        let (mut runs, mut cut) = (runs.into_iter().peekable(), i64::MAX);
        let mut append = |next: Run| match self.runs.last_mut() {
            Some(run)
                if (run.last.time..cut).contains(&next.first.time)
                    && !rule.is_gap(run.last.time, next.first.time) =>
            {
                rule.quantity.step(run, next.first);
                rule.quantity.extend(run, &next);
            }
            _ => {
                cut = first_after(cuts, next.first.time).unwrap_or(i64::MAX);
                self.runs.push(next);
            }
        };
        for reading in readings {
            while let Some(run) = runs.next_if(|run| run.first.time < reading.time) {
                append(run);
            }
            append(Run::of(reading));
        }
        runs.for_each(append);
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.readings.capacity() * size_of::<Reading>() + self.runs.capacity() * size_of::<Run>()
    }
}
