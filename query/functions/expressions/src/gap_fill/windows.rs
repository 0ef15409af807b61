//! The windows that gap filling walks: those that `time_bucket` cuts, of times or of integers.

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{self, Expr, lit};
use model::sqlstate::{INVALID_PARAMETER_VALUE, NUMERIC_VALUE_OUT_OF_RANGE};
use model::time::DAY_NS;
use values::error::Error;
use values::moment::{Moment, collect, read, wide_form};

use super::{Bounds, TimeLimits};
use crate::functions::time_bucket::{self, Buckets, check_period};
use crate::functions::time_type;
use crate::functions::time_window::Stride;

/// Windows that follow each other without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd)]
pub struct Windows {
    pub(super) stride: Stride,
    /// The width of integers alone, or the shape of a [`time_bucket::call`].
    shape: Vec<ScalarValue>,
    /// The type in which the query gets their starts.
    pub(super) shown: DataType,
    /// Whether they follow TimescaleDB, which counts microseconds and refuses a time that is NULL.
    is_timescale: bool,
}

/// [`Windows`] as *positions*: integers, or times counted in the least unit of their type.
#[derive(Clone, Debug)]
pub struct Calendar {
    pub stride: Stride,
    /// `None` for integers.
    buckets: Option<Buckets>,
    /// The type whose values positions count.
    counted: DataType,
    shown: DataType,
    is_timescale: bool,
}

/// Returns TimescaleDB's error for an argument of `time_bucket_gapfill` that is NULL.
pub fn null_argument(name: &str) -> Error {
    let message = format!("invalid time_bucket_gapfill argument: {name} cannot be NULL");
    Error::new(INVALID_PARAMETER_VALUE, message)
}

impl Windows {
    /// Makes windows of a shape.
    ///
    /// # Errors
    /// 22023 for a width that windows cannot have, and for an unknown zone.
    pub fn new(shape: Vec<ScalarValue>, shown: DataType, is_timescale: bool) -> Result<Self> {
        let stride = match shape.first() {
            Some(ScalarValue::Int64(Some(width))) => {
                check_period(*width)?;
                Stride::Ns(*width)
            }
            Some(ScalarValue::IntervalMonthDayNano(Some(width))) => Stride::of(*width)?,
            _ => {
                return Err(Error::syntax("a window's width is a constant that is not NULL").into());
            }
        };
        let windows = Self { stride, shape, shown, is_timescale };
        windows.calendar().map(|_| windows)
    }

    /// Returns them with the rules of their zone.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn calendar(&self) -> Result<Calendar> {
        let buckets = if self.shown.is_integer() { None } else { Buckets::of(&self.shape)? };
        let counted = match (&buckets, &self.shown) {
            (None, _) => DataType::Int64,
            (Some(buckets), DataType::Date32) => {
                buckets.check_dates().map(|()| DataType::Date32)?
            }
            (Some(buckets), shown) if self.is_timescale && buckets.step_ns() % 1_000 == 0 => {
                wide_form(shown)
            }
            (Some(_), shown) => shown.clone(),
        };
        let (shown, is_timescale) = (self.shown.clone(), self.is_timescale);
        Ok(Calendar { stride: self.stride, buckets, counted, shown, is_timescale })
    }

    /// Returns the expression that computes the start of the window of a time.
    pub fn start_of(&self, time: Expr) -> Expr {
        let mut shape: Vec<Expr> = self.shape.iter().cloned().map(lit).collect();
        if !self.shown.is_integer() {
            return time_bucket::call(time, shape);
        }
        shape.push(logical_expr::cast(time, DataType::Int64));
        logical_expr::cast(time_bucket::of_integers().call(shape), self.shown.clone())
    }
}

impl Calendar {
    /// Returns the range of some bounds whose expressions have these values.
    ///
    /// # Errors
    /// 22023 if a NULL leaves an end open, and the windows follow TimescaleDB.
    pub fn limits(&self, bounds: &Bounds, values: &[ScalarValue]) -> Result<TimeLimits> {
        let given = bounds.limits(&mut values.iter().map(|one| (!one.is_null()).then_some(0)));
        if self.is_timescale && bounds.is_closed() && given.first.and(given.last).is_none() {
            let error = null_argument(if given.first.is_none() { "start" } else { "finish" });
            return Err(error.hint("give it a value, as an argument or in WHERE").into());
        }
        Ok(bounds.limits(&mut values.iter().map(|one| self.bound(one))))
    }

    /// Returns the position of a bound; `None` for NULL and the ends of its type. Only TimescaleDB's windows reach
    /// times that series cannot have.
    fn bound(&self, value: &ScalarValue) -> Option<i64> {
        if self.buckets.is_none() {
            return value.cast_to(&DataType::Int64).ok()?.try_into().ok();
        }
        let is_near = |time: &Moment| !matches!(time.bound(&time_type()), i64::MIN | i64::MAX);
        let is_narrow = matches!(value.data_type(), DataType::Timestamp(TimeUnit::Nanosecond, _));
        let may_be_far = self.is_timescale && !is_narrow;
        let time = Moment::of_scalar(value).filter(|time| time.is_finite())?;
        if may_be_far || is_near(&time) { time.count(&self.counted) } else { None }
    }

    /// Returns the positions of some starts of windows.
    ///
    /// # Errors
    /// 22023 for NULL, if the windows follow TimescaleDB.
    pub fn positions(&self, starts: &ArrayRef) -> Result<Int64Array> {
        if self.is_timescale && starts.null_count() > 0 {
            return Err(null_argument("ts").hint("leave out the rows without a time").into());
        }
        Ok(match self.buckets {
            None => cast(starts, &DataType::Int64)?.as_primitive::<Int64Type>().clone(),
            Some(_) => read(starts)?.into_iter().map(|time| time?.count(&self.counted)).collect(),
        })
    }

    /// Returns the values that some positions stand for.
    ///
    /// # Errors
    /// 22003 or 22008 for one that the type of the windows cannot hold.
    pub fn values(&self, positions: Vec<i64>) -> Result<ArrayRef> {
        if self.buckets.is_none() {
            let starts = cast(&Int64Array::from(positions), &self.shown)?;
            if starts.null_count() > 0 {
                return Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "window out of range").into());
            }
            return Ok(starts);
        }
        let times = positions.into_iter().map(|at| Ok(Some(Moment::of_count(at, &self.counted))));
        Ok(collect(times, &self.shown)?)
    }

    /// Returns the start of the window of a position.
    pub fn start(&self, at: i64) -> Option<i64> {
        match (&self.buckets, self.stride) {
            (Some(buckets), _) => {
                buckets.start(Moment::of_count(at, &self.counted)).count(&self.counted)
            }
            (None, Stride::Ns(width) | Stride::Months(width)) => {
                at.checked_sub(at.rem_euclid(width))
            }
        }
    }

    /// Returns whether a range has windows. TimescaleDB also fills that of a range without a value.
    pub fn has_windows(&self, first: i64, last: i64) -> bool {
        self.start(first).filter(|_| self.is_timescale).unwrap_or(first).min(first) <= last
    }

    /// Returns the start of the window after one.
    pub fn after(&self, start: i64) -> Option<i64> {
        let next = match (&self.buckets, self.stride) {
            (Some(buckets), _) => {
                buckets.after(Moment::of_count(start, &self.counted)).count(&self.counted)
            }
            (None, Stride::Ns(width) | Stride::Months(width)) => start.checked_add(width),
        };
        next.filter(|next| *next > start)
    }

    /// Returns about the greatest number of windows from one position to another.
    pub fn count(&self, first: i64, last: i64) -> i128 {
        let number = |at: i64| match &self.buckets {
            Some(_) => Moment::of_count(at, &self.counted).0,
            None => at.into(),
        };
        let shortest = match self.stride {
            Stride::Ns(ns) => ns.into(),
            Stride::Months(months) => i128::from(months) * i128::from(28 * DAY_NS),
        };
        number(last).saturating_sub(number(first)).max(0) / shortest
    }
}
