//! The group key that rounds the time. A *window* is one of its values, as a time column would store it.
//!
//! Invariant: a range that is mapped from times to windows, or back, may become too wide, but never too narrow.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef, Int64Type, Schema, SchemaRef, TimeUnit};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{EmptyRelation, Expr, ExprSchemable, LogicalPlan, Projection, lit};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::PhysicalExpr;
use execution::table::time_bounds::{TimeColumn, ZONE_NS, longest, moved};
use expressions::rules::timestamps::zone_named;
use expressions::time_operations::{Operation, operation};
use expressions::walk::Walk;
use model::TimeRange;
use model::time::{DAY_NS, SECOND_NS};
use values::time_zone::Zone;

/// A key may add at most so much to the time, or subtract it.
const SHIFT_NS_MAX: i64 = 7 * DAY_NS;
/// Windows are not computed so near to the ends of all times, where they may overflow.
const EDGE_NS: i64 = 4_000 * DAY_NS;

/// The key of an aggregation that grows with the time.
#[derive(Clone, Debug)]
pub struct Window {
    /// Its place among the group keys.
    pub key: usize,
    /// About the distance between two windows.
    pub(crate) width: u64,
    /// The time column alone, which the next two read.
    time: SchemaRef,
    logical: Arc<Expr>,
    physical: Arc<dyn PhysicalExpr>,
    form: DataType,
    /// Where one of these changes its clocks, the key may go back for a while.
    zones: Vec<Zone>,
    shift_ns: i64,
    /// How long after such a change the offset of a `time_bucket` lets it show.
    lag_ns: i64,
    /// If a column names the zone: the least and the most by which a time lies after its key.
    distances: Option<TimeRange>,
}

impl Window {
    /// Returns the window that an expression of a time column is, if it is one.
    pub(crate) fn of(expr: Expr, time: &FieldRef, state: &SessionState) -> Option<Self> {
        let time = Arc::new(Schema::new([Arc::clone(time)]));
        let schema = Arc::new(DFSchema::try_from(Arc::clone(&time)).ok()?);
        let rows = EmptyRelation { produce_one_row: false, schema: Arc::clone(&schema) };
        let plan = Projection::try_new(vec![expr], Arc::new(LogicalPlan::EmptyRelation(rows)));
        let (plan, options) = (LogicalPlan::Projection(plan.ok()?), state.config_options());
        let plan = state.analyzer().execute_and_check(plan, options, |_, _| {}).ok()?;
        let context = SimplifyContext::builder()
            .with_schema(Arc::clone(&schema))
            .with_config_options(Arc::clone(options));
        let logical = plan.expressions().pop()?.unalias_nested().data;
        let logical = ExprSimplifier::new(context.build()).simplify(logical).ok()?;
        let form = logical.get_type(schema.as_ref()).ok().filter(|form| unit(form).is_some())?;
        TimeColumn(&time.fields()[0]).range(&logical.clone().eq(lit(value(&form, 0)?)))?;
        let (mut zones, shift_ns) = zones_and_shift(&logical)?;
        zones.push(Zone::of_query(options));
        zones.retain(|zone| !zone.is_utc() && !form.is_integer());
        let physical = state.create_physical_expr(logical.clone(), &schema).ok()?;
        let (lag_ns, logical) = (lag_of(&logical), Arc::new(logical));
        let mut window = Self {
            key: 0,
            width: 1,
            time,
            logical,
            physical,
            form,
            zones,
            shift_ns,
            lag_ns,
            distances: None,
        };
        let first = window.at(0)?;
        window.width = window.after(first).map_or(1, |next| next.abs_diff(first));
        Some(window)
    }

    /// Turns a window in UTC into one whose `keys_of` and `times_of` hold in any zone.
    pub(crate) fn in_any_zone(self) -> Option<Self> {
        let in_utc = self.times_of(TimeRange { min: 0, max: 0 });
        let distances = Some(moved(in_utc, -ZONE_NS, ZONE_NS));
        (in_utc.min > i64::MIN && in_utc.max < i64::MAX).then_some(Self { distances, ..self })
    }

    /// Returns the window of a time; `None` if that cannot be computed.
    pub fn at(&self, time: i64) -> Option<i64> {
        let form = self.time.field(0).data_type();
        let is_inside = time.saturating_abs() < i64::MAX - EDGE_NS;
        let time = value(form, time).filter(|_| is_inside)?.to_array().ok()?;
        self.of_times(&time).ok()?.iter().next()?
    }

    /// Returns the window of each value of the time column.
    pub(crate) fn of_times(&self, times: &ArrayRef) -> Result<Int64Array> {
        let rows = RecordBatch::try_new(Arc::clone(&self.time), vec![Arc::clone(times)])?;
        numbers(&self.physical.evaluate(&rows)?.into_array(times.len())?)
    }

    /// Returns the first time of the window that a time lies in.
    pub fn start_of(&self, time: i64) -> i64 {
        self.at(time)
            .map_or(time, |window| self.first_time_after(window.saturating_sub(1)).min(time))
    }

    /// Returns the first window after another one. Where clocks change, it may miss some.
    pub(crate) fn after(&self, window: i64) -> Option<i64> {
        self.at(self.first_time_after(window)).filter(|found| *found > window)
    }

    pub(crate) fn first_time_after(&self, window: i64) -> i64 {
        let (mut low, mut high) = (i64::MIN, i64::MAX);
        while low + 1 < high {
            let middle = low.midpoint(high);
            let is_later = self.at(middle).map_or(middle > 0, |found| found > window);
            if is_later { high = middle } else { low = middle }
        }
        high
    }

    /// Returns a range with the windows of some times.
    pub fn keys_of(&self, times: TimeRange) -> TimeRange {
        if times.is_empty() {
            return TimeRange::EMPTY;
        }
        if let Some(distances) = self.distances {
            return moved(times, -distances.max, -distances.min);
        }
        let slack = |time| if times.min == times.max { 0 } else { self.disorder_at(time) };
        TimeRange {
            min: self.at(times.min.saturating_sub(slack(times.min))).unwrap_or(i64::MIN),
            max: self.at(times.max.saturating_add(slack(times.max))).unwrap_or(i64::MAX),
        }
    }

    /// Returns how far apart two times near this one must be for their windows to be in order.
    fn disorder_at(&self, time: i64) -> i64 {
        let reach = 2 * DAY_NS + self.shift_ns;
        let jump = |zone: &Zone| {
            let around = |time: i64| {
                let [before, after] =
                    [-reach, reach].map(|by| zone.offset_at(time.saturating_add(by)));
                i64::from(before.abs_diff(after)) * SECOND_NS
            };
            around(time).max(around(time.saturating_sub(self.lag_ns)))
        };
        2 * self.zones.iter().map(jump).sum::<i64>()
    }

    /// Returns a range with the times of some windows.
    pub fn times_of(&self, windows: TimeRange) -> TimeRange {
        if windows.is_empty() {
            return TimeRange::EMPTY;
        }
        if let Some(distances) = self.distances {
            return moved(windows, distances.min, distances.max);
        }
        let condition = within(&self.logical, &self.form, windows);
        TimeColumn(&self.time.fields()[0]).range(&condition).unwrap_or(TimeRange::ALL)
    }
}

/// Returns the zones that a key names, and by how much it moves the time. `None` if it adds too much, or months,
/// which do not keep the order of times.
fn zones_and_shift(key: &Expr) -> Option<(Vec<Zone>, i64)> {
    let (mut zones, mut shift_ns) = (Vec::new(), 0_i64);
    let walked = key.apply(|part| {
        if let Some((Operation::Shift { by, .. }, _)) = operation(part)
            && let Some(ScalarValue::IntervalMonthDayNano(Some(span))) = by
        {
            let days = i64::from(span.months).abs() * 31 + i64::from(span.days).abs();
            let ns = days.saturating_mul(DAY_NS).saturating_add(span.nanoseconds.saturating_abs());
            shift_ns = shift_ns.saturating_add(ns);
        }
        zones.extend(part.as_literal().and_then(|text| zone_named(text.try_as_str()??)));
        Ok(TreeNodeRecursion::Continue)
    });
    (walked.is_ok() && shift_ns <= SHIFT_NS_MAX).then_some((zones, shift_ns))
}

/// Returns by how much the calls of `time_bucket` in a key move the time before they look at the clocks.
fn lag_of(key: &Expr) -> i64 {
    let Some((outer, operand)) = operation(key) else { return 0 };
    let Operation::Bucket(Some(buckets)) = outer else { return lag_of(operand) };
    let own = buckets.instant_offset().and_then(|(span, _)| longest(span));
    lag_of(operand).saturating_add(own.unwrap_or(0))
}

/// Returns what one step of a type counts as a stored time.
fn unit(form: &DataType) -> Option<i64> {
    match form {
        DataType::Date32 => Some(DAY_NS),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Some(1_000),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(1),
        _ => form.is_signed_integer().then_some(1),
    }
}

/// Returns the last value of a type that is not after a time; `None` if the time lies outside of the type.
fn value(form: &DataType, time: i64) -> Option<ScalarValue> {
    let count = time.div_euclid(unit(form)?);
    Some(match form {
        DataType::Date32 => ScalarValue::Date32(count.try_into().ok()),
        DataType::Timestamp(TimeUnit::Microsecond, zone) => {
            ScalarValue::TimestampMicrosecond(Some(count), zone.clone())
        }
        DataType::Timestamp(_, zone) => ScalarValue::TimestampNanosecond(Some(count), zone.clone()),
        _ => ScalarValue::from(count).cast_to(form).ok()?,
    })
}

/// Returns times or windows as numbers.
///
/// # Errors
/// A column of another type.
pub fn numbers(column: &ArrayRef) -> Result<Int64Array> {
    let counts = cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().clone();
    Ok(match unit(column.data_type()) {
        Some(unit @ 2..) => counts.unary(|count| count.saturating_mul(unit)),
        _ => counts,
    })
}

/// Returns the condition that a time or a window of some type lies within a range.
pub fn within(expr: &Expr, form: &DataType, TimeRange { min, max }: TimeRange) -> Expr {
    let lower = (min > i64::MIN).then(|| {
        let first = value(form, min.saturating_add(unit(form).unwrap_or(1) - 1));
        first.map_or_else(|| lit(min < 0), |first| expr.clone().gt_eq(lit(first)))
    });
    let upper = (max < i64::MAX).then(|| {
        value(form, max).map_or_else(|| lit(max > 0), |last| expr.clone().lt_eq(lit(last)))
    });
    conjunction(lower.into_iter().chain(upper)).unwrap_or_else(|| lit(true))
}

/// Returns the rows of some windows, out of rows that are sorted by their windows.
pub(crate) fn slice(rows: &RecordBatch, windows: &Int64Array, wanted: TimeRange) -> RecordBatch {
    let start = windows.values().partition_point(|window| *window < wanted.min);
    let end = windows.values().partition_point(|window| *window <= wanted.max);
    rows.slice(start, end.saturating_sub(start))
}
