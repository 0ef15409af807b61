//! Geohashes. The library's have at most 12 characters and PostGIS' 20, so a cell is divided again
//! as if it were the world.

use expressions::overloads::Make::{Geometry, Text};
use expressions::overloads::{Function, Row, function};
use geo::{Coord, Rect};
use values::error::Result;
use values::pg_type::{GEOGRAPHY, GEOMETRY, INT8, TEXT};
use values::spatial::{Figure, invalid};

use crate::accessors::bounds;
use crate::constructors::{flat, outline};
use crate::operands::ShapeArguments;

/// More characters tell no two doubles apart.
const LENGTH_MAX: usize = 20;
/// So many characters halve both axes equally often.
const PIECE_LENGTH: usize = 10;
/// The library takes 180° east for 180° west, and one pole for the other.
const MARGIN_DEGREES: f64 = 1e-9;
const WORLD_CORNER: Coord = Coord { x: 180.0, y: 90.0 };

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["st_geohash"], &[GEOMETRY, INT8], Text(TEXT, of_shape)).optional("maxchars"),
    function(&["st_geohash"], &[GEOGRAPHY, INT8], Text(TEXT, of_shape)).optional("maxchars"),
    function(&["st_geomfromgeohash"], &[TEXT, INT8], Geometry(|row| {
        Ok(Some(flat(outline(given_cell(row)?))))
    })).optional("precision"),
    function(&["st_pointfromgeohash"], &[TEXT, INT8], Geometry(|row| {
        let Coord { x, y } = given_cell(row)?.center();
        Ok(Some(flat(Figure::Point(Some([x, y, 0.0])))))
    })).optional("precision"),
];

/// Without a length, the hash is that of the smallest cell around the shape.
fn of_shape(row: &Row<'_>) -> Result<Option<String>> {
    let Some(area) = bounds(&row.shape()?.figure) else { return Ok(None) };
    let is_outside = |at: &Coord| at.x.abs() > WORLD_CORNER.x || at.y.abs() > WORLD_CORNER.y;
    if [area.min(), area.max()].iter().any(is_outside) {
        return Err(invalid("a geohash needs coordinates in degrees of longitude and latitude"));
    }
    let mut hash = encode(area.center())?;
    hash.truncate(match usize::try_from(row.integer_or(1, 0)) {
        Ok(length @ 1..=LENGTH_MAX) => length,
        Ok(1..) => return Err(invalid(format!("a geohash has at most {LENGTH_MAX} characters"))),
        _ if area.min() == area.max() => LENGTH_MAX,
        _ => enclosing_length(area),
    });
    Ok(Some(hash))
}

/// Halves both axes until a border meets the area. A character has five such steps of one axis.
fn enclosing_length(area: Rect) -> usize {
    let (low, high) = (area.min() + WORLD_CORNER, area.max() + WORLD_CORNER);
    let is_whole = |low: f64, high: f64, cells: f64| {
        (low * cells).ceil().max(1.0) > (high * cells).floor().min(cells - 1.0)
    };
    let halvings =
        (1..=LENGTH_MAX * 5 / 2).map(|count| (count as f64).exp2()).take_while(|&cells| {
            is_whole(low.x / 360.0, high.x / 360.0, cells)
                && is_whole(low.y / 180.0, high.y / 180.0, cells)
        });
    halvings.count() * 2 / 5
}

fn encode(point: Coord) -> Result<String> {
    let mut hash = String::new();
    while hash.len() < LENGTH_MAX {
        let cell = cell(&hash)?;
        let Coord { x, y } = (point - cell.center()) / scale(cell);
        let inside =
            |angle: f64, most: f64| angle.clamp(MARGIN_DEGREES - most, most - MARGIN_DEGREES);
        let within = Coord { x: inside(x, WORLD_CORNER.x), y: inside(y, WORLD_CORNER.y) };
        hash += &geohash::encode(within, PIECE_LENGTH).map_err(|why| invalid(why.to_string()))?;
    }
    Ok(hash)
}

fn given_cell(row: &Row<'_>) -> Result<Rect> {
    let length = row.integer_or(1, -1).try_into().unwrap_or(LENGTH_MAX).min(LENGTH_MAX);
    cell(&row.text(0).chars().take(length).collect::<String>().to_ascii_lowercase())
}

fn cell(hash: &str) -> Result<Rect> {
    let world = Rect::new(-WORLD_CORNER, WORLD_CORNER);
    hash.as_bytes().chunks(PIECE_LENGTH).try_fold(world, |outer, piece| {
        let inner = geohash::decode_bbox(&String::from_utf8_lossy(piece))
            .map_err(|_| invalid(format!("invalid geohash \"{hash}\"")))?;
        let placed = |corner: Coord| outer.center() + corner * scale(outer);
        Ok(Rect::new(placed(inner.min()), placed(inner.max())))
    })
}

/// Returns the width of a cell as a share of the world's.
fn scale(cell: Rect) -> f64 {
    cell.width() / (2.0 * WORLD_CORNER.x)
}
