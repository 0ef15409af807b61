//! Samples of metrics, gathered into batches: one table per metric, a tag per label, the field `value`.
//!
//! A native histogram is a text in the field `__histogram__`. Its row sets `value` to NULL, and so replaces a float of its time.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, StringArray};
use foldhash::fast::RandomState;
use histogram::Histogram;
use model::labels::{HISTOGRAM, VALUE};
use model::{RowBatch, TagSet};

/// A request usually has a few samples of each metric, so its first tables get room for them at once.
const USUAL_ROWS: usize = 14;
const ROOMY_TABLES_MAX: usize = 512;

/// Samples of several metrics.
#[derive(Debug, Default)]
pub struct Samples {
    floats: Tables<f64>,
    histograms: Tables<String>,
}

type Tables<Value> = HashMap<String, Table<Value>, RandomState>;

#[derive(Debug)]
struct Table<Value> {
    numbers: HashMap<TagSet, u32, RandomState>,
    row_series: Vec<u32>,
    times: Vec<i64>,
    /// `None` where a series ends.
    values: Vec<Option<Value>>,
}

impl Samples {
    /// Adds samples of one series: times in nanoseconds, and values; none where the series ends.
    pub fn add(
        &mut self,
        metric: &str,
        tags: Vec<(impl AsRef<str> + Ord, impl AsRef<str> + Ord)>,
        samples: impl ExactSizeIterator<Item = (i64, Option<f64>)>,
    ) {
        add_to(&mut self.floats, metric, tags, samples);
    }

    /// Does the same for native histograms, which must be [`Histogram::storable`].
    pub fn add_histograms<'a>(
        &mut self,
        metric: &str,
        tags: Vec<(impl AsRef<str> + Ord, impl AsRef<str> + Ord)>,
        samples: impl ExactSizeIterator<Item = (i64, Option<&'a Histogram>)>,
    ) {
        let texts = samples.map(|(time, histogram)| (time, histogram.map(Histogram::to_string)));
        add_to(&mut self.histograms, metric, tags, texts);
    }

    /// Returns a batch for the floats of each metric, and one for its histograms.
    pub fn into_batches(self) -> Vec<RowBatch> {
        let of_floats = |values: Vec<Option<f64>>| {
            vec![(VALUE.to_owned(), Arc::new(Float64Array::from(values)) as ArrayRef)]
        };
        let of_texts = |texts: Vec<Option<String>>| {
            let mut fields = of_floats(vec![None; texts.len()]);
            fields.push((HISTOGRAM.to_owned(), Arc::new(StringArray::from(texts))));
            fields
        };
        let floats = self.floats.into_iter().map(|(name, table)| table.finish(name, of_floats));
        let texts = self.histograms.into_iter().map(|(name, table)| table.finish(name, of_texts));
        floats.chain(texts).collect()
    }
}

fn add_to<Value>(
    tables: &mut Tables<Value>,
    metric: &str,
    mut tags: Vec<(impl AsRef<str> + Ord, impl AsRef<str> + Ord)>,
    samples: impl ExactSizeIterator<Item = (i64, Option<Value>)>,
) {
    if samples.len() == 0 {
        return;
    }
    tags.retain(|(_, value)| !value.as_ref().is_empty());
    tags.sort_unstable();
    let rows = if tables.len() < ROOMY_TABLES_MAX { USUAL_ROWS } else { 1 };
    let table = match tables.get_mut(metric) {
        Some(table) => table,
        None => tables.entry(metric.to_owned()).or_insert_with(|| Table::with_capacity(rows)),
    };
    let next = table.numbers.len() as u32;
    let number = *table.numbers.entry(TagSet::new(&tags)).or_insert(next);
    for (time, value) in samples {
        table.row_series.push(number);
        table.times.push(time);
        table.values.push(value);
    }
}

impl<Value> Table<Value> {
    fn with_capacity(rows: usize) -> Self {
        Self {
            numbers: HashMap::with_capacity_and_hasher(rows, RandomState::default()),
            row_series: Vec::with_capacity(rows),
            times: Vec::with_capacity(rows),
            values: Vec::with_capacity(rows),
        }
    }

    fn finish(
        self,
        table: String,
        fields_of: impl FnOnce(Vec<Option<Value>>) -> Vec<(String, ArrayRef)>,
    ) -> RowBatch {
        let mut series = vec![TagSet::default(); self.numbers.len()];
        for (tags, number) in self.numbers {
            series[number as usize] = tags;
        }
        let fields = fields_of(self.values);
        RowBatch { table, series, row_series: self.row_series, times: self.times, fields }
    }
}
