//! Marks the written rows that cannot have existed before, so that a subscriber may insert them.
//!
//! Invariant: the bound of a series is never too low. Times count in microseconds, as in PostgreSQL.

use model::time::MICROSECOND_NS;
use model::wire::{Decoded, Reader};

/// The series that exist at the start share about this many bounds, which keeps the start short.
const RANGES: usize = 256;

/// An upper bound of the times of each series.
#[derive(Debug)]
pub struct NewRows {
    bounds_us: Vec<i64>,
}

impl NewRows {
    /// Starts from groups of rows: the lowest and highest series of each, and its last time.
    pub fn new(series_count: usize, groups: impl Iterator<Item = ((u32, u32), i64)>) -> Self {
        let (width, mut ranges) = (series_count / RANGES + 1, [i64::MIN; RANGES]);
        for ((low, high), time) in groups {
            for bound in
                ranges.iter_mut().take(high as usize / width + 1).skip(low as usize / width)
            {
                *bound = time.div_euclid(MICROSECOND_NS).max(*bound);
            }
        }
        Self { bounds_us: (0..series_count).map(|series| ranges[series / width]).collect() }
    }

    /// Appends a bit for each row, which is set if it is new, and raises the bounds.
    // FORMAT: docs/formats/changes.md, v1
    pub fn mark(&mut self, series: &[u32], times: &[i64], out: &mut Vec<u8>) {
        let count = series.iter().max().map_or(0, |highest| *highest as usize + 1);
        self.bounds_us.resize(self.bounds_us.len().max(count), i64::MIN);
        for (series, times) in series.chunks(8).zip(times.chunks(8)) {
            let mut bits = 0;
            for (at, (series, time)) in series.iter().zip(times).enumerate() {
                let (bound, time) =
                    (&mut self.bounds_us[*series as usize], time.div_euclid(MICROSECOND_NS));
                bits |= u8::from(time > *bound) << at;
                *bound = time.max(*bound);
            }
            out.push(bits);
        }
    }
}

/// Reads the marks of a batch.
pub fn decode_marks(reader: &mut Reader<'_>, rows: usize) -> Decoded<Vec<bool>> {
    let bits = reader.take(rows.div_ceil(8))?;
    Ok((0..rows).map(|row| (bits[row / 8] >> (row % 8)) & 1 == 1).collect())
}
