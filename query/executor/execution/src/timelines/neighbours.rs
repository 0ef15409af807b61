//! Reads of the rows outside a query's range only the nearest of each series, where that is enough.
//!
//! The analyzer has all these rows summed up. While the query is planned, a *probe* finds the series
//! that need that: their nearest row has no reading, or their counter was higher before.
//! Invariant: if the probe cannot run, the plan stays as it is.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::provider_as_source;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprFunctionExt, Filter, LogicalPlan, LogicalPlanBuilder, Union, ident, lit,
};
use datafusion::physical_plan::collect;
use expressions::rules::Unoptimized;
use expressions::walk::Walk;
use timelines::aggregate::is_summary;
use timelines::options::{self, INPUT, Input, RULE, SERIES, Side, TIME, VALUE};
use timelines::run::Rule;

use crate::apply::parameters::OuterValues;
use crate::cancellation::interruptible;
use crate::demand::{Demand, table_kind, with_demand};
use crate::plan_nodes::unaliased;
use crate::table::TskvTable;
use crate::table::context::ScanContext;
use crate::table::early_reads::EarlyReads;

/// If more series need all their rows, all series are read.
const DOUBTFUL_SERIES_MAX: usize = 4_096;

/// The summaries of the rows on one side of the range.
struct Outside<'a> {
    node: &'a Aggregate,
    side: Side,
    time: &'a Expr,
    /// The keys of the groups, and the columns that name the series within them.
    keys: Vec<Expr>,
    /// The value of each summary, and whether its rows before the nearest one may matter.
    values: Vec<(&'a Expr, bool)>,
    /// Whether no probe can tell that the nearest rows are enough: they may be skipped, or the
    /// earlier rows of a counter lie in several groups.
    needs_all_rows: bool,
}

/// Returns an optimized plan that reads less; `None` if it has no such summaries.
pub(crate) async fn seek_neighbours(
    plan: &LogicalPlan,
    session: &dyn Session,
) -> Result<Option<LogicalPlan>> {
    if !plan.exists(|node| Ok(Outside::of(node).is_some()))? {
        return Ok(None);
    }
    let (plan, mut found) = (plan.clone().transform_down(mark_scans).data()?, Vec::new());
    let state = session.as_any().downcast_ref::<SessionState>();
    let Some(state) = state.filter(|state| may_probe(state)) else { return Ok(Some(plan)) };
    plan.apply(|node| {
        found.extend(Outside::of(node));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let mut narrowed = Vec::new();
    for outside in found {
        narrowed.push(Box::pin(outside.narrowed(state)).await?);
    }
    let mut narrowed = narrowed.into_iter();
    let replace = |node| match Outside::of(&node).and_then(|_| narrowed.next()?) {
        Some(own) => Ok(Transformed::new(own, true, TreeNodeRecursion::Jump)),
        None => Ok(Transformed::no(node)),
    };
    plan.transform_down(replace).data().map(Some)
}

/// Tells the scans below such summaries that they lie outside the range.
fn mark_scans(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if Outside::of(&plan).is_none() {
        return Ok(Transformed::no(plan));
    }
    plan.transform_up(|mut node| {
        if let LogicalPlan::TableScan(scan) = &mut node
            && let Some(table) = TskvTable::of_scan(scan)
        {
            scan.source = provider_as_source(Arc::new(table.outside_range()));
        }
        Ok(Transformed::yes(node))
    })
}

/// The plan of an inner query serves other outer rows too, and commits may wait for a second attempt.
fn may_probe(state: &SessionState) -> bool {
    !Unoptimized::is_in(state.config_options())
        && state.config().get_extension::<OuterValues>().is_none()
        && state
            .config()
            .get_extension::<ScanContext>()
            .is_some_and(|scans| !scans.view.is_repeated())
}

fn optimized(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    state.optimizer().optimize(plan, state, |_, _| {})
}

impl<'a> Outside<'a> {
    fn of(plan: &'a LogicalPlan) -> Option<Self> {
        let LogicalPlan::Aggregate(node) = plan else { return None };
        let summaries = node.aggr_expr.iter().filter_map(|call| match unaliased(call) {
            Expr::AggregateFunction(call) if is_summary(&call.func) => Some(&call.params.args),
            _ => None,
        });
        let first = summaries.clone().next()?;
        let input: Input = options::read(first.get(INPUT)?.as_literal()).ok()?;
        let (side, mut needs_all_rows) = (input.side?, false);
        let value = |arguments: &'a Vec<Expr>| {
            let rule: Rule = options::read(arguments.get(RULE)?.as_literal()).ok()?;
            let has_memory = side == Side::Before && rule.quantity.has_memory();
            needs_all_rows |= rule.max_rate.is_some() || (has_memory && input.may_return);
            Some((unaliased(&arguments[VALUE]), has_memory))
        };
        let keys = node.group_expr.iter().chain(&first[SERIES..]).map(unaliased).cloned().collect();
        let values = summaries.map(value).collect::<Option<_>>()?;
        Some(Self { node, side, time: unaliased(&first[TIME]), keys, values, needs_all_rows })
    }

    async fn narrowed(&self, state: &SessionState) -> Result<Option<LogicalPlan>> {
        // The input of a nested summary is narrowed by itself.
        let is_unfit = self.needs_all_rows
            || self.node.input.exists(|node| Ok(matches!(node, LogicalPlan::Extension(_))))?;
        let order = self.time.clone().sort(self.side == Side::After, false);
        let demand = Demand::first_of_groups(&self.keys, &[order]);
        let nearest = with_demand(&self.node.input, demand, &[table_kind::<TskvTable>]);
        let Some(nearest) = nearest.filter(|_| !is_unfit) else { return Ok(None) };
        let Some(is_doubtful) = self.doubtful(&nearest, state).await? else { return Ok(None) };
        let summed_up = |input: Arc<LogicalPlan>, condition| {
            let mut node = self.node.clone();
            node.input = Arc::new(LogicalPlan::Filter(Filter::try_new(condition, input)?));
            optimized(LogicalPlan::Aggregate(node), state)
        };
        let sure = summed_up(Arc::new(nearest), is_doubtful.clone().is_not_true())?;
        if is_doubtful == lit(false) {
            return Ok(Some(sure));
        }
        let inputs =
            [sure, summed_up(Arc::clone(&self.node.input), is_doubtful)?].map(Arc::new).into();
        Ok(Some(LogicalPlan::Union(Union { inputs, schema: Arc::clone(&self.node.schema) })))
    }

    /// Returns a condition that the series pass which need all their rows; `None` if they are many.
    async fn doubtful(&self, nearest: &LogicalPlan, state: &SessionState) -> Result<Option<Expr>> {
        if EarlyReads::are_barred(state.config()) {
            return Ok(Some(lit(false)));
        }
        let probe = optimized(self.probe(nearest, state)?, state)?;
        let probe = state.query_planner().create_physical_plan(&probe, state).await?;
        let _timed = EarlyReads::start(state.config());
        // The query itself reports what fails, or tries again without stages.
        let Ok(found) = collect(interruptible(probe)?, state.task_ctx()).await else {
            return Ok(None);
        };
        match found.iter().map(|batch| batch.num_rows()).sum() {
            0 => return Ok(Some(lit(false))),
            1..=DOUBTFUL_SERIES_MAX => {}
            _ => return Ok(None),
        }
        let mut terms = Vec::new();
        for (at, key) in self.keys.iter().enumerate() {
            let columns = found.iter().map(|batch| batch.column(at));
            let values = columns
                .flat_map(|all| (0..all.len()).map(|row| ScalarValue::try_from_array(all, row)));
            #[allow(clippy::mutable_key_type, reason = "a scalar never changes")]
            let values = values.collect::<Result<HashSet<_>>>()?;
            let is_plain =
                |one: &ScalarValue| one.data_type().is_string() || one.data_type().is_integer();
            if values.iter().all(|value| is_plain(value) && !value.is_null()) {
                terms.push(key.clone().in_list(values.into_iter().map(lit).collect(), false));
            }
        }
        Ok(conjunction(terms))
    }

    /// Returns a query whose first columns are the keys of those series.
    fn probe(&self, nearest: &LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
        let key_names = Vec::from_iter((0..self.keys.len()).map(|at| format!("?probed {at}?")));
        let (keys, max) = (|| key_names.iter().map(ident), state.udaf("max")?);
        let end =
            state.udaf(if self.side == Side::Before { "last_value" } else { "first_value" })?;
        let [mut ends, mut peaks, mut of_ends, mut of_peaks, mut merged, mut doubts] =
            [const { Vec::new() }; 6];
        for (at, &(value, has_memory)) in self.values.iter().enumerate() {
            let [end_name, peak_name] = ["end", "peak"].map(|kind| format!("?{kind} {at}?"));
            let null = |name: &str| lit(ScalarValue::Float64(None)).alias(name);
            let order = vec![self.time.clone().sort(true, false)];
            ends.push(end.call(vec![value.clone()]).order_by(order).build()?.alias(&end_name));
            peaks.extend(has_memory.then(|| max.call(vec![value.clone()]).alias(&peak_name)));
            of_ends.extend([ident(&end_name), null(&peak_name)]);
            of_peaks.extend([
                null(&end_name),
                if has_memory { ident(&peak_name) } else { null(&peak_name) },
            ]);
            let [end, peak] = [end_name, peak_name].map(|name| {
                merged.push(max.call(vec![ident(&name)]).alias(format!("?{name}")));
                ident(format!("?{name}"))
            });
            doubts.extend([
                end.clone().between(lit(f64::MIN), lit(f64::MAX)).is_not_true(),
                peak.gt(end),
            ]);
        }
        let by_series = |input: &LogicalPlan, calls, columns: Vec<Expr>| {
            let groups =
                self.keys.iter().zip(&key_names).map(|(key, name)| key.clone().alias(name));
            let node = Aggregate::try_new(Arc::new(input.clone()), groups.collect(), calls)?;
            LogicalPlanBuilder::from(LogicalPlan::Aggregate(node)).project(keys().chain(columns))
        };
        let mut rows = by_series(nearest, ends, of_ends)?;
        if !peaks.is_empty() {
            rows = rows.union(by_series(&self.node.input, peaks, of_peaks)?.build()?)?;
        }
        let doubt = disjunction(doubts).unwrap_or_else(|| lit(true));
        rows.aggregate(keys(), merged)?
            .filter(doubt)?
            .limit(0, Some(DOUBTFUL_SERIES_MAX + 1))?
            .build()
    }
}
