//! Well-known binary (OGC 06-103r4, 8), and PostGIS' extension of it, which has the SRID.
// FORMAT: docs/formats/ordinary.md

use model::Shape;

use super::{Figure, Position, Spatial, check_depth, check_size, malformed, no_measures, srid};
use crate::error::Result;

/// The flags of a type's code in EWKB.
const HAS_Z: u32 = 1 << 31;
const HAS_M: u32 = 1 << 30;
const HAS_SRID: u32 = 1 << 29;
/// What the standard adds to the code of a type with heights.
const STANDARD_Z: u32 = 1_000;
const BIG_ENDIAN: u8 = 0;
const LITTLE_ENDIAN: u8 = 1;
/// The coordinates of an empty point.
const NO_COORDINATE: f64 = f64::from_bits(0x7ff8 << 48);

/// A variant of well-known binary or text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavour {
    Standard,
    /// PostGIS' own, with the SRID.
    Extended,
}

/// Reads either flavour in either byte order.
pub fn read(mut bytes: &[u8]) -> Result<Spatial> {
    check_size(bytes.len())?;
    let value = read_shape(&mut bytes, 0)?;
    if bytes.is_empty() { value.checked() } else { Err(malformed("EWKB")) }
}

/// Writes a shape with the least significant bytes first.
pub fn write(value: &Spatial, flavour: Flavour) -> Vec<u8> {
    let mut writer = Writer { bytes: Vec::with_capacity(40), has_z: value.has_z, flavour };
    writer.shape(&value.figure, if flavour == Flavour::Extended { value.srid } else { 0 });
    writer.bytes
}

pub(crate) fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789ABCDEF"[usize::from(digit)])).collect()
}

pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let mut bytes = Vec::with_capacity(pairs.len());
    for &[high, low] in pairs {
        bytes.push((digit(high)? * 16 + digit(low)?) as u8);
    }
    Some(bytes)
}

fn read_shape(rest: &mut &[u8], depth: usize) -> Result<Spatial> {
    check_depth(depth)?;
    let Some(&order @ (BIG_ENDIAN | LITTLE_ENDIAN)) = rest.split_off_first() else {
        return Err(malformed("EWKB"));
    };
    let mut reader = Reader { rest, order, has_z: false };
    let flags = u32::from_le_bytes(reader.take()?);
    let code = flags % HAS_SRID;
    let shape = Shape::of_code(code % STANDARD_Z).ok_or_else(|| malformed("or curved EWKB"))?;
    if flags & HAS_M != 0 || code > 2 * STANDARD_Z {
        return Err(no_measures());
    }
    let has_z = flags & HAS_Z != 0 || code > STANDARD_Z;
    reader.has_z = has_z;
    let system = if flags & HAS_SRID == 0 { 0 } else { i32::from_le_bytes(reader.take()?) };
    let member = |reader: &mut Reader<'_, '_>| match read_shape(reader.rest, depth + 1)? {
        member if member.has_z == has_z => Ok(member.figure),
        _ => Err(malformed("EWKB with mixed dimensions")),
    };
    let figure = match shape {
        Shape::Point => {
            Figure::Point(Some(reader.position()?).filter(|[x, y, _]| !x.is_nan() || !y.is_nan()))
        }
        Shape::LineString => Figure::Line(reader.list(Reader::position)?),
        Shape::Polygon => Figure::Polygon(reader.list(|ring| ring.list(Reader::position))?),
        _ => Figure::Collection(shape, reader.list(member)?),
    };
    Ok(Spatial { srid: srid(system.into())?, has_z, figure })
}

struct Reader<'a, 'b> {
    rest: &'a mut &'b [u8],
    order: u8,
    has_z: bool,
}

impl Reader<'_, '_> {
    /// Returns the bytes of a number, the least significant first.
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (head, rest) = self.rest.split_first_chunk().ok_or_else(|| malformed("EWKB"))?;
        let mut bytes = *head;
        *self.rest = rest;
        if self.order == BIG_ENDIAN {
            bytes.reverse();
        }
        Ok(bytes)
    }

    fn position(&mut self) -> Result<Position> {
        let bytes = [self.take()?, self.take()?, if self.has_z { self.take()? } else { [0; 8] }];
        Ok(bytes.map(f64::from_le_bytes))
    }

    /// Each item takes bytes, so a false count ends with the input.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        (0..u32::from_le_bytes(self.take()?)).map(|_| item(self)).collect()
    }
}

struct Writer {
    bytes: Vec<u8>,
    has_z: bool,
    flavour: Flavour,
}

impl Writer {
    fn shape(&mut self, figure: &Figure, srid: i32) {
        let z = if self.flavour == Flavour::Extended { HAS_Z } else { STANDARD_Z };
        let flags = z * u32::from(self.has_z) + HAS_SRID * u32::from(srid != 0);
        self.bytes.push(LITTLE_ENDIAN);
        self.bytes.extend((figure.shape().code() + flags).to_le_bytes());
        if srid != 0 {
            self.bytes.extend(srid.to_le_bytes());
        }
        match figure {
            Figure::Point(position) => self.position(&position.unwrap_or([NO_COORDINATE; 3])),
            Figure::Line(line) => self.list(line, Self::position),
            Figure::Polygon(rings) => self.list(rings, |own, ring| own.list(ring, Self::position)),
            Figure::Collection(_, members) => self.list(members, |own, one| own.shape(one, 0)),
        }
    }

    fn position(&mut self, position: &Position) {
        let numbers = &position[..2 + usize::from(self.has_z)];
        self.bytes.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
    }

    fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.bytes.extend((items.len() as u32).to_le_bytes());
        items.iter().for_each(|item| write(self, item));
    }
}
