//! The body of `POST /api/v1/changes`: a head in JSON, then columns in the encodings of storage.
//! Bytes from the network cause no panic, and take only memory that was reserved.
// FORMAT: docs/formats/feeds.md, v1

use std::collections::HashSet;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::arrow::compute::{cast, concat};
use datafusion::arrow::datatypes::Schema;
use datafusion::execution::memory_pool::MemoryReservation;
use encodings::{Effort, PAGE_ROWS_MAX};
use expressions::functions::stored::{from_stored, to_stored};
use model::points::{array_bytes, decode_array, encode_array};
use model::schema::{SERIES_COLUMNS_MAX, time_type};
use model::wire::{Reader, Write};
use model::{Codec, ColumnKind, DeclaredType, ValueType, sqlstate};
use serde::{Deserialize, Serialize};
use values::error::{Error, Result};

use crate::change::RangeDelete;
use crate::shape::{ColumnShape, TableKind, TableShape, sent_type, without_enums};

const MAGIC: &[u8] = b"CNCH\x01";
const ZSTD_LEVEL: i32 = 3;
const HEAD_BYTES_MAX: usize = 32 << 20;
/// The parsed head takes up to so many times its text.
const HEAD_MEMORY_FACTOR: usize = 8;
/// The most memory of a decoded body.
const DECODED_BYTES_MAX: usize = 512 << 20;
const PIECE_BYTES: u64 = 1 << 20;

/// One delivery. `R` stands for rows: a batch in memory, and its layout in the head.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Body<R = RecordBatch> {
    pub(crate) sender: Sender,
    /// The position after it. With serial 0 it only asks for the receiver's.
    pub(crate) receipt: Receipt,
    pub(crate) tables: Vec<TableChanges<R>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Sender {
    /// Tells it from all other senders.
    pub(crate) name: String,
    /// The ids of its subscription, and of all that feed its database.
    pub(crate) chain: Vec<u64>,
}

/// What a receiver has stored last of a sender.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) serial: i64,
    /// Only the sender reads it.
    pub(crate) position: String,
    /// In an answer, how many changes of the sender were rejected in all.
    #[serde(default)]
    pub(crate) rejects: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TableChanges<R = RecordBatch> {
    pub(crate) shape: TableShape,
    pub(crate) steps: Vec<Step<R>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step<R = RecordBatch> {
    Write(R),
    Delete(R),
    DeleteRange(RangeDelete),
    /// Fails if there are such rows: a copy would double them.
    ExpectEmpty(RangeDelete),
    /// Before a copy: deletes those of the rows that can only be outdated ones of this table.
    Clear(RangeDelete),
    /// Before a copy of a table without a key: deletes the rows that it is going to write again.
    Displace(R),
}

#[derive(Serialize, Deserialize)]
struct Layout {
    rows: usize,
    /// Indexes into the columns of the shape, ascending.
    columns: Vec<usize>,
}

impl Body {
    pub(crate) fn encode(self) -> Result<Bytes> {
        let (mut plain, mut columns) = (Vec::new(), Vec::new());
        let head = self.try_map(|shape, batch| put_rows(shape, &batch, &mut columns))?;
        plain.put_bytes(&serde_json::to_vec(&head).map_err(Error::internal)?);
        plain.extend(columns);
        Ok([MAGIC, &zstd::bulk::compress(&plain, ZSTD_LEVEL).map_err(Error::internal)?]
            .concat()
            .into())
    }

    pub(crate) fn decode(bytes: &[u8], memory: &MemoryReservation) -> Result<Self> {
        let packed =
            bytes.strip_prefix(MAGIC).ok_or_else(|| malformed("it is not of version 1"))?;
        let (mut decoder, mut plain) =
            (zstd::Decoder::with_buffer(packed).map_err(malformed)?, Vec::new());
        while let count @ 1.. =
            (&mut decoder).take(PIECE_BYTES).read_to_end(&mut plain).map_err(malformed)?
        {
            reserve(memory, count)?;
        }
        let mut reader = Reader::new(&plain);
        let head = reader.bytes().map_err(malformed)?;
        if head.len() > HEAD_BYTES_MAX {
            return Err(malformed("its head is too large"));
        }
        reserve(memory, head.len() * HEAD_MEMORY_FACTOR)?;
        let head: Body<Layout> = serde_json::from_slice(head).map_err(malformed)?;
        if let Some(table) = head.tables.iter().find(|table| !is_valid(&table.shape)) {
            return Err(malformed(format!(
                "the columns of \"{}\" do not fit together",
                table.shape.name
            )));
        }
        let body = head.try_map(|shape, layout| take_rows(shape, &layout, &mut reader, memory))?;
        reader.finish().map_err(malformed).map(|()| body)
    }
}

impl<R> Body<R> {
    fn try_map<S>(self, mut convert: impl FnMut(&TableShape, R) -> Result<S>) -> Result<Body<S>> {
        let mut tables = Vec::new();
        for TableChanges { shape, steps } in self.tables {
            let steps = steps
                .into_iter()
                .map(|step| step.try_map(|rows| convert(&shape, rows)))
                .collect::<Result<_>>()?;
            tables.push(TableChanges { shape, steps });
        }
        Ok(Body { sender: self.sender, receipt: self.receipt, tables })
    }
}

impl<R> Step<R> {
    pub(crate) fn try_map<S>(self, convert: impl FnOnce(R) -> Result<S>) -> Result<Step<S>> {
        Ok(match self {
            Self::Write(rows) => Step::Write(convert(rows)?),
            Self::Delete(rows) => Step::Delete(convert(rows)?),
            Self::DeleteRange(range) => Step::DeleteRange(range),
            Self::ExpectEmpty(range) => Step::ExpectEmpty(range),
            Self::Clear(range) => Step::Clear(range),
            Self::Displace(rows) => Step::Displace(convert(rows)?),
        })
    }

    pub(crate) fn rows(&self) -> Option<&R> {
        match self {
            Self::Write(rows) | Self::Delete(rows) | Self::Displace(rows) => Some(rows),
            Self::DeleteRange(_) | Self::ExpectEmpty(_) | Self::Clear(_) => None,
        }
    }
}

fn put_rows(shape: &TableShape, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<Layout> {
    let (rows, mut columns) = (batch.num_rows(), Vec::new());
    for (at, column) in shape.columns.iter().enumerate() {
        let Some(values) = batch.column_by_name(&column.name) else { continue };
        columns.push(at);
        let value_type = column.value_type();
        let stored = match column.kind {
            ColumnKind::Time => cast(&to_stored(values, &time_type())?, &value_type.arrow())?,
            _ => to_stored(values, &value_type.arrow())?,
        };
        if value_type == ValueType::Str {
            encode_array(&stored, value_type, out);
            continue;
        }
        for start in (0..rows).step_by(PAGE_ROWS_MAX) {
            let page = stored.slice(start, PAGE_ROWS_MAX.min(rows - start));
            out.put_bytes(&encodings::encode(&page, value_type, Effort::Dense, Codec::Default));
        }
    }
    Ok(Layout { rows, columns })
}

fn take_rows(
    shape: &TableShape,
    layout: &Layout,
    reader: &mut Reader<'_>,
    memory: &MemoryReservation,
) -> Result<RecordBatch> {
    let (mut fields, mut arrays) = (Vec::new(), Vec::new());
    for at in &layout.columns {
        let column =
            shape.columns.get(*at).ok_or_else(|| malformed("rows have an unknown column"))?;
        reserve(memory, layout.rows.saturating_mul(size_of::<i64>()))?;
        let (field, stored) = (column.field(), take_column(column, layout.rows, reader)?);
        let values = from_stored(&stored, field.data_type()).map_err(malformed)?;
        reserve(memory, array_bytes(&values).saturating_sub(layout.rows * size_of::<i64>()))?;
        arrays.push(values);
        fields.push(field);
    }
    if !layout.columns.is_sorted_by(|a, b| a < b)
        || !shape.key.iter().all(|name| fields.iter().any(|field| field.name() == name))
    {
        return Err(malformed("rows lack their key, or repeat a column"));
    }
    RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map_err(malformed)
}

fn take_column(column: &ColumnShape, rows: usize, reader: &mut Reader<'_>) -> Result<ArrayRef> {
    let value_type = column.value_type();
    if value_type == ValueType::Str {
        return decode_array(reader, value_type, rows).map_err(malformed);
    }
    let pages = (0..rows).step_by(PAGE_ROWS_MAX).map(|start| {
        reader
            .bytes()
            .and_then(|page| encodings::decode(page, value_type, PAGE_ROWS_MAX.min(rows - start)))
            .map_err(malformed)
    });
    let pages = pages.collect::<Result<Vec<_>>>()?;
    let values =
        concat(&pages.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).map_err(malformed)?;
    Ok(if column.kind == ColumnKind::Time { from_stored(&values, &time_type())? } else { values })
}

/// Returns whether a table could have this shape.
fn is_valid(shape: &TableShape) -> bool {
    let names: HashSet<_> = shape.columns.iter().map(|column| &column.name).collect();
    let times_count = shape.columns.iter().filter(|column| column.kind == ColumnKind::Time).count();
    let fits = |column: &ColumnShape| match (&column.exact_type, column.kind) {
        (Some(exact), ColumnKind::Field(stored)) => {
            sent_type(exact) == stored
                && without_enums(exact) == *exact
                && column.declared.is_none()
        }
        (Some(_), _) => shape.kind == TableKind::Hypertable,
        (None, ColumnKind::Tag) => true,
        (None, ColumnKind::Field(ValueType::Str)) => column.declared != Some(DeclaredType::Integer),
        (None, _) => column.declared.is_none(),
    };
    names.len() == shape.columns.len()
        && names.len() <= SERIES_COLUMNS_MAX
        && times_count == usize::from(shape.kind != TableKind::Ordinary)
        && (1..=names.len()).contains(&shape.key.len())
        && shape.key.iter().all(|name| names.contains(name))
        && shape.columns.iter().all(|column| {
            fits(column)
                && (column.is_field() || shape.key.contains(&column.name))
                && (column.geometry.is_none() || column.kind == ColumnKind::Field(ValueType::Str))
        })
}

fn reserve(memory: &MemoryReservation, bytes: usize) -> Result<()> {
    if memory.size().saturating_add(bytes) > DECODED_BYTES_MAX {
        return Err(malformed(format!("it decodes to more than {} MiB", DECODED_BYTES_MAX >> 20)));
    }
    Ok(memory.try_grow(bytes)?)
}

fn malformed(reason: impl std::fmt::Display) -> Error {
    Error::new(
        sqlstate::PROTOCOL_VIOLATION,
        format!("the body of changes cannot be read: {reason}"),
    )
}
