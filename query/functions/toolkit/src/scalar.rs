//! The one registered function that computes all functions of a row.
//!
//! Each statement copies the registry, so the overloads do not get an entry each.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use expressions::functions::{no_such_call, scalar_if};
use values::error::Error;

use crate::cells::{Cell, Row, column};
use crate::function::{Body, Function};
use crate::overloads;

/// Takes the signature of a function, the time zone of its result, and then its arguments.
pub const SCALAR: &str = "__toolkit";

/// Returns the functions to register.
pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    vec![Arc::new(Dispatcher(Signature::variadic_any(Volatility::Immutable)).into())]
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Dispatcher(Signature);

fn find(signature: &ScalarValue, fields: &[FieldRef]) -> Option<&'static Function> {
    let signature = signature.try_as_str()??;
    let (name, _) = signature.split_once('(')?;
    let function = overloads(name).iter().find(|function| function.signature() == signature)?;
    function.takes(fields.get(2..)?.iter().map(|field| field.data_type())).then_some(function)
}

fn unfit<T>(fields: &[FieldRef]) -> Result<T> {
    let forms: Vec<_> = fields.iter().map(|field| field.data_type().clone()).collect();
    no_such_call(SCALAR, &forms, "(signature, zone, arguments)")
}

impl ScalarUDFImpl for Dispatcher {
    fn name(&self) -> &'static str {
        SCALAR
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(Error::internal("the first argument decides the type").into())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        if let [Some(signature), Some(ScalarValue::Utf8(Some(zone))), ..] = args.scalar_arguments
            && let Some(function) = find(signature, args.arg_fields)
        {
            return Ok(Arc::new(Field::new(SCALAR, function.returns.form(zone), true)));
        }
        unfit(args.arg_fields)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [ColumnarValue::Scalar(signature), _, arguments @ ..] = args.args.as_slice() else {
            return unfit(&args.arg_fields);
        };
        let Some(function @ Function { body: Body::Scalar(compute), .. }) =
            find(signature, &args.arg_fields)
        else {
            return unfit(&args.arg_fields);
        };
        let (mut columns, mut row_count) = (Vec::new(), 1);
        for argument in arguments {
            columns.push(match argument {
                ColumnarValue::Scalar(value) => value.to_array()?,
                ColumnarValue::Array(values) => {
                    row_count = values.len();
                    Arc::clone(values)
                }
            });
        }
        let rows = (0..row_count).map(|index| Row { function, columns: &columns, index });
        let results = rows.map(|row| if row.is_complete() { compute(row) } else { Ok(Cell::Null) });
        scalar_if(arguments, column(results, args.return_type())?)
    }
}
