//! The windows that gap filling walks: in UTC, or by the clocks of a zone, as `time_bucket` cuts them.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::{ColumnarValue, Expr, cast, lit};
use expressions::functions::time_bucket::{FIRST_NS, MONDAY_NS};
use expressions::functions::time_type;
use expressions::functions::time_window::{
    DATE_BIN_GAPFILL, Stride, TIME_BUCKET_GAPFILL, stride_of, window_start,
};
use expressions::rules::timestamps::{self, zone_named};
use model::schema::TIME_ZONE;
use values::error::Error;
use values::time_zone::Zone;

/// Windows that follow each other without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd)]
pub(super) struct Windows {
    pub(super) stride: Stride,
    /// The start of one window, as the clocks of the zone show it.
    origin: i64,
    /// `None`: UTC.
    zone: Option<String>,
    /// The type in which the query gets their starts. The aggregation below has them in UTC.
    pub(super) shown: DataType,
}

/// [`Windows`] with the rules of their zone.
#[derive(Clone, Debug)]
pub(super) struct Calendar {
    pub(super) stride: Stride,
    origin: i64,
    zone: Zone,
}

/// A call that asks for gap filling.
pub(super) struct Request {
    pub(super) windows: Windows,
    /// The argument that has the time of a row.
    pub(super) time: Expr,
    /// The start of the row's window.
    pub(super) start: Expr,
    /// The first time that is filled and the first that is not, where the call gives them.
    pub(super) range: [Option<Expr>; 2],
}

impl Request {
    /// Reads a call of one of the functions of gap filling.
    pub(super) fn of(call: &ScalarFunction, shown: DataType) -> Result<Self> {
        let argument = |at: usize| call.args.get(at).cloned();
        let (time, width, slide, origin, zone) = match call.name() {
            DATE_BIN_GAPFILL => (argument(1), argument(0), None, argument(2), argument(3)),
            TIME_BUCKET_GAPFILL => (argument(1), argument(0), None, None, argument(2)),
            _ => (argument(0), argument(1), argument(2), argument(3), None),
        };
        let (time, width) = time.zip(width).ok_or_else(|| Error::internal("a time and a width"))?;
        let zone = zone.as_ref().map(constant).transpose()?;
        let zone = zone.as_ref().and_then(|zone| zone.try_as_str().flatten()).map(str::to_owned);
        let steps = [constant(&width)?, constant(slide.as_ref().unwrap_or(&width))?];
        let (stride, slide, _) = stride_of(&steps.map(ColumnarValue::Scalar))?;
        if stride != slide {
            return Err(Error::unsupported("gap filling of windows that overlap").into());
        }
        let mut windows = Windows { stride, origin: 0, zone, shown };
        let calendar = windows.calendar()?;
        windows.origin = match (origin.as_ref().map(constant).transpose()?, stride) {
            (Some(ScalarValue::TimestampNanosecond(Some(origin), _)), _) => calendar.wall(origin),
            (Some(_), _) if windows.zone.is_none() => {
                return Err(Error::new("42601", "a window's origin is a constant").into());
            }
            (_, Stride::Months(_)) if call.name() == TIME_BUCKET_GAPFILL => FIRST_NS,
            (_, Stride::Ns(_)) if call.name() == TIME_BUCKET_GAPFILL => MONDAY_NS,
            _ => 0,
        };
        let start = windows.start_of(time.clone(), width);
        let is_given = |bound: &Expr| !constant(bound).is_ok_and(|value| value.is_null());
        let range = [3, 4]
            .map(|at| argument(at).filter(is_given).filter(|_| call.name() == TIME_BUCKET_GAPFILL));
        if range.iter().flatten().any(Expr::any_column_refs) {
            return Err(Error::new(
                "42601",
                "the start and the finish of gap filling name no column",
            )
            .into());
        }
        Ok(Self { windows, time, start, range })
    }
}

impl Windows {
    /// # Errors
    /// 22023 for an unknown zone.
    pub(super) fn calendar(&self) -> Result<Calendar> {
        let unknown = |name| Error::new("22023", format!("time zone \"{name}\" not recognized"));
        let zone = self.zone.as_deref().map(|name| zone_named(name).ok_or_else(|| unknown(name)));
        let zone = zone.transpose()?.unwrap_or_default();
        Ok(Calendar { stride: self.stride, origin: self.origin, zone })
    }

    /// Returns the expression that computes [`Calendar::start`].
    fn start_of(&self, time: Expr, width: Expr) -> Expr {
        let start = |time| {
            let mut args = vec![time, width.clone()];
            if self.origin != 0 {
                let origin = Some(self.origin);
                let origin = ScalarValue::TimestampNanosecond(origin, Some(TIME_ZONE.into()));
                args.extend([width.clone(), lit(origin)]);
            }
            window_start().call(args)
        };
        let Some(zone) = &self.zone else { return start(time) };
        let convert = |time| timestamps::function().call(vec![lit(zone.as_str()), time]);
        // A cast between UTC and no zone keeps the number.
        let wall = start(cast(convert(time), time_type()));
        convert(cast(wall, DataType::Timestamp(TimeUnit::Nanosecond, None)))
    }
}

impl Calendar {
    /// Returns the start of the window of an instant.
    pub(super) fn start(&self, time: i64) -> Option<i64> {
        self.instant(self.stride.start(self.wall(time), self.origin)?)
    }

    /// Returns the start of the window after one.
    pub(super) fn after(&self, start: i64) -> Option<i64> {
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

/// Returns the value of a literal, also of one that is cast.
fn constant(expr: &Expr) -> Result<ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Ok(value.clone()),
        Expr::Cast(Cast { expr, field }) => constant(expr)?.cast_to(field.data_type()),
        other => {
            let message =
                format!("gap filling takes constants for its width, origin and zone, not {other}");
            Err(Error::new("42601", message).into())
        }
    }
}
