//! A checksum of a vnode's rows at one place of the log, to compare replicas by.
//!
//! The command that asks for it pins what is visible when it is applied: the same rows on each replica,
//! however they lie in files. Rows and values are hashed one by one and the hashes added up, so that
//! neither files nor the order of reading matter. What was dropped from the catalog is left out, for
//! replicas forget it at different times.

mod states;

use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, UInt64Type};
use model::series_key::hash_bytes;
use model::{ColumnId, TableId, ValueType};
use rowstore::{CONTROL_TABLE, KeyRange, KeySpace, Snapshot};
use runs::Run;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::error::Result;
use crate::index::{SeriesFilter, SeriesIndex};
use crate::reader::{RowReader, RowRequest};
use crate::schemas::TableStatus;
use crate::snapshot::Sources;
use crate::tsm::VECTOR_ROWS;
use crate::vnode::{State, Vnode};

/// What is hashed of a number: table, hash of the series, time, column and value. All versions must agree.
type Record = [u8; 32];
const COLUMN_AT: usize = 20;
const VALUE_AT: usize = 24;

/// The checksum of a vnode's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodeChecksum {
    /// The Raft index it stands for.
    pub index: u64,
    /// Rows.
    pub rows: u64,
    /// Hashes of rows and values, added up.
    pub hash: u64,
}

/// What was visible when a checksum was asked for.
#[derive(Debug)]
pub(crate) struct PinnedRows {
    pub(crate) since: Instant,
    index: u64,
    sources: Sources,
    ordinary: Snapshot,
}

impl Vnode {
    /// Keeps what is visible at an index; what was kept before is forgotten.
    pub(crate) fn pin_for_checksum(&self, state: &State, index: u64) {
        let (sources, ordinary) = (Sources::of(state), state.pin_rows());
        let since = Instant::now();
        *self.pinned_rows.lock() = Some(PinnedRows { since, index, sources, ordinary });
    }

    /// Returns the checksum of the rows kept last; `None` where none are kept. Blocks on the disk.
    ///
    /// # Errors
    /// A damaged file.
    pub fn checksum(&self) -> Result<Option<VnodeChecksum>> {
        let Some(PinnedRows { index, sources, ordinary, .. }) = self.pinned_rows.lock().take()
        else {
            return Ok(None);
        };
        let mut sum = VnodeChecksum { index, rows: 0, hash: 0 };
        for table in sources.tables() {
            let pinned = sources.pin(table);
            let TableStatus::Live(schema) = self.schemas.present_table(table) else { continue };
            let fields = schema.fields().map(|(column, value_type)| (column.id, value_type));
            let fields: Vec<(ColumnId, ValueType)> = fields.collect();
            if let Some(kept) = &pinned.closed {
                self.add_kept_states(&mut sum, (table, &pinned), &kept.of(table), &fields)?;
                continue;
            }
            let series = self.series.matching(table, &SeriesFilter::default())?;
            let request = RowRequest::all(table, fields, series.clone());
            let mut reader = RowReader::new(&pinned, request);
            while let Some(run) = reader.next_run()? {
                add_run(&mut sum, table, &run, (&series, &self.series))?;
            }
        }
        self.add_ordinary(&mut sum, &ordinary)?;
        self.damage.clear();
        Ok(Some(sum))
    }

    /// Adds each entry of the map that the catalog still wants.
    fn add_ordinary(&self, sum: &mut VnodeChecksum, map: &Snapshot) -> Result<()> {
        let is_wanted = |KeySpace { table, space }| match self.schemas.present_table(table) {
            TableStatus::Live(schema) => schema.ordinary().is_some_and(|table| table.keeps(space)),
            _ => table == CONTROL_TABLE || table == rowstore::VIEW_STORES,
        };
        let mut wanted = HashMap::new();
        Ok(map.for_each(&KeyRange::ALL, |key, value| {
            if *wanted.entry(KeySpace::of(key)).or_insert_with_key(|space| is_wanted(*space)) {
                let hashes = [key, value].map(|bytes| hash_bytes(bytes).to_le_bytes());
                sum.rows += 1;
                sum.hash = sum.hash.wrapping_add(hash_bytes(hashes.as_flattened()));
            }
        })?)
    }
}

/// Adds the rows of a run, in which a series is its place among the ids.
fn add_run(
    sum: &mut VnodeChecksum,
    table: TableId,
    run: &Run,
    (series, index): (&[u32], &SeriesIndex),
) -> Result<()> {
    let ids: Vec<u32> = run.series_rows().map(|(place, ..)| series[place as usize]).collect();
    let hashes = index.keys(&ids)?.into_iter().map(|key| hash_bytes(&key));
    let mut records = Vec::with_capacity(run.rows());
    for ((_, start, end), key) in run.series_rows().zip(hashes) {
        records.extend(run.times[start..end].iter().map(|time| {
            let mut record: Record = Default::default();
            record[..4].copy_from_slice(&table.0.to_le_bytes());
            record[4..12].copy_from_slice(&key.to_le_bytes());
            record[12..COLUMN_AT].copy_from_slice(&time.to_le_bytes());
            record
        }));
    }
    sum.rows += records.len() as u64;
    for (number, records) in records.chunks_mut(VECTOR_ROWS).enumerate() {
        let of_rows = records.iter().map(|record| hash_bytes(&record[..COLUMN_AT]));
        sum.hash = of_rows.fold(sum.hash, u64::wrapping_add);
        for column in &run.columns {
            let values = column.values.slice(number * VECTOR_ROWS, records.len());
            sum.hash = sum.hash.wrapping_add(hash_column(column.id, &values, records));
        }
    }
    Ok(())
}

/// Returns the sum of the hashes of the values that are not NULL.
fn hash_column(id: ColumnId, values: &ArrayRef, records: &mut [Record]) -> u64 {
    let id = id.0.to_le_bytes();
    let Some(numbers) = bits_of(values) else {
        let mut bytes = Vec::new();
        let hashes = records.iter().enumerate().filter_map(|(row, record)| {
            bytes.clear();
            bytes.extend_from_slice(&record[..COLUMN_AT]);
            bytes.extend_from_slice(&id);
            put_value(values, row, &mut bytes).then(|| hash_bytes(&bytes))
        });
        return hashes.fold(0, u64::wrapping_add);
    };
    // In a pass of its own, because a read of bytes that were just written in pieces stalls.
    for (record, bits) in records.iter_mut().zip(numbers) {
        record[COLUMN_AT..VALUE_AT].copy_from_slice(&id);
        record[VALUE_AT..].copy_from_slice(&bits.to_le_bytes());
    }
    let nulls = values.nulls();
    let valid =
        records.iter().enumerate().filter(|(row, _)| nulls.is_none_or(|it| it.is_valid(*row)));
    valid.map(|(_, record)| hash_bytes(record)).fold(0, u64::wrapping_add)
}

fn bits_of(values: &ArrayRef) -> Option<&[u64]> {
    let buffer = match values.data_type() {
        DataType::Float64 => values.as_primitive::<Float64Type>().values().inner(),
        DataType::Int64 => values.as_primitive::<Int64Type>().values().inner(),
        DataType::UInt64 => values.as_primitive::<UInt64Type>().values().inner(),
        _ => return None,
    };
    Some(buffer.typed_data())
}

/// Appends a value's bytes. Returns false where it is NULL.
fn put_value(values: &ArrayRef, row: usize, out: &mut Vec<u8>) -> bool {
    if values.is_null(row) {
        return false;
    }
    if let Some(values) = values.as_primitive_opt::<Float64Type>() {
        out.extend_from_slice(&values.value(row).to_bits().to_le_bytes());
    } else if let Some(values) = values.as_primitive_opt::<Int64Type>() {
        out.extend_from_slice(&values.value(row).to_le_bytes());
    } else if let Some(values) = values.as_primitive_opt::<UInt64Type>() {
        out.extend_from_slice(&values.value(row).to_le_bytes());
    } else if let Some(values) = values.as_primitive_opt::<Decimal128Type>() {
        out.extend_from_slice(&values.value(row).to_le_bytes());
    } else if let Some(values) = values.as_boolean_opt() {
        out.push(u8::from(values.value(row)));
    } else if let Some(values) = values.as_string_opt::<i32>() {
        out.extend_from_slice(values.value(row).as_bytes());
    }
    true
}
