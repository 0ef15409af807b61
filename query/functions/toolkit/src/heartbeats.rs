//! `heartbeat_agg`: when a system was live, which it is for some time after each heartbeat.

use values::error::Result;

use crate::aggregate::{State, aggregate, check_same, merge, rollup};
use crate::cells::{Cell, Row};
use crate::encoding::encode_fields;
use crate::function::Type::{Boolean, End, Integer, Interval, Record, Set, Summary, Time};
use crate::function::{Body, Function, Parameter, accessor, invalid, scalar};

const SUMMARY: Parameter = ("agg", Summary("heartbeatagg"));

#[derive(Debug)]
struct Liveness {
    start: i64,
    end: i64,
    /// How long a heartbeat lasts.
    lifetime_ns: i64,
    /// Sorted and apart once settled. The last may reach beyond `end`, into the next window.
    ranges: Vec<(i64, i64)>,
}
encode_fields!(Liveness: start, end, lifetime_ns, ranges);

pub(crate) fn functions() -> Vec<Function> {
    let beat = [
        ("heartbeat", Time),
        ("agg_start", Time),
        ("agg_duration", End),
        ("heartbeat_liveness", Interval),
    ];
    let (pair, ranges) =
        ([SUMMARY, ("pred = NULL", SUMMARY.1)], Set(&Record(&[("start", Time), ("end", Time)])));
    vec![
        aggregate("heartbeat_agg", &beat, SUMMARY.1, |state, row| merge(state, heartbeat(row)?)),
        rollup::<Liveness>("rollup", SUMMARY),
        accessor("uptime", SUMMARY, Interval, |it: &Liveness| total(it.live())),
        accessor("downtime", SUMMARY, Interval, |it: &Liveness| total(it.dead())),
        accessor("live_ranges", SUMMARY, ranges, |it: &Liveness| Cell::of(it.live().map(Cell::of))),
        accessor("dead_ranges", SUMMARY, ranges, |it: &Liveness| Cell::of(it.dead().map(Cell::of))),
        accessor("num_live_ranges", SUMMARY, Integer, |it: &Liveness| it.live().count() as u64),
        accessor("num_gaps", SUMMARY, Integer, |it: &Liveness| it.dead().count() as u64),
        scalar("live_at", &[SUMMARY, ("test", Time)], Boolean, |row| {
            let (it, time) = (row.summary::<Liveness>(0)?, row.time(1));
            if !(it.start..=it.end).contains(&time) {
                return Err(row.must(1, "within the window of the summary"));
            }
            Ok(it.live().any(|[start, end]| (start..end).contains(&time)))
        }),
        scalar("interpolate", &pair, SUMMARY.1, |row| {
            Ok(Cell::summary(SUMMARY.1, &interpolated(row)?))
        }),
        scalar("interpolated_uptime", &pair, Interval, |row| Ok(total(interpolated(row)?.live()))),
        scalar("interpolated_downtime", &pair, Interval, |row| {
            Ok(total(interpolated(row)?.dead()))
        }),
        // SQL finds the start, because the duration is added to it by the session's calendar.
        Function::new(
            "trim_to",
            &[SUMMARY, ("start = NULL", Time), ("duration = NULL", Interval)],
            SUMMARY.1,
            Body::Expression("__trimmed($1, coalesce($2, __start($1)), $3)"),
        ),
        accessor("__start", SUMMARY, Time, |it: &Liveness| it.start),
        scalar("__trimmed", &[SUMMARY, ("start", Time), ("duration = NULL", End)], SUMMARY.1, trim),
    ]
}

fn heartbeat(row: Row<'_>) -> Result<Liveness> {
    let (time, start, end, lifetime_ns) = (row.time(0), row.time(1), row.time(2), row.duration(3));
    if !(start..end).contains(&time) {
        return Err(row.must(0, "within agg_duration from agg_start"));
    }
    if lifetime_ns <= 0 {
        return Err(row.must(3, "greater than zero"));
    }
    Ok(Liveness { start, end, lifetime_ns, ranges: vec![(time, time.saturating_add(lifetime_ns))] })
}

/// Adds the time for which the last heartbeat of the window before still lasts.
fn interpolated(row: Row<'_>) -> Result<Liveness> {
    let mut own: Liveness = row.summary(0)?;
    let Some(before) = row.optional_summary::<Liveness>(1)? else { return Ok(own) };
    if own.start < before.end {
        return Err(row.must(1, "a summary of an earlier window"));
    }
    own.ranges.extend(before.ranges.last().map(|(_, end)| (own.start, *end)));
    own.settle();
    Ok(own)
}

fn trim(row: Row<'_>) -> Result<Cell> {
    let whole: Liveness = row.summary(0)?;
    let (start, end) = (row.time(1), row.optional(2, Row::time).unwrap_or(whole.end));
    if ![whole.start, start, end, whole.end].is_sorted() {
        return Err(invalid("the window of trim_to must lie within that of the summary"));
    }
    let reach = end.saturating_add(whole.lifetime_ns);
    let begun = whole.ranges.iter().filter(|(from, to)| *from < end && start < *to);
    let ranges = begun.map(|(from, to)| (start.max(*from), reach.min(*to))).collect();
    Ok(Cell::summary(SUMMARY.1, &Liveness { start, end, ranges, ..whole }))
}

fn total(ranges: impl Iterator<Item = [i64; 2]>) -> u64 {
    ranges.map(|[start, end]| end.abs_diff(start)).fold(0, u64::saturating_add)
}

impl Liveness {
    fn live(&self) -> impl Iterator<Item = [i64; 2]> {
        self.ranges.iter().map(|(start, end)| [*start, self.end.min(*end)])
    }

    fn dead(&self) -> impl Iterator<Item = [i64; 2]> {
        let starts = [self.start].into_iter().chain(self.live().map(|[_, end]| end));
        let ends = self.live().map(|[start, _]| start).chain([self.end]);
        starts.zip(ends).filter(|(start, end)| start < end).map(Into::into)
    }
}

impl State for Liveness {
    fn merge(&mut self, other: Self) -> Result<()> {
        (self.start, self.end) = (self.start.min(other.start), self.end.max(other.end));
        // Joining ranges before the list grows keeps its memory in proportion to the gaps.
        if self.ranges.len() + other.ranges.len() > self.ranges.capacity() {
            self.settle();
            self.ranges.reserve(self.ranges.len());
        }
        self.ranges.extend(other.ranges);
        check_same("heartbeat_liveness", self.lifetime_ns, other.lifetime_ns)
    }

    fn settle(&mut self) {
        self.ranges.retain(|(start, end)| start < end);
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|later, earlier| {
            let touches = later.0 <= earlier.1;
            if touches {
                earlier.1 = earlier.1.max(later.1);
            }
            touches
        });
    }
}
