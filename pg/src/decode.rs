//! Parameters of the extended protocol, text and binary.
//!
//! A binary value is read by way of its text, unless its bytes are those of the wanted physical type.

use std::borrow::Cow;

use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use model::time::EPOCH_2000_US;
use query::wire_type::{BinaryArray, Codec, WireType, malformed};
use query::{
    Encoding, Error, Moment, NUMERIC, Result, ScalarValue, Session, Statement, Zone,
    array_parameter, parameter_of_text, uuid, wide_form,
};

/// Reads a parameter as the type the statement wants.
pub(crate) fn parameter(
    bytes: Option<&[u8]>,
    is_binary: bool,
    (wanted, sent): (&DataType, &WireType),
    settings: &InputSettings,
) -> Result<ScalarValue> {
    let Some(bytes) = bytes else {
        return ScalarValue::try_from(wanted).map_err(Error::from);
    };
    let read = |wanted: &DataType| match is_binary {
        true => binary(bytes, wanted, sent, settings),
        false => of_text(&settings.text_of(bytes)?, wanted, sent, settings),
    };
    // A time that the narrow form cannot hold gets the wide one.
    read(wanted).or_else(|_| read(&wide_form(wanted)))
}

fn of_text(
    text: &str,
    wanted: &DataType,
    sent: &WireType,
    settings: &InputSettings,
) -> Result<ScalarValue> {
    match sent.codec {
        Codec::Uuid => Ok(ScalarValue::Utf8(Some(uuid(text)?))),
        Codec::Numeric if wanted.is_integer() && *wanted != DataType::UInt64 => whole(text, wanted),
        _ => parameter_of_text(text, wanted, &settings.zone, settings.now_ns),
    }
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

fn binary_list(
    array: &BinaryArray<'_>,
    wanted: &DataType,
    settings: &InputSettings,
) -> Result<ScalarValue> {
    let item = match wanted {
        DataType::List(item) => item.data_type(),
        other => other,
    };
    // The elements of these types get one physical type together.
    if item.is_nested() || array.element_type.codec == Codec::Numeric {
        let text = array.text(&|bytes| settings.decode(bytes))?;
        return parameter_of_text(&text, wanted, &settings.zone, settings.now_ns);
    }
    let elements = array.elements.iter().map(|element| match element {
        Some(bytes) => binary(bytes, item, &array.element_type, settings),
        None => Ok(ScalarValue::try_from(item)?),
    });
    array_parameter(elements.collect::<Result<_>>()?, item, &array.lengths)
}

/// How texts are read, those of instants too.
pub(crate) struct InputSettings {
    encoding: Encoding,
    zone: Zone,
    now_ns: i64,
}

impl InputSettings {
    /// Returns those for the parameters of a statement that runs now.
    pub(crate) fn of(session: &Session, statement: &Statement) -> Self {
        Self {
            encoding: session.client_encoding(),
            zone: query::parameter_zone(session, Some(statement)),
            now_ns: session.now_ns(),
        }
    }

    fn text_of<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, str>> {
        Ok(self.encoding.decode(bytes)?)
    }

    fn decode(&self, bytes: &[u8]) -> Result<String> {
        self.text_of(bytes).map(Cow::into_owned)
    }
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

fn binary(
    bytes: &[u8],
    wanted: &DataType,
    sent: &WireType,
    settings: &InputSettings,
) -> Result<ScalarValue> {
    let by_text = || {
        of_text(
            &sent.binary_to_text(bytes, &|bytes| settings.decode(bytes))?,
            wanted,
            sent,
            settings,
        )
    };
    match sent.codec {
        Codec::Text if *wanted == DataType::Utf8 => return Ok(settings.decode(bytes)?.into()),
        Codec::Numeric => return by_text(),
        Codec::Oid if bytes.len() == 4 && *wanted == DataType::Int64 => return by_text(),
        Codec::Float if wanted.is_integer() => {
            let rounded = ScalarValue::Float64(Some(float(bytes)?.round_ties_even()));
            return rounded.cast_to(wanted).map_err(|_| out_of_range());
        }
        _ => {}
    }
    Ok(match wanted {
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
        DataType::List(_) => {
            binary_list(&BinaryArray::parse(bytes, sent.element())?, wanted, settings)?
        }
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
        _ => by_text()?,
    })
}
