//! Computes the subquery of `column = (SELECT …)` at the start of a run, and puts its value in its place.
//!
//! Only before the scans are opened can that value choose series, times or entries of an index.
//! A cached plan has a slot for the value, and keeps the plan of the subquery.
//! Invariant: a subquery that fails or reads much stays as it is, and none runs while commits wait for the statement.

use std::sync::Arc;

use datafusion::arrow::compute::concat_batches;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, ident,
};
use datafusion::physical_plan::{ExecutionPlan, collect};
use execution::cancellation::interruptible;
use execution::plan_nodes::{comparisons, with_table};
use execution::plan_template::leaves;
use execution::plan_template::scans;
use execution::stages::has_stages;
use execution::table::TskvTable;
use execution::table::context::ScanContext;
use execution::table::early_reads::EarlyReads;
use execution::table::key_filter::{KeyCondition, KeyFilter};
use expressions::walk::Walk;

use crate::read::join_keys::narrowed_by;
use crate::read::lookup::is_plain;
use crate::read::{OrdinaryRows, RowScanExec, RowScans};

/// The most subqueries of a query that are computed early.
const SUBQUERIES_MAX: usize = 8;
/// The most rows that each may read.
const ROWS_MAX: usize = 1 << 20;

/// Returns the subqueries of an optimized plan that may be computed early.
///
/// # Errors
/// None that is known.
pub fn find<'a>(state: &SessionState, plan: &'a LogicalPlan) -> Result<Vec<&'a Subquery>> {
    // A plan without a view is only looked at, and must show all its scans. Scans that lock must do so first.
    if state.config().get_extension::<ScanContext>().is_none_or(|scans| scans.view.is_repeated())
        || !RowScans::of(state.config())?.are_unchecked()
    {
        return Ok(Vec::new());
    }
    let subqueries = compared_subqueries(plan)?;
    // Only a constant bound reaches downsampled windows, and an answer must not depend on the size of a subquery.
    let is_barred = !subqueries.is_empty() && plan.exists(|node| Ok(is_downsampled(node)))?;
    Ok(if is_barred { Vec::new() } else { subqueries })
}

/// Returns the query of enough rows of a subquery to tell its value.
///
/// # Errors
/// None that is known.
pub fn value_query(subquery: &Subquery) -> Result<LogicalPlan> {
    LogicalPlanBuilder::from(Arc::clone(&subquery.subquery)).limit(0, Some(2))?.build()
}

/// Runs the plan of a [`value_query`]. Returns `None` if it would read too much, or has several rows.
///
/// # Errors
/// Those of the query.
pub async fn read_value(
    plan: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
) -> Result<Option<ScalarValue>> {
    let of_series: usize = scans(&plan).iter().map(|scan| scan.rows_decoded()).sum();
    let of_others: Option<usize> =
        leaves::<RowScanExec>(&plan).into_iter().map(RowScanExec::rows_expected).sum();
    if has_stages(&plan)? || of_others.is_none_or(|rows| rows + of_series > ROWS_MAX) {
        return Ok(None);
    }
    let schema = plan.schema();
    let rows = concat_batches(&schema, &collect(interruptible(plan)?, context).await?)?;
    match rows.num_rows() {
        0 => ScalarValue::try_new_null(schema.field(0).data_type()).map(Some),
        1 => ScalarValue::try_from_array(rows.column(0), 0).map(Some),
        _ => Ok(None),
    }
}

/// Returns whether scans are narrowed as well by parameters as by the values of the subqueries. The optimizer moves a
/// cast from a column only to a value.
///
/// # Errors
/// None that is known.
pub fn can_be_parameters(plan: &LogicalPlan) -> Result<bool> {
    let is_column = |side: &Expr| side.try_as_col().is_some();
    Ok(terms_of_tables(plan)?.into_iter().all(|term| match term {
        Expr::BinaryExpr(both)
            if both.op.swap().is_some() && (is_column(&both.left) || is_column(&both.right)) =>
        {
            true
        }
        other => is_plain(other),
    }))
}

/// Returns an optimized plan with expressions in the places of subqueries, optimized again.
///
/// # Errors
/// What cannot be computed of a value.
pub fn replace(
    state: &SessionState,
    plan: &LogicalPlan,
    values: &[(&Subquery, Expr)],
) -> Result<LogicalPlan> {
    let put = |part: Expr| {
        let known = values
            .iter()
            .find(|(known, _)| matches!(&part, Expr::ScalarSubquery(one) if one == *known));
        Ok(known.map_or(Transformed::no(part), |(_, value)| Transformed::yes(value.clone())))
    };
    let plan = plan.clone().transform_down(|node| {
        let LogicalPlan::Filter(filter) = node else { return Ok(Transformed::no(node)) };
        let filter = Filter::try_new(filter.predicate.transform_up(put)?.data, filter.input)?;
        Ok(Transformed::yes(LogicalPlan::Filter(filter)))
    })?;
    state.optimizer().optimize(plan.data, state, |_, _| {})
}

/// Returns an optimized plan with the values of such subqueries, optimized again; `None` if it has none.
pub(super) async fn with_values(
    state: &SessionState,
    plan: &LogicalPlan,
) -> Result<Option<LogicalPlan>> {
    let mut values = Vec::new();
    for subquery in find(state, plan)? {
        let value = value_of(state, subquery).await.ok().flatten();
        values.extend(value.map(|value| (subquery, value)));
    }
    // What cannot be computed of a value is an error only for the rows that reach it.
    Ok(if values.is_empty() { None } else { replace(state, plan, &values).ok() })
}

/// Tells the scans of a plan that is only shown which of their columns such values would bound.
pub(super) fn with_unknown_values(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let found = Vec::from_iter(find(state, &plan)?.into_iter().cloned());
    let is_found =
        |part: &Expr| Ok(matches!(part, Expr::ScalarSubquery(one) if found.contains(one)));
    let tell = |node: LogicalPlan| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let condition = |(column, op, value): (&Expr, Operator, &Expr)| {
            let operand = ident(column.try_as_col()?.name());
            let data_type = column.get_type(filter.input.schema()).ok()?;
            let is_bound =
                matches!(op, Eq | Lt | LtEq | Gt | GtEq) && value.exists(is_found).ok()?;
            is_bound.then_some(KeyCondition { operand, op, data_type })
        };
        let terms = split_conjunction(&filter.predicate).into_iter().flat_map(comparisons);
        let conditions = Vec::from_iter(terms.filter_map(condition));
        if conditions.is_empty() || !is_stored_table(&filter.input) {
            return Ok(Transformed::no(node));
        }
        let keys = KeyFilter::new(usize::MAX, conditions);
        with_table(node, &[0], &|table| narrowed_by(table, &keys)).map(Transformed::yes)
    };
    Ok(plan.transform_up(tell)?.data)
}

/// Returns the terms of the filters right above tables.
fn terms_of_tables(plan: &LogicalPlan) -> Result<Vec<&Expr>> {
    let mut terms = Vec::new();
    plan.apply(|node| {
        if let LogicalPlan::Filter(filter) = node
            && is_stored_table(&filter.input)
        {
            terms.extend(split_conjunction(&filter.predicate));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(terms)
}

/// Returns the subqueries in conditions on one column of a table.
fn compared_subqueries(plan: &LogicalPlan) -> Result<Vec<&Subquery>> {
    let mut found = Vec::new();
    for term in terms_of_tables(plan)? {
        term.apply(|part| {
            if let Expr::ScalarSubquery(subquery) = part
                && found.len() < SUBQUERIES_MAX
                && term.column_refs().len() == 1
                && is_self_contained(&subquery.subquery)
                && !found.contains(&subquery)
            {
                found.push(subquery);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(found)
}

fn is_stored_table(plan: &LogicalPlan) -> bool {
    let LogicalPlan::TableScan(scan) = plan else { return false };
    source_as_provider(&scan.source)
        .is_ok_and(|table| table.is::<TskvTable>() || table.is::<OrdinaryRows>())
}

fn is_downsampled(plan: &LogicalPlan) -> bool {
    let LogicalPlan::TableScan(scan) = plan else { return false };
    TskvTable::of_scan(scan).is_some_and(|table| table.is_downsampled())
}

/// Returns whether a plan has no effect, needs nothing of the query around it, and makes no more rows than it reads.
fn is_self_contained(plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Aggregate, EmptyRelation, Filter, Limit, Projection, Sort, SubqueryAlias};
    let is_known = matches!(
        plan,
        Aggregate(_)
            | EmptyRelation(_)
            | Filter(_)
            | Limit(_)
            | Projection(_)
            | Sort(_)
            | SubqueryAlias(_)
    );
    (is_known || is_stored_table(plan))
        && plan.expressions().iter().all(is_plain)
        && plan.inputs().into_iter().all(is_self_contained)
}

async fn value_of(state: &SessionState, subquery: &Subquery) -> Result<Option<Expr>> {
    let query = value_query(subquery)?;
    let plan = state.query_planner().create_physical_plan(&query, state).await?;
    let metadata =
        Some(FieldMetadata::new_from_field(query.schema().field(0))).filter(|all| !all.is_empty());
    let _timed = EarlyReads::start(state.config());
    Ok(read_value(plan, state.task_ctx()).await?.map(|value| Expr::Literal(value, metadata)))
}
