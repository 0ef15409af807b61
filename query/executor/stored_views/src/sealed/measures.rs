//! The *measures* of a piece: the view's own aggregates, and the further ones that merging needs.
//!
//! Each state is the result of an aggregate of SQL, so no library decides what is stored.
// FORMAT: docs/formats/sealed.md, v1

use std::sync::Arc;

use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, lit};
use expressions::numeric;
use values::error::{Error, Result};

use crate::aggregation::column_at;

/// The start of the names of the aggregates of numerics.
pub(super) const NUMERIC: &str = "__numeric_";

/// How the pieces of an aggregate merge. Numbers are places among the measures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Their values are added.
    Add,
    /// The aggregate is applied to their values.
    Repeat,
    /// Their values are summaries of the Toolkit, which `rollup` merges.
    Rollup,
    /// The value is computed from these, of which the first is a count.
    FromStates(Vec<usize>),
    /// One value is chosen: these are the count of its rows, and then the keys of its order.
    Choose(Vec<usize>),
    Never,
}

pub(super) struct Measures {
    /// The view's own come first.
    pub(super) calls: Vec<AggregateFunction>,
    /// One for each of the view's own.
    pub(super) rules: Vec<Rule>,
}

pub(super) fn key_name(at: usize) -> String {
    format!("?piece key {at}?")
}

pub(super) fn measure_name(at: usize) -> String {
    format!("?measure {at}?")
}

impl Measures {
    pub(super) fn of(node: &Aggregate, state: &SessionState) -> Result<Self> {
        let calls = node.aggr_expr.iter().map(|expr| match expr.clone().unalias_nested().data {
            Expr::AggregateFunction(call) => Ok(call),
            _ => Err(Error::internal("an aggregation has only aggregates")),
        });
        let mut measures = Self { calls: calls.collect::<Result<_>>()?, rules: Vec::new() };
        for call in measures.calls.clone() {
            let rule = measures.rule_of(&call, state)?;
            measures.rules.push(rule);
        }
        Ok(measures)
    }

    pub(super) fn can_merge(&self) -> bool {
        !self.rules.contains(&Rule::Never)
    }

    /// Returns the measures without which a piece tells nothing of an aggregate.
    pub(super) fn needed_by(&self, aggregate: usize) -> Vec<usize> {
        match &self.rules[aggregate] {
            Rule::FromStates(states) => states.clone(),
            Rule::Choose(others) => [others.as_slice(), &[aggregate]].concat(),
            Rule::Add | Rule::Repeat | Rule::Rollup | Rule::Never => vec![aggregate],
        }
    }

    /// Returns whether a measure can be computed from others.
    pub(super) fn is_derived(&self, at: usize) -> bool {
        !(0..self.rules.len()).any(|aggregate| self.needed_by(aggregate).contains(&at))
    }

    /// Returns the pieces of some input of an aggregation: its keys, then all measures.
    pub(super) fn pieces(&self, node: &Aggregate, input: LogicalPlan) -> Result<LogicalPlan> {
        let calls = self.calls.iter().cloned().map(Expr::AggregateFunction).enumerate();
        let calls = calls.map(|(at, call)| call.alias(measure_name(at))).collect();
        let groups = LogicalPlan::Aggregate(Aggregate::try_new(
            Arc::new(input),
            node.group_expr.clone(),
            calls,
        )?);
        let names =
            (0..node.group_expr.len()).map(key_name).chain((0..self.calls.len()).map(measure_name));
        let list = names.enumerate().map(|(at, name)| column_at(&groups, at).alias(name)).collect();
        Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(groups))?))
    }

    fn rule_of(&mut self, call: &AggregateFunction, state: &SessionState) -> Result<Rule> {
        let (name, params) = (call.func.name(), &call.params);
        let like = |name: &str, arguments: Vec<Expr>| -> Result<_> {
            Ok(AggregateFunction::new_udf(
                state.udaf(name)?,
                arguments,
                false,
                params.filter.clone(),
                Vec::new(),
                None,
            ))
        };
        Ok(match name {
            "min" | "max" | "bool_and" | "bool_or" | "bit_and" | "bit_or" => Rule::Repeat,
            _ if params.distinct || params.null_treatment == Some(NullTreatment::IgnoreNulls) => {
                Rule::Never
            }
            "count" | "regr_count" | "sum" => Rule::Add,
            "__numeric_sum" | "bit_xor" => Rule::Repeat,
            _ if toolkit::merges_in_any_order(name) => Rule::Rollup,
            "first_value" | "last_value" => {
                let mut others = vec![self.place_of(like("count", vec![lit(1_i64)])?)];
                for key in &params.order_by {
                    let mut of_key = call.clone();
                    of_key.params.args = vec![key.expr.clone()];
                    others.push(self.place_of(of_key));
                }
                Rule::Choose(others)
            }
            _ => {
                let Some(states) = states_of(name, &params.args) else { return Ok(Rule::Never) };
                let places = states
                    .into_iter()
                    .map(|(name, arguments)| Ok(self.place_of(like(name, arguments)?)));
                Rule::FromStates(places.collect::<Result<_>>()?)
            }
        })
    }

    fn place_of(&mut self, call: AggregateFunction) -> usize {
        self.calls.iter().position(|known| *known == call).unwrap_or_else(|| {
            self.calls.push(call);
            self.calls.len() - 1
        })
    }
}

/// Returns the calls from which an aggregate follows, in the order of its partial results.
fn states_of(name: &str, arguments: &[Expr]) -> Option<Vec<(&'static str, Vec<Expr>)>> {
    let own = |names: &[&'static str]| {
        Vec::from_iter(names.iter().map(|name| (*name, arguments.to_vec())))
    };
    let twice = || [arguments, arguments].concat();
    Some(match name {
        "avg" => own(&["count", "sum"]),
        "var" | "var_pop" | "stddev" | "stddev_pop" => {
            [own(&["count"]), vec![("regr_avgy", twice()), ("regr_syy", twice())]].concat()
        }
        "covar_samp" | "covar_pop" => own(&["regr_count", "regr_avgy", "regr_avgx", "regr_sxy"]),
        "corr" => {
            own(&["regr_count", "regr_avgy", "regr_syy", "regr_avgx", "regr_sxx", "regr_sxy"])
        }
        _ if name.starts_with("regr_") => {
            own(&["regr_count", "regr_avgx", "regr_avgy", "regr_sxx", "regr_syy", "regr_sxy"])
        }
        _ => {
            numeric::aggregate_name(name.strip_prefix(NUMERIC)?)?;
            let square = numeric::function("*")?.call(twice());
            [own(&["count", "__numeric_sum"]), vec![("__numeric_sum", vec![square])]].concat()
        }
    })
}
