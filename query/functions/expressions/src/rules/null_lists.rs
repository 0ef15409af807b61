//! An analyzer rule: NULL, and elements that read columns, are taken out of the lists of IN and NOT IN.
//!
//! Storage looks up only lists of constants, and DataFusion takes a CASE in a list for the constant NULL. Very many
//! computed elements stay a list, because its rules would nest their comparisons until the stack overflows.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, lit,
};

use crate::rules::walk::{for_each_expression, rewrite_expressions};
use crate::walk::WalkPlan;

/// The most computed elements of a list that become comparisons.
const COMPARISONS_MAX: usize = 64;

/// Rewrites such lists.
pub fn rewrite_lists(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let mut any = false;
    for_each_expression(&plan, |expr| any |= matches!(expr, Expr::InList(_)))?;
    if !any {
        return Ok(plan);
    }
    plan.rewrite_up_with_subqueries(&mut rewrite_plan).data()
}

fn rewrite_plan(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_changed = match &mut plan {
        LogicalPlan::Filter(filter) => drop_nulls(&mut filter.predicate),
        _ => false,
    };
    let mut plan = rewrite_expressions(plan, |expr| match expr {
        Expr::InList(list) if list.list.iter().any(is_computed) => {
            let is_short =
                list.list.iter().filter(|one| is_computed(one)).count() <= COMPARISONS_MAX;
            let is_split = is_short && !list.expr.is_volatile();
            Ok(Transformed::yes(if is_split { one_by_one(list) } else { for_each_row(list) }))
        }
        Expr::InList(list) if list.list.iter().any(is_null) => Ok(Transformed::yes(apart(list))),
        other => Ok(Transformed::no(other)),
    })?;
    plan.transformed |= is_changed;
    Ok(plan)
}

/// Removes NULL from the lists of a condition where it is as good as false. Returns whether there was any.
fn drop_nulls(condition: &mut Expr) -> bool {
    let (mut terms, mut any) = (vec![condition], false);
    while let Some(term) = terms.pop() {
        match term {
            Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
                terms.extend([both.left.as_mut(), both.right.as_mut()]);
            }
            Expr::InList(InList { list, negated: false, .. }) if !list.iter().all(is_null) => {
                any |= list.extract_if(.., |one| is_null(one)).count() > 0;
            }
            _ => {}
        }
    }
    any
}

fn unknown() -> Expr {
    Expr::Literal(ScalarValue::Boolean(None), None)
}

/// Returns whether an element of a list depends on the row.
fn is_computed(expr: &Expr) -> bool {
    expr.any_column_refs() || expr.contains_outer()
}

/// Compares a value with what is computed in a list, and looks it up among the others.
fn one_by_one(InList { expr, list, negated }: InList) -> Expr {
    let (computed, others): (Vec<Expr>, Vec<Expr>) = list.into_iter().partition(is_computed);
    let mut found: Vec<Expr> =
        computed.into_iter().map(|one| expr.as_ref().clone().eq(one)).collect();
    if !others.is_empty() {
        let others = InList { expr, list: others, negated: false };
        let has_null = others.list.iter().any(is_null);
        found.push(if has_null { apart(others) } else { Expr::InList(others) });
    }
    // In pairs, so that long lists are no deep expressions.
    while found.len() > 1 {
        let mut pairs = found.into_iter();
        found = std::iter::from_fn(|| {
            let first = pairs.next()?;
            Some(match pairs.next() {
                Some(second) => first.or(second),
                None => first,
            })
        })
        .collect();
    }
    let found = found.pop().unwrap_or_else(|| lit(false));
    if negated { !found } else { found }
}

/// Keeps a list from being taken for one of constants.
fn for_each_row(mut list: InList) -> Expr {
    if let Some(first) = list.list.iter_mut().find(|one| is_computed(one)) {
        let function = ScalarUDF::from(EachRow(Signature::any(1, Volatility::Immutable)));
        *first = function.call(vec![std::mem::take(first)]);
    }
    Expr::InList(list)
}

fn is_null(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(value, _) => value.is_null(),
        Expr::Cast(cast) => is_null(&cast.expr),
        _ => false,
    }
}

/// Writes the NULL of a list apart.
fn apart(InList { expr, mut list, negated }: InList) -> Expr {
    list.retain(|one| !is_null(one));
    if list.is_empty() {
        return unknown();
    }
    let others = Expr::InList(InList { expr, list, negated });
    if negated { others.and(unknown()) } else { others.or(unknown()) }
}

/// `each_row(x)`: x, as a column also where it is one value.
#[derive(Debug, PartialEq, Eq, Hash)]
struct EachRow(Signature);

impl ScalarUDFImpl for EachRow {
    fn name(&self) -> &'static str {
        "each_row"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args[0].clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        args.args[0].to_array(args.number_rows).map(ColumnarValue::Array)
    }
}
