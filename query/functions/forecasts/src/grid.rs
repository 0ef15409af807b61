//! Puts readings at even steps, which end with the last reading.
//!
//! The step is the median distance between neighbours, in months or days if the readings keep to
//! those. A step without a reading gets the value on the line between its neighbours.

use datafusion::arrow::datatypes::IntervalMonthDayNano;
use model::sqlstate::{INVALID_PARAMETER_VALUE, PROGRAM_LIMIT_EXCEEDED};
use model::time::DAY_NS;
use values::error::{Error, Result};
use values::moment::Moment;
use values::time_zone::Zone;

use crate::smoothing::STEPS_MAX;

/// With more steps for each reading, the model would learn the lines instead of the readings.
const STEPS_PER_READING_MAX: usize = 2;
/// The days that every month has.
const SHORTEST_MONTH_NS: i128 = 28 * DAY_NS as i128;

/// What the positions of readings count.
enum Unit<'z> {
    /// Nanoseconds, or the unit of an integer time.
    Plain,
    /// Nanoseconds by the clocks of a zone, so that all days are equally long.
    Wall(&'z Zone),
    Months {
        zone: &'z Zone,
        offset_ns: i128,
    },
}

impl<'z> Unit<'z> {
    fn of(readings: &[(i128, f64)], zones: &'z [Zone]) -> Self {
        let shared = |zone: &Zone, part: fn(Moment) -> i128| {
            let mut parts = readings.iter().map(|(time, _)| part(Moment(*time).to_wall(zone)));
            parts.next().filter(|first| parts.all(|other| other == *first))
        };
        let months = |zone| {
            let offset_ns = shared(zone, |wall| wall.0 - Moment::of_month(wall.day().months()).0)?;
            (offset_ns < SHORTEST_MONTH_NS).then_some(Self::Months { zone, offset_ns })
        };
        let days = |zone| shared(zone, |wall| wall.of_day_ns().into()).map(|_| Self::Wall(zone));
        zones.iter().find_map(months).or_else(|| zones.iter().find_map(days)).unwrap_or(Self::Plain)
    }

    fn position(&self, time: i128) -> i128 {
        match self {
            Self::Plain => time,
            Self::Wall(zone) => Moment(time).to_wall(zone).0,
            Self::Months { zone, .. } => Moment(time).to_wall(zone).day().months().into(),
        }
    }

    fn time(&self, position: i128) -> i128 {
        match self {
            Self::Plain => position,
            Self::Wall(zone) => Moment(position).to_instant(zone).0,
            Self::Months { zone, offset_ns } => {
                Moment::of_month(position as i64).plus(*offset_ns).to_instant(zone).0
            }
        }
    }
}

/// The values of a series at even steps.
pub(crate) struct Grid<'z> {
    pub(crate) values: Vec<f64>,
    unit: Unit<'z>,
    step: i128,
    last: i128,
}

impl<'z> Grid<'z> {
    /// Takes two readings or more, and the zones whose days and months they may keep to.
    pub(crate) fn new(mut readings: Vec<(i128, f64)>, zones: &'z [Zone]) -> Result<Self> {
        check_length(readings.len())?;
        let unit = Unit::of(&readings, zones);
        readings.iter_mut().for_each(|(time, _)| *time = unit.position(*time));
        readings.sort_unstable_by_key(|(position, _)| *position);
        let mut distances: Vec<_> = readings.windows(2).map(|pair| pair[1].0 - pair[0].0).collect();
        distances.sort_unstable();
        if distances[0] == 0 {
            return Err(Error::new(
                INVALID_PARAMETER_VALUE,
                "forecast got two readings of one time",
            )
            .hint("group by each series, or aggregate them by time_bucket in a subquery"));
        }
        let (step, last) = (distances[(distances.len() - 1) / 2], readings[distances.len()].0);
        let count = usize::try_from((last - readings[0].0) / step + 1).unwrap_or(usize::MAX);
        if count > readings.len() * STEPS_PER_READING_MAX {
            return Err(Error::new(
                INVALID_PARAMETER_VALUE,
                "forecast lacks most readings of its history",
            )
            .hint("begin after the gaps, or aggregate by a longer time_bucket in a subquery"));
        }
        check_length(count)?;
        let values = (0..count).rev().map(|back| value_at(&readings, last - back as i128 * step));
        Ok(Self { values: values.collect(), unit, step, last })
    }

    /// Returns the time so many steps after the last reading.
    pub(crate) fn time_after(&self, steps: usize) -> i128 {
        self.unit.time(self.last + steps as i128 * self.step)
    }

    /// Returns the nearest number of steps; `None` if only one of the two counts months.
    pub(crate) fn steps_in(&self, interval: IntervalMonthDayNano) -> Option<i128> {
        let ns = i128::from(interval.days) * i128::from(DAY_NS) + i128::from(interval.nanoseconds);
        let length = match self.unit {
            Unit::Months { .. } => (ns == 0).then_some(interval.months.into()),
            Unit::Plain | Unit::Wall(_) => (interval.months == 0).then_some(ns),
        };
        Some((length? + self.step / 2) / self.step)
    }
}

fn check_length(steps: usize) -> Result<()> {
    if steps <= STEPS_MAX {
        return Ok(());
    }
    let message = format!("forecast takes a history of at most {STEPS_MAX} steps, not {steps}");
    Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("aggregate by time_bucket in a subquery"))
}

/// Returns the value at a position from that of the first reading to that of the last.
fn value_at(readings: &[(i128, f64)], position: i128) -> f64 {
    let next = readings.partition_point(|(own, _)| *own < position);
    let ((start, low), (end, high)) = (readings[next.saturating_sub(1)], readings[next]);
    if end == position || low == high {
        return high;
    }
    let share = (position - start) as f64 / (end - start) as f64;
    low * (1.0 - share) + high * share
}
