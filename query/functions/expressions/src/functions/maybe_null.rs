//! `maybe_null(subquery)`: the value of a scalar subquery that may have no row.
//!
//! DataFusion gives a subquery the nullability of its column, so it would fold `(SELECT 1 WHERE false) IS NULL` to
//! false. The analyzer puts this call around it. The call ends when the subquery has become a nullable column.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Subquery, Volatility,
};
use values::error::Error;

const MAYBE_NULL: &str = "maybe_null";

/// Returns the value of a subquery, which is NULL if it has no row.
pub fn scalar_value(subquery: Subquery) -> Expr {
    // A nullable column is no reason to leave the call out: the optimizer may find that it is not nullable.
    if gives_one_row(&subquery.subquery) {
        return Expr::ScalarSubquery(subquery);
    }
    let signature = Signature::any(1, Volatility::Immutable);
    ScalarUDF::from(MaybeNull { signature }).call(vec![Expr::ScalarSubquery(subquery)])
}

/// Returns whether an expression is one that [`scalar_value`] makes.
pub fn is_scalar_value(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.name() == MAYBE_NULL,
        other => matches!(other, Expr::ScalarSubquery(_)),
    }
}

/// Returns whether a plan gives exactly one row whatever it reads: it aggregates without groups, or has one
/// row of its own.
pub fn gives_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        LogicalPlan::Projection(projection) => gives_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => gives_one_row(&alias.input),
        _ => false,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct MaybeNull {
    signature: Signature,
}

impl ScalarUDFImpl for MaybeNull {
    fn name(&self) -> &'static str {
        MAYBE_NULL
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args.first().cloned().unwrap_or(DataType::Null))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let value = args.arg_fields.first().ok_or_else(|| Error::internal("one argument"))?;
        // The metadata tell of JSON, uuid and the like.
        Ok(Arc::new(value.as_ref().clone().with_nullable(true)))
    }

    fn simplify(&self, mut args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let is_done = |value: &mut Expr| {
            value.try_as_col().is_some() && info.nullable(value).unwrap_or(false)
        };
        Ok(match args.pop_if(is_done) {
            Some(column) => ExprSimplifyResult::Simplified(column),
            None => ExprSimplifyResult::Original(args),
        })
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.remove(0))
    }
}
