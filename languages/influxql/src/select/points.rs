//! Points, which functions take and give, and operations on values that several functions share.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::expression::DataType;
use crate::value::Value;

/// The values of some tags, in the order of their keys. A missing tag is empty.
pub(super) type Tags = Vec<Arc<str>>;

/// The points of each combination of the tags by which a query groups.
pub(super) type Groups = BTreeMap<Tags, Vec<Point>>;

#[derive(Clone, Debug)]
pub(super) struct Point {
    pub(super) time: i64,
    pub(super) value: Value,
    /// The fields and tags of the point's row that the query selects beside its function.
    pub(super) auxiliary: Vec<Value>,
}

impl Point {
    pub(super) fn new(time: i64, value: Value) -> Self {
        Self { time, value, auxiliary: Vec::new() }
    }

    /// Returns the memory of a point with `auxiliary` values, without the texts that it shares.
    pub(super) fn bytes(auxiliary: usize) -> usize {
        size_of::<Self>() + auxiliary * size_of::<Value>()
    }

    /// Returns the value of a point whose type was checked to be a number.
    pub(super) fn number(&self) -> f64 {
        self.value.as_float().unwrap_or(f64::NAN)
    }
}

/// Sorts by time and keeps the order of items with equal times.
pub(super) fn sort_by_time<T>(items: &mut [T], ascending: bool, time: impl Fn(&T) -> i64) {
    if ascending {
        items.sort_by_key(time);
    } else {
        items.sort_by_key(|item| Reverse(time(item)));
    }
}

/// Orders values of one type. NaN comes last.
pub(super) fn order(left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Value::Float(left), Value::Float(right)) => {
            left.partial_cmp(right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
        }
        (Value::Integer(left), Value::Integer(right)) => left.cmp(right),
        (Value::Unsigned(left), Value::Unsigned(right)) => left.cmp(right),
        (Value::String(left), Value::String(right)) => left.cmp(right),
        (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
        _ => left.data_type().cmp(&right.data_type()),
    }
}

/// Converts a number to another numeric type, and leaves all else as it is.
pub(super) fn cast(value: Value, to: DataType) -> Value {
    match (to, &value) {
        (DataType::Float, Value::Integer(value)) => Value::Float(*value as f64),
        (DataType::Float, Value::Unsigned(value)) => Value::Float(*value as f64),
        (DataType::Integer, Value::Float(value)) => Value::Integer(*value as i64),
        (DataType::Integer, Value::Unsigned(value)) => Value::Integer(value.cast_signed()),
        (DataType::Unsigned, Value::Float(value)) => Value::Unsigned(*value as u64),
        (DataType::Unsigned, Value::Integer(value)) => Value::Unsigned(value.cast_unsigned()),
        _ => value,
    }
}

/// Returns the zero of a type; null if the type is not known.
pub(super) fn zero(data_type: DataType) -> Value {
    match data_type {
        DataType::String | DataType::Tag => "".into(),
        DataType::Boolean => Value::Boolean(false),
        DataType::Field | DataType::Unknown => Value::Null,
        number => cast(Value::Integer(0), number),
    }
}
