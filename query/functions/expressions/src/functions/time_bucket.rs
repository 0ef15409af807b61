//! `time_bucket` of integers and of times. The analyzer chooses between them, and puts the arguments in order.
//!
//! A call whose windows `date_bin` can find becomes one of that function, for which scans have their fastest paths.

mod buckets;

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, new_null_array};
use datafusion::arrow::compute::{concat, partition};
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::datetime::date_bin;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use model::sqlstate::{INVALID_PARAMETER_VALUE, NUMERIC_VALUE_OUT_OF_RANGE};
use values::error::Error;
use values::moment::{collect, read};

use crate::functions::{no_such_call, scalar_if};
use crate::wide_times::calendar::overflow;

pub use buckets::Buckets;

/// The function of integers: `(width, value [, offset])`.
pub const TIME_BUCKET: &str = "time_bucket";
/// The function of times, which [`call`] describes.
pub const BUCKET_OF_TIME: &str = "__time_bucket";

pub(super) fn scalars() -> [Arc<ScalarUDF>; 3] {
    [of_integers(), of_times(), checked_bin()].map(Arc::new)
}

/// Other nodes find a plan's functions by name, so this one takes the place of DataFusion's.
fn checked_bin() -> ScalarUDF {
    CheckedBin(date_bin()).into()
}

/// Returns the function [`TIME_BUCKET`].
pub fn of_integers() -> ScalarUDF {
    OfIntegers { signature: Signature::user_defined(Volatility::Immutable) }.into()
}

fn of_times() -> ScalarUDF {
    OfTimes { signature: Signature::variadic_any(Volatility::Immutable) }.into()
}

/// Returns the window of a date or a timestamp, in the same form.
///
/// The shape is the width, the name of the zone, the origin and the offset, of which the last two may be NULL. A fifth
/// value selects TimescaleDB's rules. It names the zone in which the offset counts days and months, or is NULL if the
/// offset has none.
pub fn call(time: Expr, mut shape: Vec<Expr>) -> Expr {
    shape.insert(shape.len().min(1), time);
    of_times().call(shape)
}

/// Returns the windows of the arguments of a [`call`], if only its time varies and it does not fail.
pub fn constant_buckets<'a>(
    arguments: impl IntoIterator<Item = Option<&'a ScalarValue>>,
) -> Option<Buckets> {
    let shape = arguments.into_iter().enumerate().filter(|(at, _)| *at != 1);
    Buckets::of(&shape.map(|(_, value)| value.cloned()).collect::<Option<Vec<_>>>()?).ok()?
}

/// Checks a call of `time_bucket` before there are rows, as far as `constant` knows its arguments.
///
/// # Errors
/// The call would fail for each row, or its width is NULL.
pub fn check_call(call: &Expr, constant: impl Fn(&Expr) -> Option<ScalarValue>) -> Result<()> {
    let Expr::ScalarFunction(call) = call else { return Ok(()) };
    let (TIME_BUCKET | BUCKET_OF_TIME, [width, _, rest @ ..]) = (call.name(), &*call.args) else {
        return Ok(());
    };
    match constant(width) {
        Some(width) if width.is_null() => {
            let error = Error::new(INVALID_PARAMETER_VALUE, "time_bucket is NULL for each row");
            Err(error.hint("give it a width, and no origin or offset that is NULL").into())
        }
        Some(ScalarValue::Int64(Some(width))) => Ok(check_period(width)?),
        width => {
            let shape: Option<Vec<_>> =
                [width].into_iter().chain(rest.iter().map(constant)).collect();
            shape.map_or(Ok(()), |shape| Buckets::of(&shape).map(drop))
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfTimes {
    signature: Signature,
}

impl ScalarUDFImpl for OfTimes {
    fn name(&self) -> &'static str {
        BUCKET_OF_TIME
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        forms.get(1).cloned().ok_or_else(|| Error::unsupported("a window without a time").into())
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let buckets = constant_buckets(args.iter().map(Expr::as_literal));
        if let Some((width, origin_ns)) = buckets.as_ref().and_then(Buckets::as_bins)
            && let DataType::Timestamp(TimeUnit::Nanosecond, zone) = info.get_data_type(&args[1])?
        {
            let width = lit(ScalarValue::IntervalMonthDayNano(Some(width)));
            let origin = lit(ScalarValue::TimestampNanosecond(Some(origin_ns), zone));
            let bin = checked_bin().call(vec![width, args[1].clone(), origin]);
            return Ok(ExprSimplifyResult::Simplified(bin));
        }
        Ok(ExprSimplifyResult::Original(args))
    }

    /// Dates keep their order. Timestamps may not, where clocks go back.
    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        let is_fixed = |one: &ExprProperties| one.sort_properties == SortProperties::Singleton;
        Ok(match inputs {
            [width, time, rest @ ..]
                if time.range.data_type() == DataType::Date32
                    && is_fixed(width)
                    && rest.iter().all(is_fixed) =>
            {
                time.sort_properties
            }
            _ => SortProperties::Unordered,
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut shape = args.args.clone();
        let is_constant = shape.iter().all(|one| matches!(one, ColumnarValue::Scalar(_)));
        let times = shape.remove(1).into_array(if is_constant { 1 } else { args.number_rows })?;
        if times.is_empty() {
            return Ok(ColumnarValue::Array(times));
        }
        let varying = shape.iter().filter_map(|one| match one {
            ColumnarValue::Array(values) => Some(Arc::clone(values)),
            ColumnarValue::Scalar(_) => None,
        });
        let runs = match varying.collect::<Vec<_>>().as_slice() {
            [] => std::iter::once(0..times.len()).collect(),
            varying => partition(varying)?.ranges(),
        };
        let mut parts = Vec::with_capacity(runs.len());
        for run in runs {
            values::token::check()?;
            let shape = shape.iter().map(|one| match one {
                ColumnarValue::Array(values) => ScalarValue::try_from_array(values, run.start),
                ColumnarValue::Scalar(value) => Ok(value.clone()),
            });
            let shape = shape.collect::<Result<Vec<_>>>()?;
            parts.push(starts(&times.slice(run.start, run.len()), &shape)?);
        }
        scalar_if(&args.args, concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
    }
}

/// `date_bin` with an error, instead of NULL, for a window that begins before the earliest timestamp.
#[derive(Debug, PartialEq, Eq, Hash)]
struct CheckedBin(Arc<ScalarUDF>);

impl ScalarUDFImpl for CheckedBin {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        self.0.return_type(forms)
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        self.0.output_ordering(inputs)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let null_count = |value: &ColumnarValue| match value {
            ColumnarValue::Array(values) => values.null_count(),
            ColumnarValue::Scalar(value) => usize::from(value.is_null()),
        };
        let given = args.args.get(1).map_or(0, null_count);
        let has_width = args.args.first().is_some_and(|width| null_count(width) == 0);
        let starts = self.0.invoke_with_args(args)?;
        if has_width && null_count(&starts) > given {
            return Err(overflow("timestamp out of range").into());
        }
        Ok(starts)
    }
}

fn starts(times: &ArrayRef, shape: &[ScalarValue]) -> Result<ArrayRef> {
    let form = times.data_type();
    let buckets = if times.null_count() == times.len() { None } else { Buckets::of(shape)? };
    let Some(buckets) = buckets else { return Ok(new_null_array(form, times.len())) };
    if *form == DataType::Date32 {
        buckets.check_dates()?;
    }
    let mut start = buckets.starts();
    Ok(collect(read(times)?.into_iter().map(|time| Ok(time.map(&mut start))), form)?)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfIntegers {
    signature: Signature,
}

impl ScalarUDFImpl for OfIntegers {
    fn name(&self) -> &'static str {
        TIME_BUCKET
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        match found {
            [width, value] | [width, value, _] if width.is_integer() && value.is_integer() => {
                Ok(vec![DataType::Int64; found.len()])
            }
            _ => no_such_call(self.name(), found, "(width, time [, zone | origin | offset])"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let number = |column: usize, row: usize| {
            let array = arrays.get(column)?.as_primitive::<Int64Type>();
            array.is_valid(row).then(|| array.value(row))
        };
        let buckets = (0..arrays[0].len()).map(|row| {
            let (Some(width), Some(value)) = (number(0, row), number(1, row)) else {
                return Ok(None);
            };
            check_period(width)?;
            let offset = number(2, row).unwrap_or(0) % width;
            let since = value.checked_sub(offset).map(|value| value.rem_euclid(width));
            let begin = since.and_then(|since| value.checked_sub(since));
            let overflow = || Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range");
            begin.map(Some).ok_or_else(overflow)
        });
        let buckets = buckets.collect::<values::error::Result<Int64Array>>()?;
        scalar_if(&args.args, Arc::new(buckets) as ArrayRef)
    }
}

/// Refuses a width of integers that windows cannot have.
pub(crate) fn check_period(width: i64) -> values::error::Result<()> {
    if width > 0 {
        return Ok(());
    }
    Err(Error::new(INVALID_PARAMETER_VALUE, "period must be greater than 0"))
}
