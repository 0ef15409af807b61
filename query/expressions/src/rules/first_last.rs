//! `first` and `last` with their arguments in either order: `last(time, value)`, and TimescaleDB's `last(value, time)`.
//!
//! The second argument orders the rows if it alone is a timestamp; otherwise the first one does. The aggregates only
//! tell the planner their types. An analyzer rule replaces them by `first_value` and `last_value`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::functions_aggregate::first_last::{first_value_udaf, last_value_udaf};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, LogicalPlan, Signature,
    Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use values::error::Error;

use crate::rules::walk::rewrite_expressions;

/// Replaces `first` and `last`.
#[derive(Debug)]
pub struct OrderFirstAndLast;

impl AnalyzerRule for OrderFirstAndLast {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(rewrite).data()
    }

    fn name(&self) -> &'static str {
        "order_first_and_last"
    }
}

pub(crate) fn aggregates() -> [Arc<AggregateUDF>; 2] {
    ["first", "last"].map(|name| {
        let signature = Signature::any(2, Volatility::Immutable);
        Arc::new(AggregateUDF::from(FirstOrLast { name, signature }))
    })
}

fn rewrite(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    let schema = Arc::clone(aggregate.input.schema());
    rewrite_expressions(plan, |expr| match expr {
        Expr::AggregateFunction(mut call) if call.func.inner().is::<FirstOrLast>() => {
            let types = call.params.args.iter().map(|arg| arg.get_type(&schema));
            let value_at = value_position(&types.collect::<Result<Vec<_>>>()?);
            let key = call.params.args.remove(1 - value_at);
            call.params.order_by.insert(0, key.sort(true, false));
            let is_first = call.func.name() == "first";
            call.func = if is_first { first_value_udaf() } else { last_value_udaf() };
            Ok(Transformed::yes(Expr::AggregateFunction(call)))
        }
        other => Ok(Transformed::no(other)),
    })
}

/// Returns which of the two arguments is the value.
fn value_position(types: &[DataType]) -> usize {
    match types {
        [DataType::Timestamp(..), _] => 1,
        [_, DataType::Timestamp(..)] => 0,
        _ => 1,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FirstOrLast {
    name: &'static str,
    signature: Signature,
}

impl AggregateUDFImpl for FirstOrLast {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types.get(value_position(types)).cloned().unwrap_or(DataType::Null))
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let name = self.name;
        let error = Error::unsupported(format!("{name} as a window function"));
        Err(error.hint(format!("write {name}_value(value) OVER (… ORDER BY time)")).into())
    }
}
