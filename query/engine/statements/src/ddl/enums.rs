//! CREATE TYPE, ALTER TYPE and DROP TYPE, and the statements that create the types of a database again.

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{Command, Database, Formats, Used};
use sql::statement::definition::EnumAction;
use table_definitions::define::has_dependents;
use values::error::{Error, Result};
use values::quoting::{self, dotted};

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::names::Followers;
use crate::ddl::ordinary::has_ordinary_tables;
use crate::ddl::skip;
use crate::nodes::require_formats;
use crate::output::Output;
use catalog::deferred::catalog_conflict;
use catalog::pg_catalog::exported::exported;
use catalog::pg_catalog::types;
use runtime::access::Need;
use session::Session;
use session::write::ordinary::atomically;

pub(super) async fn define(
    session: &Arc<Session>,
    names: &[Vec<String>],
    action: &EnumAction,
) -> Result<Output> {
    let mut commands = Vec::new();
    for name in names {
        let command = command(session, name, action)?;
        commands.extend(command.filter(|command| !commands.contains(command)));
    }
    if !has_ordinary_tables(session).await? {
        let what = "a type while some nodes run an older version";
        return Err(Error::unsupported(what).hint("upgrade all nodes"));
    }
    if let Some(Command::DefineEnum { name, old: Some(old), new: Some(new), .. }) = commands.first()
        && !new.starts_with(old)
    {
        Box::pin(crate::sealing::followers::check_new_order(session, name)).await?;
    }
    match (action, commands.first()) {
        (EnumAction::Drop { cascade, .. }, _) => {
            drop_objects(session, commands, DropMode::of(*cascade)).await?
        }
        (_, Some(Command::RenameEnum(database, from, to))) => {
            require_formats(session, Formats::HYPERTABLES, "the renaming of a type").await?;
            let work = || -> BoxFuture<'_, _> { Box::pin(rename(session, *database, from, to)) };
            atomically(session, *database, work).await?;
        }
        _ => session.submit_all(commands).await?,
    }
    Ok(Output::Done(action.tag()))
}

fn command(session: &Session, name: &[String], action: &EnumAction) -> Result<Option<Command>> {
    let database = match (action, session.database_of_enum(name)) {
        (EnumAction::Create { .. }, _) => session.user_database(&session.split_table(name)?.0)?,
        (_, Some(database)) => database,
        (EnumAction::Drop { if_exists: true, .. }, None)
            if session
                .split_table(name)
                .and_then(|(own, _)| session.user_database(&own))
                .is_err() =>
        {
            drop(skip(session, "type", &name.join("."), "does not exist", action.tag()));
            return Ok(None);
        }
        (_, None) => session.user_database(&session.split_table(name)?.0)?,
    };
    let name = name.last().map_or("", String::as_str);
    let old = database.enums.iter().find(|one| one.name == name);
    match (
        action,
        old.map(|old| Need::Own(database.id, meta::Securable::Type(database.id, old.number))),
    ) {
        (EnumAction::Create { .. }, _) | (_, None) => session.check(Need::Create(database.id))?,
        (EnumAction::Drop { .. }, Some(need)) => session.check_drop(need, database.id)?,
        (_, Some(need)) => session.check(need)?,
    }
    let old = old.map(|one| one.labels.clone());
    let skipped = |what, name, because| {
        drop(skip(session, what, name, because, action.tag()));
        Ok(None)
    };
    let new = match (action, &old) {
        (EnumAction::Create { labels, .. }, None) if types::find(exported()?, name).is_none() => {
            Some(labels.clone())
        }
        (EnumAction::Create { if_not_exists: true, .. }, _) => {
            return skipped("type", name, "already exists");
        }
        (EnumAction::Create { .. }, _) => {
            return Err(Error::new("42710", format!("type \"{name}\" already exists")));
        }
        (EnumAction::Drop { if_exists: true, .. }, None) => {
            return skipped("type", name, "does not exist");
        }
        (_, None) => return Err(Error::new("42704", format!("type \"{name}\" does not exist"))),
        (EnumAction::Rename(to), _) => {
            return Ok(Some(Command::RenameEnum(database.id, name.to_owned(), to.clone())));
        }
        (EnumAction::Owner, _) => return Ok(None),
        (EnumAction::Drop { .. }, _) => check_unused(session, &database, name).map(|()| None)?,
        (EnumAction::Add { label, if_not_exists: true, .. }, Some(old)) if old.contains(label) => {
            return skipped("enum label", label, "already exists");
        }
        (EnumAction::Add { label, beside, .. }, Some(old)) => {
            let place = |(other, is_after): &(String, bool)| {
                let message = || format!("\"{other}\" is not an existing enum label");
                let at = old.iter().position(|one| one == other);
                at.map(|at| at + usize::from(*is_after))
                    .ok_or_else(|| Error::new("22023", message()))
            };
            let mut labels = old.clone();
            labels.insert(beside.as_ref().map_or(Ok(old.len()), place)?, label.clone());
            Some(labels)
        }
    };
    Ok(Some(Command::DefineEnum { database: database.id, name: name.to_owned(), old, new }))
}

async fn rename(session: &Session, id: model::DatabaseId, from: &str, to: &str) -> Result<()> {
    let catalog = session.catalog();
    let database =
        catalog.database_by_id(id).ok_or_else(|| catalog_conflict("its database was dropped"))?;
    if types::find(exported()?, to).is_some()
        || database.enums.iter().any(|one| one.name == to)
        || catalog.relation(database.id, to).is_some()
    {
        return Err(Error::new("42710", format!("type \"{to}\" already exists")));
    }
    let own =
        database.enums.iter().find(|one| one.name == from).map(|it| Used::Enum(id, it.number));
    // A signature has no schemas, so its callers would find that other type.
    let is_taken =
        catalog.databases(database.tenant).flat_map(|it| &it.enums).any(|it| it.name == to);
    let users = catalog::uses::dependents(&catalog, database.tenant, own.as_slice());
    if is_taken && users.iter().any(|it| matches!(it, meta::Dependent::Functions(_))) {
        let message = format!("a function uses type {from}, and another schema has a type {to}");
        return Err(Error::new(model::sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .hint("choose another name"));
    }
    let followers = Followers::of(session, Vec::from_iter(own)).await?;
    session.submit_all(vec![Command::RenameEnum(id, from.to_owned(), to.to_owned())]).await?;
    followers.follow(session, &database.name, Some(to)).await
}

fn check_unused(session: &Session, database: &Database, name: &str) -> Result<()> {
    let catalog = session.catalog();
    // The temporary tables of a session borrow the enums of one database.
    let temporary = catalog.database_by_id(model::DatabaseId::TEMPORARY).filter(|own| {
        own.enums == database.enums && session.dialect() == model::Dialect::Postgresql
    });
    let temporary = temporary.into_iter().flat_map(|own| catalog.relations(own.id));
    for table in catalog.relations(database.id).chain(temporary) {
        if let Some(column) = table.definition().and_then(|table| table.column_of_enum(name)) {
            let column = format!("column {} of table {}", column.name, table.name);
            return Err(has_dependents(&format!("type {name}"), &column)
                .hint("drop the column first, or change its type"));
        }
    }
    Ok(())
}

/// Returns the statements that create the types of a database.
pub(crate) fn statements(database: &Database) -> impl Iterator<Item = String> {
    database.enums.iter().map(|one| {
        let labels: Vec<_> = one.labels.iter().map(|label| quoting::text(label)).collect();
        let name = dotted(&[database.name.clone(), one.name.clone()]);
        format!("CREATE TYPE IF NOT EXISTS {name} AS ENUM ({})", labels.join(", "))
    })
}
