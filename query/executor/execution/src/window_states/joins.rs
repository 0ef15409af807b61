//! Window states that pass through joins, as when the history of readings is summed by the site of their device.
//!
//! All rows of a state agree in everything that a join compares, so the state can stand for them there. It travels in
//! further columns behind those of the plan, and becomes a partial result above the last join.

use std::sync::Arc;

use cluster::StatePart;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{JoinSide, JoinType, Result, ScalarValue};
use datafusion::physical_expr::expressions::{Column, case, is_null, lit};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use values::error::Error;

use crate::scan::TskvScanExec;
use crate::scan::states::StateColumn;
use crate::window_states::{Expression, Input, Plan, Rollup, over_states, projected, with_columns};

/// Where a scan lies at a join.
#[derive(Clone, Copy, Debug)]
pub(super) struct Side {
    is_left: bool,
    /// Whether the join gives rows of the other side that have no partner, with NULL for this one.
    pub(super) is_optional: bool,
}

impl Side {
    /// Returns `None` if the join gives no columns of that side.
    fn of(join: &HashJoinExec, is_left: bool) -> Option<Self> {
        let is_optional = match (join.join_type(), is_left) {
            (JoinType::Inner, _)
            | (JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti, true)
            | (JoinType::Right, false) => false,
            (JoinType::Full, _) | (JoinType::Left, false) | (JoinType::Right, true) => true,
            _ => return None,
        };
        Some(Self { is_left, is_optional })
    }
}

/// Returns an expression for each column of a schema.
pub(super) fn columns_of(schema: &Schema) -> Vec<Expression> {
    let columns = schema.fields().iter().enumerate();
    columns.map(|(at, field)| Arc::new(Column::new(field.name(), at)) as Expression).collect()
}

fn nulls_of(schema: &Schema) -> Option<Vec<Expression>> {
    let nulls = schema.fields().iter().map(|field| ScalarValue::try_new_null(field.data_type()));
    nulls.map(|null| null.ok().map(lit)).collect()
}

/// Returns a join as the input of each scan that has history.
pub(super) fn inputs(join: &HashJoinExec) -> Vec<Input<'_>> {
    if join.contains_projection() || join.fetch().is_some() {
        return Vec::new();
    }
    let sides = [true, false].into_iter().filter_map(|is_left| Side::of(join, is_left));
    let below = sides.flat_map(|side| {
        let all = Input::all_of(if side.is_left { join.left() } else { join.right() });
        all.into_iter().filter(|input| input.scan.reads_history()).map(move |input| (input, side))
    });
    below.filter_map(|(input, side)| joined(input, join, side)).collect()
}

fn joined<'a>(mut input: Input<'a>, join: &HashJoinExec, side: Side) -> Option<Input<'a>> {
    for (left, right) in join.on() {
        input.filters.push(input.over_scan(if side.is_left { left } else { right })?);
    }
    let others = nulls_of(&if side.is_left { join.right() } else { join.left() }.schema())?;
    let own = std::mem::take(&mut input.columns);
    let (left, right) = if side.is_left { (own, others) } else { (others, own) };
    if let Some(filter) = join.filter() {
        let find = |column: &Column| {
            let place = filter.column_indices().get(column.index())?;
            if place.side == JoinSide::Left { &left } else { &right }.get(place.index).cloned()
        };
        input.filters.push(with_columns(Arc::clone(filter.expression()), find).ok()?);
    }
    // A semi join gives the left columns alone.
    input.columns = left.into_iter().chain(right).take(join.schema().fields().len()).collect();
    input.path.push(side);
    Some(input)
}

/// Returns what takes the place of an aggregation over joins, whose scan has become `states`.
pub(super) fn plan(rollup: &Rollup, node: &Plan, states: TskvScanExec) -> Result<Plan> {
    let aggregate = node.downcast_ref::<AggregateExec>().filter(|_| states.is_of_states());
    let Some(aggregate) = aggregate else { return Ok(Arc::clone(node)) };
    let carried = StateColumn::COUNT + rollup.query.parts.len();
    let leaf = with_columns_of_rows(&rollup.scan, states, carried)?;
    let mut input = carrying(aggregate.input(), &rollup.path, &leaf, carried)?;
    if rollup.path.iter().any(|side| side.is_optional) {
        input = with_counts_of_missing(rollup, input)?;
    }
    let mut columns = aggregate.group_expr().input_exprs();
    for (function, call) in rollup.functions.iter().zip(aggregate.aggr_expr()) {
        let argument = || Ok(call.expressions().swap_remove(0));
        columns.extend(function.partial_result(&rollup.query.parts, &input.schema(), argument)?);
    }
    projected(columns, &node.schema(), input)
}

/// Returns states with the columns of their rows, in which fields are NULL, and then the `carried` ones of their own.
fn with_columns_of_rows(rows: &TskvScanExec, states: TskvScanExec, carried: usize) -> Result<Plan> {
    let (schema, of_states) = (rows.schema(), columns_of(&states.schema()));
    let mut named = Vec::new();
    for (at, (column, field)) in columns_of(&schema).into_iter().zip(schema.fields()).enumerate() {
        let column = match rows.is_tag(at) || rows.is_time(at) {
            true => over_states(column, rows)?,
            false => lit(ScalarValue::try_new_null(field.data_type())?),
        };
        named.push((column, field.name().clone()));
    }
    named.extend(carried_of(&of_states[of_states.len() - carried..]));
    Ok(Arc::new(ProjectionExec::try_new(named, Arc::new(states))?))
}

fn carried_of(columns: &[Expression]) -> impl Iterator<Item = (Expression, String)> {
    columns.iter().enumerate().map(|(at, column)| (Arc::clone(column), format!("state_{at}")))
}

/// Returns a plan with `leaf` instead of the scan at the end of a path, and with the leaf's last columns behind its own.
fn carrying(node: &Plan, path: &[Side], leaf: &Plan, carried: usize) -> Result<Plan> {
    if node.is::<TskvScanExec>() {
        return Ok(Arc::clone(leaf));
    }
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let input = carrying(filter.input(), path, leaf, carried)?;
        return Ok(Arc::new(FilterExec::try_new(Arc::clone(filter.predicate()), input)?));
    }
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        let input = carrying(projection.input(), path, leaf, carried)?;
        let below = columns_of(&input.schema());
        let own = projection.expr().iter().map(|one| (Arc::clone(&one.expr), one.alias.clone()));
        let named: Vec<_> = own.chain(carried_of(&below[below.len() - carried..])).collect();
        return Ok(Arc::new(ProjectionExec::try_new(named, input)?));
    }
    let (Some(join), Some((side, below))) =
        (node.downcast_ref::<HashJoinExec>(), path.split_last())
    else {
        return Err(Error::internal("the path to a scan of states is lost").into());
    };
    let mut children = vec![Arc::clone(join.left()), Arc::clone(join.right())];
    let at = usize::from(!side.is_left);
    children[at] = carrying(&children[at], below, leaf, carried)?;
    let wider = join
        .builder()
        .reset_state()
        .recompute_properties()
        .with_new_children(children)?
        .build_exec()?;
    if !side.is_left {
        return Ok(wider);
    }
    let (schema, left) = (wider.schema(), join.left().schema().fields().len());
    let names = schema.fields().iter().map(|field| field.name().clone());
    let mut named: Vec<(Expression, String)> = columns_of(&schema).into_iter().zip(names).collect();
    named[left..].rotate_left(carried);
    Ok(Arc::new(ProjectionExec::try_new(named, wider)?))
}

/// Gives a row without a partner in an outer join the state of one row without values.
fn with_counts_of_missing(rollup: &Rollup, input: Plan) -> Result<Plan> {
    let (schema, parts) = (input.schema(), &rollup.query.parts);
    let mut columns = columns_of(&schema);
    let first_part = columns.len() - parts.len();
    let counts = parts.iter().enumerate().filter(|(_, part)| part.2 == StatePart::Count);
    let rows = first_part - StateColumn::COUNT + StateColumn::Rows as usize;
    for (at, missing) in counts.map(|(at, _)| (first_part + at, 0_i64)).chain([(rows, 1)]) {
        let count = Arc::clone(&columns[at]);
        columns[at] = case(None, vec![(is_null(Arc::clone(&count))?, lit(missing))], Some(count))?;
    }
    projected(columns, &schema, input)
}
