//! SEARCH and CYCLE: both terms of a recursive query get the columns that these clauses stand for.

use std::ops::ControlFlow;

use crate::ast::{name_of, parts, quoted, template};
use crate::fragment::Fragment;
use crate::parser::fold;
use crate::parser::traversals::{BREADTH, CYCLE, DEPTH};
use crate::visit::visit_mut;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, SetExpr, TableFactor};
use values::error::{Error, Result};

/// A column in the first term and in a step. `{0}` is the row of the keys, and `{1}` the clause's
/// last column in the step before. `$1` marks a cycle, and `$2` any other row.
type Formulas = [&'static str; 2];
const PATH: Formulas = ["ARRAY[ROW({0})]", "array_cat({1}, ARRAY[ROW({0})])"];
const LEVEL: Formulas = ["ROW(0::bigint, {0})", "ROW(({1}).f1 + 1, {0})"];
const MARK: Formulas =
    ["$2", "CASE WHEN array_position({1}, ROW({0})) IS NULL THEN $2 ELSE $1 END"];

/// A query with SEARCH or CYCLE.
pub struct Traversal<'q> {
    /// Each as [`crate::parser::traversals`] spells it.
    pub clauses: &'q [ast::Cte],
    pub query: &'q ast::Query,
}

impl<'q> Traversal<'q> {
    /// Returns `None` for a query without such clauses.
    pub fn of(written: &'q ast::Query) -> Option<Self> {
        let (clauses, SetExpr::Query(query)) =
            (&written.with.as_ref()?.cte_tables, written.body.as_ref())
        else {
            return None;
        };
        clauses
            .iter()
            .all(|one| [DEPTH, BREADTH, CYCLE].contains(&one.alias.name.value.as_str()))
            .then_some(Self { clauses, query })
    }

    /// Returns the term that names the columns.
    ///
    /// # Errors
    /// 42601 without a UNION.
    pub fn first_term(&self) -> Result<ast::Query> {
        let SetExpr::SetOperation { left, .. } = self.query.body.as_ref() else {
            return Err(not_recursive());
        };
        Ok(ast::Query { with: self.query.with.clone(), body: left.clone(), ..template() })
    }

    /// Returns the plain recursive query, given its name and those of its columns.
    ///
    /// # Errors
    /// 42601 for columns that are missing or taken.
    pub fn expanded(&self, name: &str, columns: &[String]) -> Result<ast::Query> {
        let (mut lists, mut added) = ([(); 2].map(|()| vec![Fragment::names(columns)]), Vec::new());
        let (mut condition, mut marks) = (Fragment::default(), Vec::new());
        for clause in self.clauses {
            let kind = clause.alias.name.value.as_str();
            let formulas: &[Formulas] = match kind {
                DEPTH => &[PATH],
                BREADTH => &[LEVEL],
                _ => &[MARK, PATH],
            };
            let names: Vec<_> = clause.alias.columns.iter().map(|one| fold(&one.name)).collect();
            let (keys, own) = names.split_at(names.len().saturating_sub(formulas.len()));
            if let Some(key) = keys.iter().find(|key| !columns.contains(key)) {
                return Err(Error::syntax(format!(
                    "column \"{key}\" is not in the WITH query's column list"
                )));
            }
            let (keys, last) = (Fragment::names(keys), Fragment::names(own.last()));
            for (column, formulas) in own.iter().zip(formulas) {
                if columns.contains(column) || added.contains(column) {
                    return Err(Error::syntax(format!(
                        "the WITH query has a column \"{column}\" already"
                    )));
                }
                added.push(column.clone());
                for (list, formula) in lists.iter_mut().zip(*formulas) {
                    list.push(Fragment::fill(
                        "{0} AS {1}",
                        &[&Fragment::fill(formula, &[&keys, &last]), &Fragment::name(column)],
                    ));
                }
            }
            if let (CYCLE, SetExpr::Values(values)) = (kind, clause.query.body.as_ref()) {
                condition = Fragment::names(own.first()).clause("WHERE {0} <> $1");
                marks.extend(values.rows.iter().flat_map(|row| row.content.clone()));
            }
        }
        let (mut query, [first, next]) =
            (self.query.clone(), lists.map(|list| Fragment::join(", ", list)));
        let SetExpr::SetOperation { left, right, .. } = query.body.as_mut() else {
            return Err(not_recursive());
        };
        carry(right, name, &added)?;
        enclose(left, [&first, &Fragment::names(columns), &Fragment::default()], &marks)?;
        enclose(right, [&next, &Fragment::names(added.iter().chain(columns)), &condition], &marks)?;
        Ok(query)
    }
}

fn not_recursive() -> Error {
    Error::syntax("SEARCH and CYCLE need a UNION whose second SELECT reads the query in its FROM")
}

/// Puts the added columns of the step before in front of a recursive term's own.
fn carry(term: &mut SetExpr, own: &str, added: &[String]) -> Result<()> {
    let select = match term {
        SetExpr::Select(select) => select,
        SetExpr::Query(inner) if inner.order_by.is_none() => {
            return carry(&mut inner.body, own, added);
        }
        _ => return Err(not_recursive()),
    };
    let is_named =
        |name: &ast::ObjectName, wanted: &str| parts(name).is_ok_and(|name| name == [wanted]);
    let mut relations = select.from.iter().flat_map(relations_of);
    let read =
        relations.find(|one| matches!(one, TableFactor::Table { name, .. } if is_named(name, own)));
    let alias = read.and_then(name_of).ok_or_else(not_recursive)?;
    let has_star = select.projection.iter().any(|item| match item {
        SelectItem::QualifiedWildcard(
            ast::SelectItemQualifiedWildcardKind::ObjectName(name),
            _,
        ) => is_named(name, &fold(&alias)),
        other => matches!(other, SelectItem::Wildcard(_)),
    });
    if has_star {
        return Err(Error::unsupported("* of a query with SEARCH or CYCLE within itself")
            .hint("name the columns"));
    }
    let carried =
        added.iter().map(|name| Expr::CompoundIdentifier(vec![alias.clone(), quoted(name)]));
    select.projection.splice(..0, carried.map(SelectItem::UnnamedExpr));
    Ok(())
}

/// Returns the relations that an item of FROM shows, also those of joins in parentheses.
fn relations_of(item: &ast::TableWithJoins) -> Vec<&TableFactor> {
    let own = item.joins.iter().map(|join| &join.relation).chain([&item.relation]);
    own.flat_map(|one| match one {
        TableFactor::NestedJoin { table_with_joins, alias: None } => relations_of(table_with_joins),
        other => vec![other],
    })
    .collect()
}

/// Makes a term the subquery of a select list, with names for its columns and a condition.
fn enclose(term: &mut SetExpr, pieces: [&Fragment; 3], marks: &[Expr]) -> Result<()> {
    let mut outer =
        Fragment::fill("SELECT {0} FROM (SELECT 1) AS t ({1}) {2}", &pieces).query()?.body;
    let walked = visit_mut(outer.as_mut(), &mut Marks(marks));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    if let SetExpr::Select(select) = outer.as_mut()
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        std::mem::swap(subquery.body.as_mut(), term);
    }
    *term = *outer;
    Ok(())
}

/// Puts the marks of CYCLE in the places of `$1` and `$2`.
struct Marks<'q>(&'q [Expr]);

impl ast::VisitorMut for Marks<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, part: &mut Expr) -> ControlFlow<()> {
        if let Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) = &*part
            && let Some(mark) = self.0.get(usize::from(name == "$2"))
        {
            *part = mark.clone();
        }
        ControlFlow::Continue(())
    }
}
