//! The grain of an expression: the windows of time within which it has one value for a series.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Operator, Volatility};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_plan::ExecutionPlan;
use expressions::functions::epoch::EPOCH_OF;
use expressions::functions::time_bucket::{BUCKET_OF_TIME, constant_buckets};
use expressions::rules::timestamps::{TIMEZONE, zone_named};
use model::TimeRange;
use model::time::DAY_NS;
use model::time::SECOND_NS;
use values::time_zone::Zone;

use crate::plan_template::is_slot;
use crate::scan::TskvScanExec;
use crate::table::time_bounds::{longest, moved};
use crate::window_states::Expression;

/// No zone has changed its clocks twice within this time.
const ZONE_SAMPLE_NS: i64 = 3 * DAY_NS;

/// Windows that begin at multiples of a step since the epoch, by the clocks of some zones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grain {
    /// 0 if time does not matter.
    step_ns: i64,
    zones: Vec<Zone>,
    /// How far from a time a change of those clocks can matter to its window.
    reach_ns: i64,
}

impl Grain {
    /// Returns the grain of expressions together; `None` if one depends on a field, on the exact time or on chance.
    pub(crate) fn of_all<'a>(
        exprs: impl IntoIterator<Item = &'a Expression>,
        scan: &TskvScanExec,
    ) -> Option<Self> {
        let mut grain = Self::default();
        for expr in exprs {
            grain.join(Self::of(expr, scan)?);
        }
        Some(grain)
    }

    /// Returns about how many windows some times have; `None` if time does not matter.
    pub(crate) fn window_count(&self, times: TimeRange) -> Option<usize> {
        let whole = times.max.saturating_sub(times.min).max(0).checked_div(self.step_ns)?;
        Some(whole.unsigned_abs() as usize + 1)
    }

    fn of(expr: &Expression, scan: &TskvScanExec) -> Option<Self> {
        if let Some(column) = expr.downcast_ref::<Column>() {
            let at = column.index();
            if scan.is_time(at) && scan.declared_type(at) == Some(&DataType::Date32) {
                return Some(Self { step_ns: DAY_NS, ..Self::default() });
            }
            return scan.is_tag(at).then(Self::default);
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>();
        if call.is_some_and(|call| call.fun().signature().volatility == Volatility::Volatile) {
            // The value of an outer row is a constant for each run of a subquery.
            let is_outer =
                call.is_some_and(|call| call.name() == "outer_value" && call.args().is_empty());
            return (is_outer || is_slot(expr)).then(Self::default);
        }
        Self::of_window(expr, scan).or_else(|| Self::of_all(expr.children(), scan))
    }

    /// Returns the grain of a function that rounds the time itself, or takes a part of it.
    fn of_window(expr: &Expression, scan: &TskvScanExec) -> Option<Self> {
        let by_the_clock = |step_ns, time: &Expression| {
            let mut grain = Self::of_steps(step_ns, time, scan)?;
            if let DataType::Timestamp(_, Some(zone)) = time.data_type(&scan.schema()).ok()? {
                grain.zones.push(Zone::named(&zone)?);
            }
            Some(grain)
        };
        if let Some((time, to)) = cast(expr) {
            return by_the_clock(DAY_NS, time).filter(|_| *to == DataType::Date32);
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        match (call.name(), call.args()) {
            ("date_trunc", [unit, time]) => by_the_clock(unit_step(text(unit)?)?, time),
            ("date_part", [unit, time]) => by_the_clock(part_step(text(unit)?)?, time),
            ("to_char", [time, pattern]) => by_the_clock(pattern_step(text(pattern)?)?, time),
            ("floor", [quotient]) => {
                let (seconds, width) = operands(quotient, Operator::Divide)?;
                let (time, shift_ns) = shifted_epoch(seconds)?;
                let step_ns = gcd(whole_seconds_ns(width).filter(|ns| *ns > 0)?, shift_ns);
                Self::of_steps(step_ns, time, scan)
            }
            (BUCKET_OF_TIME, [_, time, ..]) => {
                let buckets = constant_buckets(call.args().iter().map(literal))?;
                let mut grain = Self::of_steps(buckets.step_ns(), time, scan)?;
                grain.zones.push(buckets.zone().clone());
                let offset = buckets.instant_offset();
                grain.zones.extend(offset.map(|(_, zone)| zone.clone()));
                let offset_ns = offset.map_or(Some(0), |(span, _)| longest(span)?.checked_abs())?;
                grain.reaching(offset_ns.checked_add(ZONE_SAMPLE_NS)?)
            }
            ("date_bin", [width, time, origin @ ..]) => {
                let origin = match origin.first().map(literal) {
                    None => 0,
                    Some(Some(ScalarValue::TimestampNanosecond(Some(origin), _))) => *origin,
                    Some(_) => return None,
                };
                let step_ns = gcd(width_step(literal(width)?)?, origin);
                Self::of_steps(step_ns, time, scan)
            }
            _ => None,
        }
    }

    /// Returns the grain of steps of the time of rows, which constants and the offsets of zones may
    /// have moved; `None` for any other expression.
    fn of_steps(step_ns: i64, time: &Expression, scan: &TskvScanExec) -> Option<Self> {
        if let Some(column) = time.downcast_ref::<Column>() {
            let is_time = scan.is_time(column.index()) && !scan.converts_time();
            return is_time.then(|| Self { step_ns, ..Self::default() });
        }
        if let Some((time, shift_ns)) = shifted_time(time) {
            return Self::of_steps(gcd(step_ns, shift_ns), time, scan)?.reaching(shift_ns);
        }
        let of_instant = |time: &Expression| match time.data_type(&scan.schema()) {
            Ok(DataType::Timestamp(TimeUnit::Nanosecond, Some(_))) => {
                Self::of_steps(step_ns, time, scan)
            }
            _ => None,
        };
        // Between zones, and from one to none, a cast keeps the number.
        if let Some((time, DataType::Timestamp(TimeUnit::Nanosecond, _))) = cast(time) {
            return of_instant(time);
        }
        let call = time.downcast_ref::<ScalarFunctionExpr>()?;
        let (TIMEZONE, [zone, time]) = (call.name(), call.args()) else { return None };
        let mut grain = of_instant(time)?;
        grain.zones.push(zone_named(text(zone)?)?);
        Some(grain)
    }

    fn reaching(self, further_ns: i64) -> Option<Self> {
        Some(Self { reach_ns: self.reach_ns.checked_add(further_ns)?, ..self })
    }

    /// Makes it the grain of both.
    pub(super) fn join(&mut self, other: Self) {
        self.step_ns = gcd(self.step_ns, other.step_ns);
        self.zones.extend(other.zones);
        self.reach_ns = self.reach_ns.max(other.reach_ns);
    }

    pub(super) fn is_of_time(&self) -> bool {
        self.step_ns != 0
    }

    /// Returns the longest step in UTC whose windows lie within these at some times; `None` if time does not matter.
    pub(crate) fn step_within(&self, times: TimeRange) -> Option<i64> {
        let zones = self.zones.iter().filter(|zone| !zone.is_utc() && !times.is_empty());
        let near = moved(times, -self.reach_ns, self.reach_ns);
        let step_ns = zones.fold(self.step_ns, |step, zone| gcd(step, zone_step(zone, near)));
        self.is_of_time().then_some(step_ns)
    }
}

/// Returns the operand and the type of a cast, also of one that is hidden from the optimizer.
fn cast(expr: &Expression) -> Option<(&Expression, &DataType)> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return Some((cast.expr(), cast.cast_type()));
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let ("hidden_cast", [operand]) = (call.name(), call.args()) else { return None };
    Some((operand, call.return_type()))
}

/// Returns the time in `time - interval '6 hours'`, and how far it is moved in either direction.
fn shifted_time(expr: &Expression) -> Option<(&Expression, i64)> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().map(|call| (call.name(), call.args()));
    let (time, span) = match call {
        Some(("earlier_in_zone" | "later_in_zone", [_, time, span])) => (time, span),
        _ => operands(expr, Operator::Plus).or_else(|| operands(expr, Operator::Minus))?,
    };
    let ScalarValue::IntervalMonthDayNano(Some(span)) = literal(span)? else { return None };
    // Days and months differ in length.
    (span.months == 0 && span.days == 0).then_some((time, span.nanoseconds.checked_abs()?))
}

/// Returns the longest step that divides every offset of a zone within some times, and every instant at which it changes.
fn zone_step(zone: &Zone, times: TimeRange) -> i64 {
    let (mut at, mut offset) = (times.min, zone.offset_at(times.min));
    let mut step_ns = i64::from(offset) * SECOND_NS;
    while at < times.max {
        let mut next = at.saturating_add(ZONE_SAMPLE_NS).min(times.max);
        if zone.offset_at(next) != offset {
            while next - at > 1 {
                let middle = i64::midpoint(at, next);
                if zone.offset_at(middle) == offset { at = middle } else { next = middle }
            }
            offset = zone.offset_at(next);
            step_ns = gcd(gcd(step_ns, next), i64::from(offset) * SECOND_NS);
        }
        at = next;
    }
    step_ns
}

/// Returns a step that divides all windows of a unit of `date_trunc`.
fn unit_step(unit: &str) -> Option<i64> {
    match unit.to_ascii_lowercase().as_str() {
        "second" => Some(SECOND_NS),
        "minute" => Some(60 * SECOND_NS),
        "hour" => Some(3_600 * SECOND_NS),
        "day" | "week" | "month" | "quarter" | "year" => Some(DAY_NS),
        _ => None,
    }
}

/// Returns a step within which a part of a time, as `extract` names it, does not change.
fn part_step(part: &str) -> Option<i64> {
    match part.to_ascii_lowercase().as_str() {
        // It has a fraction.
        "second" => None,
        "dow" | "isodow" | "doy" | "isoyear" | "decade" | "century" => Some(DAY_NS),
        unit => unit_step(unit),
    }
}

/// Returns a step within which a pattern of `to_char` gives one text; `None` if it has any but the usual parts.
fn pattern_step(pattern: &str) -> Option<i64> {
    let step = |word: &str| match word.to_ascii_uppercase().as_str() {
        "YYYY" | "YY" | "IYYY" | "Q" | "MM" | "MON" | "MONTH" | "IW" | "WW" | "DD" | "DY"
        | "DAY" | "YYYYMM" | "YYYYMMDD" => Some(DAY_NS),
        "HH24" => unit_step("hour"),
        "MI" => unit_step("minute"),
        _ => word.bytes().all(|byte| byte == b'0').then_some(0),
    };
    let mut words = pattern.split([' ', '-', '/', '.', ':', ',']);
    words.try_fold(0, |all, word| Some(gcd(all, step(word)?))).filter(|step| *step > 0)
}

/// Returns the operands of an arithmetic operator, or of the function that checks a division.
fn operands(expr: &Expression, operator: Operator) -> Option<(&Expression, &Expression)> {
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        return (*binary.op() == operator).then(|| (binary.left(), binary.right()));
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    match (call.name(), operator, call.args()) {
        ("checked_divide", Operator::Divide, [left, right]) => Some((left, right)),
        _ => None,
    }
}

/// Returns the time in `extract(epoch FROM time)`, and by how much a constant moves those seconds.
/// Grafana's `$__timeGroup` divides them by the width of its windows.
fn shifted_epoch(seconds: &Expression) -> Option<(&Expression, i64)> {
    let shifted = operands(seconds, Operator::Plus).or_else(|| operands(seconds, Operator::Minus));
    let (epoch, shift_ns) = match shifted {
        Some((epoch, shift)) => (epoch, whole_seconds_ns(shift)?),
        None => (seconds, 0),
    };
    let call = epoch.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == EPOCH_OF)?;
    Some((call.args().first()?, shift_ns))
}

/// Returns the nanoseconds of a constant that is a whole number of seconds.
fn whole_seconds_ns(expr: &Expression) -> Option<i64> {
    let ScalarValue::Float64(Some(seconds)) = literal(expr)? else { return None };
    (seconds.fract() == 0.0).then_some(*seconds as i64)?.checked_mul(SECOND_NS)
}

/// Returns a step that divides all windows of a width of `date_bin`.
fn width_step(width: &ScalarValue) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(width)) = width else { return None };
    let ns = i64::from(width.days).checked_mul(DAY_NS)?.checked_add(width.nanoseconds)?;
    match (width.months, ns) {
        (0, 1..) => Some(ns),
        (1.., 0) => Some(DAY_NS),
        _ => None,
    }
}

fn literal(expr: &Expression) -> Option<&ScalarValue> {
    Some(expr.downcast_ref::<Literal>()?.value())
}

fn text(expr: &Expression) -> Option<&str> {
    literal(expr)?.try_as_str()?
}

/// Returns the greatest common divisor; that of a number and 0 is the number, without its sign.
pub(crate) fn gcd(a: i64, b: i64) -> i64 {
    let (mut a, mut b) = (a.unsigned_abs(), b.unsigned_abs());
    while b != 0 {
        (a, b) = (b, a % b);
    }
    i64::try_from(a).unwrap_or(1)
}
