//! Checks the query of a continuous aggregate: its `time_bucket`, whether it groups by time, and
//! whether TimescaleDB may take it.

use std::collections::HashSet;

use catalog::uses::read_through;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{ColumnarValue, Expr, LogicalPlan, Volatility};
use datafusion::sql::sqlparser::ast::{self, JoinOperator, TableFactor};
use execution::table::TskvTable;
use expressions::functions::time_bucket::check_call;
use expressions::walk::Walk;
use sql::statement::Statement;
use values::error::Result;

use crate::state::Session;

/// Checks the calls that a query groups by.
///
/// # Errors
/// The query is invalid, or a constant width, zone or origin is.
pub async fn check(session: &Session, query: &Statement) -> Result<()> {
    super::only::check_aggregate(session, query)?;
    let Statement::Query(query) = query else { return Ok(()) };
    let (state, parameters) = (session.state()?, analyzer::Parameters::Values(&[]));
    let plan = session.analyze(&state, query, parameters).await?.plan;
    let no_columns = DFSchema::empty();
    let no_rows = RecordBatch::new_empty(no_columns.as_arrow().clone().into());
    let constant = |expr: &Expr| {
        let expr = state.create_physical_expr(expr.clone(), &no_columns).ok()?;
        match expr.evaluate(&no_rows).ok()? {
            ColumnarValue::Scalar(value) => Some(value),
            ColumnarValue::Array(_) => None,
        }
    };
    plan.apply(|node| {
        if let LogicalPlan::Aggregate(aggregate) = node {
            for key in &aggregate.group_expr {
                key.apply(|expr| check_call(expr, constant).map(|()| TreeNodeRecursion::Continue))?;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Returns whether a query groups a series table or a hypertable by something that it computes from
/// the time, or reads a continuous view.
///
/// # Errors
/// The query is invalid.
pub async fn groups_by_time(session: &Session, query: &ast::Query) -> Result<bool> {
    let (catalog, mut views) = (session.catalog(), Vec::new());
    sql::relations::each_name(query, &mut |name| views.extend(session.view_named(name)));
    let mut read = views.iter().flat_map(|view| read_through(&catalog, view.id));
    if read.any(|id| catalog.view_by_id(id).is_some_and(|view| view.materialized.is_some())) {
        return Ok(true);
    }
    let Statement::Query(query) = sql::ast::of_query(Box::new(query.clone())) else {
        return Ok(false);
    };
    let (state, parameters) = (session.state()?, analyzer::Parameters::Values(&[]));
    has_time_key(&session.analyze(&state, &query, parameters).await?.plan)
}

/// Follows the times of series from their scans upwards, and returns whether one reaches a group key.
fn has_time_key(plan: &LogicalPlan) -> Result<bool> {
    let mut nodes = Vec::new();
    plan.apply(|node| {
        nodes.push(node);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let mut times = HashSet::new();
    for node in nodes.into_iter().rev() {
        let (inputs, outputs) = (node.inputs(), node.schema().columns());
        let is_time = |input: &LogicalPlan, at: usize| {
            times.contains(&Column::from(input.schema().qualified_field(at)))
        };
        let reads_time = |expr: &Expr| {
            let mut read = expr.column_refs().into_iter();
            read.any(|column| {
                let at = inputs[0].schema().maybe_index_of_column(column);
                at.is_some_and(|at| is_time(inputs[0], at))
            })
        };
        let is_of_time = |(at, column): &(usize, Column)| match node {
            LogicalPlan::TableScan(scan) => TskvTable::of_scan(scan)
                .is_some_and(|table| table.definition().time_name() == column.name),
            LogicalPlan::Projection(list) => reads_time(&list.expr[*at]),
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
                inputs.iter().any(|input| is_time(input, *at))
            }
            // The other nodes keep the names of their inputs.
            _ => false,
        };
        if matches!(node, LogicalPlan::Aggregate(own) if own.group_expr.iter().any(reads_time)) {
            return Ok(true);
        }
        let derived: Vec<_> = outputs.into_iter().enumerate().filter(is_of_time).collect();
        times.extend(derived.into_iter().map(|(_, column)| column));
    }
    Ok(false)
}

/// Returns whether a query groups one hypertable or aggregate by its time, as each of TimescaleDB's does.
///
/// # Errors
/// The query is invalid.
pub async fn suits_timescale(session: &Session, query: &ast::Query) -> Result<bool> {
    let times = times_of_source(session, query).unwrap_or_default();
    let Statement::Query(query) = sql::ast::of_query(Box::new(query.clone())) else {
        return Ok(false);
    };
    let (state, parameters) = (session.state()?, analyzer::Parameters::Values(&[]));
    let plan = session.analyze(&state, &query, parameters).await?.plan;
    let is_foreign = |part: &Expr| {
        Ok(match part {
            Expr::Column(column) => !times.contains(&column.name),
            Expr::ScalarFunction(call) => {
                call.func.signature().volatility == Volatility::Stable
                    && call.func.as_async().is_none()
            }
            other => matches!(other, Expr::GroupingSet(_)),
        })
    };
    let is_window = |key: &Expr| key.any_column_refs() && !key.exists(is_foreign).unwrap_or(true);
    Ok(plan.exists(|node| {
        Ok(matches!(node, LogicalPlan::Aggregate(own) if own.group_expr.iter().any(is_window)))
    })?)
}

/// Returns the columns that may be the time of the only series in FROM. `None` beside a sample, or a right or full join.
fn times_of_source(session: &Session, query: &ast::Query) -> Option<Vec<String>> {
    if let ast::SetExpr::Query(inner) = query.body.as_ref() {
        return times_of_source(session, inner);
    }
    let (mut open, mut sources) = (Vec::from_iter(&query.body.as_select()?.from), Vec::new());
    while let Some(from) = open.pop() {
        let mut kinds = from.joins.iter().map(|join| &join.join_operator);
        if kinds.any(|kind| {
            matches!(
                kind,
                JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_)
            )
        }) {
            return None;
        }
        for relation in from.joins.iter().map(|join| &join.relation).chain([&from.relation]) {
            if let TableFactor::NestedJoin { table_with_joins, .. } = relation {
                open.push(table_with_joins);
            } else if let TableFactor::Table { name, alias, sample: None, .. } = relation {
                let name = sql::ast::parts(name).ok()?;
                let table = session.relation_named(&name).filter(|table| table.is_series());
                let renamed = alias
                    .iter()
                    .flat_map(|own| &own.columns)
                    .map(|one| sql::parser::fold(&one.name));
                sources.extend(
                    table.map(|table| renamed.chain([table.time_name().to_owned()]).collect()),
                );
                let view = session.view_named(&name).filter(|view| view.materialized.is_some());
                sources.extend(
                    view.map(|view| view.columns.iter().map(|(name, _)| name.clone()).collect()),
                );
            }
        }
    }
    sources.pop().filter(|_| sources.is_empty())
}
