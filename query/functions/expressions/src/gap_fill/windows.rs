//! The windows that gap filling walks: in UTC, or by the clocks of a zone, as `time_bucket` cuts them.

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Expr, lit};
use model::schema::TIME_ZONE;
use values::error::Error;
use values::time_zone::Zone;

use crate::functions::time_bucket::{FIRST_NS, MONDAY_NS};
use crate::functions::time_window::{Stride, stride_of, window_start};
use crate::rules::timestamps::{self, zone_named};

/// Windows that follow each other without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd)]
pub struct Windows {
    pub(super) stride: Stride,
    /// The stride as an interval.
    width: ScalarValue,
    /// The start of one window, as the clocks of the zone show it.
    origin: i64,
    /// `None`: UTC.
    zone: Option<String>,
    /// The type in which the query gets their starts. The aggregation below has them in UTC.
    pub(super) shown: DataType,
}

/// [`Windows`] with the rules of their zone.
#[derive(Clone, Debug)]
pub struct Calendar {
    pub stride: Stride,
    origin: i64,
    zone: Zone,
}

impl Windows {
    /// Makes windows of a width, one of which begins with 1970 by the clocks of their zone.
    ///
    /// # Errors
    /// 22023 for a width that windows cannot have, and for an unknown zone; 0A000 for a slide that differs from it.
    pub fn new(
        width: ScalarValue,
        slide: Option<ScalarValue>,
        zone: Option<String>,
        shown: DataType,
    ) -> Result<Self> {
        let steps = [width.clone(), slide.unwrap_or_else(|| width.clone())];
        let (stride, slide, _) = stride_of(&steps.map(ColumnarValue::Scalar))?;
        if stride != slide {
            return Err(Error::unsupported("gap filling of windows that overlap").into());
        }
        let windows = Self { stride, width, origin: 0, zone, shown };
        windows.calendar().map(|_| windows)
    }

    /// Returns the windows of which one begins at an instant.
    ///
    /// # Errors
    /// As [`Self::calendar`].
    pub fn starting_at(self, origin_ns: i64) -> Result<Self> {
        Ok(Self { origin: self.calendar()?.wall(origin_ns), ..self })
    }

    /// Returns the windows that begin where those of `time_bucket` do.
    #[must_use]
    pub fn like_buckets(self) -> Self {
        let origin = if matches!(self.stride, Stride::Months(_)) { FIRST_NS } else { MONDAY_NS };
        Self { origin, ..self }
    }

    /// Returns them with the rules of their zone.
    ///
    /// # Errors
    /// 22023 for an unknown zone.
    pub fn calendar(&self) -> Result<Calendar> {
        let unknown = |name| Error::new("22023", format!("time zone \"{name}\" not recognized"));
        let zone = self.zone.as_deref().map(|name| zone_named(name).ok_or_else(|| unknown(name)));
        let zone = zone.transpose()?.unwrap_or_default();
        Ok(Calendar { stride: self.stride, origin: self.origin, zone })
    }

    /// Returns the expression that computes [`Calendar::start`].
    pub fn start_of(&self, time: Expr) -> Expr {
        let start = |time| {
            let mut args = vec![time, lit(self.width.clone())];
            if self.origin != 0 {
                let origin = Some(self.origin);
                let origin = ScalarValue::TimestampNanosecond(origin, Some(TIME_ZONE.into()));
                args.extend([lit(self.width.clone()), lit(origin)]);
            }
            window_start().call(args)
        };
        let Some(zone) = &self.zone else { return start(time) };
        let convert = |zone: &str, time| timestamps::function().call(vec![lit(zone), time]);
        // Between UTC and no zone the number stays. A cast would go by the session's zone.
        let wall = start(convert("UTC", convert(zone, time)));
        convert(zone, convert("UTC", wall))
    }
}

impl Calendar {
    /// Returns the start of the window of an instant.
    pub fn start(&self, time: i64) -> Option<i64> {
        self.instant(self.stride.start(self.wall(time), self.origin)?)
    }

    /// Returns the start of the window after one.
    pub fn after(&self, start: i64) -> Option<i64> {
        let mut wall = self.stride.start(self.wall(start), self.origin)?;
        // Where clocks go forward, several wall times are one instant.
        loop {
            wall = self.stride.after(wall, self.origin)?;
            let next = self.instant(wall)?;
            if next > start {
                return Some(next);
            }
        }
    }

    fn wall(&self, time: i64) -> i64 {
        time.saturating_add(i64::from(self.zone.offset_at(time)) * 1_000_000_000)
    }

    fn instant(&self, wall: i64) -> Option<i64> {
        if self.zone.is_utc() {
            return Some(wall);
        }
        self.zone.instant(&timestamp_ns_to_datetime(wall)?)
    }
}
