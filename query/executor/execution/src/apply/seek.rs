//! Answers `… WHERE k = outer.k AND ts <= outer.t ORDER BY ts DESC LIMIT n` for many outer rows at
//! once. Each outer row becomes a *probe*: keys and a range of time.
//!
//! Invariant: the inner query itself can still answer any row, and does so after an error here. So
//! a row that fails an expression, but that the query would not have reached, fails no statement.
//!
//! | module       | holds                                        |
//! |--------------|----------------------------------------------|
//! | `shape`      | which inner queries fit                      |
//! | `search`     | the scans that answer one batch of probes    |
//! | `candidates` | the first rows of each probe, as scans go on |

mod candidates;
mod search;
mod shape;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{Field, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, Operator, SortExpr, TableProviderFilterPushDown, ident,
};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, create_physical_expr};
use expressions::rules::Unoptimized;
use expressions::walk::Walk;
use model::{ColumnId, ColumnKind};

use self::shape::{Shape, Terms};
use crate::apply::parameters::parameter_name;
use crate::apply::{Apply, is_volatile};
use crate::lazy_conditions::lazy_value;
use crate::plan_nodes::{each_once, places_of};
use crate::table::TskvTable;
use crate::table::ends::END_ROWS_MAX;

/// About so many rows are looked for at once.
const BATCH_ROWS: usize = 65_536;

type Expression = Arc<dyn PhysicalExpr>;

/// An inner query as seeks.
#[derive(Debug)]
pub(super) struct SeekQuery {
    table: TskvTable,
    /// The table's columns that are read.
    projection: Vec<usize>,
    /// Those columns, then the outer values.
    schema: SchemaRef,
    /// The place of the time among the columns that are read.
    time: usize,
    keys: Vec<Key>,
    /// Comparisons of the time with expressions over the outer values.
    bounds: Vec<(Operator, Expression)>,
    /// The terms without outer values that storage answers exactly, and the others.
    exact_terms: Vec<Expr>,
    other_terms: Vec<Expr>,
    /// Those others, over the columns that are read.
    condition: Option<Expression>,
    is_backward: bool,
    /// The order of rows with one time.
    ties: Vec<PhysicalSortExpr>,
    prefers_later: bool,
    /// Which of the first rows are returned.
    wanted: Range<usize>,
    is_aggregate: bool,
    /// The result, over `schema`.
    columns: Vec<Expression>,
}

/// A column that must equal an outer value.
#[derive(Debug)]
struct Key {
    /// Its place among the columns that are read.
    at: usize,
    tag: Option<ColumnId>,
    outer: Expression,
}

impl SeekQuery {
    /// Returns the seeks that answer `inner`, which is the optimized inner query of a node.
    pub(super) fn of(node: &Apply, inner: &LogicalPlan, state: &SessionState) -> Option<Self> {
        if Unoptimized::is_in(state.config_options()) || is_volatile(inner) {
            return None;
        }
        let shape = Shape::of(inner)?;
        let end = shape.end.filter(|end| (1..=END_ROWS_MAX as usize).contains(end))?;
        let all = DFSchema::try_from(shape.table.schema()).ok()?;
        let Terms { keys, bounds, others } = shape.terms(&all)?;
        let key_columns: Vec<Expr> = keys.iter().map(|(name, _)| ident(name)).collect();
        let mut order = shape.order.iter().skip_while(|sort| key_columns.contains(&sort.expr));
        let first = order.next().filter(|sort| sort.expr == shape.time())?;
        if keys.is_empty() && bounds.is_empty() {
            return None;
        }
        let (exact_terms, other_terms): (Vec<Expr>, Vec<Expr>) = others
            .into_iter()
            .partition(|term| pushdown(&shape.table, term) == TableProviderFilterPushDown::Exact);
        let used = shape.columns.iter().chain(&key_columns).chain(&other_terms);
        let used = used.chain(shape.order.iter().map(|sort| &sort.expr));
        let projection = each_once(places_of(&all, used)?);
        let read = nullable(projection.iter().map(|at| all.field(*at).as_ref().clone())).ok()?;
        let outer = outer_schema(node).ok()?;
        let both = read.join(&outer).ok()?;
        let compile = |expr: &Expr, schema: &DFSchema| compiled(expr.clone(), schema, state).ok();
        let key = |(name, value): &(String, Expr)| {
            let column = shape.table.definition().column(name)?;
            let tag = (column.kind == ColumnKind::Tag).then_some(column.id);
            let at = read.index_of_column_by_name(None, name)?;
            Some(Key { at, tag, outer: compile(value, &outer)? })
        };
        let bound = |(op, value): &(Operator, Expr)| Some((*op, compile(value, &outer)?));
        let tie = |sort: &SortExpr| {
            let options = SortOptions { descending: !sort.asc, nulls_first: sort.nulls_first };
            Some(PhysicalSortExpr { expr: compile(&sort.expr, &read)?, options })
        };
        let condition = conjunction(other_terms.clone()).map(|all| compiled(all, &read, state));
        Some(Self {
            projection,
            schema: Arc::clone(both.inner()),
            time: read.index_of_column_by_name(None, shape.table.time_name())?,
            keys: keys.iter().map(key).collect::<Option<_>>()?,
            bounds: bounds.iter().map(bound).collect::<Option<_>>()?,
            exact_terms,
            other_terms,
            condition: condition.transpose().ok()?,
            is_backward: !first.asc,
            ties: order.map(tie).collect::<Option<_>>()?,
            prefers_later: shape.prefers_later,
            wanted: shape.skip..end,
            is_aggregate: shape.is_aggregate,
            columns: shape.columns.iter().map(|one| compile(one, &both)).collect::<Option<_>>()?,
            table: shape.table.clone(),
        })
    }

    /// Returns how many outer rows are answered at once.
    pub(super) fn batch_size(&self) -> usize {
        BATCH_ROWS / self.wanted.end
    }
}

/// Returns whether a query reads series that its parameters name, between two times that they give.
pub(super) fn reads_a_range_of_series(inner: &LogicalPlan) -> bool {
    let Some(shape) = Shape::of(inner) else { return false };
    let all = DFSchema::try_from(shape.table.schema());
    let Some(terms) = all.ok().and_then(|all| shape.terms(&all)) else { return false };
    let has = |ops: [Operator; 2]| terms.bounds.iter().any(|(op, _)| ops.contains(op));
    has([Operator::Gt, Operator::GtEq])
        && has([Operator::Lt, Operator::LtEq])
        && terms.keys.iter().all(|(name, _)| shape.table.kind_of(name) == Some(ColumnKind::Tag))
}

fn pushdown(table: &TskvTable, term: &Expr) -> TableProviderFilterPushDown {
    let answer = table.supports_filters_pushdown(&[term]).ok().and_then(|mut all| all.pop());
    answer.unwrap_or(TableProviderFilterPushDown::Unsupported)
}

/// Returns the outer values of a node as columns that have the names of their parameters.
fn outer_schema(node: &Apply) -> Result<DFSchema> {
    let fields = node.outer.iter().enumerate().map(|(at, value)| {
        let (_, field) = value.to_field(node.input.schema().as_ref())?;
        Ok(field.as_ref().clone().with_name(parameter_name(at)))
    });
    nullable(fields.collect::<Result<Vec<_>>>()?.into_iter())
}

fn nullable(fields: impl Iterator<Item = Field>) -> Result<DFSchema> {
    let fields = fields.map(|field| field.with_nullable(true)).collect();
    DFSchema::from_unqualified_fields(fields, HashMap::new())
}

fn compiled(expr: Expr, schema: &DFSchema, state: &SessionState) -> Result<Expression> {
    let expr = expr.transform_up(|part| match part {
        Expr::Placeholder(parameter) => Ok(Transformed::yes(ident(parameter.id))),
        other => Ok(Transformed::no(other)),
    });
    let (expr, context) = (lazy_value(expr.data()?, schema)?, PhysicalPlanningContext::default());
    create_physical_expr(&expr, schema, state.execution_props(), &context)
}
