//! Arithmetic of moments and intervals. For a time without a zone, the zone is UTC.

use chrono::Datelike;
use datafusion::arrow::datatypes::IntervalMonthDayNano as Interval;
use model::sqlstate::DATETIME_FIELD_OVERFLOW;
use model::time::DAY_NS;
use values::error::{Error, Result};
use values::moment::Moment;
use values::time_zone::Zone;

pub(crate) fn overflow(message: &str) -> Error {
    Error::new(DATETIME_FIELD_OVERFLOW, message)
}

/// Adds months to a finite wall time. A day that the month lacks becomes its last.
pub(crate) fn plus_months(wall: Moment, months: i64) -> Moment {
    let day = wall.day();
    let month = Moment::of_month(day.months() + months);
    let days = day.like.day0().min(u32::from(month.day().like.num_days_in_month()) - 1);
    Moment::at(month.days() + i64::from(days), wall.of_day_ns())
}

/// Adds `sign` times an interval: first its months and then its days by the clocks, then the rest.
pub(crate) fn moved(mut time: Moment, span: Interval, sign: i64, zone: &Zone) -> Moment {
    if span.months != 0 && time.is_finite() {
        time = plus_months(time.to_wall(zone), sign * i64::from(span.months)).to_instant(zone);
    }
    if span.days != 0 {
        time =
            time.to_wall(zone).plus(Moment::at(sign * i64::from(span.days), 0).0).to_instant(zone);
    }
    time.plus(i128::from(sign) * i128::from(span.nanoseconds))
}

pub(crate) fn difference(later: Moment, earlier: Moment) -> Result<Interval> {
    if !later.is_finite() || !earlier.is_finite() {
        return Err(overflow("cannot subtract infinite dates or timestamps"));
    }
    let (ns, day_ns) = (later.0 - earlier.0, i128::from(DAY_NS));
    let days = i32::try_from(ns / day_ns).map_err(|_| overflow("interval out of range"))?;
    Ok(Interval::new(0, days, (ns % day_ns) as i64))
}

/// Returns the months, the days and the rest between two wall times.
pub(crate) fn age(later: Moment, earlier: Moment) -> Result<Interval> {
    if !later.is_finite() || !earlier.is_finite() {
        return Err(overflow("timestamp out of range"));
    }
    if later < earlier {
        return age(earlier, later).map(Interval::wrapping_neg);
    }
    let (to, from, ns) = (later.day(), earlier.day(), later.of_day_ns() - earlier.of_day_ns());
    let days = to.like.day() as i32 - from.like.day() as i32 - i32::from(ns < 0);
    // A month that is broken up has as many days as the earlier one.
    let broken = if days < 0 { from.like.num_days_in_month().into() } else { 0 };
    Ok(Interval::new(
        (to.months() - from.months()) as i32 - i32::from(days < 0),
        days + broken,
        ns.rem_euclid(DAY_NS),
    ))
}

pub(crate) fn bin(stride: Interval, time: Moment, origin: Moment) -> Result<Moment> {
    let width = Moment::at(stride.days.into(), stride.nanoseconds).0;
    match stride.months {
        _ if !time.is_finite() => Ok(time),
        _ if !origin.is_finite() => Err(overflow("origin out of range")),
        0 if width <= 0 => Err(overflow("stride must be greater than zero")),
        0 => Ok(time.plus(-(time.0 - origin.0).rem_euclid(width))),
        _ => Err(Error::unsupported("a computed stride of months or years")),
    }
}

pub(crate) fn sum(spans: impl Iterator<Item = Interval>) -> Result<Option<Interval>> {
    let mut sum = None;
    for span in spans {
        sum = Some(
            span.checked_add(sum.unwrap_or_default())
                .ok_or_else(|| overflow("interval out of range"))?,
        );
    }
    Ok(sum)
}

/// Halves go to the even microsecond.
pub(crate) fn in_microseconds(span: Interval) -> Interval {
    let rest = span.nanoseconds % 2_000;
    let rounded = (rest as f64 / 1e3).round_ties_even() as i64 * 1_000;
    Interval { nanoseconds: (span.nanoseconds - rest).saturating_add(rounded), ..span }
}
