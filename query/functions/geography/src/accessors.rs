//! The coordinates and the parts of a shape.

use expressions::overloads::Make::{Bool, Double, Geometry, Integer, Text};
use expressions::overloads::{Function, Row, function};
use geo::Rect;
use values::error::Result;
use values::pg_type::{GEOGRAPHY, GEOMETRY, INT8, TEXT};
use values::spatial::{Figure, Position, Spatial, invalid};

use crate::operands::ShapeArguments;

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["st_x"], &[GEOMETRY], Double(|row| coordinate(row, 0))),
    function(&["st_y"], &[GEOMETRY], Double(|row| coordinate(row, 1))),
    function(&["st_z"], &[GEOMETRY], Double(|row| coordinate(row, 2))),
    function(&["st_xmin"], &[GEOMETRY], Double(|row| bound(row, |area| area.min().x))),
    function(&["st_ymin"], &[GEOMETRY], Double(|row| bound(row, |area| area.min().y))),
    function(&["st_xmax"], &[GEOMETRY], Double(|row| bound(row, |area| area.max().x))),
    function(&["st_ymax"], &[GEOMETRY], Double(|row| bound(row, |area| area.max().y))),
    function(&["st_srid"], &[GEOMETRY], Integer(|row| Ok(Some(row.shape()?.srid)))),
    function(&["st_srid"], &[GEOGRAPHY], Integer(|row| Ok(Some(row.shape()?.srid)))),
    function(&["geometrytype"], &[GEOMETRY], Text(TEXT, shape_name)),
    function(&["geometrytype"], &[GEOGRAPHY], Text(TEXT, shape_name)),
    function(&["st_geometrytype"], &[GEOMETRY], Text(TEXT, |row| {
        Ok(Some(format!("ST_{}", row.shape()?.figure.shape().title())))
    })),
    function(&["st_isempty"], &[GEOMETRY], Bool(|row| Ok(Some(row.shape()?.figure.is_empty())))),
    function(&["st_npoints"], &[GEOMETRY], Integer(|row| {
        Ok(Some(row.shape()?.figure.positions().count() as i32))
    })),
    function(&["st_numpoints"], &[GEOMETRY], Integer(|row| {
        Ok(line(&row.shape()?).map(|line| line.len() as i32))
    })),
    function(&["st_numgeometries"], &[GEOMETRY], Integer(|row| {
        Ok(Some(members(&row.shape()?.figure).len() as i32))
    })),
    function(&["st_geometryn"], &[GEOMETRY, INT8], Geometry(|row| {
        part(row, |value| nth(members(&value.figure), row.integer(1).max(0)))
    })),
    function(&["st_startpoint"], &[GEOMETRY], Geometry(|row| {
        part(row, |value| Some(Figure::Point(Some(value.figure.positions().next()?))))
    })),
    function(&["st_endpoint"], &[GEOMETRY], Geometry(|row| vertex(row, -1))),
    function(&["st_pointn"], &[GEOMETRY, INT8], Geometry(|row| vertex(row, row.integer(1)))),
];

/// Returns the smallest rectangle around a shape that is not empty.
pub(crate) fn bounds(figure: &Figure) -> Option<Rect> {
    let widened =
        |[a, b, c, d]: [f64; 4], [x, y, ..]: [f64; 4]| [a.min(x), b.min(y), c.max(x), d.max(y)];
    let [west, south, east, north] =
        figure.positions().map(|[x, y, _]| [x, y, x, y]).reduce(widened)?;
    Some(Rect::new((west, south), (east, north)))
}

/// Returns the position of a point that is not empty, and refuses other shapes.
pub(crate) fn position(value: &Spatial) -> Result<Option<Position>> {
    match &value.figure {
        Figure::Point(position) => Ok(*position),
        other => {
            Err(invalid(format!("the argument must be a Point, not a {}", other.shape().title())))
        }
    }
}

fn coordinate(row: &Row<'_>, axis: usize) -> Result<Option<f64>> {
    let value = row.shape()?;
    Ok(position(&value)?.map(|at| at[axis]).filter(|_| axis < 2 || value.has_z))
}

fn bound(row: &Row<'_>, side: fn(Rect) -> f64) -> Result<Option<f64>> {
    Ok(bounds(&row.shape()?.figure).map(side))
}

fn shape_name(row: &Row<'_>) -> Result<Option<String>> {
    Ok(Some(row.shape()?.figure.shape().name().to_owned()))
}

fn line(value: &Spatial) -> Option<&[Position]> {
    if let Figure::Line(line) = &value.figure { Some(line) } else { None }
}

fn members(figure: &Figure) -> &[Figure] {
    match figure {
        _ if figure.is_empty() => &[],
        Figure::Collection(_, members) => members,
        single => std::slice::from_ref(single),
    }
}

fn part(row: &Row<'_>, choose: impl Fn(&Spatial) -> Option<Figure>) -> Result<Option<Spatial>> {
    let value = &row.operand(0)?.value;
    Ok(choose(value).map(|figure| value.with_figure(figure)))
}

fn vertex(row: &Row<'_>, number: i64) -> Result<Option<Spatial>> {
    part(row, |value| Some(Figure::Point(Some(nth(line(value)?, number)?))))
}

/// Counts from 1, or backwards from -1.
fn nth<T: Clone>(items: &[T], number: i64) -> Option<T> {
    let index = if number < 0 { items.len() as i64 + number } else { number - 1 };
    items.get(usize::try_from(index).ok()?).cloned()
}
