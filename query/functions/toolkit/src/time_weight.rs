//! `time_weight`: the area below a series, from its first reading to its last.

use model::time::{HOUR_NS, MICROSECOND_NS, MILLISECOND_NS, MINUTE_NS, SECOND_NS};
use timelines::curve::{Method, Reading};
use values::error::Result;

use crate::aggregate::{
    Consecutive, check_same, concatenate, keep_reading, ordered_aggregate, ordered_rollup,
};
use crate::cells::Row;
use crate::encoding::encode_fields;
use crate::function::Type::{End, Number, Summary, Text, Time};
use crate::function::{Function, Parameter, accessor, scalar};

const SUMMARY: Parameter = ("tws", Summary("timeweightsummary"));
const IS_LINEAR: [(&str, bool); 2] = [("locf", false), ("linear trapezoidal", true)];
const UNITS: [(&str, i64); 5] = [
    ("microsecond microseconds usecond useconds usec usecs us", MICROSECOND_NS),
    ("millisecond milliseconds msecond mseconds msec msecs ms", MILLISECOND_NS),
    ("second seconds sec secs s", SECOND_NS),
    ("minute minutes min mins m", MINUTE_NS),
    ("hour hours hr hrs h", HOUR_NS),
];

#[derive(Clone, Copy, Debug)]
struct Curve {
    is_linear: bool,
    first: Reading,
    last: Reading,
    /// In values times nanoseconds.
    area: f64,
}
encode_fields!(Curve: is_linear, first, last, area);

pub(crate) fn functions() -> Vec<Function> {
    let (prev, next) = (("prev = NULL", SUMMARY.1), ("next = NULL", SUMMARY.1));
    let (start, unit) = (("start", Time), ("unit = 'second'", Text));
    vec![
        ordered_aggregate(
            "time_weight",
            &[("method", Text), ("ts", Time), ("value", Number)],
            SUMMARY.1,
            |state, row| keep_reading(state, row.choice(0, &IS_LINEAR)?, row.reading(1)),
            |(is_linear, readings), ty| {
                readings.dedup_by_key(|reading| reading.time);
                concatenate(readings.iter().map(|one| Curve::point(*one, *is_linear)), ty)
            },
        ),
        ordered_rollup::<Curve>(SUMMARY),
        accessor("first_val", SUMMARY, Number, |curve: &Curve| curve.first.value),
        accessor("last_val", SUMMARY, Number, |curve: &Curve| curve.last.value),
        accessor("first_time", SUMMARY, Time, |curve: &Curve| curve.first.time),
        accessor("last_time", SUMMARY, Time, |curve: &Curve| curve.last.time),
        accessor("average", SUMMARY, Number, Curve::average),
        scalar("integral", &[SUMMARY, unit], Number, |row| {
            Ok(row.summary::<Curve>(0)?.area / row.choice(1, &UNITS)? as f64)
        }),
        scalar(
            "interpolated_average",
            &[SUMMARY, start, ("duration", End), prev, next],
            Number,
            |row| Ok(interpolated(row)?.average()),
        ),
        scalar(
            "interpolated_integral",
            &[SUMMARY, start, ("interval", End), prev, next, unit],
            Number,
            |row| Ok(interpolated(row)?.area / row.choice(5, &UNITS)? as f64),
        ),
    ]
}

/// The arguments `summary, start, duration, prev, next`, which are in the order of time.
pub(crate) struct Window<S> {
    pub(crate) own: S,
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// Present only if the first reading is later than the start.
    pub(crate) prev: Option<S>,
    /// Present only if the last reading is earlier than the end.
    pub(crate) next: Option<S>,
}

impl<S: Consecutive> Window<S> {
    pub(crate) fn of(row: Row<'_>) -> Result<Self> {
        let (own, start, end) = (row.summary::<S>(0)?, row.time(1), row.time(2));
        let (first, last) = own.times();
        let prev = row.optional_summary::<S>(3)?.filter(|_| start < first);
        let next = row.optional_summary::<S>(4)?.filter(|_| last < end);
        if first < start || end < last {
            return Err(row.must(0, "a summary of times within the window"));
        }
        let hint = "write lag and lead OVER (PARTITION BY series ORDER BY window)";
        if prev.as_ref().is_some_and(|prev| start < prev.times().1) {
            return Err(row.must(3, "a summary of times before the window").hint(hint));
        }
        if next.as_ref().is_some_and(|next| next.times().0 < end) {
            return Err(row.must(4, "a summary of times after the window").hint(hint));
        }
        Ok(Self { own, start, end, prev, next })
    }
}

/// Extends a curve to the edges of its window. Without a next one, only `locf` reaches the end.
fn interpolated(row: Row<'_>) -> Result<Curve> {
    let Window { mut own, start, end, prev, next } = Window::<Curve>::of(row)?;
    let method = own.method();
    if let Some(prev) = prev {
        let first = method.reading_at(prev.last, own.first, start);
        own = Curve { first, area: own.area + method.area(first, own.first), ..own };
    }
    let held = (!own.is_linear).then_some(Reading { time: end, ..own.last });
    if let Some(last) = next.map(|next| method.reading_at(own.last, next.first, end)).or(held) {
        own.append(&Curve::point(last, own.is_linear))?;
    }
    Ok(own)
}

impl Curve {
    fn point(reading: Reading, is_linear: bool) -> Self {
        Self { is_linear, first: reading, last: reading, area: 0.0 }
    }

    fn method(&self) -> Method {
        if self.is_linear { Method::Linear } else { Method::Locf }
    }

    fn average(&self) -> Option<f64> {
        (self.first.time < self.last.time).then(|| self.area / self.first.distance(self.last.time))
    }
}

impl Consecutive for Curve {
    fn times(&self) -> (i64, i64) {
        (self.first.time, self.last.time)
    }

    fn append(&mut self, later: &Self) -> Result<()> {
        self.area += self.method().area(self.last, later.first) + later.area;
        self.last = later.last;
        check_same("the method of time_weight", self.is_linear, later.is_linear)
    }
}
