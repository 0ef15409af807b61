//! The scalar functions that plans compute wide times with. Other nodes find them by their names.
//!
//! A call begins with a NULL of its result's type and the session's zone. The result is NULL where an argument is.

use std::sync::Arc;

use crate::functions::scalar_if;
use crate::rules::timestamps::zone_named;
use bigdecimal::BigDecimal;
use datafusion::arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, Decimal128Array, Float64Array,
    Int64Array, IntervalMonthDayNanoArray, ListArray, PrimitiveArray, StringArray,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type, IntervalMonthDayNanoType};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::interval_arithmetic::Interval;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};
use values::moment::{self, Moment, collect, is_zoned, out_of_range, read};
use values::numeric::{Numeric, arrays};
use values::patterns::datetime_format::{Shown, by_pattern};
use values::patterns::datetime_parse::{offset_minutes, wall_time};
use values::time_zone::Zone;

use crate::wide_times::Unit;
use crate::wide_times::calendar::{self, overflow};

/// A function of a plan. Its first own argument is a time, unless it says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kernel {
    Cast,
    /// A cast for a comparison: what lies beyond the range becomes its end.
    Bound,
    /// The time itself; an infinity is an error.
    Finite,
    IsFinite,
    /// Rounds to some digits of a second. An interval by itself is rounded to microseconds.
    Round,
    /// Adds an interval.
    Plus,
    /// Subtracts an interval.
    Minus,
    /// Adds a number of days to a date.
    PlusDays,
    /// The interval since another time, or its days.
    Since,
    Age,
    /// `date_bin`, with the origin and then the stride.
    Bin,
    /// `date_trunc`, with the unit.
    Truncate,
    /// `extract`, with a constant unit.
    Part,
    /// `AT TIME ZONE`.
    AtZone,
    ToChar,
    /// `to_timestamp` of seconds.
    OfEpoch,
    /// `to_timestamp` of a string and a pattern.
    OfPattern,
    /// The sum of an array of intervals.
    Sum,
}

/// Returns the functions for the registry of a session.
pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    use Kernel::{
        Age, AtZone, Bin, Bound, Cast, Finite, IsFinite, Minus, OfEpoch, OfPattern, Part, Plus,
        PlusDays, Round, Since, Sum, ToChar, Truncate,
    };
    let all = [
        Age, AtZone, Bin, Bound, Cast, Finite, IsFinite, Minus, OfEpoch, OfPattern, Part, Plus,
        PlusDays, Round, Since, Sum, ToChar, Truncate,
    ];
    all.map(|kernel| Arc::new(kernel.function(&DataType::Null))).into()
}

/// Returns the seconds of `to_timestamp(seconds)`; `None` for any other expression.
pub(crate) fn epoch_operand(expr: &Expr) -> Option<&Expr> {
    Kernel::OfEpoch.last_argument(expr)
}

impl Kernel {
    fn last_argument(self, expr: &Expr) -> Option<&Expr> {
        let Expr::ScalarFunction(call) = expr else { return None };
        call.args.last().filter(|_| call.name() == self.function(&DataType::Null).name())
    }

    /// Returns a call of it whose result has a form.
    ///
    /// # Errors
    /// A form without NULL.
    pub fn call(self, arguments: Vec<Expr>, form: &DataType, zone: &Zone) -> Result<Expr> {
        let first = [lit(ScalarValue::try_new_null(form)?), lit(zone.name())];
        Ok(self.function(form).call(first.into_iter().chain(arguments).collect()))
    }

    fn function(self, form: &DataType) -> ScalarUDF {
        let name = format!("__time_{self:?}").to_lowercase();
        Function {
            kernel: self,
            name,
            is_zoned: is_zoned(form),
            signature: Signature::variadic_any(Volatility::Immutable),
        }
        .into()
    }

    fn of_one(self, values: &ArrayRef, to: &DataType, zone: &Zone) -> Result<ArrayRef> {
        match self {
            Self::Cast => match (values.as_list_opt::<i32>(), to) {
                (Some(lists), DataType::List(item)) => {
                    let times = self.of_one(lists.values(), item.data_type(), zone)?;
                    Ok(Arc::new(ListArray::try_new(
                        Arc::clone(item),
                        lists.offsets().clone(),
                        times,
                        lists.nulls().cloned(),
                    )?))
                }
                _ => moment::convert(values, to, zone),
            },
            Self::Bound => {
                let bound = |time: Option<Moment>| {
                    Some(time?.between([values.data_type(), to], zone).bound(to))
                };
                Ok(cast(&read(values)?.into_iter().map(bound).collect::<Int64Array>(), to)?)
            }
            Self::Finite if read(values)?.into_iter().flatten().all(Moment::is_finite) => {
                Ok(Arc::clone(values))
            }
            Self::Finite => Err(overflow("an infinite date or timestamp is out of range here")
                .hint("leave it out with isfinite()")),
            Self::IsFinite => Ok(Arc::new(
                read(values)?
                    .into_iter()
                    .map(|time| time.map(Moment::is_finite))
                    .collect::<BooleanArray>(),
            )),
            Self::OfEpoch => collect(
                typed::<Float64Type>(values)?
                    .iter()
                    .map(|seconds| seconds.map(of_epoch).transpose()),
                to,
            ),
            Self::Round => Ok(Arc::new(
                typed::<IntervalMonthDayNanoType>(values)?
                    .unary::<_, IntervalMonthDayNanoType>(calendar::in_microseconds),
            )),
            Self::Sum => {
                let sum = |spans: ArrayRef| {
                    calendar::sum(typed::<IntervalMonthDayNanoType>(&spans)?.iter().flatten())
                };
                let sums = values
                    .as_list_opt::<i32>()
                    .ok_or_else(unfit)?
                    .iter()
                    .map(|spans| spans.map_or(Ok(None), sum));
                Ok(Arc::new(sums.collect::<Result<IntervalMonthDayNanoArray>>()?))
            }
            _ => Err(unfit()),
        }
    }

    fn of_two(
        self,
        [first, second]: [&ArrayRef; 2],
        to: &DataType,
        zone: &Zone,
    ) -> Result<ArrayRef> {
        let (times, from, utc) = (read(first)?, first.data_type(), Zone::default());
        let zone = if is_zoned(from) { zone } else { &utc };
        match self {
            Self::Round => collect(
                pairs(times, typed::<Int64Type>(second)?, |time, digits| {
                    Ok(time.rounded(digits as u32))
                }),
                to,
            ),
            Self::PlusDays => collect(
                pairs(times, typed::<Int64Type>(second)?, |time, days| {
                    Ok(time.plus(Moment::at(days, 0).0))
                }),
                to,
            ),
            Self::Plus | Self::Minus => {
                let sign = if self == Self::Plus { 1 } else { -1 };
                let moved = |time, span| Ok(calendar::moved(time, span, sign, zone));
                collect(pairs(times, typed::<IntervalMonthDayNanoType>(second)?, moved), to)
            }
            Self::Since | Self::Age => {
                let spans = pairs(times, read(second)?, |later, earlier| match self {
                    Self::Since => calendar::difference(later, earlier),
                    _ => calendar::age(later.to_wall(zone), earlier.to_wall(zone)),
                });
                let spans = spans.collect::<Result<IntervalMonthDayNanoArray>>()?;
                if to.is_integer() {
                    Ok(cast(&spans.unary::<_, Int64Type>(|span| span.days.into()), to)?)
                } else {
                    Ok(Arc::new(spans))
                }
            }
            Self::Truncate => collect(
                by_name(times, texts(second)?, Unit::named, |time, unit| {
                    unit.truncated(time, zone)
                }),
                to,
            ),
            Self::AtZone => collect(
                by_name(times, texts(second)?, find_zone, |time, zone| {
                    Ok(time.between([from, to], zone))
                }),
                to,
            ),
            Self::Part => {
                let unit =
                    texts(second)?.iter().flatten().next().map_or(Ok(Unit::Day), Unit::named)?;
                parts(times, unit, unit.scale(from)?, to, zone)
            }
            Self::ToChar => {
                let finite = times.into_iter().map(|time| time.filter(|time| time.is_finite()));
                let written = pairs(finite, texts(second)?, |time, pattern| {
                    let wall = time.to_wall(zone).clock().ok_or_else(|| out_of_range(from))?;
                    let zone =
                        is_zoned(from).then(|| (time.offset_in(zone), time.abbreviation_in(zone)));
                    Ok(by_pattern(&Shown::time(&wall, zone), pattern)?)
                });
                Ok(Arc::new(written.collect::<Result<StringArray>>()?))
            }
            _ => Err(unfit()),
        }
    }

    fn compute(self, arguments: &[ArrayRef], to: &DataType, zone: &Zone) -> Result<ArrayRef> {
        match (self, arguments) {
            (Self::OfPattern, [written, patterns]) => {
                let instant = |text, pattern| {
                    let wall = Moment::of_clock(&wall_time(text, pattern)?);
                    Ok(offset_minutes(text, pattern)?.map_or_else(
                        || wall.to_instant(zone),
                        |east| wall.plus_seconds(-east * 60),
                    ))
                };
                collect(pairs(texts(written)?, texts(patterns)?, instant), to)
            }
            (Self::Bin, [times, origins, strides]) => {
                let both = read(times)?
                    .into_iter()
                    .zip(read(origins)?)
                    .map(|(time, origin)| time.zip(origin));
                collect(
                    pairs(
                        both,
                        typed::<IntervalMonthDayNanoType>(strides)?,
                        |(time, origin), stride| calendar::bin(stride, time, origin),
                    ),
                    to,
                )
            }
            (_, [only]) => self.of_one(only, to, zone),
            (_, [first, second]) => self.of_two([first, second], to, zone),
            _ => Err(unfit()),
        }
    }
}

fn unfit() -> Error {
    Error::unsupported("a function of times with these arguments")
}

fn typed<T: ArrowPrimitiveType>(values: &ArrayRef) -> Result<&PrimitiveArray<T>> {
    values.as_primitive_opt().ok_or_else(unfit)
}

fn texts(values: &ArrayRef) -> Result<&StringArray> {
    values.as_string_opt().ok_or_else(unfit)
}

fn pairs<A, B, T>(
    first: impl IntoIterator<Item = Option<A>>,
    second: impl IntoIterator<Item = Option<B>>,
    mut compute: impl FnMut(A, B) -> Result<T>,
) -> impl Iterator<Item = Result<Option<T>>> {
    first
        .into_iter()
        .zip(second)
        .map(move |(one, other)| one.zip(other).map(|(one, other)| compute(one, other)).transpose())
}

/// Computes each time with a unit or a zone, which is looked up once for a run of rows that name it.
fn by_name<T>(
    times: Vec<Option<Moment>>,
    names: &StringArray,
    find: fn(&str) -> Result<T>,
    compute: impl Fn(Moment, &T) -> Result<Moment>,
) -> impl Iterator<Item = Result<Option<Moment>>> {
    let mut last: Option<(&str, T)> = None;
    pairs(times, names, move |time, name| {
        let found = match last.take() {
            Some((known, found)) if known == name => found,
            _ => find(name)?,
        };
        compute(time, &last.insert((name, found)).1)
    })
}

pub(crate) fn find_zone(name: &str) -> Result<Zone> {
    let zone = Zone::of_abbreviation(name).or_else(|| zone_named(name));
    zone.ok_or_else(|| {
        Error::new(INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"))
    })
}

fn of_epoch(seconds: f64) -> Result<Moment> {
    if seconds.is_infinite() {
        return Ok(if seconds > 0.0 { Moment::INFINITY } else { Moment::NEG_INFINITY });
    }
    if seconds.is_nan() {
        return Err(overflow("timestamp cannot be NaN"));
    }
    let us =
        i128::from(seconds as i64) * 1_000_000 + (seconds.fract() * 1e6).round_ties_even() as i128;
    Ok(Moment(us * 1_000))
}

/// Returns a part of each time: as a double, or in either form of `numeric`.
fn parts(
    times: Vec<Option<Moment>>,
    unit: Unit,
    scale: i8,
    to: &DataType,
    zone: &Zone,
) -> Result<ArrayRef> {
    let digits = |time| unit.part(time, scale.unsigned_abs().into(), zone);
    let times = times.into_iter().map(|time| time.filter(|time| time.is_finite() || unit.grows()));
    match to {
        DataType::Float64 => {
            let one = 10_f64.powi(scale.into());
            let double = |time: Moment| {
                if time.is_finite() {
                    digits(time) as f64 / one
                } else {
                    time.0 as f64 * f64::INFINITY
                }
            };
            Ok(Arc::new(times.map(|time| time.map(double)).collect::<Float64Array>()))
        }
        DataType::Decimal128(..) if !unit.grows() => Ok(Arc::new(
            times
                .map(|time| time.map(digits))
                .collect::<Decimal128Array>()
                .with_data_type(to.clone()),
        )),
        _ => {
            let free = |time: Moment| {
                time.infinity().map_or_else(
                    || Numeric::new(BigDecimal::new(digits(time).into(), scale.into())),
                    Numeric::parse,
                )
            };
            arrays::collect(times.map(|time| time.map(free).transpose()))
        }
    }
}

/// Returns the first date that begins at or after a constant time, and the first that begins after it.
fn dates_beginning_at(time: &Expr, zone: &Expr) -> Option<Interval> {
    let (time, zone) = (time.as_literal()?, Zone::named(zone.as_literal()?.try_as_str()??)?);
    let (form, time) = (time.data_type(), Moment::of_scalar(time).filter(|time| time.is_finite())?);
    let start = |days| Moment::at(days, 0).between([&DataType::Date32, &form], &zone);
    let near = time.days() - 2..=time.days() + 2;
    // At the ends of a form, many dates have the same bound.
    near.clone().try_for_each(|days| start(days).count(&form).map(drop))?;
    let first_from = |least: Moment| {
        let days = near.clone().find(|days| start(*days) >= least)?;
        Some(ScalarValue::Date32(Some(days.try_into().ok()?)))
    };
    Interval::try_new(first_from(time)?, first_from(time.plus(1))?).ok()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    kernel: Kernel,
    name: String,
    /// The optimizer takes NULLs with and without a zone for equal, and would compute only one of their calls.
    is_zoned: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> datafusion::common::Result<DataType> {
        Ok(forms.first().cloned().ok_or_else(unfit)?)
    }

    /// Lets a date be compared with a constant date, instead of each becoming a timestamp.
    fn preimage(
        &self,
        args: &[Expr],
        time: &Expr,
        context: &SimplifyContext,
    ) -> datafusion::common::Result<PreimageResult> {
        if let (Kernel::Bound, [_, zone, date]) = (self.kernel, args)
            && context.get_data_type(date)? == DataType::Date32
            && let Some(interval) = dates_beginning_at(time, zone)
        {
            return Ok(PreimageResult::Range { expr: date.clone(), interval: Box::new(interval) });
        }
        Ok(PreimageResult::None)
    }

    fn invoke_with_args(
        &self,
        args: ScalarFunctionArgs,
    ) -> datafusion::common::Result<ColumnarValue> {
        let [_, ColumnarValue::Scalar(zone), own @ ..] = args.args.as_slice() else {
            return Err(unfit().into());
        };
        let zone = zone.try_as_str().flatten().and_then(Zone::named).unwrap_or_default();
        let result = self.kernel.compute(
            &ColumnarValue::values_to_arrays(own)?,
            args.return_type(),
            &zone,
        )?;
        if result.data_type() != args.return_type() {
            return Err(unfit().into());
        }
        scalar_if(own, result)
    }
}
