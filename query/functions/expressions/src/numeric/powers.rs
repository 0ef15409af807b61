//! Roots, powers and logarithms. They are computed in fixed point with guard digits, then rounded.

use std::f64::consts::{LN_10, LOG10_E};

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, One, Signed, ToPrimitive, Zero};
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use values::error::{Error, Result};
use values::numeric::Numeric::{self, Finite, Infinity, NaN, NegativeInfinity};
use values::numeric::{WHOLE_DIGITS_MAX, magnitude, overflow};
use values::token;

use crate::numeric::arithmetic::{
    INEXACT_SCALE_MAX, by_zero, divide, inexact_scale, negate, of_stand_in, quotient, shifted,
};

const GUARD_DIGITS: i64 = 24;
/// The most digits that a series is summed with. Its time grows with their cube.
const WORKING_DIGITS_MAX: i64 = 6_000;
/// From here on `exp` overflows, as in PostgreSQL.
const EXPONENT_MAX: f64 = 6_000.0;
const INVALID_ARGUMENT_FOR_LOGARITHM: &str = "2201E";
const INVALID_ARGUMENT_FOR_POWER: &str = "2201F";

pub(crate) fn sqrt(value: &Numeric) -> Result<Numeric> {
    if *value < Numeric::from(0) {
        return Err(Error::new(
            INVALID_ARGUMENT_FOR_POWER,
            "cannot take square root of a negative number",
        ));
    }
    let Finite(number) = value else { return Ok(value.clone()) };
    root(number, inexact_scale(2 * magnitude(number).div_euclid(4) + 1, &[number]))
}

/// Returns the square root of a number that is not negative.
pub(crate) fn root(number: &BigDecimal, scale: i64) -> Result<Numeric> {
    Numeric::rounded(&BigDecimal::new(shifted(number, 2 * scale + 2).sqrt(), scale + 1), scale)
}

pub(crate) fn exp(value: &Numeric) -> Result<Numeric> {
    match value {
        Finite(number) => exponential(number, inexact_scale(exp_magnitude(number), &[number])),
        NegativeInfinity => Ok(Numeric::from(0)),
        Infinity | NaN => Ok(value.clone()),
    }
}

pub(crate) fn ln(value: &Numeric) -> Result<Numeric> {
    check_logarithm(value)?;
    let Finite(number) = value else { return Ok(value.clone()) };
    let scale = inexact_scale(ln_magnitude(number), &[number]);
    Numeric::rounded(&logarithm(number, scale)?, scale)
}

pub(crate) fn log(base: &Numeric, value: &Numeric) -> Result<Numeric> {
    if *base == NaN || *value == NaN {
        return Ok(NaN);
    }
    check_logarithm(base).and(check_logarithm(value))?;
    let (Finite(base), Finite(number)) = (base, value) else { return divide(value, base) };
    let size = ln_magnitude(number) - ln_magnitude(base);
    let scale = inexact_scale(size, &[base, number]);
    let places = scale + size.max(0) - ln_magnitude(base).min(0);
    let divisor = Some(logarithm(base, places)?).filter(|ln| !ln.is_zero()).ok_or_else(by_zero)?;
    Numeric::rounded(&quotient(&logarithm(number, places)?, &divisor, scale + 1), scale)
}

pub(crate) fn power(base: &Numeric, exponent: &Numeric) -> Result<Numeric> {
    let zero = Numeric::from(0);
    if *base == zero && *exponent < zero {
        return Err(Error::new(
            INVALID_ARGUMENT_FOR_POWER,
            "zero raised to a negative power is undefined",
        ));
    }
    if *base < zero && exponent.finite().is_some_and(|number| !number.is_integer()) {
        let message = "a negative number raised to a non-integer power yields a complex result";
        return Err(Error::new(INVALID_ARGUMENT_FOR_POWER, message));
    }
    let size = match (base, exponent) {
        (Finite(base), Finite(exponent)) => finite_power(&base.abs(), exponent)?,
        _ => of_stand_in(stand_in(base).abs().powf(stand_in(exponent))),
    };
    let is_odd = exponent.finite().is_some_and(|number| shifted(number, 0).bit(0));
    Ok(if *base < zero && is_odd { negate(&size) } else { size })
}

/// Returns a double on the same side of -1, 0 and 1 as a value.
fn stand_in(value: &Numeric) -> f64 {
    match value {
        Finite(number) => {
            double(&number.signum()) * 2_f64.powi(number.abs().cmp(&BigDecimal::one()) as i32)
        }
        NegativeInfinity => f64::NEG_INFINITY,
        Infinity => f64::INFINITY,
        NaN => f64::NAN,
    }
}

/// Raises a number that is not negative.
fn finite_power(base: &BigDecimal, exponent: &BigDecimal) -> Result<Numeric> {
    if let Some(whole) = exponent.to_i32().filter(|_| exponent.is_integer()) {
        return whole_power(base, whole);
    }
    if base.is_zero() {
        return Numeric::rounded(base, inexact_scale(0, &[]));
    }
    let size = exp_magnitude(&(logarithm(base, -ln_magnitude(base).min(0))? * exponent));
    let scale = inexact_scale(size, &[base, exponent]);
    exponential(&(logarithm(base, (scale + size + magnitude(exponent)).max(0))? * exponent), scale)
}

fn whole_power(base: &BigDecimal, exponent: i32) -> Result<Numeric> {
    let scale = inexact_scale(0, &[base]);
    let size = if exponent == 0 { 0 } else { (log10(base) * f64::from(exponent)) as i64 };
    if size > WHOLE_DIGITS_MAX {
        return Err(overflow());
    }
    if size < -scale - 1 {
        return Numeric::rounded(&BigDecimal::zero(), scale);
    }
    let digits = (size + scale + GUARD_DIGITS).unsigned_abs();
    let cut = |number: BigDecimal| {
        if number.digits() > digits { number.with_prec(digits) } else { number }
    };
    let (count, mut result) = (exponent.unsigned_abs(), BigDecimal::one());
    for bit in (0..u32::BITS - count.leading_zeros()).rev() {
        result = cut(if count >> bit & 1 == 1 { result.square() * base } else { result.square() });
    }
    if exponent < 0 {
        result = quotient(&BigDecimal::one(), &result, scale + 1);
    }
    Numeric::rounded(&result, scale)
}

fn check_logarithm(value: &Numeric) -> Result<()> {
    let what = match value.cmp(&Numeric::from(0)) {
        std::cmp::Ordering::Less => "a negative number",
        std::cmp::Ordering::Equal => "zero",
        std::cmp::Ordering::Greater => return Ok(()),
    };
    Err(Error::new(INVALID_ARGUMENT_FOR_LOGARITHM, format!("cannot take logarithm of {what}")))
}

fn double(number: &BigDecimal) -> f64 {
    number.to_scientific_notation().parse().unwrap_or(f64::NAN)
}

/// Estimates the common logarithm of a number of any size.
fn log10(number: &BigDecimal) -> f64 {
    let size = magnitude(number);
    size as f64 + double(&BigDecimal::new(shifted(number, 17 - size), 17)).log10()
}

/// Estimates the magnitude of `exp(number)`, as PostgreSQL does for its scale.
fn exp_magnitude(number: &BigDecimal) -> i64 {
    (double(number).clamp(-EXPONENT_MAX, EXPONENT_MAX) * LOG10_E * (1.0 + 2.0 * f64::EPSILON))
        as i64
}

/// Estimates the magnitude of `ln(number)`, as PostgreSQL does for its scale.
fn ln_magnitude(number: &BigDecimal) -> i64 {
    let distance = (number - BigDecimal::one()).abs();
    if distance <= BigDecimal::new(BigInt::one(), 1) {
        return magnitude(&distance);
    }
    (log10(number) * LN_10).abs().log10() as i64
}

/// Returns 1 in fixed point.
fn unit(places: i64) -> Result<BigInt> {
    if places > WORKING_DIGITS_MAX {
        let message = format!("a power or logarithm needs more than {WORKING_DIGITS_MAX} digits");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("round its arguments"));
    }
    Ok(shifted(&BigDecimal::one(), places))
}

/// Sums Taylor's series for a small part of the number, and squares the sum back.
fn exponential(number: &BigDecimal, scale: i64) -> Result<Numeric> {
    if double(number).abs() >= EXPONENT_MAX {
        return if number.is_positive() {
            Err(overflow())
        } else {
            Numeric::rounded(&BigDecimal::zero(), INEXACT_SCALE_MAX)
        };
    }
    let places = scale + exp_magnitude(number).max(0) + GUARD_DIGITS;
    let (one, halvings) = (unit(places)?, shifted(number, 0).bits() + 8);
    let small = shifted(number, places) >> halvings;
    let (mut sum, mut term, mut count) = (one.clone(), small.clone(), 1_u32);
    while !term.is_zero() {
        token::check()?;
        sum += &term;
        count += 1;
        term = term * &small / &one / count;
    }
    let whole = (0..halvings).fold(sum, |sum, _| &sum * &sum / &one);
    Numeric::rounded(&BigDecimal::new(whole, places), scale)
}

/// Returns the natural logarithm of a positive number, exact to some digits beyond a scale.
fn logarithm(number: &BigDecimal, scale: i64) -> Result<BigDecimal> {
    let (places, size) = (scale + GUARD_DIGITS, magnitude(number));
    let one = unit(places)?;
    let mut sum = small_logarithm(shifted(number, places - size), &one)?;
    if size != 0 {
        sum += small_logarithm(&one * 10, &one)? * size;
    }
    Ok(BigDecimal::new(sum, places))
}

/// Brings a number from 1 to 10 near 1 by square roots, where `ln x = 2 artanh((x - 1) / (x + 1))` converges fast.
fn small_logarithm(number: BigInt, one: &BigInt) -> Result<BigInt> {
    const ROOTS: u32 = 5;
    let near = (0..ROOTS).fold(number, |number, _| (number * one).sqrt());
    let mut term = (&near - one) * one / (&near + one);
    let (square, mut sum, mut odd) = (&term * &term / one, BigInt::ZERO, 1_u32);
    while !term.is_zero() {
        token::check()?;
        sum += &term / odd;
        (term, odd) = (term * &square / one, odd + 2);
    }
    Ok(sum << (ROOTS + 1))
}
