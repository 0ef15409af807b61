//! An analyzer rule: OIDs, `regclass` and the like mean what PostgreSQL has them mean beside texts, and read as names where
//! they are cast to text. A constant beside a UUID is read as one. It runs before and after types are coerced: casts may come of that.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::unicode::expr_fn::substring;
use datafusion::logical_expr::expr::{Between, Cast, InList, ScalarFunction};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawFieldAccessExpr};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, GetFieldAccess, LogicalPlan, Operator, Projection, Union, lit,
};
use datafusion::optimizer::AnalyzerRule;

use crate::functions::json;
use crate::functions::objects::{TextOfObject, is_vector, reads};
use crate::functions::uuids::as_uuid;
use crate::rules::walk::{columns_read, rewrite_expressions};
use values::named::{is_reg, reads_otherwise};
use values::pg_type::{self as pg, PG_TYPE, type_oid};

/// Reads literals beside OIDs as OIDs, and writes OIDs that are cast to text as names.
#[derive(Debug)]
pub struct ObjectValues;

impl AnalyzerRule for ObjectValues {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        if !has_objects(&plan)? {
            return Ok(plan);
        }
        let rewritten = plan.transform_up_with_subqueries(|plan| {
            if let LogicalPlan::Union(union) = plan {
                return as_oids(union);
            }
            let schema = columns_read(&plan)?;
            rewrite_expressions(plan, |expr| Ok(rewrite(expr, &schema)))
        });
        rewritten.data()
    }

    fn name(&self) -> &'static str {
        "object_values"
    }
}

/// Makes plain OIDs of `regclass` and the like in a column of a union where another part has plain ones.
fn as_oids(union: Union) -> Result<Transformed<LogicalPlan>> {
    let type_at = |part: &Arc<LogicalPlan>, at: usize| type_oid(part.schema().field(at));
    let changes = |part: &Arc<LogicalPlan>, at: usize| {
        is_reg(type_at(part, at)) && union.inputs.iter().any(|other| type_at(other, at) == pg::OID)
    };
    let width = union.schema.fields().len();
    if !union.inputs.iter().any(|part| (0..width).any(|at| changes(part, at))) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    let mut parts = Vec::new();
    for part in &union.inputs {
        let columns = part.schema().columns().into_iter().enumerate().map(|(at, column)| {
            match reads(pg::OID).filter(|_| changes(part, at)) {
                Some(oid) => oid
                    .call(vec![Expr::Column(column.clone())])
                    .alias_qualified(column.relation, column.name),
                None => Expr::Column(column),
            }
        });
        parts.push(Arc::new(LogicalPlan::Projection(Projection::try_new(
            columns.collect(),
            Arc::clone(part),
        )?)));
    }
    Ok(Transformed::yes(LogicalPlan::Union(Union::try_new_with_loose_types(parts)?)))
}

/// Returns whether a plan reads tables of the catalog, or makes OIDs of names.
fn has_objects(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        found |= match node {
            LogicalPlan::TableScan(scan) => {
                let schema = scan.source.schema();
                schema.fields().iter().any(|field| field.metadata().contains_key(PG_TYPE))
            }
            other => {
                let mut calls = false;
                other.apply_expressions(|expr| {
                    calls |= expr.exists(|expr| Ok(makes_object(expr)))?;
                    Ok(TreeNodeRecursion::Continue)
                })?;
                calls
            }
        };
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(found)
}

fn makes_object(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    let name = call.func.name();
    name.starts_with("__reg") || name.starts_with("to_reg") || name == "__oid"
}

/// Returns the type that a literal has beside an expression whose values are OIDs: a name is none.
fn object_type(expr: &Expr, schema: &DFSchema) -> Option<i32> {
    let (_, field) = expr.to_field(schema).ok()?;
    match type_oid(&field) {
        // Its field may have kept the mark of a UUID.
        pg::UUID if matches!(expr, Expr::Cast(_)) => None,
        found @ (pg::XID | pg::UUID) => Some(found),
        found if found == pg::OID || is_reg(found) => Some(pg::OID),
        _ => None,
    }
}

fn rewrite(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(op) => {
            let (reads_right, reads_left) = (is_constant(&right), is_constant(&left));
            let of_left = object_type(&left, schema).filter(|_| reads_right);
            let of_right = object_type(&right, schema).filter(|_| reads_left);
            let changes = of_left.is_some() || of_right.is_some();
            let (left, right) = (read_as(of_right, *left), read_as(of_left, *right));
            let made = Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)));
            if changes { Transformed::yes(made) } else { Transformed::no(made) }
        }
        Expr::InList(InList { expr, list, negated }) if list.iter().any(is_constant) => {
            let of = object_type(&expr, schema);
            let list = list.into_iter().map(|one| read_as(of, one)).collect();
            Transformed::yes(Expr::InList(InList { expr, list, negated }))
        }
        Expr::Between(Between { expr, negated, low, high })
            if is_constant(&low) || is_constant(&high) =>
        {
            let of = object_type(&expr, schema);
            let (low, high) = (Box::new(read_as(of, *low)), Box::new(read_as(of, *high)));
            Transformed::yes(Expr::Between(Between { expr, negated, low, high }))
        }
        Expr::Cast(Cast { expr, field }) => cast_of(expr, field, schema),
        other => match chosen(&other).and_then(|result| reg_type(result, schema)).and_then(reads) {
            // The choice itself has the type of a plain number.
            Some(func) => {
                Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args: vec![other] }))
            }
            None => Transformed::no(other),
        },
    }
}

/// Returns a result of an expression that chooses among several.
fn chosen(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Case(case) => case.when_then_expr.first().map(|(_, then)| then.as_ref()),
        Expr::ScalarFunction(call) if call.func.name() == "coalesce" => call.args.first(),
        _ => None,
    }
}

/// Returns the type of an expression whose values read as names.
fn reg_type(expr: &Expr, schema: &DFSchema) -> Option<i32> {
    let (_, field) = expr.to_field(schema).ok()?;
    Some(type_oid(&field)).filter(|found| is_reg(*found))
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

fn is_text(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Utf8(Some(_)), _))
}

/// Returns whether an expression is a text in quotes, or a parameter that may be one.
fn is_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(Cast { expr, field }) => {
            *field.data_type() == DataType::Utf8 && is_constant(expr)
        }
        Expr::Placeholder(one) => {
            one.field.as_ref().is_some_and(|field| *field.data_type() == DataType::Utf8)
        }
        _ => is_text(expr),
    }
}

/// Reads a constant as a UUID, or a literal as an OID of a type.
fn read_as(of: Option<i32>, literal: Expr) -> Expr {
    match of.and_then(reads) {
        _ if of == Some(pg::UUID) && is_constant(&literal) => as_uuid(literal),
        Some(func) if is_text(&literal) => {
            Expr::ScalarFunction(ScalarFunction { func, args: vec![literal] })
        }
        _ => literal,
    }
}

/// Writes the cast of an OID as PostgreSQL has it: to text its name, to a number a plain one.
fn cast_of(expr: Box<Expr>, field: FieldRef, schema: &DFSchema) -> Transformed<Expr> {
    let from = expr.to_field(schema).map(|(_, field)| type_oid(&field));
    let from = from.ok().filter(|from| reads_otherwise(*from));
    match (from, field.data_type()) {
        (Some(from), DataType::Utf8) => {
            let call = ScalarFunction { func: TextOfObject::function(from), args: vec![*expr] };
            Transformed::yes(Expr::ScalarFunction(call))
        }
        // The sum is a plain number; a cast alone would still say what it was.
        (Some(from), DataType::Int32) if is_reg(from) => Transformed::yes(*expr + lit(0_i32)),
        _ => Transformed::no(Expr::Cast(Cast { expr, field })),
    }
}

/// Counts the subscripts of `int2vector`, `oidvector` and `name` from 0, as PostgreSQL does. Other texts with a subscript
/// are `jsonb`.
#[derive(Debug)]
pub struct VectorSubscripts;

impl ExprPlanner for VectorSubscripts {
    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let RawFieldAccessExpr { field_access, expr } = access;
        let found = expr.to_field(schema).map(|(_, field)| type_oid(&field)).unwrap_or_default();
        let is_document = expr.get_type(schema).is_ok_and(|found| found == DataType::Utf8);
        let field_access = match field_access {
            GetFieldAccess::NamedStructField { name } if is_document => {
                return Ok(PlannerResult::Planned(json::subscript(expr, lit(name))));
            }
            GetFieldAccess::ListIndex { key } if is_document && found != pg::NAME => {
                return Ok(PlannerResult::Planned(json::subscript(expr, *key)));
            }
            GetFieldAccess::ListIndex { key } if found == pg::NAME => {
                return Ok(PlannerResult::Planned(substring(expr, *key + lit(1_i64), lit(1_i64))));
            }
            GetFieldAccess::ListIndex { key } if is_vector(found) => {
                GetFieldAccess::ListIndex { key: Box::new(*key + lit(1_i64)) }
            }
            other => other,
        };
        Ok(PlannerResult::Original(RawFieldAccessExpr { field_access, expr }))
    }
}
