//! The functions and operators of `point`.

use expressions::overloads::Make::{Bool, Double, Text};
use expressions::overloads::{Function, Row, function};
use values::error::Result;
use values::pg_type::{FLOAT8, INT8, POINT};
use values::point::Point;

const TWO: &[i32] = &[POINT; 2];
/// PostgreSQL takes coordinates that are so near for the same.
const TOLERANCE: f64 = 1e-6;
/// That of the extension `earthdistance`.
const EARTH_RADIUS_MILES: f64 = 3_958.747_716;

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["point"], &[FLOAT8; 2], Text(POINT, |row| Ok(Some(Point([row.number(0), row.number(1)]).text())))),
    function(&["__coordinate", "[]"], &[POINT, INT8], Double(|row| {
        Ok(Point::parse(row.text(0))?.0.get(row.integer(1) as usize).copied())
    })),
    function(&["point_distance", "<->"], TWO, Double(|row| of_two(row, |[x, y], [u, v]| (x - u).hypot(y - v)))),
    function(&["geo_distance", "<@>"], TWO, Double(|row| of_two(row, miles))),
    function(&["point_add", "+"], TWO, Text(POINT, |row| of_two(row, |[x, y], [u, v]| Point([x + u, y + v]).text()))),
    function(&["point_sub", "-"], TWO, Text(POINT, |row| of_two(row, |[x, y], [u, v]| Point([x - u, y - v]).text()))),
    function(&["point_eq", "~="], TWO, Bool(|row| of_two(row, are_same))),
    function(&["point_ne"], TWO, Bool(|row| of_two(row, |one, other| !are_same(one, other)))),
    function(&["point_left", "<<"], TWO, Bool(|row| of_two(row, |[x, _], [u, _]| x + TOLERANCE < u))),
    function(&["point_right", ">>"], TWO, Bool(|row| of_two(row, |[x, _], [u, _]| x > u + TOLERANCE))),
    function(&["point_below", "<<|"], TWO, Bool(|row| of_two(row, |[_, y], [_, v]| y + TOLERANCE < v))),
    function(&["point_above", "|>>"], TWO, Bool(|row| of_two(row, |[_, y], [_, v]| y > v + TOLERANCE))),
];

fn of_two<T>(row: &Row<'_>, make: fn([f64; 2], [f64; 2]) -> T) -> Result<Option<T>> {
    Ok(Some(make(Point::parse(row.text(0))?.0, Point::parse(row.text(1))?.0)))
}

fn are_same(one: [f64; 2], other: [f64; 2]) -> bool {
    one.iter()
        .zip(other)
        .all(|(own, other)| own.total_cmp(&other).is_eq() || (own - other).abs() <= TOLERANCE)
}

/// The haversine formula, for longitudes and latitudes in degrees.
fn miles(one: [f64; 2], other: [f64; 2]) -> f64 {
    let [[x, y], [u, v]] = [one, other].map(|point| point.map(f64::to_radians));
    let haversine = |angle: f64| (angle / 2.0).sin().powi(2);
    let half_chord = (haversine(y - v) + y.cos() * v.cos() * haversine(x - u)).sqrt();
    2.0 * EARTH_RADIUS_MILES * half_chord.clamp(0.0, 1.0).asin()
}
