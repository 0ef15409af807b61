//! The length or the digits in parentheses after the name of a type, and their number in `atttypmod`.

use datafusion::arrow::datatypes::DataType;
use model::extension_type::ShapeModifier;

use crate::pg_type as pg;

/// What the number of a length or of digits counts from.
const HEADER: i32 = 4;

/// The modifier of a type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TypeModifier {
    #[default]
    None,
    /// The most characters of a `varchar` or a `char`.
    Length(i32),
    /// The precision and the scale of a `numeric`.
    Digits(i32, i32),
    /// The digits of a second in a `time` or a `timestamp`.
    SecondDigits(i32),
    /// The length of a `bit`, or the greatest one of a `bit varying`.
    Bits(u32),
    /// The shapes of a `geometry` or a `geography`.
    Shape(ShapeModifier),
}

impl TypeModifier {
    /// Returns the digits that a form has by itself.
    pub fn of_form(form: &DataType) -> Self {
        match *form {
            DataType::UInt64 => Self::Digits(20, 0),
            DataType::Decimal128(precision, scale) => Self::Digits(precision.into(), scale.into()),
            _ => Self::None,
        }
    }

    /// Undoes [`Self::number`] for a type.
    pub fn of_number(base: i32, number: i32) -> Self {
        let counted = number.saturating_sub(HEADER);
        match base {
            _ if number < 0 => Self::None,
            pg::BPCHAR | pg::VARCHAR => Self::Length(counted),
            pg::NUMERIC => {
                Self::Digits((counted >> 16) & 0xffff, ((counted & 0x7ff) ^ 0x400) - 0x400)
            }
            pg::TIME | pg::TIMETZ | pg::TIMESTAMP | pg::TIMESTAMPTZ => Self::SecondDigits(number),
            pg::BIT | pg::VARBIT => Self::Bits(number.cast_unsigned()),
            pg::GEOMETRY | pg::GEOGRAPHY => Self::Shape(ShapeModifier::of_number(number)),
            _ => Self::None,
        }
    }

    /// Returns it as the catalog and the wire have it.
    pub fn number(self) -> i32 {
        match self {
            Self::None => -1,
            Self::Length(length) => length.saturating_add(HEADER),
            Self::Digits(precision, scale) => (precision << 16) + (scale & 0x7ff) + HEADER,
            Self::SecondDigits(digits) => digits,
            Self::Bits(length) => length.cast_signed(),
            Self::Shape(shape) => shape.number(),
        }
    }
}
