//! Values, and the series of rows that a statement returns.

use std::sync::Arc;

use crate::expression::DataType;
use crate::time::Zone;

/// One value of a result.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    /// No value.
    #[default]
    Null,
    /// A float.
    Float(f64),
    /// A signed integer.
    Integer(i64),
    /// An unsigned integer.
    Unsigned(u64),
    /// A string or the value of a tag.
    String(Arc<str>),
    /// A boolean.
    Boolean(bool),
    /// Nanoseconds since 1970.
    Time(i64),
}

/// The rows of one measurement and one combination of the tags of GROUP BY.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    /// The measurement; may be empty.
    pub name: String,
    /// Keys and values, sorted by key. A missing tag has the empty value.
    pub tags: Vec<(String, String)>,
    /// The names of the columns. In the result of a SELECT the first is the time.
    pub columns: Vec<String>,
    /// One value for each column in each row.
    pub rows: Vec<Vec<Value>>,
    /// The zone in which times are shown, if not UTC.
    pub zone: Option<Zone>,
}

impl Value {
    /// Returns whether there is no value.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the type, which is unknown for null.
    #[must_use]
    pub fn data_type(&self) -> DataType {
        match self {
            Self::Null | Self::Time(_) => DataType::Unknown,
            Self::Float(_) => DataType::Float,
            Self::Integer(_) => DataType::Integer,
            Self::Unsigned(_) => DataType::Unsigned,
            Self::String(_) => DataType::String,
            Self::Boolean(_) => DataType::Boolean,
        }
    }

    /// Returns a number of any type as a float.
    #[must_use]
    pub fn as_float(&self) -> Option<f64> {
        match *self {
            Self::Float(value) => Some(value),
            Self::Integer(value) => Some(value as f64),
            Self::Unsigned(value) => Some(value as f64),
            _ => None,
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::String(text.into())
    }
}
