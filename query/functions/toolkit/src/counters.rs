//! `counter_agg` and `gauge_agg`. A counter that falls was reset to zero. Rates are per second.

use datafusion::arrow::datatypes::TimestampNanosecondType;
use model::time::{EPOCH_2000_NS, EPOCH_2000_US, MICROSECOND_NS, MILLISECOND_NS, SECOND_NS};
use timelines::curve::{Method, Reading};
use values::error::Result;

use crate::aggregate::{
    Consecutive, State, concatenate, keep_reading, ordered_aggregate, ordered_rollup,
};
use crate::cells::{Cell, Row};
use crate::encoding::encode_fields;
use crate::function::Type::{Bounds, End, Integer, Number, Summary, Text, Time};
use crate::function::{Function, Parameter, accessor, invalid, scalar};
use crate::statistics::Statistics;
use crate::time_weight::Window;

const COUNTER: Parameter = ("summary", Summary("countersummary"));
const GAUGE: Parameter = ("summary", Summary("gaugesummary"));

#[derive(Clone, Copy, Debug)]
struct Metric {
    is_counter: bool,
    /// The first two readings and the last two. A single reading is all four.
    head: (Reading, Reading),
    tail: (Reading, Reading),
    /// The sum of the values before the resets.
    lost: f64,
    resets: u64,
    changes: u64,
    /// Of the values without resets, over the seconds since 2000.
    line: Statistics,
    /// The start and the exclusive end. An open side has the least or the greatest time.
    bounds: Option<(i64, i64)>,
}
encode_fields!(Metric: is_counter, head, tail, lost, resets, changes, line, bounds);

pub(crate) fn functions() -> Vec<Function> {
    let mut all = vec![
        accessor("counter_zero_time", COUNTER, Time, Metric::zero_time),
        accessor("gauge_zero_time", GAUGE, Time, Metric::zero_time),
        accessor("num_resets", COUNTER, Integer, |it: &Metric| it.resets),
    ];
    for (name, summary) in [("counter_agg", COUNTER), ("gauge_agg", GAUGE)] {
        all.push(ordered_aggregate(
            name,
            &[("ts", Time), ("value", Number), ("bounds = NULL", Bounds)],
            summary.1,
            |state, row| match row.optional(2, bounds) {
                Some((start, end)) if !(start..end).contains(&row.time(0)) => {
                    Err(row.must(0, "within the bounds"))
                }
                bounds => keep_reading(state, bounds, row.reading(0)),
            },
            |(bounds, readings), ty| {
                readings.dedup_by_key(|reading| reading.time);
                let points = readings.iter().map(|one| Metric::point(*one, ty == COUNTER.1));
                concatenate(points.map(|point| Metric { bounds: *bounds, ..point }), ty)
            },
        ));
        all.push(ordered_rollup::<Metric>(summary));
        all.extend(accessors(summary));
    }
    all
}

fn accessors(summary: Parameter) -> Vec<Function> {
    let (prev, next) = (("prev = NULL", summary.1), ("next = NULL", summary.1));
    let window = [summary, ("start", Time), ("duration", End), prev, next];
    let method = [summary, ("method = 'prometheus'", Text)];
    let number = |name, read: fn(&Metric) -> Option<f64>| accessor(name, summary, Number, read);
    vec![
        number("delta", |it| Some(it.delta())),
        number("rate", Metric::rate),
        number("time_delta", |it| Some(seconds(it.times()))),
        number("idelta_left", |it| Some(step(it.head))),
        number("idelta_right", |it| Some(step(it.tail))),
        number("irate_left", |it| per_second(step(it.head), (it.head.0.time, it.head.1.time))),
        number("irate_right", |it| per_second(step(it.tail), (it.tail.0.time, it.tail.1.time))),
        number("slope", |it| it.line.slope()),
        number("intercept", |it| it.line.intercept()),
        number("corr", |it| it.line.correlation()),
        number("first_val", |it| Some(it.first().value)),
        number("last_val", |it| Some(it.last().value)),
        accessor("first_time", summary, Time, |it: &Metric| it.first().time),
        accessor("last_time", summary, Time, |it: &Metric| it.last().time),
        accessor("num_elements", summary, Integer, |it: &Metric| it.line.count()),
        accessor("num_changes", summary, Integer, |it: &Metric| it.changes),
        scalar("with_bounds", &[summary, ("bounds", Bounds)], summary.1, move |row| {
            let bounded = Metric { bounds: Some(bounds(row, 1)), ..row.summary(0)? };
            Ok(Cell::summary(summary.1, &bounded))
        }),
        scalar("interpolated_delta", &window, Number, |row| Ok(interpolated(row)?.delta())),
        scalar("interpolated_rate", &window, Number, |row| Ok(interpolated(row)?.rate())),
        scalar("extrapolated_delta", &method, Number, |row| {
            let (metric, range) = with_range(row)?;
            Ok(metric.extrapolated(range))
        }),
        scalar("extrapolated_rate", &method, Number, |row| {
            let (metric, range) = with_range(row)?;
            Ok(metric.extrapolated(range).and_then(|delta| per_second(delta, range)))
        }),
    ]
}

fn bounds(row: Row<'_>, at: usize) -> (i64, i64) {
    let mut ends = row.items::<TimestampNanosecondType>(at).into_iter();
    (ends.next().flatten().unwrap_or(i64::MIN), ends.next().flatten().unwrap_or(i64::MAX))
}

/// Returns a summary with its bounds as Prometheus has them: up to their last millisecond.
fn with_range(row: Row<'_>) -> Result<(Metric, (i64, i64))> {
    row.choice(1, &[("prometheus", ())])?;
    let metric: Metric = row.summary(0)?;
    let (first, last) = metric.times();
    match metric.bounds {
        Some((start, end))
            if i64::MIN < start && start <= first && last < end && end < i64::MAX =>
        {
            Ok((metric, (start, end.saturating_sub(MILLISECOND_NS))))
        }
        _ => Err(invalid(format!("{} needs finite bounds around all times", row.function.name))
            .hint("write with_bounds(summary, tstzrange(start, end))")),
    }
}

/// Extends a summary to the edges of its window, along the lines to its neighbours.
fn interpolated(row: Row<'_>) -> Result<Metric> {
    let Window { own, start, end, prev, next } = Window::<Metric>::of(row)?;
    let edge = |before: Reading, after: Reading, time| {
        let value = if own.is_reset(before, after) { 0.0 } else { before.value };
        let reading = Method::Linear.reading_at(Reading { value, ..before }, after, time);
        Metric::point(reading, own.is_counter)
    };
    let mut whole = own;
    if let Some(prev) = prev {
        whole = edge(prev.last(), own.first(), start);
        whole.append(&own)?;
    }
    if let Some(next) = next {
        whole.append(&edge(own.last(), next.first(), end))?;
    }
    Ok(whole)
}

/// Returns the growth between two readings. The Toolkit takes a fall for a reset in a gauge too.
fn step((before, after): (Reading, Reading)) -> f64 {
    if after.value < before.value { after.value } else { after.value - before.value }
}

fn seconds((from, to): (i64, i64)) -> f64 {
    (i128::from(to) - i128::from(from)) as f64 / SECOND_NS as f64
}

fn per_second(delta: f64, times: (i64, i64)) -> Option<f64> {
    (times.0 < times.1).then(|| delta / seconds(times))
}

impl Metric {
    fn point(reading: Reading, is_counter: bool) -> Self {
        let (head, tail) = ((reading, reading), (reading, reading));
        let line = Statistics::point(seconds((EPOCH_2000_NS, reading.time)), reading.value);
        Self { is_counter, head, tail, lost: 0.0, resets: 0, changes: 0, line, bounds: None }
    }

    fn first(&self) -> Reading {
        self.head.0
    }

    fn last(&self) -> Reading {
        self.tail.1
    }

    fn is_reset(&self, before: Reading, after: Reading) -> bool {
        self.is_counter && after.value < before.value
    }

    fn delta(&self) -> f64 {
        self.last().value + self.lost - self.first().value
    }

    fn rate(&self) -> Option<f64> {
        per_second(self.delta(), self.times())
    }

    /// Returns when the fitted line is zero, if a timestamp can tell that.
    fn zero_time(&self) -> Option<i64> {
        let seconds = self.line.x_intercept().filter(|seconds| seconds.is_finite())?;
        let microseconds = (seconds * (SECOND_NS / MICROSECOND_NS) as f64).round() as i64;
        microseconds.checked_add(EPOCH_2000_US)?.checked_mul(MICROSECOND_NS)
    }

    /// Returns the growth over a range by the rule of Prometheus 2: the series reaches an edge that
    /// is about one step away, and otherwise half a step. It never reaches below zero.
    fn extrapolated(&self, (start, end): (i64, i64)) -> Option<f64> {
        let (rate, covered) = (self.rate()?, seconds(self.times()));
        let mean_step = covered / (self.line.count() as f64 - 1.0);
        let reach = |gap: f64| if gap < 1.1 * mean_step { gap } else { mean_step / 2.0 };
        let mut before = seconds((start, self.first().time));
        if rate > 0.0 && self.first().value >= 0.0 {
            before = before.min(self.first().value / rate);
        }
        let reached = covered + reach(before) + reach(seconds((self.last().time, end)));
        Some(self.delta() * (reached / covered))
    }
}

impl Consecutive for Metric {
    fn times(&self) -> (i64, i64) {
        (self.first().time, self.last().time)
    }

    fn append(&mut self, later: &Self) -> Result<()> {
        let (before, after) = (self.last(), later.first());
        let (is_reset, is_change) = (self.is_reset(before, after), before.value != after.value);
        if is_reset {
            self.lost += before.value;
        }
        if self.line.count() == 1 {
            self.head.1 = after;
        }
        self.tail = if later.line.count() == 1 { (before, after) } else { later.tail };
        self.line.merge(later.line.raised(self.lost))?;
        self.lost += later.lost;
        self.resets = self.resets.saturating_add(later.resets).saturating_add(is_reset.into());
        self.changes = self.changes.saturating_add(later.changes).saturating_add(is_change.into());
        let bounds = self.bounds.into_iter().chain(later.bounds);
        self.bounds = bounds.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        Ok(())
    }
}
