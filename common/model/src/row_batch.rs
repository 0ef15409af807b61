//! Rows that name their table and columns, as decoders produce them before the catalog is consulted.

use std::borrow::Cow;
use std::collections::HashMap;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take;

use crate::points::array_bytes;
use crate::tag_set::TagSet;

/// Rows of one table that have the same fields.
#[derive(Clone, Debug)]
pub struct RowBatch {
    /// The table, in the session's database.
    pub table: String,
    /// The distinct series.
    pub series: Vec<TagSet>,
    /// For each row, its index in `series`.
    pub row_series: Vec<u32>,
    /// For each row, nanoseconds since the epoch.
    pub times: Vec<i64>,
    /// Names and values of the fields.
    pub fields: Vec<(String, ArrayRef)>,
}

impl RowBatch {
    /// Returns some of the rows, given in ascending order, and their series.
    ///
    /// # Panics
    /// Where the batch has no such row.
    pub fn select(&self, rows: &[u32]) -> Cow<'_, Self> {
        if rows.len() == self.times.len() {
            return Cow::Borrowed(self);
        }
        let mut numbers: HashMap<u32, u32> = HashMap::new();
        let mut series = Vec::new();
        let number = |row: &u32| {
            let old = self.row_series[*row as usize];
            *numbers.entry(old).or_insert_with(|| {
                series.push(self.series[old as usize].clone());
                series.len() as u32 - 1
            })
        };
        let row_series = rows.iter().map(number).collect();
        let indexes = UInt32Array::from(rows.to_vec());
        let field = |(name, values): &(String, ArrayRef)| {
            (name.clone(), take(values, &indexes, None).expect("the rows are of this batch"))
        };
        Cow::Owned(Self {
            table: self.table.clone(),
            row_series,
            times: rows.iter().map(|row| self.times[*row as usize]).collect(),
            fields: self.fields.iter().map(field).collect(),
            series,
        })
    }

    /// Returns about how many bytes the rows take in the log.
    pub fn bytes(&self) -> usize {
        let tags = self.series.iter().map(TagSet::key_bytes);
        let fields = self.fields.iter().map(|(_, values)| array_bytes(values));
        tags.chain(fields).sum::<usize>() + size_of_val(self.times.as_slice())
    }
}
