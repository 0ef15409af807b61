//! A query that reads one sorted subquery, view or WITH query gets its rows in that order, as in PostgreSQL.
//!
//! The planner drops the ORDER BY of a relation unless it has a limit. `OFFSET 0` is one, and the optimizer removes it later.
//! `expressions::rules::ordered_inputs` removes the sorts that the query above has no use for.

use datafusion::sql::sqlparser::ast;

use crate::column_names::each_select;
use crate::desugar::number;

/// Keeps the order of the relations that a query reads.
pub(super) fn keep_orders(query: &mut ast::Query) {
    for named in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
        keep_order(&mut named.query);
    }
    each_select(&mut query.body, &mut |select| {
        if let [only] = select.from.as_mut_slice()
            && only.joins.is_empty()
            && let ast::TableFactor::Derived { subquery, .. } = &mut only.relation
        {
            keep_order(subquery);
        }
    });
}

fn keep_order(query: &mut ast::Query) {
    if query.order_by.is_some() && query.limit_clause.is_none() {
        let offset = Some(ast::Offset { value: number(0), rows: ast::OffsetRows::None });
        query.limit_clause =
            Some(ast::LimitClause::LimitOffset { limit: None, offset, limit_by: Vec::new() });
    }
}
