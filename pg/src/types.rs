//! Arrow's types and PostgreSQL's.

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use pgwire::api::Type;
use pgwire::api::results::{FieldFormat, FieldInfo};
use query::{extension_types, modifier, origin, type_oid};

/// Returns the type a column has on the wire; what has none there goes as text.
pub(crate) fn wire_type(field: &Field) -> Type {
    known_type(type_oid(field).unsigned_abs()).unwrap_or(Type::TEXT)
}

/// Finds one of PostgreSQL's own types, or one of an extension.
pub(crate) fn known_type(oid: u32) -> Option<Type> {
    Type::from_oid(oid).or_else(|| {
        let (_, name) = extension_types::listed().find(|(own, _)| own.unsigned_abs() == oid)?;
        Some(Type::new(name.to_owned(), oid, Type::TEXT.kind().clone(), "public".to_owned()))
    })
}

/// Returns whether values of two types are sent alike. Only the description of a query tells that an array has OIDs.
pub(crate) fn is_same(one: &Type, other: &Type) -> bool {
    let numbers = [&Type::INT4_ARRAY, &Type::OID_ARRAY];
    one == other || (numbers.contains(&one) && numbers.contains(&other))
}

/// Returns the Arrow type a parameter of a declared type is read as.
pub(crate) fn arrow_type(declared: &Type) -> Option<DataType> {
    Some(match *declared {
        Type::BOOL => DataType::Boolean,
        Type::INT2 => DataType::Int16,
        Type::INT4 => DataType::Int32,
        Type::INT8 | Type::OID => DataType::Int64,
        Type::FLOAT4 => DataType::Float32,
        Type::FLOAT8 => DataType::Float64,
        Type::NUMERIC => query::NUMERIC,
        Type::TEXT
        | Type::VARCHAR
        | Type::BPCHAR
        | Type::NAME
        | Type::UUID
        | Type::JSON
        | Type::JSONB
        | Type::TIME => DataType::Utf8,
        Type::BYTEA => DataType::Binary,
        Type::TIMESTAMPTZ => DataType::Timestamp(TimeUnit::Nanosecond, Some("+00:00".into())),
        Type::TIMESTAMP => DataType::Timestamp(TimeUnit::Nanosecond, None),
        Type::DATE => DataType::Date32,
        Type::INTERVAL => DataType::Interval(IntervalUnit::MonthDayNano),
        Type::BOOL_ARRAY => DataType::new_list(DataType::Boolean, true),
        Type::INT2_ARRAY => DataType::new_list(DataType::Int16, true),
        Type::INT4_ARRAY => DataType::new_list(DataType::Int32, true),
        Type::OID_ARRAY => DataType::new_list(DataType::Int64, true),
        Type::INT8_ARRAY => DataType::new_list(DataType::Int64, true),
        Type::FLOAT4_ARRAY => DataType::new_list(DataType::Float32, true),
        Type::FLOAT8_ARRAY | Type::NUMERIC_ARRAY => DataType::new_list(DataType::Float64, true),
        Type::TEXT_ARRAY | Type::VARCHAR_ARRAY | Type::NAME_ARRAY => {
            DataType::new_list(DataType::Utf8, true)
        }
        Type::TIMESTAMPTZ_ARRAY => {
            let zone = Some("+00:00".into());
            DataType::new_list(DataType::Timestamp(TimeUnit::Nanosecond, zone), true)
        }
        Type::TIMESTAMP_ARRAY => {
            DataType::new_list(DataType::Timestamp(TimeUnit::Nanosecond, None), true)
        }
        Type::DATE_ARRAY => DataType::new_list(DataType::Date32, true),
        _ => return None,
    })
}

/// Returns the wire's length of a type: bytes, or -1 where it varies.
fn length(wire: &Type) -> i16 {
    match *wire {
        Type::BOOL | Type::CHAR => 1,
        Type::INT2 => 2,
        Type::INT4 | Type::FLOAT4 | Type::DATE | Type::OID | Type::XID => 4,
        Type::REGCLASS | Type::REGTYPE | Type::REGPROC | Type::REGNAMESPACE | Type::REGROLE => 4,
        Type::INT8 | Type::FLOAT8 | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::TIME => 8,
        Type::INTERVAL | Type::UUID => 16,
        Type::MACADDR => 6,
        Type::NAME => 64,
        _ => -1,
    }
}

/// Describes a column.
pub(crate) fn field_info(field: &Field, format: FieldFormat) -> FieldInfo {
    let wire = wire_type(field);
    let length = length(&wire);
    // A zero byte would end the name early on the wire.
    let name = field.name().replace('\0', "");
    let (table, column) = origin(field).unzip();
    FieldInfo::new(name, table, column, wire, format)
        .with_type_size(length)
        .with_type_modifier(modifier(field).unwrap_or(-1))
}
