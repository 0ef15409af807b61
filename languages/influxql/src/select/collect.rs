//! Keeps what a read needs of the rows it is given: their columns by series, or partial aggregates by window.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use super::filter::Filter;
use super::fold::Fold;
use super::meter::Meter;
use super::points::{Point, Tags, cast, sort_by_time};
use super::read::Read;
use crate::condition::TimeRange;
use crate::error::Result;
use crate::expression::DataType;
use crate::value::Value;

/// What a series costs beside its tags and rows, with its entries in maps.
const SERIES_BYTES: usize = 384;
/// What a text costs beside its characters.
const TEXT_BYTES: usize = 32;

/// Rows in columns.
pub trait Batch {
    /// Returns where runs of rows with equal tags end. The last is the number of rows.
    fn run_ends(&self) -> Vec<usize>;
    /// Returns the value of a tag; it is empty if the tag is missing.
    fn tag(&self, tag: usize, row: usize) -> &str;
    /// Returns the time of each row.
    fn times(&self) -> &[i64];
    /// Returns the value of a field or an aggregate.
    fn value(&self, column: usize, row: usize) -> Value;
    /// Returns a sum as a float. Unlike its value, that does not wrap around.
    fn sum(&self, column: usize, row: usize) -> Option<f64> {
        self.value(column, row).as_float()
    }
}

/// The data of one read.
pub struct Collector {
    pub(super) read: Read,
    pub(super) series: Vec<Stored>,
    /// The place of each series, by its tags with their lengths.
    places: HashMap<Vec<u8>, usize>,
    key: Vec<u8>,
    /// Whether a row lacked a field that was needed of it.
    saw_null: bool,
}

/// The rows that have the same values in the tags that are read.
pub(super) struct Stored {
    pub(super) tags: Tags,
    filter: Filter,
    pub(super) times: Vec<i64>,
    pub(super) columns: Vec<Column>,
    /// For each fold its partial results, of which a window may have several.
    pub(super) partials: Vec<Vec<Point>>,
}

/// The values of a field, in nine bytes each.
#[derive(Clone, Default)]
pub(super) struct Column {
    types: Vec<DataType>,
    bits: Vec<u64>,
    texts: Vec<Arc<str>>,
}

impl Collector {
    /// Starts without rows.
    #[must_use]
    pub fn new(read: &Read) -> Self {
        let (series, places, key) = Default::default();
        Self { read: read.clone(), series, places, key, saw_null: false }
    }

    /// Takes rows that have the read's tags and fields.
    pub fn push_rows(&mut self, batch: &impl Batch, meter: &mut Meter) -> Result<()> {
        let mut start = 0;
        for end in batch.run_ends() {
            let rows = std::mem::replace(&mut start, end)..end;
            let place = self.place(batch, rows.start, self.read.tags.len(), meter)?;
            let series = &mut self.series[place];
            if series.filter.as_constant() == Some(false) {
                continue;
            }
            let bytes = if self.read.folds.is_empty() {
                series.keep(&self.read, batch, rows, &mut self.saw_null)
            } else {
                series.fold(&self.read, batch, rows, &mut self.saw_null)
            };
            meter.add(bytes)?;
            let freed = self.read.limit.map_or(0, |limit| series.trim(limit, self.read.ascending));
            meter.release_to(meter.bytes().saturating_sub(freed));
        }
        meter.check()
    }

    /// Takes aggregates of rows that pass the filter, by the grouped tags and the intervals of the grid.
    ///
    /// The time of a row is any of its interval. There is a column for each of the read's `folds` at
    /// these places; `First` and `Last` are followed by one more with the time of their value.
    pub fn push_aggregates(
        &mut self,
        batch: &impl Batch,
        folds: Range<usize>,
        meter: &mut Meter,
    ) -> Result<()> {
        let mut start = 0;
        for end in batch.run_ends() {
            let rows = std::mem::replace(&mut start, end)..end;
            let place = self.place(batch, rows.start, self.read.grouped_tags, meter)?;
            let (mut column, mut bytes) = (0, 0);
            let partials = &mut self.series[place].partials[folds.clone()];
            for (folded, partials) in self.read.folds[folds.clone()].iter().zip(partials) {
                let is_timed = matches!(folded.fold, Fold::First | Fold::Last);
                for row in rows.clone() {
                    let time = match is_timed.then(|| batch.value(column + 1, row)) {
                        Some(Value::Time(time)) => time,
                        _ => batch.times()[row],
                    };
                    match batch.value(column, row) {
                        Value::Null => {}
                        Value::Integer(0) if folded.fold == Fold::Count => {}
                        value => {
                            bytes += Point::bytes(0) + text_bytes(&value);
                            partials.push(Point::new(time, value));
                        }
                    }
                }
                column += 1 + usize::from(is_timed);
            }
            meter.add(bytes)?;
        }
        meter.check()
    }

    /// Returns whether what was read by way of the read's shortcut is enough.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        if self.read.folds.is_empty() || self.read.windows.interval == 0 {
            return !self.saw_null;
        }
        (0..self.read.folds.len()).all(|fold| {
            let partials = self.series.iter().flat_map(|series| &series.partials[fold]);
            let mut windows: Vec<_> =
                partials.map(|one| self.read.windows.label(one.time)).collect();
            windows.sort_unstable();
            windows.dedup();
            Some(windows.len()) >= self.read.limit
        })
    }

    /// Returns the places of the series for each series of the result that SLIMIT and SOFFSET leave.
    pub(super) fn index(&self) -> BTreeMap<Tags, Vec<usize>> {
        let mut index = BTreeMap::<Tags, Vec<usize>>::new();
        for (place, series) in self.series.iter().enumerate() {
            if !series.times.is_empty() || series.partials.iter().any(|points| !points.is_empty()) {
                index.entry(series.pick(&self.read.series)).or_default().push(place);
            }
        }
        // Rows of one time come in the order of their series keys.
        let key = |place: &usize| {
            let tags = self.read.tags.iter().zip(&self.series[*place].tags);
            tags.filter(|(_, value)| !value.is_empty())
        };
        index.values_mut().for_each(|places| places.sort_by(|a, b| key(a).cmp(key(b))));
        let limit = if self.read.series_limit == 0 { usize::MAX } else { self.read.series_limit };
        index.into_iter().skip(self.read.series_offset).take(limit).collect()
    }

    fn place(
        &mut self,
        batch: &impl Batch,
        row: usize,
        tags: usize,
        meter: &mut Meter,
    ) -> Result<usize> {
        self.key.clear();
        for tag in 0..tags {
            let value = batch.tag(tag, row);
            self.key.extend_from_slice(&value.len().to_le_bytes());
            self.key.extend_from_slice(value.as_bytes());
        }
        if let Some(place) = self.places.get(&self.key) {
            return Ok(*place);
        }
        let read = &self.read;
        let columns = if read.folds.is_empty() { read.fields.len() } else { 0 };
        let lists = columns * size_of::<Column>() + read.folds.len() * size_of::<Vec<Point>>();
        meter.add(SERIES_BYTES + 2 * self.key.len() + tags * TEXT_BYTES + lists)?;
        let tags: Tags = (0..tags).map(|tag| batch.tag(tag, row).into()).collect();
        let has_all_tags = tags.len() == read.tags.len();
        let filter =
            if has_all_tags { read.filter.for_series(&tags) } else { Filter::constant(true) };
        meter.add(filter.bytes())?;
        self.series.push(Stored {
            filter,
            tags,
            times: Vec::new(),
            columns: vec![Column::default(); columns],
            partials: vec![Vec::new(); read.folds.len()],
        });
        self.places.insert(self.key.clone(), self.series.len() - 1);
        Ok(self.series.len() - 1)
    }
}

impl Stored {
    /// Returns some of the tags; those that the table lacks are empty.
    pub(super) fn pick(&self, places: &[Option<usize>]) -> Tags {
        let value = |place: &Option<usize>| place.map(|place| Arc::clone(&self.tags[place]));
        places.iter().map(|place| value(place).unwrap_or_default()).collect()
    }

    fn passing(&self, read: &Read, batch: &impl Batch, rows: Range<usize>) -> Vec<usize> {
        let (times, is_unfiltered) = (batch.times(), self.filter.as_constant() == Some(true));
        let holds = |row| self.filter.holds(&self.tags, &|field| batch.value(field, row));
        rows.filter(|row| read.times.contains(times[*row]) && (is_unfiltered || holds(*row)))
            .collect()
    }

    /// Keeps the rows that pass, and returns their bytes.
    fn keep(
        &mut self,
        read: &Read,
        batch: &impl Batch,
        rows: Range<usize>,
        saw_null: &mut bool,
    ) -> usize {
        let mut rows = self.passing(read, batch, rows);
        let passed = rows.len();
        rows.retain(|row| read.required.iter().any(|field| !batch.value(*field, *row).is_null()));
        *saw_null |= rows.len() < passed;
        if let Some(limit) = read.limit {
            sort_by_time(&mut rows, read.ascending, |row| batch.times()[*row]);
            rows.truncate(limit);
        }
        self.times.extend(rows.iter().map(|row| batch.times()[*row]));
        let mut bytes = rows.len() * size_of::<i64>();
        for (field, column) in self.columns.iter_mut().enumerate() {
            bytes += rows.iter().map(|row| column.push(batch.value(field, *row))).sum::<usize>();
        }
        bytes
    }

    /// Drops rows that lie beyond a limit once there are many, and returns their bytes.
    fn trim(&mut self, limit: usize, ascending: bool) -> usize {
        if self.times.len() / 2 <= limit {
            return 0;
        }
        let mut rows: Vec<usize> = (0..self.times.len()).collect();
        sort_by_time(&mut rows, ascending, |row| self.times[*row]);
        let dropped = rows.split_off(limit);
        self.times = rows.iter().map(|row| self.times[*row]).collect();
        let mut bytes = dropped.len() * size_of::<i64>();
        for column in &mut self.columns {
            let old = std::mem::take(column);
            bytes += dropped.iter().map(|row| Column::bytes(&old.get(*row))).sum::<usize>();
            for row in &rows {
                column.push(old.get(*row));
            }
        }
        bytes
    }

    /// Folds the rows that pass into partial results, and returns the bytes of the new ones.
    fn fold(
        &mut self,
        read: &Read,
        batch: &impl Batch,
        rows: Range<usize>,
        saw_null: &mut bool,
    ) -> usize {
        let (rows, times) = (self.passing(read, batch, rows), batch.times());
        let mut bytes = 0;
        for (folded, partials) in read.folds.iter().zip(&mut self.partials) {
            let auxiliary = |row: usize| {
                let field = |field| batch.value(field, row);
                folded.auxiliary.iter().map(|cell| cell.value(&self.tags, &field)).collect()
            };
            let last = partials.last().map(|partial| read.windows.around(partial.time));
            let mut window = last.unwrap_or(TimeRange { min: 0, max: -1 });
            for &row in &rows {
                let value = batch.value(folded.field, row);
                if value.is_null() {
                    *saw_null = true;
                    continue;
                }
                let (time, value) = (times[row], folded.fold.start(cast(value, folded.cast)));
                match partials.last_mut().filter(|_| window.contains(time)) {
                    Some(partial) => {
                        if folded.fold.merge(partial, time, value) && !folded.auxiliary.is_empty() {
                            partial.auxiliary = auxiliary(row);
                        }
                    }
                    None => {
                        window = read.windows.around(time);
                        let point = Point { time, value, auxiliary: auxiliary(row) };
                        let texts = point.auxiliary.iter().chain([&point.value]).map(text_bytes);
                        bytes += Point::bytes(point.auxiliary.len()) + texts.sum::<usize>();
                        partials.push(point);
                    }
                }
            }
        }
        bytes
    }
}

impl Column {
    pub(super) fn get(&self, row: usize) -> Value {
        let bits = self.bits[row];
        match self.types[row] {
            DataType::Float => Value::Float(f64::from_bits(bits)),
            DataType::Integer => Value::Integer(bits.cast_signed()),
            DataType::Unsigned => Value::Unsigned(bits),
            DataType::Boolean => Value::Boolean(bits != 0),
            DataType::String => Value::String(Arc::clone(&self.texts[bits as usize])),
            _ => Value::Null,
        }
    }

    pub(super) fn has(&self, row: usize) -> bool {
        self.types[row] != DataType::Unknown
    }

    fn bytes(value: &Value) -> usize {
        size_of::<u64>() + size_of::<DataType>() + text_bytes(value)
    }

    /// Appends a value and returns its bytes.
    fn push(&mut self, value: Value) -> usize {
        let bytes = Self::bytes(&value);
        self.types.push(value.data_type());
        self.bits.push(match value {
            Value::Float(value) => value.to_bits(),
            Value::Integer(value) => value.cast_unsigned(),
            Value::Unsigned(value) => value,
            Value::Boolean(value) => value.into(),
            Value::String(text) => {
                self.texts.push(text);
                self.texts.len() as u64 - 1
            }
            Value::Null | Value::Time(_) => 0,
        });
        bytes
    }
}

fn text_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => TEXT_BYTES + text.len(),
        _ => 0,
    }
}
