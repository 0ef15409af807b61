//! Leaves out the row groups that the value index rules out.
//!
//! Invariant: a row with a wanted value is merged from all its parts. So in a table with a key, a row group without
//! such a value stays if it overlaps a place that may have one.

use std::collections::HashSet;

use runs::Place;

use super::RowReader;
use crate::error::Result;
use crate::fill::fills;
use crate::tsm::{Lookup, RowGroup};

/// With more places that may have a value, a table with a key is read whole unless it has one source.
const WANTED_PLACES_MAX: usize = 1_024;

impl RowReader {
    /// Restricts a reading that has not begun. Returns the number of rows that are left out.
    pub(crate) fn look_up(&mut self, lookup: &Lookup) -> Result<usize> {
        if self.files.iter().any(|source| fills(&source.masks, lookup.column)) {
            return Ok(0);
        }
        let mut wanted: Vec<HashSet<usize>> = Vec::new();
        for source in &self.files {
            wanted.push(source.file.groups_with_values(&source.groups, lookup)?);
        }
        // Each with the number of its file.
        let mut places: Vec<(Option<usize>, Place)> = Vec::new();
        if !self.keyless && self.files.len() + self.runs.len() > 1 {
            let extents = self.runs.iter().map(|source| source.extent);
            places
                .extend(extents.map(|one| (None, Place { series: one.series, times: one.times })));
            for (file, (source, numbers)) in self.files.iter().zip(&wanted).enumerate() {
                let groups = numbers.iter().map(|number| &source.file.groups()[*number]);
                places.extend(
                    groups.map(|one| (Some(file), Place { series: one.series, times: one.times })),
                );
            }
        }
        if places.len() > WANTED_PLACES_MAX {
            return Ok(0);
        }
        let mut left_out = 0;
        for (file, (source, wanted)) in self.files.iter_mut().zip(&wanted).enumerate() {
            source.groups.retain(|number| {
                let group = &source.file.groups()[*number];
                let stays = wanted.contains(number)
                    || places.iter().any(|(of, place)| *of != Some(file) && overlaps(group, place));
                left_out += if stays { 0 } else { group.rows as usize };
                stays
            });
        }
        self.files.retain(|source| !source.groups.is_empty());
        Ok(left_out)
    }
}

fn overlaps(group: &RowGroup, place: &Place) -> bool {
    group.series.0 <= place.series.1
        && place.series.0 <= group.series.1
        && group.times.overlaps(&place.times)
}
