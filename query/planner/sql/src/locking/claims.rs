//! Which tables a query locks, and the queries that `session` runs to choose their rows.
//!
//! A statement may have several such queries. They are taken one at a time, each before those that may read it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, JoinOperator, SelectItem, TableFactor, Visitor, VisitorMut,
};
use values::error::{Error, Result};

use crate::ast::{name_of, number};
use crate::ast::{of_query, parts, quoted, template};
use crate::locking::{LockingClause, replace_items};
use crate::parser::fold;
use crate::partitions::BoundedRows;
use crate::statement::Statement;
use crate::visit::{visit, visit_expressions, visit_mut};

/// A query whose rows are locked before it runs.
#[derive(Clone, Debug, PartialEq)]
pub struct LockingQuery {
    query: ast::Query,
    /// The WITH queries that it can see, the outermost first.
    around: Vec<ast::With>,
    clauses: Clauses,
}

/// The locking clauses whose rows are chosen before their query runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clauses {
    All,
    SkipLocked,
}

/// Keeps a query to some rows of its tables.
#[derive(Clone, Debug, Default)]
pub struct Restriction {
    pub tables: Vec<Replacement>,
    /// Further terms of its WHERE.
    pub conditions: Vec<Expr>,
}

/// A table whose rows a query locks.
#[derive(Clone, Debug)]
pub struct LockedTable {
    pub name: Vec<String>,
    /// What the query calls it.
    pub alias: String,
    pub clause: LockingClause,
}

/// The table that a query reads in the place of the one with an alias.
pub type Replacement = (String, ast::ObjectName);

/// Returns whether a query or one of its subqueries has SKIP LOCKED.
pub fn skips_locked(query: &ast::Query) -> bool {
    struct Finder;

    impl Visitor for Finder {
        type Break = ();

        fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            match query.locks.iter().any(skips) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
    }
    visit(query, &mut Finder).is_break()
}

fn skips(lock: &ast::LockClause) -> bool {
    lock.nonblock == Some(ast::NonBlock::SkipLocked)
}

impl Clauses {
    fn include(self, lock: &ast::LockClause) -> bool {
        match self {
            Self::All => true,
            Self::SkipLocked => skips(lock),
        }
    }

    fn are_in(self, query: &ast::Query) -> bool {
        query.locks.iter().any(|lock| self.include(lock))
    }
}

impl Restriction {
    /// Restricts a query.
    pub fn apply(&self, query: &mut ast::Query) {
        replace_tables(query, &self.tables);
        let ast::SetExpr::Select(select) = query.body.as_mut() else { return };
        let nested = |term| Box::new(Expr::Nested(Box::new(term)));
        let and = |left, right| Expr::BinaryOp {
            left: nested(left),
            op: ast::BinaryOperator::And,
            right: nested(right),
        };
        select.selection =
            self.conditions.iter().cloned().chain(select.selection.take()).reduce(and);
    }
}

/// Restricts the query that [`LockingQuery::first`] finds, and takes these clauses from it.
pub fn resolve_first(statement: &mut ast::Query, clauses: Clauses, restriction: &Restriction) {
    struct Resolver<'a>(Clauses, &'a Restriction);

    impl VisitorMut for Resolver<'_> {
        type Break = ();

        fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
            if !self.0.are_in(query) {
                return ControlFlow::Continue(());
            }
            query.locks.retain(|lock| !self.0.include(lock));
            self.1.apply(query);
            ControlFlow::Break(())
        }
    }
    let walked = visit_mut(statement, &mut Resolver(clauses, restriction));
    debug_assert!(walked.is_break(), "the statement has such a clause");
}

impl LockingQuery {
    /// Finds the first query with such clauses that has none within it.
    pub fn first(statement: &ast::Query, clauses: Clauses) -> Option<Self> {
        visit(statement, &mut First(Vec::new(), clauses)).break_value().map(|found| *found)
    }

    /// Returns whether it has SKIP LOCKED.
    pub fn skips(&self) -> bool {
        Clauses::SkipLocked.are_in(&self.query)
    }

    /// Returns whether it may need more than the first rows of its tables: for ties, a window, or a
    /// function that returns no rows.
    pub fn needs_more_rows(&self, is_scalar: &dyn Fn(&ast::Function) -> bool) -> bool {
        let Ok(select) = self.select() else { return true };
        let check = |part: &Expr| match part {
            Expr::Function(call) if call.over.is_some() || !is_scalar(call) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        };
        let keys = match self.query.order_by.as_ref().map(|by| &by.kind) {
            Some(ast::OrderByKind::Expressions(keys)) => keys.as_slice(),
            _ => &[],
        };
        select.qualify.is_some()
            || self.keeps_ties()
            || visit_expressions(&select.projection, check).is_break()
            || keys.iter().any(|key| visit_expressions(&key.expr, check).is_break())
    }

    /// Returns whether another run may reject a row that has not changed: by a scalar subquery, or by
    /// a volatile function.
    pub fn may_choose_other_rows(&self, is_volatile: &dyn Fn(&ast::Function) -> bool) -> bool {
        let Ok(select) = self.select() else { return true };
        let check = |part: &Expr| match part {
            Expr::Subquery(_) => ControlFlow::Break(()),
            Expr::Function(call) if is_volatile(call) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        let conditions = ast::Select { projection: Vec::new(), ..select.clone() };
        let mut named =
            self.around.iter().chain(&self.query.with).flat_map(|with| &with.cte_tables);
        visit_expressions(&conditions, check).is_break()
            || named.any(|named| visit_expressions(&named.query, check).is_break())
    }

    /// Returns what the query selects.
    ///
    /// # Errors
    /// 0A000 if its rows are not those of its tables.
    pub fn select(&self) -> Result<&ast::Select> {
        let refused = |what: &str| {
            Err(Error::new("0A000", format!("SKIP LOCKED is not allowed with {what}")))
        };
        let Some(select) = self.query.body.as_select() else {
            return refused("UNION, INTERSECT, EXCEPT, VALUES or a query in parentheses");
        };
        let has_groups =
            !matches!(&select.group_by, ast::GroupByExpr::Expressions(by, _) if by.is_empty());
        match (&select.distinct, has_groups || select.having.is_some()) {
            (Some(ast::Distinct::Distinct | ast::Distinct::On(_)), _) => refused("DISTINCT"),
            (_, true) => refused("GROUP BY or HAVING"),
            _ if select.top.is_some() => refused("LATEST ON"),
            _ => Ok(select),
        }
    }

    /// Returns the tables whose rows it locks. Functions, VALUES and WITH queries have none to lock.
    ///
    /// # Errors
    /// 0A000 for a subquery and for the nullable side of an outer join; 42P01 for an unknown name after OF.
    pub fn tables(&self) -> Result<Vec<LockedTable>> {
        let mut relations = Vec::new();
        self.select()?.from.iter().for_each(|from| add_relations(from, &mut relations));
        let alias_of = |relation: &TableFactor| name_of(relation).as_ref().map(fold);
        let mut locks = Vec::new();
        for (lock, clause) in
            LockingClause::each(&self.query).filter(|(lock, _)| self.clauses.include(lock))
        {
            let of = lock.of.as_ref().map(parts).transpose()?.and_then(|mut name| name.pop());
            if let Some(name) = &of
                && relations.iter().all(|(relation, _)| alias_of(relation) != of)
            {
                let message =
                    format!("relation \"{name}\" in FOR UPDATE clause not found in FROM clause");
                return Err(Error::new("42P01", message));
            }
            locks.push((of, clause));
        }
        let mut tables = Vec::new();
        for (relation, is_nullable) in relations {
            let alias = alias_of(relation);
            let own = locks.iter().filter(|(of, _)| of.is_none() || *of == alias);
            let Some(clause) = own.map(|(_, clause)| *clause).reduce(LockingClause::with) else {
                continue;
            };
            let Some((name, alias)) = self.table_of(relation)?.zip(alias) else { continue };
            if is_nullable {
                let message = "SKIP LOCKED cannot be applied to the nullable side of an outer join";
                return Err(Error::new("0A000", message).hint("name the other table after OF"));
            }
            tables.push(LockedTable { name, alias, clause });
        }
        Ok(tables)
    }

    fn table_of(&self, relation: &TableFactor) -> Result<Option<Vec<String>>> {
        match relation {
            TableFactor::Table { name, args: None, .. } => {
                let name = parts(name)?;
                let mut named =
                    self.around.iter().chain(&self.query.with).flat_map(|with| &with.cte_tables);
                Ok((!named.any(|named| name == [fold(&named.alias.name)])).then_some(name))
            }
            TableFactor::Derived { subquery, .. }
                if matches!(*subquery.body, ast::SetExpr::Values(_)) =>
            {
                Ok(None)
            }
            TableFactor::Derived { .. }
            | TableFactor::NestedJoin { .. }
            | TableFactor::Pivot { .. }
            | TableFactor::Unpivot { .. } => {
                let error = Error::unsupported("SKIP LOCKED of a subquery in FROM");
                Err(error.hint("write the clause in the subquery, or name a table after OF"))
            }
            _ => Ok(None),
        }
    }

    /// Keeps the table with an alias within the bounds of a partition.
    ///
    /// # Errors
    /// 54001 if their condition is too large.
    pub fn narrow(&mut self, alias: &str, rows: &BoundedRows<'_>) -> Result<()> {
        match self.query.body.as_mut() {
            ast::SetExpr::Select(select) => rows.narrow(alias, &mut select.selection),
            _ => Err(Error::internal("a SELECT was expected")),
        }
    }

    /// Returns the expressions of LIMIT and OFFSET, NULL for one that is absent.
    pub fn limit_and_offset(&self) -> [Expr; 2] {
        let (limit, offset) = match &self.query.limit_clause {
            Some(ast::LimitClause::LimitOffset { limit, offset, .. }) => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(ast::LimitClause::OffsetCommaLimit { offset, limit }) => {
                (Some(limit), Some(offset))
            }
            None => (None, None),
        };
        let fetch = self.query.fetch.as_ref();
        let fetch = fetch.map(|fetch| fetch.quantity.clone().unwrap_or_else(|| number(1)));
        [limit.cloned().or(fetch), offset.cloned()]
            .map(|count| count.unwrap_or_else(|| Expr::value(ast::Value::Null)))
    }

    /// Returns whether it has `FETCH … WITH TIES`.
    pub fn keeps_ties(&self) -> bool {
        self.query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties)
    }

    /// Returns the query of its first rows within a restriction. It ends with these columns.
    pub fn rows(&self, restriction: &Restriction, columns: &[Expr], limit: usize) -> Statement {
        let mut query = ast::Query { locks: Vec::new(), fetch: None, ..self.query.clone() };
        restriction.apply(&mut query);
        let items = columns.iter().enumerate().map(|(at, column)| SelectItem::ExprWithAlias {
            expr: column.clone(),
            alias: quoted(&format!("?locked?{at}")),
        });
        let is_wildcard = |item: &SelectItem| {
            matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
        };
        match query.body.as_mut() {
            // ORDER BY may name a column of the wildcard by its position.
            ast::SetExpr::Select(select) if select.projection.iter().any(is_wildcard) => {
                select.projection.extend(items);
            }
            _ => replace_items(&mut query, items.collect()),
        }
        let (limit, limit_by) = (Some(number(limit as u64)), Vec::new());
        query.limit_clause = Some(ast::LimitClause::LimitOffset { limit, offset: None, limit_by });
        for with in self.around.iter().rev() {
            if query.with.is_some() {
                query = ast::Query {
                    body: Box::new(ast::SetExpr::Query(Box::new(query))),
                    ..template()
                };
            }
            query.with = Some(with.clone());
        }
        of_query(Box::new(query))
    }
}

/// For each query around the visited one: its WITH clause, and how many queries of that have been left.
struct First(Vec<(Option<ast::With>, usize)>, Clauses);

impl Visitor for First {
    type Break = Box<LockingQuery>;

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<Self::Break> {
        self.0.push((query.with.clone(), 0));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &ast::Query) -> ControlFlow<Self::Break> {
        self.0.pop();
        if !self.1.are_in(query) {
            // The walk meets the WITH queries of a query before all its other subqueries.
            self.0.last_mut().into_iter().for_each(|(_, left)| *left += 1);
            return ControlFlow::Continue(());
        }
        let visible = self.0.drain(..).filter_map(|(with, left)| {
            let mut with = with.filter(|_| left > 0)?;
            with.cte_tables.truncate(left);
            Some(with)
        });
        ControlFlow::Break(Box::new(LockingQuery {
            query: query.clone(),
            around: visible.collect(),
            clauses: self.1,
        }))
    }
}

/// Lists the relations of joins, each with whether an outer join may put NULLs in its place.
fn add_relations<'a>(from: &'a ast::TableWithJoins, all: &mut Vec<(&'a TableFactor, bool)>) {
    use JoinOperator::{FullOuter, Left, LeftOuter, Right, RightOuter};
    let add = |relation: &'a TableFactor, all: &mut Vec<_>| match relation {
        TableFactor::NestedJoin { table_with_joins, alias: None } => {
            add_relations(table_with_joins, all)
        }
        other => all.push((other, false)),
    };
    let start = all.len();
    add(&from.relation, all);
    for join in &from.joins {
        let middle = all.len();
        add(&join.relation, all);
        let nullable = match join.join_operator {
            Left(_) | LeftOuter(_) | JoinOperator::AsOf { .. } => middle..all.len(),
            Right(_) | RightOuter(_) => start..middle,
            FullOuter(_) => start..all.len(),
            _ => continue,
        };
        all[nullable].iter_mut().for_each(|(_, is_nullable)| *is_nullable = true);
    }
}

fn replace_tables(query: &mut ast::Query, replacements: &[Replacement]) {
    let walked = visit_mut(query, &mut Replacer { replacements, depth: 0 });
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

struct Replacer<'a> {
    replacements: &'a [Replacement],
    /// 1 in the query itself.
    depth: usize,
}

impl Replacer<'_> {
    fn of(&self, alias: &ast::Ident) -> Option<&ast::ObjectName> {
        let found = self.replacements.iter().find(|(known, _)| *known == fold(alias));
        found.map(|(_, table)| table)
    }
}

impl VisitorMut for Replacer<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, relation: &mut TableFactor) -> ControlFlow<()> {
        if self.depth == 1
            && let Some(own) = name_of(relation)
            && let (Some(table), TableFactor::Table { name, alias, .. }) = (self.of(&own), relation)
        {
            *name = table.clone();
            alias.get_or_insert(ast::TableAlias {
                explicit: true,
                name: own,
                columns: Vec::new(),
                at: None,
            });
        }
        ControlFlow::Continue(())
    }

    /// Shortens `database.table.column`, because the table has an alias now.
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(names) = expr
            && let [_, .., table, _] = names.as_slice()
            && self.of(table).is_some()
        {
            names.drain(..names.len() - 2);
        }
        ControlFlow::Continue(())
    }
}
