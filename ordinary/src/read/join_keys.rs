//! Joins of series with ordinary tables: the keys that the ordinary side has become a filter on the tag.
//!
//! The ordinary side is read once more for this, in the same snapshot. The join itself stays as it is.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, NullEquality, Result};
use datafusion::datasource::source_as_provider;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{
    Expr, JoinType, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown, lit,
};
use datafusion::physical_plan::collect;
use execution::plan_nodes::PlannedPlan;
use execution::table::TskvTable;

use crate::read::OrdinaryRows;
use crate::read::lookup::is_plain;

/// With more rows on the ordinary side, all series are read.
const KEYS_MAX: usize = 10_000;

/// A side of a join that can be narrowed: its position, its column, and the query that gives the values.
type Narrowing = (usize, Column, LogicalPlan);

/// Optimizes a query and makes its physical plan.
pub fn physical_plan<'a>(state: &'a SessionState, plan: &'a LogicalPlan) -> PlannedPlan<'a> {
    Box::pin(async move {
        let mut plan = state.optimize(plan)?;
        let mut keys = HashMap::new();
        for query in key_queries(&plan)? {
            let rows = state.query_planner().create_physical_plan(&query, state).await?;
            let rows = collect(rows, state.task_ctx()).await?;
            let values: Vec<_> =
                rows.iter().flat_map(|batch| batch.column(0).as_string::<i32>()).collect();
            if values.len() <= KEYS_MAX {
                keys.insert(query, values.into_iter().flatten().map(lit).collect::<Vec<_>>());
            }
        }
        if !keys.is_empty() {
            plan = plan.transform_down(|node| with_keys(node, &keys)).data()?;
        }
        state.query_planner().create_physical_plan(&plan, state).await
    })
}

fn key_queries(plan: &LogicalPlan) -> Result<Vec<LogicalPlan>> {
    let mut queries = Vec::new();
    plan.apply(|node| {
        queries.extend(narrowings(node)?.into_iter().map(|(.., query)| query));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(queries)
}

fn with_keys(
    node: LogicalPlan,
    keys: &HashMap<LogicalPlan, Vec<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let narrowings = narrowings(&node)?;
    let LogicalPlan::Join(mut join) = node else { return Ok(Transformed::no(node)) };
    for (side, column, query) in narrowings {
        let input = if side == 0 { &mut join.left } else { &mut join.right };
        if let Some(narrow) = keys.get(&query).and_then(|keys| narrowed(input, &column, keys)) {
            *input = Arc::new(narrow);
        }
    }
    Ok(Transformed::yes(LogicalPlan::Join(join)))
}

fn narrowings(node: &LogicalPlan) -> Result<Vec<Narrowing>> {
    let LogicalPlan::Join(join) = node else { return Ok(Vec::new()) };
    // The sides whose rows without a partner have no effect.
    let sides: &[usize] = match join.join_type {
        _ if join.null_equality == NullEquality::NullEqualsNull => &[],
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => &[0, 1],
        JoinType::Left => &[1],
        JoinType::Right => &[0],
        _ => &[],
    };
    let (inputs, mut found) = ([&join.left, &join.right], Vec::new());
    for side in sides.iter().copied().filter(|side| reads_ordinary_tables_alone(inputs[1 - side])) {
        for pair in &join.on {
            let (own, other) = if side == 0 { (&pair.0, &pair.1) } else { (&pair.1, &pair.0) };
            let Expr::Column(column) = own else { continue };
            if is_plain(other) && narrowed(inputs[side], column, &[lit("")]).is_some() {
                let query = LogicalPlanBuilder::from(Arc::clone(inputs[1 - side]));
                let query = query
                    .project([other.clone().alias("key")])?
                    .limit(0, Some(KEYS_MAX + 1))?
                    .build()?;
                if *query.schema().field(0).data_type() == DataType::Utf8 {
                    found.push((side, column.clone(), query));
                }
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

/// Returns a plan whose scan reads only some values of a tag; `None` if the column is not a tag that comes through as it is.
fn narrowed(plan: &LogicalPlan, column: &Column, keys: &[Expr]) -> Option<LogicalPlan> {
    let at = plan.schema().maybe_index_of_column(column)?;
    let of_input = |input: &LogicalPlan| Column::from(input.schema().qualified_field(at));
    let below = match plan {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
            let table = source_as_provider(&scan.source).ok()?;
            let filter = Expr::Column(column.clone()).in_list(keys.to_vec(), false);
            let support =
                table.downcast_ref::<TskvTable>()?.supports_filters_pushdown(&[&filter]).ok()?;
            let mut scan = scan.clone();
            scan.filters.push(filter);
            return (support == [TableProviderFilterPushDown::Exact])
                .then_some(LogicalPlan::TableScan(scan));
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
    let narrow = |input: LogicalPlan| {
        Ok(narrowed(&input, &below, keys).map_or_else(|| Transformed::no(input), Transformed::yes))
    };
    let narrow = plan.clone().map_children(narrow).ok()?;
    narrow.transformed.then_some(narrow.data)
}
