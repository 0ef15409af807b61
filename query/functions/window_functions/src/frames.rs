//! The kernel of an aggregate: moves a frame over the rows of each partition.
//!
//! Each row has a *position* that never falls within a partition: its number for ROWS, that of its
//! peers for GROUPS, and its key for RANGE. A frame is then a range of positions. Only the rows
//! from the start of the frame on are held, and none of a frame that starts with the partition.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Int64Type, IntervalMonthDayNano, Schema, TimeUnit,
};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use expressions::functions::moving::{SlidingSummary, Summary};
use expressions::rules::newer_zones::moved;
use expressions::rules::timestamps::is_utc;
use model::time::DAY_NS;
use values::time_zone::Zone;

use crate::boundaries::Boundary;
use crate::kernel::{Kernel, column};

/// How far from zero a NULL key lies: no offset reaches it from a value.
const NULL_DISTANCE: i128 = 1 << 100;

/// The form of an integer key of RANGE. No offset makes it overflow.
pub const WIDE_INTEGER: DataType = DataType::Decimal128(21, 0);

/// An aggregate function: how a value becomes a summary, and a summary the result.
pub(crate) trait FrameAggregate: Send + 'static {
    type Summary: Summary;

    /// Appends the summary of each value; `None` for NULL.
    fn summarize(&self, values: &ArrayRef, into: &mut Vec<Option<Self::Summary>>) -> Result<()>;

    fn results(&self, frames: impl Iterator<Item = Self::Summary>) -> Result<ArrayRef>;
}

/// The ends of a frame, as distances from the position of its row. Both are in the frame.
pub(crate) struct FrameBounds {
    unit: Unit,
    /// `None` for UNBOUNDED PRECEDING.
    start: Option<Distance>,
    end: Distance,
}

enum Distance {
    Fixed(i128),
    /// UNBOUNDED FOLLOWING.
    Endless,
    /// Months or days by the clocks of a zone. A position is `sign` times a timestamp.
    Calendar {
        step: IntervalMonthDayNano,
        zone: Zone,
        sign: i128,
    },
}

enum Unit {
    Rows,
    Peers,
    Key(PhysicalSortExpr),
}

impl FrameBounds {
    /// Returns `None` if an offset is neither an integer nor an interval.
    pub(crate) fn of(call: &dyn WindowExpr, input: &Schema) -> Option<Self> {
        let frame = call.get_window_frame();
        let is_offset = |bound: &WindowFrameBound| {
            *bound != WindowFrameBound::CurrentRow && !bound.is_unbounded()
        };
        let has_offset = is_offset(&frame.start_bound) || is_offset(&frame.end_bound);
        let (unit, key_type) = match (frame.units, call.order_by()) {
            (WindowFrameUnits::Rows, _) => (Unit::Rows, DataType::Int64),
            (WindowFrameUnits::Range, [key]) if has_offset => {
                (Unit::Key(key.clone()), key.expr.data_type(input).ok()?)
            }
            (WindowFrameUnits::Range, _) if has_offset => return None,
            _ => (Unit::Peers, DataType::Int64),
        };
        let descends = call.order_by().first().is_some_and(|key| key.options.descending);
        let distance = |bound| Distance::of(bound, &key_type, if descends { -1 } else { 1 });
        let start = match &frame.start_bound {
            WindowFrameBound::Preceding(offset) if offset.is_null() => None,
            bound => Some(distance(bound)?),
        };
        Some(Self { unit, start, end: distance(&frame.end_bound)? })
    }

    /// Appends the positions of rows, if they are those of a key.
    pub(crate) fn add_keys(&self, batch: &RecordBatch, positions: &mut Vec<i128>) -> Result<()> {
        let Unit::Key(key) = &self.unit else { return Ok(()) };
        let null = if key.options.nulls_first { -NULL_DISTANCE } else { NULL_DISTANCE };
        let sign = if key.options.descending { -1 } else { 1 };
        let keys = column(&key.expr, batch)?;
        if let Some(keys) = keys.as_primitive_opt::<Decimal128Type>() {
            positions.extend(keys.iter().map(|key| key.map_or(null, |key| sign * key)));
            return Ok(());
        }
        let keys = cast(&keys, &DataType::Int64)?;
        let keys = keys.as_primitive::<Int64Type>().iter();
        positions.extend(keys.map(|key| key.map_or(null, |key| sign * i128::from(key))));
        Ok(())
    }

    /// Returns the first and the last position in the frame of a row.
    pub(crate) fn around(&self, position: i128) -> (i128, i128) {
        let first = self.start.as_ref().map_or(i128::MIN, |start| start.added_to(position));
        (first, self.end.added_to(position))
    }

    /// Returns whether a bound lies days or months away in a zone other than UTC.
    pub(crate) fn follows_clocks(&self) -> bool {
        let mut bounds = self.start.iter().chain([&self.end]);
        bounds.any(|one| matches!(one, Distance::Calendar { zone, .. } if !is_utc(zone.arrow())))
    }

    /// Returns whether months lie between the row and a frame, which may then end before it starts.
    pub(crate) fn may_be_inverted(&self) -> bool {
        let has_months = self
            .start
            .iter()
            .chain([&self.end])
            .any(|one| matches!(one, Distance::Calendar { .. }));
        let (first, last) = self.around(0);
        has_months && self.slides() && self.has_end() && (first > 0 || last < 0)
    }

    pub(crate) fn has_end(&self) -> bool {
        !matches!(self.end, Distance::Endless)
    }

    /// Returns whether rows leave the frame.
    pub(crate) fn slides(&self) -> bool {
        self.start.is_some()
    }
}

impl Distance {
    fn of(bound: &WindowFrameBound, key_type: &DataType, sign: i128) -> Option<Self> {
        let (direction, offset) = match bound {
            WindowFrameBound::CurrentRow => return Some(Self::Fixed(0)),
            WindowFrameBound::Preceding(offset) => (-1, offset),
            WindowFrameBound::Following(offset) if offset.is_null() => return Some(Self::Endless),
            WindowFrameBound::Following(offset) => (1, offset),
        };
        let length = match (offset, key_type) {
            (
                ScalarValue::IntervalMonthDayNano(Some(step)),
                DataType::Timestamp(TimeUnit::Nanosecond, zone),
            ) => {
                let zone = zone.as_deref().filter(|zone| !is_utc(zone));
                if step.months != 0 || (step.days != 0 && zone.is_some()) {
                    let step = if direction == sign { *step } else { step.checked_neg()? };
                    let zone = zone.map_or_else(|| Some(Zone::default()), Zone::named)?;
                    return Some(Self::Calendar { step, zone, sign });
                }
                i128::from(step.days) * i128::from(DAY_NS) + i128::from(step.nanoseconds)
            }
            (ScalarValue::Decimal128(Some(offset), ..), _) if *key_type == WIDE_INTEGER => *offset,
            (_, key_type) if !key_type.is_signed_integer() => return None,
            (ScalarValue::UInt64(Some(offset)), _) => (*offset).into(),
            (ScalarValue::Int64(Some(offset)), _) => (*offset).into(),
            (ScalarValue::Int32(Some(offset)), _) => (*offset).into(),
            _ => return None,
        };
        Some(Self::Fixed(direction * length))
    }

    /// Returns the position at this distance from another. From a NULL it leads to the NULLs.
    #[inline]
    fn added_to(&self, position: i128) -> i128 {
        match self {
            Self::Endless => i128::MAX,
            _ if position.abs() == NULL_DISTANCE => position,
            Self::Fixed(length) => position + length,
            Self::Calendar { step, zone, sign } => {
                let beyond = if *step < IntervalMonthDayNano::ZERO { i64::MIN } else { i64::MAX };
                sign * i128::from(moved(zone, (sign * position) as i64, *step).unwrap_or(beyond))
            }
        }
    }
}

pub(crate) struct Frames<A: FrameAggregate> {
    aggregate: A,
    argument: Arc<dyn PhysicalExpr>,
    bounds: FrameBounds,
    positions: Vec<i128>,
    values: Vec<Option<A::Summary>>,
    /// The position of the last row, where rows or peers are counted.
    counted: i128,
    /// Indexes of those rows: the one whose result is next, and the two ends of the frame.
    next: usize,
    start: usize,
    end: usize,
    /// The frame, if rows leave it, and if none do.
    sliding: SlidingSummary<A::Summary>,
    growing: A::Summary,
    results: VecDeque<A::Summary>,
}

impl<A: FrameAggregate> Frames<A> {
    pub(crate) fn new(aggregate: A, argument: Arc<dyn PhysicalExpr>, bounds: FrameBounds) -> Self {
        Self {
            aggregate,
            argument,
            bounds,
            positions: Vec::new(),
            values: Vec::new(),
            counted: 0,
            next: 0,
            start: 0,
            end: 0,
            sliding: SlidingSummary::default(),
            growing: A::Summary::default(),
            results: VecDeque::new(),
        }
    }

    fn add_positions(&mut self, batch: &RecordBatch, marks: &[Boundary]) -> Result<()> {
        if matches!(self.bounds.unit, Unit::Key(_)) {
            return self.bounds.add_keys(batch, &mut self.positions);
        }
        let counts_rows = matches!(self.bounds.unit, Unit::Rows);
        self.positions.extend(marks.iter().map(|mark| {
            self.counted += i128::from(counts_rows || *mark != Boundary::None);
            self.counted
        }));
        Ok(())
    }

    /// Computes results up to the end of the partition. If that is not known yet, it stops at the
    /// first row whose frame may still grow.
    fn advance(&mut self, partition_end: Option<usize>) {
        let positions = &self.positions[..partition_end.unwrap_or(self.positions.len())];
        while let Some(&position) = positions.get(self.next) {
            let last = self.bounds.end.added_to(position);
            while positions.get(self.end).is_some_and(|entering| *entering <= last) {
                match self.values[self.end] {
                    Some(value) if self.bounds.slides() => self.sliding.push(value),
                    Some(value) => self.growing = self.growing.join(value),
                    None => {}
                }
                self.end += 1;
            }
            if self.end == positions.len() && partition_end.is_none() {
                return;
            }
            self.next += 1;
            let Some(first) = self.bounds.start.as_ref().map(|start| start.added_to(position))
            else {
                self.start = self.end;
                self.results.push_back(self.growing);
                continue;
            };
            while self.start < self.end && positions[self.start] < first {
                if self.values[self.start].is_some() {
                    self.sliding.pop();
                }
                self.start += 1;
            }
            self.results.push_back(self.sliding.joined());
        }
    }

    fn end_partition(&mut self, end: usize) {
        self.advance(Some(end));
        (self.start, self.end) = (end, end);
        self.sliding.clear();
        self.growing = A::Summary::default();
    }

    /// Drops the rows that no frame needs, once they are half of all.
    fn drop_passed_rows(&mut self) {
        let passed = self.start.min(self.next);
        if passed * 2 >= self.positions.len() {
            self.positions.drain(..passed);
            self.values.drain(..passed);
            for index in [&mut self.next, &mut self.start, &mut self.end] {
                *index -= passed;
            }
        }
    }
}

impl<A: FrameAggregate> Kernel for Frames<A> {
    fn needs_peers(&self) -> bool {
        matches!(self.bounds.unit, Unit::Peers)
    }

    fn push(&mut self, batch: &RecordBatch, marks: &[Boundary]) -> Result<()> {
        let first = self.positions.len();
        self.add_positions(batch, marks)?;
        self.aggregate.summarize(&column(&self.argument, batch)?, &mut self.values)?;
        for (row, _) in marks.iter().enumerate().filter(|(_, mark)| **mark == Boundary::Partition) {
            self.end_partition(first + row);
        }
        self.advance(None);
        self.drop_passed_rows();
        Ok(())
    }

    fn finish(&mut self) -> Result<()> {
        self.end_partition(self.positions.len());
        Ok(())
    }

    fn ready(&self) -> usize {
        self.results.len()
    }

    fn take(&mut self, rows: usize) -> Result<ArrayRef> {
        self.aggregate.results(self.results.drain(..rows))
    }

    fn size(&self) -> usize {
        self.positions.capacity() * size_of::<(i128, Option<A::Summary>)>()
            + self.results.capacity() * size_of::<A::Summary>()
            + self.sliding.size()
    }
}
