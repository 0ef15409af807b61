//! COPY INTO, of a table, a database or a location.

use std::sync::Arc;

use blob_store::Location;
use datafusion::arrow::datatypes::SchemaRef;
use intake::options::switch;
use object_store::ObjectStoreExt;
use sql::statement::{CopyInto, CopyIntoWhat, FileOptions, Statement};
use values::error::{Error, Result};

use crate::copy::refuse_value_options;
use crate::ddl::retention::create_missing;
use crate::output::{Output, rows};
use crate::{moving_in, transaction};
use runtime::access::{Need, Object};
use runtime::database::threads::AbortOnDrop;
use runtime::files::export::{Target, sync};
use runtime::files::format::FileForm;
use runtime::files::location::{files_error, locate};
use session::Session;
use session::planning;
use session::write::defaults::Defaults;
use session::write::import::{Import, preview};
use session::write::ordinary::{load, table_named};

/// Runs COPY INTO, on the threads of queries: files are unpacked and read there.
pub(crate) async fn copy_into(session: &Arc<Session>, copy: &CopyInto) -> Result<Output> {
    copy_from(session, copy, None).await
}

/// Runs COPY INTO. A table is loaded from `uploaded`, if that is given, and the URL only names the file.
pub(crate) async fn copy_from(
    session: &Arc<Session>,
    copy: &CopyInto,
    uploaded: Option<Location>,
) -> Result<Output> {
    if let CopyIntoWhat::Table { table, .. } = &copy.what
        && let Ok((_, table)) = session.user_table(table)
    {
        transaction::begin_load(session, &table).await?;
    }
    let threads = session.database().query_threads();
    let (session, copy) = (Arc::clone(session), copy.clone());
    let run = async move {
        match &copy.what {
            CopyIntoWhat::Table { table, columns } => {
                import(&session, &copy, (table, columns), uploaded).await
            }
            CopyIntoWhat::Location(source) => export(&session, &copy, source).await,
            CopyIntoWhat::Database(name) if moving_in::reads_database(&session, &copy) => {
                moving_in::copy(&session, &copy, name).await
            }
            CopyIntoWhat::Database(name) => {
                let values = influx_files::import(&session, &copy, name, create_missing);
                Ok(Output::Affected("COPY", values.await?))
            }
            CopyIntoWhat::Iceberg(what) => {
                Box::pin(crate::iceberg::copy_into(&session, &copy, what)).await
            }
            CopyIntoWhat::Lines { of, selection } => {
                let lines = influx_files::export(&session, &copy, (of, selection.as_deref()));
                Ok(Output::Affected("COPY", Box::pin(lines).await?))
            }
        }
    };
    AbortOnDrop(threads.spawn(values::token::inherit(Box::pin(run)))).finish().await
}

/// Runs COPY INTO a table.
pub(crate) async fn import(
    session: &Arc<Session>,
    copy: &CopyInto,
    (table, columns): (&[String], &[String]),
    uploaded: Option<Location>,
) -> Result<Output> {
    let ordinary = table_named(session, table);
    let (database, table) = match &ordinary {
        Some(found) => (session.schema(&session.locate(table)?.0)?, Arc::clone(found)),
        None => session.user_table(table)?,
    };
    session.check(Need::insert(Object::table(database.id, table.id)))?;
    if uploaded.is_none() {
        session.check(Need::Govern)?;
    }
    let Options { format, is_preview, .. } = Options::of(copy)?;
    let mut form = FileForm::of(&format, &copy.url)?;
    if ordinary.is_some() {
        refuse_value_options(&form.reading)?;
    }
    session.complete_options(&mut form.reading);
    let location = match uploaded {
        Some(location) => location,
        None => locate(session.database(), session.identity(), &copy.url, &copy.connection).await?,
    };
    let files = location.objects().await.map_err(files_error)?;
    if files.is_empty() {
        return Err(Error::new("58P01", format!("there is no file at \"{}\"", copy.url)));
    }
    if ordinary.is_some() {
        if is_preview {
            return Err(Error::unsupported("preview for an ordinary table")
                .hint("load it in a transaction, and ROLLBACK"));
        }
        let loaded = load::import(session, (table, columns), (&location, &form), &files);
        return Ok(Output::Affected("COPY", Box::pin(loaded).await?));
    }
    let columns = columns.to_vec();
    let session = Arc::clone(session);
    let bytes_total = files.iter().map(|file| file.size).sum();
    let progress = session.begin_copy(("COPY FROM", "FILE"), bytes_total);
    let defaults = Defaults::of(&session, &database, &table).await?;
    let import = Import {
        session,
        location,
        form,
        database,
        table,
        columns,
        defaults,
        progress,
        replaced: Arc::default(),
        preview: is_preview.then(Default::default),
    };
    if is_preview {
        return Ok(rows(Box::pin(import.preview(&files)).await?));
    }
    Ok(Output::Affected("COPY", Box::pin(import.files(&files)).await?))
}

/// Runs COPY INTO a location.
pub(crate) async fn export(
    session: &Arc<Session>,
    copy: &CopyInto,
    source: &Statement,
) -> Result<Output> {
    // They are the tenant's: a file is there for all who may read files.
    session.check(Need::Govern)?;
    let Options { format, overwrite, .. } = Options::of(copy)?;
    let form = FileForm::of_export(&format, &copy.url)?;
    let location =
        locate(session.database(), session.identity(), &copy.url, &copy.connection).await?;
    let rows = planning::query(session, source, &[]).await?;
    let old = location.objects().await.map_err(files_error)?;
    if !overwrite && let Some(there) = old.first() {
        let message = format!("there is a file \"{}\" already", there.location);
        return Err(Error::new("42P07", message).hint("COPY_OPTIONS = (overwrite = true)"));
    }
    let run = (!FileForm::names_file(&format, &copy.url)).then(|| {
        let at = chrono::DateTime::from_timestamp_nanos(session.now_ns());
        format!("{}-", at.format("%Y%m%dT%H%M%S%9f"))
    });
    let progress = session.begin_copy(("COPY TO", "FILE"), 0);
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
    sync(&target.location, &made).await?;
    let ending = format!(".{}", target.form.ending());
    let replaced = old.iter().filter(|object| {
        object.location.as_ref().ends_with(&ending) && !made.contains(&object.location)
    });
    for object in replaced {
        target.location.store.delete(&object.location).await.map_err(files_error)?;
    }
    Ok(Output::Affected("COPY", count))
}

/// The options of a statement. Those of the format may also stand in COPY_OPTIONS or WITH.
struct Options {
    format: FileOptions,
    overwrite: bool,
    is_preview: bool,
}

impl Options {
    fn of(copy: &CopyInto) -> Result<Self> {
        let mut options = Self { format: copy.format.clone(), overwrite: false, is_preview: false };
        for (name, value) in &copy.options {
            match name.as_str() {
                "overwrite" => options.overwrite = switch(name, value)?,
                "preview" if matches!(copy.what, CopyIntoWhat::Table { .. }) => {
                    options.is_preview = switch(name, value)?
                }
                "auto_infer_schema" => {}
                _ if copy.format.iter().any(|(other, _)| other == name) => {
                    return Err(Error::syntax(format!("{name} is given twice")));
                }
                _ if FileForm::has_option(name) => {
                    options.format.push((name.clone(), value.clone()))
                }
                _ => {
                    let error =
                        Error::new("22023", format!("unknown option of COPY_OPTIONS: {name}"));
                    return Err(error.hint(
                        "options are overwrite (export), preview (import) and those of FILE_FORMAT",
                    ));
                }
            }
        }
        Ok(options)
    }
}

/// Returns the columns of the statement's rows, if it has any.
pub(crate) fn columns(copy: &CopyInto) -> Result<Option<SchemaRef>> {
    if matches!(copy.what, CopyIntoWhat::Database(_)) {
        return moving_in::preview_columns(copy);
    }
    if !matches!(copy.what, CopyIntoWhat::Table { .. } | CopyIntoWhat::Location(_)) {
        return Ok(None);
    }
    Ok(Options::of(copy)?.is_preview.then(preview::schema))
}
