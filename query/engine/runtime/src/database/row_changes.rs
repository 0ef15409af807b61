//! Sizes and merges of uncommitted changes. Storage encodes and applies each change by itself, so
//! transactions and commit groups merge their small ones.

use std::sync::Arc;

use cluster::{RowChange, UncommittedChange};
use model::Points;
use model::points::{POINTS_ROWS_MAX, array_bytes};
use values::error::Result;

/// The most bytes of a merged batch.
const MERGED_BYTES_MAX: usize = 4 << 20;
/// About what an array takes beside its values.
const ARRAY_BYTES: usize = 192;

/// Returns the rows that a change names one by one.
pub fn points_of(change: &UncommittedChange) -> Option<&Points> {
    match &change.change {
        RowChange::Write(points) | RowChange::DeleteRows(points) => Some(points),
        RowChange::Spilled(_) | RowChange::DeleteMatching { .. } | RowChange::Fill { .. } => None,
        RowChange::Expire { .. } | RowChange::Copied { .. } => None,
    }
}

/// Returns a change of the same kind with other rows.
pub fn with_points(change: &UncommittedChange, points: Points) -> UncommittedChange {
    let kind = if is_write(change) { RowChange::Write } else { RowChange::DeleteRows };
    UncommittedChange { database: change.database, change: kind(Arc::new(points)) }
}

/// Returns whether a change writes rows that are in memory.
pub fn is_write(change: &UncommittedChange) -> bool {
    matches!(change.change, RowChange::Write(_))
}

/// Returns about how much memory a change takes.
pub fn bytes_of(change: &UncommittedChange) -> usize {
    match &change.change {
        RowChange::Spilled(rows) => ARRAY_BYTES + rows.memory_bytes(),
        _ => points_of(change).map_or(ARRAY_BYTES, points_bytes),
    }
}

/// Returns about how much memory a batch takes.
pub fn points_bytes(points: &Points) -> usize {
    let fields = points.fields.iter().map(|field| array_bytes(&field.values) + ARRAY_BYTES);
    let keys = points.series.iter().map(|key| key.len() + size_of::<Box<[u8]>>());
    let rows = points.rows() * (size_of::<i64>() + size_of::<u32>());
    fields.chain(keys).sum::<usize>() + rows + ARRAY_BYTES
}

/// Merges consecutive small changes of a table that are of one kind and name the same columns.
///
/// # Errors
/// Values of one column that differ in their type.
pub fn merged(mut changes: Vec<UncommittedChange>) -> Result<Vec<UncommittedChange>> {
    changes.sort_by_key(UncommittedChange::table);
    let (mut all, mut rest) = (Vec::new(), changes.as_slice());
    while let Some(first) = rest.first() {
        let (mut rows, mut bytes) = (0, 0);
        let alike = rest.iter().take_while(|next| are_alike(first, next)).filter_map(points_of);
        let fitting = alike.take_while(|points| {
            rows += points.rows();
            bytes += points_bytes(points);
            rows <= POINTS_ROWS_MAX && bytes <= MERGED_BYTES_MAX
        });
        let run: Vec<&Points> = fitting.collect();
        all.push(if run.len() > 1 {
            with_points(first, Points::concat(&run)?)
        } else {
            first.clone()
        });
        rest = &rest[run.len().max(1)..];
    }
    Ok(all)
}

fn are_alike(one: &UncommittedChange, other: &UncommittedChange) -> bool {
    let (Some(left), Some(right)) = (points_of(one), points_of(other)) else { return false };
    is_write(one) == is_write(other) && left.is_like(right)
}
