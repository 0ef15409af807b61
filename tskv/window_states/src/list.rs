//! A list of window states in columns. What is added goes into the last state if that is of the same series and
//! window, and else into a new one. So sorted input gives sorted states, one for each series and window.

use std::ops::Range;

use arrow::array::ArrayRef;
use model::windows::window_of;
use model::{ColumnId, TimeRange};

use crate::field::{FieldStates, Span};
use crate::request::FieldLayout;

/// Window states. Each has at least one row.
#[derive(Clone, Debug)]
pub struct States {
    /// `None`: all times are one window.
    step_ns: Option<i64>,
    layout: Vec<FieldLayout>,
    pub(crate) series: Vec<u32>,
    pub(crate) first_times: Vec<i64>,
    pub(crate) last_times: Vec<i64>,
    pub(crate) rows: Vec<u64>,
    pub(crate) fields: Vec<FieldStates>,
    /// The window of the last state, if it is known.
    open: TimeRange,
}

/// Neighbouring states of one series.
#[derive(Clone, Debug)]
pub struct Stretch {
    /// The series that they count for.
    pub series: u32,
    /// Their places.
    pub states: Range<usize>,
}

impl States {
    /// Makes an empty list. A step must be above zero.
    pub fn new(step_ns: Option<i64>, layout: &[FieldLayout]) -> Self {
        assert!(step_ns.is_none_or(|step| step > 0), "a step is above zero");
        Self {
            step_ns,
            layout: layout.to_vec(),
            series: Vec::new(),
            first_times: Vec::new(),
            last_times: Vec::new(),
            rows: Vec::new(),
            fields: layout.iter().map(FieldStates::new).collect(),
            open: TimeRange::EMPTY,
        }
    }

    /// Returns the number of states.
    pub fn len(&self) -> usize {
        self.series.len()
    }

    /// Returns whether there is no state.
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Returns about how many bytes they take, without their sketches.
    pub fn bytes_about(&self) -> usize {
        let of_fields: usize = self.fields.iter().map(FieldStates::state_bytes).sum();
        let numerics: usize = self.fields.iter().map(FieldStates::numeric_bytes).sum();
        self.len() * (size_of::<(u32, i64, i64, u64)>() + of_fields) + numerics + size_of::<Self>()
    }

    /// Returns the series of each state.
    pub fn series(&self) -> &[u32] {
        &self.series
    }

    /// Returns the time of the first row of each state.
    pub fn first_times(&self) -> &[i64] {
        &self.first_times
    }

    /// Returns the time of the last row of each state.
    pub fn last_times(&self) -> &[i64] {
        &self.last_times
    }

    /// Returns the number of rows of each state.
    pub fn rows(&self) -> &[u64] {
        &self.rows
    }

    /// Adds rows that are sorted by series and time. `rename` gives the series that each counts for. A field that
    /// `values` does not have is NULL.
    pub fn add_rows<'a>(
        &mut self,
        (series, times): (&[u32], &[i64]),
        rename: impl Fn(u32) -> u32,
        values: impl Fn(ColumnId) -> Option<&'a ArrayRef>,
    ) {
        let breaks_ties = self.fields.iter().any(|field| field.breaks_ties);
        let (mut spans, mut ends) = (Vec::new(), Vec::new());
        let mut start = 0;
        while start < times.len() {
            let target = self.state_for(rename(series[start]), times[start]);
            let belongs = |row: usize| series[row] == series[start] && times[row] <= self.open.max;
            let end = end_of(start..times.len(), belongs);
            if breaks_ties {
                let last = start + times[start..end].partition_point(|time| *time < times[end - 1]);
                let untied =
                    [start, last].into_iter().filter(|row| !self.ends_at(target, times[*row]));
                ends.extend(untied.map(|row| (target, row)));
            }
            self.note(target, (times[start], times[end - 1]), (end - start) as u64);
            spans.push(Span { target, items: start..end });
            start = end;
        }
        for field in &mut self.fields {
            field.grow(self.series.len());
            if let Some(values) = values(field.id) {
                field.add_rows(values, times, &spans);
                if field.breaks_ties {
                    field.add_ends(values, times, &ends);
                }
            }
        }
    }

    /// Returns whether a state already has a first or last row of some time.
    fn ends_at(&self, state: usize, time: i64) -> bool {
        self.rows[state] > 0 && (self.first_times[state] == time || self.last_times[state] == time)
    }

    /// Adds states whose windows lie within those of this list. A field that they do not have is NULL; of the others
    /// they must have the parts of this list.
    pub fn add_states(&mut self, other: &Self, stretches: &[Stretch]) {
        let (mut copies, mut spans): (Vec<Span>, Vec<Span>) = (Vec::new(), Vec::new());
        for Stretch { series, states } in stretches {
            for item in states.clone() {
                if self.step_ns == other.step_ns && self.is_new(*series, other.first_times[item]) {
                    copies.push(self.copy_keys(other, *series, item..states.end));
                    break;
                }
                let times = (other.first_times[item], other.last_times[item]);
                let target = self.state_for(*series, times.0);
                self.note(target, times, other.rows[item]);
                match spans.last_mut() {
                    Some(span) if span.target == target && span.items.end == item => {
                        span.items.end += 1;
                    }
                    _ => spans.push(Span { target, items: item..item + 1 }),
                }
            }
        }
        for (place, field) in self.fields.iter_mut().enumerate() {
            field.grow(self.series.len());
            let is_same = |more: &&FieldStates| more.id == field.id;
            let in_place = other.fields.get(place).filter(is_same);
            if let Some(more) = in_place.or_else(|| other.fields.iter().find(is_same)) {
                field.copy_states(more, &copies);
                field.add_states(more, &spans);
            }
        }
    }

    /// Appends the keys of states of one series and the same step, each of which is a new one here.
    fn copy_keys(&mut self, other: &Self, series: u32, items: Range<usize>) -> Span {
        let target = self.len();
        self.series.resize(target + items.len(), series);
        self.first_times.extend_from_slice(&other.first_times[items.clone()]);
        self.last_times.extend_from_slice(&other.last_times[items.clone()]);
        self.rows.extend_from_slice(&other.rows[items.clone()]);
        self.open = self.window(other.first_times[items.end - 1]);
        Span { target, items }
    }

    /// Adds all states of another list, each for the series that `rename` gives.
    pub fn add_all(&mut self, other: &Self, rename: impl Fn(u32) -> u32) {
        let mut start = 0;
        let stretches = other.series.chunk_by(|a, b| a == b).map(|same| {
            start += same.len();
            Stretch { series: rename(same[0]), states: start - same.len()..start }
        });
        self.add_states(other, &stretches.collect::<Vec<_>>());
    }

    /// Sorts the states by series and time, and merges those of one series and window.
    pub fn sort(&mut self) {
        let key = |state: usize| (self.series[state], self.first_times[state]);
        // Neighbours of one series and window were merged when they were added.
        if (0..self.len()).map(key).is_sorted() {
            return;
        }
        let mut order: Vec<usize> = (0..self.len()).collect();
        order.sort_by_key(|state| key(*state));
        let together = order.chunk_by(|a, b| a + 1 == *b && self.series[*a] == self.series[*b]);
        let stretches = together.map(|states| Stretch {
            series: self.series[states[0]],
            states: states[0]..states[0] + states.len(),
        });
        let mut sorted = Self::new(self.step_ns, &self.layout);
        sorted.add_states(self, &stretches.collect::<Vec<_>>());
        *self = sorted;
    }

    /// Removes the first states and returns them.
    #[must_use]
    pub fn take_front(&mut self, len: usize) -> Self {
        Self {
            series: self.series.drain(..len).collect(),
            first_times: self.first_times.drain(..len).collect(),
            last_times: self.last_times.drain(..len).collect(),
            rows: self.rows.drain(..len).collect(),
            fields: self.fields.iter_mut().map(|field| field.take_front(len)).collect(),
            step_ns: self.step_ns,
            layout: self.layout.clone(),
            open: TimeRange::EMPTY,
        }
    }

    /// Returns the state that a row belongs to: the last one, or a new one.
    #[inline]
    fn state_for(&mut self, series: u32, time: i64) -> usize {
        if self.is_new(series, time) {
            self.open = self.window(time);
            self.series.push(series);
            self.first_times.push(time);
            self.last_times.push(time);
            self.rows.push(0);
        }
        self.series.len() - 1
    }

    #[inline]
    fn is_new(&self, series: u32, time: i64) -> bool {
        self.series.last() != Some(&series) || !self.open.contains(time)
    }

    #[inline]
    fn window(&self, time: i64) -> TimeRange {
        self.step_ns.map_or(TimeRange::ALL, |step| window_of(time, step))
    }

    #[inline]
    fn note(&mut self, target: usize, (first, last): (i64, i64), rows: u64) {
        self.first_times[target] = self.first_times[target].min(first);
        self.last_times[target] = self.last_times[target].max(last);
        self.rows[target] = self.rows[target].wrapping_add(rows);
    }
}

/// Returns where the rows end that belong to the first one. The search gallops, so short windows cost little too.
fn end_of(rows: Range<usize>, belongs: impl Fn(usize) -> bool) -> usize {
    let (mut inside, mut jump) = (rows.start, 1);
    while inside + jump < rows.end && belongs(inside + jump) {
        inside += jump;
        jump *= 2;
    }
    let mut outside = (inside + jump).min(rows.end);
    while outside - inside > 1 {
        let middle = inside.midpoint(outside);
        if belongs(middle) { inside = middle } else { outside = middle }
    }
    outside
}
