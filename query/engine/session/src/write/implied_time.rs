//! Explains why a table refuses a `time` that PostgreSQL takes: CREATE TABLE has made a hypertable
//! of it, although the statement did not ask for one.

use model::sqlstate::{DATETIME_FIELD_OVERFLOW, NOT_NULL_VIOLATION};
use model::{TableId, TableSchema};
use table_definitions::define::implied::NULLABLE_TIME;
use values::error::Error;

/// The time column of such a table.
#[derive(Clone, Debug)]
pub struct ImpliedTime {
    table: TableId,
    name: String,
    is_declared_nullable: bool,
}

impl ImpliedTime {
    /// Returns it if a table is an implied hypertable.
    pub fn of(table: &TableSchema) -> Option<Self> {
        let hypertable = table.hypertable().filter(|own| own.is_implied)?;
        let is_declared_nullable = hypertable.options.contains_key(NULLABLE_TIME);
        Some(Self { table: table.id, name: table.time_name().to_owned(), is_declared_nullable })
    }

    /// Adds a hint to the error of a write, if that may be about this column.
    pub fn explain(time: Option<&Self>, error: Error) -> Error {
        let Some(time) = time.filter(|time| time.may_cause(&error)) else { return error };
        error.hint(format!(
            "the table is a hypertable, whose column \"{}\" needs a time between the years 1677 and 2262: \
             create it with USING heap to store others, or NULL",
            time.name
        ))
    }

    fn may_cause(&self, error: &Error) -> bool {
        match error.sqlstate {
            NOT_NULL_VIOLATION => error.details.as_ref().is_some_and(|of| {
                self.is_declared_nullable
                    && of.table_id == Some(self.table)
                    && of.column.as_ref() == Some(&self.name)
            }),
            DATETIME_FIELD_OVERFLOW => error.message.contains("timestamp out of range"),
            _ => false,
        }
    }
}
