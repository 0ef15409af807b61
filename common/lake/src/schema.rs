//! Maps columns to Iceberg's fields. A field keeps its id through renames, so no file is rewritten.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{
    self, DataType, Schema, SchemaRef, TimeUnit, TimestampMicrosecondType, TimestampNanosecondType,
};
use model::ColumnId;
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use serde::{Deserialize, Serialize};

use crate::Result;

/// A column that is copied.
#[derive(Clone, Debug)]
pub struct Column {
    /// Its id in the source table; `None` if it is computed.
    pub id: Option<ColumnId>,
    /// Its name.
    pub name: String,
    /// The type of its values.
    pub data_type: DataType,
}

// FORMAT: docs/formats/iceberg.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) type_name: String,
    pub(crate) column: Option<ColumnId>,
    /// The version since which it has no column, and only older files have values for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retired: Option<i64>,
}

/// Returns whether Iceberg has a type for such values. The caller turns others into strings.
pub fn is_supported(data_type: &DataType) -> bool {
    data_type.is_string() || iceberg_type(data_type).1 != DataType::Utf8
}

/// Returns Iceberg's name of a type, and the type that is written to Parquet.
pub(crate) fn iceberg_type(data_type: &DataType) -> (String, DataType) {
    let (name, written) = match *data_type {
        DataType::Boolean => ("boolean", DataType::Boolean),
        DataType::Int16 | DataType::Int32 => ("int", DataType::Int32),
        DataType::Int64 => ("long", DataType::Int64),
        DataType::UInt64 => return iceberg_type(&DataType::Decimal128(20, 0)),
        DataType::Float32 => ("float", DataType::Float32),
        DataType::Float64 => ("double", DataType::Float64),
        DataType::Decimal128(digits, scale @ 0..) => {
            return (format!("decimal({digits}, {scale})"), data_type.clone());
        }
        DataType::Binary | DataType::BinaryView => ("binary", DataType::Binary),
        DataType::Date32 => ("date", DataType::Date32),
        DataType::Time64(_) => ("time", DataType::Time64(TimeUnit::Microsecond)),
        DataType::Timestamp(_, None) => {
            ("timestamp", DataType::Timestamp(TimeUnit::Microsecond, None))
        }
        DataType::Timestamp(..) => {
            ("timestamptz", DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())))
        }
        _ => ("string", DataType::Utf8),
    };
    (name.to_owned(), written)
}

pub(crate) fn parquet_schema(columns: &[Column], fields: &[Field]) -> SchemaRef {
    let fields = columns.iter().zip(fields).map(|(column, field)| {
        let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), field.id.to_string())]);
        datatypes::Field::new(&field.name, iceberg_type(&column.data_type).1, true)
            .with_metadata(id)
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(crate) fn convert(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    match (values.as_primitive_opt::<TimestampNanosecondType>(), to) {
        (Some(times), DataType::Timestamp(_, zone)) => {
            let times = times.unary::<_, TimestampMicrosecondType>(microseconds);
            Ok(Arc::new(times.with_timezone_opt(zone.clone())))
        }
        _ => Ok(cast(values, to)?),
    }
}

/// Rounds down, unlike a cast, so that a row from before 1970 stays in its day.
pub(crate) fn microseconds(time_ns: i64) -> i64 {
    time_ns.div_euclid(1_000)
}
