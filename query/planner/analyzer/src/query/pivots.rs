//! PIVOT is an aggregation with a FILTER for each new column, and UNPIVOT an `unnest` of the old ones.
//!
//! Both keep the columns that they do not read. Names and order of the columns are DuckDB's.

mod from_data;

use std::collections::HashSet;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, ExprWithAlias};
use expressions::walk::Walk;
use model::schema::COLUMNS_MAX;
use model::sqlstate::{GROUPING_ERROR, PROGRAM_LIMIT_EXCEEDED};
use sql::ast::{literal_text, number};
use sql::column_names::column_name;
use sql::parser::fold;
use sql::view_sources::later_columns::is_hidden;
use values::error::{Error, Result};

use super::groups::is_aggregate;
use super::list::Item;
use super::select::{Block, filtered};
use super::{Rows, set_returning};
use crate::analyzer::Analyzer;
use crate::catalog::Mention;
use crate::errors::{Located, refuse};
use crate::expr::Choice;
use crate::from::Source;
use crate::scope::{Clause, Level, outer_columns, subquery_of};
use crate::typed::Typed;

/// `PIVOT (aggregates FOR keys IN (categories) DEFAULT ON NULL (default))`.
struct Pivot<'t> {
    aggregates: &'t [ExprWithAlias],
    keys: &'t [ast::Expr],
    categories: &'t [ExprWithAlias],
    default: Option<&'t ast::Expr>,
}

/// `UNPIVOT (value FOR name IN (columns))`.
struct Unpivot<'t> {
    value: &'t ast::Ident,
    name: &'t ast::Ident,
    columns: &'t [ExprWithAlias],
    keeps_nulls: bool,
}

impl Pivot<'_> {
    /// Returns the name and the call of the column for a category and an aggregate.
    fn column(
        &self,
        category: &ExprWithAlias,
        aggregate: &ExprWithAlias,
    ) -> Result<(String, ast::Expr)> {
        let values = match &category.expr {
            ast::Expr::Tuple(values) => values,
            value => std::slice::from_ref(value),
        };
        if values.len() != self.keys.len() {
            return Err(Error::syntax("PIVOT needs one value for each column behind FOR"));
        }
        let mut name = match &category.alias {
            Some(alias) => fold(alias),
            None => values.iter().map(label).collect::<Result<Vec<_>>>()?.join("_"),
        };
        match &aggregate.alias {
            Some(alias) => name = format!("{name}_{}", fold(alias)),
            None if self.aggregates.len() > 1 => name = format!("{name}_{}", aggregate.expr),
            None => {}
        }
        let mut call = aggregate.expr.clone();
        if let ast::Expr::Function(function) = &mut call {
            refuse(&[(function.over.is_some(), "a window function in PIVOT")])?;
            let tests = self.keys.iter().zip(values).map(|(key, value)| {
                Box::new(ast::Expr::IsNotDistinctFrom(key.clone().into(), value.clone().into()))
            });
            function.filter = tests.chain(function.filter.take()).reduce(|left, right| {
                Box::new(ast::Expr::BinaryOp { left, op: ast::BinaryOperator::And, right })
            });
        }
        Ok((name, call))
    }
}

/// Returns the name that a literal gives its column.
fn label(value: &ast::Expr) -> Result<String> {
    use ast::Value::{Boolean, Null, Number};
    match value {
        _ if let Some(text) = literal_text(value).filter(|text| !text.is_empty()) => {
            Ok(text.to_owned())
        }
        ast::Expr::Value(own) if matches!(own.value, Number(..) | Boolean(_) | Null) => {
            Ok(own.to_string())
        }
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => {
            Ok(format!("-{}", label(expr)?))
        }
        _ => Err(Error::syntax(format!("the value {value} of PIVOT gives its column no name"))
            .hint("write a string or a number, or add AS name")),
    }
}

impl Analyzer<'_> {
    /// Applies the PIVOT or the UNPIVOT of an item of FROM to the rows of its table.
    pub(crate) fn reshaped(&mut self, source: Source, factor: &ast::TableFactor) -> Result<Rows> {
        let Source { plan, scope } = source;
        let analyze = |own: &mut Self| match factor {
            ast::TableFactor::Pivot {
                table: _,
                aggregate_functions: aggregates,
                value_column: keys,
                value_source,
                default_on_null,
                alias: _,
            } => {
                let categories = own.categories(factor, &plan, keys, value_source)?;
                let default = default_on_null.as_ref();
                own.pivot(plan, &Pivot { aggregates, keys, categories: &categories, default })
            }
            ast::TableFactor::Unpivot {
                table: _,
                value: ast::Expr::Identifier(value),
                name,
                columns,
                null_inclusion,
                alias: _,
            } => {
                let keeps_nulls = *null_inclusion == Some(ast::NullInclusion::IncludeNulls);
                own.unpivot(plan, &Unpivot { value, name, columns, keeps_nulls })
            }
            _ => Err(Error::unsupported("UNPIVOT into several columns of values")
                .hint("write CROSS JOIN LATERAL (VALUES …)")),
        };
        Ok(self.within(Level::of(scope, Clause::List), analyze)?.0)
    }

    fn pivot(&mut self, plan: LogicalPlan, pivot: &Pivot<'_>) -> Result<Rows> {
        if pivot.keys.len().max(pivot.categories.len() * pivot.aggregates.len()) > COLUMNS_MAX {
            let message = format!("PIVOT can have at most {COLUMNS_MAX} columns");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.level()?.clause = Clause::From;
        let default = pivot.default.map(|tree| self.expr(tree)).transpose()?;
        let (mut read, mut cells) = (self.exprs(pivot.keys)?, Vec::new());
        self.level()?.clause = Clause::Having;
        for category in pivot.categories {
            for aggregate in pivot.aggregates {
                let (name, call) = pivot.column(category, aggregate).at(&category.expr)?;
                let mut value = self.expr(&call)?;
                if !value.expr.exists(|part| Ok(is_aggregate(part)))? {
                    let message = format!("PIVOT needs an aggregate, not {}", aggregate.expr);
                    return Err(Error::new(GROUPING_ERROR, message));
                }
                read.push(self.copy(&value)?);
                if let Some(default) = &default {
                    let both = vec![value, self.copy(default)?];
                    value = self.function("coalesce", both)?;
                }
                cells.push(Item::of(name, value));
            }
        }
        // Data without any value gives no cell, but the columns of the aggregates are still no keys.
        for aggregate in pivot.aggregates.iter().filter(|_| pivot.categories.is_empty()) {
            read.push(self.expr(&aggregate.expr)?);
        }
        let mut block = self.unread_columns(&read)?;
        let places = (1..=block.items.len() as u64).map(number).collect();
        let groups =
            self.group_by(&ast::GroupByExpr::Expressions(places, Vec::new()), &block.items)?;
        block.items.extend(cells);
        let plan = self.grouped(plan, groups, &mut block)?;
        self.finished(plan, block, false)
    }

    fn unpivot(&mut self, plan: LogicalPlan, unpivot: &Unpivot<'_>) -> Result<Rows> {
        self.level()?.clause = Clause::From;
        let values = self.exprs(unpivot.columns.iter().map(|one| &one.expr))?;
        let names = unpivot.columns.iter().map(|ExprWithAlias { expr, alias }| {
            Typed::literal(alias.as_ref().map_or_else(|| column_name(expr), fold))
        });
        let mut block = self.unread_columns(&values)?;
        self.level()?.clause = Clause::List;
        for (name, all) in [(unpivot.name, names.collect()), (unpivot.value, values)] {
            let (all, ty) = self.unify(all, Choice::List("UNPIVOT"))?;
            let each = self.rows_of(self.implementation("make_array", all)?, "UNPIVOT")?;
            block.items.push(Item::of(fold(name), each.with_type(ty)));
        }
        let plan = set_returning::expand(self, plan, block.exprs())?;
        let tested = block.items.last().filter(|_| !unpivot.keeps_nulls);
        let plan = filtered(plan, tested.map(|item| Expr::is_not_null(item.value.expr.clone())))?;
        self.finished(plan, block, false)
    }

    /// Returns a select list of the columns that none of some values reads.
    fn unread_columns(&mut self, values: &[Typed]) -> Result<Block<'static>> {
        let mut read = HashSet::new();
        for value in values {
            value.expr.apply(|part| {
                read.extend(part.try_as_col().cloned());
                if let Some(plan) = subquery_of(part) {
                    read.extend(outer_columns(plan)?);
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        let mut block = Block::default();
        for named in self.level()?.scope.columns.clone() {
            if !read.contains(&named.column) && !is_hidden(&named.name) {
                let value = self.mention(&named, Mention::Name).value();
                block.items.push(Item::of(named.name, value));
            }
        }
        Ok(block)
    }
}
