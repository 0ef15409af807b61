//! *Implied* hypertables: those that CREATE TABLE makes only because they have a timestamp `time`.
//!
//! Invariant: what PostgreSQL accepts is not refused for the sake of such a choice. A definition
//! that no hypertable can have makes an ordinary table, and so does a later change of an empty one.

use model::hypertable::Hypertable;
use model::ordinary::{ColumnType, KeyRules, KeySettings, OrdinaryTable};
use model::sqlstate::{FEATURE_NOT_SUPPORTED, INVALID_TABLE_DEFINITION};
use model::{ColumnId, TableSchema};
use values::error::Error;

use super::columns::stored_type;

/// The option of an implied hypertable whose time was not declared NOT NULL. Dumps leave it out.
pub const NULLABLE_TIME: &str = "nullable_time";

/// Returns whether an ordinary table may take what a hypertable has refused with this error.
pub fn may_suit_ordinary(error: &Error) -> bool {
    [FEATURE_NOT_SUPPORTED, INVALID_TABLE_DEFINITION].contains(&error.sqlstate)
}

/// Returns the ordinary table that an implied hypertable was declared as. Returns `None` for other
/// tables, and if it has got settings that only hypertables have.
pub fn as_ordinary(table: &TableSchema) -> Option<OrdinaryTable> {
    let mut hypertable =
        table.hypertable().filter(|own| own.is_implied && !has_settings(own))?.clone();
    let time = hypertable.time;
    free_time(&mut hypertable, time);
    let mut definition = OrdinaryTable { epoch: 1, ..hypertable.definition };
    for column in definition.columns.iter_mut().filter(|one| one.domain.is_none()) {
        if matches!(column.column_type.element(), ColumnType::Timestamp | ColumnType::TimestampTz) {
            column.column_type = stored_type(&column.column_type, None);
        }
    }
    for index in definition.indexes.iter_mut().filter(|one| one.expressions().next().is_some()) {
        let (version, settings) = (KeyRules::VERSION, KeySettings::default());
        index.key_rules = Some(Box::new(KeyRules { version, settings, has_duplicates: false }));
    }
    Some(definition)
}

/// Gives a column that stops being the time the NULLs and the years that it was declared with.
pub(super) fn free_time(table: &mut Hypertable, time: ColumnId) {
    let is_nullable = table.options.remove(NULLABLE_TIME).is_some();
    let key = table.definition.primary_key();
    let is_in_key = key.is_some_and(|key| key.leading_columns().any(|id| id == time));
    for column in table.definition.columns.iter_mut().filter(|one| one.id == time) {
        column.not_null = is_in_key || !is_nullable;
        column.column_type = stored_type(&column.column_type, None);
    }
}

fn has_settings(table: &Hypertable) -> bool {
    table.drop_after.is_some()
        || table.segment_by.is_some()
        || table.series.is_some()
        || table.options.keys().any(|name| name != NULLABLE_TIME)
}
