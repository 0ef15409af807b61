//! External tables made and dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use intake::report::Report;
use meta::Command;
use object_store::path::Path;
use serde_json::json;
use sql::statement::definition::NewExternal;
use values::error::{Error, Result};

use crate::statements::ddl::skip;
use crate::statements::output::Output;
use crate::statements::temporary;
use runtime::access::{Need, Object};
use runtime::files::format::{FileForm, FileKind};
use runtime::files::listing::{Listing, has_nested, url_of};
use runtime::files::location::locate;
use session::Session;

/// The options that have a clause of their own in the statement.
pub(super) const CLAUSES: [&str; 4] = ["type", "with_header", "delimiter", "file_compression_type"];

/// Numbers the stores of tables that are not there yet.
static NEXT_STORE: AtomicU64 = AtomicU64::new(1);

/// Runs CREATE EXTERNAL TABLE.
pub(crate) async fn create_external(session: &Session, new: &NewExternal) -> Result<Output> {
    let (database, name) = session.split_table(&new.name)?;
    let database = session.user_database(&database)?.id;
    session.check(Need::Define(Object::database(database)))?;
    let there = session.catalog().view(database, name).is_some();
    if new.if_not_exists && there {
        return Ok(skip(session, "relation", name, "already exists", "CREATE EXTERNAL TABLE"));
    }
    session.check(Need::Govern)?;
    let mut form = FileForm::of(&new.format, &new.url)?;
    session.complete_options(&mut form.reading);
    let (url, options) = (&new.url, &new.options);
    let location = locate(session.database(), session.identity(), url, options).await?;
    let listing = Listing { location, form, partitions: new.partitions.clone() };
    let mut report = Report::new(listing.form.reading.clone());
    let columns = if new.columns.is_empty() {
        Box::pin(columns_of_files(session, &listing, &mut report)).await?
    } else {
        temporary::defined_columns(session, &new.columns).await?
    };
    let mut format = new.format.clone();
    if matches!(listing.form.kind, FileKind::Text(_)) && !has_nested(&columns) {
        let found = report.options.detectable().into_iter();
        let found = found.filter(|(name, _)| new.format.iter().all(|(given, _)| given != name));
        format.extend(found.map(|(name, value)| (name.to_owned(), value)));
    } else if let Some((name, _)) =
        format.iter().find(|(name, _)| !CLAUSES.contains(&name.as_str()))
    {
        return Err(Error::unsupported(format!("option {name} for Parquet, Avro or nested JSON")));
    }
    session.tell_of(report, &mut Vec::new());
    if let Some(missing) = new.partitions.iter().find(|name| columns.field_with_name(name).is_err())
    {
        let message = format!("PARTITIONED BY names \"{missing}\", which is no column");
        return Err(Error::new("42703", message).hint("give it with the columns"));
    }
    if columns.fields().is_empty() {
        return Err(Error::new("42P16", "the files have no columns"));
    }
    let named = columns.fields().iter();
    let named = named.map(|field| (field.name().clone(), field.data_type().to_string()));
    let definition = json!({
        "location": new.url,
        "format": format,
        "partitions": new.partitions,
        "options": new.options,
    });
    let command = Command::CreateView {
        database,
        name: name.to_owned(),
        columns: named.collect(),
        definition: definition.to_string(),
        replace: false,
        external: true,
    };
    session.submit_all(vec![command]).await?;
    Ok(Output::Done("CREATE EXTERNAL TABLE"))
}

/// Finds out which columns files have.
async fn columns_of_files(
    session: &Session,
    listing: &Listing,
    report: &mut Report,
) -> Result<SchemaRef> {
    if let FileKind::Text(kind) = listing.form.kind {
        let (columns, found) = listing.infer(kind, session.zone().arrow()).await?;
        if !has_nested(&columns) {
            *report = found;
            return Ok(Arc::new(columns));
        }
    }
    let name = format!("new{}", NEXT_STORE.fetch_add(1, Ordering::Relaxed));
    let state = session.state()?;
    let opened = listing.open(&state, &name, None).await;
    let store = url_of(&name, &Path::default(), true)?;
    if let Err(error) = state.runtime_env().deregister_object_store(store.as_ref()) {
        tracing::debug!(%error, "a store that could not be opened");
    }
    Ok(opened?.schema())
}

/// Returns what drops an external table, if there is one.
pub(crate) fn drop_external(session: &Session, name: &[String]) -> Result<Option<Command>> {
    let Some((database, view)) = session.external(name) else { return Ok(None) };
    session.check(Need::Define(Object::database(database.id)))?;
    Ok(Some(Command::DropView { view: view.id }))
}
