//! COPY: rows from a client, rows to a client, in PostgreSQL's text, csv and binary formats.
//!
//! COPY FROM stores each 4 MiB as it comes: a bad row ends it and says up to which line rows are kept.

pub(crate) mod decode;

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;
use expressions::error::{Error, Result};
use futures::future::BoxFuture;
use intake::encoding::Encoding;
use tokio::task::JoinHandle;

use crate::database::Database;
use crate::database::running::{CopyProgress, Running};
use crate::write::copy::decode::{Decoder, Reading};
use crate::write::new_buckets::make_buckets;
use crate::write::points::{RowsBuilder, Target, store};

pub(crate) use decode::CopyRow;

/// Rows are stored each time they take so many bytes.
const COMMIT_BYTES: usize = 4 << 20;
/// The longest row.
pub(crate) const ROW_BYTES_MAX: usize = 16 << 20;

/// The format of a COPY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    /// PostgreSQL's text format.
    Text {
        /// Between fields.
        delimiter: u8,
        /// What NULL is written as.
        null: String,
        /// Whether the first line names columns.
        header: bool,
    },
    /// Comma-separated values.
    Csv {
        /// Between fields.
        delimiter: u8,
        /// What NULL is written as, without quotes.
        null: String,
        /// Whether the first line names columns.
        header: bool,
        /// Around fields.
        quote: u8,
        /// Before a quote within a field.
        escape: u8,
    },
    /// PostgreSQL's binary format.
    Binary,
}

/// Rows on their way in.
pub struct CopyIn {
    database: Arc<Database>,
    decoder: Decoder,
    builder: RowsBuilder,
    /// Parsing goes on while the rows before are stored.
    storing: Option<JoinHandle<Result<()>>>,
    stored_lines: u64,
    lines_under_way: u64,
    rows: u64,
    progress: Option<Arc<CopyProgress>>,
    /// Kept, so that the statement is told of while rows come.
    running: Option<Arc<Running>>,
}

impl std::fmt::Debug for CopyIn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyIn").field("rows", &self.rows).finish_non_exhaustive()
    }
}

/// Rows on their way out.
pub struct CopyOut {
    /// How they are to be written.
    pub format: CopyFormat,
    /// The rows.
    pub rows: SendableRecordBatchStream,
    /// For each column whether its values are always in quotes; empty where none's are.
    pub quoted: Vec<bool>,
    /// In which encoding they are written.
    pub encoding: Encoding,
}

impl CopyIn {
    /// Begins rows of a target that are in a file: a line `\.` ends them no more than any other.
    pub(crate) fn of_file(database: Arc<Database>, target: Target, format: CopyFormat) -> Self {
        let mut rows = Self::new(database, target, format);
        rows.decoder.pass_end_marks();
        rows
    }

    /// Begins rows of a target.
    pub(crate) fn new(database: Arc<Database>, target: Target, format: CopyFormat) -> Self {
        Self {
            database,
            decoder: Decoder::new(format, target.columns.clone()),
            builder: RowsBuilder::new(target),
            storing: None,
            stored_lines: 0,
            lines_under_way: 0,
            rows: 0,
            progress: None,
            running: None,
        }
    }

    /// Says more of how the rows are read.
    pub(crate) fn read_so(&mut self, reading: Reading) {
        self.decoder.read_so(reading);
    }

    /// Tells of the statement until all rows are in.
    pub(crate) fn keep_running(&mut self, running: Arc<Running>) {
        self.running = Some(running);
    }

    /// Counts the rows as they are read.
    pub(crate) fn count_in(&mut self, progress: Arc<CopyProgress>) {
        self.progress = Some(progress);
    }

    /// Returns whether the format is binary, and the number of columns.
    pub fn shape(&self) -> (bool, usize) {
        (self.decoder.is_binary(), self.builder.target().columns.len())
    }

    /// Takes the next bytes, which may end anywhere.
    ///
    /// # Errors
    /// A bad row, with its line and column and the line up to which rows are kept.
    pub fn push<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.running.as_ref().map_or(Ok(()), |running| running.check())?;
            self.decoder.feed(bytes)?;
            let before = self.rows;
            self.drain(false).await?;
            if let Some(progress) = &self.progress {
                progress.add_rows(self.rows - before);
                if self.running.is_some() {
                    progress.add_bytes(bytes.len() as u64);
                }
            }
            Ok(())
        })
    }

    /// Ends the rows: all are stored when this returns. Returns their number.
    ///
    /// # Errors
    /// As [`CopyIn::push`]; an unfinished last row.
    pub fn finish(mut self) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            self.running.as_ref().map_or(Ok(()), |running| running.check())?;
            self.drain(true).await?;
            self.commit().await?;
            self.settle().await?;
            Ok(self.rows)
        })
    }

    async fn drain(&mut self, at_end: bool) -> Result<()> {
        loop {
            match self.decoder.next_row(&mut self.builder, at_end) {
                Ok(CopyRow::Row) => self.rows += 1,
                Ok(CopyRow::Skipped) => {}
                Ok(CopyRow::NeedsMore) => return Ok(()),
                Err(error) => return Err(self.refused(error).await),
            }
            if self.builder.bytes() >= COMMIT_BYTES {
                self.commit().await?;
            }
        }
    }

    /// Begins to store what was gathered, once what came before it is stored.
    async fn commit(&mut self) -> Result<()> {
        self.settle().await?;
        if self.builder.rows() == 0 {
            return Ok(());
        }
        let (database, target) = (Arc::clone(&self.database), self.builder.target().clone());
        let points = match self.builder.finish(self.database.now_ns()) {
            Ok(points) => points,
            Err(error) => return Err(self.refused(error).await),
        };
        // Here and not in the task, which nobody could stop.
        if let Err(error) = make_buckets(&database, &target, &points).await {
            return Err(self.refused(error).await);
        }
        self.lines_under_way = self.decoder.line();
        self.storing = Some(tokio::spawn(async move { store(&database, &target, points).await }));
        Ok(())
    }

    async fn settle(&mut self) -> Result<()> {
        if let Some(storing) = self.storing.take() {
            storing.await.map_err(Error::internal)??;
            if !self.builder.target().intake.holds_rows() {
                self.stored_lines = self.lines_under_way;
            }
        }
        Ok(())
    }

    /// Adds to an error where it was, and what is kept.
    async fn refused(&mut self, mut error: Error) -> Error {
        if let Err(worse) = self.settle().await {
            return worse;
        }
        let table = &self.builder.target().table.name;
        let at = self.decoder.line() + 1;
        error.message = format!("{}, COPY {table}, line {at}", error.message);
        error.hint(match self.stored_lines {
            0 => "no row is kept".to_owned(),
            line => format!("rows up to line {line} are kept"),
        })
    }
}

impl CopyOut {
    /// Returns the columns of the rows.
    pub fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }
}
