//! The types of PostgreSQL's protocol: one table gives each its OID, its length and its formats.
//!
//! Parameters, results and COPY all go by it. The type of arrays follows from that of their
//! elements, by PostgreSQL's own catalog. Sessions add the OIDs of users' types.
//! Invariant: the binary format of every type can be read as its text, without any loss.

mod binary;

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use model::extension_type::ExtensionType;
use model::ordinary::ColumnType;

use crate::export::{array_of, element_of, type_row};
use crate::moment::wide_form;
use crate::numeric::arrays::free_form;
use crate::sql_type::{RECORD, SqlType, UNKNOWN};
use crate::types::NUMERIC;
use crate::{extension_types, named, pg_type as pg};
pub use binary::{BinaryArray, TextDecoder, malformed};

/// The length of a type whose values differ in size.
const VARIABLE: i16 = -1;
/// The key of a field's metadata that holds the OID of the row type whose texts it has.
const ROW_TYPE: &str = "pg.row_type";

/// A type as clients know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireType {
    pub oid: i32,
    /// `typlen`: the bytes of a value, or -1.
    pub length: i16,
    pub codec: Codec,
}

/// The binary format of a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Codec {
    Bool,
    Integer,
    Oid,
    Float,
    Numeric,
    /// The same as the text format.
    Text,
    Jsonb,
    Uuid,
    Tid,
    Address,
    Extension(ExtensionType),
    Bytes,
    Date,
    Time,
    Timestamp,
    Interval,
    Array(Arc<WireType>),
    /// With the types of the fields. An anonymous record has none, because its values name them.
    Record(Arc<[WireType]>),
}

/// The parameters whose physical type follows from their declaration. The others take that of
/// their place in the statement, as a quoted literal does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Declares {
    Nothing,
    Scalars,
    ArraysToo,
}

static TYPES: [(i32, i16, Codec, Declares); 28] = [
    (pg::TEXT, VARIABLE, Codec::Text, Declares::ArraysToo),
    (pg::INT2, 2, Codec::Integer, Declares::ArraysToo),
    (pg::INT4, 4, Codec::Integer, Declares::ArraysToo),
    (pg::INT8, 8, Codec::Integer, Declares::ArraysToo),
    (pg::FLOAT4, 4, Codec::Float, Declares::ArraysToo),
    (pg::FLOAT8, 8, Codec::Float, Declares::ArraysToo),
    (pg::NUMERIC, VARIABLE, Codec::Numeric, Declares::ArraysToo),
    (pg::BOOL, 1, Codec::Bool, Declares::ArraysToo),
    (pg::TIMESTAMPTZ, 8, Codec::Timestamp, Declares::ArraysToo),
    (pg::TIMESTAMP, 8, Codec::Timestamp, Declares::ArraysToo),
    (pg::DATE, 4, Codec::Date, Declares::ArraysToo),
    (pg::VARCHAR, VARIABLE, Codec::Text, Declares::ArraysToo),
    (pg::NAME, 64, Codec::Text, Declares::ArraysToo),
    (pg::OID, 4, Codec::Oid, Declares::ArraysToo),
    (pg::BPCHAR, VARIABLE, Codec::Text, Declares::Scalars),
    (pg::BYTEA, VARIABLE, Codec::Bytes, Declares::Scalars),
    (pg::TIME, 8, Codec::Time, Declares::Scalars),
    (pg::INTERVAL, 16, Codec::Interval, Declares::Scalars),
    (pg::UUID, 16, Codec::Uuid, Declares::Scalars),
    (pg::JSON, VARIABLE, Codec::Text, Declares::Scalars),
    (pg::JSONB, VARIABLE, Codec::Jsonb, Declares::Scalars),
    (pg::CHAR, 1, Codec::Text, Declares::Nothing),
    (pg::XID, 4, Codec::Oid, Declares::Nothing),
    (pg::TID, VARIABLE, Codec::Tid, Declares::Nothing),
    (pg::INET, VARIABLE, Codec::Address, Declares::Nothing),
    (pg::CIDR, VARIABLE, Codec::Address, Declares::Nothing),
    (pg::MACADDR, 6, Codec::Address, Declares::Nothing),
    (pg::CITEXT, VARIABLE, Codec::Text, Declares::Nothing),
];

impl WireType {
    /// The type of strings, and of all that PostgreSQL has no type for.
    pub const TEXT: Self = Self::new(pg::TEXT, Codec::Text);

    /// Makes a type whose values differ in size.
    pub const fn new(oid: i32, codec: Codec) -> Self {
        Self { oid, length: VARIABLE, codec }
    }

    /// Finds one of PostgreSQL's own types, or one of an extension. `unknown` is none.
    pub fn built_in(oid: i32) -> Option<Self> {
        if let Some((_, length, codec, _)) = TYPES.iter().find(|entry| entry.0 == oid) {
            return Some(Self { oid, length: *length, codec: codec.clone() });
        }
        let codec = match oid {
            ..=0 | UNKNOWN => return None,
            RECORD => Codec::Record(Arc::default()),
            _ if named::is_reg(oid) => return Some(Self { oid, length: 4, codec: Codec::Oid }),
            _ if let Some(ty) = extension_types::of_oid(oid) => Codec::Extension(ty),
            _ if let Some(element) = element_of(oid) => {
                Codec::Array(Self::built_in(element)?.into())
            }
            _ => type_row(oid).map(|_| Codec::Text)?,
        };
        Some(Self::new(oid, codec))
    }

    /// Returns the type of a column, in which a user's type counts as `text`.
    pub fn of_field(field: &Field) -> Self {
        Self::built_in(pg::type_oid(field)).unwrap_or(Self::TEXT)
    }

    /// Returns the type that a physical type has by itself.
    pub fn of_form(form: &DataType) -> Self {
        Self::built_in(pg::oid_of(form)).unwrap_or(Self::TEXT)
    }

    /// Returns the type that reads the values of a table's column. A user's type lacks its OID.
    pub fn of_stored(stored: &ColumnType) -> Self {
        match stored {
            ColumnType::Array(_) => {
                let element = Self::of_stored(stored.element());
                let oid = array_of(element.oid).unwrap_or(pg::TEXT_ARRAY);
                element.array(oid)
            }
            ColumnType::Enum(user_type) if let Some(fields) = user_type.fields() => {
                let fields = fields.iter().map(|field| Self::of_stored(&field.column_type));
                Self::new(RECORD, Codec::Record(fields.collect()))
            }
            other => Self::built_in(SqlType::of_stored(other).oid()).unwrap_or(Self::TEXT),
        }
    }

    /// Returns the type of its arrays, which has this OID.
    #[must_use]
    pub fn array(self, oid: i32) -> Self {
        Self::new(oid, Codec::Array(self.into()))
    }

    /// Returns the type of its elements, or itself if it is no array.
    pub fn element(&self) -> &Self {
        if let Codec::Array(element) = &self.codec { element } else { self }
    }

    /// Returns whether it is a type of arrays.
    pub fn is_array(&self) -> bool {
        matches!(self.codec, Codec::Array(_))
    }

    /// Returns its name in `pg_type`, if it is built in.
    pub fn name(&self) -> Option<&'static str> {
        type_row(self.oid).map(|row| row.name)
    }

    /// Returns the physical type of a parameter that is declared so; `None` if its place decides.
    pub fn declared_form(&self) -> Option<DataType> {
        let (oid, .., declares) = TYPES.iter().find(|entry| entry.0 == self.element().oid)?;
        let form = match *oid {
            pg::NUMERIC => NUMERIC,
            pg::OID => DataType::Int64,
            pg::TIME => DataType::Utf8,
            other => pg::arrow_type(other),
        };
        if !self.is_array() {
            return (*declares >= Declares::Scalars).then_some(form);
        }
        // An `oidvector` has elements too, but another text.
        (*declares == Declares::ArraysToo && array_of(*oid) == Some(self.oid))
            .then(|| DataType::new_list(form, true))
    }

    /// Returns a physical type that holds all its values.
    pub fn widest_form(&self) -> DataType {
        match &self.codec {
            Codec::Array(element) => DataType::new_list(element.widest_form(), true),
            Codec::Numeric => free_form(),
            _ => wide_form(&pg::arrow_type(self.oid)),
        }
    }
}

/// Notes that a column has the texts of the rows of a table.
pub fn with_row_type(mut field: Field, oid: i32) -> Field {
    field.metadata_mut().insert(ROW_TYPE.to_owned(), oid.to_string());
    field
}

/// Returns what [`with_row_type`] has noted.
pub fn row_type(field: &Field) -> Option<i32> {
    field.metadata().get(ROW_TYPE)?.parse().ok().filter(|_| *field.data_type() == DataType::Utf8)
}
