//! Reads the ranges of an index in the order of a demand, and stops when it has enough rows.
//!
//! Entries that agree in the keys before those of the order are a *partition*. The scan takes the
//! first rows of each partition, and skips the rest of it. So an index on `(device, at)` gives the
//! newest row of one device, of some, of each, or of all together.
//!
//! Invariant: a partition lies within one group of the demand.

use std::mem::take;

use bytes::Bytes;
use cluster::KeyRange;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::SortExpr;
use execution::demand::{Demand, Order};
use execution::key_ranges::constraint::{Region, Term};
use execution::key_ranges::value_set::{ValueSet, all_values, behind, clip, null_value};
use values::error::{Error, Result};

use crate::access::PAGE_ENTRIES;
use crate::key::{has_known_length, leading_values};
use crate::read::index_ranges::{Fit, UsableIndex};
use crate::read::lookup::{BYTES_MAX, IndexReader, ROWS_AT_ONCE, ROWS_MAX, SEEK_COST};
use crate::read::terms::Terms;
use crate::row::{RowId, StoredRow};

/// Skipping pays unless so many entries have three partitions or more.
const SAMPLED_ENTRIES: usize = 512;
/// That is tested after so many partitions, and whenever their number has grown by this factor.
const SAMPLED_PARTITIONS: usize = 8;

/// Where any row of a partition will do, the first rows of so many are fetched together.
const PROBES_AT_ONCE: usize = 256;

/// The plan of such a scan.
#[derive(Debug)]
pub(super) struct OrderedScan<'a> {
    pub(super) index: &'a UsableIndex<'a>,
    pub(super) fit: Fit,
    /// The types of the keys of a partition, and then of those that the order shares with the index.
    types: Vec<&'a DataType>,
    partition_keys: usize,
    /// The values and the NULL of the order's first key, in the order in which they are read.
    leading: Vec<KeyRange>,
    is_backward: bool,
    with_ties: bool,
    count: usize,
    is_page: bool,
}

/// The rows of one run so far.
struct Progress {
    rows: Vec<StoredRow>,
    bytes: usize,
    /// How many more entries it may read.
    entries_left: usize,
}

impl Progress {
    /// Returns whether the rows are still within their limits.
    fn add(&mut self, row: StoredRow) -> bool {
        self.bytes += row.value.len();
        self.rows.push(row);
        self.bytes <= BYTES_MAX && self.rows.len() <= ROWS_MAX
    }
}

/// The part of a demand that one scan serves, in terms of the table.
pub(super) struct ScanGoal<'a> {
    terms: Terms<'a>,
    hull: &'a Region,
    groups: Vec<Term>,
    keys: Vec<(Term, &'a SortExpr)>,
    with_ties: bool,
    count: usize,
    is_page: bool,
}

impl<'a> ScanGoal<'a> {
    /// Leaves out the terms that have one value in all rows of a group.
    pub(super) fn new(
        demand: &Demand,
        order: &'a Order,
        terms: Terms<'a>,
        hull: &'a Region,
    ) -> Option<Self> {
        let varies = |term: &Term| !hull.values(*term).is_some_and(ValueSet::is_one_value);
        let groups = demand.groups.iter().map(|group| terms.find(group));
        let mut groups = groups.collect::<Option<Vec<_>>>()?;
        let keys = order.keys.iter().map_while(|key| Some((terms.find(&key.expr)?, key)));
        let mut keys = Vec::from_iter(keys);
        let with_ties = order.with_ties || keys.len() < order.keys.len();
        groups.retain(varies);
        keys.retain(|(term, _)| varies(term) && !groups.contains(term));
        let needs_all = keys.is_empty() && with_ties;
        (!needs_all).then_some(Self {
            terms,
            hull,
            groups,
            keys,
            with_ties,
            count: demand.count,
            is_page: demand.is_page,
        })
    }

    /// Returns whether no key of an order is left, so that any rows of a group will do.
    pub(super) fn is_unordered(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the scan of an index that has the keys of the groups before that of the order.
    pub(super) fn scan_of(&self, index: &'a UsableIndex<'a>, fit: Fit) -> Option<OrderedScan<'a>> {
        let position = |term: &Term| index.keys.iter().position(|key| key == term);
        let mut groups = self.groups.iter();
        let after_groups = groups.try_fold(0, |end, term| Some((position(term)? + 1).max(end)))?;
        let partition_keys = match self.keys.first() {
            Some((term, _)) => position(term).filter(|at| *at >= after_groups)?,
            None if index.index.is_unique() && after_groups == index.index.keys.len() => {
                return None;
            }
            None => Some(after_groups).filter(|count| *count > 0 || fit.narrows())?,
        };
        let is_backward = self.keys.first().is_some_and(|(_, key)| !key.asc);
        // The first key's NULLs are read apart. Those of later keys must stand as in the index.
        let follows = |(at, (own, (term, key))): &(usize, (&Term, &(Term, &SortExpr)))| {
            let has_nulls_in_place =
                *at == 0 || key.nulls_first == is_backward || !self.terms.is_nullable(*term);
            *own == term && key.asc != is_backward && has_nulls_in_place
        };
        let pairs = index.keys[partition_keys..].iter().zip(&self.keys);
        let sorted = pairs.enumerate().take_while(follows).count();
        let types = index.keys[..partition_keys + sorted].iter();
        let types = Vec::from_iter(types.map(|term| self.terms.data_type(*term)));
        types.iter().all(|form| has_known_length(form)).then(|| OrderedScan {
            index,
            fit,
            types,
            partition_keys,
            leading: self.leading_ranges(),
            is_backward,
            with_ties: self.with_ties || sorted < self.keys.len(),
            count: self.count,
            is_page: self.is_page,
        })
    }

    fn leading_ranges(&self) -> Vec<KeyRange> {
        let Some((term, key)) = self.keys.first() else { return Vec::new() };
        let values = self.hull.values(*term);
        let mut ranges = Vec::from_iter(values.map_or_else(|| Some(all_values()), ValueSet::hull));
        if self.terms.is_nullable(*term) && values.is_none_or(ValueSet::has_null) {
            ranges.insert(if key.nulls_first { 0 } else { ranges.len() }, null_value());
        }
        ranges
    }
}

impl OrderedScan<'_> {
    /// Returns whether it must search the index for its partitions, because no filter lists them.
    pub(super) fn is_skip_scan(&self) -> bool {
        self.fit.equal < self.partition_keys
    }

    pub(super) fn sorted_keys(&self) -> usize {
        self.types.len() - self.partition_keys
    }

    /// Returns the demanded rows; `None` if it would read too many entries in vain.
    pub(super) async fn rows(
        &self,
        reader: &IndexReader<'_>,
        regions: &[Region],
        budget: usize,
    ) -> Result<Option<Vec<StoredRow>>> {
        let mut ranges = self.index.ranges(regions);
        if self.partition_keys > 0 && ranges.len() * SEEK_COST > budget {
            return Ok(None);
        }
        // A later page that gave up would come in another order than the first.
        let entries_left = if self.is_page { budget } else { budget.min(PAGE_ENTRIES) };
        let mut progress = Progress { rows: Vec::new(), bytes: 0, entries_left };
        let (mut next, mut partitions, mut sample_at) = (0, 0, SAMPLED_PARTITIONS);
        let needs_any_row = self.sorted_keys() == 0 && self.count == 1 && !self.with_ties;
        let (all_ranges, mut probes) = (needs_any_row.then(|| ranges.clone()), Vec::new());
        while let Some(range) = ranges.get(next) {
            let (mut keys, mut first_id) = (vec![range.start.clone()], None);
            if self.is_skip_scan() {
                let is_sampled = partitions == sample_at;
                let count = if is_sampled { SAMPLED_ENTRIES } else { 1 };
                sample_at *= if is_sampled { SAMPLED_PARTITIONS } else { 1 };
                let entries = reader.first_entries(range, count).await?;
                first_id = entries.first().map(|(_, id)| RowId::from_bytes(id)).transpose()?;
                keys = entries.into_iter().map(|(key, _)| key).collect();
            }
            let prefixes = keys.iter().map(|key| self.prefix(key, self.partition_keys));
            let mut prefixes = prefixes.collect::<Result<Vec<_>>>()?;
            prefixes.dedup();
            let Some(prefix) = prefixes.first() else {
                next += 1;
                continue;
            };
            progress.entries_left += 2 * self.count + 1;
            let goes_on = match first_id.zip(all_ranges.as_deref()) {
                _ if prefixes.len() > 2 => false,
                Some((id, all)) => {
                    probes.push((id, prefix.clone()));
                    probes.len() < PROBES_AT_ONCE
                        || self.read_probed(reader, take(&mut probes), all, &mut progress).await?
                }
                None => self.read_partition(reader, prefix, &ranges[next..], &mut progress).await?,
            };
            if !goes_on {
                return Ok(None);
            }
            let end = KeyRange::prefix(prefix).end;
            next += ranges[next..].partition_point(|range| range.end <= end);
            if let Some(range) = ranges.get_mut(next).filter(|range| range.start < end) {
                range.start = end;
            }
            partitions += 1;
        }
        if let Some(all) = all_ranges.filter(|_| !probes.is_empty())
            && !self.read_probed(reader, probes, &all, &mut progress).await?
        {
            return Ok(None);
        }
        Ok(Some(progress.rows))
    }

    /// Adds a row of each of some partitions: that of its first entry, if it passes the filters.
    /// Returns whether it has stayed within its limits.
    async fn read_probed(
        &self,
        reader: &IndexReader<'_>,
        mut probes: Vec<(RowId, Bytes)>,
        ranges: &[KeyRange],
        progress: &mut Progress,
    ) -> Result<bool> {
        probes.sort_unstable();
        let ids = Vec::from_iter(probes.iter().map(|(id, _)| *id));
        let Some(rows) = reader.passing_rows(&ids).await? else { return Ok(false) };
        let mut rows = rows.into_iter().peekable();
        for (id, prefix) in probes {
            let goes_on = match rows.next_if(|row| row.id == id) {
                Some(row) => progress.add(row),
                None => self.read_partition(reader, &prefix, ranges, progress).await?,
            };
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds the first rows of a partition. Returns whether it has stayed within its limits.
    async fn read_partition(
        &self,
        reader: &IndexReader<'_>,
        prefix: &[u8],
        ranges: &[KeyRange],
        progress: &mut Progress,
    ) -> Result<bool> {
        let (mut missing, mut last_values) = (self.count, Bytes::new());
        let mut step = ROWS_AT_ONCE.min(self.count + usize::from(self.with_ties));
        for range in self.ranges_in_order(prefix, ranges) {
            let cursor = reader.access.cursor(&range);
            let mut cursor = if self.is_backward { cursor.backward() } else { cursor };
            while let Some(entries) = reader.next_entries(&mut cursor, step).await? {
                let ids = entries.iter().map(|(_, id)| RowId::from_bytes(id));
                let ids = ids.collect::<Result<Vec<_>>>()?;
                let Some(rows) = reader.passing_rows(&ids).await? else { return Ok(false) };
                let mut rows = rows.into_iter().peekable();
                for ((key, _), id) in entries.iter().zip(&ids) {
                    if missing == 0 && !key.starts_with(&last_values) {
                        return Ok(true);
                    }
                    let Some(row) = rows.next_if(|row| row.id == *id) else { continue };
                    if missing == 1 {
                        last_values = self.prefix(key, self.types.len())?;
                    }
                    missing = missing.saturating_sub(1);
                    if !progress.add(row) {
                        return Ok(false);
                    } else if missing == 0 && !self.with_ties {
                        return Ok(true);
                    }
                }
                let Some(left) = progress.entries_left.checked_sub(ids.len()) else {
                    return Ok(false);
                };
                progress.entries_left = left;
                step = ROWS_AT_ONCE.min(4 * step).min(left + 1);
            }
        }
        Ok(true)
    }

    fn ranges_in_order(&self, prefix: &[u8], ranges: &[KeyRange]) -> Vec<KeyRange> {
        if self.sorted_keys() == 0 {
            return clip(ranges, &KeyRange::prefix(prefix));
        }
        let in_order = |leading| {
            let mut parts = clip(ranges, &behind(prefix, leading));
            if self.is_backward {
                parts.reverse();
            }
            parts
        };
        self.leading.iter().flat_map(in_order).collect()
    }

    fn prefix(&self, key: &Bytes, count: usize) -> Result<Bytes> {
        leading_values(key, &self.types[..count])
            .ok_or_else(|| Error::internal("an index entry has a value for each key"))
    }
}
