//! CREATE, ALTER and DROP of enums, domains and composite types, and the statements that create them again.

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{Command, Database, Used};
use model::ordinary::{ColumnDefault, OrdinaryColumn};
use model::user_type::TypeBody;
use sql::object_names::{Name, each_name};
use sql::statement::definition::EnumAction;
use sql::statement::ordinary::{Ddl, NewTable};
use table_definitions::define::{check_one_dimension, has_dependents};
use table_definitions::written::dump::statement_of_type;
use values::error::{Error, Result};

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::names::Followers;
use crate::ddl::ordinary::planned_definition;
use crate::ddl::{skip, type_changes};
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
    if let (EnumAction::Alter(alteration), [name]) = (action, names) {
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                // This refuses a missing type, and a user who does not own it.
                command(session, name, action)?;
                let found = session.database_of_enum(name).zip(name.last());
                let (database, name) = found.ok_or_else(|| catalog_conflict("the type is gone"))?;
                type_changes::alter(session, database.id, name, alteration).await
            })
        };
        let database = session.database_of_enum(name).map(|own| own.id).unwrap_or_default();
        return atomically(session, database, work).await.map(|()| Output::Done(action.tag()));
    }
    let mut commands = Vec::new();
    for name in names {
        let command = command(session, name, action)?;
        commands.extend(command.filter(|command| !commands.contains(command)));
    }
    if let Some(Command::DefineEnum { name, old: Some(old), new: Some(new), .. }) = commands.first()
        && !new.starts_with(old)
    {
        Box::pin(crate::sealing::followers::check_new_order(session, name)).await?;
    }
    if let (EnumAction::Define { table, is_domain }, Some(Command::DefineEnum { body, .. })) =
        (action, commands.first_mut())
    {
        *body = Some(Box::new(Box::pin(body_of(session, table, *is_domain)).await?));
    }
    match (action, commands.first()) {
        (EnumAction::Drop { cascade, .. }, _) => {
            drop_objects(session, commands, DropMode::of(*cascade)).await?
        }
        (_, Some(Command::RenameEnum(database, from, to))) => {
            let work = || -> BoxFuture<'_, _> { Box::pin(rename(session, *database, from, to)) };
            atomically(session, *database, work).await?;
        }
        _ => session.submit_all(commands).await?,
    }
    Ok(Output::Done(action.tag()))
}

/// Plans a domain or a composite type as the table that has its columns.
pub(super) async fn body_of(
    session: &Arc<Session>,
    written: &NewTable,
    is_domain: bool,
) -> Result<TypeBody> {
    let mut written = NewTable { if_not_exists: false, ..written.clone() };
    let name = written.name.last().cloned().unwrap_or_default();
    for (at, check) in written.constraints.iter_mut().filter(|one| one.name.is_none()).enumerate() {
        check.name =
            Some(if at == 0 { format!("{name}_check") } else { format!("{name}_check{at}") });
    }
    let table = planned_definition(session, &Ddl::CreateTable(written)).await?;
    let mut columns = table.columns.iter();
    columns.try_for_each(|one| check_one_dimension(&one.name, &one.column_type))?;
    for text in table.expressions() {
        each_name(&mut sql::written::read_expression(text)?, &|named| match named {
            Name::Function(called)
                if !session.routines_named(&sql::ast::parts(called)?).is_empty() =>
            {
                Err(Error::unsupported(format!("the function {called} in a domain"))
                    .hint("call it in the checks or defaults of the tables"))
            }
            // The texts of a domain follow no renaming of that type or its schema.
            Name::Type(cast)
                if sql::ast::parts(cast)?.last().is_some_and(|last| has_body(session, last)) =>
            {
                Err(Error::unsupported(format!("a cast to {cast} in a domain"))
                    .hint("leave it out, or cast to a base type"))
            }
            _ => Ok(()),
        })?;
    }
    let has_any = |test: fn(&OrdinaryColumn) -> bool| table.columns.iter().any(test);
    let (what, hint) = if table.user_types().any(|own| own.database.is_some()) {
        ("a type of another schema", "create both in one schema")
    } else if has_any(|one| one.default.as_ref().and_then(ColumnDefault::sequence).is_some()) {
        ("a sequence", "give the columns their own defaults")
    } else if !is_domain && (!table.checks.is_empty() || has_any(|one| one.not_null)) {
        ("a domain with constraints", "give the field the base type")
    } else {
        return Ok(TypeBody { is_domain, table });
    };
    Err(Error::unsupported(format!("{what} within the type \"{name}\"")).hint(hint))
}

/// Returns whether a bare name means a domain or a composite type.
pub(crate) fn has_body(session: &Session, name: &String) -> bool {
    let database = session.database_of_enum(std::slice::from_ref(name));
    database.is_some_and(|all| all.enums.iter().any(|one| one.name == *name && one.body.is_some()))
}

/// Finds the database of a type for a column.
pub(super) fn usable_type(session: &Session, name: &[String]) -> Result<Option<model::DatabaseId>> {
    let Some(database) = session.database_of_enum(name) else { return Ok(None) };
    let need = Need::Use(meta::Securable::Schema(database.id), meta::Privileges::USAGE);
    session.check(need).map(|()| Some(database.id))
}

fn command(session: &Session, name: &[String], action: &EnumAction) -> Result<Option<Command>> {
    let database = match (action, session.database_of_enum(name)) {
        (EnumAction::Define { table, .. }, _) => {
            let create =
                EnumAction::Create { labels: Vec::new(), if_not_exists: table.if_not_exists };
            return command(session, name, &create);
        }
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
    if matches!(action, EnumAction::Add { .. }) && old.is_some_and(|old| old.body.is_some()) {
        return Err(Error::new(
            model::sqlstate::WRONG_OBJECT_TYPE,
            format!("{name} is not an enum"),
        ));
    }
    change_of(session, &database, name, action)
}

fn change_of(
    session: &Session,
    database: &Database,
    name: &str,
    action: &EnumAction,
) -> Result<Option<Command>> {
    let old = database.enums.iter().find(|one| one.name == name).map(|one| one.labels.clone());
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
        (EnumAction::Create { .. } | EnumAction::Define { .. }, _) => {
            return Err(Error::new("42710", format!("type \"{name}\" already exists")));
        }
        (EnumAction::Drop { if_exists: true, .. }, None) => {
            return skipped("type", name, "does not exist");
        }
        (_, None) => return Err(Error::new("42704", format!("type \"{name}\" does not exist"))),
        (EnumAction::Rename(to), _) => {
            return Ok(Some(Command::RenameEnum(database.id, name.to_owned(), to.clone())));
        }
        (EnumAction::Owner | EnumAction::Alter(_), _) => return Ok(None),
        (EnumAction::Drop { .. }, _) => check_unused(session, database, name).map(|()| None)?,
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
    Ok(Some(Command::DefineEnum {
        database: database.id,
        name: name.to_owned(),
        old,
        new,
        body: None,
    }))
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
    let has_it = |body: &TypeBody| body.table.column_of_type(None, name).is_some();
    if let Some(outer) = database.enums.iter().find(|one| one.body.as_deref().is_some_and(has_it)) {
        return Err(has_dependents(&format!("type {name}"), &format!("type {}", outer.name))
            .hint("drop that type first"));
    }
    // The temporary tables of a session borrow the enums of one database.
    let temporary = catalog
        .database_by_id(model::DatabaseId::TEMPORARY)
        .filter(|own| own.enums == database.enums);
    let temporary = temporary.into_iter().flat_map(|own| catalog.relations(own.id));
    for table in catalog.relations(database.id).chain(temporary) {
        if let Some(column) = table.definition().and_then(|table| table.column_of_type(None, name))
        {
            let column = format!("column {} of table {}", column.name, table.name);
            return Err(has_dependents(&format!("type {name}"), &column)
                .hint("drop the column first, or change its type"));
        }
    }
    Ok(())
}

/// Returns the statements that create the types of a database.
pub(crate) fn statements(catalog: &meta::Catalog, database: &Database) -> Vec<String> {
    let mut types: Vec<_> = database.enums.iter().collect();
    types.sort_by_cached_key(|one| one.depth());
    types.into_iter().map(|one| statement_of_type(catalog, &database.name, one)).collect()
}
