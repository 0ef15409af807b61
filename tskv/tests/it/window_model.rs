//! A table with every type of field as a plain list of rows, and its window states folded one row at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, StringArray, UInt64Array,
};
use arrow::datatypes::{
    DataType, Decimal128Type, Field, Float64Type, Int64Type, Schema, TimestampNanosecondType,
    UInt64Type,
};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use model::points::{PointsColumn, SeriesDictionary};
use model::windows::{SketchKind, WindowSet};
use model::{ColumnId, Points, SeriesKey, TimeRange, ValueType};
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tskv::{
    Error, ScanColumn, ScanRequest, SeriesFilter, StatePart, StateRequest, Vnode, VnodeScan,
    WriteId, encode_delete_matching, encode_delete_rows, encode_write,
};
use window_states::{Distinct, Percentiles};

use crate::store::TABLE;

pub(crate) const REGION: ColumnId = ColumnId(1);
pub(crate) const HOST: ColumnId = ColumnId(2);
pub(crate) const FIELDS: [(ColumnId, ValueType); 5] = [
    (ColumnId(3), ValueType::F64),
    (ColumnId(4), ValueType::I64),
    (ColumnId(5), ValueType::U64),
    (ColumnId(6), ValueType::Bool),
    (ColumnId(7), ValueType::Str),
];
const REGIONS: [Option<&str>; 3] = [Some("west"), Some("east"), None];
const HOSTS: [Option<&str>; 3] = [Some("b"), None, Some("a")];
pub(crate) const SERIES: usize = REGIONS.len() * HOSTS.len();

/// A value or a sum. Floats are quarters, so that their sums are exact in any order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    NegativeInfinity,
    Number(i128),
    Infinity,
    NaN,
}

#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) series: usize,
    pub(crate) time: i64,
    pub(crate) values: [Option<Value>; FIELDS.len()],
}

#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// The numbers of the fields that are written, and rows.
    Write(Vec<usize>, Vec<Row>),
    DeleteRows(Vec<Row>),
    /// The value that a tag must have, if any.
    Delete(Option<(ColumnId, Option<&'static str>)>, TimeRange),
}

/// Rows by series and time; those of one time in order of arrival.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) keyless: bool,
    pub(crate) rows: BTreeMap<(usize, i64), Vec<Row>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) tags: Vec<ColumnId>,
    pub(crate) filter: Option<(ColumnId, Option<&'static str>)>,
    pub(crate) times: TimeRange,
    pub(crate) request: StateRequest,
}

/// One part of a state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Null,
    Value(Value),
    /// Time and value; the value is `None` where rows of several series may tie.
    End(i64, Option<Value>),
    /// The number of finite values.
    Weight(u64),
    Estimate(u64),
}

/// By tags and window: first time, last time, rows, then the parts.
pub(crate) type Answer = BTreeMap<(Vec<Option<String>>, i64), (i64, i64, u64, Vec<Part>)>;

fn tag_of(series: usize, tag: ColumnId) -> Option<&'static str> {
    if tag == REGION { REGIONS[series % 3] } else { HOSTS[series / 3] }
}

fn random_term(random: &mut StdRng) -> (ColumnId, Option<&'static str>) {
    let tag = *[REGION, REGION, HOST].choose(random).unwrap();
    (tag, tag_of(random.random_range(0..SERIES), tag))
}

fn filter_of(term: Option<(ColumnId, Option<&str>)>) -> SeriesFilter {
    let terms = term.iter().map(|(tag, value)| (*tag, vec![value.map(str::to_owned)]));
    SeriesFilter { terms: terms.collect(), ..SeriesFilter::default() }
}

pub(crate) fn random_times(random: &mut StdRng, span: i64) -> TimeRange {
    let min = random.random_range(-span - 5..span);
    let max = min + random.random_range(0..2 * span);
    let (min, max) = (*[min, min, i64::MIN].choose(random).unwrap(), [max, max, i64::MAX]);
    TimeRange { min, max: *max.choose(random).unwrap() }
}

/// Makes up a set of some fields, with all the sketches that they can have.
pub(crate) fn random_set(random: &mut StdRng, steps: &[i64]) -> WindowSet {
    let tags = [vec![], vec![REGION], vec![REGION], vec![REGION, HOST]];
    let fields = FIELDS[..random.random_range(2..=FIELDS.len())].to_vec();
    let mut sketches = vec![(fields[0].0, SketchKind::Percentiles)];
    sketches.push((fields[fields.len() - 1].0, SketchKind::Distinct));
    let (step_ns, tags) = (*steps.choose(random).unwrap(), tags.choose(random).unwrap().clone());
    WindowSet { step_ns, tags, fields, sketches }
}

impl Value {
    fn random(random: &mut StdRng, of: ValueType) -> Self {
        let is_extreme = random.random_bool(0.02);
        match of {
            ValueType::F64 if is_extreme => {
                *[Self::NaN, Self::Infinity, Self::NegativeInfinity].choose(random).unwrap()
            }
            ValueType::I64 if is_extreme => {
                Self::Number(i128::from(*[i64::MIN, i64::MAX].choose(random).unwrap()))
            }
            ValueType::F64 | ValueType::I64 => Self::Number(random.random_range(-500..500)),
            ValueType::U64 => Self::Number(i128::from(random.random::<u64>())),
            ValueType::Bool => Self::Number(random.random_range(0..2)),
            ValueType::Str => Self::Number(random.random_range(0..40)),
        }
    }

    fn plus(self, other: Self) -> Self {
        match (self, other) {
            (Self::Number(a), Self::Number(b)) => Self::Number(a + b),
            (Self::Number(_), other) | (other, Self::Number(_)) => other,
            _ if self == other => self,
            _ => Self::NaN,
        }
    }

    fn array(of: ValueType, values: impl Iterator<Item = Option<Self>>) -> ArrayRef {
        let number = |value| if let Self::Number(number) = value { number } else { 0 };
        let float = |value| match value {
            Self::NegativeInfinity => f64::NEG_INFINITY,
            Self::Number(quarters) => quarters as f64 / 4.0,
            Self::Infinity => f64::INFINITY,
            Self::NaN => f64::NAN,
        };
        if of == ValueType::F64 {
            return Arc::new(values.map(|value| value.map(float)).collect::<Float64Array>());
        }
        let numbers = values.map(|value| value.map(number));
        match of {
            ValueType::I64 => Arc::new(Int64Array::from_iter(numbers.map(|n| Some(n? as i64)))),
            ValueType::U64 => Arc::new(UInt64Array::from_iter(numbers.map(|n| Some(n? as u64)))),
            ValueType::Bool => Arc::new(BooleanArray::from_iter(numbers.map(|n| Some(n? > 0)))),
            _ => Arc::new(StringArray::from_iter(numbers.map(|n| Some(n?.to_string())))),
        }
    }

    fn at(array: &ArrayRef, row: usize) -> Option<Self> {
        let number = match array.data_type() {
            _ if array.is_null(row) => return None,
            DataType::Float64 => match array.as_primitive::<Float64Type>().value(row) {
                f64::INFINITY => return Some(Self::Infinity),
                f64::NEG_INFINITY => return Some(Self::NegativeInfinity),
                value if value.is_nan() => return Some(Self::NaN),
                value => (value * 4.0) as i128,
            },
            DataType::Int64 => array.as_primitive::<Int64Type>().value(row).into(),
            DataType::UInt64 => array.as_primitive::<UInt64Type>().value(row).into(),
            DataType::Boolean => array.as_boolean().value(row).into(),
            _ => array.as_primitive::<Decimal128Type>().value(row),
        };
        Some(Self::Number(number))
    }
}

impl Row {
    pub(crate) fn random(random: &mut StdRng, series: usize, time: i64) -> Self {
        let values =
            FIELDS.map(|(_, of)| random.random_bool(0.8).then(|| Value::random(random, of)));
        Self { series, time, values }
    }
}

impl Change {
    /// Makes up a load of neighbouring times, a few late rows or updates, or a delete.
    pub(crate) fn random(random: &mut StdRng, span: i64) -> Self {
        let some_rows = |random: &mut StdRng| {
            let rows = (0..random.random_range(1..5)).map(|_| {
                let time = match random.random_range(0..60) {
                    0 => i64::MIN,
                    1 => i64::MAX,
                    _ => random.random_range(-span..span),
                };
                let series = random.random_range(0..SERIES);
                Row::random(random, series, time)
            });
            rows.collect()
        };
        let fields = (0..FIELDS.len()).filter(|_| random.random_bool(0.8)).collect();
        let min = random.random_range(-span..span);
        let times = TimeRange { min, max: (min + random.random_range(0..span)).min(span - 1) };
        match random.random_range(0..8) {
            0 | 1 => Self::Write(fields, Self::load(random, times)),
            2..=5 => Self::Write(fields, some_rows(random)),
            6 => Self::DeleteRows(some_rows(random)),
            _ => {
                let times = TimeRange { min, max: min + random.random_range(0..span / 4) };
                Self::Delete(random.random_bool(0.7).then(|| random_term(random)), times)
            }
        }
    }

    /// Makes up a delete of whole windows of a step, or nearly so.
    pub(crate) fn random_delete(random: &mut StdRng, span: i64, step: i64) -> Self {
        let min = random.random_range(-span..span) / step * step;
        let max = min + step - i64::from(random.random_bool(0.8));
        let min = if random.random_bool(0.1) { -span - 3 } else { min };
        Self::Delete(random.random_bool(0.7).then(|| random_term(random)), TimeRange { min, max })
    }

    pub(crate) fn load(random: &mut StdRng, times: TimeRange) -> Vec<Row> {
        let mut rows = Vec::new();
        for series in 0..SERIES {
            let density = *[0.0, 0.2, 0.9, 0.9].choose(random).unwrap();
            for time in times.min..=times.max {
                if random.random_bool(density) || (series, time) == (0, times.min) {
                    rows.push(Row::random(random, series, time));
                }
            }
        }
        rows
    }

    pub(crate) fn command(&self, id: WriteId, keyless: bool) -> Bytes {
        match self {
            Self::Write(fields, rows) => encode_write(id, 0, &[points(fields, rows, keyless)]),
            Self::DeleteRows(rows) => encode_delete_rows(id, 0, &points(&[], rows, false)),
            Self::Delete(term, times) => {
                encode_delete_matching(id, 0, TABLE, (&filter_of(*term), *times))
            }
        }
    }
}

fn points(fields: &[usize], rows: &[Row], keyless: bool) -> Points {
    let mut series = SeriesDictionary::default();
    let row_series = rows.iter().map(|row| {
        let tags = [REGION, HOST].map(|tag| (tag, tag_of(row.series, tag)));
        series.number(SeriesKey::encode(TABLE, tags.into_iter()).as_bytes())
    });
    let row_series = row_series.collect();
    let fields = fields.iter().map(|at| PointsColumn {
        id: FIELDS[*at].0,
        value_type: FIELDS[*at].1,
        values: Value::array(FIELDS[*at].1, rows.iter().map(|row| row.values[*at])),
    });
    let (times, fields) = (rows.iter().map(|row| row.time).collect(), fields.collect());
    Points { table: TABLE, keyless, series: series.into_keys(), row_series, times, fields }
}

impl Model {
    pub(crate) fn apply(&mut self, change: &Change) {
        match change {
            Change::Write(fields, rows) => {
                for row in rows {
                    let there = self.rows.entry((row.series, row.time)).or_default();
                    if there.is_empty() || self.keyless {
                        there.push(Row { values: [None; FIELDS.len()], ..row.clone() });
                    }
                    let values = &mut there.last_mut().unwrap().values;
                    fields.iter().for_each(|at| values[*at] = row.values[*at]);
                }
            }
            Change::DeleteRows(rows) => {
                rows.iter().for_each(|row| drop(self.rows.remove(&(row.series, row.time))));
            }
            Change::Delete(term, times) => self.rows.retain(|(series, time), _| {
                !times.contains(*time) || term.is_some_and(|(tag, v)| tag_of(*series, tag) != v)
            }),
        }
    }

    pub(crate) fn answer(&self, query: &Query) -> Answer {
        let mut groups: BTreeMap<_, Vec<&Row>> = BTreeMap::new();
        for row in self.rows.values().flatten() {
            let is_kept = query.filter.is_none_or(|(tag, value)| tag_of(row.series, tag) == value);
            if is_kept && query.times.contains(row.time) {
                let tags: Vec<_> = query.tags.iter().map(|tag| tag_of(row.series, *tag)).collect();
                groups.entry((tags, query.window(row.time))).or_default().push(row);
            }
        }
        let states = groups.into_iter().map(|((tags, window), mut rows)| {
            rows.sort_by_key(|row| row.time);
            let parts = query.request.parts.iter().map(|part| query.fold(*part, &rows)).collect();
            let state = (rows[0].time, rows[rows.len() - 1].time, rows.len() as u64, parts);
            ((tags.into_iter().map(|tag| tag.map(str::to_owned)).collect(), window), state)
        });
        states.collect()
    }
}

impl Query {
    /// Asks for all plain parts of all fields of each series.
    pub(crate) fn all(step_ns: Option<i64>) -> Self {
        let parts =
            FIELDS.iter().flat_map(|(id, of)| StatePart::PLAIN.map(|part| (*id, *of, part)));
        let parts = parts.filter(|(_, of, part)| part.data_type(*of).is_some()).collect();
        let request = StateRequest::new(step_ns, parts);
        Self { tags: vec![REGION, HOST], filter: None, times: TimeRange::ALL, request }
    }

    pub(crate) fn random(random: &mut StdRng, span: i64, steps: &[i64]) -> Self {
        let mut query = Self::all(random.random_bool(0.85).then(|| *steps.choose(random).unwrap()));
        query.tags.retain(|tag| random.random_bool(if *tag == HOST { 0.4 } else { 0.7 }));
        query.filter = random.random_bool(0.3).then(|| random_term(random));
        query.times = random_times(random, span);
        let last = FIELDS[random.random_range(0..FIELDS.len())];
        // A value comes with its time, without which the states of a group cannot be merged.
        let kinds = [0, 1, 2, 3, 4, 5].map(|_| random.random_bool(0.6));
        let kind = |part| StatePart::PLAIN.iter().position(|other| *other == part).unwrap();
        let is_wanted = |part| kinds[[0, 1, 2, 3, 4, 4, 5, 5][kind(part)]];
        query.request.parts.retain(|(id, _, part)| *id <= last.0 && is_wanted(*part));
        let sketches = [(FIELDS[0], SketchKind::Percentiles), (last, SketchKind::Distinct)];
        for ((id, of), kind) in sketches {
            if random.random_bool(0.15) {
                query.request.parts.push((id, of, StatePart::Sketch(kind)));
            }
        }
        query
    }

    fn window(&self, time: i64) -> i64 {
        self.request.step_ns.map_or(0, |step| time.div_euclid(step))
    }

    fn end(&self, part: StatePart, (time, value): (i64, Value)) -> Part {
        let is_value = matches!(part, StatePart::First | StatePart::Last);
        Part::End(time, (is_value && self.tags.len() == 2).then_some(value))
    }

    fn fold(&self, (id, of, part): (ColumnId, ValueType, StatePart), rows: &[&Row]) -> Part {
        let at = FIELDS.iter().position(|(other, _)| *other == id).unwrap();
        let timed: Vec<_> =
            rows.iter().filter_map(|row| Some((row.time, row.values[at]?))).collect();
        let values = || timed.iter().map(|(_, value)| *value);
        match part {
            StatePart::Count => Part::Value(Value::Number(timed.len() as i128)),
            _ if timed.is_empty() => Part::Null,
            StatePart::Sum => Part::Value(values().reduce(Value::plus).unwrap()),
            StatePart::Min => Part::Value(values().min().unwrap()),
            StatePart::Max => Part::Value(values().max().unwrap()),
            StatePart::Numeric(_) => unreachable!("the model has no numerics"),
            StatePart::First | StatePart::FirstTime => self.end(part, timed[0]),
            StatePart::Last | StatePart::LastTime => self.end(part, timed[timed.len() - 1]),
            StatePart::Sketch(SketchKind::Percentiles) => Part::Weight(
                values().filter(|value| matches!(value, Value::Number(_))).count() as u64,
            ),
            StatePart::Sketch(SketchKind::Distinct) => {
                let mut sketch = Distinct::new();
                assert!(sketch.add_array(&Value::array(of, values().map(Some))));
                Part::Estimate(sketch.estimate())
            }
        }
    }

    /// Opens a scan of rows with its tags and no field.
    pub(crate) fn scan(&self, vnode: &Vnode, held: &[Bytes]) -> Result<VnodeScan, Error> {
        let fields = self.tags.iter().map(|tag| Field::new(tag.to_string(), DataType::Utf8, true));
        let request = ScanRequest {
            table: TABLE,
            columns: self.tags.iter().map(|tag| ScanColumn::Tag(*tag)).collect(),
            schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())),
            times: self.times,
            filter: filter_of(self.filter),
            values: Vec::new(),
            lookups: Vec::new(),
            order: vec![REGION, HOST],
        };
        vnode.scan_with(request, held)
    }

    /// Returns the answer of a vnode, read in some parts, and the number of rows that stored states stood for.
    pub(crate) fn ask(
        &self,
        vnode: &Vnode,
        held: &[Bytes],
        parts: usize,
    ) -> Result<(Answer, usize), Error> {
        let scan = self.scan(vnode, held)?;
        let scans = match parts % 2 {
            0 => scan.only_states(&self.request).split(parts),
            _ => {
                scan.split(parts).into_iter().map(|scan| scan.only_states(&self.request)).collect()
            }
        };
        let mut groups: BTreeMap<_, Vec<RecordBatch>> = BTreeMap::new();
        let (mut state_rows, mut before) = (0, None);
        for mut scan in scans {
            while let Some(batch) = scan.next_batch()? {
                for state in (0..batch.num_rows()).map(|row| batch.slice(row, 1)) {
                    let (tags, keys) = state.columns().split_at(self.tags.len());
                    let text =
                        |tag: &ArrayRef| tag.as_string::<i32>().iter().next()?.map(str::to_owned);
                    let tags: Vec<_> = tags.iter().map(text).collect();
                    let window = self.window(time_of(&keys[0]));
                    assert_eq!(window, self.window(time_of(&keys[1])), "a state in two windows");
                    let order: Vec<_> =
                        tags.iter().map(|tag| (tag.is_none(), tag.clone())).collect();
                    let order = Some((order, window));
                    assert!(self.tags.len() < 2 || before < order, "out of order: {order:?}");
                    before = order;
                    groups.entry((tags, window)).or_default().push(state);
                }
            }
            state_rows += scan.counts().state_rows;
        }
        let merged = groups.into_iter().map(|(key, states)| (key, self.merge(&states)));
        Ok((merged.collect(), state_rows))
    }

    /// Merges the states of one group and window, each a batch of one row.
    fn merge(&self, states: &[RecordBatch]) -> (i64, i64, u64, Vec<Part>) {
        let column = |at: usize| states.iter().map(move |state| state.column(self.tags.len() + at));
        let rows = column(2).map(|rows| rows.as_primitive::<Int64Type>().value(0) as u64).sum();
        let parts = self.request.parts.iter().zip(3..).map(|((_, _, part), at)| {
            let there = || column(at).filter(|array| array.is_valid(0));
            let values = || there().map(|array| Value::at(array, 0).unwrap());
            let bytes = || there().map(|array| array.as_binary::<i32>().value(0));
            let timed = || {
                let times = column(at + 1).filter(|array| array.is_valid(0));
                times.map(time_of).zip(values())
            };
            match part {
                _ if there().next().is_none() => Part::Null,
                StatePart::Count | StatePart::Sum => {
                    Part::Value(values().reduce(Value::plus).unwrap())
                }
                StatePart::Min => Part::Value(values().min().unwrap()),
                StatePart::Max => Part::Value(values().max().unwrap()),
                StatePart::Numeric(_) => unreachable!("the model has no numerics"),
                StatePart::First => self.end(*part, timed().min().unwrap()),
                StatePart::Last => self.end(*part, timed().max().unwrap()),
                StatePart::FirstTime => Part::End(there().map(time_of).min().unwrap(), None),
                StatePart::LastTime => Part::End(there().map(time_of).max().unwrap(), None),
                StatePart::Sketch(SketchKind::Percentiles) => {
                    let sketches = bytes().map(|bytes| Percentiles::from_bytes(bytes).unwrap());
                    Part::Weight(sketches.flat_map(|mut one| one.centroids()).map(|c| c.1).sum())
                }
                StatePart::Sketch(SketchKind::Distinct) => {
                    let mut all = Distinct::new();
                    bytes().for_each(|bytes| all.merge(&Distinct::from_bytes(bytes).unwrap()));
                    Part::Estimate(all.estimate())
                }
            }
        });
        let (first, last) = (column(0).map(time_of).min(), column(1).map(time_of).max());
        (first.unwrap(), last.unwrap(), rows, parts.collect())
    }
}

fn time_of(array: &ArrayRef) -> i64 {
    array.as_primitive::<TimestampNanosecondType>().value(0)
}

/// Panics with the first state that differs.
pub(crate) fn assert_same(found: &Answer, expected: &Answer, what: &str) {
    for key in expected.keys().chain(found.keys()) {
        assert_eq!(found.get(key), expected.get(key), "{key:?} of {what}");
    }
}
