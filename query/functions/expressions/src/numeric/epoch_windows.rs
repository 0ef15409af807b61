//! A rule: Grafana's `GROUP BY floor(extract(epoch FROM time) / 60) * 60` groups by the number of the window.
//!
//! The key is a numeric. It is computed once for each group instead of each row.
//! Invariant: the key of each window differs from that of all others, so the groups stay the same.

use std::sync::Arc;

use bigdecimal::{BigDecimal, ToPrimitive};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, ident, lit,
};
use datafusion::optimizer::OptimizerConfig;
use model::time::{MICROSECOND_NS, SECOND_NS};
use values::numeric::Numeric;
use values::numeric::arrays::{self, free_form};

use crate::functions::keys::FIRST_OF_EQUAL;
use crate::numeric::floats::FloatOperation;
use crate::numeric::scalars::{Kernel, function};
use crate::time_operations::{Operation, operation};
use crate::walk::Walk;
use crate::wide_times::epoch_operand;

const SECOND_US: i64 = SECOND_NS / MICROSECOND_NS;
/// Doubles compute exactly with multiples of this, and with widths up to about 30 years.
const WIDTH_US_MIN: i64 = 1_000;
const WIDTH_US_MAX: i64 = 1_000_000_000 * SECOND_US;
/// The name of the key that replaces the numeric.
const NUMBER: &str = "__window_number";

/// Rewrites an aggregation.
pub fn group_by_window_number(
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(node) = &plan else { return Ok(Transformed::no(plan)) };
    let found = node.group_expr.iter().enumerate().find_map(|(at, key)| {
        let window = Window::of_key(key, node.input.schema())?;
        Some((at, window.number(config)?, window.floor))
    });
    let Some((place, number, floor)) = found else { return Ok(Transformed::no(plan)) };
    let name = format!("{NUMBER}_{place}");
    let as_numeric = Kernel::Cast.call(vec![ident(&name), lit(arrays::scalar(None)?)]);
    let of_group = |expr: &Expr| {
        let replace = |part: Expr| match part == *floor {
            true => Ok(Transformed::yes(as_numeric.clone())),
            false => Ok(Transformed::no(part)),
        };
        expr.clone().unalias().transform_down(replace).data()
    };
    let columns = node.schema.columns();
    let mut shown: Vec<Expr> = columns.iter().cloned().map(Expr::Column).collect();
    let mut show = |at: usize, value: Expr| {
        shown[at] = value.alias_qualified(columns[at].relation.clone(), &columns[at].name);
    };
    let (mut keys, mut aggregates) = (node.group_expr.clone(), Vec::new());
    show(place, of_group(&keys[place])?);
    keys[place] = number.alias(&name);
    for (at, aggregate) in node.aggr_expr.iter().enumerate() {
        let window = |value| Window::of_key(value, node.input.schema());
        match shown_key(aggregate).filter(|&value| window(value).is_some_and(|w| w.floor == floor))
        {
            Some(value) => show(columns.len() - node.aggr_expr.len() + at, of_group(value)?),
            None => aggregates.push(aggregate.clone()),
        }
    }
    let groups = Aggregate::try_new(Arc::clone(&node.input), keys, aggregates)?;
    let shown = Projection::try_new(shown, Arc::new(LogicalPlan::Aggregate(groups)))?;
    Ok(Transformed::yes(LogicalPlan::Projection(shown)))
}

/// Returns the argument of the aggregate that gives a group the first of its equal keys.
fn shown_key(aggregate: &Expr) -> Option<&Expr> {
    let Expr::Alias(alias) = aggregate else { return None };
    let Expr::AggregateFunction(call) = alias.expr.as_ref() else { return None };
    call.params.args.first().filter(|_| alias.name.starts_with(FIRST_OF_EQUAL))
}

/// `floor(seconds / width)` of numerics.
struct Window<'a> {
    floor: &'a Expr,
    /// The epoch of a narrow timestamp, as a double.
    seconds: &'a Expr,
    width: &'a Expr,
    width_us: i64,
}

impl<'a> Window<'a> {
    /// Finds the window whose number or start a key is. That may be cast to a double, an integer or a timestamp.
    fn of_key(key: &'a Expr, schema: &DFSchema) -> Option<Self> {
        if let Expr::Alias(alias) = key {
            return Self::of_key(&alias.expr, schema);
        }
        if let Some([value]) = arguments(key, Kernel::Key) {
            return Self::of_start(value, schema);
        }
        let number = epoch_operand(key).unwrap_or(key);
        let Some([value, like]) = arguments(number, Kernel::Cast) else {
            return Self::of_start(key, schema);
        };
        let (window, to) = (Self::of_start(value, schema)?, like.as_literal()?.data_type());
        (to == DataType::Float64 || (to == DataType::Int64 && window.has_whole_seconds()))
            .then_some(window)
    }

    fn of_start(start: &'a Expr, schema: &DFSchema) -> Option<Self> {
        match arguments(start, function("*")?) {
            Some([floor, factor]) => {
                Self::of_floor(floor, schema).filter(|window| window.width == factor)
            }
            _ => Self::of_floor(start, schema),
        }
    }

    fn of_floor(floor: &'a Expr, schema: &DFSchema) -> Option<Self> {
        let [quotient] = arguments(floor, function("floor")?)? else { return None };
        let [dividend, width] = arguments(quotient, function("/")?)? else { return None };
        let [fixed, _] = arguments(dividend, Kernel::Cast)? else { return None };
        let (Operation::Cast(DataType::Decimal128(16.., 6)), seconds) = operation(fixed)? else {
            return None;
        };
        let (Operation::Epoch, time) = operation(seconds)? else { return None };
        let is_narrow =
            matches!(time.get_type(schema).ok()?, DataType::Timestamp(TimeUnit::Nanosecond, _));
        let fits = is_narrow
            && !time.is_volatile()
            && !time.contains_outer()
            && seconds.get_type(schema).ok()? == DataType::Float64;
        fits.then_some(Self { floor, seconds, width, width_us: microseconds(width)? })
    }

    fn has_whole_seconds(&self) -> bool {
        self.width_us % SECOND_US == 0
    }

    /// Returns the same number as a double. Window states know the form with whole seconds.
    fn number(&self, config: &dyn OptimizerConfig) -> Option<Expr> {
        let call =
            |name, value| Some(config.function_registry()?.udf(name).ok()?.call(vec![value]));
        let seconds = self.seconds.clone();
        let (count, width) = match self.has_whole_seconds() {
            true => (seconds, self.width_us / SECOND_US),
            false => (call("round", seconds * lit(SECOND_US as f64))?, self.width_us),
        };
        call("floor", Kernel::Float(FloatOperation::Divide).call(vec![count, lit(width as f64)]))
    }
}

pub(super) fn arguments(expr: &Expr, kernel: Kernel) -> Option<&[Expr]> {
    let Expr::ScalarFunction(call) = expr else { return None };
    kernel.is(&call.func).then_some(call.args.as_slice())
}

/// Returns a constant width of whole milliseconds.
fn microseconds(width: &Expr) -> Option<i64> {
    let width = width.as_literal().filter(|width| width.data_type() == free_form())?;
    let Numeric::Finite(seconds) = arrays::read(&width.to_array().ok()?).ok()?.next()?.ok()??
    else {
        return None;
    };
    let exact = Some(seconds * SECOND_US).filter(BigDecimal::is_integer)?;
    exact.to_i64().filter(|us| (WIDTH_US_MIN..=WIDTH_US_MAX).contains(us) && us % WIDTH_US_MIN == 0)
}
