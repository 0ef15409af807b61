//! Computes an expression with slots for one run, without making a filled copy of it.
//!
//! A physical call asks its arguments for their fields at each evaluation, and filling a slot copies
//! all nodes above it. For a few rows, that takes longer than the functions do. Here the fields are
//! found once, and the values of the slots are passed to the same functions as scalars.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{FieldRef, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{
    ColumnarValue, Operator, ScalarFunctionArgs, ScalarUDF, Volatility,
};
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::datum::apply_cmp;
use expressions::walk::Walk;
use values::error::Error;

use super::{is_slot, number, with_constants};

/// A physical expression that is ready to take the values of its slots.
#[derive(Debug)]
pub struct SlotExpression(Node);

#[derive(Debug)]
enum Node {
    WithoutSlots(Arc<dyn PhysicalExpr>),
    /// The index of a slot's value.
    Slot(usize),
    Call(Box<Call>),
    Cast(Box<SlotExpression>, Box<CastExpr>),
    Comparison(Box<[SlotExpression; 2]>, Operator),
    /// Any other operator with slots. It decides itself which of its operands are computed.
    Operator(Arc<dyn PhysicalExpr>),
}

/// A call of an immutable function, or of a user's.
#[derive(Debug)]
pub(super) struct Call {
    function: ScalarUDF,
    arguments: Vec<SlotExpression>,
    argument_fields: Vec<FieldRef>,
    result_field: FieldRef,
    options: Arc<ConfigOptions>,
}

impl SlotExpression {
    /// Prepares an expression over some columns. `options` are those that it was planned with.
    pub fn new(
        expr: &Arc<dyn PhysicalExpr>,
        input: &Schema,
        options: &Arc<ConfigOptions>,
    ) -> Result<Self> {
        Self::at_depth(expr, input, options, 0)
    }

    /// Computes it over some rows.
    pub fn evaluate(&self, rows: &RecordBatch, values: &[ScalarValue]) -> Result<ColumnarValue> {
        match &self.0 {
            Node::WithoutSlots(expr) => expr.evaluate(rows),
            Node::Slot(index) => {
                let value =
                    values.get(*index).ok_or_else(|| Error::internal("a slot has no value"))?;
                Ok(ColumnarValue::Scalar(value.clone()))
            }
            Node::Call(call) => call.evaluate(rows, values),
            Node::Cast(operand, cast) => {
                operand.evaluate(rows, values)?.cast_to(cast.cast_type(), Some(cast.cast_options()))
            }
            Node::Comparison(operands, op) => apply_cmp(
                *op,
                &operands[0].evaluate(rows, values)?,
                &operands[1].evaluate(rows, values)?,
            ),
            Node::Operator(expr) => with_constants(expr, rows.schema_ref(), values)?.evaluate(rows),
        }
    }

    fn at_depth(
        expr: &Arc<dyn PhysicalExpr>,
        input: &Schema,
        options: &Arc<ConfigOptions>,
        depth: usize,
    ) -> Result<Self> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        /// Deeper parts are filled as other operators are, which grows the stack as needed.
        const DEPTH_MAX: usize = 16;
        if let Some(number) = number(expr) {
            return Ok(Self(Node::Slot(number - 1)));
        }
        if !expr.exists(|part| Ok(is_slot(part)))? {
            return Ok(Self(Node::WithoutSlots(Arc::clone(expr))));
        }
        if depth == DEPTH_MAX {
            return Ok(Self(Node::Operator(Arc::clone(expr))));
        }
        let prepare = |operand| Self::at_depth(operand, input, options, depth + 1);
        Ok(Self(
            if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>()
                && call.fun().signature().volatility == Volatility::Immutable
            {
                Node::Call(Box::new(Call::new(call, input, options, depth)?))
            } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
                Node::Cast(Box::new(prepare(cast.expr())?), Box::new(cast.clone()))
            } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>()
                && matches!(binary.op(), Eq | NotEq | Lt | LtEq | Gt | GtEq)
            {
                Node::Comparison(
                    Box::new([prepare(binary.left())?, prepare(binary.right())?]),
                    *binary.op(),
                )
            } else {
                Node::Operator(Arc::clone(expr))
            },
        ))
    }
}

impl Call {
    pub(super) fn new(
        call: &ScalarFunctionExpr,
        input: &Schema,
        options: &Arc<ConfigOptions>,
        depth: usize,
    ) -> Result<Self> {
        let prepare = |argument| SlotExpression::at_depth(argument, input, options, depth + 1);
        let fields = call.args().iter().map(|argument| argument.return_field(input));
        Ok(Self {
            function: call.fun().clone(),
            arguments: call.args().iter().map(prepare).collect::<Result<_>>()?,
            argument_fields: fields.collect::<Result<_>>()?,
            result_field: call.return_field(input)?,
            options: Arc::clone(options),
        })
    }

    /// Calls an asynchronous function with the options of one run.
    pub(super) async fn evaluate_async(
        &self,
        rows: &RecordBatch,
        values: &[ScalarValue],
        options: &Arc<ConfigOptions>,
    ) -> Result<ArrayRef> {
        let function = self
            .function
            .as_async()
            .ok_or_else(|| Error::internal("an asynchronous function was expected"))?;
        let arguments = ScalarFunctionArgs {
            config_options: Arc::clone(options),
            ..self.compute_arguments(rows, values)?
        };
        function.invoke_async_with_args(arguments).await?.into_array_of_size(rows.num_rows())
    }

    fn compute_arguments(
        &self,
        rows: &RecordBatch,
        values: &[ScalarValue],
    ) -> Result<ScalarFunctionArgs> {
        let args = self.arguments.iter().map(|argument| argument.evaluate(rows, values));
        Ok(ScalarFunctionArgs {
            args: args.collect::<Result<_>>()?,
            arg_fields: self.argument_fields.clone(),
            number_rows: rows.num_rows(),
            return_field: Arc::clone(&self.result_field),
            config_options: Arc::clone(&self.options),
        })
    }

    /// A call of scalars gives a scalar, as if the optimizer had folded it.
    fn evaluate(&self, rows: &RecordBatch, values: &[ScalarValue]) -> Result<ColumnarValue> {
        let mut arguments = self.compute_arguments(rows, values)?;
        let are_scalars =
            arguments.args.iter().all(|value| matches!(value, ColumnarValue::Scalar(_)));
        if are_scalars {
            arguments.number_rows = 1;
        }
        match self.function.invoke_with_args(arguments)? {
            ColumnarValue::Array(only) if are_scalars && only.len() == 1 => {
                ScalarValue::try_from_array(&only, 0).map(ColumnarValue::Scalar)
            }
            other => Ok(other),
        }
    }
}
