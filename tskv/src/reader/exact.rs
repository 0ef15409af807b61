//! Exact counts and extremes of a table, from footers, and for totals also from the rows in memory.

use model::TimeRange;
use runs::Place;
use serde::{Deserialize, Serialize};

use super::RowReader;
use crate::memcache::Extent;
use crate::tsm::fold_values;

/// With more places of rows at one time, nobody asks whether they are disjoint: it would take longer
/// than to read them.
const PLACES_MAX: usize = 4_096;
/// Totals compare the keys of so many overlaps. A flush amid the rows of one time leaves one or two.
const OVERLAPS_MAX: usize = 16;

/// What is known of the rows of a table without reading them, exactly.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ExactCounts {
    /// Rows.
    pub rows: usize,
    /// For each column asked for, in order: NULLs, and the lowest and highest value as bits of its
    /// type where they are known.
    pub columns: Vec<(usize, Option<(u64, u64)>)>,
    /// The lowest and highest time; `None` without rows.
    pub times: Option<TimeRange>,
}

impl RowReader {
    /// Returns what row groups and runs say of all rows, where that is exact: they lie wholly within
    /// the times, no two of them may hold the same row, and no delete masks any of them. The reader
    /// must read every series of its table.
    pub(crate) fn exact(&self) -> Option<ExactCounts> {
        let has_all_values = self.runs.is_empty() || self.fields.is_empty();
        let (counts, places) = has_all_values.then(|| self.counts_by_source())??;
        disjoint(places).then_some(counts)
    }

    /// Does the same with a look at the values in memory, if most rows are in files, and at the keys of
    /// a few overlaps. Of the parts of a split reading, the first answers for all, and the others have no rows.
    pub(crate) fn totals(&self) -> Option<ExactCounts> {
        // Each turn has all series.
        if self.turn.count > 1 {
            return None;
        }
        if self.next_series > 0 {
            let columns = vec![(0, None); self.fields.len()];
            return Some(ExactCounts { columns, ..ExactCounts::default() });
        }
        let in_memory: usize = self.runs.iter().map(|source| source.run.rows()).sum();
        let (mut counts, places) = self.counts_by_source()?;
        if 2 * in_memory >= counts.rows || (!self.keyless && self.may_replace_rows(places)) {
            return None;
        }
        for run in self.runs.iter().map(|source| &source.run) {
            for (column, field) in counts.columns.iter_mut().zip(&self.fields) {
                *column = match run.column(field.0) {
                    Some(own) => fold_values(&own.values, own.value_type, *column)?,
                    None => (column.0 + run.rows(), column.1),
                };
            }
        }
        Some(counts)
    }

    /// A scan that reads the rows instead reports keys that cannot be read.
    fn may_replace_rows(&self, places: Vec<(usize, Place)>) -> bool {
        let is_cold = self.files.iter().any(|source| source.file.content.base().is_some());
        let Some(overlaps) = overlaps(places, if is_cold { 0 } else { OVERLAPS_MAX }) else {
            return true;
        };
        overlaps.into_iter().any(|place| self.shares_keys(place).unwrap_or(true))
    }

    /// Adds up all sources as if no row replaced another, but leaves out the values in memory. Also
    /// returns where the rows of each source lie.
    fn counts_by_source(&self) -> Option<(ExactCounts, Vec<(usize, Place)>)> {
        let mut counts = ExactCounts::default();
        counts.columns.resize(self.fields.len(), (0, None));
        let mut boxes: Vec<(usize, Place)> = Vec::new();
        for (file, source) in self.files.iter().enumerate() {
            let by_totals = source.file.has_totals()
                && source.groups.len() == source.file.groups_of(self.table).len();
            let (of_file, of_groups) =
                self.fields.split_at(if by_totals { self.fields.len() } else { 0 });
            for (column, field) in counts.columns.iter_mut().zip(of_file) {
                *column = source.file.fold_total(self.table, *field, *column)?;
            }
            for number in source.groups.iter() {
                let group = &source.file.groups()[*number];
                let masked = source.masks.iter().any(|one| one.touches(group.series, &group.times));
                if masked || group.times.intersect(&self.times) != group.times {
                    return None;
                }
                boxes.push((file, Place { times: group.times, series: group.series }));
                counts.add(group.rows as usize, group.times);
                for (column, (id, _)) in counts.columns.iter_mut().zip(of_groups) {
                    *column = group.fold_column(*id, *column)?;
                }
            }
        }
        for (number, source) in self.runs.iter().enumerate() {
            let Extent { series, times, .. } = source.extent;
            let masked = source.masks.iter().any(|one| one.touches(series, &times));
            if masked || !self.times.covers(&times) {
                return None;
            }
            counts.add(source.run.rows(), times);
            boxes.push((self.files.len() + number, Place { series, times }));
        }
        Some((counts, boxes))
    }
}

impl ExactCounts {
    fn add(&mut self, rows: usize, times: TimeRange) {
        self.rows += rows;
        self.times = Some(match self.times {
            None => times,
            Some(so_far) => {
                TimeRange { min: so_far.min.min(times.min), max: so_far.max.max(times.max) }
            }
        });
    }
}

/// Returns whether no two places of different sources share a series and an instant.
pub(super) fn disjoint(places: Vec<(usize, Place)>) -> bool {
    overlaps(places, 0).is_some()
}

/// Returns what places of different sources have in common; `None` if more than `most` pairs meet.
fn overlaps(mut places: Vec<(usize, Place)>, most: usize) -> Option<Vec<Place>> {
    let mut found = Vec::new();
    if places.iter().all(|(source, _)| *source == places[0].0) {
        return Some(found);
    }
    places.sort_unstable_by_key(|(_, place)| place.times.min);
    let mut open: Vec<(usize, Place)> = Vec::new();
    for (source, place) in places {
        open.retain(|(_, other)| other.times.max >= place.times.min);
        for (_, other) in open.iter().filter(|(of, _)| *of != source) {
            let series = (other.series.0.max(place.series.0), other.series.1.min(place.series.1));
            if series.0 <= series.1 {
                found.push(Place { series, times: other.times.intersect(&place.times) });
            }
        }
        if found.len() > most || open.len() > PLACES_MAX {
            return None;
        }
        open.push((source, place));
    }
    Some(found)
}
