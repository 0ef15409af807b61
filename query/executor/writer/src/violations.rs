//! The errors of constraints, in PostgreSQL's words: programs parse them.

use datafusion::arrow::array::ArrayRef;
use expressions::functions::record_input::domain_violation;
use model::ordinary::{Check, ForeignKey, Index, IndexKey, OrdinaryColumn};
use sql::marks::unmarked;
use values::error::Error;
use values::quoting;
use values::time_zone::Zone;

use crate::Table;
use crate::assign::texts;

/// The bytes of a value that "Failing row" shows.
const SHOWN_BYTES_MAX: usize = 64;

/// One row of some columns.
#[derive(Clone, Copy)]
pub(super) struct Shown<'a> {
    pub(super) columns: &'a [ArrayRef],
    pub(super) row: usize,
    pub(super) zone: &'a Zone,
}

impl Shown<'_> {
    fn values(self, bytes_max: usize) -> String {
        let value = |column: &ArrayRef| {
            let texts = texts(&column.slice(self.row, 1), self.zone).ok();
            match texts.as_ref().and_then(|texts| texts.iter().next().flatten()) {
                None => "null".to_owned(),
                Some(text) if text.len() <= bytes_max => text.to_owned(),
                Some(text) => format!("{}...", &text[..text.floor_char_boundary(bytes_max)]),
            }
        };
        self.columns.iter().map(value).collect::<Vec<_>>().join(", ")
    }

    fn failing_row(self) -> String {
        format!("Failing row contains ({}).", self.values(SHOWN_BYTES_MAX))
    }

    fn key(self, names: impl Iterator<Item = String>) -> String {
        format!("Key ({})=({})", names.collect::<Vec<_>>().join(", "), self.values(usize::MAX))
    }
}

pub(super) fn null(table: &Table<'_>, column: &OrdinaryColumn, row: Shown<'_>) -> Error {
    let (schema, table, column) = (table.schema, table.name(), &column.name);
    let message = format!(
        "null value in column \"{column}\" of relation \"{table}\" violates not-null constraint"
    );
    Error::new("23502", message).detail(row.failing_row()).of_column(schema, column)
}

/// Returns the error of a new NOT NULL that a stored row violates.
pub fn existing_null(table: &Table<'_>, column: &OrdinaryColumn) -> Error {
    let (schema, table, column) = (table.schema, table.name(), &column.name);
    let message = format!("column \"{column}\" of relation \"{table}\" contains null values");
    Error::new("23502", message).of_column(schema, column)
}

pub(super) fn check(table: &Table<'_>, check: &Check, row: Shown<'_>) -> Error {
    let column = check.domain_column.and_then(|id| table.definition.position(id));
    if let Some(domain) = column.and_then(|at| table.definition.columns[at].domain.as_ref()) {
        return domain_violation(&domain.name, Some(&check.name))
            .of_constraint(table.schema, &check.name);
    }
    let (schema, table, name) = (table.schema, table.name(), &check.name);
    let message = format!("new row for relation \"{table}\" violates check constraint \"{name}\"");
    Error::new("23514", message).detail(row.failing_row()).of_constraint(schema, name)
}

/// Returns the error of a new CHECK that a stored row violates.
pub fn existing_check(table: &Table<'_>, check: &Check) -> Error {
    let (schema, table, name) = (table.schema, table.name(), &check.name);
    let message =
        format!("check constraint \"{name}\" of relation \"{table}\" is violated by some row");
    Error::new("23514", message).of_constraint(schema, name)
}

pub(super) fn duplicate(table: &Table<'_>, index: &Index, key: Shown<'_>) -> Error {
    let message = format!("duplicate key value violates unique constraint \"{}\"", index.name);
    let detail = format!("{} already exists.", index_key(table, index, key));
    Error::new("23505", message).detail(detail).of_constraint(table.schema, &index.name)
}

pub(super) fn overlap(table: &Table<'_>, index: &Index, key: Shown<'_>) -> Error {
    let message = format!("conflicting key value violates exclusion constraint \"{}\"", index.name);
    let detail = format!("{} conflicts with an existing key.", index_key(table, index, key));
    Error::new(model::sqlstate::EXCLUSION_VIOLATION, message)
        .detail(detail)
        .of_constraint(table.schema, &index.name)
}

pub(super) fn existing_duplicate(table: &Table<'_>, index: &Index, key: Shown<'_>) -> Error {
    let message = format!("could not create unique index \"{}\"", index.name);
    let detail = format!("{} is duplicated.", index_key(table, index, key));
    Error::new("23505", message).detail(detail).of_constraint(table.schema, &index.name)
}

pub(super) fn missing_parent(
    (child, parent): (&Table<'_>, &Table<'_>),
    foreign_key: &ForeignKey,
    key: Shown<'_>,
) -> Error {
    let (table, name) = (child.name(), &foreign_key.name);
    let message =
        format!("insert or update on table \"{table}\" violates foreign key constraint \"{name}\"");
    let key = key.key(foreign_key.columns.iter().map(|id| name_of(child, *id)));
    let detail = format!("{key} is not present in table \"{}\".", parent.name());
    Error::new("23503", message).detail(detail).of_constraint(child.schema, name)
}

pub(super) fn still_referenced(
    (child, parent): (&Table<'_>, &Table<'_>),
    foreign_key: &ForeignKey,
    key: Shown<'_>,
) -> Error {
    let (table, name) = (child.name(), &foreign_key.name);
    let message = format!(
        "update or delete on table \"{}\" violates foreign key constraint \"{name}\" on table \"{table}\"",
        parent.name()
    );
    let indexes =
        parent.definition.indexes.iter().filter(|index| index.id == foreign_key.parent_index);
    let key = key.key(indexes.flat_map(Index::leading_columns).map(|id| name_of(parent, id)));
    let detail = format!("{key} is still referenced from table \"{table}\".");
    Error::new("23503", message).detail(detail).of_constraint(child.schema, name)
}

/// Returns the error of a value for a column that is GENERATED ALWAYS.
pub fn generated_always(column: &OrdinaryColumn, message: String) -> Error {
    let kind = if column.generated().is_some() {
        "a generated column"
    } else {
        "an identity column defined as GENERATED ALWAYS"
    };
    let detail = format!("Column \"{}\" is {kind}.", column.name);
    Error::new("428C9", message).detail(detail)
}

fn name_of(table: &Table<'_>, column: model::ColumnId) -> String {
    let found = table.definition.columns.iter().find(|one| one.id == column);
    found.map(|column| column.name.clone()).unwrap_or_default()
}

fn index_key(table: &Table<'_>, index: &Index, key: Shown<'_>) -> String {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    key.key(index.keys.iter().map(|key| match key {
        IndexKey::Expression(text) => unmarked(text).to_owned(),
        IndexKey::Column(id, _) => match name_of(table, *id) {
            name if name.bytes().all(is_plain) => name,
            name => quoting::name(&name),
        },
    }))
}
