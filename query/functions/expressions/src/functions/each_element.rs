//! Computes an expression of each element of an array, so that an array is cast as its elements are.
//!
//! The function holds its expression. No other node finds it by its name, so it runs where the query was planned.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::Result;
use datafusion::common::utils::list_ndims;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::physical_plan::PhysicalExpr;

use crate::functions::scalar_if;
use crate::functions::with_operands::{Compiled, compile};

/// The column by which the expression reads an element.
pub const ELEMENT: &str = "element";

/// Returns the function of arrays that computes `body` of their elements, which have the form `from`.
///
/// # Errors
/// An expression that reads anything but [`ELEMENT`].
pub fn function(body: Expr, from: DataType, state: &SessionState) -> Result<ScalarUDF> {
    let name = format!("each_element[{body}]");
    let element_dimensions = list_ndims(&from);
    let columns = Schema::new(vec![Field::new(ELEMENT, from, true)]);
    let Compiled { body, to, volatility } = compile(body, columns, state)?;
    Ok(EachElement { name, body, to, element_dimensions, signature: Signature::any(1, volatility) }
        .into())
}

#[derive(Debug, Eq)]
struct EachElement {
    name: String,
    body: Arc<dyn PhysicalExpr>,
    to: DataType,
    /// Above 0 if the elements are the inner arrays.
    element_dimensions: u64,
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
        if values.as_list_opt::<i32>().is_none()
            || list_ndims(values.data_type()) == self.element_dimensions
        {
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
        Ok((self.element_dimensions..dimensions)
            .fold(self.to.clone(), |item, _| DataType::new_list(item, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        scalar_if(&args.args, self.compute(&ColumnarValue::values_to_arrays(&args.args)?[0])?)
    }
}
