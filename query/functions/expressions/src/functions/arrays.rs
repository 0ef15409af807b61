//! Arrays changed as PostgreSQL changes them, where DataFusion does so otherwise.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Datum, ListArray, Scalar};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::kernels::cmp::distinct;
use datafusion::arrow::compute::{concat, filter};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use values::error::Error;

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::{no_such_call, scalar_if};

/// `array_remove(a, x)`.
pub const WITHOUT: &str = "__array_without";

/// Fails unless the arrays that `array_agg` has collected make one of a further dimension.
pub(super) static RECTANGULAR: Definition = Definition {
    name: "__is_rectangular",
    takes: Takes::Any(1, 1),
    make: Make::Bool(is_rectangular),
};

/// Fails unless the arrays in `ARRAY[a, b]` have one length. Returns whether they have elements.
pub(super) static STACKED: Definition =
    Definition { name: "__is_stacked", takes: Takes::Any(1, 1), make: Make::Bool(is_stacked) };

fn is_stacked(row: &Row<'_>) -> values::error::Result<Option<bool>> {
    let all = row.arrays[0].as_list_opt::<i32>().map(|all| all.value(row.row));
    let Some(arrays) = all.as_ref().and_then(|all| all.as_list_opt::<i32>()) else {
        return Ok(None);
    };
    let mut lengths = arrays.iter().map(|array| array.map_or(0, |items| items.len()));
    let first = lengths.next().unwrap_or(0);
    if lengths.any(|length| length != first) {
        let message =
            "multidimensional arrays must have array expressions with matching dimensions";
        return Err(Error::new("2202E", message));
    }
    Ok(Some(first > 0))
}

fn is_rectangular(row: &Row<'_>) -> values::error::Result<Option<bool>> {
    let all =
        row.arrays[0].as_list_opt::<i32>().filter(|_| row.has(0)).map(|all| all.value(row.row));
    let Some(arrays) = all.as_ref().and_then(|all| all.as_list_opt::<i32>()) else {
        return Ok(None);
    };
    for at in 0..arrays.len() {
        let (sqlstate, what) = match arrays.value_length(at) {
            _ if arrays.is_null(at) => ("22004", "null arrays"),
            length if length != arrays.value_length(0) => {
                ("2202E", "arrays of different dimensionality")
            }
            0 => ("2202E", "empty arrays"),
            _ => continue,
        };
        return Err(Error::new(sqlstate, format!("cannot accumulate {what}")));
    }
    Ok(Some(true))
}

pub(super) fn without() -> ScalarUDF {
    ScalarUDF::from(Without(Signature::user_defined(Volatility::Immutable)))
}

/// An array without the elements that are equal to a value; NULL is equal to NULL.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Without(Signature);

impl ScalarUDFImpl for Without {
    fn name(&self) -> &'static str {
        WITHOUT
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        match found {
            [DataType::List(item), _] => Ok(vec![found[0].clone(), item.data_type().clone()]),
            [DataType::Null, value] => {
                Ok(vec![DataType::new_list(value.clone(), true), value.clone()])
            }
            _ => no_such_call("array_remove", found, "(array, element)"),
        }
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args.first().cloned().unwrap_or(DataType::Null))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let (lists, removed) = (arrays[0].as_list::<i32>(), &arrays[1]);
        let kept = (0..lists.len()).map(|row| {
            let items = lists.value(row);
            let value = Scalar::new(removed.slice(row, 1));
            let differs = distinct(&items as &dyn Datum, &value)?;
            filter(&items, &differs)
        });
        let kept = kept.collect::<std::result::Result<Vec<ArrayRef>, _>>()?;
        let DataType::List(item) = lists.data_type() else {
            return no_such_call("array_remove", &[lists.data_type().clone()], "(array, element)");
        };
        let parts: Vec<&dyn Array> = kept.iter().map(AsRef::as_ref).collect();
        let items = if parts.is_empty() { lists.values().slice(0, 0) } else { concat(&parts)? };
        let offsets = OffsetBuffer::from_lengths(kept.iter().map(|items| items.len()));
        let made = ListArray::try_new(Arc::clone(item), offsets, items, lists.nulls().cloned())?;
        scalar_if(&args.args, Arc::new(made))
    }
}
