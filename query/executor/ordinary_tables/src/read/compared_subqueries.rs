//! Computes the subquery of `column = (SELECT …)` while the query is planned, and puts its value in its place.
//!
//! Scans are opened during planning, so only then can that value choose series, times or entries of an index.
//! Invariant: a subquery that fails or reads much stays as it is, and none runs while commits wait for the statement.

use datafusion::arrow::compute::concat_batches;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, Subquery};
use datafusion::physical_plan::collect;
use execution::cancellation::interruptible;
use execution::plan_template::leaves;
use execution::plan_template::scans;
use execution::stages::has_stages;
use execution::table::TskvTable;
use execution::table::context::ScanContext;
use expressions::walk::Walk;

use crate::read::lookup::is_plain;
use crate::read::{OrdinaryRows, RowScanExec, RowScans};

/// The most subqueries of a query that are computed early.
const SUBQUERIES_MAX: usize = 8;
/// The most rows that each may read.
const ROWS_MAX: usize = 1 << 20;

/// Returns an optimized plan with the values of such subqueries, optimized again; `None` if it has none.
pub(super) async fn with_values(
    state: &SessionState,
    plan: &LogicalPlan,
) -> Result<Option<LogicalPlan>> {
    // A plan without a view is only looked at, and must show all its scans. Scans that lock must do so first.
    if state.config().get_extension::<ScanContext>().is_none_or(|scans| scans.view.is_repeated())
        || !RowScans::of(state.config())?.are_unchecked()
    {
        return Ok(None);
    }
    let (subqueries, mut values) = (compared_subqueries(plan)?, Vec::new());
    // Only a constant bound reaches downsampled windows, and an answer must not depend on the size of a subquery.
    if subqueries.is_empty() || plan.exists(|node| Ok(is_downsampled(node)))? {
        return Ok(None);
    }
    for subquery in subqueries {
        let value = value_of(state, subquery).await.ok().flatten();
        values.extend(value.map(|value| (Expr::ScalarSubquery(subquery.clone()), value)));
    }
    if values.is_empty() {
        return Ok(None);
    }
    let put = |part: Expr| {
        let known = values.iter().find(|(subquery, _)| *subquery == part);
        Ok(known.map_or(Transformed::no(part), |(_, value)| Transformed::yes(value.clone())))
    };
    let plan = plan.clone().transform_down(|node| {
        let LogicalPlan::Filter(filter) = node else { return Ok(Transformed::no(node)) };
        let filter = Filter::try_new(filter.predicate.transform_up(put)?.data, filter.input)?;
        Ok(Transformed::yes(LogicalPlan::Filter(filter)))
    })?;
    // What cannot be computed of a value is an error only for the rows that reach it.
    Ok(state.optimizer().optimize(plan.data, state, |_, _| {}).ok())
}

/// Returns the subqueries in conditions on one column of a table.
fn compared_subqueries(plan: &LogicalPlan) -> Result<Vec<&Subquery>> {
    let (mut terms, mut found) = (Vec::new(), Vec::new());
    plan.apply(|node| {
        if let LogicalPlan::Filter(filter) = node
            && is_stored_table(&filter.input)
        {
            terms.extend(split_conjunction(&filter.predicate));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    for term in terms {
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

/// Runs a subquery, unless it reads too much. `None` also if it has several rows.
async fn value_of(state: &SessionState, subquery: &Subquery) -> Result<Option<Expr>> {
    let query = LogicalPlanBuilder::from(LogicalPlan::clone(&subquery.subquery))
        .limit(0, Some(2))?
        .build()?;
    let plan = state.query_planner().create_physical_plan(&query, state).await?;
    let of_series: usize = scans(&plan).iter().map(|scan| scan.rows_decoded()).sum();
    let of_others: Option<usize> =
        leaves::<RowScanExec>(&plan).into_iter().map(RowScanExec::rows_expected).sum();
    if has_stages(&plan)? || of_others.is_none_or(|rows| rows + of_series > ROWS_MAX) {
        return Ok(None);
    }
    let (schema, field) = (plan.schema(), query.schema().field(0));
    let rows = collect(interruptible(plan)?, state.task_ctx()).await?;
    let rows = concat_batches(&schema, &rows)?;
    let value = match rows.num_rows() {
        0 => ScalarValue::try_new_null(field.data_type())?,
        1 => ScalarValue::try_from_array(rows.column(0), 0)?,
        _ => return Ok(None),
    };
    let metadata = Some(FieldMetadata::new_from_field(field)).filter(|all| !all.is_empty());
    Ok(Some(Expr::Literal(value, metadata)))
}
