//! The indicators of technical analysis: exponential averages and what is made of them.
//!
//! Each maps the values of a series to as many results. As in InfluxDB, values before the first count as 0.

use super::points::Point;
use crate::value::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IndicatorKind {
    Average,
    DoubleAverage,
    TripleAverage,
    TripleDerivative,
    RelativeStrength,
    Momentum,
    Efficiency,
    AdaptiveAverage,
}

/// How an average is made while there are fewer values than its period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Warmup {
    /// The momentum is made of plain sums, not of averages.
    None,
    Exponential,
    Simple,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Indicator {
    pub(super) kind: IndicatorKind,
    pub(super) period: usize,
    /// The number of results to leave out; by default those of the warm-up.
    pub(super) hold: Option<usize>,
    pub(super) warmup: Warmup,
}

impl Indicator {
    pub(super) fn apply(self, points: &[Point]) -> Vec<Point> {
        let values: Vec<f64> = points.iter().map(Point::number).collect();
        let (results, warmup) = self.results(&values);
        let results = points.iter().zip(results).skip(self.hold.unwrap_or(warmup));
        let results = results.filter(|(_, result)| !result.is_infinite());
        results.map(|(point, result)| Point::new(point.time, Value::Float(result))).collect()
    }

    /// Returns the results, and how many of them belong to the warm-up.
    fn results(self, values: &[f64]) -> (Vec<f64>, usize) {
        let lag = self.period - 1;
        let lag_of = |depth: usize| {
            if self.warmup == Warmup::Simple { lag.saturating_mul(depth) } else { lag }
        };
        let places = 0..values.len();
        match self.kind {
            IndicatorKind::Average => (self.averages::<1>(values).concat(), lag),
            IndicatorKind::DoubleAverage => {
                let [once, twice] = self.averages(values);
                (places.map(|at| 2.0 * once[at] - twice[at]).collect(), lag_of(2))
            }
            IndicatorKind::TripleAverage => {
                let [once, twice, thrice] = self.averages(values);
                (
                    places.map(|at| 3.0 * once[at] - 3.0 * twice[at] + thrice[at]).collect(),
                    lag_of(3),
                )
            }
            IndicatorKind::TripleDerivative => {
                let [_, _, thrice] = self.averages(values);
                let rates = places.map(|at| (thrice[at] / before(&thrice, at, 1) - 1.0) * 100.0);
                (rates.collect(), lag_of(3).saturating_add(1))
            }
            IndicatorKind::Momentum if self.warmup == Warmup::None => (momentum(values, lag), lag),
            IndicatorKind::Momentum | IndicatorKind::RelativeStrength => {
                let (gains, losses) = (self.moves(values, 1.0), self.moves(values, -1.0));
                let result = |(gain, loss): (f64, f64)| match self.kind {
                    IndicatorKind::Momentum => 100.0 * ((gain - loss) / (gain + loss)),
                    _ => 100.0 - 100.0 / (1.0 + gain / loss),
                };
                (gains.into_iter().zip(losses).map(result).collect(), self.period)
            }
            IndicatorKind::Efficiency => (efficiency(values, self.period), self.period),
            IndicatorKind::AdaptiveAverage => (adaptive_average(values, self.period), self.period),
        }
    }

    /// Returns the average, the average of that, and so on. After a simple warm-up, each starts
    /// where the one before it has a whole period.
    fn averages<const DEPTH: usize>(self, values: &[f64]) -> [Vec<f64>; DEPTH] {
        let mut values = values.to_vec();
        let lag = if self.warmup == Warmup::Simple { self.period - 1 } else { 0 };
        std::array::from_fn(|depth| {
            let start = lag.saturating_mul(depth).min(values.len());
            self.smooth(&mut values[start..], self.period, 2.0 / (self.period as f64 + 1.0));
            values.clone()
        })
    }

    /// Returns Wilder's average of the moves in one direction.
    fn moves(self, values: &[f64], direction: f64) -> Vec<f64> {
        let step = |at: usize| (direction * (values[at] - before(values, at, 1))).max(0.0) + 0.0;
        let mut moves: Vec<f64> = (0..values.len()).map(step).collect();
        self.smooth(&mut moves, self.period.saturating_add(1), 1.0 / self.period as f64);
        moves
    }

    /// Replaces values by their exponential average, in which a new value has `weight` after the warm-up.
    fn smooth(self, values: &mut [f64], warmup: usize, weight: f64) {
        for at in 1..values.len() {
            let (average, value, count) = (values[at - 1], values[at], at as f64);
            values[at] = match self.warmup {
                _ if at >= warmup => (value - average) * weight + average,
                Warmup::Simple => (average * count + value) / (count + 1.0),
                _ => (value - average) * (2.0 / (count + 2.0)) + average,
            };
        }
    }
}

fn before(values: &[f64], at: usize, distance: usize) -> f64 {
    at.checked_sub(distance).map_or(0.0, |earlier| values[earlier])
}

/// Returns Chande's momentum over the last `lag + 1` changes.
pub fn momentum(values: &[f64], lag: usize) -> Vec<f64> {
    let change = |at: usize| if at == 0 { 0.0 } else { values[at] - values[at - 1] };
    let (mut gains, mut losses) = (0.0, 0.0);
    let result = |at: usize| {
        gains += change(at).max(0.0);
        losses -= change(at).min(0.0);
        let is_still = gains == 0.0 && losses == 0.0;
        let result = if is_still { 0.0 } else { 100.0 * ((gains - losses) / (gains + losses)) };
        let leaving = at.checked_sub(lag).map_or(0.0, change);
        gains -= leaving.max(0.0);
        losses += leaving.min(0.0);
        result
    };
    (0..values.len()).map(result).collect()
}

/// Returns Kaufman's ratio of the net change to the sum of all changes in a period.
fn efficiency(values: &[f64], period: usize) -> Vec<f64> {
    let step = |at: usize| (values[at] - before(values, at, 1)).abs();
    let mut path = 0.0;
    let ratio = |at: usize| {
        path = path - at.checked_sub(period).map_or(0.0, step) + step(at);
        let net = (values[at] - before(values, at, period)).abs();
        if net == 0.0 || path == 0.0 { 0.0 } else { net / path }
    };
    (0..values.len()).map(ratio).collect()
}

/// Returns Kaufman's average, whose period is between 2 and 30 depending on the efficiency.
pub fn adaptive_average(values: &[f64], period: usize) -> Vec<f64> {
    const SLOW: f64 = 2.0 / 31.0;
    const FAST_MINUS_SLOW: f64 = 56.0 / 93.0;
    let mut average = 0.0;
    let next = |(at, efficiency): (usize, f64)| {
        if at <= period {
            average = before(values, at, 1);
        }
        let weight = efficiency * FAST_MINUS_SLOW + SLOW;
        average += weight * weight * (values[at] - average);
        average
    };
    efficiency(values, period).into_iter().enumerate().map(next).collect()
}
