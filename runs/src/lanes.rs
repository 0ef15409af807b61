//! Loops that gain by vector instructions which not every processor has. They are chosen at run time.
//!
//! Each loop is written once and compiled twice. 64-bit ARM always has its vector instructions.
//! Invariant: both versions return the same bits.

use std::ops::Range;

/// Returns what `value` makes of some rows of small numbers.
pub(crate) fn widened<D: Copy + Into<i64>, V>(
    all: &[D],
    rows: &[Range<usize>],
    value: impl Fn(i64) -> V + Copy,
) -> Vec<V> {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[allow(
            unsafe_code,
            reason = "there is no other way to call a function with a target feature"
        )]
        // SAFETY: the processor has AVX2, which is all that the function needs.
        return unsafe { with_avx2(all, rows, value) };
    }
    portable(all, rows, value)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn with_avx2<D: Copy + Into<i64>, V>(
    all: &[D],
    rows: &[Range<usize>],
    value: impl Fn(i64) -> V + Copy,
) -> Vec<V> {
    portable(all, rows, value)
}

#[inline(always)]
fn portable<D: Copy + Into<i64>, V>(
    all: &[D],
    rows: &[Range<usize>],
    value: impl Fn(i64) -> V + Copy,
) -> Vec<V> {
    let mut values = Vec::with_capacity(rows.iter().map(Range::len).sum());
    for rows in rows {
        values.extend(all[rows.clone()].iter().map(move |number| value((*number).into())));
    }
    values
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    fn compare<D: Copy + Into<i64>>(all: &[D], random: &mut StdRng) {
        let start = random.random_range(0..all.len());
        let rows =
            [0..random.random_range(0..=start), start..random.random_range(start..all.len())];
        let min = random.random_range(-1_000..1_000_i64);
        let whole = move |number| min + number;
        assert_eq!(widened(all, &rows, whole), portable(all, &rows, whole));
        let bits = move |number: i64| (f64::from((min + number) as i32) / 100.0).to_bits();
        assert_eq!(widened(all, &rows, bits), portable(all, &rows, bits));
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
