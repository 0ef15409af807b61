//! The windows of `time_bucket` and of gap filling, and the arithmetic that finds the start of one.
//!
//! There are two sets of rules. They agree on windows in UTC without an origin or an offset.

use datafusion::arrow::datatypes::IntervalMonthDayNano as Interval;
use datafusion::common::{Result, ScalarValue};
use model::sqlstate::{FEATURE_NOT_SUPPORTED, INVALID_PARAMETER_VALUE};
use model::time::{DAY_NS, EPOCH_2000_NS};
use values::error::Error;
use values::moment::{Moment, is_zoned};
use values::time_zone::Zone;

use crate::functions::time_window::Stride;
use crate::rules::timestamps::zone_named;
use crate::wide_times::calendar::{moved, overflow, plus_months};

/// 2000-01-03, so that weeks begin on a Monday. Months are counted from two days earlier.
const MONDAY_NS: i64 = EPOCH_2000_NS + 2 * DAY_NS;
/// No month is so short, also where clocks change.
const SHORT_MONTH_DAYS: i64 = 27;

/// Windows of time that follow each other without a gap.
#[derive(Clone, Debug)]
pub struct Buckets {
    stride: Stride,
    width: Interval,
    /// The start of one window, as the clocks of the zone show it.
    origin: Moment,
    zone: Zone,
    /// What is taken off a time and added to its window. What could be added to the origin instead has been.
    offset: Interval,
    rules: Rules,
}

#[derive(Clone, Debug)]
enum Rules {
    /// Everything is computed on the clocks of the zone, so an hour that they repeat is one window.
    Clocks,
    /// The offset moves the instant, by the days of another zone. A window never begins after its time, and windows
    /// of months begin on the first.
    Timescale { offset_zone: Zone },
}

fn zone_of(name: &str) -> Result<Zone> {
    let unknown =
        || Error::new(INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"));
    Ok(zone_named(name).ok_or_else(unknown)?)
}

fn interval_of(value: &ScalarValue) -> Option<Interval> {
    if let ScalarValue::IntervalMonthDayNano(span) = value { *span } else { None }
}

/// Returns the length of an interval without its months.
fn length_ns(span: Interval) -> i128 {
    Moment::at(span.days.into(), span.nanoseconds).0
}

impl Buckets {
    /// Reads the arguments of a [call](super::call) but for the time; `None` if the width or the zone is NULL.
    ///
    /// # Errors
    /// 22023 or 0A000 for a width that windows cannot have; 22023 for an unknown zone; 22008 for an infinite origin.
    pub fn of(arguments: &[ScalarValue]) -> Result<Option<Self>> {
        let [width, zone, origin, offset, offset_zone @ ..] = arguments else {
            return Err(Error::internal("time_bucket lacks an argument").into());
        };
        let (Some(mut width), Some(zone)) = (interval_of(width), zone.try_as_str().flatten())
        else {
            return Ok(None);
        };
        let rules = match offset_zone.first().map(|name| name.try_as_str().flatten()) {
            Some(name) => Rules::Timescale { offset_zone: zone_of(name.unwrap_or("UTC"))? },
            None => Rules::Clocks,
        };
        if width.months != 0 && (width.days, width.nanoseconds) != (0, 0) {
            let message = "month intervals cannot have day or time component";
            return Err(Error::new(FEATURE_NOT_SUPPORTED, message).into());
        }
        // These rules ignore the sign.
        if matches!(rules, Rules::Clocks) && (width.months < 0 || length_ns(width) < 0) {
            width = width.wrapping_neg();
        }
        let (stride, zone) = (Stride::of(width)?, zone_of(zone)?);
        let is_instant = is_zoned(&origin.data_type());
        let origin = match (Moment::of_scalar(origin), stride) {
            (Some(origin), _) if !origin.is_finite() => {
                return Err(overflow("origin out of range").into());
            }
            (Some(origin), _) if is_instant => origin.to_wall(&zone),
            (Some(origin), _) => origin,
            (None, Stride::Months(_)) => Moment(EPOCH_2000_NS.into()),
            (None, Stride::Ns(_)) => Moment(MONDAY_NS.into()),
        };
        let offset = interval_of(offset).unwrap_or_default();
        Ok(Some(Self { stride, width, origin, zone, offset, rules }.with_offset_in_origin()))
    }

    fn with_offset_in_origin(mut self) -> Self {
        let (has_months, offset) = (matches!(self.stride, Stride::Months(_)), self.offset);
        let (takes_months, takes_length) = match &self.rules {
            Rules::Clocks => (true, !has_months),
            Rules::Timescale { offset_zone } => {
                if has_months {
                    self.origin = Moment::of_month(self.origin.day().months());
                }
                let has_one_zone = offset_zone.name() == self.zone.name();
                let is_even = self.zone.is_utc() && offset_zone.is_utc();
                (
                    has_months && has_one_zone && (offset.days, offset.nanoseconds) == (0, 0),
                    !has_months && is_even && offset.months == 0,
                )
            }
        };
        if takes_months {
            (self.origin, self.offset.months) = (plus_months(self.origin, offset.months.into()), 0);
        }
        if takes_length {
            (self.origin, self.offset) = (self.origin.plus(length_ns(offset)), Interval::ZERO);
        }
        if let Stride::Ns(ns) = self.stride {
            self.origin = Moment(self.origin.0.rem_euclid(ns.into()));
        }
        self
    }

    /// Returns the distance between two windows.
    pub fn stride(&self) -> Stride {
        self.stride
    }

    /// Returns the zone by whose clocks the windows begin.
    pub fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Returns the offset that moves instants, and the zone of its days; `None` if it moves wall times or is zero.
    pub fn instant_offset(&self) -> Option<(Interval, &Zone)> {
        let Rules::Timescale { offset_zone } = &self.rules else { return None };
        (self.offset != Interval::ZERO).then_some((self.offset, offset_zone))
    }

    /// Returns a number of nanoseconds that divides the wall time at which each window begins.
    pub fn step_ns(&self) -> i64 {
        let width_ns = match self.stride {
            Stride::Ns(ns) => ns,
            Stride::Months(_) => DAY_NS,
        };
        let day_ns = if (self.offset.months, self.offset.days) == (0, 0) { 0 } else { DAY_NS };
        let parts = [self.origin.0, self.offset.nanoseconds.into(), day_ns.into()];
        parts.into_iter().fold(width_ns, |mut step_ns, part| {
            let mut rest = part.rem_euclid(step_ns.into()) as i64;
            while rest != 0 {
                (step_ns, rest) = (rest, step_ns % rest);
            }
            step_ns
        })
    }

    /// Returns the width and the origin with which `date_bin` finds the same windows, if there are such.
    pub(super) fn as_bins(&self) -> Option<(Interval, i64)> {
        let origin_ns = i64::try_from(self.origin.0).ok()?;
        (self.zone.is_utc() && self.offset == Interval::ZERO).then_some((self.width, origin_ns))
    }

    /// Refuses the windows of dates that TimescaleDB refuses.
    pub(crate) fn check_dates(&self) -> Result<()> {
        if matches!(self.rules, Rules::Timescale { .. }) && self.step_ns() % DAY_NS != 0 {
            let error = Error::new(FEATURE_NOT_SUPPORTED, "interval must be a multiple of a day");
            return Err(error.hint("cast the date to a timestamp").into());
        }
        Ok(())
    }

    /// Returns the start of the window of a time. An infinity is its own window.
    pub fn start(&self, time: Moment) -> Moment {
        self.starts()(time)
    }

    /// Returns [`Self::start`] as a function that looks the zone up only once for a run of times in one window.
    pub(super) fn starts(&self) -> impl FnMut(Moment) -> Moment {
        let mut last = (Moment::INFINITY, Moment::INFINITY);
        let mut instant = move |wall: Moment| {
            if last.0 != wall {
                last = (wall, wall.to_instant(&self.zone));
            }
            last.1
        };
        move |time| match &self.rules {
            _ if !time.is_finite() => time,
            Rules::Clocks => {
                let wall = self.wall_start(self.wall(time));
                let start = instant(wall);
                if start <= time || self.wall(start) == wall {
                    return start;
                }
                // Clocks have skipped that start, so the earlier window lasts until it would have come.
                instant(self.wall_start(time.plus(wall.0 - start.0)))
            }
            Rules::Timescale { offset_zone } => {
                let time = moved(time, self.offset, -1, offset_zone);
                let start = instant(self.stride.start_of(self.wall(time), self.origin));
                moved(self.not_after(start, time), self.offset, 1, offset_zone)
            }
        }
    }

    /// Returns the start of the window after one.
    pub fn after(&self, start: Moment) -> Moment {
        let step = match self.stride {
            Stride::Ns(ns) => ns.into(),
            Stride::Months(months) => Moment::at(months * SHORT_MONTH_DAYS, 0).0,
        };
        // A window is longer than its width where clocks go back.
        let mut time = start;
        loop {
            time = time.plus(step);
            let next = self.start(time);
            if next > start || !time.is_finite() {
                return next;
            }
        }
    }

    fn wall(&self, time: Moment) -> Moment {
        match i64::try_from(time.0) {
            Ok(ns) => time.plus_seconds(self.zone.offset_at(ns)),
            Err(_) => time.to_wall(&self.zone),
        }
    }

    fn wall_start(&self, wall: Moment) -> Moment {
        let offset_ns = length_ns(self.offset);
        self.stride.start_of(wall.plus(-offset_ns), self.origin).plus(offset_ns)
    }

    /// Goes back by whole widths from a start that clocks repeat or skip, until it is not after a time.
    fn not_after(&self, start: Moment, time: Moment) -> Moment {
        match self.stride {
            _ if start <= time => start,
            Stride::Ns(_) if self.width.days == 0 => self.stride.start_of(time, start),
            _ => moved(start, self.width, -1, &self.zone).min(time),
        }
    }
}
