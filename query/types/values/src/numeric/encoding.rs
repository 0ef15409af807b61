//! A free numeric as bytes: its key, then its scale.
//!
//! Invariant: keys sort as their values do, equal values have equal keys, and no key begins with another.
// FORMAT: docs/formats/ordinary.md, v2

use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, Signed, ToPrimitive, Zero};

use super::short::{DIGITS_MAX, Short, count_digits, word_power};
use super::{Numeric, SCALE_MAX, WHOLE_DIGITS_MAX};

const NEGATIVE_INFINITY: u8 = 0;
const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;
const INFINITY: u8 = 4;
const NAN: u8 = 5;
const SCALE_BYTES: usize = 2;
/// Begins a value of `Layout::Words`. Such values are never stored or compared.
const WORDS: u8 = 0xFF;
pub(super) const WORDS_BYTES: usize = 18;
/// The least number of nine digits.
const CHUNK: u64 = 100_000_000;
/// The bytes of a number beside its digits: class, exponent, end of the key, and scale.
const FRAME_BYTES: usize = 8;
const EACH_BYTE: u64 = u64::from_le_bytes([1; 8]);
const ZEROS: u64 = EACH_BYTE * b'0' as u64;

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
    let size = if count <= DIGITS_MAX {
        BigInt::from(digits.fold(0, |all, digit| all * 10 + u128::from(digit)) * 10_u128.pow(zeros))
    } else {
        BigInt::from_radix_be(Sign::Plus, &digits.collect::<Vec<_>>(), 10)?
            * BigInt::from(10).pow(zeros)
    };
    Some(Numeric::Finite(BigDecimal::new(if mask == 0 { size } else { -size }, scale)))
}

/// Writes what [`encode`] does. Up to eight digits take one store, and no branch that depends on them.
#[inline]
pub(super) fn encode_short(value: Short, out: &mut Vec<u8>) {
    let size = value.digits.unsigned_abs();
    if !(1..u128::from(CHUNK)).contains(&size) {
        return encode_chunks(value, out);
    }
    let (lanes, mask) = (spread(size as u64), (value.digits >> 127) as u64);
    let zeros_before = lanes.trailing_zeros() / 8;
    let (lanes, count) = (lanes >> (8 * zeros_before), 8 - zeros_before as i32);
    let unused_bits = lanes.leading_zeros() & !7;
    let text = ((lanes ^ ZEROS ^ mask) << unused_bits) >> unused_bits;
    let class = u64::from(POSITIVE) ^ (mask & u64::from(POSITIVE ^ NEGATIVE));
    let exponent = ((count - value.scale) ^ i32::MIN ^ mask as i32).swap_bytes().cast_unsigned();
    let end = u128::from((mask & 0xFF) | (u64::from(value.scale as u8) << 16));
    let body = u128::from(text) | (end << (64 - unused_bits));
    let all = u128::from(class | (u64::from(exponent) << 8)) | (body << 40);
    let len = out.len() + FRAME_BYTES + 8 - unused_bits as usize / 8;
    out.extend_from_slice(&all.to_le_bytes());
    out.truncate(len);
}

/// Writes any short value, eight digits at a time.
fn encode_chunks(value: Short, out: &mut Vec<u8>) {
    let (mut size, scale) = (value.digits.unsigned_abs(), value.scale as u8);
    if size == 0 {
        return out.extend_from_slice(&[ZERO, 0, scale]);
    }
    let count = count_digits(size);
    let (mut chunks, mut chunk_count) = ([0; DIGITS_MAX.div_ceil(8)], 0);
    while size > 0 {
        let above = u64::try_from(size)
            .map_or_else(|_| size / u128::from(CHUNK), |size| (size / CHUNK).into());
        chunks[chunk_count] = spread((size - above * u128::from(CHUNK)) as u64);
        (size, chunk_count) = (above, chunk_count + 1);
    }
    let (class, mask) = if value.digits < 0 { (NEGATIVE, 0xFF) } else { (POSITIVE, 0) };
    out.push(class);
    let exponent = (count - value.scale) ^ i32::MIN ^ i32::from_be_bytes([mask; 4]);
    out.extend_from_slice(&exponent.to_be_bytes());
    let (mut end, mut zeros_before) = (0, 8 * chunk_count - count as usize);
    for chunk in chunks[..chunk_count].iter().rev() {
        let digits = chunk >> (8 * zeros_before);
        out.extend_from_slice(&(digits ^ u64::from_le_bytes([b'0' ^ mask; 8])).to_le_bytes());
        if digits != 0 {
            end = out.len() - digits.leading_zeros() as usize / 8;
        }
        out.truncate(out.len() - std::mem::take(&mut zeros_before));
    }
    out.truncate(end);
    out.extend_from_slice(&[mask, 0, scale]);
}

/// Gives each of eight decimal digits a byte, the first one the lowest. Each step divides all
/// lanes at once, by multiplying with a reciprocal.
#[inline]
fn spread(number: u64) -> u64 {
    let fours = (number / 10_000) | ((number % 10_000) << 32);
    let hundreds = ((fours * 5_243) >> 19) & 0x0000_007F_0000_007F;
    let twos = hundreds | ((fours - hundreds * 100) << 16);
    let tens = ((twos * 103) >> 10) & 0x000F_000F_000F_000F;
    tens | ((twos - tens * 10) << 8)
}

/// Reads what [`decode`] does, if that is short.
#[inline]
pub(super) fn decode_short(bytes: &[u8]) -> Option<Short> {
    decode_at_once(bytes).or_else(|| decode_digits(bytes))
}

/// Reads one to eight digits without a loop, whose length the processor would mispredict.
#[inline(always)]
fn decode_at_once(bytes: &[u8]) -> Option<Short> {
    let count = bytes.len().checked_sub(FRAME_BYTES).filter(|count| (1..=8).contains(count))?;
    let first = u64::from_le_bytes(*bytes.first_chunk()?);
    let last = u64::from_le_bytes(*bytes.last_chunk()?);
    let class = first as u8;
    let mask = u64::from(class == NEGATIVE).wrapping_neg();
    let all = u128::from(first) | (u128::from(last) << (8 * count));
    let lanes = ((all >> 40) as u64 ^ mask ^ ZEROS) << (64 - 8 * count);
    let above_nine = (lanes | lanes.wrapping_add(6 * EACH_BYTE)) & (0xF0 * EACH_BYTE);
    let other_end = ((last >> 40) & 0xFFFF) ^ (mask & 0xFF);
    if above_nine | other_end | u64::from((class | (POSITIVE ^ NEGATIVE)) ^ POSITIVE) != 0 {
        return None;
    }
    let twos = (lanes * 10 + (lanes >> 8)) & 0x00FF_00FF_00FF_00FF;
    let fours = (twos * 100 + (twos >> 16)) & 0x0000_FFFF_0000_FFFF;
    let size = (fours & 0xFFFF) * 10_000 + (fours >> 32);
    let (exponent, scale) =
        (((first >> 8) as i32 ^ mask as i32).swap_bytes() ^ i32::MIN, last >> 56);
    let power = word_power(i64::from(exponent) + scale as i64 - count as i64)?;
    let digits = (size ^ mask).wrapping_sub(mask).cast_signed();
    Some(Short { digits: i128::from(digits) * i128::from(power), scale: scale as i32 })
}

fn decode_digits(bytes: &[u8]) -> Option<Short> {
    const WORD_DIGITS: u32 = u64::MAX.ilog10();
    let (mask, rest, scale) = match bytes {
        [ZERO, 0, scale] => return Short::new(0, (*scale).into()),
        [NEGATIVE, rest @ .., 0xFF, 0, scale] => (0xFF, rest, i32::from(*scale)),
        [POSITIVE, rest @ .., 0, 0, scale] => (0, rest, i32::from(*scale)),
        _ => return None,
    };
    let (exponent, text) = rest.split_first_chunk().filter(|(_, text)| text.len() <= DIGITS_MAX)?;
    let exponent = i32::from_be_bytes(*exponent) ^ i32::from_be_bytes([mask; 4]) ^ i32::MIN;
    let word = |text: &[u8]| {
        text.iter().try_fold(0, |all, byte| {
            let digit = byte ^ mask ^ b'0';
            (digit < 10).then(|| all * 10 + u64::from(digit))
        })
    };
    let (high, low) = text.split_at(text.len().saturating_sub(WORD_DIGITS as usize));
    let size =
        u128::from(word(high)?) * const { 10_u128.pow(WORD_DIGITS) } + u128::from(word(low)?);
    let places = text.len() as i32 - i32::from(i16::try_from(exponent).ok()?);
    Short::new(Short::signed(size, mask != 0, places)?.padded(scale)?, scale)
}

#[inline]
pub(super) fn encode_words(value: Short, out: &mut Vec<u8>) {
    out.extend_from_slice(&[WORDS, value.scale as u8]);
    out.extend_from_slice(&value.digits.to_le_bytes());
}

#[inline]
pub(super) fn decode_words(bytes: &[u8]) -> Option<Short> {
    let [WORDS, scale, digits @ ..] = bytes else { return None };
    Short::new(i128::from_le_bytes(digits.try_into().ok()?), (*scale).into())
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
    fn short_values_have_the_bytes_of_long_ones() {
        let powers = [2_i128, 7, 10].map(|base| (0..127).filter_map(move |n| base.checked_pow(n)));
        let near = powers.into_iter().flatten().flat_map(|one| [one - 1, one, one + 1, -one]);
        for digits in near.chain((0..10_000).map(|four| four * 10_001)) {
            for value in [0, 3, 255].into_iter().filter_map(|scale| Short::new(digits, scale)) {
                let (mut short, mut long) = (Vec::new(), Vec::new());
                encode_short(value, &mut short);
                encode(&value.into(), &mut long);
                assert_eq!(short, long, "{value:?}");
                let read = decode_short(&long).unwrap();
                assert_eq!((read.digits, read.scale), (digits, value.scale));
            }
        }
    }

    #[test]
    fn keys_ascend_with_their_values_and_values_come_back() {
        let all =
            ["-Infinity", "-10", "-1.55", "-1.50", "0.00", "0.01", "1", "1.1", "Infinity", "NaN"];
        assert!(all.windows(2).all(|pair| key(&bytes(pair[0])) < key(&bytes(pair[1]))));
        assert!(all.iter().all(|text| decode(&bytes(text)).unwrap().to_string() == *text));
    }
}
