//! Groups and distinct rows whose equal values may differ in their bytes, as the numerics 1.0 and 1.00 do, or
//! one day and 24 hours.
//!
//! They are grouped by their keys, and one of the values stands for its group. Floats are their own keys, but
//! DataFusion gives 0 for a group of -0.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::{Column, DFSchema};
use datafusion::functions::core::expr_fn::r#struct;
use datafusion::functions_aggregate::expr_fn::first_value;
use datafusion::functions_window::expr_fn as window;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprFunctionExt, ExprSchemable, LogicalPlan, Projection, Window,
    cast, ident,
};
use expressions::functions::extremes::greatest;
use expressions::functions::keys::{ByKey, FIRST_OF_EQUAL, ROW_KEY};
use expressions::numeric::Kernel;
use expressions::rules::checked_arithmetic::length_of;
use typing::SqlType;
use values::error::Result;
use values::numeric::arrays::has_free;
use values::pg_type::JSONB;

use super::gap_fill::gap_fill_call;
use super::{Output, extended};
use crate::analyzer::Analyzer;
use crate::expr::keys::{by_key, has_keyed_extension};
use crate::expr::records::record_type;

/// For each of the first columns, its type, if that needs a key which its form does not tell.
pub(super) type KeyedTypes = [Option<SqlType>];

impl Analyzer<'_> {
    pub(super) fn keyed_type(&self, ty: &SqlType) -> Option<SqlType> {
        (ty.oid() == JSONB
            || ty.form.is_floating()
            || self.has_blanks(ty)
            || self.has_nested_keys(ty))
        .then(|| ty.clone())
    }

    /// Returns the type by whose keys a recursive UNION tells its rows apart, if their bytes will not do.
    pub(super) fn keyed_row(&self, columns: &[Output]) -> Option<SqlType> {
        let is_keyed =
            |column: &Output| self.keyed_type(&column.ty).is_some() || needs_key(&column.ty.form);
        let field = |column: &Output| {
            let plain = || SqlType::of_form(column.ty.form.clone());
            (column.name.clone(), self.keyed_type(&column.ty).unwrap_or_else(plain))
        };
        columns.iter().any(is_keyed).then(|| record_type(columns.iter().map(field).collect()))
    }
}

/// Adds the column [`ROW_KEY`] to rows of a type.
pub(super) fn with_row_key(plan: LogicalPlan, row: &SqlType) -> Result<LogicalPlan> {
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    extended(plan, [by_key(ByKey::Key, vec![r#struct(columns)], row).alias(ROW_KEY)])
}

/// Returns the key of the column at a place, if it needs one.
pub(super) fn key_at(
    at: usize,
    expr: &Expr,
    schema: &DFSchema,
    functions: &KeyedTypes,
) -> Option<Expr> {
    match functions.get(at) {
        Some(Some(ty)) if ty.form.is_floating() => None,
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
    let mut groups = node.schema.fields().iter().take(node.group_expr.len());
    let has_keys =
        functions.iter().any(Option::is_some) || groups.any(|field| needs_key(field.data_type()));
    if !has_keys {
        return Ok(LogicalPlan::Aggregate(node));
    }
    if node.group_expr.iter().any(|group| gap_fill_call(group).is_some()) {
        return grouped_by_first(node, functions);
    }
    let Aggregate { input, mut group_expr, mut aggr_expr, schema, .. } = node;
    let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    for (at, group) in group_expr.iter_mut().enumerate() {
        let (own, name) =
            (Column::from(schema.qualified_field(at)), format!("{FIRST_OF_EQUAL}{at}?"));
        let value = if let Some(key) = key_at(at, group, input.schema(), functions) {
            let value = std::mem::replace(group, key.alias(format!("?key {at}?")));
            aggr_expr.push(first_value(value.unalias(), Vec::new()).alias(&name));
            ident(name)
        } else if let Some(Some(float)) = functions.get(at) {
            // It keeps the first of equal values too, and is much faster than `first_value`.
            let double = cast(group.clone().unalias(), DataType::Float64);
            aggr_expr.push(greatest().call(vec![double]).alias(&name));
            cast(ident(name), float.form.clone())
        } else {
            continue;
        };
        columns[at] = value.alias_qualified(own.relation, own.name);
    }
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(input, group_expr, aggr_expr)?);
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(groups))?))
}

/// Groups by the first of equal values, because the rows that fill gaps have no aggregates.
fn grouped_by_first(node: Aggregate, functions: &KeyedTypes) -> Result<LogicalPlan> {
    let Aggregate { mut input, mut group_expr, aggr_expr, schema, .. } = node;
    for (at, group) in group_expr.iter_mut().enumerate() {
        let Some(key) = key_at(at, group, input.schema(), functions) else { continue };
        // What is computed of tags must stay a plain key, or downsampled rows would be left out.
        let may_be_tag = |column: &Column| {
            input.schema().qualified_field_from_column(column).is_ok_and(|(_, field)| {
                let form = field.data_type();
                form.is_string() || form.is_integer() || *form == DataType::Date32
            })
        };
        let has_spellings = matches!(functions.get(at), Some(Some(ty)) if has_keyed_extension(ty));
        if !has_spellings && key.column_refs().into_iter().all(may_be_tag) {
            continue;
        }
        let (own, name) =
            (Column::from(schema.qualified_field(at)), format!("{FIRST_OF_EQUAL}{at}?"));
        let value = std::mem::replace(group, ident(&name).alias_qualified(own.relation, own.name));
        let first = window::first_value(value.unalias()).partition_by(vec![key]).build()?;
        input = Arc::new(LogicalPlan::Window(Window::try_new(vec![first.alias(name)], input)?));
    }
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(input, group_expr, aggr_expr)?))
}
