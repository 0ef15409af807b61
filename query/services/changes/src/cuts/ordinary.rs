//! The changed keys of one transaction as rows of ordinary tables.
//!
//! A record has only the outcome, so deletes come first and inserts last. Rows that may have exchanged
//! unique values are deleted and inserted, because no order of updates would be valid.

use std::sync::Arc;

use bytes::Bytes;
use cluster::KeyChange;
use datafusion::arrow::array::RecordBatch;
use model::ordinary::{Index, IndexKey, OrdinaryTable};
use model::{ColumnId, TableId};
use ordinary_tables::key::space_prefix;
use ordinary_tables::row::{StoredRow, decode_rows};
use table_definitions::written::columns_in;
use values::error::Result;

use super::tables::CutTables;
use crate::change::{Action, Change, RowOperation, Rows, Wanted, take_rows};
use crate::row_ids;

/// A changed key may become two rows.
pub(super) const SEQS_PER_KEY: u64 = 2;
/// The table and the space.
const PREFIX_BYTES: usize = 8;

pub(super) fn changes(
    keys: &[KeyChange],
    mut next_seq: u64,
    tables: &mut CutTables,
) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    for keys in keys.chunk_by(|a, b| a.key.get(..PREFIX_BYTES) == b.key.get(..PREFIX_BYTES)) {
        let (mut seq, first) = (next_seq, &keys[0].key);
        next_seq += SEQS_PER_KEY * keys.len() as u64;
        let id = TableId(first.first_chunk().copied().map_or(0, u32::from_be_bytes));
        let Some(table) = tables.get(id) else { continue };
        let Some(definition) = table.schema.ordinary() else { continue };
        // If the cut empties the table and the reader keeps its rows, those from before count too.
        let kept = tables
            .before
            .table_by_id(id)
            .and_then(|old| old.ordinary())
            .filter(|old| old.rows != definition.rows && !table.wanted.truncates);
        let is_in = |of: &OrdinaryTable| first.starts_with(&space_prefix(id, of.rows));
        if !is_in(definition)
            && !kept.is_some_and(|old| is_in(old) && old.columns == definition.columns)
        {
            continue;
        }
        // A rewrite inserts the same keys again.
        let may_exist = kept.is_some() && is_in(definition) && !table.shape.is_keyless;
        for mut rows in rows_of(definition, keys, &table.wanted)? {
            rows.is_new.iter_mut().for_each(|is_new| *is_new &= !may_exist);
            let count = rows.len() as u64;
            changes.push(Change { table: Arc::clone(&table), seq, action: Action::Rows(rows) });
            seq += count;
        }
    }
    Ok(changes)
}

fn rows_of(table: &OrdinaryTable, keys: &[KeyChange], wanted: &Wanted) -> Result<Vec<Rows>> {
    let decode = |rows: &[StoredRow]| {
        let decoded = decode_rows(table, rows)?;
        if wanted.row_ids { row_ids::add_column(&decoded, rows) } else { Ok(decoded) }
    };
    let [mut deleted, mut old, mut new, mut inserted]: [Vec<StoredRow>; 4] = Default::default();
    for KeyChange { key, former, value } in keys {
        let row = |value: &Bytes| StoredRow::of_entry((key.clone(), value.clone()));
        match (former, value) {
            (None, None) => {}
            (Some(former), None) => deleted.push(row(former)?),
            (None, Some(value)) => inserted.push(row(value)?),
            (Some(former), Some(value)) => {
                old.push(row(former)?);
                new.push(row(value)?);
            }
        }
    }
    let mut all = Vec::new();
    if !deleted.is_empty() {
        all.push(Rows::new(RowOperation::Delete, decode(&deleted)?));
    }
    if wanted.row_ids {
        all.push(Rows::new(RowOperation::Update, decode(&new)?));
    } else if !old.is_empty() {
        all.extend(updates(table, &decode(&old)?, decode(&new)?)?);
    }
    if !inserted.is_empty() {
        all.push(Rows::new(RowOperation::Insert, decode(&inserted)?));
    }
    all.retain(|rows| rows.len() > 0);
    Ok(all)
}

fn updates(table: &OrdinaryTable, old: &RecordBatch, new: RecordBatch) -> Result<Vec<Rows>> {
    let ids: Vec<_> = match table.primary_key() {
        Some(key) if new.num_rows() == 1 => key.leading_columns().collect(),
        _ => table
            .indexes
            .iter()
            .filter(|index| index.is_unique())
            .flat_map(|index| columns_of(table, index))
            .collect(),
    };
    let changed: Vec<_> = ids
        .into_iter()
        .filter_map(|id| table.position(id))
        .filter(|at| old.column(*at) != new.column(*at))
        .collect();
    let is_moved = |row: usize| {
        table.primary_key().is_none()
            || changed
                .iter()
                .any(|at| *old.column(*at).slice(row, 1) != *new.column(*at).slice(row, 1))
    };
    let (moved, staying): (Vec<u32>, Vec<u32>) =
        (0..new.num_rows() as u32).partition(|row| is_moved(*row as usize));
    if moved.is_empty() {
        return Ok(vec![Rows::new(RowOperation::Update, new)]);
    }
    Ok(vec![
        Rows::new(RowOperation::MoveOut, take_rows(old, moved.clone())?),
        Rows::new(RowOperation::Update, take_rows(&new, staying)?),
        Rows::new(RowOperation::MoveIn, take_rows(&new, moved)?),
    ])
}

fn columns_of(table: &OrdinaryTable, index: &Index) -> Vec<ColumnId> {
    let keys = index.keys.iter().flat_map(|key| match key {
        IndexKey::Column(id, _) => vec![*id],
        IndexKey::Expression(text) => columns_in(table, text),
    });
    keys.chain(index.predicate.iter().flat_map(|text| columns_in(table, text))).collect()
}
