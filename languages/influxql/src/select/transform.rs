//! The functions that relate each point of a series to those before it, and `integral`.

use super::indicators::Indicator;
use super::points::{Point, order, zero};
use super::windows::Windows;
use crate::expression::Operator;
use crate::operators::apply;
use crate::time::SECOND;
use crate::value::Value;

#[derive(Clone, Copy, Debug)]
pub(super) enum Transform {
    /// Without a unit, the change per window, or else per second.
    Derivative {
        unit: Option<i64>,
        non_negative: bool,
    },
    Difference {
        non_negative: bool,
    },
    Elapsed {
        unit: i64,
    },
    CumulativeSum,
    MovingAverage(usize),
    Indicator(Indicator),
}

impl Transform {
    /// Returns the number of earlier points that a result depends on.
    pub(super) fn lookback(self) -> usize {
        match self {
            Self::MovingAverage(length) => length,
            Self::Indicator(indicator) => indicator.period,
            _ => 1,
        }
    }

    /// Transforms points that are not null.
    pub(super) fn apply(
        self,
        mut points: Vec<Point>,
        interval: i64,
        ascending: bool,
    ) -> Vec<Point> {
        match self {
            Self::Derivative { unit, non_negative } => {
                let unit = unit.unwrap_or(if interval > 0 { interval } else { SECOND }) as f64;
                let direction = if ascending { 1.0 } else { -1.0 };
                changes(points, non_negative, |change, elapsed| {
                    let change = change.as_float().unwrap_or(f64::NAN);
                    Value::Float(change / (direction * elapsed as f64 / unit))
                })
            }
            Self::Difference { non_negative } => changes(points, non_negative, |change, _| change),
            Self::Elapsed { unit } => {
                let elapsed = |pair: &[Point]| pair[1].time.wrapping_sub(pair[0].time) / unit;
                points
                    .windows(2)
                    .map(|pair| Point::new(pair[1].time, Value::Integer(elapsed(pair))))
                    .collect()
            }
            Self::CumulativeSum => {
                for place in 1..points.len() {
                    points[place].value =
                        apply(&points[place - 1].value, Operator::Add, &points[place].value);
                }
                points
            }
            Self::MovingAverage(length) => moving_average(&points, length),
            Self::Indicator(indicator) => indicator.apply(&points),
        }
    }
}

/// Maps the change of value and time between neighbours. Of points with one time, the first counts.
fn changes(
    mut points: Vec<Point>,
    non_negative: bool,
    result: impl Fn(Value, i64) -> Value,
) -> Vec<Point> {
    points.dedup_by_key(|point| point.time);
    let change = |pair: &[Point]| {
        let [before, after] = pair else { return None };
        let falls = order(&after.value, &before.value).is_lt();
        let change = match after.value {
            Value::Unsigned(_) if falls => Value::Float(after.number() - before.number()),
            _ => apply(&after.value, Operator::Subtract, &before.value),
        };
        let elapsed = after.time.wrapping_sub(before.time);
        (!non_negative || !falls).then(|| Point::new(after.time, result(change, elapsed)))
    };
    points.windows(2).filter_map(change).collect()
}

fn moving_average(points: &[Point], length: usize) -> Vec<Point> {
    let mut sum = points.first().map_or(Value::Null, |point| zero(point.value.data_type()));
    let mut averages = Vec::new();
    for (place, point) in points.iter().enumerate() {
        if let Some(leaving) = place.checked_sub(length) {
            sum = apply(&sum, Operator::Subtract, &points[leaving].value);
        }
        sum = apply(&sum, Operator::Add, &point.value);
        if place + 1 >= length {
            let average = sum.as_float().unwrap_or(f64::NAN) / length as f64;
            averages.push(Point::new(point.time, Value::Float(average)));
        }
    }
    averages
}

/// Returns the area under the line through the points, for each window, by the trapezoidal rule.
///
/// The line is cut where it leaves a window, and the rest counts for the window of the next point.
pub(super) fn integral(
    points: &[Point],
    unit: i64,
    windows: &Windows,
    ascending: bool,
) -> Vec<Point> {
    let Some((first, others)) = points.split_first() else { return Vec::new() };
    let is_float = matches!(first.value, Value::Float(_));
    // Where the line enters the window of a time, and where it leaves.
    let edges = |time: i64| match windows.around(time) {
        _ if windows.interval == 0 => (if is_float { 0 } else { windows.label(time) }, None),
        window if ascending => (window.min, window.max.checked_add(1)),
        window => (window.max.saturating_add(1), Some(window.min)),
    };
    let trapezoid = |(start, from): (i64, f64), (end, to): (i64, f64)| {
        0.5 * (to + from) * (end.wrapping_sub(start) as f64 / unit as f64)
    };
    let (mut entry, mut exit) = edges(first.time);
    let (mut previous, mut area, mut areas) = ((first.time, first.number()), 0.0, Vec::new());
    for point in others {
        let mut current = (point.time, point.number());
        let is_passed =
            |edge: &i64| if ascending { point.time >= *edge } else { point.time <= *edge };
        if let Some(edge) = exit.filter(|edge| is_passed(edge) && point.time != previous.0) {
            if previous.0 != edge {
                let slope = (current.1 - previous.1) / current.0.wrapping_sub(previous.0) as f64;
                let cut = slope * edge.wrapping_sub(previous.0) as f64 + previous.1;
                area += trapezoid(previous, (edge, cut));
                // For integers, InfluxDB takes the rest from the last point's value to that at the cut.
                *(if is_float { &mut previous.1 } else { &mut current.1 }) = cut;
                previous.0 = edge;
            }
            areas.push(Point::new(entry, Value::Float(std::mem::take(&mut area))));
            (entry, exit) = edges(point.time);
        }
        area += trapezoid(previous, current);
        previous = (point.time, point.number());
    }
    if previous.0 != entry {
        areas.push(Point::new(entry, Value::Float(area)));
    }
    areas
}
