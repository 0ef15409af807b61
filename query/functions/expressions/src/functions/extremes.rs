//! `min` and `max` of floating-point numbers: NaN is the greatest of all, as in PostgreSQL.
//!
//! DataFusion's groups take what comes last of a NaN and a number, and know no infinity (its issue 24432).

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, GroupsAccumulator};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;

use crate::functions::replaced::{Parts, replaced};

/// Returns `min` and `max`.
pub(super) fn extremes() -> [Arc<AggregateUDF>; 2] {
    [replaced(min_udaf(), End::Least), greatest()]
}

/// Returns `max`.
pub fn greatest() -> Arc<AggregateUDF> {
    replaced(max_udaf(), End::Greatest)
}

/// Which extreme is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// That of `min`.
    Least,
    /// That of `max`.
    Greatest,
}

impl End {
    /// Returns the other extreme.
    pub fn opposite(self) -> Self {
        match self {
            Self::Least => Self::Greatest,
            Self::Greatest => Self::Least,
        }
    }

    /// Returns this end of a range.
    pub fn of<T>(self, (least, greatest): (T, T)) -> T {
        match self {
            Self::Least => least,
            Self::Greatest => greatest,
        }
    }

    /// Returns what every number is as good as, or better.
    pub fn start(self) -> f64 {
        match self {
            Self::Least => f64::NAN,
            Self::Greatest => f64::NEG_INFINITY,
        }
    }

    /// Returns the extreme of the best number so far and the next one.
    #[inline]
    pub fn better(self, best: f64, value: f64) -> f64 {
        let is_better = match self {
            Self::Least => value < best || best.is_nan(),
            Self::Greatest => value > best || value.is_nan(),
        };
        if is_better { value } else { best }
    }

    fn take(self, best: &mut f64, value: f64) {
        *best = self.better(*best, value);
    }
}

impl Parts for End {
    fn all(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        let is_double = *args.return_type() == DataType::Float64;
        is_double.then(|| Box::new(Extreme { end: *self, best: None }) as _)
    }

    fn groups(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn GroupsAccumulator>> {
        let (double, start) = (DataType::Float64, self.start());
        if *args.return_type() != double {
            return None;
        }
        // A closure of its own for each end: the choice is not made per row.
        Some(match self {
            Self::Least => {
                let take = |best: &mut f64, value| Self::Least.take(best, value);
                let groups = PrimitiveGroupsAccumulator::<Float64Type, _>::new(&double, take);
                Box::new(groups.with_starting_value(start))
            }
            Self::Greatest => {
                let take = |best: &mut f64, value| Self::Greatest.take(best, value);
                let groups = PrimitiveGroupsAccumulator::<Float64Type, _>::new(&double, take);
                Box::new(groups.with_starting_value(start))
            }
        })
    }
}

/// How many values are compared side by side.
const LANES: usize = 16;

/// The least or greatest of all rows.
#[derive(Debug)]
struct Extreme {
    end: End,
    best: Option<f64>,
}

impl Extreme {
    fn take(&mut self, values: &[f64]) {
        let mut lanes = [self.best.unwrap_or_else(|| self.end.start()); LANES];
        let (chunks, rest) = values.as_chunks::<LANES>();
        let mut fold = |end: End| {
            for chunk in chunks {
                for (best, value) in lanes.iter_mut().zip(chunk) {
                    end.take(best, *value);
                }
            }
            let [mut best, others @ ..] = lanes;
            for value in others.iter().chain(rest) {
                end.take(&mut best, *value);
            }
            best
        };
        self.best = Some(match self.end {
            End::Least => fold(End::Least),
            End::Greatest => fold(End::Greatest),
        });
    }
}

impl Accumulator for Extreme {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = values[0].as_primitive::<Float64Type>();
        match values.nulls() {
            None if values.is_empty() => {}
            None => self.take(values.values()),
            Some(nulls) => {
                for (from, to) in nulls.valid_slices() {
                    self.take(&values.values()[from..to]);
                }
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.best))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::Float64Array;

    use super::*;

    #[test]
    fn a_nan_is_the_greatest_wherever_it_stands() {
        for at in 0..40 {
            let value = |n: usize| if n == at { f64::NAN } else { n as f64 };
            let all: ArrayRef = Arc::new((0..40).map(|n| Some(value(n))).collect::<Float64Array>());
            let of = |end| {
                let mut extreme = Extreme { end, best: None };
                extreme.update_batch(std::slice::from_ref(&all)).unwrap();
                extreme.best.unwrap()
            };
            assert!(of(End::Greatest).is_nan());
            assert_eq!(of(End::Least), if at == 0 { 1.0 } else { 0.0 });
        }
    }
}
