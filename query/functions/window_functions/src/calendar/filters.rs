//! A rule: over a `RANGE` of days or months, the `FILTER` of an aggregate becomes its last argument.
//!
//! DataFusion's physical call hides its filter, so no other operator could apply it.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::filter;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, LogicalPlan, Signature,
    Volatility, WindowFrameBound, WindowFunctionDefinition,
};
use expressions::rules::walk::for_each_expression;
use expressions::walk::{Walk, WalkPlan};

/// Moves the filters of such calls into their arguments.
pub fn move_filters(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let mut is_needed = false;
    for_each_expression(&plan, |expr| is_needed |= hides_filter(expr))?;
    if !is_needed {
        return Ok(plan);
    }
    let mut rewrite = |node: LogicalPlan| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let (names, input) = (NamePreserver::new(&node), Arc::clone(window.input.schema()));
        node.map_own_expressions(&mut |expr| {
            let (name, (_, result)) = (names.save(&expr), expr.to_field(&input)?);
            let moved = expr
                .transform_down(|expr| Ok(moved(expr, result.data_type(), result.is_nullable())))?;
            Ok(moved.update_data(|expr| name.restore(expr)))
        })
    };
    plan.rewrite_up_with_subqueries(&mut rewrite).data()
}

fn hides_filter(expr: &Expr) -> bool {
    use WindowFrameBound::{Following, Preceding};
    let Expr::WindowFunction(call) = expr else { return false };
    let has_days = |bound: &WindowFrameBound| {
        let (Preceding(offset) | Following(offset)) = bound else { return false };
        let ScalarValue::IntervalMonthDayNano(Some(step)) = offset else { return false };
        (step.months, step.days) != (0, 0)
    };
    let frame = &call.params.window_frame;
    call.params.filter.is_some() && (has_days(&frame.start_bound) || has_days(&frame.end_bound))
}

fn moved(mut expr: Expr, result: &DataType, is_nullable: bool) -> Transformed<Expr> {
    if hides_filter(&expr)
        && let Expr::WindowFunction(call) = &mut expr
        && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun
    {
        call.params.args.extend(call.params.filter.take().map(|filter| *filter));
        let (inner, result) = (Arc::clone(function), result.clone());
        let signature = Signature::variadic_any(Volatility::Immutable);
        *function = Arc::new(Filtered { inner, result, is_nullable, signature }.into());
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

/// An aggregate of the rows whose last argument is true.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Filtered {
    inner: Arc<AggregateUDF>,
    result: DataType,
    is_nullable: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Filtered {
    fn name(&self) -> &'static str {
        "filtered"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn is_nullable(&self) -> bool {
        self.is_nullable
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(data_type)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Filtering(self.inner.accumulator(without_filter(args))?)))
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Filtering(self.inner.create_sliding_accumulator(without_filter(args))?)))
    }
}

fn without_filter(args: AccumulatorArgs<'_>) -> AccumulatorArgs<'_> {
    let own = ..args.exprs.len() - 1;
    AccumulatorArgs { exprs: &args.exprs[own], expr_fields: &args.expr_fields[own], ..args }
}

#[derive(Debug)]
struct Filtering(Box<dyn Accumulator>);

fn passing(arguments: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let Some((passes, own)) = arguments.split_last() else { return Ok(Vec::new()) };
    own.iter().map(|values| Ok(filter(values, passes.as_boolean())?)).collect()
}

impl Accumulator for Filtering {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(&passing(arguments)?)
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.0.retract_batch(&passing(arguments)?)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.0.evaluate()
    }

    fn size(&self) -> usize {
        self.0.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states)
    }
}
