//! Shapes from and to text, bytes and GeoJSON. A function with the name of a type is its cast.

use expressions::overloads::Make::{Bytes, Geography, Geometry, Text};
use expressions::overloads::{Function, Row, function};
use model::extension_type::ShapeModifier;
use values::error::Result;
use values::pg_type::{BYTEA, GEOGRAPHY, GEOMETRY, INT8, JSON, TEXT};
use values::spatial::ewkb::Flavour::{self, Extended, Standard};
use values::spatial::{Spatial, WGS_84, ewkb, ewkt, geojson};

use crate::operands::ShapeArguments;

const DECIMALS: &str = "maxdecimaldigits";
/// PostGIS' defaults for it.
const TEXT_DECIMALS: i64 = 15;
const JSON_DECIMALS: i64 = 9;

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["geometry", "st_geomfromewkt"], &[TEXT], Geometry(|row| row.shape().map(Some))),
    function(&["geometry", "st_geomfromewkb"], &[BYTEA], Geometry(from_binary)),
    function(&["geometry"], &[GEOGRAPHY], Geometry(fitted)),
    function(&["geometry"], &[GEOMETRY, INT8], Geometry(fitted)).optional("typmod"),
    function(&["geography", "st_geogfromtext", "st_geographyfromtext"], &[TEXT], Geography(on_earth)),
    function(&["geography", "st_geogfromwkb"], &[BYTEA], Geography(|row| {
        ewkb::read(row.bytes(0))?.into_geography().map(Some)
    })),
    function(&["geography"], &[GEOMETRY], Geography(on_earth)),
    function(&["geography"], &[GEOGRAPHY, INT8], Geography(fitted)).optional("typmod"),
    function(&["st_geomfromtext", "st_geometryfromtext"], &[TEXT, INT8], Geometry(|row| {
        row.with_srid(1, row.shape()?)
    })).optional("srid"),
    function(&["st_geomfromwkb"], &[BYTEA, INT8], Geometry(from_binary)).optional("srid"),
    function(&["st_geomfromgeojson"], &[TEXT], Geometry(|row| geojson::read(row.text(0), WGS_84).map(Some))),
    function(&["st_astext"], &[GEOMETRY, INT8], Text(TEXT, |row| text(row, Standard))).optional(DECIMALS),
    function(&["st_astext"], &[GEOGRAPHY, INT8], Text(TEXT, |row| text(row, Standard))).optional(DECIMALS),
    function(&["st_asewkt"], &[GEOMETRY, INT8], Text(TEXT, |row| text(row, Extended))).optional(DECIMALS),
    function(&["st_asewkt"], &[GEOGRAPHY, INT8], Text(TEXT, |row| text(row, Extended))).optional(DECIMALS),
    function(&["st_asbinary"], &[GEOMETRY], Bytes(|row| binary(row, Standard))),
    function(&["st_asbinary"], &[GEOGRAPHY], Bytes(|row| binary(row, Standard))),
    function(&["st_asewkb"], &[GEOMETRY], Bytes(|row| binary(row, Extended))),
    function(&["st_asewkb"], &[GEOGRAPHY], Bytes(|row| binary(row, Extended))),
    function(&["st_asgeojson"], &[GEOMETRY, INT8], Text(TEXT, json)).optional(DECIMALS),
    function(&["st_asgeojson"], &[GEOGRAPHY, INT8], Text(TEXT, json)).optional(DECIMALS),
    function(&["geometry_to_json"], &[GEOMETRY], Text(JSON, |row| {
        Ok(Some(geojson::write(&row.shape()?, decimals(row, TEXT_DECIMALS), 0)))
    })),
];

fn from_binary(row: &Row<'_>) -> Result<Option<Spatial>> {
    row.with_srid(1, ewkb::read(row.bytes(0))?)
}

fn on_earth(row: &Row<'_>) -> Result<Option<Spatial>> {
    row.shape()?.into_geography().map(Some)
}

fn fitted(row: &Row<'_>) -> Result<Option<Spatial>> {
    let number = i32::try_from(row.integer_or(1, -1)).ok().filter(|number| *number >= 0);
    row.shape()?.fit(number.map(ShapeModifier::of_number)).map(Some)
}

fn decimals(row: &Row<'_>, default: i64) -> usize {
    row.integer_or(1, default).try_into().unwrap_or(0)
}

fn text(row: &Row<'_>, flavour: Flavour) -> Result<Option<String>> {
    Ok(Some(ewkt::write(&row.shape()?, flavour, decimals(row, TEXT_DECIMALS))))
}

fn binary(row: &Row<'_>, flavour: Flavour) -> Result<Option<Vec<u8>>> {
    Ok(Some(ewkb::write(&row.shape()?, flavour)))
}

fn json(row: &Row<'_>) -> Result<Option<String>> {
    Ok(Some(geojson::write(&row.shape()?, decimals(row, JSON_DECIMALS), WGS_84)))
}
