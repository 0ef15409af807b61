//! The functions that make and change hypertables, and list or drop their chunks.

use std::sync::Arc;

use catalog::timescale::{CHUNK_SCHEMA, table_of_chunk};
use futures::future::BoxFuture;
use model::hypertable::INTEGER_NOW;
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use session::timescale::arguments::Arguments;
use session::timescale::chunks::{Selection, integer_now};
use session::write::has_rows;
use sql::statement::ordinary::{Ddl, HypertableOptions, TableAction};
use sql::statement::postgres::PostgresStatement;
use sql::timescale_functions::{Declared, Function};
use table_definitions::define::not_hypertable;
use table_definitions::listed_options::Dimension;
use values::error::{Error, Result};

use super::calls::{Row, single, tell_needless, truth};
use super::dimensions::{self, Description};
use crate::ddl::ordinary::{apply_ddl, in_transaction};
use crate::ddl::skip;
use crate::expiry;

/// Returns the time column and the length of chunks that a call of `create_hypertable` names.
fn time_of(arguments: &Arguments) -> Result<(&str, Option<&str>)> {
    let (time, length, function) = match arguments.text("dimension").map(Description::parse) {
        None => (
            arguments.required("time_column_name")?,
            arguments.text("chunk_time_interval"),
            arguments.text("time_partitioning_func"),
        ),
        Some(Description { is_hash: false, column, size, function }) => (column, size, function),
        Some(_) => {
            return Err(Error::unsupported("by_hash as the first dimension")
                .hint("use by_range of the time"));
        }
    };
    if function.is_some() {
        return Err(Error::unsupported("a function that computes the time of a hypertable")
            .hint("store the time in a column"));
    }
    Ok((time, length))
}

pub(super) async fn create_hypertable(
    session: &Arc<Session>,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let (name, (time, length)) = (&arguments.name()?, time_of(arguments)?);
    let (time, chunk_interval) = (Some(time.to_owned()), length.map(str::to_owned));
    let options = &HypertableOptions { time, chunk_interval, ..Default::default() };
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let table = arguments.table(session)?;
            session.check(Need::Define(Object::table(table.database, table.id)))?;
            // CREATE TABLE may have made it one without being asked to.
            let is_implied = table.hypertable().is_some_and(|table| table.is_implied);
            if table.hypertable().is_some() && !is_implied {
                if !arguments.is_set("if_not_exists") {
                    let message = format!("table \"{}\" is already a hypertable", table.name);
                    return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message)
                        .hint("add if_not_exists => true"));
                }
                return Ok(skip(session, "table", &table.name, "is already a hypertable", ""))
                    .map(|_| false);
            }
            if !is_implied && !arguments.is_set("migrate_data") && has_rows(session, name).await? {
                let error = Error::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("table \"{}\" is not empty", table.name),
                );
                return Err(error.hint("add migrate_data => true, which copies its rows"));
            }
            let mut options = options.clone();
            if let Some(definition) = table.definition() {
                let second = dimensions::second(session, definition, arguments)?;
                options.others.extend(second.map(|one| Dimension::option(&[one])));
            }
            add_associated_schema(session, arguments).await?;
            let ddl = Ddl::MakeHypertable { name: name.clone(), options };
            apply_ddl(session, &ddl).await.map(|()| true)
        })
    };
    let is_created = in_transaction(session, name, work).await?;
    if arguments.text("partitioning_column").is_some() {
        session.notice(Notice::plain(
            "partitioning_column changes nothing: SHARD of the database spreads the series",
        ));
    }
    let mut row = names_of(session, &*arguments.table(session)?);
    row.push(("created", truth(is_created)));
    Ok(vec![row])
}

/// Creates the schema for chunks, because later statements may name it. It stays empty.
async fn add_associated_schema(session: &Arc<Session>, arguments: &Arguments) -> Result<()> {
    let is_new = |name: &&str| *name != CHUNK_SCHEMA && session.schema(name).is_err();
    let Some(name) = arguments.text("associated_schema_name").filter(is_new) else { return Ok(()) };
    let create = PostgresStatement::CreateSchema {
        name: Some(name.to_owned()),
        if_not_exists: true,
        owner: None,
        options: Vec::new(),
    };
    Box::pin(crate::postgres::apply(session, &create)).await
}

pub(super) fn names_of(session: &Session, table: &TableSchema) -> Row {
    let schema = session.catalog().database_by_id(table.database).map(|one| one.name.clone());
    vec![
        ("hypertable_id", table.object_id().to_string()),
        ("schema_name", schema.unwrap_or_default()),
        ("table_name", table.name.clone()),
    ]
}

pub(super) async fn set_options(
    session: &Arc<Session>,
    name: Vec<String>,
    options: HypertableOptions,
) -> Result<()> {
    let ddl = &Ddl::AlterTable { name: name.clone(), action: TableAction::Options(options) };
    in_transaction(session, &name, || apply_ddl(session, ddl)).await
}

/// Returns the series table or the hypertable of a call, if the user may change it.
pub(super) fn series_table(session: &Session, arguments: &Arguments) -> Result<Arc<TableSchema>> {
    let table = arguments.table(session)?;
    session.check(Need::Define(Object::table(table.database, table.id)))?;
    if table.is_series() { Ok(table) } else { Err(not_hypertable(&table.name)) }
}

pub(super) async fn set_chunk_interval(
    session: &Arc<Session>,
    declared: &Declared,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let view = arguments.view(session);
    let arguments = &match view.is_some_and(|view| session.catalog().sealed_of(&view).is_some()) {
        true => arguments.of_new_history(session).await?,
        false => arguments.of_history(session),
    };
    if arguments.view(session).is_some() {
        return needless(session, declared, arguments);
    }
    let table = series_table(session, arguments)?;
    if arguments.text("dimension_name").is_some_and(|name| name != table.time_name()) {
        return dimensions::resize(session, arguments).await;
    }
    let chunk_interval = Some(arguments.required("chunk_time_interval")?.to_owned());
    let options = HypertableOptions { chunk_interval, ..Default::default() };
    set_options(session, arguments.name()?, options).await.map(|()| single(""))
}

pub(super) async fn set_integer_now(
    session: &Arc<Session>,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let arguments = &arguments.of_history(session);
    let table = series_table(session, arguments)?;
    let is_set = table.hypertable().is_some_and(|table| table.options.contains_key(INTEGER_NOW));
    if is_set && !arguments.is_set("replace_if_exists") {
        let message = format!("hypertable \"{}\" has an integer_now function", table.name);
        return Err(
            Error::new(sqlstate::DUPLICATE_OBJECT, message).hint("add replace_if_exists => true")
        );
    }
    let mut name = sql::parser::timescale::table_name(arguments.required(INTEGER_NOW)?)?;
    if session.routines_named(&name).first().is_some_and(|(of, _)| of.id != table.database) {
        let error = Error::unsupported("an integer_now function in another schema than its table");
        return Err(error.hint("create the function beside the table"));
    }
    integer_now(session, &name).await?;
    let others = vec![(INTEGER_NOW.to_owned(), name.pop())];
    let options = HypertableOptions { others, ..Default::default() };
    set_options(session, arguments.name()?, options).await?;
    // Unlike TimescaleDB's other functions without a result, this one returns NULL.
    Ok(vec![Row::new()])
}

/// Runs `show_chunks` or `drop_chunks`.
pub(super) async fn chunks(
    session: &Arc<Session>,
    function: Function,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let Some(chunks) = Box::pin(Selection::of_call(session, arguments)).await? else {
        return Ok(Vec::new());
    };
    let mut times = match function {
        Function::DropChunks => Box::pin(expiry::drop_chunks(session, &chunks)).await?,
        _ => Box::pin(chunks.occupied(session)).await?,
    };
    // A statement that has dropped chunks still lists them.
    let (dropped, id) = (session.routines.nesting().dropped_chunks, chunks.table().id);
    let (mut dropped, chosen) = (dropped.lock(), chunks.times());
    if function == Function::DropChunks {
        dropped.extend(times.iter().map(|time| (id, *time)));
    } else {
        let own = dropped.iter().filter(|(table, _)| *table == id).map(|(_, time)| *time);
        times.extend(own.filter(|time| (chosen.min..=chosen.max).contains(time)));
    }
    Ok(chunks.names(&times).into_iter().flat_map(single).collect())
}

/// Accepts a call that has nothing to do for a hypertable or a view. Its result says that nothing was done.
pub(super) fn needless(
    session: &Session,
    declared: &Declared,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let count = if declared.name.starts_with("detach") { "0" } else { "" };
    let mut row = vec![("", count.to_owned())];
    let is_for_all = declared.name == "detach_tablespace" && arguments.text("relation").is_none();
    if !is_for_all && session.view_named(&arguments.name()?).is_none() {
        let table = series_table(session, arguments)?;
        check_column(&table, arguments)?;
        row.extend(names_of(session, &table));
    }
    row.extend(arguments.text("column_name").map(|name| ("column_name", name.to_owned())));
    row.push(("column_stats_id", "-1".to_owned()));
    row.extend(["enabled", "disabled"].map(|name| (name, truth(false))));
    tell_needless(session, declared);
    Ok(vec![row])
}

fn check_column(table: &TableSchema, arguments: &Arguments) -> Result<()> {
    let missing = arguments.text("column_name").filter(|name| table.column(name).is_none());
    missing.map_or(Ok(()), |name| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        Err(Error::new(sqlstate::UNDEFINED_COLUMN, message))
    })
}

/// Accepts a call that has nothing to do for some chunks, if the user may read them.
pub(super) fn same_chunks(
    session: &Session,
    declared: &Declared,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let Some(first) = arguments.text("chunk") else { return Ok(Vec::new()) };
    let catalog = session.catalog();
    let listed = first.trim_start_matches(['{', '[']).trim_end_matches(['}', ']']).split(',');
    for name in listed.chain(arguments.text("chunk2")) {
        let Some((database, id)) = table_of_chunk(&catalog, session.identity().tenant, name) else {
            let message = format!("chunk \"{}\" does not exist", name.trim());
            return Err(
                Error::new(sqlstate::UNDEFINED_TABLE, message).hint("show_chunks lists them")
            );
        };
        session.check(Need::Read(Object::table(database, id)))?;
    }
    let returns_chunk = declared.name.ends_with("compress_chunk");
    Ok(single(if returns_chunk { first } else { "" }))
}
