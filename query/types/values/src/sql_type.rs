//! The type of an expression or a column: PostgreSQL's, which decides what operators and functions
//! mean, and the Arrow form in which its values are computed.
//!
//! `fields` converts it to and from an Arrow field, and `column_types` to and from what a table stores.

mod fields;
mod modifier;

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use model::extension_type::ExtensionType;
use model::schema::TIME_ZONE;
use model::user_type::UserType;

use crate::enums;
use crate::export::{array_of, element_of};
use crate::named::is_reg;
use crate::numeric::arrays::is_free;
use crate::pg_type::{self as pg, arrow_type};
pub use modifier::TypeModifier;

/// The type of NULL, of a quoted literal and of a parameter, until their place gives them one.
pub const UNKNOWN: i32 = 705;
pub const BPCHAR: i32 = pg::BPCHAR;
pub const RECORD: i32 = 2249;
/// An argument that may have any type.
pub const ANY: i32 = 2276;
/// Stands for every enum type; [`SqlType::labels`] tells which.
pub const ENUM: i32 = -1;

/// The form of a `numeric` whose digits nothing tells.
const NUMERIC_FORM: DataType = DataType::Decimal128(38, 10);

/// The types with values here, beside those of OIDs, addresses, extensions and arrays.
const SUPPORTED: [i32; 23] = [
    pg::BOOL,
    pg::BYTEA,
    pg::CHAR,
    pg::NAME,
    pg::INT2,
    pg::INT4,
    pg::INT8,
    pg::FLOAT4,
    pg::FLOAT8,
    pg::NUMERIC,
    pg::TEXT,
    pg::VARCHAR,
    BPCHAR,
    pg::DATE,
    pg::TIME,
    pg::TIMESTAMP,
    pg::TIMESTAMPTZ,
    pg::INTERVAL,
    pg::TID,
    pg::UUID,
    pg::JSON,
    pg::JSONB,
    ENUM,
];

/// The type of an expression or a column.
#[derive(Clone, Debug, Eq)]
pub struct SqlType {
    /// PostgreSQL's type; of an array, that of its elements. An enum has [`ENUM`], but its own OID
    /// in the texts of the catalog.
    pub base: i32,
    /// It may be another than the usual one of `base`: a `numeric` and a timestamp have two forms.
    pub form: DataType,
    /// The declared length or digits, which all its values or elements fit.
    pub modifier: TypeModifier,
    /// The definition of an enum type.
    pub labels: Option<Arc<str>>,
    /// The domain of its values or their elements. Equality ignores it, and Arrow's fields lack it.
    pub domain: Option<Arc<UserType>>,
    /// The types of the fields of a record, where they are known beyond their forms.
    pub fields: Option<Arc<[SqlType]>>,
    /// Whether an old stored text divides it as a sum of `bigint`, with a fraction. Equality ignores it.
    pub is_sum: bool,
    pub detail: Detail,
}

/// A property of values, beyond their type and their form, that the analyzer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    None,
    /// Values of `char(n)` that are held without their last blanks. Any other `char` has its blanks.
    Width(u32),
    /// An array that is cast from a vector, so that its subscripts begin at 0.
    FromZero,
    /// A text that is a `pg_lsn`, which sorts as a number.
    LogPosition,
}

impl PartialEq for SqlType {
    fn eq(&self, other: &Self) -> bool {
        let Self { base, form, modifier, labels, domain: _, fields, is_sum: _, detail } = self;
        (base, form, modifier, labels, fields, detail)
            == (
                &other.base,
                &other.form,
                &other.modifier,
                &other.labels,
                &other.fields,
                &other.detail,
            )
    }
}

impl SqlType {
    pub fn new(base: i32, form: DataType) -> Self {
        Self {
            base,
            form,
            modifier: TypeModifier::None,
            labels: None,
            domain: None,
            fields: None,
            is_sum: false,
            detail: Detail::None,
        }
    }

    /// Returns the type that an Arrow form has by itself.
    pub fn of_form(form: DataType) -> Self {
        let base = match innermost(&form) {
            DataType::Null => UNKNOWN,
            form if is_free(form) => pg::NUMERIC,
            DataType::Struct(_) | DataType::Map(..) => RECORD,
            DataType::Decimal32(..) | DataType::Decimal64(..) | DataType::Decimal256(..) => {
                pg::NUMERIC
            }
            other => pg::oid_of(other),
        };
        Self::new(base, form)
    }

    pub fn of_enum(definition: &str) -> Self {
        Self { labels: Some(definition.into()), ..Self::new(ENUM, DataType::Utf8) }
    }

    /// Returns a type in its usual form, with instants in a zone; `None` if it has no values here.
    pub fn of_oid(oid: i32, zone: &str) -> Option<Self> {
        if let Some(element) = element_of(oid).filter(|_| !is_vector(oid)) {
            return Self::of_oid(element, zone).map(Self::array);
        }
        let usual = Self::new(
            oid,
            match oid {
                pg::NUMERIC => NUMERIC_FORM,
                pg::TIMESTAMPTZ => DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into())),
                other => arrow_type(other),
            },
        );
        (SUPPORTED.contains(&oid) || pg::is_always_told(oid) || usual.is_object()).then_some(usual)
    }

    /// Returns any type of the catalog. One without values here has no form.
    pub fn of(oid: i32) -> Self {
        Self::of_oid(oid, TIME_ZONE).unwrap_or_else(|| Self::new(oid, DataType::Null))
    }

    /// Returns PostgreSQL's OID, which for an array is that of the array type.
    pub fn oid(&self) -> i32 {
        match self.is_array() && !self.is_vector() {
            true => array_of(self.base).unwrap_or(pg::TEXT_ARRAY),
            false => self.base,
        }
    }

    /// Returns whether it is a type itself, and no array of it.
    pub fn is(&self, base: i32) -> bool {
        self.base == base && !self.is_array()
    }

    pub fn is_unknown(&self) -> bool {
        self.is(UNKNOWN)
    }

    pub fn is_array(&self) -> bool {
        item(&self.form).is_some()
    }

    /// Returns whether it is a `numeric` in the free form.
    pub fn is_free(&self) -> bool {
        is_free(&self.form)
    }

    pub fn is_number(&self) -> bool {
        self.form.is_numeric() || self.is_free()
    }

    pub fn is_json(&self) -> bool {
        matches!(self.base, pg::JSON | pg::JSONB) && !self.is_array()
    }

    /// Returns whether its values are OIDs: `oid`, `xid`, `regclass` and the like.
    pub fn is_object(&self) -> bool {
        (matches!(self.base, pg::OID | pg::XID) || is_reg(self.base)) && !self.is_array()
    }

    /// Returns whether it is an `int2vector` or an `oidvector`, whose subscripts begin at 0.
    pub fn is_vector(&self) -> bool {
        is_vector(self.base) && self.dimensions() < 2
    }

    /// Returns whether it is an array of such vectors.
    pub fn has_vectors(&self) -> bool {
        is_vector(self.base) && !self.is_vector()
    }

    /// Returns whether it is one `inet` or `cidr`.
    pub fn is_ip(&self) -> bool {
        crate::address::is_ip(self.base) && !self.is_array()
    }

    /// Returns the type of its values or their elements, if that is one of an extension.
    pub fn extension_type(&self) -> Option<ExtensionType> {
        let bare = crate::extension_types::of_oid(self.base)?;
        Some(match (bare, self.modifier) {
            (_, TypeModifier::Shape(modifier)) => bare.with_modifier(Some(modifier)),
            (ExtensionType::Bit(_), TypeModifier::Bits(length)) => ExtensionType::Bit(Some(length)),
            (ExtensionType::VarBit(_), TypeModifier::Bits(most)) => {
                ExtensionType::VarBit(Some(most))
            }
            _ => bare,
        })
    }

    /// Returns whether it is one `bit` or `bit varying`.
    pub fn is_bits(&self) -> bool {
        self.is(pg::BIT) || self.is(pg::VARBIT)
    }

    /// Returns whether it is one `pg_lsn`.
    pub fn is_log_position(&self) -> bool {
        self.detail == Detail::LogPosition && !self.is_array()
    }

    /// Returns whether it is an array whose subscripts begin at 0.
    pub fn is_from_zero(&self) -> bool {
        self.is_vector() || self.detail == Detail::FromZero
    }

    #[must_use]
    pub fn with_detail(self, detail: Detail) -> Self {
        Self { detail, ..self }
    }

    /// Returns the type without its length or digits.
    #[must_use]
    pub fn unmodified(&self) -> Self {
        Self { modifier: TypeModifier::None, ..self.clone() }
    }

    /// Returns the type of arrays of this one.
    #[must_use]
    pub fn array(self) -> Self {
        let domain = self.scalar_domain();
        Self { form: DataType::new_list(self.form, true), domain, is_sum: false, ..self }
    }

    /// Returns its domain, unless that is one over arrays. Arrays and their elements share it.
    pub fn scalar_domain(&self) -> Option<Arc<UserType>> {
        let (value, _) = self.domain.as_ref()?.domain()?;
        self.domain.clone().filter(|_| value.column_type.dimensions() == 0)
    }

    /// Returns whether it is an array whose elements have a domain.
    pub fn is_array_of_domain(&self) -> bool {
        self.is_array() && self.scalar_domain().is_some()
    }

    /// Returns the type of what a subscript of an array gives, which may be an array again.
    pub fn item(&self) -> Option<Self> {
        let form = item(&self.form)?.clone();
        let base = match self.base {
            vector if self.has_vectors() => vector,
            pg::INT2VECTOR => pg::INT2,
            pg::OIDVECTOR => pg::OID,
            other => other,
        };
        Some(Self {
            modifier: self.modifier,
            labels: self.labels.clone(),
            domain: self.scalar_domain(),
            fields: self.fields.clone(),
            detail: if self.detail == Detail::FromZero { Detail::None } else { self.detail },
            ..Self::new(base, form)
        })
    }

    /// Returns the type of the elements through all dimensions, or this one if it is no array.
    #[must_use]
    pub fn element(&self) -> Self {
        self.item().map_or_else(|| self.clone(), |item| item.element())
    }

    /// Returns the names and types of the fields of a record; `None` for any other type.
    pub fn record_fields(&self) -> Option<Vec<(String, Self)>> {
        let (DataType::Struct(fields), RECORD) = (&self.form, self.base) else { return None };
        let typed = fields.iter().enumerate().map(|(at, field)| {
            let plain = Self::of_form(field.data_type().clone());
            let known = self.fields.as_ref().and_then(|known| known.get(at)).filter(|known| {
                known.form == plain.form || (known.base, plain.base) == (RECORD, RECORD)
            });
            (
                field.name().clone(),
                Self { form: plain.form.clone(), ..known.map_or(plain, Self::unmodified) },
            )
        });
        Some(typed.collect())
    }

    pub fn dimensions(&self) -> usize {
        std::iter::successors(item(&self.form), |form| item(form)).count()
    }

    /// Returns the name that PostgreSQL's messages have for it.
    pub fn name(&self) -> String {
        let base = self.labels.as_deref().map_or_else(|| pg::name(self.base), enums::name);
        if self.is_array() && !self.is_vector() { format!("{base}[]") } else { base.to_owned() }
    }
}

pub(crate) fn is_vector(oid: i32) -> bool {
    matches!(oid, pg::INT2VECTOR | pg::OIDVECTOR)
}

fn item(form: &DataType) -> Option<&DataType> {
    match form {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            Some(item.data_type())
        }
        _ => None,
    }
}

fn innermost(form: &DataType) -> &DataType {
    item(form).map_or(form, innermost)
}
