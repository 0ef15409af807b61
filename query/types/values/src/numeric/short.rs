//! Numerics whose digits fit into 128 bits, and so need no allocation.
//!
//! Invariant: an operation gives the digits and the scale that long numerics give, or `None`. The
//! caller then computes that row with [`Numeric`], which also reports all errors.

use bigdecimal::{BigDecimal, RoundingMode};

use super::Numeric;

/// The digits that always fit into 128 bits.
pub(super) const DIGITS_MAX: usize = 38;
/// The significant digits that an inexact result has at least.
pub const SIGNIFICANT_DIGITS: i32 = 16;

static POWERS: [u128; DIGITS_MAX + 1] = {
    let (mut powers, mut at) = ([1; DIGITS_MAX + 1], 1);
    while at <= DIGITS_MAX {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// A finite numeric of at most 38 digits, with a scale from 0 to 255.
#[derive(Clone, Copy, Debug, Default)]
pub struct Short {
    pub(super) digits: i128,
    pub(super) scale: i32,
}

impl Short {
    /// Makes `digits` times ten to the power of `-scale`. A negative scale becomes 0.
    #[inline]
    pub fn new(digits: i128, scale: i32) -> Option<Self> {
        let digits = if scale < 0 { product(digits, power(-scale)? as i128)? } else { digits };
        let fits = digits.unsigned_abs() < POWERS[DIGITS_MAX] && scale <= u8::MAX.into();
        fits.then_some(Self { digits, scale: scale.max(0) })
    }

    /// Reads digits with an optional minus and point.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        if !(1..=DIGITS_MAX).contains(&unsigned.len()) {
            return None;
        }
        let (mut size, mut scale) = (0, None);
        for (at, byte) in unsigned.bytes().enumerate() {
            match byte {
                b'0'..=b'9' => size = size * 10 + u128::from(byte - b'0'),
                b'.' if at > 0 && scale.is_none() => scale = Some(unsigned.len() - at - 1),
                _ => return None,
            }
        }
        Self::signed(size, unsigned.len() < text.len(), scale.unwrap_or(0) as i32)
    }

    /// Rounds a float to at most 15 significant digits, as printing it does.
    pub(super) fn of_float(value: f64, digit_count: u32) -> Option<Self> {
        const FRACTION_BITS: i32 = 52;
        /// Five to this power, times a mantissa, fits into 128 bits.
        const SCALE_MAX: i32 = 31;
        if value == 0.0 {
            return Some(Self::default());
        }
        let bits = value.abs().to_bits();
        let exponent = (bits >> FRACTION_BITS) as i32 - 1_023;
        let mantissa = u128::from((bits & ((1 << FRACTION_BITS) - 1)) | (1 << FRACTION_BITS));
        // The value times ten to a power is exactly `scaled` over two to the power of `shift`.
        let at_scale = |scale: i32| {
            let fives = power(scale).filter(|_| scale <= SCALE_MAX)? >> scale;
            let (scaled, shift) = (mantissa * fives, FRACTION_BITS - exponent - scale);
            let whole = scaled.checked_shr(u32::try_from(shift).ok()?)?;
            let is_up = 2 * (scaled - (whole << shift)) + (whole & 1) > 1 << shift;
            (count_digits(whole) == digit_count as i32)
                .then(|| (whole as u64 + u64::from(is_up), scale))
        };
        let estimate = digit_count as i32 - 1 - decimal_exponent(exponent);
        let (mut size, mut scale) = at_scale(estimate).or_else(|| at_scale(estimate - 1))?;
        for (zeros, unit) in [(8, 100_000_000), (4, 10_000), (2, 100), (1, 10)] {
            if scale >= zeros && size.is_multiple_of(unit) {
                (size, scale) = (size / unit, scale - zeros);
            }
        }
        Self::signed(size.into(), value < 0.0, scale)
    }

    /// Returns the nearest double.
    pub(super) fn to_double(self) -> Option<f64> {
        // Both operands are exact, so the quotient is rounded only once.
        if self.digits.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS && self.scale <= 18 {
            return Some(self.digits as i64 as f64 / power(self.scale)? as i64 as f64);
        }
        format!("{}e-{}", self.digits, self.scale).parse().ok()
    }

    /// Returns a small integer, such as an argument that counts digits.
    #[inline]
    pub fn to_count(self) -> Option<i32> {
        i8::try_from(self.digits).ok().filter(|_| self.scale == 0).map(i32::from)
    }

    /// Returns the digits and the scale, as [`Self::new`] takes them.
    pub fn parts(self) -> (i128, i32) {
        (self.digits, self.scale)
    }

    /// Changes the sign.
    #[inline]
    pub fn negated(self) -> Self {
        Self { digits: -self.digits, ..self }
    }

    /// Drops the sign.
    #[inline]
    pub fn abs(self) -> Self {
        Self { digits: self.digits.abs(), ..self }
    }

    /// Compares the values, whatever their scales.
    #[inline]
    pub fn is_below(self, other: Self) -> Option<bool> {
        Some(self.plus(other.negated())?.digits < 0)
    }

    /// Adds at the greater scale.
    #[inline]
    pub fn plus(self, other: Self) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        // Neighbouring rows often differ in their scales, so both sides are multiplied without asking.
        let padded = |one: Self| {
            let power = word_power((scale - one.scale).into())?;
            Some(i128::from(i64::try_from(one.digits).ok()?) * i128::from(power))
        };
        if let (Some(left), Some(right)) = (padded(self), padded(other)) {
            return Some(Self { digits: left + right, scale });
        }
        Self::new(self.padded(scale)?.checked_add(other.padded(scale)?)?, scale)
    }

    /// Multiplies exactly.
    #[inline]
    pub fn times(self, other: Self) -> Option<Self> {
        Self::new(product(self.digits, other.digits)?, self.scale + other.scale)
    }

    /// Divides at the scale that PostgreSQL estimates from the first digits in base 10,000.
    #[inline]
    pub fn over(self, divisor: Self) -> Option<Self> {
        let (above, below) = (self.weight(), divisor.weight());
        let is_smaller = self.first_digit(above)? <= divisor.first_digit(below)?;
        let scale = SIGNIFICANT_DIGITS - 4 * (above - below - i32::from(is_smaller));
        let scale = scale.max(self.scale).max(divisor.scale);
        let by = divisor.digits.unsigned_abs();
        let size = quotient(self.padded(scale + divisor.scale)?.unsigned_abs() + by / 2, by)?;
        Self::signed(size, (self.digits < 0) != (divisor.digits < 0), scale)
    }

    /// Returns the remainder, which has the sign of the dividend.
    #[inline]
    pub fn remainder(self, divisor: Self) -> Option<Self> {
        let scale = self.scale.max(divisor.scale);
        Self::new(self.padded(scale)?.checked_rem(divisor.padded(scale)?)?, scale)
    }

    /// Raises to a small positive integer.
    pub fn raised(self, exponent: Self) -> Option<Self> {
        let count = exponent.to_count().filter(|count| *count > 0)?;
        Self::new(self.digits.checked_pow(count as u32)?, self.scale * count)?
            .rounded(self.scale.max(SIGNIFICANT_DIGITS), RoundingMode::HalfUp)
    }

    /// Returns the square root.
    pub fn root(self) -> Option<Self> {
        let scale = self.scale.max(SIGNIFICANT_DIGITS - 2 * self.weight() - 1);
        Self::new((self.padded(2 * scale + 2)?.checked_isqrt()? + 5) / 10, scale)
    }

    /// Rounds to a scale.
    #[inline]
    pub fn rounded(self, scale: i32, mode: RoundingMode) -> Option<Self> {
        if scale >= self.scale {
            return Self::new(self.padded(scale)?, scale);
        }
        let (unit, is_negative) = (power(self.scale - scale)?, self.digits < 0);
        let added = match (mode, is_negative) {
            (RoundingMode::HalfUp, _) => unit / 2,
            (RoundingMode::Ceiling, false) | (RoundingMode::Floor, true) => unit - 1,
            (RoundingMode::Ceiling | RoundingMode::Floor | RoundingMode::Down, _) => 0,
            _ => return None,
        };
        Self::signed(quotient(self.digits.unsigned_abs() + added, unit)?, is_negative, scale)
    }

    /// Returns the digits of the value as a `numeric(precision, scale)`.
    #[inline]
    pub(super) fn fitted(self, precision: u8, scale: i8) -> Option<i128> {
        let digits = self.rounded(scale.into(), RoundingMode::HalfUp)?.digits;
        (scale >= 0 && digits.unsigned_abs() < power(precision.into())?).then_some(digits)
    }

    #[inline]
    pub(super) fn signed(size: u128, is_negative: bool, scale: i32) -> Option<Self> {
        let size = i128::try_from(size).ok()?;
        Self::new(if is_negative { -size } else { size }, scale)
    }

    /// Returns the digits at a scale that is not below the own one.
    #[inline]
    pub(super) fn padded(self, scale: i32) -> Option<i128> {
        if scale == self.scale {
            return Some(self.digits);
        }
        product(self.digits, power(scale - self.scale)? as i128)
    }

    /// Returns the power of 10,000 of the first digit, and 0 for zero.
    #[inline]
    pub(super) fn weight(self) -> i32 {
        let size = self.digits.unsigned_abs();
        if size == 0 { 0 } else { (count_digits(size) - 1 - self.scale) >> 2 }
    }

    #[inline]
    pub(super) fn first_digit(self, weight: i32) -> Option<u128> {
        let (size, places) = (self.digits.unsigned_abs(), self.scale + 4 * weight);
        if places > 0 { quotient(size, power(places)?) } else { Some(size * power(-places)?) }
    }
}

impl From<Short> for BigDecimal {
    fn from(short: Short) -> Self {
        Self::new(short.digits.into(), short.scale.into())
    }
}

impl From<Short> for Numeric {
    fn from(short: Short) -> Self {
        Self::Finite(short.into())
    }
}

/// Counts decimal digits. Zero has none.
#[inline]
pub(super) fn count_digits(size: u128) -> i32 {
    let least = decimal_exponent((u128::BITS - size.leading_zeros()) as i32);
    least + i32::from(size >= POWERS[least as usize])
}

/// Returns the common logarithm of a small power of two, rounded down.
#[inline]
fn decimal_exponent(binary: i32) -> i32 {
    (binary * 1_233) >> 12
}

#[inline]
pub(super) fn power(exponent: i32) -> Option<u128> {
    POWERS.get(usize::try_from(exponent).ok()?).copied()
}

/// Returns a power of ten that fits into 64 bits.
#[inline]
pub(super) fn word_power(exponent: i64) -> Option<i64> {
    (0..=i64::from(i64::MAX.ilog10())).contains(&exponent).then(|| POWERS[exponent as usize] as i64)
}

/// Factors of 64 bits take one instruction, and cannot overflow.
#[inline]
pub(super) fn product(left: i128, right: i128) -> Option<i128> {
    match (i64::try_from(left), i64::try_from(right)) {
        (Ok(left), Ok(right)) => Some(i128::from(left) * i128::from(right)),
        _ => left.checked_mul(right),
    }
}

/// A division of 128 bits is a call, and one of 64 an instruction.
#[inline]
pub(super) fn quotient(left: u128, right: u128) -> Option<u128> {
    match (u64::try_from(left), u64::try_from(right)) {
        (Ok(left), Ok(right)) => left.checked_div(right).map(u128::from),
        _ => left.checked_div(right),
    }
}
