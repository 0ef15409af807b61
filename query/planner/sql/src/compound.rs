//! Divides a statement with changes within its WITH into parts that run one after another.
//!
//! A part is a change, a WITH query that several others read, or the main statement. Once it has run,
//! its name stands for its rows. The other WITH queries are copied into the part that reads them.

pub mod shared_columns;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, SetExpr};
use values::error::{Error, Result};

use crate::ast::{of_query, parts, quoted, table, template};
use crate::parser::fold;
use crate::parser::with_change::{bare_change, inlined, under, within};
use crate::relations::{RELATIONS_MAX, each_table, too_many_relations};
use crate::statement::Statement;

/// The WITH queries of a statement, by their positions. The main statement follows the last.
#[derive(Clone, Debug)]
pub struct Parts {
    with: Option<ast::With>,
    main: Box<ast::Query>,
    /// The WITH queries that each still reads.
    reads: Vec<Vec<usize>>,
}

/// What runs by itself.
pub enum Part {
    Statement(Statement),
    Merge(Box<ast::Merge>),
}

/// Returns whether the body of a query changes rows.
pub fn is_change(query: &ast::Query) -> bool {
    matches!(
        *query.body,
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
    )
}

/// Returns whether a query has changes within its WITH.
pub fn has_changes(query: &ast::Query) -> bool {
    query.with.iter().flat_map(|with| &with.cte_tables).any(|cte| is_change(&cte.query))
}

/// Returns the first word of a statement's command tag.
pub fn tag(query: &ast::Query) -> &'static str {
    match *query.body {
        SetExpr::Insert(_) => "INSERT",
        SetExpr::Update(_) => "UPDATE",
        SetExpr::Delete(_) => "DELETE",
        SetExpr::Merge(_) => "MERGE",
        _ => "SELECT",
    }
}

/// Returns the tables that a statement changes.
pub fn targets(query: &ast::Query) -> impl Iterator<Item = &ast::ObjectName> {
    let named = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| cte.query.as_ref());
    named.chain([query]).filter_map(target)
}

/// Returns the table that the body of a query changes.
pub fn target(query: &ast::Query) -> Option<&ast::ObjectName> {
    use ast::FromTable::{WithFromKeyword, WithoutKeyword};
    use ast::Statement as Sql;
    let relation = match query.body.as_ref() {
        SetExpr::Insert(Sql::Insert(ast::Insert {
            table: ast::TableObject::TableName(name),
            ..
        })) => return Some(name),
        SetExpr::Update(Sql::Update(update)) => &update.table.relation,
        SetExpr::Delete(Sql::Delete(delete)) => {
            let (WithFromKeyword(from) | WithoutKeyword(from)) = &delete.from;
            &from.first()?.relation
        }
        SetExpr::Merge(Sql::Merge(merge)) => &merge.table,
        _ => return None,
    };
    if let ast::TableFactor::Table { name, args: None, .. } = relation { Some(name) } else { None }
}

/// Returns whether any query of a statement locks rows.
pub fn has_locks(query: &ast::Query) -> bool {
    struct Locks;
    impl ast::Visitor for Locks {
        type Break = ();
        fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            if query.locks.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        }
    }
    crate::visit::visit(query, &mut Locks).is_break()
}

/// Returns the positions of the queries of WITH RECURSIVE, each behind those that it reads.
///
/// # Errors
/// 0A000 for queries that read each other.
pub fn recursive_order(with: &ast::With) -> Result<Vec<usize>> {
    sorted(&reads_within(with)?, 0..with.cte_tables.len())
}

impl Parts {
    /// Divides a statement.
    ///
    /// # Errors
    /// What PostgreSQL does not take within WITH.
    pub fn of(query: &ast::Query) -> Result<Self> {
        let mut main = Box::new(query.clone());
        let Some(with) = main.with.take() else {
            return Ok(Self { with: None, main, reads: vec![Vec::new()] });
        };
        let mut reads = reads_within(&with)?;
        reads.push(read_by(&main, &with.cte_tables)?);
        for (at, cte) in with.cte_tables.iter().enumerate() {
            let name = fold(&cte.alias.name);
            if with.cte_tables[..at].iter().any(|other| fold(&other.alias.name) == name) {
                return Err(Error::new(
                    "42712",
                    format!("WITH query name \"{name}\" specified more than once"),
                ));
            }
            if matches!(*cte.query.body, SetExpr::Merge(_)) {
                return Err(Error::unsupported("MERGE within WITH"));
            }
            if is_change(&cte.query) && reads[at].contains(&at) {
                let message = format!(
                    "recursive query \"{name}\" must not contain data-modifying statements"
                );
                return Err(Error::new("42P19", message));
            }
        }
        Ok(Self { with: Some(with), main, reads })
    }

    /// Returns the position of the main statement.
    pub fn main(&self) -> usize {
        self.reads.len() - 1
    }

    /// Returns the parts in PostgreSQL's order: changes that nothing reads come last, from the end.
    ///
    /// # Errors
    /// 0A000 for queries that read each other.
    pub fn order(&self) -> Result<Vec<usize>> {
        let is_root = |at: &usize| self.cte(*at).is_none_or(|cte| is_change(&cte.query));
        let mut order = sorted(&self.reads, (0..self.reads.len()).rev().filter(is_root))?;
        order.retain(|at| is_root(at) || self.readers_count(*at) > 1);
        Ok(order)
    }

    /// Returns a part with the WITH queries that it reads.
    ///
    /// # Errors
    /// A WITH with changes within it.
    pub fn part(&self, at: usize) -> Result<Part> {
        let mut read = sorted(&self.reads, at..=at)?;
        let query = match self.cte(at) {
            // By its name, because it may read itself.
            Some(cte) if !is_change(&cte.query) => Box::new(selected(
                vec![cte.alias.name.clone()].into(),
                vec![ast::SelectItem::Wildcard(Default::default())],
            )),
            other => {
                read.pop();
                other.map_or(&self.main, |cte| &cte.query).clone()
            }
        };
        read.sort_unstable();
        let with = self.with.as_ref().filter(|_| !read.is_empty()).map(|with| ast::With {
            with_token: with.with_token.clone(),
            recursive: with.recursive,
            cte_tables: read.iter().map(|at| with.cte_tables[*at].clone()).collect(),
        });
        if let SetExpr::Merge(ast::Statement::Merge(merge)) = query.body.as_ref() {
            let reading = with.iter().try_fold(merge.clone(), inlined)?;
            return Ok(Part::Merge(Box::new(ast::Merge { table: merge.table.clone(), ..reading })));
        }
        Ok(Part::Statement(match bare_change(&query) {
            Some(change) => query
                .with
                .iter()
                .chain(&with)
                .try_fold(change, |change, with| within(with, change))?,
            None => of_query(with.iter().fold(query, |query, with| under(with, query))),
        }))
    }

    /// Lets a WITH query stand for a table, whose columns are called by their positions.
    pub fn replace<'a>(
        &mut self,
        at: usize,
        rows: ast::ObjectName,
        names: impl Iterator<Item = &'a str>,
    ) {
        let item = |(at, name): (usize, &str)| ast::SelectItem::ExprWithAlias {
            expr: ast::Expr::Identifier(quoted(&at.to_string())),
            alias: quoted(name),
        };
        if let Some(with) = &mut self.with {
            *with.cte_tables[at].query = selected(rows, names.enumerate().map(item).collect());
        }
        self.reads[at].clear();
    }

    /// Refuses readers of a change that returns no rows.
    ///
    /// # Errors
    /// 0A000.
    pub fn check_unread(&self, at: usize) -> Result<()> {
        let Some(cte) = self.cte(at).filter(|_| self.readers_count(at) > 0) else { return Ok(()) };
        Err(Error::new(
            "0A000",
            format!("WITH query \"{}\" does not have a RETURNING clause", fold(&cte.alias.name)),
        ))
    }

    fn cte(&self, at: usize) -> Option<&ast::Cte> {
        self.with.as_ref()?.cte_tables.get(at)
    }

    fn readers_count(&self, at: usize) -> usize {
        self.reads
            .iter()
            .enumerate()
            .filter(|(reader, read)| *reader != at && read.contains(&at))
            .count()
    }
}

fn selected(from: ast::ObjectName, items: Vec<ast::SelectItem>) -> ast::Query {
    let mut query = template();
    if let SetExpr::Select(select) = query.body.as_mut() {
        (select.from, select.projection) = (vec![table(from)], items);
    }
    query
}

fn reads_within(with: &ast::With) -> Result<Vec<Vec<usize>>> {
    let all = with.cte_tables.as_slice();
    if all.len() > RELATIONS_MAX {
        return Err(too_many_relations());
    }
    (0..all.len())
        .map(|at| read_by(&all[at].query, if with.recursive { all } else { &all[..at] }))
        .collect()
}

/// Returns the positions of the WITH queries that a query reads.
fn read_by(query: &ast::Query, visible: &[ast::Cte]) -> Result<Vec<usize>> {
    // The walk meets the changed table first, except that of an INSERT.
    let mut changed = target(query)
        .filter(|_| !matches!(*query.body, SetExpr::Insert(_)))
        .map(parts)
        .transpose()?;
    let mut read = Vec::new();
    each_table(&mut query.clone(), |name, _| {
        if let ([name], None) = (name, changed.take_if(|changed| changed == name)) {
            read.extend(visible.iter().position(|cte| fold(&cte.alias.name) == *name));
        }
        Ok(())
    })?;
    Ok(read)
}

/// Returns some queries and all that they read, each behind those that it reads.
fn sorted(reads: &[Vec<usize>], roots: impl Iterator<Item = usize>) -> Result<Vec<usize>> {
    let (mut order, mut is_listed) = (Vec::new(), vec![false; reads.len()]);
    for root in roots {
        let mut path = Vec::from_iter((!is_listed[root]).then_some(root));
        while let Some(&at) = path.last() {
            match reads[at].iter().find(|next| **next != at && !is_listed[**next]) {
                Some(next) if path.contains(next) => {
                    return Err(Error::unsupported("mutual recursion between WITH queries"));
                }
                Some(next) => path.push(*next),
                None => {
                    is_listed[at] = true;
                    order.extend(path.pop());
                }
            }
        }
    }
    Ok(order)
}
