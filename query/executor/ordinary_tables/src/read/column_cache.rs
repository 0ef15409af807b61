//! The decoded columns of ordinary tables, by segment, with the extremes of integers and times.
//!
//! Invariant: a key has all that its value was made of, so nothing is ever invalidated. A written
//! segment has another version, and its old columns age out.

use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::{cast, max, min};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use model::ColumnId;
use model::generations::Generations;
use model::ordinary::OrdinaryColumn;
use parking_lot::Mutex;
use values::column_types::arrow_type;

/// About what an entry takes beside its values.
const ENTRY_BYTES: usize = 256;
/// Extremes get one part in so many of the memory. They outlive the columns of a large table.
const EXTREMES_SHARE: usize = 16;

/// The cache of a node. It is an extension of the configuration of all sessions.
pub struct ColumnCache {
    columns: Mutex<Generations<ColumnKey, ArrayRef>>,
    extremes: Mutex<Generations<ColumnKey, RangeInclusive<i64>>>,
    generation_bytes: usize,
}

/// One column of one version of a segment, or of a block of a materialized view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ColumnKey {
    version: u128,
    /// `None` for a column of NULLs that tells the number of rows.
    column: Option<(ColumnId, DataType)>,
    /// What older rows have. Transactions that roll back may give one id different defaults.
    missing: Option<Vec<u8>>,
}

impl ColumnKey {
    /// Takes a number that no block with other rows has.
    pub fn of_block(block: u128, place: usize) -> Self {
        Self {
            version: block,
            column: Some((ColumnId(place as u32), DataType::Null)),
            missing: None,
        }
    }

    pub(super) fn of(version: u128, column: Option<&OrdinaryColumn>) -> Self {
        Self {
            version,
            column: column.map(|column| (column.id, arrow_type(&column.column_type))),
            missing: column.and_then(|column| column.missing.clone()),
        }
    }
}

impl ColumnCache {
    /// Makes an empty cache that takes at most about so many bytes.
    pub fn new(bytes_max: usize) -> Self {
        let extremes_bytes = bytes_max / EXTREMES_SHARE;
        let generation_bytes = (bytes_max - extremes_bytes) / 2;
        Self {
            columns: Mutex::new(Generations::new(generation_bytes)),
            extremes: Mutex::new(Generations::new(extremes_bytes / 2)),
            generation_bytes,
        }
    }

    /// Returns about how much memory it takes now.
    pub fn bytes(&self) -> usize {
        let of_columns = self.columns.lock().cost();
        of_columns + self.extremes.lock().cost()
    }

    /// Returns columns if it has all of them.
    pub fn columns(&self, keys: &[ColumnKey]) -> Option<Vec<ArrayRef>> {
        let mut columns = self.columns.lock();
        keys.iter().map(|key| columns.get(key)).collect()
    }

    pub(super) fn extremes(&self, key: &ColumnKey) -> Option<RangeInclusive<i64>> {
        self.extremes.lock().get(key)
    }

    /// Keeps a column, unless it is too large.
    pub fn put(&self, key: ColumnKey, values: &ArrayRef) {
        if let Some(extremes) = extremes(values) {
            self.extremes.lock().put(key.clone(), extremes, ENTRY_BYTES);
        }
        let bytes =
            ENTRY_BYTES + key.missing.as_ref().map_or(0, Vec::len) + values.get_array_memory_size();
        if bytes <= self.generation_bytes {
            self.columns.lock().put(key, Arc::clone(values), bytes);
        }
    }
}

impl std::fmt::Debug for ColumnCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ColumnCache")
    }
}

/// Returns the least and the greatest of some integers, dates or timestamps, as they are stored.
pub(super) fn extremes(values: &ArrayRef) -> Option<RangeInclusive<i64>> {
    use DataType::{Date32, Int16, Int32, Int64, Timestamp};
    if !matches!(values.data_type(), Int16 | Int32 | Int64 | Date32 | Timestamp(..)) {
        return None;
    }
    let numbers = cast(values, &Int64).ok()?;
    let numbers = numbers.as_primitive::<Int64Type>();
    Some(min(numbers)?..=max(numbers)?)
}
