//! The dense pages of one column, for readers of TSM 5: as `steps` where these are about as small as anything else.
//!
//! Steps are several times faster than pco, to write and to read. Trying both on each page would lose half of that
//! gain, so the winner also gets the next pages.

use arrow::array::{Array, ArrayRef};
use model::{Codec, ValueType};

use crate::{Effort, as_steps, encode};

/// Pages that follow a trial without one of their own.
const PAGES_BETWEEN_TRIALS: usize = 15;
/// Steps win if they are at most this part larger.
const MARGIN_SHARE: usize = 32;
/// A page whose size differs from that of the trial by more than this factor has values of another kind.
const DRIFT_MAX: f64 = 1.25;

/// Encodes the pages of a column, one after another.
#[derive(Debug, Default)]
pub struct ColumnEncoder {
    pages_until_trial: usize,
    /// The bytes for each row in the last trial, if steps won it.
    won_with: Option<f64>,
}

impl ColumnEncoder {
    /// Encodes the values of the next page. It is as [`encode`] with [`Effort::Dense`], or smaller, or faster to read.
    pub fn encode(&mut self, values: &ArrayRef, value_type: ValueType, codec: Codec) -> Vec<u8> {
        let usual = || encode(values, value_type, Effort::Dense, codec);
        let is_open = matches!(
            codec,
            Codec::Default | Codec::Sdt(_) | Codec::Deadband(_) | Codec::Quantize(_)
        );
        let is_due = self.pages_until_trial == 0;
        self.pages_until_trial = self.pages_until_trial.saturating_sub(1);
        if !is_open || (!is_due && self.won_with.is_none()) {
            return usual();
        }
        let for_each_row = |page: &[u8]| page.len() as f64 / values.len() as f64;
        let is_alike = |page: &[u8], won: f64| {
            (won / DRIFT_MAX..=won * DRIFT_MAX).contains(&for_each_row(page))
        };
        let steps = match (as_steps(values, value_type), self.won_with) {
            (Some(page), Some(won)) if !is_due && is_alike(&page, won) => return page,
            (steps, _) => steps,
        };
        let usual = usual();
        let steps = steps.filter(|page| page.len() <= usual.len() + usual.len() / MARGIN_SHARE);
        // One odd page, such as that of a series which stands still, does not cost steps the next ones.
        let was_odd = steps.is_none() && !is_due;
        self.pages_until_trial = if was_odd { 0 } else { PAGES_BETWEEN_TRIALS };
        self.won_with = steps.as_deref().map(for_each_row);
        steps.unwrap_or(usual)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Float64Array, Int64Array, UInt64Array};
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::{PAGE_ROWS_MAX, decode, decode_vectors, is_of_steps};

    /// Returns a page of a walk whose steps are bell-shaped and at most three times `width`.
    fn walk(random: &mut StdRng, width: i64) -> Vec<i64> {
        let mut step = || (0..3).map(|_| random.random_range(-width..=width)).sum::<i64>();
        let next = |number: &mut i64, _| Some(std::mem::replace(number, *number + step()));
        (0..PAGE_ROWS_MAX).scan(1_000_000, next).collect()
    }

    fn whole(numbers: impl IntoIterator<Item = i64>) -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(numbers))
    }

    #[test]
    fn walks_of_each_type_become_steps_and_come_back_with_their_nulls() {
        let mut random = StdRng::seed_from_u64(1);
        for width in [1, 10, 1_000] {
            let is_there =
                |row: usize| width == 1 || (row % 7 != 3 && !(900..2_100).contains(&row));
            let numbers = walk(&mut random, width).into_iter().enumerate();
            let numbers = numbers.map(|(row, number)| is_there(row).then_some(number));
            let decimals = numbers.clone().map(|number| Some(number? as f64 / 100.0));
            let unsigned = numbers.clone().map(|number| Some(number?.cast_unsigned() ^ (1 << 62)));
            let pages: [(ArrayRef, _); 3] = [
                (Arc::new(Float64Array::from_iter(decimals)), ValueType::F64),
                (Arc::new(UInt64Array::from_iter(unsigned)), ValueType::U64),
                (Arc::new(Int64Array::from_iter(numbers)), ValueType::I64),
            ];
            for (values, of) in pages {
                let page = ColumnEncoder::default().encode(&values, of, Codec::Default);
                assert!(is_of_steps(&page), "{of:?}, steps of {width}");
                assert_eq!(&decode(&page, of, values.len()).unwrap(), &values);
                let some = decode_vectors(&page, of, values.len(), 1..3).unwrap();
                assert_eq!(&some, &values.slice(1_024, 2_048));
            }
        }
    }

    #[test]
    fn no_page_grows_much_when_a_column_changes_its_kind() {
        let (mut random, mut encoder) = (StdRng::seed_from_u64(2), ColumnEncoder::default());
        let rows = || 0..PAGE_ROWS_MAX as i64;
        for other in [
            whole(rows().map(|_| 7)),
            whole(rows().map(|row| row * row)),
            whole(walk(&mut random, 1).into_iter().map(|number| number * 1_000)),
        ] {
            let usual = encode(&other, ValueType::I64, Effort::Dense, Codec::Default);
            let mut next = |values| encoder.encode(&values, ValueType::I64, Codec::Default);
            assert!(is_of_steps(&next(whole(walk(&mut random, 1)))));
            assert!(next(other).len() <= usual.len() + usual.len() / MARGIN_SHARE);
        }
    }

    #[test]
    fn a_named_codec_is_kept() {
        let values = whole(walk(&mut StdRng::seed_from_u64(3), 1));
        let page = ColumnEncoder::default().encode(&values, ValueType::I64, Codec::Quantile);
        assert_eq!(page, encode(&values, ValueType::I64, Effort::Dense, Codec::Quantile));
    }
}
