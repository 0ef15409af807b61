//! DataFusion's simplifier of expressions, without its intersections of lists.
//!
//! Of `x IN (1, 2) AND x IN (3, 4)` it makes `false`, and of `x NOT IN (1, 2) OR x NOT IN (3, 4)` `true`, though both are
//! NULL where `x` is (its issue 24246). It also takes two slots for two values. No option turns that off. So while it runs,
//! each part that is a list, or may become one, stands within a function that it does not look through.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::simplify_expressions::{ExprSimplifier, SimplifyExpressions};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::functions::long_texts::guard_texts;
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::{Walk, WalkPlan};

/// Simplifies the expressions of a plan.
#[derive(Debug, Default)]
pub struct Simplify(SimplifyExpressions);

/// Simplifies one expression.
///
/// # Errors
/// A constant that cannot be computed.
pub fn simplified(expr: Expr, context: SimplifyContext) -> Result<Expr> {
    let expr = expr.transform_up(|part| Ok(guard_texts(part, context.schema())))?.data;
    let simplifier = ExprSimplifier::new(context);
    if !has_two_lists(&expr)? {
        return simplifier.simplify(expr);
    }
    simplifier.simplify(expr.transform_up(hide_lists)?.data)?.transform_up(show_list).data()
}

impl OptimizerRule for Simplify {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let mut may_meet = false;
        plan.apply_expressions(|expr| {
            may_meet |= has_two_lists(expr)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if !may_meet {
            return self.0.rewrite(plan, config);
        }
        let plan = self.0.rewrite(rewrite_expressions(plan, hide_lists)?.data, config)?.data;
        rewrite_expressions(plan, show_list).data().map(Transformed::yes)
    }
}

/// Does only what a plan needs to run: computes constants, and replaces the calls that have no kernel, such as `now()`.
pub fn expand_calls(
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    plan.rewrite_up_with_subqueries(&mut |node| {
        let context = SimplifyContext::builder()
            .with_schema(Arc::new(columns_read(&node)?))
            .with_config_options(config.options())
            .with_query_execution_start_time(config.query_execution_start_time())
            .build();
        rewrite_expressions(node, |expr| expand(expr, &context))
    })
}

fn expand(expr: Expr, context: &SimplifyContext) -> Result<Transformed<Expr>> {
    if let Expr::ScalarFunction(call) = &expr
        && let ExprSimplifyResult::Simplified(expanded) =
            call.func.simplify(call.args.clone(), context)?
    {
        return Ok(Transformed::yes(expanded));
    }
    let mut is_constant = matches!(
        expr,
        Expr::ScalarFunction(_) | Expr::Cast(_) | Expr::BinaryExpr(_) | Expr::Negative(_)
    );
    expr.apply_children(&mut |operand| {
        is_constant &= operand.as_literal().is_some();
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !is_constant {
        return Ok(Transformed::no(expr));
    }
    simplified(expr, context.clone()).map(Transformed::yes)
}

fn has_two_lists(expr: &Expr) -> Result<bool> {
    let (mut hidden, mut united) = (0, 0);
    expr.exists(|whole| {
        let connective = Connective::of(whole);
        whole.apply_children(&mut |part| {
            if connective.hides(part)? {
                hidden += 1;
            } else if connective == Connective::Or && looks_up(part) {
                // Under a NOT, it meets the other terms of its OR.
                united += 1;
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(hidden > 0 && hidden + united > 1)
    })
}

fn hide_lists(whole: Expr) -> Result<Transformed<Expr>> {
    let connective = Connective::of(&whole);
    whole.map_children(|part| {
        if !connective.hides(&part)? {
            return Ok(Transformed::no(part));
        }
        let function = ScalarUDF::from(HiddenList(Signature::any(1, Volatility::Immutable)));
        Ok(Transformed::yes(function.call(vec![part])))
    })
}

fn show_list(expr: Expr) -> Result<Transformed<Expr>> {
    Ok(match expr {
        Expr::ScalarFunction(mut call) if call.func.inner().is::<HiddenList>() => {
            Transformed::yes(call.args.remove(0))
        }
        other => Transformed::no(other),
    })
}

/// What an expression does with the conditions that are its operands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Connective {
    And,
    Or,
    Not,
    None,
}

impl Connective {
    fn of(expr: &Expr) -> Self {
        match expr {
            Expr::BinaryExpr(binary) if binary.op == Operator::And => Self::And,
            Expr::BinaryExpr(binary) if binary.op == Operator::Or => Self::Or,
            Expr::Not(_) => Self::Not,
            _ => Self::None,
        }
    }

    /// Returns whether an operand must be hidden. The negation of one list and the union of several are sound.
    fn hides(self, operand: &Expr) -> Result<bool> {
        let is_inequality =
            |term: &Expr| matches!(term, Expr::BinaryExpr(term) if term.op == Operator::NotEq);
        match (self, Self::of(operand), operand) {
            (Self::Not, ..) | (Self::Or, Self::Or, _) => Ok(false),
            (Self::Or, _, Expr::InList(list)) => Ok(list.negated),
            // Under a NOT further up, it becomes an OR of equalities.
            (Self::Or, Self::And, Expr::BinaryExpr(terms)) => {
                Ok(is_inequality(&terms.left) || is_inequality(&terms.right))
            }
            (_, Self::Or | Self::Not, _) => operand.exists(|part| Ok(looks_up(part))),
            (_, _, Expr::BinaryExpr(binary)) => Ok(is_pattern(binary.op)),
            _ => Ok(matches!(operand, Expr::InList(_))),
        }
    }
}

/// Returns whether an expression is a list, or may become an element of one.
fn looks_up(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(binary) => {
            matches!(binary.op, Operator::Eq | Operator::NotEq) || is_pattern(binary.op)
        }
        other => matches!(other, Expr::InList(_)),
    }
}

/// A pattern such as `^(a|b)$` becomes a list.
fn is_pattern(op: Operator) -> bool {
    matches!(op, Operator::RegexMatch | Operator::RegexNotMatch)
}

/// `hidden_list(condition)`: the condition.
#[derive(Debug, PartialEq, Eq, Hash)]
struct HiddenList(Signature);

impl ScalarUDFImpl for HiddenList {
    fn name(&self) -> &'static str {
        "hidden_list"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&args.arg_fields[0]))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(args.args.remove(0))
    }
}
