//! The keys of an ordinary table as hashes, so that a copy deletes only the rows that are gone.
//! A large table needs several sets, each for a range of hashes. A collision can only keep a row.
// FORMAT: docs/formats/feeds.md, v1

use std::collections::BTreeSet;

use datafusion::arrow::array::RecordBatch;
use expressions::functions::stored::{from_stored, to_stored};
use model::series_key::hash_bytes;
use ordinary_tables::key::key_bytes;
use serde::{Deserialize, Serialize};
use values::error::Result;

use crate::change::column;
use crate::shape::TableShape;

/// About what a hash takes in a body's head, and while that is read.
pub(crate) const HASH_BYTES: usize = 64;

/// All hashes from `min` to `max` that a table has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeySet {
    min: u64,
    max: u64,
    hashes: BTreeSet<u64>,
}

impl KeySet {
    pub(crate) fn first() -> Self {
        Self { min: 0, max: u64::MAX, hashes: BTreeSet::new() }
    }

    /// Returns an empty set for the hashes that did not fit.
    pub(crate) fn following(&self) -> Option<Self> {
        Some(Self { min: self.max.checked_add(1)?, ..Self::first() })
    }

    /// Adds hashes, and narrows the range until it has at most `count_max`.
    pub(crate) fn add(&mut self, hashes: Vec<u64>, count_max: usize) {
        self.hashes.extend(hashes.into_iter().filter(|hash| (self.min..=self.max).contains(hash)));
        while self.hashes.len() > count_max.max(1)
            && let Some(last) = self.hashes.pop_last()
        {
            self.max = last - 1;
        }
    }

    /// Returns whether the table certainly has no such key.
    pub(crate) fn lacks(&self, hash: u64) -> bool {
        (self.min..=self.max).contains(&hash) && !self.hashes.contains(&hash)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.hashes.len() * HASH_BYTES
    }
}

/// Returns the hash of each row's key, with the types that a body gives it.
pub(crate) fn key_hashes(shape: &TableShape, rows: &RecordBatch) -> Result<Vec<u64>> {
    let mut arrays = Vec::new();
    for key in shape.key.iter().filter_map(|name| shape.column(name)) {
        let stored = to_stored(column(rows, &key.name)?, &key.value_type().arrow())?;
        arrays.push(from_stored(&stored, key.field().data_type())?);
    }
    Ok(key_bytes(&arrays)?.iter().map(|key| hash_bytes(key.unwrap_or_default())).collect())
}
