//! A rule: functions of free numerics pass machine words to each other, and to their aggregates.
//!
//! Writing and reading the sortable digits takes longer than the arithmetic. Filters, sorts and
//! keys stay as they are, because indexes and orders are found by their expressions.
//! Invariant: only a `NumericReader` gets such words.

use std::mem::take;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use values::numeric::arrays::is_free;
use values::numeric::columns::Layout;

use crate::numeric::scalars::Kernel;
use crate::registry::{self, PartialState};
use crate::walk::Walk;

/// Rewrites the values of a projection, and the arguments of aggregates.
pub fn pass_words(
    mut plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    let exprs = match &mut plan {
        LogicalPlan::Projection(projection) => &mut projection.expr,
        LogicalPlan::Aggregate(aggregate) => &mut aggregate.aggr_expr,
        _ => return Ok(Transformed::no(plan)),
    };
    let mut is_changed = false;
    for expr in exprs {
        if expr.exists(|part| Ok(producer(part).is_some()))? {
            let name = names.save(expr);
            let rewritten = take(expr).transform_up(|part| Ok(with_words(part)))?;
            is_changed |= rewritten.transformed;
            *expr = name.restore(rewritten.data);
        }
    }
    Ok(Transformed::new_transformed(plan, is_changed))
}

/// Returns the kernel of a call that writes sortable numerics.
fn producer(expr: &Expr) -> Option<Kernel> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match Kernel::of(&call.func)? {
        (kernel @ Kernel::Listed(_), Layout::Sortable) => Some(kernel),
        (Kernel::Cast, Layout::Sortable) if casts_to_free(&call.args)? => Some(Kernel::Cast),
        _ => None,
    }
}

fn casts_to_free(arguments: &[Expr]) -> Option<bool> {
    Some(is_free(&arguments.get(1)?.as_literal()?.data_type()))
}

fn with_words(mut expr: Expr) -> Transformed<Expr> {
    let (arguments, takes_any_form) = match &mut expr {
        Expr::AggregateFunction(call) => match registry::aggregate(&call.func).state {
            PartialState::NumericMoments { .. } => (&mut call.params.args, false),
            _ => return Transformed::no(expr),
        },
        Expr::ScalarFunction(call) => match Kernel::of(&call.func) {
            Some((Kernel::Listed(_), _)) => (&mut call.args, true),
            Some((Kernel::Cast, _)) if casts_to_free(&call.args) == Some(false) => {
                (&mut call.args, false)
            }
            _ => return Transformed::no(expr),
        },
        _ => return Transformed::no(expr),
    };
    let mut is_changed = false;
    for argument in arguments {
        if let (Some(kernel), Expr::ScalarFunction(call)) = (producer(argument), &mut *argument) {
            is_changed = true;
            if kernel == Kernel::Cast && takes_any_form {
                *argument = call.args.swap_remove(0);
            } else {
                call.func = kernel.function(Layout::Words).into();
            }
        }
    }
    Transformed::new_transformed(expr, is_changed)
}
