//! What concerns tables and their columns.

use std::iter::Peekable;

use model::schema::TAGS_MAX;
use model::{
    Codec, Column, ColumnId, ColumnKind, DatabaseId, ErrorKind, Reason, TableId, TableSchema,
    ValueType,
};

use crate::catalog::{Catalog, Change, Entity, GrantObject, Key};
use crate::command::{AlterTable, Command, Formats, NewColumn};
use crate::error::{Error, Result};

use super::databases::database_of;
use super::relations::{check_definition, define, follow_change, other_kind};
use super::roles::forget_object;
use super::{Changes, check_name};

/// Refuses a name that a table, a sequence, a view or an index has.
pub(super) fn check_free(catalog: &Catalog, database: DatabaseId, name: &str) -> Result<()> {
    if catalog.relation_or_copy(database, name).is_some()
        || catalog.view(database, name).is_some()
        || catalog.table_of_index(database, name).is_some()
    {
        return Err(Error::exists("table", name));
    }
    Ok(())
}

pub(super) fn create_table(
    catalog: &Catalog,
    (database, name): (DatabaseId, String),
    (columns, keyless, key_name): (&[NewColumn], bool, Option<String>),
    changes: &mut Changes,
) -> Result<()> {
    check_name("table", &name)?;
    if let Some(key_name) = &key_name {
        check_name("constraint", key_name)?;
    }
    database_of(catalog, database)?;
    check_free(catalog, database, &name)?;
    changes.counters.table += 1;
    let is_time = |column: &NewColumn| column.kind == ColumnKind::Time;
    let time_at = columns.iter().position(is_time).unwrap_or(0);
    let time = Column {
        id: ColumnId::TIME,
        name: "time".to_owned(),
        kind: ColumnKind::Time,
        not_null: true,
        codec: Codec::Default,
        shape: None,
        declared: None,
        exact_type: None,
        default: columns
            .get(time_at)
            .filter(|column| is_time(column))
            .and_then(|time| time.default.clone()),
    };
    let mut table = TableSchema {
        id: TableId(changes.counters.table),
        database,
        name,
        version: 1,
        next_column: 1,
        relation: None,
        columns: Vec::new(),
        keyless,
        key_name,
        placed_as: None,
        first_id: None,
        rules: Default::default(),
        comments: Vec::new(),
    };
    for (at, column) in columns.iter().enumerate() {
        if at == time_at {
            table.columns.push(time.clone());
        }
        if !is_time(column) || at != time_at {
            add_column(catalog, &mut table, column)?;
        }
    }
    if table.fields().next().is_none() {
        let message = format!("table \"{}\" needs at least one field", table.name);
        return Err(Error::refused(ErrorKind::InvalidInput, message));
    }
    changes.put(Entity::Table(table));
    Ok(())
}

fn add_column(catalog: &Catalog, table: &mut TableSchema, column: &NewColumn) -> Result<()> {
    check_name("column", &column.name)?;
    if table.column(&column.name).is_some() {
        let message = format!("column \"{}\" of \"{}\" already exists", column.name, table.name);
        return Err(Error::refused_for(Reason::Column, ErrorKind::AlreadyExists, message));
    }
    if table.keyless && column.kind == ColumnKind::Tag {
        let message = format!(
            "column \"{}\": table \"{}\" has no key, and so no tags",
            column.name, table.name
        );
        return Err(Error::refused(ErrorKind::InvalidInput, message));
    }
    let limit = |message: String| Err(Error::refused(ErrorKind::LimitReached, message));
    check_codec(&column.name, column.kind, column.codec)?;
    if column.shape.is_some() && column.kind != ColumnKind::Field(ValueType::Str) {
        let message = format!("column \"{}\": only texts are shapes", column.name);
        return Err(Error::refused(ErrorKind::InvalidInput, message));
    }
    let is_text = matches!(column.kind, ColumnKind::Tag | ColumnKind::Field(ValueType::Str));
    if column.declared.is_some() && (!is_text || column.shape.is_some()) {
        let message = format!("column \"{}\": only texts stand for another type", column.name);
        return Err(Error::refused(ErrorKind::InvalidInput, message));
    }
    if let Some(exact) = &column.exact_type
        && (column.kind != ColumnKind::Field(exact.stored()) || column.codec.is_lossy())
    {
        let message = format!("column \"{}\" cannot be stored so as {}", column.name, exact.sql());
        return Err(Error::refused(ErrorKind::InvalidInput, message));
    }
    if table.columns.len() >= catalog.series_columns_max() {
        return limit(format!("table \"{}\" has {} columns", table.name, table.columns.len()));
    }
    // The log of an older release must give the result that it gave there.
    if column.kind == ColumnKind::Tag
        && !catalog.uses_formats(Formats::MANY_TAGS)
        && table.tags().count() >= TAGS_MAX
    {
        let name = &table.name;
        return limit(format!("table \"{name}\" has {TAGS_MAX} tags: upgrade all nodes for more"));
    }
    table.columns.push(Column {
        id: ColumnId(table.next_column),
        name: column.name.clone(),
        kind: column.kind,
        not_null: column.not_null,
        codec: column.codec,
        shape: column.shape,
        declared: column.declared,
        exact_type: column.exact_type.clone(),
        default: column.default.clone(),
    });
    table.next_column += 1;
    Ok(())
}

fn check_codec(name: &str, kind: ColumnKind, codec: Codec) -> Result<()> {
    if codec.fits(kind) {
        return Ok(());
    }
    let kind = match kind {
        ColumnKind::Time => "the time of a row".to_owned(),
        ColumnKind::Tag => "a tag".to_owned(),
        ColumnKind::Field(value_type) => format!("a field of type {}", value_type.sql()),
    };
    let message = format!("column \"{name}\": {kind} cannot have codec {codec}");
    Err(Error::refused(ErrorKind::InvalidInput, message))
}

pub(super) fn table_of(catalog: &Catalog, id: TableId) -> Result<&TableSchema> {
    let table = catalog.table_by_id(id);
    table.map(AsRef::as_ref).ok_or_else(|| Error::not_found("table", &id.to_string()))
}

pub(super) fn drop_table(catalog: &Catalog, id: TableId, changes: &mut Changes) -> Result<()> {
    table_of(catalog, id)?;
    changes.delete(Key::Table(id));
    super::snapshots::drop_query(catalog, id, changes);
    super::expiry::pass_on(catalog, id, None, changes);
    forget_object(catalog, GrantObject::Table(id), changes);
    Ok(())
}

/// Gives a table an object id that is free. Its version stays, because writers do not depend on that id.
pub(super) fn keep_object_id(
    catalog: &Catalog,
    id: TableId,
    object_id: TableId,
    changes: &mut Changes,
) -> Result<()> {
    let table = table_of(catalog, id)?;
    if !catalog.table_was_dropped(catalog.storage_id(object_id))
        || catalog.view_by_id(object_id).is_some()
    {
        let message = format!("the object id {object_id} is not that of a dropped table");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    changes.put(Entity::Table(TableSchema { first_id: Some(object_id), ..table.clone() }));
    Ok(())
}

pub(super) fn alter_table(
    catalog: &Catalog,
    id: TableId,
    change: AlterTable,
    changes: &mut Changes,
) -> Result<()> {
    let mut table = table_of(catalog, id)?.clone();
    if !table.is_plain_series() && !matches!(change, AlterTable::Define(_) | AlterTable::Rename(_))
    {
        return Err(other_kind(&table));
    }
    follow_change(&mut table, &change);
    match change {
        AlterTable::Define(relation) => define(catalog, &mut table, relation)?,
        AlterTable::Add(column) => add_column(catalog, &mut table, &column)?,
        AlterTable::Drop(name) => drop_column(&mut table, &name)?,
        AlterTable::RenameColumn { from, to } => rename_column(&mut table, &from, to)?,
        AlterTable::Codec { column, codec } => {
            let known = column_mut(&mut table, &column)?;
            check_codec(&column, known.kind, codec)?;
            if known.exact_type.is_some() && codec.is_lossy() {
                let message = format!("column \"{column}\": {} has no lossy codec", known.sql());
                return Err(Error::refused(ErrorKind::InvalidInput, message));
            }
            known.codec = codec;
        }
        AlterTable::NotNull { column, not_null } => {
            let known = column_mut(&mut table, &column)?;
            if known.kind == ColumnKind::Time && !not_null {
                let message = "column \"time\" is never NULL";
                return Err(Error::refused(ErrorKind::Conflict, message));
            }
            known.not_null = not_null;
        }
        AlterTable::Default { column, default } => {
            column_mut(&mut table, &column)?.default = default;
        }
        AlterTable::Rules(rules) => {
            table.rules = rules;
            check_definition(catalog, &table)?;
        }
        AlterTable::Rename(name) => {
            check_name("table", &name)?;
            check_free(catalog, table.database, &name)?;
            table.name = name;
        }
    }
    let old = table_of(catalog, id)?;
    super::comments::follow(old, &mut table);
    super::snapshots::follow(catalog, &table, changes)?;
    let tenant =
        catalog.database_by_id(old.database).and_then(|it| catalog.tenant_by_id(it.tenant));
    if let Some(tenant) = tenant.and_then(|tenant| tenant.with_renamed_columns(old, &table)) {
        changes.put(Entity::Tenant(tenant));
    }
    table.version += 1;
    changes.put(Entity::Table(table));
    Ok(())
}

/// Applies a run of `ADD COLUMN` that begins with `command` to one copy of its table, because a copy
/// for each column takes seconds in a wide table. Returns the run's last command, which the caller
/// applies as usual, so that dependent objects follow.
pub(super) fn add_leading_columns(
    catalog: &mut Catalog,
    mut command: Command,
    rest: &mut Peekable<impl Iterator<Item = Command>>,
) -> Result<Command> {
    let Some((id, _)) = added_column(&command) else { return Ok(command) };
    let mut table = table_of(catalog, id)?.clone();
    if table.relation.is_some() || !catalog.uses_formats(Formats::HIGHER_LIMITS) {
        return Ok(command);
    }
    let continues = |next: &Command| added_column(next).is_some_and(|(other, _)| other == id);
    while let Some((_, column)) = added_column(&command)
        && let Some(next) = rest.next_if(continues)
    {
        add_column(catalog, &mut table, column)?;
        table.version += 1;
        command = next;
    }
    catalog.absorb(&Change::Put(Box::new(Entity::Table(table))));
    Ok(command)
}

fn added_column(command: &Command) -> Option<(TableId, &NewColumn)> {
    match command {
        Command::AlterTable { table, change: AlterTable::Add(column) } => Some((*table, column)),
        _ => None,
    }
}

fn no_column(table: &TableSchema, name: &str) -> Error {
    let message = format!("column \"{name}\" of table \"{}\" does not exist", table.name);
    Error::refused_for(Reason::Column, ErrorKind::NotFound, message)
}

fn column_mut<'a>(table: &'a mut TableSchema, name: &str) -> Result<&'a mut Column> {
    let missing = no_column(table, name);
    table.columns.iter_mut().find(|column| column.name == name).ok_or(missing)
}

fn drop_column(table: &mut TableSchema, name: &str) -> Result<()> {
    let column = table.column(name).ok_or_else(|| no_column(table, name))?;
    let conflict = |message: String| Err(Error::refused(ErrorKind::Conflict, message));
    match column.kind {
        ColumnKind::Time => return conflict("column \"time\" cannot be dropped".to_owned()),
        ColumnKind::Tag => {
            return conflict(format!(
                "tag \"{name}\" cannot be dropped: rows that differ only in it would become one"
            ));
        }
        ColumnKind::Field(_) if table.fields().count() == 1 => {
            return conflict(format!("\"{name}\" is the last field of table \"{}\"", table.name));
        }
        ColumnKind::Field(_) => {}
    }
    table.columns.retain(|column| column.name != name);
    Ok(())
}

fn rename_column(table: &mut TableSchema, from: &str, to: String) -> Result<()> {
    check_name("column", &to)?;
    if table.column(&to).is_some() {
        let message = format!("column \"{to}\" of \"{}\" already exists", table.name);
        return Err(Error::refused_for(Reason::Column, ErrorKind::AlreadyExists, message));
    }
    let column = column_mut(table, from)?;
    if column.kind == ColumnKind::Time {
        let message = "column \"time\" cannot be renamed";
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    column.name = to;
    Ok(())
}
