//! Traces the conditions of a join down one side, to the scans whose columns they compare.
//!
//! `ON m.device = k.id AND m.time::date = k.day` compares `device` and `time::date` of the scan of `m`
//! with the keys `k.id` and `k.day`.
//!
//! Invariant: leaving out rows of such a scan only leaves out rows of the side that have their values.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Cast, Expr, ExprSchemable, Join, JoinType, LogicalPlan, Operator, TableScan,
};
use execution::plan_nodes::comparisons;
use execution::table::key_filter::KeyCondition;
use expressions::walk::Walk;

use crate::read::join_keys::is_ordinary;
use crate::read::lookup::is_plain;

/// A condition on the rows of a scan, and the expression of the other side that gives its keys.
#[derive(Clone)]
pub(super) struct Comparison {
    pub(super) condition: KeyCondition,
    pub(super) key: Expr,
}

/// A scan with all that a join compares of it.
pub(super) struct ComparedScan<'a> {
    /// Which input leads to the scan, at each node from the join down.
    pub(super) path: Vec<usize>,
    pub(super) scan: &'a TableScan,
    pub(super) comparisons: Vec<Comparison>,
}

/// Returns the scans of one side whose columns a join compares with the other side.
pub(super) fn compared_scans(join: &Join, side: usize) -> Vec<ComparedScan<'_>> {
    let [own, other] =
        if side == 0 { [&join.left, &join.right] } else { [&join.right, &join.left] };
    let reads_only = |expr: &Expr, this: &LogicalPlan, that: &LogicalPlan| {
        let is_own = |it: &&Column| this.schema().has_column(it) && !that.schema().has_column(it);
        expr.any_column_refs() && expr.column_refs().iter().all(is_own)
    };
    let equalities = join.on.iter().map(|(left, right)| match side {
        0 => (left, Operator::Eq, right),
        _ => (right, Operator::Eq, left),
    });
    let terms = join.filter.iter().flat_map(split_conjunction).flat_map(comparisons);
    let bounds = terms.filter(|(operand, op, key)| {
        matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
            && reads_only(operand, own, other)
            && reads_only(key, other, own)
    });
    let mut found: Vec<ComparedScan<'_>> = Vec::new();
    for (operand, op, key) in equalities.chain(bounds) {
        let mut path = vec![side];
        let Some((scan, operand)) = origin(own, operand.clone(), &mut path) else { continue };
        let condition = key.get_type(other.schema().as_ref()).ok().filter(|_| is_plain(key));
        let Some(condition) = condition.and_then(|of| key_condition(scan, operand, op, &of)) else {
            continue;
        };
        let comparison = Comparison { condition, key: key.clone() };
        match found.iter_mut().find(|known| known.path == path) {
            Some(known) => known.comparisons.push(comparison),
            None => found.push(ComparedScan { path, scan, comparisons: vec![comparison] }),
        }
    }
    found
}

fn key_condition(
    scan: &TableScan,
    operand: Expr,
    op: Operator,
    key_type: &DataType,
) -> Option<KeyCondition> {
    let schema = scan.projected_schema.as_ref();
    // A key that the column cannot hold equals none of its values, but may be a bound of all.
    let column = column_of(&operand, schema).filter(|_| op == Operator::Eq).cloned();
    let operand = column.map_or(operand, Expr::Column);
    let data_type = operand.get_type(schema).ok()?;
    let is_alike = match (&data_type, key_type) {
        (DataType::Timestamp(unit, zone), DataType::Timestamp(key_unit, key_zone)) => {
            unit == key_unit && zone.is_some() == key_zone.is_some()
        }
        (own, key) if op == Operator::Eq && own.is_signed_integer() => key.is_signed_integer(),
        (own, key) => own == key || (own.is_string() && key.is_string()),
    };
    let has_key_type = match data_type {
        DataType::Utf8 => op == Operator::Eq,
        DataType::Float64 => op == Operator::Eq && is_ordinary(scan),
        _ => KeyCondition::can_bound(&data_type),
    };
    (is_alike && has_key_type && is_plain(&operand)).then(|| KeyCondition {
        operand: unnormalize_col(operand),
        op,
        data_type,
    })
}

/// Returns the column whose values an expression has, perhaps as integers of another width.
fn column_of<'a>(key: &'a Expr, schema: &DFSchema) -> Option<&'a Column> {
    match key {
        Expr::Alias(alias) => column_of(&alias.expr, schema),
        Expr::Cast(Cast { expr, field }) => {
            let (from, to) = (expr.get_type(schema).ok()?, field.data_type());
            column_of(expr, schema)
                .filter(|_| from == *to || (from.is_signed_integer() && to.is_signed_integer()))
        }
        other => other.try_as_col(),
    }
}

/// Returns the scan that an expression of one column comes from, and the expression there. Adds the
/// way to `path`.
fn origin<'a>(
    plan: &'a LogicalPlan,
    operand: Expr,
    path: &mut Vec<usize>,
) -> Option<(&'a TableScan, Expr)> {
    let [(column, uses)] = Vec::from_iter(operand.column_refs_counts())[..] else { return None };
    let at = plan.schema().maybe_index_of_column(column)?;
    let of_input =
        |input: &LogicalPlan, at| Expr::Column(input.schema().qualified_field(at).into());
    let (input, meaning) = match plan {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => return Some((scan, operand)),
        LogicalPlan::Filter(node) => (0, of_input(&node.input, at)),
        LogicalPlan::SubqueryAlias(node) => (0, of_input(&node.input, at)),
        LogicalPlan::Projection(node) => (0, node.expr[at].clone().unalias()),
        LogicalPlan::Aggregate(node)
            if !matches!(node.group_expr.as_slice(), [Expr::GroupingSet(_)]) =>
        {
            (0, node.group_expr.get(at)?.clone().unalias())
        }
        LogicalPlan::Join(join) => {
            let left_count = join.left.schema().fields().len();
            match (join.join_type, at.checked_sub(left_count)) {
                (
                    JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti,
                    None,
                ) => (0, of_input(&join.left, at)),
                (JoinType::Inner | JoinType::Right, Some(at)) => (1, of_input(&join.right, at)),
                _ => return None,
            }
        }
        _ => return None,
    };
    // A stack of projections could double it at each step.
    if uses > 1 && meaning.try_as_col().is_none() {
        return None;
    }
    let below = operand.unalias().transform_up(|part| match part {
        Expr::Column(_) => Ok(Transformed::yes(meaning.clone())),
        other => Ok(Transformed::no(other)),
    });
    path.push(input);
    let (scan, operand) = origin(plan.inputs().get(input).copied()?, below.data().ok()?, path)?;
    // The range of an expression may be loose, and a part of a group could fail a division above.
    let may_cut_groups = matches!(plan, LogicalPlan::Aggregate(_))
        && column_of(&operand, &scan.projected_schema).is_none();
    (!may_cut_groups).then_some((scan, operand))
}
