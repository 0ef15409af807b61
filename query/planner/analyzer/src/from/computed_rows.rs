//! LATERAL items that read no table: `LATERAL (SELECT a + b AS c)` and `LATERAL (VALUES ('a', a), ('b', b))`. They
//! become `unnest` of arrays of their cells, so that no query runs for each row. A single row does too: the optimizer
//! would move a condition on a plain column ahead of those that keep it from failing, such as `x <> 0` before `1 / x`.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::expr::Unnest;
use datafusion::logical_expr::{Expr, LogicalPlan};
use expressions::walk::Walk;
use values::error::Result;

use crate::analyzer::Analyzer;
use crate::query::extended;
use crate::query::literal_rows::needs_query;
use crate::query::set_returning::{expand, may_have_key};
use crate::scope::outer_columns;
use crate::typed::Typed;

/// Returns the expressions of each row, if a plan is no more than these.
fn rows_of(plan: &LogicalPlan) -> Option<Vec<&[Expr]>> {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => rows_of(&alias.input),
        LogicalPlan::Values(list) => Some(list.values.iter().map(Vec::as_slice).collect()),
        LogicalPlan::Projection(list) => {
            matches!(list.input.as_ref(), LogicalPlan::EmptyRelation(none) if none.produce_one_row)
                .then(|| vec![list.expr.as_slice()])
        }
        _ => None,
    }
}

/// Returns an expression that reads as columns what it read as outer references.
fn inlined(expr: &Expr) -> Result<Expr> {
    let inline = |part| match part {
        Expr::OuterReferenceColumn(_, column) => Ok(Transformed::yes(Expr::Column(column))),
        other => Ok(Transformed::no(other)),
    };
    Ok(expr.clone().unalias().transform_up(inline).data()?)
}

impl Analyzer<'_> {
    /// Returns the rows of `left`, each with the rows that `right` computes of it; `None` if `right` is no such item.
    pub(super) fn with_computed_rows(
        &mut self,
        left: &LogicalPlan,
        right: &LogicalPlan,
    ) -> Result<Option<LogicalPlan>> {
        let Some(rows) = rows_of(right) else { return Ok(None) };
        let outer = outer_columns(right)?;
        if outer.is_empty()
            || !outer.iter().all(|column| left.schema().has_column(column))
            || rows.iter().copied().flatten().any(|cell| cell.is_volatile() || needs_query(cell))
            // What hides a key from the optimizer would also keep conditions from reaching its index.
            || may_have_key(left)?
        {
            return Ok(None);
        }
        let mut columns = Vec::new();
        for (at, field) in right.schema().fields().iter().enumerate() {
            let cells = rows.iter().map(|row| inlined(&row[at])).collect::<Result<_>>()?;
            let Some(column) = self.column_of(cells, field.data_type()) else { return Ok(None) };
            columns.push(column);
        }
        let plan = expand(self, left.clone(), columns.iter_mut().collect())?;
        let named = columns.into_iter().zip(right.schema().columns());
        extended(plan, named.map(|(expr, name)| expr.alias_qualified(name.relation, name.name)))
            .map(Some)
    }

    /// Returns the set of the cells of a column, if an array keeps their form.
    fn column_of(&self, cells: Vec<Expr>, form: &DataType) -> Option<Expr> {
        let cells = cells.into_iter().map(|cell| Typed::of_form(cell, form.clone())).collect();
        let array = self.implementation("make_array", cells).ok()?;
        (!form.is_nested() && !form.is_null() && array.ty.element().form == *form)
            .then(|| Expr::Unnest(Unnest::new(array.expr)))
    }
}
