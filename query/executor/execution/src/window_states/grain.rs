//! The grain of an expression: the windows of time within which it has one value for a series.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use expressions::time_operations::{Operation, operation, pattern_unit};
use expressions::wide_times::Unit;
use model::TimeRange;
use model::time::{DAY_NS, SECOND_NS};
use values::moment::{Moment, is_zoned};
use values::numeric::arrays::{self as numerics, is_free};
use values::time_zone::Zone;

use crate::apply::parameters::is_outer_value;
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
            let is_outer = call.is_some_and(|call| is_outer_value(call.fun()));
            return (is_outer || is_slot(expr)).then(Self::default);
        }
        Self::of_window(expr, scan).or_else(|| Self::of_all(expr.children(), scan))
    }

    /// Returns the grain of a function that rounds the time itself, or takes a part of it.
    fn of_window(expr: &Expression, scan: &TskvScanExec) -> Option<Self> {
        let (outer, time) = operation(expr)?;
        let by_the_clock = |step_ns, zone| Self::by_the_clock(step_ns, time, zone, scan);
        match outer {
            Operation::Cast(DataType::Date32) => by_the_clock(DAY_NS, None),
            Operation::CastInZone(DataType::Date32, zone) => by_the_clock(DAY_NS, Some(zone)),
            Operation::Truncate { unit, zone } => by_the_clock(unit_step(unit?)?, zone),
            Operation::KeepOffset => Self::of_window(time, scan),
            Operation::Part { unit, zone } => {
                by_the_clock(unit_step(unit.constant_within()?)?, zone)
            }
            Operation::Format(pattern) => by_the_clock(pattern_unit(pattern)?.longest_ns()?, None),
            // Grafana's `$__timeGroup`. Arrow's quotient of decimals has too few digits.
            Operation::Floor => {
                let (Operation::Divide(width), seconds) = operation(time)? else { return None };
                let width = width.filter(|width| !width.data_type().is_decimal())?;
                Self::of_seconds(whole_seconds_ns(width).filter(|ns| *ns > 0)?, seconds, scan)
            }
            Operation::Bucket(Some(buckets)) => {
                let mut grain = Self::of_steps(buckets.step_ns(), time, scan)?;
                grain.zones.push(buckets.zone().clone());
                let offset = buckets.instant_offset();
                grain.zones.extend(offset.map(|(_, zone)| zone.clone()));
                let offset_ns = offset.map_or(Some(0), |(span, _)| longest(span)?.checked_abs())?;
                grain.reaching(offset_ns.checked_add(ZONE_SAMPLE_NS)?)
            }
            Operation::Bin { width, origin } => {
                let step_ns = width_step(width?)?;
                let phase_ns = Moment::of_scalar(origin?)?.0 % i128::from(step_ns);
                Self::of_steps(gcd(step_ns, phase_ns as i64), time, scan)
            }
            _ => None,
        }
    }

    /// Returns the grain of steps of `extract(epoch FROM time)`, which constants may have moved.
    fn of_seconds(step_ns: i64, seconds: &Expression, scan: &TskvScanExec) -> Option<Self> {
        let form = seconds.data_type(&scan.schema()).ok()?;
        let has_fraction =
            matches!(form, DataType::Float64 | DataType::Decimal128(_, 6..)) || is_free(&form);
        match operation(seconds).filter(|_| has_fraction)? {
            (Operation::Epoch, time) => Self::of_steps(step_ns, time, scan),
            (Operation::Cast(_) | Operation::Convert, inner) => {
                Self::of_seconds(step_ns, inner, scan)
            }
            (Operation::Shift { by, .. }, inner) => {
                Self::of_seconds(gcd(step_ns, whole_seconds_ns(by?)?), inner, scan)
            }
            _ => None,
        }
    }

    /// Does [`Self::of_steps`] by the clocks of a zone, or else by those of the time's type.
    fn by_the_clock(
        step_ns: i64,
        time: &Expression,
        zone: Option<Zone>,
        scan: &TskvScanExec,
    ) -> Option<Self> {
        let mut grain = Self::of_steps(step_ns, time, scan)?;
        if let DataType::Timestamp(_, Some(own)) = time.data_type(&scan.schema()).ok()? {
            grain.zones.push(zone.or_else(|| Zone::named(&own))?);
        }
        Some(grain)
    }

    /// Returns the grain of steps of the time of rows, which constants and the offsets of zones may
    /// have moved; `None` for any other expression.
    fn of_steps(step_ns: i64, time: &Expression, scan: &TskvScanExec) -> Option<Self> {
        if let Some(column) = time.downcast_ref::<Column>() {
            let is_time = scan.is_time(column.index()) && !scan.converts_time();
            return is_time.then(|| Self { step_ns, ..Self::default() });
        }
        let (outer, time) = operation(time)?;
        let is_instant = is_zoned(&time.data_type(&scan.schema()).ok()?);
        let in_zone = |zone| {
            let mut grain = Self::of_steps(step_ns, time, scan)?;
            grain.zones.push(zone);
            grain.reaching(if is_instant { 0 } else { ZONE_SAMPLE_NS })
        };
        match outer {
            Operation::Shift {
                by: Some(ScalarValue::IntervalMonthDayNano(Some(span))),
                zone,
                ..
            } => {
                let ns = span.nanoseconds.checked_abs()?;
                let days = i64::from(span.months).abs() * 31 + i64::from(span.days).abs();
                if days == 0 {
                    return Self::of_steps(gcd(step_ns, ns), time, scan)?.reaching(ns);
                }
                // Days and months move each day of the calendar as a whole.
                let grain = Self::by_the_clock(gcd(gcd(step_ns, ns), DAY_NS), time, zone, scan)?;
                grain.reaching(ns)?.reaching(days.checked_mul(DAY_NS)?)?.reaching(ZONE_SAMPLE_NS)
            }
            Operation::Cast(DataType::Timestamp(TimeUnit::Nanosecond, to)) => match to {
                Some(zone) if !is_instant => in_zone(Zone::named(zone)?),
                // Between zones, and from one to none, a cast keeps the number.
                _ => Self::of_steps(step_ns, time, scan),
            },
            Operation::Cast(DataType::Time64(_)) => {
                Self::by_the_clock(gcd(step_ns, DAY_NS), time, None, scan)
            }
            Operation::AtZone(zone) => in_zone(zone?),
            _ => None,
        }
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
fn unit_step(unit: Unit) -> Option<i64> {
    unit.min(Unit::Day).longest_ns()
}

/// Returns the nanoseconds of a constant that is a whole number of seconds.
fn whole_seconds_ns(constant: &ScalarValue) -> Option<i64> {
    let double = if is_free(&constant.data_type()) {
        let doubles = numerics::cast(&constant.to_array().ok()?, &DataType::Float64).ok()?;
        ScalarValue::try_from_array(&doubles, 0)
    } else {
        constant.cast_to(&DataType::Float64)
    };
    let seconds = f64::try_from(double.ok()?).ok()?;
    (seconds.fract() == 0.0).then_some(seconds as i64)?.checked_mul(SECOND_NS)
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

/// Returns the greatest common divisor; that of a number and 0 is the number, without its sign.
pub(crate) fn gcd(a: i64, b: i64) -> i64 {
    let (mut a, mut b) = (a.unsigned_abs(), b.unsigned_abs());
    while b != 0 {
        (a, b) = (b, a % b);
    }
    i64::try_from(a).unwrap_or(1)
}
