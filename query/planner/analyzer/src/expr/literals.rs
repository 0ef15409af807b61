//! Literals. A number has PostgreSQL's type; in the dialect `cnosdb` it is computed in 64 bits or as a double.

use bigdecimal::{BigDecimal, ToPrimitive};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use typing::Reach;
use values::error::{Error, Result};
use values::numeric::Numeric;
use values::pg_type::{BPCHAR, INT4, NUMERIC};

use crate::analyzer::Analyzer;
use crate::typed::{Origin, Typed};

/// Numbers with more digits or a greater exponent are left to the arithmetic of doubles.
const EXACT_DIGITS_MAX: u64 = 80;
/// The digits of a `numeric`.
pub(super) const PRECISION_MAX: u8 = 38;

/// Returns a number if its arithmetic is done exactly.
pub(super) fn short(number: BigDecimal) -> Option<BigDecimal> {
    (number.digits().max(number.fractional_digit_count().unsigned_abs()) <= EXACT_DIGITS_MAX)
        .then_some(number)
}

/// Reads the digits of a number.
pub(super) fn exact(digits: &str) -> Option<BigDecimal> {
    (digits.len() as u64 <= 2 * EXACT_DIGITS_MAX).then(|| short(digits.parse().ok()?))?
}

/// Returns a number as a decimal of its own digits; `None` if it has too many.
pub(super) fn decimal(number: &BigDecimal) -> Option<ScalarValue> {
    let number = number.with_scale(number.fractional_digit_count().max(0));
    let (digits, scale) = number.as_bigint_and_exponent();
    let precision = u8::try_from(number.digits().max(scale.unsigned_abs()))
        .ok()
        .filter(|all| *all <= PRECISION_MAX)?;
    Some(ScalarValue::Decimal128(Some(digits.to_i128()?), precision, i8::try_from(scale).ok()?))
}

/// Returns the double that is nearest to a number.
pub(super) fn double(number: &BigDecimal) -> f64 {
    number.to_string().parse().unwrap_or(f64::NAN)
}

impl Analyzer<'_> {
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn literal(&mut self, literal: &ast::ValueWithSpan) -> Result<Typed> {
        match &literal.value {
            ast::Value::Null => Ok(Typed::null()),
            ast::Value::Boolean(value) => Ok(Typed::literal(*value)),
            ast::Value::Number(digits, _is_long) => self.number(digits),
            ast::Value::Placeholder(name) => self.parameter(name),
            // Only its padding tells a `bpchar` from a quoted literal, which released versions read
            // as any type.
            ast::Value::NationalStringLiteral(text)
                if text.ends_with(' ')
                    && self.is_postgresql()
                    && self.catalog.is_postgres_mode() =>
            {
                Ok(Typed::literal(text.as_str()).with_type(self.usual(BPCHAR)))
            }
            ast::Value::SingleQuotedString(text)
            | ast::Value::DoubleQuotedString(text)
            | ast::Value::EscapedStringLiteral(text)
            | ast::Value::UnicodeStringLiteral(text)
            | ast::Value::NationalStringLiteral(text)
            | ast::Value::DollarQuotedString(ast::DollarQuotedString { value: text, tag: _ }) => {
                let start = Some(literal.span.start)
                    .filter(|start| start.line > 0 && self.is_in_own_text());
                Ok(Typed { origin: Origin::Quoted(start), ..Typed::quoted(text) })
            }
            ast::Value::HexStringLiteral(digits) if self.is_postgresql() => {
                self.bits_literal('x', digits)
            }
            ast::Value::HexStringLiteral(digits) => {
                let padding = if digits.len().is_multiple_of(2) { "" } else { "0" };
                let bytes = values::bytes::parse_bytes(&format!("\\x{padding}{digits}"))?;
                Ok(Typed::literal(ScalarValue::Binary(Some(bytes))))
            }
            ast::Value::SingleQuotedByteStringLiteral(digits) => self.bits_literal('b', digits),
            ast::Value::DoubleQuotedByteStringLiteral(_)
            | ast::Value::TripleSingleQuotedString(_)
            | ast::Value::TripleDoubleQuotedString(_)
            | ast::Value::TripleSingleQuotedByteStringLiteral(_)
            | ast::Value::TripleDoubleQuotedByteStringLiteral(_)
            | ast::Value::SingleQuotedRawStringLiteral(_)
            | ast::Value::DoubleQuotedRawStringLiteral(_)
            | ast::Value::TripleSingleQuotedRawStringLiteral(_)
            | ast::Value::TripleDoubleQuotedRawStringLiteral(_)
            | ast::Value::QuoteDelimitedStringLiteral(_)
            | ast::Value::NationalQuoteDelimitedStringLiteral(_) => {
                Err(Error::unsupported("this kind of quotes"))
            }
        }
    }

    /// Reads a number, which may have a sign.
    pub(crate) fn number(&self, written: &str) -> Result<Typed> {
        let digits = written.replace('_', "");
        let exact = exact(&digits);
        let mut value = match (digits.parse::<i32>(), digits.parse::<i64>(), digits.parse::<u64>())
        {
            (Ok(small), _, _) if self.is_postgresql() => Typed::literal(small),
            (Ok(small), _, _) if small != i32::MIN && digits == written => {
                let mut value = Typed::literal(i64::from(small));
                (value.ty.base, value.ty.reach) = (INT4, Reach::Written);
                value
            }
            (_, Ok(large), _) => Typed::literal(large),
            _ if self.is_postgresql() => {
                return super::numerics::constant(Numeric::parse(&digits)?);
            }
            (_, _, Ok(unsigned)) => Typed::literal(unsigned),
            _ => {
                let invalid =
                    || Error::new(NUMERIC_VALUE_OUT_OF_RANGE, format!("invalid number: {written}"));
                let mut value = Typed::literal(digits.parse::<f64>().map_err(|_| invalid())?);
                value.ty.base = NUMERIC;
                value
            }
        };
        if let Some(exact) = exact {
            value.origin = Origin::Number(Box::new(exact));
        }
        Ok(value)
    }

    /// Returns the exact result of arithmetic on literals, which the dialect `cnosdb` sends as a double.
    pub(crate) fn exact_double(number: BigDecimal) -> Typed {
        let mut value = Typed::literal(double(&number));
        let scale = number.fractional_digit_count().max(1);
        (value.ty.base, value.origin) =
            (NUMERIC, Origin::Number(Box::new(number.with_scale(scale))));
        value
    }
}
