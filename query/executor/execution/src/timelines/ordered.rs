//! A physical rule: readings are folded as they come, if they come straight from a scan.
//!
//! Invariant: within a bucket, one partition gets all rows of a series, in the order of time. So
//! batches are not dealt out in turn, and no run crosses from one bucket into the next.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{Literal, lit};
use datafusion::physical_expr::{Partitioning, PhysicalExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use datafusion::prelude::JoinType;
use expressions::walk::Walk;
use timelines::aggregate::is_summary;
use timelines::options::{self, INPUT, Input, SERIES, TIME};

use crate::plan_nodes::index_of;
use crate::rules::false_orders::AnyOrderExec;
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Tells the aggregates whose readings are in order.
pub fn fold_readings(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let rewrite = |node: Plan| {
        let Some(folding) = node.downcast_ref().and_then(folding) else {
            return Ok(Transformed::no(node));
        };
        without_round_robin(Arc::new(folding)).map(Transformed::yes)
    };
    plan.transform_up(rewrite).data()
}

fn folding(aggregate: &AggregateExec) -> Option<AggregateExec> {
    let summarizes = |call: &Arc<AggregateFunctionExpr>| is_summary(call.fun());
    if !aggregate.aggr_expr().iter().any(summarizes)
        || !matches!(
            aggregate.mode(),
            AggregateMode::Partial | AggregateMode::Single | AggregateMode::SinglePartitioned
        )
    {
        return None;
    }
    let mut calls = aggregate.aggr_expr().to_vec();
    for call in calls.iter_mut().filter(|call| summarizes(call)) {
        let mut arguments = call.expressions();
        let origin = |expr: &Arc<dyn PhysicalExpr>| origin(aggregate.input(), index_of(expr)?);
        let (scan, time) = origin(arguments.get(TIME)?)?;
        let keys = aggregate.group_expr().expr().iter().map(|(key, _)| key);
        let keys = keys.chain(arguments.get(SERIES..)?).filter_map(origin);
        let (keys, table) = (Vec::from_iter(keys.map(|(_, name)| name)), scan.state_use());
        if scan.time_name() != Some(time) || !table.tags.iter().all(|tag| keys.contains(&tag)) {
            return None;
        }
        let constant = arguments[INPUT].downcast_ref::<Literal>().map(Literal::value);
        let mut input = Input { is_ordered: true, ..options::read(constant).ok()? };
        // Storage yields the rows of each value of a tag apart, so their order hides these moves.
        if input.may_return && input.moves_by.iter().flatten().any(|name| table.tags.contains(name))
        {
            return None;
        }
        // A partition of this node has consecutive buckets. One of a stage may lack some.
        if scan.rows_elsewhere() > 0 {
            let tick_ns =
                timelines::calendar::tick_ns(scan.schema().field_with_name(time).ok()?.data_type());
            let first_tick = |ns: &i64| ns.saturating_sub(1).div_euclid(tick_ns.unwrap_or(1)) + 1;
            input.cuts.extend(table.bucket_starts.iter().map(first_tick));
            input.cuts.sort_unstable();
        }
        arguments[INPUT] = lit(input.constant());
        *call = Arc::new(call.with_new_expressions(arguments, Vec::new())?);
    }
    Some(aggregate.with_new_aggr_exprs(calls))
}

fn is_round_robin(node: &Plan) -> bool {
    let repartition = node.downcast_ref::<RepartitionExec>();
    repartition.is_some_and(|one| matches!(one.partitioning(), Partitioning::RoundRobinBatch(_)))
}

/// Returns the scan and the name of a column, if only a round robin disturbs the order of its rows.
fn origin(node: &Plan, at: usize) -> Option<(&TskvScanExec, &String)> {
    if let Some(scan) = node.downcast_ref::<TskvScanExec>() {
        return Some((scan, scan.request().schema.fields().get(at)?.name()));
    }
    let kept = |places: Option<&[usize]>| places.map_or(Some(at), |all| all.get(at).copied());
    let below = if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        index_of(&projection.expr().get(at)?.expr)
    } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
        kept(filter.projection().as_deref())
    } else if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        let keeps_order =
            join.mode == PartitionMode::CollectLeft && join.join_type == JoinType::Inner;
        let at = kept(join.projection.as_deref()).filter(|_| keeps_order)?;
        at.checked_sub(join.left.schema().fields().len())
    } else {
        (node.is::<CooperativeExec>() || node.is::<AnyOrderExec>() || is_round_robin(node))
            .then_some(at)
    };
    origin(node.children().pop()?, below?)
}

fn without_round_robin(node: Plan) -> Result<Plan> {
    let mut children = Vec::from_iter(node.children().into_iter().cloned());
    let Some(rows) = children.pop().map(without_round_robin).transpose()? else { return Ok(node) };
    if is_round_robin(&node) {
        return Ok(rows);
    }
    children.push(rows);
    replace_children_if_necessary(node, children)
}
