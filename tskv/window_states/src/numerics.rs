//! Exact sums and extremes of a text field that holds numerics, each with its own scale.
//!
//! No file stores these parts: a reader folds them from rows. Invariant: a sum has the greatest
//! scale of its values, as in PostgreSQL. Equal values are ordered by their scales.

use std::sync::Arc;

use bigdecimal::BigDecimal;
use serde::{Deserialize, Serialize};

/// A text of so many bytes is read without an allocation.
const SHORT_BYTES_MAX: usize = 38;
/// No numeric has more digits on one side of its point.
const PLACES_MAX: u64 = 131_072;

/// What a state says about numerics. It comes as a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NumericPart {
    /// Their sum.
    Sum,
    /// The lowest. NaN is above all numbers.
    Min,
    /// The highest.
    Max,
}

/// A numeric of any length.
#[derive(Clone, Debug)]
pub(crate) enum Numeric {
    /// Digits and their scale.
    Short(i128, u32),
    Long(Arc<Long>),
}

/// The variants ascend.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Long {
    NegativeInfinity,
    /// With its scale, which a `BigDecimal` does not compare.
    Finite(BigDecimal, i64),
    Infinity,
    NaN,
    /// Some text was no number. The result is none either, so the query fails as it does over rows.
    Damaged,
}

impl NumericPart {
    /// Adds a value, or the same part of other values, to a part.
    #[inline]
    pub(crate) fn add(self, part: &mut Option<Numeric>, more: Numeric) {
        *part = Some(match part.take() {
            None => more,
            Some(own) => self
                .of_short(&own, &more)
                .unwrap_or_else(|| Numeric::Long(Arc::new(self.of_long(own.long(), more.long())))),
        });
    }

    #[inline]
    fn of_short(self, own: &Numeric, more: &Numeric) -> Option<Numeric> {
        let (&Numeric::Short(left, left_scale), &Numeric::Short(right, right_scale)) = (own, more)
        else {
            return None;
        };
        let scale = left_scale.max(right_scale);
        let left = (padded(left, scale - left_scale)?, left_scale);
        let right = (padded(right, scale - right_scale)?, right_scale);
        Some(match self {
            Self::Sum => Numeric::Short(left.0.checked_add(right.0)?, scale),
            Self::Min => if right < left { more } else { own }.clone(),
            Self::Max => if right > left { more } else { own }.clone(),
        })
    }

    fn of_long(self, own: Long, more: Long) -> Long {
        match (self, own, more) {
            (_, Long::Damaged, _) | (_, _, Long::Damaged) => Long::Damaged,
            (Self::Min, own, more) => own.min(more),
            (Self::Max, own, more) => own.max(more),
            (Self::Sum, Long::Finite(left, left_scale), Long::Finite(right, right_scale)) => {
                Long::Finite(left + right, left_scale.max(right_scale))
            }
            (Self::Sum, Long::Finite(..), special) | (Self::Sum, special, Long::Finite(..)) => {
                special
            }
            (Self::Sum, own, more) if own == more => own,
            (Self::Sum, ..) => Long::NaN,
        }
    }
}

impl Numeric {
    #[inline]
    pub(crate) fn parse(text: &str) -> Self {
        parse_short(text).unwrap_or_else(|| Self::Long(Arc::new(parse_long(text.trim_ascii()))))
    }

    pub(crate) fn to_text(&self) -> String {
        match self {
            &Self::Short(digits, scale) => {
                let (sign, scale) = (if digits < 0 { "-" } else { "" }, scale as usize);
                let mut text = format!("{sign}{:01$}", digits.unsigned_abs(), scale + 1);
                if scale > 0 {
                    text.insert(text.len() - scale, '.');
                }
                text
            }
            Self::Long(long) => match long.as_ref() {
                Long::NegativeInfinity => "-Infinity".to_owned(),
                Long::Finite(number, scale) => number.with_scale(*scale).to_plain_string(),
                Long::Infinity => "Infinity".to_owned(),
                Long::NaN => "NaN".to_owned(),
                Long::Damaged => "a damaged value".to_owned(),
            },
        }
    }

    /// Returns about how many bytes it takes beside its own.
    pub(crate) fn long_bytes(&self) -> usize {
        let Self::Long(long) = self else { return 0 };
        let Long::Finite(number, _) = long.as_ref() else { return size_of::<Long>() };
        size_of::<Long>() + number.as_bigint_and_scale().0.bits() as usize / 8
    }

    fn long(self) -> Long {
        match self {
            Self::Short(digits, scale) => {
                Long::Finite(BigDecimal::new(digits.into(), scale.into()), scale.into())
            }
            Self::Long(long) => Arc::unwrap_or_clone(long),
        }
    }
}

/// Appends zeros. Factors of 64 bits take one instruction, and cannot overflow.
#[inline]
fn padded(digits: i128, zeros: u32) -> Option<i128> {
    match (i64::try_from(digits), 10_i64.checked_pow(zeros)) {
        (Ok(digits), Some(power)) => Some(i128::from(digits) * i128::from(power)),
        _ => digits.checked_mul(10_i128.checked_pow(zeros)?),
    }
}

#[inline]
fn parse_short(text: &str) -> Option<Numeric> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    if !(1..=SHORT_BYTES_MAX).contains(&unsigned.len()) {
        return None;
    }
    let (mut size, mut scale) = (0, None);
    for (at, byte) in unsigned.bytes().enumerate() {
        match byte {
            b'0'..=b'9' => size = size * 10 + i128::from(byte - b'0'),
            b'.' if at > 0 && scale.is_none() => scale = Some(unsigned.len() - at - 1),
            _ => return None,
        }
    }
    let digits = if unsigned.len() < text.len() { -size } else { size };
    Some(Numeric::Short(digits, scale.unwrap_or(0) as u32))
}

fn parse_long(text: &str) -> Long {
    match (text, text.parse::<BigDecimal>()) {
        ("-Infinity", _) => Long::NegativeInfinity,
        ("Infinity", _) => Long::Infinity,
        ("NaN", _) => Long::NaN,
        (_, Ok(number)) if number.fractional_digit_count().unsigned_abs() <= PLACES_MAX => {
            let scale = number.fractional_digit_count().max(0);
            Long::Finite(number, scale)
        }
        _ => Long::Damaged,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_scales_and_every_digit() {
        let (nines, twice) = ("9".repeat(38), format!("1{}8", "9".repeat(37)));
        let (nines, twice) = (nines.as_str(), twice.as_str());
        let tiny = format!("0.{}1", "0".repeat(40));
        let (tiny, above_one) = (tiny.as_str(), tiny.replacen('0', "1", 1));
        for (values, expected) in [
            (["1.50", "1.5"], ["3.00", "1.5", "1.50"]),
            (["-0.05", "0.050"], ["0.000", "-0.05", "0.050"]),
            ([nines, nines], [twice, nines, nines]),
            (["1", tiny], [above_one.as_str(), tiny, "1"]),
            (["-Infinity", "2"], ["-Infinity", "-Infinity", "2"]),
            (["Infinity", "-Infinity"], ["NaN", "-Infinity", "Infinity"]),
            (["NaN", "Infinity"], ["NaN", "Infinity", "NaN"]),
            (["1", "1e999999999"], ["a damaged value"; 3]),
        ] {
            let found = [NumericPart::Sum, NumericPart::Min, NumericPart::Max].map(|part| {
                let mut state = None;
                values.iter().for_each(|text| part.add(&mut state, Numeric::parse(text)));
                state.unwrap().to_text()
            });
            assert_eq!(found, expected, "{values:?}");
        }
    }
}
