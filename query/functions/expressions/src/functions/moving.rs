//! Sums, means and spreads of floating-point numbers over a frame that moves: of the rows in it alone.
//!
//! DataFusion subtracts what leaves the frame: after a NaN or an infinity all that follows is NaN, and after a
//! great number the digits of small ones are gone. Nothing is subtracted here. Few rows are added anew, in their
//! order; for many, each of the older ones keeps the sum from it on, and the newer ones have one together.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::functions_aggregate::correlation::corr_udaf;
use datafusion::functions_aggregate::covariance::{covar_pop_udaf, covar_samp_udaf};
use datafusion::functions_aggregate::regr;
use datafusion::functions_aggregate::stddev::{stddev_pop_udaf, stddev_udaf};
use datafusion::functions_aggregate::variance::{var_pop_udaf, var_samp_udaf};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, GroupsAccumulator};

use crate::functions::interval_sums::Total;
use crate::functions::replaced::{Parts, replaced};
pub use crate::functions::variance::Moments;
use values::error::Error;

/// So many rows are added anew each time.
pub(super) const FEW: usize = 64;

/// Over a window, the analyzer writes the FILTER of these aggregates as a CASE around the argument.
/// Only they may have a kernel, because DataFusion does not show the filter of a planned window.
pub const FILTERED_BY_CASE: [&str; 9] =
    ["avg", "count", "max", "min", "stddev", "stddev_pop", "sum", "var", "var_pop"];

/// Returns the aggregates, but for `sum`.
pub(super) fn moving() -> impl Iterator<Item = Arc<AggregateUDF>> {
    let all = [
        (avg_udaf(), Statistic::Mean),
        (var_samp_udaf(), Statistic::VarSamp),
        (var_pop_udaf(), Statistic::VarPop),
        (stddev_udaf(), Statistic::StddevSamp),
        (stddev_pop_udaf(), Statistic::StddevPop),
        (covar_samp_udaf(), Statistic::CovarSamp),
        (covar_pop_udaf(), Statistic::CovarPop),
        (corr_udaf(), Statistic::Corr),
        (regr::regr_slope_udaf(), Statistic::Slope),
        (regr::regr_intercept_udaf(), Statistic::Intercept),
        (regr::regr_r2_udaf(), Statistic::R2),
        (regr::regr_avgx_udaf(), Statistic::MeanX),
        (regr::regr_avgy_udaf(), Statistic::MeanY),
        (regr::regr_sxx_udaf(), Statistic::Sxx),
        (regr::regr_syy_udaf(), Statistic::Syy),
        (regr::regr_sxy_udaf(), Statistic::Sxy),
    ];
    all.into_iter()
        .map(|(inner, statistic)| replaced(inner, statistic))
        .chain([correlation(), replaced(regr::regr_count_udaf(), PairCount)])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct PairCount;

impl Parts for PairCount {
    fn knows_distinct(&self) -> bool {
        false
    }
}

/// Returns the aggregate that our plans have in the place of `corr`.
///
/// In groups, the partial results of `corr` are raw sums, which nodes of 0.3.0 send and expect. They refuse this name.
pub(crate) fn correlation() -> Arc<AggregateUDF> {
    replaced(corr_udaf(), Correlation)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Correlation;

impl Parts for Correlation {
    fn name(&self) -> Option<&'static str> {
        Some("__corr")
    }

    fn knows_distinct(&self) -> bool {
        false
    }

    fn all(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        Statistic::Corr.all(args)
    }

    fn groups(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn GroupsAccumulator>> {
        takes_all_doubles(args).then(|| Statistic::Corr.groups_accumulator())
    }
}

/// Makes what sums the rows of a frame.
pub(super) fn moving_sum() -> Box<dyn Accumulator> {
    Box::new(Frame::<Sum>::new(Statistic::Sum))
}

/// What is asked of a summary of doubles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Statistic {
    Sum,
    Mean,
    VarSamp,
    VarPop,
    StddevSamp,
    StddevPop,
    CovarSamp,
    CovarPop,
    Corr,
    Slope,
    Intercept,
    R2,
    MeanX,
    MeanY,
    Sxx,
    Syy,
    Sxy,
}

fn takes_all_doubles(args: &AccumulatorArgs<'_>) -> bool {
    let mut fields = args.expr_fields.iter();
    !args.is_distinct && fields.all(|field| *field.data_type() == DataType::Float64)
}

impl Parts for Statistic {
    /// Those that know it at all take 0 and -0 for two values.
    fn knows_distinct(&self) -> bool {
        false
    }

    fn all(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        (*self != Self::Mean && takes_all_doubles(args)).then(|| self.accumulator())
    }

    fn groups(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn GroupsAccumulator>> {
        let is_own = !matches!(self, Self::Mean | Self::Corr) && takes_all_doubles(args);
        is_own.then(|| self.groups_accumulator())
    }

    fn of_intervals(&self) -> Option<Total> {
        (*self == Self::Mean).then_some(Total::Mean)
    }

    fn sliding(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        if !takes_all_doubles(args) {
            return None;
        }
        Some(match self {
            Self::Sum | Self::Mean => Box::new(Frame::<Sum>::new(*self)),
            _ => Box::new(Frame::<Moments>::new(*self)),
        })
    }
}

/// What rows add up to, of which one follows the other.
pub trait Summary: Copy + Default + Debug + Send + Sync + 'static {
    /// Up to so many rows are joined one by one, in their order, so that they round as in PostgreSQL.
    const IN_ORDER_ROWS: usize = 0;

    /// Returns the summary of these rows and of later ones.
    fn join(self, later: Self) -> Self;
}

/// A summary of one or two doubles a row.
pub trait FloatSummary: Summary {
    /// Makes that of one row: of the first argument and, where there is one, the second.
    fn of(first: f64, second: f64) -> Self;

    /// Returns the result; `None` where it is not defined.
    fn finish(self, statistic: Statistic) -> Option<f64>;
}

/// The count and the sum of doubles.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sum {
    count: f64,
    sum: f64,
}

impl Summary for Sum {
    const IN_ORDER_ROWS: usize = FEW;

    #[inline]
    fn join(self, later: Self) -> Self {
        Self { count: self.count + later.count, sum: self.sum + later.sum }
    }
}

impl FloatSummary for Sum {
    fn of(first: f64, _: f64) -> Self {
        Self { count: 1.0, sum: first }
    }

    fn finish(self, statistic: Statistic) -> Option<f64> {
        let divisor = if statistic == Statistic::Mean { self.count } else { 1.0 };
        (self.count > 0.0).then(|| self.sum / divisor)
    }
}

/// The rows of the frame that have no NULL.
#[derive(Debug)]
struct Frame<J> {
    statistic: Statistic,
    rows: SlidingSummary<J>,
}

impl<J: FloatSummary> Frame<J> {
    fn new(statistic: Statistic) -> Self {
        Self { statistic, rows: SlidingSummary::default() }
    }
}

/// A queue of rows that knows their summary.
#[derive(Debug, Default)]
pub struct SlidingSummary<J> {
    rows: VecDeque<J>,
    /// For each of the oldest rows, the first of them last, what the rows from it to the youngest of them are.
    older: Vec<J>,
    /// What the others are.
    newer: J,
}

impl<J: Summary> SlidingSummary<J> {
    /// Removes all rows.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.older.clear();
        self.newer = J::default();
    }

    /// Returns the bytes of memory in use.
    pub fn size(&self) -> usize {
        (self.rows.capacity() + self.older.capacity()) * size_of::<J>()
    }

    /// Adds the newest row.
    pub fn push(&mut self, row: J) {
        self.rows.push_back(row);
        self.newer = self.newer.join(row);
    }

    /// Removes the oldest row.
    pub fn pop(&mut self) {
        if self.older.is_empty() {
            let mut joined = J::default();
            for row in self.rows.iter().rev() {
                joined = row.join(joined);
                self.older.push(joined);
            }
            self.newer = J::default();
        }
        self.older.pop();
        self.rows.pop_front();
    }

    /// Returns the summary of all rows.
    pub fn joined(&self) -> J {
        if self.rows.len() <= J::IN_ORDER_ROWS {
            return self.rows.iter().fold(J::default(), |joined, row| joined.join(*row));
        }
        self.older.last().copied().unwrap_or_default().join(self.newer)
    }
}

/// Calls `visit` with the arguments of each row that has no NULL.
fn each(values: &[ArrayRef], mut visit: impl FnMut(f64, f64)) {
    let first = values[0].as_primitive::<Float64Type>();
    let second = values.get(1).map_or(first, |second| second.as_primitive::<Float64Type>());
    for row in (0..first.len()).filter(|row| first.is_valid(*row) && second.is_valid(*row)) {
        visit(first.value(row), second.value(row));
    }
}

impl<J: FloatSummary> Accumulator for Frame<J> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        each(values, |first, second| self.rows.push(J::of(first, second)));
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        // Rows leave in the order in which they came.
        each(values, |_, _| self.rows.pop());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.rows.joined().finish(self.statistic)))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Err(Error::internal("a frame has no partial result").into())
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        Err(Error::internal("a frame has no partial result").into())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.rows.size()
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::Float64Array;

    use super::*;

    fn moved<J: FloatSummary>(statistic: Statistic, values: &[f64], width: usize) -> Vec<f64> {
        let mut frame = Frame::<J>::new(statistic);
        let column = |value: f64| [Arc::new(Float64Array::from(vec![value])) as ArrayRef];
        let mut results = Vec::new();
        for (at, value) in values.iter().enumerate() {
            frame.update_batch(&column(*value)).unwrap();
            if at >= width {
                frame.retract_batch(&column(values[at - width])).unwrap();
            }
            let ScalarValue::Float64(Some(result)) = frame.evaluate().unwrap() else { continue };
            results.push(result);
        }
        results
    }

    #[test]
    fn a_frame_forgets_what_left_it() {
        for width in [2, 50, 100, 300] {
            let mut values: Vec<f64> = (0..1_000_u32).map(|at| f64::from(at % 13)).collect();
            values[10] = f64::NAN;
            values[20] = 1e300;
            let last = &values[1_000 - width..];
            let sum: f64 = last.iter().sum();
            assert_eq!(moved::<Sum>(Statistic::Sum, &values, width).last(), Some(&sum));
            let mean = sum / width as f64;
            let variance = last.iter().map(|value| (value - mean).powi(2)).sum::<f64>();
            let found = moved::<Moments>(Statistic::VarPop, &values, width);
            let found = found.last().unwrap() * width as f64;
            assert!((found - variance).abs() < 1e-9 * variance.max(1.0), "{width}: {found}");
        }
    }
}
