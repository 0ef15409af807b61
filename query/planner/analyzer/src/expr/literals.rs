//! Literals. A number has PostgreSQL's type, except that a fraction in a template is a double.

use bigdecimal::{BigDecimal, ToPrimitive};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use values::error::{Error, Result};
use values::numeric::Numeric;
use values::pg_type::BPCHAR;

use crate::analyzer::Analyzer;
use crate::typed::{Origin, Typed};

/// Numbers with more digits or a greater exponent are only held in the free form.
const EXACT_DIGITS_MAX: u64 = 80;
/// The digits of a `numeric`.
pub(super) const PRECISION_MAX: u8 = 38;

/// Returns a number unless it is that long.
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
            // Only its padding tells a `bpchar` from a quoted literal, which may be read as any
            // type.
            ast::Value::NationalStringLiteral(text) if text.ends_with(' ') => {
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
            ast::Value::HexStringLiteral(digits) => self.bits_literal('x', digits),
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
        let value = match (digits.parse::<i32>(), digits.parse::<i64>()) {
            (Ok(small), _) => Typed::literal(small),
            (_, Ok(large)) => Typed::literal(large),
            _ if self.is_in_template() => {
                return Ok(Typed::literal(digits.parse::<f64>().map_err(Error::internal)?));
            }
            _ => return super::numerics::constant(Numeric::parse(&digits)?),
        };
        let origin =
            exact(&digits).map_or(Origin::Computed, |exact| Origin::Number(Box::new(exact)));
        Ok(Typed { origin, ..value })
    }
}
