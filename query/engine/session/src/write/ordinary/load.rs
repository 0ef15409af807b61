//! COPY FROM STDIN and COPY INTO for ordinary tables and hypertables, whose rows are stored all or none.
//!
//! Those of an ordinary table are all read first. Those of a hypertable go into a transaction as they
//! come, which keeps them on disk.

use std::sync::Arc;

use blob_store::Location;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryConsumer;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use intake::decoder::Decoder;
use intake::names::Destination;
use intake::report::Report;
use model::TableSchema;
use model::hypertable::Hypertable;
use model::routine::Event;
use object_store::ObjectMeta;
use values::error::Result;
use writer::bound::Projection;
use writer::{CopiedRows, Load, ObjectRows};

use crate::state::Session;
use crate::state::notice::Remarks;
use crate::write::commit::commit;
use crate::write::copy::expired_warning;
use crate::write::import::batches::with_folders;
use crate::write::import::open::{InputFile, OpenFile};
use crate::write::ordinary::{Writing, atomically};
use runtime::access::{Need, Object};
use runtime::database::running::{CopyProgress, Running};
use runtime::database::threads::beside_the_network;
use runtime::files::format::FileForm;
use runtime::files::text::in_file;

/// The rows of a hypertable go into the transaction each time they take so many bytes.
const PART_BYTES: usize = 16 << 20;

/// Stores the rows of one load.
struct Loader {
    session: Arc<Session>,
    /// Whether it has begun the open transaction, and so has to end it.
    owns_transaction: bool,
    /// How many rows have gone into it.
    stored_count: u64,
    /// How many rows were older than the TTL. `None` if such rows are refused.
    skipped_count: Option<u64>,
}

/// The rows that a client sends.
pub struct OrdinaryCopy {
    loader: Loader,
    pub rows: CopiedRows,
    progress: Arc<CopyProgress>,
    /// Kept, so that the statement is listed while rows come.
    pub running: Option<Arc<Running>>,
}

impl OrdinaryCopy {
    pub fn new(session: &Arc<Session>, table: Arc<TableSchema>, decoder: Decoder) -> Result<Self> {
        let rows = CopiedRows::new(session.load(table)?, decoder)?;
        let progress = session.begin_copy(("COPY FROM", "PIPE"), 0);
        Ok(Self { loader: Loader::new(session), rows, progress, running: None })
    }

    /// Stores only the rows that meet a condition.
    pub fn set_filter(&mut self, condition: Projection) {
        self.rows.load().filter = Some(condition);
    }

    /// Leaves out the rows of a hypertable that are older than the TTL, instead of failing.
    pub fn skip_expired(&mut self) {
        let table = self.rows.load().table();
        if table.hypertable().is_some() && !table.has_integer_time() {
            self.loader.skipped_count = Some(0);
        }
    }

    pub fn push<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.running.as_ref().map_or(Ok(()), |running| running.check())?;
            let before = self.rows.count();
            self.rows.push(bytes)?;
            self.progress.add_rows(self.rows.count() - before);
            self.progress.add_bytes(bytes.len() as u64);
            self.loader.relieve(self.rows.load()).await
        })
    }

    pub(crate) async fn push_batch(&mut self, batch: &RecordBatch) -> Result<()> {
        self.running.as_ref().map_or(Ok(()), |running| running.check())?;
        beside_the_network(|| self.rows.load().add_by_name(batch, &[]))?;
        self.progress.add_rows(batch.num_rows() as u64);
        self.loader.relieve(self.rows.load()).await
    }

    pub fn finish(mut self) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            let (mut load, mut report) = self.rows.finish()?;
            let count = self.loader.finish(&mut load).await?;
            let catalog = self.loader.session.catalog();
            if let Some(skipped @ 1..) = self.loader.skipped_count
                && let Some(database) = catalog.database_by_id(load.table().database)
            {
                report.warnings.push(expired_warning(skipped, &database.name));
            }
            Remarks::new(&self.loader.session).tell(report);
            Ok(count)
        })
    }
}

impl Session {
    pub(crate) fn load(&self, table: Arc<TableSchema>) -> Result<Load> {
        self.check(Need::insert(Object::table(table.database, table.id)))?;
        let partition = table.is_partition().then_some(table.id);
        let table = if table.is_partition() {
            crate::partitions::written_table(&self.catalog(), &table)?
        } else {
            table
        };
        let memory = MemoryConsumer::new("COPY").register(&self.runtime().memory_pool);
        let mut load = Load::new(table, self.zone(), memory);
        load.partition = partition;
        Ok(load)
    }
}

/// Loads files; `columns` are the ones to load, or none for all.
pub async fn import(
    session: &Arc<Session>,
    (table, columns): (Arc<TableSchema>, &[String]),
    (location, form): (&Location, &FileForm),
    files: &[ObjectMeta],
) -> Result<u64> {
    let to = Destination {
        table: table.name.clone(),
        columns: CopiedRows::columns(&table, columns)?,
        is_listed: !columns.is_empty(),
        calendar: session.zone().calendar(session.now_ns(), 1),
        clock: None,
        has_key: false,
        folders: Vec::new(),
        unused_folders: Vec::new(),
    };
    let (mut load, remarks) = (session.load(Arc::clone(&table))?, Remarks::new(session));
    let progress =
        session.begin_copy(("COPY FROM", "FILE"), files.iter().map(|file| file.size).sum());
    let mut loader = Loader::new(session);
    for file in files {
        let before = load.count();
        let to = to.of_file(location.path.as_ref(), file.location.as_ref(), &form.reading);
        let read = async {
            let input = InputFile { session, location, form, object: file, progress: None };
            let mut report = Report::new(form.reading.clone());
            let opened = input.open(&table, &to, &mut report).await?;
            let (mut load, mut report) = read_file(load, &mut loader, opened, &to, columns).await?;
            report.warnings.extend(load.hexadecimal_column.take().map(|name| format!(
                "\"{name}\" has hexadecimal digits without \\x, which are stored as characters; export a bytea with a cast to text, or convert it with decode(encode(…, 'escape'), 'hex')"
            )));
            remarks.tell(report);
            Ok(load)
        };
        load = Box::pin(read).await.map_err(|error| in_file(error, &file.location))?;
        progress.add_rows(load.count() - before);
        progress.add_bytes(file.size);
    }
    remarks.finish();
    loader.finish(&mut load).await
}

async fn read_file(
    mut load: Load,
    loader: &mut Loader,
    file: OpenFile,
    to: &Destination,
    listed: &[String],
) -> Result<(Load, Report)> {
    match file {
        OpenFile::Batches(mut batches) => {
            let schema = batches.schema();
            let lacks = |place: usize| schema.index_of(&to.columns[place].name).is_err();
            let folders: Vec<_> = to.folders.iter().filter(|one| lacks(one.place)).collect();
            let mut report = Report::default();
            to.report_folders(lacks, &mut report);
            while let Some(batch) = batches.try_next().await? {
                load.add_by_name(&with_folders(&batch, &folders, to)?, listed)?;
                loader.relieve(&mut load).await?;
            }
            Ok((load, report))
        }
        OpenFile::Rows(mut bytes, mut decoder) => {
            let has_more = !decoder.input().has_ended();
            let mut rows = CopiedRows::new(load, *decoder)?;
            while has_more && let Some(piece) = bytes.0.try_next().await? {
                rows.push(&piece)?;
                loader.relieve(rows.load()).await?;
            }
            rows.finish()
        }
        OpenFile::Objects(mut bytes, objects) => {
            let mut rows = ObjectRows::new(load, *objects, &to.columns)?;
            rows.drain()?;
            while bytes.feed(rows.input()).await? {
                rows.drain()?;
                loader.relieve(rows.load()).await?;
            }
            rows.finish()
        }
    }
}

impl Loader {
    fn new(session: &Arc<Session>) -> Self {
        let session = Arc::clone(session);
        Self { session, owns_transaction: false, stored_count: 0, skipped_count: None }
    }

    fn remove_expired(&mut self, load: &mut Load) -> Result<()> {
        let Some(skipped_count) = &mut self.skipped_count else { return Ok(()) };
        if let Some(database) = self.session.catalog().database_by_id(load.table().database) {
            *skipped_count += load.remove_older(database.ttl_start(self.session.now_ns()))?;
        }
        Ok(())
    }

    /// Moves the rows of a hypertable into the transaction once they are many.
    async fn relieve(&mut self, load: &mut Load) -> Result<()> {
        // Other triggers run once for the whole statement, or at its end.
        let takes_parts = |table: &Hypertable| {
            table.definition.triggers.iter().all(|one| {
                (one.is_before && !one.is_for_statement) || !one.runs_for(Event::Insert, &[])
            })
        };
        if load.bytes() < PART_BYTES || !load.table().hypertable().is_some_and(takes_parts) {
            return Ok(());
        }
        if !self.session.is_in_block() {
            self.session.begin_implicit();
            self.owns_transaction = true;
        }
        self.remove_expired(load)?;
        self.stored_count += store(&self.session, load).await?;
        load.clear();
        Ok(())
    }

    /// Stores the last rows. Returns the number of all.
    async fn finish(&mut self, load: &mut Load) -> Result<u64> {
        self.remove_expired(load)?;
        let count = self.stored_count + store(&self.session, load).await?;
        if self.owns_transaction {
            commit(&self.session).await?;
            self.session.end_transaction();
        }
        Ok(count)
    }
}

pub(crate) async fn store<'a>(session: &'a Arc<Session>, load: &'a Load) -> Result<u64> {
    let work = move || -> BoxFuture<'a, _> {
        Box::pin(async move {
            let _open = load.partition.map(|one| session.open_partition(load.table().id, one));
            let writing = Writing::of(session);
            load.insert(&writing.context()?).await
        })
    };
    let count = session.serving_calls(atomically(session, load.table().database, work)).await?;
    session.system.count_rows(load.table().object_id(), cluster::census::Activity::Inserted, count);
    Ok(count)
}
