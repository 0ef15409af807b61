//! The units of `extract` and `date_trunc`.

use chrono::Datelike;
use datafusion::arrow::datatypes::DataType;
use model::sqlstate::{FEATURE_NOT_SUPPORTED, INVALID_PARAMETER_VALUE};
use model::time::{DAY_NS, HOUR_NS, MINUTE_NS, SECOND_NS};
use values::error::{Error, Result};
use values::moment::{Moment, is_zoned};
use values::time_zone::Zone;
use values::types::pg_name;

/// The Julian day of 1970-01-01.
const JULIAN_EPOCH: i64 = 2_440_588;

/// Those of a zone come first, then those of a clock, then those that repeat, then those that grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unit {
    Timezone,
    TimezoneHour,
    TimezoneMinute,
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Dow,
    IsoDow,
    Doy,
    Week,
    Month,
    Quarter,
    Year,
    IsoYear,
    Decade,
    Century,
    Millennium,
    Julian,
    Epoch,
}

impl Unit {
    /// Finds a unit by any of its names.
    ///
    /// # Errors
    /// 22023 if there is none.
    pub fn named(name: &str) -> Result<Self> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "timezone" => Self::Timezone,
            "timezone_hour" | "timezone_h" => Self::TimezoneHour,
            "timezone_minute" | "timezone_m" => Self::TimezoneMinute,
            "microsecond" | "microseconds" | "us" | "usec" | "usecs" => Self::Microsecond,
            "millisecond" | "milliseconds" | "ms" | "msec" | "msecs" => Self::Millisecond,
            "second" | "seconds" | "s" | "sec" | "secs" => Self::Second,
            "minute" | "minutes" | "m" | "min" | "mins" => Self::Minute,
            "hour" | "hours" | "h" | "hr" | "hrs" => Self::Hour,
            "day" | "days" | "d" => Self::Day,
            "dow" => Self::Dow,
            "isodow" => Self::IsoDow,
            "doy" => Self::Doy,
            "week" | "weeks" | "w" => Self::Week,
            "month" | "months" | "mon" | "mons" => Self::Month,
            "quarter" | "quarters" | "qtr" => Self::Quarter,
            "year" | "years" | "y" | "yr" | "yrs" => Self::Year,
            "isoyear" => Self::IsoYear,
            "decade" | "decades" | "dec" | "decs" => Self::Decade,
            "century" | "centuries" | "c" | "cent" => Self::Century,
            "millennium" | "millennia" | "mil" | "mils" => Self::Millennium,
            "julian" | "j" => Self::Julian,
            "epoch" => Self::Epoch,
            _ => {
                return Err(Error::new(
                    INVALID_PARAMETER_VALUE,
                    format!("unit \"{name}\" not recognized"),
                ));
            }
        })
    }

    /// Returns whether this part of an infinite time is infinite. The other parts are NULL.
    pub fn grows(self) -> bool {
        self >= Self::Year
    }

    /// Returns the greatest length in UTC of a window of `date_trunc`, from seconds to years.
    pub fn longest_ns(self) -> Option<i64> {
        Some(match self {
            Self::Second => SECOND_NS,
            Self::Minute => MINUTE_NS,
            Self::Hour => HOUR_NS,
            Self::Day => DAY_NS,
            Self::Week => 7 * DAY_NS,
            Self::Month => 31 * DAY_NS,
            Self::Quarter => 92 * DAY_NS,
            Self::Year => 366 * DAY_NS,
            _ => return None,
        })
    }

    /// Returns a unit in whose windows this part stays the same; `None` if it has a fraction or is of the zone.
    pub fn constant_within(self) -> Option<Self> {
        match self {
            Self::Minute | Self::Hour => Some(self),
            Self::Day | Self::Dow | Self::IsoDow | Self::Doy | Self::Week | Self::IsoYear => {
                Some(Self::Day)
            }
            Self::Month | Self::Quarter => Some(Self::Month),
            Self::Year | Self::Decade | Self::Century | Self::Millennium => Some(Self::Year),
            _ => None,
        }
    }

    /// Returns how many digits this part of a time has behind the point.
    ///
    /// # Errors
    /// 0A000 if the type has no such part.
    pub fn scale(self, form: &DataType) -> Result<i8> {
        let is_date = *form == DataType::Date32;
        if (is_date && self < Self::Day) || (!is_zoned(form) && self < Self::Microsecond) {
            return Err(self.unsupported(pg_name(form)));
        }
        Ok(match self {
            _ if is_date => 0,
            Self::Millisecond => 3,
            Self::Second | Self::Epoch => 6,
            Self::Julian => 20,
            _ => 0,
        })
    }

    fn unsupported(self, type_name: &str) -> Error {
        Error::new(
            FEATURE_NOT_SUPPORTED,
            format!("unit \"{self:?}\" not supported for type {type_name}").to_lowercase(),
        )
    }

    /// Returns this part of a finite time, times ten to the power of its scale.
    pub(crate) fn part(self, time: Moment, scale: u32, zone: &Zone) -> i128 {
        let offset = time.offset_in(zone);
        let wall = time.plus_seconds(offset);
        let (day, ns) = (wall.day(), wall.of_day_ns());
        // There is no year 0, and no century 0.
        let counted = |number: i64| number - i64::from(number < 1);
        i128::from(match self {
            Self::Epoch => return time.0.div_euclid(10_i128.pow(9 - scale)),
            Self::Julian => {
                let (one, day_ns) = (10_i128.pow(scale), i128::from(DAY_NS));
                return i128::from(wall.days() + JULIAN_EPOCH) * one
                    + (i128::from(ns) * one + day_ns / 2) / day_ns;
            }
            Self::Timezone => i64::from(offset),
            Self::TimezoneHour => (offset / 3_600).into(),
            Self::TimezoneMinute => (offset / 60 % 60).into(),
            Self::Microsecond | Self::Millisecond | Self::Second => ns % MINUTE_NS / 1_000,
            Self::Minute => ns % HOUR_NS / MINUTE_NS,
            Self::Hour => ns / HOUR_NS,
            Self::Day => day.like.day().into(),
            Self::Dow => day.like.weekday().num_days_from_sunday().into(),
            Self::IsoDow => day.like.weekday().number_from_monday().into(),
            Self::Doy => day.like.ordinal().into(),
            Self::Week => day.like.iso_week().week().into(),
            Self::Month => day.like.month().into(),
            Self::Quarter => (day.like.month0() / 3 + 1).into(),
            Self::Year => counted(day.year),
            Self::IsoYear => {
                counted(day.year + i64::from(day.like.iso_week().year() - day.like.year()))
            }
            Self::Decade => day.year.div_euclid(10),
            Self::Century => counted((day.year + 99).div_euclid(100)),
            Self::Millennium => counted((day.year + 999).div_euclid(1_000)),
        })
    }

    pub(crate) fn truncated(self, time: Moment, zone: &Zone) -> Result<Moment> {
        if !time.is_finite() {
            return Ok(time);
        }
        let wall = time.to_wall(zone);
        // Within a day the offset stays, also in an hour that clocks repeat.
        let of_clock = |width_ns: i64| time.plus((-(wall.of_day_ns() % width_ns)).into());
        let of_days = |back: u32| Moment::at(wall.days() - i64::from(back), 0).to_instant(zone);
        let of_months = |count: i64, first: i64| {
            Moment::of_month((wall.day().months() - first).div_euclid(count) * count + first)
                .to_instant(zone)
        };
        Ok(match self {
            Self::Microsecond => time,
            Self::Millisecond => of_clock(SECOND_NS / 1_000),
            Self::Second => of_clock(SECOND_NS),
            Self::Minute => of_clock(MINUTE_NS),
            Self::Hour => of_clock(HOUR_NS),
            Self::Day => of_days(0),
            Self::Week => of_days(wall.day().like.weekday().num_days_from_monday()),
            Self::Month => of_months(1, 0),
            Self::Quarter => of_months(3, 0),
            Self::Year => of_months(12, 0),
            Self::Decade => of_months(120, 0),
            Self::Century => of_months(1_200, 12),
            Self::Millennium => of_months(12_000, 12),
            _ => return Err(self.unsupported("timestamp")),
        })
    }
}
