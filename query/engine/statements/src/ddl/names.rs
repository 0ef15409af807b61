//! SET SCHEMA, and other names for databases, enums and functions. The texts that name the object follow it.
//!
//! Invariant: they do so in the same transaction, which fails if one would mean something else afterwards.

mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use catalog::uses::names::{NameKind, in_database, renamed};
use catalog::uses::{self, Binding};
use futures::future::BoxFuture;
use meta::{
    Catalog, Command, Database, DatabaseChange, Dependent, Securable, Used, UsesCommand, ViewChange,
};
use model::routine::Routine;
use model::{DatabaseId, sqlstate};
use runtime::access::Need;
use session::Session;
use session::planning::uses::{bind, keep_overloads, submit_record};
use session::write::ordinary::atomically;
use sql::statement::definition::{Moved, SetSchema};
use sql::statement::routines::Signature;
use values::error::{Error, Result};

use crate::ddl::skip;
use crate::output::Output;
use crate::timescale::jobs;

/// Runs ALTER DATABASE or ALTER SCHEMA … RENAME TO.
pub(super) async fn rename_database(session: &Session, old: &str, new: &str) -> Result<()> {
    session.check(Need::Extend)?;
    let (catalog, database) = (session.catalog(), session.user_database(old)?);
    session.check(Need::own_schema(database.id))?;
    let objects = catalog.objects_in(&database);
    let known = uses::dependents(&catalog, database.tenant, &objects);
    let change = DatabaseChange::Name(new.to_owned());
    let mut commands = vec![
        Command::AlterDatabase { database: database.id, change },
        Command::Uses(UsesCommand::Expect(objects, known)),
    ];
    commands.extend(jobs::follow_name(&catalog, &database, new));
    commands.extend(uses::bodies::rewrite(&catalog, database.tenant, &|_, path| {
        in_database(path, old, new)
    }));
    // All of them: a view may wait for a table of the database, or call its `promql()`.
    for dependent in catalog.definitions(database.tenant) {
        commands.extend(uses::rewrite(&catalog, dependent, &|one| {
            renamed(&one.form, &one.text, &|_, path| in_database(path, old, new))
        })?);
    }
    session.submit_all(commands).await
}

/// Runs ALTER FUNCTION … RENAME TO, in the open transaction. The function keeps its number, and so its grants.
pub(crate) async fn rename_function(
    session: &Session,
    function: &Signature,
    name: &str,
) -> Result<()> {
    let (database, old) = routines::define::find(session, function)?;
    session.check(Need::Create(database.id))?;
    jobs::check_movable(&session.catalog(), &database, &old)?;
    if database.routines.iter().any(|it| it.name == name && it.input_types() == old.input_types()) {
        let message = format!("function \"{name}\" already exists with same argument types");
        return Err(Error::new(routines::DUPLICATE_FUNCTION, message).hint("choose another name"));
    }
    for name in [&old.name, name] {
        Box::pin(keep_overloads(session, &database, name)).await?;
    }
    if database.id != DatabaseId::TEMPORARY {
        Box::pin(crate::extensions::keep_calls(session, name)).await?;
    }
    let followers = Followers::of(session, vec![Used::Function(database.id, old.number)]).await?;
    let new = Routine { name: name.to_owned(), ..old.clone() };
    routines::define::warn_if_hidden(session, &database, &new);
    let define = |old: Option<&Routine>| Command::DefineRoutine {
        database: database.id,
        old: old.cloned().map(Box::new),
        new: Some(Box::new(new.clone())),
    };
    jobs::check_definable(session, &define(None))?;
    // The catalog checks only the name that a command finds, so the second one checks the new name.
    session.submit_all(vec![define(Some(&old)), define(Some(&new))]).await?;
    followers.follow(session, &database.name, Some(name)).await
}

/// Runs ALTER … SET SCHEMA.
pub(super) async fn set_schema(session: &Arc<Session>, statement: &SetSchema) -> Result<Output> {
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let object = match find(session, statement) {
                Err(error) if statement.if_exists && error.names_unknown() => {
                    let name = statement.name.join(".");
                    return Ok(skip(session, "relation", &name, "does not exist", statement.tag()));
                }
                found => found?,
            };
            move_object(session, object, &*session.schema(&statement.schema)?).await?;
            Ok(Output::Done(statement.tag()))
        })
    };
    let database = session.schema(&session.locate(&statement.name)?.0).map(|one| one.id);
    atomically(session, database.unwrap_or_default(), work).await
}

/// The definitions that name some objects, before these get other names.
pub(super) struct Followers {
    before: Arc<Catalog>,
    objects: Vec<Used>,
    bindings: BTreeMap<Dependent, Binding>,
}

impl Followers {
    /// Finds them, in the open transaction. A relation is among its own, because it may have bare names.
    pub(super) async fn of(session: &Session, objects: Vec<Used>) -> Result<Self> {
        let (before, mut bindings) = (session.catalog(), BTreeMap::new());
        let mut all = uses::dependents(&before, session.identity().tenant, &objects);
        all.extend(objects.iter().filter_map(|one| one.relation()).map(Dependent::Relation));
        for dependent in all.iter().copied() {
            bindings.insert(dependent, Box::pin(bind(session, &before, dependent)).await);
        }
        session.submit_all(vec![Command::Uses(UsesCommand::Expect(objects.clone(), all))]).await?;
        Ok(Self { before, objects, bindings })
    }

    fn rewrite_bodies(&self, session: &Session, schema: &str, name: Option<&str>) -> Vec<Command> {
        uses::bodies::rewrite(&session.catalog(), session.identity().tenant, &|kind, path| {
            let new = vec![schema.to_owned(), name.unwrap_or(path.last()?).to_owned()];
            uses::bodies::names_only(&self.before, &self.objects, kind, path).then_some(new)
        })
    }

    /// Rewrites them once the objects are in `schema`, with a new `name` if one is given.
    pub(super) async fn follow(
        self,
        session: &Session,
        schema: &str,
        name: Option<&str>,
    ) -> Result<()> {
        let catalog = session.catalog();
        let mut commands = self.rewrite_bodies(session, schema, name);
        let tenant = catalog.tenant_by_id(session.identity().tenant);
        let successor = |old| match (old, tenant) {
            (Dependent::Relation(id), Some(tenant)) => Dependent::Relation(tenant.successor(id)),
            (Dependent::Policies(id), Some(tenant)) => Dependent::Policies(tenant.successor(id)),
            _ => old,
        };
        for old in self.bindings.keys().copied() {
            let is_moved =
                matches!(old, Dependent::Relation(id) if self.objects.contains(&Used::Rows(id)));
            let rename = |kind: NameKind, path: &[String]| {
                let (meant, own) = (uses::resolve(&self.before, old, kind, path), path.last()?);
                if !meant.iter().any(|object| self.objects.contains(object)) {
                    let home = self.before.database_of(*meant.first()?)?;
                    return is_moved.then(|| vec![home.name.clone(), own.clone()]);
                }
                Some(match (name, path) {
                    (Some(name), [_]) => vec![name.to_owned()],
                    _ => vec![schema.to_owned(), name.unwrap_or(own).to_owned()],
                })
            };
            let change = |one: &meta::StoredText| renamed(&one.form, &one.text, &rename);
            commands.extend(uses::rewrite(&catalog, successor(old), &change)?);
        }
        session.submit_all(commands).await?;
        let catalog = session.catalog();
        for (old, before) in &self.bindings {
            let now = Box::pin(bind(session, &catalog, successor(*old))).await;
            // The default of an enum's column loses its cast instead.
            let has_lost = name.is_none() && now.uses.objects.len() < before.uses.objects.len();
            let read = |of: &Binding| -> BTreeSet<_> {
                of.uses
                    .relations_read()
                    .into_iter()
                    .map(|id| successor(Dependent::Relation(id)))
                    .collect()
            };
            // A text may call several overloads by the name that only one of them loses.
            let has_lost_call = name.is_some()
                && before.uses.objects.iter().any(|used| {
                    matches!(used.1, Used::Function(..)) && !now.uses.objects.contains(used)
                });
            if has_lost
                || has_lost_call
                || read(before) != read(&now)
                || (before.is_complete && !now.is_complete)
            {
                let name = self.before.describe_part(*old, &meta::Part::Whole).unwrap_or_default();
                let message = format!("{name} cannot follow, because its names would mean others");
                return Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .hint("drop it first, and create it again afterwards"));
            }
            submit_record(session, successor(*old)).await?;
        }
        Ok(())
    }
}

fn find(session: &Session, SetSchema { kind, name, .. }: &SetSchema) -> Result<Used> {
    let missing =
        |code, what| Error::new(code, format!("{what} \"{}\" does not exist", name.join(".")));
    if let Moved::Function(inputs) = kind {
        let signature = Signature { name: name.clone(), inputs: inputs.clone() };
        let (database, function) = routines::define::find(session, &signature)?;
        return Ok(Used::Function(database.id, function.number));
    }
    if *kind == Moved::Type {
        let found = session.database_of_enum(name).and_then(|database| {
            let own = database.enums.iter().find(|one| Some(&one.name) == name.last())?;
            Some(Used::Enum(database.id, own.number))
        });
        return found.ok_or_else(|| missing(sqlstate::UNDEFINED_OBJECT, "type"));
    }
    match (session.relation_named(name), super::tables::stored_view(session, name)?, kind) {
        (Some(table), _, Moved::Table) => Ok(Used::Rows(table.id)),
        (Some(one), _, Moved::View) if crate::snapshots::is_named(session, name) => {
            Ok(Used::Rows(one.id))
        }
        (Some(one), _, Moved::Sequence) if one.sequence().is_some() => Ok(Used::Rows(one.id)),
        (_, Some(view), Moved::Table | Moved::View) => Ok(Used::Rows(view.id)),
        (None, None, _) => Err(missing(sqlstate::UNDEFINED_TABLE, "relation")),
        _ => {
            let message = format!("\"{}\" is a relation of another kind", name.join("."));
            Err(Error::new(sqlstate::WRONG_OBJECT_TYPE, message).hint("use ALTER TABLE"))
        }
    }
}

async fn move_object(session: &Arc<Session>, object: Used, to: &Database) -> Result<()> {
    let (catalog, gone) = (session.catalog(), || catalog_conflict("the object was dropped"));
    let from = catalog.database_of(object).ok_or_else(gone)?;
    if [from.id, to.id].contains(&DatabaseId::TEMPORARY) {
        return Err(Error::unsupported("a move into or out of pg_temp").hint("create it there"));
    }
    check_move(session, object, from.id, to.id)?;
    if from.id == to.id {
        return Ok(());
    }
    submit_record(session, Dependent::Functions(from.id)).await?;
    session.submit_all(vec![Command::Uses(UsesCommand::ExpectMovable(object, to.id))]).await?;
    let taken = |code| {
        let name = catalog.describe(object).unwrap_or_default();
        Err(Error::new(code, format!("{name} already exists in schema \"{}\"", to.name)))
    };
    let (objects, commands) = match object {
        Used::Enum(_, number) => {
            let own = catalog.enum_type(from.id, number).ok_or_else(gone)?;
            if to.enums.iter().any(|other| other.name == own.name) {
                return taken(sqlstate::DUPLICATE_OBJECT);
            }
            let labels = Some(own.labels.clone());
            let define = |database, old, new| Command::DefineEnum {
                database,
                name: own.name.clone(),
                old,
                new,
                body: own.body.clone(),
            };
            (vec![object], vec![define(from.id, labels.clone(), None), define(to.id, None, labels)])
        }
        Used::Function(_, number) => {
            let own = catalog.function(from.id, number).ok_or_else(gone)?;
            jobs::check_movable(&catalog, from, own)?;
            if to
                .routines
                .iter()
                .any(|it| it.name == own.name && it.input_types() == own.input_types())
            {
                return taken(routines::DUPLICATE_FUNCTION);
            }
            for database in [from.as_ref(), to] {
                Box::pin(keep_overloads(session, database, &own.name)).await?;
            }
            let own = Some(Box::new(own.clone()));
            let define = |database, old, new| Command::DefineRoutine { database, old, new };
            (vec![object], vec![define(from.id, own.clone(), None), define(to.id, None, own)])
        }
        _ => {
            let id = object.relation().ok_or_else(gone)?;
            if session.has_relation(&to.name, catalog.relation_name(id).ok_or_else(gone)?.1) {
                return taken(sqlstate::DUPLICATE_TABLE);
            }
            let Some(view) = catalog.view_by_id(id) else {
                return Box::pin(tables::move_table(
                    session,
                    catalog.table_by_id(id).ok_or_else(gone)?,
                    to,
                ))
                .await;
            };
            (Used::whole(id).to_vec(), vec![view.altered(ViewChange::Database(to.id))])
        }
    };
    let followers = Followers::of(session, objects).await?;
    session.submit_all(with_grants(session, object, commands)).await?;
    followers.follow(session, &to.name, None).await
}

fn securable(object: Used) -> Securable {
    match object {
        Used::Enum(database, number) => Securable::Type(database, number),
        Used::Function(database, number) => Securable::Function(database, number),
        _ => Securable::Relation(object.relation().unwrap_or_default()),
    }
}

fn check_move(session: &Session, object: Used, from: DatabaseId, to: DatabaseId) -> Result<()> {
    session.check(Need::Own(from, securable(object)))?;
    session.check(Need::Create(to))
}

/// Lets a function or a type that some commands create again keep its owner and its grants.
fn with_grants(session: &Session, object: Used, mut commands: Vec<Command>) -> Vec<Command> {
    let moved = commands.iter().find_map(Command::created);
    let acl = || meta::Acl::clone(&session.catalog().acl(securable(object)));
    commands.extend(moved.map(|name| Command::Acl(name, meta::AclCommand::Restore(acl()))));
    commands
}
