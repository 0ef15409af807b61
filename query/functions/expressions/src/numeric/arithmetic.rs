//! The operators of numerics, rounding and divisors.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive, Zero};
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use values::error::{Error, Result};
use values::numeric::Numeric::{self, Finite, Infinity, NaN, NegativeInfinity};
use values::numeric::{SCALE_MAX, SIGNIFICANT_DIGITS, WHOLE_DIGITS_MAX, magnitude, overflow};

/// The greatest scale of an inexact result.
pub(crate) const INEXACT_SCALE_MAX: i64 = 1_000;
/// The greatest number whose factorial is a numeric.
const FACTORIAL_MAX: i64 = 32_177;
const DIVISION_BY_ZERO: &str = "22012";
const INVALID_ARGUMENT_FOR_WIDTH_BUCKET: &str = "2201G";

pub(crate) fn by_zero() -> Error {
    Error::new(DIVISION_BY_ZERO, "division by zero")
}

pub(crate) fn scale(number: &BigDecimal) -> i64 {
    number.fractional_digit_count()
}

/// Returns a number times ten to the power of `places`, without its fraction.
pub(crate) fn shifted(number: &BigDecimal, places: i64) -> BigInt {
    number.with_scale(places).into_bigint_and_exponent().0
}

/// Returns the scale of an inexact result of about some magnitude.
pub(crate) fn inexact_scale(magnitude: i64, operands: &[&BigDecimal]) -> i64 {
    let scales = operands.iter().map(|operand| scale(operand));
    scales.fold(i64::from(SIGNIFICANT_DIGITS) - magnitude, i64::max).clamp(0, INEXACT_SCALE_MAX)
}

/// Returns a double that acts as the value does beside NaN or an infinity.
fn stand_in(value: &Numeric) -> f64 {
    match value {
        NegativeInfinity => f64::NEG_INFINITY,
        Finite(number) => {
            f64::from(i8::from(number.is_positive()) - i8::from(number.is_negative()))
        }
        Infinity => f64::INFINITY,
        NaN => f64::NAN,
    }
}

/// Returns the result of an operation on such doubles.
pub(crate) fn of_stand_in(value: f64) -> Numeric {
    match value {
        f64::INFINITY => Infinity,
        f64::NEG_INFINITY => NegativeInfinity,
        _ if value.is_nan() => NaN,
        _ => Numeric::from(value as i64),
    }
}

/// Computes with the digits of two numbers at the greater of their scales.
fn aligned(
    left: &BigDecimal,
    right: &BigDecimal,
    compute: fn(BigInt, BigInt) -> Result<BigInt>,
) -> Result<Numeric> {
    let scale = scale(left).max(scale(right));
    Numeric::new(BigDecimal::new(compute(shifted(left, scale), shifted(right, scale))?, scale))
}

pub(crate) fn add(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    match (left, right) {
        (Finite(left), Finite(right)) => aligned(left, right, |left, right| Ok(left + right)),
        _ => Ok(of_stand_in(stand_in(left) + stand_in(right))),
    }
}

pub(crate) fn subtract(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    add(left, &negate(right))
}

pub(crate) fn negate(value: &Numeric) -> Numeric {
    value.finite().map_or_else(|| of_stand_in(-stand_in(value)), |number| Finite(-number))
}

pub(crate) fn abs(value: &Numeric) -> Numeric {
    if stand_in(value) < 0.0 { negate(value) } else { value.clone() }
}

pub(crate) fn sign(value: &Numeric) -> Numeric {
    of_stand_in(stand_in(value).clamp(-1.0, 1.0))
}

pub(crate) fn multiply(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    match (left, right) {
        (Finite(left), Finite(right)) => {
            Numeric::rounded(&(left * right), (scale(left) + scale(right)).min(SCALE_MAX))
        }
        _ => Ok(of_stand_in(stand_in(left) * stand_in(right))),
    }
}

/// Returns a quotient that is cut off at a scale. The divisor is not zero.
pub(crate) fn quotient(left: &BigDecimal, right: &BigDecimal, places: i64) -> BigDecimal {
    BigDecimal::new(shifted(left, places + scale(right)) / shifted(right, scale(right)), places)
}

/// Returns the scale of a quotient. PostgreSQL estimates its size from the first digits in base 10,000.
pub(crate) fn quotient_scale(left: &BigDecimal, right: &BigDecimal) -> i64 {
    let first = |number| {
        let weight = magnitude(number).div_euclid(4);
        (weight, shifted(number, -4 * weight).abs())
    };
    let ((above, dividend), (below, divisor)) = (first(left), first(right));
    inexact_scale(4 * (above - below - i64::from(dividend <= divisor)), &[left, right])
}

fn check_divisor(left: &Numeric, right: &Numeric) -> Result<()> {
    if *left != NaN && stand_in(right) == 0.0 { Err(by_zero()) } else { Ok(()) }
}

pub(crate) fn divide(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    check_divisor(left, right)?;
    let (Finite(left), Finite(right)) = (left, right) else {
        return Ok(of_stand_in(stand_in(left) / stand_in(right)));
    };
    let scale = quotient_scale(left, right);
    Numeric::rounded(&quotient(left, right, scale + 1), scale)
}

pub(crate) fn divide_whole(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    check_divisor(left, right)?;
    match (left, right) {
        (Finite(left), Finite(right)) => Numeric::new(quotient(left, right, 0)),
        _ => divide(left, right),
    }
}

pub(crate) fn remainder(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    check_divisor(left, right)?;
    match (left, right) {
        (Finite(left), Finite(right)) => aligned(left, right, |left, right| Ok(left % right)),
        (Finite(_), Infinity | NegativeInfinity) => Ok(left.clone()),
        _ => Ok(NaN),
    }
}

/// Reads an argument that is declared as an integer.
pub(crate) fn integer(value: &Numeric) -> Result<i64> {
    value.finite().and_then(BigDecimal::to_i32).map(i64::from).ok_or_else(overflow)
}

/// Rounds the first argument to the scale that the second one gives, or to a whole number.
pub(crate) fn round(arguments: &[Numeric], mode: RoundingMode) -> Result<Numeric> {
    let scale = arguments.get(1).map_or(Ok(0), integer)?.clamp(-WHOLE_DIGITS_MAX - 1, SCALE_MAX);
    match &arguments[0] {
        Finite(number) => Numeric::new(number.with_scale_round(scale, mode)),
        other => Ok(other.clone()),
    }
}

fn common_divisor(mut left: BigInt, mut right: BigInt) -> Result<BigInt> {
    while !right.is_zero() {
        values::token::check()?;
        left %= &right;
        std::mem::swap(&mut left, &mut right);
    }
    Ok(left.abs())
}

pub(crate) fn gcd(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    let (Finite(left), Finite(right)) = (left, right) else { return Ok(NaN) };
    aligned(left, right, common_divisor)
}

pub(crate) fn lcm(left: &Numeric, right: &Numeric) -> Result<Numeric> {
    let (Finite(left), Finite(right)) = (left, right) else { return Ok(NaN) };
    aligned(left, right, |left, right| {
        Ok((&left * &right).abs().checked_div(&common_divisor(left, right)?).unwrap_or_default())
    })
}

pub(crate) fn factorial(value: &Numeric) -> Result<Numeric> {
    match integer(value)? {
        ..0 => Err(Error::new(
            NUMERIC_VALUE_OUT_OF_RANGE,
            "factorial of a negative number is undefined",
        )),
        last @ 0..=FACTORIAL_MAX => Numeric::new((1..=last).product::<BigInt>().into()),
        _ => Err(overflow()),
    }
}

/// `width_bucket(value, from, to, count)`.
pub(crate) fn width_bucket(arguments: &[Numeric]) -> Result<Numeric> {
    let (value, from, to, count) = (&arguments[0], &arguments[1], &arguments[2], &arguments[3]);
    let (zero, one) = (Numeric::from(0), Numeric::from(1));
    let faults = [
        (*count <= zero, "count must be greater than zero"),
        (arguments.contains(&NaN), "operand, lower bound, and upper bound cannot be NaN"),
        (from.finite().and(to.finite()).is_none(), "lower and upper bounds must be finite"),
        (from == to, "lower bound cannot equal upper bound"),
    ];
    if let Some((_, message)) = faults.into_iter().find(|(is_there, _)| *is_there) {
        return Err(Error::new(INVALID_ARGUMENT_FOR_WIDTH_BUCKET, message));
    }
    if value.cmp(from) == from.cmp(to) {
        return Ok(zero);
    }
    let before = divide_whole(&multiply(&subtract(value, from)?, count)?, &subtract(to, from)?)?;
    add((&before).min(count), &one)
}
