//! Well-known text, and PostGIS' extension of it, which has the SRID and leaves the word Z out.

use model::Shape;
use wkt::Wkt;
use wkt::types::{Coord, Dimension, LineString, Point, Polygon};

use super::ewkb::Flavour;
use super::{Figure, Position, Spatial, coordinates, joined, malformed, no_measures};
use crate::error::Result;
use crate::geometry::{parse, shape_of};

/// Writes a shape with at most some decimals.
pub fn write(value: &Spatial, flavour: Flavour, decimals: usize) -> String {
    let text = Writer { has_z: value.has_z, flavour, decimals }.named(&value.figure);
    match (flavour, value.srid) {
        (Flavour::Extended, srid @ 1..) => format!("SRID={srid};{text}"),
        _ => text,
    }
}

pub(super) fn read(text: &str) -> Result<Spatial> {
    let wkt = parse(with_z(text).as_deref().unwrap_or(text))?;
    let has_z = match wkt.dimension() {
        Dimension::XY => false,
        Dimension::XYZ => true,
        _ => return Err(no_measures()),
    };
    Spatial { srid: 0, has_z, figure: figure(&wkt)? }.checked()
}

/// Adds the Z that the standard wants after each name, if the first position has three numbers.
fn with_z(text: &str) -> Option<String> {
    let first = text.split([',', ')']).next()?.rsplit_once('(')?.1;
    let piece = |piece: &str| {
        let name = piece.strip_suffix('(').and_then(|head| head.rsplit(',').next());
        match name.and_then(|name| Shape::named(name.trim())) {
            Some(_) => piece.replace('(', " Z("),
            None => piece.to_owned(),
        }
    };
    (first.split_whitespace().count() == 3).then(|| text.split_inclusive('(').map(piece).collect())
}

fn figure(wkt: &Wkt<f64>) -> Result<Figure> {
    let position = |at: &Coord<f64>| [at.x, at.y, at.z.unwrap_or_default()];
    let path = |line: &LineString<f64>| line.coords().iter().map(position).collect();
    let point = |point: &Point<f64>| Figure::Point(point.coord().map(position));
    let polygon = |area: &Polygon<f64>| Figure::Polygon(area.rings().iter().map(path).collect());
    let member = |member: &Wkt<f64>| match member.dimension() == wkt.dimension() {
        true => figure(member),
        false => Err(malformed("text with mixed dimensions")),
    };
    let members = match wkt {
        Wkt::Point(one) => return Ok(point(one)),
        Wkt::LineString(one) => return Ok(Figure::Line(path(one))),
        Wkt::Polygon(one) => return Ok(polygon(one)),
        Wkt::MultiPoint(all) => all.points().iter().map(point).collect(),
        Wkt::MultiLineString(all) => {
            all.line_strings().iter().map(path).map(Figure::Line).collect()
        }
        Wkt::MultiPolygon(all) => all.polygons().iter().map(polygon).collect(),
        Wkt::GeometryCollection(all) => {
            all.geometries().iter().map(member).collect::<Result<_>>()?
        }
    };
    Ok(Figure::Collection(shape_of(wkt), members))
}

struct Writer {
    has_z: bool,
    flavour: Flavour,
    decimals: usize,
}

impl Writer {
    fn named(&self, figure: &Figure) -> String {
        let body = self.body(figure);
        let gap = if body.starts_with('(') { "" } else { " " };
        let gap = if self.has_z && self.flavour == Flavour::Standard { " Z " } else { gap };
        format!("{}{gap}{body}", figure.shape().name())
    }

    fn body(&self, figure: &Figure) -> String {
        let position = |at: &Position| coordinates(at, self.has_z, self.decimals).join(" ");
        let list = match figure {
            Figure::Point(at) => joined(at.as_slice(), position),
            Figure::Line(line) => joined(line, position),
            Figure::Polygon(rings) => joined(rings, |ring| format!("({})", joined(ring, position))),
            Figure::Collection(shape, members) => joined(members, |member| match member {
                _ if *shape == Shape::GeometryCollection => self.named(member),
                Figure::Point(Some(at)) if self.flavour == Flavour::Extended => position(at),
                _ => self.body(member),
            }),
        };
        if list.is_empty() { "EMPTY".to_owned() } else { format!("({list})") }
    }
}
