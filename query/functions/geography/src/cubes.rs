//! `earthdistance`, whose places are points in space on a round Earth, and what it needs of `cube`.

use std::f64::consts::PI;

use expressions::overloads::Make::{Bool, Double, Integer, Text};
use expressions::overloads::{Function, Row, function};
use values::cube::Cube;
use values::error::Result;
use values::pg_type::{CUBE, FLOAT8, INT8, TEXT};

/// The radius that `earthdistance` assumes.
const EARTH_METRES: f64 = 6_378_168.0;
/// The most dimensions that `cube_enlarge` adds, as in PostgreSQL.
const ADDED_DIMENSIONS_MAX: i64 = 100;

const TWO: &[i32] = &[CUBE; 2];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["cube"], &[TEXT], Text(CUBE, |row| Ok(Some(cube(row)?.to_string())))),
    function(&["cube"], &[FLOAT8; 2], Text(CUBE, |row| written([side(row, 0)]))).optional("upper"),
    function(&["cube"], &[CUBE, FLOAT8, FLOAT8], Text(CUBE, |row| {
        written([cube(row)?.sides(), &[side(row, 1)]].concat())
    })).optional("upper"),
    function(&["cube_dim"], &[CUBE], Integer(|row| Ok(Some(cube(row)?.sides().len() as i32)))),
    function(&["cube_is_point"], &[CUBE], Bool(|row| Ok(Some(cube(row)?.is_point())))),
    function(&["cube_ll_coord"], &[CUBE, INT8], Double(|row| Ok(Some(chosen_range(row)?[0])))),
    function(&["cube_ur_coord"], &[CUBE, INT8], Double(|row| Ok(Some(chosen_range(row)?[1])))),
    function(&["cube_distance", "<->"], TWO, Double(|row| distance(row).map(Some))),
    function(&["cube_overlap", "&&"], TWO, Bool(|row| Ok(Some(distance(row)? == 0.0)))),
    function(&["cube_contains", "@>"], TWO, Bool(|row| contains([row.text(0), row.text(1)]))),
    function(&["cube_contained", "<@"], TWO, Bool(|row| contains([row.text(1), row.text(0)]))),
    function(&["cube_enlarge"], &[CUBE, FLOAT8, INT8], Text(CUBE, |row| {
        enlarged(&cube(row)?, row.number(1), row.integer(2))
    })),
    function(&["earth"], &[], Double(|_| Ok(Some(EARTH_METRES)))),
    function(&["sec_to_gc"], &[FLOAT8], Double(|row| Ok(Some(arc(row.number(0)))))),
    function(&["gc_to_sec"], &[FLOAT8], Double(|row| Ok(Some(chord(row.number(0)))))),
    function(&["ll_to_earth"], &[FLOAT8; 2], Text(CUBE, place)),
    function(&["earth_distance"], TWO, Double(|row| Ok(Some(arc(distance(row)?))))),
    function(&["earth_box"], &[CUBE, FLOAT8], Text(CUBE, |row| enlarged(&cube(row)?, chord(row.number(1)), 3))),
    function(&["latitude"], &[CUBE], Double(|row| {
        Ok(Some((cube(row)?.range(2)[0] / EARTH_METRES).clamp(-1.0, 1.0).asin().to_degrees()))
    })),
    function(&["longitude"], &[CUBE], Double(|row| {
        cube(row).map(|place| Some(place.range(1)[0].atan2(place.range(0)[0]).to_degrees()))
    })),
];

fn cube(row: &Row<'_>) -> Result<Cube> {
    Cube::parse(row.text(0))
}

fn written(sides: impl IntoIterator<Item = [f64; 2]>) -> Result<Option<String>> {
    Ok(Some(Cube::new(sides.into_iter().collect())?.to_string()))
}

/// Returns the last two arguments, or the last one twice.
fn side(row: &Row<'_>, at: usize) -> [f64; 2] {
    [row.number(at), row.number(at + usize::from(row.has(at + 1)))]
}

fn chosen_range(row: &Row<'_>) -> Result<[f64; 2]> {
    Ok(cube(row)?.range(row.integer(1).saturating_sub(1).try_into().unwrap_or(usize::MAX)))
}

fn distance(row: &Row<'_>) -> Result<f64> {
    let (one, other) = (cube(row)?, Cube::parse(row.text(1))?);
    let squares = (0..one.sides().len().max(other.sides().len())).map(|at| {
        let ([a, b], [c, d]) = (one.range(at), other.range(at));
        (c - b).max(a - d).clamp(0.0, f64::INFINITY).powi(2)
    });
    Ok(squares.sum::<f64>().sqrt())
}

fn contains([outer, inner]: [&str; 2]) -> Result<Option<bool>> {
    let (outer, inner) = (Cube::parse(outer)?, Cube::parse(inner)?);
    let mut ranges = (0..inner.sides().len()).map(|at| (outer.range(at), inner.range(at)));
    Ok(Some(ranges.all(|(outer, inner)| outer[0] <= inner[0] && inner[1] <= outer[1])))
}

fn enlarged(cube: &Cube, by: f64, dimensions: i64) -> Result<Option<String>> {
    let least = if by > 0.0 { dimensions.clamp(0, ADDED_DIMENSIONS_MAX) as usize } else { 0 };
    written((0..cube.sides().len().max(least)).map(|at| match cube.range(at) {
        [low, high] if low - by > high + by => [low.midpoint(high); 2],
        [low, high] => [low - by, high + by],
    }))
}

fn place(row: &Row<'_>) -> Result<Option<String>> {
    let [latitude, longitude] = [0, 1].map(|at| row.number(at).to_radians());
    let radius = EARTH_METRES * latitude.cos();
    let point = [radius * longitude.cos(), radius * longitude.sin(), EARTH_METRES * latitude.sin()];
    written(point.map(|number| [number; 2]))
}

fn arc(chord: f64) -> f64 {
    2.0 * EARTH_METRES * (chord / (2.0 * EARTH_METRES)).clamp(0.0, 1.0).asin()
}

fn chord(arc: f64) -> f64 {
    2.0 * EARTH_METRES * (arc / (2.0 * EARTH_METRES)).clamp(0.0, PI / 2.0).sin()
}
