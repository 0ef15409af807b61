//! SQL's names of types, ours, and Arrow's.

use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::sql::sqlparser::ast;

use crate::error::Error;
use crate::numeric::arrays::is_free;
use crate::pg_type;

/// The longest name of a type that Arrow parses. It recurses for each level, without a limit.
pub const ARROW_NAME_BYTES_MAX: usize = 8 << 10;

/// Returns the error for a key column whose type tags cannot have.
pub fn no_tag_type(name: &str) -> Error {
    let message = format!("key column \"{name}\" must be a text, a whole number, a date or a UUID");
    Error::new("42804", message).hint(format!("declare {name} as TEXT, BIGINT, DATE or UUID"))
}

/// Returns the name PostgreSQL's clients know a type by.
pub fn pg_name(data_type: &DataType) -> &'static str {
    match data_type {
        DataType::List(_) | DataType::LargeList(_) | DataType::Dictionary(..) => "text",
        DataType::LargeBinary | DataType::BinaryView => "text",
        other => pg_type::name(pg_type::oid_of(other)),
    }
}

/// Returns the name PostgreSQL's catalog has for a type that is written so.
pub fn short_name(written: &str) -> &str {
    match written {
        "int" | "integer" => "int4",
        "bigint" => "int8",
        "smallint" => "int2",
        "real" => "float4",
        "double precision" | "double" | "float" => "float8",
        "boolean" => "bool",
        "decimal" | "dec" => "numeric",
        "character varying" | "char varying" => "varchar",
        "char" | "character" => "bpchar",
        "timestamp without time zone" => "timestamp",
        "timestamp with time zone" => "timestamptz",
        "time without time zone" => "time",
        other => other,
    }
}

/// What a parameter is declared as that is a numeric without digits of its own: it holds every BIGINT and BIGINT
/// UNSIGNED. A value with more digits gets a wider type.
pub const NUMERIC: DataType = DataType::Decimal128(38, 18);

/// Returns whether a parameter is declared as [`NUMERIC`], or as an array of it.
pub fn is_declared_numeric(form: &DataType) -> bool {
    datafusion::common::utils::base_type(form) == NUMERIC
}

/// Returns the type of a scalar or an array with other elements.
pub fn with_element_type(form: &DataType, element: DataType) -> DataType {
    match form {
        DataType::List(item) => {
            DataType::new_list(with_element_type(item.data_type(), element), true)
        }
        _ => element,
    }
}

/// Returns the SQL type that a parameter of an Arrow type is cast to, `None` where it is left to
/// inference.
pub fn sql_type(data_type: &DataType) -> Option<ast::DataType> {
    use ast::DataType as Sql;
    Some(match data_type {
        DataType::Boolean => Sql::Boolean,
        DataType::Int16 => Sql::SmallInt(None),
        DataType::Int32 => Sql::Int(None),
        DataType::Int64 => Sql::BigInt(None),
        DataType::Float32 => Sql::Real,
        DataType::Float64 => Sql::DoublePrecision,
        DataType::Decimal128(digits, behind) => Sql::Numeric(
            ast::ExactNumberInfo::PrecisionAndScale((*digits).into(), (*behind).into()),
        ),
        form if is_free(form) => Sql::Numeric(ast::ExactNumberInfo::None),
        DataType::Utf8 => Sql::Text,
        DataType::Date32 => Sql::Date,
        DataType::Timestamp(TimeUnit::Nanosecond | TimeUnit::Microsecond, Some(_)) => {
            Sql::Timestamp(None, ast::TimezoneInfo::Tz)
        }
        DataType::Timestamp(TimeUnit::Nanosecond | TimeUnit::Microsecond, None) => {
            Sql::Timestamp(None, ast::TimezoneInfo::None)
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            Sql::Interval { fields: None, precision: None }
        }
        _ => return None,
    })
}
