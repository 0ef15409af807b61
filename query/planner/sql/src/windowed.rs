//! The query of a materialized view that has a *history*: final rows of its past windows.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast;
use model::TableSchema;
use values::error::Result;

use crate::ast::quoted;
use crate::fragment::Fragment;
use crate::relations::each_table;
use crate::visit::visit;

/// Stops at a clause that leaves groups out.
struct Having;

impl ast::Visitor for Having {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        match query.body.as_select().and_then(|select| select.having.as_ref()) {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    }
}

/// Returns whether a view computes the windows before the first one of its history. After HAVING,
/// such a window may have had rows, so late ones would give a part of it.
pub fn takes_backfill(query: &ast::Query) -> bool {
    visit(query, &mut Having).is_continue()
}

/// Returns the rows of a history that ends at some time, and those of a query for the other windows.
///
/// # Errors
/// 54000 for a query that is too large.
pub fn after_stored(
    query: Box<ast::Query>,
    columns: &[String],
    database: &str,
    history: &TableSchema,
    until: &str,
) -> Result<Box<ast::Query>> {
    let stored = Fragment::dotted([database, history.name.as_str()]);
    let is_computed = match takes_backfill(&query) {
        true => "{0} >= {1} OR {0} < (SELECT min({0}) FROM {2})",
        false => "{0} >= {1}",
    };
    let is_computed = Fragment::fill(
        is_computed,
        &[&Fragment::name(history.time_name()), &Fragment::text(until), &stored],
    );
    // CREATE OR REPLACE adds columns at the end.
    let kept = columns.iter().enumerate().map(|(at, name)| {
        Fragment::name(name).clause(if at < history.columns.len() { "{0}" } else { "NULL AS {0}" })
    });
    let parts = [&Fragment::join(", ", kept), &stored, &Fragment::names(columns), &is_computed];
    let both = "SELECT {0} FROM {1} UNION ALL SELECT {2} FROM later WHERE {3}";
    let mut both = Fragment::fill(both, &parts).query()?;
    let column = |name: &String| ast::TableAliasColumnDef { name: quoted(name), data_type: None };
    let (name, columns) = (quoted("later"), columns.iter().map(column).collect());
    let alias = Some(ast::TableAlias { explicit: true, name, columns, at: None });
    let mut later =
        Some(ast::TableFactor::Derived { lateral: false, subquery: query, alias, sample: None });
    each_table(both.as_mut(), |name, factor| {
        if let Some(later) = later.take_if(|_| name.len() == 1) {
            *factor = later;
        }
        Ok(())
    })?;
    Ok(both)
}
