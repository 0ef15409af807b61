//! The aggregates behind `mad_score`. They keep the values of a frame sorted while it moves, so a
//! result takes a binary search. As in NumPy, one NaN makes it NaN.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, AggregateUDF, Volatility, create_udaf};

/// What the median is taken of.
#[derive(Clone, Copy, Debug)]
pub enum Median {
    OfValues,
    /// Of the distances of the values from their median.
    OfDistances,
}

impl Median {
    /// Returns both aggregates, for the registry of a session.
    pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
        let function = |median: Self| {
            Arc::new(create_udaf(
                median.name(),
                vec![DataType::Float64],
                Arc::new(DataType::Float64),
                Volatility::Immutable,
                Arc::new(move |_| Ok(Box::new(Frame { median, sorted: Vec::new() }))),
                Arc::new(vec![DataType::new_list(DataType::Float64, true)]),
            ))
        };
        vec![function(Self::OfValues), function(Self::OfDistances)]
    }

    /// Returns its name in the registry.
    pub fn name(self) -> &'static str {
        match self {
            Self::OfValues => "__median_value",
            Self::OfDistances => "__median_distance",
        }
    }
}

#[derive(Debug)]
struct Frame {
    median: Median,
    sorted: Vec<f64>,
}

/// Returns the distance from a center that has `rank` smaller ones. The nearest values are neighbours.
fn nth_distance(sorted: &[f64], center: f64, rank: usize) -> f64 {
    let (mut first, mut latest) = (0, sorted.len() - rank - 1);
    while first < latest {
        let tried = first.midpoint(latest);
        if center - sorted[tried] > sorted[tried + rank + 1] - center {
            first = tried + 1;
        } else {
            latest = tried;
        }
    }
    (center - sorted[first]).max(sorted[first + rank] - center)
}

impl Frame {
    fn result(&self) -> Option<f64> {
        let sorted = &self.sorted;
        if sorted.first()?.is_nan() || sorted.last()?.is_nan() {
            return Some(f64::NAN);
        }
        let (low, high) = ((sorted.len() - 1) / 2, sorted.len() / 2);
        let center = sorted[low].midpoint(sorted[high]);
        Some(match self.median {
            Median::OfValues => center,
            Median::OfDistances => {
                nth_distance(sorted, center, low).midpoint(nth_distance(sorted, center, high))
            }
        })
    }
}

impl Accumulator for Frame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        values::token::check()?;
        let mut new: Vec<f64> = values[0].as_primitive::<Float64Type>().iter().flatten().collect();
        new.sort_unstable_by(f64::total_cmp);
        // Merges from the end, so that each old value moves once.
        let mut end = self.sorted.len();
        self.sorted.extend(&new);
        for (smaller_count, value) in new.into_iter().enumerate().rev() {
            let at = self.sorted[..end].partition_point(|old| old.total_cmp(&value).is_le());
            self.sorted.copy_within(at..end, at + smaller_count + 1);
            self.sorted[at + smaller_count] = value;
            end = at;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            values::token::check()?;
            if let Ok(at) = self.sorted.binary_search_by(|old| old.total_cmp(&value)) {
                self.sorted.remove(at);
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let all = Arc::new(Float64Array::from(self.sorted.clone()));
        Ok(vec![SingleRowListArrayBuilder::new(all).build_list_scalar()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0].as_list::<i32>().iter().flatten().try_for_each(|all| self.update_batch(&[all]))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.result().into())
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.sorted.capacity() * size_of::<f64>()
    }
}
