//! Sorts the batches of scans into series, and the series into InfluxDB's order.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use influxql::{Batch, Filter, Read, Table};

use crate::error::Result;
use crate::meter::{Meter, Reservation};

/// What a series, a tag or a field takes beside its values.
const ENTRY_BYTES: usize = 96;
/// Testing the tags of a series counts as this many rows.
const RUN_WORK: usize = 32;

/// What was read of one series.
pub(super) struct Series<T> {
    /// A value for each tag of the measurement; empty if it is missing or was not read.
    pub tags: Vec<Arc<str>>,
    /// By their places in the measurement. Only those with values are there.
    pub fields: BTreeMap<usize, T>,
    pub memory: Reservation,
}

/// Rows of one series in a batch.
pub(super) struct Run {
    pub series: usize,
    pub rows: Range<usize>,
    /// What is left to test in each row.
    pub filter: Filter,
}

/// The series of one measurement.
pub(super) struct SeriesSet<'a, T> {
    schema: &'a Table,
    meter: &'a Meter,
    pub series: Vec<Series<T>>,
    places: HashMap<Vec<u8>, usize>,
    /// Whether rows of series that are not there yet are ignored.
    is_closed: bool,
    empty: Arc<str>,
    pub bytes: usize,
}

impl<'a, T> SeriesSet<'a, T> {
    pub(super) fn new(schema: &'a Table, meter: &'a Meter) -> Self {
        let (series, places) = Default::default();
        Self { schema, meter, series, places, is_closed: false, empty: "".into(), bytes: 0 }
    }

    /// Makes the set take only these series.
    pub(super) fn close_with<U>(&mut self, wanted: &[Series<U>]) -> Result<()> {
        for series in wanted {
            let mut key = Vec::new();
            write_key(&mut key, series.tags.iter().map(|tag| &**tag).enumerate());
            self.insert(key, series.tags.clone())?;
        }
        self.is_closed = true;
        Ok(())
    }

    /// Returns the places in the measurement of the fields of a read.
    pub(super) fn fields_of(&self, read: &Read) -> Vec<usize> {
        let place = |name| self.schema.fields.binary_search_by(|(field, _)| field.cmp(name)).ok();
        read.fields.iter().filter_map(place).collect()
    }

    /// Divides a batch by series, without those whose tags fail `filter`.
    pub(super) fn runs(
        &mut self,
        read: &Read,
        batch: &dyn Batch,
        filter: &Filter,
    ) -> Result<Vec<Run>> {
        let grouped = read.tags[..read.grouped_tags].iter();
        let places: Vec<_> =
            grouped.filter_map(|tag| self.schema.tags.binary_search(tag).ok()).collect();
        let (mut runs, mut key, mut start) = (Vec::new(), Vec::new(), 0);
        for end in batch.run_ends() {
            self.meter.work(RUN_WORK)?;
            let rows = std::mem::replace(&mut start, end)..end;
            let values = || {
                places.iter().enumerate().map(|(tag, place)| (*place, batch.tag(tag, rows.start)))
            };
            write_key(&mut key, values());
            let series = match self.places.get(&key) {
                Some(series) => *series,
                None if self.is_closed => continue,
                None => {
                    let mut tags = vec![Arc::clone(&self.empty); self.schema.tags.len()];
                    values().for_each(|(place, value)| tags[place] = value.into());
                    self.insert(key.clone(), tags)?
                }
            };
            let filter = filter.for_series(&self.series[series].tags);
            if filter.as_constant() != Some(false) {
                runs.push(Run { series, rows, filter });
            }
        }
        Ok(runs)
    }

    /// Counts memory that a series has taken.
    pub(super) fn grow(&mut self, series: usize, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        self.series[series].memory.grow(bytes)
    }

    /// Returns the series that have values, ordered by the keys and values of the tags that they have.
    pub(super) fn sorted(mut self) -> Vec<Series<T>> {
        self.series.retain(|series| !series.fields.is_empty());
        self.series.sort_by(|one, other| one.present_tags().cmp(other.present_tags()));
        self.series
    }

    fn insert(&mut self, key: Vec<u8>, tags: Vec<Arc<str>>) -> Result<usize> {
        let (place, bytes) = (self.series.len(), 2 * key.len() + ENTRY_BYTES * (tags.len() + 8));
        self.places.insert(key, place);
        self.series.push(Series {
            tags,
            fields: BTreeMap::new(),
            memory: self.meter.reservation(),
        });
        self.grow(place, bytes)?;
        Ok(place)
    }
}

impl<T> Series<T> {
    /// Returns the tags that it has, with their places.
    pub(super) fn present_tags(&self) -> impl Iterator<Item = (usize, &Arc<str>)> {
        self.tags.iter().enumerate().filter(|(_, value)| !value.is_empty())
    }
}

fn write_key<'a>(key: &mut Vec<u8>, tags: impl Iterator<Item = (usize, &'a str)>) {
    key.clear();
    for (place, value) in tags.filter(|(_, value)| !value.is_empty()) {
        key.extend((place as u32).to_le_bytes());
        key.extend(value.as_bytes());
        // No UTF-8 has this byte.
        key.push(0xff);
    }
}
