//! `sum`, `avg`, variances and standard deviations, from the exact sums of values and their squares.

mod groups;

use std::collections::BTreeMap;
use std::sync::Arc;

use bigdecimal::{BigDecimal, Signed};
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, Signature, Volatility,
};
use values::error;
use values::numeric::arrays::{free_form, read, scalar};
use values::numeric::{Numeric, SCALE_MAX};

use self::groups::GroupSums;
use crate::numeric::arithmetic::{add, divide, quotient, quotient_scale, scale};
use crate::numeric::powers::root;
use crate::numeric::scalars::{function, unfit};
use crate::registry::{AggregateProperties, Measure, Merge, PartialState, declare};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Statistic {
    #[default]
    Sum,
    Mean,
    Spread {
        is_sample: bool,
        is_root: bool,
    },
}

/// Begins the names of these aggregates.
pub(crate) const AGGREGATE_PREFIX: &str = "__numeric_";
const SUM: &str = "__numeric_sum";
const MEAN: &str = "__numeric_avg";
const STATISTICS: [(&str, Statistic); 6] = [
    (SUM, Statistic::Sum),
    (MEAN, Statistic::Mean),
    ("__numeric_var_pop", Statistic::Spread { is_sample: false, is_root: false }),
    ("__numeric_var_samp", Statistic::Spread { is_sample: true, is_root: false }),
    ("__numeric_stddev_pop", Statistic::Spread { is_sample: false, is_root: true }),
    ("__numeric_stddev_samp", Statistic::Spread { is_sample: true, is_root: true }),
];

/// Aggregates, each with the one that takes integers and their constant divisor instead of the quotients.
const OF_QUOTIENTS: [(&str, &str, Statistic); 2] = [
    (SUM, "__numeric_sum_of_quotients", Statistic::Sum),
    (MEAN, "__numeric_avg_of_quotients", Statistic::Mean),
];

/// Returns the name of the aggregate that computes another one from integers and their divisor.
pub(super) fn name_of_quotients(name: &str) -> Option<&'static str> {
    OF_QUOTIENTS.into_iter().find(|(plain, ..)| *plain == name).map(|(_, own, _)| own)
}

/// Returns the name of the aggregate that computes one of SQL's for free numerics. It ignores DISTINCT.
pub fn aggregate_name(name: &str) -> Option<&'static str> {
    let name = if name == "stddev" { "stddev_samp" } else { name };
    STATISTICS
        .iter()
        .map(|(own, _)| *own)
        .find(|own| own.strip_prefix(AGGREGATE_PREFIX) == Some(name))
}

/// Returns the aggregates for the registry of a session.
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    let aggregate = |(name, statistic): (_, Statistic)| {
        let signature = Signature::exact(vec![free_form()], Volatility::Immutable);
        Arc::new(declare(Aggregate { name, statistic, signature }.into(), statistic.properties()))
    };
    // Only the optimizer calls these, so no view merges them.
    let of_quotients = |(_, name, statistic)| {
        let signature = Signature::any(2, Volatility::Immutable);
        let properties =
            AggregateProperties { allows_unordered_scan: true, ..AggregateProperties::ORDERLESS };
        Arc::new(declare(Aggregate { name, statistic, signature }.into(), properties))
    };
    STATISTICS.map(aggregate).into_iter().chain(OF_QUOTIENTS.map(of_quotients)).collect()
}

impl Statistic {
    fn properties(self) -> AggregateProperties {
        let (is_sum, needs_squares) = (self == Self::Sum, matches!(self, Self::Spread { .. }));
        AggregateProperties {
            state: PartialState::NumericMoments { is_sum, needs_squares },
            merge: if is_sum {
                Merge::Repeat
            } else {
                Merge::FromMeasures { measures, merger: None }
            },
            allows_unordered_scan: !needs_squares,
            ..AggregateProperties::ORDERLESS
        }
    }
}

/// Returns the aggregates whose results are the columns of a partial result.
// FORMAT: docs/formats/sealed.md, v1
fn measures(value: &[Expr]) -> Vec<Measure> {
    let multiply = function("*").expect("multiplication is a listed kernel");
    let square = multiply.call([value, value].concat());
    vec![Measure::new("count", value), Measure::new(SUM, value), Measure::new(SUM, &[square])]
}

/// Computes the aggregate of a name for some values.
pub(crate) fn summarize<'a>(
    name: &str,
    values: impl Iterator<Item = &'a Numeric>,
) -> error::Result<Option<Numeric>> {
    let (_, statistic) = STATISTICS.into_iter().find(|(own, _)| *own == name).ok_or_else(unfit)?;
    let mut sums = Sums::new(statistic);
    values.for_each(|value| sums.change(value, 1));
    sums.result()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Aggregate {
    name: &'static str,
    statistic: Statistic,
    signature: Signature,
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(free_form())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let parts = [("count", DataType::Int64), ("sum", free_form()), ("squares", free_form())];
        Ok(parts
            .map(|(part, form)| Arc::new(Field::new(format!("{}[{part}]", args.name), form, true)))
            .into())
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(GroupSums::new(self.statistic, 1)))
    }

    fn create_sliding_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Sums::new(self.statistic)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        _: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(GroupSums::new(self.statistic, 0)))
    }
}

/// Sums of any length, from which values can be taken away again.
#[derive(Clone, Debug, Default)]
struct Sums {
    statistic: Statistic,
    count: i64,
    sum: BigDecimal,
    squares: BigDecimal,
    /// How often each scale occurs, and each value that is no number. Both end when their rows leave a frame.
    scales: BTreeMap<i64, i64>,
    specials: BTreeMap<Numeric, i64>,
}

impl Sums {
    fn new(statistic: Statistic) -> Self {
        Self { statistic, ..Self::default() }
    }

    /// Adds a value if `sign` is 1, and takes it away if it is -1.
    fn change(&mut self, value: &Numeric, sign: i64) {
        self.count += sign;
        self.change_sum(value, sign);
        if let (Statistic::Spread { .. }, Some(number)) = (self.statistic, value.finite()) {
            self.squares += number.square() * sign;
        }
    }

    fn change_sum(&mut self, value: &Numeric, sign: i64) {
        let Some(number) = value.finite() else {
            *self.specials.entry(value.clone()).or_default() += sign;
            return;
        };
        *self.scales.entry(scale(number)).or_default() += sign;
        if sign > 0 { self.sum += number } else { self.sum -= number }
    }

    fn change_all(&mut self, values: &ArrayRef, sign: i64) -> Result<()> {
        for value in read(values)?.filter_map(Result::transpose) {
            self.change(&value?, sign);
        }
        Ok(())
    }

    fn scale(&self) -> i64 {
        self.scales.iter().rfind(|(_, count)| **count > 0).map_or(0, |(scale, _)| *scale)
    }

    fn total(&self) -> error::Result<Numeric> {
        let mut specials = self.specials.iter().filter(|(_, count)| **count > 0);
        specials.try_fold(Numeric::rounded(&self.sum, self.scale())?, |sum, (value, _)| {
            add(&sum, value)
        })
    }

    fn total_of_squares(&self) -> error::Result<Numeric> {
        Numeric::rounded(&self.squares, scale(&self.squares).min(SCALE_MAX))
    }

    fn result(&self) -> error::Result<Option<Numeric>> {
        let total = self.total()?;
        Ok(Some(match self.statistic {
            _ if self.count == 0 => return Ok(None),
            Statistic::Sum => total,
            Statistic::Mean => divide(&total, &self.count.into())?,
            Statistic::Spread { is_sample: true, .. } if self.count == 1 => return Ok(None),
            Statistic::Spread { .. } if total.finite().is_none() => Numeric::NaN,
            Statistic::Spread { is_sample, is_root } => {
                let above =
                    (&self.squares * self.count - self.sum.square()).with_scale(2 * self.scale());
                if !above.is_positive() {
                    return Ok(Some(0.into()));
                }
                let below = BigDecimal::from(self.count) * (self.count - i64::from(is_sample));
                let scale = quotient_scale(&above, &below);
                match Numeric::rounded(&quotient(&above, &below, scale + 1), scale)? {
                    Numeric::Finite(variance) if is_root => root(&variance, scale)?,
                    variance => variance,
                }
            }
        }))
    }
}

impl Accumulator for Sums {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.change_all(&values[0], 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.change_all(&values[0], -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let squares = self.total_of_squares()?;
        Ok(vec![self.count.into(), scalar(Some(self.total()?))?, scalar(Some(squares))?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.count += states[0].as_primitive::<Int64Type>().iter().flatten().sum::<i64>();
        for (sum, squares) in read(&states[1])?.zip(read(&states[2])?) {
            if let (Some(sum), Some(Numeric::Finite(squares))) = (sum?, squares?) {
                self.change_sum(&sum, 1);
                self.squares += squares;
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(scalar(self.result()?)?)
    }

    fn size(&self) -> usize {
        /// The first node of a B-tree.
        const NODE_BYTES: usize = 200;
        let bits =
            self.sum.as_bigint_and_scale().0.bits() + self.squares.as_bigint_and_scale().0.bits();
        size_of::<Self>()
            + NODE_BYTES
            + self.scales.len() * size_of::<[i64; 2]>()
            + bits as usize / 8
    }
}
