//! Joins: their conditions, the columns that USING merges, and items that read the columns of those before them.

use datafusion::common::{Column, DFSchema, JoinType, TableReference};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator};
use datafusion::sql::sqlparser::ast::{self, JoinConstraint, JoinOperator};
use expressions::functions::asof_match::MATCH_FUNCTION;
use model::sqlstate::{
    AMBIGUOUS_COLUMN, DUPLICATE_COLUMN, INVALID_COLUMN_REFERENCE, UNDEFINED_COLUMN,
};
use sql::ast::parts;
use sql::parser::from_items::USING_ALIAS;
use values::error::{Error, Result};

use super::Source;
use crate::analyzer::Analyzer;
use crate::catalog::Mention;
use crate::errors::{DUPLICATE_ALIAS, Located};
use crate::expr::subqueries::subquery;
use crate::expr::{Choice, balanced};
use crate::query::select::filtered;
use crate::query::{Rows, extended};
use crate::scope::{Clause, Entry, Level, Named, Scope, outer_columns};
use crate::typed::Typed;

/// Returns one scope of several that stand side by side.
pub(super) fn beside(scopes: &[&Scope]) -> Scope {
    let entries = scopes.iter().flat_map(|scope| scope.entries.iter().cloned()).collect();
    Scope {
        entries,
        columns: scopes.iter().flat_map(|scope| scope.columns.iter().cloned()).collect(),
    }
}

/// Returns the kind of a join, its constraint, and the MATCH_CONDITION of an ASOF JOIN.
#[deny(clippy::wildcard_enum_match_arm)]
fn kind_of(operator: &JoinOperator) -> Result<(JoinType, &JoinConstraint, Option<&ast::Expr>)> {
    let (kind, constraint) = match operator {
        JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => {
            (JoinType::Inner, on)
        }
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (JoinType::Left, on),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (JoinType::Right, on),
        JoinOperator::FullOuter(on) => (JoinType::Full, on),
        JoinOperator::Semi(on) | JoinOperator::LeftSemi(on) => (JoinType::LeftSemi, on),
        JoinOperator::RightSemi(on) => (JoinType::RightSemi, on),
        JoinOperator::Anti(on) | JoinOperator::LeftAnti(on) => (JoinType::LeftAnti, on),
        JoinOperator::RightAnti(on) => (JoinType::RightAnti, on),
        JoinOperator::AsOf { match_condition, constraint } => {
            return Ok((JoinType::Left, constraint, Some(match_condition)));
        }
        JoinOperator::CrossApply | JoinOperator::OuterApply => {
            return Err(Error::unsupported("APPLY").hint("use JOIN LATERAL"));
        }
        JoinOperator::StraightJoin(_)
        | JoinOperator::ArrayJoin
        | JoinOperator::LeftArrayJoin
        | JoinOperator::InnerArrayJoin => {
            return Err(Error::unsupported("this kind of join"));
        }
    };
    Ok((kind, constraint, None))
}

/// Removes the only column of a name from a side of a join.
fn take(columns: &mut Vec<Named>, name: &str, side: &str) -> Result<Named> {
    let missing = || {
        Error::new(
            UNDEFINED_COLUMN,
            format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
        )
    };
    let at = columns.iter().position(|named| named.name == name);
    let taken = columns.remove(at.ok_or_else(missing)?);
    if columns.iter().any(|named| named.name == name) {
        return Err(Error::new(
            AMBIGUOUS_COLUMN,
            format!("common column name \"{name}\" appears more than once in {side} table"),
        ));
    }
    Ok(taken)
}

/// Returns the names that USING or NATURAL shares.
fn shared_names(constraint: &JoinConstraint, left: &Scope, right: &Scope) -> Result<Vec<String>> {
    let mut names = Vec::new();
    match constraint {
        JoinConstraint::On(_) | JoinConstraint::None => {}
        JoinConstraint::Natural => {
            let is_shared =
                |named: &&Named| right.columns.iter().any(|other| other.name == named.name);
            names.extend(left.columns.iter().filter(is_shared).map(|named| named.name.clone()));
        }
        JoinConstraint::Using(written) => {
            for name in written {
                let [name] = <[String; 1]>::try_from(parts(name)?)
                    .map_err(|_| Error::syntax("USING names columns"))?;
                if names.contains(&name) {
                    return Err(Error::new(
                        DUPLICATE_COLUMN,
                        format!("column name \"{name}\" appears more than once in USING clause"),
                    ));
                }
                names.extend((!name.starts_with(USING_ALIAS)).then_some(name));
            }
        }
    }
    Ok(names)
}

fn reads(plan: &LogicalPlan, other: &LogicalPlan) -> Result<bool> {
    Ok(outer_columns(plan)?.iter().any(|column| other.schema().has_column(column)))
}

/// Marks a plan that reads the columns of another as one to run for each row of that.
fn lateral(plan: LogicalPlan, left: &LogicalPlan, kind: JoinType) -> Result<LogicalPlan> {
    if !reads(&plan, left)? {
        return Ok(plan);
    }
    if !matches!(kind, JoinType::Inner | JoinType::Left) {
        let message = "invalid reference to FROM-clause entry: the combining JOIN type must be INNER or LEFT for a LATERAL reference";
        return Err(Error::new(INVALID_COLUMN_REFERENCE, message));
    }
    match plan {
        LogicalPlan::SubqueryAlias(named) => Rows::aliased(
            LogicalPlan::Subquery(subquery(std::sync::Arc::unwrap_or_clone(named.input))),
            named.alias.table(),
        ),
        other => Ok(LogicalPlan::Subquery(subquery(other))),
    }
}

/// Orders the columns of joins as version 0.1.0 did: by their relations, where a shared column has its place in the
/// relation whose name sorts first.
fn in_early_order(scope: &mut Scope) {
    let names: Vec<String> = scope.columns.iter().map(|named| named.name.clone()).collect();
    let all: Vec<_> = scope
        .entries
        .iter()
        .flat_map(|entry| {
            // A view had no database in its name.
            let path = &entry.path[if entry.is_view { entry.path.len() - 1 } else { 0 }..];
            entry.columns.iter().map(move |named| (path, named))
        })
        .collect();
    scope.columns.sort_by_cached_key(|column| {
        let is_only = names.iter().filter(|name| **name == column.name).count() == 1;
        let places = all.iter().enumerate().filter(|(_, (_, other))| {
            other.name == column.name && (is_only || other.column == column.column)
        });
        places.min_by_key(|(_, (path, _))| (path.len(), *path)).map(|(at, _)| at)
    });
}

impl Analyzer<'_> {
    pub(crate) fn from(&mut self, items: &[ast::TableWithJoins]) -> Result<Source> {
        let Some((first, rest)) = items.split_first() else {
            return Ok(Source {
                plan: LogicalPlanBuilder::empty(true).build()?,
                scope: Scope::default(),
            });
        };
        let mut all = self.joined(first, &[])?;
        for item in rest {
            let next = self.joined(item, &[&all.scope])?;
            all = self.join(all, next, (JoinType::Inner, &JoinConstraint::None, None)).at(item)?;
        }
        Ok(all)
    }

    pub(super) fn joined(
        &mut self,
        item: &ast::TableWithJoins,
        before: &[&Scope],
    ) -> Result<Source> {
        let ast::TableWithJoins { relation, joins } = item;
        let mut all = self.factor(relation, before).and_then(|one| self.with_mark(one))?;
        // Every join sees the rows of all nodes.
        for ast::Join { relation, global: _always, join_operator } in joins {
            let next = self.factor(relation, &[before, &[&all.scope]].concat())?;
            let (next, kind) = (self.with_mark(next)?, kind_of(join_operator)?);
            all = self.join(all, next, kind).at(relation)?;
            if let JoinConstraint::Using(names) = kind.1
                && let Some((last, shared)) = names.split_last()
                && let Some(alias) = parts(last)?.concat().strip_prefix(USING_ALIAS)
            {
                let columns = all.scope.columns.iter().take(shared.len()).cloned().collect();
                let own =
                    Scope::of(Entry { path: vec![alias.to_owned()], columns, ..Entry::default() });
                Self::check_names(&all.scope, &own)?;
                all.scope.entries.extend(own.entries);
            }
        }
        if self.context.has_early_wildcards && !joins.is_empty() {
            in_early_order(&mut all.scope);
        }
        Ok(all)
    }

    /// Refuses two items of one name.
    fn check_names(left: &Scope, right: &Scope) -> Result<()> {
        for (one, other) in
            left.entries.iter().flat_map(|one| right.entries.iter().map(move |other| (one, other)))
        {
            let is_same = !one.path.is_empty()
                && !other.path.is_empty()
                && one.path.iter().rev().zip(other.path.iter().rev()).all(|(a, b)| a == b);
            if is_same {
                return Err(Error::new(
                    DUPLICATE_ALIAS,
                    format!("table name \"{}\" specified more than once", one.name()),
                ));
            }
        }
        Ok(())
    }

    fn join(
        &mut self,
        mut left: Source,
        mut right: Source,
        (kind, constraint, nearest): (JoinType, &JoinConstraint, Option<&ast::Expr>),
    ) -> Result<Source> {
        Self::check_names(&left.scope, &right.scope)?;
        let (mut conditions, mut pairs) = (Vec::new(), Vec::new());
        let on = if let JoinConstraint::On(on) = constraint { Some(on) } else { None };
        if on.is_some() || nearest.is_some() {
            self.within(Level::of(beside(&[&left.scope, &right.scope]), Clause::On), |own| {
                conditions.extend(on.map(|on| own.filter_condition(on, "JOIN/ON")).transpose()?);
                if let Some(nearest) = nearest {
                    let both = left.plan.schema().join(right.plan.schema())?;
                    conditions.push(own.match_condition(nearest, &both)?);
                }
                Ok(())
            })?;
        }
        let kept = match kind {
            JoinType::LeftSemi | JoinType::LeftAnti => Some(left.scope.clone()),
            JoinType::RightSemi | JoinType::RightAnti => Some(right.scope.clone()),
            _ => None,
        };
        for name in shared_names(constraint, &left.scope, &right.scope)? {
            let pair = [
                take(&mut left.scope.columns, &name, "left")?,
                take(&mut right.scope.columns, &name, "right")?,
            ];
            let [one, other] = pair.each_ref().map(|named| self.reference(named, 0));
            conditions.push(self.compare(one, Operator::Eq, other)?);
            pairs.push(pair);
        }
        let plan = self.join_plan(left.plan, right.plan, kind, balanced(conditions, Expr::and))?;
        if let Some(scope) = kept {
            return Ok(Source { plan, scope });
        }
        left.scope.entries.iter_mut().for_each(|entry| {
            entry.is_optional |= matches!(kind, JoinType::Right | JoinType::Full)
        });
        right
            .scope
            .entries
            .iter_mut()
            .for_each(|entry| entry.is_optional |= matches!(kind, JoinType::Left | JoinType::Full));
        let (plan, mut columns) = self.merged(plan, pairs, kind)?;
        columns.extend(left.scope.columns.into_iter().chain(right.scope.columns));
        let scope = Scope { entries: [left.scope.entries, right.scope.entries].concat(), columns };
        Ok(Source { plan, scope })
    }

    /// Analyzes the MATCH_CONDITION of an ASOF JOIN, with its TOLERANCE.
    fn match_condition(&mut self, written: &ast::Expr, sides: &DFSchema) -> Result<Expr> {
        let (condition, tolerance) = sql::parser::tolerance::split(written);
        let mut arguments = vec![Typed::boolean(self.condition(condition, "MATCH_CONDITION")?)];
        // The rule that plans the join refuses any other condition.
        if let (Some(tree), Expr::BinaryExpr(times)) = (tolerance, &arguments[0].expr) {
            let (value, form) = (self.expr(tree)?, times.left.get_type(sides)?);
            let most = self.constant_length("TOLERANCE", value, &form).at(tree)?;
            arguments.push(Typed::literal(most));
        }
        Ok(self.implementation(MATCH_FUNCTION, arguments)?.expr)
    }

    fn join_plan(
        &mut self,
        left: LogicalPlan,
        right: LogicalPlan,
        kind: JoinType,
        condition: Option<Expr>,
    ) -> Result<LogicalPlan> {
        // In `a, b JOIN LATERAL (… a.x …) ON …`, the join would run again for each row of `a`.
        if let (LogicalPlan::Join(inner), JoinType::Inner, None) = (&right, kind, &condition)
            && inner.join_type == JoinType::Inner
            && inner.on.is_empty()
            && reads(&inner.right, &left)?
            && !reads(&inner.right, &inner.left)?
        {
            let left = self.join_plan(left, inner.right.as_ref().clone(), kind, None)?;
            return self.join_plan(left, inner.left.as_ref().clone(), kind, inner.filter.clone());
        }
        let always = Typed::literal(true).expr;
        // Computed rows are never missing, so without a condition a left join adds none.
        let has_all = kind == JoinType::Left && condition.as_ref() == Some(&always);
        if (kind == JoinType::Inner || has_all)
            && let Some(plan) = self.with_computed_rows(&left, &right)?
        {
            return filtered(plan, condition);
        }
        let right = lateral(right, &left, kind)?;
        let left = LogicalPlanBuilder::from(left);
        let joined = match condition {
            None if kind == JoinType::Inner => left.cross_join(right)?,
            condition => left.join_on(right, kind, [condition.unwrap_or(always)])?,
        };
        Ok(joined.build()?)
    }

    /// Returns one column for each pair that USING merges: that of the side which has all rows, or else a new one.
    fn merged(
        &mut self,
        plan: LogicalPlan,
        pairs: Vec<[Named; 2]>,
        kind: JoinType,
    ) -> Result<(LogicalPlan, Vec<Named>)> {
        let (mut columns, mut computed) = (Vec::new(), Vec::new());
        for [left, right] in pairs {
            self.mention(&left, Mention::Name);
            self.mention(&right, Mention::Name);
            let is_common = left.ty.oid() == right.ty.oid();
            let value = match kind {
                JoinType::Full => self.function(
                    "coalesce",
                    vec![self.reference(&left, 0), self.reference(&right, 0)],
                )?,
                _ => {
                    let at = usize::from(kind == JoinType::Right);
                    if is_common {
                        columns.push(if at == 0 { left } else { right });
                        continue;
                    }
                    self.unify(vec![left.value(), right.value()], Choice::List("JOIN/USING"))?
                        .0
                        .swap_remove(at)
                }
            };
            let (qualifier, name) = (
                TableReference::bare(self.unique_name("using")),
                self.unique_name(&format!("merged_{}", left.name)),
            );
            computed.push(value.expr.alias_qualified(Some(qualifier.clone()), &name));
            columns.push(Named {
                name: left.name,
                column: Column::new(Some(qualifier), name),
                ty: value.ty,
            });
        }
        Ok((if computed.is_empty() { plan } else { extended(plan, computed)? }, columns))
    }
}
