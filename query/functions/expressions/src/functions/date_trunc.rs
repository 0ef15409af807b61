//! `date_trunc(unit, t)` of many instants. DataFusion's function cuts what the clocks show, and is told of no zone.
//!
//! In UTC neighbours mostly fall into one window. Elsewhere instants that ascend are cut in stretches: where the first
//! and the last of a stretch are cut to the same, so are all between. Where clocks repeat midnight, the day begins at the
//! second one for all its instants, as in PostgreSQL.

use std::sync::Arc;

use chrono::DateTime;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, PrimitiveArray, TimestampNanosecondArray,
    new_null_array,
};
use datafusion::arrow::compute::{cast, concat, partition};
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit,
    TimestampNanosecondType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::datetime::date_trunc::DateTruncFunc;
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    ColumnarValue, Documentation, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};

use crate::functions::interval_type;
use crate::functions::{scalar_if, time_type};
use crate::rules::timestamps::is_utc;
use crate::wide_times::Unit;
use model::sqlstate::{DATETIME_FIELD_OVERFLOW, FEATURE_NOT_SUPPORTED};
use model::time::SECOND_NS;
use values::error::Error;
use values::time_zone::Zone;

/// A stretch that is not longer is not looked at as a whole.
const STRETCH_MIN: usize = 8;

/// Returns the function.
pub(super) fn function() -> ScalarUDF {
    let signature = Signature::user_defined(Volatility::Immutable);
    ScalarUDF::from(DateTrunc { one_by_one: DateTruncFunc::new(), signature })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DateTrunc {
    one_by_one: DateTruncFunc,
    signature: Signature,
}

impl ScalarUDFImpl for DateTrunc {
    fn name(&self) -> &str {
        self.one_by_one.name()
    }

    fn aliases(&self) -> &[String] {
        self.one_by_one.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        match found {
            // A date is an instant in the session's zone.
            [_, DataType::Date32 | DataType::Date64] => Ok(vec![DataType::Utf8, time_type()]),
            [_, DataType::Interval(_) | DataType::Duration(_)] => {
                Ok(vec![DataType::Utf8, interval_type()])
            }
            _ => {
                let field = |found: &DataType| Arc::new(Field::new("time", found.clone(), true));
                let fields: Vec<FieldRef> = found.iter().map(field).collect();
                let inner = ScalarUDF::from(DateTruncFunc::new());
                let wanted = fields_with_udf(&fields, &inner)?;
                Ok(wanted.iter().map(|field| field.data_type().clone()).collect())
            }
        }
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        if let [_, span @ DataType::Interval(_)] = arg_types {
            return Ok(span.clone());
        }
        self.one_by_one.return_type(arg_types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        if let [_, span] = args.arg_fields
            && matches!(span.data_type(), DataType::Interval(_))
        {
            return Ok(Arc::new(Field::new(self.name(), span.data_type().clone(), true)));
        }
        let is_nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        let field = self.one_by_one.return_field_from_args(args)?;
        Ok(Arc::new(field.as_ref().clone().with_nullable(is_nullable || field.is_nullable())))
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        self.one_by_one.output_ordering(inputs)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.one_by_one.documentation()
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if matches!(args.args.get(1).map(ColumnarValue::data_type), Some(DataType::Interval(_))) {
            return cut_intervals(&args.args);
        }
        if let [ColumnarValue::Array(units), times] = args.args.as_slice() {
            return self
                .cut_by_units(&args, units, &times.to_array(units.len())?)
                .map(ColumnarValue::Array);
        }
        if let Some(DataType::Timestamp(_, Some(name))) =
            args.args.get(1).map(ColumnarValue::data_type)
            && !is_utc(&name)
            && let Some(zone) = Zone::named(&name)
        {
            let cut = self.cut_in_zone(&args, &zone)?.with_timezone(name);
            return scalar_if(&args.args, cast(&cut, args.return_type())?);
        }
        if let [_, ColumnarValue::Scalar(time)] = args.args.as_slice()
            && matches!(time.data_type(), DataType::Timestamp(..))
        {
            // DataFusion cuts a constant towards 1970, but a column downwards.
            args.args[1] = ColumnarValue::Array(time.to_array()?);
            args.number_rows = 1;
            let cut = self.invoke_with_args(args)?.into_array(1)?;
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&cut, 0)?));
        }
        let width = width_of(args.args.first());
        let Some(ColumnarValue::Array(instants)) = args.args.get_mut(1) else {
            return self.one_by_one.invoke_with_args(args);
        };
        let DataType::Timestamp(TimeUnit::Nanosecond, zone) = instants.data_type() else {
            return self.one_by_one.invoke_with_args(args);
        };
        let zone = zone.clone();
        let given = instants.as_primitive::<TimestampNanosecondType>();
        if zone.as_deref().is_none_or(is_utc) {
            if let Some(width) = width {
                // DataFusion's function would wrap around.
                let too_early = || Error::new(DATETIME_FIELD_OVERFLOW, "timestamp out of range");
                let cut = cut_by(given, width).ok_or_else(too_early)?;
                return Ok(ColumnarValue::Array(Arc::new(cut.with_timezone_opt(zone))));
            }
            *instants = Arc::new(given.clone().with_timezone_opt(None::<Arc<str>>));
            let cut = self.one_by_one.invoke_with_args(args)?.into_array(1)?;
            let cut = cut.as_primitive::<TimestampNanosecondType>().clone();
            return Ok(ColumnarValue::Array(Arc::new(cut.with_timezone_opt(zone))));
        }
        self.one_by_one.invoke_with_args(args)
    }
}

/// Takes from intervals what is less than a unit.
fn cut_intervals(args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(args)?;
    let (units, spans) =
        (arrays[0].as_string::<i32>(), arrays[1].as_primitive::<IntervalMonthDayNanoType>());
    let cut = units.iter().zip(spans).map(|(unit, span)| match (unit, span) {
        (Some(unit), Some(span)) => cut_interval(unit, span).map(Some),
        _ => Ok(None),
    });
    let cut = cut.collect::<values::error::Result<IntervalMonthDayNanoArray>>()?;
    scalar_if(args, Arc::new(cut))
}

fn cut_interval(
    unit: &str,
    span: IntervalMonthDayNano,
) -> values::error::Result<IntervalMonthDayNano> {
    let of_months = |each: i32| Ok(IntervalMonthDayNano::new(span.months / each * each, 0, 0));
    let width = match Unit::named(unit) {
        Ok(Unit::Microsecond) => 1_000,
        Ok(Unit::Millisecond) => 1_000_000,
        Ok(Unit::Second) => SECOND_NS,
        Ok(Unit::Minute) => 60 * SECOND_NS,
        Ok(Unit::Hour) => 3_600 * SECOND_NS,
        Ok(Unit::Day) => return Ok(IntervalMonthDayNano::new(span.months, span.days, 0)),
        Ok(Unit::Month) => return of_months(1),
        Ok(Unit::Quarter) => return of_months(3),
        Ok(Unit::Year) => return of_months(12),
        Ok(Unit::Decade) => return of_months(120),
        Ok(Unit::Century) => return of_months(1_200),
        Ok(Unit::Millennium) => return of_months(12_000),
        _ => {
            let message =
                format!("unit \"{}\" not supported for type interval", unit.to_ascii_lowercase());
            return Err(Error::new(FEATURE_NOT_SUPPORTED, message));
        }
    };
    let ns = span.nanoseconds / width * width;
    Ok(IntervalMonthDayNano::new(span.months, span.days, ns))
}

/// Returns how many nanoseconds lie between two cuts, where that is always the same.
fn width_of(unit: Option<&ColumnarValue>) -> Option<i64> {
    let Some(ColumnarValue::Scalar(unit)) = unit else { return None };
    let seconds = match unit.try_as_str()??.to_ascii_lowercase().as_str() {
        "second" => 1,
        "minute" => 60,
        "hour" => 3_600,
        "day" => 86_400,
        _ => return None,
    };
    Some(seconds * SECOND_NS)
}

/// Cuts instants in UTC; `None` where one is too early for it.
fn cut_by(
    instants: &PrimitiveArray<TimestampNanosecondType>,
    width: i64,
) -> Option<PrimitiveArray<TimestampNanosecondType>> {
    let mut cuts = Vec::with_capacity(instants.len());
    let mut rest: &[i64] = instants.values();
    while let Some(first) = rest.first() {
        let Some(cut) = first.checked_sub(first.rem_euclid(width)) else {
            // The slot of a NULL may hold any number.
            instants.is_null(cuts.len()).then(|| cuts.push(0))?;
            rest = &rest[1..];
            continue;
        };
        let window = cut..=cut.saturating_add(width - 1);
        let count = rest.iter().take_while(|instant| window.contains(instant)).count();
        cuts.resize(cuts.len() + count, cut);
        rest = &rest[count..];
    }
    Some(PrimitiveArray::new(cuts.into(), instants.nulls().cloned()))
}

/// Returns whether windows of a unit are shorter than a day: these keep the offset of what is cut.
fn is_within_days(unit: &ColumnarValue) -> bool {
    const UNITS: [&str; 5] = ["microsecond", "millisecond", "second", "minute", "hour"];
    let ColumnarValue::Scalar(unit) = unit else { return false };
    let unit = unit.try_as_str().flatten().unwrap_or_default();
    UNITS.iter().any(|known| known.eq_ignore_ascii_case(unit))
}

impl DateTrunc {
    /// Cuts each run of rows that have the same unit.
    fn cut_by_units(
        &self,
        call: &ScalarFunctionArgs,
        units: &ArrayRef,
        times: &ArrayRef,
    ) -> Result<ArrayRef> {
        let mut runs = vec![new_null_array(call.return_type(), 0)];
        for run in partition(&[Arc::clone(units)])?.ranges() {
            let unit = ScalarValue::try_from_array(units, run.start)?;
            let Some(unit) = unit.try_as_str().flatten() else {
                runs.push(new_null_array(call.return_type(), run.len()));
                continue;
            };
            let args = vec![
                ScalarValue::from(match unit {
                    "ms" => "millisecond",
                    "us" => "microsecond",
                    "s" => "second",
                    _ => unit.trim_end_matches(['s', 'S']),
                })
                .into(),
                times.slice(run.start, run.len()).into(),
            ];
            runs.push(
                self.invoke_with_args(ScalarFunctionArgs {
                    args,
                    number_rows: run.len(),
                    ..call.clone()
                })?
                .into_array(run.len())?,
            );
        }
        Ok(concat(&runs.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
    }

    fn cut_in_zone(
        &self,
        call: &ScalarFunctionArgs,
        zone: &Zone,
    ) -> Result<TimestampNanosecondArray> {
        let form = DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.arrow().into()));
        let instants = call.args[1].cast_to(&form, None)?.into_array(1)?;
        let instants = instants.as_primitive::<TimestampNanosecondType>();
        if instants.null_count() > 0 || !instants.values().is_sorted() {
            return self.cut_walls(call, zone, instants);
        }
        let mut cut = Vec::with_capacity(instants.len());
        self.cut_ascending(call, zone, instants.values(), &mut cut)?;
        Ok(cut.into())
    }

    /// Cuts what the clocks of a zone show.
    fn cut_walls(
        &self,
        call: &ScalarFunctionArgs,
        zone: &Zone,
        instants: &TimestampNanosecondArray,
    ) -> Result<TimestampNanosecondArray> {
        let offset = |ns: i64| i64::from(zone.offset_at(ns)) * SECOND_NS;
        let walls: TimestampNanosecondArray = instants.unary(|ns| ns.saturating_add(offset(ns)));
        let args = vec![call.args[0].clone(), ColumnarValue::Array(Arc::new(walls))];
        let of_walls = ScalarFunctionArgs { args, number_rows: instants.len(), ..call.clone() };
        let cut = self.one_by_one.invoke_with_args(of_walls)?.into_array(instants.len())?;
        let keeps_offset = is_within_days(&call.args[0]);
        let pairs = instants.iter().zip(cut.as_primitive::<TimestampNanosecondType>());
        let back = pairs.map(|pair| {
            let (Some(ns), Some(wall)) = pair else { return Ok(None) };
            let start = match keeps_offset {
                true => wall.checked_sub(offset(ns)),
                false => zone.instant(&DateTime::from_timestamp_nanos(wall).naive_utc()),
            };
            start
                .map(Some)
                .ok_or_else(|| Error::new(DATETIME_FIELD_OVERFLOW, "timestamp out of range"))
        });
        Ok(back.collect::<values::error::Result<_>>()?)
    }

    /// Cuts instants that ascend.
    fn cut_ascending(
        &self,
        call: &ScalarFunctionArgs,
        zone: &Zone,
        instants: &[i64],
        out: &mut Vec<i64>,
    ) -> Result<()> {
        let (Some(first), Some(last)) = (instants.first(), instants.last()) else { return Ok(()) };
        if instants.len() <= STRETCH_MIN {
            out.extend(self.cut_walls(call, zone, &instants.to_vec().into())?.values());
            return Ok(());
        }
        if let [one, other] = self.cut_walls(call, zone, &vec![*first, *last].into())?.values()[..]
            && one == other
        {
            out.resize(out.len() + instants.len(), one);
            return Ok(());
        }
        let (earlier, later) = instants.split_at(instants.len() / 2);
        self.cut_ascending(call, zone, earlier, out)?;
        self.cut_ascending(call, zone, later, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::common::ScalarValue;
    use datafusion::common::config::ConfigOptions;

    fn args(unit: &str, zone: &str, instants: Vec<Option<i64>>) -> ScalarFunctionArgs {
        let instants = TimestampNanosecondArray::from(instants).with_timezone(zone);
        let shown = |name: &str, found: DataType| Arc::new(Field::new(name, found, true));
        let time = DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into()));
        ScalarFunctionArgs {
            number_rows: instants.len(),
            arg_fields: vec![shown("unit", DataType::Utf8), shown("time", time.clone())],
            return_field: shown("cut", time),
            config_options: Arc::new(ConfigOptions::default()),
            args: vec![
                ColumnarValue::Scalar(ScalarValue::from(unit)),
                ColumnarValue::Array(Arc::new(instants)),
            ],
        }
    }

    #[test]
    fn instants_are_cut_in_stretches_as_one_by_one() {
        use model::time::HOUR_NS;
        let signature = Signature::user_defined(Volatility::Immutable);
        let function = DateTrunc { one_by_one: DateTruncFunc::new(), signature };
        let zones = ["UTC", "+00:00", "Europe/Berlin", "Australia/Lord_Howe", "+05:30"];
        // Around both changes of clocks of 2024 in Berlin, and years apart.
        let around =
            |start: i64, step: i64| (0..500).map(move |at| Some(start + at * step)).collect();
        let stretches: [Vec<Option<i64>>; 6] = [
            around(1_711_839_600_000_000_000, HOUR_NS / 7),
            around(1_729_983_600_000_000_000, HOUR_NS / 11),
            around(-1_000_000_007, 90 * 24 * HOUR_NS),
            vec![Some(5), None, Some(3 * HOUR_NS)],
            vec![Some(7 * HOUR_NS), Some(-HOUR_NS), Some(HOUR_NS)],
            vec![Some(i64::MAX - 24 * HOUR_NS), Some(i64::MIN + 400 * 24 * HOUR_NS)],
        ];
        for zone in zones {
            for unit in ["second", "minute", "hour", "day", "week", "month", "quarter", "year"] {
                for instants in &stretches {
                    let asked = || args(unit, zone, instants.clone());
                    let cut = function.invoke_with_args(asked()).unwrap().into_array(1).unwrap();
                    let cut = cut.as_primitive::<TimestampNanosecondType>();
                    let each = TimestampNanosecondArray::from(instants.clone());
                    let each = function.cut_walls(&asked(), &Zone::named(zone).unwrap(), &each);
                    assert_eq!(cut, &each.unwrap().with_timezone(zone), "{unit} in {zone}");
                }
            }
        }
    }
}
