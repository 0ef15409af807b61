//! The geometries of GeoJSON (RFC 7946, 3.1), with the older member `crs`.

use model::Shape;

use super::{Figure, Position, Spatial, WGS_84, coordinates, joined, malformed, parse_srid};
use crate::error::Result;
use crate::geometry::DEPTH_MAX;
use crate::json::{self, Json};

/// Reads a shape, which has the implied reference system unless it names one.
pub fn read(text: &str, implied_srid: i32) -> Result<Spatial> {
    let document = json::parse(text)?.value;
    let srid = match ["crs", "properties", "name"].into_iter().try_fold(&document, member) {
        Some(Json::Text(name)) if name.ends_with("CRS84") => WGS_84,
        Some(Json::Text(name)) => parse_srid(name.rsplit(':').next().unwrap_or_default())?,
        _ => implied_srid,
    };
    let mut reader = Reader { has_z: false };
    let figure = reader.object(&document, 0).ok_or_else(|| {
        malformed("GeoJSON").hint("give an object with \"type\" and \"coordinates\"")
    })?;
    Spatial { srid, has_z: reader.has_z, figure }.checked()
}

/// Writes a shape with at most some decimals, and with its reference system unless that is implied.
pub fn write(value: &Spatial, decimals: usize, implied_srid: i32) -> String {
    let crs = match value.srid {
        srid if srid == 0 || srid == implied_srid => String::new(),
        srid => format!(r#""crs":{{"type":"name","properties":{{"name":"EPSG:{srid}"}}}},"#),
    };
    Writer { has_z: value.has_z, decimals }.object(&value.figure, &crs)
}

fn member<'a>(object: &'a Json<'a>, name: &str) -> Option<&'a Json<'a>> {
    Some(&object.field(name)?.value)
}

fn list<T>(array: &Json<'_>, mut item: impl FnMut(&Json<'_>) -> Option<T>) -> Option<Vec<T>> {
    let Json::Array(items) = array else { return None };
    items.iter().map(|one| item(&one.value)).collect()
}

struct Reader {
    has_z: bool,
}

impl Reader {
    fn object(&mut self, object: &Json<'_>, depth: usize) -> Option<Figure> {
        let Json::Text(name) = member(object, "type")? else { return None };
        let shape = Shape::named(name).filter(|_| depth <= DEPTH_MAX)?;
        if shape != Shape::GeometryCollection {
            return self.figure(shape, member(object, "coordinates")?);
        }
        let members = list(member(object, "geometries")?, |one| self.object(one, depth + 1))?;
        Some(Figure::Collection(shape, members))
    }

    fn figure(&mut self, shape: Shape, array: &Json<'_>) -> Option<Figure> {
        let mut path = |array: &Json<'_>| list(array, |one| self.position(one));
        Some(match (shape, array) {
            (Shape::Point, Json::Array(numbers)) if numbers.is_empty() => Figure::Point(None),
            (Shape::Point, _) => Figure::Point(Some(self.position(array)?)),
            (Shape::LineString, _) => Figure::Line(path(array)?),
            (Shape::Polygon, _) => Figure::Polygon(list(array, path)?),
            _ => Figure::Collection(shape, list(array, |one| self.figure(shape.member()?, one))?),
        })
    }

    fn position(&mut self, array: &Json<'_>) -> Option<Position> {
        let numbers: Vec<f64> = list(array, |number| match number {
            Json::Number(digits) | Json::Text(digits) => digits.parse().ok(),
            _ => None,
        })?;
        self.has_z |= numbers.len() > 2;
        Some([*numbers.first()?, *numbers.get(1)?, numbers.get(2).copied().unwrap_or_default()])
    }
}

struct Writer {
    has_z: bool,
    decimals: usize,
}

impl Writer {
    fn object(&self, figure: &Figure, crs: &str) -> String {
        let shape = figure.shape();
        let key = if shape == Shape::GeometryCollection { "geometries" } else { "coordinates" };
        format!(r#"{{"type":"{}",{crs}"{key}":{}}}"#, shape.title(), self.array(figure))
    }

    fn array(&self, figure: &Figure) -> String {
        let numbers = |at: &Position| coordinates(at, self.has_z, self.decimals).join(",");
        let path = |path: &[Position]| joined(path, |at| format!("[{}]", numbers(at)));
        let items = match figure {
            Figure::Point(at) => joined(at.as_slice(), numbers),
            Figure::Line(line) => path(line),
            Figure::Polygon(rings) => joined(rings, |ring| format!("[{}]", path(ring))),
            Figure::Collection(Shape::GeometryCollection, members) => {
                joined(members, |member| self.object(member, ""))
            }
            Figure::Collection(_, members) => joined(members, |member| self.array(member)),
        };
        format!("[{items}]")
    }
}
