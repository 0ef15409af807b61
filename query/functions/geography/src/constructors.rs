//! Shapes from numbers and from other shapes.

use datafusion::arrow::array::AsArray;
use expressions::overloads::Make::{Geography, Geometry};
use expressions::overloads::{Function, Row, function};
use geo::Rect;
use model::Shape;
use values::error::Result;
use values::pg_type::{FLOAT8, GEOGRAPHY, GEOMETRY, GEOMETRY_ARRAY, INT8};
use values::spatial::{Figure, Position, Spatial, invalid};

use crate::accessors::bounds;
use crate::operands::{ShapeArguments, check_srids};

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["st_point"], &[FLOAT8, FLOAT8, INT8], Geometry(|row| {
        row.with_srid(2, flat(Figure::Point(Some([row.number(0), row.number(1), 0.0]))))
    })).optional("srid"),
    function(&["st_makepoint"], &[FLOAT8; 3], Geometry(point)).optional("z"),
    function(&["st_pointz"], &[FLOAT8, FLOAT8, FLOAT8, INT8], Geometry(point)).optional("srid"),
    function(&["st_makeenvelope"], &[FLOAT8, FLOAT8, FLOAT8, FLOAT8, INT8], Geometry(|row| {
        row.with_srid(4, flat(rectangle([0, 1, 2, 3].map(|at| row.number(at)))))
    })).optional("srid"),
    function(&["st_setsrid"], &[GEOMETRY, INT8], Geometry(|row| row.with_srid(1, row.shape()?))),
    function(&["st_setsrid"], &[GEOGRAPHY, INT8], Geography(|row| {
        row.with_srid(1, row.shape()?)?.map(Spatial::into_geography).transpose()
    })),
    function(&["st_makeline"], &[GEOMETRY; 2], Geometry(line)),
    function(&["st_makeline"], &[GEOMETRY_ARRAY], Geometry(line)),
    function(&["st_collect"], &[GEOMETRY_ARRAY], Geometry(collection)),
    function(&["geometry_collect"], &[GEOMETRY; 2], Geometry(collection)),
    function(&["st_makepolygon"], &[GEOMETRY], Geometry(polygon)),
    function(&["st_multi"], &[GEOMETRY], Geometry(multi)),
    function(&["st_envelope"], &[GEOMETRY], Geometry(envelope)),
    function(&["st_force2d"], &[GEOMETRY], Geometry(|row| {
        Ok(Some(Spatial { has_z: false, ..row.shape()? }))
    })),
];

/// Returns a shape without heights or a reference system.
pub(crate) fn flat(figure: Figure) -> Spatial {
    Spatial { srid: 0, has_z: false, figure }
}

pub(crate) fn outline(area: Rect) -> Figure {
    rectangle([area.min().x, area.min().y, area.max().x, area.max().y])
}

fn rectangle([west, south, east, north]: [f64; 4]) -> Figure {
    let corners = [(west, south), (west, north), (east, north), (east, south), (west, south)];
    Figure::Polygon(vec![corners.map(|(x, y)| [x, y, 0.0]).into()])
}

fn point(row: &Row<'_>) -> Result<Option<Spatial>> {
    let position = [0, 1, 2].map(|at| if row.has(at) { row.number(at) } else { 0.0 });
    row.with_srid(3, Spatial { has_z: row.has(2), ..flat(Figure::Point(Some(position))) })
}

/// Reads two shapes, or an array without its NULLs.
pub(crate) fn members(row: &Row<'_>) -> Result<Vec<Spatial>> {
    let read = |text: &str| values::token::check().and_then(|()| Spatial::parse(text));
    let all = match row.has(1) {
        true => vec![read(row.text(0))?, read(row.text(1))?],
        false => {
            row.list(0).as_string::<i32>().iter().flatten().map(read).collect::<Result<_>>()?
        }
    };
    all.iter().try_for_each(|one| check_srids([all[0].srid, one.srid]))?;
    Ok(all)
}

fn line(row: &Row<'_>) -> Result<Option<Spatial>> {
    let mut all = members(row)?;
    all.retain(|one| {
        [Shape::Point, Shape::MultiPoint, Shape::LineString].contains(&one.figure.shape())
    });
    if row.has(1) && all.len() < 2 {
        return Err(invalid("the arguments of ST_MakeLine must be points or lines"));
    }
    let mut line: Vec<Position> = Vec::new();
    for Spatial { figure, .. } in &all {
        let is_joint = |(end, start): (&Position, &Position)| end[..2] == start[..2];
        let continues = matches!(figure, Figure::Line(next) if line.last().zip(next.first()).is_some_and(is_joint));
        line.extend(figure.positions().skip(continues.into()));
    }
    let has_z = all.iter().any(|one| one.has_z);
    Ok(all.first().map(|first| Spatial { srid: first.srid, has_z, figure: Figure::Line(line) }))
}

fn collection(row: &Row<'_>) -> Result<Option<Spatial>> {
    let all = members(row)?;
    let Some(&Spatial { srid, has_z, .. }) = all.first() else { return Ok(None) };
    if all.iter().any(|one| one.has_z != has_z) {
        return Err(
            invalid("ST_Collect got shapes with and without heights").hint("use ST_Force2D")
        );
    }
    let figure = collected(all.into_iter().map(|one| one.figure).collect());
    Ok(Some(Spatial { srid, has_z, figure }))
}

fn collected(members: Vec<Figure>) -> Figure {
    let fits = |multi: &Shape| members.iter().all(|one| multi.member() == Some(one.shape()));
    Figure::Collection(
        Shape::ALL.into_iter().find(fits).unwrap_or(Shape::GeometryCollection),
        members,
    )
}

fn multi(row: &Row<'_>) -> Result<Option<Spatial>> {
    let mut value = row.shape()?;
    if !matches!(value.figure, Figure::Collection(..)) {
        let members = value.figure.parts().into_iter().cloned().collect();
        value.figure = Figure::Collection(collected(vec![value.figure]).shape(), members);
    }
    Ok(Some(value))
}

fn polygon(row: &Row<'_>) -> Result<Option<Spatial>> {
    let value = row.shape()?;
    let Figure::Line(ring) = value.figure else {
        return Err(invalid("the argument of ST_MakePolygon must be a closed line"));
    };
    Ok(Some(Spatial { figure: Figure::Polygon(vec![ring]), ..value }))
}

fn envelope(row: &Row<'_>) -> Result<Option<Spatial>> {
    let value = row.shape()?;
    let Some(area) = bounds(&value.figure) else { return Ok(Some(value)) };
    Ok(Some(Spatial { srid: value.srid, ..of_box(area) }))
}

/// Returns a rectangle, or the line or the point that is left of it.
pub(crate) fn of_box(area: Rect) -> Spatial {
    let corners = [area.min(), area.max()].map(|at| [at.x, at.y, 0.0]);
    flat(match (area.width(), area.height()) {
        (0.0, 0.0) => Figure::Point(Some(corners[0])),
        (0.0, _) | (_, 0.0) => Figure::Line(corners.into()),
        _ => outline(area),
    })
}
