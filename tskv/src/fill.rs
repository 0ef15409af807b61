//! Fills: the value that a new field has in all older rows. A fill is kept as a tombstone, and so reaches the same rows.
//!
//! Invariant: no row that is older than a fill has written its field, so each source of rows is filled by itself.

use std::sync::Arc;

use arrow::array::{Array, UInt32Array};
use model::points::{PointsColumn, decode_array, encode_array};
use model::wire::{Decoded, Malformed, Reader, Write, malformed};
use model::{ColumnId, ValueType};
use runs::{Run, RunColumn};

use crate::tombstone::{Deleted, Masks, Tombstone};

/// A field with one value, which is not NULL.
#[derive(Clone, Debug)]
pub struct Fill(pub PointsColumn);

impl PartialEq for Fill {
    fn eq(&self, other: &Self) -> bool {
        self.field() == other.field() && *self.0.values == *other.0.values
    }
}

impl Fill {
    pub(crate) fn field(&self) -> (ColumnId, ValueType) {
        (self.0.id, self.0.value_type)
    }

    // FORMAT: docs/formats/tombstone.md, v2
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.0.id.0);
        out.put_u8(self.0.value_type.code());
        encode_array(&self.0.values, self.0.value_type, out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let (id, code) = (ColumnId(reader.u32()?), reader.u8()?);
        let value_type = ValueType::from_code(code);
        let value_type = value_type.ok_or_else(|| Malformed(format!("value type {code}")))?;
        let values = decode_array(reader, value_type, 1)?;
        if values.is_null(0) {
            return malformed("a fill without a value");
        }
        Ok(Self(PointsColumn { id, value_type, values }))
    }

    fn column(&self, rows: usize) -> RunColumn {
        let PointsColumn { id, value_type, values } = self.0.clone();
        RunColumn { id, value_type, values, written: None }.pick(&UInt32Array::from(vec![0; rows]))
    }
}

impl Tombstone {
    pub(crate) fn fill(&self) -> Option<&Fill> {
        match &self.rows {
            Deleted::Filled(fill) => Some(fill),
            _ => None,
        }
    }
}

/// Leaves out the fills of other fields, which would only keep a reader from its shortcuts.
pub(crate) fn masks_of(masks: Masks, fields: &[(ColumnId, ValueType)]) -> Masks {
    let matters =
        |one: &&Arc<Tombstone>| one.fill().is_none_or(|fill| fields.contains(&fill.field()));
    if masks.iter().all(|one| matters(&one)) {
        return masks;
    }
    masks.iter().filter(matters).cloned().collect()
}

/// Returns whether the masks of a source fill a field.
pub(crate) fn fills(masks: &Masks, column: ColumnId) -> bool {
    masks.iter().filter_map(|one| one.fill()).any(|fill| fill.0.id == column)
}

/// Returns a run with the values that its masks give it.
pub(crate) fn filled(mut run: Arc<Run>, masks: &Masks) -> Arc<Run> {
    for fill in masks.iter().filter_map(|one| one.fill()) {
        let column = fill.column(run.rows());
        let columns = &mut Arc::make_mut(&mut run).columns;
        columns.retain(|other| other.id != column.id);
        columns.push(column);
    }
    run
}
