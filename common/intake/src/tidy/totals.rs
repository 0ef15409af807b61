//! Notices a last row that has a time like the others, but holds their total.

use super::FileColumn;
use super::source::{Row, values};

/// How many columns are added up.
const COLUMNS_MAX: usize = 8;
/// Fewer values add up to the next one by chance.
const VALUES_MIN: usize = 3;
/// After so many values, a total may also have the latest time, or one beyond those of its rows.
const MANY_VALUES: usize = 10;
/// The rows may be rounded, and their total exact.
const RELATIVE_ERROR_MAX: f64 = 1e-3;

/// Adds up the first numeric columns of a file.
#[derive(Default)]
pub(super) struct TotalCheck {
    sums: Vec<ColumnSum>,
    /// The earliest and the latest time so far.
    span: Option<(i64, i64)>,
    /// The line of the last row and a column in which it has the sum of the others, if it does.
    pub(super) total: Option<(u64, usize)>,
}

struct ColumnSum {
    column: usize,
    sum: f64,
    /// Without zeros.
    value_count: usize,
}

impl TotalCheck {
    /// Watches those of some columns that have numbers in the first rows.
    pub(super) fn new(
        watched: impl Iterator<Item = usize>,
        columns: &[FileColumn],
        rows: &[Row],
    ) -> Self {
        let is_numeric = |at: &usize| {
            values(rows, *at)
                .take(MANY_VALUES)
                .any(|text| columns[*at].values.number(text).is_some())
        };
        let sum = |column| ColumnSum { column, sum: 0.0, value_count: 0 };
        Self {
            sums: watched.filter(is_numeric).take(COLUMNS_MAX).map(sum).collect(),
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, time: i64, row: &Row, columns: &[FileColumn]) {
        let (first, last) = self.span.unwrap_or((time, time));
        let needed = if (first..last).contains(&time) { VALUES_MIN } else { MANY_VALUES };
        (self.span, self.total) = (Some((first.min(time), last.max(time))), None);
        for ColumnSum { column, sum, value_count } in &mut self.sums {
            let number = columns[*column].values.number(row.text(*column));
            let number = number.and_then(|number| number.parse::<f64>().ok());
            let Some(number) = number.filter(|number| number.is_normal()) else { continue };
            if *value_count >= needed && (number - *sum).abs() <= sum.abs() * RELATIVE_ERROR_MAX {
                self.total.get_or_insert((row.line, *column));
            }
            (*sum, *value_count) = (*sum + number, *value_count + 1);
        }
    }
}
