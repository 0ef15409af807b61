//! An entropy coder for few symbols: tabled asymmetric numeral systems (Duda, 2013) with 256 states.
//!
//! So small a table is built in less time than a vector takes to decode. Four states take turns, so that the
//! processor works on four symbols at once.

use model::wire::{Decoded, Reader, Write, malformed};

/// The most symbols of an alphabet.
pub(crate) const SYMBOLS_MAX: usize = 32;
const STATE_BITS: u32 = 8;
const STATES: usize = 1 << STATE_BITS;
const LANES: usize = 4;
/// About [`STATES`] over the golden ratio: its multiples mix the symbols evenly among the states.
const SPREAD: usize = 159;
/// The bytes that must follow the last bit that [`bits_at`] is asked for.
pub(crate) const PADDING_BYTES: usize = 8;
/// For each number of [`Weights::spread`]: the shift that makes a state of it. Some processors count leading zeros slowly.
const SHIFTS: [u8; 2 * STATES] = {
    let (mut shifts, mut number) = ([0; 2 * STATES], 1);
    while number < shifts.len() {
        #[allow(clippy::indexing_slicing, reason = "it runs when the program is compiled")]
        let shift = &mut shifts[number];
        *shift = (STATE_BITS - number.ilog2()) as u8;
        number += 1;
    }
    shifts
};

/// How many states each symbol has. They add up to [`STATES`].
pub(crate) struct Weights(Vec<usize>);

/// What a decoder does in a state.
#[derive(Clone, Copy, Default)]
struct Move {
    symbol: u8,
    /// The next state is `base` plus so many bits of the stream; `mask` selects them.
    bits: u8,
    mask: u8,
    base: u8,
}

pub(crate) struct Decoder {
    moves: [Move; STATES],
    /// What each symbol stands for.
    values: [i64; SYMBOLS_MAX],
}

pub(crate) struct Encoder {
    /// For each symbol: its weight, and where its states begin in `states`.
    symbols: Vec<(usize, usize)>,
    states: Vec<u8>,
}

/// Appends numbers of up to 56 bits, lowest bit first.
pub(crate) struct BitWriter<'a> {
    out: &'a mut Vec<u8>,
    held: u64,
    bits: u32,
}

impl<'a> BitWriter<'a> {
    pub(crate) fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out, held: 0, bits: 0 }
    }

    #[inline]
    pub(crate) fn put(&mut self, value: u64, bits: u32) {
        if self.bits + bits >= u64::BITS {
            let whole = self.bits / 8;
            self.out.extend(self.held.to_le_bytes().into_iter().take(whole as usize));
            self.held >>= whole * 8;
            self.bits %= 8;
        }
        self.held |= value << self.bits;
        self.bits += bits;
    }

    /// Fills the last byte with zeros.
    pub(crate) fn finish(self) {
        self.out.extend(self.held.to_le_bytes().into_iter().take(self.bits.div_ceil(8) as usize));
    }
}

/// Returns at least 57 bits from a position on; zeros past the end.
#[inline]
pub(crate) fn bits_at(padded: &[u8], position: usize) -> u64 {
    let word = padded.get(position / 8..position / 8 + 8).and_then(<[u8]>::first_chunk);
    word.map_or(0, |word| u64::from_le_bytes(*word)) >> (position % 8)
}

impl Weights {
    /// Shares the states out by how often each symbol occurs; `None` if none does.
    pub(crate) fn of(counts: &[usize]) -> Option<Self> {
        let total = Some(counts.iter().sum::<usize>()).filter(|total| *total > 0)?;
        let share = |count: &usize| ((count * STATES + total / 2) / total).max((*count).min(1));
        let mut weights: Vec<usize> = counts.iter().map(share).collect();
        loop {
            let sum: usize = weights.iter().sum();
            let largest = weights.iter_mut().max()?;
            match sum.cmp(&STATES) {
                std::cmp::Ordering::Less => *largest += 1,
                std::cmp::Ordering::Greater => *largest -= 1,
                std::cmp::Ordering::Equal => return Some(Self(weights)),
            }
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|weight| out.put_varint(*weight as u64));
    }

    /// Reads weights until all states are shared out.
    pub(crate) fn take(reader: &mut Reader<'_>) -> Decoded<Self> {
        let (mut weights, mut left) = (Vec::with_capacity(SYMBOLS_MAX), STATES);
        while left > 0 {
            let weight = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
            if weight > left || weights.len() == SYMBOLS_MAX {
                return malformed(format!("weights of symbols that do not add up to {STATES}"));
            }
            left -= weight;
            weights.push(weight);
        }
        Ok(Self(weights))
    }

    /// Returns the symbol of each state, with a number that counts up from the symbol's weight.
    fn spread(&self) -> impl Iterator<Item = (u8, usize)> {
        let (mut in_order, mut next) = ([0_u8; STATES], [0_usize; SYMBOLS_MAX]);
        let mut rest = in_order.as_mut_slice();
        for ((symbol, weight), next) in (0..).zip(&self.0).zip(&mut next) {
            let (own, after) = std::mem::take(&mut rest).split_at_mut(*weight);
            own.fill(symbol);
            (rest, *next) = (after, *weight);
        }
        (0..STATES).map(move |state| {
            let symbol = in_order.get(state * SPREAD % STATES).copied().unwrap_or_default();
            let next = next.get_mut(usize::from(symbol));
            (symbol, next.map_or(1, |next| std::mem::replace(next, *next + 1)))
        })
    }
}

impl Encoder {
    pub(crate) fn new(weights: &Weights) -> Self {
        let with_start = |start: &mut usize, weight: &usize| {
            Some((*weight, std::mem::replace(start, *start + weight)))
        };
        let symbols: Vec<(usize, usize)> = weights.0.iter().scan(0, with_start).collect();
        let mut states = vec![0; STATES];
        for (state, (symbol, number)) in (0..=u8::MAX).zip(weights.spread()) {
            let at =
                symbols.get(usize::from(symbol)).map(|(weight, start)| start + number - weight);
            if let Some(place) = at.and_then(|at| states.get_mut(at)) {
                *place = state;
            }
        }
        Self { symbols, states }
    }

    /// Appends the first state of each lane, then the bits. `None` for a symbol without a weight.
    pub(crate) fn encode(&self, symbols: &[u8], out: &mut Vec<u8>) -> Option<()> {
        // The decoder undoes the moves, so they are made from the end.
        let (mut lanes, mut moves) = ([0_u8; LANES], vec![(0_u8, 0_u8); symbols.len()]);
        for (symbols, moves) in symbols.chunks(LANES).zip(moves.chunks_mut(LANES)).rev() {
            for ((symbol, made), lane) in symbols.iter().zip(moves).zip(&mut lanes) {
                let (weight, start) = *self.symbols.get(usize::from(*symbol))?;
                let state = STATES + usize::from(*lane);
                let most = STATE_BITS - weight.checked_ilog2()?;
                let bits = most - u32::from(state >> most < weight);
                *made = ((state & ((1 << bits) - 1)) as u8, bits as u8);
                *lane = *self.states.get(start + (state >> bits) - weight)?;
            }
        }
        out.extend_from_slice(&lanes);
        let mut writer = BitWriter::new(out);
        moves.into_iter().for_each(|(value, bits)| writer.put(value.into(), bits.into()));
        writer.finish();
        Some(())
    }
}

impl Decoder {
    pub(crate) fn new(weights: &Weights, value_of: impl Fn(i64) -> i64) -> Self {
        let mut moves = [Move::default(); STATES];
        for (place, (symbol, number)) in moves.iter_mut().zip(weights.spread()) {
            let bits = SHIFTS.get(number).copied().unwrap_or_default();
            // Dropping the highest bit subtracts the number of states.
            let (mask, base) = (((1_u32 << bits) - 1) as u8, (number << bits) as u8);
            *place = Move { symbol, bits, mask, base };
        }
        Self { moves, values: std::array::from_fn(|symbol| value_of(symbol as i64)) }
    }

    /// Decodes the value of a symbol into each place of `out`. The stream ends [`PADDING_BYTES`] before its bytes do.
    pub(crate) fn decode(&self, padded: &[u8], out: &mut [i64]) -> Decoded<()> {
        let Some((lanes, padded)) = padded.split_first_chunk::<LANES>() else {
            return malformed("symbols without their first states");
        };
        let (mut lanes, mut position) = (*lanes, 0);
        let mut decode = |places: &mut [i64]| {
            let mut word = bits_at(padded, position);
            for (place, lane) in places.iter_mut().zip(&mut lanes) {
                let next = self.moves.get(usize::from(*lane)).copied().unwrap_or_default();
                let value = self.values.get(usize::from(next.symbol) % SYMBOLS_MAX);
                *place = value.copied().unwrap_or_default();
                *lane = next.base | (word as u8 & next.mask);
                word = word.wrapping_shr(next.bits.into());
                position += usize::from(next.bits);
            }
        };
        let (whole, rest) = out.as_chunks_mut::<LANES>();
        whole.iter_mut().for_each(|places| decode(places));
        decode(rest);
        if position.div_ceil(8) + PADDING_BYTES != padded.len() || lanes != [0; LANES] {
            return malformed("symbols that do not end where their bytes do");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn symbols_come_back_from_little_more_than_their_entropy() {
        let mut random = StdRng::seed_from_u64(1);
        for round in 0..200 {
            let (alphabet, skew) = (random.random_range(1..=SYMBOLS_MAX), 1 + round % 4);
            let len = if round % 2 == 0 { 8_000 } else { random.random_range(1..20) };
            let draw = |_| (random.random::<f64>().powi(skew) * alphabet as f64) as u8;
            let symbols: Vec<u8> = (0..len).map(draw).collect();
            let count = |symbol| symbols.iter().filter(|one| usize::from(**one) == symbol).count();
            let mut counts: Vec<usize> = (0..alphabet).map(count).collect();
            while counts.pop_if(|count| *count == 0).is_some() {}
            let (weights, mut head, mut bytes) = (Weights::of(&counts).unwrap(), vec![], vec![]);
            weights.put(&mut head);
            Encoder::new(&weights).encode(&symbols, &mut bytes).unwrap();
            let bits = |count: &usize| *count as f64 * (len as f64 / (*count).max(1) as f64).log2();
            let entropy = counts.iter().map(bits).sum::<f64>() / 8.0;
            assert!(bytes.len() as f64 <= entropy * 1.02 + 8.0, "{} of {entropy}", bytes.len());
            bytes.extend([0; PADDING_BYTES]);
            let decoder =
                Decoder::new(&Weights::take(&mut Reader::new(&head)).unwrap(), |symbol| symbol);
            let mut back = vec![0; len];
            decoder.decode(&bytes, &mut back).unwrap();
            assert!(back.iter().zip(&symbols).all(|(back, symbol)| *back == i64::from(*symbol)));
        }
    }
}
