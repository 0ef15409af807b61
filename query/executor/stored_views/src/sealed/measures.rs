//! The *measures* of a piece: the view's own aggregates, and the further ones that merging needs.
//!
//! Each state is the result of an aggregate of SQL, so no library decides what is stored.
// FORMAT: docs/formats/sealed.md, v1

use std::sync::Arc;

use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, lit};
use expressions::registry::{self, Merge};
use values::error::{Error, Result};

use crate::aggregation::column_at;

/// How the pieces of one call merge, by the [`Merge`] of its aggregate. Numbers are places among the measures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Their values are added.
    Add,
    /// The aggregate is applied to their values.
    Repeat,
    /// The aggregate of this name is applied to their values.
    By(&'static str),
    /// The value is computed from these states, of which the first is a count.
    FromStates {
        states: Vec<usize>,
        merger: Option<&'static str>,
    },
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
            Rule::FromStates { states, .. } => states.clone(),
            Rule::Choose(others) => [others.as_slice(), &[aggregate]].concat(),
            Rule::Add | Rule::Repeat | Rule::By(_) | Rule::Never => vec![aggregate],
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
        let params = &call.params;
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
        Ok(match registry::aggregate(&call.func).merge {
            Merge::Idempotent => Rule::Repeat,
            _ if params.distinct || params.null_treatment == Some(NullTreatment::IgnoreNulls) => {
                Rule::Never
            }
            Merge::Never => Rule::Never,
            Merge::Add => Rule::Add,
            Merge::Repeat => Rule::Repeat,
            Merge::By(name) => Rule::By(name),
            Merge::Choose => {
                let mut others = vec![self.place_of(like("count", vec![lit(1_i64)])?)];
                for key in &params.order_by {
                    let mut of_key = call.clone();
                    of_key.params.args = vec![key.expr.clone()];
                    others.push(self.place_of(of_key));
                }
                Rule::Choose(others)
            }
            Merge::FromMeasures { measures, merger } => {
                let states = measures(&params.args)
                    .into_iter()
                    .map(|measure| Ok(self.place_of(like(measure.function, measure.arguments)?)));
                Rule::FromStates { states: states.collect::<Result<_>>()?, merger }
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
