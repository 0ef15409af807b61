//! Lookup joins: the rows of an ordinary or a constant side become the ranges of a scan on the other side.
//!
//! A *key query* reads them before that scan is opened, in the same snapshot. So they choose series,
//! times and index entries on any node. The join itself stays as it is. A kept plan keeps its key
//! queries, and runs them each time. `comparisons` finds the scans that a join can narrow.

mod comparisons;

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{NullEquality, Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::{
    Expr, Join, Limit, LogicalPlan, LogicalPlanBuilder, Sort, TableScan,
};
use datafusion::physical_plan::{ExecutionPlan, collect};
use execution::key_ranges::constraint::TermSource;
use execution::plan_nodes::{drops_unmatched, unaliased, with_table};
use execution::plan_template::{filled_by_size, leaves, with_slots};
use execution::table::TskvTable;
use execution::table::early_reads::EarlyReads;
use execution::table::key_filter::{KeyCondition, KeyFilter};
use expressions::registry::{self, PartialState};
use expressions::rules::Unoptimized;
use expressions::walk::Walk;
use futures::future::BoxFuture;
use model::ColumnKind;
use values::error::Error;

use self::comparisons::{ComparedScan, Comparison, compared_scans};
use crate::access::PAGE_ENTRIES;
use crate::read::compared_subqueries::{with_unknown_values, with_values};
use crate::read::lookup::is_plain;
use crate::read::scan::{ROWS_FEW, ROWS_FOR_LOOKUP, with_parameters};
use crate::read::{OrdinaryRows, RowScanExec, RowScans};

/// A key query with more rows narrows nothing.
const KEYS_MAX: usize = 32_768;
/// So many rows are read twice for the chance to skip row groups by the extremes of a field.
const ROWS_FOR_FIELD_MAX: usize = 1 << 17;
/// Only so many joins of a query are narrowed, the innermost first.
const JOINS_MAX: usize = 16;

/// A physical plan, and the key queries that its scans were opened with.
pub struct NarrowedPlan {
    /// The plan of the query.
    pub plan: Arc<dyn ExecutionPlan>,
    /// The scans of each may depend on those before it.
    pub key_queries: Vec<Arc<dyn ExecutionPlan>>,
}

/// A scan below a join that its other side can narrow.
struct Narrowing {
    /// Which input leads to the scan, at each node from the join down.
    path: Vec<usize>,
    scan: TableScan,
    comparisons: Vec<Comparison>,
    /// The other side.
    outer: LogicalPlan,
    /// Whether `outer` lacks a LIMIT of that side, and so may have further keys.
    is_loose: bool,
}

struct Planner<'a> {
    state: &'a SessionState,
    scans: Arc<RowScans>,
    constants: Option<&'a [ScalarValue]>,
    key_queries: Vec<Arc<dyn ExecutionPlan>>,
    keys: Vec<Option<Vec<ArrayRef>>>,
}

/// Optimizes a query and makes its physical plan.
///
/// # Errors
/// Those of planning.
pub fn physical_plan<'a>(
    state: &'a SessionState,
    plan: &'a LogicalPlan,
) -> BoxFuture<'a, Result<NarrowedPlan>> {
    Box::pin(async move { of_optimized(state, state.optimize(plan)?, None).await })
}

/// Makes the physical plan of an optimized query. If its parameters stand for `constants`, all
/// plans have slots for them.
///
/// # Errors
/// Also a parameter in a place that cannot have a slot.
pub fn of_optimized<'a>(
    state: &'a SessionState,
    plan: LogicalPlan,
    constants: Option<&'a [ScalarValue]>,
) -> BoxFuture<'a, Result<NarrowedPlan>> {
    Box::pin(async move {
        let scans = RowScans::of(state.config())?;
        let mut planner =
            Planner { state, scans, constants, key_queries: Vec::new(), keys: Vec::new() };
        let plan = planner.narrowed(plan).await;
        planner.scans.opened.lock().clear();
        Ok(NarrowedPlan { plan: plan?, key_queries: planner.key_queries })
    })
}

/// Runs a key query whose scans are open. Returns `None` if it fails or has too many rows.
///
/// # Errors
/// A slot without a constant.
pub async fn read_keys(
    query: &Arc<dyn ExecutionPlan>,
    constants: Option<&[ScalarValue]>,
    context: Arc<TaskContext>,
) -> Result<Option<Vec<ArrayRef>>> {
    let is_small = leaves::<RowScanExec>(query).into_iter().all(RowScanExec::reads_little);
    let filled = filled_by_size(query, &mut std::iter::empty(), constants, is_small)?;
    // The join may never need the row that fails. If it does, the error comes again.
    let Ok(rows) = collect(filled, context).await else { return Ok(None) };
    Ok(keys_of(&concat_batches(&query.schema(), &rows)?))
}

/// Returns the keys in the result of a key query, unless it may lack some.
pub fn keys_of(rows: &RecordBatch) -> Option<Vec<ArrayRef>> {
    (rows.num_rows() <= KEYS_MAX).then(|| rows.columns().to_vec())
}

impl Planner<'_> {
    async fn narrowed(&mut self, mut plan: LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        if Unoptimized::is_in(self.state.config_options()) {
            return self.physical(plan).await;
        }
        let is_only_shown = EarlyReads::are_barred(self.state.config());
        if is_only_shown {
            plan = with_unknown_values(self.state, plan)?;
        } else if self.constants.is_none()
            && let Some(computed) = Box::pin(with_values(self.state, &plan)).await?
        {
            plan = computed;
        }
        for number in 0..JOINS_MAX {
            let Some(mut join) = nth_join(&plan, number)? else { break };
            let (mut narrowed_side, before) = (None, self.keys.len());
            for mut narrowing in narrowings(&join)? {
                let side = narrowing.path[0];
                if narrowed_side.is_none_or(|narrowed| narrowed == side)
                    && let Some(filter) = self.key_filter(&mut narrowing).await?
                {
                    let input = if side == 0 { &mut join.left } else { &mut join.right };
                    *input = Arc::new(with_table(
                        LogicalPlan::clone(input),
                        &narrowing.path[1..],
                        &|table| narrowed_by(table, &filter),
                    )?);
                    let has_keys = is_only_shown || self.keys.last().is_some_and(Option::is_some);
                    narrowed_side = has_keys.then_some(side);
                }
            }
            if self.keys.len() > before {
                plan = with_nth_join(plan, number, &join)?;
            }
        }
        self.physical(plan).await
    }

    async fn physical(&self, mut plan: LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        if self.constants.is_some() {
            plan = with_slots(plan)?
                .ok_or_else(|| Error::unsupported("a slot outside of a filter"))?;
        }
        self.state.query_planner().create_physical_plan(&plan, self.state).await
    }

    /// Runs the key query, if it reads few enough rows for what it may spare.
    async fn key_filter(&mut self, narrowing: &mut Narrowing) -> Result<Option<KeyFilter>> {
        let Ok(table) = source_as_provider(&narrowing.scan.source) else { return Ok(None) };
        let rows_max = match (table.downcast_ref::<TskvTable>(), table.downcast_ref()) {
            (Some(series), _) => choose_for_series(series, narrowing)?,
            (_, Some(ordinary)) => self.choose_for_ordinary(ordinary, narrowing).await?,
            (None, None) => None,
        };
        let Some(rows_max) = rows_max else { return Ok(None) };
        // Such a query reads all its rows before its own limit can end it.
        let is_grouped =
            narrowing.outer.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_))))?;
        let rows_max =
            if narrowing.is_loose || is_grouped { rows_max.min(PAGE_ENTRIES) } else { rows_max };
        let query = self.physical(narrowing.key_query()?).await?;
        let opened = leaves::<RowScanExec>(&query);
        let rows: Option<usize> = opened.iter().map(|scan| scan.rows_expected()).sum();
        self.scans.opened.lock().extend(opened.into_iter().cloned());
        if rows.unwrap_or(usize::MAX) > rows_max {
            return Ok(None);
        }
        let conditions = narrowing.comparisons.iter().map(|one| one.condition.clone());
        let filter = KeyFilter::new(self.keys.len(), conditions.collect());
        let _timed = EarlyReads::start(self.state.config());
        self.keys.push(match EarlyReads::are_barred(self.state.config()) {
            true => None,
            false => read_keys(&query, self.constants, self.state.task_ctx()).await?,
        });
        self.key_queries.push(query);
        Ok(Some(filter.with_keys(&self.keys)))
    }

    /// Drops the comparisons that a table has no use for. Returns the most rows that the key query
    /// may read; `None` if it is of no use.
    async fn choose_for_ordinary(
        &self,
        table: &OrdinaryRows,
        narrowing: &mut Narrowing,
    ) -> Result<Option<usize>> {
        table.analyze_indexes(self.state);
        let mut filters =
            with_parameters(&narrowing.scan.filters, self.constants.unwrap_or_default())?;
        let earlier = table.key_filters.iter().flat_map(KeyFilter::conditions);
        filters.extend(earlier.filter_map(KeyCondition::sample));
        let with = |comparisons: &[Comparison]| {
            let samples = comparisons.iter().filter_map(|one| one.condition.sample());
            Vec::from_iter(filters.iter().cloned().chain(samples))
        };
        let fit = |comparisons: &[Comparison]| table.paths(&with(comparisons)).fit();
        let all = &mut narrowing.comparisons;
        all.retain(|one| {
            one.condition.sample().is_some_and(|it| table.terms().restriction(&it).is_some())
                || one.condition.is_column_equality()
        });
        // Other comparisons make more distinct rows of keys, so an index must gain by them.
        let equalities = all.iter().filter(|one| one.condition.is_column_equality());
        let equalities = Vec::from_iter(equalities.cloned());
        if equalities.len() < all.len() && fit(all) <= fit(&equalities) {
            *all = equalities;
        }
        if all.is_empty() {
            return Ok(None);
        }
        let (before, after) = (fit(&[]), fit(all));
        let has_index = after > before && !before.is_unique;
        let may_skip =
            !before.narrows() && all.iter().any(|one| one.condition.data_type.is_signed_integer());
        let is_filtered = narrowing.is_filtered()?;
        if !(is_filtered || (has_index && after.is_unique)) {
            return Ok(None);
        }
        Ok(match self.rows_of(table).await? {
            // Most keys of a whole table have partners, so they spare only what a unique key does.
            rows if !is_filtered => {
                rows.filter(|rows| *rows > PAGE_ENTRIES).map(|rows| rows / ROWS_FOR_LOOKUP)
            }
            None => has_index.then_some(JOINS_MAX * PAGE_ENTRIES),

            Some(rows) if rows <= PAGE_ENTRIES => has_index.then_some(rows + ROWS_FEW),
            Some(rows) => (has_index || may_skip).then_some(rows),
        })
    }

    /// Returns about how many rows a table has, if its scan can use the cache of columns.
    async fn rows_of(&self, table: &OrdinaryRows) -> Result<Option<usize>> {
        // A scan that locks must do so before the snapshot is taken.
        if !self.scans.are_unchecked() {
            return Ok(None);
        }
        let (access, _) =
            self.scans.enter(table, self.state.config().get_extension().as_deref()).await?;
        Ok(access.entries_about(table.all_rows()).await?)
    }
}

/// Does for series what [`Planner::choose_for_ordinary`] does.
fn choose_for_series(table: &TskvTable, narrowing: &mut Narrowing) -> Result<Option<usize>> {
    let is_filtered = narrowing.is_filtered()?;
    let rows_max = |condition: &KeyCondition| {
        let column = condition.operand.column_refs().into_iter().next()?;
        match table.kind_of(column.name())? {
            // Only a constant bound reaches downsampled windows.
            ColumnKind::Time => (table.finds_keys(condition) && !table.is_downsampled())
                .then_some(if is_filtered { ROWS_FOR_FIELD_MAX } else { PAGE_ENTRIES }),
            _ if !condition.is_column_equality() => None,
            _ if table.finds_keys(condition) => Some(usize::MAX),
            ColumnKind::Field(_) => (is_filtered && condition.data_type.is_signed_integer())
                .then_some(ROWS_FOR_FIELD_MAX),
            ColumnKind::Tag => None,
        }
    };
    let mut most = None;
    narrowing.comparisons.retain(|one| {
        let own = rows_max(&one.condition);
        most = most.max(own);
        own.is_some()
    });
    Ok(most)
}

impl Narrowing {
    /// Returns the query of a key for each comparison.
    fn key_query(&self) -> Result<LogicalPlan> {
        let keys = self.comparisons.iter().enumerate();
        let keys = keys.map(|(number, one)| one.key.clone().alias(format!("key{number}")));
        let query = LogicalPlanBuilder::from(self.outer.clone()).project(keys)?;
        query.limit(0, Some(KEYS_MAX + 1))?.build()
    }

    /// Returns whether the other side is less than a whole table.
    fn is_filtered(&self) -> Result<bool> {
        self.outer.exists(|node| {
            Ok(match node {
                LogicalPlan::TableScan(scan) => !scan.filters.is_empty() || yields_first_rows(scan),
                other => matches!(other, LogicalPlan::Values(_) | LogicalPlan::EmptyRelation(_)),
            })
        })
    }
}

/// Returns a join by its number; those below a join come before it.
fn nth_join(plan: &LogicalPlan, number: usize) -> Result<Option<Join>> {
    let mut joins = Vec::new();
    plan.apply(|node| {
        if let LogicalPlan::Join(join) = node {
            joins.push(join);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(joins.into_iter().nth_back(number).cloned())
}

fn with_nth_join(plan: LogicalPlan, number: usize, join: &Join) -> Result<LogicalPlan> {
    let mut left = 0;
    plan.apply(|node| {
        left += usize::from(matches!(node, LogicalPlan::Join(_)));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let replace = |node| {
        let is_join = matches!(node, LogicalPlan::Join(_));
        left -= usize::from(is_join);
        Ok(match is_join && left == number {
            true => {
                Transformed::new(LogicalPlan::Join(join.clone()), true, TreeNodeRecursion::Stop)
            }
            false => Transformed::no(node),
        })
    };
    plan.transform_down(replace).data()
}

fn narrowings(join: &Join) -> Result<Vec<Narrowing>> {
    let matches_nulls = join.null_equality == NullEquality::NullEqualsNull;
    let sides = (0..2).filter(|side| !matches_nulls && drops_unmatched(join, *side));
    let (inputs, mut found) = ([&join.left, &join.right], Vec::new());
    for side in sides {
        let unlimited = without_limits(inputs[1 - side])?;
        if !is_repeatable(&unlimited.data) {
            continue;
        }
        let is_loose = unlimited.transformed;
        for ComparedScan { path, scan, comparisons } in compared_scans(join, side) {
            let (scan, outer) = (scan.clone(), unlimited.data.clone());
            found.push(Narrowing { path, scan, comparisons, outer, is_loose });
        }
    }
    Ok(found)
}

fn is_ordinary(scan: &TableScan) -> bool {
    source_as_provider(&scan.source).is_ok_and(|table| table.is::<OrdinaryRows>())
}

/// Returns whether a scan is asked for the first rows of an order, and counts them itself.
fn yields_first_rows(scan: &TableScan) -> bool {
    let Ok(table) = source_as_provider(&scan.source) else { return false };
    let table = table.downcast_ref::<OrdinaryRows>().filter(|table| table.stepwise.is_none());
    let demand = table.and_then(|table| table.demand.as_ref());
    demand.is_some_and(|demand| demand.orders.iter().all(|order| !order.keys.is_empty()))
}

/// Removes the sorts and limits at the top of a plan, which may choose other rows in each run. The
/// scan below them keeps its demand, so it still yields few rows, and all that they can choose.
fn without_limits(plan: &LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(Sort { input, .. }) | LogicalPlan::Limit(Limit { input, .. }) => {
            Ok(Transformed::yes(without_limits(input)?.data))
        }
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.clone().map_children(|input| without_limits(&input))
        }
        _ => Ok(Transformed::no(plan.clone())),
    }
}

/// Returns whether a plan gives the same rows each time, from ordinary tables and constants.
fn is_repeatable(plan: &LogicalPlan) -> bool {
    let is_extreme = |call: &Expr| {
        matches!(unaliased(call), Expr::AggregateFunction(call)
            if matches!(registry::aggregate(&call.func).state, PartialState::Extreme(_)))
    };
    let is_known = match plan {
        LogicalPlan::TableScan(scan) => return is_ordinary(scan),
        LogicalPlan::Aggregate(node) => node.aggr_expr.iter().all(is_extreme),
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Values(_)
        | LogicalPlan::Unnest(_)
        | LogicalPlan::EmptyRelation(_) => true,
        _ => false,
    };
    is_known
        && plan.inputs().into_iter().all(is_repeatable)
        && plan.expressions().iter().all(is_plain)
}

pub(super) fn narrowed_by(
    table: Arc<dyn TableProvider>,
    filter: &KeyFilter,
) -> Arc<dyn TableProvider> {
    if let Some(series) = table.downcast_ref::<TskvTable>() {
        return Arc::new(series.narrowed_by(filter.clone()));
    }
    let Some(mut ordinary) = table.downcast_ref::<OrdinaryRows>().cloned() else { return table };
    ordinary.key_filters.push(filter.clone());
    Arc::new(ordinary)
}
