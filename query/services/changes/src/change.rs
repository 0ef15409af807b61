//! A change of one table, with its values as queries give them, under the names of their columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::{Field, Schema, TimestampNanosecondType};
use expressions::functions::stored::to_stored;
use meta::Catalog;
use model::schema::time_type;
use model::{TableId, TableSchema, TimeRange};
use serde::{Deserialize, Serialize};
use values::error::{Error, Result};

use crate::key_set::KeySet;
use crate::row_ids;
use crate::shape::TableShape;

/// A table that a reader wants, as it was at the end of a cut.
pub(crate) struct Table {
    pub(crate) schema: Arc<TableSchema>,
    /// Its id, and those that it had before rewrites.
    pub(crate) ids: Vec<TableId>,
    pub(crate) database: String,
    /// Its tenant then, which has the publications.
    pub(crate) tenant: Arc<meta::Tenant>,
    pub(crate) role: meta::TableRole,
    pub(crate) shape: TableShape,
    pub(crate) wanted: Wanted,
}

/// What a reader wants of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) inserts: bool,
    pub(crate) updates: bool,
    pub(crate) deletes_rows: bool,
    pub(crate) deletes_ranges: bool,
    pub(crate) truncates: bool,
    /// Whether it needs the fields that a write does not name.
    pub(crate) whole_rows: bool,
    /// Whether it deletes only single rows, and repeats DDL by itself.
    pub(crate) is_postgres: bool,
    /// Whether the ids of its rows stand in for the key that an ordinary table lacks.
    pub(crate) row_ids: bool,
}

/// Chooses the tables of a reader.
pub(crate) type Selection = Arc<dyn Fn(&Catalog, &TableSchema) -> Option<Wanted> + Send + Sync>;

pub(crate) struct Change {
    pub(crate) table: Arc<Table>,
    /// The number of its first row within its cut. Numbers ascend with holes, alike on every read.
    pub(crate) seq: u64,
    pub(crate) action: Action,
}

pub(crate) enum Action {
    Rows(Rows),
    DeleteRange(RangeDelete),
}

/// Rows with at least the columns of their key.
#[derive(Clone)]
pub(crate) struct Rows {
    pub(crate) operation: RowOperation,
    pub(crate) batch: RecordBatch,
    /// Whether the table certainly had no row with its key.
    pub(crate) is_new: Vec<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowOperation {
    Insert,
    Update,
    /// Sets the named fields of a row that may exist.
    Upsert,
    Copy,
    Delete,
    /// Deletes series rows without a key by all their values, so that others of their time stay.
    DeleteEqual,
    /// The two halves of an update that changes a key.
    MoveOut,
    MoveIn,
}

/// Deletes the rows that have some values and times.
// FORMAT: docs/formats/feeds.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RangeDelete {
    /// The values that each of these columns may have.
    pub(crate) terms: BTreeMap<String, Vec<Option<String>>>,
    /// Empty for an ordinary table.
    pub(crate) times: Vec<TimeRange>,
    /// The keys that stay, if a copy clears an ordinary table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) spared: Option<KeySet>,
    /// Whether it has emptied the table here.
    #[serde(skip)]
    pub(crate) is_truncate: bool,
}

impl Table {
    /// Returns `None` unless a selection has it.
    pub(crate) fn select(
        catalog: &Catalog,
        schema: &Arc<TableSchema>,
        selection: &Selection,
    ) -> Option<Arc<Self>> {
        let wanted = selection(catalog, schema).filter(|_| !is_being_filled(schema))?;
        let database = catalog.database_by_id(schema.database)?;
        let tenant = catalog.tenant_by_id(database.tenant)?;
        let earlier = tenant.predecessors(schema.id);
        let name = catalog.sent_view(schema).map_or(&schema.name, |view| &view.name).clone();
        let mut shape = TableShape { name, ..TableShape::of(schema) };
        if wanted.row_ids {
            row_ids::make_key(&mut shape);
        }
        Some(Arc::new(Self {
            schema: Arc::clone(schema),
            ids: [schema.id].into_iter().chain(earlier).collect(),
            database: database.name.clone(),
            tenant: Arc::clone(tenant),
            role: catalog.role_of(schema),
            shape,
            wanted,
        }))
    }
}

impl Rows {
    pub(crate) fn new(operation: RowOperation, batch: RecordBatch) -> Self {
        let is_new =
            matches!(operation, RowOperation::Insert | RowOperation::MoveIn | RowOperation::Copy);
        Self { operation, is_new: vec![is_new; batch.num_rows()], batch }
    }

    pub(crate) fn len(&self) -> usize {
        self.batch.num_rows()
    }

    pub(crate) fn slice(&self, start: usize, len: usize) -> Self {
        Self {
            operation: self.operation,
            batch: self.batch.slice(start, len),
            is_new: self.is_new[start..start + len].to_vec(),
        }
    }
}

impl RowOperation {
    pub(crate) fn deletes(self) -> bool {
        matches!(self, Self::Delete | Self::DeleteEqual | Self::MoveOut)
    }
}

/// Returns whether a table has a provisional name, under which a rewrite or RESTORE TABLE fills it.
pub(crate) fn is_being_filled(table: &TableSchema) -> bool {
    // Nodes up to 0.3.0 give this name to the copy of ADD PRIMARY KEY.
    table.is_copy() || table.name.starts_with("__add_primary_key_")
}

/// Returns what a table of an earlier catalog has become; `None` if it was dropped.
pub(crate) fn successor<'a>(
    catalog: &'a Catalog,
    table: &TableSchema,
) -> Option<&'a Arc<TableSchema>> {
    let tenant = catalog.tenant_by_id(catalog.database_by_id(table.database)?.tenant)?;
    catalog.table_by_id(table.id).or_else(|| catalog.table_by_id(tenant.successor(table.id)))
}

pub(crate) fn column<'a>(batch: &'a RecordBatch, name: &str) -> Result<&'a ArrayRef> {
    batch
        .column_by_name(name)
        .ok_or_else(|| Error::internal(format!("rows lack the column \"{name}\"")))
}

/// Returns those columns of a batch that are chosen by their name.
pub(crate) fn project(
    batch: &RecordBatch,
    is_chosen: impl Fn(&String) -> bool,
) -> Result<RecordBatch> {
    let places: Vec<_> = (0..batch.num_columns())
        .filter(|at| is_chosen(batch.schema_ref().field(*at).name()))
        .collect();
    Ok(batch.project(&places)?)
}

pub(crate) fn rename_columns(
    batch: &RecordBatch,
    new_name: impl Fn(&str) -> String,
) -> Result<RecordBatch> {
    let fields = batch.schema_ref().fields().iter();
    let fields: Vec<_> =
        fields.map(|field| Field::clone(field).with_name(new_name(field.name()))).collect();
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), batch.columns().to_vec())?)
}

pub(crate) fn with_column(
    batch: &RecordBatch,
    name: &str,
    values: ArrayRef,
) -> Result<RecordBatch> {
    let (mut fields, mut columns) =
        (batch.schema_ref().fields().to_vec(), batch.columns().to_vec());
    fields.push(Arc::new(Field::new(name, values.data_type().clone(), true)));
    columns.push(values);
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}

pub(crate) fn take_rows(batch: &RecordBatch, rows: Vec<u32>) -> Result<RecordBatch> {
    Ok(take_record_batch(batch, &UInt32Array::from(rows))?)
}

/// Returns the times of rows in nanoseconds; none for an ordinary table.
pub(crate) fn times(shape: &TableShape, batch: &RecordBatch) -> Result<Vec<i64>> {
    let Some(time) = shape.time() else { return Ok(Vec::new()) };
    let stored = to_stored(column(batch, &time.name)?, &time_type())?;
    Ok(stored.as_primitive::<TimestampNanosecondType>().values().to_vec())
}

/// Returns the smallest range that has the times of some rows.
pub(crate) fn time_range<'a>(
    shape: &TableShape,
    batches: impl IntoIterator<Item = &'a RecordBatch>,
) -> Result<TimeRange> {
    batches.into_iter().try_fold(TimeRange::EMPTY, |all, batch| {
        let times = times(shape, batch)?.into_iter();
        Ok(times.fold(all, |all, time| all.hull(&TimeRange { min: time, max: time })))
    })
}

/// Sorts ranges, and joins those that touch.
pub(crate) fn joined(mut ranges: Vec<TimeRange>) -> Vec<TimeRange> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_unstable_by_key(|range| range.min);
    ranges.dedup_by(|next, last| {
        let touches = next.min <= last.max.saturating_add(1);
        *last = if touches { last.hull(next) } else { *last };
        touches
    });
    ranges
}
