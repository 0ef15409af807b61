//! The compact form of decoded row groups. Unpacking is many times faster than decoding a page.
//!
//! Invariant: unpacking returns the same bits. What has no such form is kept as it is.

mod column;
mod keys;

pub use column::PackedColumn;
pub use keys::{PackedKeys, SeriesRows};

/// The bytes of a cache entry besides its values.
const ENTRY_BYTES: usize = 320;

/// Returns how many numbers from 0 on pass a test, `most` at most. None passes after one that fails.
fn count_while(most: u64, passes: impl Fn(u64) -> bool) -> u64 {
    let (mut low, mut high) = (0, most);
    while low < high {
        let middle = low.midpoint(high);
        if passes(middle) { low = middle + 1 } else { high = middle }
    }
    low
}
