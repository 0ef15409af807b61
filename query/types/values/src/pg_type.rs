//! The OIDs of PostgreSQL's types: one function gives the type of a column for the wire and for `pg_attribute`.
//!
//! Arrow has fewer types than PostgreSQL. A field whose type Arrow does not tell, as `name` or `regclass`, has the
//! OID in its metadata under [`PG_TYPE`].

use std::collections::HashMap;

use datafusion::arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use datafusion::common::utils::base_type;
use model::schema::TIME_ZONE;

use crate::named::{is_named, reads_otherwise};
use crate::numeric::arrays::is_free;

/// The key of a field's metadata that holds the OID of its type.
pub const PG_TYPE: &str = "pg.type";

/// The key that holds the OID of the elements of an array. Only the dialect `postgresql` heeds it.
const ELEMENT: &str = "pg.element";

/// The key that holds the OID of the table that a column comes from, and its number there.
const ORIGIN: &str = "pg.origin";

/// The key that holds the length or the digits of a result's column, as `atttypmod` has them.
const MODIFIER: &str = "pg.modifier";
/// The key that holds `n` of `char(n)`, also for an array of them.
const WIDTH: &str = "pg.width";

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
    BOOL_ARRAY = 1000, BYTEA_ARRAY = 1001, CHAR_ARRAY = 1002, NAME_ARRAY = 1003, INT2_ARRAY = 1005, INT4_ARRAY = 1007,
    REGPROC_ARRAY = 1008, TEXT_ARRAY = 1009, VARCHAR_ARRAY = 1015, INT8_ARRAY = 1016, FLOAT4_ARRAY = 1021,
    FLOAT8_ARRAY = 1022, OID_ARRAY = 1028, ACLITEM_ARRAY = 1034, TIMESTAMP_ARRAY = 1115, DATE_ARRAY = 1182,
    TIMESTAMPTZ_ARRAY = 1185, INTERVAL_ARRAY = 1187, NUMERIC_ARRAY = 1231, REGCLASS_ARRAY = 2210, REGTYPE_ARRAY = 2211,
}

/// The types of elements that the form of an array does not tell, and the types of their arrays.
const ARRAYS: [(i32, i32); 20] = [
    (BPCHAR, 1014),
    (JSON, 199),
    (JSONB, 3807),
    (NAME, NAME_ARRAY),
    (OID, OID_ARRAY),
    (REGCLASS, REGCLASS_ARRAY),
    (REGCOLLATION, 4192),
    (REGCONFIG, 3735),
    (REGDICTIONARY, 3770),
    (REGNAMESPACE, 4090),
    (REGOPER, 2208),
    (REGOPERATOR, 2209),
    (REGPROC, REGPROC_ARRAY),
    (REGPROCEDURE, 2207),
    (REGROLE, 4097),
    (REGTYPE, REGTYPE_ARRAY),
    (TID, 1010),
    (TIME, 1183),
    (UUID, 2951),
    (VARCHAR, VARCHAR_ARRAY),
];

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
        ARRAYS.iter().find(|pair| pair.0 == element).map(|pair| Self { element, array: pair.1 })
    }

    /// Finds a built-in one by its own OID.
    pub fn of_array(array: i32) -> Option<Self> {
        ARRAYS.iter().find(|pair| pair.1 == array).map(|pair| Self { element: pair.0, array })
    }
}

/// Notes the type of the elements of an array, unless its form tells it.
pub fn with_element(mut field: Field, element: i32) -> Field {
    if ArrayOids::of_element(element).is_some() {
        field.metadata_mut().insert(ELEMENT.to_owned(), element.to_string());
    }
    field
}

/// Returns what [`with_element`] has noted.
pub fn element(field: &Field) -> Option<i32> {
    let noted = field.metadata().get(ELEMENT)?.parse().ok()?;
    is_array_of(field.data_type(), noted).then_some(noted)
}

fn is_array_of(form: &DataType, element: i32) -> bool {
    matches!(form, DataType::List(_)) && base_type(form) == arrow_type(element)
}

/// Returns whether the values of a type are held in a form.
pub fn is_held_in(oid: i32, form: &DataType) -> bool {
    match ArrayOids::of_array(oid).filter(|_| reads_otherwise(oid)) {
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
pub fn with_modifier(field: &Field, modifier: i32) -> Field {
    let mut field = field.clone();
    field.metadata_mut().insert(MODIFIER.to_owned(), modifier.to_string());
    field
}

/// Returns what [`with_modifier`] has noted.
pub fn modifier(field: &Field) -> Option<i32> {
    field.metadata().get(MODIFIER)?.parse().ok()
}

/// Notes `n` of a column of `char(n)`, or of their arrays.
pub fn with_width(mut field: Field, width: u32) -> Field {
    field.metadata_mut().insert(WIDTH.to_owned(), width.to_string());
    field
}

/// Returns what [`with_width`] has noted.
pub fn width(field: &Field) -> Option<u32> {
    field.metadata().get(WIDTH)?.parse().ok()
}

fn oid_of(data_type: &DataType) -> i32 {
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
        DataType::List(item) | DataType::LargeList(item) => array_of(type_oid(item)),
        _ => TEXT,
    }
}

/// Returns the OID of the array of a type.
fn array_of(element: i32) -> i32 {
    match element {
        BOOL => BOOL_ARRAY,
        BYTEA => BYTEA_ARRAY,
        CHAR => CHAR_ARRAY,
        NAME => NAME_ARRAY,
        INT2 => INT2_ARRAY,
        INT4 => INT4_ARRAY,
        INT8 => INT8_ARRAY,
        OID => OID_ARRAY,
        FLOAT4 => FLOAT4_ARRAY,
        FLOAT8 => FLOAT8_ARRAY,
        TIMESTAMP => TIMESTAMP_ARRAY,
        TIMESTAMPTZ => TIMESTAMPTZ_ARRAY,
        DATE => DATE_ARRAY,
        INTERVAL => INTERVAL_ARRAY,
        NUMERIC => NUMERIC_ARRAY,
        _ => TEXT_ARRAY,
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
