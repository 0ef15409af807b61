//! Turns records into the state rows of a table. Users write records, so nothing in them is trusted.
//!
//! Invariant: each stored field has all parts of its layer, in the field's stored type.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use arrow::array::{StringArray, UInt64Array};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use meta::{Command, Database, ExpiryCommand, StateLayers};
use model::points::{PointsColumn, SeriesDictionary};
use model::time::DAY_NS;
use model::windows::{SketchKind, WindowSet, window_of};
use model::{
    ColumnId, ColumnKind, ErrorKind, Points, SeriesKey, TableSchema, TimeRange, ValueType,
};
use tskv::{Distinct, Percentiles, StatePart};

use super::export::LayerColumns;
use super::layer_key;
use super::record::{NamedLayer, Parts, SCALE, StoredState, WindowRecord, part_name};
use crate::error::{Error, Result};
use crate::read::former_windows::stored_scales;

/// A step, and the window sets of a table.
const LAYERS_MAX: usize = 17;
/// The sums of integers have 38 digits.
const SUM_LIMIT: u128 = 10_u128.pow(38);

/// State rows that are ready to be written.
pub struct StateRows {
    /// The rows.
    pub points: Points,
    /// The size of their states.
    pub size_bytes: usize,
    /// Their layers, each with the whole days of its rows.
    layers: Vec<(StateLayers, TimeRange)>,
}

impl StateRows {
    /// Finds the columns of records in a table, and converts their numbers to its types.
    ///
    /// # Errors
    /// `InvalidInput` for a record that contradicts itself, or does not fit the table.
    pub fn from_records(table: &Arc<TableSchema>, records: &[WindowRecord]) -> Result<Self> {
        let (mut series, mut row_series) = (SeriesDictionary::default(), Vec::new());
        let (mut keys, mut states, mut all_layers) =
            (Vec::new(), Vec::new(), Vec::<(StateLayers, TimeRange)>::new());
        let scales = stored_scales(table);
        for alike in records.chunk_by(|a, b| a.layers == b.layers && a.may_return == b.may_return) {
            let layers = StateLayers {
                may_return: alike[0].may_return,
                ..resolve_layers(table, &alike[0].layers)?
            };
            let (columns, mut times) = (LayerColumns::all(table, &layers), TimeRange::EMPTY);
            for record in alike {
                let layer = columns
                    .get(record.layer)
                    .ok_or_else(|| misfit(table, "it names none of its layers"))?;
                record.tags.keys().try_for_each(|name| tag_id(table, name).map(drop))?;
                let tags = table
                    .tags()
                    .map(|tag| (tag.id, record.tags.get(&tag.name).map(String::as_str)));
                row_series
                    .push(series.number(SeriesKey::encode(table.id.state_rows(), tags).as_bytes()));
                keys.push(layer_key(&layers, record.layer));
                states.push(
                    serde_json::to_string(&stored_state(table, &scales, layer, record)?)
                        .map_err(Error::internal)?,
                );
                times = times.hull(&window_of(record.first_ns, DAY_NS));
            }
            match all_layers.iter_mut().find(|(known, _)| *known == layers) {
                Some((_, known)) => *known = known.hull(&times),
                None => all_layers.push((layers, times)),
            }
        }
        let size_bytes = states.iter().map(String::len).sum();
        let points = Points {
            table: table.id.state_rows(),
            keyless: true,
            series: series.into_keys(),
            row_series,
            times: records.iter().map(|record| record.first_ns).collect(),
            fields: vec![
                PointsColumn {
                    id: ColumnId::LAYER,
                    value_type: ValueType::U64,
                    values: Arc::new(UInt64Array::from(keys)),
                },
                PointsColumn {
                    id: ColumnId::STATE,
                    value_type: ValueType::Str,
                    values: Arc::new(StringArray::from(states)),
                },
            ],
        };
        Ok(Self { points, size_bytes, layers: all_layers })
    }

    /// Returns what the ledger of their database must still note, so that queries read them.
    pub fn notes(&self, database: &Database) -> Vec<Command> {
        let table = self.points.table.owner();
        let noted = database.expired.state_rows(table, TimeRange::ALL);
        let new = self.layers.iter().filter(|(layers, times)| {
            !noted.iter().any(|(known, range)| known == layers && range.covers(times))
        });
        new.map(|(layers, times)| {
            Command::Expiry(ExpiryCommand::NoteStateRows(table, layers.clone(), *times))
        })
        .collect()
    }
}

fn resolve_layers(table: &TableSchema, named: &[NamedLayer]) -> Result<StateLayers> {
    let mut layers = StateLayers::default();
    for (position, NamedLayer { step_ns, set }) in named.iter().enumerate() {
        if *step_ns <= 0
            || DAY_NS % step_ns != 0
            || position >= LAYERS_MAX
            || (position > 0 && set.is_none())
        {
            return Err(misfit(
                table,
                "each step must divide a day, and only window sets may follow the first layer",
            ));
        }
        let Some(set) = set else {
            layers.step_ns = Some(*step_ns);
            continue;
        };
        layers.sets.push(WindowSet {
            step_ns: *step_ns,
            tags: set.tags.iter().map(|name| tag_id(table, name)).collect::<Result<_>>()?,
            fields: set.fields.iter().map(|name| field_of(table, name)).collect::<Result<_>>()?,
            sketches: set
                .sketches
                .iter()
                .map(|(name, kind)| Ok((field_of(table, name)?.0, *kind)))
                .collect::<Result<_>>()?,
        });
    }
    Ok(layers)
}

fn stored_state(
    table: &TableSchema,
    scales: &BTreeMap<ColumnId, u32>,
    layer: &LayerColumns,
    record: &WindowRecord,
) -> Result<StoredState> {
    let WindowRecord { first_ns, last_ns, rows, .. } = *record;
    let window = window_of(first_ns, layer.request.step_ns.unwrap_or(DAY_NS));
    if rows < 1 || !(first_ns..=window.max).contains(&last_ns) {
        return Err(misfit(table, "it must have rows, all within one window"));
    }
    let mut fields = BTreeMap::new();
    for (name, given) in &record.fields {
        let ((id, of), mut parts) = (field_of(table, name)?, Parts::new());
        let from = given
            .get(SCALE)
            .map_or(Ok(0), |scale| scale.parse())
            .map_err(|error| misfit(table, error))?;
        let places = Places { from, to: scales.get(&id).copied().unwrap_or(0) };
        for (.., part) in layer.request.parts.iter().filter(|(field, ..)| *field == id) {
            let text =
                given.get(part_name(*part)).and_then(|text| convert(text, *part, of, places));
            let text = text.ok_or_else(|| {
                misfit(
                    table,
                    format_args!(
                        "{} of \"{name}\" is missing, or no value of that column",
                        part_name(*part)
                    ),
                )
            })?;
            parts.insert(part_name(*part).to_owned(), text);
        }
        fields.insert(id, parts);
    }
    Ok(StoredState { last_ns, rows, fields })
}

/// The decimal places of the integers of a field, in a record and in the table.
#[derive(Clone, Copy)]
struct Places {
    from: u32,
    to: u32,
}

/// Returns a part as a field stores it, unless it would change.
fn convert(
    text: &str,
    part: StatePart,
    of: ValueType,
    Places { from, to }: Places,
) -> Option<String> {
    let integer =
        || text.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(to.checked_sub(from)?)?);
    Some(match (part, of) {
        (StatePart::Count, _) => text.parse::<i64>().ok().filter(|count| *count > 0)?.to_string(),
        (StatePart::FirstTime | StatePart::LastTime, _) => text.parse::<i64>().ok()?.to_string(),
        (StatePart::Sketch(kind), _) => {
            let bytes = STANDARD.decode(text).ok().filter(|_| from == to)?;
            match kind {
                SketchKind::Percentiles => drop(Percentiles::from_bytes(&bytes).ok()?),
                SketchKind::Distinct => drop(Distinct::from_bytes(&bytes).ok()?),
            }
            text.to_owned()
        }
        (_, ValueType::F64) => {
            format!("{:?}", text.parse::<f64>().ok()? / 10_f64.powi(from.try_into().ok()?))
        }
        (StatePart::Sum, _) => integer().filter(|sum| sum.unsigned_abs() < SUM_LIMIT)?.to_string(),
        (_, ValueType::I64) => i64::try_from(integer()?).ok()?.to_string(),
        (_, ValueType::U64) => u64::try_from(integer()?).ok()?.to_string(),
        (_, ValueType::Bool) => text.parse::<bool>().ok()?.to_string(),
        (_, ValueType::Str) => return None,
    })
}

fn tag_id(table: &TableSchema, name: &str) -> Result<ColumnId> {
    let tag = table.column(name).filter(|column| column.kind == ColumnKind::Tag);
    tag.map(|tag| tag.id).ok_or_else(|| misfit(table, format_args!("that has no tag \"{name}\"")))
}

fn field_of(table: &TableSchema, name: &str) -> Result<(ColumnId, ValueType)> {
    match table.column(name).map(|column| (column.id, column.kind)) {
        Some((id, ColumnKind::Field(of))) => Ok((id, of)),
        _ => Err(misfit(table, format_args!("that has no field \"{name}\""))),
    }
}

fn misfit(table: &TableSchema, reason: impl Display) -> Error {
    let message = format!("a downsampled window does not fit table \"{}\": {reason}", table.name);
    Error::of_kind(ErrorKind::InvalidInput, message)
}
