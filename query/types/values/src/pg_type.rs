//! The OIDs of PostgreSQL's types: one function gives the type of a column for the wire and for `pg_attribute`.
//!
//! Arrow has fewer types than PostgreSQL. A field whose type Arrow does not tell, as `name` or `regclass`, has the
//! OID in its metadata under [`PG_TYPE`].

use std::collections::HashMap;

use datafusion::arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use datafusion::common::utils::{base_type, list_ndims};
use model::schema::TIME_ZONE;

use crate::address::is_address;
use crate::export::{array_of, element_of, type_row};
use crate::named::{is_named, is_reg, reads_otherwise};
use crate::numeric::arrays::is_free;
use crate::sql_type::{TypeModifier, is_vector};

/// The key of a field's metadata that holds the OID of its type.
pub const PG_TYPE: &str = "pg.type";

/// The key that holds the OID of the table that a column comes from, and its number there.
const ORIGIN: &str = "pg.origin";

/// The key that holds the length or the digits of a result's column, as `atttypmod` has them.
const MODIFIER: &str = "pg.modifier";

macro_rules! oids {
    ($($name:ident = $oid:literal),+ $(,)?) => {
        $(#[allow(missing_docs, reason = "PostgreSQL's name says it")] pub const $name: i32 = $oid;)+
    };
}

oids! {
    BOOL = 16, BYTEA = 17, CHAR = 18, NAME = 19, INT8 = 20, INT2 = 21, INT2VECTOR = 22, INT4 = 23, REGPROC = 24,
    TEXT = 25, OID = 26, XID = 28, CID = 29, OIDVECTOR = 30, FLOAT4 = 700, FLOAT8 = 701, VARCHAR = 1043, DATE = 1082,
    TIME = 1083, TIMESTAMP = 1114, TIMESTAMPTZ = 1184, INTERVAL = 1186, NUMERIC = 1700, REGPROCEDURE = 2202, REGOPER = 2203,
    REGOPERATOR = 2204, REGCLASS = 2205, REGTYPE = 2206, REGCONFIG = 3734, REGDICTIONARY = 3769, REGNAMESPACE = 4089,
    REGROLE = 4096, TID = 27, UUID = 2950, JSON = 114, JSONB = 3802, REGCOLLATION = 4191, XID8 = 5069, BPCHAR = 1042,
    TIMETZ = 1266, BIT = 1560, VARBIT = 1562, PG_LSN = 3220, JSONPATH = 4072, CIDR = 650, MACADDR = 829, INET = 869,
    BOOL_ARRAY = 1000, BYTEA_ARRAY = 1001, CHAR_ARRAY = 1002, NAME_ARRAY = 1003, INT2_ARRAY = 1005, INT4_ARRAY = 1007,
    REGPROC_ARRAY = 1008, TEXT_ARRAY = 1009, VARCHAR_ARRAY = 1015, INT8_ARRAY = 1016, FLOAT4_ARRAY = 1021,
    FLOAT8_ARRAY = 1022, OID_ARRAY = 1028, ACLITEM_ARRAY = 1034, TIMESTAMP_ARRAY = 1115, DATE_ARRAY = 1182,
    TIMESTAMPTZ_ARRAY = 1185, INTERVAL_ARRAY = 1187, NUMERIC_ARRAY = 1231, REGCLASS_ARRAY = 2210, REGTYPE_ARRAY = 2211,
    POINT = 600, INT4RANGE = 3904, NUMRANGE = 3906, TSRANGE = 3908, TSTZRANGE = 3910, DATERANGE = 3912, INT8RANGE = 3926,
    INT4MULTIRANGE = 4451, NUMMULTIRANGE = 4532, TSMULTIRANGE = 4533, TSTZMULTIRANGE = 4534, DATEMULTIRANGE = 4535, INT8MULTIRANGE = 4536,
    TSVECTOR = 3614, TSQUERY = 3615, REFCURSOR = 1790,
    // PostgreSQL has no fixed OIDs for the types of extensions. Each is followed by that of its arrays.
    GEOMETRY = 16_010, GEOMETRY_ARRAY = 16_011, GEOGRAPHY = 16_012, CUBE = 16_014, LTREE = 16_016, LQUERY = 16_018, CITEXT = 16_020, HSTORE = 16_022,
}

/// A type of arrays whose form does not tell the type of their elements.
#[derive(Clone, Copy, Debug)]
pub struct ArrayOids {
    /// The type of the elements.
    pub element: i32,
    /// The type of the arrays.
    pub array: i32,
}

impl ArrayOids {
    /// Finds a built-in one by the type of its elements.
    pub fn of_element(element: i32) -> Option<Self> {
        let is_untold = is_reg(element)
            || is_always_told(element)
            || is_vector(element)
            || matches!(element, BPCHAR | JSON | JSONB | NAME | OID | TID | TIME | UUID | VARCHAR);
        Some(Self { element, array: array_of(element).filter(|_| is_untold)? })
    }

    /// Finds a built-in one by its own OID.
    pub fn of_array(array: i32) -> Option<Self> {
        Self::of_element(element_of(array)?).filter(|found| found.array == array)
    }
}

/// Returns whether a type is an address or the type of an extension, which are held as strings.
pub fn is_always_told(oid: i32) -> bool {
    is_address(oid) || crate::extension_types::of_oid(oid).is_some()
}

/// Returns the name of a type in SQL and in messages, if `pg_type` has another.
pub fn standard_name(oid: i32) -> Option<&'static str> {
    Some(match oid {
        BOOL => "boolean",
        CHAR => "\"char\"",
        INT2 => "smallint",
        INT4 => "integer",
        INT8 => "bigint",
        FLOAT4 => "real",
        FLOAT8 => "double precision",
        BPCHAR => "character",
        VARCHAR => "character varying",
        TIME => "time without time zone",
        TIMETZ => "time with time zone",
        TIMESTAMP => "timestamp without time zone",
        TIMESTAMPTZ => "timestamp with time zone",
        BIT => "bit",
        VARBIT => "bit varying",
        _ => return None,
    })
}

/// Returns the name of one of PostgreSQL's own types in messages.
pub fn name(oid: i32) -> &'static str {
    standard_name(oid).or_else(|| Some(type_row(oid)?.name)).unwrap_or("unknown")
}

pub(crate) fn is_array_of(form: &DataType, element: i32) -> bool {
    let own = arrow_type(element);
    matches!(form, DataType::List(_))
        && list_ndims(form) > list_ndims(&own)
        && base_type(form) == base_type(&own)
}

/// Returns whether the values of a type are held in a form.
pub fn is_held_in(oid: i32, form: &DataType) -> bool {
    match ArrayOids::of_array(oid)
        .filter(|array| reads_otherwise(oid) || is_always_told(array.element))
    {
        Some(array) => is_array_of(form, array.element),
        None => arrow_type(oid) == *form,
    }
}

/// Returns the OID of a column's type; what PostgreSQL has no type for is text.
pub fn type_oid(field: &Field) -> i32 {
    let told = field.metadata().get(PG_TYPE).and_then(|oid| oid.parse().ok());
    // A cast keeps the metadata of what it casts.
    let holds = |oid: &i32| is_named(field.data_type()) || is_held_in(*oid, field.data_type());
    told.filter(holds).unwrap_or_else(|| oid_of(field.data_type()))
}

/// Makes a field of a type of PostgreSQL.
pub fn pg_field(name: &str, type_oid: i32, nullable: bool) -> Field {
    let data_type = arrow_type(type_oid);
    let is_plain = oid_of(&data_type) == type_oid;
    let field = Field::new(name, data_type, nullable);
    if is_plain { field } else { field.with_metadata(pg_metadata(type_oid)) }
}

/// Returns the metadata of a field of a type that Arrow does not tell.
pub fn pg_metadata(type_oid: i32) -> HashMap<String, String> {
    HashMap::from([(PG_TYPE.to_owned(), type_oid.to_string())])
}

/// Notes the OID of the table that a column of a result comes from, and its number there.
pub fn with_origin(field: &Field, (table, column): (i32, i16)) -> Field {
    let mut field = field.clone();
    field.metadata_mut().insert(ORIGIN.to_owned(), format!("{table} {column}"));
    field
}

/// Returns what [`with_origin`] has noted.
pub fn origin(field: &Field) -> Option<(i32, i16)> {
    let (table, column) = field.metadata().get(ORIGIN)?.split_once(' ')?;
    Some((table.parse().ok()?, column.parse().ok()?))
}

/// Notes the type modifier of a column of a result.
pub fn with_modifier(mut field: Field, modifier: TypeModifier) -> Field {
    if modifier != TypeModifier::None {
        field.metadata_mut().insert(MODIFIER.to_owned(), modifier.number().to_string());
    }
    field
}

/// Returns what [`with_modifier`] has noted.
pub fn modifier(field: &Field) -> Option<i32> {
    field.metadata().get(MODIFIER)?.parse().ok()
}

pub(crate) fn oid_of(data_type: &DataType) -> i32 {
    match data_type {
        DataType::Boolean => BOOL,
        DataType::Int8 | DataType::Int16 | DataType::UInt8 => INT2,
        DataType::Int32 | DataType::UInt16 => INT4,
        DataType::Int64 | DataType::UInt32 => INT8,
        DataType::UInt64 | DataType::Decimal128(..) => NUMERIC,
        form if is_free(form) => NUMERIC,
        DataType::Float16 | DataType::Float32 => FLOAT4,
        DataType::Float64 => FLOAT8,
        DataType::Timestamp(_, Some(_)) => TIMESTAMPTZ,
        DataType::Timestamp(_, None) => TIMESTAMP,
        DataType::Date32 | DataType::Date64 => DATE,
        DataType::Time32(_) | DataType::Time64(_) => TIME,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => BYTEA,
        DataType::Interval(_) | DataType::Duration(_) => INTERVAL,
        DataType::Dictionary(_, value) => oid_of(value),
        // PostgreSQL has one type for any number of dimensions.
        DataType::List(item) if matches!(item.data_type(), DataType::List(_)) => {
            oid_of(item.data_type())
        }
        DataType::List(item) | DataType::LargeList(item) => match type_oid(item) {
            // The form of such an array is that of texts. Only its own metadata tells another type.
            TIME | VARCHAR | BPCHAR | UUID | JSON | JSONB | TID | XID => TEXT_ARRAY,
            element if reads_otherwise(element) || is_always_told(element) => TEXT_ARRAY,
            element => array_of(element).unwrap_or(TEXT_ARRAY),
        },
        _ => TEXT,
    }
}

/// Returns the Arrow type that values of a type of PostgreSQL are held in; most are texts.
pub fn arrow_type(oid: i32) -> DataType {
    let list = |item: DataType| DataType::new_list(item, true);
    match oid {
        BOOL => DataType::Boolean,
        BYTEA => DataType::Binary,
        INT2 => DataType::Int16,
        INT4 | OID | XID | CID | REGPROC | REGPROCEDURE | REGOPER | REGOPERATOR | REGCLASS
        | REGTYPE | REGCONFIG | REGDICTIONARY | REGNAMESPACE | REGROLE | REGCOLLATION => {
            DataType::Int32
        }
        INT8 | XID8 => DataType::Int64,
        FLOAT4 => DataType::Float32,
        FLOAT8 => DataType::Float64,
        NUMERIC => DataType::Decimal128(38, 0),
        DATE => DataType::Date32,
        TIME => DataType::Time64(TimeUnit::Nanosecond),
        TIMESTAMP => DataType::Timestamp(TimeUnit::Nanosecond, None),
        TIMESTAMPTZ => DataType::Timestamp(TimeUnit::Nanosecond, Some(TIME_ZONE.into())),
        INTERVAL => DataType::Interval(IntervalUnit::MonthDayNano),
        BOOL_ARRAY => list(DataType::Boolean),
        INT2VECTOR | INT2_ARRAY => list(DataType::Int16),
        INT4_ARRAY | OIDVECTOR | OID_ARRAY | REGPROC_ARRAY | REGCLASS_ARRAY | REGTYPE_ARRAY => {
            list(DataType::Int32)
        }
        INT8_ARRAY => list(DataType::Int64),
        FLOAT4_ARRAY => list(DataType::Float32),
        FLOAT8_ARRAY => list(DataType::Float64),
        CHAR_ARRAY | NAME_ARRAY | TEXT_ARRAY | VARCHAR_ARRAY | ACLITEM_ARRAY => {
            list(DataType::Utf8)
        }
        _ => DataType::Utf8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_made_of_a_type_tells_that_type() {
        for oid in [BOOL, NAME, CHAR, INT2VECTOR, INT4, OID, REGCLASS, OID_ARRAY, TIMESTAMPTZ, 1033]
        {
            assert_eq!(type_oid(&pg_field("x", oid, true)), oid);
        }
    }

    #[test]
    fn a_type_that_was_cast_away_is_told_no_more() {
        let cast = pg_field("x", REGCLASS, true).with_data_type(DataType::Int64);
        assert_eq!(type_oid(&cast), INT8);
    }
}
