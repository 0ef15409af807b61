//! Groups and distinct rows whose equal values may differ in their bytes, as the numerics 1.0 and 1.00 do, or
//! one day and 24 hours.
//!
//! They are grouped by their keys, and one of the values stands for its group.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::{Column, DFSchema};
use datafusion::functions_aggregate::expr_fn::first_value;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable, LogicalPlan, Projection, ident,
};
use expressions::functions::keys::ByKey;
use expressions::rules::checked_arithmetic::length_of;
use numeric::Kernel;
use typing::SqlType;
use values::error::Result;
use values::numeric::arrays::has_free;
use values::pg_type::JSONB;

use crate::analyzer::Analyzer;
use crate::expr::keys::by_key;

/// For each of the first columns, its type, if that needs a key which its form does not tell.
pub(super) type KeyedTypes = [Option<SqlType>];

impl Analyzer<'_> {
    pub(super) fn keyed_type(&self, ty: &SqlType) -> Option<SqlType> {
        let is_document = self.is_postgresql() && ty.oid() == JSONB;
        (is_document || self.has_nested_keys(ty)).then(|| ty.clone())
    }
}

/// Returns the key of the column at a place, if it needs one.
pub(super) fn key_at(
    at: usize,
    expr: &Expr,
    schema: &DFSchema,
    functions: &KeyedTypes,
) -> Option<Expr> {
    match functions.get(at) {
        Some(Some(ty)) => Some(by_key(ByKey::Key, vec![expr.clone().unalias()], ty)),
        _ => key_of(expr, schema),
    }
}

/// Returns the key of an expression that needs one.
fn key_of(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let form = expr.get_type(schema).ok().filter(needs_key)?;
    let value = expr.clone().unalias();
    Some(if has_free(&form) { Kernel::Key.call(vec![value]) } else { length_of(value) })
}

fn needs_key(form: &DataType) -> bool {
    has_free(form) || *form == DataType::Interval(IntervalUnit::MonthDayNano)
}

pub(super) fn distinct(plan: LogicalPlan, functions: &KeyedTypes) -> Result<LogicalPlan> {
    if functions.iter().all(Option::is_none)
        && !plan.schema().fields().iter().any(|field| needs_key(field.data_type()))
    {
        return Ok(LogicalPlan::Distinct(Distinct::All(Arc::new(plan))));
    }
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    grouped(Aggregate::try_new(Arc::new(plan), columns, Vec::new())?, functions)
}

/// Returns a plan with the columns of an aggregation that has no grouping sets.
pub(super) fn grouped(node: Aggregate, functions: &KeyedTypes) -> Result<LogicalPlan> {
    if functions.iter().all(Option::is_none)
        && !node
            .schema
            .fields()
            .iter()
            .take(node.group_expr.len())
            .any(|field| needs_key(field.data_type()))
    {
        return Ok(LogicalPlan::Aggregate(node));
    }
    let Aggregate { input, mut group_expr, mut aggr_expr, schema, .. } = node;
    let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    for (at, group) in group_expr.iter_mut().enumerate() {
        let Some(key) = key_at(at, group, input.schema(), functions) else { continue };
        let (own, name) = (Column::from(schema.qualified_field(at)), format!("?value {at}?"));
        let value = std::mem::replace(group, key.alias(format!("?key {at}?")));
        aggr_expr.push(first_value(value.unalias(), Vec::new()).alias(&name));
        columns[at] = ident(name).alias_qualified(own.relation, own.name);
    }
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(input, group_expr, aggr_expr)?);
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(groups))?))
}
