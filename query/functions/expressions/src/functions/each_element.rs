//! Computes an expression of each element of an array, so that an array is cast as its elements are.
//!
//! The function holds its expression. No other node finds it by its name, so it runs where the query was planned.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::utils::list_ndims;
use datafusion::common::{Result, ToDFSchema};
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, EmptyRelation, Expr, LogicalPlan, Projection, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_plan::PhysicalExpr;
use values::error::Error;

use crate::functions::scalar_if;
use crate::rules::simplify::simplified;
use crate::walk::Walk;

/// The column by which the expression reads an element.
pub const ELEMENT: &str = "element";

/// Returns the function of arrays that computes `body` of their elements, which have the form `from`.
///
/// # Errors
/// An expression that reads anything but [`ELEMENT`].
pub fn function(body: Expr, from: DataType, state: &SessionState) -> Result<ScalarUDF> {
    let name = format!("each_element[{body}]");
    let schema = Schema::new(vec![Field::new(ELEMENT, from, true)]).to_dfschema_ref()?;
    let elements = LogicalPlan::EmptyRelation(EmptyRelation {
        produce_one_row: false,
        schema: Arc::clone(&schema),
    });
    let plan = LogicalPlan::Projection(Projection::try_new(vec![body], Arc::new(elements))?);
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
    let signature =
        Signature::any(1, if varies { Volatility::Stable } else { Volatility::Immutable });
    Ok(EachElement { name, to: body.data_type(schema.as_arrow())?, body, signature }.into())
}

#[derive(Debug, Eq)]
struct EachElement {
    name: String,
    body: Arc<dyn PhysicalExpr>,
    to: DataType,
    signature: Signature,
}

impl PartialEq for EachElement {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.body.eq(&other.body)
    }
}

impl std::hash::Hash for EachElement {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl EachElement {
    fn compute(&self, values: &ArrayRef) -> Result<ArrayRef> {
        if values.as_list_opt::<i32>().is_none() {
            let elements =
                RecordBatch::try_from_iter_with_nullable([(ELEMENT, Arc::clone(values), true)])?;
            return self.body.evaluate(&elements)?.into_array(values.len());
        }
        // Arrow keeps the elements of rows that were sliced off or became NULL. They must cause no error.
        let rows: UInt32Array =
            (0..values.len()).map(|row| values.is_valid(row).then_some(row as u32)).collect();
        let (_, offsets, items, nulls) =
            take(values, &rows, None)?.as_list::<i32>().clone().into_parts();
        let items = self.compute(&items)?;
        let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
        Ok(Arc::new(ListArray::try_new(item, offsets, items, nulls)?))
    }
}

impl ScalarUDFImpl for EachElement {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        let dimensions = forms.first().map_or(0, list_ndims);
        Ok((0..dimensions).fold(self.to.clone(), |item, _| DataType::new_list(item, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        scalar_if(&args.args, self.compute(&ColumnarValue::values_to_arrays(&args.args)?[0])?)
    }
}
