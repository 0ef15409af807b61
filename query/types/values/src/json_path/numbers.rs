//! Arithmetic of JSON paths: exact, with as many digits after the point as PostgreSQL's `numeric` gives.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, Zero};

use crate::error::{Error, Result};
use crate::json::Json;

/// The most digits of a `numeric` before the point, and after it.
const WHOLE_DIGITS_MAX: i64 = 131_072;
const SCALE_MAX: i64 = 16_383;
/// A quotient has at least so many significant digits, and at most so many after the point.
const QUOTIENT_DIGITS: i64 = 16;
const QUOTIENT_SCALE_MAX: i64 = 1_000;

/// Reads a number of a `jsonb` document; `None` for any other value.
pub(super) fn read(value: &Json<'_>) -> Option<BigDecimal> {
    let Json::Number(text) = value else { return None };
    text.parse().ok()
}

pub(super) fn written(number: &BigDecimal) -> Json<'static> {
    Json::Number(number.to_plain_string().into())
}

/// Applies one of `+ - * / %`.
pub(super) fn computed(left: &BigDecimal, sign: char, right: &BigDecimal) -> Result<BigDecimal> {
    if matches!(sign, '/' | '%') && right.is_zero() {
        return Err(Error::new("22012", "division by zero"));
    }
    let scales = (left.fractional_digit_count(), right.fractional_digit_count());
    let wider = scales.0.max(scales.1);
    let (result, scale) = match sign {
        '+' => (left + right, wider),
        '-' => (left - right, wider),
        '*' => (left * right, (scales.0 + scales.1).min(SCALE_MAX)),
        '%' => (left % right, wider),
        _ => {
            let (above, below) = (leading_group(left), leading_group(right));
            let groups = above.0 - below.0 - i64::from(above.1 <= below.1);
            let scale = (QUOTIENT_DIGITS - 4 * groups).max(wider).clamp(0, QUOTIENT_SCALE_MAX);
            // One digit more decides the rounding.
            let digits = shifted(left, wider + scale + 1) / shifted(right, wider);
            (BigDecimal::new(digits, scale + 1), scale)
        }
    };
    if whole_digits(&result) > WHOLE_DIGITS_MAX {
        return Err(Error::new("22003", "value overflows numeric format"));
    }
    Ok(result.with_scale_round(scale, RoundingMode::HalfUp))
}

/// Returns the whole part of a number whose point is moved to the right.
fn shifted(number: &BigDecimal, digits: i64) -> BigInt {
    number.with_scale(digits).into_bigint_and_exponent().0
}

fn whole_digits(number: &BigDecimal) -> i64 {
    number.digits() as i64 - number.fractional_digit_count()
}

/// Returns the position and the value of the first digit in base 10,000, by which PostgreSQL estimates a quotient.
fn leading_group(number: &BigDecimal) -> (i64, BigInt) {
    let position = if number.is_zero() { 0 } else { (whole_digits(number) - 1).div_euclid(4) };
    (position, shifted(&number.abs(), -4 * position))
}

/// Returns what `.double()` gives: a number as it is, a text with the 15 digits of a double.
pub(super) fn double(value: &Json<'_>) -> Option<BigDecimal> {
    let (Json::Number(text) | Json::Text(text)) = value else { return None };
    let double = text.trim().parse::<f64>().ok().filter(|double| double.is_finite())?;
    read(value).or_else(|| Some(format!("{double:.14e}").parse::<BigDecimal>().ok()?.normalized()))
}
