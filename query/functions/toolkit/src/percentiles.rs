//! Estimates of percentiles: the accessors that both sketches share.

mod tdigest;
mod uddsketch;

use datafusion::arrow::datatypes::Float64Type;
use values::error::Result;

use crate::aggregate::{State, rollup};
use crate::cells::{Cell, Row};
use crate::function::Type::{Array, Number};
use crate::function::{Function, Parameter, accessor, scalar};

trait Sketch: State {
    /// Returns the value at a rank from 0 to 1.
    fn value_at(&mut self, rank: f64) -> Option<f64>;

    fn rank_of(&mut self, value: f64) -> Option<f64>;

    fn count(&self) -> f64;

    fn sum(&self) -> f64;
}

pub(crate) fn functions() -> Vec<Function> {
    tdigest::functions().into_iter().chain(uddsketch::functions()).collect()
}

fn shared_functions<S: Sketch>(sketch: Parameter) -> Vec<Function> {
    let of_many = |name| {
        scalar(name, &[("percentiles", Array(&Number)), sketch], Array(&Number), |row| {
            let (mut sketch, ranks) = (row.summary::<S>(1)?, row.items::<Float64Type>(0));
            let values = ranks.into_iter().map(|rank| value_at(row, &mut sketch, rank));
            values.collect::<Result<Vec<_>>>().map(Cell::of)
        })
    };
    vec![
        rollup::<S>("rollup", sketch),
        scalar("approx_percentile", &[("percentile", Number), sketch], Number, |row| {
            value_at(row, &mut row.summary::<S>(1)?, Some(row.number(0)))
        }),
        of_many("approx_percentile_array"),
        of_many("approx_percentiles"),
        scalar("approx_percentile_rank", &[("value", Number), sketch], Number, |row| {
            Ok(row.summary::<S>(1)?.rank_of(row.number(0)))
        }),
        accessor("num_vals", sketch, Number, S::count),
        accessor("total", sketch, Number, S::sum),
        accessor("mean", sketch, Number, |sketch: &S| sketch.sum() / sketch.count()),
    ]
}

fn value_at(row: Row<'_>, sketch: &mut impl Sketch, rank: Option<f64>) -> Result<Option<f64>> {
    values::token::check()?;
    match rank {
        Some(rank) if !(0.0..=1.0).contains(&rank) => Err(row.must(0, "between 0 and 1")),
        _ => Ok(rank.and_then(|rank| sketch.value_at(rank))),
    }
}
