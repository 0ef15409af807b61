//! COPY INTO, of a table, a database or a location.

mod create;

use std::sync::Arc;

use blob_store::Location;
use datafusion::arrow::datatypes::SchemaRef;
use futures::future::BoxFuture;
use intake::options::switch;
use intake::tidy::design::Design;
use intake::tidy::headings::{FILE_TAG, file_label};
use object_store::{ObjectMeta, ObjectStoreExt};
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
use runtime::files::text::in_file;
use session::Session;
use session::planning;
use session::state::notice::Notice;
use session::write::defaults::Defaults;
use session::write::import::open::InputFile;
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
    let mut listed = None;
    if let CopyIntoWhat::Table { table, .. } = &copy.what
        && session.relation_named(table).is_none()
        && Options::of(copy)?.creates
    {
        listed = Some(create_table(session, copy, table, uploaded.clone()).await?);
    }
    let _locks = match &copy.what {
        CopyIntoWhat::Table { table, .. } => {
            let locks = crate::table_locks::lock_loaded(session, table).await?;
            // The loader of other kinds of table begins its own transaction.
            if table_named(session, table).is_none() {
                transaction::begin_load(session)?;
            }
            Some(session.keep_until_commit(locks))
        }
        _ => None,
    };
    let threads = session.database().query_threads();
    let (session, copy) = (Arc::clone(session), copy.clone());
    let run = async move {
        match &copy.what {
            CopyIntoWhat::Table { table, columns } => {
                import(&session, &copy, (table, columns), uploaded, listed).await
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

/// Runs COPY INTO a table. `listed` has the files if the table was created for them.
async fn import(
    session: &Arc<Session>,
    copy: &CopyInto,
    (table, columns): (&[String], &[String]),
    uploaded: Option<Location>,
    listed: Option<Listing>,
) -> Result<Output> {
    let ordinary = table_named(session, table);
    let (database, table) = match &ordinary {
        Some(found) => (session.schema(&session.locate(table)?.0)?, Arc::clone(found)),
        None => session.user_table(table)?,
    };
    session.check(Need::insert(Object::table(database.id, table.id)))?;
    let is_uploaded = uploaded.is_some();
    let Listing { location, mut form, files } = match listed {
        Some(listed) => listed,
        None => find_files(session, copy, uploaded).await?,
    };
    let Options { is_preview, .. } = Options::of(copy)?;
    if ordinary.is_some() && !form.reading.tidy.is_asked() {
        refuse_value_options(&form.reading)?;
    }
    session.complete_options(&mut form.reading);
    if is_uploaded && is_preview && table.keyless {
        let message = "the table has no key, so rows that it has already are stored a second time";
        session.notice(Notice::warning("01000", message));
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
    let defaults = Defaults::of(&session, &table).await?;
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

/// The files of a load, of which there is at least one.
struct Listing {
    location: Location,
    form: FileForm,
    files: Vec<ObjectMeta>,
}

async fn find_files(
    session: &Session,
    copy: &CopyInto,
    uploaded: Option<Location>,
) -> Result<Listing> {
    if uploaded.is_none() {
        session.check(Need::Govern)?;
    }
    let mut form = FileForm::of_import(&Options::of(copy)?.format, &copy.url)?;
    form.reading.tidy.file_name = uploaded.as_ref().map(|_| copy.url.clone());
    let location = match uploaded {
        Some(location) => location,
        None => locate(session.database(), session.identity(), &copy.url, &copy.connection).await?,
    };
    let files = location.objects().await.map_err(files_error)?;
    if files.is_empty() {
        return Err(Error::new("58P01", format!("there is no file at \"{}\"", copy.url)));
    }
    Ok(Listing { location, form, files })
}

/// Designs a table for the first file of a load.
pub(crate) async fn design(
    session: &Session,
    copy: &CopyInto,
    uploaded: Option<Location>,
) -> Result<Design> {
    design_for(session, &find_files(session, copy, uploaded).await?).await
}

async fn design_for(
    session: &Session,
    Listing { location, form, files }: &Listing,
) -> Result<Design> {
    let mut form = form.clone();
    session.complete_options(&mut form.reading);
    let first = file_label(files[0].location.as_ref());
    if files.iter().any(|file| file_label(file.location.as_ref()) != first) {
        form.reading.tidy.file_tag.get_or_insert_with(|| FILE_TAG.to_owned());
    }
    let file = InputFile { session, location, form: &form, object: &files[0], progress: None };
    file.design().await.map_err(|error| in_file(error, &files[0].location))
}

fn create_table<'a>(
    session: &'a Arc<Session>,
    copy: &'a CopyInto,
    name: &'a [String],
    uploaded: Option<Location>,
) -> BoxFuture<'a, Result<Listing>> {
    Box::pin(async move {
        let listed = find_files(session, copy, uploaded).await?;
        create::create(session, name, &design_for(session, &listed).await?).await?;
        Ok(listed)
    })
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
    creates: bool,
}

impl Options {
    fn of(copy: &CopyInto) -> Result<Self> {
        let mut options = Self {
            format: copy.format.clone(),
            overwrite: false,
            is_preview: false,
            creates: false,
        };
        for (name, value) in &copy.options {
            match name.as_str() {
                "overwrite" => options.overwrite = switch(name, value)?,
                "preview" if matches!(copy.what, CopyIntoWhat::Table { .. }) => {
                    options.is_preview = switch(name, value)?
                }
                "create" if matches!(copy.what, CopyIntoWhat::Table { .. }) => {
                    options.creates = switch(name, value)?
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
                        "options are overwrite (export), preview and create (import) and those of FILE_FORMAT",
                    ));
                }
            }
        }
        if options.creates {
            options.format.push(("tidy".to_owned(), "true".to_owned()));
        }
        options.creates &= !options.is_preview;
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
