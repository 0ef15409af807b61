//! COPY: rows from a client, rows to a client, in PostgreSQL's text, csv and binary formats.
//!
//! COPY FROM into a series table hands each 4 MiB to its transaction, which stores all rows or none.
//! With `consistency` `one` or `any` it has no transaction, and stores them as they come.

pub mod batches;

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;
use futures::future::BoxFuture;
use intake::clock::LocalClock;
use intake::decoder::Decoder;
use intake::encoding::Encoding;
use intake::replaced::ReplacedRows;
use intake::report::Report;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::state::Session;
use crate::state::notice::Remarks;
use crate::state::table_locks::StatementLocks;
use crate::write::implied_time::ImpliedTime;
use crate::write::new_buckets::make_buckets;
use crate::write::ordinary::check_points;
use crate::write::ordinary::load::OrdinaryCopy;
use crate::write::points::{RowsBuilder, Target, store};
use runtime::database::running::{CopyProgress, Running};

/// Rows are stored each time they take so many bytes.
const PART_BYTES: usize = 4 << 20;
/// The same within the hour that clocks repeat, whose rows are told apart only within one batch.
const REPEATED_HOUR_BYTES: usize = 32 << 20;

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

/// Rows on their way in, and the lock of their table unless a transaction has it.
pub struct CopyIn(pub Destination, pub StatementLocks);

pub enum Destination {
    Series(Box<SeriesCopy>),
    Ordinary(Box<OrdinaryCopy>),
    /// With the statement, which is listed while bytes come.
    File(Box<dyn FileReceiver>, Option<Arc<Running>>),
}

/// Takes a whole file before it reads a row. The crate of statements implements it.
pub trait FileReceiver: Send + Sync {
    /// Takes the next bytes.
    fn push<'a>(&'a self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>>;
    /// Returns whether the client sends its bytes as they are, instead of lines of text.
    fn is_binary(&self) -> bool {
        true
    }
    /// Reads the file, and returns the number of stored rows.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>>;
}

/// Rows on their way into a series table.
pub struct SeriesCopy {
    session: Arc<Session>,
    decoder: Decoder,
    /// `None` for a file, whose statement reports on all its files.
    remarks: Option<Remarks>,
    builder: RowsBuilder,
    /// Shared by the files of one statement.
    pub(crate) replaced: Arc<Mutex<ReplacedRows>>,
    /// Parsing goes on while the rows before are stored.
    storing: Option<JoinHandle<Result<()>>>,
    rows: u64,
    progress: Option<Arc<CopyProgress>>,
    /// Kept, so that the statement is told of while rows come.
    running: Option<Arc<Running>>,
}

impl std::fmt::Debug for CopyIn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyIn").finish_non_exhaustive()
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
    /// Tells of the statement until all rows are in.
    pub fn keep_running(&mut self, running: Arc<Running>) {
        match &mut self.0 {
            Destination::Series(copy) => copy.running = Some(running),
            Destination::Ordinary(copy) => copy.running = Some(running),
            Destination::File(_, own) => *own = Some(running),
        }
    }

    /// Returns whether the format is binary, and the number of columns.
    pub fn shape(&self) -> (bool, usize) {
        match &self.0 {
            Destination::Series(copy) => {
                (copy.decoder.is_binary(), copy.builder.target().columns.len())
            }
            Destination::Ordinary(copy) => copy.rows.shape(),
            Destination::File(file, _) => (file.is_binary(), 1),
        }
    }

    /// Takes the next bytes, which may end anywhere.
    ///
    /// # Errors
    /// A bad row, with its line and column.
    pub fn push<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        as_piece(self.running(), self.take(bytes))
    }

    fn running(&self) -> Option<Arc<Running>> {
        match &self.0 {
            Destination::Series(copy) => copy.running.clone(),
            Destination::Ordinary(copy) => copy.running.clone(),
            Destination::File(_, running) => running.clone(),
        }
    }

    fn take<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        match &mut self.0 {
            Destination::Series(copy) => copy.push(bytes),
            Destination::Ordinary(copy) => Box::pin(async move {
                let pushed = copy.push(bytes).await;
                pushed.map_err(|error| ImpliedTime::explain(implied_time(copy).as_ref(), error))
            }),
            Destination::File(file, _) => file.push(bytes),
        }
    }

    /// Ends the rows: all are stored when this returns. Returns their number.
    ///
    /// # Errors
    /// As [`CopyIn::push`]; an unfinished last row.
    pub fn finish(mut self) -> BoxFuture<'static, Result<u64>> {
        let running = self.running();
        Box::pin(async move {
            let _locks = std::mem::take(&mut self.1);
            let count = as_piece(running.clone(), self.end()).await?;
            running.iter().for_each(|running| running.outcome.add_rows(count));
            Ok(count)
        })
    }

    fn end(self) -> BoxFuture<'static, Result<u64>> {
        match self.0 {
            Destination::Series(copy) => copy.finish(),
            Destination::Ordinary(mut copy) => Box::pin(async move {
                let time = implied_time(&mut copy);
                copy.finish().await.map_err(|error| ImpliedTime::explain(time.as_ref(), error))
            }),
            Destination::File(file, _) => file.finish(),
        }
    }
}

pub(crate) fn expired_warning(row_count: u64, database: &str) -> String {
    format!("{row_count} rows are older than the TTL of database \"{database}\" and are left out")
}

fn implied_time(copy: &mut OrdinaryCopy) -> Option<ImpliedTime> {
    ImpliedTime::of(copy.rows.load().table())
}

fn as_piece<'a, T: 'a>(
    running: Option<Arc<Running>>,
    work: BoxFuture<'a, Result<T>>,
) -> BoxFuture<'a, Result<T>> {
    match running {
        Some(running) => Box::pin(async move { running.piece(work).await }),
        None => work,
    }
}

impl SeriesCopy {
    /// Begins rows of a target.
    pub fn new(session: Arc<Session>, target: Target, mut decoder: Decoder) -> Self {
        // Without a key no row is lost, and local times mean what they do in PostgreSQL.
        if !target.table.keyless {
            decoder.watch_clock(local_clock(&target));
        }
        Self {
            session,
            decoder,
            remarks: None,
            builder: RowsBuilder::new(target),
            replaced: Arc::default(),
            storing: None,
            rows: 0,
            progress: None,
            running: None,
        }
    }

    /// Tells the client at the end how its rows were read.
    pub fn tell(&mut self, remarks: Remarks) {
        self.remarks = Some(remarks);
    }

    /// Leaves out the rows that are older than the TTL, instead of failing.
    pub fn skip_expired(&mut self) {
        self.builder.skipped = Some(0);
    }

    /// Counts the rows as they are read.
    pub fn count_in(&mut self, progress: Arc<CopyProgress>) {
        self.progress = Some(progress);
    }

    pub fn push<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.running.as_ref().map_or(Ok(()), |running| running.check())?;
            let fed = self.decoder.input().feed(bytes);
            let before = self.rows;
            self.drain(fed).await?;
            if let Some(progress) = &self.progress {
                progress.add_rows(self.rows - before);
                if self.running.is_some() {
                    progress.add_bytes(bytes.len() as u64);
                }
            }
            Ok(())
        })
    }

    fn finish(mut self) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            let (rows, mut report) = self.end().await?;
            report.warnings.extend(self.replaced.lock().warning());
            if let Some(remarks) = &self.remarks {
                remarks.tell(report);
                remarks.finish();
            }
            Ok(rows)
        })
    }

    /// Stores the last rows. Returns the number of all, and how they were read.
    pub(crate) async fn end(&mut self) -> Result<(u64, Report)> {
        self.running.as_ref().map_or(Ok(()), |running| running.check())?;
        let fed = self.decoder.input().end();
        self.drain(fed).await?;
        self.store_gathered().await?;
        self.settle().await?;
        let mut report = self.decoder.report();
        report.notices.extend(self.builder.cells().clock_notice());
        let skipped = self.builder.skipped.unwrap_or(0);
        if skipped > 0 {
            report.warnings.push(expired_warning(skipped, &self.builder.target().database.name));
        }
        Ok((self.rows - skipped, report))
    }

    async fn drain(&mut self, fed: intake::Result<()>) -> Result<()> {
        if let Err(error) = fed {
            return self.settle().await.and(Err(error.into()));
        }
        loop {
            match next_row(&mut self.decoder, &mut self.builder) {
                Ok(true) => self.rows += 1,
                Ok(false) => return Ok(()),
                // No task may go on storing rows after the statement has failed.
                Err(error) => return self.settle().await.and(Err(error)),
            }
            if is_due(self.builder.bytes(), &mut self.builder) {
                self.store_gathered().await?;
            }
        }
    }

    /// Begins to store what was gathered, once what came before it is stored.
    async fn store_gathered(&mut self) -> Result<()> {
        self.settle().await?;
        if self.builder.rows() == 0 {
            return Ok(());
        }
        let points = self.builder.finish(self.session.database().now_ns())?;
        if points.is_empty() {
            return Ok(());
        }
        points.iter().for_each(|points| self.replaced.lock().add(points));
        self.begin_storing(points).await
    }

    async fn begin_storing(&mut self, mut points: Vec<model::Points>) -> Result<()> {
        let (database, target) =
            (Arc::clone(self.session.database()), self.builder.target().clone());
        // Here and not in the task, which nobody could stop.
        check_points(&self.session, &target.table, &points).await?;
        make_buckets(&database, &target, &points).await?;
        let count = self.session.system.insert_counter(&points);
        // These rows need the session, and leave nothing to the task.
        if target.has_field_defaults() {
            super::omitted::store(&self.session, &target, std::mem::take(&mut points)).await?;
        }
        self.storing =
            Some(tokio::spawn(
                async move { store(&database, &target, points).await.map(|()| count()) },
            ));
        Ok(())
    }

    async fn settle(&mut self) -> Result<()> {
        if let Some(storing) = self.storing.take() {
            storing.await.map_err(Error::internal)??;
        }
        Ok(())
    }
}

impl CopyOut {
    /// Returns the columns of the rows.
    pub fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }
}

/// Returns whether gathered rows of so many bytes are to be stored. `last` has the last of them.
#[inline]
pub(crate) fn is_due(bytes: usize, last: &mut RowsBuilder) -> bool {
    bytes >= PART_BYTES && (bytes >= REPEATED_HOUR_BYTES || !last.cells().ends_in_repeated_hour())
}

/// Returns the zone of a target's local times, unless it is UTC.
pub(crate) fn local_clock(target: &Target) -> Option<LocalClock> {
    let clock = clock_of(&target.intake.zone, target.intake.now_ns)?;
    Some(LocalClock { has_key: !target.table.keyless, ..clock })
}

/// Returns the clock of a zone other than UTC, for a table with a key.
pub(crate) fn clock_of(zone: &Zone, now_ns: i64) -> Option<LocalClock> {
    let zone = Some(zone.clone()).filter(|zone| !zone.is_utc())?;
    let elsewhere = Zone::named("+13:37")?.with_date_order(Some(zone.date_order()));
    Some(LocalClock {
        offset_at: Arc::new(move |ns| zone.offset_at(ns)),
        parse_elsewhere: elsewhere.calendar(now_ns, 1).parse,
        has_key: true,
    })
}

/// Reads the next row, if there is one. An error says where it is.
pub(crate) fn next_row(decoder: &mut Decoder, builder: &mut RowsBuilder) -> Result<bool> {
    let has_row = decoder.next_row(builder.cells()).map_err(|mut error| {
        let (table, line) = (&builder.target().table.name, decoder.failed_line());
        error.message = format!("{}, COPY {table}, line {line}", error.message);
        error
    })?;
    if has_row {
        builder.end_row();
    }
    Ok(has_row)
}
