//! A partition in terms of its partitioned table: its condition, its query and its writes.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::{Location, TokenWithSpan};
use model::ordinary::OrdinaryTable;
use model::partitions::{BoundValue, Bounds};
use values::error::{Error, Result};

use crate::ast::{name_of, parts, quoted, table_as};
use crate::fragment::Fragment;
use crate::parser::fold;
use crate::simple_view::both;
use crate::statement::Statement;
use crate::visit::visit;

/// The rows of a partitioned table within some bounds.
pub struct BoundedRows<'a> {
    /// The schema and the name of the table.
    pub name: [&'a str; 2],
    pub definition: &'a OrdinaryTable,
    pub bounds: &'a Bounds,
}

impl BoundedRows<'_> {
    /// Returns `table WHERE condition`.
    pub fn source(&self) -> Fragment {
        Fragment::fill("{0} WHERE {1}", &[&Fragment::dotted(self.name), &self.condition(None)])
    }

    /// Returns their condition, with or without a name for the table.
    pub fn condition(&self, alias: Option<&str>) -> Fragment {
        let column = self.definition.partition_key().map(|column| column.name.as_str());
        let key = Fragment::dotted(alias.into_iter().chain(column));
        within(&key, self.bounds).unwrap_or_else(|| {
            let others = merged(self.definition);
            let others: Vec<_> = others.iter().filter_map(|one| within(&key, one)).collect();
            any_of(&others).clause("({0}) IS NOT TRUE")
        })
    }

    /// Turns an INSERT, UPDATE or DELETE of their partition into one of the table.
    ///
    /// # Errors
    /// 54001 if the condition is too large.
    pub fn rewrite(&self, partition: &str, mut statement: Statement) -> Result<Statement> {
        use ast::FromTable::{WithFromKeyword, WithoutKeyword};
        let table = ast::ObjectName::from(self.name.map(quoted).to_vec());
        let (target, selection) = match &mut statement {
            Statement::Insert(insert) => {
                let alias =
                    ast::TableAliasWithoutColumns { explicit: true, alias: quoted(partition) };
                insert.table_alias.get_or_insert(alias);
                insert.table = ast::TableObject::TableName(table);
                return Ok(statement);
            }
            Statement::Update(update) => {
                let update = update.as_mut();
                (Some(&mut update.table), &mut update.selection)
            }
            Statement::Delete(delete) => {
                let ast::Delete { from, selection, .. } = delete.as_mut();
                let (WithFromKeyword(from) | WithoutKeyword(from)) = from;
                (from.first_mut(), selection)
            }
            _ => return Err(Error::internal("a write was expected")),
        };
        let target = target.ok_or_else(|| Error::syntax("DELETE changes one table"))?;
        let alias = name_of(&target.relation).as_ref().map(fold).unwrap_or_default();
        target.relation = table_as(table, quoted(&alias));
        self.narrow(&alias, selection)?;
        Ok(statement)
    }

    /// Adds their condition to the WHERE of a statement in which their table has an alias.
    pub(crate) fn narrow(&self, alias: &str, selection: &mut Option<ast::Expr>) -> Result<()> {
        let query = self.condition(Some(alias)).clause("SELECT 1 WHERE {0}").query()?;
        let ast::SetExpr::Select(select) = *query.body else {
            return Err(Error::internal("a SELECT was expected"));
        };
        *selection = both(select.selection, selection.take());
        Ok(())
    }
}

/// Returns the condition of a range or a list.
fn within(key: &Fragment, bounds: &Bounds) -> Option<Fragment> {
    let literal = |value: &BoundValue| Fragment::text(&value.text);
    Some(match bounds {
        Bounds::Default => return None,
        Bounds::Range(None, None) => key.clause("{0} IS NOT NULL"),
        Bounds::Range(from, to) => {
            let from = from.iter().map(|from| Fragment::fill("{0} >= {1}", &[key, &literal(from)]));
            let to = to.iter().map(|to| Fragment::fill("{0} < {1}", &[key, &literal(to)]));
            Fragment::join(" AND ", from.chain(to))
        }
        Bounds::List(values) => {
            let list = Fragment::join(", ", values.iter().flatten().map(literal));
            let listed = values
                .iter()
                .any(Option::is_some)
                .then(|| Fragment::fill("{0} IN ({1})", &[key, &list]));
            let null = values.contains(&None).then(|| key.clause("{0} IS NULL"));
            Fragment::join(" OR ", listed.into_iter().chain(null))
        }
    })
}

/// Returns the bounds of all partitions, with lists and adjacent ranges joined.
fn merged(table: &OrdinaryTable) -> Vec<Bounds> {
    let bounded = table.partitions().iter().filter(|one| one.bounds != Bounds::Default);
    let mut all: Vec<_> = bounded.map(|one| one.bounds.clone()).collect();
    all.sort_by_cached_key(|one| match one {
        Bounds::Range(Some(from), _) => from.key.clone(),
        _ => Vec::new(),
    });
    all.dedup_by(|next, kept| {
        match (kept, next) {
            (Bounds::List(kept), Bounds::List(next)) => kept.append(next),
            (Bounds::Range(_, end), Bounds::Range(from, to)) if end == from => *end = to.take(),
            _ => return false,
        }
        true
    });
    all
}

/// Joins conditions by OR, as a balanced tree.
fn any_of(conditions: &[Fragment]) -> Fragment {
    match conditions {
        [] => Fragment::sql("false"),
        [only] => only.clone(),
        _ => {
            let (left, right) = conditions.split_at(conditions.len() / 2);
            Fragment::fill("({0}) OR ({1})", &[&any_of(left), &any_of(right)])
        }
    }
}

/// The syntax tree has no place for ONLY, so the span of the name after it ends where no text can.
const AFTER_ONLY: Location = Location { line: 0, column: 1 };

/// Notes that ONLY stood before a name.
pub(crate) fn mark_only(name: &mut TokenWithSpan) {
    name.span.end = AFTER_ONLY;
}

/// Returns whether ONLY stood before a token.
pub(crate) fn is_marked(name: &TokenWithSpan) -> bool {
    name.span.end == AFTER_ONLY
}

/// Returns whether ONLY stood before the first part of a name.
pub fn follows_only(name: &ast::Ident) -> bool {
    name.span.end == AFTER_ONLY
}

/// Returns the tables that a query or a change of rows names after ONLY.
pub fn named_after_only(statement: &Statement) -> Vec<Vec<String>> {
    statement.derived(|| find_names_after_only(statement)).0.clone()
}

fn find_names_after_only(statement: &Statement) -> NamesAfterOnly {
    let mut found = NamesAfterOnly(Vec::new());
    let ControlFlow::Continue(()) = match statement {
        Statement::Insert(insert) => visit(&**insert, &mut found),
        Statement::Update(update) => visit(&**update, &mut found),
        Statement::Delete(delete) => visit(&**delete, &mut found),
        Statement::Truncate(truncate) => {
            truncate.table_names.iter().for_each(|one| found.add(&one.name, one.only));
            ControlFlow::Continue(())
        }
        other => crate::locking::tree(other)
            .map_or(ControlFlow::Continue(()), |query| visit(query, &mut found)),
    };
    found
}

struct NamesAfterOnly(Vec<Vec<String>>);

impl NamesAfterOnly {
    fn add(&mut self, name: &ast::ObjectName, has_only: bool) {
        if has_only
            || name.0.first().and_then(ast::ObjectNamePart::as_ident).is_some_and(follows_only)
        {
            self.0.extend(parts(name));
        }
    }
}

impl ast::Visitor for NamesAfterOnly {
    type Break = Infallible;

    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<Infallible> {
        self.add(name, false);
        ControlFlow::Continue(())
    }
}
