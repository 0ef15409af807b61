//! FOR UPDATE and FOR SHARE: which rows a query wants protected. The planner ignores these clauses.

pub mod claims;
pub(crate) mod tokens;

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Visitor, VisitorMut};

use crate::access_marks::AccessMark;
use crate::ast::{of_query, parts};
use crate::parser::fold;
use crate::statement::Statement;
use crate::visit::{visit, visit_mut};

/// What a query does about rows that others have locked. Of several, the last in this list counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Waiting {
    /// It waits.
    Allowed,
    /// SKIP LOCKED.
    Skipped,
    /// NOWAIT.
    Refused,
}

/// The strengths of locking clauses, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

/// What one or several locking clauses ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockingClause {
    pub strength: Strength,
    pub waiting: Waiting,
}

impl LockingClause {
    /// Returns the clauses with which a query ends, taken together.
    pub fn of_query(query: &Statement) -> Option<Self> {
        Self::each(tree(query)?).map(|(_, clause)| clause).reduce(Self::with)
    }

    /// Reads the clauses of a query as `tokens` has spelled them.
    fn each(query: &ast::Query) -> impl Iterator<Item = (&ast::LockClause, Self)> {
        query.locks.chunk_by(PartialEq::eq).map(|same| {
            let strength = match (same[0].lock_type, same.len()) {
                (ast::LockType::Share, 1) => Strength::Share,
                (ast::LockType::Share, _) => Strength::KeyShare,
                (ast::LockType::Update, 1) => Strength::Update,
                (ast::LockType::Update, _) => Strength::NoKeyUpdate,
            };
            let waiting = match same[0].nonblock {
                None => Waiting::Allowed,
                Some(ast::NonBlock::SkipLocked) => Waiting::Skipped,
                Some(ast::NonBlock::Nowait) => Waiting::Refused,
            };
            (&same[0], Self { strength, waiting })
        })
    }

    fn with(self, other: Self) -> Self {
        Self {
            strength: self.strength.max(other.strength),
            waiting: self.waiting.max(other.waiting),
        }
    }
}

/// Returns whether a query or one of its subqueries has a locking clause.
pub fn locks_rows(query: &Statement) -> bool {
    struct LocksRows(bool);
    let find = || tree(query).is_some_and(|query| visit(query, &mut FindLock).is_break());
    query.derived(|| LocksRows(find())).0
}

/// Returns the names of the relations that the locking clauses of a query and its subqueries apply to.
pub fn locked_relations(query: &Statement) -> Vec<Vec<String>> {
    struct Names(Vec<Vec<String>>);
    let find = || {
        let Some(query) = tree(query) else { return Names(Vec::new()) };
        let LockedRelations { mut names, with_names } = mark_locked(&mut query.clone());
        names.retain(|name| !matches!(name.as_slice(), [bare] if with_names.contains(bare)));
        Names(names)
    };
    if locks_rows(query) { query.derived(find).0.clone() } else { Vec::new() }
}

/// Returns a query in which those relations have the mark [`AccessMark::Locked`].
pub fn with_locked_marks(query: &Statement) -> Option<Statement> {
    let mut query = tree(query)?.clone();
    mark_locked(&mut query);
    Some(of_query(Box::new(query)))
}

fn mark_locked(query: &mut ast::Query) -> LockedRelations {
    let mut found = LockedRelations::default();
    let walked = visit_mut(query, &mut found);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    found
}

/// Returns the query for all columns of the rows that a query locks, if it selects only some.
pub fn whole_rows(query: &Statement) -> Option<Statement> {
    let mut query = tree(query).filter(|query| !query.locks.is_empty())?.clone();
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return None };
    let has_all = select.projection.iter().any(|item| matches!(item, ast::SelectItem::Wildcard(_)));
    if has_all || select.from.is_empty() {
        return None;
    }
    replace_items(&mut query, vec![ast::SelectItem::Wildcard(Default::default())]);
    Some(of_query(Box::new(query)))
}

/// Gives a query another select list, and keeps its order.
fn replace_items(query: &mut ast::Query, new: Vec<ast::SelectItem>) {
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return };
    let items = std::mem::replace(&mut select.projection, new);
    if let Some(ast::OrderByKind::Expressions(keys)) =
        query.order_by.as_mut().map(|by| &mut by.kind)
    {
        for key in keys {
            if let Some(selected) = selected(&key.expr, &items) {
                key.expr = selected.clone();
            }
        }
    }
}

/// Returns the selected expression that a sort key names by its position or alias.
fn selected<'a>(key: &ast::Expr, items: &'a [ast::SelectItem]) -> Option<&'a ast::Expr> {
    use ast::SelectItem::{ExprWithAlias, UnnamedExpr};
    let item = match key {
        ast::Expr::Value(value) => {
            items.get(value.to_string().parse::<usize>().ok()?.checked_sub(1)?)
        }
        ast::Expr::Identifier(name) => items
            .iter()
            .find(|item| matches!(item, ExprWithAlias { alias, .. } if fold(alias) == fold(name))),
        _ => None,
    };
    match item? {
        UnnamedExpr(expr) | ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Returns the syntax tree of a query.
pub fn tree(query: &Statement) -> Option<&ast::Query> {
    let Statement::Query(query) = query else { return None };
    let DfStatement::Statement(statement) = query.as_ref() else { return None };
    let ast::Statement::Query(query) = statement.as_ref() else { return None };
    Some(query)
}

struct FindLock;

impl Visitor for FindLock {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        if query.locks.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

#[derive(Default)]
struct LockedRelations {
    names: Vec<Vec<String>>,
    /// The names of WITH queries, which hide relations.
    with_names: Vec<String>,
}

impl LockedRelations {
    /// Adds what a query reads in FROM: all of it, or the item that OF names.
    fn add_body(&mut self, body: &mut ast::SetExpr, of: Option<&str>) {
        match body {
            ast::SetExpr::Select(select) => {
                select.from.iter_mut().for_each(|from| self.add_joins(from, of))
            }
            ast::SetExpr::Query(query) => self.add_body(&mut query.body, of),
            _ => {}
        }
    }

    fn add_joins(&mut self, from: &mut ast::TableWithJoins, of: Option<&str>) {
        self.add_item(&mut from.relation, of);
        from.joins.iter_mut().for_each(|join| self.add_item(&mut join.relation, of));
    }

    fn add_item(&mut self, item: &mut ast::TableFactor, of: Option<&str>) {
        use ast::TableFactor::{Derived, NestedJoin, Pivot, Table, Unpivot};
        let is_other =
            of.is_some() && of != crate::ast::name_of(item).as_ref().map(fold).as_deref();
        match item {
            NestedJoin { table_with_joins, .. } => self.add_joins(table_with_joins, of),
            _ if is_other => {}
            Table { name, args: None, with_hints, .. } => {
                self.names.push(parts(name).unwrap_or_default());
                if AccessMark::of(with_hints).is_none() {
                    AccessMark::Locked.put(item);
                }
            }
            Derived { subquery, .. } => self.add_body(&mut subquery.body, None),
            Pivot { table, .. } | Unpivot { table, .. } => self.add_item(table, None),
            _ => {}
        }
    }
}

impl VisitorMut for LockedRelations {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let with = query.with.iter().flat_map(|with| &with.cte_tables);
        self.with_names.extend(with.map(|one| fold(&one.alias.name)));
        for lock in &query.locks {
            let of = lock.of.as_ref().and_then(|name| parts(name).ok()?.pop());
            self.add_body(&mut query.body, of.as_deref());
        }
        ControlFlow::Continue(())
    }
}
