//! The type of a column whose values are objects or lists of JSON.
//!
//! An object is a struct of all its sampled keys, and a list has the type that holds all its elements. Where no such
//! type exists, or it would be too large, the values stay text in the notation of JSON. So nothing is lost.

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Field};
use model::schema::COLUMNS_MAX;

use crate::json::{DEPTH_MAX, Kind, children};

/// The structure of the values that were seen in one place.
#[derive(Default)]
enum Shape {
    #[default]
    Unknown,
    Boolean,
    Integer,
    Float,
    Text,
    List(Box<Shape>),
    Object(BTreeMap<String, Shape>),
}

/// Returns the type that holds all values of a column, of which some are objects or lists.
pub(crate) fn nested_type(values: &[String]) -> DataType {
    let (mut shape, mut key_count) = (Shape::Unknown, 0);
    for value in values {
        let kind = if value.starts_with(['{', '[']) { Kind::Nested } else { Kind::Text };
        shape.add(value, kind, DEPTH_MAX, &mut key_count);
        if key_count > COLUMNS_MAX {
            return DataType::Utf8;
        }
    }
    shape.data_type()
}

impl Shape {
    /// Widens the shape so that it holds a value, and counts the keys that are new.
    fn add(&mut self, text: &str, kind: Kind, depth_left: usize, key_count: &mut usize) {
        match (kind, &*self) {
            (Kind::Null, _) | (_, Self::Text) => {}
            (Kind::Bool, Self::Unknown | Self::Boolean) => *self = Self::Boolean,
            (Kind::Number, Self::Unknown | Self::Integer) if text.parse::<i64>().is_ok() => {
                *self = Self::Integer;
            }
            (Kind::Number, Self::Unknown | Self::Integer | Self::Float) => *self = Self::Float,
            (Kind::Nested, _) if depth_left > 0 => self.add_nested(text, depth_left - 1, key_count),
            _ => *self = Self::Text,
        }
    }

    fn add_nested(&mut self, text: &str, depth_left: usize, key_count: &mut usize) {
        let is_list = text.starts_with('[');
        if matches!(self, Self::Unknown) {
            *self =
                if is_list { Self::List(Box::default()) } else { Self::Object(BTreeMap::new()) };
        }
        match (&mut *self, children(text)) {
            (Self::List(element), Ok(elements)) if is_list => {
                for child in elements {
                    element.add(&child.text, child.kind, depth_left, key_count);
                }
            }
            (Self::Object(fields), Ok(members)) if !is_list => {
                for child in members {
                    *key_count += usize::from(!fields.contains_key(&child.key));
                    let field = fields.entry(child.key).or_default();
                    field.add(&child.text, child.kind, depth_left, key_count);
                }
            }
            _ => *self = Self::Text,
        }
    }

    fn data_type(&self) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::Integer => DataType::Int64,
            Self::Float => DataType::Float64,
            Self::List(element) => DataType::new_list(element.data_type(), true),
            Self::Object(fields) => DataType::Struct(
                fields
                    .iter()
                    .map(|(key, shape)| Field::new(key, shape.data_type(), true))
                    .collect(),
            ),
            Self::Unknown | Self::Text => DataType::Utf8,
        }
    }
}
