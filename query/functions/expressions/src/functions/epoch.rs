//! `extract(epoch FROM x)`: the seconds since 1970 of an instant, those of a span. As in PostgreSQL a year of a
//! span has 365.25 days, a month beyond its years 30.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Date32Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit,
    TimestampNanosecondType,
};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::time::{DAY_SECONDS, SECOND_NS};

use crate::functions::interval_type;
use crate::functions::{no_such_call, scalar_if};

/// What `extract(epoch FROM x)` is planned as.
pub const EPOCH_OF: &str = "__epoch_of";

/// The greatest fraction of a timestamp's second. As a double or with six decimal places, a greater one may
/// round to the next second, which would put its row into another window than its state.
const FRACTION_MAX_NS: i64 = 999_999_000;

pub(super) fn function() -> ScalarUDF {
    ScalarUDF::from(EpochOf(Signature::user_defined(Volatility::Immutable)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct EpochOf(Signature);

impl ScalarUDFImpl for EpochOf {
    fn name(&self) -> &'static str {
        EPOCH_OF
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let wall = DataType::Timestamp(TimeUnit::Nanosecond, None);
        Ok(vec![match found {
            [DataType::Interval(_) | DataType::Duration(_)] => interval_type(),
            // An instant is counted from 1970 in UTC, a wall time as if it were there.
            [DataType::Timestamp(_, zone)] => {
                DataType::Timestamp(TimeUnit::Nanosecond, zone.clone())
            }
            [DataType::Time32(_) | DataType::Time64(_)] => DataType::Time64(TimeUnit::Nanosecond),
            [DataType::Date32 | DataType::Date64] => DataType::Date32,
            [DataType::Null] => wall,
            _ => return no_such_call("extract", found, "(epoch FROM time or interval)"),
        }])
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let found: Float64Array = match arrays[0].data_type() {
            DataType::Interval(_) => {
                let spans = arrays[0].as_primitive::<IntervalMonthDayNanoType>();
                spans.iter().map(|span| span.map(seconds)).collect()
            }
            DataType::Date32 => {
                let days = arrays[0].as_primitive::<Date32Type>().iter();
                days.map(|day| day.map(seconds_of_date)).collect()
            }
            _ => {
                let wall = DataType::Timestamp(TimeUnit::Nanosecond, None);
                let (times, part_max) = match arrays[0].data_type() {
                    DataType::Time64(_) => {
                        (cast(&cast(&arrays[0], &DataType::Int64)?, &wall)?, SECOND_NS)
                    }
                    _ => (Arc::clone(&arrays[0]), FRACTION_MAX_NS),
                };
                let times = times.as_primitive::<TimestampNanosecondType>().iter();
                // Whole seconds first: a double holds them exactly.
                let seconds = |ns: i64| {
                    let (whole, part) = (ns.div_euclid(SECOND_NS), ns.rem_euclid(SECOND_NS));
                    whole as f64 + part.min(part_max) as f64 / SECOND_NS as f64
                };
                times.map(|ns| ns.map(seconds)).collect()
            }
        };
        scalar_if(&args.args, Arc::new(found) as ArrayRef)
    }
}

fn seconds(span: IntervalMonthDayNano) -> f64 {
    let (years, months) = (span.months / 12, span.months % 12);
    let days = f64::from(years) * 365.25 + f64::from(months) * 30.0 + f64::from(span.days);
    days * DAY_SECONDS as f64 + span.nanoseconds as f64 / SECOND_NS as f64
}

fn seconds_of_date(days: i32) -> f64 {
    let is_infinite = matches!(days, i32::MIN | i32::MAX);
    f64::from(days) * if is_infinite { f64::INFINITY } else { DAY_SECONDS as f64 }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_year_of_a_span_has_a_quarter_of_a_day_more() {
        let span =
            |months, days, nanoseconds| seconds(IntervalMonthDayNano { months, days, nanoseconds });
        assert_eq!(span(12, 0, 0), 31_557_600.0);
        assert_eq!(span(1, 0, 0), 2_592_000.0);
        assert_eq!(span(-13, 1, 500_000_000), -31_557_600.0 - 2_592_000.0 + 86_400.5);
    }
}
