//! A blocked Bloom filter: a lookup reads one cache line, and about 1 in 200 absent keys passes.
// FORMAT: docs/formats/rows.md, v1

use model::wire::{Decoded, Reader, Write, malformed};
use twox_hash::XxHash3_64;

const BITS_PER_KEY: usize = 12;
const LINE_BYTES: usize = 64;

/// The hash of a key, computed once for all filters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyHash(u64);

/// Never empty. A key sets one bit in each word of one line.
#[derive(Debug)]
pub(crate) struct Filter(Vec<[u64; 8]>);

impl KeyHash {
    pub(crate) fn of(key: &[u8]) -> Self {
        Self(XxHash3_64::oneshot(key))
    }

    fn line(self, lines: usize) -> usize {
        ((u128::from(self.0) * lines as u128) >> 64) as usize
    }

    fn bits(self) -> [u64; 8] {
        let mixed = self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        std::array::from_fn(|word| 1 << (mixed >> (16 + 6 * word) & 63))
    }
}

impl Filter {
    pub(crate) fn for_keys(keys: usize) -> Self {
        Self(vec![[0; 8]; (keys * BITS_PER_KEY).div_ceil(8 * LINE_BYTES).max(1)])
    }

    /// Adds many keys at once, so that the processor waits for their lines together.
    pub(crate) fn add_all(&mut self, hashes: &[KeyHash]) {
        for hash in hashes {
            let line = hash.line(self.0.len());
            self.0[line].iter_mut().zip(hash.bits()).for_each(|(word, bit)| *word |= bit);
        }
    }

    pub(crate) fn may_have(&self, hash: KeyHash) -> bool {
        let line = &self.0[hash.line(self.0.len())];
        line.iter().zip(hash.bits()).all(|(word, bit)| word & bit != 0)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.len() * LINE_BYTES
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_varint(self.0.len() as u64);
        self.0.as_flattened().iter().for_each(|word| out.put_u64(*word));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let mut lines = vec![[0; 8]; reader.count(LINE_BYTES)?];
        if lines.is_empty() {
            return malformed("an empty filter");
        }
        for word in lines.as_flattened_mut() {
            *word = reader.u64()?;
        }
        Ok(Self(lines))
    }
}
