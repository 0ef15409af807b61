//! Subqueries in expressions. `execution::apply` decides later which of them become joins.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, ScalarValue, Spans};
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::{Case, Expr, Filter, LogicalPlan, Operator, Subquery, lit};
use datafusion::sql::sqlparser::ast;
use expressions::functions::array_of::ARRAY_OF;
use expressions::functions::maybe_null::scalar_value;
use expressions::walk::Walk;
use values::error::{Error, Result};

use super::bare;
use super::comparisons::comparison;
use super::operators::symbol_of;
use super::rows::is_row;
use crate::analyzer::{Analyzer, Nested};
use crate::errors::Located;
use crate::query::with::is_volatile;
use crate::query::{Rows, project};
use crate::scope::{Clause, outer_columns, subquery_of};
use crate::typed::Typed;

pub(crate) fn subquery(plan: LogicalPlan) -> Subquery {
    Subquery {
        outer_ref_columns: plan.all_out_ref_exprs(),
        subquery: Arc::new(plan),
        spans: Spans::new(),
    }
}

fn exists_where(rows: &LogicalPlan, condition: Expr) -> Result<Expr> {
    let kept = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(rows.clone()))?);
    Ok(Expr::Exists(Exists::new(subquery(project(kept, [("found", lit(true))])?), false)))
}

impl Analyzer<'_> {
    pub(super) fn inner_query(&mut self, query: &ast::Query) -> Result<Rows> {
        let level = self.level()?;
        let may_repeat = level.clause.allows_aggregates() || level.clause == Clause::GroupBy;
        // Analyzed again it would have other qualifiers, and be another expression.
        if let Some((_, rows)) =
            level.subqueries.iter().find(|(known, _)| may_repeat && known == query)
        {
            return Ok(rows.clone());
        }
        let rows = self.nested(Nested::Subqueries, |own| own.query(query))?.into_relation();
        if may_repeat && !is_volatile(&rows.plan)? {
            self.level()?.subqueries.push((query.clone(), rows.clone()));
        }
        Ok(rows)
    }

    fn one_column(&mut self, query: &ast::Query) -> Result<(LogicalPlan, Typed)> {
        let rows = self.inner_query(query)?;
        let value = <[Typed; 1]>::try_from(rows.values())
            .map_err(|_| Error::syntax("subquery must return only one column"));
        let [value] = value?;
        Ok((rows.plan, value))
    }

    pub(super) fn exists(&mut self, query: &ast::Query, negated: bool) -> Result<Typed> {
        let rows = self.inner_query(query)?;
        Ok(Typed::boolean(Expr::Exists(Exists::new(subquery(rows.plan), negated))))
    }

    pub(super) fn scalar_subquery(&mut self, query: &ast::Query) -> Result<Typed> {
        let (plan, value) = self.one_column(query)?;
        Ok(Typed::new(scalar_value(subquery(plan)), value.ty))
    }

    /// `ARRAY(SELECT …)`.
    pub(crate) fn array_subquery(&mut self, query: &ast::Query) -> Result<Typed> {
        let (plan, column) = self.one_column(query)?;
        let value = Typed::new(Expr::ScalarSubquery(subquery(plan)), column.ty);
        let ty = value.ty.clone().array();
        Ok(self.implementation(ARRAY_OF, vec![value])?.with_type(ty))
    }

    /// Analyzes the condition of WHERE, HAVING or ON, where NULL is as good as false.
    #[recursive::recursive]
    pub(crate) fn filter_condition(&mut self, tree: &ast::Expr, construct: &str) -> Result<Expr> {
        match bare(tree) {
            ast::Expr::BinaryOp { left, op: ast::BinaryOperator::And, right } => {
                Ok(self.filter_condition(left, "AND")?.and(self.filter_condition(right, "AND")?))
            }
            ast::Expr::InSubquery { expr, subquery, negated } if is_row(expr) => {
                let (rows, holds) = self.row_against(expr, Operator::Eq, subquery).at(tree)?;
                let Expr::Exists(found) =
                    exists_where(&rows, if *negated { holds.is_not_false() } else { holds })?
                else {
                    return Err(Error::internal("EXISTS was made"));
                };
                Ok(Expr::Exists(Exists { negated: *negated, ..found }))
            }
            _ => self.condition(tree, construct),
        }
    }

    /// `x IN (SELECT …)`, and `x op ANY (SELECT …)` or `ALL`.
    pub(super) fn compare_with_rows(
        &mut self,
        tree: &ast::Expr,
        op: &ast::BinaryOperator,
        is_all: bool,
        query: &ast::Query,
    ) -> Result<Typed> {
        let symbol = symbol_of(op)?;
        let Some(op) = comparison(&symbol).filter(|_| !is_row(tree)) else {
            let (rows, holds) = match comparison(&symbol) {
                Some(op) => self.row_against(tree, op, query)?,
                None => self.value_against(tree, &symbol, query)?,
            };
            let decides = if is_all { holds.clone().is_false() } else { holds.clone() };
            let unknown = lit(ScalarValue::Boolean(None));
            let branches = [
                (exists_where(&rows, decides)?, lit(!is_all)),
                (exists_where(&rows, holds.is_null())?, unknown),
            ];
            let branches =
                branches.map(|(condition, result)| (Box::new(condition), Box::new(result)));
            return Ok(Typed::boolean(Expr::Case(Case::new(
                None,
                branches.into(),
                Some(Box::new(lit(is_all))),
            ))));
        };
        let (value, rows) = (self.expr(tree)?, self.inner_query(query)?);
        let (mut plan, columns) = (rows.plan.clone(), rows.values());
        let [column] = <[Typed; 1]>::try_from(columns).map_err(|columns| {
            Error::syntax(format!(
                "subquery has too {} columns",
                if columns.is_empty() { "few" } else { "many" }
            ))
        })?;
        let mut compared = self.by_length(vec![value, column], &symbol).after(tree)?;
        let (value, column) = (Box::new(compared.remove(0)), compared.remove(0));
        // DataFusion finds no first column in VALUES.
        if column.try_as_col().is_none() || matches!(plan.head_output_expr(), Ok(None)) {
            plan = project(plan, [("compared", column)])?;
        }
        Ok(Typed::boolean(match (op, is_all) {
            (Operator::Eq, false) | (Operator::NotEq, true) => {
                Expr::InSubquery(InSubquery::new(value, subquery(plan), is_all))
            }
            _ => {
                let alias = self.unique_name("compared");
                let quantifier = if is_all { SetQuantifier::All } else { SetQuantifier::Any };
                Expr::SetComparison(SetComparison::new(
                    value,
                    subquery(Rows::aliased(plan, &alias)?),
                    op,
                    quantifier,
                ))
            }
        }))
    }

    /// `(a, b) = (SELECT …)`.
    pub(super) fn compare_row_with_query(
        &mut self,
        tree: &ast::Expr,
        op: Operator,
        query: &ast::Query,
    ) -> Result<Typed> {
        let (rows, holds) = self.row_against(tree, op, query)?;
        Ok(Typed::boolean(scalar_value(subquery(project(rows, [("compared", holds)])?))))
    }

    /// Returns the rows of a subquery under a name of their own, and their columns.
    fn compared_rows(&mut self, query: &ast::Query) -> Result<(LogicalPlan, Vec<Typed>)> {
        let mut rows = self.inner_query(query)?;
        rows.plan = Rows::aliased(rows.plan, &self.unique_name("compared"))?;
        let columns = rows.values();
        Ok((rows.plan, columns))
    }

    /// Returns the rows of a subquery, and whether a row of the query around compares so with each.
    fn row_against(
        &mut self,
        tree: &ast::Expr,
        op: Operator,
        query: &ast::Query,
    ) -> Result<(LogicalPlan, Expr)> {
        let row = self.written_row(tree)?;
        let row = row.into_iter().map(|field| self.as_outer(field)).collect::<Result<Vec<_>>>()?;
        let (rows, columns) = self.compared_rows(query)?;
        if columns.len() != row.len() {
            return Err(Error::syntax(format!(
                "subquery has too {} columns",
                if columns.len() < row.len() { "few" } else { "many" }
            )));
        }
        let op = op.swap().ok_or_else(|| Error::internal("a comparison can be turned"))?;
        Ok((rows, self.compare_rows(columns, op, row)?))
    }

    fn value_against(
        &mut self,
        tree: &ast::Expr,
        symbol: &str,
        query: &ast::Query,
    ) -> Result<(LogicalPlan, Expr)> {
        let value = self.expr(tree)?;
        let (value, (rows, columns)) = (self.as_outer(value)?, self.compared_rows(query)?);
        let [column] = <[Typed; 1]>::try_from(columns)
            .map_err(|_| Error::syntax("subquery must return only one column"))?;
        let holds = self.operator(value, symbol, column)?;
        Ok((rows, self.truth(holds, "ANY/ALL")?))
    }

    /// Returns a value of the present level as a subquery of it reads it.
    fn as_outer(&mut self, mut value: Typed) -> Result<Typed> {
        let outer = value.expr.transform_down(|expr| {
            let outer = match &expr {
                Expr::Column(column) => {
                    let level =
                        self.context.levels.last().and_then(|level| level.scope.find(column));
                    let (_, named) =
                        level.ok_or_else(|| Error::internal("a column is in its scope"))?;
                    self.reference(named, 1).expr
                }
                Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_) => {
                    let error = Error::unsupported(
                        "an aggregate or window function in a row that is compared with a subquery",
                    );
                    return Err(error.hint("compute it in a subquery in FROM").into());
                }
                _ => return Ok(Transformed::no(expr)),
            };
            Ok(Transformed::new(outer, true, TreeNodeRecursion::Jump))
        });
        value.expr = outer?.data;
        Ok(value)
    }

    /// Hands an aggregate to the query around whose columns alone it reads, as SQL has it. Returns any other as it is.
    pub(crate) fn at_its_level(&mut self, aggregate: Typed) -> Result<Typed> {
        let mut outer: Vec<Column> = Vec::new();
        aggregate.expr.apply(|part| {
            if let Expr::OuterReferenceColumn(_, column) = part {
                outer.push(column.clone());
            }
            if let Some(inner) = subquery_of(part) {
                outer.extend(outer_columns(inner)?);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let mut levels = self.context.levels.iter();
        let owner =
            levels.rposition(|level| outer.iter().any(|column| level.scope.find(column).is_some()));
        let Some(owner) = owner.filter(|at| {
            at + 1 < self.context.levels.len()
                && !aggregate.expr.any_column_refs()
                && self.context.levels[*at].clause.allows_aggregates()
        }) else {
            return Ok(aggregate);
        };
        let name = self.unique_name("outer_aggregate");
        let field = Arc::new(aggregate.ty.field(&name));
        let level = &mut self.context.levels[owner];
        let own = aggregate.expr.transform_up(|expr| match expr {
            Expr::OuterReferenceColumn(_, column) if level.scope.find(&column).is_some() => {
                Ok(Transformed::yes(Expr::Column(column)))
            }
            other => Ok(Transformed::no(other)),
        })?;
        level.outer_aggregates.push((name.clone(), own.data));
        Ok(Typed::new(
            Expr::OuterReferenceColumn(field, Column::new_unqualified(name)),
            aggregate.ty,
        ))
    }
}
