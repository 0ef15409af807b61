//! Parameters of the extended protocol, text and binary.

use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use model::time::EPOCH_2000_US;
use pgwire::api::Type;
use query::{
    ELEMENTS_MAX, Encoding, Error, Moment, NUMERIC, Result, ScalarValue, Zone, numeric_text,
    parameter_of_text, time_bound, uuid, wide_form,
};

/// Reads a parameter as the type the statement wants.
pub(crate) fn parameter(
    bytes: Option<&[u8]>,
    is_binary: bool,
    (wanted, sent): (&DataType, &Type),
    clock: &Clock,
) -> Result<ScalarValue> {
    let Some(bytes) = bytes else {
        return ScalarValue::try_from(wanted).map_err(Error::from);
    };
    let read = |wanted: &DataType| match is_binary {
        true => binary(bytes, wanted, sent, clock.encoding),
        false => text_parameter(bytes, (wanted, sent), clock),
    };
    let value = read(wanted);
    // In the dialect `postgresql`, a time that the narrow form cannot hold gets the wide one.
    if value.is_err() && clock.zone.is_strict() {
        return read(&wide_form(wanted));
    }
    let DataType::Timestamp(TimeUnit::Nanosecond, zone) = wanted else { return value };
    // A time beyond the range of timestamps is a bound. The session checks that it is only compared with.
    value.or_else(|error| {
        let bound = match is_binary {
            true => array(bytes)
                .ok()
                .map(|us| if i64::from_be_bytes(us) < 0 { i64::MIN } else { i64::MAX }),
            false => std::str::from_utf8(bytes).ok().and_then(time_bound),
        };
        Ok(ScalarValue::TimestampNanosecond(Some(bound.ok_or(error)?), zone.clone()))
    })
}

fn text_parameter(
    bytes: &[u8],
    (wanted, sent): (&DataType, &Type),
    clock: &Clock,
) -> Result<ScalarValue> {
    let text = clock.encoding.decode(bytes)?;
    match *sent {
        Type::UUID => Ok(ScalarValue::Utf8(Some(uuid(&text)?))),
        Type::NUMERIC if wanted.is_integer() => whole(&text, wanted),
        _ => parameter_of_text(&text, wanted, &clock.zone, clock.now_ns),
    }
}

fn malformed() -> Error {
    Error::new("22P03", "incorrect binary data format")
}

/// Returns the text of a binary value that is read by way of its text.
fn text_of(bytes: &[u8], sent: &Type, encoding: Encoding) -> Result<String> {
    if let Some(ty) = query::extension_types::of_oid(sent.oid().cast_signed()) {
        return query::extension_types::from_binary(bytes, ty).ok_or_else(malformed);
    }
    Ok(match *sent {
        Type::UUID => {
            let hex: String = array::<16>(bytes)?.iter().map(|b| format!("{b:02x}")).collect();
            uuid(&hex)?
        }
        Type::INET | Type::CIDR | Type::MACADDR => {
            query::address::from_binary(bytes, sent.oid().cast_signed()).ok_or_else(malformed)?
        }
        Type::JSONB => match bytes.split_first() {
            Some((1, text)) => encoding.decode(text)?.into_owned(),
            _ => return Err(malformed()),
        },
        Type::TIME => {
            let us = i64::from_be_bytes(array(bytes)?);
            let (seconds, us) = (us.div_euclid(1_000_000), us.rem_euclid(1_000_000));
            let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
            format!("{hours:02}:{minutes:02}:{:02}.{us:06}", seconds % 60)
        }
        Type::BYTEA => {
            let hex = bytes.iter().map(|byte| format!("{byte:02x}"));
            format!("\\x{}", hex.collect::<String>())
        }
        Type::NUMERIC => numeric(bytes)?,
        Type::BOOL => (if array::<1>(bytes)? == [0] { "false" } else { "true" }).to_owned(),
        Type::INT2 | Type::INT4 | Type::INT8 => integer(bytes)?.to_string(),
        Type::FLOAT4 | Type::FLOAT8 => float(bytes)?.to_string(),
        _ => encoding.decode(bytes)?.into_owned(),
    })
}

fn numeric(bytes: &[u8]) -> Result<String> {
    numeric_text(bytes).ok_or_else(malformed)
}

/// Reads a numeric as a whole number; halves go away from zero.
fn whole(text: &str, wanted: &DataType) -> Result<ScalarValue> {
    query::TextUse::Decimal.check(text)?;
    let steps = [&NUMERIC, &DataType::Decimal128(38, 0), wanted];
    let number = ScalarValue::Utf8(Some(text.to_owned()));
    let cast = |number: ScalarValue, to: &&DataType| number.cast_to(to);
    steps.iter().try_fold(number, cast).map_err(|_| out_of_range())
}

fn out_of_range() -> Error {
    Error::new("22003", "parameter out of range")
}

fn list(elements: &[ScalarValue], item: &DataType) -> ScalarValue {
    ScalarValue::List(ScalarValue::new_list_nullable(elements, item))
}

/// Reads an array of one dimension: dimensions, whether there are NULLs, the element's type, then length
/// and lower bound of each dimension, then the elements, each behind its length.
fn binary_list(bytes: &[u8], item: &DataType, encoding: Encoding) -> Result<ScalarValue> {
    let mut rest = bytes;
    let mut number = || {
        let (head, tail) = rest.split_first_chunk::<4>().ok_or_else(malformed)?;
        rest = tail;
        Ok::<i32, Error>(i32::from_be_bytes(*head))
    };
    let dimensions = number()?;
    let (_nulls, element) = (number()?, number()?);
    let sent = crate::types::known_type(element.cast_unsigned()).unwrap_or(Type::UNKNOWN);
    if dimensions == 0 {
        return Ok(list(&[], item));
    }
    if dimensions != 1 {
        return Err(Error::new("0A000", "arrays of several dimensions are not supported"));
    }
    let count = usize::try_from(number()?).map_err(|_| malformed())?;
    number()?;
    if count > rest.len() / 4 {
        return Err(malformed());
    }
    if count > ELEMENTS_MAX {
        let message = format!("an array of more than {ELEMENTS_MAX} elements");
        return Err(Error::new("54000", message));
    }
    let mut elements = Vec::with_capacity(count);
    for _ in 0..count {
        let (len, tail) = rest.split_first_chunk::<4>().ok_or_else(malformed)?;
        rest = tail;
        let Ok(len) = usize::try_from(i32::from_be_bytes(*len)) else {
            elements.push(ScalarValue::try_from(item).map_err(Error::from)?);
            continue;
        };
        let (element, tail) = rest.split_at_checked(len).ok_or_else(malformed)?;
        rest = tail;
        elements.push(binary(element, item, &sent, encoding)?);
    }
    if rest.is_empty() { Ok(list(&elements, item)) } else { Err(malformed()) }
}

/// How texts are read, those of instants too.
pub(crate) struct Clock {
    pub(crate) encoding: Encoding,
    pub(crate) zone: Zone,
    pub(crate) now_ns: i64,
}

fn array<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| malformed())
}

/// Reads an integer of any width: drivers send the width of their own type.
fn integer(bytes: &[u8]) -> Result<i64> {
    Ok(match bytes.len() {
        2 => i64::from(i16::from_be_bytes(array(bytes)?)),
        4 => i64::from(i32::from_be_bytes(array(bytes)?)),
        _ => i64::from_be_bytes(array(bytes)?),
    })
}

fn float(bytes: &[u8]) -> Result<f64> {
    Ok(match bytes.len() {
        4 => f64::from(f32::from_be_bytes(array(bytes)?)),
        _ => f64::from_be_bytes(array(bytes)?),
    })
}

fn binary(bytes: &[u8], wanted: &DataType, sent: &Type, encoding: Encoding) -> Result<ScalarValue> {
    if *sent == Type::NUMERIC {
        let text = numeric(bytes)?;
        if wanted.is_integer() {
            return whole(&text, wanted);
        }
        if wanted.is_nested() {
            return parameter_of_text(&text, wanted, &Zone::default(), 0);
        }
        return ScalarValue::Utf8(Some(text)).cast_to(wanted).map_err(|_| out_of_range());
    }
    if matches!(*sent, Type::FLOAT4 | Type::FLOAT8) && wanted.is_integer() {
        let rounded = ScalarValue::Float64(Some(float(bytes)?.round_ties_even()));
        return rounded.cast_to(wanted).map_err(|_| out_of_range());
    }
    Ok(match wanted {
        DataType::Utf8 => ScalarValue::Utf8(Some(text_of(bytes, sent, encoding)?)),
        DataType::Binary => ScalarValue::Binary(Some(bytes.to_vec())),
        DataType::Boolean => ScalarValue::Boolean(Some(array::<1>(bytes)? != [0])),
        DataType::Int16 => {
            ScalarValue::Int16(Some(i16::try_from(integer(bytes)?).map_err(|_| out_of_range())?))
        }
        DataType::Int32 => {
            ScalarValue::Int32(Some(i32::try_from(integer(bytes)?).map_err(|_| out_of_range())?))
        }
        DataType::Int64 => ScalarValue::Int64(Some(integer(bytes)?)),
        DataType::UInt64 => {
            let value = u64::try_from(integer(bytes)?).map_err(|_| out_of_range())?;
            ScalarValue::UInt64(Some(value))
        }
        DataType::Float32 => ScalarValue::Float32(Some(float(bytes)? as f32)),
        DataType::Float64 => ScalarValue::Float64(Some(float(bytes)?)),
        DataType::Date32 => {
            Moment::of_wire(i32::from_be_bytes(array(bytes)?).into(), wanted).scalar(wanted)?
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            Moment::of_wire(i64::from_be_bytes(array(bytes)?), wanted).scalar(wanted)?
        }
        DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
            let us = i64::from_be_bytes(array(bytes)?).checked_add(EPOCH_2000_US);
            let ns = us.and_then(|us| us.checked_mul(1_000));
            ScalarValue::TimestampNanosecond(Some(ns.ok_or_else(out_of_range)?), zone.clone())
        }
        DataType::List(item) => binary_list(bytes, item.data_type(), encoding)?,
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let bytes = array::<16>(bytes)?;
            let us = i64::from_be_bytes(array(&bytes[..8])?);
            let (days, months) = (
                i32::from_be_bytes(array(&bytes[8..12])?),
                i32::from_be_bytes(array(&bytes[12..])?),
            );
            let ns = us.checked_mul(1_000).ok_or_else(out_of_range)?;
            ScalarValue::new_interval_mdn(months, days, ns)
        }
        other => {
            let message = format!("a binary parameter of type {other} is not supported");
            return Err(Error::new("0A000", message));
        }
    })
}
