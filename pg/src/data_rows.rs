//! Batches to DataRow messages.
//!
//! Some hundred rows are encoded at a time, column by column, so a column's type is looked at once. Their fields
//! are then copied into one buffer, as whole messages.
//! Invariant: a value that cannot be encoded fails when its row is requested, after all rows before it.

use std::ops::Range;
use std::vec::IntoIter;

use arrow::array::{Array, StringArray};
use arrow::record_batch::RecordBatch;
use bytes::{Buf, BytesMut};
use futures::stream::BoxStream;
use futures::{SinkExt, Stream, StreamExt, TryStreamExt};
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use pgwire::error::PgWireResult;
use pgwire::messages::data::{DataRow, MESSAGE_TYPE_BYTE_DATA_ROW};
use query::{Encoding, Error, NULL_LENGTH, TypedColumn};

use crate::connection::{Socket, wire_error};
use crate::encode::{Form, Style, put_value};
use crate::float_digits;

/// The most rows that are encoded at a time; their bytes stay in the CPU's cache.
const CHUNK_ROWS: usize = 256;
/// A chunk ends with the row in which one column reaches this size.
const COLUMN_BYTES: usize = 32 << 10;
/// Values up to this size are copied as one block of this size, which needs no call of `memcpy`.
const BLOCK_BYTES: usize = 32;
/// The size of the length that precedes a value.
const LENGTH_BYTES: usize = 4;
/// The size of a message's type, length and count of fields.
const HEADER_BYTES: usize = 7;

/// Turns batches into rows on the wire, as they come.
pub(crate) struct DataRows {
    batches: BoxStream<'static, PgWireResult<RecordBatch>>,
    // Boxed, because a stream moves its state for each row.
    encoder: Box<RowEncoder>,
}

impl DataRows {
    pub(crate) fn new<S, E>(batches: S, forms: Vec<Form>, style: Style) -> Self
    where
        S: Stream<Item = Result<RecordBatch, E>> + Send + 'static,
        Error: From<E>,
        E: 'static,
    {
        let encoder = Box::new(RowEncoder::new(forms, style));
        Self { batches: batches.map_err(wire_error).boxed(), encoder }
    }

    /// Sends all rows, and returns their count.
    pub(crate) async fn send(mut self, client: &mut Socket) -> PgWireResult<usize> {
        let (mut sent, full) = (0, client.backpressure_boundary());
        while let Some(batch) = self.batches.try_next().await? {
            sent += batch.num_rows();
            self.encoder.begin(&batch).map_err(wire_error)?;
            while self.encoder.fill(client.write_buffer_mut(), full).map_err(wire_error)? {
                client.flush().await?;
            }
        }
        Ok(sent)
    }

    /// Returns the rows one by one, for a portal that is read in parts.
    pub(crate) fn into_stream(self) -> impl Stream<Item = PgWireResult<DataRow>> + Send + 'static {
        futures::stream::try_unfold(self, |mut rows| async move {
            loop {
                if let Some(row) = rows.encoder.next_row().map_err(wire_error)? {
                    return Ok(Some((row, rows)));
                }
                let Some(batch) = rows.batches.try_next().await? else { return Ok(None) };
                rows.encoder.begin(&batch).map_err(wire_error)?;
            }
        })
    }
}

/// Encodes the rows of one batch after another.
struct RowEncoder {
    forms: Vec<Form>,
    style: Style,
    columns: Vec<TypedColumn>,
    /// The rows of the batch that are not encoded yet.
    rows_left: Range<usize>,
    /// The values of a chunk, column after column, except texts that are sent as they are.
    values: BytesMut,
    /// The lengths of all its values, column after column.
    lengths: Vec<i32>,
    /// The rows that are encoded and not taken yet, and the size of each.
    ready: BytesMut,
    ready_sizes: IntoIter<usize>,
}

/// Where the first value of a column is.
struct Cursor<'a> {
    /// The bytes of a text column; `None` for [`RowEncoder::values`].
    texts: Option<&'a [u8]>,
    offset: usize,
    /// The index of the length of the column's first value.
    first_length: usize,
}

impl RowEncoder {
    fn new(forms: Vec<Form>, style: Style) -> Self {
        Self {
            forms,
            style,
            columns: Vec::new(),
            rows_left: 0..0,
            values: BytesMut::new(),
            lengths: Vec::new(),
            ready: BytesMut::new(),
            ready_sizes: IntoIter::default(),
        }
    }

    fn begin(&mut self, batch: &RecordBatch) -> Result<(), Error> {
        self.columns = self.style.columns(batch)?;
        if let Some(extra_digits) = self.style.extra_float_digits {
            let all = self.columns.iter_mut().zip(&self.forms);
            all.filter(|(_, form)| **form == Form::Text)
                .for_each(|(column, _)| float_digits::round(column, extra_digits));
        }
        self.rows_left = 0..batch.num_rows();
        Ok(())
    }

    /// Returns the next row; `None` at the end of the batch.
    fn next_row(&mut self) -> Result<Option<DataRow>, Error> {
        self.has_rows()?;
        Ok(self.ready_sizes.next().map(|size| {
            self.ready.advance(HEADER_BYTES);
            DataRow::new(self.ready.split_to(size - HEADER_BYTES), self.columns.len() as i16)
        }))
    }

    /// Appends whole messages until `out` has `full` bytes. Returns false at the end of the batch.
    fn fill(&mut self, out: &mut BytesMut, full: usize) -> Result<bool, Error> {
        while out.len() < full {
            if !self.has_rows()? {
                return Ok(false);
            }
            let mut bytes = 0;
            while out.len() + bytes < full
                && let Some(size) = self.ready_sizes.next()
            {
                bytes += size;
            }
            out.extend_from_slice(&self.ready[..bytes]);
            self.ready.advance(bytes);
        }
        Ok(true)
    }

    /// Encodes more rows if none is ready. Returns whether one is ready then.
    fn has_rows(&mut self) -> Result<bool, Error> {
        if self.ready_sizes.as_slice().is_empty() && !self.rows_left.is_empty() {
            self.encode_chunk()?;
        }
        Ok(!self.ready_sizes.as_slice().is_empty())
    }

    /// Encodes at least one row. Each column may end the chunk earlier than the columns before it.
    fn encode_chunk(&mut self) -> Result<(), Error> {
        let Self { columns, values, lengths, ready, .. } = self;
        let encoding = self.style.encoding;
        let start = self.rows_left.start;
        let mut rows = start..self.rows_left.end.min(start + CHUNK_ROWS);
        values.clear();
        lengths.clear();
        let mut cursors = Vec::with_capacity(columns.len());
        for (column, form) in columns.iter().zip(&self.forms) {
            let mut cursor =
                Cursor { texts: None, offset: values.len(), first_length: lengths.len() };
            if let Some(texts) = sent_as_it_is(column, (form, encoding), &rows) {
                cursor.texts = Some(texts.value_data());
                cursor.offset = texts.value_offsets()[start] as usize;
                measure_texts(texts, rows.clone(), lengths);
            } else if *form != Form::Text || !column.put_short_texts(rows.clone(), values, lengths)
            {
                put_values(column, rows.clone(), (form, encoding), values, lengths)?;
            }
            rows.end = start + lengths.len() - cursor.first_length;
            cursors.push(cursor);
        }
        let mut sizes = vec![HEADER_BYTES + cursors.len() * LENGTH_BYTES; rows.len()];
        for cursor in &cursors {
            for (size, length) in sizes.iter_mut().zip(&lengths[cursor.first_length..]) {
                *size += (*length).max(0) as usize;
            }
        }
        if sizes.iter().any(|size| i32::try_from(*size).is_err()) {
            return Err(Error::new(
                PROGRAM_LIMIT_EXCEEDED,
                "a row of the result has more than 2 GiB",
            )
            .hint("select fewer columns"));
        }
        ready.clear();
        ready.resize(sizes.iter().sum::<usize>() + BLOCK_BYTES, 0);
        join_rows(&cursors, &sizes, (values, lengths), ready);
        self.ready_sizes = sizes.into_iter();
        self.rows_left.start = rows.end;
        Ok(())
    }
}

/// Returns a column's texts if its bytes are exactly the values to send for `rows`.
fn sent_as_it_is<'a>(
    column: &'a TypedColumn,
    (form, encoding): (&Form, Encoding),
    rows: &Range<usize>,
) -> Option<&'a StringArray> {
    let TypedColumn::Text(texts) = column else { return None };
    // Arrow allows bytes under a NULL.
    let hides_bytes = |row: usize| texts.is_null(row) && texts.value_length(row) > 0;
    let is_plain = matches!(form, Form::Text | Form::Binary)
        && encoding == Encoding::Utf8
        && (texts.null_count() == 0 || !rows.clone().any(hides_bytes));
    is_plain.then_some(texts)
}

/// Appends the lengths of texts, until they reach [`COLUMN_BYTES`].
fn measure_texts(texts: &StringArray, rows: Range<usize>, lengths: &mut Vec<i32>) {
    let offsets = &texts.value_offsets()[rows.start..=rows.end];
    let starts = &offsets[..rows.len()];
    let count = starts.partition_point(|start| ((start - offsets[0]) as usize) < COLUMN_BYTES);
    let first = lengths.len();
    lengths.extend(starts[..count].iter().zip(&offsets[1..]).map(|(start, end)| end - start));
    if texts.null_count() > 0 {
        for (length, row) in lengths[first..].iter_mut().zip(rows) {
            if texts.is_null(row) {
                *length = NULL_LENGTH;
            }
        }
    }
}

/// Appends values of any type and their lengths, until they reach [`COLUMN_BYTES`] or one cannot be encoded.
///
/// # Errors
/// The first value cannot be encoded.
fn put_values(
    column: &TypedColumn,
    rows: Range<usize>,
    form: (&Form, Encoding),
    values: &mut BytesMut,
    lengths: &mut Vec<i32>,
) -> Result<(), Error> {
    let (first_row, full) = (rows.start, values.len() + COLUMN_BYTES);
    for row in rows {
        match put_value(column, row, form, values) {
            Ok(length) => lengths.push(length),
            Err(error) if row == first_row => return Err(error),
            // The next chunk begins with this row.
            Err(_) => break,
        }
        if values.len() >= full {
            break;
        }
    }
    Ok(())
}

/// Writes the messages of the first rows. `out` has room for their `sizes` and for one more block.
fn join_rows(
    cursors: &[Cursor<'_>],
    sizes: &[usize],
    (values, lengths): (&[u8], &[i32]),
    mut out: &mut [u8],
) {
    let mut columns: Vec<_> = cursors
        .iter()
        .map(|one| (&one.texts.unwrap_or(values)[one.offset..], &lengths[one.first_length..]))
        .collect();
    for (row, size) in sizes.iter().enumerate() {
        out[0] = MESSAGE_TYPE_BYTE_DATA_ROW;
        out[1..5].copy_from_slice(&(*size as i32 - 1).to_be_bytes());
        out[5..HEADER_BYTES].copy_from_slice(&(cursors.len() as i16).to_be_bytes());
        out = &mut out[HEADER_BYTES..];
        for (from, lengths) in &mut columns {
            let length = lengths[row];
            let size = length.max(0) as usize;
            let (prefix, to) = out.split_at_mut(LENGTH_BYTES);
            prefix.copy_from_slice(&length.to_be_bytes());
            match (from.first_chunk::<BLOCK_BYTES>(), to.first_chunk_mut::<BLOCK_BYTES>()) {
                // The next field overwrites what is copied beyond the value.
                (Some(from), Some(to)) if size <= BLOCK_BYTES => *to = *from,
                _ => copy_exactly(&from[..size], to),
            }
            *from = &from[size..];
            out = &mut to[size..];
        }
    }
}

// If it is inlined, the compiler makes one call of `memcpy` of this copy and that of a block.
#[inline(never)]
fn copy_exactly(from: &[u8], to: &mut [u8]) {
    to[..from.len()].copy_from_slice(from);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, NullArray};
    use arrow::compute::{cast, nullif};
    use arrow::datatypes::{DataType, Schema, TimeUnit};
    use arrow::record_batch::RecordBatchOptions;
    use query::wire_type::WireType;
    use query::{Zone, pg_type};
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::encode::put_field;

    /// Makes a column and the form to send it in. Some texts are no UUIDs, and some are not Latin-1.
    fn column(random: &mut StdRng, rows: usize) -> (ArrayRef, Form) {
        let integers = (0..rows).map(|_| random.random::<i64>() >> random.random_range(0..64));
        let integers: ArrayRef = Arc::new(Int64Array::from_iter_values(integers));
        let mut form = if random.random_bool(0.7) { Form::Text } else { Form::Binary };
        let mut texts = |usual: &[&str], rare: &str| -> ArrayRef {
            let texts = (0..rows).map(|_| {
                let text = usual[random.random_range(0..usual.len())];
                if random.random_bool(0.002) { rare } else { text }
            });
            Arc::new(StringArray::from_iter_values(texts))
        };
        let plain = texts(&["", "a", "übér", &"x".repeat(32), &"y".repeat(33)], "€");
        let long = texts(&["", &"z".repeat(1_000)], &"z".repeat(2 * COLUMN_BYTES));
        let uuids = texts(&["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"], "none");
        let cast_to = |data_type| cast(&integers, &data_type).unwrap();
        let values = match random.random_range(0..14) {
            0 => cast_to(DataType::Int16),
            1 => cast_to(DataType::Int32),
            2 => cast_to(DataType::UInt64),
            3 => cast_to(DataType::Boolean),
            4 => cast_to(DataType::Timestamp(TimeUnit::Nanosecond, None)),
            5 => cast_to(DataType::Timestamp(TimeUnit::Nanosecond, Some("+00:00".into()))),
            6 => {
                let floats = (0..rows).map(|_| f64::from(random.random_range(-999..999)) / 8.0);
                Arc::new(Float64Array::from_iter_values(floats))
            }
            7 => return (Arc::new(NullArray::new(rows)), form),
            8 => cast(&long, &DataType::Binary).unwrap(),
            9 => long,
            10 => {
                let oid = if random.random() { pg_type::UUID } else { pg_type::JSONB };
                form = Form::binary(WireType::built_in(oid).unwrap());
                uuids
            }
            11 | 12 => plain,
            _ => Arc::clone(&integers),
        };
        let null_share = [0.0, 0.0, 0.003, 0.5][random.random_range(0..4)];
        let nulls: BooleanArray = (0..rows).map(|_| Some(random.random_bool(null_share))).collect();
        // This leaves the bytes of texts under their NULLs.
        let values = nullif(&values, &nulls).unwrap();
        match values.as_any().downcast_ref::<StringArray>() {
            Some(texts) if random.random() => {
                (Arc::new(texts.iter().collect::<StringArray>()), form)
            }
            _ => (values, form),
        }
    }

    #[test]
    fn chunks_give_the_rows_and_errors_of_encoding_field_by_field() {
        let (mut failed, mut compared) = (0, 0);
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let rows = random.random_range(3..700);
            let count = random.random_range(1..7);
            let (arrays, forms): (Vec<_>, Vec<_>) =
                (0..count).map(|_| column(&mut random, rows)).unzip();
            let named = arrays.into_iter().enumerate().map(|(at, array)| (at.to_string(), array));
            let batch = RecordBatch::try_from_iter(named).unwrap().slice(2, rows - 2);
            let encoding = if random.random_bool(0.7) { Encoding::Utf8 } else { Encoding::Latin1 };
            let style = Style {
                zone: Zone::default(),
                encoding,
                nanoseconds: random.random(),
                extra_float_digits: None,
            };
            let columns = style.columns(&batch).unwrap();
            let mut encoder = RowEncoder::new(forms.clone(), style);
            encoder.begin(&batch).unwrap();
            let is_complete = (0..batch.num_rows()).all(|row| {
                let mut bytes = BytesMut::new();
                let expected = columns.iter().zip(&forms).try_for_each(|(column, form)| {
                    put_field(column, row, (form, encoding), &mut bytes)
                });
                let expected = expected.map(|()| Some(DataRow::new(bytes, count)));
                let expected = expected.map_err(|error| error.message);
                let found = encoder.next_row().map_err(|error| error.message);
                assert_eq!(found, expected, "seed {seed}, row {row}");
                assert!(encoder.ready.len() <= 6 * 6 * COLUMN_BYTES, "seed {seed}, row {row}");
                compared += 1;
                found.is_ok()
            });
            if is_complete {
                assert_eq!(encoder.next_row().unwrap(), None, "seed {seed}");
            }
            failed += usize::from(!is_complete);
        }
        assert!(failed > 5 && compared > 30_000, "{failed} errors in {compared} rows");
    }

    #[test]
    fn rows_without_columns_are_sent() {
        let options = RecordBatchOptions::new().with_row_count(Some(300));
        let batch = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options);
        let style = Style {
            zone: Zone::default(),
            encoding: Encoding::Utf8,
            nanoseconds: false,
            extra_float_digits: None,
        };
        let mut encoder = RowEncoder::new(Vec::new(), style);
        encoder.begin(&batch.unwrap()).unwrap();
        let rows: Vec<DataRow> = std::iter::from_fn(|| encoder.next_row().unwrap()).collect();
        assert_eq!(rows.len(), 300);
        assert!(rows.iter().all(|row| row.data.is_empty() && row.field_count == 0));
    }
}
