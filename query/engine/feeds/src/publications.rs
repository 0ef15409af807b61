//! CREATE, ALTER and DROP PUBLICATION. A publication grants nothing: a slot reads as its user.

use std::collections::BTreeSet;
use std::sync::Arc;

use meta::{Command, Operation, Publication, PublicationChange, TenantChange};
use model::{TableId, TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use sql::statement::feeds::{PublicationAction, PublishedObject};
use values::error::{Error, Result};

use crate::{duplicate, invalid, missing, published_parts, skip};

const KIND: &str = "publication";

pub(crate) async fn create(
    session: &Session,
    name: &str,
    objects: &[PublishedObject],
    options: &[(String, String)],
) -> Result<()> {
    // ALL on a database includes its publications.
    let (catalog, tenant) = (session.catalog(), session.identity().tenant);
    let alters =
        |id| session.check(Need::Use(meta::Securable::Schema(id), meta::Privileges::ALTER));
    if objects.is_empty() || !catalog.databases(tenant).any(|one| alters(one.id).is_ok()) {
        session.check(Need::Extend)?;
    }
    let mut new = Publication {
        created_ns: session.database().now_ns(),
        owner: session.new_owner()?,
        has_all_tables: false,
        databases: BTreeSet::new(),
        tables: BTreeSet::new(),
        operations: Operation::ALL.into(),
        parts: Vec::new(),
        skips_histories: true,
        server_logs: None,
    };
    add_all(session, &mut new, objects).await?;
    set_options(&mut new, options)?;
    published_parts::check_lists(&session.catalog(), name, &new)?;
    new.server_logs = Some(session.catalog().server_logs(session.identity().tenant));
    let command = creation(session, name, new)?;
    session.submit_all(vec![command]).await
}

pub(crate) async fn alter(session: &Session, name: &str, action: &PublicationAction) -> Result<()> {
    use PublicationAction::{Add, Owner, Remove, Rename, Replace, Set};
    let old = owned(session, name)?.ok_or_else(|| missing(KIND, name))?;
    let (mut new, catalog) = (old.clone(), session.catalog());
    new.tables.retain(|id| catalog.table_by_id(*id).is_some());
    new.parts.retain(|part| new.tables.contains(&part.table));
    match action {
        Add(_) | Replace(_) | Remove(_) if old.has_all_tables => {
            let message = format!("publication \"{name}\" is defined as FOR ALL TABLES");
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Add(objects) => {
            for object in objects {
                if !add(session, &mut new, object).await? {
                    let message =
                        format!("{} is already member of publication \"{name}\"", in_words(object));
                    return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message));
                }
            }
        }
        Replace(objects) => {
            (new.databases, new.tables, new.parts) = Default::default();
            add_all(session, &mut new, objects).await?;
        }
        Remove(objects) => objects.iter().try_for_each(|object| take(session, &mut new, object))?,
        Set(options) => set_options(&mut new, options)?,
        Owner(user) => {
            let user = user.as_deref().unwrap_or(session.user_name());
            new.owner = session.role_or_user(user).ok_or_else(|| missing("role", user))?;
        }
        Rename(to) => {
            return session
                .submit_all(vec![
                    change(session, name, Some(old), None),
                    creation(session, to, new)?,
                ])
                .await;
        }
    }
    if matches!(action, Add(_) | Replace(_) | Set(_)) {
        published_parts::check_lists(&catalog, name, &new)?;
    }
    session.submit_all(vec![change(session, name, Some(old), Some(new))]).await
}

pub(crate) async fn remove(session: &Session, names: &[String], if_exists: bool) -> Result<()> {
    let mut commands = Vec::new();
    for name in BTreeSet::from_iter(names) {
        match owned(session, name)? {
            None if if_exists => skip(session, &missing(KIND, name)),
            None => return Err(missing(KIND, name)),
            old => commands.push(change(session, name, old, None)),
        }
    }
    session.submit_all(commands).await
}

/// Returns the publications that list or test a column, each with the command that takes its table out.
pub fn using_column(session: &Session, table: TableId, column: &str) -> Vec<(String, Command)> {
    let catalog = session.catalog();
    let all =
        catalog.tenant_by_id(session.identity().tenant).into_iter().flat_map(|it| &it.publications);
    let users = all.filter_map(|(name, old)| {
        let part = old.listed_part(table)?;
        part.columns.iter().chain(part.tested.values()).find(|name| *name == column)?;
        let mut new = old.clone();
        new.remove_table(table);
        Some((name.clone(), change(session, name, Some(old.clone()), Some(new))))
    });
    users.collect()
}

/// Returns the table whose rows subscribers get under a dotted name.
pub fn sent_table(session: &Session, name: &[String]) -> Option<Arc<TableSchema>> {
    match session.view_named(name) {
        Some(view) => session.catalog().sent_table(view.database, &view.name).cloned(),
        None => session.relation_named(name),
    }
}

fn find(session: &Session, name: &str) -> Option<Publication> {
    session.catalog().tenant_by_id(session.identity().tenant)?.publications.get(name).cloned()
}

/// Finds a publication, and checks that the user may change it.
fn owned(session: &Session, name: &str) -> Result<Option<Publication>> {
    let found = find(session, name);
    let is_own = found.as_ref().is_none_or(|one| one.owner == session.identity().user);
    session.check(if is_own { Need::See } else { Need::Govern }).map(|()| found)
}

fn creation(session: &Session, name: &str, new: Publication) -> Result<Command> {
    match find(session, name) {
        Some(_) => Err(duplicate(KIND, name)),
        None => Ok(change(session, name, None, Some(new))),
    }
}

fn change(
    session: &Session,
    name: &str,
    old: Option<Publication>,
    new: Option<Publication>,
) -> Command {
    let change =
        TenantChange::Publication(Box::new(PublicationChange { name: name.to_owned(), old, new }));
    Command::AlterTenant { tenant: session.identity().tenant, change }
}

async fn add_all(
    session: &Session,
    publication: &mut Publication,
    objects: &[PublishedObject],
) -> Result<()> {
    for object in objects {
        add(session, publication, object).await?;
    }
    Ok(())
}

/// Returns whether the object is new to the publication.
async fn add(
    session: &Session,
    publication: &mut Publication,
    object: &PublishedObject,
) -> Result<bool> {
    let found = resolve(session, object)?;
    session.check(found.map_or(Need::Govern, Need::Define))?;
    if let (Some(table), PublishedObject::Table { columns, filter, .. }) =
        (found.and_then(|it| it.table), object)
    {
        let part =
            Box::pin(published_parts::define(session, table, columns, filter.as_deref())).await?;
        if publication.tables.contains(&table)
            && (part.is_some() || publication.listed_part(table).is_some())
        {
            let message = format!(
                "conflicting or redundant WHERE clauses or column lists for {}",
                in_words(object)
            );
            return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message)
                .hint("name each table once, or use SET TABLE"));
        }
        publication.parts.extend(part);
    }
    Ok(match found {
        None => !std::mem::replace(&mut publication.has_all_tables, true),
        Some(Object { table: Some(table), .. }) => publication.tables.insert(table),
        Some(Object { database, .. }) => publication.databases.insert(database),
    })
}

fn take(session: &Session, publication: &mut Publication, object: &PublishedObject) -> Result<()> {
    if matches!(object, PublishedObject::Table { columns, filter, .. } if filter.is_some() || !columns.is_empty())
    {
        return Err(Error::syntax(
            "cannot use a WHERE clause or a column list when removing a table from a publication",
        ));
    }
    let was_there = resolve(session, object)?.is_some_and(|found| match found.table {
        Some(table) => publication.remove_table(table),
        None => publication.databases.remove(&found.database),
    });
    let message = format!("{} is not part of the publication", in_words(object));
    if was_there { Ok(()) } else { Err(Error::new(sqlstate::UNDEFINED_OBJECT, message)) }
}

/// Returns `None` for all tables.
fn resolve(session: &Session, object: &PublishedObject) -> Result<Option<Object>> {
    let name = match object {
        PublishedObject::AllTables => return Ok(None),
        PublishedObject::Database(name) => {
            let name = name.clone().unwrap_or_else(|| session.database_name());
            return Ok(Some(Object::database(session.user_database(&name)?.id)));
        }
        PublishedObject::Table { name, .. } => name,
    };
    let table = match sent_table(session, name) {
        Some(table) => table,
        None => session.user_table(name)?.1,
    };
    if table.is_partition() {
        return Err(Error::unsupported(format!("publishing the partition \"{}\"", table.name))
            .hint("name its partitioned table"));
    }
    if table.sequence().is_some()
        || session.database().catalog().database_by_id(table.database).is_none()
    {
        return Err(invalid(format!("cannot add {} to publication", in_words(object)))
            .hint("it takes only permanent tables"));
    }
    Ok(Some(Object::table(table.database, table.id)))
}

fn in_words(object: &PublishedObject) -> String {
    match object {
        PublishedObject::Table { name, .. } => format!("relation \"{}\"", name.join(".")),
        PublishedObject::Database(Some(name)) => format!("schema \"{name}\""),
        _ => "the current schema".to_owned(),
    }
}

fn set_options(publication: &mut Publication, options: &[(String, String)]) -> Result<()> {
    let operation = |word: &str| {
        let found = Operation::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(word));
        found.ok_or_else(|| {
            Error::syntax(format!(
                "unrecognized value for publication option \"publish\": \"{word}\""
            ))
        })
    };
    for (name, value) in options {
        match name.as_str() {
            "publish" => {
                let words = value.split(',').map(str::trim).filter(|word| !word.is_empty());
                publication.operations = words.map(operation).collect::<Result<_>>()?;
            }
            // No table has partitions, so both values mean the same.
            "publish_via_partition_root" => _ = intake::options::switch(name, value)?,
            _ => {
                return Err(Error::syntax(format!(
                    "unrecognized publication parameter: \"{name}\""
                )));
            }
        }
    }
    Ok(())
}
