//! Shapes for a map: reprojected, buffered, simplified, their hulls, and the extent of many.

use std::collections::HashMap;
use std::f64::consts::{FRAC_PI_2, PI};

use expressions::overloads::Make::{Geography, Geometry, Text};
use expressions::overloads::{Function, Row, function};
use geo::buffer::{BufferStyle, LineCap, LineJoin};
use geo::convex_hull::graham_hull;
use geo::{
    Bearing, Buffer, Coord, Destination, Distance, Euclidean, Geodesic, Line, Point, Polygon,
};
use model::Shape;
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use values::error::{Error, Result};
use values::pg_type::{BOOL, FLOAT8, GEOGRAPHY, GEOMETRY, GEOMETRY_ARRAY, INT8, TEXT};
use values::spatial::{Figure, Position, Spatial, WGS_84, invalid};
use values::token;

use crate::accessors::bounds;
use crate::constructors::members;
use crate::operands::ShapeArguments;
use crate::plane::planar;

/// The projection of web maps, which takes the Earth for a sphere of its equator's radius.
const WEB_MERCATOR: i32 = 3857;
const EQUATOR_RADIUS_METRES: f64 = 6_378_137.0;
/// PostGIS' default for the segments of a quarter circle.
const QUARTER_SEGMENTS: i64 = 8;
const QUARTER_SEGMENTS_MAX: i64 = 32;
/// The library cannot be stopped while it buffers.
const BUFFERED_POINTS_MAX: usize = 10_000;
const BUFFERED_COORDINATE_MAX: f64 = 1e15;
/// Further from its centre, the plane in which a geography is buffered is off by more than 1 %.
const BUFFERED_METRES_MAX: f64 = 1.5e6;
const SEGMENTS: &str = "quadsegs";

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["st_transform"], &[GEOMETRY, INT8], Geometry(transform)),
    function(&["st_buffer"], &[GEOMETRY, FLOAT8, INT8], Geometry(|row| {
        buffer(row, &row.shape()?).map(Some)
    })).optional(SEGMENTS),
    function(&["st_buffer"], &[GEOGRAPHY, FLOAT8, INT8], Geography(buffer_on_earth)).optional(SEGMENTS),
    function(&["st_simplify"], &[GEOMETRY, FLOAT8, BOOL], Geometry(|row| {
        let (value, keeps_collapsed) = (row.shape()?, row.has(2) && !row.is_false(2));
        Ok(simplify(&value.figure, row.number(1), keeps_collapsed)?.map(|figure| value.with_figure(figure)))
    })).optional("preservecollapsed"),
    function(&["st_convexhull"], &[GEOMETRY], Geometry(convex_hull)),
    function(&["st_extent"], &[GEOMETRY_ARRAY], Text(TEXT, extent)),
    function(&["postgis_lib_version"], &[], Text(TEXT, |_| Ok(Some("3.3.2".to_owned())))),
    function(&["postgis_version"], &[], Text(TEXT, |_| Ok(Some("3.3 USE_GEOS=1 USE_PROJ=1 USE_STATS=1".to_owned())))),
];

fn transform(row: &Row<'_>) -> Result<Option<Spatial>> {
    let (mut value, to) = (row.shape()?, values::spatial::srid(row.integer(1))?);
    match (value.srid, to) {
        (0, _) | (_, 0) => {
            return Err(invalid("ST_Transform needs two known reference systems")
                .hint("give the shape its own with ST_SetSRID"));
        }
        (from, to) if from == to => {}
        (WGS_84, WEB_MERCATOR)
            if value.figure.positions().any(|[_, latitude, _]| latitude.abs() > 90.0) =>
        {
            return Err(invalid("ST_Transform got a latitude beyond 90 degrees")
                .hint("the longitude comes first"));
        }
        (WGS_84, WEB_MERCATOR) => value.figure.change(&|[x, y, z]| {
            let (x, y) = (wrapped(x.to_radians()), y.to_radians().tan().asinh());
            [x * EQUATOR_RADIUS_METRES, y * EQUATOR_RADIUS_METRES, z]
        }),
        (WEB_MERCATOR, WGS_84) => value.figure.change(&|[x, y, z]| {
            let (x, y) = (x / EQUATOR_RADIUS_METRES, y / EQUATOR_RADIUS_METRES);
            [wrapped(x).to_degrees(), y.sinh().atan().to_degrees(), z]
        }),
        (from, to) => {
            return Err(Error::unsupported(format!("ST_Transform from SRID {from} to {to}"))
                .hint("it converts between 4326 and 3857; convert others before you store them"));
        }
    }
    Ok(Some(Spatial { srid: to, ..value }))
}

/// Folds a longitude into its range. The date line stays on its side, despite rounding.
fn wrapped(radians: f64) -> f64 {
    if radians.abs() <= PI + 1e-12 { radians } else { (radians + PI).rem_euclid(2.0 * PI) - PI }
}

fn buffer(row: &Row<'_>, value: &Spatial) -> Result<Spatial> {
    let (radius, figure) = (row.number(1), &value.figure);
    let mut numbers = figure.positions().flat_map(|[x, y, _]| [x, y]).chain([radius]);
    if figure.positions().count() > BUFFERED_POINTS_MAX
        || !numbers.all(|number| number.abs() <= BUFFERED_COORDINATE_MAX)
    {
        let message = format!(
            "ST_Buffer takes at most {BUFFERED_POINTS_MAX} points, and numbers up to {BUFFERED_COORDINATE_MAX:e}"
        );
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("use ST_Simplify first"));
    }
    token::check()?;
    let angle =
        FRAC_PI_2 / row.integer_or(2, QUARTER_SEGMENTS).clamp(1, QUARTER_SEGMENTS_MAX) as f64;
    let style =
        BufferStyle::new(radius).line_cap(LineCap::Round(angle)).line_join(LineJoin::Round(angle));
    let mut polygons: Vec<_> = planar(figure).buffer_with_style(style).iter().map(rings).collect();
    let figure = match polygons.len() {
        0 | 1 => polygons.pop().unwrap_or(Figure::Polygon(Vec::new())),
        _ => Figure::Collection(Shape::MultiPolygon, polygons),
    };
    Ok(Spatial { srid: value.srid, has_z: false, figure })
}

fn rings(polygon: &Polygon) -> Figure {
    let rings = [polygon.exterior()].into_iter().chain(polygon.interiors());
    Figure::Polygon(rings.map(|ring| ring.coords().map(|at| [at.x, at.y, 0.0]).collect()).collect())
}

/// Buffers in a plane that keeps the distances and the directions from one position of the shape.
fn buffer_on_earth(row: &Row<'_>) -> Result<Option<Spatial>> {
    let mut value = row.shape()?;
    let middle = value.figure.positions().nth(value.figure.positions().count() / 2);
    let centre = middle.map_or(Point::new(0.0, 0.0), |[x, y, _]| Point::new(x, y));
    value.figure.change(&|[x, y, z]| {
        let at = Point::new(x, y);
        let (metres, bearing) =
            (Geodesic.distance(centre, at), Geodesic.bearing(centre, at).to_radians());
        [metres * bearing.sin(), metres * bearing.cos(), z]
    });
    if value.figure.positions().any(|[x, y, _]| x.hypot(y) + row.number(1) > BUFFERED_METRES_MAX) {
        let message = format!(
            "the buffer of a geography reaches at most {} km from the middle of its points",
            BUFFERED_METRES_MAX / 1e3
        );
        return Err(
            Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("ask ST_DWithin, or buffer its parts")
        );
    }
    let mut buffered = buffer(row, &value)?;
    buffered.figure.change(&|[x, y, z]| {
        let at = Geodesic.destination(centre, x.atan2(y).to_degrees(), x.hypot(y));
        [at.x(), at.y(), z]
    });
    Ok(Some(buffered))
}

/// Returns `None` for a figure that has collapsed.
fn simplify(figure: &Figure, tolerance: f64, keeps_collapsed: bool) -> Result<Option<Figure>> {
    Ok(match figure {
        _ if figure.is_empty() => Some(figure.clone()),
        Figure::Point(_) => Some(figure.clone()),
        Figure::Line(line) => {
            let line = douglas_peucker(line, tolerance, 2)?;
            let has_length = line.iter().any(|at| at[..2] != line[0][..2]);
            (has_length || keeps_collapsed).then_some(Figure::Line(line))
        }
        Figure::Polygon(rings) => {
            let outer = douglas_peucker(&rings[0], tolerance, if keeps_collapsed { 4 } else { 0 })?;
            let holes = rings[1..].iter().map(|ring| douglas_peucker(ring, tolerance, 0));
            let mut rings = [Ok(outer)].into_iter().chain(holes).collect::<Result<Vec<_>>>()?;
            let has_area = rings[0].len() >= 4;
            rings.retain(|ring| ring.len() >= 4);
            has_area.then_some(Figure::Polygon(rings))
        }
        Figure::Collection(shape, members) => {
            let members = members
                .iter()
                .filter_map(|one| simplify(one, tolerance, keeps_collapsed).transpose());
            let members = members.collect::<Result<Vec<_>>>()?;
            (!members.is_empty()).then_some(Figure::Collection(*shape, members))
        }
    })
}

/// Keeps at least `count_min` positions. The library's version recurses once for each kept
/// position, which a long track would turn into a stack overflow.
fn douglas_peucker(path: &[Position], tolerance: f64, count_min: usize) -> Result<Vec<Position>> {
    let point = |at: usize| Point::new(path[at][0], path[at][1]);
    let (mut kept, mut ends) = (vec![0], Vec::from_iter((path.len() > 1).then(|| path.len() - 1)));
    while let Some((&from, &to)) = kept.last().zip(ends.last()) {
        token::check()?;
        let chord = Line::new(point(from), point(to));
        let gaps = (from + 1..to).map(|at| (at, Euclidean.distance(&point(at), &chord)));
        let farthest = gaps.reduce(|best, next| if next.1 > best.1 { next } else { best });
        match farthest
            .filter(|(_, gap)| *gap > tolerance.abs() || kept.len() + ends.len() < count_min)
        {
            Some((at, _)) => ends.push(at),
            None => kept.extend(ends.pop()),
        }
    }
    Ok(kept.into_iter().map(|at| path[at]).collect())
}

/// As in PostGIS, the ring runs clockwise from its lowest position.
fn convex_hull(row: &Row<'_>) -> Result<Option<Spatial>> {
    let value = row.shape()?;
    let key = |x: f64, y: f64| [x.to_bits(), y.to_bits()];
    let heights: HashMap<_, _> = value.figure.positions().map(|[x, y, z]| (key(x, y), z)).collect();
    let mut points: Vec<Coord> = value.figure.positions().map(|[x, y, _]| Coord { x, y }).collect();
    let hull = graham_hull(&mut points, false);
    let mut ring: Vec<Position> = hull
        .coords()
        .rev()
        .map(|at| [at.x, at.y, heights.get(&key(at.x, at.y)).copied().unwrap_or(0.0)])
        .collect();
    ring.dedup();
    ring.truncate(ring.len().saturating_sub(1).max(1));
    let lowest = (0..ring.len()).min_by(|a, b| {
        ring[*a][1].total_cmp(&ring[*b][1]).then(ring[*a][0].total_cmp(&ring[*b][0]))
    });
    ring.rotate_left(lowest.unwrap_or(0));
    Ok(Some(value.with_figure(match ring[..] {
        [] => value.figure.clone(),
        [only] => Figure::Point(Some(only)),
        [_, _] => Figure::Line(ring),
        [first, ..] => Figure::Polygon(vec![[ring, vec![first]].concat()]),
    })))
}

/// Writes PostGIS' `box2d`.
fn extent(row: &Row<'_>) -> Result<Option<String>> {
    let figures = members(row)?.into_iter().map(|one| one.figure).collect();
    Ok(bounds(&Figure::Collection(Shape::GeometryCollection, figures)).map(|area| {
        let (min, max) = (area.min(), area.max());
        format!("BOX({} {},{} {})", min.x, min.y, max.x, max.y)
    }))
}
