//! The OIDs, the input and the binary forms of ranges, `point`, `timetz` and the types of extensions.
//!
//! Invariant: a value is held as the string that PostgreSQL prints in UTC.

use model::Shape;
use model::extension_type::{ExtensionType, RangeKind, ShapeModifier};

use crate::cube::Cube;
use crate::error::{Error, Result};
use crate::hstore::Hstore;
use crate::multirange::Multirange;
use crate::point::Point;
use crate::range::Range;
use crate::spatial::{self, Spatial, WGS_84, ewkb, invalid};
use crate::text_search::{Query, Vector};
use crate::time_tz::TimeTz;
use crate::time_zone::Zone;
use crate::{bits, ltree, pg_type as pg};

/// The version that precedes the binary form of an `ltree` or an `lquery`.
const LTREE_VERSION: u8 = 1;

/// Returns the OID of a type.
pub fn oid(ty: ExtensionType) -> i32 {
    match ty {
        ExtensionType::Geometry(_) => pg::GEOMETRY,
        ExtensionType::Geography(_) => pg::GEOGRAPHY,
        ExtensionType::Cube => pg::CUBE,
        ExtensionType::Ltree => pg::LTREE,
        ExtensionType::Lquery => pg::LQUERY,
        ExtensionType::Citext => pg::CITEXT,
        ExtensionType::Hstore => pg::HSTORE,
        ExtensionType::Point => pg::POINT,
        ExtensionType::TimeTz => pg::TIMETZ,
        ExtensionType::Bit(_) => pg::BIT,
        ExtensionType::VarBit(_) => pg::VARBIT,
        ExtensionType::TsVector => pg::TSVECTOR,
        ExtensionType::TsQuery => pg::TSQUERY,
        ExtensionType::Range(RangeKind::Int4) => pg::INT4RANGE,
        ExtensionType::Range(RangeKind::Int8) => pg::INT8RANGE,
        ExtensionType::Range(RangeKind::Numeric) => pg::NUMRANGE,
        ExtensionType::Range(RangeKind::Date) => pg::DATERANGE,
        ExtensionType::Range(RangeKind::Timestamp) => pg::TSRANGE,
        ExtensionType::Range(RangeKind::TimestampTz) => pg::TSTZRANGE,
        ExtensionType::Multirange(RangeKind::Int4) => pg::INT4MULTIRANGE,
        ExtensionType::Multirange(RangeKind::Int8) => pg::INT8MULTIRANGE,
        ExtensionType::Multirange(RangeKind::Numeric) => pg::NUMMULTIRANGE,
        ExtensionType::Multirange(RangeKind::Date) => pg::DATEMULTIRANGE,
        ExtensionType::Multirange(RangeKind::Timestamp) => pg::TSMULTIRANGE,
        ExtensionType::Multirange(RangeKind::TimestampTz) => pg::TSTZMULTIRANGE,
    }
}

/// Returns the OID and the name of the arrays of a type.
pub fn array(ty: ExtensionType) -> (i32, &'static str) {
    let name = match ty {
        ExtensionType::Geometry(_) => "_geometry",
        ExtensionType::Geography(_) => "_geography",
        ExtensionType::Cube => "_cube",
        ExtensionType::Ltree => "_ltree",
        ExtensionType::Lquery => "_lquery",
        ExtensionType::Citext => "_citext",
        ExtensionType::Hstore => "_hstore",
        ExtensionType::Point
        | ExtensionType::TimeTz
        | ExtensionType::Bit(_)
        | ExtensionType::VarBit(_)
        | ExtensionType::Range(_)
        | ExtensionType::Multirange(_)
        | ExtensionType::TsVector
        | ExtensionType::TsQuery => {
            let array = crate::export::array_of(oid(ty)).unwrap_or_default();
            return (array, pg::name(array));
        }
    };
    (oid(ty) + 1, name)
}

/// Returns the OIDs and the names of all these types and their arrays.
pub fn listed() -> impl Iterator<Item = (i32, &'static str)> {
    ExtensionType::ALL.into_iter().flat_map(|ty| [(oid(ty), pg::name(oid(ty))), array(ty)])
}

/// Undoes [`oid`].
pub fn of_oid(type_oid: i32) -> Option<ExtensionType> {
    ExtensionType::ALL.into_iter().find(|ty| oid(*ty) == type_oid)
}

/// Returns a type with the arguments that are written after its name.
pub fn with_arguments(ty: ExtensionType, arguments: &[String]) -> Result<ExtensionType> {
    let (name, srid) = match arguments {
        [] => return Ok(ty),
        [name] if ty.extension() == "postgis" => (name, "0"),
        [name, srid] if ty.extension() == "postgis" => (name, srid.as_str()),
        _ => return Err(invalid(format!("invalid modifier of type {ty}"))),
    };
    let name = name.trim_matches(['\'', '"']);
    let bare = name.strip_suffix(['z', 'Z']).unwrap_or(name);
    let shape = Shape::named(bare);
    if shape.is_none() && !bare.eq_ignore_ascii_case("geometry") {
        let known = Shape::ALL.map(Shape::name).join(", ");
        return Err(invalid(format!("no shape \"{name}\"")).hint(format!("there are {known}")));
    }
    let mut srid = spatial::parse_srid(srid)?;
    if matches!(ty, ExtensionType::Geography(_)) {
        spatial::check_geographic(srid)?;
        srid = WGS_84;
    }
    let modifier = ShapeModifier { shape, has_z: bare != name, srid };
    Ok(ty.with_modifier(Some(modifier).filter(|modifier| modifier.number() != 0)))
}

/// Reads a value, checks it against the modifier of its type, and returns its stored string.
pub fn canonical(text: &str, ty: ExtensionType, zone: &Zone) -> Result<String> {
    match ty {
        ExtensionType::Citext => Ok(text.to_owned()),
        ExtensionType::Bit(_) | ExtensionType::VarBit(_) => bits::parse(text, ty),
        ExtensionType::Hstore => Ok(Hstore::parse(text)?.text()),
        ExtensionType::Point => Ok(Point::parse(text)?.text()),
        ExtensionType::TsVector => Vector::parse(text)?.stored(),
        ExtensionType::TsQuery => Query::parse(text)?.stored(),
        ExtensionType::TimeTz => Ok(TimeTz::parse(text, zone)?.text()),
        ExtensionType::Range(kind) => Ok(Range::parse(text, kind, zone)?.stored()),
        ExtensionType::Multirange(kind) => Ok(Multirange::parse(text, kind, zone)?.stored()),
        ExtensionType::Geometry(modifier) => Spatial::parse(text)?.fit(modifier)?.stored(),
        ExtensionType::Geography(modifier) => {
            Spatial::parse(text)?.into_geography()?.fit(modifier)?.stored()
        }
        ExtensionType::Cube => Ok(Cube::parse(text)?.to_string()),
        ExtensionType::Ltree => ltree::check(text).map(|()| text.to_owned()),
        ExtensionType::Lquery => ltree::Pattern::parse(text).map(|_| text.to_owned()),
    }
}

/// Returns bytes that compare as the value of a stored string does.
// FORMAT: docs/formats/ordinary.md, v3
pub fn key(text: &str, ty: ExtensionType) -> Result<Vec<u8>> {
    Ok(match ty {
        ExtensionType::Citext => text.to_lowercase().into_bytes(),
        ExtensionType::TimeTz => TimeTz::of_stored(text)?.key(),
        ExtensionType::Range(kind) => {
            Range::of_stored(text, kind)?.keys().unwrap_or_default().concat()
        }
        ExtensionType::Multirange(kind) => Multirange::of_stored(text, kind)?.key(),
        _ => text.into(),
    })
}

/// Returns the binary form of a stored string.
pub fn to_binary(text: &str, ty: ExtensionType) -> Result<Vec<u8>> {
    match ty {
        ExtensionType::Citext => Ok(text.into()),
        ExtensionType::Bit(_) | ExtensionType::VarBit(_) => Ok(bits::to_binary(text)),
        ExtensionType::Hstore => Ok(Hstore::parse(text)?.to_binary()),
        ExtensionType::Point => Ok(Point::parse(text)?.to_binary()),
        ExtensionType::TsVector => Ok(Vector::parse(text)?.to_binary()),
        ExtensionType::TsQuery => Ok(Query::parse(text)?.to_binary()),
        ExtensionType::TimeTz => Ok(TimeTz::of_stored(text)?.to_binary()),
        ExtensionType::Range(kind) => Ok(Range::of_stored(text, kind)?.to_binary()),
        ExtensionType::Multirange(kind) => Ok(Multirange::of_stored(text, kind)?.to_binary()),
        ExtensionType::Geometry(_) | ExtensionType::Geography(_) => {
            ewkb::from_hex(text).ok_or_else(|| Error::internal("a shape is not hexadecimal"))
        }
        ExtensionType::Cube => Ok(Cube::parse(text)?.to_binary()),
        ExtensionType::Ltree | ExtensionType::Lquery => {
            Ok([&[LTREE_VERSION], text.as_bytes()].concat())
        }
    }
}

/// Returns a binary form as a string for [`canonical`]; `None` if it is malformed.
pub fn from_binary(bytes: &[u8], ty: ExtensionType) -> Option<String> {
    match ty {
        ExtensionType::Citext => utf8(bytes),
        ExtensionType::Bit(_) | ExtensionType::VarBit(_) => bits::from_binary(bytes),
        ExtensionType::Hstore => Some(Hstore::from_binary(bytes)?.text()),
        ExtensionType::Point => Some(Point::from_binary(bytes)?.text()),
        ExtensionType::TsVector => Vector::from_binary(bytes)?.stored().ok(),
        ExtensionType::TsQuery => Query::from_binary(bytes)?.stored().ok(),
        ExtensionType::TimeTz => Some(TimeTz::from_binary(bytes)?.text()),
        ExtensionType::Range(kind) => Some(Range::from_binary(bytes, kind)?.stored()),
        ExtensionType::Multirange(kind) => Some(Multirange::from_binary(bytes, kind)?.stored()),
        ExtensionType::Geometry(_) | ExtensionType::Geography(_) => Some(ewkb::to_hex(bytes)),
        ExtensionType::Cube => Some(Cube::from_binary(bytes)?.to_string()),
        ExtensionType::Ltree | ExtensionType::Lquery => {
            String::from_utf8(bytes.strip_prefix(&[LTREE_VERSION])?.to_vec()).ok()
        }
    }
}

pub(crate) fn utf8(bytes: &[u8]) -> Option<String> {
    String::from_utf8(bytes.to_vec()).ok().filter(|text| !text.contains('\0'))
}

/// Appends a part of a binary form behind its length, which is -1 for NULL.
pub(crate) fn put_part(part: Option<&[u8]>, out: &mut Vec<u8>) {
    out.extend(part.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
    out.extend(part.unwrap_or_default());
}

/// Takes such a part that is not NULL.
pub(crate) fn take_part<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
    rest.split_off(..length as usize)
}
