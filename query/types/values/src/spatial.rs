//! The values of PostGIS' `geometry` and `geography`, with a module for each of their notations.
//!
//! Invariant of a value that was read or is stored: its coordinates are finite, its rings are
//! closed, and its size is within the limits. Measures (M) and curves are refused.

pub mod ewkb;
pub mod ewkt;
pub mod geojson;

use bigdecimal::{BigDecimal, RoundingMode};
use model::Shape;
use model::extension_type::ShapeModifier;
use model::sqlstate::{
    INVALID_PARAMETER_VALUE, INVALID_TEXT_REPRESENTATION, PROGRAM_LIMIT_EXCEEDED,
};

use crate::error::{Error, Result};
use crate::geometry::{COORDINATE_MAX, DEPTH_MAX};

/// The spatial reference system of GPS: degrees of longitude and latitude.
pub const WGS_84: i32 = 4326;
/// The largest shape as EWKB: about half a million points.
pub const BYTES_MAX: usize = 8 << 20;
/// As in PostGIS.
const SRID_MAX: i32 = 999_999;

/// X or longitude, Y or latitude, and Z, which is 0 in a shape without heights.
pub type Position = [f64; 3];

/// A `geometry` or a `geography`.
#[derive(Clone, Debug, PartialEq)]
pub struct Spatial {
    /// The spatial reference system; 0 if it is unknown.
    pub srid: i32,
    pub has_z: bool,
    pub figure: Figure,
}

/// The positions of a shape.
#[derive(Clone, Debug, PartialEq)]
pub enum Figure {
    Point(Option<Position>),
    Line(Vec<Position>),
    /// The outer ring, and then the holes.
    Polygon(Vec<Vec<Position>>),
    Collection(Shape, Vec<Figure>),
}

impl Spatial {
    /// Reads hexadecimal EWKB, EWKT or GeoJSON.
    pub fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        let (srid, text) = match (text.get(..5), text.split_once(';')) {
            (Some(word), Some((head, rest))) if word.eq_ignore_ascii_case("SRID=") => {
                (Some(parse_srid(&head[5..])?), rest)
            }
            _ => (None, text),
        };
        let value = match text.as_bytes().first() {
            Some(b'0') => ewkb::read(&ewkb::from_hex(text).ok_or_else(|| malformed("EWKB"))?)?,
            Some(b'{') => geojson::read(text, 0)?,
            _ => ewkt::read(text)?,
        };
        Ok(Self { srid: srid.unwrap_or(value.srid), ..value })
    }

    /// Returns the string that columns hold and clients get: hexadecimal EWKB.
    pub fn stored(&self) -> Result<String> {
        self.figure.check(0)?;
        let bytes = ewkb::write(self, ewkb::Flavour::Extended);
        check_size(bytes.len())?;
        Ok(ewkb::to_hex(&bytes))
    }

    /// Returns another figure with the same reference system and dimensions.
    #[must_use]
    pub fn with_figure(&self, figure: Figure) -> Self {
        Self { srid: self.srid, has_z: self.has_z, figure }
    }

    /// Takes the coordinates for degrees, and folds each into its range as PostGIS does.
    pub fn into_geography(mut self) -> Result<Self> {
        check_geographic(self.srid)?;
        let wrapped = |angle: f64| match angle.rem_euclid(360.0) {
            _ if angle.abs() <= 180.0 => angle,
            turned => turned - if turned > 180.0 { 360.0 } else { 0.0 },
        };
        self.figure.change(&|[x, y, z]| {
            let y = wrapped(y);
            [wrapped(x), if y.abs() > 90.0 { 180_f64.copysign(y) - y } else { y }, z]
        });
        Ok(Self { srid: WGS_84, ..self })
    }

    /// Checks it against a modifier, whose reference system it gets if it has none.
    pub fn fit(self, modifier: Option<ShapeModifier>) -> Result<Self> {
        let Some(wanted) = modifier else { return Ok(self) };
        let srid = if self.srid == 0 { wanted.srid } else { self.srid };
        let found = ShapeModifier { shape: Some(self.figure.shape()), has_z: self.has_z, srid };
        let hint = if ![0, srid].contains(&wanted.srid) {
            "give the coordinates in the declared reference system"
        } else if wanted.shape.is_some() && wanted.shape != found.shape {
            "declare the shape as Geometry, or convert it with ST_Multi"
        } else if wanted.has_z != found.has_z {
            "a shape has a height exactly if its declared name ends in Z; ST_Force2D drops it"
        } else {
            return Ok(Self { srid, ..self });
        };
        Err(invalid(format!("geometry ({found}) does not match column type ({wanted})")).hint(hint))
    }

    fn checked(self) -> Result<Self> {
        self.figure.check(0).map(|()| self)
    }
}

impl Figure {
    pub fn shape(&self) -> Shape {
        match self {
            Self::Point(_) => Shape::Point,
            Self::Line(_) => Shape::LineString,
            Self::Polygon(_) => Shape::Polygon,
            Self::Collection(shape, _) => *shape,
        }
    }

    /// Returns its points, lines and polygons that are not empty, through all collections.
    pub fn parts(&self) -> Vec<&Self> {
        match self {
            Self::Collection(_, members) => members.iter().flat_map(Self::parts).collect(),
            _ if self.is_empty() => Vec::new(),
            _ => vec![self],
        }
    }

    /// Returns the positions of each point, line and ring.
    pub fn paths(&self) -> Vec<&[Position]> {
        match self {
            Self::Point(position) => vec![position.as_slice()],
            Self::Line(line) => vec![line],
            Self::Polygon(rings) => rings.iter().map(Vec::as_slice).collect(),
            Self::Collection(_, members) => members.iter().flat_map(Self::paths).collect(),
        }
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> {
        self.paths().into_iter().flatten().copied()
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Self::Point(position) => position.is_none(),
            Self::Line(line) => line.is_empty(),
            Self::Polygon(rings) => rings.is_empty(),
            Self::Collection(_, members) => members.iter().all(Self::is_empty),
        }
    }

    /// Replaces each position.
    pub fn change(&mut self, by: &dyn Fn(Position) -> Position) {
        let replace = |position: &mut Position| *position = by(*position);
        match self {
            Self::Point(position) => position.iter_mut().for_each(replace),
            Self::Line(line) => line.iter_mut().for_each(replace),
            Self::Polygon(rings) => rings.iter_mut().flatten().for_each(replace),
            Self::Collection(_, members) => members.iter_mut().for_each(|one| one.change(by)),
        }
    }

    /// A line may have one point, because `ST_MakeLine` makes that of a single row.
    fn check(&self, depth: usize) -> Result<()> {
        check_depth(depth)?;
        match self {
            Self::Point(position) => check_coordinates(position.as_slice()),
            Self::Line(line) => check_coordinates(line),
            Self::Polygon(rings) => rings.iter().try_for_each(|ring| match ring.as_slice() {
                [first, _, _, .., last] if first[..2] == last[..2] => check_coordinates(ring),
                _ => Err(invalid("a ring needs four points, and must end where it begins")),
            }),
            Self::Collection(shape, members) => members.iter().try_for_each(|member| {
                if shape.member().is_some_and(|wanted| wanted != member.shape()) {
                    let (outer, inner) = (shape.title(), member.shape().title());
                    return Err(invalid(format!("a {outer} cannot contain a {inner}")));
                }
                member.check(depth + 1)
            }),
        }
    }
}

/// Returns the error of an argument that a function or a type does not take.
pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, message.into())
}

/// Checks the number of a reference system. A negative one means that it is unknown.
pub fn srid(number: i64) -> Result<i32> {
    let srid = i32::try_from(number.max(0)).ok().filter(|srid| *srid <= SRID_MAX);
    srid.ok_or_else(|| invalid(format!("SRID {number} is greater than {SRID_MAX}")))
}

/// Refuses a reference system that is not known to count degrees on WGS 84.
pub fn check_geographic(srid: i32) -> Result<()> {
    if [0, WGS_84].contains(&srid) {
        return Ok(());
    }
    Err(Error::unsupported(format!("geography in spatial reference system {srid}"))
        .hint("give longitudes and latitudes, with SRID 4326"))
}

pub(crate) fn parse_srid(text: &str) -> Result<i32> {
    srid(text.trim().parse().map_err(|_| malformed("SRID"))?)
}

fn malformed(part: &str) -> Error {
    let message = format!("invalid input syntax for type geometry: malformed {part}");
    Error::new(INVALID_TEXT_REPRESENTATION, message)
}

fn no_measures() -> Error {
    Error::unsupported("a shape with measures (M)").hint("keep them in a column of their own")
}

fn check_coordinates(path: &[Position]) -> Result<()> {
    if path.as_flattened().iter().all(|number| number.abs() <= COORDINATE_MAX) {
        return Ok(());
    }
    Err(invalid(format!("invalid geometry: a coordinate is NaN or beyond {COORDINATE_MAX:e}")))
}

fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        let message = format!("a shape is nested more than {DEPTH_MAX} deep");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes > BYTES_MAX {
        let message = format!("a shape has more than {BYTES_MAX} bytes");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("split it, as a track by day"));
    }
    Ok(())
}

/// Writes the coordinates of a position with at most some decimals.
fn coordinates(position: &Position, has_z: bool, decimals: usize) -> Vec<String> {
    let rounded = |digits: &str| {
        let is_long = digits.split_once('.').is_some_and(|(_, rest)| rest.len() > decimals);
        let Some(Ok(exact)) = is_long.then(|| digits.parse::<BigDecimal>()) else {
            return digits.to_owned();
        };
        exact
            .with_scale_round(decimals as i64, RoundingMode::HalfEven)
            .normalized()
            .to_plain_string()
    };
    let written = |number: &f64| {
        if *number == 0.0 || (number.abs() > 1e-8 && number.abs() < 1e15) {
            // The sum has no negative zero.
            return rounded(&(number + 0.0).to_string());
        }
        let scientific = format!("{number:e}");
        let (digits, power) = scientific.split_once('e').unwrap_or_default();
        format!("{}e{}{power}", rounded(digits), if number.abs() > 1.0 { "+" } else { "" })
    };
    position[..2 + usize::from(has_z)].iter().map(written).collect()
}

fn joined<T>(items: &[T], write: impl Fn(&T) -> String) -> String {
    items.iter().map(write).collect::<Vec<_>>().join(",")
}
