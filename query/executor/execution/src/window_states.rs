//! A rule: aggregates by windows of time and tags are computed from window states instead of rows.
//!
//! The first half of such an aggregation becomes a scan of states and a projection that makes a partial result of each
//! state. Storage folds the rows that no stored state covers, so the result is always that of the rows. The rule runs
//! before all others, while plans are still plain; they then work with the order and the size of the states.
//!
//! | module      | holds                                                  |
//! |-------------|--------------------------------------------------------|
//! | `grain`     | the windows within which an expression does not change |
//! | `functions` | the partial results of aggregate functions             |
//! | `digests`   | stored t-digests as DataFusion's partial results       |
//! | `numerics`  | sums and extremes of numerics that are stored as texts |
//! | `history`   | what outlives the TTL                                  |
//! | `joins`     | states that pass through joins with other tables       |

mod digests;
mod functions;
pub(crate) mod grain;
pub mod history;
mod joins;
mod numerics;

use std::sync::Arc;

use cluster::ScanColumn;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use expressions::walk::Walk;
use model::TableId;
use model::windows::WindowSet;
use values::error::Error;

use crate::scan::TskvScanExec;
use crate::scan::states::StateQuery;
use crate::table::declared::from_stored;
use crate::window_states::functions::StateFunction;
use crate::window_states::grain::Grain;
use crate::window_states::joins::Side;

type Expression = Arc<dyn PhysicalExpr>;
type Plan = Arc<dyn ExecutionPlan>;

/// Has aggregations read window states.
pub fn use_states(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| match Rollup::of(&node) {
        Some(rollup) => rollup.plan(&node).map(Transformed::yes),
        None => Ok(Transformed::no(node)),
    })
    .data()
}

/// Returns the window set that answers a plan's only aggregation by windows of time, with its table.
pub fn window_set_of(plan: &Arc<dyn ExecutionPlan>) -> Option<(TableId, WindowSet)> {
    let scans = crate::plan_template::scans(plan);
    let mut sets = scans.iter().filter_map(TskvScanExec::window_set);
    let first = sets.next()?;
    sets.next().is_none().then_some(first)
}

/// The first half of an aggregation that states can answer. Expressions are over the columns of the scan.
struct Rollup {
    scan: TskvScanExec,
    filters: Vec<Expression>,
    path: Vec<Side>,
    keys: Vec<Expression>,
    functions: Vec<StateFunction>,
    /// The first argument of each function.
    arguments: Vec<Expression>,
    query: StateQuery,
}

impl Rollup {
    fn of(node: &Arc<dyn ExecutionPlan>) -> Option<Self> {
        let aggregate = node.downcast_ref::<AggregateExec>()?;
        let groups = aggregate.group_expr();
        let is_first_half =
            *aggregate.mode() == AggregateMode::Partial && aggregate.limit_options().is_none();
        if !is_first_half || !(groups.is_single() || groups.is_empty()) {
            return None;
        }
        Input::all_of(aggregate.input()).into_iter().find_map(|input| Self::over(aggregate, input))
    }

    fn over(aggregate: &AggregateExec, input: Input<'_>) -> Option<Self> {
        let (groups, scan) = (aggregate.group_expr(), input.scan);
        let keys = groups.expr().iter().map(|(key, _)| input.over_scan(key));
        let keys: Vec<Expression> = keys.collect::<Option<_>>()?;
        let mut grain = Grain::of_all(&keys, scan)?;
        // Only windows of timestamps are downsampled. For dates, states are merely faster.
        let has_windows = grain.is_of_time() && !scan.converts_time();
        grain.join(Grain::of_all(&input.filters, scan)?);
        let functions = aggregate.aggr_expr().iter().zip(aggregate.filter_expr());
        let functions = functions
            .map(|(function, filter)| StateFunction::of(function, filter.as_ref(), &input));
        let functions: Vec<StateFunction> = functions.collect::<Option<_>>()?;
        let mut arguments = Vec::new();
        for (function, call) in functions.iter().zip(aggregate.aggr_expr()) {
            let argument = input.over_scan(call.expressions().first()?)?;
            if matches!(function, StateFunction::Key { .. }) {
                grain.join(Grain::of_all([&argument], scan)?);
            }
            arguments.push(argument);
        }
        // Of expired rows, only states are left.
        let breaks_ties = !scan.reads_history() && scan.must_break_ties(aggregate, &keys);
        let mut calls = functions.iter().zip(aggregate.aggr_expr());
        if breaks_ties && !calls.all(|(function, call)| function.allows_breaking_ties(call)) {
            return None;
        }
        // The newest rows, the index and the statistics of row groups answer these with less.
        let is_cheap = !functions.iter().any(StateFunction::needs_all_rows)
            || (!breaks_ties
                && !functions.iter().any(StateFunction::lacks_statistics)
                && ((keys.is_empty() && scan.is_known())
                    || (input.filters.is_empty() && scan.may_know_groups())));
        if !scan.can_yield_states() || (!grain.is_of_time() && is_cheap) {
            return None;
        }
        // Joins are widened only to read history, and that needs windows.
        if !input.path.is_empty() && !has_windows {
            return None;
        }
        let mut parts = Vec::new();
        for part in functions.iter().flat_map(StateFunction::parts) {
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        let query = StateQuery { grain, has_windows, parts, breaks_ties };
        Some(Self {
            scan: scan.clone(),
            filters: input.filters,
            path: input.path,
            keys,
            functions,
            arguments,
            query,
        })
    }

    /// Returns what takes the place of the aggregation. Where states spare too little, that is the aggregation
    /// itself; its scan then remembers the query, so that a kept plan is not used once they do.
    fn plan(self, node: &Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        let scan = self.scan.clone().for_states(Arc::new(self.query.clone()))?;
        if !self.path.is_empty() {
            return joins::plan(&self, node, scan);
        }
        let Self { scan: rows, filters, keys, functions, arguments, query, .. } = self;
        if !scan.is_of_states() {
            let scan: Arc<dyn ExecutionPlan> = Arc::new(scan);
            let put = |node: Arc<dyn ExecutionPlan>| match node.is::<TskvScanExec>() {
                true => Ok(Transformed::new(Arc::clone(&scan), true, TreeNodeRecursion::Stop)),
                false => Ok(Transformed::no(node)),
            };
            return Arc::clone(node).transform_down(put).data();
        }
        let schema = scan.schema();
        let mut plan: Arc<dyn ExecutionPlan> = Arc::new(scan);
        for filter in filters {
            plan = Arc::new(FilterExec::try_new(over_states(filter, &rows)?, plan)?);
        }
        let keys = keys.into_iter().map(|key| over_states(key, &rows));
        let mut columns = keys.collect::<Result<Vec<_>>>()?;
        for (function, argument) in functions.iter().zip(arguments) {
            let argument = || over_states(argument, &rows);
            columns.extend(function.partial_result(&query.parts, &schema, argument)?);
        }
        projected(columns, &node.schema(), plan)
    }
}

/// Returns a projection whose columns are named as those of a schema. Stored extremes get their types.
fn projected(columns: Vec<Expression>, names: &Schema, input: Plan) -> Result<Plan> {
    let schema = input.schema();
    let named = columns.into_iter().zip(names.fields()).map(|(column, field)| {
        let given = column.data_type(&schema)?;
        let is_stored = given != *field.data_type() && given.is_numeric();
        Ok((if is_stored { from_stored(column, field)? } else { column }, field.name().clone()))
    });
    let named = named.collect::<Result<Vec<(Expression, String)>>>()?;
    Ok(Arc::new(ProjectionExec::try_new(named, input)?))
}

/// Filters, projections and joins over a scan.
struct Input<'a> {
    scan: &'a TskvScanExec,
    /// What each of their columns is. Those of other tables are NULL: they do not change with the time of a row.
    columns: Vec<Expression>,
    /// In the order in which rows pass them, with the conditions of joins.
    filters: Vec<Expression>,
    /// The side on which the scan lies at each join, the lowest first.
    path: Vec<Side>,
}

impl<'a> Input<'a> {
    /// Returns a plan as the input of each scan that it reads by such nodes alone.
    fn all_of(node: &'a Plan) -> Vec<Self> {
        if let Some(scan) = node.downcast_ref::<TskvScanExec>() {
            let columns = joins::columns_of(&scan.schema());
            return vec![Self { scan, columns, filters: Vec::new(), path: Vec::new() }];
        }
        if let Some(join) = node.downcast_ref::<HashJoinExec>() {
            return joins::inputs(join);
        }
        if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
            let project = |below: Self| {
                let columns = projection.expr().iter().map(|column| below.over_scan(&column.expr));
                let columns = columns.collect::<Option<_>>()?;
                Some(Self { columns, ..below })
            };
            return Self::all_of(projection.input()).into_iter().filter_map(project).collect();
        }
        let filter = node.downcast_ref::<FilterExec>();
        let filter =
            filter.filter(|filter| filter.projection().is_none() && node.fetch().is_none());
        let Some(filter) = filter else { return Vec::new() };
        let add = |mut below: Self| {
            below.filters.push(below.over_scan(filter.predicate())?);
            Some(below)
        };
        Self::all_of(filter.input()).into_iter().filter_map(add).collect()
    }

    /// Returns an expression of its columns as one of the scan's.
    fn over_scan(&self, expr: &Expression) -> Option<Expression> {
        with_columns(Arc::clone(expr), |column| self.columns.get(column.index()).cloned()).ok()
    }
}

/// Returns an expression of a scan's tags and time as one of its states, whose first row stands for all.
fn over_states(expr: Expression, rows: &TskvScanExec) -> Result<Expression> {
    let columns = &rows.request().columns;
    let tags = |before: usize| {
        columns[..before].iter().filter(|one| matches!(one, ScanColumn::Tag(_))).count()
    };
    with_columns(expr, |column| {
        let place = match columns.get(column.index())? {
            ScanColumn::Tag(_) => tags(column.index()),
            ScanColumn::Time => tags(columns.len()),
            ScanColumn::Field(..) => return None,
        };
        Some(Arc::new(Column::new(column.name(), place)))
    })
}

pub(crate) fn with_columns(
    expr: Expression,
    find: impl Fn(&Column) -> Option<Expression>,
) -> Result<Expression> {
    let put = |expr: Expression| match expr.downcast_ref::<Column>().map(&find) {
        Some(Some(found)) => Ok(Transformed::yes(found)),
        Some(None) => Err(Error::internal(format!("{expr} is no column of the scan")).into()),
        None => Ok(Transformed::no(expr)),
    };
    expr.transform_up(put).data()
}
