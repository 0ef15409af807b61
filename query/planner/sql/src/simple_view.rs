//! Views that select rows of one table, and so take INSERT, UPDATE and DELETE.
//!
//! This reduces a view, with the views and subqueries below it, to expressions and a condition over
//! its table. `references` puts those in the place of the view's columns, and `writes` does so in
//! each clause of a statement.

pub mod qualifiers;
mod references;
mod writes;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor};
use meta::{Catalog, View};
use model::{TableId, TableSchema, TenantId};

use crate::ast::{makes_rows, name_of, parts, quoted, template};
use crate::column_names::column_name;
use crate::locking::tree;
use crate::parser::{fold, parse_one};
use crate::visit::visit_expressions;
use crate::{marks, view_sources};
use references::References;

/// What the expressions of a view call its table.
pub const TABLE: &str = "?table?";
/// The most queries between a view and its table.
const DEPTH_MAX: usize = 16;

/// A view in terms of its table.
#[derive(Debug)]
pub struct SimpleView {
    table: ast::ObjectName,
    table_columns: Vec<String>,
    columns: Vec<(String, Expr)>,
    condition: Option<Expr>,
    /// The views on the way to the table, the lowest first.
    layers: Vec<Layer>,
    /// The conditions above the last of these.
    pending: Option<Expr>,
}

/// One of the views between a write and its table.
#[derive(Debug)]
pub struct Layer {
    pub view: TableId,
    /// Its own condition, over the relation [`TABLE`].
    pub condition: Option<Expr>,
    /// Its columns, over the same relation.
    columns: Vec<(String, Expr)>,
}

impl Layer {
    /// Returns the columns of the table that it reads.
    pub fn table_columns(&self) -> Vec<String> {
        let mut found = Vec::new();
        for value in self.columns.iter().map(|(_, value)| value).chain(&self.condition) {
            let walked = visit_expressions(value, |part| {
                if let Expr::CompoundIdentifier(names) = part
                    && let [table, column] = names.as_slice()
                    && table.value == TABLE
                {
                    found.push(column.value.clone());
                }
                ControlFlow::<()>::Continue(())
            });
            debug_assert!(walked.is_continue(), "nothing stops the walk");
        }
        found
    }
}

impl SimpleView {
    /// Returns `None` if the view takes no writes. `returns_set` knows the built-in functions.
    pub fn of(catalog: &Catalog, view: &View, returns_set: fn(&str) -> bool) -> Option<Self> {
        let tenant = catalog.database_by_id(view.database)?.tenant;
        Reduction { catalog, tenant, returns_set, depth: 0 }.view(view)
    }

    /// Returns the view and those below it, the lowest first.
    pub fn layers(&self) -> &[Layer] {
        &self.layers
    }

    /// Returns the column of the table that a column shows, unless it is computed.
    pub fn table_column(&self, name: &str) -> Option<&str> {
        let Expr::CompoundIdentifier(names) = self.column(name)? else { return None };
        let [table, column] = names.as_slice() else { return None };
        (table.value == TABLE).then_some(column.value.as_str())
    }

    fn column(&self, name: &str) -> Option<&Expr> {
        self.columns.iter().find(|(own, _)| own == name).map(|(_, value)| value)
    }

    fn of_table(name: &ast::ObjectName, table: &TableSchema) -> Self {
        let table_columns: Vec<String> = match table.ordinary() {
            Some(table) => table.columns.iter().map(|column| column.name.clone()).collect(),
            None => table.columns.iter().map(|column| column.name.clone()).collect(),
        };
        let columns =
            table_columns.iter().map(|name| (name.clone(), column_of(TABLE, name))).collect();
        Self {
            table: name.clone(),
            table_columns,
            columns,
            condition: None,
            layers: Vec::new(),
            pending: None,
        }
    }

    fn renamed(mut self, names: impl Iterator<Item = String>) -> Self {
        self.columns.iter_mut().zip(names).for_each(|((own, _), name)| *own = name);
        self
    }
}

/// The descent from a view to its table.
struct Reduction<'a> {
    catalog: &'a Catalog,
    tenant: TenantId,
    returns_set: fn(&str) -> bool,
    depth: usize,
}

impl Reduction<'_> {
    fn view(&mut self, view: &View) -> Option<SimpleView> {
        // Its expressions become part of a statement, which has the present rules.
        if view.external || view.materialized.is_some() || marks::is_outdated(&view.definition) {
            return None;
        }
        let query = parse_one(&view_sources::definition(self.catalog, view)).ok()??;
        let names = view.columns.iter().map(|(name, _)| name.clone());
        let mut simple = self.query(tree(&query)?)?.renamed(names);
        let (condition, columns) = (simple.pending.take(), simple.columns.clone());
        simple.layers.push(Layer { view: view.id, condition, columns });
        Some(simple)
    }

    fn query(&mut self, query: &ast::Query) -> Option<SimpleView> {
        self.depth += 1;
        let select = plain_select(query).filter(|_| self.depth <= DEPTH_MAX)?;
        let [from] = select.from.as_slice() else { return None };
        if !from.joins.is_empty() || self.has_windows_or_sets(select) {
            return None;
        }
        let source = self.source(&from.relation)?;
        let alias = name_of(&from.relation).as_ref().map(fold).unwrap_or_default();
        let mut references = References::in_view(&source, &alias);
        let mut columns = Vec::new();
        for item in &select.projection {
            let (name, mut value) = match item {
                SelectItem::UnnamedExpr(expr) => (column_name(expr), expr.clone()),
                SelectItem::ExprWithAlias { expr, alias } => (fold(alias), expr.clone()),
                SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options)
                    if *options == ast::WildcardAdditionalOptions::default() =>
                {
                    columns.extend_from_slice(&source.columns);
                    continue;
                }
                _ => return None,
            };
            references.replace(&mut value).ok()?;
            columns.push((name, value));
        }
        let mut condition = select.selection.clone();
        references.replace(&mut condition).ok()?;
        let pending = both(source.pending, condition.clone());
        let view =
            SimpleView { columns, condition: both(source.condition, condition), pending, ..source };
        // Without GROUP BY, a plain column also proves that there is no aggregate.
        let has_plain = view.columns.iter().any(|(name, _)| view.table_column(name).is_some());
        has_plain.then_some(view)
    }

    fn source(&mut self, factor: &TableFactor) -> Option<SimpleView> {
        let (source, alias) = match factor {
            TableFactor::Derived { subquery, alias, sample: None, .. } => {
                (self.query(subquery)?, alias)
            }
            TableFactor::Table {
                name,
                alias,
                args: None,
                sample: None,
                with_ordinality: false,
                ..
            } => (self.named(name)?, alias),
            _ => return None,
        };
        Some(source.renamed(alias.iter().flat_map(|one| &one.columns).map(|one| fold(&one.name))))
    }

    fn named(&mut self, name: &ast::ObjectName) -> Option<SimpleView> {
        let [schema, own] = <[String; 2]>::try_from(parts(name).ok()?).ok()?;
        let catalog = self.catalog;
        let database = catalog.schema(self.tenant, &schema)?.id;
        match catalog.relation(database, &own) {
            Some(table) => table.sequence().is_none().then(|| SimpleView::of_table(name, table)),
            None => self.view(catalog.view(database, &own)?),
        }
    }

    fn has_windows_or_sets(&self, select: &ast::Select) -> bool {
        let returns_set = |call: &ast::Function| {
            let name = parts(&call.name).unwrap_or_default().pop();
            let mut routines = self.catalog.schemas(self.tenant).flat_map(|one| &one.routines);
            makes_rows(call)
                || name.as_deref().is_some_and(self.returns_set)
                || routines.any(|one| one.returns_set && Some(&one.name) == name.as_ref())
        };
        let walked = visit_expressions(&select.projection, |part| match part {
            Expr::Function(call) if call.over.is_some() || returns_set(call) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        });
        walked.is_break()
    }
}

/// Returns the SELECT of a query that has no clauses but FROM, WHERE and ORDER BY.
fn plain_select(query: &ast::Query) -> Option<&ast::Select> {
    let mut plain = ast::Query { order_by: query.order_by.clone(), ..template() };
    match (query.body.as_ref(), plain.body.as_mut()) {
        (ast::SetExpr::Select(select), ast::SetExpr::Select(copy)) => {
            copy.projection.clone_from(&select.projection);
            copy.from.clone_from(&select.from);
            copy.selection.clone_from(&select.selection);
            (plain == *query).then_some(select.as_ref())
        }
        (ast::SetExpr::Query(inner), body) => {
            body.clone_from(&query.body);
            plain_select(inner).filter(|_| plain == *query)
        }
        _ => None,
    }
}

fn column_of(relation: &str, column: &str) -> Expr {
    Expr::CompoundIdentifier(vec![quoted(relation), quoted(column)])
}

pub(crate) fn both(first: Option<Expr>, second: Option<Expr>) -> Option<Expr> {
    let nested = |part| Box::new(Expr::Nested(Box::new(part)));
    first.into_iter().chain(second).reduce(|left, right| Expr::BinaryOp {
        left: nested(left),
        op: ast::BinaryOperator::And,
        right: nested(right),
    })
}
