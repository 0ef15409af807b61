//! Measures and relations of `geography`, in metres.
//!
//! As in PostGIS, edges and nearest positions are found on a sphere, and then measured on WGS 84.

use expressions::overloads::Make::{Bool, Double, Geography};
use expressions::overloads::{Function, Row, function};
use geo::{Bearing, Destination, Distance, Geodesic, GeodesicArea, Point};
use model::Shape;
use values::error::{Error, Result};
use values::pg_type::{BOOL, FLOAT8, GEOGRAPHY, GEOMETRY};
use values::spatial::{Figure, Position, Spatial, check_geographic};

use crate::accessors::position;
use crate::operands::{Operand, ShapeArguments};
use crate::plane::{self, Pair, swapped};
use crate::sphere::{self, Outline, Vector};

/// The mean radius of WGS 84.
const RADIUS_METRES: f64 = 6_371_008.771_415_06;
/// A distance on the spheroid differs from that on the sphere by less than this share.
const SPHERE_ERROR_MAX: f64 = 0.01;
/// PostGIS rounds distances to ten nanometres.
const STEPS_PER_METRE: f64 = 1e8;

const TWO: &[i32] = &[GEOGRAPHY; 2];
const SPHEROID: &str = "use_spheroid";

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["st_distance"], &[GEOGRAPHY, GEOGRAPHY, BOOL], Double(|row| {
        distance(row, Surface::of(row, 2))
    })).optional(SPHEROID),
    function(&["geography_distance_knn", "<->"], TWO, Double(|row| distance(row, Surface::Sphere))),
    function(&["st_distancesphere"], &[GEOMETRY; 2], Double(|row| distance(row, Surface::Sphere))),
    function(&["st_distancespheroid"], &[GEOMETRY; 2], Double(|row| distance(row, Surface::Spheroid))),
    function(&["st_dwithin"], &[GEOGRAPHY, GEOGRAPHY, FLOAT8, BOOL], Bool(is_near)).optional(SPHEROID),
    function(&["st_intersects"], TWO, Bool(|row| Ok(Some(distance(row, Surface::Sphere)? == Some(0.0))))),
    function(&["geography_overlaps", "&&"], TWO, Bool(boxes_overlap)),
    function(&["st_covers"], TWO, Bool(|row| covers(row.pair()?))),
    function(&["st_coveredby"], TWO, Bool(|row| covers(swapped(row.pair()?)))),
    function(&["st_length"], &[GEOGRAPHY, BOOL], Double(|row| length(row, Shape::LineString))).optional(SPHEROID),
    function(&["st_perimeter"], &[GEOGRAPHY, BOOL], Double(|row| length(row, Shape::Polygon))).optional(SPHEROID),
    function(&["st_area"], &[GEOGRAPHY, BOOL], Double(area)).optional(SPHEROID),
    function(&["st_azimuth"], TWO, Double(|row| {
        Ok(plane::course(row)?.map(|(from, to)| Geodesic.bearing(point(from), point(to)).to_radians()))
    })),
    function(&["st_project"], &[GEOGRAPHY, FLOAT8, FLOAT8], Geography(project)),
];

#[derive(Clone, Copy)]
enum Surface {
    Sphere,
    Spheroid,
}

impl Surface {
    fn of(row: &Row<'_>, at: usize) -> Self {
        if row.is_false(at) { Self::Sphere } else { Self::Spheroid }
    }

    fn distance(self, [from, to]: [Position; 2]) -> f64 {
        match self {
            Self::Sphere => Vector::of(from).angle(Vector::of(to)) * RADIUS_METRES,
            Self::Spheroid => Geodesic.distance(point(from), point(to)),
        }
    }

    fn area(self, ring: &[Position]) -> f64 {
        match self {
            Self::Sphere => sphere::area(ring) * RADIUS_METRES.powi(2),
            Self::Spheroid => plane::polygon(&[ring.to_vec()]).geodesic_area_signed().abs(),
        }
    }
}

impl Operand {
    pub(crate) fn outline(&self) -> Result<&Outline> {
        let make = || Outline::of(&self.value.clone().into_geography()?.figure);
        self.spherical.get_or_init(make).as_ref().map_err(Error::clone)
    }
}

fn point([x, y, _]: Position) -> Point {
    Point::new(x, y)
}

fn nearest(row: &Row<'_>) -> Result<Option<[Position; 2]>> {
    let [left, right] = [row.operand(0)?, row.operand(1)?];
    check_geographic(left.value.srid).and(check_geographic(right.value.srid))?;
    if let (&Figure::Point(Some(from)), &Figure::Point(Some(to))) =
        (&left.value.figure, &right.value.figure)
        && from[1].abs().max(to[1].abs()) <= 90.0
    {
        return Ok(Some([from, to]));
    }
    Ok(left.outline()?.nearest(right.outline()?)?.map(|ends| ends.map(Vector::position)))
}

fn rounded(metres: f64) -> f64 {
    (metres * STEPS_PER_METRE).round() / STEPS_PER_METRE
}

fn distance(row: &Row<'_>, surface: Surface) -> Result<Option<f64>> {
    Ok(nearest(row)?.map(|ends| rounded(surface.distance(ends))))
}

fn is_near(row: &Row<'_>) -> Result<Option<bool>> {
    let Some(ends) = nearest(row)? else { return Ok(Some(false)) };
    let (mut metres, radius) = (Surface::Sphere.distance(ends), row.number(2));
    // The spheroid is much slower, and matters only near the rim.
    if (metres - radius).abs() <= radius * SPHERE_ERROR_MAX {
        metres = Surface::of(row, 3).distance(ends);
    }
    Ok(Some(rounded(metres) <= radius))
}

/// Compares boxes in space, which have no seam at the date line.
fn boxes_overlap(row: &Row<'_>) -> Result<Option<bool>> {
    let [left, right] = row.pair()?;
    for axis in 0..3 {
        let ranges = [left.outline()?.range(axis)?, right.outline()?.range(axis)?];
        if !matches!(ranges.map(|range| range.map(plane::widened)), [Some(a), Some(b)] if a[0] <= b[1] && b[0] <= a[1])
        {
            return Ok(Some(false));
        }
    }
    Ok(Some(true))
}

fn covers([outer, inner]: Pair) -> Result<Option<bool>> {
    if inner.outline()?.has_area() {
        return Err(Error::unsupported("asking whether a geography covers a polygon")
            .hint("cast both to geometry"));
    }
    outer.outline()?.covers_edges(inner.outline()?).map(Some)
}

/// As in PostGIS, a climb counts.
fn length(row: &Row<'_>, shape: Shape) -> Result<Option<f64>> {
    let surface = Surface::of(row, 1);
    plane::length(row, shape, |from, to| surface.distance([from, to]).hypot(to[2] - from[2]))
}

fn area(row: &Row<'_>) -> Result<Option<f64>> {
    let (surface, mut sum) = (Surface::of(row, 1), 0.0);
    for part in row.shape()?.figure.parts() {
        let Figure::Polygon(rings) = part else { continue };
        let holes: f64 = rings[1..].iter().map(|ring| surface.area(ring)).sum();
        sum += surface.area(&rings[0]) - holes;
    }
    Ok(Some(sum))
}

fn project(row: &Row<'_>) -> Result<Option<Spatial>> {
    let value = row.shape()?;
    Ok(position(&value)?.map(|from| {
        let to = Geodesic.destination(point(from), row.number(2).to_degrees(), row.number(1));
        value.with_figure(Figure::Point(Some([to.x(), to.y(), from[2]])))
    }))
}
