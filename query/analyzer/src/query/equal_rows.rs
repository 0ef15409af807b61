//! Groups and distinct rows whose equal values may differ in their bytes, as the numerics 1.0 and 1.00 do.
//!
//! They are grouped by their keys, and one of the values stands for its group.

use std::sync::Arc;

use datafusion::common::{Column, DFSchema};
use datafusion::functions_aggregate::expr_fn::first_value;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable, LogicalPlan, Projection, ident,
};
use numeric::Kernel;
use values::error::Result;
use values::numeric::arrays::has_free;

/// Returns the key of an expression that needs one.
pub(super) fn key_of(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    expr.get_type(schema)
        .is_ok_and(|form| has_free(&form))
        .then(|| Kernel::Key.call(vec![expr.clone().unalias()]))
}

pub(super) fn distinct(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !plan.schema().fields().iter().any(|field| has_free(field.data_type())) {
        return Ok(LogicalPlan::Distinct(Distinct::All(Arc::new(plan))));
    }
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    grouped(Aggregate::try_new(Arc::new(plan), columns, Vec::new())?)
}

/// Returns a plan with the columns of an aggregation that has no grouping sets.
pub(super) fn grouped(node: Aggregate) -> Result<LogicalPlan> {
    if !node
        .schema
        .fields()
        .iter()
        .take(node.group_expr.len())
        .any(|field| has_free(field.data_type()))
    {
        return Ok(LogicalPlan::Aggregate(node));
    }
    let Aggregate { input, mut group_expr, mut aggr_expr, schema, .. } = node;
    let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    for (at, group) in group_expr.iter_mut().enumerate() {
        let Some(key) = key_of(group, input.schema()) else { continue };
        let (own, name) = (Column::from(schema.qualified_field(at)), format!("?value {at}?"));
        let value = std::mem::replace(group, key.alias(format!("?key {at}?")));
        aggr_expr.push(first_value(value.unalias(), Vec::new()).alias(&name));
        columns[at] = ident(name).alias_qualified(own.relation, own.name);
    }
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(input, group_expr, aggr_expr)?);
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(groups))?))
}
