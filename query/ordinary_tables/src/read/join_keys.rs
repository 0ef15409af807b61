//! Joins with ordinary tables: the keys that an ordinary side has become a filter on a tag or an indexed column of the other.
//!
//! The keys are read first, in the same snapshot. The join itself stays as it is.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, NullEquality, Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{
    Cast, Expr, ExprSchemable, Join, JoinType, LogicalPlan, LogicalPlanBuilder,
    TableProviderFilterPushDown, TableScan, lit,
};
use datafusion::physical_plan::{ExecutionPlan, collect};
use execution::plan_nodes::PlannedPlan;
use execution::table::TskvTable;

use crate::read::lookup::{RANGES_MAX, is_plain};
use crate::read::{OrdinaryRows, RowScanExec, RowScans};

/// With more rows on the ordinary side, all series are read.
const KEYS_MAX: usize = 10_000;
/// Only so many joins of a query are narrowed, the innermost first.
const JOINS_MAX: usize = 16;

/// A side of a join that can be narrowed.
struct Narrowing {
    side: usize,
    /// Its key: a column, perhaps cast.
    key: Expr,
    /// The query that gives the values.
    query: LogicalPlan,
    /// Whether an ordinary table is narrowed, not one of series.
    is_ordinary: bool,
}

/// Optimizes a query and makes its physical plan.
pub fn physical_plan<'a>(state: &'a SessionState, plan: &'a LogicalPlan) -> PlannedPlan<'a> {
    Box::pin(async move {
        let scans = RowScans::of(state.config())?;
        let plan = narrowed_plan(state, state.optimize(plan)?, &scans).await;
        scans.opened.lock().clear();
        plan
    })
}

async fn narrowed_plan(
    state: &SessionState,
    mut plan: LogicalPlan,
    scans: &RowScans,
) -> Result<Arc<dyn ExecutionPlan>> {
    for number in 0..JOINS_MAX {
        let Some(mut join) = nth_join(&plan, number)? else { break };
        let mut narrowed_side = None;
        for Narrowing { side, key, query, is_ordinary } in narrowings(&join)? {
            if narrowed_side.is_some_and(|narrowed| narrowed != side) {
                continue;
            }
            let rows = state.query_planner().create_physical_plan(&query, state).await?;
            let opened = RowScanExec::all_in(&rows);
            let is_read = opened.iter().all(|scan| scan.rows_read().is_some());
            scans.opened.lock().extend(opened.into_iter().cloned());
            // To read a large table twice is worth it only to spare series.
            if is_ordinary && !is_read {
                continue;
            }
            let rows = collect(rows, state.task_ctx()).await?;
            let Some(keys) = keys(&rows, if is_ordinary { RANGES_MAX } else { KEYS_MAX })? else {
                continue;
            };
            let input = if side == 0 { &mut join.left } else { &mut join.right };
            if let Some((narrow, _)) = narrowed(input, &key, &keys) {
                (*input, narrowed_side) = (Arc::new(narrow), Some(side));
            }
        }
        if narrowed_side.is_some() {
            plan = with_nth_join(plan, number, &join)?;
        }
    }
    state.query_planner().create_physical_plan(&plan, state).await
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

/// Returns the values of the first column, without NULL; `None` if there are too many rows.
fn keys(rows: &[RecordBatch], most: usize) -> Result<Option<Vec<Expr>>> {
    if rows.iter().map(RecordBatch::num_rows).sum::<usize>() > most {
        return Ok(None);
    }
    let mut keys = Vec::new();
    for column in rows.iter().map(|batch| batch.column(0)) {
        for row in (0..column.len()).filter(|row| column.is_valid(*row)) {
            keys.push(lit(ScalarValue::try_from_array(column, row)?));
        }
    }
    Ok(Some(keys))
}

fn narrowings(join: &Join) -> Result<Vec<Narrowing>> {
    // The sides whose rows without a partner have no effect.
    let sides: &[usize] = match join.join_type {
        _ if join.null_equality == NullEquality::NullEqualsNull || join.null_aware => &[],
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => &[0, 1],
        JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => &[1],
        JoinType::Right | JoinType::RightAnti | JoinType::RightMark => &[0],
        JoinType::Full => &[],
    };
    let (inputs, mut found) = ([&join.left, &join.right], Vec::new());
    for side in sides.iter().copied().filter(|side| reads_ordinary_tables_alone(inputs[1 - side])) {
        let source = inputs[1 - side];
        for pair in &join.on {
            let (own, other) = if side == 0 { (&pair.0, &pair.1) } else { (&pair.1, &pair.0) };
            let key_type = other.get_type(source.schema())?;
            let is_key = key_type.is_signed_integer()
                || matches!(key_type, DataType::Utf8 | DataType::Date32);
            if !is_key || !is_plain(other) {
                continue;
            }
            let any = [lit(ScalarValue::new_default(&key_type)?)];
            let Some((_, is_ordinary)) = narrowed(inputs[side], own, &any) else { continue };
            let is_filtered = |node: &LogicalPlan| {
                Ok(matches!(node, LogicalPlan::TableScan(scan) if !scan.filters.is_empty()))
            };
            if !is_ordinary || source.exists(is_filtered)? {
                let query = LogicalPlanBuilder::from(Arc::clone(source));
                let query = query.project([other.clone().alias("key")])?;
                let query = query.limit(0, Some(KEYS_MAX + 1))?.build()?;
                found.push(Narrowing { side, key: own.clone(), query, is_ordinary });
            }
        }
    }
    Ok(found)
}

/// Returns whether a plan gives the same rows each time, from ordinary tables.
fn reads_ordinary_tables_alone(plan: &LogicalPlan) -> bool {
    let is_known = match plan {
        LogicalPlan::TableScan(scan) => {
            return source_as_provider(&scan.source).is_ok_and(|table| table.is::<OrdinaryRows>());
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Join(_) => true,
        _ => false,
    };
    is_known
        && plan.inputs().into_iter().all(reads_ordinary_tables_alone)
        && plan.expressions().iter().all(is_plain)
}

/// Returns a plan whose scan reads only some values of a key, and whether that is of an ordinary table. `None` if the key
/// does not come from a scan as it is, or the scan gains nothing.
fn narrowed(plan: &LogicalPlan, key: &Expr, keys: &[Expr]) -> Option<(LogicalPlan, bool)> {
    let column = match key {
        Expr::Cast(Cast { expr, .. }) => expr.try_as_col()?,
        other => other.try_as_col()?,
    };
    let at = plan.schema().maybe_index_of_column(column)?;
    let of_input = |input: &LogicalPlan| Column::from(input.schema().qualified_field(at));
    let below = match plan {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
            return narrowed_scan(scan, key.clone().in_list(keys.to_vec(), false));
        }
        LogicalPlan::Filter(node) => of_input(&node.input),
        LogicalPlan::SubqueryAlias(node) => of_input(&node.input),
        LogicalPlan::Projection(node) => node.expr[at].clone().unalias().try_as_col()?.clone(),
        LogicalPlan::Aggregate(node)
            if !matches!(node.group_expr.as_slice(), [Expr::GroupingSet(_)]) =>
        {
            node.group_expr.get(at)?.try_as_col()?.clone()
        }
        _ => return None,
    };
    let below = match key {
        Expr::Cast(cast) => {
            Expr::Cast(Cast { expr: Box::new(Expr::Column(below)), ..cast.clone() })
        }
        _ => Expr::Column(below),
    };
    let (input, is_ordinary) = narrowed(plan.inputs().first()?, &below, keys)?;
    let narrow = plan.clone().map_children(|_| Ok(Transformed::yes(input.clone()))).ok()?;
    Some((narrow.data, is_ordinary))
}

fn narrowed_scan(scan: &TableScan, filter: Expr) -> Option<(LogicalPlan, bool)> {
    let table = source_as_provider(&scan.source).ok()?;
    let mut narrow = scan.clone();
    narrow.filters.push(filter.clone());
    let gains = match table.downcast_ref::<OrdinaryRows>() {
        Some(table) => table.worth(&narrow.filters) > table.worth(&scan.filters),
        None => {
            let table = table.downcast_ref::<TskvTable>()?;
            table.has_index_for(&filter)
                || table.supports_filters_pushdown(&[&filter]).ok()?
                    == [TableProviderFilterPushDown::Exact]
        }
    };
    gains.then(|| (LogicalPlan::TableScan(narrow), table.is::<OrdinaryRows>()))
}
