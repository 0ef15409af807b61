//! Samples of metrics, gathered into batches: one table per metric, a tag per label, the field `value`.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array};
use foldhash::fast::RandomState;
use model::labels::VALUE;
use model::{RowBatch, TagSet};

/// Samples of several metrics.
#[derive(Debug, Default)]
pub struct Samples {
    tables: HashMap<String, Table, RandomState>,
}

#[derive(Debug, Default)]
struct Table {
    numbers: HashMap<TagSet, u32, RandomState>,
    row_series: Vec<u32>,
    times: Vec<i64>,
    /// `None` where a series ends.
    values: Vec<Option<f64>>,
}

impl Samples {
    /// Adds samples of one series: times in nanoseconds, and values; none where the series ends.
    pub fn add(
        &mut self,
        metric: &str,
        mut tags: Vec<(impl AsRef<str> + Ord, impl AsRef<str> + Ord)>,
        samples: impl ExactSizeIterator<Item = (i64, Option<f64>)>,
    ) {
        if samples.len() == 0 {
            return;
        }
        tags.retain(|(_, value)| !value.as_ref().is_empty());
        tags.sort_unstable();
        let table = match self.tables.get_mut(metric) {
            Some(table) => table,
            None => self.tables.entry(metric.to_owned()).or_default(),
        };
        let next = table.numbers.len() as u32;
        let number = *table.numbers.entry(TagSet::new(&tags)).or_insert(next);
        for (time, value) in samples {
            table.row_series.push(number);
            table.times.push(time);
            table.values.push(value);
        }
    }

    /// Returns one batch for each metric.
    pub fn into_batches(self) -> Vec<RowBatch> {
        self.tables.into_iter().map(|(name, table)| table.finish(name)).collect()
    }
}

impl Table {
    fn finish(self, table: String) -> RowBatch {
        let mut series = vec![TagSet::default(); self.numbers.len()];
        for (tags, number) in self.numbers {
            series[number as usize] = tags;
        }
        let values: ArrayRef = Arc::new(Float64Array::from(self.values));
        let fields = vec![(VALUE.to_owned(), values)];
        RowBatch { table, series, row_series: self.row_series, times: self.times, fields }
    }
}
