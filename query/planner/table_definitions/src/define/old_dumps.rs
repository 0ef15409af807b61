//! Recognizes the series tables in the dumps of 0.5.0 and earlier, which name no kind for most.
//!
//! | dump       | a series table has                                | any other table has                |
//! |------------|---------------------------------------------------|------------------------------------|
//! | `dump-ddl` | `IF NOT EXISTS`, and no kind                      | its kind                           |
//! | `pg_dump`  | a note, or `time` and the types of line protocol  | a note, `fillfactor`, or no `time` |
//!
//! A mark before the type of `time` shows an ordinary table too.
//! `pg_dump` adds the key after the rows, so such a table is keyless until then.

use model::ordinary::ColumnType;
use sql::marks::Mark;
use sql::statement::ordinary::{CreateTable, TableKind};

use super::series_columns::series_column;

/// Returns the statement of an old dump with the kind and the types that the dumped table had.
pub fn as_dumped(mut create: CreateTable) -> CreateTable {
    if create.kind.is_none() && create.hypertable.is_none() {
        create.kind = dumped_kind(&create);
    }
    let columns = create.table.columns.iter_mut();
    for column in columns.filter(|one| *one.column_type.element() == ColumnType::Numeric(None)) {
        column.type_mark.get_or_insert(Mark::Old);
    }
    create
}

/// Returns `None` where the usual rule gives the kind.
fn dumped_kind(create: &CreateTable) -> Option<TableKind> {
    if create.is_auto || create.table.if_not_exists {
        return Some(TableKind::Series);
    }
    let columns = &create.table.columns;
    let time = columns.iter().find(|column| column.name == "time")?;
    if time.type_mark.is_some() {
        return Some(TableKind::Ordinary);
    }
    let is_plain = |column| series_column(column).is_ok_and(|own| own.exact_type.is_none());
    (time.column_type == ColumnType::TimestampTz && columns.iter().all(is_plain))
        .then_some(TableKind::Series)
}
