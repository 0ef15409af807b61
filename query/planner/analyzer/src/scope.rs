//! The relations and columns that each level of a query sees.
//!
//! A name in a query and the name of its column in the plan are apart: aliases, USING and duplicates change the scope
//! alone.

use std::collections::HashSet;

use datafusion::common::Column;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast;
use expressions::walk::{Walk, WalkPlan};
use sql::parser::fold;
use typing::SqlType;
use values::error::{Error, Result};

use crate::analyzer::Analyzer;
use crate::expr::repeating::Nesting;
use crate::query::Rows;
use crate::typed::Typed;

/// A column under the name that a query calls it by.
#[derive(Clone, Debug)]
pub(crate) struct Named {
    pub(crate) name: String,
    pub(crate) column: Column,
    pub(crate) ty: SqlType,
}

/// An item of FROM.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    /// Its alias, or the parts of its full name; empty for a subquery without an alias.
    pub(crate) path: Vec<String>,
    /// The parts of its full name, if it is a table.
    pub(crate) table_path: Vec<String>,
    pub(crate) columns: Vec<Named>,
    /// Its primary key, which makes its other columns one value for each group.
    pub(crate) key: Vec<Column>,
    /// The address of its rows, which `*` leaves out.
    pub(crate) ctid: Option<Named>,
    /// A hidden column that is never NULL. It tells a row of NULLs from one that an outer join did not find.
    pub(crate) mark: Option<Named>,
    /// The names of the columns of a table or a view that have aliases. Its whole row keeps them.
    pub(crate) type_names: Vec<String>,
    /// Its name, if it is a table of `pg_catalog` with system columns.
    pub(crate) system_table: Option<String>,
    /// Whether it is a function of one column, for which its name stands.
    pub(crate) is_scalar: bool,
    /// Whether an outer join may find no row of it.
    pub(crate) is_optional: bool,
    pub(crate) is_view: bool,
    /// Whether it is the rows of the last step of a recursive query.
    pub(crate) is_last_step: bool,
}

/// What a FROM clause, or a part of it, makes visible.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) entries: Vec<Entry>,
    /// What names without a qualifier find, in the order of `*`.
    pub(crate) columns: Vec<Named>,
}

/// The kinds of table that a FROM clause reads, also through views and subqueries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sources {
    pub(crate) has_series_table: bool,
    pub(crate) has_hypertable: bool,
}

impl Sources {
    pub(crate) fn add(&mut self, other: Self) {
        self.has_series_table |= other.has_series_table;
        self.has_hypertable |= other.has_hypertable;
    }
}

/// Where in its query an expression stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clause {
    List,
    From,
    Function,
    On,
    Where,
    GroupBy,
    Having,
    Qualify,
    OrderBy,
    Limit,
    Values,
}

/// One query among those around an expression.
pub(crate) struct Level {
    pub(crate) scope: Scope,
    pub(crate) sources: Sources,
    /// Whether it fills gaps by CnosDB's rules.
    pub(crate) has_own_windows: bool,
    pub(crate) clause: Clause,
    /// The definitions of WINDOW, none of which names another.
    pub(crate) windows: Vec<(String, ast::WindowSpec)>,
    pub(crate) is_in_window: bool,
    pub(crate) nesting: Nesting,
    /// The items of the select list by their names, for the clauses after it.
    pub(crate) aliases: Vec<(String, Typed)>,
    /// Its aggregates that stand within subqueries, each under the name by which they read it.
    pub(crate) outer_aggregates: Vec<(String, Expr)>,
    /// The subqueries of the clauses that may repeat a key of GROUP BY or DISTINCT ON.
    pub(crate) subqueries: Vec<(ast::Query, Rows)>,
}

/// Returns whether an identifier means a name. PostgreSQL folds only ASCII letters; our DDL folds all.
pub(crate) fn means(ident: &ast::Ident) -> impl Fn(&str) -> bool + use<> {
    let folded = fold(ident);
    let in_ascii = (ident.quote_style.is_none() && !ident.value.is_ascii())
        .then(|| ident.value.to_ascii_lowercase());
    move |name| name == folded || in_ascii.as_deref() == Some(name)
}

/// Returns the plan of an expression that is a subquery, or that compares with one.
pub(crate) fn subquery_of(expr: &Expr) -> Option<&LogicalPlan> {
    let inner = match expr {
        Expr::ScalarSubquery(subquery) => subquery,
        Expr::Exists(exists) => &exists.subquery,
        Expr::InSubquery(among) => &among.subquery,
        Expr::SetComparison(comparison) => &comparison.subquery,
        _ => return None,
    };
    Some(&inner.subquery)
}

/// Returns the columns of other queries that a plan or its subqueries read.
pub(crate) fn outer_columns(plan: &LogicalPlan) -> Result<HashSet<Column>> {
    let mut found = HashSet::new();
    plan.inspect_with_subqueries(&mut |node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                if let Expr::OuterReferenceColumn(_, column) = part {
                    found.insert(column.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(found)
}

impl Named {
    pub(crate) fn value(&self) -> Typed {
        Typed::new(Expr::Column(self.column.clone()), self.ty.clone())
    }
}

impl Entry {
    /// Returns whether a qualifier means it.
    pub(crate) fn is_called(&self, qualifier: &[ast::Ident]) -> bool {
        let mut parts = self.path.iter().rev();
        qualifier.iter().rev().all(|ident| parts.next().is_some_and(|part| means(ident)(part)))
    }

    pub(crate) fn name(&self) -> &str {
        self.path.last().map_or("unnamed_subquery", String::as_str)
    }
}

impl Scope {
    pub(crate) fn of(entry: Entry) -> Self {
        Self { columns: entry.columns.clone(), entries: vec![entry] }
    }

    /// Finds a column of the plan.
    pub(crate) fn find(&self, column: &Column) -> Option<(Option<&Entry>, &Named)> {
        let of_entries = self.entries.iter().flat_map(|entry| {
            entry
                .columns
                .iter()
                .chain(&entry.ctid)
                .chain(&entry.mark)
                .map(move |named| (Some(entry), named))
        });
        of_entries
            .chain(self.columns.iter().map(|named| (None, named)))
            .find(|(_, named)| named.column == *column)
    }
}

impl Clause {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::List => "the select list",
            Self::From => "FROM clause of their own query level",
            Self::Function => "functions in FROM",
            Self::On => "JOIN conditions",
            Self::Where => "WHERE",
            Self::GroupBy => "GROUP BY",
            Self::Having => "HAVING",
            Self::Qualify => "QUALIFY",
            Self::OrderBy => "ORDER BY",
            Self::Limit => "LIMIT",
            Self::Values => "VALUES",
        }
    }

    pub(crate) fn allows_aggregates(self) -> bool {
        self == Self::Having || self.allows_windows()
    }

    pub(crate) fn allows_windows(self) -> bool {
        matches!(self, Self::List | Self::Qualify | Self::OrderBy)
    }

    pub(crate) fn allows_sets(self) -> bool {
        matches!(self, Self::List | Self::Function | Self::GroupBy | Self::OrderBy)
    }
}

impl Level {
    pub(crate) fn of(scope: Scope, clause: Clause) -> Self {
        Self {
            scope,
            sources: Sources::default(),
            has_own_windows: false,
            clause,
            windows: Vec::new(),
            is_in_window: false,
            nesting: Nesting::default(),
            aliases: Vec::new(),
            outer_aggregates: Vec::new(),
            subqueries: Vec::new(),
        }
    }

    pub(crate) fn empty(clause: Clause) -> Self {
        Self::of(Scope::default(), clause)
    }
}

impl Analyzer<'_> {
    /// Analyzes something, and returns the kinds of table that it reads too.
    pub(crate) fn noting_sources<T>(
        &mut self,
        analyze: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Sources)> {
        let earlier = std::mem::take(&mut self.sources);
        let (analyzed, own) = (analyze(self), self.sources);
        self.sources.add(earlier);
        Ok((analyzed?, own))
    }

    /// Returns the sources of the innermost query that has a FROM clause.
    pub(crate) fn own_sources(&self) -> Sources {
        let level = self.context.levels.iter().rfind(|level| !level.scope.entries.is_empty());
        level.map(|level| level.sources).unwrap_or_default()
    }

    /// Analyzes something within a further level, and returns the scope of that level too.
    pub(crate) fn within<T>(
        &mut self,
        level: Level,
        analyze: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Scope)> {
        self.context.levels.push(level);
        let analyzed = analyze(self);
        let scope = self.context.levels.pop().map(|level| level.scope).unwrap_or_default();
        Ok((analyzed?, scope))
    }

    /// Returns the innermost level.
    pub(crate) fn level(&mut self) -> Result<&mut Level> {
        self.context
            .levels
            .last_mut()
            .ok_or_else(|| Error::internal("an expression stands in a query"))
    }
}
