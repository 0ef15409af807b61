//! `state_agg`: when something was in which state. A state holds until the next one begins.

use std::collections::BTreeMap;

use model::sqlstate::DATATYPE_MISMATCH;
use model::wire::{Decoded, Reader};
use values::error::{Error, Result};

use crate::aggregate::{Consecutive, State, ordered_aggregate, ordered_rollup};
use crate::cells::{Cell, Row};
use crate::encoding::{Encoded, encode_fields};
use crate::function::Type::{End, Integer, Interval, Record, Set, Summary, Text, Time};
use crate::function::{Function, Parameter, Type, invalid, scalar};

const SUMMARY: Parameter = ("agg", Summary("stateagg"));
const START: Parameter = ("start_time", Time);
const END: Parameter = ("end_time", Time);
/// The last parameters of the `interpolated_*` functions.
const WINDOW: [Parameter; 3] = [("start", Time), ("interval", End), ("prev = NULL", SUMMARY.1)];

/// A string or an integer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Label {
    Text(String),
    Integer(i64),
}

/// The times of the rows of each state.
type Sightings = BTreeMap<Label, Vec<i64>>;

#[derive(Clone, Debug, Default)]
struct Timeline {
    /// When each period begins, and its state, which differs from the one before.
    changes: Vec<(i64, Label)>,
    end: i64,
}
encode_fields!(Timeline: changes, end);

pub(crate) fn functions() -> Vec<Function> {
    let mut all = vec![ordered_rollup::<Timeline>(SUMMARY)];
    all.extend([Text, Integer].into_iter().flat_map(taking_states));
    all.extend(giving_states(
        ["state_at", "into_values", "state_timeline", "interpolated_state_timeline"],
        Text,
        &Record(&[("state", Text), ("duration", Interval)]),
        &Record(&[("state", Text), START, END]),
    ));
    all.extend(giving_states(
        [
            "state_at_int",
            "into_int_values",
            "state_int_timeline",
            "interpolated_state_int_timeline",
        ],
        Integer,
        &Record(&[("state", Integer), ("duration", Interval)]),
        &Record(&[("state", Integer), START, END]),
    ));
    all
}

/// Declares the functions with a state of a type among their arguments.
fn taking_states(ty: Type) -> [Function; 5] {
    let (state, periods) = (("state", ty), Set(&Record(&[START, END])));
    let range = [SUMMARY, state, ("start = NULL", Time), ("interval = NULL", End)];
    let window = [&[SUMMARY, state][..], &WINDOW].concat();
    let add = |state: &mut Option<Sightings>, row: Row<'_>| {
        state.get_or_insert_default().entry(Label::of(row, 1)).or_default().push(row.time(0));
        Ok(())
    };
    [
        ordered_aggregate("state_agg", &[("ts", Time), ("value", ty)], SUMMARY.1, add, finish),
        scalar("duration_in", &range, Interval, move |row| timeline(row, 0, ty)?.duration_in(row))
            .taking_null(0),
        scalar("interpolated_duration_in", &window, Interval, move |row| {
            if row.has(4) && row.time(2) < timeline(row, 4, ty)?.end {
                return Err(row.must(4, "a summary of times before the window"));
            }
            interpolated(row, ty)?.duration_in(row)
        }),
        scalar("state_periods", &[SUMMARY, state], periods, move |row| {
            Ok(Cell::of(timeline(row, 0, ty)?.periods_in(Label::of(row, 1)).map(Cell::of)))
        }),
        scalar("interpolated_state_periods", &window, periods, move |row| {
            Ok(Cell::of(interpolated(row, ty)?.periods_in(Label::of(row, 1)).map(Cell::of)))
        }),
    ]
}

/// Declares the functions with states of a type in their results.
fn giving_states(
    [state_at, into_values, state_timeline, interpolated_timeline]: [&'static str; 4],
    ty: Type,
    total: &'static Type,
    period: &'static Type,
) -> [Function; 4] {
    let window = [&[SUMMARY][..], &WINDOW].concat();
    [
        scalar(state_at, &[SUMMARY, ("point", Time)], ty, move |row| {
            let changes = timeline(row, 0, ty)?.changes;
            let begun = changes.partition_point(|(time, _)| *time <= row.time(1));
            Ok(changes[..begun].last().map(|(_, state)| Cell::from(state)))
        }),
        scalar(into_values, &[SUMMARY], Set(total), move |row| Ok(timeline(row, 0, ty)?.totals())),
        scalar(
            state_timeline,
            &[SUMMARY],
            Set(period),
            move |row| Ok(timeline(row, 0, ty)?.rows()),
        ),
        scalar(interpolated_timeline, &window, Set(period), move |row| {
            Ok(interpolated(row, ty)?.rows())
        }),
    ]
}

fn finish(sightings: &mut Sightings, ty: Type) -> Result<Cell> {
    let mut rows = Vec::new();
    for (state, times) in sightings.iter() {
        rows.extend(times.iter().map(|time| (*time, state)));
    }
    rows.sort_by_key(|(time, _)| *time);
    if rows.windows(2).any(|pair| pair[0].0 == pair[1].0 && pair[0].1 != pair[1].1) {
        return Err(invalid("state_agg got two states at the same time")
            .hint("aggregate each series alone: add its columns to GROUP BY"));
    }
    let mut timeline = Timeline::default();
    for (time, state) in rows {
        values::token::check()?;
        timeline.push(time, state);
    }
    Ok(Cell::summary(ty, &timeline))
}

/// Reads an argument whose states must have a type. NULL has no periods.
fn timeline(row: Row<'_>, at: usize, ty: Type) -> Result<Timeline> {
    let timeline: Timeline = row.optional_summary(at)?.unwrap_or_default();
    if timeline.changes.iter().all(|(_, state)| matches!(state, Label::Text(_)) == (ty == Text)) {
        return Ok(timeline);
    }
    let message = format!("{} needs states of type {}", row.function.signature(), ty.name());
    Err(Error::new(DATATYPE_MISMATCH, message)
        .hint("state_at_int, into_int_values and state_int_timeline read integer states"))
}

/// Extends a timeline to the edges of its [`WINDOW`].
fn interpolated(row: Row<'_>, ty: Type) -> Result<Timeline> {
    let at = row.columns.len() - WINDOW.len();
    let (own, start, mut whole) = (timeline(row, 0, ty)?, row.time(at), Timeline::default());
    if let Some((_, state)) = timeline(row, at + 2, ty)?.changes.last()
        && start < own.times().0
    {
        whole.push(start, state);
    }
    whole.append(&own)?;
    whole.end = own.end.max(row.time(at + 1));
    Ok(whole)
}

impl Timeline {
    fn push(&mut self, time: i64, state: &Label) {
        if self.changes.last().is_none_or(|(_, last)| last != state) {
            self.changes.push((time, state.clone()));
        }
        self.end = time;
    }

    fn periods(&self) -> impl Iterator<Item = (&Label, [i64; 2])> {
        let ends = self.changes.iter().skip(1).map(|(time, _)| *time).chain([self.end]);
        self.changes.iter().zip(ends).map(|((start, state), end)| (state, [*start, end]))
    }

    fn periods_in(&self, wanted: Label) -> impl Iterator<Item = [i64; 2]> {
        self.periods().filter(move |(state, _)| **state == wanted).map(|(_, times)| times)
    }

    /// Returns the time in a state, for the arguments `agg, state, start, interval`.
    fn duration_in(&self, row: Row<'_>) -> Result<u64> {
        let from = row.optional(2, Row::time).unwrap_or(i64::MIN);
        let to = row.optional(3, Row::time).unwrap_or(i64::MAX);
        if to < from {
            return Err(row.must(3, "at least zero"));
        }
        let within = |[start, end]: [i64; 2]| start.clamp(from, to).abs_diff(end.clamp(from, to));
        Ok(self.periods_in(Label::of(row, 1)).map(within).fold(0, u64::saturating_add))
    }

    fn rows(&self) -> Cell {
        let periods = self.periods();
        Cell::of(
            periods
                .map(|(state, [from, to])| Cell::of([Cell::from(state), from.into(), to.into()])),
        )
    }

    fn totals(&self) -> Cell {
        let mut totals = BTreeMap::<&Label, u64>::new();
        for (state, [start, end]) in self.periods() {
            let total = totals.entry(state).or_default();
            *total = total.saturating_add(end.abs_diff(start));
        }
        Cell::of(totals.into_iter().map(|(state, sum)| Cell::of([Cell::from(state), sum.into()])))
    }
}

impl Consecutive for Timeline {
    fn times(&self) -> (i64, i64) {
        (self.changes.first().map_or(self.end, |(time, _)| *time), self.end)
    }

    fn append(&mut self, later: &Self) -> Result<()> {
        later.changes.iter().for_each(|(time, state)| self.push(*time, state));
        self.end = later.end;
        Ok(())
    }
}

impl State for Sightings {
    fn merge(&mut self, other: Self) -> Result<()> {
        other.into_iter().for_each(|(state, times)| self.entry(state).or_default().extend(times));
        Ok(())
    }
}

impl Label {
    pub(crate) fn of(row: Row<'_>, at: usize) -> Self {
        match row.function.types[at] {
            Integer => Self::Integer(row.integer(at)),
            _ => Self::Text(row.text(at).to_owned()),
        }
    }
}

impl From<&Label> for Cell {
    fn from(label: &Label) -> Self {
        match label {
            Label::Text(text) => text.as_str().into(),
            Label::Integer(integer) => (*integer).into(),
        }
    }
}

impl Encoded for Label {
    fn write(&self, bytes: &mut Vec<u8>) {
        matches!(self, Self::Integer(_)).write(bytes);
        match self {
            Self::Text(text) => text.write(bytes),
            Self::Integer(integer) => integer.write(bytes),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        match bool::read(reader)? {
            true => i64::read(reader).map(Self::Integer),
            false => String::read(reader).map(Self::Text),
        }
    }

    fn heap_bytes(&self) -> usize {
        if let Self::Text(text) = self { text.heap_bytes() } else { 0 }
    }
}
