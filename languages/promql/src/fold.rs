//! Turns the samples of a selection into values at steps, and aggregates them, as series arrive.
//!
//! A series may arrive in pieces, in any order and on any thread. The windows that lie within a piece are computed at once.
//! The samples of all other windows, the edge samples, are kept and computed at the end.

use std::collections::hash_map::Entry;
use std::ops::{Range, RangeInclusive};

use foldhash::{HashMap, HashMapExt};

use crate::budget::Budget;
use crate::error::Result;
use crate::groups::Groups;
use crate::labels::Labels;
use crate::over_time::{Pass, Sliding, Summary};
use crate::series::{RawSeries, STALE, Series, is_present, overlay};
use crate::syntax::{Grouping, Reduction};

/// What is to be done with the series of a selection.
pub struct Fold<'a> {
    pub(crate) sliding: Sliding,
    pub(crate) summary: Option<Summary>,
    /// Whether the samples themselves are wanted.
    pub(crate) is_raw: bool,
    pub(crate) aggregation: Option<(Reduction, &'a Grouping)>,
    pub(crate) delays_name_removal: bool,
    pub(crate) budget: &'a Budget,
}

/// Takes the series that one thread reads.
pub struct Folder<'a> {
    fold: &'a Fold<'a>,
    /// The results if there is an aggregation, and if there is none.
    groups: Option<Groups<'a>>,
    rows: HashMap<Labels, Vec<f64>>,
    edges: HashMap<Labels, Edges>,
    scratch: Vec<f64>,
}

/// What is left of the pieces of a series.
#[derive(Default)]
struct Edges {
    samples: Vec<(i64, f64)>,
    /// The steps that are already computed.
    done: Vec<Range<usize>>,
}

impl<'a> Fold<'a> {
    /// Returns a folder for one thread.
    pub fn folder(&'a self) -> Folder<'a> {
        let groups =
            |(reduction, grouping)| Groups::new(reduction, grouping, self.sliding.steps.count);
        Folder {
            fold: self,
            groups: self.aggregation.map(groups),
            rows: HashMap::new(),
            edges: HashMap::new(),
            scratch: Vec::new(),
        }
    }

    /// Returns the length of a window. Pieces that are not much longer consist mostly of edge samples.
    pub fn window_ms(&self) -> i64 {
        self.sliding.windows.range_ms
    }

    /// Returns what is to be pushed for times that have only summaries; `None` if those are of no use.
    pub fn summary(&self) -> Option<Summary> {
        self.summary
    }

    /// Joins folders into one.
    fn joined(&'a self, folders: Vec<Folder<'a>>) -> Folder<'a> {
        let mut folders = folders.into_iter();
        let mut all = folders.next().unwrap_or_else(|| self.folder());
        for other in folders {
            if let Some((own, other)) = all.groups.as_mut().zip(other.groups) {
                own.absorb(other);
            }
            for (labels, row) in other.rows {
                match all.rows.entry(labels) {
                    Entry::Occupied(own) => drop(overlay(own.into_mut(), &row)),
                    Entry::Vacant(place) => drop(place.insert(row)),
                }
            }
            for (labels, edges) in other.edges {
                let own = all.edges.entry(labels).or_default();
                own.samples.extend(edges.samples);
                own.done.extend(edges.done);
            }
        }
        all
    }

    /// Returns the resulting series, sorted by their labels.
    pub(crate) fn finish(&'a self, folders: Vec<Folder<'a>>) -> Result<Vec<Series>> {
        let mut all = self.joined(folders);
        let count = self.sliding.steps.count;
        for (labels, Edges { samples, mut done }) in all.take_edges() {
            let (times_ms, values): (Vec<i64>, Vec<f64>) = samples.into_iter().unzip();
            done.sort_unstable_by_key(|steps| steps.start);
            let mut next = 0;
            for steps in done.into_iter().chain(std::iter::once(count..count)) {
                all.compute(labels.clone(), &times_ms, &values, next..steps.start)?;
                next = steps.end;
            }
        }
        let drops_name = !self.sliding.function.keeps_name();
        let rows =
            all.rows.into_iter().map(|(labels, values)| Series { labels, values, drops_name });
        let mut series = all.groups.map_or_else(|| rows.collect(), Groups::finish);
        series.sort_unstable_by(|one, other| one.labels.cmp(&other.labels));
        Ok(series)
    }

    /// Returns the samples in the window of a raw fold, sorted by their labels.
    pub(crate) fn finish_raw(&'a self, folders: Vec<Folder<'a>>) -> Vec<RawSeries> {
        let times_ms = self.sliding.windows.times_ms();
        let series = |(labels, Edges { mut samples, .. })| {
            samples.retain(|(time_ms, value)| times_ms.contains(time_ms) && is_present(*value));
            (!samples.is_empty()).then_some(RawSeries { labels, samples })
        };
        self.joined(folders).take_edges().into_iter().filter_map(series).collect()
    }
}

impl Folder<'_> {
    /// Takes a piece of a series, whose times ascend strictly.
    ///
    /// `complete_ms` are times in which no other piece of the series has samples. They must not overlap those of its other
    /// pieces, and may be empty.
    pub fn push(
        &mut self,
        labels: Labels,
        times_ms: &[i64],
        values: &[f64],
        complete_ms: &RangeInclusive<i64>,
    ) -> Result<()> {
        let windows = &self.fold.sliding.windows;
        let steps = if self.fold.is_raw { 0..0 } else { windows.within(complete_ms) };
        let up_to = |end_ms: i64| times_ms.partition_point(|time_ms| *time_ms <= end_ms);
        // The rows between the window before these steps and the window after them are in no other window.
        let mut inner = 0..0;
        if !steps.is_empty() {
            let low = steps.start.checked_sub(1).map_or(0, |step| up_to(windows.end_ms(step)));
            let is_last = steps.end == windows.count;
            let high =
                if is_last { i64::MAX } else { windows.end_ms(steps.end) - windows.range_ms };
            inner = low..up_to(high).max(low);
        }
        if inner.len() < times_ms.len() {
            let count = times_ms.len() - inner.len();
            self.fold.budget.take(count * size_of::<(i64, f64)>() + labels.size_bytes())?;
            let edges = self.edges.entry(labels.clone()).or_default();
            let rows = (0..inner.start).chain(inner.end..times_ms.len());
            edges.samples.extend(rows.map(|row| (times_ms[row], values[row])));
            edges.done.extend((!steps.is_empty()).then(|| steps.clone()));
        }
        self.compute(labels, times_ms, values, steps)
    }

    /// Returns the edge samples by labels and time. Of two samples at one time the one that came last stays.
    fn take_edges(&mut self) -> Vec<(Labels, Edges)> {
        let mut all: Vec<_> = self.edges.drain().collect();
        all.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        for (_, Edges { samples, .. }) in &mut all {
            samples.reverse();
            samples.sort_by_key(|(time_ms, _)| *time_ms);
            samples.dedup_by_key(|(time_ms, _)| *time_ms);
        }
        all
    }

    /// Computes steps whose windows have all their samples here.
    fn compute(
        &mut self,
        mut labels: Labels,
        times_ms: &[i64],
        values: &[f64],
        steps: Range<usize>,
    ) -> Result<()> {
        let Fold { sliding, budget, delays_name_removal, .. } = self.fold;
        let Some((first, last)) = times_ms.first().zip(times_ms.last()) else { return Ok(()) };
        let touched = sliding.windows.overlapping(&(*first..=*last));
        let steps = steps.start.max(touched.start)..steps.end.min(touched.end);
        if steps.is_empty() {
            return Ok(());
        }
        let has_markers = || values.iter().fold(false, |any, value| any | !is_present(*value));
        if !sliding.function.reads_staleness() && has_markers() {
            let samples = times_ms.iter().zip(values).filter(|(_, value)| is_present(**value));
            let (times_ms, values): (Vec<i64>, Vec<f64>) = samples.unzip();
            return self.compute(labels, &times_ms, &values, steps);
        }
        self.scratch.resize(steps.len(), STALE);
        let out = self.scratch.as_mut_slice();
        sliding.run(Pass { times_ms, values, first_step: steps.start, out }, budget)?;
        if !self.scratch.iter().any(|value| is_present(*value)) {
            return Ok(());
        }
        if let Some(groups) = &mut self.groups {
            let drops_name = !sliding.function.keeps_name();
            if drops_name && !delays_name_removal {
                labels.drop_metadata();
            }
            return groups.add((&labels, drops_name), (steps.start, &self.scratch), budget);
        }
        let row = match self.rows.entry(labels) {
            Entry::Occupied(row) => row.into_mut(),
            Entry::Vacant(place) => {
                budget.take(place.key().size_bytes())?;
                place.insert(budget.row(sliding.steps.count)?)
            }
        };
        row[steps].copy_from_slice(&self.scratch);
        Ok(())
    }
}
