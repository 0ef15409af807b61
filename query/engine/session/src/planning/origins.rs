//! Finds the table and the column that a column of a result comes from. Drivers ask the catalog about them: whether the
//! column may be NULL, which key identifies a row that the user edits. Readers of Arrow need to know which numerics are stored.

use std::sync::Arc;

use datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::logical_expr::{Distinct, Expr, JoinType, LogicalPlan};
use runtime::files::computed_numerics::mark_computed;
use values::numeric::arrays::has_free;
use values::pg_type::{with_modifier, with_origin};
use values::sql_type::{SqlType, TypeModifier};

use crate::state::Session;
use catalog::pg_catalog::objects::table_oid;

/// Notes the origins and the type modifiers in the columns of a plan's result.
pub(super) fn noted(session: &Session, plan: &LogicalPlan, schema: &Schema) -> SchemaRef {
    let fields =
        schema.fields().iter().enumerate().map(|(at, field)| match origin(session, plan, at) {
            Some((origin, modifier)) => {
                Arc::new(with_modifier(with_origin(field, origin), modifier))
            }
            None => Arc::clone(field),
        });
    with_computed_numerics(plan, fields)
}

/// Marks the arbitrary-precision numerics that a plan computes.
fn with_computed_numerics(plan: &LogicalPlan, fields: impl Iterator<Item = FieldRef>) -> SchemaRef {
    let fields = fields.enumerate().map(|(at, mut field)| {
        if has_free(field.data_type()) && !is_stored(plan, at) {
            mark_computed(Arc::make_mut(&mut field));
        }
        field
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Returns whether a column may have the values of a table as they are. In doubt it does, because
/// these keep their digits.
fn is_stored(plan: &LogicalPlan, at: usize) -> bool {
    let of_input = |expr: Option<&Expr>, input: &LogicalPlan| {
        let expr = expr.map(|expr| expr.clone().unalias_nested().data);
        let column = expr.as_ref().and_then(Expr::try_as_col);
        column.is_some_and(|column| {
            input.schema().maybe_index_of_column(column).is_none_or(|at| is_stored(input, at))
        })
    };
    match plan {
        LogicalPlan::Projection(node) => of_input(node.expr.get(at), &node.input),
        LogicalPlan::Distinct(Distinct::On(node)) => {
            of_input(node.select_expr.get(at), &node.input)
        }
        LogicalPlan::Aggregate(node) => match node.group_expr.as_slice() {
            [Expr::GroupingSet(sets)] => {
                of_input(sets.distinct_expr().get(at).copied(), &node.input)
            }
            keys => of_input(keys.get(at), &node.input),
        },
        LogicalPlan::Window(node) => {
            at < node.input.schema().fields().len() && is_stored(&node.input, at)
        }
        LogicalPlan::Values(_) => false,
        LogicalPlan::Union(node) => node.inputs.iter().any(|input| is_stored(input, at)),
        LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::SubqueryAlias(_) => plan.inputs().iter().all(|input| is_stored(input, at)),
        // Joins, and the nodes that fill gaps, pass columns on by name.
        _ => plan.schema().columns().get(at).is_none_or(|column| {
            plan.inputs().iter().all(|input| {
                input.schema().maybe_index_of_column(column).is_none_or(|at| is_stored(input, at))
            })
        }),
    }
}

/// Returns the table and the place of a column, and its type modifier. Returns none for the inner side of an outer join:
/// drivers would take its columns for NOT NULL.
fn origin(session: &Session, plan: &LogicalPlan, at: usize) -> Option<((i32, i16), TypeModifier)> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            let (catalog, parts) = (session.catalog(), scan.table_name.to_vec());
            let (database, table) = session.locate(&parts).ok()?;
            let table = catalog.relation(session.user_database(&database).ok()?.id, table)?;
            let field = scan.projected_schema.fields().get(at)?;
            let place = match table.definition() {
                Some(table) => table.column(field.name())?.0,
                None => table.columns.iter().position(|column| column.name == *field.name())?,
            };
            let modifier = SqlType::of_column(field).modifier;
            Some(((table_oid(table), i16::try_from(place + 1).ok()?), modifier))
        }
        LogicalPlan::Projection(node) => {
            let mut expr = node.expr.get(at)?;
            while let Expr::Alias(alias) = expr {
                expr = &alias.expr;
            }
            origin(
                session,
                &node.input,
                node.input.schema().maybe_index_of_column(expr.try_as_col()?)?,
            )
        }
        LogicalPlan::Join(node) => {
            match (at.checked_sub(node.left.schema().fields().len()), node.join_type) {
                (None, JoinType::Inner | JoinType::Left) => origin(session, &node.left, at),
                (Some(at), JoinType::Inner | JoinType::Right) => origin(session, &node.right, at),
                _ => None,
            }
        }
        LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::SubqueryAlias(_) => origin(session, plan.inputs().first()?, at),
        _ => None,
    }
}
