//! Gathers changes for another CnosDB, table by table, in as few steps as their order allows.
//! Rows of a series come together, which makes them small. An ordinary row is written only as it is last.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::row::{RowConverter, SortField};
use model::ColumnKind;
use model::points::batch_bytes;
use ordinary_tables::key::key_bytes;
use values::error::Result;

use super::choice::Item;
use crate::body::{Step, TableChanges};
use crate::change::{RangeDelete, project, take_rows};
use crate::shape::{TableKind, TableShape};

/// About what an array takes besides its values.
const ARRAY_BYTES: usize = 256;
/// Steps that are statements at the receiver count for more, so that a body takes it seconds at most.
const RANGE_BYTES: usize = 32 << 10;
const ORDINARY_ROW_BYTES: usize = 64;

/// Rows with the same columns; at least one batch.
type Parts = Vec<RecordBatch>;

#[derive(Default)]
pub(super) struct Batch {
    tables: Vec<(Arc<TableShape>, Vec<Step<Parts>>)>,
    /// The last entry of each table's name.
    places: HashMap<String, usize>,
    pub(super) bytes: usize,
}

impl Batch {
    pub(super) fn add(&mut self, Item { shape, step, .. }: Item) -> Result<()> {
        let row_bytes = if shape.kind == TableKind::Ordinary { ORDINARY_ROW_BYTES } else { 0 };
        self.bytes += step.rows().map_or(RANGE_BYTES, |rows| {
            batch_bytes(rows) + rows.num_columns() * ARRAY_BYTES + rows.num_rows() * row_bytes
        });
        if let Step::Clear(RangeDelete { spared: Some(keys), .. }) = &step {
            self.bytes += keys.bytes();
        }
        let steps = self.enter(shape);
        match (steps.last_mut(), step) {
            (Some(Step::Write(parts)), Step::Write(rows))
            | (Some(Step::Delete(parts)), Step::Delete(rows))
            | (Some(Step::Displace(parts)), Step::Displace(rows))
                if parts[0].schema_ref() == rows.schema_ref() =>
            {
                parts.push(rows)
            }
            (_, step) => steps.push(step.try_map(|rows| Ok(vec![rows]))?),
        }
        Ok(())
    }

    /// Returns the steps of a table. Its shape is sent even if it gets none.
    pub(super) fn enter(&mut self, shape: Arc<TableShape>) -> &mut Vec<Step<Parts>> {
        let known = self.places.get(&shape.name).copied().filter(|at| self.tables[*at].0 == shape);
        let at = known.unwrap_or_else(|| {
            self.places.insert(shape.name.clone(), self.tables.len());
            self.tables.push((shape, Vec::new()));
            self.tables.len() - 1
        });
        &mut self.tables[at].1
    }

    pub(super) fn has(&self, table: &str) -> bool {
        self.places.contains_key(table)
    }

    pub(super) fn finish(self) -> Result<Vec<TableChanges>> {
        let mut tables = Vec::new();
        for (shape, steps) in self.tables {
            let steps = match shape.kind {
                TableKind::Ordinary => net_effect(&shape, steps)?,
                _ => steps
                    .into_iter()
                    .map(|step| step.try_map(|parts| by_series(&shape, together(&parts)?)))
                    .collect::<Result<_>>()?,
            };
            tables.push(TableChanges { shape: TableShape::clone(&shape), steps });
        }
        Ok(tables)
    }
}

fn together(parts: &[RecordBatch]) -> Result<RecordBatch> {
    Ok(concat_batches(parts[0].schema_ref(), parts)?)
}

/// Brings the rows of each series together, and keeps their order.
fn by_series(shape: &TableShape, rows: RecordBatch) -> Result<RecordBatch> {
    let tags = project(&rows, |name| {
        shape.column(name).is_some_and(|column| column.kind == ColumnKind::Tag)
    })?;
    if tags.num_columns() == 0 {
        return Ok(rows);
    }
    let converter = RowConverter::new(
        tags.columns().iter().map(|tag| SortField::new(tag.data_type().clone())).collect(),
    )?;
    let keys = converter.convert_columns(tags.columns())?;
    let mut first_rows = HashMap::new();
    let mut order: Vec<(u32, u32)> = keys
        .iter()
        .zip(0..)
        .map(|(key, row)| (*first_rows.entry(key).or_insert(row), row))
        .collect();
    order.sort_unstable();
    take_rows(&rows, order.into_iter().map(|(_, row)| row).collect())
}

/// Returns the last change of each key, deletes first. No delete of a row that stays can cascade then.
fn net_effect(shape: &TableShape, steps: Vec<Step<Parts>>) -> Result<Vec<Step>> {
    let (mut net, mut deleted, mut written, mut later_keys) =
        (Vec::new(), Vec::new(), Vec::new(), HashSet::new());
    for step in steps.into_iter().rev() {
        let step = step.try_map(|parts| together(&parts))?;
        let Some(rows) = step.rows() else {
            // It has emptied the table, or it is the first step.
            net.push(step);
            break;
        };
        let keys = key_bytes(project(rows, |name| shape.key.contains(name))?.columns())?;
        let mut last: Vec<u32> = (0..rows.num_rows() as u32)
            .rev()
            .filter(|row| later_keys.insert(keys.value(*row as usize).to_vec()))
            .collect();
        last.reverse();
        match step {
            _ if last.is_empty() => {}
            Step::Delete(_) => deleted.push(take_rows(rows, last)?),
            _ => written.push(take_rows(rows, last)?),
        }
    }
    written.reverse();
    if !deleted.is_empty() {
        net.push(Step::Delete(together(&deleted)?));
    }
    if !written.is_empty() {
        net.push(Step::Write(together(&written)?));
    }
    Ok(net)
}
