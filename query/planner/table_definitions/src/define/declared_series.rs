//! The option `series` of a table: the columns that name a device in `consumption` and its relatives.
//!
//! It changes nothing in storage. Invariant: its columns exist, so none of them can be dropped.

use model::hypertable::Hypertable;
use model::ordinary::{OrdinaryTable, Relation};
use model::sqlstate::{DEPENDENT_OBJECTS_STILL_EXIST, INVALID_PARAMETER_VALUE, UNDEFINED_COLUMN};
use model::{ColumnId, TableId};
use values::error::{Error, Result};

use super::draft::Draft;
use super::not_hypertable;

impl Draft<'_> {
    /// Sets the option, or resets it.
    pub(super) fn declare_series(&mut self, id: TableId, names: Option<&[String]>) -> Result<()> {
        let table = self.get(id)?;
        if !table.is_series() {
            return Err(not_hypertable(&table.name));
        }
        let listed = names.unwrap_or_default();
        for (at, name) in listed.iter().enumerate() {
            if table.column(name).is_none() {
                let message =
                    format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
                return Err(Error::new(UNDEFINED_COLUMN, message));
            }
            if name == table.time_name() || listed[..at].contains(name) {
                let message = format!("column \"{name}\" cannot be part of the option series");
                return Err(Error::new(INVALID_PARAMETER_VALUE, message)
                    .hint("list each column that names a device once, and not the time"));
            }
        }
        let Some(mut hypertable) = table.hypertable().cloned() else {
            self.touch(id)?.rules.series = names.map(<[String]>::to_vec);
            return Ok(());
        };
        hypertable.series = series_ids(&hypertable.definition, names);
        self.define(id, Relation::Hypertable(hypertable))
    }
}

/// Returns the option as a hypertable stores it.
pub(super) fn series_ids(table: &OrdinaryTable, names: Option<&[String]>) -> Option<Vec<ColumnId>> {
    Some(names?.iter().filter_map(|name| Some(table.column(name)?.1.id)).collect())
}

/// Refuses a change of a hypertable that drops a column of the option.
pub(super) fn check_series_stay(
    name: &str,
    table: &Hypertable,
    old: Option<&Hypertable>,
) -> Result<()> {
    let mut dropped = table.series.iter().flatten().filter(|id| table.column(**id).is_none());
    match dropped.find_map(|id| old?.column(*id)) {
        Some(column) => Err(names_series(name, &column.name)),
        None => Ok(()),
    }
}

/// Returns the error of dropping a column of the option.
pub(super) fn names_series(table: &str, column: &str) -> Error {
    let message = format!("cannot drop column \"{column}\", which names the series of \"{table}\"");
    Error::new(DEPENDENT_OBJECTS_STILL_EXIST, message).hint("first SET or RESET the option series")
}
