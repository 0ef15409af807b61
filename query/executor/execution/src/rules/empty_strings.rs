//! A rule for one run of a plan: filters test `text <> ''` by the length of the string.
//!
//! Arrow calls `memcmp` for each empty string, and with the dangling pointer of an empty constant
//! that takes about 20 ns. This runs after a cached plan has got its constants.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::string::octet_length;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use expressions::walk::Walk;

type Plan = Arc<dyn ExecutionPlan>;
type Term = Arc<dyn PhysicalExpr>;

/// Rewrites such comparisons.
pub fn test_lengths(plan: Plan) -> Result<Plan> {
    let rewrite = |node: Plan| {
        let Some(filter) = node.downcast_ref::<FilterExec>() else {
            return Ok(Transformed::no(node));
        };
        let schema = filter.input().schema();
        let predicate = Arc::clone(filter.predicate()).transform_up(|term| {
            Ok(by_length(&term, &schema).map_or_else(|| Transformed::no(term), Transformed::yes))
        })?;
        if !predicate.transformed {
            return Ok(Transformed::no(node));
        }
        let filter = FilterExecBuilder::from(filter).with_predicate(predicate.data).build()?;
        Ok(Transformed::yes(Arc::new(filter) as Plan))
    };
    plan.transform_up(rewrite).data()
}

fn by_length(term: &Term, schema: &Schema) -> Option<Term> {
    let both = term.downcast_ref::<BinaryExpr>().filter(|both| *both.op() == Operator::NotEq)?;
    let ScalarValue::Utf8(Some(text)) = both.right().downcast_ref::<Literal>()?.value() else {
        return None;
    };
    if !text.is_empty() || both.left().data_type(schema).ok()? != DataType::Utf8 {
        return None;
    }
    let arguments = vec![Arc::clone(both.left())];
    let length =
        ScalarFunctionExpr::try_new(octet_length(), arguments, schema, Arc::default()).ok()?;
    Some(Arc::new(BinaryExpr::new(Arc::new(length), Operator::NotEq, lit(0_i32))))
}
