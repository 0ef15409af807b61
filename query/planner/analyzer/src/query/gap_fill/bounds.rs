//! Derives the range of gap filling from the conditions below its aggregation.
//!
//! The time is followed through select lists, views, WITH queries, joins, groups and unions, through equalities, and
//! through functions that keep its order. A condition on it that is not understood is reported, never dropped in silence.

use std::collections::HashSet;

use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, JoinType, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{
    Between, BinaryExpr, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, cast, lit,
};
use expressions::functions::time_type;
use expressions::gap_fill::{Bounds, GapFill, Role};
use expressions::rules::timestamps::INSTANT_OF;
use expressions::time_operations::{Operation, operation};
use expressions::walk::Walk;
use expressions::wide_times::Kernel;
use values::moment::{Moment, is_wide, is_zoned};
use values::time_zone::Zone;

use super::conditions::{Condition, Truth};
use crate::query::with::is_volatile;
use crate::scope::{outer_columns, subquery_of};

/// The most columns and comparisons that are looked at. Equalities within OR could multiply them without end.
const STEPS_MAX: usize = 20_000;

/// Aggregates that give one of their values.
const CHOOSING: [&str; 4] = ["first_value", "last_value", "max", "min"];

pub(super) struct Derived {
    pub(super) bounds: Bounds,
    /// Whether every condition on the time was understood.
    pub(super) is_complete: bool,
}

/// Returns the bounds of a time in the rows of a plan. `takes_far_times` says whether one before 1677 or after 2262 counts.
pub(super) fn derive(
    plan: &LogicalPlan,
    time: &Expr,
    zone: &Zone,
    takes_far_times: bool,
    truth: Truth<'_>,
) -> Derived {
    let (met, understood) = (HashSet::new(), HashSet::new());
    let mut search =
        Search { zone, truth, takes_far_times, steps: 0, met, understood, has_lost: false };
    // A change of the zone keeps the instant.
    let is_instant = |expr: &Expr| expr.get_type(plan.schema()).is_ok_and(|form| is_zoned(&form));
    let time = time_operand(time).filter(|inner| is_instant(inner)).unwrap_or(time);
    // A date may be compared with timestamps.
    let midnight = cast(time.clone(), DataType::Timestamp(TimeUnit::Microsecond, None));
    let is_date = time.get_type(plan.schema()).is_ok_and(|form| form == DataType::Date32);
    let bounds = search.in_plan(plan, if is_date { &midnight } else { time });
    Derived { bounds, is_complete: !search.has_lost && search.met.is_subset(&search.understood) }
}

/// Returns whether the node of gap filling can compute an expression.
pub(super) fn is_computable(expr: &Expr) -> bool {
    let needs_row = |part: &Expr| {
        Ok(match part {
            Expr::Column(_) => true,
            Expr::ScalarFunction(call) => call.func.as_async().is_some(),
            Expr::ScalarSubquery(inner) => {
                !outer_columns(&inner.subquery)?.is_empty() || is_volatile(&inner.subquery)?
            }
            other => subquery_of(other).is_some(),
        })
    };
    !expr.exists(needs_row).unwrap_or(true)
}

fn is_fixed(expr: &Expr) -> bool {
    is_computable(expr) && !expr.is_volatile()
}

/// Returns whether an expression is an infinity, or a time beyond those that windows can have.
fn is_endless(expr: &Expr, takes_far_times: bool) -> bool {
    match expr {
        Expr::Cast(cast) => is_endless(&cast.expr, takes_far_times),
        Expr::Literal(ScalarValue::Utf8(Some(text)), _) => values::infinity::bound(text).is_some(),
        Expr::Literal(value, _) if value.data_type().is_temporal() => Moment::of_scalar(value)
            .filter(|time| !(takes_far_times && time.is_finite()))
            .is_some_and(|time| matches!(time.bound(&time_type()), i64::MIN | i64::MAX)),
        _ => false,
    }
}

/// Returns what an expression converts to a timestamp.
fn time_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Cast(cast) if is_timestamp(cast.field.data_type()) => Some(&cast.expr),
        Expr::ScalarFunction(call) if call.name() == "__time_bound" => call.args.last(),
        _ => None,
    }
}

fn unconverted(expr: &Expr) -> &Expr {
    time_operand(expr).map_or(expr, unconverted)
}

fn is_timestamp(form: &DataType) -> bool {
    matches!(form, DataType::Timestamp(..))
}

fn is_time(form: &DataType) -> bool {
    matches!(form, DataType::Timestamp(..) | DataType::Date32)
}

/// Returns the distance from one time of a form to the next.
fn tick(form: &DataType) -> Expr {
    let (days, ns) = match form {
        DataType::Date32 => (1, 0),
        wide if is_wide(wide) => (0, 1_000),
        _ => (0, 1),
    };
    lit(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(0, days, ns))))
}

/// Returns a function of one operand with another value in the place of that.
fn applied(function: &Expr, operand: &Expr, value: &Expr) -> Expr {
    let replace =
        |part: Expr| Ok(Transformed::yes(if part == *operand { value.clone() } else { part }));
    function.clone().map_children(replace).map(|made| made.data).unwrap_or_default()
}

/// Returns the only operand of an expression that is not fixed, if the result never falls while that grows. Says too
/// whether several of its values have one result.
fn ordered_operand<'e>(expr: &'e Expr, schema: &DFSchema) -> Option<(&'e Expr, bool)> {
    let (operand, has_steps) = match expr {
        Expr::Cast(cast) if is_timestamp(cast.field.data_type()) => (cast.expr.as_ref(), false),
        Expr::Cast(cast) if cast.field.data_type().is_floating() => (cast.expr.as_ref(), false),
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Date32 => (&*cast.expr, true),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right })
            if is_fixed(right) =>
        {
            (left.as_ref(), false)
        }
        Expr::ScalarFunction(call) => {
            let has_steps = match call.name() {
                "__time_ofepoch" | "get_field" | INSTANT_OF => false,
                "time_window" => true,
                _ => match operation(expr)?.0 {
                    Operation::AtZone(_) | Operation::Shift { zone: Some(_), .. } => false,
                    Operation::Bin { .. } | Operation::Bucket(_) | Operation::Truncate { .. } => {
                        true
                    }
                    _ => return None,
                },
            };
            let mut varying = call.args.iter().filter(|argument| !is_fixed(argument));
            let slides = call.name() == "time_window" && call.args.len() > 2;
            let only = varying.next().filter(|_| varying.next().is_none() && !slides)?;
            (only, has_steps)
        }
        _ => return None,
    };
    let form = operand.get_type(schema).ok()?;
    let is_window = matches!(form, DataType::Struct(_));
    (is_time(&form) || (!has_steps && (form.is_numeric() || is_window)))
        .then_some((operand, has_steps))
}

/// A FROM clause with the conditions above it. Its columns have their names throughout.
struct Joined<'p> {
    schema: &'p DFSchema,
    conditions: Vec<&'p Expr>,
    sources: Vec<&'p LogicalPlan>,
}

impl<'p> Joined<'p> {
    /// Collects the conditions that hold in the rows in which a value is not NULL.
    fn of(plan: &'p LogicalPlan, value: &Expr) -> Self {
        let mut all = Self { schema: plan.schema(), conditions: Vec::new(), sources: Vec::new() };
        let is_of = |side: &LogicalPlan| {
            value.column_refs().into_iter().any(|column| side.schema().has_column(column))
        };
        let mut left = vec![plan];
        while let Some(node) = left.pop() {
            match node {
                LogicalPlan::Filter(filter) => {
                    all.conditions.extend(split_conjunction(&filter.predicate));
                }
                LogicalPlan::Join(join) => {
                    let holds = match join.join_type {
                        JoinType::Inner => true,
                        JoinType::Left => is_of(&join.right),
                        JoinType::Right => is_of(&join.left),
                        _ => false,
                    };
                    let on = join.filter.iter().filter(|_| holds);
                    all.conditions.extend(on.flat_map(split_conjunction));
                }
                LogicalPlan::Distinct(Distinct::All(_))
                | LogicalPlan::Sort(_)
                | LogicalPlan::Window(_) => {}
                source => {
                    all.sources.push(source);
                    continue;
                }
            }
            left.extend(node.inputs());
        }
        all
    }
}

/// A value whose bounds are wanted.
#[derive(Clone, Copy)]
struct Wanted<'w> {
    value: &'w Expr,
    /// The value that has led to it, by an equality or as its function.
    before: Option<&'w Wanted<'w>>,
}

impl Wanted<'_> {
    fn has_passed(&self, value: &Expr) -> bool {
        self.value == value || self.before.is_some_and(|before| before.has_passed(value))
    }
}

struct Search<'z> {
    zone: &'z Zone,
    truth: Truth<'z>,
    takes_far_times: bool,
    steps: usize,
    /// The conditions that read the time, and those of them that were understood, by their addresses.
    met: HashSet<*const Expr>,
    understood: HashSet<*const Expr>,
    /// Whether bounds were found that say nothing certain of the time.
    has_lost: bool,
}

impl Search<'_> {
    /// Counts a step, and returns whether it is allowed.
    fn step(&mut self) -> bool {
        self.steps += 1;
        self.has_lost |= self.steps > STEPS_MAX;
        self.steps <= STEPS_MAX
    }

    fn in_plan(&mut self, plan: &LogicalPlan, value: &Expr) -> Bounds {
        match value {
            Expr::Alias(alias) => self.in_plan(plan, &alias.expr),
            _ => self.of_value(&Joined::of(plan, value), Wanted { value, before: None }),
        }
    }

    fn at_place(&mut self, plan: &LogicalPlan, at: usize) -> Bounds {
        self.in_plan(plan, &Expr::Column(Column::from(plan.schema().qualified_field(at))))
    }

    #[recursive::recursive]
    fn of_value(&mut self, from: &Joined<'_>, wanted: Wanted<'_>) -> Bounds {
        let value = wanted.value;
        if !self.step() || is_endless(value, self.takes_far_times) {
            return Bounds::NONE;
        }
        if is_fixed(value) {
            return Bounds::Compared(Operator::Eq, value.clone());
        }
        let mut all = vec![self.of_definition(from, wanted)];
        for expr in &from.conditions {
            all.push(self.of_condition(from, wanted, Condition { expr, is_negated: false }));
        }
        Bounds::all(all)
    }

    /// Returns the bounds that a value has because of what it is made of.
    fn of_definition(&mut self, from: &Joined<'_>, wanted: Wanted<'_>) -> Bounds {
        let value = wanted.value;
        if let Expr::Column(column) = value {
            let mut sources = from.sources.iter();
            let found =
                sources.find_map(|one| Some((one, one.schema().maybe_index_of_column(column)?)));
            return found.map_or(Bounds::NONE, |(source, at)| self.in_source(source, at));
        }
        let Some((operand, has_steps)) = ordered_operand(value, from.schema) else {
            for column in value.column_refs() {
                let column = Expr::Column(column.clone());
                let inner = self.of_value(from, Wanted { value: &column, before: Some(&wanted) });
                self.has_lost |= inner != Bounds::NONE;
            }
            return Bounds::NONE;
        };
        let inner = self.of_value(from, Wanted { value: operand, before: Some(&wanted) });
        let (Ok(form), Ok(result)) = (operand.get_type(from.schema), value.get_type(from.schema))
        else {
            return Bounds::NONE;
        };
        let is_conversion = time_operand(value).is_some() && is_time(&form);
        inner.map(&mut |op, bound| match op {
            _ if is_conversion => self.converted(op, bound, [&form, &result]),
            Operator::Gt if has_steps => {
                Bounds::Compared(Operator::GtEq, applied(value, operand, &(bound + tick(&form))))
            }
            Operator::Lt if has_steps => {
                Bounds::Compared(Operator::LtEq, applied(value, operand, &(bound - tick(&form))))
            }
            _ => Bounds::Compared(op, applied(value, operand, &bound)),
        })
    }

    /// Returns the bounds of a column of a node.
    fn in_source(&mut self, source: &LogicalPlan, at: usize) -> Bounds {
        match source {
            LogicalPlan::Projection(list) => self.in_plan(&list.input, &list.expr[at]),
            LogicalPlan::Distinct(Distinct::On(list)) => {
                self.in_plan(&list.input, &list.select_expr[at])
            }
            LogicalPlan::SubqueryAlias(alias) => self.at_place(&alias.input, at),
            LogicalPlan::Union(union) => {
                Bounds::any(union.inputs.iter().map(|input| self.at_place(input, at)).collect())
            }
            // Above a LATERAL subquery, the columns of its neighbour have many values.
            LogicalPlan::Subquery(lateral) => {
                self.at_place(&lateral.subquery, at).map(&mut |op, bound| {
                    self.has_lost |= bound.contains_outer();
                    if bound.contains_outer() { Bounds::NONE } else { Bounds::Compared(op, bound) }
                })
            }
            LogicalPlan::Aggregate(node)
                if !matches!(node.group_expr[..], [Expr::GroupingSet(_)]) =>
            {
                let own = node.group_expr.iter().chain(&node.aggr_expr).nth(at);
                match own.cloned().map(Expr::unalias) {
                    Some(Expr::AggregateFunction(call)) if CHOOSING.contains(&call.func.name()) => {
                        self.in_plan(&node.input, &call.params.args[0])
                    }
                    Some(Expr::AggregateFunction(_)) | None => Bounds::NONE,
                    Some(key) => self.in_plan(&node.input, &key),
                }
            }
            // The times that it cuts off are no gaps.
            LogicalPlan::Limit(_) => Bounds::NONE,
            _ => match (GapFill::of(source), source.inputs().as_slice()) {
                (Some(filled), [input]) => self.of_filled(filled, input, at),
                // Grouping sets and `unnest` pass columns on under their names.
                (None, [input]) => {
                    let (qualifier, field) = source.schema().qualified_field(at);
                    let column = Expr::Column(Column::from((qualifier, field)));
                    let is_passed = column
                        .get_type(input.schema())
                        .is_ok_and(|form| form == *field.data_type());
                    if is_passed { self.in_plan(input, &column) } else { Bounds::NONE }
                }
                _ => Bounds::NONE,
            },
        }
    }

    /// Returns the bounds of a column of gap filling. Its windows need none: they reach as far as their own bounds.
    fn of_filled(&mut self, filled: &GapFill, input: &LogicalPlan, at: usize) -> Bounds {
        match filled.roles[at] {
            Role::Time => Bounds::NONE,
            _ => self.at_place(input, at),
        }
    }

    #[recursive::recursive]
    fn of_condition(
        &mut self,
        from: &Joined<'_>,
        wanted: Wanted<'_>,
        condition: Condition<'_>,
    ) -> Bounds {
        let read = condition.expr.column_refs();
        if !wanted.value.column_refs().iter().any(|column| read.contains(column)) {
            return Bounds::NONE;
        }
        let truth = self.truth;
        let condition @ Condition { expr, is_negated } = condition.innermost(truth);
        if let Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) = expr {
            // A term that never holds adds no times to the others.
            let terms =
                split_binary(expr, *op).into_iter().map(|expr| Condition { expr, is_negated });
            let parts = terms
                .filter(|term| term.holds(truth) != Some(false))
                .map(|term| self.of_condition(from, wanted, term))
                .collect();
            return if (*op == Operator::And) != is_negated {
                Bounds::all(parts)
            } else {
                Bounds::any(parts)
            };
        }
        self.met.insert(expr);
        let bounds = self.of_term(from, wanted, condition);
        if bounds.is_some() {
            self.understood.insert(expr);
        }
        bounds.unwrap_or(Bounds::NONE)
    }

    /// Returns what a condition without AND and OR says of a value; `None` if it is not understood.
    fn of_term(
        &mut self,
        from: &Joined<'_>,
        wanted: Wanted<'_>,
        term: Condition<'_>,
    ) -> Option<Bounds> {
        let is_negated = term.is_negated;
        match term.expr {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let op = if is_negated { op.negate()? } else { *op };
                self.compared(from, wanted, (left, op, right))
                    .or_else(|| self.compared(from, wanted, (right, op.swap()?, left)))
            }
            Expr::Between(Between { expr, negated, low, high }) if *negated == is_negated => {
                let low = self.compared(from, wanted, (expr, Operator::GtEq, low))?;
                let high = self.compared(from, wanted, (expr, Operator::LtEq, high))?;
                Some(Bounds::all(vec![low, high]))
            }
            Expr::InList(InList { expr, list, negated }) if *negated == is_negated => {
                let each =
                    list.iter().map(|one| self.compared(from, wanted, (expr, Operator::Eq, one)));
                each.collect::<Option<_>>().map(Bounds::any)
            }
            // They leave holes, and no end.
            Expr::Between(_) | Expr::InList(_) | Expr::IsNotNull(_) | Expr::IsNull(_) => {
                Some(Bounds::NONE)
            }
            _ => None,
        }
    }

    /// Returns what a comparison says of a value that is its left operand, or whose date that is.
    fn compared(
        &mut self,
        from: &Joined<'_>,
        wanted: Wanted<'_>,
        (left, op, right): (&Expr, Operator, &Expr),
    ) -> Option<Bounds> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let form =
            left.get_type(from.schema).ok().filter(|form| is_time(form) || form.is_numeric())?;
        let own = wanted.value.get_type(from.schema).ok()?;
        let is_value = |expr: &Expr| unconverted(expr) == unconverted(wanted.value);
        let is_day = form == DataType::Date32
            && is_timestamp(&own)
            && matches!(left, Expr::Cast(cast) if is_value(&cast.expr));
        let is_widened = form.is_integer()
            && own.is_integer()
            && matches!(left, Expr::Cast(cast) if is_value(&cast.expr));
        let is_convertible = form == own || (is_time(&form) && is_timestamp(&own));
        if op == NotEq {
            return Some(Bounds::NONE);
        }
        if !(is_day || is_widened || (is_value(left) && is_convertible))
            || !matches!(op, Eq | Gt | GtEq | Lt | LtEq)
            || !self.step()
        {
            return None;
        }
        if wanted.has_passed(right) || is_endless(right, self.takes_far_times) {
            return Some(Bounds::NONE);
        }
        let bounds = match self.of_value(from, Wanted { value: right, before: Some(&wanted) }) {
            Bounds::Compared(Eq, constant) => Bounds::Compared(op, constant),
            equal if op == Eq && !is_day => equal,
            _ => return None,
        };
        let forms = [&form, &own];
        Some(bounds.map(&mut |op, bound| {
            let next = bound.clone() + tick(&form);
            match op {
                Gt if is_day => self.converted(GtEq, next, forms),
                LtEq if is_day => self.converted(Lt, next, forms),
                Eq if is_day => Bounds::all(vec![
                    self.converted(GtEq, bound, forms),
                    self.converted(Lt, next, forms),
                ]),
                _ => self.converted(op, bound, forms),
            }
        }))
    }

    /// Returns a comparison with a time in another form. What lies beyond that form becomes its end.
    fn converted(&self, op: Operator, bound: Expr, [from, to]: [&DataType; 2]) -> Bounds {
        if from == to || to.is_integer() {
            return Bounds::Compared(op, bound);
        }
        let bound = Kernel::Bound.call(vec![bound], to, self.zone);
        bound.map_or(Bounds::NONE, |bound| Bounds::Compared(op, bound))
    }
}
