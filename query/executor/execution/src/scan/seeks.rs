//! Scans that need to yield only the rows at the ends of series, or of ranges of time in them.

use std::sync::Arc;

use cluster::{Ends, Scan, Seek};
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use model::TimeRange;

use super::{TskvScanExec, properties};

impl TskvScanExec {
    /// Returns the scan of at least the rows of a seek.
    pub(crate) fn seeking(mut self, seek: Seek) -> Self {
        let seek = Arc::new(seek);
        self.partitions.iter_mut().flatten().for_each(|scan| scan.seek(&seek));
        let rows: Option<usize> = self.partitions.iter().flatten().map(Scan::rows_expected).sum();
        let rows = rows.map_or(Precision::Absent, Precision::Inexact);
        let statistics = Arc::new(Statistics::new_unknown(&self.schema).with_num_rows(rows));
        Self { last_rows: true, ends: Some(seek.ends), statistics, ..self }
    }

    /// Returns a scan of each vnode in the order of buckets, with times that include its rows.
    pub(crate) fn of_each_vnode(mut self) -> impl DoubleEndedIterator<Item = (Self, TimeRange)> {
        self.properties = properties(&self.schema, 1, Vec::new());
        std::mem::take(&mut self.partitions).into_iter().flatten().filter_map(move |scan| {
            let times =
                Some(scan.times_held().unwrap_or(TimeRange::ALL)).filter(|it| !it.is_empty())?;
            Some((Self { partitions: vec![vec![scan]], ..self.clone() }, times))
        })
    }

    /// Returns what EXPLAIN calls the rows of its seek.
    pub(super) fn ends_name(&self) -> String {
        let Ends { is_backward, count, .. } = self.ends.unwrap_or(Ends::LAST_ROW);
        let name = if is_backward { "last_rows" } else { "first_rows" };
        if count == 1 { name.to_owned() } else { format!("{name}={count}") }
    }
}
