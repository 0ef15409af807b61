//! Rows as bytes: for each column that is not NULL its id and its value. So columns come and go without a rewrite.
//! A column with a value for older rows marks its NULL, and a number may be narrower than its column.
// FORMAT: docs/formats/ordinary.md, v2

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use datafusion::arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, BinaryArray, BinaryBuilder, BooleanArray, ListArray,
    StringArray, make_array, new_null_array,
};
use datafusion::arrow::buffer::{Buffer, MutableBuffer, NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, TimestampMicrosecondType};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::row::{RowConverter, SortField};
use model::ordinary::OrdinaryTable;
use model::wire::{Reader, Write};
use values::error::{Error, Result};
use values::floats::with_one_nan;
use values::moment::{is_wide, out_of_range};
use values::numeric::arrays::{from_bytes, is_free, to_bytes};

use values::column_types::{arrow_type, schema};

/// The most bytes of a stored row.
const ROW_BYTES_MAX: usize = 4 << 20;
const ID_BYTES: usize = 12;
/// Is added to the id of a column to mark its NULL.
const NULL_MARK: u64 = 1 << 32;

/// Counts the rows that this process has made.
static NEXT_ROW: AtomicU64 = AtomicU64::new(0);
/// The same for temporary tables.
static NEXT_TEMPORARY_ROW: AtomicU64 = AtomicU64::new(0);

/// Identifies a row for as long as it lives: the start of the node that made it, then a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowId([u8; ID_BYTES]);

/// A row as the store has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRow {
    /// The end of its key.
    pub id: RowId,
    /// Its encoded columns.
    pub value: Bytes,
}

impl RowId {
    /// Returns an id that no other row has, higher than all that this node has made before.
    /// `session` is [`cluster::Cluster::row_session`].
    pub fn fresh(session: u64) -> Self {
        Self::of(session, NEXT_ROW.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns such an id for a temporary table.
    pub fn temporary() -> Self {
        Self::of(0, NEXT_TEMPORARY_ROW.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns its session and its counter.
    pub(crate) fn parts(self) -> (u64, u64) {
        let number = |bytes: &[u8]| bytes.iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
        (number(&self.0[..6]), number(&self.0[6..]))
    }

    pub(crate) fn of(session: u64, count: u64) -> Self {
        let mut id = [0; ID_BYTES];
        id[..6].copy_from_slice(&session.to_be_bytes()[2..]);
        id[6..].copy_from_slice(&count.to_be_bytes()[2..]);
        Self(id)
    }

    /// Returns its bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Reads what [`Self::bytes`] gave.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        bytes.try_into().map(Self).map_err(damaged)
    }
}

impl StoredRow {
    /// Reads an entry of a table's space of rows.
    pub fn of_entry((key, value): (Bytes, Bytes)) -> Result<Self> {
        Ok(Self { id: RowId::from_bytes(&key[key.len().saturating_sub(ID_BYTES)..])?, value })
    }
}

fn damaged(error: impl std::fmt::Display) -> Error {
    Error::new("XX001", format!("a stored row cannot be read: {error}"))
}

/// Encodes rows that have the data types of [`schema`].
///
/// # Errors
/// 54000 for a row that is too large.
pub fn encode_rows(table: &OrdinaryTable, rows: &RecordBatch) -> Result<Vec<Bytes>> {
    encode_within(table, rows, ROW_BYTES_MAX)
}

pub fn encode_within(
    table: &OrdinaryTable,
    rows: &RecordBatch,
    bytes_max: usize,
) -> Result<Vec<Bytes>> {
    let mut columns = Vec::with_capacity(table.columns.len());
    for (column, values) in table.columns.iter().zip(rows.columns()) {
        if !values.data_type().equals_datatype(&arrow_type(&column.column_type)) {
            return Err(Error::internal(format!(
                "column \"{}\" was given {}",
                column.name,
                values.data_type()
            )));
        }
        columns.push((column, cells_of(&with_one_nan(values))?));
    }
    let bytes_about = columns.iter().map(|(_, cells)| {
        let offsets = cells.value_offsets();
        offsets[cells.len()].abs_diff(offsets[0]) as usize + 2 * (cells.len() - cells.null_count())
    });
    let mut all = Vec::with_capacity(bytes_about.sum());
    let mut ends = Vec::with_capacity(rows.num_rows() + 1);
    ends.push(0);
    for row in 0..rows.num_rows() {
        for (column, cells) in &columns {
            if cells.is_valid(row) {
                all.put_varint(column.id.0.into());
                all.put_bytes(cells.value(row));
            } else if column.missing.is_some() {
                all.put_varint(NULL_MARK + u64::from(column.id.0));
                all.put_bytes(&[]);
            }
        }
        if all.len() - ends[row] > bytes_max {
            return Err(Error::new(
                "54000",
                format!("a row has more than {} MiB", bytes_max >> 20),
            ));
        }
        ends.push(all.len());
    }
    let all = Bytes::from(all.into_boxed_slice());
    Ok(ends.windows(2).map(|ends| all.slice(ends[0]..ends[1])).collect())
}

/// Returns the cell of the first value, unless it is NULL.
pub fn cell_of(values: &ArrayRef) -> Result<Option<Vec<u8>>> {
    Ok(cells_of(&with_one_nan(values))?.iter().next().flatten().map(<[u8]>::to_vec))
}

/// Returns the bytes of each value. Numbers are little-endian, as they lie in memory.
fn cells_of(values: &ArrayRef) -> Result<BinaryArray> {
    Ok(match values.data_type() {
        DataType::Binary => values.as_binary().clone(),
        form if is_free(form) => to_bytes(values)?,
        form if is_wide(form) => wide_time_cells(values),
        DataType::Utf8 => values.as_string::<i32>().clone().into(),
        DataType::Boolean => {
            values.as_boolean().iter().map(|value| value.map(|value| [u8::from(value)])).collect()
        }
        DataType::List(_) => {
            let lists = values.as_list::<i32>();
            let elements = cells_of(lists.values())?;
            let cell = |(row, ends): (usize, &[i32])| {
                let mut cell = Vec::new();
                for at in ends[0] as usize..ends[1] as usize {
                    cell.put_u8(elements.is_valid(at).into());
                    cell.put_bytes(elements.value(at));
                }
                lists.is_valid(row).then_some(cell)
            };
            lists.value_offsets().windows(2).enumerate().map(cell).collect()
        }
        other if other.primitive_width().is_none() => {
            let rows = converter(other)?.convert_columns(std::slice::from_ref(values))?;
            rows.iter()
                .enumerate()
                .map(|(at, row)| values.is_valid(at).then(|| row.data()))
                .collect()
        }
        other => {
            let (width, data) = (width_of(other)?, values.to_data());
            let bytes =
                data.buffers()[0].slice_with_length(data.offset() * width, values.len() * width);
            if values.null_count() == 0 {
                let offsets = OffsetBuffer::from_repeated_length(width, values.len());
                return Ok(BinaryArray::new(offsets, bytes, None));
            }
            let cells = bytes.chunks_exact(width).enumerate();
            cells.map(|(row, cell)| values.is_valid(row).then_some(cell)).collect()
        }
    })
}

/// Writes nanoseconds where they fit, as for a narrow timestamp. Other times are a zero byte and microseconds.
fn wide_time_cells(values: &ArrayRef) -> BinaryArray {
    let mut cells = BinaryBuilder::with_capacity(values.len(), values.len() * size_of::<i64>());
    for time in values.as_primitive::<TimestampMicrosecondType>() {
        match time.map(|us| (us, us.checked_mul(1_000))) {
            Some((_, Some(ns))) => cells.append_value(ns.to_le_bytes()),
            Some((us, None)) => cells.append_value([&[0][..], &us.to_le_bytes()].concat()),
            None => cells.append_null(),
        }
    }
    cells.finish()
}

fn wide_time(cell: &[u8]) -> Result<i64> {
    match cell.split_last_chunk::<8>() {
        Some(([], ns)) => Ok(i64::from_le_bytes(*ns).div_euclid(1_000)),
        Some(([0], us)) => Ok(i64::from_le_bytes(*us)),
        _ => Err(damaged(format!("{} bytes for a timestamp", cell.len()))),
    }
}

/// Encodes the types that only temporary tables have. Arrow's format of rows is not stable.
fn converter(data_type: &DataType) -> Result<RowConverter> {
    Ok(RowConverter::new(vec![SortField::new(data_type.clone())])?)
}

fn width_of(data_type: &DataType) -> Result<usize> {
    data_type
        .primitive_width()
        .ok_or_else(|| Error::internal(format!("no column has the type {data_type}")))
}

/// Decodes all columns of rows.
pub fn decode_rows(table: &OrdinaryTable, rows: &[StoredRow]) -> Result<RecordBatch> {
    let columns = decode_columns(table, &(0..table.columns.len()).collect::<Vec<_>>(), rows)?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(schema(table), columns, &options)?)
}

/// Decodes the columns at some positions. The position behind the last column is [`sql::ast::STORED`].
pub(crate) fn decode_columns(
    table: &OrdinaryTable,
    positions: &[usize],
    rows: &[StoredRow],
) -> Result<Vec<ArrayRef>> {
    let mut slots = vec![None; table.next_column as usize];
    let mut cells: Vec<Vec<Option<&[u8]>>> = Vec::new();
    for column in positions.iter().filter_map(|at| table.columns.get(*at)) {
        slots.resize(slots.len().max(column.id.0 as usize + 1), None);
        slots[column.id.0 as usize] = Some(cells.len());
        cells.push(vec![column.missing.as_deref(); rows.len()]);
    }
    for (number, row) in rows.iter().enumerate().filter(|_| !slots.is_empty()) {
        let mut reader = Reader::new(&row.value);
        while reader.remaining() > 0 {
            let (id, cell) = (reader.varint().map_err(damaged)?, reader.bytes().map_err(damaged)?);
            let (id, cell) = id.checked_sub(NULL_MARK).map_or((id, Some(cell)), |id| (id, None));
            if let Some(Some(slot)) = usize::try_from(id).ok().and_then(|id| slots.get(id)) {
                cells[*slot][number] = cell;
            }
        }
    }
    let decoded = |at: &usize| match table.columns.get(*at) {
        Some(column) => {
            let slot = slots[column.id.0 as usize].expect("each position got a slot above");
            array_of(&arrow_type(&column.column_type), &cells[slot])
        }
        None => Ok(stored_column(rows)),
    };
    positions.iter().map(decoded).collect()
}

fn array_of(data_type: &DataType, cells: &[Option<&[u8]>]) -> Result<ArrayRef> {
    let nulls = || {
        Some(cells.iter().map(Option::is_some).collect::<NullBuffer>())
            .filter(|nulls| nulls.null_count() > 0)
    };
    Ok(match data_type {
        form if is_free(form) => from_bytes(cells.iter().copied().collect()),
        DataType::Binary => Arc::new(cells.iter().copied().collect::<BinaryArray>()),
        DataType::Utf8 => Arc::new(
            StringArray::try_from_binary(cells.iter().copied().collect()).map_err(damaged)?,
        ),
        DataType::Boolean => Arc::new(
            cells.iter().map(|cell| cell.map(|cell| cell == [1])).collect::<BooleanArray>(),
        ),
        DataType::List(element) => {
            let (mut elements, mut lengths) = (Vec::new(), Vec::new());
            for cell in cells {
                let (mut reader, before) = (Reader::new(cell.unwrap_or_default()), elements.len());
                while reader.remaining() > 0 {
                    let is_valid = reader.u8().map_err(damaged)? == 1;
                    elements.push(is_valid.then_some(reader.bytes().map_err(damaged)?));
                }
                lengths.push(elements.len() - before);
            }
            let (offsets, elements) =
                (OffsetBuffer::from_lengths(lengths), array_of(element.data_type(), &elements)?);
            Arc::new(ListArray::try_new(Arc::clone(element), offsets, elements, nulls())?)
        }
        other if other.primitive_width().is_none() => {
            let converter = converter(other)?;
            let (parser, null) =
                (converter.parser(), converter.convert_columns(&[new_null_array(other, 1)])?);
            let rows = cells.iter().map(|cell| cell.map_or(null.row(0), |cell| parser.parse(cell)));
            cast(&converter.convert_rows(rows)?[0], other)?
        }
        other => {
            let width = width_of(other)?;
            let mut bytes = MutableBuffer::new(cells.len() * width);
            for cell in cells {
                match cell {
                    Some(cell) if is_wide(other) => bytes.push(wide_time(cell)?),
                    Some(cell) if cell.len() == width => bytes.extend_from_slice(cell),
                    Some(cell) => bytes.extend_from_slice(&widened(cell, other)?[..width]),
                    None => bytes.extend_zeros(width),
                }
            }
            let data = ArrayData::builder(other.clone()).len(cells.len()).nulls(nulls());
            make_array(data.add_buffer(Buffer::from(bytes)).align_buffers(true).build()?)
        }
    })
}

/// Converts a number that was stored before its column became wider.
fn widened(cell: &[u8], to: &DataType) -> Result<[u8; 8]> {
    Ok(match (cell, to) {
        (&[a, b], DataType::Int32 | DataType::Int64) => {
            i64::from(i16::from_le_bytes([a, b])).to_le_bytes()
        }
        (&[a, b, c, d], DataType::Int64) => {
            i64::from(i32::from_le_bytes([a, b, c, d])).to_le_bytes()
        }
        (&[a, b, c, d], DataType::Float64) => {
            f64::from(f32::from_le_bytes([a, b, c, d])).to_le_bytes()
        }
        ([0, us @ ..], DataType::Timestamp(..)) if us.len() == size_of::<i64>() => {
            return Err(out_of_range(to));
        }
        _ => return Err(damaged(format!("{} bytes for a value of {to}", cell.len()))),
    })
}

fn stored_column(rows: &[StoredRow]) -> ArrayRef {
    let mut column = BinaryBuilder::new();
    rows.iter().for_each(|row| column.append_value([row.id.bytes(), &row.value].concat()));
    Arc::new(column.finish())
}

/// Reads the column [`sql::ast::STORED`] of a query's result.
pub fn stored_rows(column: &ArrayRef) -> Result<Vec<StoredRow>> {
    let column =
        column.as_binary_opt::<i32>().ok_or_else(|| Error::internal("stored rows are bytes"))?;
    let row = |cell: Option<&[u8]>| {
        let parts = cell.and_then(|cell| cell.split_at_checked(ID_BYTES));
        let (id, value) = parts.ok_or_else(|| Error::internal("a stored row has an id"))?;
        Ok(StoredRow { id: RowId::from_bytes(id)?, value: Bytes::copy_from_slice(value) })
    };
    column.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Decimal128Array, Float32Array, Int16Array};
    use datafusion::arrow::datatypes::Int64Type;
    use model::ColumnId;
    use model::ordinary::{ColumnType, OrdinaryColumn};

    use super::*;

    fn sample() -> (OrdinaryTable, RecordBatch) {
        let lists = [Some(vec![Some(9)]), Some(vec![Some(1), None]), None, Some(vec![])];
        let numbers = Decimal128Array::from(vec![Some(0), Some(-150), None, Some(7)]);
        let columns: [(ColumnType, ArrayRef); 6] = [
            (ColumnType::I16, Arc::new(Int16Array::from(vec![Some(0), Some(-1), None, Some(3)]))),
            (
                ColumnType::F32,
                Arc::new(Float32Array::from(vec![Some(0.0), None, None, Some(-1.5)])),
            ),
            (
                ColumnType::Bool,
                Arc::new(BooleanArray::from(vec![None, Some(true), None, Some(false)])),
            ),
            (
                ColumnType::Text,
                Arc::new(StringArray::from(vec![Some("x"), Some(""), None, Some("ä")])),
            ),
            (
                ColumnType::Numeric(Some((5, 2))),
                Arc::new(numbers.with_precision_and_scale(5, 2).unwrap()),
            ),
            (
                ColumnType::Array(Box::new(ColumnType::I64)),
                Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists)),
            ),
        ];
        let column = |(id, (column_type, _)): (u32, &(ColumnType, ArrayRef))| OrdinaryColumn {
            id: ColumnId(id),
            name: format!("c{id}"),
            column_type: column_type.clone(),
            not_null: false,
            default: None,
            missing: None,
            domain: None,
            second_digits: None,
            collation: None,
        };
        let defined = (1..).zip(&columns).map(column).collect();
        let table = OrdinaryTable { columns: defined, next_column: 7, ..OrdinaryTable::default() };
        let rows =
            RecordBatch::try_new(schema(&table), columns.map(|(_, values)| values).into()).unwrap();
        (table, rows.slice(1, 3))
    }

    fn stored(table: &OrdinaryTable, rows: &RecordBatch) -> Vec<StoredRow> {
        let values = encode_rows(table, rows).unwrap().into_iter();
        values.map(|value| StoredRow { id: RowId([0; ID_BYTES]), value }).collect()
    }

    #[test]
    fn rows_come_back_as_they_were() {
        let (table, rows) = sample();
        let stored = stored(&table, &rows);
        assert_eq!(decode_rows(&table, &stored).unwrap(), rows);
        assert_eq!(stored_rows(&stored_column(&stored)).unwrap(), stored);
    }

    #[test]
    fn a_dropped_column_is_skipped_and_a_new_one_is_null() {
        let (mut table, rows) = sample();
        let stored = stored(&table, &rows);
        table.columns[0].id = ColumnId(7);
        let decoded = decode_rows(&table, &stored).unwrap();
        assert_eq!(decoded.column(0).null_count(), 3);
        assert_eq!(decoded.columns()[1..], rows.columns()[1..]);
    }

    #[test]
    fn version_2_has_values_for_older_rows_marked_nulls_and_narrow_numbers() {
        let (mut table, _) = sample();
        table.columns.truncate(1);
        table.columns[0].column_type = ColumnType::I64;
        table.columns[0].missing = Some(vec![7, 0, 0, 0]);
        let values: [&[u8]; 3] = [&[], &[0x81, 0x80, 0x80, 0x80, 0x10, 0], &[1, 2, 0xfe, 0xff]];
        let rows = values.map(|value| StoredRow { id: RowId([0; ID_BYTES]), value: value.into() });
        let decoded = decode_rows(&table, &rows).unwrap();
        let numbers: Vec<_> = decoded.column(0).as_primitive::<Int64Type>().iter().collect();
        assert_eq!(numbers, [Some(7), None, Some(-2)]);
        assert_eq!(stored(&table, &decoded)[1], rows[1]);
    }

    #[test]
    fn a_flipped_bit_causes_no_panic() {
        let (table, rows) = sample();
        let row = stored(&table, &rows).swap_remove(0);
        let refused = (0..row.value.len() * 8).filter(|bit| {
            let mut value = row.value.to_vec();
            value[bit / 8] ^= 1 << (bit % 8);
            decode_rows(&table, &[StoredRow { id: row.id, value: value.into() }]).is_err()
        });
        assert!(refused.count() > 0);
    }
}
