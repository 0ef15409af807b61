//! The free form of `numeric`: each value has its own scale, and may be NaN or infinite.
//!
//! The fixed form is Arrow's Decimal128. `expressions::numeric` computes with the free one.
//! Invariant: a finite value has a scale from 0 to [`SCALE_MAX`], and at most [`WHOLE_DIGITS_MAX`]
//! digits before the point.

pub mod arrays;
pub mod columns;
mod divisor;
mod encoding;
mod short;

use std::fmt;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, Zero};
use model::sqlstate::{INVALID_TEXT_REPRESENTATION, NUMERIC_VALUE_OUT_OF_RANGE};

use crate::error::{Error, Result};

pub use divisor::Divisor;
pub use short::{SIGNIFICANT_DIGITS, Short};

/// The most digits behind the point, as in PostgreSQL.
pub const SCALE_MAX: i64 = 16_383;
/// The most digits before the point, as in PostgreSQL.
pub const WHOLE_DIGITS_MAX: i64 = 131_072;

/// A value, in PostgreSQL's order. Comparisons ignore the scale.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Numeric {
    /// Below all numbers.
    NegativeInfinity,
    /// A number, with the scale that it is shown with.
    Finite(BigDecimal),
    /// Above all numbers.
    Infinity,
    /// Above infinity, and equal to itself.
    NaN,
}

/// Returns the error of a number with too many digits.
pub fn overflow() -> Error {
    Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

/// Returns the power of ten of a number's first digit, and 0 for zero.
pub fn magnitude(number: &BigDecimal) -> i64 {
    if number.is_zero() { 0 } else { number.digits() as i64 - 1 - number.fractional_digit_count() }
}

impl Numeric {
    /// Returns bytes that sort as it does, and that begin no other's.
    pub(crate) fn key(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        encoding::encode(self, &mut bytes);
        encoding::key(&bytes).to_vec()
    }
    /// Makes a value of a number. A negative scale becomes 0.
    ///
    /// # Errors
    /// 22003 for too many digits.
    pub fn new(number: BigDecimal) -> Result<Self> {
        let (digits, scale) = number.as_bigint_and_scale();
        // Counting digits is slow, and there are never more of them than bits.
        let may_overflow = digits.bits() as i64 - scale > WHOLE_DIGITS_MAX;
        if scale > SCALE_MAX || (may_overflow && magnitude(&number) >= WHOLE_DIGITS_MAX) {
            return Err(overflow());
        }
        Ok(Self::Finite(if scale < 0 { number.with_scale(0) } else { number }))
    }

    /// Rounds a number to a scale. Halves go away from zero.
    ///
    /// # Errors
    /// 22003 for too many digits.
    pub fn rounded(number: &BigDecimal, scale: i64) -> Result<Self> {
        Self::new(number.with_scale_round(scale, RoundingMode::HalfUp))
    }

    /// Reads a text.
    ///
    /// # Errors
    /// 22P02 if it is no number, 22003 for too many digits.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = || {
            let message = format!("invalid input syntax for type numeric: \"{text}\"");
            Error::new(INVALID_TEXT_REPRESENTATION, message)
        };
        let signed = text.trim_ascii();
        let is_negative = signed.starts_with('-');
        let unsigned = signed.strip_prefix(['+', '-']).unwrap_or(signed);
        if signed.eq_ignore_ascii_case("nan") {
            return Ok(Self::NaN);
        }
        if ["inf", "infinity"].iter().any(|word| word.eq_ignore_ascii_case(unsigned)) {
            return Ok(if is_negative { Self::NegativeInfinity } else { Self::Infinity });
        }
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent: i128 = exponent.parse().map_err(|_| invalid())?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid());
        }
        let digits = digits.trim_start_matches('0');
        if digits.len() as i64 > WHOLE_DIGITS_MAX + SCALE_MAX {
            return Err(overflow());
        }
        let exponent = i32::try_from(exponent).map_err(|_| overflow())?;
        let digits: BigInt = digits.parse().unwrap_or_default();
        let scale = fraction.len() as i64 - i64::from(exponent);
        Self::new(BigDecimal::new(if is_negative { -digits } else { digits }, scale))
    }

    /// Makes a value of the significant digits of a float.
    fn of_float(value: f64, digits: u32) -> Result<Self> {
        Self::parse(&format!("{value:.*e}", digits as usize - 1))?.trimmed()
    }

    /// Returns the value without zeros at the end of its fraction.
    ///
    /// # Errors
    /// None for a value that keeps the invariant.
    pub fn trimmed(&self) -> Result<Self> {
        self.finite().map_or_else(|| Ok(self.clone()), |number| Self::new(number.normalized()))
    }

    /// Returns the number, unless it is NaN or infinite.
    pub fn finite(&self) -> Option<&BigDecimal> {
        if let Self::Finite(number) = self { Some(number) } else { None }
    }

    /// Writes a finite value with one digit before the point, some behind it, and an exponent.
    pub fn scientific(&self, behind: usize) -> Option<String> {
        let (number, exponent) = self.finite().map(|number| (number, magnitude(number)))?;
        let (digits, scale) = number.as_bigint_and_exponent();
        let mantissa =
            Self::rounded(&BigDecimal::new(digits, scale + exponent), behind as i64).ok()?;
        Some(format!("{mantissa}e{exponent}"))
    }

    /// Rounds the value for `numeric(precision, scale)`.
    ///
    /// # Errors
    /// 22003 if it does not fit.
    pub fn fitted(&self, precision: i64, scale: i64) -> Result<Self> {
        let fault = match self {
            Self::NaN => return Ok(Self::NaN),
            Self::Infinity | Self::NegativeInfinity => "cannot hold an infinite value".to_owned(),
            Self::Finite(number) => {
                let rounded = number.with_scale_round(scale, RoundingMode::HalfUp);
                let whole = precision - scale;
                if rounded.is_zero() || magnitude(&rounded) < whole {
                    return Self::new(rounded);
                }
                let limit = if whole == 0 { "1".to_owned() } else { format!("10^{whole}") };
                format!("must round to an absolute value less than {limit}")
            }
        };
        let detail = format!("A field with precision {precision}, scale {scale} {fault}.");
        Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow").detail(detail))
    }
}

impl From<i64> for Numeric {
    fn from(whole: i64) -> Self {
        Self::Finite(whole.into())
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NegativeInfinity => out.write_str("-Infinity"),
            Self::Finite(number) => number.write_plain_string(out),
            Self::Infinity => out.write_str("Infinity"),
            Self::NaN => out.write_str("NaN"),
        }
    }
}
