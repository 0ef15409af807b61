//! The rows of a cursor, and its position among them. Its query runs once: the cursor moves
//! backward over the rows that it has kept.

use datafusion::arrow::array::UInt64Array;
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::TryStreamExt;
use model::points::array_bytes;
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use model::{TableId, TableSchema};
use sql::statement::FetchCount;
use values::error::{Error, Result};

/// The most that a cursor keeps without SCROLL.
const UNASKED_BYTES_MAX: usize = 1 << 20;
const INVALID_CURSOR_STATE: &str = "24000";

/// Whether a cursor can move backward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scrolling {
    /// It keeps only its last batch.
    Never,
    /// It can until it has read many rows.
    WhileSmall,
    /// It keeps all rows, within the memory of queries.
    Always,
}

/// The rows that a FETCH has still to return.
#[derive(Clone, Copy, Debug)]
pub enum Remaining {
    /// So many after the position.
    Forward(usize),
    /// So many before it.
    Backward(usize),
}

/// The rows of a cursor.
pub struct CursorRows {
    /// `None` after its end.
    stream: Option<SendableRecordBatchStream>,
    /// The kept batches, each with the number of rows before it.
    batches: Vec<(usize, RecordBatch)>,
    read_count: usize,
    /// The size of the rows that it has read, without their addresses.
    read_bytes: usize,
    /// The positions of the columns that FETCH returns.
    shown: Vec<usize>,
    /// The tables whose `ctid` follows those columns, for WHERE CURRENT OF.
    addressed: Vec<TableId>,
    /// The current row, from 1. It is 0 before the first, and `read_count + 1` after the last.
    position: usize,
    scrolling: Scrolling,
    memory: MemoryReservation,
    has_failed: bool,
}

impl CursorRows {
    /// Starts before the first row.
    pub fn new(
        stream: SendableRecordBatchStream,
        addressed: Vec<TableId>,
        scrolling: Scrolling,
        memory: MemoryReservation,
    ) -> Self {
        Self {
            shown: (0..stream.schema().fields().len() - addressed.len()).collect(),
            addressed,
            stream: Some(stream),
            read_bytes: 0,
            batches: Vec::new(),
            read_count: 0,
            position: 0,
            scrolling,
            memory,
            has_failed: false,
        }
    }

    /// Returns whether the cursor is on a row.
    pub fn is_on_row(&self) -> bool {
        (1..=self.read_count).contains(&self.position)
    }

    /// Returns the columns that FETCH gives of those of its query.
    pub(crate) fn shown_columns(&self, all: &SchemaRef) -> Result<SchemaRef> {
        Ok(all.project(&self.shown)?.into())
    }

    /// Returns the `ctid` of the row of a table that the cursor of this name is on.
    ///
    /// # Errors
    /// 24000.
    pub(crate) fn current_address(
        &self,
        name: &str,
        table: &TableSchema,
    ) -> Result<Option<String>> {
        let refused =
            |reason: &str| Error::new(INVALID_CURSOR_STATE, format!("cursor \"{name}\" {reason}"));
        let mut columns = (0..self.addressed.len()).filter(|at| self.addressed[*at] == table.id);
        let (Some(column), None) = (columns.next(), columns.next()) else {
            let reason = format!("is not a simply updatable scan of table \"{}\"", table.name);
            return Err(
                refused(&reason).hint("declare it FOR UPDATE OF that table, without WITH HOLD")
            );
        };
        if !self.is_on_row() {
            return Err(refused("is not positioned on a row"));
        }
        let (batch, offset) = self.place_of(self.position);
        let address = ScalarValue::try_from_array(batch.column(self.shown.len() + column), offset)?;
        Ok(address.try_as_str().flatten().map(str::to_owned))
    }

    /// Moves next to the first row of a FETCH, and returns what is to be read from there.
    ///
    /// # Errors
    /// 55000 if the cursor cannot move backward; those of its query.
    pub async fn seek(&mut self, count: FetchCount) -> Result<Remaining> {
        use FetchCount::{Absolute, All, Backward, Relative, Rows};
        if self.has_failed {
            return Err(Error::new(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the query of the cursor has failed",
            )
            .hint("close it, and declare it again"));
        }
        let target = match count {
            Rows(0) | Backward(0) | Relative(0) if self.is_on_row() => self.position,
            Backward(0) | Relative(0) => return Ok(Remaining::Forward(0)),
            Rows(count) => return Ok(Remaining::Forward(count)),
            All => return Ok(Remaining::Forward(usize::MAX)),
            Backward(count) => return self.check_scrolls().map(|()| Remaining::Backward(count)),
            Relative(distance) => self.position.saturating_add_signed(distance),
            Absolute(row @ 0..) => row.unsigned_abs(),
            Absolute(from_end) => {
                self.check_scrolls()?;
                self.pass_to(usize::MAX).await?;
                self.position.saturating_add_signed(from_end)
            }
        };
        let before = target.saturating_sub(1);
        if before < self.position {
            self.check_scrolls()?;
            self.position = before;
        }
        self.pass_to(before).await?;
        Ok(Remaining::Forward(target - before))
    }

    /// Returns the next rows of a FETCH, and takes them off `remaining`.
    pub async fn read(&mut self, remaining: &mut Remaining) -> Result<Option<RecordBatch>> {
        let (batch, count) = match remaining {
            Remaining::Forward(0) | Remaining::Backward(0) => return Ok(None),
            Remaining::Forward(count) => (self.forward(*count).await?, count),
            Remaining::Backward(count) => (self.backward(*count)?, count),
        };
        *count -= batch.as_ref().map_or(0, RecordBatch::num_rows);
        Ok(batch.map(|batch| batch.project(&self.shown)).transpose()?)
    }

    async fn pass_to(&mut self, row: usize) -> Result<()> {
        while self.position < row && self.forward(row - self.position).await?.is_some() {}
        Ok(())
    }

    async fn forward(&mut self, count_max: usize) -> Result<Option<RecordBatch>> {
        while self.position >= self.read_count {
            let Some(mut stream) = self.stream.take() else {
                self.position = self.read_count + 1;
                return Ok(None);
            };
            // A FETCH that is stopped meanwhile drops the stream, and so stops the query.
            self.has_failed = true;
            let next = stream.try_next().await?;
            self.has_failed = false;
            if let Some(batch) = next {
                self.stream = Some(stream);
                self.keep(batch)?;
            }
        }
        let (batch, offset) = self.place_of(self.position + 1);
        let rows = batch.slice(offset, count_max.min(batch.num_rows() - offset));
        self.position += rows.num_rows();
        Ok(Some(rows))
    }

    fn backward(&mut self, count_max: usize) -> Result<Option<RecordBatch>> {
        // Another portal may have fetched from the cursor meanwhile.
        self.check_scrolls()?;
        if self.position <= 1 {
            self.position = 0;
            return Ok(None);
        }
        let (batch, offset) = self.place_of(self.position - 1);
        let indexes = UInt64Array::from_iter_values((0..=offset as u64).rev().take(count_max));
        let rows = match batch.num_columns() {
            0 => batch.slice(0, indexes.len()),
            _ => take_record_batch(batch, &indexes)?,
        };
        self.position -= rows.num_rows();
        Ok(Some(rows))
    }

    /// Returns the batch of a kept row, and its index there.
    fn place_of(&self, row: usize) -> (&RecordBatch, usize) {
        let (before, batch) = &self.batches[self.batches.partition_point(|one| one.0 < row) - 1];
        (batch, row - before - 1)
    }

    /// Adds a batch. It is there even after an error, so that a later FETCH misses no row.
    fn keep(&mut self, batch: RecordBatch) -> Result<()> {
        let bytes: usize = batch.columns().iter().map(array_bytes).sum();
        self.read_bytes +=
            batch.columns()[..self.shown.len()].iter().map(array_bytes).sum::<usize>();
        let (is_required, count) = (self.scrolling == Scrolling::Always, batch.num_rows());
        let is_wanted = is_required
            || (self.scrolling == Scrolling::WhileSmall && self.read_bytes <= UNASKED_BYTES_MAX);
        let reserved = if is_wanted { self.memory.try_grow(bytes) } else { Ok(()) };
        if !is_wanted || reserved.is_err() {
            self.scrolling = Scrolling::Never;
            self.batches.clear();
            self.memory.free();
        }
        self.batches.push((self.read_count, batch));
        self.read_count += count;
        if is_required { Ok(reserved?) } else { Ok(()) }
    }

    fn check_scrolls(&self) -> Result<()> {
        if self.scrolling == Scrolling::Never {
            let error =
                Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward");
            return Err(error.hint("declare it with SCROLL"));
        }
        Ok(())
    }
}
