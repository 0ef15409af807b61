//! Reads state rows as the states that a query asks for.
//!
//! Chunks that a call has dropped may be loaded again. So their state does not count while the rows
//! of its series and window reach over both its first and its last time, and either are
//! at least as many or have just these ends. Other late rows add to it.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, StringArray, UInt32Array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, FieldRef, Int64Type, TimestampNanosecondType, UInt64Type};
use arrow::error::ArrowError;
use meta::{StateLayers, States};
use model::schema::time_type;
use model::time::DAY_NS;
use model::windows::{WindowSet, window_of};
use model::{ColumnId, ErrorKind, TimeRange, ValueType};
use tskv::{ScanColumn, ScanRequest, StatePart, StateRequest};

use super::record::{StoredState, from_texts, part_name};
use super::{StateSource, has_tag, layer_key, request_for};
use crate::error::{Error, Result};
use crate::read::{Scan, ScanPart};

const FIELDS: [(ColumnId, ValueType); 2] =
    [(ColumnId::LAYER, ValueType::U64), (ColumnId::STATE, ValueType::Str)];

/// A scan of the state rows of some layers in one vnode. It yields no rows.
#[derive(Clone, Debug)]
pub struct DecodedScan {
    /// Has `tags`, the time and [`FIELDS`].
    pub(crate) stored: Scan,
    tags: Vec<ColumnId>,
    asked: Arc<ScanRequest>,
    layers: StateLayers,
    /// The layer of an export, which takes states by their first row instead of their window.
    exported: Option<usize>,
    choice: Option<ChosenLayer>,
    returned: ReturnedRows,
}

/// The states that are asked for, and the layer that gives them.
#[derive(Clone, Debug)]
struct ChosenLayer {
    request: StateRequest,
    layer: States,
    key: u64,
}

/// The rows that the table has again at the times of dropped chunks.
#[derive(Clone, Debug, Default)]
struct ReturnedRows {
    /// Of all shards of the bucket, until they are read.
    scans: Vec<Scan>,
    tags: Vec<ColumnId>,
    /// The shortest step that the bucket can give.
    step_ns: i64,
    /// By the values of the layer's tags and the start of the window.
    windows: HashMap<(Vec<Option<String>>, i64), WindowRows>,
}

/// The first and last time of the rows in a window, and their number.
#[derive(Clone, Copy, Debug)]
struct WindowRows {
    times: TimeRange,
    count: i64,
}

impl StateSource<'_> {
    /// Pins the scans of the state rows in some layers. A window counts if it starts within the
    /// times of the request, as in a downsampled bucket.
    ///
    /// # Errors
    /// As [`crate::Cluster::scan`].
    pub async fn open_state_rows(
        &self,
        asked: &ScanRequest,
        layers: &StateLayers,
    ) -> Result<Vec<ScanPart>> {
        self.open_layers(asked, layers, None).await
    }

    pub(super) async fn open_layers(
        &self,
        asked: &ScanRequest,
        layers: &StateLayers,
        exported: Option<usize>,
    ) -> Result<Vec<ScanPart>> {
        if asked.times.is_empty() {
            return Ok(Vec::new());
        }
        let tags: Vec<_> = self.table.tags().map(|tag| tag.id).collect();
        let days = window_of(asked.times.min, DAY_NS).hull(&window_of(asked.times.max, DAY_NS));
        let request = |tags: &[ColumnId], fields: &[(ColumnId, ValueType)]| ScanRequest {
            filter: asked.filter.clone(),
            ..request_for(self.table, tags, fields, days)
        };
        let stored = self
            .open(ScanRequest { table: self.table.id.state_rows(), ..request(&tags, &FIELDS) })
            .await?;
        // Once the bucket is downsampled, its rows have only the tags of these layers.
        let mut kept_tags = tags.clone();
        kept_tags.retain(|tag| {
            layers.step_ns.is_some() || layers.sets.iter().all(|set| set.tags.contains(tag))
        });
        let rows = match layers.may_return && !stored.is_empty() {
            true => self.open(request(&kept_tags, &[])).await?,
            false => Vec::new(),
        };
        let asked = Arc::new(asked.clone());
        let decoded = |ScanPart { times, scan }| {
            let returned = ReturnedRows {
                scans: rows
                    .iter()
                    .filter(|part| part.times == times)
                    .map(|part| part.scan.clone())
                    .collect(),
                tags: kept_tags.clone(),
                step_ns: self.finest_step(times).unwrap_or(1),
                windows: HashMap::new(),
            };
            let scan = DecodedScan {
                stored: scan,
                tags: tags.clone(),
                asked: Arc::clone(&asked),
                layers: layers.clone(),
                exported,
                choice: None,
                returned,
            };
            ScanPart { times, scan: Scan::Decoded(Box::new(scan)) }
        };
        Ok(stored.into_iter().map(decoded).collect())
    }
}

impl DecodedScan {
    /// Chooses the first layer that gives the states. Without one, the scan yields nothing.
    pub(crate) fn only_states(self, request: &StateRequest) -> Self {
        let ScanRequest { table, filter, .. } = &*self.asked;
        let tested =
            filter.terms.iter().map(|term| term.0).chain(filter.tests.iter().map(|test| test.0));
        let sketch = |(id, _, part): &(ColumnId, ValueType, StatePart)| match part {
            StatePart::Sketch(kind) => Some((*id, *kind)),
            _ => None,
        };
        let need = States::Set(
            *table,
            WindowSet {
                step_ns: request.step_ns.unwrap_or(DAY_NS),
                tags: self
                    .asked_tags()
                    .map(|(position, _)| self.tags[position])
                    .chain(tested)
                    .collect(),
                fields: request.parts.iter().map(|(id, of, _)| (*id, *of)).collect(),
                sketches: request.parts.iter().filter_map(sketch).collect(),
            },
        );
        let mut layers = self.layers.states(*table);
        let position = self.exported.or_else(|| layers.iter().position(|layer| layer.cover(&need)));
        let choice = position.map(|position| ChosenLayer {
            request: request.clone(),
            layer: layers.swap_remove(position),
            key: layer_key(&self.layers, position),
        });
        Self { choice, ..self }
    }

    pub(crate) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let Some(choice) = &self.choice else { return Ok(None) };
        self.returned.read(&choice.layer)?;
        while let Some(rows) = self.stored.next_batch()? {
            let damaged = |error| {
                Error::of_kind(
                    ErrorKind::Corrupt,
                    format!("a state row of table {} is damaged: {error}", self.asked.table),
                )
            };
            let states = self.decode(&rows, choice).map_err(damaged)?;
            if states.num_rows() > 0 {
                return Ok(Some(states));
            }
        }
        Ok(None)
    }

    /// Returns the tags of the answer, each with its position in the stored rows.
    fn asked_tags(&self) -> impl Iterator<Item = (usize, &FieldRef)> {
        let columns = self.asked.columns.iter().zip(self.asked.schema.fields());
        columns.filter_map(|(column, field)| {
            Some((self.tags.iter().position(|tag| ScanColumn::Tag(*tag) == *column)?, field))
        })
    }

    fn decode(
        &self,
        rows: &RecordBatch,
        ChosenLayer { request, layer, key }: &ChosenLayer,
    ) -> std::result::Result<RecordBatch, ArrowError> {
        let (tags, rest) = rows.columns().split_at(self.tags.len());
        let times = rest[0].as_primitive::<TimestampNanosecondType>();
        let (keys, texts) = (rest[1].as_primitive::<UInt64Type>(), rest[2].as_string::<i32>());
        let compared = self.returned.compared(layer, &self.tags, tags);
        let (mut chosen, mut states) = (Vec::new(), Vec::new());
        for (row, &first_ns) in times.values().iter().enumerate() {
            let start = if self.exported.is_some() {
                first_ns
            } else {
                window_of(first_ns, layer.step_ns()).min
            };
            if keys.value(row) != *key || !self.asked.times.contains(start) {
                continue;
            }
            let state: StoredState = serde_json::from_str(texts.value(row))
                .map_err(|error| ArrowError::JsonError(error.to_string()))?;
            let times = TimeRange { min: first_ns, max: state.last_ns };
            if !self.returned.replace(&compared, row, WindowRows { times, count: state.rows }) {
                chosen.push(row as u32);
                states.push(state);
            }
        }
        let (chosen, mut columns) = (UInt32Array::from(chosen), Vec::new());
        for (position, field) in self.asked_tags() {
            columns.push(cast(&take(&tags[position], &chosen, None)?, field.data_type())?);
        }
        columns.push(take(times, &chosen, None)?);
        columns.push(cast(
            &Int64Array::from_iter_values(states.iter().map(|state| state.last_ns)),
            &time_type(),
        )?);
        columns.push(Arc::new(Int64Array::from_iter_values(states.iter().map(|state| state.rows))));
        for (id, of, part) in &request.parts {
            let absent = (*part == StatePart::Count).then_some("0");
            let texts = states.iter().map(|state| {
                state
                    .fields
                    .get(id)
                    .and_then(|parts| parts.get(part_name(*part)))
                    .map(String::as_str)
                    .or(absent)
            });
            columns.push(match part.data_type(*of) {
                Some(data_type) => from_texts(&texts.collect(), &data_type)?,
                None => arrow::array::new_null_array(&DataType::Null, states.len()),
            });
        }
        RecordBatch::try_new(
            request.schema(self.asked_tags().map(|(_, field)| Arc::clone(field))),
            columns,
        )
    }
}

impl ReturnedRows {
    fn read(&mut self, layer: &States) -> Result<()> {
        if layer.step_ns() % self.step_ns == 0 {
            self.step_ns = layer.step_ns();
        }
        for scan in std::mem::take(&mut self.scans) {
            let mut scan = scan.only_states(&StateRequest::new(Some(self.step_ns), Vec::new()));
            while let Some(states) = scan.next_batch()? {
                let (tags, rest) = states.columns().split_at(self.tags.len());
                let [first, last] =
                    [0, 1].map(|position| rest[position].as_primitive::<TimestampNanosecondType>());
                let counts = rest[2].as_primitive::<Int64Type>();
                let compared = self.compared(layer, &self.tags, tags);
                for row in 0..states.num_rows() {
                    let times = TimeRange { min: first.value(row), max: last.value(row) };
                    let key = self.key(&compared, row, times.min);
                    let known = self.windows.entry(key).or_insert(WindowRows { times, count: 0 });
                    known.times = known.times.hull(&times);
                    known.count += counts.value(row);
                }
            }
        }
        Ok(())
    }

    /// Returns those of some tags that both a layer and these rows have.
    fn compared<'a>(
        &self,
        layer: &States,
        ids: &[ColumnId],
        tags: &'a [ArrayRef],
    ) -> Vec<&'a StringArray> {
        let both =
            ids.iter().zip(tags).filter(|(id, _)| has_tag(layer, **id) && self.tags.contains(id));
        both.map(|(_, values)| values.as_string()).collect()
    }

    /// Returns whether they take the place of the rows of a state.
    fn replace(&self, tags: &[&StringArray], row: usize, state: WindowRows) -> bool {
        if self.windows.is_empty() {
            return false;
        }
        let keys = [state.times.min, state.times.max].map(|time| self.key(tags, row, time));
        let [Some(first), Some(last)] = keys.each_ref().map(|key| self.windows.get(key)) else {
            return false;
        };
        let times = first.times.hull(&last.times);
        // A few late rows around a window are no new load of it. A finer step hides their number.
        times.covers(&state.times)
            && (times == state.times || first.count >= state.count || keys[0] != keys[1])
    }

    fn key(&self, tags: &[&StringArray], row: usize, time: i64) -> (Vec<Option<String>>, i64) {
        let values =
            tags.iter().map(|values| values.is_valid(row).then(|| values.value(row).to_owned()));
        (values.collect(), window_of(time, self.step_ns).min)
    }
}
