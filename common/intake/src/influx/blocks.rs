//! Decodes a block of a TSM file: checksum, type, timestamps, values.
//!
//! | values             | encodings, in the high four bits of the first byte                |
//! |--------------------|-------------------------------------------------------------------|
//! | timestamps         | 0 plain deltas, 1 Simple-8b of scaled deltas, 2 one repeated delta |
//! | integers, unsigned | the same three, with zigzag deltas                                |
//! | floats             | 1 XOR with the value before, as in the Gorilla paper              |
//! | booleans           | 1 one bit each                                                    |
//! | strings            | 1 Snappy                                                          |

use model::ValueType;

use super::cursor::{Cursor, Decoded, unsnap};
use super::field::{FieldValues, Value};

/// The most values of a block. InfluxDB writes 1,000.
const VALUES_MAX: usize = 1 << 20;
/// The NaN that ends the floats of a block.
const END_OF_FLOATS: u64 = 0x7ff8_0000_0000_0001;
/// How many values a word of Simple-8b holds, and their bits, by its highest four bits. Values of no bits are 1.
const SIMPLE_8B: [(u32, u32); 16] = [
    (240, 0),
    (120, 0),
    (60, 1),
    (30, 2),
    (20, 3),
    (15, 4),
    (12, 5),
    (10, 6),
    (8, 7),
    (7, 8),
    (6, 10),
    (5, 12),
    (4, 15),
    (3, 20),
    (2, 30),
    (1, 60),
];

const UNKNOWN_ENCODING: &str = "a block has an unknown encoding";
const TOO_MANY: &str = "a block has too many values";

/// Returns the type that a code of a block or an index entry stands for.
pub(super) fn value_type(code: u8) -> Decoded<ValueType> {
    let types = [ValueType::F64, ValueType::I64, ValueType::Bool, ValueType::Str, ValueType::U64];
    types.get(usize::from(code)).copied().ok_or("a value has an unknown type")
}

pub(super) fn decode(block: &[u8]) -> Decoded<FieldValues> {
    let mut block = Cursor(block);
    if block.u32()? != crc32fast::hash(block.0) {
        return Err("a block has a wrong checksum");
    }
    let mut field = FieldValues::new(value_type(block.u8()?)?);
    let times = block.counted()?;
    field.times = timestamps(Cursor(times))?;
    let encoding = block.u8()? >> 4;
    match (field.value_type, encoding) {
        (ValueType::I64 | ValueType::U64, _) => field.words = integers(encoding, block)?,
        (ValueType::F64, 1) => field.words = floats(block.0, field.len())?,
        (ValueType::Bool, 1) => field.words = booleans(block)?,
        (ValueType::Str, 1) => strings(block.0, &mut field)?,
        _ => return Err(UNKNOWN_ENCODING),
    }
    if field.words.len() != field.times.len() {
        return Err("a block has not as many values as timestamps");
    }
    Ok(field)
}

fn timestamps(mut bytes: Cursor<'_>) -> Decoded<Vec<i64>> {
    let first_byte = bytes.u8()?;
    let (encoding, scale) = (first_byte >> 4, 10_u64.pow((first_byte & 0xf).into()));
    let mut deltas = deltas(encoding, bytes, 0)?.into_iter();
    let mut time = deltas.next().ok_or("a block has no timestamps")?;
    let mut times = Vec::with_capacity(deltas.len() + 1);
    times.push(time.cast_signed());
    times.extend(deltas.map(|delta| {
        time = time.wrapping_add(delta.wrapping_mul(scale));
        time.cast_signed()
    }));
    Ok(times)
}

fn integers(encoding: u8, bytes: Cursor<'_>) -> Decoded<Vec<u64>> {
    let mut words = deltas(encoding, bytes, 1)?;
    let mut value = 0_u64;
    for word in &mut words {
        value = value.wrapping_add((*word >> 1) ^ (*word & 1).wrapping_neg());
        *word = value;
    }
    Ok(words)
}

/// Returns the first value and the deltas. The count of a run leaves out `uncounted` values.
fn deltas(encoding: u8, mut bytes: Cursor<'_>, uncounted: u64) -> Decoded<Vec<u64>> {
    let mut words = vec![bytes.u64()?];
    if encoding == 2 {
        let (delta, count) = (bytes.varint()?, bytes.varint()?.saturating_add(uncounted));
        let count = usize::try_from(count).ok().filter(|count| *count <= VALUES_MAX);
        words.resize(count.ok_or(TOO_MANY)?, delta);
        return Ok(words);
    }
    while !bytes.is_empty() {
        let word = bytes.u64()?;
        match (encoding, SIMPLE_8B[(word >> 60) as usize]) {
            (0, _) => words.push(word),
            (1, (count, 0)) => words.extend((0..count).map(|_| 1)),
            (1, (count, bits)) => {
                words.extend((0..count).map(|at| (word >> (at * bits)) & ((1 << bits) - 1)));
            }
            _ => return Err(UNKNOWN_ENCODING),
        }
        if words.len() > VALUES_MAX {
            return Err(TOO_MANY);
        }
    }
    Ok(words)
}

/// Reads at most one value more than `expected`.
fn floats(bytes: &[u8], expected: usize) -> Decoded<Vec<u64>> {
    let mut bits = Bits { bytes, held: 0, held_count: 0 };
    let mut words = Vec::with_capacity(expected);
    let (mut value, mut width, mut trailing) = (bits.take(64)?, 64, 0);
    while value != END_OF_FLOATS && words.len() <= expected {
        words.push(value);
        if bits.take(1)? == 0 {
            continue;
        }
        if bits.take(1)? == 1 {
            let leading = bits.take(5)? as u32;
            // Six bits cannot say 64.
            width = Some(bits.take(6)? as u32).filter(|width| *width > 0).unwrap_or(64);
            trailing = 64_u32.checked_sub(leading + width).ok_or("a float is too wide")?;
        }
        value ^= bits.take(width)? << trailing;
    }
    Ok(words)
}

fn booleans(mut bytes: Cursor<'_>) -> Decoded<Vec<u64>> {
    let count = usize::try_from(bytes.varint()?).ok().filter(|count| *count <= VALUES_MAX);
    let bits =
        bytes.0.iter().flat_map(|byte| (0..8).rev().map(move |at| u64::from(byte >> at & 1)));
    Ok(bits.take(count.ok_or(TOO_MANY)?).collect())
}

fn strings(packed: &[u8], field: &mut FieldValues) -> Decoded<()> {
    let bytes = unsnap(packed)?;
    let mut bytes = Cursor(&bytes);
    while !bytes.is_empty() && field.words.len() <= field.times.len() {
        field.push_value(Value::Text(bytes.counted()?));
    }
    Ok(())
}

/// Reads bits, the highest of each byte first.
struct Bits<'a> {
    bytes: &'a [u8],
    /// The lowest `held_count` bits are unread.
    held: u128,
    held_count: u32,
}

impl Bits<'_> {
    /// Takes 1 to 64 bits.
    fn take(&mut self, count: u32) -> Decoded<u64> {
        while self.held_count < count {
            let (more, more_count, rest) = match (self.bytes.split_first_chunk(), self.bytes) {
                (Some((word, rest)), _) => (u64::from_be_bytes(*word), 64, rest),
                (None, [byte, rest @ ..]) => (u64::from(*byte), 8, rest),
                (None, []) => return Err("the floats of a block end too early"),
            };
            self.held = self.held << more_count | u128::from(more);
            self.held_count += more_count;
            self.bytes = rest;
        }
        self.held_count -= count;
        Ok((self.held >> self.held_count) as u64 & (u64::MAX >> (64 - count)))
    }
}
