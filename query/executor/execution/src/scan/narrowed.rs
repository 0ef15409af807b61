//! What rules ask of a scan that is pinned already: a part of its times, a shorter order.

use crate::table::TableRead;
use std::sync::Arc;

use cluster::{RowFilter, Scan, TopTimes, VnodeScan};
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::Column;
use expressions::rules::Unoptimized;
use model::TimeRange;

use super::{CacheUse, SMALL_ROWS, TskvScanExec, ascending, properties};

/// A partition below a top-k sort is read in about so many units, or more.
const UNITS_MIN: usize = 16;

impl TskvScanExec {
    /// Returns the scan for a plan that is kept. Few rows are sooner read than counted by a new plan.
    pub(crate) fn for_kept_plan(self, read: TableRead) -> Self {
        let scan = if self.is_small() { self.estimated() } else { self };
        Self { cache_use: CacheUse::Rows, ..scan.reopened_by(read) }
    }

    /// Returns the scan for a cached plan of totals; `None` if its plan is not for the cache.
    pub(crate) fn for_cached_totals(&self) -> Option<Self> {
        (self.cache_use == CacheUse::Rows && !self.is_of_states())
            .then(|| Self { cache_use: CacheUse::Totals, ..self.clone() })
    }

    /// Returns whether its plan asks for its statistics in each run.
    pub fn has_cached_totals(&self) -> bool {
        self.cache_use == CacheUse::Totals
    }

    /// Returns the scan without exact statistics, from which a plan could take its answer.
    pub(crate) fn estimated(self) -> Self {
        let rows = self.statistics.num_rows.to_inexact();
        Self {
            statistics: Arc::new(Statistics::new_unknown(&self.schema).with_num_rows(rows)),
            ..self
        }
    }

    /// Returns times that include all its rows; `None` where it cannot be narrowed, or there are none.
    pub(crate) fn times_held(&self) -> Option<TimeRange> {
        let held: Option<Vec<_>> = self.partitions.iter().flatten().map(Scan::times_held).collect();
        held?.into_iter().filter(|times| !times.is_empty()).reduce(|all, one| all.hull(&one))
    }

    /// Returns the scan of the rows within some times; `None` where it is not of all rows, or cannot be narrowed.
    pub(crate) fn within(&self, times: TimeRange) -> Option<Self> {
        if self.last_rows || self.limit.is_some() || self.is_of_states() {
            return None;
        }
        let mut narrowed = self.clone();
        for scans in &mut narrowed.partitions {
            *scans = scans.drain(..).map(|scan| scan.within(times)).collect::<Option<_>>()?;
            scans.retain(|scan| scan.times_held().is_some_and(|held| !held.is_empty()));
        }
        let mut statistics = Statistics::new_unknown(&self.schema);
        statistics.num_rows = Precision::Inexact(narrowed.rows_expected());
        Some(Self { statistics: Arc::new(statistics), ..narrowed })
    }

    /// Returns the scan that may leave out the rows which are not among the first by time.
    pub(crate) fn with_top_times(mut self, wanted: TopTimes) -> Self {
        self.partitions.iter_mut().flatten().for_each(|scan| scan.only_top_times(wanted));
        self
    }

    /// Returns whether it yields all of many rows, so that a row filter may spare work.
    pub(crate) fn takes_row_filter(&self) -> bool {
        !self.is_small() && !self.last_rows && self.limit.is_none() && !self.is_of_states()
    }

    /// Returns the scan that may leave out the rows of this node which fail a filter.
    pub(crate) fn with_row_filter(self, filter: RowFilter) -> Self {
        Self { row_filter: Some(Arc::new(filter)), ..self }
    }

    /// Returns the scan with shorter units if it has few, because a sort has no bound before the first is read.
    pub(crate) fn in_several_units(mut self) -> Self {
        let unit_rows = self.rows_estimated() / self.partitions.len().max(1) / UNITS_MIN;
        for scan in self.partitions.iter_mut().flatten() {
            scan.limit(unit_rows.max(SMALL_ROWS));
        }
        self
    }

    pub(super) fn pass_on_row_filter(&self, scans: &mut [Scan], options: &ConfigOptions) {
        if let Some(filter) = self.row_filter.as_ref().filter(|_| !Unoptimized::is_in(options)) {
            local(scans).for_each(|scan| scan.filter_rows(Arc::clone(filter)));
        }
    }

    /// Returns the scan for a consumer that needs no order.
    pub(crate) fn in_any_order(self) -> Self {
        Self { any_order: true, ..self }
    }

    /// Returns whether it makes use of that. With many series and no tags it has declared no order.
    pub(super) fn reads_in_any_order(&self) -> bool {
        let has_all_rows = !self.last_rows && self.limit.is_none() && !self.is_of_states();
        self.any_order && has_all_rows && self.has_many_series() && self.tags().is_empty()
    }

    /// Returns the scan with the order (first tag, time); `None` where two of its series have the same first tag.
    pub(crate) fn by_first_tag(&self) -> Option<Self> {
        let is_enough =
            |scan: &Scan| matches!(scan, Scan::Here(scan) if scan.first_tag_is_unique());
        if self.is_of_states() || !self.partitions.iter().flatten().all(is_enough) {
            return None;
        }
        let [order] = &*self.orderings() else { return None };
        let tag = order.first().expr.downcast_ref::<Column>()?;
        let order = ascending(&self.schema, &[tag.name(), self.time_name()?]).ok()??;
        let properties = properties(&self.schema, self.partitions.len(), vec![order]);
        Some(Self { properties, by_first_tag: true, ..self.clone() })
    }
}

/// Returns the scans that this node reads.
pub(super) fn local(scans: &mut [Scan]) -> impl Iterator<Item = &mut VnodeScan> {
    scans.iter_mut().filter_map(|scan| match scan {
        Scan::Here(scan) => Some(scan.as_mut()),
        Scan::There(_) | Scan::Widened(_) | Scan::Sifted(_) | Scan::Decoded(_) => None,
    })
}
