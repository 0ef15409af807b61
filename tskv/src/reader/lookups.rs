//! Leaves out the row groups that the value index rules out, and then the rows with other values.
//!
//! Invariant: a row with a wanted value is merged from all its parts. So in a table with a key, a row group without
//! such a value stays if it overlaps a place that may have one.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::AsArray;
use arrow::buffer::BooleanBuffer;
use arrow::compute::{max, min};
use arrow::datatypes::Int64Type;
use model::{ColumnId, ValueType};
use runs::{Comparison, Place, Run, RunColumn};

use super::RowReader;
use crate::error::Result;
use crate::fill::fills;
use crate::tsm::{Lookup, RowGroup, ValueHash};

/// With more places that may have a value, a table with a key is read whole unless it has one source.
const WANTED_PLACES_MAX: usize = 1_024;
/// An index is taken to find one in so many rows of the row groups that it leaves.
const ROWS_FOR_MATCH: usize = 16;

/// What a reading knows of the values that it looks for.
#[derive(Clone, Default)]
pub(super) struct Sought {
    /// The lookup by which rows are tested, with its hashes and integers in order.
    lookup: Option<Lookup>,
    /// Whether some row groups have none of the values.
    is_rare: bool,
}

impl Sought {
    pub(super) fn column(&self) -> Option<ColumnId> {
        self.lookup.as_ref().map(|lookup| lookup.column)
    }

    /// Returns about how many of some rows have the values.
    pub(super) fn share_of(&self, rows: usize) -> usize {
        if self.is_rare { rows.div_ceil(ROWS_FOR_MATCH) } else { rows }
    }

    /// Returns those of some rows of a run that may have one of the values.
    pub(super) fn among(&self, run: &Run, rows: BooleanBuffer) -> BooleanBuffer {
        let passing = self.column().and_then(|id| self.passing(run.column(id)?));
        passing.map(|passing| &passing & &rows).unwrap_or(rows)
    }

    /// Returns which rows of its column may have one of the values; `None` if it cannot tell.
    pub(super) fn passing(&self, column: &RunColumn) -> Option<BooleanBuffer> {
        let (Lookup { hashes, integers, .. }, rows) = (self.lookup.as_ref()?, column.values.len());
        match column.value_type {
            ValueType::I64 => {
                let values = column.values.as_primitive::<Int64Type>();
                let near = within(integers, min(values)?, max(values)?);
                let passes = |row| near.binary_search(&values.value(row)).is_ok();
                Some(BooleanBuffer::collect_bool(rows, passes))
            }
            ValueType::Str => {
                let values = column.values.as_string::<i32>();
                let passes =
                    |row| hashes.binary_search(&ValueHash::of_text(values.value(row))).is_ok();
                Some(BooleanBuffer::collect_bool(rows, passes))
            }
            ValueType::U64 | ValueType::F64 | ValueType::Bool => None,
        }
    }
}

impl RowReader {
    /// Restricts a reading that has not begun. Returns the number of rows that are left out.
    pub(crate) fn look_up(&mut self, lookup: &Lookup) -> Result<usize> {
        if self.files.iter().any(|source| fills(&source.masks, lookup.column)) {
            return Ok(0);
        }
        let mut lookup = lookup.clone();
        lookup.hashes.sort_unstable();
        lookup.integers.sort_unstable();
        let tests = || self.tests.iter().filter(|test| test.column == lookup.column);
        let mut wanted: Vec<HashSet<usize>> = Vec::new();
        for source in &self.files {
            // Of values that grow with time, the extremes of row groups tell as much as the index.
            let mut groups = source.groups.to_vec();
            groups.retain(|number| {
                let group = &source.file.groups()[*number];
                !tests().any(|test| group.fails(test)) && !lacks_integers(group, &lookup)
            });
            wanted.push(source.file.groups_with_values(&groups, &lookup)?);
        }
        let is_tested = tests().any(|test| test.comparison == Comparison::Eq);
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
            Arc::make_mut(&mut source.groups).retain(|number| {
                let group = &source.file.groups()[*number];
                let stays = wanted.contains(number)
                    || places.iter().any(|(of, place)| *of != Some(file) && overlaps(group, place));
                left_out += if stays { 0 } else { group.rows as usize };
                stays
            });
        }
        self.files.retain(|source| !source.groups.is_empty());
        self.sought.is_rare |= left_out > 0;
        let is_worth = left_out > 0 || !lookup.integers.is_empty();
        if is_worth && !is_tested && self.fields.iter().any(|(id, _)| *id == lookup.column) {
            self.tests.retain(|test| test.column != lookup.column);
            self.sought.lookup = Some(lookup);
        }
        Ok(left_out)
    }
}

/// Returns whether the extremes of a row group rule out each integer of a lookup. These ascend.
fn lacks_integers(group: &RowGroup, Lookup { column, integers, .. }: &Lookup) -> bool {
    let known = (!integers.is_empty()).then(|| group.statistics(*column)).flatten();
    let extremes = known.filter(|it| it.value_type == ValueType::I64).and_then(|it| it.extremes);
    extremes
        .is_some_and(|it| within(integers, it.min.cast_signed(), it.max.cast_signed()).is_empty())
}

fn within(ascending: &[i64], least: i64, greatest: i64) -> &[i64] {
    let rest = &ascending[ascending.partition_point(|value| *value < least)..];
    &rest[..rest.partition_point(|value| *value <= greatest)]
}

fn overlaps(group: &RowGroup, place: &Place) -> bool {
    group.series.0 <= place.series.1
        && place.series.0 <= group.series.1
        && group.times.overlaps(&place.times)
}
