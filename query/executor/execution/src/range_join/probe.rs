//! Looks up one partition of the right side in the index, a batch of pairs at a time.
//!
//! Rows leave in the order of the right side. The partition that ends last adds those rows of the
//! left side that the kind of join gives on their own.

use std::iter::from_fn;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, UInt32Array, new_null_array};
use datafusion::arrow::compute::{filter, take};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::JoinType::{
    Full, Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi,
};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{JoinSide, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::joins::utils::ColumnIndex;
use datafusion::physical_plan::metrics::Count;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt, future};
use values::token;

use super::condition::{RangeJoin, Ranges};
use super::index::RangeIndex;

#[derive(Clone)]
pub(super) struct Probe {
    pub(super) join: Arc<RangeJoin>,
    pub(super) index: Arc<RangeIndex>,
    pub(super) schema: SchemaRef,
    pub(super) batch_rows: usize,
    /// Counts the pairs that the index gives.
    pub(super) pair_count: Count,
}

/// How far a batch of the right side has been joined.
struct Cursor {
    batch: RecordBatch,
    ranges: Ranges,
    /// The remaining runs whose key the index has, the next one last.
    runs: Vec<Run>,
    /// The remaining entries of a row whose pairs did not fit into one batch.
    rest: Option<Range<usize>>,
    /// The rows before this one have all their pairs.
    row: usize,
    matched: Vec<bool>,
}

/// Adjacent rows with one key, and its entries.
struct Run {
    rows: Range<usize>,
    entries: Range<usize>,
}

/// The rows of both sides that make up each row of a result.
struct Pairs {
    left: UInt32Array,
    right: UInt32Array,
}

impl Probe {
    pub(super) fn run(
        self,
        right: SendableRecordBatchStream,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        let keeps_right = matches!(self.join.kind, Right | Full | RightAnti | RightMark);
        if self.index.rows.num_rows() == 0 && !keeps_right {
            return stream::empty().boxed();
        }
        let probe = self.clone();
        let joined = right.map(move |batch| {
            let (mut cursor, probe) = (probe.begin(batch?)?, probe.clone());
            Result::<_>::Ok(stream::iter(from_fn(move || probe.step(&mut cursor).transpose())))
        });
        let rest = stream::once(future::lazy(|_| stream::iter(self.finish()))).flatten();
        let all = joined.try_flatten().chain(rest);
        all.try_filter(|batch| future::ready(batch.num_rows() > 0)).boxed()
    }

    fn begin(&self, batch: RecordBatch) -> Result<Cursor> {
        let keys = self.join.right.keys(&batch)?;
        let run = |(key, rows)| Some(Run { rows, entries: self.index.of_key(key)? });
        let mut runs: Vec<Run> = keys.runs().filter_map(run).collect();
        runs.reverse();
        let (ranges, matched) = (self.join.right.ranges(&batch), vec![false; batch.num_rows()]);
        Ok(Cursor { batch, ranges, runs, rest: None, row: 0, matched })
    }

    /// Returns the result of the next pairs of a batch; `None` after the last.
    fn step(&self, cursor: &mut Cursor) -> Result<Option<RecordBatch>> {
        let (join, first_row) = (&*self.join, cursor.row);
        if first_row == cursor.batch.num_rows() {
            return Ok(None);
        }
        token::check()?;
        let is_decided = self.index.fidelity.decides(cursor.ranges.fidelity);
        let terms = if is_decided { &join.other_terms } else { &join.terms };
        let is_of_right = matches!(join.kind, RightSemi | RightAnti | RightMark);
        let one_is_enough = is_of_right && terms.is_empty();
        let mut pairs = cursor.search(&self.index, self.batch_rows, one_is_enough);
        self.pair_count.add(pairs.left.len());
        for term in terms {
            if pairs.left.is_empty() {
                break;
            }
            let (schema, columns) = (join.filter.schema(), join.filter.column_indices());
            let tested = self.paired(&pairs, &cursor.batch, schema, columns)?;
            let passes = term.evaluate(&tested)?.into_array(tested.num_rows())?;
            pairs = pairs.filtered(as_boolean_array(&passes)?)?;
        }
        if self.gives_left_rows() {
            let flags = pairs.left.values().iter().map(|row| &self.index.matched[*row as usize]);
            // Writing each time would make the threads fight for the cache line.
            flags.filter(|flag| !flag.load(Relaxed)).for_each(|flag| flag.store(true, Relaxed));
        }
        pairs.right.values().iter().for_each(|row| cursor.matched[*row as usize] = true);
        let (ended, is_matched) = (first_row..cursor.row, |row: usize| cursor.matched[row]);
        let pairs = match join.kind {
            Inner | Left => pairs,
            Right | Full => pairs.with_lone_rows(ended.filter(|row| !is_matched(*row))),
            RightSemi | RightAnti | RightMark => {
                return self.alone(JoinSide::Right, &cursor.batch, ended, is_matched).map(Some);
            }
            LeftSemi | LeftAnti | LeftMark => {
                return Ok(Some(RecordBatch::new_empty(Arc::clone(&self.schema))));
            }
        };
        self.paired(&pairs, &cursor.batch, &self.schema, &join.columns).map(Some)
    }

    fn gives_left_rows(&self) -> bool {
        matches!(self.join.kind, Left | Full | LeftSemi | LeftAnti | LeftMark)
    }

    fn finish(self) -> impl Iterator<Item = Result<RecordBatch>> {
        let is_last = self.index.probe_count.fetch_sub(1, AcqRel) == 1;
        let count = if is_last && self.gives_left_rows() { self.index.rows.num_rows() } else { 0 };
        (0..count).step_by(self.batch_rows).map(move |first| {
            let rows = first..count.min(first + self.batch_rows);
            let is_matched = |row: usize| self.index.matched[row].load(Relaxed);
            self.alone(JoinSide::Left, &self.index.rows, rows, is_matched)
        })
    }

    fn paired(
        &self,
        pairs: &Pairs,
        right: &RecordBatch,
        schema: &SchemaRef,
        columns: &[ColumnIndex],
    ) -> Result<RecordBatch> {
        let (left, row_count) = (&self.index.rows, pairs.left.len());
        let columns = columns.iter().map(|column| match column.side {
            JoinSide::Left if left.num_rows() == 0 => {
                Ok(new_null_array(left.column(column.index).data_type(), row_count))
            }
            JoinSide::Left => take(left.column(column.index), &pairs.left, None),
            _ => take(right.column(column.index), &pairs.right, None),
        });
        batch_of(schema, columns.collect::<Result<_, _>>()?, row_count)
    }

    /// Returns those of some rows of a side that the join gives without a partner's columns.
    fn alone(
        &self,
        side: JoinSide,
        batch: &RecordBatch,
        rows: Range<usize>,
        is_matched: impl Fn(usize) -> bool,
    ) -> Result<RecordBatch> {
        let given = rows.clone().filter(|row| match self.join.kind {
            LeftMark | RightMark => true,
            LeftSemi | RightSemi => is_matched(*row),
            _ => !is_matched(*row),
        });
        let given = UInt32Array::from(given.map(|row| row as u32).collect::<Vec<_>>());
        let marks = || BooleanArray::from(rows.clone().map(&is_matched).collect::<Vec<_>>());
        let columns = self.join.columns.iter().zip(self.schema.fields());
        let columns = columns.map(|(column, field)| match column.side {
            own if own == side => take(batch.column(column.index), &given, None),
            JoinSide::None => Ok(Arc::new(marks()) as ArrayRef),
            _ => Ok(new_null_array(field.data_type(), given.len())),
        });
        batch_of(&self.schema, columns.collect::<Result<_, _>>()?, given.len())
    }
}

impl Cursor {
    /// Finds the next pairs whose ranges overlap.
    fn search(&mut self, index: &RangeIndex, count_max: usize, one_is_enough: bool) -> Pairs {
        let (mut left, mut right, mut first) = (Vec::new(), Vec::new(), 0);
        while let Some(Run { rows, entries }) = self.runs.last() {
            for row in rows.start.max(self.row)..rows.end {
                let (start, end) = (self.ranges.starts[row], self.ranges.ends[row]);
                first = index.first(entries, start, first);
                let mut rest = self.rest.take().unwrap_or(first..entries.end);
                while let Some(partner) = index.next(&mut rest, start, end) {
                    left.push(partner);
                    right.push(row as u32);
                    if one_is_enough {
                        break;
                    }
                    if left.len() == count_max {
                        (self.row, self.rest) = (row, Some(rest));
                        return Pairs { left: left.into(), right: right.into() };
                    }
                }
            }
            self.runs.pop();
        }
        self.row = self.batch.num_rows();
        Pairs { left: left.into(), right: right.into() }
    }
}

impl Pairs {
    fn filtered(&self, passes: &BooleanArray) -> Result<Self> {
        let (left, right) = (filter(&self.left, passes)?, filter(&self.right, passes)?);
        Ok(Self { left: left.as_primitive().clone(), right: right.as_primitive().clone() })
    }

    /// Adds rows of the right side that have no partner, each at its place in the order.
    fn with_lone_rows(&self, rows: impl Iterator<Item = usize>) -> Self {
        let pairs = self.left.iter().zip(self.right.values().iter().copied());
        let mut all: Vec<_> = pairs.chain(rows.map(|row| (None, row as u32))).collect();
        all.sort_by_key(|(_, right)| *right);
        let (left, right): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        Self { left: left.into(), right: right.into() }
    }
}

fn batch_of(schema: &SchemaRef, columns: Vec<ArrayRef>, row_count: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(row_count));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}
