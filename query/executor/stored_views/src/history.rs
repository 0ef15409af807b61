//! A lower view that has a *history*, as the source of another view.
//!
//! Its plan is the union of the history's final rows and of the windows that it computes. Final rows
//! are not those of its aggregation, so the view on top takes the whole union as its source.

use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use execution::table::TskvTable;

use crate::aggregation::{column_at, expr_below, is_row_wise, nodes};
use crate::rows::ViewRows;

/// All rows of such a view.
#[derive(Clone, Debug)]
pub(crate) struct WithHistory {
    /// The union.
    pub(crate) rows: LogicalPlan,
    /// The history.
    pub(crate) table: TskvTable,
    /// For each group key of the view, the column of the union that has it.
    pub(crate) keys: Vec<Option<usize>>,
}

impl WithHistory {
    /// Recognizes such a union. Returns it with the scan of the view's aggregation.
    pub(crate) fn of(plan: &LogicalPlan) -> Option<(Self, &TableScan)> {
        let LogicalPlan::Union(both) = plan else { return None };
        let [stored, computed] = both.inputs.as_slice() else { return None };
        let (table, _, stored_names) = origins(stored, TskvTable::of_scan)?;
        let (lower, scan, names) = origins(computed, ViewRows::of_scan)?;
        let fields = lower.schema.fields().iter().take(lower.aggregation.node.group_expr.len());
        let keys: Vec<_> = fields
            .map(|key| names.iter().position(|name| name.as_ref() == Some(key.name())))
            .collect();
        let time = (*keys.get(lower.aggregation.window.as_ref()?.key)?)?;
        let own = table.definition();
        let fits = own.database == lower.view.database
            && own.name == lower.view.history_name()
            && stored_names.get(time)?.as_deref() == Some(own.time_name());
        fits.then(|| (Self { rows: plan.clone(), table, keys }, scan))
    }
}

/// Finds a table that gives a plan its rows. Returns it with its scan, and for each column of the
/// plan the column of the table whose values it has.
fn origins<T>(
    plan: &LogicalPlan,
    table_of: fn(&TableScan) -> Option<T>,
) -> Option<(T, &TableScan, Vec<Option<String>>)> {
    nodes(plan, &is_row_wise).into_iter().find_map(|(path, node)| {
        let LogicalPlan::TableScan(scan) = node else { return None };
        let origin = |at: usize| {
            let mut expr = expr_below(plan, column_at(plan, at), &path).ok()?.1;
            while let Expr::Cast(cast) = expr {
                expr = *cast.expr;
            }
            Some(expr.try_as_col()?.name.clone())
        };
        Some((table_of(scan)?, scan, (0..plan.schema().fields().len()).map(origin).collect()))
    })
}
