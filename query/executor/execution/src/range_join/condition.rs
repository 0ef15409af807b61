//! Takes the condition of a join apart, and computes a range of integers for each row of a side.
//!
//! Invariant: two rows meet the bounds only if the start of each is at most the end of the other.
//! The converse holds where [`Fidelity::decides`]; elsewhere the pairs are tested.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinSide, JoinType, NullEquality, Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use expressions::walk::Walk;

use super::Plan;
use crate::asof_join::exec::Keys;

type Expr = Arc<dyn PhysicalExpr>;

/// Values are clamped to this size. The next one stands for NULL, and the last for an open end.
const VALUE_MAX: i64 = i64::MAX - 2;

/// What a join compares, and what it gives.
#[derive(Debug)]
pub(super) struct RangeJoin {
    pub(super) kind: JoinType,
    pub(super) left: Side,
    pub(super) right: Side,
    pub(super) filter: JoinFilter,
    /// The terms of the filter. Each guards those after it.
    pub(super) terms: Vec<Expr>,
    /// The same without the two bounds.
    pub(super) other_terms: Vec<Expr>,
    pub(super) columns: Vec<ColumnIndex>,
}

/// The expressions of one input.
#[derive(Debug)]
pub(super) struct Side {
    keys: Vec<Expr>,
    start: Limit,
    end: Limit,
}

/// The range of each row of a batch.
pub(super) struct Ranges {
    pub(super) starts: Vec<i64>,
    pub(super) ends: Vec<i64>,
    pub(super) fidelity: Fidelity,
}

/// How well ranges stand for their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fidelity {
    Exact,
    /// Some values, such as infinities, lie at the limits.
    Clamped,
    /// An expression failed, perhaps for a row that has no partner or that another term guards.
    Unknown,
}

/// One operand of a comparison.
#[derive(Debug)]
struct Limit {
    value: Expr,
    /// 1 for the lower operand of `<`, which makes it `<=`.
    added: i64,
    /// Makes the term true, as in `time < end OR end IS NULL`.
    is_open: Option<Expr>,
}

/// A term which says that a value of one side is at most one of the other.
struct Bound {
    low_side: JoinSide,
    low: Limit,
    high: Limit,
}

impl RangeJoin {
    pub(super) fn of(node: &Plan) -> Option<Self> {
        let (kind, filter, on, projection) = match node.downcast_ref::<HashJoinExec>() {
            Some(join) if has_plain_keys(join) => {
                (join.join_type, join.filter()?, join.on(), &join.projection)
            }
            _ => {
                let join = node.downcast_ref::<NestedLoopJoinExec>()?;
                (*join.join_type(), join.filter()?, &[][..], join.projection())
            }
        };
        if filter.expression().exists(|part| Ok(part.is_volatile_node())).ok()? {
            return None;
        }
        let terms = terms_of(filter.expression());
        let mut other_terms = terms.clone();
        let mut take_bound = |side| {
            let (at, bound) = other_terms.iter().enumerate().find_map(|(at, term)| {
                Some((at, Bound::of(term, filter).filter(|bound| bound.low_side == side)?))
            })?;
            other_terms.remove(at);
            Some(bound)
        };
        let (rising, falling) = (take_bound(JoinSide::Left)?, take_bound(JoinSide::Right)?);
        let (left_keys, right_keys) = on.iter().cloned().unzip();
        let inputs = node.children();
        let (_, mut columns) = build_join_schema(&inputs[0].schema(), &inputs[1].schema(), &kind);
        if let Some(kept) = projection {
            columns = kept.iter().map(|at| columns[*at].clone()).collect();
        }
        let left = Side { keys: left_keys, start: rising.low, end: falling.high };
        let right = Side { keys: right_keys, start: falling.low, end: rising.high };
        Some(Self { kind, left, right, filter: filter.clone(), terms, other_terms, columns })
    }
}

impl Side {
    pub(super) fn keys(&self, rows: &RecordBatch) -> Result<Keys> {
        Keys::new(&self.key_columns(rows)?, rows.num_rows())
    }

    pub(super) fn key_columns(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        self.keys.iter().map(|key| key.evaluate(rows)?.into_array(rows.num_rows())).collect()
    }

    pub(super) fn ranges(&self, rows: &RecordBatch) -> Ranges {
        let compute = |limit: &Limit, open| {
            // Testing the pairs raises the error again, if it matters.
            let unknown = |_| (vec![open; rows.num_rows()], Fidelity::Unknown);
            limit.compute(rows, open).unwrap_or_else(unknown)
        };
        let (starts, of_starts) = compute(&self.start, -i64::MAX);
        let (ends, of_ends) = compute(&self.end, i64::MAX);
        Ranges { starts, ends, fidelity: of_starts.max(of_ends) }
    }
}

impl Fidelity {
    /// Returns whether the ranges of two sides overlap only where their rows meet the bounds.
    pub(super) fn decides(self, other: Self) -> bool {
        self.min(other) == Self::Exact && self.max(other) != Self::Unknown
    }
}

impl Limit {
    /// `open` is the number that every partner meets.
    fn compute(&self, rows: &RecordBatch, open: i64) -> Result<(Vec<i64>, Fidelity)> {
        let values = self.value.evaluate(rows)?.into_array(rows.num_rows())?;
        let integers = match values.as_primitive_opt::<Decimal128Type>() {
            Some(digits) => digits.unary(|one| one.clamp(i64::MIN.into(), i64::MAX.into()) as i64),
            None => cast(&values, &DataType::Int64)?.as_primitive::<Int64Type>().clone(),
        };
        let clamp = |one: &i64| one.saturating_add(self.added).clamp(-VALUE_MAX, VALUE_MAX);
        let mut numbers: Vec<i64> = integers.values().iter().map(clamp).collect();
        if let Some(nulls) = values.nulls() {
            (!nulls.inner()).set_indices().for_each(|row| numbers[row] = open.signum() - open);
        }
        if let Some(is_open) = &self.is_open {
            let is_open = is_open.evaluate(rows)?.into_array(rows.num_rows())?;
            let each = numbers.iter_mut().zip(as_boolean_array(&is_open)?);
            each.filter(|(_, is_open)| *is_open == Some(true)).for_each(|(one, _)| *one = open);
        }
        let is_clamped = numbers.iter().any(|one| one.abs() == VALUE_MAX);
        Ok((numbers, if is_clamped { Fidelity::Clamped } else { Fidelity::Exact }))
    }
}

impl Bound {
    fn of(term: &Expr, filter: &JoinFilter) -> Option<Self> {
        let Some([one, other]) = alternatives(term) else { return Self::compared(term, filter) };
        [(one, other), (other, one)].into_iter().find_map(|(comparison, is_open)| {
            let mut bound = Self::compared(comparison, filter)?;
            let (side, is_open) = of_one_side(is_open, filter)?;
            let limit = if side == bound.low_side { &mut bound.low } else { &mut bound.high };
            limit.is_open = Some(is_open);
            Some(bound)
        })
    }

    fn compared(term: &Expr, filter: &JoinFilter) -> Option<Self> {
        use DataType::{Date32, Decimal128, Time64, Timestamp};
        let binary = term.downcast_ref::<BinaryExpr>()?;
        let (low, high) = match binary.op() {
            Operator::Lt | Operator::LtEq => (binary.left(), binary.right()),
            Operator::Gt | Operator::GtEq => (binary.right(), binary.left()),
            _ => return None,
        };
        let form = low.data_type(filter.schema()).ok()?;
        let is_counted = form.is_signed_integer()
            || matches!(form, Date32 | Decimal128(..) | Time64(_) | Timestamp(..));
        let is_alike = match (&form, high.data_type(filter.schema()).ok()?) {
            (Timestamp(unit, _), Timestamp(other, _)) => *unit == other,
            (_, other) => form == other,
        };
        let (low_side, low) = of_one_side(low, filter)?;
        let (high_side, high) = of_one_side(high, filter)?;
        let added = i64::from(matches!(binary.op(), Operator::Lt | Operator::Gt));
        (is_counted && is_alike && low_side != high_side).then_some(Self {
            low_side,
            low: Limit { value: low, added, is_open: None },
            high: Limit { value: high, added: 0, is_open: None },
        })
    }
}

/// Returns whether keys are equal just where their bytes are, and NULL equals nothing.
fn has_plain_keys(join: &HashJoinExec) -> bool {
    let is_plain = |(left, right): &(Expr, Expr)| {
        let Ok(form) = left.data_type(&join.left.schema()) else { return false };
        let has_one_spelling = (form.is_primitive() && !form.is_floating())
            || form.is_string()
            || matches!(form, DataType::Boolean | DataType::Binary | DataType::FixedSizeBinary(_));
        has_one_spelling && right.data_type(&join.right.schema()).is_ok_and(|other| form == other)
    };
    join.null_equality == NullEquality::NullEqualsNothing
        && !join.null_aware
        && join.on.iter().all(is_plain)
}

/// Splits a condition at AND, and at the CASE that `lazy_conditions` makes of it.
fn terms_of(condition: &Expr) -> Vec<Expr> {
    let split = |term| match lazy_terms(term) {
        Some(terms) => terms.into_iter().flat_map(terms_of).collect(),
        None => vec![Arc::clone(term)],
    };
    split_conjunction(condition).into_iter().flat_map(split).collect()
}

fn lazy_terms(term: &Expr) -> Option<Vec<&Expr>> {
    let case = term.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none())?;
    let guards = case.when_then_expr().iter().map(|(when, then)| {
        let test = when.downcast_ref::<BinaryExpr>()?;
        let is_guard = *test.op() == Operator::IsDistinctFrom && truth(test.right())?;
        (is_guard && !truth(then)?).then(|| test.left())
    });
    guards.chain([case.else_expr()]).collect()
}

/// Returns both operands of OR, or of the CASE that `lazy_conditions` makes of it.
fn alternatives(term: &Expr) -> Option<[&Expr; 2]> {
    if let Some(binary) = term.downcast_ref::<BinaryExpr>() {
        return (*binary.op() == Operator::Or).then(|| [binary.left(), binary.right()]);
    }
    let case = term.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none())?;
    let [(when, then)] = case.when_then_expr() else { return None };
    truth(then)?.then_some([when, case.else_expr()?])
}

fn truth(expr: &Expr) -> Option<bool> {
    match expr.downcast_ref::<Literal>()?.value() {
        ScalarValue::Boolean(value) => *value,
        _ => None,
    }
}

/// Rewrites a part of a filter for the columns of the one input that it reads.
fn of_one_side(expr: &Expr, filter: &JoinFilter) -> Option<(JoinSide, Expr)> {
    let mut sides = Vec::new();
    let rewritten = Arc::clone(expr).transform_up(|part| {
        let Some(column) = part.downcast_ref::<Column>() else { return Ok(Transformed::no(part)) };
        let origin = &filter.column_indices()[column.index()];
        sides.push(origin.side);
        Ok(Transformed::yes(Arc::new(Column::new(column.name(), origin.index)) as Expr))
    });
    sides.dedup();
    let [side] = sides[..] else { return None };
    Some((side, rewritten.data().ok()?))
}
