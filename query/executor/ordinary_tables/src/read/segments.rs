//! Reads a whole table by segments: it skips those whose extremes rule a filter out, and takes the
//! columns of the others from the cache.
//!
//! Invariant: a segment that the transaction has written to is neither skipped nor cached.

use std::ops::RangeInclusive;
use std::sync::Arc;

use cluster::Segment;
use datafusion::arrow::array::{Array, NullArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::metrics::Count;
use execution::key_ranges::constraint::{Constraint, Region, Term};
use execution::key_ranges::value_set::ValueSet;
use model::ordinary::OrdinaryColumn;
use model::time::MICROSECOND_NS;
use values::error::Result;
use values::moment::is_wide;

use crate::access::{Access, Cursor};
use crate::key::VALUE;
use crate::read::column_cache::ColumnKey;
use crate::read::scan::Request;
use crate::read::terms::Terms;
use crate::read::{in_schema, next_rows};
use crate::row::{StoredRow, decode_columns};

/// Rows of a table that are still to be read.
#[derive(Clone, Debug)]
pub(super) struct Part {
    cursor: Cursor,
    /// Present while they are the committed rows of a whole segment.
    version: Option<u128>,
    /// About how many they are, if that is known.
    pub(super) rows: Option<usize>,
}

/// What became of the segments of a scan. A clone shares the counters.
#[derive(Clone, Debug, Default)]
pub(super) struct SegmentCounts {
    pub(super) skipped: Count,
    pub(super) cached: Count,
    pub(super) decoded: Count,
}

impl Part {
    pub(super) fn uncached(cursor: Cursor) -> Self {
        Self { version: None, rows: cursor.space_count(), cursor }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.cursor.is_at_end()
    }
}

impl Request {
    /// Returns whether the scan needs its rows as they are stored, so that no cached columns will do.
    pub(super) fn needs_stored_rows(&self) -> bool {
        let columns_count = self.table.definition().columns.len();
        self.locking.is_some() || self.positions.iter().any(|at| *at >= columns_count)
    }

    /// Returns the table's segments, if the scan can read those.
    pub(super) async fn segments(&self, access: &Access) -> Result<Option<Vec<Segment>>> {
        if self.needs_stored_rows() {
            return Ok(None);
        }
        access.segments(&self.table.all_rows()).await
    }

    /// Returns the segments that may have rows which pass all filters.
    pub(super) fn parts(
        &self,
        access: &Access,
        segments: &[Segment],
        filters: &[Expr],
    ) -> Vec<Part> {
        let terms = self.table.terms();
        let wanted = wanted_ranges(terms, &Constraint::derive(terms, filters).hull());
        let is_ruled_out = |version: u128| {
            wanted.iter().any(|(column, wanted)| self.lacks(version, column, wanted))
        };
        let part = |segment: &Segment| {
            let cursor = access.cursor(&segment.range);
            let version = (cursor.own_count() == 0).then_some(segment.version);
            Part { version, rows: Some(segment.entries as usize + cursor.own_count()), cursor }
        };
        let parts = segments.iter().map(part);
        parts
            .filter(|part| part.rows != Some(0) && !part.version.is_some_and(is_ruled_out))
            .collect()
    }

    /// Returns whether a part is known to have no partner on the build side of a join.
    pub(super) fn lacks_build_keys(&self, part: &Part) -> bool {
        self.build_keys.iter().any(|build| {
            let Some(column) = self.table.definition().columns.get(self.positions[build.column])
            else {
                return false;
            };
            part.version.zip(build.keys.get()).is_some_and(|(version, keys)| {
                keys.range().is_some_and(|range| self.lacks(version, column, range))
            })
        })
    }

    fn lacks(&self, version: u128, column: &OrdinaryColumn, wanted: &RangeInclusive<i64>) -> bool {
        let held = self.cache.extremes(&ColumnKey::of(version, Some(column)));
        held.is_some_and(|held| held.start().max(wanted.start()) > held.end().min(wanted.end()))
    }

    /// Returns at most how many values a column of integers has in some parts, if that is known.
    pub(super) fn distinct_max(&self, parts: &[Part], position: usize) -> Option<usize> {
        let column = self.table.definition().columns.get(position)?;
        let (mut least, mut greatest) = (i64::MAX, i64::MIN);
        for part in parts {
            let held = self.cache.extremes(&ColumnKey::of(part.version?, Some(column)))?;
            (least, greatest) = (least.min(*held.start()), greatest.max(*held.end()));
        }
        usize::try_from(greatest.checked_sub(least)?).ok()?.checked_add(1)
    }

    /// Returns the next rows of a part, and what is left of it.
    pub(super) async fn read(
        &self,
        mut part: Part,
        counts: &SegmentCounts,
    ) -> Result<(RecordBatch, Option<Part>)> {
        let Some(version) = part.version.take() else {
            let rows = next_rows(&mut part.cursor).await?.unwrap_or_default();
            return Ok((self.batch(&rows)?, Some(part).filter(|part| !part.is_at_end())));
        };
        let table = self.table.definition();
        let columns = self.positions.iter().map(|at| Some(&table.columns[*at])).chain([None]);
        let keys: Vec<ColumnKey> = columns.map(|column| ColumnKey::of(version, column)).collect();
        if let Some(mut columns) = self.cache.columns(&keys) {
            counts.cached.add(1);
            let count = columns.pop().map_or(0, |nulls| nulls.len());
            return Ok((in_schema(&self.schema, &columns, count)?, None));
        }
        counts.decoded.add(1);
        let page = part.cursor.next_entries(usize::MAX).await?.unwrap_or_default();
        let rows = page.into_iter().map(StoredRow::of_entry).collect::<Result<Vec<_>>>()?;
        let mut columns = decode_columns(table, &self.positions, &rows)?;
        let batch = in_schema(&self.schema, &columns, rows.len())?;
        if !part.is_at_end() {
            // Its rows are too large for one page.
            return Ok((batch, Some(part)));
        }
        columns.push(Arc::new(NullArray::new(rows.len())));
        keys.into_iter().zip(&columns).for_each(|(key, values)| self.cache.put(key, values));
        Ok((batch, None))
    }
}

pub(super) fn rows_in(segments: &[Segment]) -> usize {
    segments.iter().map(|segment| segment.entries as usize).sum()
}

/// Returns the values that a region leaves to columns with extremes.
fn wanted_ranges<'a>(
    terms: Terms<'a>,
    region: &Region,
) -> Vec<(&'a OrdinaryColumn, RangeInclusive<i64>)> {
    let wanted = |(term, values): &(Term, ValueSet)| {
        let Term::Column(position) = *term else { return None };
        Some((&terms.table.columns[position], range_of(values, terms.data_type(*term))?))
    };
    region.sets().iter().filter_map(wanted).collect()
}

fn range_of(values: &ValueSet, form: &DataType) -> Option<RangeInclusive<i64>> {
    let has_extremes =
        form.is_signed_integer() || matches!(form, DataType::Date32 | DataType::Timestamp(..));
    if !has_extremes || values.has_null() {
        return None;
    }
    let Some(keys) = values.hull() else { return Some(RangeInclusive::new(1, 0)) };
    // A bound lacks its last bytes if they are 0.
    let number = |key: &[u8]| {
        let bytes = std::array::from_fn(|at| key.get(at + 1).copied().unwrap_or(0));
        if key.starts_with(&[VALUE]) { i64::from_be_bytes(bytes) ^ i64::MIN } else { i64::MAX }
    };
    // The key of a wide timestamp begins with its nanoseconds, which saturate.
    let unit = if is_wide(form) { MICROSECOND_NS } else { 1 };
    let (start, end) = (number(&keys.start), number(&keys.end));
    let min = if start == i64::MIN { start } else { start.div_euclid(unit) };
    Some(min..=if end == i64::MAX { end } else { end.saturating_sub(1).div_euclid(unit) })
}
