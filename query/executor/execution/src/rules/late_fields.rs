//! A rule for one run of a plan: a scan tests its rows by the filter and the top-k sort above it, and decodes the
//! other fields only for the rows that remain.
//!
//! `SELECT * FROM t WHERE note LIKE '%x%' ORDER BY v DESC LIMIT 10` reads `note` and `v` first. The filter and the
//! sort stay in the plan, so the scan may yield more rows than they need. Nothing of this is sent to other nodes.
//! Invariant: only the lowest filter is taken, so no condition meets a row that a policy hides.

mod condition;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::logical_expr::{Operator, Volatility};
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_expr::{
    Partitioning, PhysicalExpr, ScalarFunctionExpr, split_conjunction,
};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, all_columns};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};
use expressions::functions::json::prefilter::JsonPrefilter;
use expressions::registry;
use expressions::walk::Walk;

use self::condition::{TopKey, row_filter};
use crate::plan_nodes::index_of;
use crate::plan_template::leaves;
use crate::scan::TskvScanExec;
use crate::widening::WideningExec;
use crate::window_states::with_columns;

type Plan = Arc<dyn ExecutionPlan>;
type Term = Arc<dyn PhysicalExpr>;

/// What the operators above a node require of its rows.
#[derive(Clone, Default)]
struct Conditions {
    terms: Vec<Term>,
    top_key: Option<TopKey>,
    /// Whether the terms have taken in the expressions of a projection. Each further one could square their size.
    are_expanded: bool,
}

/// Gives the large scans of a finished plan their row filters.
///
/// # Errors
/// None that planning has not shown before.
pub fn filter_in_scans(plan: Plan) -> Result<Plan> {
    if leaves(&plan).into_iter().all(TskvScanExec::is_small) {
        return Ok(plan);
    }
    rewrite(&plan, Conditions::default(), false)
}

/// A node that `runs_again` gets new sorts each time, whose bounds its scans would not know.
fn rewrite(node: &Plan, above: Conditions, runs_again: bool) -> Result<Plan> {
    if let Some(scan) = node.downcast_ref::<TskvScanExec>() {
        let is_sorted = above.top_key.is_some();
        let filter = scan.takes_row_filter().then(|| row_filter(scan, above.terms, above.top_key));
        return Ok(match filter.flatten() {
            Some(filter) if is_sorted => {
                Arc::new(scan.clone().in_several_units().with_row_filter(filter))
            }
            Some(filter) => Arc::new(scan.clone().with_row_filter(filter)),
            None => Arc::clone(node),
        });
    }
    let runs_again = runs_again || node.is::<WideningExec>() || node.is::<RecursiveQueryExec>();
    let below = match node.downcast_ref::<SortExec>() {
        Some(sort) if !runs_again => {
            Conditions { top_key: TopKey::try_from_sort(sort), ..Conditions::default() }
        }
        _ => above.below(node).unwrap_or_default(),
    };
    let before = node.children();
    let inputs = before.iter().map(|input| rewrite(input, below.clone(), runs_again));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    if inputs.iter().zip(before).all(|(input, before)| Arc::ptr_eq(input, before)) {
        return Ok(Arc::clone(node));
    }
    Arc::clone(node)
        .replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
}

impl Conditions {
    /// Returns the conditions for the input of a node; `None` if the node must see all its rows.
    fn below(mut self, node: &Plan) -> Option<Self> {
        if node.fetch().is_some() {
            self = Self::default();
        }
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            let source = |at: usize| match filter.projection() {
                Some(kept) => kept.get(at).copied(),
                None => Some(at),
            };
            let condition = Some(filter.predicate()).filter(|all| !has_effects(all))?;
            return Some(Self {
                terms: split_conjunction(condition).into_iter().cloned().collect(),
                top_key: self.top_key.and_then(|key| key.moved(source)),
                are_expanded: false,
            });
        }
        if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
            return self.below_projection(projection);
        }
        if let Some(exchange) = node.downcast_ref::<RepartitionExec>() {
            // The exchange shares slow terms among more threads than the scan has.
            self.terms.retain(is_cheap);
            return matches!(exchange.partitioning(), Partitioning::RoundRobinBatch(_))
                .then_some(self);
        }
        (node.is::<CooperativeExec>() || node.is::<CoalescePartitionsExec>()).then_some(self)
    }

    fn below_projection(self, projection: &ProjectionExec) -> Option<Self> {
        let columns = projection.expr();
        if (self.terms.is_empty() && self.top_key.is_none())
            || columns.iter().any(|column| has_effects(&column.expr))
        {
            return None;
        }
        let computes = !all_columns(columns);
        let terms = self.terms.into_iter().filter(|_| !(computes && self.are_expanded));
        let terms = terms.filter_map(|term| {
            with_columns(term, |column| Some(Arc::clone(&columns.get(column.index())?.expr))).ok()
        });
        Some(Self {
            terms: terms.collect(),
            top_key: self.top_key.and_then(|key| key.moved(|at| index_of(&columns.get(at)?.expr))),
            are_expanded: self.are_expanded || computes,
        })
    }
}

/// Returns whether it could be noticed how often an expression is computed.
fn has_effects(expr: &Term) -> bool {
    let is_noticed = |part: &Term| {
        let function = part.downcast_ref::<ScalarFunctionExpr>().map(ScalarFunctionExpr::fun);
        Ok(part.is_volatile_node()
            || function.is_some_and(|function| {
                function.signature().volatility == Volatility::Volatile
                    || registry::routine_name(function).is_some()
            }))
    };
    expr.exists(is_noticed).unwrap_or(true)
}

/// Returns whether a term costs less than decoding: it has no call and no regular expression, or searches bytes first.
fn is_cheap(term: &Term) -> bool {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    let is_slow = |part: &Term| {
        let op = part.downcast_ref::<BinaryExpr>().map(BinaryExpr::op);
        Ok(part.is::<ScalarFunctionExpr>()
            || matches!(op, Some(RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch)))
    };
    term.is::<JsonPrefilter>() || !term.exists(is_slow).unwrap_or(true)
}
