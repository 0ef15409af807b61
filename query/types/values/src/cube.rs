//! The type `cube`: a box between two corners, or a point if they are equal.

use std::fmt;

use bytes::BytesMut;
use model::sqlstate::{INVALID_TEXT_REPRESENTATION, PROGRAM_LIMIT_EXCEEDED};

use crate::error::{Error, Result};
use crate::text::put_double;

/// As in PostgreSQL.
const DIMENSIONS_MAX: usize = 100;
/// The bit of the binary header that says that only one corner follows.
const IS_POINT: u32 = 1 << 31;

/// The coordinates of both corners in each dimension.
#[derive(Clone, Debug, PartialEq)]
pub struct Cube(Vec<[f64; 2]>);

impl Cube {
    /// # Errors
    /// 54000 for too many dimensions.
    pub fn new(sides: Vec<[f64; 2]>) -> Result<Self> {
        if sides.len() > DIMENSIONS_MAX {
            let message = format!("a cube cannot have more than {DIMENSIONS_MAX} dimensions");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Self(sides))
    }

    /// Reads `1, 2`, `(1, 2)`, `(1, 2),(3, 4)` or `[(1, 2),(3, 4)]`.
    pub fn parse(text: &str) -> Result<Self> {
        let bare = enclosed(text, ['[', ']']).unwrap_or(text);
        let corner = |text| numbers(enclosed(text, ['(', ')'])?);
        let corners = match bare.find(')').map(|end| bare.split_at(end + 1)) {
            None => numbers(text).zip(numbers(text)),
            Some((one, rest)) if rest.trim().is_empty() => corner(one).zip(corner(one)),
            Some((one, rest)) => corner(one).zip(rest.trim().strip_prefix(',').and_then(corner)),
        };
        let Some((one, other)) = corners.filter(|(one, other)| one.len() == other.len()) else {
            let message = format!("invalid input syntax for cube: \"{text:.60}\"");
            return Err(Error::new(INVALID_TEXT_REPRESENTATION, message));
        };
        Self::new(one.into_iter().zip(other).map(Into::into).collect())
    }

    pub fn sides(&self) -> &[[f64; 2]] {
        &self.0
    }

    /// Returns the least and the greatest coordinate in a dimension, which are 0 if it has none.
    pub fn range(&self, dimension: usize) -> [f64; 2] {
        self.0.get(dimension).map_or([0.0; 2], |&[one, other]| [one.min(other), one.max(other)])
    }

    pub fn is_point(&self) -> bool {
        self.0.iter().all(|[one, other]| one == other)
    }

    pub(crate) fn to_binary(&self) -> Vec<u8> {
        let header = self.0.len() as u32 | if self.is_point() { IS_POINT } else { 0 };
        let numbers = self.corners().flatten().flat_map(f64::to_be_bytes);
        header.to_be_bytes().into_iter().chain(numbers).collect()
    }

    pub(crate) fn from_binary(bytes: &[u8]) -> Option<Self> {
        let (header, rest) = bytes.split_first_chunk()?;
        let (header, (numbers, [])) = (u32::from_be_bytes(*header), rest.as_chunks()) else {
            return None;
        };
        let count = (header & !IS_POINT) as usize;
        let others = numbers.get(if header & IS_POINT == 0 { count } else { 0 }..)?;
        let sides = numbers.iter().zip(others).map(|(a, b)| [*a, *b].map(f64::from_be_bytes));
        Self::new(sides.collect()).ok().filter(|_| others.len() == count)
    }

    fn corners(&self) -> impl Iterator<Item = impl Iterator<Item = f64>> {
        (0..if self.is_point() { 1 } else { 2 }).map(|at| self.0.iter().map(move |side| side[at]))
    }
}

impl fmt::Display for Cube {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (corner, before) in self.corners().zip(["", ","]) {
            let mut list = BytesMut::new();
            for number in corner {
                if !list.is_empty() {
                    list.extend_from_slice(b", ");
                }
                put_double(number, &mut list);
            }
            write!(f, "{before}({})", String::from_utf8_lossy(&list))?;
        }
        Ok(())
    }
}

fn enclosed(text: &str, [open, close]: [char; 2]) -> Option<&str> {
    text.trim().strip_prefix(open)?.strip_suffix(close)
}

fn numbers(list: &str) -> Option<Vec<f64>> {
    list.split(',').take(DIMENSIONS_MAX + 1).map(|number| number.trim().parse().ok()).collect()
}
