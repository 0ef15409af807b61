//! Recognizes an inner query that takes the first rows by time of one series table.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, FetchType, LogicalPlan, Operator, SkipType, SortExpr,
    TableScan, cast, ident, when,
};
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use expressions::walk::Walk;

use crate::apply::lower::holds_subquery;
use crate::apply::parameters::reads_parameters;
use crate::plan_nodes::{comparisons, unaliased, unwidened};
use crate::table::TskvTable;

/// The most nodes of an expression, which can double with each projection that it is read through.
const EXPRESSION_NODES_MAX: usize = 512;

/// A query of one table. Its expressions read parameters, and the table's columns by bare names.
pub(super) struct Shape {
    pub(super) table: TskvTable,
    pub(super) columns: Vec<Expr>,
    terms: Vec<Expr>,
    pub(super) order: Vec<SortExpr>,
    pub(super) skip: usize,
    /// The limit, with the rows that are skipped.
    pub(super) end: Option<usize>,
    /// Whether a row of NULLs stands for the first row if there is none.
    pub(super) is_aggregate: bool,
    /// Whether the row that arrived last wins a tie, as it does in `last_value`.
    pub(super) prefers_later: bool,
}

/// The terms of its condition, by their use.
#[derive(Default)]
pub(super) struct Terms {
    /// Columns, and the outer values that they equal.
    pub(super) keys: Vec<(String, Expr)>,
    /// Comparisons of the time with outer values.
    pub(super) bounds: Vec<(Operator, Expr)>,
    /// Terms without outer values.
    pub(super) others: Vec<Expr>,
}

impl Shape {
    pub(super) fn of(plan: &LogicalPlan) -> Option<Self> {
        if let LogicalPlan::TableScan(scan) = plan {
            return Self::of_scan(scan);
        }
        let [input] = *plan.inputs() else { return None };
        let mut shape = Self::of(input)?;
        let has_all_rows = shape.skip == 0 && shape.end.is_none();
        match plan {
            LogicalPlan::SubqueryAlias(_) => {}
            LogicalPlan::Projection(list) => {
                let columns = list.expr.iter().map(|expr| shape.inlined(expr, input));
                shape.columns = columns.collect::<Option<_>>()?;
            }
            LogicalPlan::Filter(filter) if has_all_rows => {
                for term in split_conjunction(&filter.predicate) {
                    let term = shape.inlined(term, input)?;
                    shape.terms.retain(|known| *known != term);
                    shape.terms.push(term);
                }
            }
            LogicalPlan::Sort(sort) if has_all_rows => {
                (shape.order, shape.end) = (shape.inlined_order(&sort.expr, input)?, sort.fetch);
            }
            LogicalPlan::Limit(limit) if !shape.is_aggregate => {
                let (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) =
                    (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?)
                else {
                    return None;
                };
                shape.skip = shape.skip.checked_add(skip)?;
                let end = shape.skip.checked_add(fetch)?;
                shape.end = Some(shape.end.map_or(end, |earlier| earlier.min(end)));
            }
            LogicalPlan::Aggregate(aggregate) => return shape.aggregated(aggregate),
            _ => return None,
        }
        Some(shape)
    }

    fn of_scan(scan: &TableScan) -> Option<Self> {
        Some(Self {
            table: TskvTable::of_scan(scan)?.with_ends(None),
            columns: scan.projected_schema.fields().iter().map(|one| ident(one.name())).collect(),
            terms: scan.filters.iter().cloned().map(unnormalize_col).collect(),
            order: Vec::new(),
            skip: 0,
            end: None,
            is_aggregate: false,
            prefers_later: false,
        })
    }

    pub(super) fn time(&self) -> Expr {
        ident(self.table.time_name())
    }

    /// Writes aggregates as values of one first row.
    fn aggregated(mut self, aggregate: &Aggregate) -> Option<Self> {
        let Aggregate { input, group_expr, aggr_expr, .. } = aggregate;
        if self.is_aggregate || self.skip > 0 || !group_expr.is_empty() {
            return None;
        }
        let (mut columns, mut orders) = (Vec::new(), Vec::new());
        for call in aggr_expr {
            let Expr::AggregateFunction(call) = unaliased(call) else { return None };
            let (column, order) = self.first_value(call, input)?;
            self.prefers_later |=
                registry::aggregate(&call.func).state == PartialState::Edge { is_last: true };
            columns.push(column);
            orders.push(order);
        }
        orders.dedup();
        let order = orders.pop().filter(|_| orders.is_empty())?;
        Some(Self { columns, order, end: Some(1), is_aggregate: true, ..self })
    }

    /// Returns an aggregate as a value of the first row of an order.
    fn first_value(
        &self,
        AggregateFunction { func, params }: &AggregateFunction,
        input: &LogicalPlan,
    ) -> Option<(Expr, Vec<SortExpr>)> {
        let ([value], None, false) = (params.args.as_slice(), &params.filter, params.distinct)
        else {
            return None;
        };
        let (value, is_found) = (self.inlined(value, input)?, self.time().is_not_null());
        let by_time = |is_ascending: bool| vec![self.time().sort(is_ascending, !is_ascending)];
        match (registry::aggregate(func).state, self.end) {
            // This is how EXISTS is lowered.
            (PartialState::Count, Some(1)) if !value.as_literal()?.is_null() => {
                Some((cast(is_found, DataType::Int64), by_time(false)))
            }
            (PartialState::Extreme(end), None) if value == self.time() => {
                Some((value, by_time(end == End::Least)))
            }
            (PartialState::Edge { is_last }, None)
                if params.null_treatment != Some(NullTreatment::IgnoreNulls) =>
            {
                let mut order = self.inlined_order(&params.order_by, input)?;
                if is_last {
                    order = order.iter().map(SortExpr::reverse).collect();
                }
                Some((when(is_found, value).end().ok()?, order))
            }
            _ => None,
        }
    }

    /// Writes an expression over the rows of `input` as one over those of the table.
    fn inlined(&self, expr: &Expr, input: &LogicalPlan) -> Option<Expr> {
        let inline = |part| -> Result<_> {
            Ok(match part {
                Expr::Column(column) => {
                    Transformed::yes(self.columns[input.schema().index_of_column(&column)?].clone())
                }
                Expr::Alias(alias) => Transformed::yes(*alias.expr),
                other => Transformed::no(other),
            })
        };
        let (expr, mut nodes) = (expr.clone().transform_up(inline).data().ok()?, 0);
        let is_large = expr.exists(|_| {
            nodes += 1;
            Ok(nodes > EXPRESSION_NODES_MAX)
        });
        (!is_large.ok()? && !holds_subquery(&expr)).then_some(expr)
    }

    fn inlined_order(&self, order: &[SortExpr], input: &LogicalPlan) -> Option<Vec<SortExpr>> {
        order.iter().map(|sort| Some(sort.with_expr(self.inlined(&sort.expr, input)?))).collect()
    }

    /// Sorts the terms. `None` if one with outer values is neither a key nor a bound.
    pub(super) fn terms(&self, table: &DFSchema) -> Option<Terms> {
        use DataType::{Boolean, Date32, Decimal128, Timestamp, Utf8};
        use Operator::{Eq, Gt, GtEq, Lt, LtEq};
        let mut terms = Terms::default();
        for term in &self.terms {
            if !reads_parameters(term) {
                terms.others.push(term.clone());
                continue;
            }
            let (own, op, outer) = comparisons(term).find(|one| !one.2.any_column_refs())?;
            let name = unwidened(own, table).try_as_col()?.name();
            let form = own.get_type(table).ok()?;
            // Equal values of these types have equal bytes.
            let is_plain = form.is_integer()
                || matches!(form, Boolean | Date32 | Decimal128(..) | Utf8)
                || matches!(form, Timestamp(TimeUnit::Nanosecond, _));
            let is_alike = match (&form, outer.get_type(table).ok()?) {
                (Timestamp(unit, Some(_)), Timestamp(other, Some(_))) => *unit == other,
                (_, other) => form == other,
            };
            match op {
                _ if !is_plain || !is_alike => return None,
                Eq | Gt | GtEq | Lt | LtEq if name == self.table.time_name() => {
                    terms.bounds.push((op, outer.clone()));
                }
                Eq => terms.keys.push((name.to_owned(), outer.clone())),
                _ => return None,
            }
        }
        Some(terms)
    }
}
