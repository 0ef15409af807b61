//! Finds the *roundings* of the time within keys and conditions: the parts that decide their value
//! and that, between two changes of the clocks, never return to a value that they have left.
//!
//! Invariant: an expression is constant while its roundings are. Any other use of the time is refused.

mod zones;

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlanBuilder, Operator, binary_expr, ident, lit,
    scalar_subquery,
};
use expressions::functions::time_window::TIME_WINDOW;
use expressions::rules::timestamps::zone_named;
use expressions::time_operations::{self, Operation, pattern_unit};
use expressions::walk::Walk;
use model::time::{DAY_NS, SECOND_NS};
use timelines::calendar::tick_ns;
use timelines::node::TIME;
use timelines::scalars::Scalar;
use values::error::Result;
use values::moment::is_zoned;
use values::numeric::arrays::is_free;
use values::time_zone::Zone;

use super::readings::{Readings, unknown_bounds};
use super::{push_new, refusal};
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The changes of the clocks are found for so many days from 1970 on, if they are so far apart.
const SEARCHED_DAYS: i64 = 130 * 365;
const SAMPLED_DAYS: i64 = 14;

/// How an expression that never turns back follows the time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Course {
    Steady,
    InSteps,
}

pub(super) struct Roundings<'r, 'a> {
    pub(super) analyzer: &'r mut Analyzer<'a>,
    readings: &'r Readings<'r>,
    /// The column [`TIME`] alone.
    schema: DFSchema,
    zones: Vec<Zone>,
    /// By how much an instant is moved before a clock is read.
    shifts_ns: Vec<i64>,
}

fn has_time(expr: &Expr) -> bool {
    expr.column_refs().iter().any(|column| column.name == TIME)
}

fn operands(expr: &Expr) -> Vec<&Expr> {
    let mut all = Vec::new();
    let walked = expr.apply_children(&mut |operand| {
        all.push(operand);
        Ok(TreeNodeRecursion::Continue)
    });
    walked.map(|_| all).unwrap_or_default()
}

/// Returns a comparison with the side that has the time on the left.
fn comparison(expr: &Expr) -> Option<(&Expr, Operator, &Expr)> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | NotEq | Gt | GtEq | Lt | LtEq), right }) =
        expr
    else {
        return None;
    };
    match (has_time(left), has_time(right)) {
        (true, false) => Some((left, *op, right)),
        (false, true) => Some((right, op.swap()?, left)),
        _ => None,
    }
}

/// Returns what an expression does, and with which operand. Its other operands are constants.
fn operation(expr: &Expr) -> Option<(Operation<'_>, &Expr)> {
    let (outer, operand) = time_operations::operation(expr)?;
    let is_fixed = |one: &Expr| std::ptr::eq(one, operand) || !one.any_column_refs();
    let fits = matches!(outer, Operation::KeepOffset) || operands(expr).into_iter().all(is_fixed);
    fits.then_some((outer, operand))
}

fn has_months(constant: &ScalarValue) -> bool {
    matches!(constant, ScalarValue::IntervalMonthDayNano(Some(span)) if span.months != 0)
}

fn is_cast(operation: &Operation<'_>) -> bool {
    matches!(operation, Operation::Cast(_) | Operation::CastInZone(..) | Operation::Convert)
}

impl<'r, 'a> Roundings<'r, 'a> {
    pub(super) fn new(analyzer: &'r mut Analyzer<'a>, readings: &'r Readings<'r>) -> Result<Self> {
        let time = vec![Field::new(TIME, readings.form.clone(), true)];
        let schema = DFSchema::from_unqualified_fields(time.into(), Default::default())?;
        Ok(Self { analyzer, readings, schema, zones: Vec::new(), shifts_ns: vec![0] })
    }

    fn form(&self, expr: &Expr) -> Option<DataType> {
        expr.get_type(&self.schema).ok()
    }

    /// Returns how a traced expression follows the time; `None` if it may turn back.
    #[recursive::recursive]
    fn course(&mut self, expr: &Expr) -> Option<Course> {
        if *expr == ident(TIME) {
            return Some(if self.readings.form == DataType::Date32 {
                Course::InSteps
            } else {
                Course::Steady
            });
        }
        let (operation, operand) = operation(expr).filter(|_| !expr.is_volatile())?;
        let (below, from, to) = (self.course(operand)?, self.form(operand)?, self.form(expr)?);
        let constants =
            operands(expr).into_iter().filter_map(|one| self.analyzer.evaluated(one).ok()?);
        let constants = Vec::from_iter(constants);
        let rounds = match operation {
            Operation::Part { .. } | Operation::Format(_) => return None,
            // The last days of a month all lead to the last of a shorter one.
            Operation::Shift { .. } if constants.iter().any(has_months) => return None,
            Operation::Cast(_) | Operation::CastInZone(..) | Operation::Convert => {
                if !(tick_ns(&to).is_some() || to.is_numeric() || is_free(&to)) {
                    return None;
                }
                to == DataType::Date32 || (to.is_integer() && !from.is_integer())
            }
            Operation::Divide(_) => to.is_integer(),
            Operation::Truncate { .. }
            | Operation::Bin { .. }
            | Operation::Bucket(_)
            | Operation::IntegerBucket { .. }
            | Operation::Floor
            | Operation::Round => true,
            Operation::AtZone(_)
            | Operation::KeepOffset
            | Operation::Shift { .. }
            | Operation::Epoch
            | Operation::Monotone => false,
        };
        if is_zoned(&from) != is_zoned(&to) || (is_zoned(&from) && !is_cast(&operation)) {
            self.note_clocks(&operation, &constants);
        }
        Some(if rounds { Course::InSteps } else { below })
    }

    /// Notes whose clocks an operation on instants may read.
    fn note_clocks(&mut self, operation: &Operation<'_>, constants: &[ScalarValue]) {
        if matches!(operation, Operation::Bin { .. } | Operation::Epoch) {
            return;
        }
        let named = constants.iter().rev().find_map(|one| zone_named(one.try_as_str()??));
        let zone = named.unwrap_or_else(|| self.analyzer.zone.clone());
        if !zone.is_utc() && self.zones.iter().all(|known| known.name() != zone.name()) {
            self.zones.push(zone);
        }
        // The first interval of a bucket is its width.
        for constant in
            constants.iter().skip(usize::from(matches!(operation, Operation::Bucket(_))))
        {
            if let ScalarValue::IntervalMonthDayNano(Some(span)) = constant {
                let ns =
                    i64::from(span.days).saturating_mul(DAY_NS).saturating_add(span.nanoseconds);
                push_new(&mut self.shifts_ns, ns);
                push_new(&mut self.shifts_ns, ns.saturating_neg());
            }
        }
    }

    /// Adds the roundings of a traced expression to a list.
    pub(super) fn collect(&mut self, expr: &Expr, found: &mut Vec<Expr>) -> Result<()> {
        let mut own = Vec::new();
        if let Err(refusal) = self.collect_parts(expr, &mut own) {
            own = vec![self.rounding_for_all_zones(expr)?.ok_or(refusal)?];
        }
        own.into_iter().for_each(|rounding| push_new(found, rounding));
        Ok(())
    }

    /// Does that for an expression whose zones are constants.
    #[recursive::recursive]
    fn collect_parts(&mut self, expr: &Expr, found: &mut Vec<Expr>) -> Result<()> {
        if !has_time(expr)
            || matches!(expr, Expr::IsNull(one) | Expr::IsNotNull(one) if **one == ident(TIME))
        {
            return Ok(());
        }
        if self.course(expr) == Some(Course::InSteps) {
            push_new(found, expr.clone());
            return Ok(());
        }
        if let Some((time, op, bound)) = comparison(expr) {
            if let Some(instant) = self.instant_of_clock(time) {
                self.collect_unit("day", instant, found)?;
                return self.collect_bound(time, op, bound, found);
            }
            if self
                .course(time)
                .is_some_and(|course| course == Course::Steady || !bound.any_column_refs())
            {
                return self.collect_bound(time, op, bound, found);
            }
        }
        let constant_within = operation(expr).and_then(|(how, instant)| match how {
            Operation::Part { unit, .. } => Some((unit.constant_within()?, instant)),
            Operation::Format(pattern) => Some((pattern_unit(pattern)?, instant)),
            _ => None,
        });
        if let Some((window, instant)) = constant_within
            && self.is_steady_timestamp(instant)
        {
            return self.collect_unit(&format!("{window:?}").to_lowercase(), instant, found);
        }
        if let Some(start) = self.start_of_window(expr)? {
            return self.collect_parts(&start, found);
        }
        if *expr == ident(TIME) {
            let hint =
                "round the time with time_bucket, date_bin, date_trunc, ::date or extract first";
            return Err(refusal("tell where the windows of a group or a condition end", hint));
        }
        operands(expr).into_iter().try_for_each(|operand| self.collect_parts(operand, found))
    }

    /// Returns the start of a `time_window`, if its windows follow each other without overlap.
    fn start_of_window(&mut self, expr: &Expr) -> Result<Option<Expr>> {
        let (time, shape) = match expr {
            Expr::ScalarFunction(call) if call.name() == TIME_WINDOW && !call.args.is_empty() => {
                (&call.args[0], &call.args[1..])
            }
            _ => return Ok(None),
        };
        let shape = shape.iter().map(|one| self.analyzer.evaluated(one));
        let Some(shape) = shape.collect::<Result<Option<Vec<_>>>>()? else { return Ok(None) };
        let (start, constants) = match shape.as_slice() {
            _ if !self.is_steady_timestamp(time) => return Ok(None),
            [width] => ("date_bin($2, $1)", vec![width]),
            [width, slide] if width == slide => ("date_bin($2, $1)", vec![width]),
            [width, slide, origin] if width == slide && !has_months(width) => {
                ("date_bin($2, $1, $3)", vec![width, origin])
            }
            _ => return Ok(None),
        };
        let mut arguments = vec![Typed::of_form(time.clone(), time.get_type(&self.schema)?)];
        arguments.extend(constants.into_iter().cloned().map(Typed::literal));
        Ok(Some(self.analyzer.expand(start, arguments)?.expr))
    }

    fn is_steady_timestamp(&mut self, expr: &Expr) -> bool {
        self.course(expr) == Some(Course::Steady)
            && matches!(self.form(expr), Some(DataType::Timestamp(..)))
    }

    /// Returns the timestamp whose time of day an expression is.
    fn instant_of_clock<'e>(&mut self, expr: &'e Expr) -> Option<&'e Expr> {
        let (_, instant) = operation(expr).filter(|(how, _)| is_cast(how))?;
        (matches!(self.form(expr)?, DataType::Time64(_)) && self.is_steady_timestamp(instant))
            .then_some(instant)
    }

    fn collect_unit(&mut self, unit: &str, instant: &Expr, found: &mut Vec<Expr>) -> Result<()> {
        let instant = Typed::of_form(instant.clone(), instant.get_type(&self.schema)?);
        let start =
            self.analyzer.expand("date_trunc($1, $2)", vec![Typed::literal(unit), instant])?;
        self.collect_parts(&start.expr, found)
    }

    /// Adds what tells whether a time has reached a bound, and if need be whether it has passed it.
    fn collect_bound(
        &mut self,
        time: &Expr,
        op: Operator,
        bound: &Expr,
        found: &mut Vec<Expr>,
    ) -> Result<()> {
        let is_half_open = matches!(op, Operator::GtEq | Operator::Lt);
        let tests = [(Operator::GtEq, Scalar::BoundsReached), (Operator::Gt, Scalar::BoundsPassed)];
        for (test, counter) in tests.into_iter().take(if is_half_open { 1 } else { 2 }) {
            let is_countable = |form: DataType| {
                tick_ns(&form).is_some() || form.is_integer() || matches!(form, DataType::Time64(_))
            };
            let rounding = match bound.any_column_refs() {
                false if !bound.is_volatile() => binary_expr(time.clone(), test, bound.clone()),
                true if op != Operator::Eq && self.form(time).is_some_and(is_countable) => {
                    counter.call(vec![time.clone(), self.all_values(bound)?])
                }
                _ => return Err(unknown_bounds()),
            };
            push_new(found, rounding);
        }
        Ok(())
    }

    /// Returns a subquery with the sorted values that an expression of a joined table has.
    fn all_values(&self, bound: &Expr) -> Result<Expr> {
        let ((rows, bound), state) = (self.readings.partner(bound)?, self.analyzer.state);
        let all = state.udaf("array_agg")?.call(vec![bound]).alias("?all?");
        let sorted =
            state.udf("array_sort")?.call(vec![ident("?all?"), lit("ASC"), lit("NULLS FIRST")]);
        let rows = LogicalPlanBuilder::from(rows.clone()).aggregate(Vec::<Expr>::new(), [all])?;
        Ok(scalar_subquery(Arc::new(rows.project([sorted.alias("?bounds?")])?.build()?)))
    }

    /// Returns a term as its lower and its upper bound, if it holds for one range of times.
    pub(super) fn bounds(&mut self, term: &Expr) -> Option<[Option<Expr>; 2]> {
        let (time, op, bound) = comparison(term)?;
        let (course, form) = (self.course(time)?, self.form(time)?);
        let is_cast =
            operation(time).is_none_or(|(how, operand)| is_cast(&how) && *operand == ident(TIME));
        // A clock that is put back passes a bound twice.
        let rises = match tick_ns(&form) {
            Some(_) => {
                course == Course::InSteps
                    || is_zoned(&form) == is_zoned(&self.readings.form)
                    || self.zones.is_empty()
            }
            None => is_cast,
        };
        let compared = |op| Some(binary_expr(time.clone(), op, bound.clone()));
        match op {
            _ if !rises => None,
            Operator::Gt | Operator::GtEq => Some([compared(op), None]),
            Operator::Lt | Operator::LtEq => Some([None, compared(op)]),
            Operator::Eq => Some([compared(Operator::GtEq), compared(Operator::LtEq)]),
            _ => None,
        }
    }

    /// Returns a condition that holds for the moment after a time, which is what a piece covers. So
    /// BETWEEN gains no nanosecond. `traced` traces a part of it.
    pub(super) fn for_pieces(
        &mut self,
        condition: Expr,
        traced: &dyn Fn(&Expr) -> Result<Expr>,
    ) -> Result<Expr> {
        let rewritten = condition.transform_up(|mut part| {
            if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &mut part {
                let (time, open) = match op {
                    Operator::Gt => (left, Operator::GtEq),
                    Operator::LtEq => (left, Operator::Lt),
                    Operator::Lt => (right, Operator::LtEq),
                    Operator::GtEq => (right, Operator::Gt),
                    _ => return Ok(Transformed::no(part)),
                };
                let time = traced(time)?;
                let is_steady_integer = self.course(&time) == Some(Course::Steady)
                    && self.form(&time).is_some_and(|form| form.is_integer());
                if is_steady_integer
                    || self.is_steady_timestamp(&time)
                    || self.instant_of_clock(&time).is_some()
                {
                    *op = open;
                }
            }
            Ok(Transformed::yes(part))
        });
        Ok(rewritten?.data)
    }

    /// Returns the times at which a rounding that has been collected may turn back.
    pub(super) fn cuts(&self) -> Vec<i64> {
        let Some(tick_ns) = tick_ns(&self.readings.form) else { return Vec::new() };
        let changes = self.zones.iter().flat_map(clock_changes_ns);
        let shifted =
            |ns: i64| self.shifts_ns.iter().map(move |by| ns.saturating_add(*by) / tick_ns);
        let mut cuts = Vec::from_iter(changes.flat_map(shifted));
        cuts.sort_unstable();
        cuts
    }
}

fn clock_changes_ns(zone: &Zone) -> impl Iterator<Item = i64> {
    let (offset, sample) =
        (|second: i64| zone.offset_at(second * SECOND_NS), SAMPLED_DAYS * DAY_NS / SECOND_NS);
    (0..SEARCHED_DAYS / SAMPLED_DAYS).filter_map(move |at| {
        let (mut low, mut high) = (at * sample, (at + 1) * sample);
        let before = Some(offset(low)).filter(|before| *before != offset(high))?;
        while low + 1 < high {
            let middle = low.midpoint(high);
            if offset(middle) == before { low = middle } else { high = middle }
        }
        Some(high * SECOND_NS)
    })
}
