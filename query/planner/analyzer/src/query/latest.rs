//! LATEST ON keeps the newest row for each combination of its keys. Its names mean columns of FROM, or else items.
//!
//! | the SELECT has | the clause chooses among |
//! |---|---|
//! | no aggregation | the rows after WHERE, the window functions and QUALIFY |
//! | GROUP BY before the clause, whose keys or items the names are | the groups |
//! | any other aggregation | the rows after WHERE, before they are aggregated |

use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use datafusion::sql::sqlparser::ast;
use expressions::walk::Walk;
use model::sqlstate::GROUPING_ERROR;
use sql::parser::latest_on::LatestOn;
use values::error::{Error, Result};

use super::groups::{Groups, is_aggregate};
use super::list::Item;
use super::order::{SortKey, Sorting, named_item};
use super::select::Block;
use crate::analyzer::Analyzer;
use crate::calls::sets::has_set;
use crate::errors::{Located, refuse};
use crate::scope::{Clause, means};
use crate::typed::Typed;

const CLAUSE: &str = "LATEST ON";

/// Returns the keys of ORDER BY without the qualifier `latest`, which may stand before the items.
pub(super) fn without_qualifier(order: &[ast::OrderByExpr]) -> Vec<ast::OrderByExpr> {
    let mut order = order.to_vec();
    for key in &mut order {
        if let ast::Expr::CompoundIdentifier(names) = &key.expr
            && let [qualifier, name] = names.as_slice()
            && means(qualifier)("latest")
        {
            key.expr = ast::Expr::Identifier(name.clone());
        }
    }
    order
}

impl Analyzer<'_> {
    /// Keeps the newest rows of a plan if they are aggregated. Otherwise it leaves the keys and the time in the block.
    pub(super) fn latest_on(
        &mut self,
        plan: LogicalPlan,
        clause: &LatestOn<'_>,
        groups: Option<&Groups>,
        block: &mut Block<'_>,
    ) -> Result<LogicalPlan> {
        self.level()?.clause = Clause::OrderBy;
        let (mut of_rows, mut of_groups) = (Vec::new(), Vec::new());
        for name in clause.keys.iter().copied().chain([clause.time]) {
            let item = || listed(&block.items, name);
            let value = match self.expr(name) {
                Ok(value) => value,
                Err(error) => item().ok_or(error)?,
            };
            refuse(&[(has_set(&value.expr), "LATEST ON of a set-returning function")])?;
            let is_key = groups.is_some_and(|groups| groups.has_key(&value.expr));
            of_groups.push(if is_key { Some(value.clone()) } else { item() });
            of_rows.push(value);
        }
        let is_grouped = groups.is_some() && !clause.is_before_groups;
        if let (true, Some(values)) = (is_grouped, of_groups.into_iter().collect()) {
            block.latest = values;
        } else if groups.is_none() && !self.aggregates(block)? {
            block.latest = of_rows;
        } else {
            let is_later =
                |part: &Expr| Ok(is_aggregate(part) || matches!(part, Expr::WindowFunction(_)));
            if of_rows.iter().any(|value| value.expr.exists(is_later).unwrap_or(true)) {
                let message = "LATEST ON names both an aggregate or a window function and a column that is not grouped";
                let error = Error::new(GROUPING_ERROR, message);
                return Err(error.hint("choose the newest rows in a subquery")).at(clause.time);
            }
            return self.newest(plan, of_rows);
        }
        Ok(plan)
    }

    /// Keeps the newest rows by some values, which are the keys and then the time. Without any it keeps all.
    pub(super) fn newest(
        &mut self,
        plan: LogicalPlan,
        mut keys: Vec<Typed>,
    ) -> Result<LogicalPlan> {
        let Some(time) = keys.pop() else { return Ok(plan) };
        let sorting = |value, is_ascending, has_nulls_first| Sorting {
            key: SortKey { value, is_ascending, has_nulls_first },
            item: None,
        };
        let distinct_on: Vec<_> = keys.into_iter().map(|key| sorting(key, true, false)).collect();
        // A row without a time is not the newest. Where there is none, this is the order that indexes have.
        let has_nulls_first = !time.expr.nullable(plan.schema())?;
        let order = distinct_on.iter().cloned().chain([sorting(time, false, has_nulls_first)]);
        self.first_of_each(plan, Block { order: order.collect(), distinct_on, ..Block::default() })
    }
}

/// Returns the item of the select list that has a name.
fn listed(items: &[Item<'_>], name: &ast::Expr) -> Option<Typed> {
    named_item(items, name, CLAUSE).ok().flatten().map(|at| items[at].value.clone())
}
