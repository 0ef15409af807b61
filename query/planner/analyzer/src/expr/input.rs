//! Reads a quoted literal as the type that its place gives it.

use bigdecimal::ToPrimitive;
use datafusion::arrow::array::StringArray;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::logical_expr::{Expr, cast, lit};
use expressions::functions::{json, text_input};
use model::sqlstate::{INVALID_TEXT_REPRESENTATION, NUMERIC_VALUE_OUT_OF_RANGE};
use typing::{ENUM, SqlType};
use values::array::parse_nested;
use values::error::{Error, Result};
use values::infinity::bound;
use values::moment::wide_form;
use values::numeric::Numeric;
use values::pg_type as pg;

use super::literals::{PRECISION_MAX, decimal, exact};
use crate::analyzer::Analyzer;
use crate::typed::{Origin, Typed};

fn invalid(text: &str, ty: &SqlType) -> Error {
    Error::new(
        INVALID_TEXT_REPRESENTATION,
        format!("invalid input syntax for type {}: \"{text}\"", ty.name()),
    )
}

fn boolean(text: &str) -> Option<bool> {
    let text = text.trim().to_ascii_lowercase();
    let begins = |word: &str, least: usize| text.len() >= least && word.starts_with(&text);
    match text.as_str() {
        "1" | "on" => Some(true),
        "0" => Some(false),
        _ if begins("true", 1) || begins("yes", 1) => Some(true),
        _ => (begins("false", 1) || begins("no", 1) || begins("off", 2)).then_some(false),
    }
}

/// Reads a `"char"`: one byte, which is written in octal beyond ASCII.
fn single_byte(text: &str) -> String {
    let digits = text.strip_prefix('\\').filter(|digits| digits.len() == 3);
    let escaped = digits.and_then(|digits| u8::from_str_radix(digits, 8).ok());
    match escaped.or(text.bytes().next()) {
        None | Some(0) => String::new(),
        Some(byte) if byte.is_ascii() => char::from(byte).to_string(),
        Some(byte) => format!("\\{byte:03o}"),
    }
}

fn integer(text: &str, ty: &SqlType) -> Result<ScalarValue> {
    let digits = text.trim();
    let unsigned = digits.strip_prefix(['+', '-']).unwrap_or(digits);
    if unsigned.is_empty() || !unsigned.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid(text, ty));
    }
    ScalarValue::from(digits).cast_to(&ty.form).map_err(|_| {
        Error::new(
            NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type {}", ty.name()),
        )
    })
}

/// Reads a `numeric` with its own digits. The form of `ty` is kept only if it holds the number as it is.
fn numeric(text: &str, ty: &SqlType) -> Result<Typed> {
    let Some(number) = exact(text.trim()).filter(|_| !text.contains('_')) else {
        return Err(match text.trim().parse::<f64>() {
            Ok(special) if !special.is_finite() => {
                Error::unsupported("a numeric that is NaN or infinite")
            }
            Ok(_) => Error::unsupported(format!("a numeric of more than {PRECISION_MAX} digits")),
            Err(_) => invalid(text, ty),
        });
    };
    let whole = number.to_i128().filter(|_| number.is_integer() && ty.form.is_integer());
    let whole = whole.and_then(|whole| ScalarValue::from(whole.to_string()).cast_to(&ty.form).ok());
    let value = whole.or_else(|| decimal(&number));
    let value = value.ok_or_else(|| {
        Error::unsupported(format!("a numeric of more than {PRECISION_MAX} digits"))
    })?;
    Ok(Typed { origin: Origin::Number(Box::new(number)), ..Typed::literal(value) })
}

impl Analyzer<'_> {
    /// Reads a text as a value of a type. Digits of a `numeric` and dimensions of an array are those of the text.
    pub(crate) fn input(&mut self, text: &str, ty: &SqlType) -> Result<Typed> {
        values::strict::check(text, ty.oid())?;
        values::strict::check_rounding(text, ty.oid())?;
        let of_type = |value: ScalarValue| Ok(Typed::new(Expr::Literal(value, None), ty.clone()));
        match &ty.form {
            _ if ty.is_vector() && !text.contains('{') => {
                self.cast_to_vector(Typed::quoted(text), ty)
            }
            _ if ty.is_array() => self.array_input(text, ty),
            _ if ty.is_object() => self.convert(Typed::literal(text), ty),
            DataType::Utf8 => self.text_input(text, ty),
            DataType::Boolean => of_type(boolean(text).ok_or_else(|| invalid(text, ty))?.into()),
            form if ty.is_free() || form.is_decimal() => {
                super::numerics::constant(Numeric::parse(text)?)
            }
            form if ty.base == pg::NUMERIC && !form.is_floating() => numeric(text, ty),
            form if form.is_integer() => of_type(integer(text, ty)?),
            DataType::Timestamp(TimeUnit::Nanosecond, _) if !self.is_in_template() => self
                .read(text, &ty.form)
                .or_else(|_| self.read(text, &wide_form(&ty.form)))
                .map(Typed::literal),
            DataType::Timestamp(TimeUnit::Microsecond, _) => of_type(self.read(text, &ty.form)?),
            // Only a later rule knows whether it is a bound of a comparison.
            DataType::Timestamp(..)
                if bound(text).is_some() && self.read(text, &ty.form).is_err() =>
            {
                Ok(Typed::new(cast(lit(text), ty.form.clone()), ty.clone()))
            }
            DataType::Float32
            | DataType::Float64
            | DataType::Date32
            | DataType::Binary
            | DataType::Time64(TimeUnit::Nanosecond)
            | DataType::Timestamp(TimeUnit::Nanosecond, _) => of_type(self.read(text, &ty.form)?),
            DataType::Interval(_) | DataType::Duration(_) => {
                Ok(Typed::literal(self.read(text, &self.usual(pg::INTERVAL).form)?))
            }
            DataType::Timestamp(_, zone) => of_type(
                self.read(text, &DataType::Timestamp(TimeUnit::Nanosecond, zone.clone()))?
                    .cast_to(&ty.form)?,
            ),
            DataType::Struct(_) if ty.fields.is_some() => {
                self.record_input(Typed::literal(text), ty, &[])
            }
            DataType::Struct(_) => Err(Error::unsupported("input of anonymous composite types")),
            form => of_type(ScalarValue::from(text).cast_to(form).map_err(|_| invalid(text, ty))?),
        }
    }

    pub(super) fn read(&self, text: &str, form: &DataType) -> Result<ScalarValue> {
        let read = text_input::read(&StringArray::from(vec![text]), form, &self.zone)?;
        Ok(ScalarValue::try_from_array(&read, 0)?)
    }

    /// Reads a value of a type that is held as a text.
    fn text_input(&mut self, text: &str, ty: &SqlType) -> Result<Typed> {
        let mut expr = match values::extension_types::of_oid(ty.base) {
            Some(own) => lit(values::extension_types::canonical(text, own, &self.zone)?),
            None => lit(text),
        };
        match (ty.base, &ty.labels) {
            (pg::TID, _) => expr = lit(values::tid::Tid::parse(text)?.sortable()),
            (pg::INET | pg::CIDR | pg::MACADDR, _) => {
                expr = lit(values::address::canonical(text, ty.base)?)
            }
            (pg::UUID, _) => expr = lit(values::declared::uuid(text)?),
            (pg::CHAR, _) => expr = lit(single_byte(text)),
            (pg::JSON, _) => drop(values::json::parse(text)?),
            (pg::JSONB, _) => {
                values::json::parse(text)?;
                let written = self.implementation(json::BINARY, vec![Typed::literal(text)])?.expr;
                expr = self.constant(&written)?.map_or(written, |value| Expr::Literal(value, None));
            }
            (ENUM, Some(definition)) => drop(values::enums::position(definition, text)?),
            _ => {}
        }
        Ok(Typed::new(expr, ty.clone()))
    }

    /// Returns the elements of the text of an array as quoted literals, and the lengths of its dimensions.
    pub(super) fn array_text(&self, text: &str) -> Result<(Vec<Typed>, Vec<usize>)> {
        values::strict::check_array(text)?;
        let read = parse_nested(text)?;
        let element =
            |element: &Option<String>| element.as_deref().map_or_else(Typed::null, Typed::quoted);
        Ok((read.elements.iter().map(element).collect(), read.lengths))
    }

    /// Notes the times of a quoted array of one dimension, so that a stored query can keep them.
    pub(super) fn note_array_reading(&mut self, array: &Typed, element: &SqlType) {
        let (Origin::Quoted(Some(start)), Some(text)) = (&array.origin, array.text()) else {
            return;
        };
        if self.is_in_template() {
            return;
        }
        let read = || {
            let parsed = parse_nested(text).ok().filter(|parsed| parsed.lengths.len() == 1)?;
            let texts = StringArray::from(parsed.elements);
            let times = text_input::read(&texts, &element.form, &self.zone).ok()?;
            Some(SingleRowListArrayBuilder::new(times).build_list_scalar())
        };
        let has_times = matches!(element.form, DataType::Timestamp(..) | DataType::Date32);
        let time = if has_times { read() } else { None };
        self.readings.push(crate::Reading { start: *start, text: text.to_owned(), time });
    }

    fn array_input(&mut self, text: &str, ty: &SqlType) -> Result<Typed> {
        let (element, (quoted, lengths)) = (ty.element(), self.array_text(text)?);
        // An empty one fits any dimensions.
        if let Some(item) = ty.item().filter(|_| quoted.is_empty() && ty.dimensions() > 1) {
            return self.array_of(Vec::new(), item);
        }
        let elements =
            quoted.into_iter().map(|one| self.convert(one, &element)).collect::<Result<_>>()?;
        self.shaped(elements, &lengths, &element)
    }
}
