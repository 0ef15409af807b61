//! Replaces the references to a view's columns by their expressions over its table.
//!
//! The columns of other relations are unknown here. So a name that may belong to one of them stays
//! if it means the same in the view and in the table, and is refused otherwise.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr, SelectItem};
use model::sqlstate::{STATEMENT_TOO_COMPLEX, UNDEFINED_COLUMN};
use values::error::{Error, Result};

use super::{SimpleView, TABLE};
use crate::ast::{name_of, parts, quoted};
use crate::parser::fold;
use crate::visit::{SyntaxNode, visit, visit_mut};

/// The most text that replaces the references in one query or statement.
const INSERTED_BYTES_MAX: usize = 256 << 10;

/// The references to a view under one name.
pub(super) struct References<'a> {
    view: &'a SimpleView,
    alias: &'a str,
    /// What the table is called afterwards.
    table_alias: &'a str,
    /// Whether other relations stand beside the view.
    has_others: bool,
    /// Whether a subquery has a relation that is called `alias` too.
    is_shadowed: bool,
    /// The subqueries around the walk.
    depth: usize,
    inserted_bytes: usize,
}

impl<'a> References<'a> {
    /// Starts on the query of a view that reads this one.
    pub(super) fn in_view(view: &'a SimpleView, alias: &'a str) -> Self {
        Self { table_alias: TABLE, ..Self::in_write(view, alias, &[]) }
    }

    /// Starts on a write, in which the table takes over the name of the view.
    pub(super) fn in_write(
        view: &'a SimpleView,
        alias: &'a str,
        others: &[ast::TableWithJoins],
    ) -> Self {
        Self {
            view,
            alias,
            table_alias: alias,
            has_others: !others.is_empty(),
            is_shadowed: false,
            depth: 0,
            inserted_bytes: 0,
        }
    }

    pub(super) fn replace(&mut self, node: &mut impl SyntaxNode) -> Result<()> {
        self.is_shadowed = visit(&*node, &mut FindRelation(self.alias)).is_break();
        visit_mut(node, self).break_value().map_or(Ok(()), Err)
    }

    /// Returns an expression of the view as it is written in the new place.
    pub(super) fn inserted(&mut self, value: &Expr) -> Result<Expr> {
        self.inserted_bytes += value.to_string().len();
        if self.inserted_bytes > INSERTED_BYTES_MAX {
            return Err(Error::new(
                STATEMENT_TOO_COMPLEX,
                "the view's expressions are too large for a write",
            )
            .hint("write to its table"));
        }
        if visit(value, &mut FindRelation(self.table_alias)).is_break() {
            return Err(unclear(self.table_alias));
        }
        let mut value = value.clone();
        let ControlFlow::Continue(()) = visit_mut(&mut value, &mut RenameTable(self.table_alias));
        // In ORDER BY and GROUP BY, a bare number would be a position.
        if is_number(&value) {
            let (left, right) = (Box::new(value), Box::new(crate::ast::number(0)));
            value = Expr::BinaryOp { left, op: ast::BinaryOperator::Plus, right };
        }
        Ok(if matches!(value, Expr::CompoundIdentifier(_)) {
            value
        } else {
            Expr::Nested(Box::new(value))
        })
    }

    fn bare(&mut self, name: &str) -> Result<Option<Expr>> {
        let view = self.view;
        let is_certain = self.depth == 0 && !self.has_others;
        let is_in_table = view.table_columns.iter().any(|own| own == name);
        match view.column(name) {
            // The condition of a view may come to stand beside other relations.
            Some(value) if is_certain && self.table_alias == TABLE => {
                self.inserted(value).map(Some)
            }
            Some(_) if view.table_column(name) == Some(name) => Ok(None),
            Some(value) if is_certain => self.inserted(value).map(Some),
            None if is_in_table && is_certain => Err(missing(name)),
            None if !is_in_table && name != self.alias => Ok(None),
            _ => Err(unclear(name)),
        }
    }

    fn qualified(&mut self, name: &str) -> Result<Option<Expr>> {
        let view = self.view;
        if self.depth > 0 && self.is_shadowed {
            let is_same = self.alias == self.table_alias && view.table_column(name) == Some(name);
            return if is_same { Ok(None) } else { Err(unclear(name)) };
        }
        self.inserted(view.column(name).ok_or_else(|| missing(name))?).map(Some)
    }

    /// Refuses `column.field` and `view.column.field` if the table has such a column, and the view does not show it so.
    fn check_composite(&self, names: &[ast::Ident]) -> Result<()> {
        let names: Vec<String> = names.iter().map(fold).collect();
        let qualified = names.array_windows().filter(|[relation, _]| relation == self.alias);
        let first = names.first().filter(|first| *first != self.alias);
        let mut columns = first.into_iter().chain(qualified.map(|[_, column]| column));
        let view = self.view;
        let hidden = columns.find(|column| {
            view.table_columns.contains(column)
                && view.table_column(column) != Some(column.as_str())
        });
        hidden.map_or(Ok(()), |column| Err(unclear(column)))
    }

    /// Refuses `view.*`, which would come to mean the columns of the table.
    fn wildcard(&self, relation: &ast::ObjectName) -> ControlFlow<Error> {
        match parts(relation).as_deref() {
            Ok([.., name]) if name == self.alias => ControlFlow::Break(unclear(name)),
            _ => {
                let names = relation.0.iter().filter_map(|part| part.as_ident().cloned());
                let checked = self.check_composite(&names.collect::<Vec<_>>());
                checked.map_or_else(ControlFlow::Break, ControlFlow::Continue)
            }
        }
    }
}

impl ast::VisitorMut for References<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        use ast::SelectItemQualifiedWildcardKind::ObjectName;
        for item in &mut select.projection {
            match item {
                SelectItem::QualifiedWildcard(ObjectName(name), _) => self.wildcard(name)?,
                // The column keeps its name.
                SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(_)) => {
                    *item = named(expr);
                }
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Error> {
        let new = match &*expression {
            Expr::Identifier(name) => self.bare(&fold(name)),
            Expr::CompoundIdentifier(names) => match names.as_slice() {
                [.., relation, name] if fold(relation) == self.alias => self.qualified(&fold(name)),
                names => self.check_composite(names).map(|()| None),
            },
            Expr::QualifiedWildcard(name, _) => return self.wildcard(name),
            Expr::Function(ast::Function { args: ast::FunctionArguments::List(list), .. }) => {
                for argument in &list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = argument
                    {
                        self.wildcard(name)?;
                    }
                }
                Ok(None)
            }
            _ => Ok(None),
        };
        match new {
            Ok(Some(new)) => *expression = new,
            Ok(None) => {}
            Err(error) => return ControlFlow::Break(error),
        }
        ControlFlow::Continue(())
    }
}

fn is_number(mut value: &Expr) -> bool {
    while let Expr::Nested(inner) | Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr: inner } =
        value
    {
        value = inner;
    }
    matches!(value, Expr::Value(one) if matches!(one.value, ast::Value::Number(..)))
}

/// Returns an item of a select list with its name written out.
pub(super) fn named(expr: &Expr) -> SelectItem {
    SelectItem::ExprWithAlias {
        expr: expr.clone(),
        alias: quoted(&crate::column_names::column_name(expr)),
    }
}

pub(super) fn missing(column: &str) -> Error {
    Error::new(UNDEFINED_COLUMN, format!("column \"{column}\" does not exist"))
}

fn unclear(name: &str) -> Error {
    Error::unsupported(format!("this use of \"{name}\" in a write to a view"))
        .hint("give the view an alias, and write each column with its relation")
}

/// Stops at a relation of a name.
struct FindRelation<'a>(&'a str);

impl ast::Visitor for FindRelation<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        use ast::TableFactor::{NestedJoin, UNNEST};
        let name = match factor {
            NestedJoin { alias, .. } | UNNEST { alias, .. } => {
                alias.as_ref().map(|alias| alias.name.clone())
            }
            other => name_of(other),
        };
        if name.is_some_and(|name| fold(&name) == self.0) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Gives [`TABLE`] another name.
struct RenameTable<'a>(&'a str);

impl ast::VisitorMut for RenameTable<'_> {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Infallible> {
        if let Expr::CompoundIdentifier(names) = expression
            && let [table, _] = names.as_mut_slice()
            && table.value == TABLE
        {
            *table = quoted(self.0);
        }
        ControlFlow::Continue(())
    }
}
