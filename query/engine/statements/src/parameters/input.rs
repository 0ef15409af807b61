//! Reads the values of parameters, which come as texts or as Arrow values.
//!
//! Invariant: a parameter is not rounded to the digits of the column beside it. A value that the
//! wanted physical type cannot hold gets a wider one, and only an assignment or a cast rounds it.

use std::iter::repeat_n;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, new_empty_array};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::common::utils::base_type;
use expressions::functions::text_input;
use model::sqlstate::{INVALID_DATETIME_FORMAT, INVALID_TEXT_REPRESENTATION};
use model::time::MICROSECOND_NS;
use session::Session;
use sql::normalize::is_moving;
use sql::statement::Statement;
use values::array::{ArrayText, parse_nested};
use values::error::{Error, Result};
use values::interval::in_words;
use values::long_texts::TextUse;
use values::moment::{self, Moment, narrow_form, wide_form};
use values::numeric::Numeric;
use values::numeric::arrays::{self as numerics, by_arrow, is_free};
use values::time_zone::{Zone, parse_any_date, parse_wall, parse_zoned_timestamp};
use values::types::NUMERIC;

/// While it lives, `now()` is the time that a parameter `now` is read as, also outside of a block.
#[must_use]
pub struct StatementClock<'a>(&'a Session);

impl<'a> StatementClock<'a> {
    /// Stops the clock if the text of a parameter is a time that depends on it.
    pub fn for_parameter(session: &'a Session, text: &[u8], wanted: &DataType) -> Option<Self> {
        Self::is_read_by(text, wanted).then(|| Self::stop(session))
    }

    /// Returns whether [`Self::for_parameter`] stops it.
    pub fn is_read_by(text: &[u8], wanted: &DataType) -> bool {
        let is_time =
            wanted.is_temporal() || (wanted.is_nested() && base_type(wanted).is_temporal());
        is_time && str::from_utf8(text).is_ok_and(is_moving)
    }

    pub(crate) fn stop(session: &'a Session) -> Self {
        let now_ns = session.now_ns() / MICROSECOND_NS * MICROSECOND_NS;
        session.settings.lock().statement_now_ns = Some(now_ns);
        Self(session)
    }

    pub(crate) fn resume(session: &Session) {
        session.settings.lock().statement_now_ns = None;
    }
}

impl Drop for StatementClock<'_> {
    fn drop(&mut self) {
        Self::resume(self.0);
    }
}

/// Returns the zone in which the parameters of a statement are read. For a write to a series table
/// it lacks the time of BEGIN, at which the rows of a transaction would overwrite each other.
pub fn parameter_zone(session: &Session, statement: Option<&Statement>) -> Zone {
    let zone = session.zone();
    let may_write_series = |statement: &Statement| match statement {
        Statement::Insert(_) | Statement::Update(_) => {
            session::write::table_of(session, statement).is_ok_and(|table| table.is_plain_series())
        }
        Statement::Compound(query) => sql::compound::targets(query)
            .filter_map(|name| session.relation_named(&sql::ast::parts(name).ok()?))
            .any(|table| table.is_plain_series()),
        _ => false,
    };
    match zone.now_ns().is_some() && statement.is_some_and(may_write_series) {
        true => zone.with_now(None),
        false => zone,
    }
}

/// Reads the text of a parameter as the type that the statement wants, or as a wider one.
///
/// # Errors
/// A text that is no value of the type.
pub fn parameter_of_text(
    text: &str,
    wanted: &DataType,
    session_zone: &Zone,
    now_ns: i64,
) -> Result<ScalarValue> {
    let cast = |text: &str| ScalarValue::from(text).cast_to(wanted).map_err(Error::from);
    let as_literal =
        || first(&text_input::read(&StringArray::from(vec![text]), wanted, session_zone)?);
    match wanted {
        DataType::Utf8 => Ok(text.into()),
        DataType::Timestamp(TimeUnit::Nanosecond, zone @ Some(_)) => {
            let ns = parse_zoned_timestamp(text, session_zone, now_ns).ok_or_else(|| {
                let message =
                    format!("invalid input syntax for type timestamp with time zone: \"{text}\"");
                Error::new(INVALID_DATETIME_FORMAT, message)
            })?;
            Ok(ScalarValue::TimestampNanosecond(Some(ns), zone.clone()))
        }
        DataType::Timestamp(TimeUnit::Nanosecond, None) => {
            let ns = parse_wall(text, session_zone, now_ns).ok_or_else(|| {
                let message = format!("invalid input syntax for type timestamp: \"{text}\"");
                Error::new(INVALID_DATETIME_FORMAT, message)
            })?;
            Ok(ScalarValue::TimestampNanosecond(Some(ns), None))
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            Moment::parse(text, wanted, session_zone, now_ns)?.scalar(wanted)
        }
        DataType::Timestamp(..) => {
            let Ok(exact) = parameter_of_text(text, &narrow_form(wanted), session_zone, now_ns)
            else {
                return cast(text);
            };
            let coarse = exact.cast_to(wanted)?;
            Ok(if Moment::of_scalar(&coarse) == Moment::of_scalar(&exact) { coarse } else { exact })
        }
        DataType::List(_) => {
            read_array(&parse_nested(text)?, &base_type(wanted), session_zone, now_ns)
        }
        DataType::Date32 => {
            let days = parse_any_date(text, session_zone, now_ns);
            Ok(ScalarValue::Date32(Some(days.map_err(|fault| fault.error(text, "date"))?)))
        }
        DataType::Interval(_) => cast(in_words(text).as_deref().unwrap_or(text))
            .or_else(|error| as_literal().map_err(|_| error)),
        DataType::Time64(TimeUnit::Nanosecond) => cast(text).or_else(|_| as_literal()),
        // Arrow makes infinity of a number beyond the range.
        DataType::Float32 => as_literal().or_else(|error| match cast(text) {
            Ok(underflow @ ScalarValue::Float32(Some(0.0))) => Ok(underflow),
            _ => {
                parameter_of_text(text, &DataType::Float64, session_zone, now_ns).map_err(|_| error)
            }
        }),
        DataType::Float64
            if let Ok(number) = text.parse::<f64>()
                && number.is_finite() =>
        {
            Ok(number.into())
        }
        DataType::Float64 => match cast(text)? {
            ScalarValue::Float64(Some(number)) if number.is_infinite() => as_literal(),
            number => Ok(number),
        },
        DataType::Int32 if let Ok(number) = text.parse::<i32>() => Ok(number.into()),
        DataType::Int64 if let Ok(number) = text.parse::<i64>() => Ok(number.into()),
        DataType::UInt64 if let Ok(number) = text.parse::<u64>() => Ok(number.into()),
        _ if is_numeric(wanted) => first(&read_numerics(&[Some(text.to_owned())], wanted)?),
        DataType::Binary => bytes_of(text).map(|bytes| ScalarValue::Binary(Some(bytes))),
        _ => cast(text),
    }
}

/// Does [`parameter_of_text`] for an Arrow array of one value.
///
/// # Errors
/// A value that cannot have the type.
pub fn parameter_of_value(
    value: &ArrayRef,
    wanted: &DataType,
    zone: &Zone,
    now_ns: i64,
) -> Result<ScalarValue> {
    use DataType::{Date32, List, Timestamp, Utf8};
    let by_text = |wanted: &DataType| {
        parameter_of_text(writer::texts(value, zone)?.value(0), wanted, zone, now_ns)
    };
    let convert = |wanted: &DataType| match (value.data_type(), wanted) {
        _ if value.logical_null_count() > 0 => Ok(ScalarValue::try_from(wanted)?),
        (sent, _) if sent == wanted => first(value),
        (Timestamp(..) | Date32, Timestamp(..)) => first(&moment::convert(value, wanted, zone)?),
        (List(sent), List(item))
            if sent.data_type().is_numeric() && item.data_type().is_signed_integer() =>
        {
            let elements = integers(&value.as_list::<i32>().value(0), item.data_type())?;
            nested(&[elements.len()], elements)
        }
        (List(_), List(_) | Utf8) | (_, Timestamp(..)) => by_text(wanted),
        (sent, _) if wanted.is_signed_integer() && (sent.is_numeric() || is_free(sent)) => {
            first(&integers(value, wanted)?)
        }
        // Arrow would round a decimal, or miss the nearest double.
        (sent, _) if sent.is_string() || is_numeric(sent) || is_numeric(wanted) => by_text(wanted),
        _ => first(&by_arrow(value, wanted)?),
    };
    convert(wanted).or_else(|_| convert(&wide_form(wanted)))
}

/// Makes an array of elements of one type, with the lengths of its dimensions.
///
/// # Errors
/// Elements of another type or number.
pub fn array_parameter(
    elements: Vec<ScalarValue>,
    element_type: &DataType,
    lengths: &[usize],
) -> Result<ScalarValue> {
    match elements.is_empty() {
        true => nested(lengths, new_empty_array(element_type)),
        false => nested(lengths, ScalarValue::iter_to_array(elements)?),
    }
}

fn nested(lengths: &[usize], mut items: ArrayRef) -> Result<ScalarValue> {
    for length in lengths.iter().rev() {
        let count = items.len().checked_div(*length).unwrap_or(1);
        let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
        let offsets = OffsetBuffer::from_lengths(repeat_n(*length, count));
        items = Arc::new(ListArray::try_new(item, offsets, items, None)?);
    }
    first(&items)
}

fn read_array(
    array: &ArrayText,
    wanted: &DataType,
    zone: &Zone,
    now_ns: i64,
) -> Result<ScalarValue> {
    if is_numeric(wanted) {
        return nested(&array.lengths, read_numerics(&array.elements, wanted)?);
    }
    let elements = array.elements.iter().map(|text| match text {
        Some(text) => parameter_of_text(text, wanted, zone, now_ns),
        None => Ok(ScalarValue::try_from(wanted)?),
    });
    let elements = elements.collect::<Result<Vec<_>>>()?;
    match elements.iter().map(ScalarValue::data_type).find(|form| form != wanted) {
        Some(wider) => read_array(array, &wider, zone, now_ns),
        None => array_parameter(elements, wanted, &array.lengths),
    }
}

/// Returns whether a physical type is one of `numeric`.
fn is_numeric(form: &DataType) -> bool {
    form.is_decimal() || is_free(form) || *form == DataType::UInt64
}

/// Reads numerics in the first form that holds them all: the wanted one, a decimal of just their
/// digits, or arbitrary precision.
fn read_numerics(texts: &[Option<String>], wanted: &DataType) -> Result<ArrayRef> {
    if !is_free(wanted) {
        texts.iter().flatten().try_for_each(|text| TextUse::Decimal.check(text))?;
    }
    let parse = |text: &Option<String>| text.as_deref().map(Numeric::parse).transpose();
    let exact = numerics::collect(texts.iter().map(parse))?;
    // A parameter without declared digits also keeps its last zeros.
    let keeps_scale = *wanted == NUMERIC;
    if is_free(wanted) || (keeps_scale && texts.len() > 1) {
        return Ok(exact);
    }
    let (mut whole, mut scale) = (0, 0);
    for number in numerics::read(&exact)?.filter_map(Result::transpose) {
        let number = if keeps_scale { number? } else { number?.trimmed()? };
        let Some(number) = number.finite() else { return Ok(exact) };
        scale = number.fractional_digit_count().max(scale);
        whole = (number.digits().cast_signed() - number.fractional_digit_count()).max(whole);
    }
    let wanted_scale = match *wanted {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => i64::from(scale),
        _ => 0,
    };
    if scale <= wanted_scale
        && !keeps_scale
        && let Ok(fitted) = numerics::cast(&exact, wanted)
    {
        return Ok(fitted);
    }
    match u8::try_from(whole + scale) {
        Ok(precision @ 1..=DECIMAL128_MAX_PRECISION) => {
            numerics::cast(&exact, &DataType::Decimal128(precision, scale as i8))
        }
        _ => Ok(exact),
    }
}

/// Rounds numbers, of which Arrow would cut the fraction off.
fn integers(numbers: &ArrayRef, wanted: &DataType) -> Result<ArrayRef> {
    by_arrow(&numerics::cast(numbers, &DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0))?, wanted)
}

fn first(values: &ArrayRef) -> Result<ScalarValue> {
    Ok(ScalarValue::try_from_array(values, 0)?)
}

/// Reads bytes in hexadecimal, or with escapes.
fn bytes_of(text: &str) -> Result<Vec<u8>> {
    let malformed =
        || Error::new(INVALID_TEXT_REPRESENTATION, "invalid input syntax for type bytea");
    let Some(hex) = text.strip_prefix("\\x") else {
        return values::bytes::parse_bytes(text);
    };
    let digit = |byte: u8| char::from(byte).to_digit(16).ok_or_else(malformed);
    let pair = |pair: &[u8]| match pair {
        [high, low] => Ok((digit(*high)? * 16 + digit(*low)?) as u8),
        _ => Err(malformed()),
    };
    hex.as_bytes().chunks(2).map(pair).collect()
}
