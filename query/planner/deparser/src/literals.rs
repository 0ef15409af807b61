//! Constants: their types, and the canonical text of their values.

use bytes::BytesMut;
use datafusion::arrow::array::StringArray;
use datafusion::sql::sqlparser::ast;
use expressions::functions::text_input;
use typing::{SqlType, UNKNOWN};
use values::moment::wide_form;
use values::numeric::Numeric;
use values::{pg_type as pg, quoting};

use crate::deparser::{Deparser, require};
use crate::layout::text;
use crate::value::{Shape, Value};

/// Writes a constant without a cast, and tells whether that shows its type.
pub(crate) fn spelled(value: Option<&str>, ty: &SqlType) -> (String, bool) {
    let Some(value) = value else { return ("NULL".to_owned(), ty.is(UNKNOWN)) };
    let is_unsigned = value.starts_with(|c: char| c.is_ascii_digit());
    match value {
        "t" | "f" if ty.is(pg::BOOL) => ((value == "t").to_string(), true),
        _ if is_unsigned && (ty.is(pg::INT4) || ty.is(pg::NUMERIC) && value.contains('.')) => {
            (value.to_owned(), true)
        }
        _ => (quoting::text(value), ty.is(UNKNOWN)),
    }
}

impl Deparser<'_> {
    pub(crate) fn literal(&self, value: &ast::Value) -> Option<Value> {
        match value {
            ast::Value::Number(digits, false) => self.number(digits),
            ast::Value::Boolean(truth) => {
                self.constant(Some(&truth.to_string()), &SqlType::of(pg::BOOL))
            }
            ast::Value::SingleQuotedByteStringLiteral(bits) => {
                self.constant(Some(bits), &SqlType::of(pg::BIT))
            }
            ast::Value::Null => self.constant(None, &SqlType::of(UNKNOWN)),
            ast::Value::SingleQuotedString(text)
            | ast::Value::EscapedStringLiteral(text)
            | ast::Value::UnicodeStringLiteral(text)
            | ast::Value::DollarQuotedString(ast::DollarQuotedString { value: text, tag: _ }) => {
                self.constant(Some(text), &SqlType::of(UNKNOWN))
            }
            _ => None,
        }
    }

    pub(crate) fn number(&self, digits: &str) -> Option<Value> {
        let oid = match digits.parse::<i64>().map(i32::try_from) {
            Ok(Ok(_)) => pg::INT4,
            Ok(Err(_)) => pg::INT8,
            Err(_) => pg::NUMERIC,
        };
        self.constant(Some(digits), &SqlType::of(oid))
    }

    pub(crate) fn interval(&self, interval: &ast::Interval) -> Option<Value> {
        let ast::Interval {
            value,
            leading_field,
            leading_precision: None,
            last_field: None,
            fractional_seconds_precision: None,
        } = interval
        else {
            return None;
        };
        let (value, ty) = (sql::ast::literal_text(value)?, SqlType::of(pg::INTERVAL));
        let Some(field) = leading_field else { return self.constant(Some(value), &ty) };
        let (count, unit) = (value.parse::<i32>().ok()?, field.to_string().to_lowercase());
        let whole = self.constant(Some(&format!("{count} {unit}")), &ty)?;
        Some(Value::new(text![whole, " ", unit], ty, Shape::Closed))
    }

    /// Reads a string, or NULL, as a type without a modifier.
    pub(crate) fn constant(&self, value: Option<&str>, ty: &SqlType) -> Option<Value> {
        let value = match value {
            Some(value) if ty.is_array() => {
                Some(self.canonical_array(value, ty).unwrap_or_else(|| value.to_owned()))
            }
            Some(value) => Some(self.canonical(value, ty.base)?),
            None => None,
        };
        let text = match spelled(value.as_deref(), ty) {
            (plain, true) => text![plain],
            (plain, false) => text![plain, "::", self.type_name(ty)?],
        };
        Some(Value::new(text, ty.clone(), Shape::Constant(value)))
    }

    fn canonical(&self, value: &str, oid: i32) -> Option<String> {
        Some(match oid {
            pg::BOOL => match value.trim().to_lowercase().as_str() {
                "1" | "t" | "true" | "y" | "yes" | "on" => "t".to_owned(),
                "0" | "f" | "false" | "n" | "no" | "off" => "f".to_owned(),
                _ => return None,
            },
            pg::INT2 | pg::INT4 | pg::INT8 => value.trim().parse::<i64>().ok()?.to_string(),
            pg::NUMERIC => Numeric::parse(value).ok()?.to_string(),
            pg::REGCLASS | pg::REGTYPE => self.catalog.object_name(oid, value)?,
            pg::JSONPATH => values::json_path::parse(value).ok()?.to_string(),
            pg::UUID => values::declared::uuid(value).ok()?,
            pg::JSONB => values::json::canonical(value).ok()?,
            pg::FLOAT4
            | pg::FLOAT8
            | pg::BYTEA
            | pg::DATE
            | pg::TIME
            | pg::TIMESTAMP
            | pg::TIMESTAMPTZ
            | pg::INTERVAL => self.reprinted(value, oid).unwrap_or_else(|| value.to_owned()),
            _ => value.to_owned(),
        })
    }

    /// Reads a value and prints it, if that text is always read as the same value.
    fn reprinted(&self, value: &str, oid: i32) -> Option<String> {
        require(!sql::normalize::is_moving(value))?;
        let zone = self.catalog.zone();
        let form = SqlType::of_oid(oid, zone.arrow())?.form;
        let may_be_wide = matches!(oid, pg::TIMESTAMP | pg::TIMESTAMPTZ);
        let read = |text: &str| {
            let texts = StringArray::from(vec![text]);
            match text_input::read(&texts, &form, zone) {
                Err(_) if may_be_wide => text_input::read(&texts, &wide_form(&form), zone).ok(),
                other => other.ok(),
            }
        };
        let (column, mut printed) = (read(value)?, BytesMut::new());
        values::text::typed_column(&column, zone).ok()?.put_text(0, &mut printed).ok()?;
        let printed = String::from_utf8(printed.to_vec()).ok()?;
        (*read(&printed)? == *column).then_some(printed)
    }

    fn canonical_array(&self, value: &str, ty: &SqlType) -> Option<String> {
        let element = |element: Option<String>| {
            let Some(element) = element else { return Some("NULL".to_owned()) };
            let text = self.canonical(&element, ty.base)?;
            let is_special = |c: char| c.is_whitespace() || "{},\"\\".contains(c);
            if text.is_empty() || text.eq_ignore_ascii_case("null") || text.contains(is_special) {
                return Some(format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")));
            }
            Some(text)
        };
        let elements = values::array::parse_array(value)?.into_iter().map(element);
        Some(format!("{{{}}}", elements.collect::<Option<Vec<_>>>()?.join(",")))
    }
}
