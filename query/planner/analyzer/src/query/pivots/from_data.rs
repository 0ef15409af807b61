//! The values of `PIVOT (… IN (ANY))` and `PIVOT (… IN (query))`.
//!
//! The analyzer reads no rows. It plans the query of the values, and the session runs it and has
//! the statement analyzed again. The values then become a list like one that is written out.

use std::collections::HashSet;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{self, ExprWithAlias, PivotValueSource, Spanned};
use expressions::walk::{Walk, WalkPlan};
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use sql::ast::quoted;
use values::error::{Error, Result};

use crate::analyzer::Analyzer;
use crate::query::project;
use crate::scope::{Clause, outer_columns};
use crate::typed::Typed;

/// The most values that a PIVOT takes from the data.
const VALUES_MAX: usize = 1_000;

impl Analyzer<'_> {
    /// Returns the values for which a PIVOT of some rows has columns.
    pub(super) fn categories(
        &mut self,
        pivot: &ast::TableFactor,
        rows: &LogicalPlan,
        keys: &[ast::Expr],
        source: &PivotValueSource,
    ) -> Result<Vec<ExprWithAlias>> {
        self.level()?.clause = Clause::From;
        let query = match source {
            PivotValueSource::List(listed) => return Ok(listed.clone()),
            PivotValueSource::Any(order) if order.is_empty() => {
                let values = self.exprs(keys)?;
                self.query_of_values(rows.clone(), &values, Order::ByValue)?
            }
            PivotValueSource::Any(_) => {
                return Err(Error::unsupported("ANY with ORDER BY in PIVOT")
                    .hint("write IN (SELECT DISTINCT … ORDER BY …)"));
            }
            PivotValueSource::Subquery(query) => {
                let order = if query.order_by.is_some() { Order::AsGiven } else { Order::ByValue };
                let rows = self.query(query)?;
                let values = rows.values();
                self.query_of_values(rows.plan, &values, order)?
            }
        };
        if query.schema().fields().len() != keys.len() {
            return Err(Error::syntax("PIVOT needs one value for each column behind FOR"));
        }
        check_independent(&query)?;
        self.is_specific = true;
        self.restrictions.check_uses()?;
        let query = self.restrictions.with_barriers(query)?;
        let place = keys.first().map(Spanned::span);
        let mut values = self.catalog.pivot_values(format!("{place:?} {pivot}"), query)?;
        if values.len() > VALUES_MAX {
            let message = format!("PIVOT can take at most {VALUES_MAX} values from the data");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message)
                .hint("choose some with IN (SELECT … LIMIT …), or use jsonb_object_agg"));
        }
        let mut seen = HashSet::new();
        values.retain(|row| seen.insert(row.clone()));
        Ok(values.into_iter().map(category).collect())
    }

    /// Returns a query of some values of some rows as strings. It has one row more than are allowed.
    fn query_of_values(
        &mut self,
        rows: LogicalPlan,
        values: &[Typed],
        order: Order,
    ) -> Result<LogicalPlan> {
        let rows = project(rows, values.iter().map(|value| ("?pivot?", value.expr.clone())))?;
        let columns = Vec::from_iter(rows.schema().columns().into_iter().map(Expr::Column));
        let mut query = LogicalPlanBuilder::from(rows);
        if matches!(order, Order::ByValue) {
            let sorts = columns.iter().map(|column| column.clone().sort(true, false));
            query = query.aggregate(columns.clone(), Vec::<Expr>::new())?.sort(sorts)?;
        }
        let mut strings = Vec::new();
        for (column, value) in columns.into_iter().zip(values) {
            strings.push(("?string?", self.text_of(Typed::new(column, value.ty.clone()))?.expr));
        }
        project(query.limit(0, Some(VALUES_MAX + 1))?.build()?, strings)
    }
}

/// The order of the new columns.
#[derive(Clone, Copy)]
enum Order {
    ByValue,
    AsGiven,
}

/// Refuses a query that cannot run before its statement does.
fn check_independent(query: &LogicalPlan) -> Result<()> {
    let needs_statement = |part: &Expr| {
        Ok(match part {
            Expr::ScalarFunction(call) => call.func.as_async().is_some(),
            other => matches!(other, Expr::Placeholder(_)),
        })
    };
    let mut is_dependent = !outer_columns(query)?.is_empty();
    query.inspect_with_subqueries(&mut |node| {
        for expr in node.expressions() {
            is_dependent |= expr.exists(needs_statement)?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if is_dependent {
        let what = "taking the values of PIVOT from a query with parameters, outer columns or a user's function";
        return Err(Error::unsupported(what).hint("write IN (SELECT DISTINCT …) without these"));
    }
    Ok(())
}

/// Returns the entry of a list for some values. Their strings get the types of the keys.
fn category(values: Vec<Option<String>>) -> ExprWithAlias {
    let label = |value: &Option<String>| match value.as_deref() {
        None => "NULL".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some(string) => string.to_owned(),
    };
    let name = Vec::from_iter(values.iter().map(label)).join("_");
    let literal = |value: Option<String>| {
        ast::Expr::value(value.map_or(ast::Value::Null, ast::Value::SingleQuotedString))
    };
    let expr = ast::Expr::Tuple(values.into_iter().map(literal).collect());
    ExprWithAlias { expr, alias: Some(quoted(&name)) }
}
