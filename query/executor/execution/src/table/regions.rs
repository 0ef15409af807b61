//! Series as the index `(tags, time)`: what a filter says of both, and the scans that read only that.
//!
//! `device = 1 AND time < '02:00' OR device IN (1, 2) AND time > '20:00'` has two regions. Each range
//! of times is opened by itself, with its own series, so the buckets between them stay asleep.
//!
//! Invariant: each row that passes the filter lies in a region, and no two scans share a time. The
//! filter stays above the scan.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster::{Cluster, ScanRequest, Scans};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use model::{ColumnId, TimeRange};

use crate::table::time_bounds::TimeColumn;
use crate::table::{ReadOptions, ReadTable, TableRead, bound};

/// More regions are replaced by one around them.
const REGIONS_MAX: usize = 256;
/// The most ranges of times that are opened apart.
const RANGES_MAX: usize = 16;
/// Each range finds its series again. After so many series, the remaining ranges are opened as one.
const SERIES_MAX: usize = 2_048;

/// The rows of some series within some times.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Region {
    times: TimeRange,
    /// Tags and the values that each may have.
    pub(super) terms: Vec<(ColumnId, Vec<Option<String>>)>,
}

impl Region {
    pub(super) const ALL: Self = Self { times: TimeRange::ALL, terms: Vec::new() };

    /// Returns a region that includes some others.
    pub(super) fn hull(regions: &[&Self]) -> Self {
        let times = regions.iter().fold(TimeRange::EMPTY, |all, one| all.hull(&one.times));
        let in_all = |(tag, _): &(ColumnId, _)| {
            let mut values = BTreeSet::new();
            for region in regions {
                values.extend(&region.terms.iter().find(|(own, _)| own == tag)?.1);
            }
            Some((*tag, values.into_iter().cloned().collect()))
        };
        match regions {
            [] => Self { times, terms: Vec::new() },
            [only] => Self::clone(only),
            [first, ..] => Self { times, terms: first.terms.iter().filter_map(in_all).collect() },
        }
    }

    fn intersect(&self, other: &Self) -> Self {
        let terms = self.terms.iter().chain(&other.terms).cloned().collect();
        Self { times: self.times.intersect(&other.times), terms }
    }
}

/// Returns the regions of a conjunction.
fn product(one: Vec<Region>, other: Vec<Region>) -> Vec<Region> {
    let (mut fewer, more) = if one.len() <= other.len() { (one, other) } else { (other, one) };
    if fewer.len() * more.len() > REGIONS_MAX {
        fewer = vec![Region::hull(&Vec::from_iter(&fewer))];
    }
    fewer.iter().flat_map(|one| more.iter().map(move |other| one.intersect(other))).collect()
}

/// Returns regions in the order of their times, which do not overlap, around some that may.
fn disjoint(regions: &[Region]) -> Vec<Region> {
    // Within two neighbouring edges, the same regions apply to all times.
    let edges = regions.iter().flat_map(|one| [Some(one.times.min), one.times.max.checked_add(1)]);
    let edges = Vec::from_iter(BTreeSet::from_iter(edges.flatten()));
    let mut pieces: Vec<Region> = Vec::new();
    for (at, &min) in edges.iter().enumerate() {
        let times = TimeRange { min, max: edges.get(at + 1).map_or(i64::MAX, |next| next - 1) };
        let covering = Vec::from_iter(regions.iter().filter(|one| one.times.contains(min)));
        if covering.is_empty() {
            continue;
        }
        let terms = Region::hull(&covering).terms;
        match pieces.last_mut() {
            Some(last) if last.times.max + 1 == min && last.terms == terms => {
                last.times.max = times.max;
            }
            _ => pieces.push(Region { times, terms }),
        }
    }
    // Only the widest gaps are kept.
    let mut starts = Vec::from_iter(1..pieces.len());
    starts.sort_by_key(|at| Reverse(pieces[*at].times.min.abs_diff(pieces[at - 1].times.max)));
    starts.truncate(RANGES_MAX - 1);
    starts.extend([0, pieces.len()]);
    starts.sort_unstable();
    starts.dedup();
    starts.windows(2).map(|ends| Region::hull(&Vec::from_iter(&pieces[ends[0]..ends[1]]))).collect()
}

impl ReadTable {
    /// Returns at least one region, and at most [`REGIONS_MAX`].
    pub(super) fn regions(&self, filter: &Expr, time: &TimeColumn<'_>) -> Vec<Region> {
        let of_part = |part: &Expr| self.regions(part, time);
        let regions: Vec<Region> = match filter {
            Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => {
                split_conjunction(filter).into_iter().map(of_part).fold(vec![Region::ALL], product)
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
                split_binary(filter, Operator::Or).into_iter().flat_map(of_part).collect()
            }
            Expr::InList(list)
                if list.list.len() <= REGIONS_MAX && time.range(filter).is_some() =>
            {
                let equal = |value: &Expr| Expr::clone(&list.expr).eq(value.clone());
                list.list.iter().flat_map(|value| of_part(&equal(value))).collect()
            }
            _ => {
                let terms = self.push_without_index(filter).map(|pushed| pushed.tags.terms);
                let times = time.range(filter).unwrap_or(TimeRange::ALL);
                vec![Region { times, terms: terms.unwrap_or_default() }]
            }
        };
        match regions.len() {
            ..=REGIONS_MAX => regions,
            _ => vec![Region::hull(&Vec::from_iter(&regions))],
        }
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
        // Only scans that are opened before their view is confirmed are sure to agree.
        let is_atomic = || options.context.as_ref().is_some_and(|it| !it.view.is_confirmed());
        let can_narrow = ranges.len() == 1 || (ranges.len() > 1 && is_atomic());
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
        mut ranges: &[Region],
    ) -> Result<Scans> {
        let (mut parts, mut buckets) = (Vec::new(), BTreeSet::new());
        let (mut series, mut is_cold) = (0, false);
        loop {
            let (next, rest) = ranges.split_at(if series > SERIES_MAX { ranges.len() } else { 1 });
            let Region { times, terms } = Region::hull(&Vec::from_iter(next));
            let mut narrowed = ScanRequest { times, ..request.clone() };
            narrowed.filter.terms.extend(terms);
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

    /// Returns the disjoint regions that the filters leave within some times; none if the filters
    /// have no alternatives of times.
    fn time_ranges(&self, times: TimeRange, values: &[ScalarValue]) -> Result<Vec<Region>> {
        let Some((_, field)) = self.table.schema.fields().find(self.table.table.time_name()) else {
            return Ok(Vec::new());
        };
        let reads_time = |expr: &Expr| self.table.is_of_time(expr);
        let has_branches = |filter: &&Expr| {
            matches!(
                filter,
                Expr::InList(_) | Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })
            )
        };
        let mut factors = Vec::new();
        for filter in self.filters.iter().filter(has_branches).filter(|one| reads_time(one)) {
            factors.push(self.table.regions(bound(filter, values)?.as_ref(), &TimeColumn(field)));
        }
        for filter in &self.table.key_filters {
            if filter.conditions().iter().any(|one| reads_time(&one.operand))
                && let Some(exact) = filter.exact(REGIONS_MAX)
            {
                factors.push(self.table.regions(&exact, &TimeColumn(field)));
            }
        }
        if factors.is_empty() {
            return Ok(Vec::new());
        }
        let mut regions = factors.into_iter().fold(vec![Region { times, ..Region::ALL }], product);
        regions.retain(|region| !region.times.is_empty());
        Ok(disjoint(&regions))
    }
}
