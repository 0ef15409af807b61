//! Looks for signs that the total of a counter is wrong. They cause warnings, and change no result.
//!
//! Only the ends of runs are known here. The tests are strict, because resets, jitter and counters
//! that begin again each day must get no warning.

use crate::curve::Reading;
use crate::pieces::GroupRun;
use crate::run::{Quantity, Rule};

/// How many times as far as the counter has come a detour must lead.
const DETOUR_FACTOR: f64 = 10.0;
/// How many times as fast as the readings beside it a jump must be.
const JUMP_FACTOR: f64 = 200.0;
/// What full registers of 16 and 32 bits hold. Devices send these when they have no reading.
const FULL_REGISTERS: [f64; 3] = [65_535.0, 2_147_483_647.0, 4_294_967_295.0];
/// The most series that may be parts of one counter.
const TURNS_MAX: usize = 8;
/// How many times as fast as these series a step from one to another may be.
const TURN_FACTOR: f64 = 10.0;

/// Consecutive runs without a break.
struct Stretch {
    first: Reading,
    last: Reading,
    /// Whether a run has a reset within it, because its group had too many breaks.
    hides_resets: bool,
    begins_outside: bool,
    ends_outside: bool,
}

impl Stretch {
    fn of(runs: &[GroupRun]) -> Self {
        let (first, last) = (&runs[0], &runs[runs.len() - 1]);
        Self {
            first: first.run.first,
            last: last.run.last,
            hides_resets: runs.iter().any(|one| one.run.mark.is_some()),
            begins_outside: first.is_outside,
            ends_outside: last.is_outside,
        }
    }

    fn gain(&self) -> f64 {
        if self.hides_resets { f64::INFINITY } else { (self.last.value - self.first.value).abs() }
    }

    fn rate(&self) -> f64 {
        self.gain() / self.first.distance(self.last.time).max(1.0)
    }
}

/// Returns whether the sorted runs of a counter without a largest rate seem to have a bad reading
/// or an exchange within the range of the query.
pub fn has_bad_reading(runs: &[GroupRun], rule: &Rule) -> bool {
    let Quantity::Gain { tolerance, .. } = rule.quantity else { return false };
    if rule.max_rate.is_some() {
        return false;
    }
    let stretches = runs.chunk_by(|one, next| {
        let (from, to) = (one.run.last, next.run.first);
        // A gateway may send 0 and -1 in turn.
        !rule.is_break(from, to) || from.value.max(to.value) <= 0.0
    });
    let stretches = Vec::from_iter(stretches.map(Stretch::of));
    let total: f64 = stretches.iter().map(Stretch::gain).sum();
    stretches.windows(2).any(|pair| is_jump(&pair[0], &pair[1], total, rule))
        || stretches.windows(3).any(|three| is_detour(three, tolerance))
}

/// Returns whether the counter stands far from its course in the second of three stretches.
fn is_detour(stretches: &[Stretch], tolerance: f64) -> bool {
    let [before, middle, after] = stretches else { return false };
    let (left, progress) = (before.last.value, after.first.value - before.last.value);
    // A counter at 0 has no course, so only the value itself shows that `0, 65535, 0` is wrong.
    let is_full =
        FULL_REGISTERS.contains(&middle.first.value) && after.first.value < middle.first.value;
    let is_far = left > 0.0
        && progress >= 0.0
        && (middle.first.value - left).abs() > (DETOUR_FACTOR * progress).max(tolerance * left);
    (is_full || is_far)
        && (middle.gain() == 0.0 || middle.first.value.max(middle.last.value) <= 0.0)
        && !(before.ends_outside && middle.begins_outside && after.begins_outside)
}

/// Returns whether a break counts, or loses, far more than the readings beside it explain. A
/// counter that is mostly idle leaps too, but by less than its `total`.
fn is_jump(before: &Stretch, after: &Stretch, total: f64, rule: &Rule) -> bool {
    let (from, to) = (before.last, after.first);
    // A spike that is too small for a break ends its stretch, and spoils the rate of that.
    let is_back = rule.quantity.is_reset(from, to) && to.value >= before.first.value;
    let rate = match is_back && after.rate() > 0.0 {
        true => after.rate(),
        false => before.rate().max(after.rate()),
    };
    let size = rule.gain(from, to).abs();
    rate > 0.0
        && size > JUMP_FACTOR * rate * from.distance(to.time)
        && (to.value < from.value || size > total)
        && !rule.is_gap(from.time, to.time)
        && !(before.ends_outside && after.begins_outside)
}

/// Returns whether the readings of several series, taken together, are those of one counter.
pub fn are_one_counter<'a>(series: impl ExactSizeIterator<Item = &'a Vec<GroupRun>>) -> bool {
    if !(2..=TURNS_MAX).contains(&series.len()) {
        return false;
    }
    let (mut ends, mut rate) = (Vec::new(), 0.0_f64);
    for (number, runs) in series.enumerate() {
        let mut own = Vec::from_iter(runs.iter().flat_map(|one| [one.run.first, one.run.last]));
        own.sort_by_key(|reading| reading.time);
        if let [first, .., last] = own.as_slice() {
            rate = rate.max((last.value - first.value) / first.distance(last.time).max(1.0));
        }
        ends.extend(own.into_iter().map(|reading| (number, reading)));
    }
    ends.sort_by_key(|(_, reading)| reading.time);
    let continues = |pair: &[(usize, Reading)]| {
        let ((earlier, from), (later, to)) = (pair[0], pair[1]);
        let is_near = to.value - from.value <= TURN_FACTOR * rate * from.distance(to.time);
        from.value <= to.value && (earlier == later || (from.time < to.time && is_near))
    };
    rate > 0.0 && ends.windows(2).all(continues)
}
