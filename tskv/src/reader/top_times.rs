//! Reads only the rows that may be among the newest or oldest of all series.
//!
//! Once enough rows are found, the last of them bounds the times that are still read, so most row
//! groups are skipped by their footers. The caller still sorts the rows and applies its limit.

use std::collections::BinaryHeap;

use runs::Run;
use serde::{Deserialize, Serialize};

use super::RowReader;
use crate::error::Result;

/// The first rows of an order by time.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TopTimes {
    /// How many rows are wanted.
    pub count: usize,
    /// Whether the newest come first.
    pub descending: bool,
    /// Whether all rows at the time of the last one are needed, because further keys decide.
    pub with_ties: bool,
}

/// The best times so far.
#[derive(Clone)]
pub(crate) struct TopTimesFilter {
    wanted: TopTimes,
    /// At most `count` sort keys. The complement of a time reverses its order without overflow.
    keys: BinaryHeap<i64>,
}

impl TopTimesFilter {
    pub(crate) fn new(wanted: TopTimes) -> Self {
        Self { wanted, keys: BinaryHeap::new() }
    }

    /// Returns the next rows that may be wanted, maybe none; `None` at the end.
    pub(crate) fn next_run(&mut self, reader: &mut RowReader) -> Result<Option<Run>> {
        if reader.times.is_empty() {
            return Ok(None);
        }
        let Some(run) = reader.next_run()? else { return Ok(None) };
        let TopTimes { descending, with_ties, .. } = self.wanted;
        let key = |row: &u32| {
            if descending { !run.times[*row as usize] } else { run.times[*row as usize] }
        };
        let mut rows: Vec<u32> =
            (0..run.rows() as u32).filter(|row| self.admit(key(row))).collect();
        if let Some(worst) = self.worst() {
            rows.retain(|row| key(row) <= worst);
            let bound = worst.saturating_sub(i64::from(!with_ties));
            // Not `narrow`: it renumbers the files, which a reading under way refers to.
            match descending {
                true => reader.times.min = !bound,
                false => reader.times.max = bound,
            }
        }
        if rows.len() == run.rows() {
            return Ok(Some(run));
        }
        let series = rows.iter().map(|row| run.series[*row as usize]).collect();
        Ok(Some(run.pick(&rows, series)))
    }

    /// Returns the key of the last wanted row, once there are enough.
    fn worst(&self) -> Option<i64> {
        self.keys.peek().copied().filter(|_| self.keys.len() == self.wanted.count)
    }

    /// Notes the key of a row, and returns whether the row is wanted so far.
    fn admit(&mut self, key: i64) -> bool {
        if let Some(worst) = self.worst() {
            if key >= worst {
                return key == worst && self.wanted.with_ties;
            }
            self.keys.pop();
        }
        self.keys.push(key);
        true
    }
}
