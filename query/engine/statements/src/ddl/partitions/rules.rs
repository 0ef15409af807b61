//! The definitions that a partitioned table and its partitions may have.
//!
//! Writes follow the definition of the partitioned table, and of a partition only its constraints.

use model::ordinary::{
    Action, ColumnDefault, ColumnType, ForeignKey, Index, IndexKey, OrdinaryColumn, OrdinaryTable,
};
use model::partitions::Strategy;
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use sql::marks::unmarked;
use sql::statement::partitions::NewParent;
use values::error::{Error, Result};
use writer::partition_rules::{check_storage, own_rules};

use super::{definition, table_of_index};

/// Returns the column that a new table is to be partitioned by.
pub(super) fn key_column<'a>(
    session: &Session,
    table: &'a TableSchema,
    new: &NewParent,
) -> Result<&'a OrdinaryColumn> {
    use ColumnType::{
        Bool, Date, Enum, I16, I32, I64, Text, Timestamp, TimestampTz, Uuid, Varchar,
    };
    check_unreferenced(session, table)?;
    let Some((_, key)) = definition(table)?.column(&new.key) else {
        let message = format!("column \"{}\" named in partition key does not exist", new.key);
        return Err(Error::new(sqlstate::UNDEFINED_COLUMN, message));
    };
    if key.generated().is_some() {
        let message = format!("cannot use generated column \"{}\" in partition key", key.name);
        return Err(Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    if table.hypertable().is_some_and(|own| own.time != key.id) {
        return Err(Error::unsupported("a partition key that is not the time of its hypertable")
            .hint("leave WITH out"));
    }
    match key.column_type.narrow() {
        Bool | Date | I16 | I32 | I64 | Text | Timestamp | TimestampTz | Uuid | Varchar(_) => {
            Ok(key)
        }
        Enum(_) if new.strategy == Strategy::List => Ok(key),
        other => Err(Error::unsupported(format!("this partition key of type {}", other.sql()))
            .hint("use an integer, a timestamp, date, text, uuid or boolean")),
    }
}

/// Refuses unique keys without the partition key, as PostgreSQL does.
pub(super) fn check_keys(table: &TableSchema, key: &OrdinaryColumn) -> Result<()> {
    let is_key = |part: &IndexKey| matches!(part, IndexKey::Column(id, _) if *id == key.id);
    let mut indexes = definition(table)?.indexes.iter();
    let Some(index) = indexes.find(|one| one.is_unique() && !one.keys.iter().any(is_key)) else {
        return Ok(());
    };
    let message = "unique constraint on partitioned table must include all partitioning columns";
    Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
        .hint(format!("add \"{}\" to \"{}\"", key.name, index.name)))
}

/// Returns whether the schema of a table has a TTL or COLD_AFTER.
pub(super) fn ages_rows(session: &Session, table: &TableSchema) -> bool {
    session
        .catalog()
        .database_by_id(table.database)
        .is_some_and(|schema| schema.expires_rows() || schema.cold.after_ns.is_some())
}

/// Returns whether an ordinary table is partitioned by time, and can be a hypertable.
pub(super) fn suits_hypertable(
    session: &Session,
    table: &TableSchema,
    key: &OrdinaryColumn,
    strategy: Strategy,
) -> bool {
    let is_identifier =
        key.name.to_lowercase().ends_with("id") || key.default.as_ref().is_some_and(draws_numbers);
    let is_time = match key.column_type.narrow() {
        ColumnType::Timestamp | ColumnType::TimestampTz | ColumnType::Date => true,
        other => other.is_integer() && !is_identifier && !ages_rows(session, table),
    };
    let is_plain = |index: &Index| !index.is_unique() || index.expressions().next().is_none();
    strategy == Strategy::Range
        && is_time
        && key.not_null
        && table
            .ordinary()
            .is_some_and(|own| own.columns.len() > 1 && own.indexes.iter().all(is_plain))
}

fn draws_numbers(default: &ColumnDefault) -> bool {
    default.sequence().is_some()
        || expression(default).is_some_and(|text| text.starts_with("nextval("))
}

fn expression(default: &ColumnDefault) -> Option<&str> {
    match default {
        ColumnDefault::Expression(text) | ColumnDefault::Generated(text) => Some(unmarked(text)),
        ColumnDefault::Serial(_) | ColumnDefault::Identity { .. } => None,
    }
}

/// Returns the error for a foreign key to a partitioned table or a partition.
pub(super) fn referenced(table: &TableSchema) -> Error {
    Error::unsupported(format!("partitioning together with a foreign key to \"{}\"", table.name))
        .hint("check the key in the application")
}

fn check_unreferenced(session: &Session, table: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    let tables =
        catalog.databases(session.identity().tenant).flat_map(|one| catalog.relations(one.id));
    let mut keys = tables.filter_map(|one| one.definition()).flat_map(|one| &one.foreign_keys);
    if keys.any(|key| key.parent == table.id) { Err(referenced(table)) } else { Ok(()) }
}

/// Refuses a table that cannot become a partition of any table.
pub(super) fn check_attachable(session: &Session, table: &TableSchema) -> Result<()> {
    let (catalog, name) = (session.catalog(), &table.name);
    if table.is_partition() {
        return Err(Error::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is already a partition"),
        )
        .hint("detach it first"));
    }
    if table.partitioning().is_some() {
        return Err(Error::unsupported(format!("the sub-partitions of \"{name}\""))
            .hint("partition by one column"));
    }
    let is_of_view = catalog.snapshot(table.id).is_some() || catalog.view_kept_in(table).is_some();
    if table.ordinary().is_none() || table.id.is_temporary() || is_of_view {
        let what = format!("attaching \"{name}\", which is no permanent ordinary table,");
        return Err(
            Error::unsupported(what).hint("create a partition, and fill it with INSERT … SELECT")
        );
    }
    let mut publications = catalog
        .tenant_by_id(session.identity().tenant)
        .into_iter()
        .flat_map(|one| &one.publications);
    if let Some((publication, _)) = publications.find(|(_, one)| one.tables.contains(&table.id)) {
        return Err(Error::unsupported(format!("publishing the partition \"{name}\""))
            .hint(format!("take it out of \"{publication}\"")));
    }
    check_unreferenced(session, table)
}

/// Checks that a table has the columns of a partitioned one, and no rule that writes would pass by.
pub(super) fn check_partition(
    session: &Session,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<()> {
    let (whole, part) = (definition(parent)?, definition(table)?);
    if let Some(fault) = mismatch(whole, part) {
        let message =
            format!("table \"{}\" does not match \"{}\": {fault}", table.name, parent.name);
        return Err(Error::new(sqlstate::DATATYPE_MISMATCH, message)
            .hint("create it with LIKE … INCLUDING ALL"));
    }
    let mut part = part.clone();
    part.foreign_keys.retain(|key| !is_inherited(whole, key));
    if let Some(rule) = ignored_rule(whole, &part, session.is_restoring()) {
        return Err(own(table, &rule));
    }
    own_rules(whole, &part).map_or(Ok(()), |_| check_storage(parent, table))
}

/// Returns whether a partitioned table has a foreign key of its partition too.
pub(super) fn is_inherited(whole: &OrdinaryTable, key: &ForeignKey) -> bool {
    whole
        .foreign_keys
        .iter()
        .any(|one| (&one.name, one.parent_index) == (&key.name, key.parent_index))
}

/// Returns the error for something that only a partitioned table can have.
pub(super) fn own(table: &TableSchema, rule: &str) -> Error {
    Error::unsupported(format!("the partition \"{}\" with its own {rule}", table.name))
        .hint("define it as the partitioned table does")
}

/// Returns a difference that PostgreSQL refuses too.
fn mismatch(whole: &OrdinaryTable, part: &OrdinaryTable) -> Option<String> {
    let form = |one: &OrdinaryColumn| {
        (one.column_type.narrow(), one.second_digits, one.generated().is_some())
    };
    let differs = |wanted: &&OrdinaryColumn| {
        part.column(&wanted.name)
            .is_none_or(|(_, own)| form(own) != form(wanted) || (wanted.not_null && !own.not_null))
    };
    let surplus = part.columns.iter().find(|one| whole.column(&one.name).is_none());
    if let Some(column) = whole.columns.iter().find(differs).or(surplus) {
        return Some(format!("column \"{}\" differs", column.name));
    }
    let mut checks = whole.checks.iter().filter(|one| !one.is_unvalidated);
    let missing = checks.find(|one| part.checks.iter().all(|own| own.name != one.name))?;
    Some(format!("constraint \"{}\" is missing", missing.name))
}

/// Returns a part of a partition's definition that writes would not follow.
fn ignored_rule(whole: &OrdinaryTable, part: &OrdinaryTable, is_restoring: bool) -> Option<String> {
    for (wanted, own) in whole.columns.iter().zip(&part.columns) {
        let is_inherited = |default: &ColumnDefault| match &wanted.default {
            Some(wanted) if draws_numbers(wanted) => draws_numbers(default),
            Some(wanted) => expression(wanted) == expression(default),
            // A dump sets the default of a serial column later.
            None => is_restoring && draws_numbers(default),
        };
        if (&wanted.name, wanted.not_null) != (&own.name, own.not_null)
            || !own.default.iter().all(is_inherited)
        {
            return Some(format!("position, default or NOT NULL of \"{}\"", own.name));
        }
    }
    let changes_rows = |action| !matches!(action, Action::NoAction | Action::Restrict);
    let key = part
        .foreign_keys
        .iter()
        .find(|key| changes_rows(key.on_delete) || changes_rows(key.on_update));
    let trigger = part.triggers.first().map(|one| format!("trigger \"{}\"", one.name));
    key.map(|key| format!("action of foreign key \"{}\"", key.name)).or(trigger)
}

/// Checks an ALTER INDEX … ATTACH PARTITION. Indexes with the same definition are always attached.
pub(super) fn check_index_pair(
    session: &Session,
    parent: &[String],
    name: &[String],
) -> Result<()> {
    let table_of = |name: &[String]| {
        let missing = || {
            Error::new(
                sqlstate::UNDEFINED_TABLE,
                format!("index \"{}\" does not exist", name.join(".")),
            )
        };
        let table = table_of_index(session, name).ok_or_else(missing)?;
        session.check(Need::Define(Object::table(table.database, table.id))).map(|()| table)
    };
    let tables = (table_of(parent)?, table_of(name)?);
    let (mut whole, mut part) = (definition(&tables.0)?.clone(), definition(&tables.1)?.clone());
    whole.indexes.retain(|one| Some(&one.name) == parent.last());
    part.indexes.retain(|one| Some(&one.name) == name.last());
    if whole.partitions().iter().any(|one| one.table == tables.1.id)
        && whole.index_pairs(&part).iter().any(|pair| pair.1.is_some())
    {
        return Ok(());
    }
    let message = format!(
        "cannot attach index \"{}\" as a partition of index \"{}\"",
        name.join("."),
        parent.join(".")
    );
    Err(Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
        .hint("create it on a partition, with the same definition"))
}
