//! Skips the readings after which a counter returns to its course.
//!
//! A *stretch* is a sequence of runs without a break. A *detour* is the last stretches before a
//! reading that continues an earlier one. In `40481, 0, 0, 40483` it is the two zeros. A stretch
//! that counts on may be a real meter, so it is part of a detour only if it is short, if a
//! jump leads to it or back from it, and if the meter before it counted too.
//!
//! Invariant: no result depends on where windows cut the runs. `track` makes the last reading
//! before a break a run of its own, so a spike that is within the largest rate can be skipped too.

use crate::curve::Reading;
use crate::events::{Event, EventKind};
use crate::pieces::GroupRun;
use crate::run::{Quantity, Rule};
use crate::steps::{Rate, StepKind};

/// The most stretches of one detour.
const STRETCHES_MAX: usize = 16;
/// The longest detour that counts on, in lengths of time of the largest rate.
const COUNTING_LENGTHS_MAX: f64 = 24.0;

/// Removes the detours from the sorted runs of a series. Returns them, its resets and its exchanges.
pub fn skip_detours(runs: &mut Vec<GroupRun>, rule: Rule) -> Vec<Event> {
    let Some(rate) = rule.max_rate else { return Vec::new() };
    let kept = Vec::with_capacity(runs.len());
    let mut course = Course { rule, rate, kept, starts: Vec::new(), events: Vec::new() };
    for next in runs.drain(..) {
        course.add(next);
    }
    let Course { kept, mut events, .. } = course;
    events.extend(kept.windows(2).filter_map(|pair| restart(&rule, pair[0].run.last, &pair[1])));
    *runs = kept;
    events
}

/// The runs that count so far.
struct Course {
    rule: Rule,
    rate: Rate,
    kept: Vec<GroupRun>,
    /// The places in `kept` at which the stretches after the first begin.
    starts: Vec<usize>,
    events: Vec<Event>,
}

impl Course {
    fn add(&mut self, next: GroupRun) {
        let first = next.run.first;
        if self.breaks_before(first) {
            self.isolate_last_reading(first);
            if let Some(start) = self.detour_before(first) {
                self.skip_from(start);
            }
        }
        if self.breaks_before(first) {
            self.starts.push(self.kept.len());
        }
        self.kept.push(next);
    }

    /// Runs that overlap are no break, so they stay for `pieces` to refuse.
    fn breaks_before(&self, next: Reading) -> bool {
        let last = self.kept.last().map(|one| one.run.last);
        last.is_some_and(|last| last.time <= next.time && self.rule.is_break(last, next))
    }

    /// Makes a stretch of the reading before a reset or a jump, because it may be a spike.
    fn isolate_last_reading(&mut self, next: Reading) {
        let [_, .., last] = self.kept.as_slice() else { return };
        let place = self.kept.len() - 1;
        if last.run.first == last.run.last
            && self.starts.last() != Some(&place)
            && self.rule.kind(last.run.last, next) != StepKind::Usual
        {
            self.starts.push(place);
        }
    }

    /// Returns where the detour before a reading begins. Of the readings that it may continue, the
    /// nearest in value is chosen.
    fn detour_before(&self, next: Reading) -> Option<usize> {
        let latest = self.kept.last()?.run.last;
        let mut least = self.progress(latest, next).unwrap_or(f64::INFINITY);
        let jumps_back = self.rule.kind(latest, next) == StepKind::Exchange;
        let (mut found, mut end, mut has_counted) = (None, self.kept.len(), false);
        for (number, &start) in self.starts.iter().enumerate().rev().take(STRETCHES_MAX) {
            let (before, first) = (self.kept[start - 1].run.last, self.kept[start].run.first);
            let (last, entry) = (self.kept[end - 1].run.last, self.rule.kind(before, first));
            let rises = self
                .kept
                .get(end)
                .is_some_and(|after| self.rises_from_reset(last, after.run.first));
            if rises || first.value != last.value {
                let is_short = first.distance(next.time) <= COUNTING_LENGTHS_MAX * self.rate.ticks;
                let is_apart = jumps_back || (!rises && entry == StepKind::Exchange);
                // A shorter detour explains the reading without the loss of a counting meter.
                if found.is_some() || !(is_short && is_apart) {
                    break;
                }
                has_counted = true;
            }
            let leaves_course = entry != StepKind::Usual || first.value > next.value;
            if let Some(gain) = self.progress(before, next)
                && leaves_course
                && gain < least
                && (!has_counted || self.counts_before(number))
            {
                (least, found) = (gain, Some(start));
            }
            end = start;
        }
        found
    }

    /// Returns what a counter gains up to a reading that continues its course. A 0 continues none,
    /// or the true readings between two restarts of a gateway would be a detour.
    fn progress(&self, from: Reading, to: Reading) -> Option<f64> {
        let wraps = matches!(self.rule.quantity, Quantity::Gain { wraps_at: Some(_), .. });
        let continues = match self.rule.kind(from, to) {
            StepKind::Usual => true,
            StepKind::Reset => wraps,
            StepKind::Exchange => false,
        };
        Some(self.rule.gain(from, to)).filter(|gain| continues && *gain >= 0.0 && to.value != 0.0)
    }

    /// Returns whether a step is one of the leaps with which a counter begins after a true reset.
    fn rises_from_reset(&self, from: Reading, to: Reading) -> bool {
        to.value > 0.0
            && self.rule.is_break(from, to)
            && self.rule.kind(from, to) == StepKind::Usual
    }

    /// Returns whether the stretch before one of `starts` is more than a repeated value.
    fn counts_before(&self, number: usize) -> bool {
        let start = number.checked_sub(1).map_or(0, |earlier| self.starts[earlier]);
        let first = self.kept[start].run.first;
        first.value != self.kept[self.starts[number] - 1].run.last.value
            || (start > 0
                && self.rule.kind(self.kept[start - 1].run.last, first) == StepKind::Usual)
    }

    fn skip_from(&mut self, start: usize) {
        let (previous, rule) = (self.kept[start - 1].run.last.value, self.rule);
        let stretches =
            self.kept[start..].chunk_by(|one, next| !rule.is_break(one.run.last, next.run.first));
        self.events.extend(stretches.map(|runs| Event {
            kind: EventKind::Skipped,
            group: runs[0].group,
            reading: runs[0].run.first,
            until: runs[runs.len() - 1].run.last.time,
            previous,
            counted: 0.0,
        }));
        self.kept.truncate(start);
        self.starts.truncate(self.starts.partition_point(|one| *one < start));
    }
}

/// Returns the reset or the exchange before a run, if there is one.
fn restart(rule: &Rule, before: Reading, next: &GroupRun) -> Option<Event> {
    let reading = next.run.first;
    let (kind, counted) = match rule.kind(before, reading) {
        StepKind::Usual => return None,
        StepKind::Reset if rule.is_gap(before.time, reading.time) => (EventKind::Reset, 0.0),
        StepKind::Reset => (EventKind::Reset, rule.gain(before, reading)),
        StepKind::Exchange => (EventKind::Exchange, 0.0),
    };
    let (group, until, previous) = (next.group, reading.time, before.value);
    Some(Event { kind, group, reading, until, previous, counted })
}
