//! Whole numbers as the steps between neighbours, in vectors that can be decoded without the others.
//!
//! The high bits of a step are a symbol of `entropy`. Its low bits are noise, and stored as they are. Steps that are
//! far from the others, such as those from one series to the next, are listed apart.

use std::ops::Range;

use model::wire::{Decoded, Reader, Write, malformed};

use crate::entropy::{BitWriter, Decoder, Encoder, PADDING_BYTES, SYMBOLS_MAX, Weights, bits_at};
use crate::vectors::take_lens;

/// Steps that are looked at to choose the range of the symbols.
const SAMPLE_STEPS: usize = 256;
/// This part of the sample is left out at each end.
const TAIL_SHARE: usize = 100;
/// A symbol that is rarer than one in so many costs less in the list of outliers.
const RARE_SHARE: usize = 2_048;
const LOW_BITS_MAX: u32 = 48;

/// How steps become symbols: `(step - smallest) >> low_bits`.
#[derive(Clone, Copy)]
struct Split {
    smallest: i64,
    low_bits: u32,
}

/// What the vectors of a page share.
struct PageEncoder {
    split: Split,
    /// How often each symbol occurs; 0 for those of outliers.
    counts: Vec<usize>,
    /// What stands in the place of an outlier.
    commonest: u8,
    symbols: Encoder,
}

fn steps(numbers: &[i64]) -> impl Iterator<Item = i64> {
    numbers
        .iter()
        .zip(numbers.get(1..).unwrap_or_default())
        .map(|(one, next)| next.wrapping_sub(*one))
}

fn put_signed(number: i64, out: &mut Vec<u8>) {
    out.put_varint(((number << 1) ^ (number >> 63)).cast_unsigned());
}

fn take_signed(reader: &mut Reader<'_>) -> Decoded<i64> {
    let number = reader.varint()?;
    Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

impl Split {
    /// Covers twice the range that nearly all of a sample lies in; `None` if that is too wide.
    fn of(numbers: &[i64]) -> Option<Self> {
        // An odd distance meets all phases of a short period.
        let mut sample: Vec<i64> =
            steps(numbers).step_by((numbers.len() / SAMPLE_STEPS) | 1).collect();
        sample.sort_unstable();
        let tail = sample.len() / TAIL_SHARE;
        let (low, high) = (*sample.get(tail)?, *sample.get(sample.len() - 1 - tail)?);
        let wanted = low.abs_diff(high).checked_mul(2)?;
        let low_bits = (0..=LOW_BITS_MAX).find(|bits| wanted >> bits < SYMBOLS_MAX as u64)?;
        let smallest = low.midpoint(high).wrapping_sub((SYMBOLS_MAX as i64 / 2) << low_bits);
        Some(Self { smallest, low_bits })
    }

    fn offset(self, step: i64) -> u64 {
        step.wrapping_sub(self.smallest).cast_unsigned()
    }

    fn symbol(self, step: i64) -> usize {
        usize::try_from(self.offset(step) >> self.low_bits).unwrap_or(usize::MAX)
    }

    fn low_mask(self) -> u64 {
        (1 << self.low_bits) - 1
    }
}

/// Appends numbers, so many of each vector; `None` if they are too few or their steps too wide.
// FORMAT: docs/formats/tsm.md, v5
pub(crate) fn compress(numbers: &[i64], counts: &[usize], out: &mut Vec<u8>) -> Option<()> {
    let (page, weights) = PageEncoder::of(numbers)?;
    let (mut body, mut rest) = (Vec::new(), numbers);
    for count in counts {
        let (own, start) = (rest.split_off(..*count)?, body.len());
        page.put_vector(own, &mut body)?;
        out.put_varint((body.len() - start) as u64);
    }
    put_signed(page.split.smallest, out);
    out.put_u8(page.split.low_bits as u8);
    weights.put(out);
    out.extend_from_slice(&body);
    Some(())
}

impl PageEncoder {
    fn of(numbers: &[i64]) -> Option<(Self, Weights)> {
        let (mut split, mut counts) = (Split::of(numbers)?, [0; SYMBOLS_MAX]);
        for step in steps(numbers) {
            if let Some(count) = counts.get_mut(split.symbol(step)) {
                *count += 1;
            }
        }
        let counts = counts.map(|count| if count * RARE_SHARE < numbers.len() { 0 } else { count });
        let is_used = |count: &usize| *count > 0;
        let (first, last) = (counts.iter().position(is_used)?, counts.iter().rposition(is_used)?);
        split.smallest = split.smallest.wrapping_add((first as i64) << split.low_bits);
        let counts = counts.get(first..=last)?.to_vec();
        let (commonest, _) = (0..).zip(&counts).max_by_key(|(_, count)| **count)?;
        let weights = Weights::of(&counts)?;
        Some((Self { split, counts, commonest, symbols: Encoder::new(&weights) }, weights))
    }

    fn put_vector(&self, numbers: &[i64], out: &mut Vec<u8>) -> Option<()> {
        let Some(first) = numbers.first() else { return Some(()) };
        let (split, mut outliers) = (self.split, Vec::new());
        let symbol_of = |(at, step)| {
            let symbol = split.symbol(step);
            if self.counts.get(symbol).is_some_and(|count| *count > 0) {
                return symbol as u8;
            }
            outliers.push((at, step));
            self.commonest
        };
        let symbols: Vec<u8> = steps(numbers).enumerate().map(symbol_of).collect();
        put_signed(*first, out);
        out.put_varint(outliers.len() as u64);
        let mut previous = 0;
        for (at, step) in outliers {
            out.put_varint((at - std::mem::replace(&mut previous, at)) as u64);
            put_signed(step, out);
        }
        if split.low_bits > 0 {
            let mut writer = BitWriter::new(out);
            steps(numbers)
                .for_each(|step| writer.put(split.offset(step) & split.low_mask(), split.low_bits));
            writer.finish();
        }
        self.symbols.encode(&symbols, out)
    }
}

/// Reads the numbers of some vectors; `counts` says how many each vector has.
pub(crate) fn decompress(
    reader: &mut Reader<'_>,
    counts: &[usize],
    wanted: Range<usize>,
) -> Decoded<Vec<i64>> {
    let lens = take_lens(reader, counts)?;
    let split = Split { smallest: take_signed(reader)?, low_bits: reader.u8()?.into() };
    if split.low_bits > LOW_BITS_MAX {
        return malformed(format!("{} low bits", split.low_bits));
    }
    let lowest_step = |symbol: i64| split.smallest.wrapping_add(symbol << split.low_bits);
    let decoder = Decoder::new(&Weights::take(reader)?, lowest_step);
    let Some(wanted_counts) = counts.get(wanted.clone()) else {
        return malformed("no such vector");
    };
    let mut numbers = vec![0; wanted_counts.iter().sum()];
    let (mut left, mut padded) = (numbers.as_mut_slice(), Vec::new());
    for (vector, (count, len)) in counts.iter().zip(lens).enumerate() {
        let bytes = reader.take(len)?;
        if wanted.contains(&vector) {
            let (own, after) = std::mem::take(&mut left).split_at_mut(*count);
            padded.clear();
            padded.reserve(len + PADDING_BYTES);
            padded.extend_from_slice(bytes);
            padded.extend([0; PADDING_BYTES]);
            read_vector(&padded, split, &decoder, own)?;
            left = after;
        }
    }
    reader.finish()?;
    Ok(numbers)
}

fn read_vector(padded: &[u8], split: Split, decoder: &Decoder, out: &mut [i64]) -> Decoded<()> {
    let Some((first, rest)) = out.split_first_mut() else { return Ok(()) };
    let mut reader = Reader::new(padded);
    *first = take_signed(&mut reader)?;
    let outliers = (0..reader.count(2)?).map(|_| Ok((reader.varint()?, take_signed(&mut reader)?)));
    let outliers = outliers.collect::<Decoded<Vec<_>>>()?;
    let (bytes, low_bits) = (reader.take(reader.remaining())?, split.low_bits as usize);
    let Some(symbols) = bytes.get((rest.len() * low_bits).div_ceil(8)..) else {
        return malformed("fewer low bits than steps");
    };
    decoder.decode(symbols, rest)?;
    if low_bits > 0 {
        for (at, step) in rest.iter_mut().enumerate() {
            let low = bits_at(bytes, at * low_bits) & split.low_mask();
            *step = step.wrapping_add(low.cast_signed());
        }
    }
    let mut at = 0_usize;
    for (gap, step) in outliers {
        at = at.saturating_add(usize::try_from(gap).unwrap_or(usize::MAX));
        let Some(place) = rest.get_mut(at) else {
            return malformed("an outlier after the last step");
        };
        *place = step;
    }
    let mut number = *first;
    for place in rest {
        number = number.wrapping_add(*place);
        *place = number;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "a test stops where it is wrong")]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn walks_of_any_width_come_back_whole_and_by_vectors() {
        let (mut random, mut compressed) = (StdRng::seed_from_u64(1), 0);
        for round in 0..300 {
            let counts = (0..random.random_range(1..5))
                .map(|at| [1_024, 0, 1, 7, 500][(round + at * at) % 5]);
            let counts: Vec<usize> = counts.collect();
            let (width, drift) =
                ((1_i64 << (round % 60)) - 1, random.random::<i64>() >> random.random_range(8..64));
            let (mut number, jumps) = (random.random::<i64>(), [0.0, 0.002, 0.3][round % 3]);
            let walk = (0..counts.iter().sum()).map(|_: usize| {
                let step = drift + random.random_range(-width..=width);
                number = if random.random_bool(jumps / 40.0) {
                    random.random()
                } else {
                    number.wrapping_add(step)
                };
                number
            });
            let (numbers, mut bytes): (Vec<i64>, _) = (walk.collect(), Vec::new());
            if compress(&numbers, &counts, &mut bytes).is_none() {
                continue;
            }
            compressed += 1;
            let read = |wanted| decompress(&mut Reader::new(&bytes), &counts, wanted).unwrap();
            assert_eq!(read(0..counts.len()), numbers, "round {round}");
            assert_eq!(read(1..counts.len()), numbers[counts[0]..], "round {round}");
        }
        assert!(compressed > 180, "{compressed}");
    }
}
