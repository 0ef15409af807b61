//! Reads a row group by way of the cache of packed values. It unpacks the rows that are asked for and no others.
//!
//! Invariant: it finds what decoding would, or nothing at all: if rows were deleted, the scan may add no more to the
//! cache, or a page is damaged. Then the row group is decoded as a whole run.

use std::ops::Range;
use std::sync::Arc;

use arrow::buffer::BooleanBuffer;
use model::{ColumnId, TimeRange, ValueType};
use runs::{PackedColumn, PackedKeys, Run, SeriesRows, ValueTest};

use super::lookups::Sought;
use super::{FileSource, Found, RowReader, Unit};
use crate::decoded::GroupPart;
use crate::tsm::{TsmFile, VECTOR_ROWS};

/// Rows that pass the tests are picked out if they save this many rows for each stretch that they lie in.
const STRETCH_ROWS: usize = 8;
/// Places with no more rows between them are tested as one, because each test has a fixed cost.
const GAP_ROWS_MAX: usize = 128;

/// A row group whose keys are packed.
struct Packed<'a> {
    reader: &'a RowReader,
    file: &'a TsmFile,
    group: usize,
    keys: Arc<PackedKeys>,
}

/// Rows that lie in one vector, or anywhere in a row group.
struct PackedRows {
    places: Vec<SeriesRows>,
    /// Each with the first row that it has.
    columns: Vec<(Arc<PackedColumn>, usize)>,
}

impl RowReader {
    /// Returns the rows that a row group has of some series and times; `None` if it must be decoded.
    pub(super) fn packed_rows(
        &self,
        (file, group): (usize, usize),
        (ids, times): (&[u32], TimeRange),
        are_tested: bool,
    ) -> Option<Vec<Found>> {
        let packed = self.packed((file, group))?;
        let mut places = packed.keys.places(ids, times);
        places.iter_mut().for_each(|(series, ..)| *series = self.rank(*series));
        if are_tested {
            places = packed.passing(places)?;
        }
        let parts = packed.parts(&places, &self.fields)?;
        let keyless = packed.file.groups()[group].keyless;
        Some(parts.iter().map(|part| part.unpack(&packed.keys, keyless)).collect())
    }

    /// Returns the rows that a row group has of a unit whose series ascend, without finding the place of
    /// each series; `None` unless most series have the same times, and all fields are in the cache.
    pub(super) fn alike_rows(&self, (file, group): (usize, usize), unit: &Unit) -> Option<Run> {
        let packed = self.packed((file, group))?;
        let ids = &self.series[unit.ranks.0..unit.ranks.1];
        let whole = packed.part((None, false), &[], &self.fields)?;
        let (keys, rows) = packed.keys.unpack_alike(ids, unit.ranks.0 as u32, unit.times)?;
        let columns = whole.columns.iter().map(|(column, _)| column.unpack(&rows)).collect();
        Some(Run { columns, keyless: packed.file.groups()[group].keyless, ..keys })
    }

    /// Returns whether the keys of a row group are read in packed form.
    pub(super) fn is_packed(&self, group: (usize, usize)) -> bool {
        self.packed(group).is_some()
    }

    fn packed(&self, (file, group): (usize, usize)) -> Option<Packed<'_>> {
        let FileSource { file, masks, .. } = &self.files[file];
        let bounds = &file.groups()[group];
        if masks.iter().any(|one| one.touches(bounds.series, &bounds.times)) {
            return None;
        }
        let keys = self.recent_groups.packed_keys(file, group)?;
        Some(Packed { reader: self, file, group, keys })
    }
}

impl Packed<'_> {
    /// Narrows places to the rows that pass the tests, where that is worth it.
    fn passing(&self, places: Vec<SeriesRows>) -> Option<Vec<SeriesRows>> {
        let RowReader { tests, sought, .. } = self.reader;
        let fields = self.reader.fields.iter().copied();
        let tested = fields.filter(|(id, _)| self.reader.is_tested(*id));
        let mut passing = Vec::new();
        for part in self.parts(&places, &tested.collect::<Vec<_>>())? {
            part.add_passing(tests, sought, &mut passing);
        }
        let left_out = count(&places) - count(&passing);
        Some(if passing.len() * STRETCH_ROWS <= left_out { passing } else { places })
    }

    /// Returns some rows in their order: as one part, or as one for each vector if few of these must be decoded.
    fn parts(
        &self,
        places: &[SeriesRows],
        fields: &[(ColumnId, ValueType)],
    ) -> Option<Vec<PackedRows>> {
        if places.is_empty() {
            return Some(Vec::new());
        }
        if let Some(all) = self.part((None, false), places, fields) {
            return Some(vec![all]);
        }
        let cut = places.iter().flat_map(|&(series, start, end)| {
            (start / VECTOR_ROWS..end.div_ceil(VECTOR_ROWS)).map(move |vector| {
                (series, start.max(vector * VECTOR_ROWS), end.min((vector + 1) * VECTOR_ROWS))
            })
        });
        let cut: Vec<SeriesRows> = cut.collect();
        let vectors = || cut.chunk_by(|one, next| one.1 / VECTOR_ROWS == next.1 / VECTOR_ROWS);
        let group = &self.file.groups()[self.group];
        if !group.has_vectors(fields) || vectors().count() > group.vectors() / 2 {
            return Some(vec![self.part((None, true), places, fields)?]);
        }
        let vector = |places: &[SeriesRows]| Some(places[0].1 / VECTOR_ROWS);
        vectors().map(|places| self.part((vector(places), true), places, fields)).collect()
    }

    /// Returns rows that lie in one vector, or anywhere in the row group. It `decodes` what the cache lacks.
    fn part(
        &self,
        (vector, decodes): (Option<usize>, bool),
        places: &[SeriesRows],
        fields: &[(ColumnId, ValueType)],
    ) -> Option<PackedRows> {
        let group = &self.file.groups()[self.group];
        let recent_groups = &self.reader.recent_groups;
        let part = |vector| GroupPart { group: self.group, vector };
        let first = vector.map_or(0, |vector| vector * VECTOR_ROWS);
        // A column, and the first row that it has.
        let column = |field: &(ColumnId, ValueType)| {
            let cached = |vector| recent_groups.packed_column(self.file, part(vector), field.0);
            let of_vector = vector.and_then(|_| Some((cached(vector)?, first)));
            of_vector.or_else(|| Some((cached(None)?, 0))).or_else(|| {
                Some((
                    decodes
                        .then(|| recent_groups.pack_column(self.file, part(vector), *field))??,
                    first,
                ))
            })
        };
        let columns = fields.iter().filter(|(id, _)| group.has_column(*id)).map(column);
        Some(PackedRows { columns: columns.collect::<Option<_>>()?, places: places.to_vec() })
    }
}

impl PackedRows {
    /// Adds the stretches of rows that pass all tests. None passes that of a column which the row group lacks.
    fn add_passing(&self, tests: &[ValueTest], sought: &Sought, passing: &mut Vec<SeriesRows>) {
        for mut places in self.places.chunk_by(|one, next| next.1 <= one.2 + GAP_ROWS_MAX) {
            let (start, end) = (places[0].1, places[places.len() - 1].2);
            let find = |id: ColumnId| {
                let (column, first) = self.columns.iter().find(|(one, _)| one.id() == id)?;
                Some((column, start - first..end - first))
            };
            let passes = |test: &ValueTest| {
                find(test.column).map(|(column, rows)| column.passing(test, rows))
            };
            let listed = sought.column().map(|id| {
                let (column, rows) = find(id)?;
                let passing = sought.passing(&column.unpack(&[rows]));
                Some(passing.unwrap_or_else(|| BooleanBuffer::new_set(end - start)))
            });
            let all = tests.iter().map(passes).chain(listed);
            let all = all.reduce(|all, one| Some(&all? & &one?)).flatten();
            let stretches = all.iter().flat_map(|all| all.set_slices());
            for (from, to) in stretches.map(|(from, to)| (start + from, start + to)) {
                places = &places[places.iter().take_while(|place| place.2 <= from).count()..];
                let met = places.iter().take_while(|place| place.1 < to);
                passing.extend(met.map(|place| (place.0, place.1.max(from), place.2.min(to))));
            }
        }
    }

    fn unpack(&self, keys: &PackedKeys, keyless: bool) -> Found {
        let mut rows: Vec<Range<usize>> = Vec::with_capacity(self.places.len());
        let columns = self.columns.iter().map(|(column, first)| {
            rows.clear();
            let together = self.places.chunk_by(|one, next| one.2 == next.1);
            rows.extend(together.map(|all| all[0].1 - first..all[all.len() - 1].2 - first));
            column.unpack(&rows)
        });
        let run = Run { columns: columns.collect(), ..keys.unpack_places(&self.places, keyless) };
        let mut end = 0;
        let in_run = self.places.chunk_by(|one, next| one.0 == next.0).map(|same| {
            let start = end;
            end += count(same);
            (same[0].0, start, end)
        });
        Found { places: in_run.collect(), run: Arc::new(run), is_ranked: false }
    }
}

fn count(places: &[SeriesRows]) -> usize {
    places.iter().map(|(_, start, end)| end - start).sum()
}
