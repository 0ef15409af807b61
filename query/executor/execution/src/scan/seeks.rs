//! Scans that need to yield only the rows at the ends of series, or of ranges of time in them.

use std::sync::Arc;

use cluster::{Ends, Scan, Seek};
use datafusion::common::stats::Precision;
use datafusion::common::{Result, Statistics};
use model::TimeRange;

use super::{Origin, TskvScanExec, ordering, partition, properties};

impl TskvScanExec {
    /// Returns the scan of at least the rows of a seek.
    pub(crate) fn seeking(mut self, seek: Seek) -> Self {
        let seek = Arc::new(seek);
        self.partitions.iter_mut().flatten().for_each(|scan| scan.seek(&seek));
        self.of_ends(vec![seek.ends])
    }

    /// Returns the scan of at least the rows at both ends. It reads each vnode once in each
    /// direction, so a row may come twice.
    pub(crate) fn seeking_both_ends(mut self, ends: Ends) -> Result<Self> {
        let both = [false, true].map(|is_backward| Ends { is_backward, ..ends });
        let mut scans = Vec::new();
        for seek in both.map(|ends| Arc::new(Seek::from(ends))) {
            for mut scan in self.partitions.iter().flatten().cloned() {
                scan.seek(&seek);
                scans.push(scan);
            }
        }
        (self.partitions, self.origin) = (partition(scans), Origin::Other);
        let time = self.time_name().unwrap_or("time");
        let orderings = ordering(&self.schema, &self.partitions, &self.states.tags, time)?;
        self.properties = properties(&self.schema, self.partitions.len(), orderings);
        Ok(self.of_ends(both.to_vec()))
    }

    fn of_ends(self, ends: Vec<Ends>) -> Self {
        let rows: Option<usize> = self.partitions.iter().flatten().map(Scan::rows_expected).sum();
        let rows = rows.map_or(Precision::Absent, Precision::Inexact);
        let statistics = Arc::new(Statistics::new_unknown(&self.schema).with_num_rows(rows));
        Self { last_rows: true, ends, statistics, ..self }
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
        let name = |&Ends { is_backward, count, .. }: &Ends| {
            let name = if is_backward { "last_rows" } else { "first_rows" };
            if count == 1 { name.to_owned() } else { format!("{name}={count}") }
        };
        let ends = if self.ends.is_empty() { &[Ends::LAST_ROW] } else { self.ends.as_slice() };
        Vec::from_iter(ends.iter().map(name)).join(", ")
    }
}
