//! Dates and timestamps in PostgreSQL's range, with `infinity` and `-infinity`.
//!
//! A timestamp has two forms. The *narrow* one counts nanoseconds, from 1677 to 2262. The *wide* one counts
//! microseconds, and its two extreme values are the infinities, as are those of a date. A [`Moment`] holds them all.

use std::ops::Range;
use std::sync::Arc;

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, TimeDelta};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::common::ScalarValue;
use model::sqlstate::DATETIME_FIELD_OVERFLOW;
use model::time::{DAY_NS, EPOCH_2000_DAYS, EPOCH_2000_NS, SECOND_NS};

use crate::date_time::{self, Fault, Wanted};
use crate::error::{Error, Result};
use crate::infinity::infinity;
use crate::time_zone::{Zone, named_after, offset, parse_wall, parse_zoned_timestamp};

/// The calendar, with its weekdays, repeats after 400 years.
const CYCLE_DAYS: i64 = 146_097;
const CYCLE_YEARS: i64 = 400;
/// From 4714-11-24 BC to 5874897-12-31, in days since 1970.
pub(crate) const DATES: Range<i64> = -2_440_588..2_145_042_906;
/// The years 1170 to 3170. Before them no zone changes its clocks, and after them none changes its rules.
const RULED_DAYS: Range<i64> = -2 * CYCLE_DAYS..3 * CYCLE_DAYS;
const MICROSECOND_NS: i64 = 1_000;

/// Nanoseconds since 1970, in UTC or on a wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(pub i128);

/// A day of the calendar.
#[derive(Clone, Copy, Debug)]
pub struct Day {
    /// The year before 1 is 0.
    pub year: i64,
    /// The same day in a year that has the same calendar.
    pub like: NaiveDate,
}

/// Returns whether a type is that of wide timestamps.
pub fn is_wide(form: &DataType) -> bool {
    matches!(form, DataType::Timestamp(TimeUnit::Microsecond, _))
}

/// Returns whether a type is that of timestamps with a time zone.
pub fn is_zoned(form: &DataType) -> bool {
    matches!(form, DataType::Timestamp(_, Some(_)))
}

/// Returns the wide form of timestamps, or of their arrays. Other types stay.
pub fn wide_form(form: &DataType) -> DataType {
    with_unit(form, TimeUnit::Microsecond)
}

/// Returns the narrow form of timestamps, or of their arrays. Other types stay.
pub fn narrow_form(form: &DataType) -> DataType {
    with_unit(form, TimeUnit::Nanosecond)
}

fn with_unit(form: &DataType, unit: TimeUnit) -> DataType {
    match form {
        DataType::Timestamp(_, zone) => DataType::Timestamp(unit, zone.clone()),
        DataType::List(item) => DataType::new_list(with_unit(item.data_type(), unit), true),
        other => other.clone(),
    }
}

/// Returns the error of a time that a form cannot hold.
pub fn out_of_range(form: &DataType) -> Error {
    let error = |name| Error::new(DATETIME_FIELD_OVERFLOW, format!("{name} out of range"));
    match form {
        DataType::Date32 => error("date"),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            error("timestamp").hint("here, times lie between the years 1677 and 2262")
        }
        _ => error("timestamp"),
    }
}

fn unit_ns(form: &DataType) -> i64 {
    match form {
        DataType::Date32 => DAY_NS,
        DataType::Timestamp(TimeUnit::Second, _) => SECOND_NS,
        DataType::Timestamp(TimeUnit::Millisecond, _) | DataType::Date64 => 1_000 * MICROSECOND_NS,
        DataType::Timestamp(TimeUnit::Microsecond, _) => MICROSECOND_NS,
        _ => 1,
    }
}

/// Returns the count that stands for `infinity`, if a form has one. Its complement stands for `-infinity`.
fn infinite_count(form: &DataType) -> Option<i64> {
    if *form == DataType::Date32 {
        Some(i32::MAX.into())
    } else {
        is_wide(form).then_some(i64::MAX)
    }
}

impl Moment {
    /// After all others.
    pub const INFINITY: Self = Self(i128::MAX);
    /// Before all others.
    pub const NEG_INFINITY: Self = Self(i128::MIN);

    /// Takes days since 1970, and nanoseconds since midnight.
    pub fn at(days: i64, of_day_ns: i64) -> Self {
        Self(i128::from(days) * i128::from(DAY_NS) + i128::from(of_day_ns))
    }

    /// Returns the start of a month, which is counted from January of the year 0.
    pub fn of_month(months: i64) -> Self {
        let years = months.div_euclid(12);
        let like = date_time::days_of(years.rem_euclid(CYCLE_YEARS), months.rem_euclid(12) + 1, 1);
        Self::at(
            like.expect("each month has a first day") + years.div_euclid(CYCLE_YEARS) * CYCLE_DAYS,
            0,
        )
    }

    /// Takes what clocks show.
    pub fn of_clock(wall: &NaiveDateTime) -> Self {
        let wall = wall.and_utc();
        Self(
            i128::from(wall.timestamp()) * i128::from(SECOND_NS)
                + i128::from(wall.timestamp_subsec_nanos()),
        )
    }

    /// Takes the number that a form holds.
    pub fn of_count(count: i64, form: &DataType) -> Self {
        match infinite_count(form) {
            Some(last) if count == last => Self::INFINITY,
            Some(last) if count == !last => Self::NEG_INFINITY,
            _ => Self(i128::from(count) * i128::from(unit_ns(form))),
        }
    }

    /// Takes a date or a wide timestamp as PostgreSQL's protocol counts it, from the year 2000.
    pub fn of_wire(count: i64, form: &DataType) -> Self {
        Self::of_count(count, form).plus(EPOCH_2000_NS.into())
    }

    /// Takes a constant; `None` for NULL, and for other types.
    pub fn of_scalar(value: &ScalarValue) -> Option<Self> {
        read(&value.to_array().ok()?).ok()?.pop()?
    }

    /// Reads a timestamp, and rounds it to microseconds. Without a zone in `form`, that of the text has no effect.
    ///
    /// # Errors
    /// 22007 or 22008 for a text that is none.
    pub fn parse(text: &str, form: &DataType, zone: &Zone, now_ns: i64) -> Result<Self> {
        let narrow = if is_zoned(form) { parse_zoned_timestamp } else { parse_wall };
        if let Some(ns) = narrow(text, zone, now_ns) {
            return Ok(Self(ns.into()).rounded(6));
        }
        if let Some(bound) = infinity(text) {
            return Ok(if bound > 0 { Self::INFINITY } else { Self::NEG_INFINITY });
        }
        let invalid = |fault: Fault| {
            fault.error(text, if is_zoned(form) { "timestamp with time zone" } else { "timestamp" })
        };
        let written = date_time::read(text, Wanted::Date, zone.date_order()).map_err(invalid)?;
        let wall = Self::at(
            written.days.ok_or_else(|| invalid(Fault::Syntax))?,
            written.of_day.unwrap_or(0),
        );
        let instant = match written.zone.map(|place| (place, offset(place))) {
            None => wall.to_instant(zone),
            Some((_, Some(east))) => wall.plus_seconds(-east.local_minus_utc()),
            Some((name, None)) => {
                wall.to_instant(&named_after(name).ok_or_else(|| invalid(Fault::Syntax))?)
            }
        };
        Ok(if is_zoned(form) { instant } else { wall }.rounded(6))
    }

    /// Returns the name of an infinity; `None` if it is finite.
    pub fn infinity(self) -> Option<&'static str> {
        match self {
            Self::INFINITY => Some("infinity"),
            Self::NEG_INFINITY => Some("-infinity"),
            _ => None,
        }
    }

    /// Returns whether it is neither of the infinities.
    pub fn is_finite(self) -> bool {
        self.infinity().is_none()
    }

    /// Adds nanoseconds. An infinity stays.
    #[must_use]
    pub fn plus(self, ns: i128) -> Self {
        if self.is_finite() { Self(self.0 + ns) } else { self }
    }

    /// Adds the offset of a zone.
    #[must_use]
    pub fn plus_seconds(self, seconds: i32) -> Self {
        self.plus((i64::from(seconds) * SECOND_NS).into())
    }

    /// Rounds to some digits of a second. As in PostgreSQL, halves go away from the year 2000.
    #[must_use]
    pub fn rounded(self, digits: u32) -> Self {
        let step = 10_i64.pow(9_u32.saturating_sub(digits));
        let is_early = step > 1 && self.0 < EPOCH_2000_NS.into();
        let above = self.plus((step / 2 - i64::from(is_early)).into());
        above.plus((-above.divided(step).1).into())
    }

    /// Returns the quotient, rounded down, and the rest. Dividing 64 bits is several times as fast.
    #[inline]
    fn divided(self, unit_ns: i64) -> (i128, i64) {
        match i64::try_from(self.0) {
            Ok(ns) => (ns.div_euclid(unit_ns).into(), ns.rem_euclid(unit_ns)),
            Err(_) => (self.0.div_euclid(unit_ns.into()), self.0.rem_euclid(unit_ns.into()) as i64),
        }
    }

    /// Returns the days since 1970 of a finite one.
    pub fn days(self) -> i64 {
        self.divided(DAY_NS).0 as i64
    }

    /// Returns the nanoseconds since midnight.
    pub fn of_day_ns(self) -> i64 {
        self.divided(DAY_NS).1
    }

    /// Returns the day of a finite one.
    pub fn day(self) -> Day {
        let days = self.days();
        let like = DateTime::UNIX_EPOCH.date_naive() + TimeDelta::days(days.rem_euclid(CYCLE_DAYS));
        Day { year: i64::from(like.year()) + days.div_euclid(CYCLE_DAYS) * CYCLE_YEARS, like }
    }

    /// Returns what clocks show; `None` beyond the year 262142.
    pub fn clock(self) -> Option<NaiveDateTime> {
        let (seconds, ns) = self.divided(SECOND_NS);
        Some(DateTime::from_timestamp(seconds.try_into().ok()?, ns as u32)?.naive_utc())
    }

    /// Returns a time for which zones have the same rules, and which those rules reach.
    fn ruled(self) -> NaiveDateTime {
        let days = match self.days() {
            days if days >= RULED_DAYS.end => RULED_DAYS.end + days % CYCLE_DAYS,
            days => days.max(RULED_DAYS.start),
        };
        Self::at(days, self.of_day_ns()).clock().expect("it lies before the year 3600")
    }

    /// Returns the seconds that the clocks of a zone are ahead of UTC at this instant.
    pub fn offset_in(self, zone: &Zone) -> i32 {
        zone.rules().map_or(0, |rules| rules.offset_at_second(self.ruled().and_utc().timestamp()))
    }

    /// Returns what the time of a zone is called at this instant: `CEST`.
    pub fn abbreviation_in(self, zone: &Zone) -> String {
        let second = self.ruled().and_utc().timestamp();
        zone.rules().map_or_else(|| "UTC".to_owned(), |rules| rules.abbreviation_at_second(second))
    }

    /// Returns what the clocks of a zone show at this instant.
    #[must_use]
    pub fn to_wall(self, zone: &Zone) -> Self {
        self.plus_seconds(self.offset_in(zone))
    }

    /// Returns the instant at which the clocks of a zone show this.
    #[must_use]
    pub fn to_instant(self, zone: &Zone) -> Self {
        self.plus_seconds(
            -zone.rules().and_then(|rules| rules.offset_of_wall(&self.ruled())).unwrap_or(0),
        )
    }

    /// Applies the zone, if only one of two forms has one.
    #[must_use]
    pub fn between(self, [from, to]: [&DataType; 2], zone: &Zone) -> Self {
        match (is_zoned(from), is_zoned(to)) {
            (true, false) => self.to_wall(zone),
            (false, true) => self.to_instant(zone),
            _ => self,
        }
    }

    /// Returns the number that a form holds it as, rounded down; `None` beyond its range.
    pub fn count(self, form: &DataType) -> Option<i64> {
        if !self.is_finite() {
            return infinite_count(form).map(|last| if self.0 > 0 { last } else { !last });
        }
        let count = i64::try_from(self.divided(unit_ns(form)).0).ok()?;
        let fits = (Self::at(DATES.start, 0)..Self::at(DATES.end, 0)).contains(&self);
        (fits && infinite_count(form) != Some(count)).then_some(count)
    }

    /// Returns a number that compares with the timestamps of a form as it does.
    pub fn bound(self, form: &DataType) -> i64 {
        let last = i64::MAX - i64::from(is_wide(form));
        self.count(form).unwrap_or(if self.0 > 0 { last } else { !last })
    }

    /// Returns the text of an instant in UTC, which also reads as a date or a wall time.
    pub fn text(self) -> String {
        let mut text = bytes::BytesMut::new();
        crate::text::put_moment(self, Some(&Zone::default()), &mut text);
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Returns it as a constant.
    ///
    /// # Errors
    /// 22008 if the form cannot hold it.
    pub fn scalar(self, form: &DataType) -> Result<ScalarValue> {
        Ok(ScalarValue::try_from_array(&collect([Ok(Some(self))], form)?, 0)?)
    }
}

impl Day {
    /// Returns its month, counted from January of the year 0.
    pub fn months(self) -> i64 {
        self.year * 12 + i64::from(self.like.month0())
    }
}

/// Returns a date or a wide timestamp as PostgreSQL's protocol counts it.
pub fn wire_count(count: i64, form: &DataType) -> i64 {
    let epoch = i64::from(EPOCH_2000_DAYS) * (DAY_NS / unit_ns(form));
    if Moment::of_count(count, form).is_finite() { count.saturating_sub(epoch) } else { count }
}

/// Reads dates or timestamps of any form.
///
/// # Errors
/// 0A000 for other types.
pub fn read(times: &dyn Array) -> Result<Vec<Option<Moment>>> {
    let form = times.data_type();
    if !matches!(form, DataType::Timestamp(..) | DataType::Date32 | DataType::Date64) {
        return Err(Error::unsupported("this type in the place of a timestamp"));
    }
    let counts = cast(times, &DataType::Int64)?;
    Ok(counts
        .as_primitive::<Int64Type>()
        .iter()
        .map(|count| Some(Moment::of_count(count?, form)))
        .collect())
}

/// Makes an array of dates, timestamps or times of day. An infinity has no time of day.
///
/// # Errors
/// The first of theirs; 22008 for one that the form cannot hold.
pub fn collect(
    moments: impl IntoIterator<Item = Result<Option<Moment>>>,
    form: &DataType,
) -> Result<ArrayRef> {
    let count = |moment: Result<Option<Moment>>| match (moment?, form) {
        (None, _) => Ok(None),
        (Some(moment), DataType::Time64(_)) => Ok(moment.is_finite().then(|| moment.of_day_ns())),
        (Some(moment), _) => moment.count(form).map(Some).ok_or_else(|| out_of_range(form)),
    };
    Ok(cast(&moments.into_iter().map(count).collect::<Result<Int64Array>>()?, form)?)
}

/// Casts dates or timestamps to such, or to times of day, by the clocks of a zone.
///
/// # Errors
/// 22008 for one that the form cannot hold.
pub fn convert(times: &ArrayRef, to: &DataType, zone: &Zone) -> Result<ArrayRef> {
    if times.data_type() == to {
        return Ok(Arc::clone(times));
    }
    let moved = |moment: Moment| moment.between([times.data_type(), to], zone);
    collect(read(times)?.into_iter().map(|moment| Ok(moment.map(moved))), to)
}
