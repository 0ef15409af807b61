//! Arrow has several layouts for one type. Clients get the plain ones, and the engine does too.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use futures::StreamExt;
use query::PG_TYPE;

use crate::sql::ResultRows;

/// How Arrow holds a UUID, and the OID of PostgreSQL's type for it.
const UUID_BYTES: DataType = DataType::FixedSizeBinary(16);
const UUID_OID: &str = "2950";

/// Returns a schema without dictionaries, views and large offsets, and with instants in UTC.
pub(crate) fn plain_schema(schema: &SchemaRef) -> SchemaRef {
    let schema = query::readable_schema(schema);
    Arc::new(Schema::new(schema.fields().iter().map(plain_field).collect::<Vec<_>>()))
}

/// Returns the plain schema with doubles for exact numbers, which Grafana cannot read.
pub(super) fn without_numerics(schema: &SchemaRef) -> SchemaRef {
    let plain = plain_schema(schema);
    let fields =
        schema.fields().iter().zip(plain.fields()).map(|(own, plain)| {
            match query::type_oid(own) == query::pg_type::NUMERIC && !plain.data_type().is_integer()
            {
                true => Arc::new(Field::new(plain.name(), DataType::Float64, true)),
                false => Arc::clone(plain),
            }
        });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Casts each batch of a result, as [`conform`] does.
pub(crate) fn conform_all(schema: SchemaRef, rows: ResultRows) -> ResultRows {
    let own = Arc::clone(&schema);
    ResultRows { schema, batches: rows.batches.map(move |batch| conform(batch?, &own)).boxed() }
}

/// Casts rows to the types of a schema with as many columns. Equal types cost nothing.
pub(crate) fn conform(batch: RecordBatch, schema: &SchemaRef) -> query::Result<RecordBatch> {
    let batch = query::readable(batch)?;
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let cast = |(values, field): (&ArrayRef, &FieldRef)| match field.data_type() {
        same if same == values.data_type() => Ok(Arc::clone(values)),
        DataType::Utf8 if *values.data_type() == UUID_BYTES => uuid_texts(values),
        other => Ok(cast_with_options(values, other, &strict)?),
    };
    let columns =
        batch.columns().iter().zip(schema.fields()).map(cast).collect::<query::Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

fn uuid_texts(values: &ArrayRef) -> query::Result<ArrayRef> {
    let text = |bytes: &[u8; 16]| query::uuid(&format!("{:032x}", u128::from_be_bytes(*bytes)));
    let ids = values.as_fixed_size_binary().iter().map(|bytes| bytes?.first_chunk());
    Ok(Arc::new(ids.map(|id| id.map(text).transpose()).collect::<query::Result<StringArray>>()?))
}

/// Keeps only the metadata that tells `uuid` or `jsonb` from text, and allows NULL: a statement's
/// description and its rows must have the same schema.
fn plain_field(field: &FieldRef) -> Field {
    if field.extension_type_name() == Some("arrow.uuid") && *field.data_type() == UUID_BYTES {
        let metadata = [(PG_TYPE.to_owned(), UUID_OID.to_owned())];
        return Field::new(field.name(), DataType::Utf8, true).with_metadata(metadata.into());
    }
    let mut metadata = field.metadata().clone();
    metadata.retain(|key, _| key == PG_TYPE);
    Field::new(field.name(), plain_type(field.data_type()), true).with_metadata(metadata)
}

fn plain_type(data_type: &DataType) -> DataType {
    use DataType as Type;
    match data_type {
        Type::Dictionary(_, values) => plain_type(values),
        Type::LargeUtf8 | Type::Utf8View => Type::Utf8,
        Type::LargeBinary | Type::BinaryView | Type::FixedSizeBinary(_) => Type::Binary,
        Type::Float16 => Type::Float32,
        Type::Date64 => Type::Date32,
        Type::Decimal32(digits, scale)
        | Type::Decimal64(digits, scale)
        | Type::Decimal256(digits @ ..=38, scale) => Type::Decimal128(*digits, *scale),
        Type::Timestamp(unit, Some(_)) => Type::Timestamp(*unit, Some("UTC".into())),
        Type::List(item) | Type::LargeList(item) | Type::FixedSizeList(item, _) => {
            Type::new_list(plain_type(item.data_type()), true)
        }
        Type::Struct(fields) => Type::Struct(fields.iter().map(plain_field).collect()),
        other => other.clone(),
    }
}
