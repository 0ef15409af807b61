//! The tables that a statement names. What WITH names is none: a query's own names are seen in its body, and
//! in each of its common table expressions those before it; with RECURSIVE all of them.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use values::error::{Error, Result};

use crate::ast::parts;
use crate::parser::fold;
use crate::visit::{SyntaxNode, visit, visit_mut};

/// The most relations a query reads, its views and WITH names written out.
pub const RELATIONS_MAX: usize = 1_024;

/// Returns the error of a query that reads more than [`RELATIONS_MAX`].
pub fn too_many_relations() -> Error {
    let message = format!("the query reads more than {RELATIONS_MAX} relations");
    let hint = "each mention of a view or a WITH name counts what it reads: keep its rows in a temporary table";
    Error::new("54001", message).hint(hint)
}

/// Visits the tables that are named in FROM, with the parts of their names. One may be replaced: what takes
/// its place is not visited.
///
/// # Errors
/// The first that `visit` gives.
pub fn each_table<T: SyntaxNode>(
    node: &mut T,
    visit: impl FnMut(&[String], &mut ast::TableFactor) -> Result<()>,
) -> Result<()> {
    match visit_mut(node, &mut Tables { scopes: Vec::new(), visit, visits_promql: false }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Visits all that belongs to a database: the tables, as [`each_table`] does, and the calls of `promql()`.
///
/// # Errors
/// The first that `visit` gives.
pub fn each_source<T: SyntaxNode>(
    node: &mut T,
    visit: impl FnMut(&[String], &mut ast::TableFactor) -> Result<()>,
) -> Result<()> {
    match visit_mut(node, &mut Tables { scopes: Vec::new(), visit, visits_promql: true }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Tables<F> {
    /// The queries around the place that the walk is at.
    scopes: Vec<Scope>,
    visit: F,
    visits_promql: bool,
}

struct Scope {
    names: Vec<String>,
    recursive: bool,
    /// How many of its common table expressions were left: they are walked before its body.
    left: usize,
    /// Whether it is a common table expression of the query around it.
    is_cte: bool,
}

impl<F> Tables<F> {
    fn enter(&mut self, query: &ast::Query) {
        let is_cte = self.scopes.last().is_some_and(|around| around.left < around.names.len());
        let with = query.with.as_ref();
        let names = with.iter().flat_map(|with| &with.cte_tables);
        self.scopes.push(Scope {
            names: names.map(|cte| fold(&cte.alias.name)).collect(),
            recursive: with.is_some_and(|with| with.recursive),
            left: 0,
            is_cte,
        });
    }

    fn leave(&mut self) {
        if self.scopes.pop().is_some_and(|left| left.is_cte)
            && let Some(around) = self.scopes.last_mut()
        {
            around.left += 1;
        }
    }

    /// Returns whether a name without a schema means what WITH names.
    fn hide(&self, name: &str) -> bool {
        self.scopes.iter().any(|scope| {
            let seen = if scope.recursive { scope.names.len() } else { scope.left };
            scope.names.iter().take(seen).any(|one| one == name)
        })
    }
}

impl<F: FnMut(&[String], &mut ast::TableFactor) -> Result<()>> VisitorMut for Tables<F> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        self.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.leave();
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        let ast::TableFactor::Table { name, args, .. } = factor else {
            return ControlFlow::Continue(());
        };
        let (is_call, last) = (args.is_some(), name.0.last().and_then(|part| part.as_ident()));
        if is_call && !(self.visits_promql && last.is_some_and(|last| fold(last) == "promql")) {
            return ControlFlow::Continue(());
        }
        let visited = parts(name).and_then(|name| match name.as_slice() {
            [one] if !is_call && self.hide(one) => Ok(()),
            name => (self.visit)(name, factor),
        });
        match visited {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}

/// Returns the names of the tables and views that the definition of a view reads; none if it cannot be read.
pub fn tables_of(definition: &str) -> Vec<Vec<String>> {
    let Ok(Some(crate::statement::Statement::Query(query))) = crate::parser::parse_one(definition)
    else {
        return Vec::new();
    };
    let datafusion::sql::parser::Statement::Statement(mut query) = query.into_inner() else {
        return Vec::new();
    };
    let mut read = Vec::new();
    let walked = each_table(query.as_mut(), |name, _| {
        read.push(name.to_vec());
        Ok(())
    });
    walked.map_or_else(|_| Vec::new(), |()| read)
}

/// Calls a function with each name that a query reads, also with those of its WITH queries.
pub fn each_name(query: &ast::Query, found: &mut dyn FnMut(&[String])) {
    let ControlFlow::Continue(()) = visit(query, &mut Names(found));
}

struct Names<'a>(&'a mut dyn FnMut(&[String]));

impl ast::Visitor for Names<'_> {
    type Break = std::convert::Infallible;

    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<Self::Break> {
        parts(name).iter().for_each(|name| self.0(name));
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use datafusion::sql::sqlparser::parser::Parser;

    use super::*;
    use crate::dialect::DIALECT;

    #[test]
    fn a_name_is_hidden_where_with_names_it_and_nowhere_else() {
        let cases = [
            ("WITH t AS (SELECT 1 FROM t) SELECT 1 FROM t, u", vec!["t", "u"]),
            ("WITH RECURSIVE t AS (SELECT 1 FROM t) SELECT 1 FROM t", vec![]),
            ("WITH a AS (SELECT 1 FROM b), b AS (SELECT 1 FROM a) SELECT 1 FROM b", vec!["b"]),
            ("SELECT 1 FROM t WHERE x IN (WITH t AS (SELECT 1) SELECT 1 FROM t)", vec!["t"]),
            ("WITH a AS (WITH c AS (SELECT 1) SELECT 1 FROM c) SELECT 1 FROM c, a", vec!["c"]),
        ];
        for (text, wanted) in cases {
            let parser = Parser::new(&DIALECT);
            let mut query = parser.try_with_sql(text).unwrap().parse_query().unwrap();
            let mut found = Vec::new();
            each_table(&mut query, |name, _| {
                found.push(name.join("."));
                Ok(())
            })
            .unwrap();
            assert_eq!(found, wanted, "{text}");
        }
    }
}
