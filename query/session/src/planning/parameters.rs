//! The types of a plan's parameters. DataFusion infers those in comparisons, but not those in `coalesce` and CASE.

use std::collections::BTreeMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::type_coercion::binary::type_union_resolution;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use expressions::rules::untyped_literals::CHOOSING;
use values::error::Result;
use values::parameter::placeholder;

/// Returns the type of each parameter: declared, else inferred, else text.
pub(super) fn parameters_of(
    plan: &LogicalPlan,
    declared: &[Option<DataType>],
) -> Result<Vec<DataType>> {
    let mut inferred: BTreeMap<usize, Option<DataType>> = plan
        .get_parameter_types()?
        .into_iter()
        .filter_map(|(name, found)| {
            Some((placeholder(&name)?, found.filter(|found| !found.is_null())))
        })
        .collect();
    let declared_as = |number: usize| declared.get(number - 1).and_then(Clone::clone);
    if inferred.iter().any(|(number, found)| found.is_none() && declared_as(*number).is_none()) {
        plan.apply_with_subqueries(|node| {
            let schema = merge_schema(&node.inputs());
            node.apply_expressions(|expr| {
                expr.apply(|expr| {
                    infer(expr, &schema, &mut inferred);
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })?;
    }
    let count = inferred.keys().next_back().copied().unwrap_or(0).max(declared.len());
    let of = |number: usize| {
        let found = declared_as(number).or_else(|| inferred.get(&number).cloned().flatten());
        found.filter(|found| !found.is_null()).unwrap_or(DataType::Utf8)
    };
    Ok((1..=count).map(of).collect())
}

/// Gives the untyped parameters among the alternatives of an expression the type of the others.
fn infer(expr: &Expr, schema: &DFSchema, inferred: &mut BTreeMap<usize, Option<DataType>>) {
    let values: Vec<&Expr> = match expr {
        Expr::ScalarFunction(call) if CHOOSING.contains(&call.name()) => call.args.iter().collect(),
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, then)| then.as_ref());
            results.chain(case.else_expr.as_deref()).collect()
        }
        // DataFusion forgets the type of `v = $1` when it meets `$1 IS NULL` after it.
        Expr::Placeholder(_) => vec![expr],
        _ => return,
    };
    let types = values.iter().filter_map(|value| value.get_type(schema).ok());
    let types: Vec<DataType> = types.filter(|found| !found.is_null()).collect();
    let Some(common) = type_union_resolution(&types) else { return };
    for value in values {
        if let Expr::Placeholder(parameter) = value
            && let Some(number) = placeholder(&parameter.id)
        {
            inferred.entry(number).or_default().get_or_insert_with(|| common.clone());
        }
    }
}
