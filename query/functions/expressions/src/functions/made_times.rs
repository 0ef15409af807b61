//! `make_date`, `make_time` and `make_timestamp`, which refuse what no calendar and no clock shows.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::logical_expr::ScalarUDF;

use crate::functions::by_row::{Definition, Make, Row, Takes, function};
use model::time::DAY_NS;
use values::date_time::days_of;
use values::error::{Error, Result};

const WHOLE: DataType = DataType::Int64;
const SECONDS: DataType = DataType::Float64;

static ALL: [Definition; 4] = [
    Definition {
        name: "__bin_start",
        takes: Takes::Types(&[DataType::Interval(IntervalUnit::MonthDayNano), WHOLE, WHOLE], 3),
        make: Make::BigInt(bin_start),
    },
    Definition {
        name: "make_date",
        takes: Takes::Types(&[WHOLE, WHOLE, WHOLE], 3),
        make: Make::Date(|row| {
            let days = date(row)?;
            i32::try_from(days).map(Some).map_err(|_| Error::new("22008", "date out of range"))
        }),
    },
    Definition {
        name: "make_time",
        takes: Takes::Types(&[WHOLE, WHOLE, SECONDS], 3),
        make: Make::TimeOfDay(|row| {
            let of_day = time_of_day(row, 0)?;
            // Times of day have no 24:00 here.
            if of_day < DAY_NS { Ok(Some(of_day)) } else { Err(no_time(row, 0)) }
        }),
    },
    Definition {
        name: "make_timestamp",
        takes: Takes::Types(&[WHOLE, WHOLE, WHOLE, WHOLE, WHOLE, SECONDS], 6),
        make: Make::WallTime(|row| {
            let ns = date(row)?.checked_mul(DAY_NS);
            let ns = ns.and_then(|ns| ns.checked_add(time_of_day(row, 3).ok()?));
            match ns {
                Some(ns) => Ok(Some(ns)),
                None => {
                    time_of_day(row, 3)?;
                    Err(Error::new("22008", "timestamp out of range"))
                }
            }
        }),
    },
];

pub(super) fn scalar() -> impl Iterator<Item = Arc<ScalarUDF>> {
    ALL.iter().map(function)
}

/// Returns the days from 1970 to year, month and day; years below zero are before Christ.
fn date(row: &Row<'_>) -> Result<i64> {
    let part = |at| row.whole(at).unwrap_or_default();
    let (year, month, day) = (part(0), part(1), part(2));
    let counted = if year < 0 { year.saturating_add(1) } else { year };
    let found = days_of(counted, month, day).filter(|_| year != 0);
    found.ok_or_else(|| {
        Error::new("22008", format!("date field value out of range: {year}-{month:02}-{day:02}"))
    })
}

fn no_time(row: &Row<'_>, from: usize) -> Error {
    let part = |at| row.whole(from + at).unwrap_or_default();
    let (hour, minute, second) = (part(0), part(1), row.number(from + 2));
    let message = format!("time field value out of range: {hour}:{minute:02}:{second:02}");
    Error::new("22008", message)
}

/// Returns the nanoseconds since midnight of hour, minute and second.
fn time_of_day(row: &Row<'_>, from: usize) -> Result<i64> {
    let part = |at| row.whole(from + at).unwrap_or_default();
    let (hour, minute, second) = (part(0), part(1), row.number(from + 2));
    let fits =
        (0..=24).contains(&hour) && (0..60).contains(&minute) && (0.0..=60.0).contains(&second);
    if !fits {
        return Err(no_time(row, from));
    }
    // Microseconds, as PostgreSQL's: a double has no more digits.
    let ns = (hour * 3_600 + minute * 60) * 1_000_000_000 + (second * 1e6).round() as i64 * 1_000;
    if ns <= DAY_NS { Ok(ns) } else { Err(no_time(row, from)) }
}

/// `date_bin` with a stride or an origin of each row. Times are nanoseconds.
fn bin_start(row: &Row<'_>) -> Result<Option<i64>> {
    let stride = row.arrays[0].as_primitive::<IntervalMonthDayNanoType>().value(row.row);
    if stride.months != 0 {
        return Err(Error::unsupported("a computed stride of months or years"));
    }
    let width = i128::from(stride.days) * i128::from(DAY_NS) + i128::from(stride.nanoseconds);
    if width <= 0 {
        return Err(Error::new("22008", "stride must be greater than zero"));
    }
    let [time, origin] = [1, 2].map(|at| i128::from(row.whole(at).unwrap_or_default()));
    i64::try_from(time - (time - origin).rem_euclid(width))
        .map(Some)
        .map_err(|_| Error::new("22008", "timestamp out of range"))
}
