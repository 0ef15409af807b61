//! Makes one aggregate of an expression over `array_agg`, as an exact percentile is. A materialized view stores
//! the results of its aggregates, and would otherwise store every value.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Expr, ScalarFunctionArgs,
    ScalarUDF, Signature, Volatility, ident,
};
use expressions::functions::with_operands;
use expressions::walk::Walk;

use crate::analyzer::Analyzer;
use crate::typed::Typed;

const VALUES: &str = "?values?";

/// An aggregate, and a function of its result.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Finished {
    name: String,
    inner: Arc<AggregateUDF>,
    finish: ScalarUDF,
    form: DataType,
}

#[derive(Debug)]
struct Finishing {
    inner: Box<dyn Accumulator>,
    finish: ScalarUDF,
    field: FieldRef,
}

impl Analyzer<'_> {
    /// Returns an expression of collected values and of constants as one aggregate, within a materialized view.
    pub(super) fn one_aggregate(&self, name: &str, values: &Typed, result: Typed) -> Result<Typed> {
        let (Expr::AggregateFunction(call), true) = (&values.expr, self.context.is_materialized)
        else {
            return Ok(result);
        };
        let replace = |part: Expr| {
            Ok(if part == values.expr {
                Transformed::yes(ident(VALUES))
            } else {
                Transformed::no(part)
            })
        };
        let body = result.expr.clone().transform_down(replace)?.data;
        let operands = Schema::new(vec![Field::new(VALUES, values.ty.form.clone(), true)]);
        let finish = with_operands::function(body, operands, self.state).ok();
        let Some(finish) = finish.filter(|one| one.signature().volatility == Volatility::Immutable)
        else {
            return Ok(result);
        };
        let (inner, form) = (Arc::clone(&call.func), result.ty.form.clone());
        let func = Arc::new(
            Finished { name: format!("{name} {}", finish.name()), inner, finish, form }.into(),
        );
        Ok(Typed::new(
            Expr::AggregateFunction(AggregateFunction { func, params: call.params.clone() }),
            result.ty,
        ))
    }
}

impl AggregateUDFImpl for Finished {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.form.clone())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let (finish, field) = (self.finish.clone(), Arc::clone(&args.return_field));
        Ok(Box::new(Finishing { inner: self.inner.accumulator(args)?, finish, field }))
    }
}

impl Accumulator for Finishing {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.inner.size()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let values = self.inner.evaluate()?.to_array()?;
        let result = self.finish.invoke_with_args(ScalarFunctionArgs {
            arg_fields: vec![Arc::new(Field::new(VALUES, values.data_type().clone(), true))],
            args: vec![ColumnarValue::Array(values)],
            number_rows: 1,
            return_field: Arc::clone(&self.field),
            config_options: Arc::<ConfigOptions>::default(),
        })?;
        ScalarValue::try_from_array(&result.into_array(1)?, 0)
    }
}
