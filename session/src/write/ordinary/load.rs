//! COPY FROM STDIN and COPY INTO for ordinary tables: all rows are read first, and then stored all or none.

use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryConsumer;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use intake::decoder::Decoder;
use model::TableSchema;
use object_store::ObjectMeta;
use objects::Location;
use ordinary::write::{CopiedRows, Load};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Remarks;
use crate::write::import::batches::scan_file;
use crate::write::ordinary::{Writing, atomically};
use instance::access::{Need, Object};
use instance::database::running::{CopyProgress, Running};
use instance::files::format::{FileForm, FileKind};
use instance::files::text::in_file;

/// The rows that a client sends.
pub struct OrdinaryCopy {
    session: Arc<Session>,
    pub rows: CopiedRows,
    progress: Arc<CopyProgress>,
    /// Kept, so that the statement is listed while rows come.
    pub running: Option<Arc<Running>>,
}

impl OrdinaryCopy {
    pub fn new(session: &Arc<Session>, table: Arc<TableSchema>, decoder: Decoder) -> Result<Self> {
        let rows = CopiedRows::new(session.load(table)?, decoder)?;
        let progress = session.begin_copy(("COPY FROM", "PIPE"), 0);
        Ok(Self { session: Arc::clone(session), rows, progress, running: None })
    }

    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.running.as_ref().map_or(Ok(()), |running| running.check())?;
        let before = self.rows.count();
        self.rows.push(bytes)?;
        self.progress.add_rows(self.rows.count() - before);
        self.progress.add_bytes(bytes.len() as u64);
        Ok(())
    }

    pub async fn finish(self) -> Result<u64> {
        let (load, report) = self.rows.finish()?;
        let count = store(&self.session, &load).await?;
        Remarks::new(&self.session).tell(report);
        Ok(count)
    }
}

impl Session {
    fn load(&self, table: Arc<TableSchema>) -> Result<Load> {
        self.check(Need::Write(Object::table(table.database, table.id)))?;
        Ok(Load::new(
            table,
            self.zone(),
            MemoryConsumer::new("COPY").register(&self.runtime().memory_pool),
        ))
    }
}

/// Loads files that name their columns; `columns` are the ones to load, or none for all.
pub async fn import(
    session: &Arc<Session>,
    (table, columns): (Arc<TableSchema>, &[String]),
    (location, form): (&Location, &FileForm),
    files: &[ObjectMeta],
) -> Result<u64> {
    if matches!(form.kind, FileKind::Text(_)) {
        let error = Error::unsupported("COPY INTO an ordinary table from CSV or JSON");
        return Err(error.hint(
            "use COPY FROM STDIN (\\copy in psql), or INSERT … SELECT from an external table",
        ));
    }
    let mut load = session.load(table)?;
    let progress =
        session.begin_copy(("COPY FROM", "FILE"), files.iter().map(|file| file.size).sum());
    for file in files {
        let read = async {
            let mut batches = scan_file(session, (location, form), file).await?;
            while let Some(batch) = batches.try_next().await? {
                load.add_by_name(&batch, columns)?;
                progress.add_rows(batch.num_rows() as u64);
            }
            Ok(())
        };
        Box::pin(read).await.map_err(|error| in_file(error, &file.location))?;
        progress.add_bytes(file.size);
    }
    store(session, &load).await
}

async fn store<'a>(session: &'a Arc<Session>, load: &'a Load) -> Result<u64> {
    let work = move || -> BoxFuture<'a, _> {
        Box::pin(async move {
            let writing = Writing::of(session);
            load.insert(&writing.context()?).await
        })
    };
    atomically(session, load.table().database, work).await
}
