//! A scan that yields window states instead of rows, and the choice between the two.

use std::sync::Arc;

use cluster::{Scan, ScanColumn, StatePart, StateRequest, StateShare};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::{Result, Statistics};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use expressions::functions::first_read;
use meta::States;
use model::schema::time_type;
use model::time::{DAY_NS, SECOND_NS};
use model::windows::WindowSet;
use model::{ColumnId, TableId, TimeRange, ValueType};

use crate::scan::{Origin, TskvScanExec, ordering, partition, properties};
use crate::window_states::grain::{Grain, gcd};
use crate::window_states::history::History;

/// The times, 1987 to 2100, for whose time zones the step of a window set must do. Older offsets are too odd.
const WINDOW_SET_TIMES: TimeRange = TimeRange { min: 6_209 * DAY_NS, max: 47_482 * DAY_NS };
/// A window set of shorter steps would be as large as the rows.
const WINDOW_SET_STEP_MIN_NS: i64 = SECOND_NS;

/// A part of the states of a field.
pub(crate) type FieldPart = (ColumnId, ValueType, StatePart);

/// The columns that every state has, between its tags and its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateColumn {
    /// It goes by the name `time`.
    FirstTime,
    LastTime,
    Rows,
}

impl StateColumn {
    pub(crate) const COUNT: usize = 3;
}

/// The states that the aggregation above a scan could take instead of rows.
#[derive(Clone, Debug)]
pub(crate) struct StateQuery {
    pub(crate) grain: Grain,
    /// Whether it groups by windows of time, so that history adds groups instead of changing their numbers.
    pub(crate) has_windows: bool,
    pub(crate) parts: Vec<FieldPart>,
    /// See [`StateRequest::breaks_ties`].
    pub(crate) breaks_ties: bool,
}

impl StateQuery {
    /// Returns whether it has parts that storage folds from rows, and only for its own node.
    fn has_numerics(&self) -> bool {
        self.parts.iter().any(|(.., part)| matches!(part, StatePart::Numeric(_)))
    }
}

/// What a scan knows about the use of states.
#[derive(Clone, Debug)]
pub(crate) struct StateUse {
    /// Whether the database lets stored states stand for rows that are there.
    pub(crate) is_on: bool,
    /// The times of the query's filters, whatever the TTL.
    pub(crate) asked: TimeRange,
    /// The times of the buckets that are read.
    pub(crate) bucket_times: TimeRange,
    /// The first time of each of them.
    pub(crate) bucket_starts: Vec<i64>,
    /// The table's tags, in order.
    pub(crate) tags: Vec<String>,
    /// The tags that make a key together with the time; `None` for a table without a key.
    pub(crate) key_tags: Option<Vec<ColumnId>>,
    pub(crate) history: Option<History>,
    pub(crate) query: Option<Arc<StateQuery>>,
    /// Present if states are read.
    pub(crate) reading: Option<StateReading>,
}

/// The states that a scan yields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateReading {
    pub(crate) step_ns: Option<i64>,
    /// About how many rows stored states stand for.
    pub(crate) rows: usize,
    /// How many of its scans are of times past the TTL or of downsampled buckets.
    pub(crate) history: usize,
}

impl Default for StateUse {
    fn default() -> Self {
        Self {
            is_on: false,
            asked: TimeRange::EMPTY,
            bucket_times: TimeRange::EMPTY,
            bucket_starts: Vec::new(),
            tags: Vec::new(),
            key_tags: None,
            history: None,
            query: None,
            reading: None,
        }
    }
}

impl TskvScanExec {
    pub(crate) fn with_state_use(self, states: StateUse) -> Self {
        Self { states, ..self }
    }

    pub(crate) fn state_use(&self) -> &StateUse {
        &self.states
    }

    /// Returns whether it yields states.
    pub(crate) fn is_of_states(&self) -> bool {
        self.states.reading.is_some()
    }

    /// Returns the first tags of the table, if states come in their order, then by time, and all states with the same
    /// values of them are of one series in one partition.
    pub(crate) fn tags_that_tell_states_apart(&self) -> Option<&[String]> {
        self.states
            .reading
            .filter(|reading| reading.history == 0 && self.origin == Origin::Vnode)?;
        self.identifying_tags().filter(|_| self.partitions.iter().flatten().all(Scan::is_ordered))
    }

    /// Returns the first tags of the table, if rows come in several partitions, and
    /// those with the same values of these tags in one.
    pub(crate) fn separating_tags(&self) -> Option<&[String]> {
        (self.partitions.len() > 1 && !self.is_of_states()).then(|| self.identifying_tags())?
    }

    fn identifying_tags(&self) -> Option<&[String]> {
        let scans = || self.partitions.iter().flatten();
        let is_unique =
            |scan: &Scan| matches!(scan, Scan::Here(scan) if scan.first_tag_is_unique());
        let tags = self.states.tags.as_slice();
        match self.origin {
            Origin::Vnode if scans().all(is_unique) => tags.get(..1),
            Origin::Vnode | Origin::Bucket => Some(tags),
            Origin::Other => None,
        }
    }

    pub(crate) fn can_yield_states(&self) -> bool {
        self.limit.is_none()
            && !self.last_rows
            && !self.request.tests_fields()
            && !self.is_of_states()
    }

    /// Returns whether an aggregation by some keys may have to take the first of its rows with one time.
    /// Stored states and statistics do not keep that row.
    pub(crate) fn must_break_ties(
        &self,
        aggregate: &AggregateExec,
        keys: &[Arc<dyn PhysicalExpr>],
    ) -> bool {
        let grouped = keys.iter().filter_map(|key| {
            let column = key.downcast_ref::<Column>()?;
            self.request.columns.get(column.index())
        });
        let is_fixed = |tag: &ColumnId| {
            grouped.clone().any(|column| *column == ScanColumn::Tag(*tag))
                || self
                    .request
                    .filter
                    .terms
                    .iter()
                    .any(|(id, values)| id == tag && values.len() == 1)
        };
        let first_read = first_read();
        aggregate.aggr_expr().iter().any(|function| *function.fun() == *first_read)
            && !self.states.key_tags.as_ref().is_some_and(|tags| tags.iter().all(is_fixed))
    }

    /// Returns whether it has opened downsampled times, which only states can read.
    pub(crate) fn reads_history(&self) -> bool {
        self.states.history.as_ref().is_some_and(|history| history.is_open)
    }

    /// Returns the times that the filters name, if downsampled ones are among them.
    pub fn times_with_history(&self) -> Option<TimeRange> {
        self.states.history.as_ref().map(|_| self.states.asked)
    }

    /// Returns the scan of states if these spare half of the rows or there is history to read; else the scan of rows.
    pub(crate) fn for_states(mut self, query: Arc<StateQuery>) -> Result<Self> {
        self.states.query = Some(Arc::clone(&query));
        let is_here = self.partitions.iter().flatten().all(|scan| matches!(scan, Scan::Here(_)));
        if query.has_numerics() && (self.states.history.is_some() || !is_here) {
            return Ok(self);
        }
        let history =
            self.states.history.as_ref().filter(|history| history.is_open && query.has_windows);
        let times = self.states.bucket_times.intersect(&self.request.times);
        let times = history.map_or(times, |history| times.hull(&history.times()));
        let step_ns = query.grain.step_within(times);
        // Of expired rows, only states are left.
        let breaks_ties = query.breaks_ties && history.is_none();
        let request = StateRequest { step_ns, parts: query.parts.clone(), breaks_ties };
        let need =
            step_ns.map(|step_ns| States::Set(self.request.table, self.set_for(&query, step_ns)));
        let mut scans =
            history.zip(need).map(|(history, need)| history.take_for(&need)).unwrap_or_default();
        let history = scans.len();
        if history == 0 && !self.states.is_on {
            return Ok(self);
        }
        // History has the late rows of hidden chunks too.
        let is_needed = |scan: &Scan| history == 0 || !matches!(scan, Scan::Sifted(_));
        let all = scans.iter().chain(self.partitions.iter().flatten().filter(|one| is_needed(one)));
        let shares: Option<Vec<StateShare>> = all.map(|scan| scan.state_share(&request)).collect();
        let Some(shares) = shares else { return Ok(self) };
        let rows: usize = shares.iter().map(|share| share.in_states).sum();
        let rows_all: usize = shares.iter().map(|share| share.rows).sum();
        if history == 0 && (rows == 0 || rows * 2 < rows_all) {
            return Ok(self);
        }
        scans.extend(std::mem::take(&mut self.partitions).into_iter().flatten().filter(is_needed));
        let states = states_about(&scans, step_ns, times).min(rows_all.max(rows));
        self.partitions =
            partition(scans.into_iter().map(|scan| scan.only_states(&request)).collect());
        self.schema = self.state_schema(&query.parts);
        let time = self.time_name().unwrap_or("time");
        let orderings = ordering(&self.schema, &self.partitions, &self.states.tags, time)?;
        self.properties = properties(&self.schema, self.partitions.len(), orderings);
        let statistics = Statistics::new_unknown(&self.schema);
        self.statistics = Arc::new(statistics.with_num_rows(Precision::Inexact(states)));
        self.states.reading = Some(StateReading { step_ns, rows, history });
        Ok(self)
    }

    /// Returns the window set that would answer the aggregation above, if that is by windows of time.
    pub(crate) fn window_set(&self) -> Option<(TableId, WindowSet)> {
        let query = self.states.query.as_ref();
        let query = query
            .filter(|query| query.has_windows && !query.has_numerics() && !query.breaks_ties)?;
        let step_ns = gcd(query.grain.step_within(WINDOW_SET_TIMES)?, DAY_NS);
        (step_ns >= WINDOW_SET_STEP_MIN_NS)
            .then(|| (self.request.table, self.set_for(query, step_ns)))
    }

    fn set_for(&self, query: &StateQuery, step_ns: i64) -> WindowSet {
        let filter = &self.request.filter;
        let read = self.request.columns.iter().filter_map(|column| match column {
            ScanColumn::Tag(id) => Some(*id),
            ScanColumn::Time | ScanColumn::Field(..) => None,
        });
        let tested =
            filter.terms.iter().map(|term| term.0).chain(filter.tests.iter().map(|test| test.0));
        let mut set = WindowSet {
            step_ns,
            tags: read.chain(tested).collect(),
            fields: Vec::new(),
            sketches: Vec::new(),
        };
        set.tags.sort_unstable();
        set.tags.dedup();
        for (id, value_type, part) in &query.parts {
            set.fields.push((*id, *value_type));
            if let StatePart::Sketch(kind) = part {
                set.sketches.push((*id, *kind));
            }
        }
        set.fields.sort_unstable_by_key(|(id, _)| *id);
        set.fields.dedup();
        set.sketches.sort_unstable_by_key(|(id, kind)| (*id, *kind as u8));
        set
    }

    /// Returns the schema of its states, with times in the zone of its rows.
    fn state_schema(&self, parts: &[FieldPart]) -> SchemaRef {
        let columns = || self.request.columns.iter().zip(self.schema.fields());
        let time = columns().find(|(column, _)| **column == ScanColumn::Time);
        let time = time.map_or_else(time_type, |(_, field)| field.data_type().clone());
        let tags = columns().filter(|(column, _)| matches!(column, ScanColumn::Tag(_)));
        let mut fields: Vec<Field> = tags.map(|(_, field)| field.as_ref().clone()).collect();
        fields.push(Field::new(self.time_name().unwrap_or("time"), time.clone(), false));
        fields.push(Field::new("max(time)", time.clone(), false));
        fields.push(Field::new("count(*)", DataType::Int64, false));
        for (id, value_type, part) in parts {
            let field =
                columns().find(|(column, _)| **column == ScanColumn::Field(*id, *value_type));
            let name = format!("{part:?}({})", field.map_or("", |(_, field)| field.name()));
            let data_type = match part.data_type(*value_type) {
                Some(DataType::Timestamp(..)) => time.clone(),
                other => other.unwrap_or(DataType::Null),
            };
            fields.push(Field::new(name, data_type, true));
        }
        Arc::new(Schema::new(fields))
    }
}

/// Returns about how many states scans yield, if their series have rows at all times.
fn states_about(scans: &[Scan], step_ns: Option<i64>, times: TimeRange) -> usize {
    let series = scans.iter().map(|scan| scan.counts().series);
    let windows =
        step_ns.map_or(0, |step_ns| times.max.abs_diff(times.min) / step_ns.unsigned_abs());
    let windows = usize::try_from(windows).unwrap_or(usize::MAX);
    windows.saturating_mul(series.clone().max().unwrap_or(0)).saturating_add(series.sum())
}
