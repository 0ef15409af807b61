//! Finds the part of a view's plan that is stored: its lowest aggregation of one *source*, which is a series table
//! or another materialized view.
//!
//! Invariant: each row that reaches the aggregation comes from one row of the source, whatever its other rows are.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, plan_err};
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{
    Aggregate, Expr, Filter, Join, JoinType, LogicalPlan, TableScan, Union, ident,
};
use execution::table::TskvTable;
use expressions::registry::{self, Role};
use expressions::walk::{Walk, WalkPlan};
use model::{TableId, TimeRange};

use crate::history::WithHistory;
use crate::node::NodeViews;
use crate::rows::ViewRows;
use crate::window::{self, Window};
use crate::zone_column::ZonedKey;

/// Which input leads to a node, at each node above it.
pub(crate) type Path = Vec<usize>;

/// The aggregation of a materialized view.
#[derive(Clone, Debug)]
pub struct Aggregation {
    /// The node, as the analyzer has made it.
    pub node: Aggregate,
    /// The scan of its source.
    pub source: TableScan,
    /// Present if the source is a view with a history. The path then ends above that scan.
    pub(crate) history: Option<WithHistory>,
    /// `None` if no key rounds the time of the source.
    pub window: Option<Window>,
    /// Present only without a window.
    pub(crate) zoned_key: Option<ZonedKey>,
    /// Whether the view reads its source nowhere else.
    pub is_alone: bool,
    /// Whether its source is a view, and it can add a further row for one of that view's groups.
    pub(crate) is_additive: bool,
    /// From the view's plan to the node.
    pub(crate) place: Path,
    /// From the node's input to the source.
    pub(crate) path: Path,
}

impl Aggregation {
    /// Returns the aggregation in the analyzed plan of a view. Of several it takes the first with a window,
    /// and a copy of a lower view last.
    pub fn find(plan: &LogicalPlan, state: &SessionState) -> Option<Self> {
        let mut all = Vec::new();
        let is_uncorrelated = |node: &LogicalPlan, _| {
            !matches!(node, LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_))
        };
        for (place, node) in nodes(plan, &is_uncorrelated) {
            let LogicalPlan::Aggregate(node) = node else { continue };
            if matches!(node.group_expr.first(), Some(Expr::GroupingSet(_))) {
                continue;
            }
            for (path, leaf) in nodes(&node.input, &is_row_wise) {
                let (source, history) = match (leaf, WithHistory::of(leaf)) {
                    (LogicalPlan::TableScan(source), _) => (source, None),
                    (_, Some((history, source))) => (source, Some(history)),
                    _ => continue,
                };
                let Some(id) = source_id(source) else { continue };
                let is_alone =
                    scans(plan).ok()?.iter().filter(|scan| source_id(scan) == Some(id)).count()
                        == 1;
                let (node, source, place) = (node.clone(), source.clone(), place.clone());
                let (window, is_additive) = (None, false);
                let found = Self {
                    node,
                    source,
                    history,
                    window,
                    zoned_key: None,
                    is_alone,
                    is_additive,
                    place,
                    path,
                };
                let is_additive = found.find_additivity(plan).unwrap_or(false);
                let window = found.find_window(state);
                let zoned_key = if window.is_none() { found.find_zoned_key(state) } else { None };
                all.push(Self { window, zoned_key, is_additive, ..found });
            }
        }
        all.into_iter().min_by_key(|found| (found.is_copy(), found.window.is_none()))
    }

    /// Returns the key with the shortest windows.
    fn find_window(&self, state: &SessionState) -> Option<Window> {
        let window = |key| self.window_of(key, self.key_at(key, self.path.len()).ok()?.1, state);
        (0..self.node.group_expr.len()).filter_map(window).min_by_key(|window| window.width)
    }

    /// Returns the window that a key is, given as an expression of the source's columns.
    pub(crate) fn window_of(&self, key: usize, expr: Expr, state: &SessionState) -> Option<Window> {
        let (time, columns) = (self.time()?, expr.column_refs());
        if columns.is_empty() || columns.iter().any(|column| column.name != *time.name()) {
            return None;
        }
        let expr = with_columns(expr, &|column| Ok(ident(&column.name))).ok()?;
        let mut window = NodeViews::of(state.config()).ok()?.window(expr, time, state)?;
        window.key = key;
        Some(window)
    }

    /// Returns the time column of the source. That of a view is its window.
    pub fn time(&self) -> Option<&FieldRef> {
        let fields = self.source_schema().fields();
        match ViewRows::of_scan(&self.source) {
            Some(lower) => self.lower_key(lower.aggregation.window.as_ref()?.key),
            None => {
                Some(fields.find(TskvTable::of_scan(&self.source)?.definition().time_name())?.1)
            }
        }
    }

    /// Returns the same as a column.
    pub(crate) fn time_column(&self) -> Option<Column> {
        let time = self.source_schema().qualified_field_with_unqualified_name(self.time()?.name());
        time.ok().map(Column::from)
    }

    /// Returns the column of the source that has a group key of the lower view.
    pub(crate) fn lower_key(&self, key: usize) -> Option<&FieldRef> {
        let at = self.history.as_ref().map_or(Some(key), |history| *history.keys.get(key)?)?;
        self.source_schema().fields().get(at)
    }

    pub(crate) fn source_schema(&self) -> &DFSchema {
        self.history.as_ref().map_or(&self.source.projected_schema, |own| own.rows.schema())
    }

    /// Returns the node that lies so many steps on the way to the source, and a key as an expression of its columns.
    pub(crate) fn key_at(&self, key: usize, depth: usize) -> Result<(&LogicalPlan, Expr)> {
        self.traced(self.node.group_expr[key].clone(), 0..depth)
    }

    /// The same for any expression, from the columns of the node at one depth to those at another.
    pub(crate) fn traced(&self, expr: Expr, depths: Range<usize>) -> Result<(&LogicalPlan, Expr)> {
        let above = self.path[..depths.start].iter();
        let node = above.fold(self.node.input.as_ref(), |node, at| node.inputs()[*at]);
        expr_below(node, expr, &self.path[depths])
    }

    /// Returns the input of the aggregation, with other rows of the same schema in the place of the source.
    ///
    /// # Errors
    /// None that is known.
    pub fn input_over(&self, source: LogicalPlan) -> Result<LogicalPlan> {
        replaced(LogicalPlan::clone(&self.node.input), &self.path, source)
    }

    /// Returns the aggregation of all rows that its table stores, also past the TTL.
    ///
    /// # Errors
    /// None that is known.
    pub fn with_hidden_rows(mut self) -> Result<Self> {
        if let Some(table) = TskvTable::of_scan(&self.source) {
            self.source.source = provider_as_source(Arc::new(table.with_hidden_rows()));
            self.node.input =
                Arc::new(self.input_over(LogicalPlan::TableScan(self.source.clone()))?);
        }
        Ok(self)
    }

    /// Returns the table or the view that is its source.
    pub fn source_id(&self) -> Option<TableId> {
        source_id(&self.source)
    }

    /// Returns the rows of the source within some times.
    ///
    /// # Errors
    /// The source is a view without windows.
    pub fn source_within(&self, times: TimeRange) -> Result<LogicalPlan> {
        let Some((time, column)) = self.time().zip(self.time_column()) else {
            return plan_err!("the source has no time");
        };
        let rows = match &self.history {
            Some(history) => history.rows.clone(),
            None => LogicalPlan::TableScan(self.source.clone()),
        };
        filtered(rows, window::within(&Expr::Column(column), time.data_type(), times))
    }

    /// Returns the plan of the view, with other rows of the same schema in the place of the aggregation.
    ///
    /// # Errors
    /// None that is known.
    pub fn replace_in(&self, view: LogicalPlan, rows: LogicalPlan) -> Result<LogicalPlan> {
        replaced(view, &self.place, rows)
    }
}

/// Returns the node at the end of a path, and an expression of a plan's columns as one of that node's.
pub(crate) fn expr_below<'a>(
    mut node: &'a LogicalPlan,
    mut expr: Expr,
    path: &[usize],
) -> Result<(&'a LogicalPlan, Expr)> {
    for at in path {
        let input = node.inputs()[*at];
        expr = with_columns(expr, &|column| match node {
            LogicalPlan::Projection(list) => {
                Ok(list.expr[list.schema.index_of_column(column)?].clone())
            }
            LogicalPlan::SubqueryAlias(alias) => {
                Ok(column_at(input, alias.schema.index_of_column(column)?))
            }
            _ if input.schema().has_column(column) => Ok(Expr::Column(column.clone())),
            _ => plan_err!("the key reads another table"),
        })?;
        node = input;
    }
    Ok((node, expr.unalias_nested().data))
}

pub(crate) fn source_id(scan: &TableScan) -> Option<TableId> {
    let table = TskvTable::of_scan(scan).map(|table| table.definition().id);
    table.or_else(|| Some(ViewRows::of_scan(scan)?.view.id))
}

/// Returns whether each row of a node comes from one row of an input, whatever the other rows of that input are.
pub(crate) fn is_row_wise(node: &LogicalPlan, input: usize) -> bool {
    let is_match = |part: &Expr| Ok(registry::has_role(part, Role::AsofMatch));
    match node {
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Unnest(_) => true,
        LogicalPlan::Sort(sort) => sort.fetch.is_none(),
        LogicalPlan::Join(Join { join_type: JoinType::Inner | JoinType::Left, .. })
            if input == 0 =>
        {
            true
        }
        LogicalPlan::Join(Join {
            join_type: JoinType::Inner | JoinType::Right, filter, ..
        }) => input == 1 && !filter.iter().any(|on| on.exists(is_match).unwrap_or(true)),
        _ => false,
    }
}

/// Returns a plan and the nodes below it, as far as some inputs lead.
pub(crate) fn nodes<'a>(
    plan: &'a LogicalPlan,
    follows: &dyn Fn(&LogicalPlan, usize) -> bool,
) -> Vec<(Path, &'a LogicalPlan)> {
    let (mut all, mut open) = (Vec::new(), vec![(Path::new(), plan)]);
    while let Some((path, node)) = open.pop() {
        let inputs = node.inputs().into_iter().enumerate().filter(|(at, _)| follows(node, *at));
        open.extend(inputs.rev().map(|(at, input)| ([path.as_slice(), &[at]].concat(), input)));
        all.push((path, node));
    }
    all
}

/// Returns all scans of a plan and of its subqueries.
pub(crate) fn scans(plan: &LogicalPlan) -> Result<Vec<TableScan>> {
    let mut all = Vec::new();
    plan.inspect_with_subqueries(&mut |node| {
        if let LogicalPlan::TableScan(scan) = node {
            all.push(scan.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(all)
}

pub(crate) fn replaced(
    plan: LogicalPlan,
    path: &[usize],
    node: LogicalPlan,
) -> Result<LogicalPlan> {
    let Some((next, rest)) = path.split_first() else { return Ok(node) };
    let nullable_count = |plan: &LogicalPlan| {
        plan.inputs()[*next].schema().fields().iter().filter(|field| field.is_nullable()).count()
    };
    let (mut node, mut inputs, before) = (Some(node), 0.., nullable_count(&plan));
    let plan = plan.map_children(|input| match node.take_if(|_| inputs.next() == Some(*next)) {
        Some(node) => replaced(input, rest, node).map(Transformed::yes),
        None => Ok(Transformed::no(input)),
    });
    // Even a count is NULL in the windows that were sealed before the view had it.
    match plan.data()? {
        plan if nullable_count(&plan) == before => Ok(plan),
        LogicalPlan::Union(all) => {
            Union::try_new_with_loose_types(all.inputs).map(LogicalPlan::Union)
        }
        plan => plan.recompute_schema(),
    }
}

pub(crate) fn with_columns(expr: Expr, meaning: &dyn Fn(&Column) -> Result<Expr>) -> Result<Expr> {
    expr.transform_up(|part| match &part {
        Expr::Column(column) => meaning(column).map(Transformed::yes),
        _ => Ok(Transformed::no(part)),
    })
    .data()
}

pub(crate) fn column_at(plan: &LogicalPlan, at: usize) -> Expr {
    Expr::Column(Column::from(plan.schema().qualified_field(at)))
}

pub(crate) fn filtered(plan: LogicalPlan, condition: Expr) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?))
}
