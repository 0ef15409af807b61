//! Keeps the order of a window's rows for a later ROWS frame that names no order.
//!
//! SQL leaves that order open. PostgreSQL passes the rows on as the earlier window has sorted them,
//! and dashboards rely on it for moving averages.

use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, WindowFrameUnits};
use expressions::walk::Walk;

/// Returns a session that runs each window in one partition, if a plan has such a frame.
pub(crate) fn with_serial_windows(
    plan: &LogicalPlan,
    session: &dyn Session,
) -> Result<Option<SessionState>> {
    let needs_order = plan.exists(|node| {
        let LogicalPlan::Window(window) = node else { return Ok(false) };
        Ok(window.window_expr.iter().any(is_unordered_frame)
            && window.input.exists(|below| Ok(matches!(below, LogicalPlan::Window(_))))?)
    })?;
    let state = session.as_any().downcast_ref::<SessionState>().filter(|_| needs_order);
    Ok(state.cloned().map(|mut state| {
        state.config_mut().options_mut().execution.target_partitions = 1;
        state
    }))
}

fn is_unordered_frame(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_unordered_frame(&alias.expr),
        Expr::WindowFunction(call) => {
            let frame = &call.params.window_frame;
            call.params.order_by.is_empty()
                && frame.units == WindowFrameUnits::Rows
                && !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded())
        }
        _ => false,
    }
}
