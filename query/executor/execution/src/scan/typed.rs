//! Gives the batches of storage the types that their table declares.
//!
//! A tag is converted once for each series of a batch. Invariant: the conversion of tags and times
//! keeps the order in which storage yields them.

use std::sync::Arc;

use cluster::{Scan, ScanColumn};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, NullBufferBuilder, PrimitiveArray, UInt32Array,
};
use datafusion::arrow::compute::{CastOptions, cast_with_options, partition, take};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Int16Type, Int32Type, Int64Type, Schema, SchemaRef,
    UInt32Type,
};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::Result;
use expressions::functions::stored::from_stored;
use expressions::numeric::texts::unconverted;
use values::numeric::arrays::is_free;

use super::{TskvScanExec, dictionaries};

impl TskvScanExec {
    /// Returns the scan for a consumer that only sums or counts its free numerics.
    pub(crate) fn with_numeric_texts(self) -> Self {
        Self { numeric_texts: true, ..self }
    }

    /// Returns the type of a column of its rows, if storage has another. A zone makes no other type.
    pub(crate) fn declared_type(&self, at: usize) -> Option<&DataType> {
        let stored = self.request.schema.fields().get(at).filter(|_| !self.is_of_states())?;
        match (stored.data_type(), self.schema.field(at).data_type()) {
            (DataType::Timestamp(..), DataType::Timestamp(..)) => None,
            (stored, shown) => (stored != shown).then_some(shown),
        }
    }

    /// Returns whether it reads a time that is a date or an integer.
    pub(crate) fn converts_time(&self) -> bool {
        (0..self.schema.fields().len())
            .any(|at| self.is_time(at) && self.declared_type(at).is_some())
    }
}

/// Converts a batch of storage to a schema with the same columns.
pub(crate) fn typed(
    batch: RecordBatch,
    schema: &SchemaRef,
    numeric_texts: bool,
) -> Result<RecordBatch> {
    if batch.schema_ref() == schema {
        return Ok(batch);
    }
    let columns = batch.columns().iter().zip(schema.fields());
    let columns = columns.map(|(column, field)| {
        let texts = column.as_string_opt().filter(|_| numeric_texts && is_free(field.data_type()));
        texts.and_then(unconverted).map_or_else(|| typed_column(column, field.data_type()), Ok)
    });
    let columns = columns.collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

/// Converts a stored column, or a tag that is a dictionary.
pub(crate) fn typed_column(stored: &ArrayRef, wanted: &DataType) -> Result<ArrayRef> {
    if !matches!(stored.data_type(), DataType::Utf8 | DataType::Dictionary(..)) {
        return from_stored(stored, wanted);
    }
    match wanted {
        DataType::Int16 => parse_runs::<Int16Type>(stored),
        DataType::Int32 => parse_runs::<Int32Type>(stored),
        DataType::Int64 => parse_runs::<Int64Type>(stored),
        DataType::Date32 => parse_runs::<Date32Type>(stored),
        _ => from_stored(stored, wanted),
    }
}

/// Makes a scan of this node yield dictionaries for the tags that are not shown as strings.
pub(super) fn ask_for_dictionaries(scan: &mut Scan, shown: &Schema) {
    let Scan::Here(scan) = scan else { return };
    if !shown.fields().iter().any(|field| is_parsed(field.data_type())) {
        return;
    }
    let request = scan.request();
    let are_parsed = request.columns.iter().zip(request.schema.fields()).map(|(column, field)| {
        matches!(column, ScanColumn::Tag(_))
            && shown.fields().find(field.name()).is_some_and(|(_, tag)| is_parsed(tag.data_type()))
    });
    let are_parsed: Vec<bool> = are_parsed.collect();
    if are_parsed.contains(&true) {
        let schema = dictionaries(&request.schema, &are_parsed);
        scan.in_schema(&schema);
    }
}

fn is_parsed(tag: &DataType) -> bool {
    tag.is_signed_integer() || *tag == DataType::Date32
}

/// Parses the first of each run of equal strings, and repeats its value.
fn parse_runs<T: ArrowPrimitiveType>(stored: &ArrayRef) -> Result<ArrayRef> {
    let (strings, (firsts, lengths)): (_, (Vec<u32>, Vec<usize>)) =
        match stored.as_dictionary_opt::<UInt32Type>() {
            // A series without the tag has a key too, whose value is NULL.
            Some(tags) => {
                let runs = tags.keys().values().chunk_by(|one, next| one == next);
                (tags.values(), runs.map(|run| (run[0], run.len())).unzip())
            }
            None => {
                let runs = partition(std::slice::from_ref(stored))?.ranges();
                (stored, runs.iter().map(|run| (run.start as u32, run.len())).unzip())
            }
        };
    let strings = take(strings, &UInt32Array::from(firsts), None)?;
    let checked = CastOptions { safe: false, ..CastOptions::default() };
    let parsed = cast_with_options(&strings, &T::DATA_TYPE, &checked)?;
    let mut values = Vec::with_capacity(stored.len());
    let mut nulls = NullBufferBuilder::new(stored.len());
    for (value, length) in parsed.as_primitive::<T>().iter().zip(lengths) {
        values.resize(values.len() + length, value.unwrap_or_default());
        match value {
            Some(_) => nulls.append_n_non_nulls(length),
            None => nulls.append_n_nulls(length),
        }
    }
    Ok(Arc::new(PrimitiveArray::<T>::new(values.into(), nulls.finish())))
}
