//! Ordinary tables, hypertables, sequences and undecided tables. Their definitions arrive whole; only
//! names and sizes are checked.

use std::collections::BTreeSet;

use model::ordinary::{ColumnDefault, ColumnType, OrdinaryColumn, OrdinaryTable, Relation};
use model::schema::COLUMNS_MAX;
use model::{Codec, ColumnId, ColumnKind, DatabaseId, ErrorKind, TableId, TableSchema, ValueType};

use crate::catalog::{Catalog, Entity};
use crate::command::{AlterTable, NewColumn, Reply};
use crate::error::{Error, Result};

use super::databases::database_of;
use super::tables::check_free;
use super::{Changes, check_name};

/// The most indexes of a table; also the most CHECK constraints, and the most foreign keys.
const CONSTRAINTS_MAX: usize = 256;
/// The most columns and expressions of an index, as in PostgreSQL.
const INDEX_KEYS_MAX: usize = 32;
/// The most bytes of a definition. Each change logs all of it.
const DEFINITION_BYTES_MAX: usize = 1 << 20;
/// The most ids that one command reserves.
const RESERVED_MAX: u32 = 16_384;

pub(super) fn reserve_ids(count: u32, changes: &mut Changes) -> Result<Reply> {
    let before = changes.counters.table;
    let last = before.checked_add(count).filter(|_| (1..=RESERVED_MAX).contains(&count));
    changes.counters.table =
        last.ok_or_else(|| limit(format!("one statement creates 1 to {RESERVED_MAX} objects")))?;
    Ok(Reply::Table(TableId(before + 1)))
}

pub(super) fn create_relation(
    catalog: &Catalog,
    (id, database, name): (TableId, DatabaseId, String),
    relation: Box<Relation>,
    changes: &mut Changes,
) -> Result<()> {
    check_name("table", &name)?;
    database_of(catalog, database)?;
    check_free(catalog, database, &name)?;
    if !(1..=changes.counters.table).contains(&id.0) || catalog.table_by_id(id).is_some() {
        return Err(Error::refused(ErrorKind::Conflict, format!("table id {id} is not reserved")));
    }
    let mut table = TableSchema {
        id,
        database,
        name,
        version: 1,
        next_column: 1,
        columns: Vec::new(),
        keyless: false,
        relation: None,
        key_name: None,
        placed_as: None,
        first_id: None,
        rules: Default::default(),
        comments: Vec::new(),
    };
    table.define(*relation);
    if table.declared().is_some() {
        return Err(other_kind(&table));
    }
    super::enums::resolve(catalog, &mut table)?;
    check_definition(catalog, &table)?;
    changes.put(Entity::Table(table));
    Ok(())
}

pub(super) fn mark_undecided(
    catalog: &Catalog,
    (database, name): (DatabaseId, &str),
    definition: OrdinaryTable,
    changes: &mut Changes,
) -> Result<()> {
    let table = catalog.table(database, name).ok_or_else(|| Error::not_found("table", name))?;
    let relation = Some(Box::new(Relation::Undecided(definition)));
    changes.put(Entity::Table(TableSchema { relation, ..TableSchema::clone(table) }));
    Ok(())
}

/// Replaces a definition. An undecided table becomes an ordinary one. Any table becomes a hypertable,
/// whose layout must fit the rows that are stored.
pub(super) fn define(
    catalog: &Catalog,
    table: &mut TableSchema,
    relation: Box<Relation>,
) -> Result<()> {
    match (table.relation.as_deref(), relation.as_ref()) {
        (Some(Relation::Table(_) | Relation::Undecided(_)), Relation::Table(_))
        | (Some(Relation::Sequence(_)), Relation::Sequence(_))
        | (
            Some(Relation::Table(_) | Relation::Undecided(_) | Relation::Hypertable(_)),
            Relation::Hypertable(_),
        ) => {}
        _ => return Err(other_kind(table)),
    }
    table.define(*relation);
    super::enums::resolve(catalog, table)?;
    check_definition(catalog, table)
}

/// Repeats a change of a series table in its undecided definition, or drops that if only series have such changes.
pub(super) fn follow_change(table: &mut TableSchema, change: &AlterTable) {
    if let Some(Relation::Undecided(definition)) = table.relation.as_deref_mut()
        && followed(definition, change).is_none()
    {
        table.relation = None;
    }
}

fn followed(table: &mut OrdinaryTable, change: &AlterTable) -> Option<()> {
    let position = |table: &OrdinaryTable, name: &str| table.column(name).map(|(at, _)| at);
    match change {
        AlterTable::Rename(_) | AlterTable::Define(_) | AlterTable::Rules(_) => {}
        AlterTable::Codec { .. } => return None,
        AlterTable::Add(column) => {
            table.columns.push(ordinary_column(ColumnId(table.next_column), column)?);
            table.next_column += 1;
        }
        AlterTable::Drop(name) => table.columns.retain(|column| column.name != *name),
        AlterTable::RenameColumn { from, to } => {
            let at = position(table, from)?;
            table.columns[at].name.clone_from(to);
        }
        AlterTable::NotNull { column, not_null } => {
            let at = position(table, column)?;
            table.columns[at].not_null = *not_null;
        }
        AlterTable::Default { column, default } => {
            let at = position(table, column)?;
            table.columns[at].default = default.clone().map(ColumnDefault::Expression);
        }
    }
    Some(())
}

fn ordinary_column(id: ColumnId, column: &NewColumn) -> Option<OrdinaryColumn> {
    let column_type = match (column.kind, column.codec, column.shape) {
        (_, Codec::Default, _) if column.exact_type.is_some() => column.exact_type.clone()?,
        (ColumnKind::Field(ValueType::I64), Codec::Default, None) => ColumnType::I64,
        (ColumnKind::Field(ValueType::F64), Codec::Default, None) => ColumnType::F64,
        (ColumnKind::Field(ValueType::Bool), Codec::Default, None) => ColumnType::Bool,
        (ColumnKind::Field(ValueType::Str), Codec::Default, None) => match column.declared {
            None => ColumnType::Text,
            Some(model::DeclaredType::Integer) => ColumnType::I64,
            Some(model::DeclaredType::Date) => ColumnType::Date,
            Some(model::DeclaredType::Uuid) => ColumnType::Uuid,
        },
        _ => return None,
    };
    let default = column.default.clone().map(ColumnDefault::Expression);
    let (name, not_null) = (column.name.clone(), column.not_null);
    Some(OrdinaryColumn {
        id,
        name,
        column_type,
        not_null,
        default,
        missing: None,
        domain: None,
        second_digits: None,
        collation: None,
    })
}

pub(super) fn check_definition(catalog: &Catalog, schema: &TableSchema) -> Result<()> {
    let Some(table) = schema.as_defined() else { return Ok(()) };
    let keys = table.indexes.iter().map(|index| index.keys.len()).max().unwrap_or(0);
    let bytes = serde_json::to_vec(&table).map_or(usize::MAX, |json| json.len());
    let columns_max =
        if schema.is_plain_series() { catalog.series_columns_max() } else { COLUMNS_MAX };
    let sizes = [
        (table.columns.len(), columns_max, "columns"),
        (table.indexes.len(), CONSTRAINTS_MAX, "indexes"),
        (table.checks.len(), CONSTRAINTS_MAX, "CHECK constraints"),
        (table.foreign_keys.len(), CONSTRAINTS_MAX, "foreign keys"),
        (keys, INDEX_KEYS_MAX, "columns in an index"),
        (bytes, DEFINITION_BYTES_MAX * (columns_max / COLUMNS_MAX), "bytes in its definition"),
    ];
    if let Some((_, most, what)) = sizes.iter().find(|(size, most, _)| size > most) {
        return Err(limit(format!("table \"{}\" can have at most {most} {what}", schema.name)));
    }
    table.columns.iter().try_for_each(|column| check_name("column", &column.name))?;
    let checks = table.checks.iter().map(|check| &check.name);
    for name in checks.chain(table.foreign_keys.iter().map(|key| &key.name)) {
        check_name("constraint", name)?;
    }
    let mut names = BTreeSet::from([schema.name.as_str()]);
    for name in schema.index_names() {
        check_name("index", name)?;
        if !names.insert(name) {
            return Err(Error::exists("table", name));
        }
        if catalog.table_of_index(schema.database, name).is_none_or(|of| of.id != schema.id) {
            check_free(catalog, schema.database, name)?;
        }
    }
    Ok(())
}

pub(super) fn other_kind(table: &TableSchema) -> Error {
    let message = format!("relation \"{}\" is of another kind than this change needs", table.name);
    Error::refused(ErrorKind::Conflict, message)
}

fn limit(message: String) -> Error {
    Error::refused(ErrorKind::LimitReached, message)
}

#[cfg(test)]
mod tests {
    use model::ordinary::{Index, IndexKey, IndexKind, SpaceId};

    use super::*;
    use crate::command::Command;

    const DATABASE: DatabaseId = DatabaseId(1);

    fn catalog() -> Catalog {
        let start = [Command::Bootstrap { verifier: None }, Command::ReserveIds { count: 9 }];
        Catalog::default().with(&Command::All(start.to_vec())).unwrap()
    }

    fn indexed(names: &[&str]) -> Box<Relation> {
        let index = |name: &&str| {
            let keys = vec![IndexKey::Column(ColumnId(1), false)];
            Index::new(TableId(9), (*name).to_owned(), SpaceId(1), IndexKind::Plain, keys)
        };
        let indexes = names.iter().map(index).collect();
        Box::new(Relation::Table(OrdinaryTable { indexes, ..OrdinaryTable::default() }))
    }

    fn create(id: u32, name: &str, indexes: &[&str]) -> Command {
        let (name, relation) = (name.to_owned(), indexed(indexes));
        Command::CreateRelation { id: TableId(id), database: DATABASE, name, relation }
    }

    fn field(name: &str, kind: ColumnKind) -> NewColumn {
        let (name, codec) = (name.to_owned(), Codec::Default);
        NewColumn {
            name,
            kind,
            not_null: false,
            codec,
            shape: None,
            declared: None,
            exact_type: None,
            default: None,
        }
    }

    fn series(name: &str) -> Command {
        let columns = vec![field("v", ColumnKind::Field(ValueType::F64))];
        Command::CreateTable {
            database: DATABASE,
            name: name.to_owned(),
            columns,
            keyless: false,
            key_name: None,
        }
    }

    fn alter(id: u32, change: AlterTable) -> Command {
        Command::AlterTable { table: TableId(id), change }
    }

    #[test]
    fn indexes_share_the_names_of_tables() {
        let catalog = catalog().with(&create(1, "t", &["i"])).unwrap();
        let taken = [
            create(2, "i", &[]),
            create(2, "u", &["i"]),
            create(2, "u", &["t"]),
            create(2, "u", &["u"]),
            create(2, "u", &["j", "j"]),
            series("i"),
            alter(1, AlterTable::Rename("i".to_owned())),
        ];
        for command in taken {
            let error = catalog.with(&command).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::AlreadyExists, "{command:?}");
        }
        let renamed = catalog.with(&alter(1, AlterTable::Define(indexed(&["j"])))).unwrap();
        assert!(renamed.with(&series("i")).is_ok());
        assert!(renamed.with(&series("j")).is_err());
    }

    #[test]
    fn changes_of_one_kind_of_table_are_refused_for_the_other() {
        let catalog =
            catalog().with(&Command::All(vec![create(1, "t", &[]), series("s")])).unwrap();
        assert!(catalog.with(&alter(1, AlterTable::Add(field("a", ColumnKind::Tag)))).is_err());
        assert!(catalog.with(&alter(10, AlterTable::Define(indexed(&[])))).is_err());
        assert!(catalog.with(&create(11, "unreserved", &[])).is_err());
    }

    #[test]
    fn an_undecided_table_follows_fields_and_is_decided_by_a_tag() {
        let (name, table) = ("s".to_owned(), Box::default());
        let marked = Command::MarkUndecided { database: DATABASE, name, table };
        let add = |name, kind| alter(10, AlterTable::Add(field(name, kind)));
        let all = vec![series("s"), marked, add("n", ColumnKind::Field(ValueType::I64))];
        let catalog = catalog().with(&Command::All(all)).unwrap();
        let undecided = catalog.table(DATABASE, "s").unwrap().declared().unwrap();
        assert_eq!(undecided.column("n").unwrap().1.column_type, ColumnType::I64);
        let tagged = catalog.with(&add("host", ColumnKind::Tag)).unwrap();
        assert!(tagged.table(DATABASE, "s").unwrap().relation.is_none());
        let decided = catalog.with(&alter(10, AlterTable::Define(indexed(&[])))).unwrap();
        assert!(decided.relation(DATABASE, "s").unwrap().columns.is_empty());
    }
}
