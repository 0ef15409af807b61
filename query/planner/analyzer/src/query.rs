//! A query becomes a plan and the names and types of its columns.

mod computed_keys;
mod equal_rows;
mod gap_fill;
mod groups;
mod latest;
mod list;
pub(crate) mod literal_rows;
pub(crate) mod order;
mod pivots;
pub(crate) mod select;
mod set_operations;
pub(crate) mod set_returning;
mod shared;
mod ties;
mod timelines;
mod windows;
pub(crate) mod with;

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, Projection, SubqueryAlias};
use datafusion::sql::sqlparser::ast;
use expressions::rules::opaque_casts::hidden;
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type::TEXT;

use crate::analyzer::{Analyzer, UniqueNames};
use crate::errors::refuse;
use crate::scope::Named;
use crate::typed::Typed;

/// An analyzed query. The columns of its plan have names of their own, which differ from each other.
#[derive(Clone)]
pub(crate) struct Rows {
    pub(crate) plan: LogicalPlan,
    pub(crate) columns: Vec<Output>,
}

#[derive(Clone)]
pub(crate) struct Output {
    pub(crate) name: String,
    pub(crate) ty: SqlType,
    /// The quoted literal or the parameter that it is, to which a set operation may still give a type.
    pub(crate) untyped: Option<Typed>,
}

impl Output {
    pub(crate) fn new(name: String, ty: SqlType) -> Self {
        Self { name, ty, untyped: None }
    }
}

/// Returns a projection whose columns have some names, or others where the plan needs that: DataFusion tells columns by
/// their names, and its rules add columns of the input to a projection.
pub(crate) fn project<'n>(
    input: LogicalPlan,
    columns: impl IntoIterator<Item = (&'n str, Expr)>,
) -> Result<LogicalPlan> {
    let of_input: HashSet<&str> =
        input.schema().fields().iter().map(|field| field.name().as_str()).collect();
    let mut names = UniqueNames::default();
    let named = |(name, expr): (&str, Expr)| match &expr {
        Expr::Column(column) if column.name == name && names.take(name) => expr,
        _ => expr.alias(names.like(name, |name| of_input.contains(name))),
    };
    let exprs = columns.into_iter().map(named).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?))
}

/// Returns a projection of all columns of a plan, and of some more that have their names.
pub(crate) fn extended(
    input: LogicalPlan,
    more: impl IntoIterator<Item = Expr>,
) -> Result<LogicalPlan> {
    let exprs = input.schema().columns().into_iter().map(Expr::Column).chain(more).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?))
}

/// Returns the rows of a plan in columns of which DataFusion knows nothing but their names and forms.
pub(crate) fn opaque(input: LogicalPlan) -> Result<LogicalPlan> {
    let hide = |(qualifier, field): (Option<&TableReference>, &FieldRef)| {
        let column = Box::new(Expr::Column(Column::from((qualifier, field))));
        hidden(Cast::new(column, field.data_type().clone()))
            .alias_qualified(qualifier.cloned(), field.name())
    };
    let exprs = input.schema().iter().map(hide).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?))
}

impl Rows {
    pub(crate) fn aliased(plan: LogicalPlan, alias: &str) -> Result<LogicalPlan> {
        Ok(LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(
            Arc::new(plan),
            TableReference::bare(alias),
        )?))
    }

    /// Returns its columns as a query above reads them.
    pub(crate) fn named(&self) -> Vec<Named> {
        let both = self.columns.iter().zip(self.plan.schema().columns());
        both.map(|(output, column)| Named {
            name: output.name.clone(),
            column,
            ty: output.ty.clone(),
        })
        .collect()
    }

    pub(crate) fn values(&self) -> Vec<Typed> {
        self.named().iter().map(Named::value).collect()
    }

    /// Returns the rows as another query reads them.
    #[must_use]
    pub(crate) fn into_relation(mut self) -> Self {
        self.columns.iter_mut().for_each(|column| column.untyped = None);
        self
    }
}

impl Analyzer<'_> {
    #[recursive::recursive]
    pub(crate) fn query(&mut self, query: &ast::Query) -> Result<Rows> {
        self.count_nodes(crate::analyzer::QUERY_NODES)?;
        // The session takes the locks, by `sql::locking`.
        let ast::Query {
            with,
            body,
            order_by,
            limit_clause,
            fetch,
            locks: _,
            for_clause,
            settings,
            format_clause,
            pipe_operators,
        } = query;
        refuse(&[
            (for_clause.is_some(), "FOR XML, FOR JSON or FOR BROWSE"),
            (settings.is_some(), "SETTINGS"),
            (format_clause.is_some(), "FORMAT"),
            (!pipe_operators.is_empty(), "the pipe operator"),
        ])?;
        let known = self.context.with.len();
        if let Some(with) = with {
            self.with(with)?;
        }
        let order = order::keys_of(order_by.as_ref())?;
        let mut rows = match body.as_ref() {
            ast::SetExpr::Select(select) => {
                self.select(select, order, limit_clause.is_some() || fetch.is_some())?
            }
            other => {
                let rows = self.body(other)?;
                self.sorted(rows, order)?
            }
        };
        rows.plan = self.limited(rows.plan, limit_clause.as_ref(), fetch.as_ref())?;
        self.context.with.truncate(known);
        if let Some(survey) = &mut self.survey {
            survey.note_columns(rows.columns.iter().map(|column| &column.ty));
        }
        Ok(rows)
    }

    #[recursive::recursive]
    #[deny(clippy::wildcard_enum_match_arm)]
    fn body(&mut self, body: &ast::SetExpr) -> Result<Rows> {
        self.count_nodes(crate::analyzer::QUERY_NODES)?;
        match body {
            ast::SetExpr::Select(select) => self.select(select, &[], false),
            ast::SetExpr::Query(query) => self.query(query),
            ast::SetExpr::Values(values) => self.values(values),
            ast::SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let (left, right) = (self.body(left)?, self.body(right)?);
                self.set_operation(left, *op, *set_quantifier, right)
            }
            ast::SetExpr::Table(_) => Err(Error::unsupported("TABLE").hint("write SELECT * FROM")),
            ast::SetExpr::Insert(_)
            | ast::SetExpr::Update(_)
            | ast::SetExpr::Delete(_)
            | ast::SetExpr::Merge(_) => {
                Err(Error::unsupported("INSERT, UPDATE or DELETE within a query"))
            }
        }
    }

    /// Returns a column of a query's result. A quoted literal that nothing has given a type is a text.
    pub(crate) fn output(&self, name: String, value: &Typed) -> Output {
        match value.ty.is_unknown() && !value.ty.form.is_null() {
            true => Output {
                untyped: Some(value.clone()).filter(Typed::is_constant),
                ..Output::new(name, self.usual(TEXT))
            },
            false => Output::new(name, value.ty.clone()),
        }
    }
}
