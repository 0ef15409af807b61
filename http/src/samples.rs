//! Samples of metrics, gathered into batches: one table per metric, a tag per label, the field `value`.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array};
use foldhash::fast::RandomState;
use query::{Error, RowBatch, Session, TagSet, Written};

/// The field that holds a sample.
pub(crate) const VALUE: &str = "value";
/// Columns every table has; a label of that name gets an underscore before it.
const TAKEN: [&str; 2] = ["time", VALUE];

/// Samples of several metrics.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    tables: HashMap<String, Table, RandomState>,
}

/// What became of samples.
pub(crate) struct Stored {
    pub(crate) batches: Vec<RowBatch>,
    pub(crate) written: Written,
}

#[derive(Debug, Default)]
struct Table {
    numbers: HashMap<TagSet, u32, RandomState>,
    row_series: Vec<u32>,
    times: Vec<i64>,
    /// `None` where a series ends.
    values: Vec<Option<f64>>,
}

/// Returns the tag a label is kept as.
pub(crate) fn tag_of<Text: AsRef<str> + From<String>>(label: Text) -> Text {
    if TAKEN.contains(&label.as_ref().trim_start_matches('_')) {
        return format!("_{}", label.as_ref()).into();
    }
    label
}

/// Returns the label a tag was.
pub(crate) fn label_of(tag: &str) -> &str {
    match tag.strip_prefix('_') {
        Some(label) if TAKEN.contains(&label.trim_start_matches('_')) => label,
        _ => tag,
    }
}

impl Samples {
    /// Adds samples of one series: times in nanoseconds, and values; none where the series ends.
    pub(crate) fn add(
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

    /// Stores all samples that can be stored.
    pub(crate) async fn store(self, session: &Session) -> Result<Stored, Error> {
        let batches: Vec<_> =
            self.tables.into_iter().map(|(name, table)| table.finish(name)).collect();
        let written = session.write_batches(&batches).await?;
        Ok(Stored { batches, written })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_that_are_columns_come_back_as_they_were() {
        for label in ["value", "time", "_value", "le", "__name"] {
            assert_eq!(label_of(&tag_of(label.to_owned())), label);
            assert!(!TAKEN.contains(&tag_of(label.to_owned()).as_str()));
        }
    }
}
