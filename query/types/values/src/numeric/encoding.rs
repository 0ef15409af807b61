//! A free numeric as bytes: its key, then its scale.
//!
//! Invariant: keys sort as their values do, equal values have equal keys, and no key begins with another.
// FORMAT: docs/formats/ordinary.md, v2

use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, Signed, ToPrimitive, Zero};

use super::{Numeric, SCALE_MAX, WHOLE_DIGITS_MAX};

const NEGATIVE_INFINITY: u8 = 0;
const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;
const INFINITY: u8 = 4;
const NAN: u8 = 5;
const SCALE_BYTES: usize = 2;
/// The digits that always fit into 128 bits.
const SHORT_DIGITS_MAX: usize = 38;

/// Returns the key within the bytes of a value.
pub(super) fn key(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().saturating_sub(SCALE_BYTES)]
}

pub(super) fn encode(value: &Numeric, out: &mut Vec<u8>) {
    match value {
        Numeric::NegativeInfinity => out.push(NEGATIVE_INFINITY),
        Numeric::Infinity => out.push(INFINITY),
        Numeric::NaN => out.push(NAN),
        Numeric::Finite(number) if number.is_zero() => out.push(ZERO),
        Numeric::Finite(number) => {
            let (digits, scale) = number.as_bigint_and_scale();
            let size = digits.magnitude();
            let text = size.to_u128().map_or_else(|| size.to_string(), |short| short.to_string());
            let (class, mask) = if digits.is_negative() { (NEGATIVE, 0xFF) } else { (POSITIVE, 0) };
            let exponent = ((text.len() as i64 - scale) as i32 ^ i32::MIN).to_be_bytes();
            let bytes = exponent.into_iter().chain(text.trim_end_matches('0').bytes()).chain([0]);
            out.push(class);
            out.extend(bytes.map(|byte| byte ^ mask));
        }
    }
    out.extend((value.finite().map_or(0, BigDecimal::fractional_digit_count) as u16).to_be_bytes());
}

/// Returns `None` for bytes that are no value.
pub(super) fn decode(bytes: &[u8]) -> Option<Numeric> {
    let (key, scale) = bytes.split_last_chunk::<SCALE_BYTES>()?;
    let scale = Some(i64::from(u16::from_be_bytes(*scale))).filter(|scale| *scale <= SCALE_MAX)?;
    let (mask, rest) = match key {
        [NEGATIVE_INFINITY] => return Some(Numeric::NegativeInfinity),
        [INFINITY] => return Some(Numeric::Infinity),
        [NAN] => return Some(Numeric::NaN),
        [ZERO] => return Some(Numeric::Finite(BigDecimal::new(BigInt::ZERO, scale))),
        [NEGATIVE, rest @ .., 0xFF] => (0xFF, rest),
        [POSITIVE, rest @ .., 0] => (0, rest),
        _ => return None,
    };
    let (exponent, text) = rest.split_first_chunk::<4>()?;
    let exponent = i64::from(i32::from_be_bytes(exponent.map(|byte| byte ^ mask)) ^ i32::MIN);
    let count = usize::try_from(exponent + scale).ok().filter(|count| *count >= text.len())?;
    if exponent > WHOLE_DIGITS_MAX || !text.iter().all(|byte| (byte ^ mask).is_ascii_digit()) {
        return None;
    }
    let (digits, zeros) =
        (text.iter().map(|byte| (byte ^ mask) - b'0'), (count - text.len()) as u32);
    let size = if count <= SHORT_DIGITS_MAX {
        BigInt::from(digits.fold(0, |all, digit| all * 10 + u128::from(digit)) * 10_u128.pow(zeros))
    } else {
        BigInt::from_radix_be(Sign::Plus, &digits.collect::<Vec<_>>(), 10)?
            * BigInt::from(10).pow(zeros)
    };
    Some(Numeric::Finite(BigDecimal::new(if mask == 0 { size } else { -size }, scale)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        encode(&Numeric::parse(text).unwrap(), &mut out);
        out
    }

    #[test]
    fn stored_bytes_keep_their_meaning() {
        assert_eq!(bytes("1.50"), [3, 128, 0, 0, 1, b'1', b'5', 0, 0, 2]);
        assert_eq!(bytes("-20"), [1, 127, 255, 255, 253, !b'2', 255, 0, 0]);
        assert_eq!(bytes("0.0"), [2, 0, 1]);
    }

    #[test]
    fn keys_ascend_with_their_values_and_values_come_back() {
        let all =
            ["-Infinity", "-10", "-1.55", "-1.50", "0.00", "0.01", "1", "1.1", "Infinity", "NaN"];
        assert!(all.windows(2).all(|pair| key(&bytes(pair[0])) < key(&bytes(pair[1]))));
        assert!(all.iter().all(|text| decode(&bytes(text)).unwrap().to_string() == *text));
    }
}
