//! A file that a client sends: it is kept among the spilled files, then examined or loaded as COPY INTO loads it.
//!
//! COPY INTO is for owners because it reads the tenant's files. An upload is the client's own, so WRITE is enough.

mod examine;
pub(crate) mod wire;

use std::io::Write;
use std::sync::Arc;

use blob_store::Location;
use bytes::Bytes;
use datafusion::execution::{SpillFile, SpillWriter};
use futures::FutureExt;
use futures::future::BoxFuture;
use intake::options::switch;
use intake::tidy::design::Design;
use model::sqlstate;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use runtime::access::{Need, Object};
use runtime::database::usage::Counted;
use runtime::files::format::FileForm;
use runtime::files::location::files_error;
use session::Session;
use session::write::ordinary::table_named;
use sql::statement::{CopyInto, CopyIntoWhat, FileOptions, Statement};
use values::error::{Error, Result};

use crate::output::Output;
use crate::supervision::Supervision;
use crate::{audit, copy_into, running, transaction};

/// The largest upload over HTTP. All uploads count against `query.spill_bytes`.
const UPLOAD_BYTES_MAX: u64 = 4 << 30;

/// The table that an upload is for, in the session's database.
#[derive(Clone, Debug)]
pub struct UploadTarget {
    /// The name of the table.
    pub table: String,
    /// The columns to load; none for all that the file has.
    pub columns: Vec<String>,
    /// Whether the file is only read, as with the option `preview`.
    pub is_preview: bool,
}

/// A file from a client. It is removed when this value is dropped.
pub struct Upload {
    session: Arc<Session>,
    /// The name that the client gave it, which tells its format.
    name: String,
    options: FileOptions,
    /// Whether a missing table is created.
    creates: bool,
    file: Arc<dyn SpillFile>,
}

impl Upload {
    /// Checks the options and the privileges, and makes an empty file. `table` is `None` for a table to be created.
    ///
    /// # Errors
    /// 42501, 42P01, and 22023 for an unknown format or option.
    pub fn begin(
        session: &Arc<Session>,
        name: &str,
        options: FileOptions,
        table: Option<&str>,
    ) -> Result<Self> {
        Self::for_table(
            session,
            name,
            options,
            &[table.unwrap_or_default().to_owned()],
            table.is_none(),
        )
    }

    fn for_table(
        session: &Arc<Session>,
        name: &str,
        mut options: FileOptions,
        table: &[String],
        is_proposal: bool,
    ) -> Result<Self> {
        let create = options.extract_if(.., |(name, _)| name == "create").last();
        let creates = create.map_or(Ok(false), |(name, value)| switch(&name, &value))?;
        let is_new = is_proposal || (creates && session.relation_named(table).is_none());
        session.check(if is_new {
            Need::Create(session.user_database(&session.locate(table)?.0)?.id)
        } else {
            let table = match table_named(session, table) {
                Some(table) => table,
                None => session.user_table(table)?.1,
            };
            Need::insert(Object::table(table.database, table.id))
        })?;
        if !FileForm::tells_type(name) && options.iter().all(|(name, _)| name != "type") {
            options.push(("type".to_owned(), "csv".to_owned()));
        }
        FileForm::of_import(&options, name)?;
        let file = session.runtime().disk_manager.create_tmp_file("an upload")?;
        Ok(Self { session: Arc::clone(session), name: name.to_owned(), options, creates, file })
    }

    /// Refuses a size that no upload may have.
    ///
    /// # Errors
    /// 54000.
    pub fn check_size(bytes: u64) -> Result<()> {
        if bytes <= UPLOAD_BYTES_MAX {
            return Ok(());
        }
        let message = format!("the file has more than {UPLOAD_BYTES_MAX} bytes");
        Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
            .hint("split or compress it, or use COPY INTO"))
    }

    /// Adds bytes to the end of the file.
    ///
    /// # Errors
    /// 54000 for too many bytes, 53100 if the disk or the budget for spilled files is full.
    pub fn append(&self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            Self::check_size(self.file.size().unwrap_or(0) + bytes.len() as u64)?;
            self.write(bytes).await
        })
    }

    fn write(&self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // The task holds the file, so that what it writes is taken off the budget even if the request has ended.
            let file = Arc::clone(&self.file);
            let write = move || {
                let mut writer: Box<dyn SpillWriter> = file.open_writer()?;
                writer.write_all(&bytes).map_err(|error| {
                    tracing::debug!(%error, "an upload was not written");
                    Error::new(sqlstate::DISK_FULL, "there is no room for the uploaded file")
                        .hint("free disk space, or raise query.spill_bytes")
                })
            };
            tokio::task::spawn_blocking(write).await.map_err(Error::internal)?
        })
    }

    /// Loads the file into a table, or previews that.
    ///
    /// # Errors
    /// As COPY INTO.
    pub fn load<'a>(&'a self, target: &'a UploadTarget) -> BoxFuture<'a, Result<Output>> {
        let session = &self.session;
        let mut copy = self.statement(vec![target.table.clone()], target.columns.clone());
        copy.options.push(("preview".to_owned(), target.is_preview.to_string()));
        Box::pin(async move {
            let statement = Statement::CopyInto(Box::new(copy.clone()));
            let (kind, text) = running::text_of(session, &statement, &[]);
            let supervision = Supervision::begin(session, kind, text)?;
            let work = copy_into::copy_from(session, &copy, Some(self.location()?)).boxed();
            let mut outcome = supervision.run(Some(Counted::Writes), work).await;
            if outcome.is_err() {
                session.fail_transaction().await;
            } else if let Err(error) = transaction::commit_implicit(session).await {
                outcome = Err(error);
            }
            if !target.is_preview {
                audit::audit(session, &statement, &outcome);
            }
            outcome.map_err(|error| self.named_in(error))
        })
    }

    fn statement(&self, table: Vec<String>, columns: Vec<String>) -> CopyInto {
        CopyInto {
            url: self.name.clone(),
            what: CopyIntoWhat::Table { table, columns },
            connection: Vec::new(),
            format: self.options.clone(),
            options: vec![("create".to_owned(), self.creates.to_string())],
        }
    }

    async fn design(&self) -> Result<Design> {
        let copy = self.statement(Vec::new(), Vec::new());
        copy_into::design(&self.session, &copy, Some(self.location()?)).boxed().await
    }

    fn location(&self) -> Result<Location> {
        let path =
            self.file.path().and_then(|path| Some((path.parent()?, path.file_name()?.to_str()?)));
        let (folder, name) = path.ok_or_else(|| Error::internal("an upload has no path"))?;
        let store = LocalFileSystem::new_with_prefix(folder).map_err(files_error)?;
        Ok(Location {
            store: Arc::new(store),
            path: Path::from(name),
            folder: Some(folder.to_owned()),
        })
    }

    /// Replaces the file's temporary name in an error by the client's.
    fn named_in(&self, mut error: Error) -> Error {
        if let Some(name) = self.file.path().and_then(|path| path.file_name()?.to_str()) {
            error.message = error.message.replace(name, &self.name);
        }
        error
    }
}
