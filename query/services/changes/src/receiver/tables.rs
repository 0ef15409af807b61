//! Creates the tables and columns that a sender has and the receiver lacks. They get the types and the
//! key, but no defaults, indexes or other constraints.

use std::sync::Arc;

use meta::{AlterTable, COMMANDS_MAX, Command, Database, NewColumn};
use model::{Codec, ColumnKind, sqlstate};
use session::Session;
use sql::fragment::Fragment;
use values::error::{Error, Result};
use values::quoting;

use super::run;
use crate::shape::{ColumnShape, TableKind, TableShape};

/// If another sender does the same at this moment, one fails and sends its body again.
pub(super) async fn prepare(
    session: &Arc<Session>,
    database: &Database,
    sent: &TableShape,
) -> Result<()> {
    let table = session.catalog().relation(database.id, &sent.name).cloned();
    let here = table.as_deref().map(TableShape::of);
    let missing: Vec<_> = sent
        .columns
        .iter()
        .filter(|column| here.as_ref().is_none_or(|it| it.column(&column.name).is_none()))
        .collect();
    here.map_or(Ok(()), |here| check_key(&here, sent))?;
    let Some(first) = missing.first() else { return Ok(()) };
    if database.options.strict_write {
        let message =
            format!("table \"{}\" or its column \"{}\" does not exist", sent.name, first.name);
        return Err(refusal(message)
            .hint("the database has STRICT_WRITE: tables and columns are made by SQL"));
    }
    let name = Fragment::dotted([&database.name, &sent.name]);
    match table {
        None if sent.kind == TableKind::Series => {
            let (name, columns) =
                (sent.name.clone(), missing.into_iter().map(new_column).collect());
            session
                .submit_all(vec![Command::CreateTable {
                    database: database.id,
                    name,
                    columns,
                    keyless: sent.is_keyless,
                    key_name: None,
                }])
                .await
        }
        None => run(session, create_statement(&name, sent)).await.map(drop),
        Some(table) if table.definition().is_none() => {
            for columns in missing.chunks(COMMANDS_MAX) {
                let commands = columns
                    .iter()
                    .map(|one| Command::AlterTable {
                        table: table.id,
                        change: AlterTable::Add(new_column(one)),
                    })
                    .collect();
                session.submit_all(commands).await?;
            }
            Ok(())
        }
        Some(_) => {
            let actions = Fragment::join(
                ", ",
                missing
                    .into_iter()
                    .map(|one| definition(one).clause("ADD COLUMN IF NOT EXISTS {0}")),
            );
            run(session, Fragment::fill("ALTER TABLE {0} {1}", &[&name, &actions])).await.map(drop)
        }
    }
}

fn refusal(message: String) -> Error {
    Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

fn check_key(here: &TableShape, sent: &TableShape) -> Result<()> {
    let difference = if !keeps_rows_apart(here, sent) {
        format!("{} here, and {} at the sender", key_in_words(here), key_in_words(sent))
    } else if here.time().and(sent.time()).is_some()
        && here.has_integer_time() != sent.has_integer_time()
    {
        "an integer as its time on only one side".to_owned()
    } else {
        return Ok(());
    };
    let message = format!("table \"{}\" has {difference}", sent.name);
    Err(refusal(message).hint("give it the sender's key, or rename it"))
}

/// Returns whether rows replace each other here exactly if they do at the sender.
fn keeps_rows_apart(here: &TableShape, sent: &TableShape) -> bool {
    let is_series = here.kind == TableKind::Series;
    let becomes_tag = |name: &str| {
        is_series
            && here.column(name).is_none()
            && sent.column(name).is_some_and(|it| it.kind == ColumnKind::Tag)
    };
    // The tags of other senders are NULL.
    let stays_null = |name: &str| is_series && sent.column(name).is_none();
    here.is_keyless == sent.is_keyless
        && (here.is_keyless
            || (sent.key.iter().all(|name| here.key.contains(name) || becomes_tag(name))
                && here.key.iter().all(|name| sent.key.contains(name) || stays_null(name))))
}

fn key_in_words(shape: &TableShape) -> String {
    if shape.is_keyless {
        "no key".to_owned()
    } else {
        format!("the key ({})", shape.key.join(", "))
    }
}

fn new_column(column: &ColumnShape) -> NewColumn {
    let ColumnShape { name, kind, declared, exact_type, geometry } = column.clone();
    let exact_type = exact_type.filter(|_| column.is_field());
    NewColumn {
        name,
        kind,
        not_null: kind == ColumnKind::Time,
        codec: Codec::Default,
        shape: geometry,
        declared,
        exact_type,
        default: None,
    }
}

fn definition(column: &ColumnShape) -> Fragment {
    Fragment::fill(
        "{0} {1}",
        &[&Fragment::name(&column.name), &Fragment::column_type(&column.column_type())],
    )
}

fn create_statement(name: &Fragment, shape: &TableShape) -> Fragment {
    let key = Fragment::names(shape.key.iter().filter(|_| !shape.is_keyless))
        .clause(", PRIMARY KEY ({0})");
    let storage = shape.time().map_or(Fragment::sql("USING heap"), |time| {
        let tags: Vec<_> = shape.key.iter().filter(|name| **name != time.name).map(|name| quoting::name(name)).collect();
        let options = "WITH (timescaledb.hypertable, timescaledb.partition_column = {0}, timescaledb.segmentby = {1})";
        Fragment::fill(options, &[&Fragment::text(&time.name), &Fragment::text(&tags.join(", "))])
    });
    let columns = Fragment::join(", ", shape.columns.iter().map(definition));
    Fragment::fill("CREATE TABLE {0} ({1}{2}) {3}", &[name, &columns, &key, &storage])
}
