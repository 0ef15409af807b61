//! The aggregates whose partial results can be merged, so that their rows need not be kept.

use std::cmp::Ordering;

use super::points::{Point, order};
use crate::expression::Operator;
use crate::operators::apply;
use crate::value::Value;

/// An aggregate that storage can compute. `mean` and `spread` are made of two of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fold {
    /// The number of values.
    Count,
    /// Their sum.
    Sum,
    /// The lowest value.
    Min,
    /// The highest value.
    Max,
    /// The oldest value.
    First,
    /// The newest value.
    Last,
}

impl Fold {
    /// Returns the partial result of one value.
    pub(super) fn start(self, value: Value) -> Value {
        if self == Self::Count { Value::Integer(1) } else { value }
    }

    /// Merges a partial result into `into`. Returns whether it was selected and took its place.
    pub(super) fn merge(self, into: &mut Point, time: i64, value: Value) -> bool {
        let by_time = time.cmp(&into.time);
        let by_value = || order(&value, &into.value);
        let preference = match self {
            Self::Count | Self::Sum => {
                match (&mut into.value, &value) {
                    (Value::Float(sum), Value::Float(value)) => *sum += value,
                    (Value::Integer(sum), Value::Integer(value)) => *sum = sum.wrapping_add(*value),
                    (sum, value) => *sum = apply(sum, Operator::Add, value),
                }
                return false;
            }
            Self::Min => by_value().then(by_time).reverse(),
            Self::Max => by_value().then(by_time.reverse()),
            Self::First if matches!(value, Value::Boolean(_)) => {
                by_time.then_with(by_value).reverse()
            }
            Self::First => by_time.reverse().then_with(by_value),
            Self::Last => by_time.then_with(by_value),
        };
        if preference == Ordering::Greater {
            (into.time, into.value) = (time, value);
        }
        preference == Ordering::Greater
    }

    /// Merges the partial results of one window.
    pub(super) fn merge_all(self, partials: &mut [Point]) -> Option<Point> {
        let (first, others) = partials.split_first_mut()?;
        let mut merged = std::mem::replace(first, Point::new(0, Value::Null));
        for other in others {
            if self.merge(&mut merged, other.time, std::mem::take(&mut other.value)) {
                merged.auxiliary = std::mem::take(&mut other.auxiliary);
            }
        }
        Some(merged)
    }
}
