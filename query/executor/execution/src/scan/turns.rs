//! Lets the threads that work on the rows of a long scan read them too.
//!
//! A scan with fewer series than threads is planned below an exchange that deals out its batches.
//! For one run, copies of the pinned scan replace both, and take turns at its units of rows.
//! Invariant: each partition gets a subsequence of one input partition, so it keeps every order
//! that the exchange declared.

use std::sync::Arc;

use cluster::{Scan, Turn};
use datafusion::common::Result;
use datafusion::physical_expr::Partitioning;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};

use super::{SPLIT_ROWS, TskvScanExec};
use crate::plan_template::leaves;
use crate::run_aggregate::StretchAggregateExec;
use crate::widening::WideningExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Shares the long scans of a finished plan among its threads, for one run on this node.
///
/// # Errors
/// None that planning has not shown before.
pub fn with_shared_reading(plan: Plan) -> Result<Plan> {
    if leaves(&plan).into_iter().all(TskvScanExec::is_small) {
        return Ok(plan);
    }
    rewrite(&plan, false)
}

/// A node `is_folded` if no partition of it waits long for the consumer to finish with another.
fn rewrite(node: &Plan, is_folded: bool) -> Result<Plan> {
    // It narrows each partition by the rows found so far, so copies would cut different units.
    if node.is::<WideningExec>() {
        return Ok(Arc::clone(node));
    }
    if is_folded && let Some(scan) = in_turns(node).or_else(|| long_scan(node).cloned()) {
        // Tests of fields may skip rows for a long time, during which a query thread could not yield.
        return Ok(Arc::new(if scan.request.tests_fields() { scan } else { scan.folded() }));
    }
    let folds = node.is::<AggregateExec>()
        || node.is::<StretchAggregateExec>()
        || node.is::<SortExec>()
        || (node.is::<SortPreservingMergeExec>() && node.fetch().is_some());
    let passes =
        node.is::<FilterExec>() || node.is::<ProjectionExec>() || node.is::<HashJoinExec>();
    let before = node.children();
    let inputs = before.iter().map(|input| rewrite(input, folds || (is_folded && passes)));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    if inputs.iter().zip(before).all(|(input, before)| Arc::ptr_eq(input, before)) {
        return Ok(Arc::clone(node));
    }
    Arc::clone(node)
        .replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
}

/// Returns a node that is a scan of many rows on local disks.
fn long_scan(node: &Plan) -> Option<&TskvScanExec> {
    let scan = node.downcast_ref::<TskvScanExec>()?;
    let has_all_rows = scan.limit.is_none() && !scan.last_rows && !scan.is_of_states();
    (has_all_rows && !scan.is_cold && scan.rows_expected() >= SPLIT_ROWS).then_some(scan)
}

/// Returns the scan that replaces an exchange and its input, if each partition gets enough rows.
fn in_turns(node: &Plan) -> Option<TskvScanExec> {
    let exchange = node.downcast_ref::<RepartitionExec>()?;
    let Partitioning::RoundRobinBatch(outputs) = *exchange.partitioning() else { return None };
    let scan = long_scan(exchange.input())?;
    let (inputs, mut partitions) = (scan.partitions.len(), Vec::with_capacity(outputs));
    let rows_each = scan.rows_expected() / outputs;
    for (at, scans) in scan.partitions.iter().enumerate() {
        let [Scan::Here(whole)] = scans.as_slice() else { return None };
        let count = outputs.checked_sub(at)?.div_ceil(inputs);
        // The exchange would even out inputs of different sizes.
        if !(SPLIT_ROWS..2 * rows_each).contains(&whole.rows_expected().checked_div(count)?) {
            return None;
        }
        for number in 0..count {
            partitions.push(vec![Scan::Here(Box::new(whole.in_turn(Turn { number, count })?))]);
        }
    }
    let properties = Arc::clone(node.properties());
    Some(TskvScanExec { partitions, properties, origin: super::Origin::Other, ..scan.clone() })
}
