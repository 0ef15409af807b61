//! The OIDs, the input and the binary forms of `geometry`, `geography`, `cube`, `ltree` and `lquery`.
//!
//! Invariant: a value is held as the string that PostgreSQL prints, so output needs no conversion.

use model::Shape;
use model::extension_type::{ExtensionType, ShapeModifier};

use crate::cube::Cube;
use crate::error::{Error, Result};
use crate::spatial::{self, Spatial, WGS_84, ewkb, invalid};
use crate::{ltree, pg_type as pg};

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
    };
    (oid(ty) + 1, name)
}

/// Returns the OIDs and the names of all these types and their arrays, in order.
pub fn listed() -> impl Iterator<Item = (i32, &'static str)> {
    ExtensionType::ALL.into_iter().flat_map(|ty| [(oid(ty), ty.name()), array(ty)])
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
pub fn canonical(text: &str, ty: ExtensionType) -> Result<String> {
    match ty {
        ExtensionType::Geometry(modifier) => Spatial::parse(text)?.fit(modifier)?.stored(),
        ExtensionType::Geography(modifier) => {
            Spatial::parse(text)?.into_geography()?.fit(modifier)?.stored()
        }
        ExtensionType::Cube => Ok(Cube::parse(text)?.to_string()),
        ExtensionType::Ltree => ltree::check(text).map(|()| text.to_owned()),
        ExtensionType::Lquery => ltree::Pattern::parse(text).map(|_| text.to_owned()),
    }
}

/// Returns the binary form of a stored string.
pub fn to_binary(text: &str, ty: ExtensionType) -> Result<Vec<u8>> {
    match ty {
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
        ExtensionType::Geometry(_) | ExtensionType::Geography(_) => Some(ewkb::to_hex(bytes)),
        ExtensionType::Cube => Some(Cube::from_binary(bytes)?.to_string()),
        ExtensionType::Ltree | ExtensionType::Lquery => {
            String::from_utf8(bytes.strip_prefix(&[LTREE_VERSION])?.to_vec()).ok()
        }
    }
}
