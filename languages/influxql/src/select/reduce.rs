//! The aggregates and selectors that need all points of a window.

use std::hash::{BuildHasher, RandomState};

use super::points::{Point, order};
use crate::expression::Operator;
use crate::operators::apply;
use crate::value::Value;

#[derive(Clone, Copy, Debug)]
pub(super) enum Reducer {
    /// Counts the points that `distinct` gives.
    Count,
    Distinct,
    Median,
    Mode,
    Deviation,
    Percentile(f64),
    Sample(usize),
    /// `top` and `bottom`.
    Rank {
        count: usize,
        highest: bool,
    },
}

impl Reducer {
    /// Appends the result for the points of a window, of which there is one at least.
    pub(super) fn reduce(self, points: &mut [Point], into: &mut Vec<Point>) {
        let time = points[0].time;
        let by_value = |left: &Point, right: &Point| order(&left.value, &right.value);
        let start = into.len();
        match self {
            Self::Count => into.push(Point::new(time, Value::Integer(points.len() as i64))),
            Self::Deviation => into.push(Point::new(time, Value::Float(deviation(points)))),
            Self::Median => into.push(Point::new(time, Value::Float(median(points)))),
            Self::Mode => {
                points.sort_by(by_value);
                into.push(Point::new(time, mode(points)));
            }
            Self::Distinct => {
                points.sort_by(by_value);
                let runs = points.chunk_by(|left, right| by_value(left, right).is_eq());
                into.extend(runs.map(|run| run[0].clone()));
            }
            Self::Percentile(percent) => {
                let rank = (points.len() as f64 * percent / 100.0 + 0.5).floor() as usize;
                if (1..=points.len()).contains(&rank) {
                    points.sort_by(by_value);
                    into.push(points[rank - 1].clone());
                }
            }
            Self::Sample(count) => {
                let (random, count) = (RandomState::new(), count.min(points.len()));
                for place in 0..count {
                    points.swap(
                        place,
                        place + random.hash_one(place) as usize % (points.len() - place),
                    );
                }
                points[..count].sort_by(by_value);
                into.extend_from_slice(&points[..count]);
            }
            Self::Rank { count, highest } => {
                points.sort_by(|left, right| {
                    let rank = if highest { by_value(right, left) } else { by_value(left, right) };
                    rank.then(left.time.cmp(&right.time))
                });
                into.extend(points.iter().take(count).cloned());
            }
        }
        // As in InfluxDB, the points of one window ascend even in a descending query.
        into[start..].sort_by_key(|point| point.time);
    }
}

fn median(points: &mut [Point]) -> f64 {
    let by_value = |left: &Point, right: &Point| order(&left.value, &right.value);
    let is_even = points.len().is_multiple_of(2);
    let (lower, high, _) = points.select_nth_unstable_by(points.len() / 2, by_value);
    match lower.iter().max_by(|left, right| by_value(left, right)).filter(|_| is_even) {
        Some(low) => {
            let distance = apply(&high.value, Operator::Subtract, &low.value);
            low.number() + distance.as_float().unwrap_or(f64::NAN) / 2.0
        }
        None => high.number(),
    }
}

/// Returns the most frequent value of points that are sorted by value.
///
/// Of equally frequent values, a higher one wins if it appears before the lower one's last point.
/// If no value repeats, the lowest wins; `true` wins a tie of booleans.
fn mode(points: &[Point]) -> Value {
    let runs = points.chunk_by(|left, right| order(&left.value, &right.value).is_eq());
    let winner = runs.reduce(|best, run| {
        let is_early = run.len() > 1 && run[0].time <= best[best.len() - 1].time;
        let wins_tie = is_early || matches!(run[0].value, Value::Boolean(_));
        if run.len() > best.len() || run.len() == best.len() && wins_tie { run } else { best }
    });
    winner.map(|run| run[0].value.clone()).unwrap_or_default()
}

/// Returns the standard deviation of a sample; NaN for a single value.
fn deviation(points: &[Point]) -> f64 {
    let values = || points.iter().map(Point::number).filter(|value| !value.is_nan());
    let (count, mean) = values().fold((0.0, 0.0), |(count, mean), value| {
        (count + 1.0, mean + (value - mean) / (count + 1.0))
    });
    let squares: f64 = values().map(|value| (value - mean) * (value - mean)).sum();
    if points.len() < 2 { f64::NAN } else { (squares / (count - 1.0)).sqrt() }
}
