//! An analyzer rule, the first: a table's name that stands for its row, as in `row_to_json(t)`.
//!
//! The planner knows columns alone, so such a name is planned as a call of [`ROW_OF`]. Here the columns are known.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::functions::core::named_struct;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::optimizer::AnalyzerRule;

use crate::functions::json::as_value;
use crate::rules::walk::{columns_read, for_each_expression, rewrite_expressions};
use values::error::Error;

/// A row of the table that its argument names, or the column of that name. Further arguments name its JSON columns.
pub const ROW_OF: &str = "__row_of";

/// Makes rows of the names of tables.
#[derive(Debug)]
pub struct WholeRows;

impl AnalyzerRule for WholeRows {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut any = false;
        for_each_expression(&plan, |expr| any |= named(expr).is_some())?;
        if !any {
            return Ok(plan);
        }
        plan.transform_up_with_subqueries(|plan| {
            let schema = columns_read(&plan)?;
            rewrite_expressions(plan, |expr| match named(&expr) {
                Some((name, documents)) => row_of(name, documents, &schema).map(Transformed::yes),
                None => Ok(Transformed::no(expr)),
            })
        })
        .data()
    }

    fn name(&self) -> &'static str {
        "whole_rows"
    }
}

fn named(expr: &Expr) -> Option<(&str, &[Expr])> {
    match expr {
        Expr::ScalarFunction(called) if called.name() == ROW_OF => match called.args.as_slice() {
            [Expr::Literal(ScalarValue::Utf8(Some(name)), _), documents @ ..] => {
                Some((name.as_str(), documents))
            }
            _ => None,
        },
        _ => None,
    }
}

fn row_of(name: &str, documents: &[Expr], schema: &DFSchema) -> Result<Expr> {
    if let Some((table, field)) = schema.iter().find(|(_, field)| field.name() == name) {
        return Ok(Expr::Column(Column::new(table.cloned(), field.name())));
    }
    let columns = schema.iter().filter(|(table, _)| table.is_some_and(|it| it.table() == name));
    let args: Vec<Expr> = columns
        .flat_map(|(table, field)| {
            let key = Expr::Literal(ScalarValue::from(field.name().as_str()), None);
            let column = Expr::Column(Column::new(table.cloned(), field.name()));
            let value = if documents.contains(&key) { as_value(column) } else { column };
            [key, value]
        })
        .collect();
    if args.is_empty() {
        return Err(Error::new("42703", format!("column \"{name}\" does not exist")).into());
    }
    Ok(Expr::ScalarFunction(ScalarFunction { func: named_struct(), args }))
}

pub(crate) fn function() -> ScalarUDF {
    let signature = Signature::variadic(vec![DataType::Utf8], Volatility::Immutable);
    ScalarUDF::from(RowOf { signature })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RowOf {
    signature: Signature,
}

impl ScalarUDFImpl for RowOf {
    fn name(&self) -> &'static str {
        ROW_OF
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(Error::internal("the name of a table was not replaced").into())
    }
}
