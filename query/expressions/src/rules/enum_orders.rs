//! An analyzer rule, before types are coerced: values of enums compare and sort in the order of their labels.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, Between, InList};
use datafusion::logical_expr::{
    BinaryExpr, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, SortExpr,
};
use datafusion::optimizer::AnalyzerRule;
use values::enums::definition_of;
use values::error::Error;

use crate::functions::enums::{CAST, Gives, call};
use crate::rules::walk::{columns_read, for_each_expression, rewrite_expressions};

/// Replaces values of enums by their ranks wherever order matters.
#[derive(Debug)]
pub struct EnumOrders;

impl AnalyzerRule for EnumOrders {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        if !has_enums(&plan)? {
            return Ok(plan);
        }
        let rewritten = plan.transform_up_with_subqueries(|plan| {
            let schema = columns_read(&plan)?;
            // The columns below may have gained or lost their types.
            let mut plan = rewrite_expressions(plan, |expr| rewrite(expr, &schema))?
                .data
                .recompute_schema()?;
            match &mut plan {
                LogicalPlan::Sort(sort) => rank_keys(&mut sort.expr, &schema),
                LogicalPlan::Distinct(Distinct::On(on)) => {
                    // The order must begin with these expressions.
                    on.on_expr.iter_mut().for_each(|key| rank(key, &schema));
                    on.sort_expr.iter_mut().for_each(|keys| rank_keys(keys, &schema));
                }
                _ => {}
            }
            Ok(Transformed::yes(plan))
        });
        rewritten.data()
    }

    fn name(&self) -> &'static str {
        "enum_orders"
    }
}

fn has_enums(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        found |= node.schema().fields().iter().any(|field| definition_of(field).is_some());
        Ok(TreeNodeRecursion::Continue)
    })?;
    for_each_expression(plan, |expr| {
        found |= matches!(expr, Expr::ScalarFunction(one) if one.name() == CAST)
    })?;
    Ok(found)
}

fn enum_of(expr: &Expr, schema: &DFSchema) -> Option<String> {
    definition_of(&expr.to_field(schema).ok()?.1).map(str::to_owned)
}

fn first_enum<'a>(all: impl IntoIterator<Item = &'a Expr>, schema: &DFSchema) -> Option<String> {
    all.into_iter().find_map(|expr| enum_of(expr, schema))
}

fn rank(expr: &mut Expr, schema: &DFSchema) {
    if let Some(own) = enum_of(expr, schema) {
        *expr = call(Gives::Rank, std::mem::take(expr), &own);
    }
}

fn rank_keys(keys: &mut [SortExpr], schema: &DFSchema) {
    keys.iter_mut().for_each(|key| rank(&mut key.expr, schema));
}

fn rewrite(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Some(own) = first_enum(operands(&expr), schema) else { return Ok(Transformed::no(expr)) };
    let wrap = |gives, part: &mut Expr| *part = call(gives, std::mem::take(part), &own);
    let check = |part: &mut Expr| {
        if matches!(part, Expr::Literal(..)) {
            wrap(Gives::Value, part);
        }
    };
    let refuse = |name: &str| {
        let error = Error::unsupported(format!("{name} of an enum here"));
        Err(error.hint("use ORDER BY, or cast it to text").into())
    };
    match &mut expr {
        Expr::BinaryExpr(BinaryExpr { left, op: Lt | LtEq | Gt | GtEq, right }) => {
            [left, right].into_iter().for_each(|part| wrap(Gives::Rank, part));
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq, right }) => {
            [left, right].into_iter().for_each(|part| check(part));
        }
        Expr::Between(Between { expr, low, high, .. }) => {
            [expr, low, high].into_iter().for_each(|part| wrap(Gives::Rank, part));
        }
        Expr::InList(InList { list, .. }) => list.iter_mut().for_each(check),
        // A cast keeps the metadata of what it casts.
        Expr::Cast(cast) => wrap(Gives::Text, &mut cast.expr),
        Expr::Case(_) => wrap(Gives::Value, &mut expr),
        Expr::ScalarFunction(one) => match one.name() {
            "coalesce" | "nullif" => wrap(Gives::Value, &mut expr),
            name @ ("greatest" | "least") => return refuse(name),
            _ => {}
        },
        Expr::AggregateFunction(one) => rank_aggregate(one, schema),
        Expr::WindowFunction(one) => {
            if matches!(one.fun.name(), "min" | "max")
                && first_enum(&one.params.args, schema).is_some()
            {
                return refuse(one.fun.name());
            }
            rank_keys(&mut one.params.order_by, schema);
        }
        _ => {}
    }
    Ok(Transformed::yes(expr))
}

/// Returns the parts of an expression whose type matters if it is an enum.
fn operands(expr: &Expr) -> Vec<&Expr> {
    fn with_keys<'a>(arguments: &'a [Expr], keys: &'a [SortExpr]) -> Vec<&'a Expr> {
        arguments.iter().chain(keys.iter().map(|key| &key.expr)).collect()
    }
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, right, .. }) => vec![left, right],
        Expr::Between(Between { expr, .. }) | Expr::InList(InList { expr, .. }) => vec![expr],
        Expr::Cast(cast) => vec![&cast.expr],
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
            results.map(AsRef::as_ref).collect()
        }
        Expr::ScalarFunction(one) => one.args.iter().collect(),
        Expr::AggregateFunction(one) => with_keys(&one.params.args, &one.params.order_by),
        Expr::WindowFunction(one) => with_keys(&one.params.args, &one.params.order_by),
        _ => Vec::new(),
    }
}

/// `min` and `max` become the first value of an order.
fn rank_aggregate(one: &mut AggregateFunction, schema: &DFSchema) {
    if let (name @ ("min" | "max"), [value]) = (one.func.name(), one.params.args.as_slice())
        && enum_of(value, schema).is_some()
    {
        one.params.order_by = vec![value.clone().sort(name == "min", false)];
        (one.func, one.params.distinct) = (first_value_udaf(), false);
    }
    rank_keys(&mut one.params.order_by, schema);
}
