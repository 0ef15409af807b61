//! Texts that are cast to other types, read as PostgreSQL reads them: Arrow takes fewer forms of dates and intervals,
//! makes infinity of numbers that are too large, and takes the letters of a `bytea` for its bytes.

use std::ops::Range;
use std::sync::Arc;

use chrono::NaiveDate;
use datafusion::arrow::array::{
    ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, PrimitiveArray, StringArray,
};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    IntervalUnit, Time64NanosecondType, TimeUnit, TimestampNanosecondType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::time::DAY_NS;
use values::moment::{self, Moment};

use crate::functions::scalar_if;
use values::bytes::parse_bytes;
use values::date_style::DateOrder;
use values::date_time::{self, Fault, Wanted};
use values::error::{self, Error};
use values::infinity::{infinity, misplaced_bound};
use values::interval;
use values::time_zone::{
    Zone, parse_any_date, parse_time_of_day, parse_wall, parse_zoned_timestamp,
};

/// Returns what a text that is cast to a type is planned as; `None` where Arrow reads it as PostgreSQL does.
///
/// # Errors
/// A constant that is no value of the type: it fails even where no row is computed, as in PostgreSQL.
pub(crate) fn as_type(text: &Expr, wanted: &DataType, zone: &Zone) -> Result<Option<Expr>> {
    let is_read = matches!(
        wanted,
        DataType::Float32
            | DataType::Float64
            | DataType::Date32
            | DataType::Time64(TimeUnit::Nanosecond)
            | DataType::Timestamp(TimeUnit::Nanosecond | TimeUnit::Microsecond, _)
            | DataType::Interval(IntervalUnit::MonthDayNano)
            | DataType::Binary
    );
    if !is_read {
        return Ok(None);
    }
    // Rules that come later look for constants.
    if let Expr::Literal(ScalarValue::Utf8(Some(literal)), metadata) = text {
        let read = read(&StringArray::from(vec![literal.as_str()]), wanted, zone)?;
        let value = ScalarValue::try_from_array(&read, 0)?;
        return Ok(Some(Expr::Literal(value, metadata.clone())));
    }
    let null = ScalarValue::try_from(wanted)?;
    let args = vec![
        Expr::Literal(null, None),
        Expr::Literal(ScalarValue::from(zone.name()), None),
        Expr::Literal(ScalarValue::from(zone.date_order().name()), None),
        text.clone(),
    ];
    Ok(Some(Expr::ScalarFunction(ScalarFunction { func: Arc::new(function(wanted)), args })))
}

fn function(wanted: &DataType) -> ScalarUDF {
    ScalarUDF::from(ValueOf {
        wanted: wanted.clone(),
        signature: Signature::any(4, Volatility::Immutable),
    })
}

/// `value_of_text(NULL::type, zone, order of dates, x)`: x as that type, times without an offset as the zone's clocks show them.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ValueOf {
    /// The optimizer takes NULLs with and without a zone for equal, and would compute only one of their calls.
    wanted: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for ValueOf {
    fn name(&self) -> &'static str {
        "value_of_text"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args.first().cloned().ok_or_else(|| Error::internal("a NULL of a type"))?)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [_, ColumnarValue::Scalar(zone), ColumnarValue::Scalar(order), value] =
            args.args.as_slice()
        else {
            return Err(Error::internal("a type, a zone, an order and a text").into());
        };
        let zone = zone.try_as_str().flatten().and_then(Zone::named).unwrap_or_default();
        let zone = zone.with_date_order(order.try_as_str().flatten().and_then(DateOrder::named));
        let array = value.to_array(1)?;
        let Some(texts) = array.as_string_opt::<i32>() else {
            return Err(Error::internal("value_of_text of what is no text").into());
        };
        let read = read(texts, args.return_field.data_type(), &zone)?;
        scalar_if(std::slice::from_ref(value), read)
    }
}

/// Reads texts as floats, dates, times, intervals or bytes.
///
/// # Errors
/// A text that is no value of the type.
pub fn read(texts: &StringArray, wanted: &DataType, zone: &Zone) -> Result<ArrayRef> {
    let now_ns = zone.present_ns();
    Ok(match wanted {
        DataType::Float32 => Arc::new(each::<Float32Type>(texts, |text| {
            let number =
                without_sign_of_nan(text).parse::<f32>().map(|number| (number, f64::from(number)));
            checked(text, number.ok(), "real")
        })?),
        DataType::Float64 => Arc::new(each::<Float64Type>(texts, |text| {
            let number = without_sign_of_nan(text).parse::<f64>().map(|number| (number, number));
            checked(text, number.ok(), "double precision")
        })?),
        DataType::Date32 => {
            Arc::new(each::<Date32Type>(texts, |text| match usual_wall_ns(text) {
                Some(ns) => Ok(ns.div_euclid(DAY_NS) as i32),
                None => {
                    parse_any_date(text, zone, now_ns).map_err(|fault| fault.error(text, "date"))
                }
            })?)
        }
        DataType::Time64(_) => Arc::new(each::<Time64NanosecondType>(texts, |text| {
            parse_time_of_day(text, zone, now_ns).map_err(|fault| fault.error(text, "time"))
        })?),
        DataType::Timestamp(TimeUnit::Microsecond, of) => {
            let parse = |text| match of.is_none().then(|| usual_wall_ns(text)).flatten() {
                Some(ns) => Ok(Moment::at(ns.div_euclid(DAY_NS), ns.rem_euclid(DAY_NS))),
                None => Moment::parse(text, wanted, zone, now_ns),
            };
            moment::collect(texts.iter().map(|text| text.map(parse).transpose()), wanted)?
        }
        DataType::Timestamp(_, Some(of)) => {
            let times = each::<TimestampNanosecondType>(texts, |text| {
                let found = parse_zoned_timestamp(text, zone, now_ns);
                found.ok_or_else(|| no_time(text, zone, "timestamp with time zone"))
            })?;
            Arc::new(times.with_timezone(Arc::clone(of)))
        }
        DataType::Timestamp(_, None) => Arc::new(each::<TimestampNanosecondType>(texts, |text| {
            let found = usual_wall_ns(text).or_else(|| parse_wall(text, zone, now_ns));
            found.ok_or_else(|| no_time(text, zone, "timestamp"))
        })?),
        DataType::Binary => {
            let bytes = texts.iter().map(|text| text.map(parse_bytes).transpose());
            let bytes = bytes.collect::<error::Result<Vec<_>>>()?;
            Arc::new(BinaryArray::from_iter(bytes))
        }
        _ => Arc::new(each::<IntervalMonthDayNanoType>(texts, |text| {
            let (months, days, ns) =
                interval::parse(text).ok_or_else(|| Fault::Syntax.error(text, "interval"))?;
            Ok(IntervalMonthDayNano::new(months, days, ns))
        })?),
    })
}

/// Reads `2024-01-31` or `2024-01-31 12:30:45.123456` as PostgreSQL writes them, without allocating.
/// `None` for any other spelling, which is left to the general parsers.
fn usual_wall_ns(text: &str) -> Option<i64> {
    const LONGEST: &[u8; 26] = b"0000-00-00 00:00:00.000000";
    let fits =
        |(byte, wanted): (u8, &u8)| byte == *wanted || (*wanted == b'0' && byte.is_ascii_digit());
    if !matches!(text.len(), 10 | 19 | 21..=26) || !text.bytes().zip(LONGEST).all(fits) {
        return None;
    }
    let mut all = *LONGEST;
    all[..text.len()].copy_from_slice(text.as_bytes());
    let number =
        |at: Range<usize>| all[at].iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'));
    let date = NaiveDate::from_ymd_opt(number(0..4).cast_signed(), number(5..7), number(8..10))?;
    let wall =
        date.and_hms_micro_opt(number(11..13), number(14..16), number(17..19), number(20..26))?;
    wall.and_utc().timestamp_nanos_opt()
}

fn each<T: ArrowPrimitiveType>(
    texts: &StringArray,
    read: impl Fn(&str) -> error::Result<T::Native>,
) -> Result<PrimitiveArray<T>> {
    Ok(texts.iter().map(|text| text.map(&read).transpose()).collect::<error::Result<_>>()?)
}

/// Refuses a text that is no number, and one whose number became infinity or 0.
fn checked<T>(text: &str, number: Option<(T, f64)>, of: &str) -> error::Result<T> {
    let Some((number, value)) = number else {
        return Err(Error::new("22P02", format!("invalid input syntax for type {of}: \"{text}\"")));
    };
    let mut mantissa = text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
    if (value == 0.0 || value.is_infinite()) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
        return Err(Error::new("22003", format!("\"{text}\" is out of range for type {of}")));
    }
    Ok(number)
}

/// Returns the error of a text that is no time, or one that 64 bits do not hold.
fn no_time(text: &str, zone: &Zone, of: &str) -> Error {
    if infinity(text).is_some() {
        return misplaced_bound();
    }
    match date_time::read(text, Wanted::Date, zone.date_order()) {
        Ok(date_time::Written { days: Some(_), zone: None, .. }) => {
            let hint = "times lie between the years 1677 and 2262";
            Error::new("22008", format!("timestamp out of range: \"{text}\"")).hint(hint)
        }
        Ok(_) => Fault::Syntax.error(text, of),
        Err(fault) => fault.error(text, of),
    }
}

/// Trims the text of a float. Arrow would sort `-nan` below all numbers.
fn without_sign_of_nan(text: &str) -> &str {
    if text.trim().eq_ignore_ascii_case("-nan") { "nan" } else { text.trim() }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_a_type_does_not_hold_are_refused() {
        let double =
            |text| read(&StringArray::from(vec![text]), &DataType::Float64, &Zone::default());
        let sqlstate = |text| Error::from(double(text).unwrap_err()).sqlstate;
        for text in ["1e400", "-1e400", "1e-400"] {
            assert_eq!(sqlstate(text), "22003", "{text}");
        }
        assert_eq!(sqlstate("1x"), "22P02");
        for text in ["0e10", " 1.5 ", "Infinity", "-inf", "nan", "1e-310"] {
            assert!(double(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn a_time_out_of_range_is_told_from_one_that_is_none() {
        let of = DataType::Timestamp(TimeUnit::Nanosecond, None);
        let sqlstate = |text| {
            let read = read(&StringArray::from(vec![text]), &of, &Zone::default());
            Error::from(read.unwrap_err()).sqlstate
        };
        assert_eq!(sqlstate("9999-12-31"), "22008");
        assert_eq!(sqlstate("2024-02-30"), "22008");
        assert_eq!(sqlstate("2024-02-01 10:00 Moon"), "22007");
        assert_eq!(sqlstate("soon"), "22007");
    }
}
