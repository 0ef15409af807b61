//! The Arrow types that the columns of ordinary tables and hypertables are held in.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable};
use model::sqlstate::INVALID_PARAMETER_VALUE;

use crate::enums;
use crate::error::{Error, Result};
use crate::moment::wide_form;
use crate::numeric::arrays::free_form;
use crate::pg_type::{self, pg_metadata};

/// The digits of a `numeric` without a precision: in all, and behind the point.
pub const NUMERIC_DIGITS: (u8, i8) = (38, 10);

/// Returns the columns of `SELECT *`. All may be NULL to Arrow.
pub fn schema(table: &OrdinaryTable) -> SchemaRef {
    Arc::new(Schema::new(table.columns.iter().map(field).collect::<Vec<_>>()))
}

/// Returns the field of a column. It tells PostgreSQL's type where that is held as a text.
pub fn field(column: &OrdinaryColumn) -> Field {
    match &column.column_type {
        ColumnType::Varchar(_) if column.is_lenient => named_field(&column.name, &ColumnType::Text),
        own => named_field(&column.name, own),
    }
}

pub(crate) fn named_field(name: &str, column_type: &ColumnType) -> Field {
    let field = Field::new(name, arrow_type(column_type), true);
    if let Some(own) = column_type.enum_type() {
        return field.with_metadata(enums::metadata(enums::definition(own)));
    }
    let oid = match column_type {
        ColumnType::Varchar(_) => pg_type::VARCHAR,
        // Its values get their blanks by this length when they are sent.
        ColumnType::Char(width) => {
            let field =
                pg_type::with_width(field.with_metadata(pg_metadata(pg_type::BPCHAR)), *width);
            return pg_type::with_modifier(&field, modifier(column_type).unwrap_or(-1));
        }
        ColumnType::Uuid => pg_type::UUID,
        ColumnType::Json => pg_type::JSON,
        ColumnType::Jsonb => pg_type::JSONB,
        ColumnType::Array(element) => {
            let element = named_field(name, element);
            let field = pg_type::width(&element).into_iter().fold(field, pg_type::with_width);
            return pg_type::with_element(field, pg_type::type_oid(&element));
        }
        _ => return field,
    };
    field.with_metadata(pg_metadata(oid))
}

/// Returns the Arrow type of a column's values.
pub fn arrow_type(column_type: &ColumnType) -> DataType {
    pg_type::arrow_type(match column_type {
        ColumnType::Bool => pg_type::BOOL,
        ColumnType::I16 => pg_type::INT2,
        ColumnType::I32 => pg_type::INT4,
        ColumnType::I64 => pg_type::INT8,
        ColumnType::F32 => pg_type::FLOAT4,
        ColumnType::F64 => pg_type::FLOAT8,
        ColumnType::Bytes => pg_type::BYTEA,
        ColumnType::Date => pg_type::DATE,
        ColumnType::Time => pg_type::TIME,
        ColumnType::Timestamp => pg_type::TIMESTAMP,
        ColumnType::TimestampTz => pg_type::TIMESTAMPTZ,
        ColumnType::WideTimestamp | ColumnType::WideTimestampTz => {
            return wide_form(&arrow_type(&column_type.narrow()));
        }
        ColumnType::Interval => pg_type::INTERVAL,
        ColumnType::Text
        | ColumnType::Varchar(_)
        | ColumnType::Char(_)
        | ColumnType::Uuid
        | ColumnType::Enum(_)
        | ColumnType::Json
        | ColumnType::Jsonb => pg_type::TEXT,
        ColumnType::FreeNumeric(_) => return free_form(),
        ColumnType::Native(form) => return form.clone(),
        ColumnType::Numeric(digits) => {
            let (precision, scale) = digits.unwrap_or(NUMERIC_DIGITS);
            return DataType::Decimal128(precision, scale);
        }
        ColumnType::Array(element) => return DataType::new_list(arrow_type(element), true),
    })
}

/// Returns the length or the digits of a type as PostgreSQL's type modifier, if it has them.
pub fn modifier(column_type: &ColumnType) -> Option<i32> {
    /// What modifiers are counted from.
    const HEADER: i32 = 4;
    match column_type {
        ColumnType::Varchar(Some(length)) | ColumnType::Char(length) => {
            i32::try_from(*length).ok()?.checked_add(HEADER)
        }

        ColumnType::Array(element) => modifier(element),
        other => {
            other.digits().map(|(precision, scale)| (precision << 16) + (scale & 0x7ff) + HEADER)
        }
    }
}

/// Returns `numeric(precision, scale)`: in the fixed form if that holds it.
///
/// # Errors
/// 22023 for digits that PostgreSQL refuses.
pub fn numeric(precision: u64, scale: i64) -> Result<ColumnType> {
    let fault = match (precision, scale) {
        (1..=38, 0..) if scale.unsigned_abs() <= precision => {
            return Ok(ColumnType::Numeric(Some((precision as u8, scale as i8))));
        }
        (1..=1000, -1000..=1000) => {
            return Ok(ColumnType::FreeNumeric(Some((precision as u16, scale as i16))));
        }
        (1..=1000, _) => format!("NUMERIC scale {scale} must be between -1000 and 1000"),
        _ => format!("NUMERIC precision {precision} must be between 1 and 1000"),
    };
    Err(Error::new(INVALID_PARAMETER_VALUE, fault))
}
