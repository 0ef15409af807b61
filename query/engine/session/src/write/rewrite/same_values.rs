//! Tells whether a rewrite leaves each value as it is, so that no copy of the table must follow.

use model::ordinary::{ColumnType, OrdinaryColumn};
use table_definitions::define::keeps_fields;

use super::Rewrite;

impl Rewrite<'_> {
    /// Returns whether two hypertables have the same columns with equal values, whichever of them
    /// are tags. A value that does not fit its new type fails the rewrite.
    pub fn keeps_values(&self) -> bool {
        let Some((old, new)) = self.old.hypertable().zip(self.new.hypertable()) else {
            return false;
        };
        let keeps = |(before, after): (&OrdinaryColumn, &OrdinaryColumn)| {
            let (from, to) = (&before.column_type, &after.column_type);
            (before.id, &before.name, before.generated())
                == (after.id, &after.name, after.generated())
                && (from == to || keeps_fields(from, to) || keeps_number(from, to))
                && !after.rounds(before)
                && self.using.keeps_value(after.id, &before.name, places_of(from))
        };
        let (before, after) = (&old.definition.columns, &new.definition.columns);
        old.time == new.time && before.len() == after.len() && before.iter().zip(after).all(keeps)
    }
}

fn keeps_number(from: &ColumnType, to: &ColumnType) -> bool {
    places_of(from).is_some()
        && match to {
            ColumnType::F64 => matches!(from, ColumnType::I16 | ColumnType::I32),
            ColumnType::Numeric(None) => from.is_integer(),
            ColumnType::FreeNumeric(None) | ColumnType::Text => true,
            _ => places_of(to) >= places_of(from),
        }
}

/// Returns the decimal places of a type of exact numbers.
fn places_of(column_type: &ColumnType) -> Option<u32> {
    match column_type {
        ColumnType::Numeric(Some((_, scale))) => u32::try_from(*scale).ok(),
        other => other.is_integer().then_some(0),
    }
}
