//! Collects the runs of each series from batches of groups, and yields their pieces as batches.
//!
//! It holds the runs of one combination of the keys that tell series apart, and of one batch.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, UInt64Array, make_comparator,
    new_null_array,
};
use datafusion::arrow::compute::{cast, filter_record_batch, interleave, partition};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_plan::ExecutionPlan;
use model::time::{DAY_NS, MICROSECOND_NS};
use timelines::calendar::ticks;
use timelines::detours::skip_detours;
use timelines::doubts::{are_one_counter, has_bad_reading};
use timelines::events::{Event, event_column};
use timelines::pieces::{GroupRun, Piece, RowId, pieces, sort_runs};
use timelines::run::Quantity;
use timelines::summary::entries;
use values::moment::is_wide;

use super::exec::SpreadExec;
use crate::gap_fill::value_of;
use crate::run_aggregate::is_same_key;

const BATCH_ROWS: usize = 8_192;
const TIES: &str = "a series has different readings at the same time, of which only the greatest \
    counts: if they come from different sources, name these with series => column";
const MOVES: &str = "a series has several values in a column of GROUP BY, and each step counts for its \
    earlier one: if that column tells series apart, add it to series => (…); if it is a state, \
    declare what names a series with ALTER TABLE … SET (series = '…')";
const TURNS: &str = "several series seem to be one counter, whose gain then counts twice or in part: \
    name only the device with series => column, or with ALTER TABLE … SET (series = '…')";
const BAD_READING: &str = "a counter seems to have a bad reading, or its meter was exchanged: give \
    consumption the most that it can gain in an hour, as in max_rate => 50, and list such readings \
    with consumption_events";

pub(super) struct Spreader {
    node: SpreadExec,
    /// The keys of the batches that runs and pieces refer to, from the one with `first_batch` on.
    keys: Vec<Vec<ArrayRef>>,
    first_batch: usize,
    /// The series keys of the last row, and the batch in which they begin.
    open_keys: Option<(Vec<ArrayRef>, usize)>,
    /// For each measure, the runs of each series with these keys.
    open: Vec<BTreeMap<Box<[u8]>, Vec<GroupRun>>>,
    /// Complete series and their pieces, each with its measure.
    complete: VecDeque<(usize, Vec<GroupRun>)>,
    pieces: VecDeque<(usize, Piece)>,
    events: VecDeque<(usize, Event)>,
    /// The groups whose windows a view has removed. Each gives only the pieces from a time on.
    edges: BTreeMap<RowId, i64>,
    runs_count: usize,
    memory: MemoryReservation,
}

impl Spreader {
    pub(super) fn new(node: SpreadExec, memory: MemoryReservation) -> Self {
        Self {
            open: vec![BTreeMap::new(); node.measures.len()],
            node,
            keys: Vec::new(),
            first_batch: 0,
            open_keys: None,
            complete: VecDeque::new(),
            pieces: VecDeque::new(),
            events: VecDeque::new(),
            edges: BTreeMap::new(),
            runs_count: 0,
            memory,
        }
    }

    /// Takes the summaries of some groups, and returns the rest of their rows. No piece may be left.
    pub(super) fn add(&mut self, groups: &RecordBatch) -> Result<RecordBatch> {
        if let Some((_, needed)) = self.open_keys {
            self.keys.drain(..needed - self.first_batch);
            self.first_batch = needed;
            self.edges = self.edges.split_off(&(needed, 0));
        }
        let (columns, batch) = (groups.columns(), self.first_batch + self.keys.len());
        self.keys.push(columns[..self.node.keys_count].to_vec());
        let series_keys = &columns[..self.node.series_keys_count];
        let stretches = match series_keys {
            [] => std::iter::once(0..groups.num_rows()).collect(),
            _ => partition(series_keys)?.ranges(),
        };
        for rows in stretches {
            let keys = Vec::from_iter(series_keys.iter().map(|key| key.slice(rows.start, 1)));
            match &self.open_keys {
                Some((open, _)) if rows.start == 0 && is_same_key(open, &keys)? => {}
                _ => {
                    self.complete_open_series();
                    self.open_keys = Some((keys, batch));
                }
            }
            self.add_runs(columns, batch, rows)?;
        }
        self.reserve()?;
        let (schema, mut kept) = (self.node.schema(), columns[..=self.node.time].to_vec());
        let of_pieces = schema.fields()[kept.len()..].iter();
        kept.extend(of_pieces.map(|field| new_null_array(field.data_type(), groups.num_rows())));
        let kept = RecordBatch::try_new(schema, kept)?;
        if self.edges.is_empty() {
            return Ok(kept);
        }
        let stays = (0..kept.num_rows()).map(|row| Some(!self.edges.contains_key(&(batch, row))));
        Ok(filter_record_batch(&kept, &stays.collect::<BooleanArray>())?)
    }

    fn add_runs(&mut self, columns: &[ArrayRef], batch: usize, rows: Range<usize>) -> Result<()> {
        let (times, mut has_ties) = (&columns[self.node.time], false);
        let tick = match times.data_type() {
            DataType::Date32 => DAY_NS,
            form if is_wide(form) => MICROSECOND_NS,
            _ => 1,
        };
        for (summaries, open) in columns[self.node.time + 1..].iter().zip(&mut self.open) {
            let summaries = summaries.as_binary::<i64>();
            for row in rows.clone().filter(|row| summaries.is_valid(*row)) {
                let (group, is_outside) = ((batch, row), times.is_null(row));
                for entry in entries(summaries.value(row)) {
                    let entry = entry?;
                    has_ties |= entry.has_ties && !is_outside;
                    self.edges
                        .extend(entry.removed_before.map(|cut| (group, cut.div_euclid(tick))));
                    let runs = entry.runs().map(|run| GroupRun { run, group, is_outside });
                    self.runs_count += runs.len();
                    match open.get_mut(entry.series) {
                        Some(known) => known.extend(runs),
                        None => drop(open.insert(entry.series.into(), runs.collect())),
                    }
                }
            }
        }
        if has_ties {
            self.node.notices.add_late(TIES.to_owned());
        }
        Ok(())
    }

    fn complete_open_series(&mut self) {
        for (measure, open) in self.open.iter_mut().enumerate() {
            let is_counter =
                matches!(self.node.measures[measure].0.quantity, Quantity::Gain { .. });
            if self.node.reports.warns_of_turns && is_counter && are_one_counter(open.values()) {
                self.node.notices.add_late(TURNS.to_owned());
            }
            self.complete.extend(std::mem::take(open).into_values().map(|runs| (measure, runs)));
        }
    }

    fn reserve(&self) -> Result<()> {
        let pieces_bytes = self.pieces.capacity() * size_of::<(usize, Piece)>();
        let events_bytes = self.events.capacity() * size_of::<(usize, Event)>();
        let runs_bytes = self.runs_count * size_of::<GroupRun>();
        self.memory.try_resize(runs_bytes + pieces_bytes + events_bytes)
    }

    /// Notes that no more groups come, and returns the next pieces.
    pub(super) fn finish(&mut self) -> Result<Option<RecordBatch>> {
        self.complete_open_series();
        self.next_pieces()
    }

    /// Returns pieces or events of the series that are complete, if any are left.
    pub(super) fn next_pieces(&mut self) -> Result<Option<RecordBatch>> {
        let ends =
            self.node.measures.iter().map(|(_, until)| {
                Ok(ticks(&value_of(until)?.to_array()?)?.iter().next().flatten())
            });
        let ends = ends.collect::<Result<Vec<_>>>()?;
        while self.pieces.len() < BATCH_ROWS
            && let Some((measure, runs)) = self.complete.pop_front()
        {
            self.spread(measure, runs, ends[measure])?;
        }
        self.reserve()?;
        if !self.events.is_empty() {
            let next = Vec::from_iter(self.events.drain(..BATCH_ROWS.min(self.events.len())));
            return self.batch_of_events(&next).map(Some);
        }
        let next = Vec::from_iter(self.pieces.drain(..BATCH_ROWS.min(self.pieces.len())));
        (!next.is_empty()).then(|| self.batch_of_pieces(&next)).transpose()
    }

    /// Makes the pieces and the events of one series.
    fn spread(
        &mut self,
        measure: usize,
        mut runs: Vec<GroupRun>,
        until: Option<i64>,
    ) -> Result<()> {
        let (rule, reports) = (self.node.measures[measure].0, self.node.reports);
        self.runs_count -= runs.len();
        if reports.warns_of_moves && self.moves(&runs)? {
            self.node.notices.add_late(MOVES.to_owned());
        }
        sort_runs(&mut runs);
        if has_bad_reading(&runs, &rule) {
            self.node.notices.add_late(BAD_READING.to_owned());
        }
        let removed = runs
            .iter()
            .filter(|one| self.edges.contains_key(&one.group))
            .map(|one| one.run.last.time)
            .max();
        let mut events = skip_detours(&mut runs, rule);
        events.retain(|event| !self.edges.contains_key(&event.group));
        if reports.lists_events {
            self.events.extend(events.into_iter().map(|event| (measure, event)));
        }
        let mut found = pieces(runs, rule, until, &mut self.node.calendar)?;
        found.retain(|piece| {
            self.edges
                .get(&piece.group)
                .is_none_or(|cut| Some(piece.time) > removed && piece.time >= *cut)
        });
        self.pieces.extend(found.into_iter().map(|piece| (measure, piece)));
        Ok(())
    }

    /// Returns whether the runs of a series differ in a key.
    fn moves(&self, runs: &[GroupRun]) -> Result<bool> {
        let Some(&GroupRun { group: (batch, row), .. }) = runs.first() else { return Ok(false) };
        let key = |batch: usize, at: usize| &self.keys[batch - self.first_batch][at];
        for at in self.node.series_keys_count..self.node.keys_count {
            for same in runs.chunk_by(|one, next| one.group.0 == next.group.0) {
                let order =
                    make_comparator(key(batch, at), key(same[0].group.0, at), Default::default())?;
                if same.iter().any(|one| order(row, one.group.1).is_ne()) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn batch_of_pieces(&self, measured: &[(usize, Piece)]) -> Result<RecordBatch> {
        let (schema, pieces) = (self.node.schema(), || measured.iter().map(|(_, piece)| piece));
        let place = |(measure, piece): &(usize, Piece)| Place {
            measure: *measure,
            group: piece.group,
            time: piece.time,
        };
        let mut columns = self.columns_of(&Vec::from_iter(measured.iter().map(place)))?;
        let events = new_null_array(schema.field(columns.len() + 2).data_type(), measured.len());
        columns.push(Arc::new(Float64Array::from_iter_values(pieces().map(|one| one.amount))));
        columns.push(Arc::new(Float64Array::from_iter_values(pieces().map(|one| one.covered))));
        columns.push(events);
        Ok(RecordBatch::try_new(schema, columns)?)
    }

    fn batch_of_events(&self, measured: &[(usize, Event)]) -> Result<RecordBatch> {
        let (schema, events) =
            (self.node.schema(), Vec::from_iter(measured.iter().map(|(_, event)| *event)));
        let place = |(measure, event): &(usize, Event)| Place {
            measure: *measure,
            group: event.group,
            time: event.reading.time,
        };
        let mut columns = self.columns_of(&Vec::from_iter(measured.iter().map(place)))?;
        let nulls = new_null_array(&DataType::Float64, events.len());
        let events = event_column(&events, schema.field(self.node.time).data_type())?;
        columns.extend([Arc::clone(&nulls), nulls, events]);
        Ok(RecordBatch::try_new(schema, columns)?)
    }

    /// Returns the columns that pieces and events share, up to that of the measure.
    fn columns_of(&self, places: &[Place]) -> Result<Vec<ArrayRef>> {
        let (schema, mut columns) = (self.node.schema(), Vec::new());
        let groups =
            Vec::from_iter(places.iter().map(|one| (one.group.0 - self.first_batch, one.group.1)));
        for at in 0..self.node.keys_count {
            let keys = Vec::from_iter(self.keys.iter().map(|batch| batch[at].as_ref()));
            columns.push(interleave(&keys, &groups)?);
        }
        let aggregates = schema.fields()[self.node.keys_count..self.node.time].iter();
        columns.extend(aggregates.map(|field| new_null_array(field.data_type(), groups.len())));
        let times = Int64Array::from_iter_values(places.iter().map(|one| one.time));
        let measures = UInt64Array::from_iter_values(places.iter().map(|one| one.measure as u64));
        columns.push(cast(&times, schema.field(self.node.time).data_type())?);
        columns.push(Arc::new(measures));
        Ok(columns)
    }
}

/// Where a piece or an event belongs.
struct Place {
    measure: usize,
    group: RowId,
    time: i64,
}
