//! The analyzer rule that replaces subqueries by [`Apply`] nodes. It is the last one: right after it DataFusion refuses
//! what it cannot plan.

use std::mem::take;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, Result, ScalarValue};
use datafusion::functions_aggregate::expr_fn::{bool_or, count};
use datafusion::logical_expr::expr::{
    AggregateFunction, Case, Exists, InSubquery, ScalarFunction, SetComparison, SetQuantifier,
};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, Extension, LogicalPlan, LogicalPlanBuilder, Operator, Projection, binary_expr, ident,
    lit, not, when,
};
use expressions::registry::{self, Role};
use expressions::walk::{Walk, WalkPlan};
use values::error::Error;

use crate::apply::joined::{Place, is_correlated, is_left};
use crate::apply::newest::{NewestRows, newest_rows};
use crate::apply::parameters::Parameters;
use crate::apply::shared::SharedQueries;
use crate::apply::{Apply, Output, lateral, newest};

/// What the columns of values are called, with a number behind it.
const COLUMN: &str = "__apply_";

/// Replaces what DataFusion cannot turn into a join.
pub fn lower_subqueries(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let plan = plan.transform_down_with_subqueries(lateral::unwrapped).data()?;
    let shared = SharedQueries::of(&plan)?;
    plan.rewrite_up_with_subqueries(&mut |plan| shared.share(plan)?.transform_data(lower)).data()
}

/// Lowers the subqueries of one node; those within them were lowered before.
fn lower(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Join(join) => lateral::lower(join),
        plan if has_subquery(&plan)? => lower_expressions(plan),
        plan => Ok(Transformed::no(plan)),
    }
}

fn has_subquery(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_subqueries(|_| {
        found = true;
        Ok(TreeNodeRecursion::Stop)
    })?;
    Ok(found)
}

/// Lowers the subqueries in the expressions of a node with one input.
pub(super) fn lower_expressions(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let place = match &plan {
        LogicalPlan::Filter(_) => Place::InCondition,
        LogicalPlan::Projection(_) => Place::Item,
        _ => Place::Elsewhere,
    };
    let columns = plan.schema().columns();
    let plan = with_outer_columns(plan)?;
    let inputs = plan.inputs();
    let [input] = inputs.as_slice() else { return Ok(Transformed::no(plan)) };
    let mut lowering =
        Lowering { input: LogicalPlan::clone(input), place, made: Vec::new(), guard: None };
    let names = NamePreserver::new(&plan);
    let exprs = plan.expressions().into_iter().map(|expr| {
        let name = names.save(&expr);
        let lowered = match place {
            Place::InCondition => lowering.conditions(expr),
            _ => lowering.expr(expr),
        };
        lowered.map(|expr| name.restore(expr))
    });
    let exprs = exprs.collect::<Result<Vec<Expr>>>()?;
    if lowering.made.is_empty() {
        return Ok(Transformed::no(plan));
    }
    let lowered = plan.with_new_exprs(exprs, vec![lowering.input])?;
    if lowered.schema().fields().len() == columns.len() {
        return Ok(Transformed::yes(lowered));
    }
    let columns = columns.into_iter().map(Expr::Column).collect();
    let lowered = Projection::try_new(columns, Arc::new(lowered))?;
    Ok(Transformed::yes(LogicalPlan::Projection(lowered)))
}

/// Makes a select list carry what subqueries of ORDER BY read, where it lacks that.
fn with_outer_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Sort(sort) = &plan else { return Ok(plan) };
    let LogicalPlan::Projection(list) = sort.input.as_ref() else { return Ok(plan) };
    let mut missing: Vec<Column> = Vec::new();
    plan.apply_subqueries(|subquery| {
        for outer in subquery.all_out_ref_exprs() {
            if let Expr::OuterReferenceColumn(_, column) = outer
                && !list.schema.has_column(&column)
                && list.input.schema().has_column(&column)
                && !missing.contains(&column)
            {
                missing.push(column);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if missing.is_empty() {
        return Ok(plan);
    }
    let exprs = list.expr.iter().cloned().chain(missing.into_iter().map(Expr::Column)).collect();
    let list = Projection::try_new(exprs, Arc::clone(&list.input))?;
    plan.with_new_exprs(plan.expressions(), vec![LogicalPlan::Projection(list)])
}

struct Lowering {
    /// The input of the node, with the columns of what was lowered.
    input: LogicalPlan,
    place: Place,
    /// What was lowered, its guard, and its column.
    made: Vec<(Expr, Option<Expr>, Expr)>,
    /// True for the rows that reach the present part of a [choice](is_choice).
    guard: Option<Expr>,
}

impl Lowering {
    fn conditions(&mut self, predicate: Expr) -> Result<Expr> {
        let parts = split_conjunction_owned(predicate).into_iter().map(|part| {
            let part = self.with_lowered_operand(part)?;
            let is_subquery = matches!(part, Expr::Exists(_) | Expr::InSubquery(_));
            if is_subquery && is_left(&part, Place::Condition, &self.input) {
                Ok(part)
            } else {
                self.expr(part)
            }
        });
        let parts = parts.collect::<Result<Vec<_>>>()?;
        Ok(conjunction(parts).unwrap_or_else(|| lit(true)))
    }

    fn expr(&mut self, expr: Expr) -> Result<Expr> {
        expr.transform_down(|expr| self.subquery(expr)).data()
    }

    /// Lowers the subqueries in a value that is compared with a subquery.
    fn with_lowered_operand(&mut self, expr: Expr) -> Result<Expr> {
        if !matches!(expr, Expr::InSubquery(_) | Expr::SetComparison(_)) {
            return Ok(expr);
        }
        self.in_place(Place::Elsewhere, |this| {
            expr.map_children(|operand| this.expr(operand).map(Transformed::yes)).data()
        })
    }

    fn in_place<T>(&mut self, place: Place, lower: impl FnOnce(&mut Self) -> T) -> T {
        let around = std::mem::replace(&mut self.place, place);
        let lowered = lower(self);
        self.place = around;
        lowered
    }

    /// Lowers a CASE so that each subquery runs only for the rows that reach it.
    fn case(&mut self, mut case: Case) -> Result<Expr> {
        // A guard cannot read a subquery that DataFusion joins, as in "if there is one row, take it".
        let mut results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
        let place =
            if results.any(|one| may_find_several(one)) { Place::Elsewhere } else { self.place };
        if let Some(operand) = &mut case.expr {
            **operand = self.in_place(place, |this| this.expr(take(operand)))?;
        }
        // The conditions so far, each with the result false.
        let mut reached = Case::new(case.expr.clone(), Vec::new(), Some(Box::new(lit(true))));
        let mut is_followed = case.expr.as_deref().is_none_or(can_guard);
        for (condition, result) in &mut case.when_then_expr {
            **condition = self.in_place(place, |this| this.guarded(take(condition), &reached))?;
            is_followed &= can_guard(condition);
            let mut taken = reached.clone();
            if is_followed {
                taken.when_then_expr.push((condition.clone(), Box::new(lit(true))));
                taken.else_expr = Some(Box::new(lit(false)));
                reached.when_then_expr.push((condition.clone(), Box::new(lit(false))));
            }
            **result = self.guarded(take(result), &taken)?;
        }
        if let Some(result) = &mut case.else_expr {
            **result = self.guarded(take(result), &reached)?;
        }
        Ok(Expr::Case(case))
    }

    /// Lowers an aggregate so that the subqueries of its arguments run only for the rows that pass its FILTER.
    fn filtered(&mut self, mut call: AggregateFunction) -> Result<Expr> {
        let mut passes = Case::new(None, Vec::new(), Some(Box::new(lit(false))));
        if let Some(filter) = &mut call.params.filter {
            **filter = self.expr(take(filter))?;
            if can_guard(filter) {
                passes.when_then_expr.push((filter.clone(), Box::new(lit(true))));
            }
        }
        let keys = call.params.order_by.iter_mut().map(|key| &mut key.expr);
        for value in call.params.args.iter_mut().chain(keys) {
            *value = self.guarded(take(value), &passes)?;
        }
        Ok(Expr::AggregateFunction(call))
    }

    /// Lowers `coalesce` so that a subquery runs only for the rows in which the arguments before it are NULL.
    fn coalesce(&mut self, mut call: ScalarFunction) -> Result<Expr> {
        let mut reached = Case::new(None, Vec::new(), Some(Box::new(lit(true))));
        for argument in &mut call.args {
            *argument = self.guarded(take(argument), &reached)?;
            if can_guard(argument) {
                let is_known = Box::new(argument.clone().is_not_null());
                reached.when_then_expr.push((is_known, Box::new(lit(false))));
            }
        }
        Ok(Expr::ScalarFunction(call))
    }

    /// Lowers an expression for the rows in which `taken` is true; for all if that has no branch.
    fn guarded(&mut self, result: Expr, taken: &Case) -> Result<Expr> {
        if taken.when_then_expr.is_empty() || !holds_subquery(&result) {
            return self.expr(result);
        }
        let taken = Expr::Case(taken.clone());
        let guard = match self.guard.clone() {
            Some(around) => when(around, taken).otherwise(lit(false))?,
            None => taken,
        };
        let around = self.guard.replace(guard);
        let lowered = self.expr(result);
        self.guard = around;
        lowered
    }

    fn subquery(&mut self, expr: Expr) -> Result<Transformed<Expr>> {
        if is_choice(&expr) && holds_subquery(&expr) {
            let lowered = match expr {
                Expr::Case(case) => self.case(case)?,
                Expr::ScalarFunction(call) => self.coalesce(call)?,
                Expr::AggregateFunction(call) => self.filtered(call)?,
                other => other,
            };
            return Ok(Transformed::new(lowered, true, TreeNodeRecursion::Jump));
        }
        let expr = self.with_lowered_operand(expr)?;
        if is_left(&expr, self.place, &self.input) && array_of(&expr).is_none() {
            return Ok(Transformed::no(expr));
        }
        if let Some((.., column)) = self
            .made
            .iter()
            .find(|(known, guard, _)| *known == expr && (guard.is_none() || *guard == self.guard))
        {
            return Ok(Transformed::new(column.clone(), true, TreeNodeRecursion::Jump));
        }
        let name = format!("{COLUMN}{}", self.made.len());
        if self.joins(&expr, &name)? {
            self.made.push((expr, None, ident(&name)));
            return Ok(Transformed::new(ident(name), true, TreeNodeRecursion::Jump));
        }
        let mut parameters = Parameters::of(&self.input);
        let (inner, output) = match &expr {
            Expr::ScalarSubquery(subquery) => {
                (parameters.bind(plan_of(&subquery.subquery))?, Output::Value(name.clone()))
            }
            Expr::Exists(Exists { subquery, negated }) => {
                let inner = parameters.bind(plan_of(&subquery.subquery))?;
                (exists(inner, *negated)?, Output::Value(name.clone()))
            }
            Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
                let inner = parameters.bind(plan_of(&subquery.subquery))?;
                let value = parameters.value(expr.as_ref().clone())?;
                let op = if *negated { Operator::NotEq } else { Operator::Eq };
                (compared(value, op, *negated, inner)?, Output::Value(name.clone()))
            }
            Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
                let inner = parameters.bind(plan_of(&subquery.subquery))?;
                let value = parameters.value(expr.as_ref().clone())?;
                let all = *quantifier == SetQuantifier::All;
                (compared(value, *op, all, inner)?, Output::Value(name.clone()))
            }
            other => match array_of(other) {
                Some(inner) => (parameters.bind(plan_of(inner))?, Output::Array(name.clone())),
                None => return Ok(Transformed::no(expr)),
            },
        };
        let mut outer = parameters.outer;
        let guard = self.guard.clone().filter(|_| !outer.is_empty());
        outer.extend(guard.clone());
        let input = take(&mut self.input);
        let apply = Apply::try_new(input, Arc::new(inner), outer, output)?;
        let node = Arc::new(Apply { is_guarded: guard.is_some(), ..apply });
        self.input = LogicalPlan::Extension(Extension { node });
        let column = ident(name);
        self.made.push((expr, guard, column.clone()));
        Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
    }
}

impl Lowering {
    /// Gives the input the value of a subquery as a column, if that needs no [`Apply`].
    fn joins(&mut self, expr: &Expr, name: &str) -> Result<bool> {
        match (expr, &self.input) {
            (Expr::ScalarSubquery(subquery), _) => self.joins_newest(&subquery.subquery, name),
            // `SELECT EXISTS (…)` is a query like any other, whose plan can be kept.
            (Expr::Exists(Exists { subquery, negated }), LogicalPlan::EmptyRelation(input))
                if input.produce_one_row
                    && input.schema.fields().is_empty()
                    && !is_correlated(&subquery.subquery) =>
            {
                let answer =
                    LogicalPlanBuilder::from(exists(plan_of(&subquery.subquery), *negated)?);
                self.input = answer.project([ident("exists").alias(name)])?.build()?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Joins the value of the newest row that belongs to each row, where the subquery asks for that.
    fn joins_newest(&mut self, subquery: &LogicalPlan, name: &str) -> Result<bool> {
        let Some(NewestRows { plan, keys }) = newest_rows(subquery, name)? else {
            return Ok(false);
        };
        if !keys.iter().all(|(outer, _)| self.input.schema().has_column(outer)) {
            return Ok(false);
        }
        let mut columns = plan.schema().columns().into_iter();
        let value = columns.next().map(|value| Expr::Column(value).alias(name));
        let newest = LogicalPlanBuilder::from(plan);
        let newest = newest.project(value.into_iter().chain(columns.map(Expr::Column)))?.build()?;
        let input = LogicalPlanBuilder::from(take(&mut self.input));
        self.input = input.join_on(newest, JoinType::Left, newest::condition(&keys))?.build()?;
        Ok(true)
    }
}

/// Returns whether an expression computes some of its parts only for some rows.
fn is_choice(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(_) => registry::has_role(expr, Role::Coalesce),
        Expr::AggregateFunction(call) => call.params.filter.is_some(),
        other => matches!(other, Expr::Case(_)),
    }
}

/// Returns whether a lowered condition can be computed a second time, before the subqueries that it guards.
fn can_guard(condition: &Expr) -> bool {
    !condition.is_volatile() && !holds_subquery(condition)
}

/// Returns whether an expression runs a subquery for each row that fails if it finds several.
fn may_find_several(expr: &Expr) -> bool {
    let may_fail = |part: &Expr| {
        Ok(matches!(part, Expr::ScalarSubquery(inner)
            if is_correlated(&inner.subquery) && inner.subquery.max_rows().is_none_or(|rows| rows > 1)))
    };
    expr.exists(may_fail).unwrap_or(true)
}

pub(super) fn holds_subquery(expr: &Expr) -> bool {
    let is_subquery = |expr: &Expr| {
        Ok(matches!(
            expr,
            Expr::ScalarSubquery(_)
                | Expr::Exists(_)
                | Expr::InSubquery(_)
                | Expr::SetComparison(_)
        ))
    };
    expr.exists(is_subquery).unwrap_or(true)
}

fn plan_of(subquery: &Arc<LogicalPlan>) -> LogicalPlan {
    subquery.as_ref().clone()
}

/// Returns the subquery whose rows `ARRAY(…)` takes together.
pub(super) fn array_of(expr: &Expr) -> Option<&Arc<LogicalPlan>> {
    match registry::arguments_of(expr, Role::ArraySubquery)? {
        [Expr::ScalarSubquery(subquery)] => Some(&subquery.subquery),
        _ => None,
    }
}

/// Returns the query of whether a query has a row.
fn exists(inner: LogicalPlan, negated: bool) -> Result<LogicalPlan> {
    let inner = LogicalPlanBuilder::from(inner).limit(0, Some(1))?;
    let inner = inner.aggregate(Vec::<Expr>::new(), [count(lit(1)).alias("rows")])?;
    let wanted = if negated { ident("rows").eq(lit(0_i64)) } else { ident("rows").gt(lit(0_i64)) };
    inner.project([wanted.alias("exists")])?.build()
}

/// Returns the query of whether a value compares so with one value of a query, or with `all`: NULL where that cannot be
/// known.
fn compared(value: Expr, op: Operator, all: bool, inner: LogicalPlan) -> Result<LogicalPlan> {
    let of = inner.schema().columns().into_iter().next();
    let of = of.ok_or_else(|| Error::new("42601", "subquery has too few columns"))?;
    let holds = binary_expr(value, op, Expr::Column(of));
    let decides = if all { not(holds.clone()) } else { holds.clone() };
    let aggregates = [bool_or(decides).alias("decided"), bool_or(holds.is_null()).alias("unknown")];
    let inner = LogicalPlanBuilder::from(inner).aggregate(Vec::<Expr>::new(), aggregates)?;
    let answer = when(ident("decided").is_true(), lit(!all))
        .when(ident("unknown").is_true(), lit(ScalarValue::Boolean(None)))
        .otherwise(lit(all))?;
    inner.project([answer.alias("compared")])?.build()
}
