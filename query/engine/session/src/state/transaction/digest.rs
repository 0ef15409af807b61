//! Rows as hashes, to tell whether a statement that runs again gives what it gave before. Order does not count.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use cluster::UncommittedChange;
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use runtime::database::row_changes::{is_write, points_of};
use values::error::Result;

/// Up to so many rows can be looked for one by one. More can only be compared as a whole.
const HASHES_MAX: usize = 1 << 20;

/// A multiset of rows.
#[derive(Debug, Default)]
pub(crate) struct Digest {
    count: usize,
    sum: u128,
    /// `None` if only equality can be told.
    hashes: Option<Vec<u64>>,
}

impl Digest {
    /// Starts a digest that remembers single rows.
    pub(crate) fn of_each_row() -> Self {
        Self { hashes: Some(Vec::new()), ..Self::default() }
    }

    /// Returns the digest of the rows that changes write or name.
    pub(crate) fn of_changes(changes: &[UncommittedChange]) -> Result<Self> {
        let mut digest = Self::default();
        for change in changes {
            let Some(points) = points_of(change) else { continue };
            let values: Vec<ArrayRef> =
                points.fields.iter().map(|field| ArrayRef::clone(&field.values)).collect();
            for (row, values) in row_hashes(&values, points.rows())?.into_iter().enumerate() {
                let series = &points.series[points.row_series[row] as usize];
                digest.push(hash((is_write(change), series, points.times[row], values)));
            }
        }
        Ok(digest)
    }

    pub(crate) fn of_rows(batches: &[RecordBatch]) -> Result<Self> {
        let mut digest = Self::default();
        batches.iter().try_for_each(|batch| digest.add(batch))?;
        Ok(digest)
    }

    pub(crate) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        row_hashes(batch.columns(), batch.num_rows())?.into_iter().for_each(|hash| self.push(hash));
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.hashes.as_deref().map_or(0, size_of_val)
    }

    pub(crate) fn equals(&self, other: &Self) -> bool {
        (self.count, self.sum) == (other.count, other.sum)
    }

    /// Returns whether all rows are known to be among those of another digest.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        let (Some(own), Some(others)) = (&self.hashes, &other.hashes) else {
            return self.equals(other);
        };
        let mut missing: HashMap<u64, usize> = HashMap::new();
        own.iter().for_each(|hash| *missing.entry(*hash).or_default() += 1);
        for hash in others {
            missing.entry(*hash).and_modify(|count| *count = count.saturating_sub(1));
        }
        missing.values().all(|count| *count == 0)
    }

    fn push(&mut self, hash: u64) {
        self.count += 1;
        self.sum += u128::from(hash);
        match &mut self.hashes {
            Some(hashes) if hashes.len() < HASHES_MAX => hashes.push(hash),
            hashes => *hashes = None,
        }
    }
}

fn row_hashes(columns: &[ArrayRef], rows: usize) -> Result<Vec<u64>> {
    if columns.is_empty() {
        return Ok(vec![0; rows]);
    }
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?.convert_columns(columns)?.iter().map(hash).collect())
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
