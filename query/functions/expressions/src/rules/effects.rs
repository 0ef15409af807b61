//! Calls that lock, unlock or signal run once for each row that reaches them. A part of the rule `random_once`.
//!
//! DataFusion runs asynchronous functions for all rows before the expression around them, copies the conditions of CASE,
//! and drops columns that nobody reads. So each call becomes a column of its own, and gets NULL, with which it does
//! nothing, for the rows that CASE, `coalesce`, AND and OR keep from it.

use std::mem::take;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    BinaryExpr, Expr, FetchType, Filter, LogicalPlan, LogicalPlanBuilder, Operator, Projection,
    SkipType, Sort, SubqueryAlias, cast, ident, lit, when,
};

use crate::functions::arrays::WITHOUT;
use crate::functions::clock::CLOCK;
use crate::registry::{self, Role};
use crate::rules::walk::rewrite_expressions;
use crate::walk::Walk;

/// What the columns are called, with a number behind it.
const COLUMN: &str = "__effect_";

/// Returns whether a node has such calls within other expressions.
pub(super) fn are_nested_in(plan: &LogicalPlan) -> bool {
    fn is_nested(expr: &Expr) -> bool {
        match expr {
            Expr::Alias(alias) => is_nested(&alias.expr),
            Expr::ScalarFunction(call) => call.args.iter().any(has_effect),
            other => has_effect(other),
        }
    }
    match plan {
        LogicalPlan::Projection(node) => {
            node.expr.iter().any(|expr| is_nested(expr) || has_choices(expr))
                || (node.expr.iter().any(has_effect) && node.expr.iter().any(reads_clock))
        }
        LogicalPlan::Filter(node) => has_effect(&node.predicate) || has_choices(&node.predicate),
        LogicalPlan::Aggregate(node) => {
            node.aggr_expr.iter().any(|expr| has_effect(expr) || has_choices(expr))
        }
        _ => false,
    }
}

/// Gives each call of `nextval` and `currval` in a projection a second argument of its own: DataFusion lets equal
/// asynchronous calls share one result.
pub(super) fn numbered(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(node) = &plan else { return Ok(Transformed::no(plan)) };
    if !node.expr.iter().any(has_effect) {
        return Ok(Transformed::no(plan));
    }
    let mut count = 0_i64;
    rewrite_expressions(plan, |expr| match expr {
        Expr::ScalarFunction(mut call)
            if matches!(
                registry::scalar(&call.func).role,
                Some(Role::SequenceAdvancer | Role::SequenceReader)
            ) && call.args.len() == 1 =>
        {
            count += 1;
            call.args.push(lit(count));
            Ok(Transformed::yes(Expr::ScalarFunction(call)))
        }
        other => Ok(Transformed::no(other)),
    })
}

/// Computes the calls of a node in projections below it.
pub(super) fn computed_first(plan: LogicalPlan) -> Result<LogicalPlan> {
    let input = LogicalPlan::clone(plan.inputs()[0]);
    let mut below =
        Below { input, shared: Vec::new(), is_filter: matches!(plan, LogicalPlan::Filter(_)) };
    let (names, mut exprs) = (NamePreserver::new(&plan), Vec::new());
    for expr in plan.expressions() {
        let name = names.save(&expr);
        exprs.push(name.restore(below.lower(expr, &lit(true))?));
    }
    let lowered = plan.with_new_exprs(exprs, vec![below.input])?;
    if !matches!(plan, LogicalPlan::Filter(_)) {
        return Ok(lowered);
    }
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(lowered))?))
}

/// Reads the columns of a subquery that lock, notify or signal, in a condition that always holds.
pub(super) fn kept(mut node: SubqueryAlias) -> Result<Transformed<LogicalPlan>> {
    let acts = |expr: &Expr| match expr {
        Expr::Column(column) => Ok(column.name.starts_with(COLUMN)),
        Expr::ScalarFunction(call) => Ok(is_effect(expr) || call.name() == "pg_notify"),
        _ => Ok(false),
    };
    let mut conditions = Vec::new();
    if let LogicalPlan::Projection(list) = node.input.as_ref() {
        for (at, expr) in list.expr.iter().enumerate() {
            if expr.exists(acts)? {
                let column = Expr::Column(Column::from(list.schema.qualified_field(at)));
                conditions.push(reading(column));
            }
        }
    }
    let Some(condition) = conjunction(conditions) else {
        return Ok(Transformed::no(LogicalPlan::SubqueryAlias(node)));
    };
    node.input = Arc::new(LogicalPlan::Filter(Filter::try_new(condition, node.input)?));
    Ok(Transformed::yes(LogicalPlan::SubqueryAlias(node)))
}

/// Makes the calls of a select list run in the order of ORDER BY, and for no row beyond LIMIT.
pub(super) fn after_sort(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Sort(_) => sorted_first(plan, None),
        LogicalPlan::Limit(limit)
            if let (Ok(SkipType::Literal(skip)), Ok(FetchType::Literal(Some(fetch @ 1..)))) =
                (limit.get_skip_type(), limit.get_fetch_type()) =>
        {
            plan.map_children(|input| sorted_first(input, skip.checked_add(fetch)))
        }
        _ => Ok(Transformed::no(plan)),
    }
}

/// Repeats a sort below its select list and a filter that locks, if no key needs the calls.
fn sorted_first(plan: LogicalPlan, fetch: Option<usize>) -> Result<Transformed<LogicalPlan>> {
    let sort = match &plan {
        LogicalPlan::Projection(_) => return plan.map_children(|input| sorted_first(input, fetch)),
        LogicalPlan::Sort(sort) => sort,
        _ => return Ok(Transformed::no(plan)),
    };
    let mut list = match sort.input.as_ref() {
        LogicalPlan::Projection(list)
            if list.expr.iter().any(has_effect) || fetch.and(locking(&list.input)).is_some() =>
        {
            list.clone()
        }
        _ => return Ok(Transformed::no(plan)),
    };
    let inline = |part: Expr| match &part {
        Expr::Column(column) => {
            Ok(Transformed::yes(list.expr[list.schema.index_of_column(column)?].clone().unalias()))
        }
        _ => Ok(Transformed::no(part)),
    };
    let mut expr = sort.expr.clone();
    for key in &mut expr {
        key.expr = take(&mut key.expr).transform_up(inline)?.data;
    }
    if expr.iter().any(|key| key.expr.is_volatile() || has_effect(&key.expr)) {
        return Ok(Transformed::no(plan));
    }
    list.input = Arc::new(match fetch.and(locking(&list.input)) {
        Some(filter) => {
            let sorted =
                LogicalPlan::Sort(Sort { expr, input: Arc::clone(&filter.input), fetch: None });
            let tried =
                LogicalPlan::Filter(Filter::try_new(filter.predicate.clone(), Arc::new(sorted))?);
            LogicalPlanBuilder::from(tried).limit(0, fetch)?.build()?
        }
        None => LogicalPlan::Sort(Sort { expr, input: Arc::clone(&list.input), fetch }),
    });
    let input = Arc::new(LogicalPlan::Projection(list));
    Ok(Transformed::yes(LogicalPlan::Sort(Sort { input, ..sort.clone() })))
}

/// Returns a node if it is a filter that tries advisory locks.
fn locking(plan: &LogicalPlan) -> Option<&Filter> {
    let LogicalPlan::Filter(filter) = plan else { return None };
    let is_lock = |expr: &Expr| Ok(registry::has_role(expr, Role::TryLock));
    filter.predicate.exists(is_lock).ok()?.then_some(filter)
}

/// Returns a condition that always holds, and needs a column.
fn reading(column: Expr) -> Expr {
    cast(column.is_null(), DataType::Int32).gt_eq(lit(0_i32))
}

fn is_effect(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    !call.args.is_empty()
        && (call.func.as_async().is_some() || call.name().starts_with("pg_advisory_unlock"))
}

fn is_clock(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == CLOCK)
}

fn reads_clock(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(is_clock(expr))).unwrap_or(false)
}

pub(super) fn has_effect(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(is_effect(expr))).unwrap_or(false)
}

/// Returns the arguments of a call of a function.
fn arguments_of<'a>(expr: &'a Expr, name: &str) -> Option<&'a [Expr]> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == name => Some(&call.args),
        _ => None,
    }
}

/// Returns the arguments of a `coalesce` from a volatile one on. The analyzer puts them into an array, so that each is
/// computed once in any node. But then they are computed for all rows.
fn choices(expr: &Expr) -> Option<&[Expr]> {
    let last = arguments_of(expr, "coalesce")?.last()?;
    let [known, Expr::Literal(ScalarValue::Int64(Some(1)), _)] =
        arguments_of(last, "array_element")?
    else {
        return None;
    };
    let [all, Expr::Literal(removed, _)] = arguments_of(known, WITHOUT)? else { return None };
    let all = arguments_of(all, "make_array")?;
    (removed.is_null() && all.first()?.is_volatile()).then_some(all)
}

fn has_choices(expr: &Expr) -> bool {
    expr.exists(|expr| Ok(choices(expr).is_some())).unwrap_or(false)
}

/// The input of a node, with the columns that are computed for it.
struct Below {
    input: LogicalPlan,
    /// The calls of users' functions so far, with their columns. Equal ones are copies of one call.
    shared: Vec<(Expr, Expr)>,
    /// Whether the expression at hand decides about a row, so that NULL is as good as false.
    is_filter: bool,
}

impl Below {
    /// Replaces the calls in an expression that is evaluated for the rows where `reached` holds.
    fn lower(&mut self, mut expr: Expr, reached: &Expr) -> Result<Expr> {
        // The clock is read before the calls that follow it, such as `pg_sleep`.
        if is_clock(&expr) {
            let time = self.column(expr)?;
            self.input = LogicalPlan::Filter(Filter::try_new(
                reading(time.clone()),
                Arc::new(take(&mut self.input)),
            )?);
            return Ok(time);
        }
        if !has_effect(&expr) && !reads_clock(&expr) && !has_choices(&expr) {
            return Ok(expr);
        }
        let listed = choices(&expr).map(<[Expr]>::to_vec);
        let (is_filter, mut reached) = (take(&mut self.is_filter), reached.clone());
        match &mut expr {
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                self.is_filter = is_filter;
                let left = self.fix(left, &reached)?;
                let goes_on = match (*op, is_filter) {
                    (Operator::Or, _) => left.is_not_true(),
                    (_, true) => left.is_true(),
                    (_, false) => left.is_not_false(),
                };
                **right = self.lower(take(right.as_mut()), &reached.and(goes_on))?;
            }
            Expr::Case(case) => self.lower_case(case, reached)?,
            Expr::ScalarFunction(call) if call.name() == "coalesce" => {
                if let Some(listed) = listed {
                    call.args.pop();
                    call.args.extend(listed);
                }
                for (at, arg) in call.args.iter_mut().enumerate() {
                    if at > 0 && arg.is_volatile() && !has_effect(arg) {
                        *arg = when(reached.clone(), take(arg)).end()?;
                    }
                    let value = self.fix(arg, &reached)?;
                    reached = reached.and(value.is_null());
                }
            }
            other => *other = self.lower_call(take(other), reached)?,
        }
        self.is_filter = is_filter;
        Ok(expr)
    }

    fn lower_case(&mut self, case: &mut Case, mut reached: Expr) -> Result<()> {
        let operand = case.expr.as_deref_mut().map(|expr| self.fix(expr, &reached)).transpose()?;
        for (condition, result) in &mut case.when_then_expr {
            let mut holds = self.fix(condition, &reached)?;
            if let Some(operand) = operand.clone() {
                holds = operand.eq(holds);
            }
            let chosen = reached.clone().and(holds.clone().is_true());
            **result = self.lower(take(result.as_mut()), &chosen)?;
            reached = reached.and(holds.is_not_true());
        }
        if let Some(otherwise) = case.else_expr.as_deref_mut() {
            *otherwise = self.lower(take(otherwise), &reached)?;
        }
        Ok(())
    }

    /// Lowers an expression that evaluates all its parts.
    fn lower_call(&mut self, mut expr: Expr, mut reached: Expr) -> Result<Expr> {
        if let Expr::AggregateFunction(call) = &mut expr
            && let Some(filter) = call.params.filter.as_deref_mut()
        {
            reached = self.fix(filter, &reached)?.is_true();
        }
        let width = self.input.schema().fields().len();
        expr = expr.map_children(|part| self.lower(part, &reached).map(Transformed::yes))?.data;
        if !is_effect(&expr) {
            return Ok(expr);
        }
        // The optimizer would merge the calls among its arguments back into it.
        let inner = self.input.schema().columns().into_iter().skip(width);
        if let Some(condition) = conjunction(inner.map(Expr::Column).map(reading)) {
            self.input =
                LogicalPlan::Filter(Filter::try_new(condition, Arc::new(take(&mut self.input)))?);
        }
        if let Expr::ScalarFunction(call) = &mut expr {
            call.args[0] = when(reached, take(&mut call.args[0])).end()?;
        }
        if !matches!(&expr, Expr::ScalarFunction(call) if registry::routine_name(&call.func).is_some())
        {
            return self.column(expr);
        }
        if let Some((_, column)) = self.shared.iter().find(|(call, _)| *call == expr) {
            return Ok(column.clone());
        }
        let column = self.column(expr.clone())?;
        self.shared.push((expr, column.clone()));
        Ok(column)
    }

    /// Lowers a part on which later calls depend, and returns a copy of it that has the same value.
    fn fix(&mut self, part: &mut Expr, reached: &Expr) -> Result<Expr> {
        let lowered = self.lower(take(part), reached)?;
        *part = if lowered.is_volatile() { self.column(lowered)? } else { lowered };
        Ok(part.clone())
    }

    fn column(&mut self, expr: Expr) -> Result<Expr> {
        let columns = self.input.schema().columns();
        let name = format!("{COLUMN}{}", columns.len());
        let list = columns.into_iter().map(Expr::Column).chain([expr.alias(&name)]).collect();
        let input = Arc::new(take(&mut self.input));
        self.input = LogicalPlan::Projection(Projection::try_new(list, input)?);
        Ok(ident(name))
    }
}
