//! Forms that write an operand out more than once, here or in the optimizer: BETWEEN, IN, `nullif` and their like.
//!
//! Within each other they would double the expression at each level. So a form with several levels of others within it
//! is analyzed over columns that stand for its operands, and becomes a function of those. That depends on its own text,
//! so that it still equals a key of GROUP BY. Before grouping, the outermost form stays as it is, for storage and indexes.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, ident};
use datafusion::sql::sqlparser::ast::{self, Visitor};
use expressions::functions::with_operands;
use expressions::walk::Walk;
use sql::visit::visit;
use values::error::Result;

use super::bare;
use super::rows::is_row;
use crate::analyzer::Analyzer;
use crate::scope::{Clause, subquery_of};
use crate::typed::{Origin, Typed};

/// How many such forms within each other are written out.
const WRITTEN_OUT_MAX: usize = 3;

/// Where the present expression of a query stands.
#[derive(Default)]
pub(crate) struct Nesting {
    /// Whether such a form is around it.
    is_inner: bool,
    /// The operands so far, if it is an operand of a form that becomes a function.
    operands: Option<Vec<Typed>>,
}

fn repeats_operands(tree: &ast::Expr) -> bool {
    match tree {
        ast::Expr::Between { .. }
        | ast::Expr::InList { .. }
        | ast::Expr::Extract { .. }
        | ast::Expr::Floor { .. } => true,
        ast::Expr::Like { negated: _, any, expr: _, pattern: _, escape_char: _ }
        | ast::Expr::ILike { negated: _, any, expr: _, pattern: _, escape_char: _ } => *any,
        ast::Expr::AnyOp { left: _, compare_op: _, right, is_some: _ }
        | ast::Expr::AllOp { left: _, compare_op: _, right } => {
            !matches!(bare(right), ast::Expr::Subquery(_))
        }
        ast::Expr::BinaryOp { left, op: _, right } => is_row(left) && is_row(right),
        ast::Expr::Function(function) => sql::ast::call(function)
            .is_some_and(|(name, _)| matches!(name.as_str(), "greatest" | "least" | "nullif")),
        _ => false,
    }
}

/// Counts the levels of such forms, and stops at the first that is too many.
struct Levels(usize);

impl Visitor for Levels {
    type Break = ();

    fn pre_visit_expr(&mut self, tree: &ast::Expr) -> ControlFlow<()> {
        self.0 += usize::from(repeats_operands(tree));
        if self.0 > WRITTEN_OUT_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, tree: &ast::Expr) -> ControlFlow<()> {
        self.0 -= usize::from(repeats_operands(tree));
        ControlFlow::Continue(())
    }
}

fn operand_name(at: usize) -> String {
    format!("?operand {at}?")
}

/// Returns the place of the operand that an expression stands for.
fn operand_place(expr: &Expr) -> Option<usize> {
    let column = expr.try_as_col().filter(|column| column.relation.is_none())?;
    column.name.strip_prefix("?operand ")?.strip_suffix('?')?.parse().ok()
}

/// Returns whether a column can stand for a value. What is written out may still get its type from its place.
fn is_replaceable(value: &Typed) -> bool {
    value.origin == Origin::Computed
        && !value.is_constant()
        && !value.ty.is_unknown()
        && (!value.ty.is_array() || value.expr.any_column_refs())
}

impl Analyzer<'_> {
    /// Analyzes an expression in its place among such forms.
    pub(super) fn among_repeating(&mut self, tree: &ast::Expr) -> Result<Typed> {
        let Some(level) = self.context.levels.last_mut() else { return self.dispatch(tree) };
        let repeats = repeats_operands(tree);
        let may_be_key = matches!(
            level.clause,
            Clause::List | Clause::GroupBy | Clause::Having | Clause::Qualify | Clause::OrderBy
        );
        let is_function = repeats
            && (level.nesting.is_inner || may_be_key)
            && visit(tree, &mut Levels(0)).is_break();
        let own = Nesting {
            is_inner: level.nesting.is_inner || repeats,
            operands: is_function.then(Vec::new),
        };
        let around = std::mem::replace(&mut level.nesting, own);
        let value = self.dispatch(tree);
        let own = std::mem::replace(&mut self.level()?.nesting, around);
        let mut value = match own.operands {
            Some(operands) => self.of_operands(value?, operands)?,
            None => value?,
        };
        if let Some(operands) = &mut self.level()?.nesting.operands
            && is_replaceable(&value)
        {
            operands.push(value.clone());
            value.expr = ident(operand_name(operands.len() - 1));
        }
        Ok(value)
    }

    /// Returns the value of a form that was analyzed over the columns that stand for its operands.
    fn of_operands(&mut self, mut value: Typed, operands: Vec<Typed>) -> Result<Typed> {
        let needs_query = |part: &Expr| {
            Ok(match part {
                Expr::Column(_) => operand_place(part).is_none(),
                Expr::OuterReferenceColumn(..) | Expr::Placeholder(_) => true,
                Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_) => true,
                other => other.is_volatile_node() || subquery_of(other).is_some(),
            })
        };
        let are_columns = operands.iter().all(|operand| operand.expr.try_as_col().is_some());
        if are_columns || value.expr.exists(needs_query)? {
            let written_out = value.expr.transform_up(|part| {
                match operand_place(&part).and_then(|at| operands.get(at)) {
                    Some(operand) => Ok(Transformed::yes(self.copy(operand)?.expr)),
                    None => Ok(Transformed::no(part)),
                }
            });
            value.expr = written_out?.data;
            return Ok(value);
        }
        let field = |(at, operand): (usize, &Typed)| operand.ty.field(&operand_name(at));
        let schema = Schema::new(operands.iter().enumerate().map(field).collect::<Vec<_>>());
        let function = with_operands::function(value.expr, schema, self.state)?;
        value.expr = function.call(operands.into_iter().map(|operand| operand.expr).collect());
        Ok(value)
    }
}
