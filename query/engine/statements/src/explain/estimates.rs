//! PostgreSQL's figures of a plan, which postgres_fdw and the viewers of plans read.

use std::sync::Arc;

use datafusion::common::stats::Precision;
use datafusion::physical_plan::ExecutionPlan;
use execution::plan_nodes::statistics;
use serde_json::Value;

/// What is assumed where a plan has no estimate: PostgreSQL's rows of a function, and its width of a text.
const ROWS_UNKNOWN: usize = 1_000;
const WIDTH_UNKNOWN: usize = 32;
/// PostgreSQL's `cpu_tuple_cost`.
const ROW_COST: f64 = 0.01;
const ACTUAL_ROWS: &str = "Actual Rows";
const ACTUAL_TIME: &str = "Actual Total Time";

/// What a plan is expected to return, and what that costs.
pub(super) struct Estimate {
    pub rows: usize,
    pub width: usize,
    /// It counts the rows that are read and those that are returned.
    pub cost: f64,
}

impl Estimate {
    /// That of a query whose plan is not shown.
    pub(super) const UNKNOWN: Self =
        Self { rows: ROWS_UNKNOWN, width: WIDTH_UNKNOWN, cost: ROWS_UNKNOWN as f64 * ROW_COST };

    pub(super) fn new(plan: &Arc<dyn ExecutionPlan>) -> Self {
        let rows_of = |plan| {
            statistics(plan)
                .and_then(|known| known.num_rows.get_value().copied())
                .unwrap_or(ROWS_UNKNOWN)
        };
        let (rows, mut read, mut waiting) = (rows_of(plan).max(1), 0.0, vec![plan]);
        while let Some(node) = waiting.pop() {
            let children = node.children();
            if children.is_empty() {
                read += rows_of(node) as f64;
            }
            waiting.extend(children);
        }
        let schema = plan.schema();
        let widths = schema.fields().iter().map(|field| field.data_type().primitive_width());
        let width = widths.map(|width| width.unwrap_or(WIDTH_UNKNOWN)).sum();
        Self { rows, width, cost: (read + rows as f64) * ROW_COST }
    }
}

/// Returns the inputs of a node of a document, each with its plan if the two trees agree there.
fn inputs<'n, 'p>(
    node: &'n mut Value,
    plan: Option<&'p Arc<dyn ExecutionPlan>>,
) -> Vec<(&'n mut Value, Option<&'p Arc<dyn ExecutionPlan>>)> {
    let children = match plan {
        Some(plan) if node["Node Type"] == plan.name() => plan.children(),
        // ANALYZE wraps further scans in these.
        Some(plan) if node["Node Type"] == "CooperativeExec" => vec![plan],
        _ => Vec::new(),
    };
    let nodes = node.get_mut("Plans").and_then(Value::as_array_mut).into_iter().flatten();
    nodes.enumerate().map(|(at, input)| (input, children.get(at).copied())).collect()
}

/// Adds the estimates to a node, and to those below it that are nodes of the same plan.
pub(super) fn add_estimates(node: &mut Value, plan: Option<&Arc<dyn ExecutionPlan>>) {
    let Estimate { rows, width, cost } = plan.map_or(Estimate::UNKNOWN, Estimate::new);
    node["Startup Cost"] = Value::from(0.0);
    node["Total Cost"] = Value::from((cost * 100.0).round() / 100.0);
    node["Plan Rows"] = Value::from(rows);
    node["Plan Width"] = Value::from(width);
    for (input, plan) in inputs(node, plan) {
        if plan.is_some() {
            add_estimates(input, plan);
        }
    }
}

/// Completes what ANALYZE has measured. As in PostgreSQL, the time of a node includes its inputs'.
pub(super) fn complete_measures(node: &mut Value, plan: Option<&Arc<dyn ExecutionPlan>>) {
    let mut total_ms = node[ACTUAL_TIME].as_f64().unwrap_or_default();
    let mut counts = Vec::new();
    for (input, plan) in inputs(node, plan) {
        complete_measures(input, plan);
        total_ms += input[ACTUAL_TIME].as_f64().unwrap_or_default();
        counts.push(input[ACTUAL_ROWS].as_u64());
    }
    // A node that counts no rows either passes on those of its inputs, or has constant ones.
    let passed_on = match plan.and_then(statistics).map(|known| known.num_rows) {
        _ if !counts.is_empty() => counts.into_iter().sum::<Option<u64>>(),
        Some(Precision::Exact(rows)) => Some(rows as u64),
        _ => None,
    };
    if let Some(rows) = node[ACTUAL_ROWS].as_u64().or(passed_on) {
        node[ACTUAL_ROWS] = Value::from(rows);
    }
    node[ACTUAL_TIME] = milliseconds(total_ms);
    node["Actual Loops"] = Value::from(1);
}

/// Rounds a time to microseconds.
pub(super) fn milliseconds(ms: f64) -> Value {
    Value::from((ms * 1e3).round() / 1e3)
}
