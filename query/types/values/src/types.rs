//! SQL's names of types, ours, and Arrow's.

use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::sql::sqlparser::ast;
use model::{Shape, ValueType};

use crate::error::{Error, Result};
use crate::numeric::arrays::is_free;
use crate::pg_type;

/// The longest name of a type that Arrow parses. It recurses for each level, without a limit.
pub const ARROW_NAME_BYTES_MAX: usize = 8 << 10;

/// What a column definition's type says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    /// The time of the row.
    Time,
    /// A value; true where it is held in a wider type than was asked for.
    Value(ValueType, bool),
    /// A text that is such a shape.
    Shape(Shape),
}

/// Reads the type of a column definition.
pub fn column_type(data_type: &ast::DataType) -> Result<ColumnType> {
    use ast::DataType as Sql;
    let value = |value_type| Ok(ColumnType::Value(value_type, false));
    let widened = |value_type| Ok(ColumnType::Value(value_type, true));
    match data_type {
        Sql::BigInt(_) | Sql::Int8(_) => value(ValueType::I64),
        Sql::BigIntUnsigned(_) => value(ValueType::U64),
        // How pg_catalog, and so a dump, writes BIGINT UNSIGNED.
        Sql::Numeric(ast::ExactNumberInfo::PrecisionAndScale(20, 0)) => widened(ValueType::U64),
        Sql::SmallInt(_) | Sql::Int2(_) | Sql::Int(_) | Sql::Integer(_) | Sql::Int4(_) => {
            widened(ValueType::I64)
        }
        Sql::Double(_) | Sql::DoublePrecision | Sql::Float8 | Sql::Float(_) => {
            value(ValueType::F64)
        }
        Sql::Real | Sql::Float4 => widened(ValueType::F64),
        Sql::Boolean | Sql::Bool => value(ValueType::Bool),
        Sql::String(_) | Sql::Text | Sql::Varchar(None) | Sql::CharacterVarying(None) => {
            value(ValueType::Str)
        }
        Sql::Varchar(_) | Sql::CharacterVarying(_) | Sql::Char(_) | Sql::Character(_) => {
            widened(ValueType::Str)
        }
        Sql::Timestamp(..) => Ok(ColumnType::Time),
        Sql::Custom(name, arguments) if name.to_string().eq_ignore_ascii_case("geometry") => {
            shape(arguments).map(ColumnType::Shape)
        }
        other => {
            let hint =
                "use BIGINT, BIGINT UNSIGNED, DOUBLE, BOOLEAN, STRING, DATE, UUID or GEOMETRY";
            Err(Error::unsupported(format!("type {other}")).hint(hint))
        }
    }
}

/// Returns the error for a key column whose type tags cannot have.
pub fn no_tag_type(name: &str) -> Error {
    let message = format!("key column \"{name}\" must be a text, a whole number, a date or a UUID");
    Error::new("42804", message).hint(format!("declare {name} as TEXT, BIGINT, DATE or UUID"))
}

/// Reads the shape and the reference system of `GEOMETRY(shape, 0)`: shapes lie in a plane.
fn shape(arguments: &[String]) -> Result<Shape> {
    let (name, system) = match arguments {
        [name] => (name, "0"),
        [name, system] => (name, system.as_str()),
        _ => return Err(Error::syntax("GEOMETRY needs its shape: GEOMETRY(POINT, 0)")),
    };
    if system != "0" {
        let message = format!("spatial reference system {system}");
        return Err(Error::unsupported(message).hint("shapes lie in a plane: system 0"));
    }
    Shape::named(name).ok_or_else(|| {
        let known = Shape::ALL.map(Shape::name).join(", ");
        Error::new("22023", format!("no shape \"{name}\"")).hint(format!("there are {known}"))
    })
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
/// UNSIGNED. Where it meets no whole number it is read as a double.
pub const NUMERIC: DataType = DataType::Decimal128(38, 18);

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

/// Returns the Arrow type of a SQL type that [`sql_type`] may give, by any of its names.
pub fn arrow_type(sql_type: &ast::DataType) -> Option<DataType> {
    let written = sql_type.to_string().to_lowercase();
    Some(match short_name(&written) {
        "bool" => DataType::Boolean,
        "int2" => DataType::Int16,
        "int4" => DataType::Int32,
        "int8" => DataType::Int64,
        "float4" => DataType::Float32,
        "float8" => DataType::Float64,
        "text" | "varchar" | "uuid" => DataType::Utf8,
        "date" => DataType::Date32,
        "timestamp" => DataType::Timestamp(TimeUnit::Nanosecond, None),
        "timestamptz" => DataType::Timestamp(TimeUnit::Nanosecond, Some("+00:00".into())),
        _ => return None,
    })
}
