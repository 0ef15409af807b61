//! Loops that gain by vector instructions which not every processor has. They are chosen at run time.
//!
//! Each loop is written once, in `portable`, and compiled twice. 64-bit ARM always has its vector instructions.
//! Invariant: both versions return the same bits.

use std::ops::Range;

/// Calls a function of `portable`, compiled for the best instructions that the processor has.
macro_rules! fastest {
    ($call:expr) => {
        choose(
            #[inline(always)]
            move || $call,
        )
    };
}

/// Returns what `value` makes of some rows of small numbers.
pub(crate) fn widened<D: Copy + Into<i64>, V>(
    all: &[D],
    rows: &[Range<usize>],
    value: impl Fn(i64) -> V + Copy,
) -> Vec<V> {
    fastest!(portable::widened(all, rows, value))
}

/// Returns what `small` makes of each number.
pub(crate) fn narrowed<T: Copy, D: Copy + Default>(all: &[T], small: impl Fn(T) -> D) -> Vec<D> {
    fastest!(portable::narrowed(all, small))
}

/// Returns the lowest and the highest number.
pub(crate) fn extremes<T: Copy + Ord>(all: &[T]) -> Option<(T, T)> {
    fastest!(portable::extremes(all))
}

/// Returns floats times a power of ten, if dividing these integers gives the same bits again.
pub(crate) fn scaled(floats: &[f64], power: f64) -> Option<Vec<i32>> {
    fastest!(portable::scaled(floats, power))
}

/// Returns a bit for each number, the lowest first: whether it is from `low` to `high`.
pub(crate) fn between<D: Copy + Ord>(all: &[D], low: D, high: D) -> Vec<u64> {
    fastest!(portable::between(all, low, high))
}

fn choose<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[allow(
            unsafe_code,
            reason = "there is no other way to call a function with a target feature"
        )]
        // SAFETY: the processor has AVX2, which is all that the function needs.
        return unsafe { with_avx2(work) };
    }
    work()
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn with_avx2<T>(work: impl FnOnce() -> T) -> T {
    work()
}

mod portable {
    use std::ops::Range;

    /// Adding 1.5 * 2^52 to a float rounds it, and leaves the integer in the low bits.
    const ROUNDER: f64 = 6_755_399_441_055_744.0;
    /// Multiplying by this moves the lowest bit of each byte into the highest byte.
    const GATHERER: u64 = 0x0102_0408_1020_4080;

    #[inline(always)]
    pub(super) fn widened<D: Copy + Into<i64>, V>(
        all: &[D],
        rows: &[Range<usize>],
        value: impl Fn(i64) -> V + Copy,
    ) -> Vec<V> {
        if rows.iter().all(|rows| rows.len() == 1) {
            return rows.iter().map(move |rows| value(all[rows.start].into())).collect();
        }
        let mut values = Vec::with_capacity(rows.iter().map(Range::len).sum());
        for rows in rows {
            values.extend(all[rows.clone()].iter().map(move |number| value((*number).into())));
        }
        values
    }

    #[inline(always)]
    pub(super) fn narrowed<T: Copy, D: Copy + Default>(
        all: &[T],
        small: impl Fn(T) -> D,
    ) -> Vec<D> {
        let mut numbers = vec![D::default(); all.len()];
        for (place, number) in numbers.iter_mut().zip(all) {
            *place = small(*number);
        }
        numbers
    }

    #[inline(always)]
    pub(super) fn extremes<T: Copy + Ord>(all: &[T]) -> Option<(T, T)> {
        let (mut min, mut max) = (*all.first()?, *all.first()?);
        for number in all {
            (min, max) = (min.min(*number), max.max(*number));
        }
        Some((min, max))
    }

    #[inline(always)]
    pub(super) fn scaled(floats: &[f64], power: f64) -> Option<Vec<i32>> {
        let integers = narrowed(floats, move |float| (float * power + ROUNDER).to_bits() as i32);
        let mut differing_bits = 0;
        // Two loops, because a division takes longer than all the rest.
        if power == 1.0 {
            for (integer, float) in integers.iter().zip(floats) {
                differing_bits |= f64::from(*integer).to_bits() ^ float.to_bits();
            }
        } else {
            for (integer, float) in integers.iter().zip(floats) {
                differing_bits |= (f64::from(*integer) / power).to_bits() ^ float.to_bits();
            }
        }
        (differing_bits == 0).then_some(integers)
    }

    #[inline(always)]
    pub(super) fn between<D: Copy + Ord>(all: &[D], low: D, high: D) -> Vec<u64> {
        let (whole, rest) = all.as_chunks::<64>();
        let mut words = Vec::with_capacity(whole.len() + 1);
        for numbers in whole {
            words.push(word_between(numbers, low, high));
        }
        words.push(word_between(rest, low, high));
        words
    }

    #[inline(always)]
    fn word_between<D: Copy + Ord>(numbers: &[D], low: D, high: D) -> u64 {
        let (mut flags, mut word) = ([0_u8; 64], [0_u8; 8]);
        for (flag, number) in flags.iter_mut().zip(numbers) {
            *flag = u8::from((low <= *number) & (*number <= high));
        }
        for (byte, flags) in word.iter_mut().zip(flags.as_chunks::<8>().0) {
            *byte = (u64::from_le_bytes(*flags).wrapping_mul(GATHERER) >> 56) as u8;
        }
        u64::from_le_bytes(word)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    fn compare<D: Copy + Debug + Into<i64> + Ord>(all: &[D], random: &mut StdRng) {
        let start = random.random_range(0..all.len());
        let rows =
            [0..random.random_range(0..=start), start..random.random_range(start..all.len())];
        let min = random.random_range(-1_000..1_000_i64);
        let whole = move |number| min + number;
        assert_eq!(widened(all, &rows, whole), portable::widened(all, &rows, whole));
        let float = move |number: i64| f64::from((min + number) as i32) / 100.0;
        let bits = move |number| float(number).to_bits();
        assert_eq!(widened(all, &rows, bits), portable::widened(all, &rows, bits));
        let (some, floats) = (&all[start..], widened(all, &rows, float));
        for power in [1.0, 100.0] {
            assert_eq!(scaled(&floats, power), portable::scaled(&floats, power));
        }
        let small = |number: D| number.into() as u8;
        assert_eq!(narrowed(some, small), portable::narrowed(some, small));
        assert_eq!(extremes(some), portable::extremes(some));
        assert_eq!(between(some, all[0], all[1]), portable::between(some, all[0], all[1]));
    }

    #[test]
    fn the_chosen_version_gives_the_bits_of_the_portable_one() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..200 {
            compare(&random.random::<[u8; 200]>(), &mut random);
            compare(&random.random::<[u16; 200]>(), &mut random);
            compare(&random.random::<[u32; 200]>(), &mut random);
        }
    }
}
