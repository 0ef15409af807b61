//! How deeply casts and CASE are nested.
//!
//! DataFusion reads their operands several times to derive a type and a nullability, so each level multiplies the time of
//! planning, and nothing stops it. The analyzer hides deep operands. Rules must not nest the expressions of several nodes.

use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::physical_plan::expressions::{CaseExpr, CastExpr};

use crate::functions::long_texts::CASTS;
use crate::walk::Walk;

/// The most levels that are planned as they are written.
pub const LEVELS_MAX: usize = 7;
/// The functions that the simplifier may replace by a cast, a CASE, an operator or an argument, beside `CASTS`.
const REPLACED: [&str; 11] = [
    "array_has",
    "coalesce",
    "concat",
    "concat_ws",
    "get_field",
    "log",
    "nvl",
    "nvl2",
    "power",
    "regexp_like",
    "starts_with",
];

/// Returns whether an expression is a call that may be none in the physical plan.
pub fn is_replaced_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if REPLACED.contains(&call.name()) || CASTS.contains(&call.name()))
}

/// Returns the levels of casts, of CASE, and of the calls that may become one.
pub fn levels(expr: &Expr) -> usize {
    deepest_path(expr, |part| {
        (matches!(part, Expr::Cast(_) | Expr::Case(_)) || is_replaced_call(part)).into()
    })
}

/// Returns the same of a physical expression.
pub fn physical_levels(expr: &Arc<dyn PhysicalExpr>) -> usize {
    deepest_path(expr, |part| (part.is::<CastExpr>() || part.is::<CaseExpr>()).into())
}

/// Returns the highest sum of weights between a root and a leaf.
pub fn deepest_path<Node: Walk>(root: &Node, weight: fn(&Node) -> usize) -> usize {
    let (mut deepest, mut left) = (0, vec![(root, 0)]);
    while let Some((node, above)) = left.pop() {
        let depth = above + weight(node);
        deepest = deepest.max(depth);
        let walked = node.apply_children(&mut |child| {
            left.push((child, depth));
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "nothing in it fails");
    }
    deepest
}
