//! Gives an ordinary table without a key one for its destination: the id under which each row is stored.
//!
//! So equal rows stay apart, and the table is copied, updated and deleted like any with a key.

// FORMAT: docs/formats/feeds.md, v1

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, StringArray};
use ordinary_tables::row::StoredRow;
use values::error::Result;

use crate::change::with_column;
use crate::shape::TableShape;

const COLUMN: &str = "cnosdb_row_id";

/// Adds the column of the ids to a shape, as its only key.
pub(crate) fn make_key(shape: &mut TableShape) {
    shape.key.clear();
    shape.is_keyless = false;
    shape.add_tag(&column_name(|name| shape.column(name).is_some()));
}

/// Adds that column to the decoded form of some rows.
pub(crate) fn add_column(decoded: &RecordBatch, rows: &[StoredRow]) -> Result<RecordBatch> {
    let ids = StringArray::from_iter_values(rows.iter().map(|row| {
        let number = row.id.bytes().iter().fold(0, |high, byte| (high << 8) | u128::from(*byte));
        format!("{number:x}")
    }));
    with_column(decoded, &column_name(|name| decoded.column_by_name(name).is_some()), Arc::new(ids))
}

/// The name gives way to a column of the table by underscores.
fn column_name(is_taken: impl Fn(&str) -> bool) -> String {
    let mut name = COLUMN.to_owned();
    while is_taken(&name) {
        name.push('_');
    }
    name
}
