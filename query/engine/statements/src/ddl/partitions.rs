//! Creates partitioned tables, and creates, attaches and detaches their partitions.
//!
//! | module   | holds                                                            |
//! |----------|------------------------------------------------------------------|
//! | `bounds` | the values of new bounds, and their checks                       |
//! | `rules`  | the definitions that partitioned tables and partitions may have  |
//! | `own_rules` | the indexes of the constraints that only a partition has      |
//! | `rows`   | the rows that enter or leave with a partition                    |
//! | `alter`  | all other DDL of these tables                                    |
//!
//! Invariant: the rows and the bounds of a partition change in one transaction.

pub(super) mod alter;
mod bounds;
pub(super) mod own_rules;
mod rows;
mod rules;

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{AlterTable, Command};
use model::ordinary::OrdinaryTable;
use model::partitions::{Partition, Partitioning};
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use sql::statement::definition::TableLike;
use sql::statement::ordinary::{Ddl, HypertableOptions, NewTable, TableAction, TableKind};
use sql::statement::partitions::{NewBounds, NewParent, ParentColumns, PartitionStatement};
use table_definitions::define::{RowsChange, Step, like_ordinary};
use values::error::{Error, Result};

use crate::ddl::ordinary::{apply_ddl_needing, apply_step};
use crate::ddl::{skip, tables};

/// Runs a statement in the open transaction.
pub(crate) fn run<'a>(
    session: &'a Arc<Session>,
    statement: &'a PartitionStatement,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        match statement {
            PartitionStatement::CreateParent(new) => Box::pin(create_parent(session, new)).await,
            PartitionStatement::Create { name, if_not_exists, parent, bounds } => {
                let Some(name) = new_name(session, name, *if_not_exists)? else { return Ok(()) };
                let parent = partitioned(session, parent)?;
                Box::pin(create_partition(session, &parent, &name, bounds)).await
            }
            PartitionStatement::Alter { parent, if_exists: true, .. }
                if session.relation_named(parent).is_none() =>
            {
                skip(session, "relation", &parent.join("."), "does not exist", "ALTER TABLE");
                Ok(())
            }
            PartitionStatement::Alter { parent, name, bounds, .. } => {
                let (parent, table) = (partitioned(session, parent)?, owned(session, name)?);
                let Some(bounds) = bounds else {
                    return Box::pin(detach(session, &parent, &table)).await;
                };
                Box::pin(super::kinds::make_ordinary(session, &table)).await?;
                Box::pin(attach(session, &parent, &*owned(session, name)?, bounds)).await
            }
            PartitionStatement::AttachIndex { parent, name } => {
                rules::check_index_pair(session, parent, name)
            }
        }
    })
}

/// Returns the schema and the name of a new table, unless IF NOT EXISTS applies.
fn new_name(
    session: &Session,
    name: &[String],
    if_not_exists: bool,
) -> Result<Option<Vec<String>>> {
    let (schema, table) = session.split_table(name)?;
    if schema == meta::TEMPORARY_SCHEMA {
        return Err(
            Error::unsupported("partitioning of temporary tables").hint("name another schema")
        );
    }
    if if_not_exists && session.has_relation(&schema, table) {
        skip(session, "relation", table, "already exists", "CREATE TABLE");
        return Ok(None);
    }
    Ok(Some(vec![schema, table.to_owned()]))
}

async fn create_parent(session: &Arc<Session>, new: &NewParent) -> Result<()> {
    let Some(name) = new_name(session, &new.name, new.if_not_exists)? else { return Ok(()) };
    match &new.columns {
        ParentColumns::Listed(create) => Box::pin(tables::create_table(session, create)).await?,
        ParentColumns::Like(like) => {
            Box::pin(tables::create_table_like(session, (&name, false), like)).await?
        }
    };
    let table = owned(session, &name)?;
    let key = rules::key_column(session, &table, new)?;
    rules::check_keys(&table, key)?;
    if new.kind == Some(TableKind::Series)
        || (new.kind.is_none() && rules::suits_hypertable(session, &table, key, new.strategy))
    {
        make_hypertable(session, &table, &new.key).await?;
    }
    let partitioning =
        Box::new(Partitioning { column: key.id, strategy: new.strategy, partitions: Vec::new() });
    redefine(session, &table, |table| table.partitioning = Some(partitioning)).await
}

async fn make_hypertable(session: &Arc<Session>, table: &TableSchema, time: &str) -> Result<()> {
    let options = HypertableOptions { time: Some(time.to_owned()), ..Default::default() };
    apply_directly(session, &Ddl::MakeHypertable { name: path(session, table), options }).await
}

async fn create_partition(
    session: &Arc<Session>,
    parent: &TableSchema,
    name: &[String],
    bounds: &NewBounds,
) -> Result<()> {
    apply_directly(session, &Ddl::CreateTable(like_parent(session, parent, name)?)).await?;
    let table = owned(session, name)?;
    enlist(session, parent, &table, bounds).await?;
    alter::copy_constraints(session, parent, &table, true).await?;
    redefine(session, &table, |table| table.is_partition = true).await
}

/// Returns a table with the columns of a partitioned one. It cannot name a sequence of another schema.
fn like_parent(session: &Session, parent: &TableSchema, name: &[String]) -> Result<NewTable> {
    let mut whole =
        OrdinaryTable { columns: definition(parent)?.columns.clone(), ..OrdinaryTable::default() };
    if name.first() != path(session, parent).first() {
        for column in &mut whole.columns {
            column.default.take_if(|default| default.sequence().is_some());
        }
    }
    let like = TableLike { defaults: true, generated: true, ..TableLike::default() };
    match like_ordinary(&session.catalog(), (parent.database, &whole), name, &like)?.pop() {
        Some(Ddl::CreateTable(new)) => Ok(new),
        _ => Err(Error::internal("a CREATE TABLE was expected")),
    }
}

async fn attach(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
    bounds: &NewBounds,
) -> Result<()> {
    rules::check_attachable(session, table)?;
    rules::check_partition(session, parent, table)?;
    enlist(session, parent, table, bounds).await?;
    let parent = current(session, parent)?;
    let has_rows = Box::pin(rows::move_in(session, &parent, table)).await?;
    alter::copy_constraints(session, &parent, table, true).await?;
    // Another session may have altered it before this transaction did.
    rules::check_partition(session, &parent, &*current(session, table)?)?;
    // Those of the partitioned table hold instead, and a dump must have them only once.
    for key in &definition(table)?.foreign_keys {
        if !rules::is_inherited(definition(&parent)?, key) {
            continue;
        }
        let action = TableAction::DropConstraint {
            name: key.name.clone(),
            if_exists: false,
            cascade: false,
        };
        apply_directly(session, &Ddl::AlterTable { name: path(session, table), action }).await?;
    }
    redefine(session, table, |table| table.is_partition = true).await?;
    if has_rows && own_rules::has_any(&parent, &*current(session, table)?) {
        Box::pin(own_rules::rebuild(session, &parent, table)).await?;
    }
    Ok(())
}

async fn detach(session: &Arc<Session>, parent: &TableSchema, table: &TableSchema) -> Result<()> {
    if parent.partitioning().and_then(|all| all.partition(table.id)).is_none() {
        let message = format!(
            "relation \"{}\" is not a partition of relation \"{}\"",
            table.name, parent.name
        );
        return Err(Error::new(sqlstate::UNDEFINED_TABLE, message));
    }
    alter::copy_constraints(session, parent, table, true).await?;
    Box::pin(rows::move_out(session, parent, table)).await?;
    unlist(session, parent, table).await?;
    alter::copy_foreign_keys(session, parent, table).await
}

/// Adds a table to the partitions of another.
async fn enlist(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
    bounds: &NewBounds,
) -> Result<()> {
    let catalog = session.catalog();
    let default =
        parent.partitioning().and_then(|all| catalog.table_by_id(all.default_partition()?.table));
    // An open transaction may have written rows of the new partition by the rules of the default one.
    if default.is_some_and(|default| {
        own_rules::has_any(parent, default) || own_rules::has_any(parent, table)
    }) {
        Box::pin(own_rules::stop_writers(session, parent)).await?;
    }
    let parent = &*current(session, parent)?;
    let bounds = Box::pin(bounds::checked(session, parent, &table.name, bounds)).await?;
    redefine(session, parent, |parent| {
        if let Some(all) = &mut parent.partitioning {
            all.partitions.push(Partition { table: table.id, bounds });
        }
    })
    .await
}

/// Removes a partition without rows from the list of its table.
async fn unlist(session: &Arc<Session>, parent: &TableSchema, table: &TableSchema) -> Result<()> {
    redefine(session, parent, |parent| {
        if let Some(all) = &mut parent.partitioning {
            all.partitions.retain(|one| one.table != table.id);
        }
    })
    .await
}

/// Changes what the present definition of a table says about partitions.
async fn redefine(
    session: &Arc<Session>,
    table: &TableSchema,
    change: impl FnOnce(&mut OrdinaryTable) + Send,
) -> Result<()> {
    let old = current(session, table)?;
    if old.partitioning().is_some() && (old.id, old.version) != (table.id, table.version) {
        return Err(catalog::deferred::catalog_conflict(format!(
            "table \"{}\" was altered",
            old.name
        )));
    }
    let (before, mut relation) =
        (definition(&old)?, old.relation.clone().ok_or_else(writer::stale)?);
    let after = relation.definition_mut().ok_or_else(writer::stale)?;
    change(after);
    // A new partition makes no row invalid, so open transactions go on.
    let stops_writers = !old.is_series()
        && (after.has_lost_partitions(before)
            || after.is_partition != before.is_partition
            || after.epoch != before.epoch);
    after.epoch = before.epoch + u32::from(stops_writers);
    let commands = vec![
        Command::ExpectTable { table: old.id, version: old.version },
        Command::AlterTable { table: old.id, change: AlterTable::Define(relation.clone()) },
    ];
    if !stops_writers {
        return session.submit_all(commands).await;
    }
    let new = TableSchema {
        relation: Some(relation),
        version: old.version + 1,
        ..TableSchema::clone(&old)
    };
    let step = Step {
        old: Some(old),
        new: Some(new),
        rows: Some(RowsChange::Keep(Vec::new())),
        commands,
        keeps_references: false,
    };
    Box::pin(apply_step(session, step, &[])).await
}

/// Applies a statement to the table that it names, and to no other.
fn apply_directly<'a>(session: &'a Arc<Session>, ddl: &'a Ddl) -> BoxFuture<'a, Result<()>> {
    apply_ddl_needing(session, ddl, Need::Define)
}

/// Finds a table that the user may change.
fn owned(session: &Session, name: &[String]) -> Result<Arc<TableSchema>> {
    let table = match session.relation_named(name) {
        Some(table) => table,
        None => session.user_table(name)?.1,
    };
    session.check(Need::Define(Object::table(table.database, table.id))).map(|()| table)
}

fn partitioned(session: &Session, name: &[String]) -> Result<Arc<TableSchema>> {
    let table = owned(session, name)?;
    if table.partitioning().is_none() {
        let message = format!("table \"{}\" is not partitioned", table.name);
        return Err(Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
            .hint("create it with PARTITION BY"));
    }
    Ok(table)
}

fn table_of_index(session: &Session, name: &[String]) -> Option<Arc<TableSchema>> {
    let (schema, index) = session.locate(name).ok()?;
    session.catalog().table_of_index(session.user_database(&schema).ok()?.id, index).cloned()
}

/// Returns a table as it is after the changes so far. A rewrite gives it another id, but keeps its name.
fn current(session: &Session, table: &TableSchema) -> Result<Arc<TableSchema>> {
    let catalog = session.catalog();
    let found =
        catalog.table_by_id(table.id).or_else(|| catalog.relation(table.database, &table.name));
    found.cloned().ok_or_else(writer::stale)
}

fn definition(table: &TableSchema) -> Result<&OrdinaryTable> {
    table.definition().ok_or_else(|| {
        Error::unsupported(format!("partitioning with \"{}\"", table.name))
            .hint("use a table without TAGS or USING series")
    })
}

/// Returns the schema and the name of a table.
fn path(session: &Session, table: &TableSchema) -> Vec<String> {
    let schema = session.catalog().database_by_id(table.database).map(|one| one.name.clone());
    vec![schema.unwrap_or_default(), table.name.clone()]
}
