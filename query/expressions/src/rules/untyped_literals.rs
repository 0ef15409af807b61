//! An analyzer rule, before types are coerced: a literal in quotes takes the type of what stands beside it.
//!
//! DataFusion finds no common type of a boolean and a text, and makes texts of numbers beside a text that could be one:
//! in IN, BETWEEN and CASE, and where one of several values is taken. What a comparison by an operator does is planned by
//! `intervals::PgOperators`.

use std::cell::Cell;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Between, Case, Cast, InList, ScalarFunction};
use datafusion::logical_expr::type_coercion::binary::type_union_resolution;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;

use crate::rules::walk::{columns_read, for_each_expression, rewrite_expressions};

/// Functions that return one of their arguments.
pub const CHOOSING: [&str; 6] = ["coalesce", "greatest", "ifnull", "least", "nullif", "nvl"];

/// Gives literals in quotes their type.
#[derive(Debug)]
pub struct UntypedLiterals;

impl AnalyzerRule for UntypedLiterals {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut any = false;
        for_each_expression(&plan, |expr| any |= is_untyped(expr))?;
        if !any {
            return Ok(plan);
        }
        let changed = Cell::new(false);
        plan.transform_up_with_subqueries(|plan| {
            // Columns that read a changed one have another type from there on.
            let plan = if changed.get() { plan.recompute_schema()? } else { plan };
            let schema = columns_read(&plan)?;
            let rewritten = rewrite_expressions(plan, |expr| Ok(typed(expr, &schema)))?;
            changed.set(changed.get() || rewritten.transformed);
            Ok(rewritten)
        })
        .data()
    }

    fn name(&self) -> &'static str {
        "untyped_literals"
    }
}

/// Returns whether an expression is a literal in quotes.
pub(crate) fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Utf8(Some(_)), _))
}

fn typed(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let any = match &mut expr {
        Expr::InList(InList { expr, list, .. }) => {
            align(std::iter::once(expr.as_mut()).chain(list), Beside::Compared, schema)
        }
        Expr::Between(Between { expr, low, high, .. }) => {
            align([expr.as_mut(), low, high].into_iter(), Beside::Compared, schema)
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::IsDistinctFrom | Operator::IsNotDistinctFrom,
            right,
        }) => align([left.as_mut(), right].into_iter(), Beside::Compared, schema),
        Expr::ScalarFunction(ScalarFunction { func, args }) if CHOOSING.contains(&func.name()) => {
            align(args.iter_mut(), Beside::Chosen, schema)
        }
        Expr::Case(Case { expr, when_then_expr, else_expr }) => {
            let mut whens = |pairs: &mut Vec<(Box<Expr>, Box<Expr>)>| match expr {
                Some(expr) => {
                    let whens = pairs.iter_mut().map(|(when, _)| when.as_mut());
                    align(std::iter::once(expr.as_mut()).chain(whens), Beside::Compared, schema)
                }
                None => false,
            };
            let compared = whens(when_then_expr);
            let thens = when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
            let results = thens.chain(else_expr.as_deref_mut());
            align(results, Beside::Chosen, schema) || compared
        }
        _ => false,
    };
    Transformed::new_transformed(expr, any)
}

/// What becomes of the values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Beside {
    /// They are compared with each other.
    Compared,
    /// One of them is the result.
    Chosen,
}

/// Casts the literals in quotes among some values to the type of the others; returns whether there are any.
fn align<'a>(
    values: impl Iterator<Item = &'a mut Expr>,
    beside: Beside,
    schema: &DFSchema,
) -> bool {
    let (literals, others): (Vec<&mut Expr>, Vec<&mut Expr>) =
        values.partition(|value| is_untyped(value));
    let types = others.iter().filter_map(|other| other.get_type(schema).ok());
    let types: Vec<DataType> = types.filter(|found| !found.is_null()).collect();
    if literals.is_empty()
        || types.is_empty()
        || types.len() < others.iter().filter(|other| !is_null(other)).count()
    {
        return false;
    }
    let Some(wanted) = type_union_resolution(&types) else { return false };
    let is_time =
        matches!(wanted, DataType::Timestamp(..) | DataType::Date32 | DataType::Interval(_));
    let is_wanted = match beside {
        // Numbers and times are found by DataFusion.
        Beside::Compared => wanted == DataType::Boolean,
        Beside::Chosen => wanted == DataType::Boolean || wanted.is_numeric() || is_time,
    };
    let is_array = matches!(wanted, DataType::List(_));
    if !is_wanted && !is_array {
        return false;
    }
    let mut any = false;
    for literal in literals {
        let Expr::Literal(value, _) = &*literal else { continue };
        // What is no such value stays a text, and makes texts of the others.
        if beside == Beside::Chosen && !is_array && !is_time && value.cast_to(&wanted).is_err() {
            return any;
        }
        *literal = Expr::Cast(Cast::new(Box::new(std::mem::take(literal)), wanted.clone()));
        any = true;
    }
    any
}

fn is_null(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(value, _) if value.is_null())
}
