//! Assignment casts: values of any type become those of a column, or fail as in PostgreSQL.
//!
//! The table of `typing` decides whether there is a cast, and its method. Submodules take arrays
//! and records apart. This one has the conversions of physical types and the input of each column type.

mod arrays;
mod native;
mod records;
pub(super) mod series;
pub(super) mod series_values;
mod time_unit;
pub(super) mod typed;

use std::borrow::Cow;
use std::str::FromStr;
use std::sync::Arc;

use bytes::BytesMut;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Float32Array, Int32Array, Int64Array,
    ListArray, PrimitiveArray, StringArray, StringBuilder, new_null_array,
};
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Float64Type, Int16Type, Int32Type, Int64Type,
    IntervalMonthDayNanoType, Time64NanosecondType, TimeUnit, TimestampNanosecondType,
};
use datafusion::common::ScalarValue;
use expressions::functions::text_input;
use model::extension_type::ExtensionType;
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::time::{DAY_NS, MICROSECOND_NS};
use values::declared::uuid;
use values::error::{Error, Result};
use values::json;
use values::moment::{self, Moment, is_wide};
use values::numeric::Numeric;
use values::numeric::arrays::{self as numerics, is_free};
use values::sql_type::SqlType;
use values::text::typed_column;
use values::time_zone::Zone;
use values::types::pg_name;

use values::column_types::arrow_type;

/// The digits that a decimal holds.
const DIGITS_MAX: usize = 38;

/// The zone and the moment that a statement's times are read in.
#[derive(Clone, Debug)]
pub struct Clock {
    pub zone: Zone,
    pub now_ns: i64,
}

impl Clock {
    /// Makes the clock of a statement. Its `'now'` is the time of `now()`.
    pub fn new(zone: Zone, now_ns: i64) -> Self {
        let began_ns = zone.now_ns().unwrap_or(now_ns / MICROSECOND_NS * MICROSECOND_NS);
        Self { zone: zone.with_now(Some(began_ns)), now_ns }
    }

    /// Returns `now()` in a zone.
    pub(crate) fn now_in(&self, zone: Arc<str>) -> ScalarValue {
        ScalarValue::TimestampNanosecond(Some(self.now_in_microseconds()), Some(zone))
    }

    /// Returns the nanoseconds of `now()`, rounded down as PostgreSQL's clock is.
    pub(crate) fn now_in_microseconds(&self) -> i64 {
        self.zone.now_ns().unwrap_or(self.now_ns) / MICROSECOND_NS * MICROSECOND_NS
    }
}

/// A number, rounded to some digits behind the point.
#[derive(Debug, PartialEq, Eq)]
struct Scaled {
    /// `None` if it has too many digits.
    value: Option<i128>,
    is_exact: bool,
}

/// Converts values whose physical type tells their SQL type. A string is read as a quoted literal is.
pub(super) fn assign(values: &ArrayRef, column: &OrdinaryColumn, zone: &Zone) -> Result<ArrayRef> {
    assign_from(values, None, column, zone)
}

/// Converts values to the type of a column. `from` is their SQL type, if that is known.
fn assign_from(
    values: &ArrayRef,
    from: Option<&SqlType>,
    column: &OrdinaryColumn,
    zone: &Zone,
) -> Result<ArrayRef> {
    let converted = convert(values, from, &column.column_type, zone)?;
    let converted = converted.ok_or_else(|| mismatch(column, &type_name(values.data_type())))?;
    match column.second_digits {
        Some(digits) => to_second_digits(&converted, digits),
        None => Ok(converted),
    }
}

/// Does Arrow's cast, which would rebuild even an array that has the type already.
pub(super) fn cast_if_needed(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if values.data_type() == to {
        return Ok(Arc::clone(values));
    }
    Ok(cast(values, to)?)
}

/// Rounds times as PostgreSQL does: halves go away from the year 2000, or from midnight.
fn to_second_digits(values: &ArrayRef, digits: u8) -> Result<ArrayRef> {
    const YEAR_2000_NS: i64 = 10_957 * DAY_NS;
    if let Some(lists) = values.as_list_opt::<i32>() {
        let (field, offsets, elements, nulls) = lists.clone().into_parts();
        let elements = to_second_digits(&elements, digits)?;
        return Ok(Arc::new(ListArray::try_new(field, offsets, elements, nulls)?));
    }
    if is_wide(values.data_type()) {
        let round = |time: Option<Moment>| Ok(time.map(|time| time.rounded(digits.into())));
        return moment::collect(moment::read(values)?.into_iter().map(round), values.data_type());
    }
    let step = 10_i64.pow(9_u32.saturating_sub(digits.into()));
    let origin = if matches!(values.data_type(), DataType::Time64(_)) { 0 } else { YEAR_2000_NS };
    let round = |ns: i64| {
        // The ends of the range stay: they stand for infinity.
        ns.checked_sub(step)
            .and(ns.checked_add(step))
            .map_or(ns, |_| (ns + step / 2 - i64::from(ns < origin)).div_euclid(step) * step)
    };
    let rounded =
        cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().unary::<_, Int64Type>(round);
    Ok(cast(&rounded, values.data_type())?)
}

/// Converts the digits of number literals, which are exact.
pub(super) fn assign_numbers(
    digits: &StringArray,
    column: &OrdinaryColumn,
    zone: &Zone,
) -> Result<ArrayRef> {
    let to = &column.column_type;
    match to {
        ColumnType::Oid | ColumnType::Native(DataType::UInt64) => {
            assign(&(Arc::new(digits.clone()) as ArrayRef), column, zone)
        }
        ColumnType::Native(form) if form.is_integer() => {
            assign(&cast(digits, &DataType::Float64)?, column, zone)
        }
        ColumnType::Native(form) if form.is_numeric() => {
            // Arrow reads no exponents.
            let plain = texts(&read(digits, &ColumnType::FreeNumeric(None), zone)?, zone)?;
            assign(&(Arc::new(plain) as ArrayRef), column, zone)
        }
        ColumnType::I16 | ColumnType::I32 | ColumnType::I64 => rounded_integers(digits, to),
        ColumnType::F32 | ColumnType::F64 | ColumnType::Numeric(_) | ColumnType::FreeNumeric(_) => {
            read(digits, to, zone)
        }
        _ if is_text(to) => {
            assign(&read(digits, &ColumnType::FreeNumeric(None), zone)?, column, zone)
        }
        _ => {
            let is_whole = digits.iter().flatten().all(|digits| digits.parse::<i64>().is_ok());
            Err(mismatch(column, if is_whole { "integer" } else { "numeric" }))
        }
    }
}

/// Returns values as clients are sent them.
pub fn texts(values: &ArrayRef, zone: &Zone) -> Result<StringArray> {
    let column = typed_column(values, zone)?;
    let (mut texts, mut text) = (StringBuilder::new(), BytesMut::new());
    for row in 0..values.len() {
        text.clear();
        let is_valid = column.put_text(row, &mut text)?;
        texts.append_option(is_valid.then(|| String::from_utf8_lossy(&text)));
    }
    Ok(texts.finish())
}

/// Does [`texts`] for the first value.
///
/// # Errors
/// As [`texts`].
pub fn first_text(values: &ArrayRef, zone: &Zone) -> Result<Option<String>> {
    let mut text = BytesMut::new();
    let is_valid = typed_column(values, zone)?.put_text(0, &mut text)?;
    Ok(is_valid.then(|| String::from_utf8_lossy(&text).into_owned()))
}

/// Returns the name of a type without its length or digits.
pub fn bare_name(column_type: &ColumnType) -> String {
    match column_type {
        ColumnType::Numeric(_) | ColumnType::FreeNumeric(_) => "numeric".to_owned(),
        ColumnType::Varchar(_) => "character varying".to_owned(),
        ColumnType::Char(_) => "character".to_owned(),
        ColumnType::Array(element) => format!("{}[]", bare_name(element)),
        other => other.sql(),
    }
}

/// Returns whether a type is `text`, `varchar` or `char`.
pub fn is_text(column_type: &ColumnType) -> bool {
    matches!(column_type, ColumnType::Text | ColumnType::Varchar(_) | ColumnType::Char(_))
}

/// Returns whether a type is one of those, or `citext`.
fn is_string(column_type: &ColumnType) -> bool {
    is_text(column_type) || *column_type == ColumnType::Extension(ExtensionType::Citext)
}

fn type_name(data_type: &DataType) -> String {
    match data_type {
        DataType::List(item) => format!("{}[]", type_name(item.data_type())),
        other => pg_name(other).to_owned(),
    }
}

fn mismatch(column: &OrdinaryColumn, given: &str) -> Error {
    let (name, wanted) = (&column.name, bare_name(&column.column_type));
    let message =
        format!("column \"{name}\" is of type {wanted} but expression is of type {given}");
    Error::new("42804", message)
        .hint("You will need to rewrite or cast the expression.")
        .in_routine("transformAssignedExpr")
}

/// Returns `None` if there is no assignment cast between the types.
fn convert(
    values: &ArrayRef,
    from: Option<&SqlType>,
    to: &ColumnType,
    zone: &Zone,
) -> Result<Option<ArrayRef>> {
    use ColumnType as To;
    use DataType as From;
    let composite = if let To::Enum(own) = to { own.fields() } else { None };
    match (values.data_type(), to) {
        (From::Null, _) => Ok(Some(new_null_array(&arrow_type(to), values.len()))),
        (form, _) if values::named::is_named(form) => {
            let (held, shown) = (values.as_struct().column(0), values.as_struct().column(1));
            let takes_text = match (held.data_type(), to) {
                (From::List(_), To::Array(element)) => {
                    is_string(element) && from.is_some_and(|from| !from.is_vector())
                }
                _ => is_string(to),
            };
            if takes_text { convert(shown, None, to, zone) } else { convert(held, from, to, zone) }
        }
        (form @ From::Struct(_), _)
            if let Some(fields) = composite
                && !is_free(form) =>
        {
            records::of_records(values.as_struct(), from, fields, zone)
        }
        (_, To::Native(form)) => native::to_form(values, form, zone),
        (From::Dictionary(_, plain), _) => convert(&cast(values, plain)?, from, to, zone),
        (From::LargeUtf8 | From::Utf8View, _) => {
            convert(&cast(values, &From::Utf8)?, from, to, zone)
        }
        (From::Utf8, _) if let Some(fields) = composite => {
            records::of_texts(values.as_string(), from, fields, zone).map(Some)
        }
        // The text of a record has an array as its text.
        (From::Utf8, To::Array(_)) if from.is_some_and(SqlType::is_array) => {
            let texts = To::Text.with_dimensions(to.dimensions());
            convert(&arrays::of_texts(values.as_string(), &texts, zone)?, from, to, zone)
        }
        (From::Utf8, _) if from.is_none_or(SqlType::is_array) => {
            read(values.as_string(), to, zone).map(Some)
        }
        (From::LargeList(item) | From::FixedSizeList(item, _), To::Array(_)) => {
            convert(&cast(values, &From::List(Arc::clone(item)))?, from, to, zone)
        }
        (From::List(_), To::Array(element)) => {
            let item = from.and_then(|_| typed::type_of(values, from).item());
            arrays::of_lists(values.as_list(), item.as_ref(), element, zone)
        }
        _ => typed::apply_cast(values, &typed::type_of(values, from), to, zone),
    }
}

/// Converts values that are no strings to a type that is none; `None` if there is no conversion.
fn convert_physical(values: &ArrayRef, to: &ColumnType, zone: &Zone) -> Result<Option<ArrayRef>> {
    use ColumnType as To;
    use DataType as From;
    let wanted = arrow_type(to);
    Ok(Some(match (values.data_type(), to) {
        (from, To::FreeNumeric(digits)) if from.is_numeric() || is_free(from) => {
            free_numerics(values, *digits)?
        }
        (from, _) if is_free(from) && wanted.is_numeric() && *to != To::Oid => {
            numerics::cast(values, &wanted)?
        }
        (from, To::I16 | To::I32 | To::I64) if from.is_numeric() => integers(values, to, zone)?,
        (From::Binary, To::Extension(own)) if own.extension() == "postgis" => {
            let hex = |bytes: Option<&[u8]>| values::extension_types::from_binary(bytes?, *own);
            read(&values.as_binary::<i32>().iter().map(hex).collect(), to, zone)?
        }
        (From::Time64(_) | From::Timestamp(_, Some(_)), To::Extension(ExtensionType::TimeTz)) => {
            read(&texts(values, zone)?, to, zone)?
        }
        (from, To::Oid) if from.is_integer() => read(&texts(values, zone)?, to, zone)?,
        (from, To::F32 | To::F64) if from.is_numeric() => floats(values, to, zone)?,
        (from, To::Numeric(_)) if from.is_numeric() => {
            decimals(&digits(values, zone)?, to, |_| Ok(()))?
        }
        (From::Boolean, To::Bool)
        | (From::Binary | From::LargeBinary | From::BinaryView, To::Bytes)
        | (From::Date32 | From::Date64, To::Date) => cast_if_needed(values, &wanted)?,
        (From::Time32(_) | From::Time64(_), To::Time)
        | (From::Interval(_) | From::Duration(_), To::Interval) => {
            in_microseconds(cast(values, &wanted)?)
        }
        (From::Time64(_), To::Interval) => read(&texts(values, zone)?, to, zone)?,
        (From::Interval(_), To::Time) => times_of_day(values)?,
        (From::Timestamp(..), To::Date | To::Time) => times(values, &wanted, zone)?,
        (From::Timestamp(..) | From::Date32 | From::Date64, _)
            if matches!(wanted, From::Timestamp(..)) =>
        {
            times(values, &wanted, zone)?
        }
        _ => return Ok(None),
    }))
}

/// Reads texts as the input function of a type does.
fn read(texts: &StringArray, to: &ColumnType, zone: &Zone) -> Result<ArrayRef> {
    if matches!(to, ColumnType::Uuid | ColumnType::Time) {
        let oid =
            if *to == ColumnType::Uuid { values::pg_type::UUID } else { values::pg_type::TIME };
        texts.iter().flatten().try_for_each(|text| values::strict::check(text, oid))?;
    }
    match to {
        ColumnType::Text | ColumnType::Varchar(None) => Ok(Arc::new(texts.clone())),
        ColumnType::Varchar(Some(length)) => {
            mapped(texts, |text| fitted(text, *length, to).map(Cow::from))
        }
        ColumnType::Char(length) => {
            mapped(texts, |text| Ok(fitted(text, *length, to)?.trim_end_matches(' ').into()))
        }
        ColumnType::Enum(own) if let Some(fields) = own.fields() => {
            records::of_texts(texts, None, fields, zone)
        }
        ColumnType::Enum(own) => {
            mapped(texts, |text| match own.labels.iter().any(|label| label == text) {
                true => Ok(text.into()),
                false => Err(values::enums::invalid(&own.name, text)),
            })
        }
        ColumnType::Uuid => mapped(texts, |text| uuid(text).map(Cow::from)),
        ColumnType::Inet | ColumnType::Cidr | ColumnType::Macaddr => {
            let type_oid = SqlType::of_stored(to).base;
            mapped(texts, |text| values::address::canonical(text, type_oid).map(Cow::from))
        }
        ColumnType::Extension(own) => mapped(texts, |text| {
            values::extension_types::canonical(text, *own, zone).map(Cow::from)
        }),
        ColumnType::Oid => Ok(Arc::new(each::<_, Int32Array>(texts, oid)?)),
        ColumnType::Json => mapped(texts, |text| json::parse(text).map(|_| text.into())),
        ColumnType::Jsonb => mapped(texts, |text| json::canonical(text).map(Cow::from)),
        ColumnType::Bool => Ok(Arc::new(each::<_, BooleanArray>(texts, boolean)?)),
        ColumnType::I16 => read_integers::<Int16Type>(texts, to),
        ColumnType::I32 => read_integers::<Int32Type>(texts, to),
        ColumnType::I64 => read_integers::<Int64Type>(texts, to),
        ColumnType::FreeNumeric(digits) => free_numerics(&(Arc::new(texts.clone()) as _), *digits),
        ColumnType::Numeric(Some(_)) => decimals(texts, to, |_| Ok(())),
        // PostgreSQL would keep every digit.
        ColumnType::Numeric(None) => decimals(texts, to, |text| {
            let message = format!("\"{text}\" has more digits behind the point than numeric holds");
            Err(Error::new("22003", message).hint("declare the column as numeric(p, s)"))
        }),
        ColumnType::Array(_) => arrays::of_texts(texts, to, zone),
        _ => Ok(in_microseconds(text_input::read(texts, &arrow_type(to), zone)?)),
    }
}

fn each<'a, T, A: FromIterator<Option<T>>>(
    texts: &'a StringArray,
    read: impl Fn(&'a str) -> Result<T>,
) -> Result<A> {
    texts.iter().map(|text| text.map(&read).transpose()).collect()
}

fn mapped<'a>(
    texts: &'a StringArray,
    map: impl Fn(&'a str) -> Result<Cow<'a, str>>,
) -> Result<ArrayRef> {
    Ok(Arc::new(each::<_, StringArray>(texts, map)?))
}

fn invalid(text: &str, to: &ColumnType) -> Error {
    Error::new("22P02", format!("invalid input syntax for type {}: \"{text}\"", bare_name(to)))
}

fn out_of_range(to: &ColumnType) -> Error {
    Error::new("22003", format!("{} out of range", to.sql()))
}

/// Cuts a text to a length, if only blanks are beyond it.
fn fitted<'a>(text: &'a str, length: u32, to: &ColumnType) -> Result<&'a str> {
    if text.len() <= length as usize {
        return Ok(text);
    }
    match text.char_indices().nth(length as usize) {
        None => Ok(text),
        Some((end, _)) if text[end..].bytes().all(|byte| byte == b' ') => Ok(&text[..end]),
        Some(_) => Err(Error::new("22001", format!("value too long for type {}", to.sql()))),
    }
}

/// Reads a truth value; its word may be shortened as long as it is unambiguous.
fn boolean(text: &str) -> Result<bool> {
    let word = text.trim().to_ascii_lowercase();
    let is_any = |words: [&str; 4]| words.iter().any(|whole| whole.starts_with(&word));
    match (is_any(["true", "yes", "on", "1"]), is_any(["false", "no", "off", "0"])) {
        (is_true, is_false) if is_true != is_false => Ok(is_true),
        _ => Err(invalid(text, &ColumnType::Bool)),
    }
}

fn within(number: i128, to: &ColumnType) -> Option<i64> {
    match to {
        ColumnType::I16 => i16::try_from(number).ok().map(i64::from),
        ColumnType::I32 => i32::try_from(number).ok().map(i64::from),
        ColumnType::Oid => {
            within(number, &ColumnType::I32).or(u32::try_from(number).ok().map(i64::from))
        }
        _ => i64::try_from(number).ok(),
    }
}

fn read_integers<T>(texts: &StringArray, to: &ColumnType) -> Result<ArrayRef>
where
    T: ArrowPrimitiveType<Native: FromStr + TryFrom<i64>>,
{
    let mut numbers = Vec::with_capacity(texts.len());
    let (bytes, offsets) = (texts.value_data(), texts.value_offsets());
    for (row, ends) in offsets.windows(2).enumerate() {
        let short = short_integer(&bytes[ends[0] as usize..ends[1] as usize]);
        if let Some(number) = short.and_then(|number| number.try_into().ok()) {
            numbers.push(number);
            continue;
        }
        let text = texts.value(row);
        numbers.push(match text.parse() {
            Ok(number) => number,
            Err(_) if texts.is_null(row) => T::default_value(),
            Err(_) => integer(text, to)?.try_into().map_err(|_| out_of_range(to))?,
        });
    }
    Ok(Arc::new(PrimitiveArray::<T>::new(numbers.into(), texts.nulls().cloned())))
}

/// Reads the commonest form: only digits, and too few to overflow.
#[inline]
fn short_integer(digits: &[u8]) -> Option<i64> {
    let digit = |byte: &u8| byte.is_ascii_digit().then(|| i64::from(byte - b'0'));
    match digits {
        [only] => digit(only),
        _ if digits.is_empty() || digits.len() > i64::MAX.ilog10() as usize => None,
        _ => digits.iter().try_fold(0, |number, byte| Some(number * 10 + digit(byte)?)),
    }
}

fn integer(text: &str, to: &ColumnType) -> Result<i64> {
    let trimmed = text.trim_ascii();
    let digits = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid(text, to));
    }
    trimmed.parse::<i64>().ok().and_then(|number| within(number.into(), to)).ok_or_else(|| {
        Error::new("22003", format!("value \"{text}\" is out of range for type {}", to.sql()))
    })
}

/// Reads an `oid`. Queries hold it with a sign, and PostgreSQL takes a negative number for a large one.
fn oid(text: &str) -> Result<i32> {
    let number = i32::try_from(integer(text, &ColumnType::Oid)?).ok().filter(|number| *number >= 0);
    number.ok_or_else(|| {
        Error::unsupported("an oid above 2147483647").hint("declare the column as bigint")
    })
}

fn rounded_integers(digits: &StringArray, to: &ColumnType) -> Result<ArrayRef> {
    let numbers: Int64Array = each(digits, |text| {
        let number = scaled(text, 0).ok_or_else(|| invalid(text, to))?.value;
        number.and_then(|number| within(number, to)).ok_or_else(|| out_of_range(to))
    })?;
    Ok(cast(&numbers, &arrow_type(to))?)
}

fn integers(values: &ArrayRef, to: &ColumnType, zone: &Zone) -> Result<ArrayRef> {
    let wanted = arrow_type(to);
    let whole: ArrayRef = match values.data_type() {
        from if *from == wanted => return Ok(Arc::clone(values)),
        from if from.is_integer() => Arc::clone(values),
        from if from.is_floating() => {
            let doubles = cast(values, &DataType::Float64)?;
            Arc::new(
                doubles.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even),
            )
        }
        _ => return rounded_integers(&texts(values, zone)?, to),
    };
    let options = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(&whole, &wanted, &options).map_err(|_| out_of_range(to))
}

fn floats(values: &ArrayRef, to: &ColumnType, zone: &Zone) -> Result<ArrayRef> {
    match (values.data_type(), to) {
        (DataType::Float64, ColumnType::F32) => {
            let narrow: Float32Array = values.as_primitive::<Float64Type>().try_unary(|wide| {
                let narrow = wide as f32;
                let fault = match narrow {
                    _ if narrow.is_infinite() && wide.is_finite() => "overflow",
                    _ if narrow == 0.0 && wide != 0.0 => "underflow",
                    _ => return Ok(narrow),
                };
                Err(Error::new("22003", format!("value out of range: {fault}")))
            })?;
            Ok(Arc::new(narrow))
        }
        // Arrow divides by a power of ten, which may miss the nearest float.
        (DataType::Decimal128(..), _) => read(&texts(values, zone)?, to, zone),
        _ => cast_if_needed(values, &arrow_type(to)),
    }
}

/// Returns the decimal digits of numbers; of floats those that are significant.
fn digits(values: &ArrayRef, zone: &Zone) -> Result<StringArray> {
    let behind = match values.data_type() {
        DataType::Float64 => f64::DIGITS as usize - 1,
        DataType::Float32 => f32::DIGITS as usize - 1,
        _ => return texts(values, zone),
    };
    let doubles = cast(values, &DataType::Float64)?;
    let doubles = doubles.as_primitive::<Float64Type>().iter();
    Ok(doubles.map(|double| double.map(|double| format!("{double:.behind$e}"))).collect())
}

fn free_numerics(values: &ArrayRef, digits: Option<(u16, i16)>) -> Result<ArrayRef> {
    let values = numerics::cast(values, &numerics::free_form())?;
    let Some((precision, scale)) = digits else { return Ok(values) };
    let fit = |value: Numeric| value.fitted(precision.into(), scale.into());
    numerics::collect(numerics::read(&values)?.map(|value| value?.map(fit).transpose()))
}

/// Reads numerics. `if_rounded` may refuse one that loses digits.
fn decimals(
    texts: &StringArray,
    to: &ColumnType,
    if_rounded: fn(&str) -> Result<()>,
) -> Result<ArrayRef> {
    let DataType::Decimal128(precision, scale) = arrow_type(to) else {
        return Err(Error::internal("a numeric is held as a decimal"));
    };
    let overflow = || {
        let limit = match i32::from(precision) - i32::from(scale) {
            0 => "1".to_owned(),
            digits => format!("10^{digits}"),
        };
        Error::new("22003", "numeric field overflow").detail(format!(
            "A field with precision {precision}, scale {scale} must round to an absolute value less than {limit}."
        ))
    };
    let numbers: Decimal128Array = each(texts, |text| {
        let Some(Scaled { value, is_exact }) = scaled(text, scale) else {
            return Err(match text.trim().parse::<f64>() {
                Ok(_) => {
                    Error::unsupported("NaN or infinity in a numeric").hint("use double precision")
                }
                Err(_) => invalid(text, to),
            });
        };
        if !is_exact {
            if_rounded(text)?;
        }
        value.filter(|value| value.abs() < 10_i128.pow(precision.into())).ok_or_else(overflow)
    })?;
    Ok(Arc::new(numbers.with_precision_and_scale(precision, scale)?))
}

/// Reads a number times ten to the power of `scale`; halves go away from zero. `None` if the text is no number.
fn scaled(text: &str, scale: i8) -> Option<Scaled> {
    let text = text.trim_ascii();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (unsigned, 0),
    };
    let (whole, behind) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = || whole.bytes().chain(behind.bytes());
    if all().next().is_none() || !all().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let zeros = all().take_while(|byte| *byte == b'0').count();
    if zeros == whole.len() + behind.len() {
        return Some(Scaled { value: Some(0), is_exact: true });
    }
    let kept = whole.len() as i64 - zeros as i64 + i64::from(exponent) + i64::from(scale);
    let Ok(kept) = usize::try_from(kept) else {
        return Some(Scaled { value: Some(0), is_exact: false });
    };
    if kept > DIGITS_MAX {
        return Some(Scaled { value: None, is_exact: true });
    }
    let mut digits = all().skip(zeros).map(|byte| i128::from(byte - b'0'));
    let value = (0..kept).fold(0, |value, _| value * 10 + digits.next().unwrap_or(0));
    let next = digits.next().unwrap_or(0);
    let value = value + i128::from(next >= 5);
    let is_exact = next == 0 && digits.all(|digit| digit == 0);
    Some(Scaled { value: Some(if text.starts_with('-') { -value } else { value }), is_exact })
}

/// Converts among dates, timestamps and times of day.
fn times(values: &ArrayRef, to: &DataType, zone: &Zone) -> Result<ArrayRef> {
    exact_times(&in_microseconds(Arc::clone(values)), to, zone)
}

/// Returns the times that clocks show some intervals after midnight.
fn times_of_day(intervals: &ArrayRef) -> Result<ArrayRef> {
    let intervals = cast(intervals, &arrow_type(&ColumnType::Interval))?;
    let times =
        intervals.as_primitive::<IntervalMonthDayNanoType>().unary::<_, Time64NanosecondType>(
            |interval| rounded_ns(interval.nanoseconds).rem_euclid(DAY_NS),
        );
    Ok(Arc::new(times))
}

fn exact_times(values: &ArrayRef, to: &DataType, zone: &Zone) -> Result<ArrayRef> {
    match (values.data_type(), to) {
        (DataType::Timestamp(own, Some(_)), DataType::Timestamp(unit, Some(_))) if own == unit => {
            cast_if_needed(values, to)
        }
        _ => moment::convert(values, to, zone),
    }
}

/// Rounds to microseconds. The ends of the range stay: they stand for infinity.
fn rounded_ns(ns: i64) -> i64 {
    let rounded = ns.checked_add(500).and_then(|ns| ns.div_euclid(1_000).checked_mul(1_000));
    rounded.unwrap_or(ns)
}

/// Rounds times and intervals as PostgreSQL stores them, so that a value equals the text that a client was sent.
fn in_microseconds(values: ArrayRef) -> ArrayRef {
    match values.data_type() {
        DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
            let times = values.as_primitive::<TimestampNanosecondType>();
            Arc::new(
                times
                    .unary::<_, TimestampNanosecondType>(rounded_ns)
                    .with_timezone_opt(zone.clone()),
            )
        }
        DataType::Time64(_) => {
            let times = values.as_primitive::<Time64NanosecondType>();
            Arc::new(times.unary::<_, Time64NanosecondType>(rounded_ns))
        }
        DataType::Interval(_) => {
            let intervals = values.as_primitive::<IntervalMonthDayNanoType>();
            Arc::new(intervals.unary::<_, IntervalMonthDayNanoType>(|mut interval| {
                interval.nanoseconds = rounded_ns(interval.nanoseconds);
                interval
            }))
        }
        _ => values,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_half_away_from_zero() {
        let cases = [
            ("1.005", 2, Some(101), false),
            ("-2.5", 0, Some(-3), false),
            (" +0012.50 ", 1, Some(125), true),
            ("1e3", 0, Some(1_000), true),
            (".5e-1", 1, Some(1), false),
            ("0.004", 1, Some(0), false),
            ("150", -2, Some(2), false),
            ("0e2000000000", 5, Some(0), true),
            ("1e38", 0, None, true),
        ];
        for (text, scale, value, is_exact) in cases {
            assert_eq!(scaled(text, scale), Some(Scaled { value, is_exact }), "{text}");
        }
        for text in ["", ".", "-", "1e", "1.2.3", "--1", "NaN"] {
            assert_eq!(scaled(text, 0), None, "{text}");
        }
    }
}
