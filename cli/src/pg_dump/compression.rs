//! Decodes one column of a batch of TimescaleDB, as a dump has it: Base64 of its form for clients.
//!
//! The first byte names the algorithm. Numbers are big-endian. All algorithms build on a list of
//! integers in Simple-8b with runs. Damaged input gives an error, and takes limited memory.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::values::{Input, Type, damaged};

/// TimescaleDB's own limit.
pub(super) const BATCH_ROWS_MAX: usize = 32_767;
/// The most text of one column of a batch. PostgreSQL's limit for its stored form is 1 GiB.
const COLUMN_BYTES_MAX: usize = 256 << 20;
/// For each selector of Simple-8b, the bits of a value. 0 is unused, and 15 is a run.
const SELECTOR_BITS: [u32; 15] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 10, 12, 16, 21, 32, 64];
const RUN_VALUE_BITS: u32 = 36;

/// The values of a column as text, and for each row the place of its value.
#[derive(Default)]
pub(super) struct Decoded {
    texts: Vec<String>,
    places: Vec<Option<usize>>,
}

/// Bits that are read from the lowest of each word upwards.
struct Bits {
    words: Vec<u64>,
    position: usize,
}

impl Decoded {
    /// Decodes a column of a batch that has so many rows.
    pub(super) fn of(encoded: &[u8], of: &Type, rows_count: usize) -> Result<Self, String> {
        let bytes = STANDARD.decode(encoded).map_err(|_| damaged())?;
        let input = &mut Input(&bytes);
        let words = |(words, nulls): (Vec<u64>, _)| {
            let texts = words.into_iter().map(|word| of.text_of_word(word));
            Self::spread(texts.collect::<Result<_, _>>()?, None, nulls)
        };
        let decoded = match input.u8()? {
            1 => {
                let _has_nulls = input.u8()?;
                skip_type_name(input)?;
                let (texts, nulls) = array(input, of)?;
                Self::spread(texts, None, nulls)?
            }
            2 => dictionary(input, of)?,
            3 => words(gorilla(input)?)?,
            4 => words(delta_of_delta(input)?)?,
            5 => booleans(input, of)?,
            6 => Self { texts: Vec::new(), places: vec![None; rows_count] },
            7 => uuids(input, of)?,
            other => return Err(format!("its algorithm of compression, {other}, is unknown")),
        };
        if decoded.places.len() == rows_count && input.0.is_empty() {
            Ok(decoded)
        } else {
            Err(damaged())
        }
    }

    pub(super) fn get(&self, row: usize) -> Option<&str> {
        self.texts.get((*self.places.get(row)?)?).map(String::as_str)
    }

    /// Gives texts, in their order or by `indexes`, to the rows that `nulls` does not mark.
    fn spread(
        texts: Vec<String>,
        indexes: Option<Vec<u64>>,
        nulls: Option<Vec<u64>>,
    ) -> Result<Self, String> {
        let indexes = indexes.unwrap_or_else(|| (0..texts.len() as u64).collect());
        let nulls = nulls.unwrap_or_else(|| vec![0; indexes.len()]);
        let mut indexes = indexes.into_iter();
        let place = |is_null: u64| {
            if is_null != 0 {
                return Ok(None);
            }
            let index = indexes.next().filter(|index| *index < texts.len() as u64);
            index.map(|index| Some(index as usize)).ok_or_else(damaged)
        };
        let places = nulls.into_iter().map(place).collect::<Result<_, _>>()?;
        if indexes.next().is_none() { Ok(Self { texts, places }) } else { Err(damaged()) }
    }
}

impl Bits {
    fn read(input: &mut Input<'_>) -> Result<Self, String> {
        let (words_count, _bits_in_last) = (input.u32()?, input.u8()?);
        Ok(Self { words: words(input, words_count as usize)?, position: 0 })
    }

    /// Takes up to 64 bits.
    fn take(&mut self, count: u32) -> Result<u64, String> {
        let end = self.position + count as usize;
        if end > self.words.len() * 64 {
            return Err(damaged());
        }
        let word = |at: usize| u128::from(self.words.get(at).copied().unwrap_or_default());
        let pair = word(self.position / 64) | (word(self.position / 64 + 1) << 64);
        let value = (pair >> (self.position % 64)) & ((1 << count) - 1);
        self.position = end;
        Ok(value as u64)
    }
}

fn words(input: &mut Input<'_>, count: usize) -> Result<Vec<u64>, String> {
    (0..count).map(|_| input.u64()).collect()
}

/// Reads a list in Simple-8b: two counts, a selector of four bits for each block, and the blocks.
fn integers(input: &mut Input<'_>) -> Result<Vec<u64>, String> {
    let (count, blocks_count) = (input.u32()? as usize, input.u32()? as usize);
    if count > BATCH_ROWS_MAX {
        return Err(damaged());
    }
    let mut selectors = Bits { words: words(input, blocks_count.div_ceil(16))?, position: 0 };
    let mut values = Vec::with_capacity(count);
    for block in words(input, blocks_count)? {
        // The last block may be padded.
        let room = count - values.len();
        match SELECTOR_BITS.get(selectors.take(4)? as usize) {
            Some(0) => return Err(damaged()),
            Some(&bits) => {
                let value = |at: u32| (block >> (at * bits)) & (u64::MAX >> (64 - bits));
                values.extend((0..64 / bits).map(value).take(room));
            }
            None => {
                let (value, run) = (block & ((1 << RUN_VALUE_BITS) - 1), block >> RUN_VALUE_BITS);
                values.extend(std::iter::repeat_n(value, room.min(run as usize)));
            }
        }
    }
    if values.len() == count { Ok(values) } else { Err(damaged()) }
}

fn integers_if(flag: u8, input: &mut Input<'_>) -> Result<Option<Vec<u64>>, String> {
    (flag != 0).then(|| integers(input)).transpose()
}

/// The schema and the name of the type, which the table's definition has too.
fn skip_type_name(input: &mut Input<'_>) -> Result<(), String> {
    input.until_zero().and_then(|_| input.until_zero()).map(drop)
}

/// Returns the values that are not NULL, and the marks of those that are.
fn array(input: &mut Input<'_>, of: &Type) -> Result<(Vec<String>, Option<Vec<u64>>), String> {
    let nulls = integers_if(input.u8()?, input)?;
    let (is_binary, count) = (input.u8()? != 0, input.u32()? as usize);
    if count > BATCH_ROWS_MAX {
        return Err(damaged());
    }
    let (mut texts, mut bytes) = (Vec::new(), 0);
    for _ in 0..count {
        let text = match is_binary {
            true => of.text(input.sized()?.ok_or_else(damaged)?)?,
            false => Type::Text.text(input.until_zero()?)?,
        };
        bytes += text.len();
        if bytes > COLUMN_BYTES_MAX {
            return Err(format!("its values exceed {} MiB", COLUMN_BYTES_MAX >> 20));
        }
        texts.push(text);
    }
    Ok((texts, nulls))
}

fn dictionary(input: &mut Input<'_>, of: &Type) -> Result<Decoded, String> {
    let has_nulls = input.u8()?;
    skip_type_name(input)?;
    let (indexes, nulls) = (integers(input)?, integers_if(has_nulls, input)?);
    Decoded::spread(array(input, of)?.0, Some(indexes), nulls)
}

/// Each value is the one before it with some bits turned, whose place is given only when it changes.
fn gorilla(input: &mut Input<'_>) -> Result<(Vec<u64>, Option<Vec<u64>>), String> {
    let (has_nulls, last) = (input.u8()?, input.u64()?);
    let (differs, mut moves) = (integers(input)?, integers(input)?.into_iter());
    let (mut leading_zeros, mut widths) = (Bits::read(input)?, integers(input)?.into_iter());
    let mut turned = Bits::read(input)?;
    let (mut values, mut value, mut width, mut shift) = (Vec::new(), 0, 0, 0);
    for differs in differs {
        if differs != 0 {
            if moves.next().ok_or_else(damaged)? != 0 {
                width = widths
                    .next()
                    .and_then(|width| u32::try_from(width).ok())
                    .ok_or_else(damaged)?;
                shift =
                    (64 - leading_zeros.take(6)? as u32).checked_sub(width).ok_or_else(damaged)?;
            }
            value ^= turned.take(width)?.unbounded_shl(shift);
        }
        values.push(value);
    }
    if value == last { Ok((values, integers_if(has_nulls, input)?)) } else { Err(damaged()) }
}

/// Each number is the change of the difference between values, with its sign in the lowest bit.
fn delta_of_delta(input: &mut Input<'_>) -> Result<(Vec<u64>, Option<Vec<u64>>), String> {
    let (has_nulls, last, _last_delta) = (input.u8()?, input.u64()?, input.u64()?);
    let (mut values, mut value, mut delta) = (integers(input)?, 0_u64, 0_u64);
    for number in &mut values {
        delta = delta.wrapping_add((*number >> 1) ^ (*number & 1).wrapping_neg());
        value = value.wrapping_add(delta);
        *number = value;
    }
    if value == last { Ok((values, integers_if(has_nulls, input)?)) } else { Err(damaged()) }
}

/// Unlike the others, it has a value for each NULL too, and marks the rows that are not NULL.
fn booleans(input: &mut Input<'_>, of: &Type) -> Result<Decoded, String> {
    let (has_nulls, values) = (input.u8()?, integers(input)?);
    let valid = integers_if(has_nulls, input)?.unwrap_or_else(|| vec![1; values.len()]);
    if valid.len() != values.len() {
        return Err(damaged());
    }
    let place = |(value, valid): (u64, u64)| (valid != 0).then_some(usize::from(value != 0));
    let places = values.into_iter().zip(valid).map(place).collect();
    Ok(Decoded { texts: vec![of.text(&[0])?, of.text(&[1])?], places })
}

/// The first halves are integers that grow with time. The second ones are words of a little-endian server.
fn uuids(input: &mut Input<'_>, of: &Type) -> Result<Decoded, String> {
    let (variant, _counts) = (input.u8()?, input.array::<10>()?);
    if variant != 0 {
        return Err(format!("its algorithm for UUIDs, {variant}, is unknown"));
    }
    let (halves, nulls) = delta_of_delta(input)?;
    let text =
        |first: u64| of.text([first.to_be_bytes(), input.u64()?.to_le_bytes()].as_flattened());
    Decoded::spread(halves.into_iter().map(text).collect::<Result<_, _>>()?, None, nulls)
}
