//! Exact counts and extremes of a table, from footers alone.

use model::TimeRange;
use runs::Place;
use serde::{Deserialize, Serialize};

use super::RowReader;
use crate::memcache::Extent;

/// With more places of rows at one time, nobody asks whether they are disjoint: it would take longer
/// than to read them.
const PLACES_MAX: usize = 4_096;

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
        // Runs in memory are small and tell no lowest and highest values: with one, a scan is as quick.
        if !self.runs.is_empty() {
            let has_columns = !self.fields.is_empty();
            for (number, source) in self.runs.iter().enumerate() {
                let Extent { series, times, .. } = source.extent;
                let place = Place { series, times };
                let masked = source.masks.iter().any(|one| one.touches(place.series, &place.times));
                let inside = place.times.intersect(&self.times) == place.times;
                if masked || has_columns || !inside {
                    return None;
                }
                counts.add(source.run.rows(), place.times);
                boxes.push((self.files.len() + number, place));
            }
        }
        disjoint(boxes).then_some(counts)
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
pub(super) fn disjoint(mut places: Vec<(usize, Place)>) -> bool {
    if places.iter().all(|(source, _)| *source == places[0].0) {
        return true;
    }
    places.sort_unstable_by_key(|(_, place)| place.times.min);
    let mut open: Vec<(usize, Place)> = Vec::new();
    for (source, place) in places {
        open.retain(|(_, other)| other.times.max >= place.times.min);
        let meets = |(of, other): &(usize, Place)| {
            *of != source && other.series.0 <= place.series.1 && place.series.0 <= other.series.1
        };
        if open.iter().any(meets) || open.len() > PLACES_MAX {
            return false;
        }
        open.push((source, place));
    }
    true
}
