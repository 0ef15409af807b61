//! The types of columns that PostgreSQL gets from extensions, and its own that are held like them.
// FORMAT: docs/formats/meta.md, version 6

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::shape::Shape;

/// A type of an extension. Its values are stored as the strings that PostgreSQL prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExtensionType {
    /// PostGIS' shapes in a plane.
    Geometry(Option<ShapeModifier>),
    /// PostGIS' shapes on the Earth.
    Geography(Option<ShapeModifier>),
    /// A point or a box of any dimensions.
    Cube,
    /// A path of labels.
    Ltree,
    /// A pattern of such paths.
    Lquery,
    /// A string whose case does not count.
    Citext,
    /// Strings by their keys.
    Hstore,
    /// PostgreSQL's own point in a plane.
    Point,
    /// A time of day with an offset.
    TimeTz,
    /// A range. Its instants are stored in UTC.
    Range(RangeKind),
    /// The lexemes of a document, for full-text search.
    TsVector,
    /// A query of such lexemes.
    TsQuery,
    /// A set of ranges.
    Multirange(RangeKind),
    /// A string of bits, with its length.
    Bit(Option<u32>),
    /// A string of bits, with its greatest length.
    VarBit(Option<u32>),
}

/// The type of the bounds of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeKind {
    /// `int4range`.
    Int4,
    /// `int8range`.
    Int8,
    /// `numrange`.
    Numeric,
    /// `daterange`.
    Date,
    /// `tsrange`.
    Timestamp,
    /// `tstzrange`.
    TimestampTz,
}

/// The part of `geometry(PointZ, 4326)` in parentheses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapeModifier {
    /// `None` admits any shape.
    pub shape: Option<Shape>,
    /// Whether positions have a height.
    pub has_z: bool,
    /// The spatial reference system; 0 admits any.
    pub srid: i32,
}

impl ExtensionType {
    /// All of them, without modifiers.
    pub const ALL: [Self; 25] = [
        Self::Geometry(None),
        Self::Geography(None),
        Self::Cube,
        Self::Ltree,
        Self::Lquery,
        Self::Citext,
        Self::Hstore,
        Self::Point,
        Self::TimeTz,
        Self::Range(RangeKind::Int4),
        Self::Range(RangeKind::Int8),
        Self::Range(RangeKind::Numeric),
        Self::Range(RangeKind::Date),
        Self::Range(RangeKind::Timestamp),
        Self::Range(RangeKind::TimestampTz),
        Self::TsVector,
        Self::TsQuery,
        Self::Multirange(RangeKind::Int4),
        Self::Multirange(RangeKind::Int8),
        Self::Multirange(RangeKind::Numeric),
        Self::Multirange(RangeKind::Date),
        Self::Multirange(RangeKind::Timestamp),
        Self::Multirange(RangeKind::TimestampTz),
        Self::Bit(None),
        Self::VarBit(None),
    ];

    /// Returns whether PostgreSQL has it without any extension.
    pub fn is_built_in(self) -> bool {
        self.extension().is_empty()
    }

    /// Returns whether equal values may have different strings.
    pub fn has_spellings(self) -> bool {
        matches!(
            self,
            Self::Citext | Self::Range(RangeKind::Numeric) | Self::Multirange(RangeKind::Numeric)
        )
    }

    /// Returns whether it has another order than that of its strings.
    pub fn has_keys(self) -> bool {
        matches!(self, Self::Citext | Self::TimeTz | Self::Range(_) | Self::Multirange(_))
    }

    /// Returns whether it has instants, which are stored in UTC and read in a session's zone.
    pub fn has_instants(self) -> bool {
        matches!(
            self,
            Self::Range(RangeKind::TimestampTz) | Self::Multirange(RangeKind::TimestampTz)
        )
    }

    /// Returns the type of a name. `earth` is another name of `cube`.
    pub fn named(name: &str) -> Option<Self> {
        let found = Self::ALL.into_iter().find(|one| one.name() == name);
        found.or((name == "earth").then_some(Self::Cube))
    }

    /// Returns its name in `pg_type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Geometry(_) => "geometry",
            Self::Geography(_) => "geography",
            Self::Cube => "cube",
            Self::Ltree => "ltree",
            Self::Lquery => "lquery",
            Self::Citext => "citext",
            Self::Hstore => "hstore",
            Self::Point => "point",
            Self::TimeTz => "timetz",
            Self::Range(RangeKind::Int4) => "int4range",
            Self::Range(RangeKind::Int8) => "int8range",
            Self::Range(RangeKind::Numeric) => "numrange",
            Self::Range(RangeKind::Date) => "daterange",
            Self::Range(RangeKind::Timestamp) => "tsrange",
            Self::Range(RangeKind::TimestampTz) => "tstzrange",
            Self::TsVector => "tsvector",
            Self::TsQuery => "tsquery",
            Self::Multirange(RangeKind::Int4) => "int4multirange",
            Self::Multirange(RangeKind::Int8) => "int8multirange",
            Self::Multirange(RangeKind::Numeric) => "nummultirange",
            Self::Multirange(RangeKind::Date) => "datemultirange",
            Self::Multirange(RangeKind::Timestamp) => "tsmultirange",
            Self::Multirange(RangeKind::TimestampTz) => "tstzmultirange",
            Self::Bit(_) => "bit",
            Self::VarBit(_) => "varbit",
        }
    }

    /// Returns the extension that has it in PostgreSQL; the empty string if it is built in.
    pub fn extension(self) -> &'static str {
        match self {
            Self::Geometry(_) | Self::Geography(_) => "postgis",
            Self::Cube => "cube",
            Self::Ltree | Self::Lquery => "ltree",
            Self::Citext | Self::Hstore => self.name(),
            Self::Point
            | Self::TimeTz
            | Self::Range(_)
            | Self::Multirange(_)
            | Self::Bit(_)
            | Self::VarBit(_)
            | Self::TsVector
            | Self::TsQuery => "",
        }
    }

    /// Returns its modifier.
    pub fn modifier(self) -> Option<ShapeModifier> {
        match self {
            Self::Geometry(modifier) | Self::Geography(modifier) => modifier,
            _ => None,
        }
    }

    /// Replaces the modifier of a type that can have one.
    #[must_use]
    pub fn with_modifier(self, modifier: Option<ShapeModifier>) -> Self {
        match self {
            Self::Geometry(_) => Self::Geometry(modifier),
            Self::Geography(_) => Self::Geography(modifier),
            other => other,
        }
    }
}

impl ShapeModifier {
    /// Returns it as PostGIS has it in `atttypmod`.
    pub fn number(self) -> i32 {
        let code = self.shape.map_or(0, Shape::code).cast_signed();
        (self.srid << 8) | (code << 2) | (i32::from(self.has_z) << 1)
    }

    /// Undoes [`Self::number`].
    pub fn of_number(number: i32) -> Self {
        let shape = Shape::of_code((number.cast_unsigned() & 0xff) >> 2);
        Self { shape, has_z: number & 2 != 0, srid: number >> 8 }
    }
}

impl fmt::Display for ExtensionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.modifier()) {
            // Without quotes it would have one bit.
            (Self::Bit(None), _) => f.write_str("\"bit\""),
            (Self::Bit(Some(length)), _) => write!(f, "bit({length})"),
            (Self::VarBit(None), _) => f.write_str("bit varying"),
            (Self::VarBit(Some(length)), _) => write!(f, "bit varying({length})"),
            (_, Some(modifier)) => write!(f, "{}({modifier})", self.name()),
            (_, None) => f.write_str(self.name()),
        }
    }
}

impl fmt::Display for ShapeModifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.shape.map_or("Geometry", Shape::title))?;
        f.write_str(if self.has_z { "Z" } else { "" })?;
        if self.srid == 0 { Ok(()) } else { write!(f, ",{}", self.srid) }
    }
}
