//! `time_bucket(width, t [, zone | origin | offset])`, as TimescaleDB has it: `date_bin` with an origin that has weeks
//! begin on a Monday, in a zone where one is named.
//!
//! The long form is `time_bucket(width, t, zone, origin, offset)`, of which the last three may be NULL; names of
//! arguments are put into that order before (`analyzer`).

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::datetime::date_bin;
use datafusion::logical_expr::expr::{BinaryExpr, Cast, ScalarFunction};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use model::time::EPOCH_2000_NS;

use crate::functions::interval_type;
use crate::functions::{no_such_call, scalar_if, time_type};
use crate::rules::timestamps;
use values::error::Error;

const USAGE: &str = "(width, time [, zone | origin | offset])";
/// 2000-01-03, a Monday.
pub const MONDAY_NS: i64 = 946_857_600_000_000_000;
/// 2000-01-01: where months are counted from.
pub const FIRST_NS: i64 = EPOCH_2000_NS;

pub(super) fn function() -> ScalarUDF {
    ScalarUDF::from(TimeBucket { signature: Signature::user_defined(Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct TimeBucket {
    signature: Signature,
}

/// What may follow the time.
#[derive(Default)]
struct Options {
    zone: Option<Expr>,
    origin: Option<Expr>,
    offset: Option<Expr>,
}

impl Options {
    fn read(rest: &[Expr], info: &SimplifyContext) -> Result<Self> {
        let given = |expr: &Expr| {
            (!matches!(expr, Expr::Literal(value, _) if value.is_null())).then(|| expr.clone())
        };
        if let [zone, origin, offset] = rest {
            return Ok(Self { zone: given(zone), origin: given(origin), offset: given(offset) });
        }
        let Some(one) = rest.first().and_then(given) else { return Ok(Self::default()) };
        Ok(match info.get_data_type(&one)? {
            DataType::Utf8 => Self { zone: Some(one), ..Self::default() },
            DataType::Interval(_) => Self { offset: Some(one), ..Self::default() },
            _ => Self { origin: Some(one), ..Self::default() },
        })
    }
}

impl ScalarUDFImpl for TimeBucket {
    fn name(&self) -> &'static str {
        "time_bucket"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let refused = || no_such_call(self.name(), found, USAGE);
        let [width, time, rest @ ..] = found else { return refused() };
        if width.is_integer() && time.is_integer() && rest.len() <= 1 {
            return Ok(vec![DataType::Int64; found.len()]);
        }
        let is_width = matches!(width, DataType::Interval(_) | DataType::Utf8 | DataType::Null);
        let time = match time {
            DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Nanosecond, zone.clone()),
            DataType::Date32 => DataType::Date32,
            DataType::Utf8 | DataType::Null => time_type(),
            _ => return refused(),
        };
        let origin = match &time {
            DataType::Date32 => DataType::Timestamp(TimeUnit::Nanosecond, None),
            time => time.clone(),
        };
        let rest = match rest {
            [] => vec![],
            [DataType::Utf8 | DataType::Null] => vec![DataType::Utf8],
            [DataType::Interval(_)] => vec![interval_type()],
            [DataType::Timestamp(..) | DataType::Date32] => vec![origin],
            [DataType::Utf8 | DataType::Null, _, _] => {
                vec![DataType::Utf8, origin, interval_type()]
            }
            _ => return refused(),
        };
        if !is_width {
            return refused();
        }
        Ok([vec![interval_type(), time], rest].concat())
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        args.get(1).cloned().ok_or_else(|| Error::internal("a width and a time").into())
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let [width, time, rest @ ..] = args.as_slice() else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        let found = info.get_data_type(time)?;
        if found.is_integer() {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let wall = DataType::Timestamp(TimeUnit::Nanosecond, None);
        let options = Options::read(rest, info)?;
        let is_date = found == DataType::Date32;
        let mut time = time.clone();
        if is_date {
            time = Expr::Cast(Cast::new(Box::new(time), wall.clone()));
        }
        let in_zone = |zone: &Expr, time: Expr| {
            let func = Arc::new(timestamps::function());
            Expr::ScalarFunction(ScalarFunction { func, args: vec![zone.clone(), time] })
        };
        let mut origin = options.origin;
        let mut kind = if is_date { wall } else { found.clone() };
        if let Some(zone) = &options.zone {
            if !matches!(found, DataType::Timestamp(_, Some(_))) {
                return no_such_call(self.name(), &[interval_type(), found, DataType::Utf8], USAGE);
            }
            time = in_zone(zone, time);
            origin = origin.map(|origin| in_zone(zone, origin));
            kind = DataType::Timestamp(TimeUnit::Nanosecond, None);
        }
        let mut origin = origin.unwrap_or_else(|| usual_origin(width, &kind));
        if let Some(offset) = options.offset {
            let (left, op, right) = (Box::new(origin), Operator::Plus, Box::new(offset));
            origin = Expr::BinaryExpr(BinaryExpr { left, op, right });
        }
        let func = date_bin();
        let mut cut =
            Expr::ScalarFunction(ScalarFunction { func, args: vec![width.clone(), time, origin] });
        if let Some(zone) = &options.zone {
            cut = in_zone(zone, cut);
        }
        if info.get_data_type(&cut)? != found {
            cut = Expr::Cast(Cast::new(Box::new(cut), found));
        }
        Ok(ExprSimplifyResult::Simplified(cut))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        if !arrays.iter().all(|array| *array.data_type() == DataType::Int64) {
            return Err(Error::internal("buckets of time are planned as date_bin").into());
        }
        let number = |column: usize, row: usize| {
            let array = arrays.get(column)?.as_primitive::<Int64Type>();
            datafusion::arrow::array::Array::is_valid(array, row).then(|| array.value(row))
        };
        let buckets = (0..arrays[0].len()).map(|row| {
            let (Some(width), Some(value)) = (number(0, row), number(1, row)) else {
                return Ok(None);
            };
            if width <= 0 {
                return Err(Error::new("22023", "period must be greater than 0"));
            }
            let offset = number(2, row).unwrap_or(0);
            let since = value.checked_sub(offset).map(|value| value.rem_euclid(width));
            let begin = since.and_then(|since| value.checked_sub(since));
            begin.map(Some).ok_or_else(|| Error::new("22003", "bigint out of range"))
        });
        let buckets = buckets.collect::<values::error::Result<Int64Array>>()?;
        scalar_if(&args.args, Arc::new(buckets) as ArrayRef)
    }
}

/// Returns what buckets are counted from where nothing is said: midnight in UTC, or by the clocks of a zone.
fn usual_origin(width: &Expr, kind: &DataType) -> Expr {
    let months = match width {
        Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(width)), _) => width.months,
        _ => 0,
    };
    let origin = if months == 0 { MONDAY_NS } else { FIRST_NS };
    let zone = match kind {
        DataType::Timestamp(_, zone) => zone.clone(),
        _ => None,
    };
    Expr::Literal(ScalarValue::TimestampNanosecond(Some(origin), zone), None)
}
