//! The aggregates that have a kernel: `count`, `sum`, `avg`, `min`, `max`, and variances.
//!
//! Invariant: each gives the result of the function's own accumulator, so doubles are added by the
//! same code, and integers in 128 bits.

use std::marker::PhantomData;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Float64Array, Int64Array,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, Schema};
use datafusion::common::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use expressions::functions::extremes::End;
use expressions::functions::moving::{
    FILTERED_BY_CASE, FloatSummary, Moments, Statistic, Sum, Summary,
};
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use values::error::Error;

use crate::frames::{FrameAggregate, FrameBounds, Frames};
use crate::kernel::Kernel;

/// Returns the kernel of an aggregate, if it has one for the type of its argument.
pub(crate) fn kernel(
    function: &AggregateFunctionExpr,
    bounds: FrameBounds,
    input: &Schema,
) -> Option<Box<dyn Kernel>> {
    use DataType::{Date32, Decimal128, Float64, Int16, Int32, Int64, Timestamp};
    let name = function.fun().name();
    let [argument] = function.expressions().try_into().ok()?;
    if function.is_distinct() || !FILTERED_BY_CASE.contains(&name) {
        return None;
    }
    let result = function.field().data_type().clone();
    let end = if name == "min" { End::Least } else { End::Greatest };
    Some(match (name, argument.data_type(input).ok()?) {
        ("count", _) => Box::new(Frames::new(Count(0), argument, bounds)),
        ("sum" | "avg", Float64) => {
            let statistic = if name == "sum" { Statistic::Sum } else { Statistic::Mean };
            Box::new(Frames::new(OfDoubles::<Sum>(statistic, PhantomData), argument, bounds))
        }
        ("min" | "max", Float64) => Box::new(Frames::new(end, argument, bounds)),
        ("sum", Int64 | Decimal128(..)) => {
            Box::new(Frames::new(OfExact { end: None, result }, argument, bounds))
        }
        ("min" | "max", Int16 | Int32 | Int64 | Decimal128(..) | Date32 | Timestamp(..)) => {
            Box::new(Frames::new(OfExact { end: Some(end), result }, argument, bounds))
        }
        (_, Float64) if bounds.slides() => {
            let statistic = match name {
                "var" => Statistic::VarSamp,
                "var_pop" => Statistic::VarPop,
                "stddev" => Statistic::StddevSamp,
                "stddev_pop" => Statistic::StddevPop,
                _ => return None,
            };
            Box::new(Frames::new(OfDoubles::<Moments>(statistic, PhantomData), argument, bounds))
        }
        _ => return None,
    })
}

#[derive(Clone, Copy, Debug, Default)]
struct Count(i64);

impl Summary for Count {
    fn join(self, later: Self) -> Self {
        Self(self.0 + later.0)
    }
}

impl FrameAggregate for Count {
    type Summary = Self;

    fn summarize(&self, values: &ArrayRef, into: &mut Vec<Option<Self>>) -> Result<()> {
        match values.logical_nulls() {
            Some(nulls) => into.extend(nulls.iter().map(|is_valid| is_valid.then_some(Self(1)))),
            None => into.resize(into.len() + values.len(), Some(Self(1))),
        }
        Ok(())
    }

    fn results(&self, frames: impl Iterator<Item = Self>) -> Result<ArrayRef> {
        Ok(Arc::new(Int64Array::from_iter_values(frames.map(|count| count.0))))
    }
}

/// A sum, a mean or a variance of doubles.
struct OfDoubles<S>(Statistic, PhantomData<S>);

impl<S: FloatSummary> FrameAggregate for OfDoubles<S> {
    type Summary = S;

    fn summarize(&self, values: &ArrayRef, into: &mut Vec<Option<S>>) -> Result<()> {
        let values = values.as_primitive::<Float64Type>().iter();
        into.extend(values.map(|value| value.map(|value| S::of(value, value))));
        Ok(())
    }

    fn results(&self, frames: impl Iterator<Item = S>) -> Result<ArrayRef> {
        Ok(Arc::new(frames.map(|frame| frame.finish(self.0)).collect::<Float64Array>()))
    }
}

/// The least or the greatest double.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extreme(Option<(End, f64)>);

impl Summary for Extreme {
    fn join(self, later: Self) -> Self {
        Self(match (self.0, later.0) {
            (Some((end, best)), Some((_, value))) => Some((end, end.better(best, value))),
            (one, other) => one.or(other),
        })
    }
}

impl FrameAggregate for End {
    type Summary = Extreme;

    fn summarize(&self, values: &ArrayRef, into: &mut Vec<Option<Extreme>>) -> Result<()> {
        let values = values.as_primitive::<Float64Type>().iter();
        into.extend(values.map(|value| Some(Extreme(Some((*self, value?))))));
        Ok(())
    }

    fn results(&self, frames: impl Iterator<Item = Extreme>) -> Result<ArrayRef> {
        Ok(Arc::new(frames.map(|frame| Some(frame.0?.1)).collect::<Float64Array>()))
    }
}

/// An extreme, or without `end` the sum, of a type that is held as integers.
struct OfExact {
    end: Option<End>,
    result: DataType,
}

#[derive(Clone, Copy, Debug, Default)]
struct Exact(Option<(Option<End>, i128)>);

impl Summary for Exact {
    fn join(self, later: Self) -> Self {
        let (Some((end, one)), Some((_, other))) = (self.0, later.0) else {
            return Self(self.0.or(later.0));
        };
        let joined = match end {
            Some(End::Least) => one.min(other),
            Some(End::Greatest) => one.max(other),
            None => one.wrapping_add(other),
        };
        Self(Some((end, joined)))
    }
}

impl FrameAggregate for OfExact {
    type Summary = Exact;

    fn summarize(&self, values: &ArrayRef, into: &mut Vec<Option<Exact>>) -> Result<()> {
        let summary = |value: Option<i128>| Some(Exact(Some((self.end, value?))));
        if let Some(decimals) = values.as_primitive_opt::<Decimal128Type>() {
            into.extend(decimals.iter().map(summary));
        } else {
            let integers = cast(values, &DataType::Int64)?;
            let integers = integers.as_primitive::<Int64Type>().iter();
            into.extend(integers.map(|value| summary(value.map(i128::from))));
        }
        Ok(())
    }

    fn results(&self, frames: impl Iterator<Item = Exact>) -> Result<ArrayRef> {
        let wide: Decimal128Array = frames.map(|frame| Some(frame.0?.1)).collect();
        if let DataType::Decimal128(..) = self.result {
            return Ok(Arc::new(wide.with_data_type(self.result.clone())));
        }
        let integers: Int64Array = wide
            .try_unary(i64::try_from)
            .map_err(|_| Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"))?;
        Ok(cast(&integers, &self.result)?)
    }
}
