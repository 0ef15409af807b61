//! Reads history as records: the states of downsampled buckets, those of rows, and state rows.
//!
//! Records are partial: a window may have several, which add up.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, StringArray, TimestampNanosecondArray, UInt32Array, new_null_array,
};
use arrow::compute::{partition, take};
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use arrow::error::ArrowError;
use meta::{Bucket, Database, StateLayers, States};
use model::time::DAY_NS;
use model::windows::window_of;
use model::{ColumnId, Points, TableSchema, TimeRange, ValueType, series_key};
use tskv::{StateList, StatePart, StateRequest};

use super::record::{NamedLayer, NamedSet, Parts, SCALE, WindowRecord, part_name, to_texts};
use super::{StateSource, has_tag, request_for};
use crate::error::{Error, Result};
use crate::read::Scan;
use crate::read::former_windows::stored_scales;
use crate::read::sieve::Sieve;

/// About so many parts of fields are made into records at a time.
const PARTS_AT_ONCE: usize = 1 << 16;

/// Pinned scans of history.
#[derive(Default)]
pub struct Export {
    scans: VecDeque<(Arc<LayerColumns>, Scan)>,
    /// The states of the first scan that are read and not returned yet.
    pending: Vec<ArrayRef>,
}

/// One layer of a table, without the columns that were dropped.
pub(super) struct LayerColumns {
    table: Arc<TableSchema>,
    layers: StateLayers,
    position: usize,
    tags: Vec<ColumnId>,
    fields: Vec<(ColumnId, ValueType)>,
    pub(super) request: StateRequest,
}

/// Returns the states of rows that are not stored.
///
/// # Errors
/// None that is known.
pub fn fold_points(
    table: &Arc<TableSchema>,
    layers: &StateLayers,
    points: &Points,
) -> Result<Vec<WindowRecord>> {
    let mut records = Vec::new();
    for layer in LayerColumns::all(table, layers) {
        let mut columns: Vec<ArrayRef> = Vec::new();
        for tag in &layer.tags {
            let values = points
                .row_series
                .iter()
                .map(|series| series_key::tag(&points.series[*series as usize], *tag));
            columns.push(Arc::new(values.collect::<StringArray>()));
        }
        columns.push(Arc::new(TimestampNanosecondArray::from(points.times.clone())));
        for (id, of) in &layer.fields {
            let given = points.fields.iter().find(|field| field.id == *id);
            columns.push(given.map_or_else(
                || new_null_array(&of.arrow(), points.rows()),
                |field| Arc::clone(&field.values),
            ));
        }
        records.extend(
            layer
                .fold(&columns)
                .and_then(|states| layer.records(&states))
                .map_err(Error::internal)?,
        );
    }
    Ok(records)
}

impl Export {
    /// Adds what a bucket has as states: the windows of its files, and its state rows.
    ///
    /// # Errors
    /// As [`crate::Cluster::scan`].
    pub async fn add_states(
        &mut self,
        source: StateSource<'_>,
        database: &Database,
        bucket: &Bucket,
    ) -> Result<()> {
        let kept = bucket.thin.as_ref().map(States::all_of).unwrap_or_default();
        let layers = StateLayers::covering(source.table.id, &kept).unwrap_or_default();
        // Only the windows that start within the times are read, and every step divides a day.
        let times = bucket.times.hull(&window_of(bucket.times.min, DAY_NS));
        for layer in LayerColumns::all(source.table, &layers) {
            let mut parts =
                source.open(request_for(source.table, &layer.tags, &layer.fields, times)).await?;
            parts.retain(|part| part.times.min == bucket.times.min);
            parts.into_iter().for_each(|part| self.push(&layer, part.scan));
        }
        self.add_state_rows(source, database, bucket.times).await
    }

    /// Adds the state rows whose first rows lie within some times.
    ///
    /// # Errors
    /// As [`crate::Cluster::scan`].
    pub async fn add_state_rows(
        &mut self,
        source: StateSource<'_>,
        database: &Database,
        times: TimeRange,
    ) -> Result<()> {
        for (layers, stored) in database.expired.state_rows(source.table.id, times) {
            for layer in LayerColumns::all(source.table, &layers) {
                let request = request_for(source.table, &layer.tags, &[], times.intersect(&stored));
                for part in source.open_layers(&request, &layers, Some(layer.position)).await? {
                    self.push(&layer, part.scan);
                }
            }
        }
        Ok(())
    }

    /// Adds the states of the rows within some times that no query shows: those before `ttl_start`,
    /// and the dropped ones that wait to be downsampled.
    ///
    /// # Errors
    /// As [`crate::Cluster::scan`].
    pub async fn add_hidden_rows(
        &mut self,
        source: StateSource<'_>,
        database: &Database,
        layers: &StateLayers,
        times: TimeRange,
        ttl_start: i64,
    ) -> Result<()> {
        let (ledger, table) = (&database.expired, source.table.id);
        let between = |min, end: i64| {
            end.checked_sub(1)
                .map_or(TimeRange::EMPTY, |max| times.intersect(&TimeRange { min, max }))
        };
        self.add_rows(source, layers, between(i64::MIN, ttl_start), None).await?;
        let dropped = between(ttl_start, ledger.hidden_before(table).unwrap_or(i64::MIN));
        let sieve =
            ledger.has_late_rows(table).then(|| Sieve::of_dropped_rows(ledger.dropped(table)));
        self.add_rows(source, layers, dropped, sieve.as_ref()).await
    }

    /// Adds the states of the stored rows of some times, or of those that pass a sieve.
    ///
    /// # Errors
    /// As [`crate::Cluster::scan`].
    pub async fn add_rows(
        &mut self,
        source: StateSource<'_>,
        layers: &StateLayers,
        times: TimeRange,
        sieve: Option<&Sieve>,
    ) -> Result<()> {
        for layer in LayerColumns::all(source.table, layers) {
            let request = request_for(source.table, &layer.tags, &layer.fields, times);
            let request = sieve.map(|sieve| sieve.request(&request, times)).unwrap_or(request);
            for part in source.open(request).await? {
                match sieve {
                    _ if source.finest_step(part.times).is_some() => {}
                    Some(sieve) => {
                        self.scans.push_back((Arc::clone(&layer), sieve.apply(part.scan)))
                    }
                    None => self.push(&layer, part.scan),
                }
            }
        }
        Ok(())
    }

    /// Returns the next records; `None` at the end.
    ///
    /// # Errors
    /// A damaged file; a node that is gone.
    pub async fn next_records(&mut self) -> Result<Option<Vec<WindowRecord>>> {
        let mut export = std::mem::take(self);
        let read = tokio::task::spawn_blocking(move || (export.read(), export));
        let records;
        (records, *self) = read.await.map_err(Error::internal)?;
        records
    }

    fn push(&mut self, layer: &Arc<LayerColumns>, scan: Scan) {
        self.scans.push_back((Arc::clone(layer), scan.only_states(&layer.request)));
    }

    fn read(&mut self) -> Result<Option<Vec<WindowRecord>>> {
        while let Some((layer, scan)) = self.scans.front_mut() {
            if let Some(left) = self.pending.first().map(Array::len).filter(|left| *left > 0) {
                let count = left.min(PARTS_AT_ONCE.div_ceil(self.pending.len()));
                let states: Vec<_> =
                    self.pending.iter().map(|values| values.slice(0, count)).collect();
                self.pending
                    .iter_mut()
                    .for_each(|values| *values = values.slice(count, left - count));
                return layer.records(&states).map(Some).map_err(Error::internal);
            }
            match scan.next_batch()? {
                // A sieve yields only rows.
                Some(rows) if matches!(scan, Scan::Sifted(_)) => {
                    self.pending = layer.fold(rows.columns()).map_err(Error::internal)?
                }
                Some(states) => self.pending = states.columns().to_vec(),
                None => drop(self.scans.pop_front()),
            }
        }
        Ok(None)
    }
}

impl LayerColumns {
    pub(super) fn all(table: &Arc<TableSchema>, layers: &StateLayers) -> Vec<Arc<Self>> {
        let columns_of = |(position, layer): (usize, States)| {
            let tags = table.tags().map(|tag| tag.id).filter(|tag| has_tag(&layer, *tag)).collect();
            let mut fields: Vec<_> = table.fields().map(|(field, of)| (field.id, of)).collect();
            let (mut sketches, mut parts) = (&[][..], Vec::new());
            if let States::Set(_, set) = &layer {
                fields.retain(|field| set.fields.contains(field));
                sketches = &set.sketches;
            }
            for &(id, of) in &fields {
                let sketches = sketches
                    .iter()
                    .filter(|(field, _)| *field == id)
                    .map(|(_, kind)| StatePart::Sketch(*kind));
                let own = StatePart::PLAIN
                    .into_iter()
                    .chain(sketches)
                    .filter(|part| part.data_type(of).is_some());
                parts.extend(own.map(|part| (id, of, part)));
            }
            let request = StateRequest::new(Some(layer.step_ns()), parts);
            Arc::new(Self {
                table: Arc::clone(table),
                layers: layers.clone(),
                position,
                tags,
                fields,
                request,
            })
        };
        layers.states(table.id).into_iter().enumerate().map(columns_of).collect()
    }

    /// Makes the columns of a scan of states of its tags, the time and its fields.
    fn fold(&self, rows: &[ArrayRef]) -> std::result::Result<Vec<ArrayRef>, ArrowError> {
        let (tags, rest) = rows.split_at(self.tags.len());
        let times = rest[0].as_primitive::<TimestampNanosecondType>().values();
        // A run has equal tags and ascending times. It goes by the number of its first row.
        let mut runs = vec![0; times.len()];
        if !tags.is_empty() {
            partition(tags)?
                .ranges()
                .into_iter()
                .for_each(|same| runs[same.start] = same.start as u32);
        }
        for row in 1..times.len() {
            runs[row] =
                if times[row] < times[row - 1] { row as u32 } else { runs[row].max(runs[row - 1]) };
        }
        let mut states = StateList::new(self.request.step_ns, &self.request.layout());
        let values = |id| Some(&rest[1 + self.fields.iter().position(|field| field.0 == id)?]);
        states.add_rows((&runs, times), |run| run, values);
        let first_rows = UInt32Array::from(states.series().to_vec());
        let tags = tags.iter().map(|values| take(values, &first_rows, None));
        tags.chain(states.into_arrays(&self.request.parts).into_iter().map(Ok)).collect()
    }

    fn records(&self, states: &[ArrayRef]) -> std::result::Result<Vec<WindowRecord>, ArrowError> {
        let (tags, rest) = states.split_at(self.tags.len());
        let [first, last] =
            [0, 1].map(|position| rest[position].as_primitive::<TimestampNanosecondType>());
        let (counts, layers) = (rest[2].as_primitive::<Int64Type>(), self.named_layers());
        let record = |row: usize| WindowRecord {
            layers: layers.clone(),
            layer: self.position,
            may_return: self.layers.may_return,
            tags: BTreeMap::new(),
            first_ns: first.value(row),
            last_ns: last.value(row),
            rows: counts.value(row),
            fields: BTreeMap::new(),
        };
        let mut records: Vec<_> = (0..counts.len()).map(record).collect();
        for (tag, values) in self.tags.iter().zip(tags) {
            for (record, value) in records.iter_mut().zip(&to_texts(values)?) {
                record.tags.extend(self.name_of(*tag).zip(value.map(str::to_owned)));
            }
        }
        let scales = stored_scales(&self.table);
        for ((id, _, part), values) in self.request.parts.iter().zip(&rest[3..]) {
            let name = self.name_of(*id).unwrap_or_default();
            let scale = scales
                .get(id)
                .filter(|scale| **scale > 0)
                .map(|scale| (SCALE.to_owned(), scale.to_string()));
            for (record, text) in records.iter_mut().zip(&to_texts(values)?) {
                let Some(text) = text.filter(|text| (*part, *text) != (StatePart::Count, "0"))
                else {
                    continue;
                };
                let parts = record
                    .fields
                    .entry(name.clone())
                    .or_insert_with(|| Parts::from_iter(scale.clone()));
                parts.insert(part_name(*part).to_owned(), text.to_owned());
            }
        }
        Ok(records)
    }

    fn named_layers(&self) -> Vec<NamedLayer> {
        let sets = self.layers.sets.iter().map(|set| NamedLayer {
            step_ns: set.step_ns,
            set: Some(NamedSet {
                tags: set.tags.iter().filter_map(|id| self.name_of(*id)).collect(),
                fields: set.fields.iter().filter_map(|(id, _)| self.name_of(*id)).collect(),
                sketches: set
                    .sketches
                    .iter()
                    .filter_map(|(id, kind)| Some((self.name_of(*id)?, *kind)))
                    .collect(),
            }),
        });
        self.layers
            .step_ns
            .map(|step_ns| NamedLayer { step_ns, set: None })
            .into_iter()
            .chain(sets)
            .collect()
    }

    fn name_of(&self, id: ColumnId) -> Option<String> {
        self.table.columns.iter().find(|column| column.id == id).map(|column| column.name.clone())
    }
}
