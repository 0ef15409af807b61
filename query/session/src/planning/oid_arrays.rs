//! Which columns of an answer are arrays of OIDs. An array does not tell what its numbers are, and asyncpg reads the
//! catalog's only where they are declared as such; so its origin in the plan is looked up.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use values::pg_type::{OID, OID_ARRAY, arrow_type, pg_metadata, type_oid};

/// Declares the columns of a plan's answer that are arrays of OIDs.
pub(super) fn declared(plan: &LogicalPlan, schema: &SchemaRef) -> SchemaRef {
    let found = |at: usize, field: &Field| {
        *field.data_type() == arrow_type(OID_ARRAY) && holds_oids(plan, at)
    };
    let fields = schema.fields().iter().enumerate();
    let fields = fields.map(|(at, field)| match found(at, field.as_ref()) {
        true => Arc::new(field.as_ref().clone().with_metadata(pg_metadata(OID_ARRAY))),
        false => Arc::clone(field),
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

fn holds_oids(plan: &LogicalPlan, at: usize) -> bool {
    match plan {
        LogicalPlan::Projection(node) => {
            node.expr.get(at).is_some_and(|expr| makes_oids(expr, &node.input))
        }
        LogicalPlan::Aggregate(node) => {
            let mut all = node.group_expr.iter().chain(node.aggr_expr.iter());
            all.nth(at).is_some_and(|expr| makes_oids(expr, &node.input))
        }
        LogicalPlan::RecursiveQuery(node) => holds_oids(&node.static_term, at),
        LogicalPlan::Join(node) => match at.checked_sub(node.left.schema().fields().len()) {
            Some(at) => holds_oids(&node.right, at),
            None => holds_oids(&node.left, at),
        },
        // The first part of a union tells of all.
        LogicalPlan::Union(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::SubqueryAlias(_) => {
            plan.inputs().first().is_some_and(|input| holds_oids(input, at))
        }
        _ => false,
    }
}

fn makes_oids(expr: &Expr, input: &LogicalPlan) -> bool {
    let schema: &DFSchema = input.schema();
    match expr {
        Expr::Alias(alias) => makes_oids(&alias.expr, input),
        Expr::Column(column) => {
            schema.index_of_column(column).is_ok_and(|at| holds_oids(input, at))
        }
        Expr::Case(case) => {
            case.when_then_expr.first().is_some_and(|(_, then)| makes_oids(then, input))
        }
        Expr::ScalarSubquery(subquery) => holds_oids(&subquery.subquery, 0),
        Expr::AggregateFunction(call) if call.func.name() == "array_agg" => {
            let field = call.params.args.first().map(|of| of.to_field(schema));
            matches!(field, Some(Ok((_, field))) if type_oid(&field) == OID)
        }
        _ => false,
    }
}
