//! Converts the types that the catalog stores for columns to and from [`SqlType`].

use std::mem::discriminant;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use model::extension_type::ExtensionType::{Bit, VarBit};
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use model::user_type::UserType;

use crate::enums;
use crate::error::{Error, Result};
use crate::moment::{is_wide, wide_form};
use crate::numeric::arrays::free_form;
use crate::pg_type as pg;
use crate::sql_type::{Detail, ENUM, SqlType, TypeModifier};

/// The digits of a `numeric` without a precision: in all, and behind the point.
pub const NUMERIC_DIGITS: (u8, i8) = (38, 10);

/// The greatest declared length of a text, as in PostgreSQL.
pub const LENGTH_MAX: u32 = 10_485_760;

/// The key of a field's metadata that holds its composite type.
const COMPOSITE: &str = "pg.composite";

/// The stored type of each OID without a modifier.
static PLAIN: [(i32, ColumnType); 21] = [
    (pg::BOOL, ColumnType::Bool),
    (pg::INT2, ColumnType::I16),
    (pg::INT4, ColumnType::I32),
    (pg::INT8, ColumnType::I64),
    (pg::FLOAT4, ColumnType::F32),
    (pg::FLOAT8, ColumnType::F64),
    (pg::TEXT, ColumnType::Text),
    (pg::VARCHAR, ColumnType::Varchar(None)),
    (pg::NUMERIC, ColumnType::Numeric(None)),
    (pg::BYTEA, ColumnType::Bytes),
    (pg::DATE, ColumnType::Date),
    (pg::TIME, ColumnType::Time),
    (pg::TIMESTAMP, ColumnType::Timestamp),
    (pg::TIMESTAMPTZ, ColumnType::TimestampTz),
    (pg::INTERVAL, ColumnType::Interval),
    (pg::UUID, ColumnType::Uuid),
    (pg::INET, ColumnType::Inet),
    (pg::CIDR, ColumnType::Cidr),
    (pg::MACADDR, ColumnType::Macaddr),
    (pg::JSON, ColumnType::Json),
    (pg::JSONB, ColumnType::Jsonb),
];

/// Returns the columns of `SELECT *`. All may be NULL to Arrow.
pub fn schema(table: &OrdinaryTable) -> SchemaRef {
    Arc::new(Schema::new(table.columns.iter().map(field).collect::<Vec<_>>()))
}

/// Returns the field of a column.
pub fn field(column: &OrdinaryColumn) -> Field {
    with_composite(SqlType::of_definition(column).column_field(&column.name), &column.column_type)
}

/// Notes the type of a column for [`composite_of`].
pub(crate) fn with_composite(mut field: Field, stored: &ColumnType) -> Field {
    let composite = stored.enum_type().filter(|own| own.body.is_some());
    if let Some(Ok(json)) = composite.map(serde_json::to_string) {
        field.metadata_mut().insert(COMPOSITE.to_owned(), json);
    }
    field
}

/// Returns the composite type whose texts a column has, or has arrays of.
pub fn composite_of(field: &Field) -> Option<UserType> {
    serde_json::from_str(field.metadata().get(COMPOSITE)?).ok()
}

impl SqlType {
    /// Returns the type of a column.
    pub fn of_definition(column: &OrdinaryColumn) -> Self {
        let ty = Self::of_stored(&column.column_type);
        let digits = column.second_digits.map(|digits| TypeModifier::SecondDigits(digits.into()));
        Self { modifier: digits.unwrap_or(ty.modifier), ..ty }
    }

    /// Returns a stored type. The digits of a second are stored beside it.
    pub fn of_stored(stored: &ColumnType) -> Self {
        let length = |length: &u32| TypeModifier::Length(length.cast_signed());
        let (modifier, detail) = match (stored, stored.digits()) {
            (ColumnType::Array(element), _) => return Self::of_stored(element).array(),
            (ColumnType::Enum(own), _) if own.body.is_none() => {
                return Self::of_enum(&enums::definition(own));
            }
            (ColumnType::Native(form), _) => return Self::of_form(form.clone()),
            (ColumnType::Extension(Bit(Some(length)) | VarBit(Some(length))), _) => {
                (TypeModifier::Bits(*length), Detail::None)
            }
            (ColumnType::Extension(own), _) => {
                (own.modifier().map_or(TypeModifier::None, TypeModifier::Shape), Detail::None)
            }
            (ColumnType::Varchar(Some(most)), _) => (length(most), Detail::None),
            (ColumnType::Char(width), _) => (length(width), Detail::Width(*width)),
            (_, Some((precision, scale))) => (TypeModifier::Digits(precision, scale), Detail::None),
            _ => (TypeModifier::None, Detail::None),
        };
        Self { modifier, detail, ..Self::new(base(stored), arrow_type(stored)) }
    }

    /// Undoes [`Self::of_stored`] in a database with some enums. Another enum, and a type that only
    /// expressions have, becomes `text`. It gives none for records and arrays of arrays.
    pub fn stored(&self, enums: &[UserType]) -> Option<ColumnType> {
        if let Some(item) = self.item() {
            let element = item.stored(enums).filter(|_| !item.is_array());
            return element.map(Box::new).map(ColumnType::Array);
        }
        if let Some(own) = self.extension_type() {
            return Some(ColumnType::Extension(own));
        }
        let is_own = |one: &&UserType| self.labels.as_deref() == Some(&enums::definition(one));
        Some(match (self.base, self.modifier, self.detail) {
            (_, TypeModifier::Digits(precision, scale), _) => {
                numeric(precision.try_into().ok()?, scale.into()).ok()?
            }
            _ if self.is_free() => ColumnType::FreeNumeric(None),
            _ if self.form.is_nested() => return None,
            (.., Detail::Width(width)) => ColumnType::Char(width),
            (pg::BPCHAR, TypeModifier::Length(width), _) => ColumnType::Char(width.unsigned_abs()),
            (_, TypeModifier::Length(most), _) => ColumnType::Varchar(Some(most.unsigned_abs())),
            (pg::TIMESTAMP, ..) if is_wide(&self.form) => ColumnType::WideTimestamp,
            (pg::TIMESTAMPTZ, ..) if is_wide(&self.form) => ColumnType::WideTimestampTz,
            (ENUM, ..) => {
                let own = enums.iter().find(is_own).cloned();
                own.map(Box::new).map_or(ColumnType::Text, ColumnType::Enum)
            }
            (oid, ..) => {
                PLAIN.iter().find(|one| one.0 == oid).map_or(ColumnType::Text, |one| one.1.clone())
            }
        })
    }
}

/// Returns the Arrow type of a column's values.
pub fn arrow_type(column_type: &ColumnType) -> DataType {
    match column_type {
        ColumnType::WideTimestamp | ColumnType::WideTimestampTz => {
            wide_form(&arrow_type(&column_type.narrow()))
        }
        ColumnType::FreeNumeric(_) => free_form(),
        ColumnType::Native(form) => form.clone(),
        ColumnType::Numeric(digits) => {
            let (precision, scale) = digits.unwrap_or(NUMERIC_DIGITS);
            DataType::Decimal128(precision, scale)
        }
        ColumnType::Array(element) => DataType::new_list(arrow_type(element), true),
        other => pg::arrow_type(base(other)),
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

fn base(stored: &ColumnType) -> i32 {
    match stored {
        ColumnType::Char(_) => pg::BPCHAR,
        // Not among the plain types: a table that is made of a query holds an `oid` as an integer.
        ColumnType::Oid => pg::OID,
        ColumnType::Extension(own) => crate::extension_types::oid(*own),
        ColumnType::FreeNumeric(_) => pg::NUMERIC,
        ColumnType::WideTimestamp | ColumnType::WideTimestampTz => base(&stored.narrow()),
        _ => {
            let plain = PLAIN.iter().find(|one| discriminant(&one.1) == discriminant(stored));
            plain.map_or(pg::TEXT, |one| one.0)
        }
    }
}
