//! Cuts the batches of a scan into series. The rows of a series are contiguous in a scan, and may span batches.

use std::ops::Range;
use std::sync::Arc;

use cluster::Scan;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type, TimestampNanosecondType, UInt32Type};
use datafusion::arrow::record_batch::RecordBatch;
use execution::storage_error::storage_error;
use model::time::MILLISECOND_NS;
use promql::{Budget, Histogram, Labels, STALE, Summary};
use values::error::Result;

use crate::error;
use crate::history::as_rows;
use crate::metrics::{Metric, Selected};
use crate::scans::is_pushed;

/// The values of the tags of a stored series.
pub(super) type Key = Vec<Option<Arc<str>>>;

/// A position at the start of a series.
pub(super) struct Cursor<'a> {
    scan: Scan,
    /// What its states stand for, if it is a scan of states.
    summary: Option<Summary>,
    budget: &'a Budget,
    /// The batch of the next row; `None` at the end.
    batch: Option<RecordBatch>,
    row: usize,
    key: Key,
}

/// The rows of one series. NULL is [`STALE`].
#[derive(Default)]
pub(super) struct Samples {
    pub(super) times_ms: Vec<i64>,
    /// A column for each metric.
    pub(super) columns: Vec<Vec<f64>>,
    /// The index of the metric that may have native histograms.
    pub(super) native: Option<usize>,
    /// Its histograms: a place for each row, or none at all.
    pub(super) histograms: Vec<Option<Arc<Histogram>>>,
    /// The rows that have neither a float nor a histogram but another text, and what is wrong with one of them.
    pub(super) foreign_rows: Vec<usize>,
    pub(super) problem: Option<String>,
    counted_rows: usize,
    histogram_bytes: usize,
}

impl<'a> Cursor<'a> {
    /// Begins to read a scan that has so many tags.
    pub(super) fn new(
        scan: Scan,
        summary: Option<Summary>,
        tags: usize,
        budget: &'a Budget,
    ) -> Result<Self> {
        let mut cursor = Self { scan, summary, budget, batch: None, row: 0, key: vec![None; tags] };
        cursor.next_batch()?;
        cursor.read_key();
        Ok(cursor)
    }

    /// Returns the tags of the next series, unless the scan has ended.
    pub(super) fn key(&self) -> Option<&Key> {
        self.batch.as_ref().map(|_| &self.key)
    }

    /// Moves past the next series, and appends its rows to the samples, if there are any.
    pub(super) fn advance(&mut self, mut samples: Option<&mut Samples>) -> Result<()> {
        while let Some(batch) = &self.batch {
            let end = self.end_of_series(batch);
            if let Some(samples) = &mut samples {
                samples.append(batch, self.row..end, self.budget)?;
            }
            self.row = end;
            if end == batch.num_rows() {
                self.next_batch()?;
            }
            // The numbers of series may begin anew in each batch, so only the texts tell.
            if self.read_key() {
                break;
            }
        }
        Ok(())
    }

    /// Moves to the next row that has other tags. Unlike [`Self::advance`] it works on a scan of only some of the tags.
    pub(super) fn skip_equal_rows(&mut self) -> Result<()> {
        while let Some(batch) = &self.batch {
            self.row += 1;
            if self.row == batch.num_rows() {
                self.next_batch()?;
            }
            if self.read_key() {
                break;
            }
        }
        Ok(())
    }

    fn next_batch(&mut self) -> Result<()> {
        loop {
            self.budget.check().map_err(error)?;
            (self.batch, self.row) = (self.scan.next_batch().map_err(storage_error)?, 0);
            if let Some((states, summary)) = self.batch.as_mut().zip(self.summary) {
                *states = as_rows(states, self.key.len(), summary)?;
            }
            if self.batch.as_ref().is_none_or(|batch| batch.num_rows() > 0) {
                return Ok(());
            }
        }
    }

    /// Makes the key that of the next row. Returns whether it changed.
    fn read_key(&mut self) -> bool {
        let Some(batch) = &self.batch else { return true };
        let mut has_changed = false;
        for (value, column) in self.key.iter_mut().zip(&batch.columns()[1..]) {
            let text = text_at(column, self.row);
            if value.as_deref() != text {
                (*value, has_changed) = (text.map(Arc::from), true);
            }
        }
        has_changed
    }

    fn end_of_series(&self, batch: &RecordBatch) -> usize {
        let tags = &batch.columns()[1..=self.key.len()];
        if let Some(tag) = tags.first().and_then(|tag| tag.as_dictionary_opt::<UInt32Type>()) {
            let numbers = &tag.keys().values()[self.row..];
            return self.row + numbers.partition_point(|number| *number == numbers[0]);
        }
        // Other nodes send texts.
        let (mut low, mut high) = (self.row + 1, batch.num_rows());
        while low < high {
            let middle = low.midpoint(high);
            match tags.iter().zip(&self.key).all(|(tag, it)| text_at(tag, middle) == it.as_deref())
            {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }
}

fn text_at(column: &ArrayRef, row: usize) -> Option<&str> {
    let (texts, index) = match column.as_dictionary_opt::<UInt32Type>() {
        Some(numbered) => (numbered.values(), numbered.key(row)?),
        None => (column, row),
    };
    let texts = texts.as_string::<i32>();
    texts.is_valid(index).then(|| texts.value(index))
}

impl Samples {
    /// Makes room for the next series.
    pub(super) fn reset(&mut self, metrics: usize, budget: &Budget) {
        if !self.histograms.is_empty() {
            self.drop_histograms(budget);
        }
        self.times_ms.clear();
        self.foreign_rows.clear();
        self.columns.resize_with(metrics, Vec::new);
        self.columns.iter_mut().for_each(Vec::clear);
    }

    /// Gives each sample the value 1, so that a sum counts it.
    pub(super) fn replace_by_ones(&mut self, budget: &Budget) {
        self.drop_histograms(budget);
        let values = self.columns.iter_mut().flatten();
        values.filter(|value| value.to_bits() != STALE.to_bits()).for_each(|value| *value = 1.0);
    }

    fn append(&mut self, batch: &RecordBatch, rows: Range<usize>, budget: &Budget) -> Result<()> {
        let more = (self.times_ms.len() + rows.len()).saturating_sub(self.counted_rows);
        if more > 0 {
            budget.take(more * (1 + self.columns.len()) * size_of::<f64>()).map_err(error)?;
            self.counted_rows += more;
        }
        let times =
            &batch.column(0).as_primitive::<TimestampNanosecondType>().values()[rows.clone()];
        self.times_ms.extend(times.iter().map(|time| time.div_euclid(MILLISECOND_NS)));
        let fields = &batch.columns()[batch.num_columns() - self.columns.len()..];
        for (column, field) in self.columns.iter_mut().zip(fields) {
            match field.as_primitive_opt::<Float64Type>() {
                Some(floats) if floats.null_count() == 0 => {
                    column.extend_from_slice(&floats.values()[rows.clone()]);
                }
                _ => {
                    let floats = cast(&field.slice(rows.start, rows.len()), &DataType::Float64)?;
                    let floats = floats.as_primitive::<Float64Type>();
                    column.extend(floats.iter().map(|value| value.unwrap_or(STALE)));
                }
            }
        }
        let Some(metric) = self.native else { return Ok(()) };
        let texts = batch.column(batch.num_columns() - self.columns.len() - 1);
        self.append_histograms(metric, rows.map(|row| text_at(texts, row)), budget)
    }

    /// Reads the texts of the rows that were appended last. A float wins, because it was written after the text.
    fn append_histograms<'t>(
        &mut self,
        metric: usize,
        texts: impl ExactSizeIterator<Item = Option<&'t str>>,
        budget: &Budget,
    ) -> Result<()> {
        let (values, mut bytes) = (&mut self.columns[metric], 0);
        for (row, text) in (values.len() - texts.len()..).zip(texts) {
            let text = text.filter(|_| values[row].to_bits() == STALE.to_bits());
            match text.map(str::parse::<Histogram>) {
                Some(Ok(histogram)) => {
                    bytes += histogram.size_bytes();
                    self.histograms.resize(values.len(), None);
                    (values[row], self.histograms[row]) = (f64::NAN, Some(Arc::new(histogram)));
                }
                Some(Err(problem)) => {
                    self.foreign_rows.push(row);
                    self.problem = Some(problem.to_string());
                }
                None => {}
            }
        }
        if !self.histograms.is_empty() {
            self.histograms.resize(values.len(), None);
        }
        self.histogram_bytes += bytes;
        budget.take(bytes).map_err(error)
    }

    fn drop_histograms(&mut self, budget: &Budget) {
        self.histograms.clear();
        budget.release(std::mem::take(&mut self.histogram_bytes));
    }
}

impl Selected {
    /// Returns whether a series passes the matchers that storage does not answer.
    pub(super) fn keeps(&self, key: &Key) -> bool {
        let mut left = self.matchers.iter().filter(|(_, matcher)| !is_pushed(matcher));
        left.all(|(id, matcher)| {
            let found = self.tags.iter().zip(key).find(|((tag, _), _)| tag == id);
            matcher.matches(found.and_then(|(_, value)| value.as_deref()).unwrap_or_default())
        })
    }

    pub(super) fn labels(&self, metric: &Metric, key: &Key) -> Labels {
        let mut pairs = Vec::with_capacity(metric.labels.len() + key.len());
        pairs.extend_from_slice(&metric.labels);
        for ((_, label), value) in self.tags.iter().zip(key) {
            pairs.extend(value.clone().map(|value| (Arc::clone(label), value)));
        }
        Labels::new(pairs)
    }
}
