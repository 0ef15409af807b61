//! Reads the stored texts of free numerics as 64-bit integers with a scale.
//!
//! A scan may hand such texts to `sum`, `avg` and the variances unconverted, in an array of the
//! free form. No other value of that form begins with a printable character.
//! Invariant: only those aggregates get texts.

use datafusion::arrow::array::{Array, ArrayRef, BinaryArray, StringArray};
use values::error::Result;
use values::numeric::arrays::from_bytes;
use values::numeric::columns::{Layout, NumericReader, build};
use values::numeric::{Numeric, Short};

/// So many digits always fit into 64 bits. Each scale of a [`Word`] is less.
pub(super) const DIGITS_MAX: usize = 18;
const EACH_BYTE: u64 = u64::from_le_bytes([1; 8]);

/// A number of at most [`DIGITS_MAX`] digits.
#[derive(Clone, Copy)]
pub(super) struct Word {
    pub(super) digits: i64,
    pub(super) scale: u32,
}

/// Returns stored texts for the aggregates of numerics, unless one of them is long.
pub fn unconverted(texts: &StringArray) -> Option<ArrayRef> {
    let longest = texts.offsets().lengths().max()?;
    (longest <= DIGITS_MAX).then(|| from_bytes(texts.clone().into()))
}

/// Converts stored texts to the free form.
pub(crate) fn converted(texts: &StringArray) -> Result<ArrayRef> {
    let (reader, bytes) = (NumericReader::new(texts)?, BinaryArray::from(texts.clone()));
    let short = |row| word(&bytes, row).map_or_else(|| reader.short(row), Word::short);
    build(texts.len(), Layout::Sortable, short, &mut |row| reader.value(row))
}

/// Returns the value of a row that is a text.
pub(super) fn value(values: &BinaryArray, row: usize) -> Option<Result<Numeric>> {
    let text = values.value(row);
    (values.is_valid(row) && text.first()?.is_ascii_graphic())
        .then(|| Numeric::parse(&String::from_utf8_lossy(text)))
}

/// Returns the value of a row that is the text of a short number.
#[inline(always)]
pub(super) fn word(values: &BinaryArray, row: usize) -> Option<Word> {
    let offsets = values.value_offsets();
    let (start, bytes) = (offsets[row] as usize, &values.value_data()[..offsets[row + 1] as usize]);
    let is_negative = *bytes.get(start)? == b'-';
    let text = &bytes[start + usize::from(is_negative)..];
    if !text.first()?.is_ascii_digit() || values.is_null(row) {
        return None;
    }
    let word = match bytes.last_chunk() {
        Some(last) if text.len() <= 8 => parse_at_once(*last, text.len())?,
        _ => parse(text)?,
    };
    Some(Word { digits: if is_negative { -word.digits } else { word.digits }, ..word })
}

impl Word {
    #[inline]
    pub(super) fn short(self) -> Option<Short> {
        Short::new(self.digits.into(), self.scale as i32)
    }
}

/// Reads the last `count` of eight bytes. A loop would mispredict the length of each text.
#[inline(always)]
fn parse_at_once(bytes: [u8; 8], count: usize) -> Option<Word> {
    const POINT: u64 = (b'.' ^ b'0') as u64;
    let zeros = EACH_BYTE * u64::from(b'0');
    let lanes = (u64::from_le_bytes(bytes) ^ zeros) & (u64::MAX << (64 - 8 * count));
    // The fifth bit tells a point from a digit.
    let point = (lanes >> 4) & EACH_BYTE;
    let (lanes, before) = (lanes ^ (point * POINT), point.saturating_sub(1));
    let above_nine = (lanes | lanes.wrapping_add(6 * EACH_BYTE)) & (0xF0 * EACH_BYTE);
    if above_nine | (point & before) | (lanes & (point * 0xFF)) != 0 {
        return None;
    }
    let ones = (lanes & !before) | ((lanes & before) << 8);
    let twos = (ones * 10 + (ones >> 8)) & 0x00FF_00FF_00FF_00FF;
    let fours = (twos * 100 + (twos >> 16)) & 0x0000_FFFF_0000_FFFF;
    let digits = (fours & 0xFFFF) * 10_000 + (fours >> 32);
    Some(Word { digits: digits as i64, scale: point.leading_zeros() / 8 % 8 })
}

fn parse(text: &[u8]) -> Option<Word> {
    if text.len() > DIGITS_MAX {
        return None;
    }
    let (mut digits, mut scale) = (0, None);
    for (at, byte) in text.iter().enumerate() {
        match byte {
            b'0'..=b'9' => digits = digits * 10 + i64::from(byte - b'0'),
            b'.' if scale.is_none() => scale = Some(text.len() - at - 1),
            _ => return None,
        }
    }
    Some(Word { digits, scale: scale.unwrap_or(0) as u32 })
}
