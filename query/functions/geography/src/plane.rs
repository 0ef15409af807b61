//! Measures and relations of `geometry`, in the units of its coordinates. Heights are ignored.

use std::f64::consts::TAU;
use std::rc::Rc;

use expressions::functions::geometry::large_polygons::check_valid;
use expressions::functions::geometry::{distance, relate};
use expressions::overloads::Make::{self, Bool, Double};
use expressions::overloads::{Function, Row, function};
use geo::coordinate_position::{CoordPos, CoordinatePosition};
use geo::relate::IntersectionMatrix as Matrix;
use geo::{Area, Centroid, Geometry, LineString, Point, Polygon};
use model::Shape;
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use values::error::{Error, Result};
use values::pg_type::{FLOAT8, GEOMETRY};
use values::spatial::{Figure, Position, Spatial, invalid};

use crate::accessors::{bounds, position};
use crate::operands::{Operand, ShapeArguments};

/// The library may compare each two segments of two shapes, and cannot be stopped.
const POINT_PAIRS_MAX: usize = 100_000_000;

const TWO: &[i32] = &[GEOMETRY; 2];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["st_distance", "<->"], TWO, Double(gap)),
    function(&["st_dwithin"], &[GEOMETRY, GEOMETRY, FLOAT8], Bool(is_near)),
    function(&["st_intersects"], TWO, Bool(|row| intersects(row).map(Some))),
    function(&["st_disjoint"], TWO, Bool(|row| Ok(Some(!intersects(row)?)))),
    function(&["st_contains"], TWO, Bool(|row| contains(pair(row)?))),
    function(&["st_within"], TWO, Bool(|row| contains(swapped(pair(row)?)))),
    function(&["st_covers"], TWO, Bool(|row| covers(pair(row)?))),
    function(&["st_coveredby"], TWO, Bool(|row| covers(swapped(pair(row)?)))),
    function(&["st_equals"], TWO, Bool(equals)),
    function(&["st_touches"], TWO, Bool(|row| holds(pair(row)?, Matrix::is_touches))),
    function(&["st_crosses"], TWO, Bool(|row| holds(pair(row)?, Matrix::is_crosses))),
    function(&["st_overlaps"], TWO, Bool(|row| holds(pair(row)?, Matrix::is_overlaps))),
    function(&["geometry_overlaps", "&&"], TWO, Bool(|row| boxes(row, |a, b| a[0] <= b[1] && b[0] <= a[1]))),
    function(&["geometry_contains", "~"], TWO, Bool(|row| boxes(row, |a, b| a[0] <= b[0] && b[1] <= a[1]))),
    function(&["geometry_within", "@"], TWO, Bool(|row| boxes(row, |a, b| b[0] <= a[0] && a[1] <= b[1]))),
    function(&["st_azimuth"], TWO, Double(azimuth)),
    function(&["st_isvalid"], &[GEOMETRY], Bool(is_valid)),
    function(&["st_area"], &[GEOMETRY], Double(|row| Ok(Some(planar(&row.shape()?.figure).unsigned_area())))),
    function(&["st_length"], &[GEOMETRY], Double(|row| length(row, Shape::LineString, step))),
    function(&["st_perimeter"], &[GEOMETRY], Double(|row| length(row, Shape::Polygon, step))),
    function(&["st_centroid"], &[GEOMETRY], Make::Geometry(centroid)),
];

pub(crate) type Pair = [Rc<Operand>; 2];

pub(crate) fn swapped([left, right]: Pair) -> Pair {
    [right, left]
}

/// Adds up the segments of those parts of the first argument that have a shape.
pub(crate) fn length(
    row: &Row<'_>,
    shape: Shape,
    step: impl Fn(Position, Position) -> f64,
) -> Result<Option<f64>> {
    let figure = row.shape()?.figure;
    let paths =
        figure.parts().into_iter().filter(|part| part.shape() == shape).flat_map(Figure::paths);
    let add =
        |sum, ends: &[Position]| values::token::check().map(|()| sum + step(ends[0], ends[1]));
    paths.flat_map(|path| path.windows(2)).try_fold(0.0, add).map(Some)
}

pub(crate) fn polygon(rings: &[Vec<Position>]) -> Polygon {
    let mut rings = rings.iter().map(|ring| line(ring));
    Polygon::new(rings.next().unwrap_or_else(LineString::empty), rings.collect())
}

/// A single point becomes a segment of no length, because the library measures between segments.
fn line(path: &[Position]) -> LineString {
    path.iter().cycle().take(path.len().max(2)).map(|&[x, y, _]| (x, y)).collect()
}

pub(crate) fn planar(figure: &Figure) -> Geometry {
    let parts = || figure.parts().into_iter().map(planar);
    match figure {
        _ if figure.is_empty() => Geometry::GeometryCollection(geo::GeometryCollection::empty()),
        Figure::Point(Some([x, y, _])) => Point::new(*x, *y).into(),
        Figure::Line(path) => line(path).into(),
        Figure::Polygon(rings) => polygon(rings).into(),
        Figure::Collection(Shape::MultiPoint, _) => {
            Geometry::MultiPoint(parts().flat_map(Point::try_from).collect())
        }
        Figure::Collection(Shape::MultiLineString, _) => {
            Geometry::MultiLineString(parts().flat_map(LineString::try_from).collect())
        }
        Figure::Collection(Shape::MultiPolygon, _) => {
            Geometry::MultiPolygon(parts().flat_map(Polygon::try_from).collect())
        }
        _ => Geometry::GeometryCollection(parts().collect()),
    }
}

impl Operand {
    fn planar(&self) -> &Geometry {
        self.planar.get_or_init(|| planar(&self.value.figure))
    }

    /// Returns the position of a point, or of a line that stays there, as a parked vehicle's does.
    fn only_position(&self) -> Option<geo::Coord> {
        match self.planar() {
            Geometry::Point(point) => Some(point.0),
            Geometry::LineString(line) => {
                line.0.first().copied().filter(|first| line.0.iter().all(|at| at == first))
            }
            _ => None,
        }
    }

    fn valid(&self) -> Result<&Geometry> {
        self.validity.get_or_init(|| check_valid(self.planar())).clone().map(|()| self.planar())
    }
}

fn pair(row: &Row<'_>) -> Result<Pair> {
    let pair = row.pair()?;
    let [left, right] = pair.each_ref().map(|one| geo::CoordsIter::coords_count(one.planar()));
    if left * right > POINT_PAIRS_MAX {
        let message = format!("shapes of {left} and {right} points are too large to be compared");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("split one of them"));
    }
    Ok(pair)
}

fn step(from: Position, to: Position) -> f64 {
    (to[0] - from[0]).hypot(to[1] - from[1])
}

fn gap(row: &Row<'_>) -> Result<Option<f64>> {
    let [left, right] = pair(row)?;
    Ok(distance(left.planar(), right.planar()))
}

fn is_near(row: &Row<'_>) -> Result<Option<bool>> {
    if row.number(2) < 0.0 {
        return Err(invalid("the distance of ST_DWithin cannot be negative"));
    }
    Ok(Some(gap(row)?.is_some_and(|gap| gap <= row.number(2))))
}

fn intersects(row: &Row<'_>) -> Result<bool> {
    let [left, right] = pair(row)?;
    Ok(geo::Intersects::intersects(left.planar(), right.planar()))
}

/// Finds a point in polygons, which needs no matrix; `None` for other shapes.
fn locate([area, point]: &Pair) -> Option<CoordPos> {
    let polygons = match area.planar() {
        Geometry::Polygon(one) => std::slice::from_ref(one),
        Geometry::MultiPolygon(all) => &all.0,
        _ => return None,
    };
    let point = point.only_position()?;
    let mut places = polygons.iter().map(|polygon| polygon.coordinate_position(&point));
    Some(places.find(|place| *place != CoordPos::Outside).unwrap_or(CoordPos::Outside))
}

fn contains(pair: Pair) -> Result<Option<bool>> {
    match locate(&pair) {
        Some(place) => Ok(Some(place == CoordPos::Inside)),
        None => holds(pair, Matrix::is_contains),
    }
}

fn covers(pair: Pair) -> Result<Option<bool>> {
    match locate(&pair) {
        Some(place) => Ok(Some(place != CoordPos::Outside)),
        None => holds(pair, Matrix::is_covers),
    }
}

fn equals(row: &Row<'_>) -> Result<Option<bool>> {
    let pair = pair(row)?;
    if pair[0].planar() == pair[1].planar() {
        Ok(Some(true))
    } else {
        holds(pair, Matrix::is_equal_topo)
    }
}

fn holds(pair: Pair, relation: fn(&Matrix) -> bool) -> Result<Option<bool>> {
    if pair.iter().any(|one| one.value.figure.is_empty()) {
        return Ok(Some(false));
    }
    if pair.iter().any(|one| one.value.figure.shape() == Shape::GeometryCollection) {
        return Err(Error::unsupported("this relation of a GeometryCollection")
            .hint("use ST_Intersects, or take its members with ST_GeometryN"));
    }
    let points =
        pair.each_ref().map(|one| one.only_position().map(|at| Geometry::Point(at.into())));
    let shape = |at: usize| points[at].as_ref().map_or_else(|| pair[at].valid(), Ok);
    Ok(Some(relation(&relate(shape(0)?, shape(1)?))))
}

fn is_valid(row: &Row<'_>) -> Result<Option<bool>> {
    let is_valid = row.operand(0)?.valid().is_ok();
    values::token::check().map(|()| Some(is_valid))
}

/// Rounds a range outwards to `real`, as PostGIS' boxes do.
pub(crate) fn widened((least, most): (f64, f64)) -> [f32; 2] {
    let floor = |exact: f64| match exact as f32 {
        near if f64::from(near) > exact => near.next_down(),
        near => near,
    };
    [floor(least), -floor(-most)]
}

/// Compares the ranges of two shapes on both axes.
fn boxes(row: &Row<'_>, compare: fn([f32; 2], [f32; 2]) -> bool) -> Result<Option<bool>> {
    let ranges = [row.operand(0)?, row.operand(1)?].map(|one| {
        let area = bounds(&one.value.figure)?;
        let axes = [(area.min().x, area.max().x), (area.min().y, area.max().y)];
        Some(axes.map(widened))
    });
    Ok(Some(matches!(ranges, [Some(a), Some(b)] if compare(a[0], b[0]) && compare(a[1], b[1]))))
}

/// Returns the positions of two points, if they differ.
pub(crate) fn course(row: &Row<'_>) -> Result<Option<(Position, Position)>> {
    let [from, to] = row.pair()?;
    Ok(position(&from.value)?.zip(position(&to.value)?).filter(|(from, to)| from[..2] != to[..2]))
}

fn azimuth(row: &Row<'_>) -> Result<Option<f64>> {
    Ok(course(row)?.map(|(from, to)| (to[0] - from[0]).atan2(to[1] - from[1]).rem_euclid(TAU)))
}

fn centroid(row: &Row<'_>) -> Result<Option<Spatial>> {
    let Spatial { srid, figure, .. } = row.shape()?;
    let centre = planar(&figure).centroid().map(|at| [at.x(), at.y(), 0.0]);
    Ok(Some(Spatial { srid, has_z: false, figure: Figure::Point(centre) }))
}
