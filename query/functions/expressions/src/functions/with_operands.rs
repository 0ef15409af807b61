//! Computes an expression of some operands, each of which is computed once however often the expression reads it.
//!
//! The function holds its expression. No other node finds it by its name, so it runs where the query was planned.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{Result, ToDFSchema};
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, EmptyRelation, Expr, LogicalPlan, Projection, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_plan::PhysicalExpr;
use values::error::Error;

use crate::rules::simplify::simplified;
use crate::walk::Walk;

/// Returns the function that computes `body` of its arguments, which it reads as the columns of a schema.
///
/// # Errors
/// An expression that reads anything else.
pub fn function(body: Expr, operands: Schema, state: &SessionState) -> Result<ScalarUDF> {
    let name = format!("with_operands[{body}]");
    let count = operands.fields().len();
    let Compiled { body, to, volatility } = compile(body, operands, state)?;
    Ok(WithOperands { name, body, to, signature: Signature::any(count, volatility) }.into())
}

/// An expression that a function holds.
pub(super) struct Compiled {
    pub(super) body: Arc<dyn PhysicalExpr>,
    /// The form of its result.
    pub(super) to: DataType,
    pub(super) volatility: Volatility,
}

/// Prepares an expression of some columns as a query would.
pub(super) fn compile(body: Expr, columns: Schema, state: &SessionState) -> Result<Compiled> {
    let schema = columns.to_dfschema_ref()?;
    let rows = LogicalPlan::EmptyRelation(EmptyRelation {
        produce_one_row: false,
        schema: Arc::clone(&schema),
    });
    let plan = LogicalPlan::Projection(Projection::try_new(vec![body], Arc::new(rows))?);
    // The rules choose its kernels. They will not see it within the query's plan.
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    let body =
        plan.expressions().pop().ok_or_else(|| Error::internal("a projection lost its column"))?;
    let varies = body.exists(|part| Ok(matches!(part, Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable)))?;
    let context = SimplifyContext::builder()
        .with_schema(Arc::clone(&schema))
        .with_config_options(Arc::clone(state.config_options()))
        .with_query_execution_start_time(state.execution_props().query_execution_start_time);
    let body = simplified(body.unalias(), context.build())?;
    let body = state.create_physical_expr(body, &schema)?;
    let volatility = if varies { Volatility::Stable } else { Volatility::Immutable };
    Ok(Compiled { to: body.data_type(schema.as_arrow())?, body, volatility })
}

#[derive(Debug, Eq)]
struct WithOperands {
    name: String,
    body: Arc<dyn PhysicalExpr>,
    to: DataType,
    signature: Signature,
}

impl PartialEq for WithOperands {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.body.eq(&other.body)
    }
}

impl std::hash::Hash for WithOperands {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for WithOperands {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.to.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let columns = args.args.iter().map(|operand| operand.to_array(args.number_rows));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let fields = columns.iter().map(|column| Field::new("", column.data_type().clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let options = RecordBatchOptions::new().with_row_count(Some(args.number_rows));
        self.body.evaluate(&RecordBatch::try_new_with_options(schema, columns, &options)?)
    }
}
