//! COPY INTO, of a table or of a location.

use std::sync::Arc;

use expressions::error::{Error, Result};
use object_store::ObjectStoreExt;
use sql::statement::{CopyInto, CopyIntoWhat, FileOptions, Statement};

use crate::access::{Need, Object};
use crate::database::threads::AbortOnDrop;
use crate::files::export::Target;
use crate::files::format::FileForm;
use crate::files::location::{files_error, locate};
use crate::planning;
use crate::session::Session;
use crate::statements::output::Output;
use crate::write::defaults::Defaults;
use crate::write::import::Import;

/// Runs COPY INTO, on the threads of queries: files are unpacked and read there.
pub(crate) async fn copy_into(session: &Arc<Session>, copy: &CopyInto) -> Result<Output> {
    if let CopyIntoWhat::Table { table, .. } = &copy.what
        && let Ok((_, table)) = session.user_table(table)
    {
        session.begin_load(&table).await?;
    }
    let threads = session.database().query_threads();
    let (session, copy) = (Arc::clone(session), copy.clone());
    let run = async move {
        match &copy.what {
            CopyIntoWhat::Table { table, columns } => session.import(&copy, (table, columns)).await,
            CopyIntoWhat::Location(source) => session.export(&copy, source).await,
        }
    };
    AbortOnDrop(threads.spawn(run)).finish().await
}

impl Session {
    /// Runs COPY INTO a table.
    pub(crate) async fn import(
        self: &Arc<Self>,
        copy: &CopyInto,
        (table, columns): (&[String], &[String]),
    ) -> Result<Output> {
        if self.temporary.named(table).is_some() {
            return Err(Error::unsupported("COPY into a temporary table").hint("use INSERT"));
        }
        let (database, table) = self.user_table(table)?;
        self.check(Need::Write(Object::table(database.id, table.id)))?;
        self.check(Need::Govern)?;
        let form = FileForm::of(&copy.format, &copy.url)?;
        let location =
            locate(self.database(), self.identity(), &copy.url, &copy.connection).await?;
        let files = location.objects().await.map_err(files_error)?;
        if files.is_empty() {
            return Err(Error::new("58P01", format!("there is no file at \"{}\"", copy.url)));
        }
        let columns = columns.to_vec();
        let session = Arc::clone(self);
        let bytes_total = files.iter().map(|file| file.size).sum();
        let progress = self.begin_copy(("COPY FROM", "FILE"), bytes_total);
        let defaults = Defaults::of(self, &database, &table).await?;
        let import =
            Import { session, location, form, database, table, columns, defaults, progress };
        let mut rows = 0;
        for file in &files {
            rows += import.file(file).await.map_err(|mut error| {
                if error.sqlstate == "XX000" {
                    // What its reader makes of a damaged file is no fault of the server's.
                    error.sqlstate = "22P04";
                }
                error.message = format!("file \"{}\": {}", file.location, error.message);
                error
            })?;
        }
        Ok(Output::Affected("COPY", rows))
    }

    /// Runs COPY INTO a location.
    pub(crate) async fn export(
        self: &Arc<Self>,
        copy: &CopyInto,
        source: &Statement,
    ) -> Result<Output> {
        // They are the tenant's: a file is there for all who may read files.
        self.check(Need::Govern)?;
        let form = FileForm::of(&copy.format, &copy.url)?;
        let overwrite = overwrites(&copy.options)?;
        let location =
            locate(self.database(), self.identity(), &copy.url, &copy.connection).await?;
        let rows = planning::query(self, source, &[]).await?;
        let old = location.objects().await.map_err(files_error)?;
        if !overwrite && let Some(there) = old.first() {
            let message = format!("there is a file \"{}\" already", there.location);
            return Err(Error::new("42P07", message).hint("COPY_OPTIONS = (overwrite = true)"));
        }
        let run = (!FileForm::names_file(&copy.url)).then(|| {
            let at = chrono::DateTime::from_timestamp_nanos(self.now_ns());
            format!("{}-", at.format("%Y%m%dT%H%M%S%9f"))
        });
        let progress = self.begin_copy(("COPY TO", "FILE"), 0);
        let target = Target { location, form, run, progress };
        let (sent, count) = target.write(rows).await?;
        let mut made = Vec::with_capacity(sent.len());
        for one in sent {
            match one.complete().await {
                Ok(path) => made.push(path),
                Err(error) => {
                    // All or none are to be seen.
                    for path in &made {
                        drop(target.location.store.delete(path).await);
                    }
                    return Err(files_error(error));
                }
            }
        }
        target.sync(&made).await?;
        let ending = format!(".{}", form.ending());
        let replaced = old.iter().filter(|object| {
            object.location.as_ref().ends_with(&ending) && !made.contains(&object.location)
        });
        for object in replaced {
            target.location.store.delete(&object.location).await.map_err(files_error)?;
        }
        Ok(Output::Affected("COPY", count))
    }
}

fn overwrites(options: &FileOptions) -> Result<bool> {
    let mut overwrite = false;
    for (name, value) in options {
        let value = value.parse().map_err(|_| {
            Error::new("22023", format!("{name} must be true or false, not \"{value}\""))
        })?;
        match name.as_str() {
            "overwrite" => overwrite = value,
            "auto_infer_schema" => {}
            _ => {
                let error = Error::new("22023", format!("unknown option of COPY_OPTIONS: {name}"));
                return Err(error.hint("options are overwrite, auto_infer_schema"));
            }
        }
    }
    Ok(overwrite)
}
