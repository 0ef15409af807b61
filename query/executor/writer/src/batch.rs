//! Many rows for one row of VALUES: a column of values for each of its parameters.
//!
//! A batch comes from pipelined Executes, of which each row is a statement, or from the literals of
//! one long statement. Its INSERT is bound as that of a single row.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::compute::{cast, take};
use datafusion::common::ScalarValue;
use model::TableId;
use model::points::array_bytes;
use model::sqlstate::DATA_EXCEPTION;
use model::time::MICROSECOND_NS;
use parking_lot::{Mutex, MutexGuard};
use values::error::{Error, Result};

use crate::{Clock, indices};

/// The values of the parameters of an INSERT, for many rows.
#[derive(Debug)]
pub struct Batch {
    columns: Vec<BatchColumn>,
    rows_count: usize,
    are_statements: bool,
    trace: Mutex<BatchTrace>,
}

/// The values of one parameter.
#[derive(Debug)]
pub struct BatchColumn {
    pub values: ArrayRef,
    /// Whether they are the digits of number literals.
    pub are_numbers: bool,
}

/// The notes that the run of a batch leaves for its caller.
#[derive(Debug, Default)]
pub struct BatchTrace {
    /// The positions of the rows that wrote nothing, once the run has ended well.
    pub skipped: Option<Vec<usize>>,
    /// The numbers that it has taken from sequences, in their order.
    pub numbers: Vec<(TableId, Vec<i64>)>,
    /// The latest `now()` that a row was given.
    pub last_now_ns: Option<i64>,
}

/// A batch that a bound INSERT has admitted.
#[derive(Clone, Copy)]
pub struct BatchRun<'a> {
    pub batch: &'a Batch,
    /// Whether each row has its own `now()`, a microsecond after that of the row before.
    pub has_own_clocks: bool,
}

/// The parameters of an expression over some rows.
#[derive(Clone, Copy)]
pub(crate) enum Parameters<'a> {
    /// All rows have the same.
    Shared(&'a [ScalarValue]),
    /// Each row has those at its position.
    OfEachRow(&'a Batch),
}

/// Gathers the parameters of statements.
pub struct BatchBuilder {
    columns: Vec<Vec<ScalarValue>>,
    rows_count: usize,
}

impl Batch {
    /// Makes the batch of one statement.
    pub fn of_literals(columns: Vec<BatchColumn>, rows_count: usize) -> Self {
        Self::new(columns, rows_count, false)
    }

    fn new(columns: Vec<BatchColumn>, rows_count: usize, are_statements: bool) -> Self {
        Self { columns, rows_count, are_statements, trace: Mutex::default() }
    }

    pub fn rows_count(&self) -> usize {
        self.rows_count
    }

    /// Returns whether each row is a statement.
    pub fn are_statements(&self) -> bool {
        self.are_statements
    }

    /// Returns a batch of its first rows, which has not run.
    #[must_use]
    pub fn head(&self, rows_count: usize) -> Self {
        let head =
            |all: &BatchColumn| BatchColumn { values: all.values.slice(0, rows_count), ..*all };
        Self::new(self.columns.iter().map(head).collect(), rows_count, self.are_statements)
    }

    /// Returns a batch of the rows at some positions.
    pub(crate) fn take(&self, rows: &[usize]) -> Result<Self> {
        let positions = indices(rows.iter().copied());
        let taken = |all: &BatchColumn| {
            Ok(BatchColumn { values: take(&all.values, &positions, None)?, ..*all })
        };
        let columns = self.columns.iter().map(taken).collect::<Result<_>>()?;
        Ok(Self::new(columns, rows.len(), self.are_statements))
    }

    /// Returns a run of it in which all rows have the same `now()`.
    pub fn with_one_clock(&self) -> BatchRun<'_> {
        BatchRun { batch: self, has_own_clocks: false }
    }

    /// Returns about how much memory its values take.
    pub fn bytes(&self) -> usize {
        self.columns.iter().map(|column| array_bytes(&column.values)).sum()
    }

    /// Returns the parameters of one row.
    ///
    /// # Errors
    /// None: they were values before.
    pub fn row(&self, row: usize) -> Result<Vec<ScalarValue>> {
        let value = |column: &BatchColumn| Ok(ScalarValue::try_from_array(&column.values, row)?);
        self.columns.iter().map(value).collect()
    }

    /// Gives its columns the types of some parameters, which differ only in their zones.
    ///
    /// # Errors
    /// A zone that Arrow does not know.
    pub fn move_to_zones(&mut self, params: &[ScalarValue]) -> Result<()> {
        for (column, zoned) in self.columns.iter_mut().zip(params) {
            column.values = cast(&column.values, &zoned.data_type())?;
        }
        Ok(())
    }

    pub fn trace(&self) -> MutexGuard<'_, BatchTrace> {
        self.trace.lock()
    }

    pub(crate) fn column(&self, position: usize) -> &BatchColumn {
        &self.columns[position]
    }
}

impl Parameters<'_> {
    pub(crate) const NONE: Self = Self::Shared(&[]);
}

impl BatchRun<'_> {
    /// Returns the clock of a row, given that of the first.
    pub(crate) fn clock_of(&self, first: &Clock, row: usize) -> Clock {
        let now_ns = self.now_of(first, row);
        Clock { zone: first.zone.clone().with_now(Some(now_ns)), now_ns }
    }

    /// Returns the `now()` of a row.
    pub(crate) fn now_of(&self, first: &Clock, row: usize) -> i64 {
        first.now_in_microseconds() + i64::from(self.has_own_clocks) * row as i64 * MICROSECOND_NS
    }

    /// Notes that its rows may have read their clocks.
    pub(crate) fn note_clocks(&self, first: &Clock) {
        if self.has_own_clocks {
            self.batch.trace().last_now_ns = Some(self.now_of(first, self.batch.rows_count - 1));
        }
    }
}

impl BatchBuilder {
    /// Begins rows of so many parameters.
    pub fn new(parameters_count: usize, rows_max: usize) -> Self {
        let columns = (0..parameters_count).map(|_| Vec::with_capacity(rows_max));
        Self { columns: columns.collect(), rows_count: 0 }
    }

    /// Takes the values out of a row. Returns false if it must run by itself: a value has another type
    /// than those before it, or is a time that stands for infinity.
    pub fn push(&mut self, row: &mut Vec<ScalarValue>) -> bool {
        let fits = |(value, column): (&ScalarValue, &Vec<ScalarValue>)| {
            !matches!(value, ScalarValue::TimestampNanosecond(Some(i64::MIN | i64::MAX), _))
                && column.first().is_none_or(|first| first.data_type() == value.data_type())
        };
        if row.len() != self.columns.len() || !row.iter().zip(&self.columns).all(fits) {
            return false;
        }
        row.drain(..).zip(&mut self.columns).for_each(|(value, column)| column.push(value));
        self.rows_count += 1;
        true
    }

    /// Returns `None` unless it has several rows, of types that make columns.
    pub fn finish(self) -> Option<Batch> {
        let column = |values| {
            let values: Arc<dyn Array> = ScalarValue::iter_to_array(values).ok()?;
            Some(BatchColumn { values, are_numbers: false })
        };
        let columns = (self.rows_count > 1).then_some(self.columns)?.into_iter().map(column);
        Some(Batch::new(columns.collect::<Option<_>>()?, self.rows_count, true))
    }
}

/// Returns the error of rows that must run one by one. No client sees it.
pub fn needs_single_rows() -> Error {
    Error::new(DATA_EXCEPTION, "a row of this batch must run by itself")
}
