//! Series as the index `(tags, time)`: what a filter says of both, and the scans that read only that.
//!
//! `device = 1 AND time < '02:00' OR device IN (1, 2) AND time > '20:00'` has two regions. Each range
//! of times is opened by itself, with its own series, so the buckets between them stay asleep.
//!
//! Invariant: each row that passes the filter lies in a region, and no two scans share a time. The
//! filter stays above the scan.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster::{Cluster, ScanRequest, Scans, SeriesFilter};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use model::TimeRange;

use crate::key_ranges::constraint::{Constraint, Region};
use crate::table::{ReadOptions, ReadTable, TableRead, bound};

/// More slices are replaced by fewer around them.
const SLICES_MAX: usize = 256;
/// The most ranges of times that are opened apart.
const RANGES_MAX: usize = 16;
/// Each range finds its series again. After so many series, the remaining ranges are opened as one.
const SERIES_MAX: usize = 2_048;

/// The rows of some series within one range of times.
#[derive(Clone, Debug)]
struct Slice {
    times: TimeRange,
    /// Lists and ranges of tags.
    series: Region,
}

impl Slice {
    /// Returns a slice that includes some others.
    fn hull(slices: &[Self]) -> Self {
        let times = slices.iter().fold(TimeRange::EMPTY, |all, one| all.hull(&one.times));
        Self { times, series: Region::hull(slices.iter().map(|one| &one.series)) }
    }
}

/// Returns slices in the order of their times, which do not overlap, around some that may.
fn disjoint(slices: &[Slice]) -> Vec<Slice> {
    // Within two neighbouring edges, the same slices apply to all times.
    let edges = slices.iter().flat_map(|one| [Some(one.times.min), one.times.max.checked_add(1)]);
    let edges = Vec::from_iter(BTreeSet::from_iter(edges.flatten()));
    let mut pieces: Vec<Slice> = Vec::new();
    for (at, &min) in edges.iter().enumerate() {
        let times = TimeRange { min, max: edges.get(at + 1).map_or(i64::MAX, |next| next - 1) };
        let covering = Vec::from_iter(slices.iter().filter(|one| one.times.contains(min)));
        if covering.is_empty() {
            continue;
        }
        let series = Region::hull(covering.iter().map(|one| &one.series));
        match pieces.last_mut() {
            Some(last) if last.times.max + 1 == min && last.series == series => {
                last.times.max = times.max;
            }
            _ => pieces.push(Slice { times, series }),
        }
    }
    // Only the widest gaps are kept.
    let mut starts = Vec::from_iter(1..pieces.len());
    starts.sort_by_key(|at| Reverse(pieces[*at].times.min.abs_diff(pieces[at - 1].times.max)));
    starts.truncate(RANGES_MAX - 1);
    starts.extend([0, pieces.len()]);
    starts.sort_unstable();
    starts.dedup();
    starts.windows(2).map(|ends| Slice::hull(&pieces[ends[0]..ends[1]])).collect()
}

impl ReadTable {
    /// Divides regions at the gaps in their times. `None` if there would be more than [`SLICES_MAX`].
    fn slices(&self, regions: &[Region], within: TimeRange) -> Option<Vec<Slice>> {
        let mut slices = Vec::new();
        for region in regions.iter().filter(|region| !region.is_empty()) {
            let series = region.filtered(|term, _| self.is_tag(term));
            let ranges = self.times_of(region).into_iter().map(|times| times.intersect(&within));
            for times in ranges.filter(|times| !times.is_empty()) {
                slices.push(Slice { times, series: series.clone() });
            }
            if slices.len() > SLICES_MAX {
                return None;
            }
        }
        Some(slices)
    }
}

impl TableRead {
    /// Pins the scans of a request. They may leave out what lies between the regions of the filters.
    pub(super) async fn scans_of_regions(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &ScanRequest,
        values: &[ScalarValue],
    ) -> Result<Scans> {
        let ranges = self.time_ranges(request.times, values)?;
        let can_narrow = ranges.len() == 1 || (ranges.len() > 1 && options.scans_agree());
        if !can_narrow || self.table.is_downsampled(cluster) {
            return self.scans(cluster, options, request).await;
        }
        Box::pin(self.scans_of_ranges(cluster, options, request, &ranges)).await
    }

    async fn scans_of_ranges(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &ScanRequest,
        mut ranges: &[Slice],
    ) -> Result<Scans> {
        let (mut parts, mut buckets) = (Vec::new(), BTreeSet::new());
        let (mut series, mut is_cold) = (0, false);
        loop {
            let (next, rest) = ranges.split_at(if series > SERIES_MAX { ranges.len() } else { 1 });
            let Slice { times, series: listed } = Slice::hull(next);
            let mut narrowed = ScanRequest { times, ..request.clone() };
            let SeriesFilter { terms, tests } = self.table.push_region(&listed).tags;
            narrowed.filter.terms.extend(terms);
            narrowed.filter.tests.extend(tests);
            let mut scans = self.scans(cluster, options, &narrowed).await?;
            for mut part in std::mem::take(&mut scans.parts) {
                buckets.insert(part.times.min);
                series += part.scan.counts().series;
                // Parts with equal times are taken for shards, which share no series.
                part.times = part.times.intersect(&times);
                parts.push(part);
            }
            is_cold |= scans.is_cold;
            if rest.is_empty() {
                return Ok(Scans { parts, buckets: buckets.len(), is_cold, ..scans });
            }
            ranges = rest;
        }
    }

    /// Returns the disjoint slices that the filters leave within some times; none if the filters
    /// have no alternatives of times, or too many.
    fn time_ranges(&self, times: TimeRange, values: &[ScalarValue]) -> Result<Vec<Slice>> {
        let table = &self.table;
        let has_branches = |filter: &&Expr| {
            matches!(
                filter,
                Expr::InList(_) | Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })
            )
        };
        let mut filters = Vec::new();
        for filter in self.filters.iter().filter(has_branches).filter(|one| table.is_of_time(one)) {
            filters.push(bound(filter, values)?);
        }
        for filter in &table.key_filters {
            if filter.conditions().iter().any(|one| table.is_of_time(&one.operand)) {
                filters.extend(filter.exact(SLICES_MAX).map(Cow::Owned));
            }
        }
        if filters.is_empty() {
            return Ok(Vec::new());
        }
        let constraint = Constraint::derive(table, filters.iter().map(|filter| &**filter));
        let slices = table.slices(&constraint.regions, times);
        let slices = slices.or_else(|| table.slices(&[constraint.hull()], times));
        Ok(disjoint(&slices.unwrap_or_default()))
    }
}
