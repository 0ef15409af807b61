//! Reads the entries of indexes, and the rows that they name.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use cluster::{Estimate, KeyRange, Segment};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::Count;
use execution::key_ranges::constraint::Region;
use expressions::walk::Walk;
use futures::future::BoxFuture;
use model::TableId;
use model::sqlstate::SERIALIZATION_FAILURE;
use values::error::{Error, Result};

use crate::access::{Access, Cursor, PAGE_ENTRIES};
use crate::key::row_key;
use crate::read::OrdinaryRows;
use crate::read::index_ranges::{Fit, UsableIndex};
use crate::read::scan::Request;
use crate::read::segments::rows_in;
use crate::row::{RowId, StoredRow};

/// With more rows, or more bytes of them, the whole table is read instead.
pub(super) const ROWS_MAX: usize = 50_000;
pub(super) const BYTES_MAX: usize = 32 << 20;
/// Rows that are asked for at once.
pub(super) const ROWS_AT_ONCE: usize = 1_024;
/// An index may read so many entries, or this part of its table. Cached columns are faster beyond that.
const ENTRIES_FEW: usize = 2_048;
const TABLE_PART: usize = 8;
/// Rows that are at least this part of their segments are read with those, as cached columns.
const SEGMENT_PART: usize = 4;
/// The fewest entries that a lookup asks for at once.
const STEP_MIN: usize = 64;
/// Beginning a range counts as so many entries.
pub(super) const SEEK_COST: usize = 4;

/// Returns whether a filter depends on its row and on parameters alone, and can be computed at once.
pub fn is_plain(filter: &Expr) -> bool {
    let needs_more = |expr: &Expr| {
        let is_call = matches!(expr, Expr::ScalarFunction(call) if call.func.as_async().is_some());
        Ok(is_call
            || matches!(
                expr,
                Expr::OuterReferenceColumn(..)
                    | Expr::ScalarSubquery(_)
                    | Expr::InSubquery(_)
                    | Expr::Exists(_)
            ))
    };
    !filter.is_volatile() && !filter.exists(needs_more).unwrap_or(true)
}

/// Reads for one scan of a table.
pub(super) struct IndexReader<'a> {
    pub(super) access: &'a Access,
    table: &'a OrdinaryRows,
    filters: &'a [Expr],
    /// The filters, once they are needed. `None` if they cannot be computed here.
    condition: OnceLock<Option<Option<Arc<dyn PhysicalExpr>>>>,
    segments: OnceLock<Option<Vec<Segment>>>,
    /// Present if whole segments may take the place of more than a batch of rows.
    pub(super) segment_reader: Option<&'a Request>,
    /// How many rows that would read without an index.
    scanned_rows: OnceLock<usize>,
    pub(super) entries_read: Count,
    /// A lookup that finds more entries gives up.
    pub(super) entries_max: usize,
    /// Whether it only tells what it would find, from estimates.
    pub(super) only_estimates: bool,
}

impl<'a> IndexReader<'a> {
    pub(super) fn new(access: &'a Access, table: &'a OrdinaryRows, filters: &'a [Expr]) -> Self {
        Self {
            access,
            table,
            filters,
            condition: OnceLock::new(),
            segments: OnceLock::new(),
            segment_reader: None,
            scanned_rows: OnceLock::new(),
            entries_read: Count::new(),
            entries_max: ROWS_MAX,
            only_estimates: false,
        }
    }

    pub(super) async fn has_large_table(&self) -> Result<bool> {
        let rows = self.access.entries_about(self.table.all_rows()).await?;
        Ok(rows.is_some_and(|rows| rows > PAGE_ENTRIES))
    }

    /// Returns whether a scan of the table is done sooner than the rows of so many entries are read.
    async fn prefers_scan(&self, entries: usize) -> Result<bool> {
        if entries <= ENTRIES_FEW {
            return Ok(false);
        }
        let Some(segments) = self.segments().await? else { return Ok(false) };
        let rows = match self.segment_reader.filter(|_| entries > PAGE_ENTRIES) {
            Some(request) => *self.scanned_rows.get_or_init(|| {
                let parts = request.parts(self.access, segments, self.filters);
                parts.iter().filter_map(|part| part.rows).sum()
            }),
            None => rows_in(segments),
        };
        Ok(entries > rows / TABLE_PART)
    }

    /// Returns the segments that have some rows, if those are many and lie close together. The ids
    /// are in order.
    async fn dense_segments(&self, ids: &[RowId]) -> Result<Option<Vec<Segment>>> {
        if self.segment_reader.is_none() || ids.len() <= PAGE_ENTRIES {
            return Ok(None);
        }
        let Some(segments) = self.segments().await? else { return Ok(None) };
        let key = |id: &RowId| row_key(self.table.table.id, self.table.definition().rows, *id);
        let has_row = |segment: &&Segment| {
            let first = ids.partition_point(|id| key(id) < segment.range.start);
            ids.get(first).is_some_and(|id| segment.range.contains(&key(id)))
        };
        let found = Vec::from_iter(segments.iter().filter(has_row).cloned());
        Ok((rows_in(&found) <= SEGMENT_PART * ids.len()).then_some(found))
    }

    async fn segments(&self) -> Result<Option<&[Segment]>> {
        if let Some(segments) = self.segments.get() {
            return Ok(segments.as_deref());
        }
        let segments = self.access.segments(&self.table.all_rows()).await?;
        Ok(self.segments.get_or_init(|| segments).as_deref())
    }

    pub(super) async fn next_entries(
        &self,
        cursor: &mut Cursor,
        count: usize,
    ) -> Result<Option<Vec<(Bytes, Bytes)>>> {
        values::token::check()?;
        let entries = cursor.next_entries(count).await?;
        self.entries_read.add(entries.as_ref().map_or(0, Vec::len));
        Ok(entries)
    }

    /// Returns up to `count` entries from the start of a range, and none only if it is empty.
    pub(super) async fn first_entries(
        &self,
        range: &KeyRange,
        count: usize,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let (mut cursor, mut step) = (self.access.cursor(range), count);
        while let Some(entries) = self.next_entries(&mut cursor, step).await? {
            if !entries.is_empty() {
                return Ok(entries.into_iter().take(count).collect());
            }
            // The transaction has deleted these entries, and perhaps many more.
            step = PAGE_ENTRIES.min(4 * step);
        }
        Ok(Vec::new())
    }

    /// Returns rows in the order of their ids; `None` if they are too large.
    async fn rows(&self, ids: &[RowId]) -> Result<Option<Vec<StoredRow>>> {
        let (table, space) = (&self.table.table, self.table.definition().rows);
        let (mut rows, mut bytes) = (Vec::with_capacity(ids.len()), 0);
        for ids in ids.chunks(ROWS_AT_ONCE) {
            let keys: Vec<Bytes> = ids.iter().map(|id| row_key(table.id, space, *id)).collect();
            for (id, value) in ids.iter().zip(self.access.get(&keys).await?) {
                // Only the transaction's own index entries can be older than the committed rows.
                let gone = || format!("a row of \"{}\" was deleted meanwhile", table.name);
                let value = value.ok_or_else(|| Error::new(SERIALIZATION_FAILURE, gone()))?;
                bytes += value.len();
                rows.push(StoredRow { id: *id, value });
            }
            if bytes > BYTES_MAX {
                return Ok(None);
            }
        }
        Ok(Some(rows))
    }

    /// Returns those of these rows that pass the filters. `None` also if a filter fails, because
    /// the query may never need that row.
    pub(super) async fn passing_rows(&self, ids: &[RowId]) -> Result<Option<Vec<StoredRow>>> {
        let condition = self.condition.get_or_init(|| self.table.condition(self.filters).ok());
        let Some((condition, rows)) = condition.as_ref().zip(self.rows(ids).await?) else {
            return Ok(None);
        };
        let passing = self.table.passing(&rows, condition.as_ref()).ok();
        Ok(passing.map(|rows| rows.into_iter().map(|(_, row)| row.clone()).collect()))
    }
}

/// What a lookup has found.
pub(super) enum LookupResult {
    Rows(Vec<StoredRow>),
    /// The segments that have its rows.
    Segments(Vec<Segment>),
    /// About how many rows it would find.
    Estimate(usize),
}

/// All entries of some ranges, of one index or of several.
pub(super) struct Lookup {
    parts: Vec<(TableId, Fit, Vec<KeyRange>)>,
    /// Most lookups find few rows, and are spared the estimate, which may need another node.
    has_failed: AtomicBool,
    estimate: OnceLock<Option<Estimate>>,
}

impl Lookup {
    pub(super) fn new<'a>(
        parts: impl IntoIterator<Item = (&'a UsableIndex<'a>, &'a [Region])>,
    ) -> Self {
        let parts = parts.into_iter();
        let parts =
            parts.map(|(own, regions)| (own.index.id, own.fit(regions), own.ranges(regions)));
        Self {
            parts: parts.collect(),
            has_failed: AtomicBool::new(false),
            estimate: OnceLock::new(),
        }
    }

    pub(super) fn indexes(&self) -> impl Iterator<Item = TableId> {
        self.parts.iter().map(|(index, ..)| *index)
    }

    pub(super) fn fit(&self) -> Fit {
        self.parts.iter().map(|(_, fit, _)| *fit).min().unwrap_or_default()
    }

    /// Returns the rows in the order of the table; `None` if there are more than `budget`. With a
    /// `limit`, it may stop when so many have passed the filters.
    pub(super) async fn rows(
        &self,
        reader: &IndexReader<'_>,
        budget: usize,
        limit: Option<usize>,
    ) -> Result<Option<LookupResult>> {
        let budget = budget.min(reader.entries_max);
        if reader.only_estimates {
            return Box::pin(self.estimated_rows(reader, budget)).await;
        }
        if self.has_failed.load(Ordering::Relaxed) && self.is_hopeless(reader, budget).await? {
            return Ok(None);
        }
        let Some(mut ids) = self.row_ids(reader, budget).await? else {
            self.has_failed.store(true, Ordering::Relaxed);
            return Ok(None);
        };
        ids.sort_unstable();
        ids.dedup();
        if let Some(limit) = limit.filter(|limit| 4 * limit < ids.len())
            && let Some(first) = Box::pin(reader.passing_rows(&ids[..2 * limit])).await?
            && first.len() >= limit
        {
            return Ok(Some(LookupResult::Rows(first)));
        }
        match reader.dense_segments(&ids).await? {
            Some(segments) => Ok(Some(LookupResult::Segments(segments))),
            None => Ok(reader.rows(&ids).await?.map(LookupResult::Rows)),
        }
    }

    async fn estimate(&self, access: &Access) -> Result<Option<Estimate>> {
        if let Some(estimate) = self.estimate.get() {
            return Ok(*estimate);
        }
        let ranges = Vec::from_iter(self.parts.iter().flat_map(|(.., ranges)| ranges).cloned());
        let estimate = access.estimate(&ranges).await?;
        Ok(*self.estimate.get_or_init(|| estimate))
    }

    /// Returns how many entries a rival may read in vain before this lookup would have been cheaper.
    pub(super) async fn rival_budget(&self, access: &Access) -> Result<usize> {
        let estimate = match self.has_failed.load(Ordering::Relaxed) {
            true => Box::pin(self.estimate(access)).await?,
            false => None,
        };
        Ok(estimate.map_or(usize::MAX, |estimate| estimate.about as usize))
    }

    /// Returns whether it is sure to find too many entries.
    fn is_hopeless<'a>(
        &'a self,
        reader: &'a IndexReader<'_>,
        budget: usize,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let least = self.estimate(reader.access).await?.unwrap_or_default().least as usize;
            Ok(least > budget || reader.prefers_scan(least).await?)
        })
    }

    async fn estimated_rows(
        &self,
        reader: &IndexReader<'_>,
        budget: usize,
    ) -> Result<Option<LookupResult>> {
        let ranges = self.parts.iter().map(|(.., ranges)| ranges.len()).sum();
        if self.parts.iter().all(|(_, fit, _)| fit.is_unique) {
            return Ok(Some(LookupResult::Estimate(ranges)));
        }
        let rows =
            ranges.max(self.estimate(reader.access).await?.unwrap_or_default().about as usize);
        let fits = rows.max(ranges * SEEK_COST) <= budget && !reader.prefers_scan(rows).await?;
        Ok(fits.then_some(LookupResult::Estimate(rows)))
    }

    async fn row_ids(&self, reader: &IndexReader<'_>, budget: usize) -> Result<Option<Vec<RowId>>> {
        let mut ids = Vec::new();
        for (_, fit, ranges) in &self.parts {
            if fit.is_unique {
                let keys: Vec<Bytes> = ranges.iter().map(|range| range.start.clone()).collect();
                reader.entries_read.add(keys.len());
                ids.extend(reader.access.get(&keys).await?.into_iter().flatten());
                continue;
            } else if ranges.len() * SEEK_COST > budget {
                return Ok(None);
            }
            for range in ranges {
                let mut cursor = reader.access.cursor(range);
                // One entry beyond the budget is enough to give up.
                let step = |read| (budget + 1).saturating_sub(read).clamp(STEP_MIN, PAGE_ENTRIES);
                while let Some(page) = reader.next_entries(&mut cursor, step(ids.len())).await? {
                    ids.extend(page.into_iter().map(|(_, id)| id));
                    if ids.len() > budget
                        || reader.prefers_scan(ids.len()).await?
                        || (ids.len() >= PAGE_ENTRIES && self.is_hopeless(reader, budget).await?)
                    {
                        return Ok(None);
                    }
                }
            }
        }
        ids.iter().map(|id| RowId::from_bytes(id).map(Some)).collect()
    }
}
