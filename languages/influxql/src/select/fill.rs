//! `fill()`: gives the windows without points a value.

use super::meter::Meter;
use super::points::{Point, cast};
use super::windows::Windows;
use crate::condition::TimeRange;
use crate::error::{Error, Result};
use crate::expression::Operator;
use crate::operators::apply;
use crate::statement::Fill;
use crate::value::Value;

/// The number of windows of a series that is filled.
const WINDOWS_MAX: usize = 10_000_000;

pub(super) struct Filler {
    /// A number has the type of the points.
    pub(super) fill: Fill,
    /// The number of windows that are needed, if not all.
    pub(super) limit: Option<usize>,
}

impl Filler {
    /// Gives points the times of their windows, and adds points for the other windows.
    pub(super) fn align(
        &self,
        mut points: Vec<Point>,
        windows: &Windows,
        ascending: bool,
        meter: &mut Meter,
    ) -> Result<Vec<Point>> {
        points.iter_mut().for_each(|point| point.time = windows.label(point.time));
        let (Some(first), Some(last)) = (points.first(), points.last()) else { return Ok(points) };
        if windows.interval == 0 || self.fill == Fill::None {
            return Ok(points);
        }
        // A side without a bound ends with the points.
        let (oldest, newest) = (first.time.min(last.time), first.time.max(last.time));
        let TimeRange { min, max } = windows.times;
        let min = if min == TimeRange::ALL.min { oldest } else { min.min(oldest) };
        let max = if max == TimeRange::ALL.max { newest } else { max.max(newest) };
        let limit = self.limit.unwrap_or(usize::MAX);
        let count = (max.abs_diff(min) / windows.interval.unsigned_abs()).saturating_add(1);
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(limit);
        if count > WINDOWS_MAX {
            let message = format!("max-select-buckets limit exceeded: ({count}/{WINDOWS_MAX})");
            return Err(Error::Limit(message));
        }
        meter.add(count * Point::bytes(0))?;
        let first = windows.around(if ascending { min } else { max });
        let all = std::iter::successors(Some(first), |window| windows.beside(*window, ascending));
        let all = all.take_while(|window| window.min <= max && window.max >= min);
        let mut points = points.into_iter().peekable();
        let mut filled: Vec<Point> = Vec::with_capacity(count + 1);
        let mut previous = None;
        // Changes of the clocks make some windows shorter, but never most.
        for window in all.take(limit.min(2 * count + 2)) {
            let is_due = |point: &Point| {
                if ascending { point.time <= window.max } else { point.time >= window.min }
            };
            let before = filled.len();
            filled.extend(std::iter::from_fn(|| points.next_if(is_due)));
            if filled.len() > before {
                previous = Some(filled.len() - 1);
                continue;
            }
            let value = match (&self.fill, previous.map(|place| &filled[place]), points.peek()) {
                (Fill::Number(number), ..) => number.clone(),
                (Fill::Previous, Some(previous), _) => previous.value.clone(),
                (Fill::Linear, Some(previous), Some(next)) => {
                    interpolated(previous, next, window.min, windows.interval)
                }
                _ => Value::Null,
            };
            filled.push(Point::new(window.min, value));
        }
        Ok(filled)
    }
}

fn interpolated(previous: &Point, next: &Point, time: i64, interval: i64) -> Value {
    let steps_to = |time: i64| (time / interval).wrapping_sub(previous.time / interval) as f64;
    let rise = match (&previous.value, &next.value) {
        (Value::Unsigned(_), _) => Some(next.number() - previous.number()),
        (previous, next) => apply(next, Operator::Subtract, previous).as_float(),
    };
    rise.map_or(Value::Null, |rise| {
        let value = rise / steps_to(next.time) * steps_to(time) + previous.number();
        cast(Value::Float(value), previous.value.data_type())
    })
}
