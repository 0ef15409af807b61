//! The extents of two shapes on one axis, by which a join searches: x for `geometry`, and the axis of
//! the Earth for `geography`.
//!
//! Invariant: they overlap wherever the relation holds, and computing them never fails. So a shape
//! that is empty or cannot be measured counts as endless.

use datafusion::common::Result as PlanResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, lit};
use expressions::overloads::Make::Integer;
use expressions::overloads::{Function, Row, function};
use values::pg_type::{FLOAT8, GEOGRAPHY, GEOMETRY};

use crate::accessors::bounds;
use crate::operands::ShapeArguments;
use crate::plane::widened;
use crate::{globe, plane};

/// The relations that hold only between shapes whose boxes meet, or that are near each other.
const RELATIONS: [&str; 14] = [
    "st_dwithin",
    "st_intersects",
    "st_contains",
    "st_within",
    "st_covers",
    "st_coveredby",
    "st_equals",
    "st_touches",
    "st_crosses",
    "st_overlaps",
    "geometry_overlaps",
    "geometry_contains",
    "geometry_within",
    "geography_overlaps",
];
/// An extent is widened by this share of its coordinates, which exceeds all errors of rounding.
const SLACK: f64 = 1e-7;
/// No arc of the spheroid has fewer metres for each radian.
const RADIUS_METRES_MIN: f64 = 6.3e6;

/// The start and the end for each type. The second argument is a distance to add.
#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["__extent_start"], &[GEOMETRY, FLOAT8], Integer(|row| Ok(Some(ranks(on_plane(row))[0])))),
    function(&["__extent_end"], &[GEOMETRY, FLOAT8], Integer(|row| Ok(Some(ranks(on_plane(row))[1])))),
    function(&["__extent_start"], &[GEOGRAPHY, FLOAT8], Integer(|row| Ok(Some(ranks(on_globe(row))[0])))),
    function(&["__extent_end"], &[GEOGRAPHY, FLOAT8], Integer(|row| Ok(Some(ranks(on_globe(row))[1])))),
];

/// Returns the start and the end of both shapes of a call, if it is such a relation. A distance may
/// be added to either of them, so it makes two pairs.
///
/// # Errors
/// None.
pub fn extents(call: &ScalarFunction) -> PlanResult<Vec<[[Expr; 2]; 2]>> {
    let is_called = |function: &&'static Function| {
        RELATIONS.contains(&function.names[0])
            && call.name().contains(function.names[0])
            && function.implementation().name() == call.name()
    };
    let relation = plane::ALL.iter().chain(globe::ALL).find(is_called);
    let (Some(relation), [one, other, rest @ ..]) = (relation, &call.args[..]) else {
        return Ok(Vec::new());
    };
    let ends = if relation.takes[0] == GEOMETRY { [&ALL[0], &ALL[1]] } else { [&ALL[2], &ALL[3]] };
    let extent = |shape: &Expr, distance: &Expr| {
        ends.map(|end| end.implementation().call(vec![shape.clone(), distance.clone()]))
    };
    let zero = &lit(0.0);
    let distances = match rest.first() {
        Some(distance) => vec![[distance, zero], [zero, distance]],
        None => vec![[zero, zero]],
    };
    Ok(distances
        .into_iter()
        .map(|added| [extent(one, added[0]), extent(other, added[1])])
        .collect())
}

fn on_plane(row: &Row<'_>) -> Option<(f64, f64)> {
    let (shape, distance) = (row.operand(0).ok()?, row.number(1));
    let figure = &shape.value.figure;
    let area = bounds(figure)?;
    // The sum is not finite if one coordinate is not.
    let has_numbers = figure.positions().all(|[x, y, _]| (x + y).is_finite());
    let size = [area.min(), area.max()].iter().map(|it| it.x.abs() + it.y.abs()).sum::<f64>();
    let added = distance + SLACK * (distance + size);
    (has_numbers && distance >= 0.0).then(|| (area.min().x - added, area.max().x + added))
}

fn on_globe(row: &Row<'_>) -> Option<(f64, f64)> {
    let (shape, distance) = (row.operand(0).ok()?, row.number(1));
    let (least, most) = shape.outline().ok()?.range(2).ok()??;
    let added = distance / RADIUS_METRES_MIN + SLACK;
    (distance >= 0.0).then_some((least - added, most + added))
}

/// Returns integers in the order of the ends of ranges.
fn ranks(range: Option<(f64, f64)>) -> [i32; 2] {
    let rank = |end: f32| match end.to_bits().cast_signed() {
        negative @ ..0 => i32::MIN - negative,
        bits => bits,
    };
    let range = range.filter(|(least, most)| least <= most);
    range.map_or([i32::MIN, i32::MAX], |range| widened(range).map(rank))
}
