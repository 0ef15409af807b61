//! Windows in a zone that a column names, as in `time_bucket('1 day', time, sites.zone)`.
//!
//! The time alone does not decide such a key, so the view seals its rows without windows. But the key
//! is never far from its time, which is all that the store needs: a changed row invalidates the
//! windows around it, and these are computed from the rows around them.
//!
//! Rows without a zone have a NULL key at any time. Their groups are never stored.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, lit};
use expressions::time_operations::{Operation, operation};
use expressions::walk::Walk;
use model::TimeRange;

use crate::aggregation::{Aggregation, filtered, replaced};
use crate::window::Window;

/// Stands for the groups with a NULL key, where a range of windows is expected.
pub(crate) const NULL_WINDOW: TimeRange = TimeRange { min: i64::MIN, max: i64::MIN };

/// A group key that rounds the time in a zone from a column.
#[derive(Clone, Debug)]
pub(crate) struct ZonedKey {
    window: Window,
    /// An expression of the node that lies `depth` steps on the way to the source.
    zone: Expr,
    depth: usize,
}

impl Aggregation {
    /// Returns the key by which the store sorts the results.
    pub(crate) fn store_window(&self) -> Option<&Window> {
        self.window.as_ref().or(self.zoned_key.as_ref().map(|key| &key.window))
    }

    /// Returns the key with the shortest windows among those that would be a window in UTC.
    pub(crate) fn find_zoned_key(&self, state: &SessionState) -> Option<ZonedKey> {
        let zoned_key = |key| {
            // Below the join with the zone's table, the key has no expression.
            let (depth, (node, expr)) = (0..=self.path.len())
                .rev()
                .find_map(|depth| Some((depth, self.key_at(key, depth).ok()?)))?;
            let (in_utc, zone) = replace_zone_by_utc(expr, node.schema())?;
            let (_, in_utc) = self.traced(in_utc, depth..self.path.len()).ok()?;
            Some(ZonedKey {
                window: self.window_of(key, in_utc, state)?.in_any_zone()?,
                zone,
                depth,
            })
        };
        (0..self.node.group_expr.len()).filter_map(zoned_key).min_by_key(|key| key.window.width)
    }

    /// Returns the input of the aggregation over some rows of its source. It may lack the rows that
    /// are in none of the windows.
    pub(crate) fn input_for(&self, windows: TimeRange, source: LogicalPlan) -> Result<LogicalPlan> {
        let input = self.input_over(source)?;
        let Some(key) = self.zoned_key.as_ref().filter(|_| windows == NULL_WINDOW) else {
            return Ok(input);
        };
        let path = &self.path[..key.depth];
        let node = path.iter().fold(&input, |node, at| node.inputs()[*at]).clone();
        replaced(input, path, filtered(node, key.zone.clone().is_null())?)
    }

    /// Returns a range with the times of the source's rows in some windows.
    pub(crate) fn times_for(&self, windows: TimeRange) -> TimeRange {
        let window = self.store_window().filter(|_| !self.is_null_window(windows));
        window.map_or(TimeRange::ALL, |window| window.times_of(windows))
    }

    pub(crate) fn is_null_window(&self, windows: TimeRange) -> bool {
        self.zoned_key.is_some() && windows == NULL_WINDOW
    }

    /// Returns the aggregation as a plan that is right for some windows.
    pub(crate) fn plan_for(&self, windows: TimeRange) -> Result<LogicalPlan> {
        let mut node = self.node.clone();
        // The optimizer brings a condition on any other window down to the scan.
        if self.zoned_key.is_some() {
            let source = self.source_within(self.times_for(windows))?;
            node.input = Arc::new(self.input_for(windows, source)?);
        }
        Ok(LogicalPlan::Aggregate(node))
    }
}

/// Returns a key as it would be in UTC, and its zone; `None` unless it has one zone from a column.
fn replace_zone_by_utc(key: Expr, schema: &DFSchema) -> Option<(Expr, Expr)> {
    let is_zone = |operand: &Expr| {
        operand.any_column_refs() && operand.get_type(schema).is_ok_and(|form| form.is_string())
    };
    let mut zones = Vec::new();
    let in_utc = key.transform_up(|mut part| {
        let reads_clock = matches!(operation(&part),
            Some((Operation::AtZone(_) | Operation::Bucket(_), time)) if time.any_column_refs());
        if reads_clock && let Expr::ScalarFunction(call) = &mut part {
            let operands = call.args.iter_mut().filter(|operand| is_zone(operand));
            zones.extend(operands.map(|zone| std::mem::replace(zone, lit("UTC"))));
        }
        Ok(Transformed::new_transformed(part, reads_clock))
    });
    zones.dedup();
    let [zone] = <[Expr; 1]>::try_from(zones).ok()?;
    Some((in_utc.ok()?.data, zone))
}
