//! Marks the WITH queries that call a volatile function, so that `execution::apply` can run each once for all readers.
//!
//! `WITH t AS (query)` becomes `WITH t AS (SELECT * FROM (query) AS "?once?1")`.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use expressions::rules::random_once::ONCE_PREFIX;

use crate::ast::{table_as, template};
use crate::desugar::derived;
use crate::parser::fold;
use crate::visit::{visit_expressions, visit_mut};

/// Stands in the place of the keyword of a WITH clause that is one of several copies.
const COPY: Token = Token::Eq;

/// Marks the volatile WITH queries of a rewritten query. `is_volatile` knows functions by their names.
pub fn mark(query: &mut DfStatement, is_volatile: &dyn Fn(&str) -> bool) {
    match query {
        DfStatement::Statement(statement) => {
            let mut marker = Marker { is_volatile, count: 0, copied: HashMap::new() };
            let walked = visit_mut(statement.as_mut(), &mut marker);
            debug_assert!(walked.is_continue(), "nothing stops the walk");
        }
        DfStatement::Explain(explain) => mark(&mut explain.statement, is_volatile),
        _ => {}
    }
}

/// Returns a copy of the WITH clause before an UPDATE or DELETE. The copies of a query in it count as one query.
pub(crate) fn copy_of(with: &ast::With) -> ast::With {
    ast::With { with_token: AttachedToken(TokenWithSpan::wrap(COPY)), ..with.clone() }
}

struct Marker<'a> {
    is_volatile: &'a dyn Fn(&str) -> bool,
    count: usize,
    /// The numbers of copied queries, by their names.
    copied: HashMap<String, usize>,
}

/// Returns whether a query or an expression calls a volatile function.
pub(super) fn calls_volatile(part: &impl ast::Visit, is_volatile: &dyn Fn(&str) -> bool) -> bool {
    let is_call = |expr: &ast::Expr| {
        let ast::Expr::Function(function) = expr else { return false };
        let name = function.name.0.last().and_then(|part| part.as_ident());
        name.is_some_and(|name| is_volatile(&fold(name)))
    };
    let found = |expr: &ast::Expr| match is_call(expr) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    visit_expressions(part, found).is_break()
}

impl VisitorMut for Marker<'_> {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let Some(with) = &mut query.with else { return ControlFlow::Continue(()) };
        for named in &mut with.cte_tables {
            if !calls_volatile(named.query.as_ref(), self.is_volatile) {
                continue;
            }
            self.count += 1;
            let number = match with.with_token.0.token == COPY {
                true => *self.copied.entry(fold(&named.alias.name)).or_insert(self.count),
                false => self.count,
            };
            let inner = if with.recursive { recursion_of(named) } else { (*named.query).clone() };
            *named.query = all_of(derived(inner, &format!("{ONCE_PREFIX}{number}")).relation);
            if with.recursive {
                named.alias.columns.clear();
            }
        }
        ControlFlow::Continue(())
    }
}

/// Returns the rows of a query that may read itself, in a query that does not.
fn recursion_of(named: &ast::Cte) -> ast::Query {
    let name = &named.alias.name;
    let (with_token, cte_tables) = (AttachedToken::empty(), vec![named.clone()]);
    let with = Some(ast::With { with_token, recursive: true, cte_tables });
    ast::Query { with, ..all_of(table_as(vec![name.clone()].into(), name.clone())) }
}

pub(super) fn all_of(relation: ast::TableFactor) -> ast::Query {
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.projection = vec![ast::SelectItem::Wildcard(Default::default())];
        select.from = vec![ast::TableWithJoins { relation, joins: Vec::new() }];
    }
    query
}
