//! Window functions that DataFusion's own cannot compute: frames with EXCLUDE or computed bounds, counts that differ from row to row, and
//! `string_agg` or an aggregate of the Toolkit over a frame whose start moves.

use std::sync::Arc;

use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::{Expr, WindowFunctionDefinition, lit};
use expressions::walk::Walk;
use sql::exclusion::Exclusion;
use values::error::Result;
use values::pg_type as pg;
use window_functions::{ByRow, Computes};

use super::Clauses;
use super::implementations::{fit, refusal};
use super::windows::Window;
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::Choice;
use crate::typed::Typed;

/// Returns whether a count is known only when the query runs.
pub(super) fn varies(count: &Typed) -> bool {
    let is_read = |part: &Expr| {
        Ok(matches!(
            part,
            Expr::Column(_)
                | Expr::OuterReferenceColumn(..)
                | Expr::ScalarSubquery(_)
                | Expr::AggregateFunction(_)
        ))
    };
    count.ty.form.is_integer() && count.expr.exists(is_read).unwrap_or(false)
}

impl Analyzer<'_> {
    /// Computes such a call; `None` for any other.
    pub(super) fn by_row(
        &mut self,
        name: &str,
        arguments: &[Typed],
        clauses: &Clauses,
        window: &Window,
    ) -> Result<Option<Typed>> {
        let (has_own_frame, is_plain) = (
            window.exclusion.is_some() || window.computed.is_some(),
            !clauses.is_distinct && clauses.nulls != Some(NullTreatment::IgnoreNulls),
        );
        let computes = match (name, arguments, self.state.aggregate_functions().get(name)) {
            ("first_value", [_], _) if has_own_frame => Computes::First,
            ("last_value", [_], _) if has_own_frame => Computes::Last,
            ("nth_value", [_, count], _) if has_own_frame || (is_plain && varies(count)) => {
                Computes::Nth
            }
            ("lag", [_, count] | [_, count, _], _) if is_plain && varies(count) => Computes::Lag,
            ("lead", [_, count] | [_, count, _], _) if is_plain && varies(count) => Computes::Lead,
            (_, [_, ..], Some(function))
                if has_own_frame
                    || ((name == "string_agg" || toolkit::is_registered_aggregate(name))
                        && is_plain
                        && !window.frame.start_bound.is_unbounded()) =>
            {
                Computes::Aggregate(Arc::clone(function))
            }
            _ => return Ok(None),
        };
        refuse(&[(!is_plain, "DISTINCT or IGNORE NULLS with EXCLUDE, or with such a RANGE")])?;
        let (mut args, returns) = if let Computes::Aggregate(function) = &computes {
            let (args, fields) = fit(function.as_ref(), arguments.to_vec())?;
            (
                args,
                function
                    .return_field(&fields)
                    .map_err(|error| refusal(name, error))?
                    .data_type()
                    .clone(),
            )
        } else {
            refuse(&[(
                clauses.filter.is_some(),
                "FILTER of a window function that is no aggregate",
            )])?;
            let (mut all, ty) =
                self.unify(arguments.iter().step_by(2).cloned().collect(), Choice::List(name))?;
            if let Some(count) = arguments.get(1) {
                all.insert(1, self.convert(count.clone(), &self.usual(pg::INT8))?);
            }
            (all.into_iter().map(|one| one.expr).collect(), ty.form)
        };
        let function = ByRow {
            computes,
            argument_count: args.len(),
            excludes_row: matches!(
                window.exclusion,
                Some(Exclusion::CurrentRow | Exclusion::Group)
            ),
            excludes_ties: matches!(window.exclusion, Some(Exclusion::Ties | Exclusion::Group)),
            returns: returns.clone(),
            range: window.computed.as_ref().map(|own| own.range),
        };
        args.push(clauses.filter.clone().unwrap_or_else(|| lit(true)));
        args.extend(window.computed.iter().flat_map(|own| own.keys.clone()));
        args.extend(window.peer_keys.iter().cloned());
        let mut call = WindowFunction::new(
            WindowFunctionDefinition::WindowUDF(Arc::new(function.function(name))),
            args,
        );
        call.params.partition_by.clone_from(&window.partitions);
        call.params.order_by.clone_from(&window.order);
        call.params.window_frame = window.frame.clone();
        Ok(Some(Typed::of_form(call.into(), returns)))
    }
}
