//! An analyzer rule: a scalar subquery that may give no row may be NULL, and EXISTS holds where a subquery always gives one.
//!
//! DataFusion takes the value's own word for it, so that `(SELECT 1 WHERE false) IS NULL` would be false. A
//! function that may be NULL by its type is put around such values, one the optimizer cannot see through.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Subquery, Volatility, lit,
};
use datafusion::optimizer::AnalyzerRule;

use crate::rules::walk::rewrite_expressions;
use crate::walk::WalkPlan;

/// Makes what may be missing NULL.
#[derive(Debug)]
pub struct NullableSubqueries;

impl AnalyzerRule for NullableSubqueries {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut rewrite = |plan| rewrite_expressions(plan, may_be_null);
        plan.rewrite_up_with_subqueries(&mut rewrite).data()
    }

    fn name(&self) -> &'static str {
        "empty_subqueries"
    }
}

fn may_be_null(expr: Expr) -> Result<Transformed<Expr>> {
    let subquery = match expr {
        Expr::ScalarSubquery(subquery) => subquery,
        Expr::Exists(exists) if gives_one_row(&exists.subquery.subquery) => {
            return Ok(Transformed::yes(lit(!exists.negated)));
        }
        _ => return Ok(Transformed::no(expr)),
    };
    let plan = subquery.subquery.as_ref();
    // A value that may be NULL now is wrapped too: the optimizer may find that it is not, as when it drops an outer join.
    if gives_one_row(plan) || !subquery.outer_ref_columns.is_empty() {
        return Ok(Transformed::no(Expr::ScalarSubquery(subquery)));
    }
    let columns = plan.schema().columns().into_iter().map(|column| {
        let signature = Signature::any(1, Volatility::Volatile);
        let func = Arc::new(ScalarUDF::from(MaybeNull { signature }));
        let name = column.name.clone();
        let args = vec![Expr::Column(column)];
        Expr::ScalarFunction(ScalarFunction { func, args }).alias(name)
    });
    let plan = LogicalPlanBuilder::from(plan.clone()).project(columns)?.build()?;
    let subquery = Subquery { subquery: Arc::new(plan), ..subquery };
    Ok(Transformed::yes(Expr::ScalarSubquery(subquery)))
}

/// Returns whether a plan gives exactly one row whatever it reads: it aggregates without groups, or has one
/// row of its own.
fn gives_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        LogicalPlan::Projection(projection) => gives_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => gives_one_row(&alias.input),
        _ => false,
    }
}

/// Gives what it is given.
#[derive(Debug, PartialEq, Eq, Hash)]
struct MaybeNull {
    signature: Signature,
}

impl ScalarUDFImpl for MaybeNull {
    fn name(&self) -> &'static str {
        "maybe_null"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args.first().cloned().unwrap_or(DataType::Null))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.remove(0))
    }
}
