//! The validity of polygons with many points (OGC 06-103r4, 6.1.11 and 6.1.14).
//!
//! The library compares each two segments of a ring, and cannot be stopped. A sweep from west to east
//! compares only those that overlap in that direction.

use geo::coordinate_position::CoordPos::{Inside, OnBoundary};
use geo::dimensions::Dimensions::{OneDimensional, TwoDimensional};
use geo::{BoundingRect, CoordsIter, Geometry, Intersects, Line, LineString, Polygon, Relate};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};
use values::token;

/// A shape with fewer points is left to the library.
const POINTS_MIN: usize = 1_000;

/// Refuses a shape that has no defined interior.
pub fn check_valid(shape: &Geometry<f64>) -> Result<()> {
    match shape {
        _ if shape.coords_count() < POINTS_MIN => values::geometry::check_valid(shape),
        Geometry::Polygon(polygon) => check_polygon(polygon),
        Geometry::MultiPolygon(polygons) => {
            polygons.0.iter().try_for_each(check_polygon)?;
            check_apart(&polygons.0, "two polygons overlap, or touch on a line")
        }
        Geometry::GeometryCollection(shapes) => shapes.0.iter().try_for_each(check_valid),
        _ => values::geometry::check_valid(shape),
    }
}

fn invalid(fault: &str) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, format!("invalid geometry: {fault}"))
}

fn check_polygon(polygon: &Polygon<f64>) -> Result<()> {
    if polygon.exterior().0.is_empty() {
        return Ok(());
    }
    let filled = |ring: &LineString<f64>| Polygon::new(ring.clone(), Vec::new());
    let holes = polygon.interiors().iter().filter(|ring| !ring.0.is_empty());
    holes.clone().chain([polygon.exterior()]).try_for_each(check_ring)?;
    let (whole, holes): (_, Vec<_>) = (filled(polygon.exterior()), holes.map(filled).collect());
    for hole in &holes {
        token::check()?;
        let relation = whole.relate(hole);
        if !relation.is_contains() || relation.get(OnBoundary, OnBoundary) == OneDimensional {
            return Err(invalid("a hole leaves its polygon, or touches its border on a line"));
        }
    }
    check_apart(&holes, "two holes overlap, or touch on a line")
}

fn check_ring(ring: &LineString<f64>) -> Result<()> {
    let mut segments: Vec<Line<f64>> = ring.lines().collect();
    if segments.iter().filter(|segment| segment.start != segment.end).count() < 3 {
        return Err(invalid("a ring must have at least 3 distinct points"));
    }
    let west = |segment: &Line<f64>| segment.start.x.min(segment.end.x);
    segments.sort_unstable_by(|one, other| west(one).total_cmp(&west(other)));
    for (index, one) in segments.iter().enumerate() {
        token::check()?;
        let east = one.start.x.max(one.end.x);
        let mut near = segments[index + 1..].iter().take_while(|other| west(other) <= east);
        let are_joined = |other: &Line<f64>| one.start == other.end || one.end == other.start;
        if near.any(|other| !are_joined(other) && one.intersects(other)) {
            return Err(invalid("a ring has a self-intersection"));
        }
    }
    Ok(())
}

fn check_apart(polygons: &[Polygon<f64>], fault: &str) -> Result<()> {
    let boxed = polygons.iter().filter_map(|polygon| Some((polygon.bounding_rect()?, polygon)));
    let boxed: Vec<_> = boxed.collect();
    for (index, (bounds, one)) in boxed.iter().enumerate() {
        for (_, other) in boxed[index + 1..].iter().filter(|(other, _)| other.intersects(bounds)) {
            token::check()?;
            let relation = Relate::relate(*one, *other);
            if relation.get(Inside, Inside) == TwoDimensional
                || relation.get(OnBoundary, OnBoundary) == OneDimensional
            {
                return Err(invalid(fault));
            }
        }
    }
    Ok(())
}
