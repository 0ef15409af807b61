//! `lookback` of `locf` and `interpolate`: the aggregation reads beyond the range of WHERE.
//!
//! Invariant: one more key keeps the rows outside of the range in groups of their own. So no
//! aggregate of the result sees them, even where the range cuts a window.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    EmptyRelation, Expr, ExprSchemable, Filter, LogicalPlan, Operator, lit, when,
};
use expressions::gap_fill::{Bounds, INTERPOLATE};
use expressions::walk::Walk;
use values::error::{Error, Result};

use super::fills::{as_call, is_backward, is_given};
use super::{Arguments, bounds};
use crate::analyzer::Analyzer;
use crate::query::select::{Block, filtered};
use crate::typed::Typed;

/// How far the calls of a query look beyond its range.
pub(super) struct Lookback {
    /// One for each call, and at least one.
    reaches: Vec<Expr>,
    looks_ahead: bool,
}

impl Lookback {
    pub(super) fn of(block: &mut Block<'_>) -> Result<Option<Self>> {
        let (mut reaches, mut looks_ahead) = (Vec::new(), false);
        for expr in block.exprs() {
            expr.apply(|part| {
                if let Some(call) = as_call(part)
                    && let Some(reach) = call.args.last().filter(|reach| is_given(reach))
                {
                    reaches.push(reach.clone());
                    // The length of an outage depends on its end.
                    let has_max_gap = call.args.iter().nth_back(1).is_some_and(is_given);
                    looks_ahead |= call.name() == INTERPOLATE || is_backward(call) || has_max_gap;
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok((!reaches.is_empty()).then_some(Self { reaches, looks_ahead }))
    }
}

/// The terms of WHERE.
#[derive(Default)]
struct Terms {
    /// Those that state the range, and the comparisons of the time that they come down to.
    range: Vec<Expr>,
    ends: Vec<(Operator, Expr)>,
    others: Vec<Expr>,
}

fn unclear_range() -> Error {
    Error::unsupported("lookback from this range")
        .hint("state the range only in the WHERE of this query, as in time >= … AND time < …")
}

/// Returns the comparisons of a range without holes.
fn ends_of(bounds: Bounds) -> Result<Vec<(Operator, Expr)>> {
    Ok(match bounds {
        Bounds::Compared(Operator::Eq, at) => {
            vec![(Operator::GtEq, at.clone()), (Operator::LtEq, at)]
        }
        Bounds::Compared(op, at) => vec![(op, at)],
        Bounds::All(parts) => parts.into_iter().map(ends_of).collect::<Result<Vec<_>>>()?.concat(),
        Bounds::Any(_) => return Err(unclear_range()),
    })
}

impl Analyzer<'_> {
    /// Returns the rows of the wider range, and the expression of their side.
    pub(super) fn with_lookback(
        &mut self,
        rows: &LogicalPlan,
        arguments: &Arguments<'_>,
        lookback: &Lookback,
    ) -> Result<(LogicalPlan, Expr)> {
        let columns = Vec::from_iter(arguments.time.column_refs());
        let (LogicalPlan::Filter(filter), [column]) = (rows, &columns[..]) else {
            return Err(unclear_range());
        };
        for end in arguments.range.into_iter().flatten() {
            self.evaluated(end)?.filter(|end| end.is_null()).ok_or_else(unclear_range)?;
        }
        let typed =
            |expr: Expr| expr.get_type(rows.schema()).map(|form| Typed::of_form(expr, form));
        let time = typed(Expr::Column((*column).clone()))?;
        let mut lengths = HashSet::new();
        for reach in &lookback.reaches {
            lengths.extend(self.constant_length(
                "lookback",
                typed(reach.clone())?,
                &time.ty.form,
            )?);
        }
        if lengths.len() > 1 {
            return Err(Error::unsupported("more than one lookback in a query")
                .hint("give all calls the same"));
        }
        let Terms { range, ends, others: mut wider } =
            self.terms(filter, &time.expr, arguments.is_timescale)?;
        let mut has_started = lit(true);
        for (op, end) in ends {
            let operands = vec![time.clone(), typed(end)?, typed(lookback.reaches[0].clone())?];
            let term = match op {
                Operator::Gt | Operator::GtEq => {
                    has_started =
                        has_started.and(self.compare(time.clone(), op, operands[1].clone())?);
                    "$1 >= $2 - $3"
                }
                Operator::Lt if lookback.looks_ahead => "$1 < $2 + $3",
                _ if lookback.looks_ahead => "$1 <= $2 + $3",
                _ => "$1 <= $2",
            };
            wider.push(self.expand(term, operands)?.expr);
        }
        let is_within = conjunction(range).ok_or_else(unclear_range)?;
        let side = when(is_within, lit(0_i8)).when(has_started, lit(1_i8)).otherwise(lit(-1_i8))?;
        Ok((filtered(filter.input.as_ref().clone(), conjunction(wider))?, side))
    }

    fn terms(&self, filter: &Filter, time: &Expr, takes_far_times: bool) -> Result<Terms> {
        let bounds_in = |rows: &LogicalPlan, terms: &[Expr]| {
            let rows = filtered(rows.clone(), conjunction(terms.to_vec()))?;
            Ok::<_, Error>(
                bounds::derive(&rows, time, &self.zone, takes_far_times, &|expr| {
                    self.truth_of(expr)
                })
                .bounds,
            )
        };
        let schema = Arc::clone(filter.input.schema());
        let any_rows = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema });
        let mut terms = Terms::default();
        for term in split_conjunction(&filter.predicate) {
            let ends = ends_of(bounds_in(&any_rows, std::slice::from_ref(term))?)?;
            if ends.is_empty() || term.column_refs_counts().values().sum::<usize>() > 1 {
                terms.others.push(term.clone());
            } else {
                terms.range.push(term.clone());
                terms.ends.extend(ends);
            }
        }
        // A bound on an equal column would still keep the earlier rows out.
        if bounds_in(&filter.input, &terms.others)? != bounds_in(&filter.input, &[])? {
            return Err(unclear_range());
        }
        Ok(terms)
    }
}
