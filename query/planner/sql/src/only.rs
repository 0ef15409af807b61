//! Rewrites a statement so that it finds no rows in some of the tables that it names after ONLY.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast;
use values::error::{Error, Result};

use crate::ast::{of_query, parts, quoted};
use crate::fragment::Fragment;
use crate::partitions::follows_only;
use crate::simple_view::both;
use crate::statement::Statement;
use crate::visit::visit_mut;

/// Replaces such tables by empty subqueries.
struct Emptied<'a>(&'a [Vec<String>]);

/// Returns a query or a change of rows that finds none in the tables of these names, where they follow ONLY.
///
/// # Errors
/// None that is known.
pub fn without_rows(statement: &Statement, names: &[Vec<String>]) -> Result<Statement> {
    use ast::FromTable::{WithFromKeyword, WithoutKeyword};
    let (mut statement, mut emptied) = (statement.clone(), Emptied(names));
    let walked = match &mut statement {
        Statement::Insert(insert) => visit_mut(insert, &mut emptied),
        Statement::Update(update) => {
            let update = update.as_mut();
            emptied.spare(&mut update.table.relation, &mut update.selection);
            visit_mut(update, &mut emptied)
        }
        Statement::Delete(delete) => {
            let delete = delete.as_mut();
            let (WithFromKeyword(from) | WithoutKeyword(from)) = &mut delete.from;
            if let Some(target) = from.first_mut() {
                emptied.spare(&mut target.relation, &mut delete.selection);
            }
            visit_mut(delete, &mut emptied)
        }
        other => {
            let Some(mut query) = crate::locking::tree(other).cloned() else {
                return Ok(statement);
            };
            let walked = visit_mut(&mut query, &mut emptied);
            *other = of_query(Box::new(query));
            walked
        }
    };
    walked.break_value().map_or(Ok(statement), Err)
}

impl Emptied<'_> {
    fn name_of(&self, relation: &ast::TableFactor) -> Option<Vec<String>> {
        let ast::TableFactor::Table { name, args: None, .. } = relation else { return None };
        name.0.first()?.as_ident().filter(|first| follows_only(first))?;
        parts(name).ok().filter(|name| self.0.contains(name))
    }

    /// Keeps a change from finding rows in its target, which has to stay a table.
    fn spare(&self, target: &mut ast::TableFactor, selection: &mut Option<ast::Expr>) {
        if let Some(path) = self.name_of(target)
            && let ast::TableFactor::Table { name, .. } = target
        {
            *name = path.iter().map(|part| quoted(part)).collect::<Vec<_>>().into();
            *selection = both(Some(ast::Expr::value(ast::Value::Boolean(false))), selection.take());
        }
    }

    fn replace(&self, relation: &mut ast::TableFactor) -> Result<()> {
        let Some(path) = self.name_of(relation) else { return Ok(()) };
        let names = [&Fragment::dotted(&path), &Fragment::dotted(path.last())];
        let query = Fragment::fill("SELECT 1 FROM (SELECT * FROM {0} WHERE false) AS {1}", &names);
        let from = query.query()?.body.as_select().and_then(|select| select.from.first().cloned());
        let mut empty = from.ok_or_else(|| Error::internal("a SELECT was expected"))?.relation;
        if let ast::TableFactor::Table { alias: Some(written), .. } = relation
            && let ast::TableFactor::Derived { alias, .. } = &mut empty
        {
            *alias = Some(written.clone());
        }
        *relation = empty;
        Ok(())
    }
}

impl ast::VisitorMut for Emptied<'_> {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, relation: &mut ast::TableFactor) -> ControlFlow<Error> {
        self.replace(relation).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}
