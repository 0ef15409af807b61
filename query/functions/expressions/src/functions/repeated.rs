//! Computes a function once for each distinct text of a batch. Documents and names often repeat, and are slow to read.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::common::Result;
use datafusion::common::hash_utils::RandomState;
use datafusion::logical_expr::ColumnarValue;

use crate::functions::size_limits::check;

/// After so many rows, and each time that they double, the search ends if hardly any text has come twice.
const SAMPLE_ROWS: usize = 256;

/// Calls `make` with the distinct texts, if one argument is such a column and the others are constants.
pub(super) fn of_distinct(
    args: &[ColumnarValue],
    make: impl Fn(&[ArrayRef], usize) -> Result<ArrayRef>,
) -> Result<Option<ArrayRef>> {
    let mut columns = args.iter().filter_map(|arg| match arg {
        ColumnarValue::Array(column) => Some(column),
        ColumnarValue::Scalar(_) => None,
    });
    let texts = columns.next().filter(|_| columns.next().is_none());
    let Some((texts, places)) = texts.and_then(|texts| distinct(texts.as_string_opt()?)) else {
        return Ok(None);
    };
    let arrays = args.iter().map(|arg| match arg {
        ColumnarValue::Array(_) => Ok(Arc::clone(&texts)),
        constant @ ColumnarValue::Scalar(_) => constant.to_array(texts.len()),
    });
    let made = make(&arrays.collect::<Result<Vec<_>>>()?, texts.len())?;
    if let Some(made) = made.as_string_opt::<i32>() {
        check(places.len(), |row| i64::from(made.value_length(places.value(row) as usize)))?;
    }
    Ok(Some(take(&made, &places, None)?))
}

/// Returns the distinct texts, and the place of each row among them.
fn distinct(texts: &StringArray) -> Option<(ArrayRef, UInt32Array)> {
    if texts.len() < SAMPLE_ROWS {
        return None;
    }
    let mut known: HashMap<Option<&str>, u32, RandomState> = HashMap::default();
    let (mut all, mut places) = (Vec::new(), Vec::with_capacity(texts.len()));
    for (row, text) in texts.iter().enumerate() {
        if row >= SAMPLE_ROWS && row.is_power_of_two() && all.len() * 8 > row * 7 {
            return None;
        }
        places.push(*known.entry(text).or_insert_with(|| {
            all.push(text);
            all.len() as u32 - 1
        }));
    }
    Some((Arc::new(StringArray::from(all)), places.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_texts_are_computed_once_and_distinct_ones_as_they_stand() {
        let column = |kinds: usize| -> ArrayRef {
            let text = |row: usize| {
                Some(row % kinds).filter(|kind| *kind > 0).map(|kind| kind.to_string())
            };
            Arc::new((0..1_000).map(text).collect::<StringArray>())
        };
        let same = |arrays: &[ArrayRef], rows| {
            assert_eq!(rows, 7);
            Ok(Arc::clone(&arrays[0]))
        };
        assert_eq!(of_distinct(&[column(7).into()], same).unwrap(), Some(column(7)));
        assert_eq!(of_distinct(&[column(999).into()], same).unwrap(), None);
    }
}
