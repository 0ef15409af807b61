//! A call within a very deep expression, at which planning notices that the statement has to stop.
//!
//! DataFusion derives the type and the name of each level from all levels below it, and one step of planning does so for
//! every level. That takes a minute for some thousand operators. A checkpoint has a short name, and fails once it is late.
//! No rule looks into it, so it also keeps the checks of a record's unread fields.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};

/// Returns an expression with the same value. A checkpoint stays as it is, so that it still equals its copies.
pub fn around(value: Expr) -> Expr {
    if matches!(&value, Expr::ScalarFunction(call) if call.func.inner().is::<Checkpoint>()) {
        return value;
    }
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    let name = format!("checkpoint_{:x}", hasher.finish());
    let signature = Signature::any(1, Volatility::Immutable);
    ScalarUDF::from(Checkpoint { name, signature }).call(vec![value])
}

/// Undoes [`around`].
pub fn within(value: &Expr) -> &Expr {
    match value {
        Expr::ScalarFunction(call) if call.func.inner().is::<Checkpoint>() => &call.args[0],
        other => other,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checkpoint {
    /// It has a hash of the argument, because columns are told apart by their names.
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for Checkpoint {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, _: &[Expr]) -> Result<String> {
        Ok(self.name.clone())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        values::token::check()?;
        Ok(Arc::clone(&args.arg_fields[0]))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.remove(0))
    }
}
