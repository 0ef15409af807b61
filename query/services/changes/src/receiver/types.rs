//! Lets a column here follow the new type that its sender has given it.
//!
//! Only a change at the sender counts. A column that was given a narrower type here on purpose keeps it.

use std::collections::BTreeMap;

use model::ordinary::ColumnType;
use model::sqlstate;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::apply::Destination;
use super::run;
use crate::shape::{TableKind, TableShape};

/// The types of a table's fields at the sender, by their names here.
pub(super) type SentTypes = BTreeMap<String, ColumnType>;

/// Returns those that can change: of fields, and of the tags of a series table.
pub(super) fn of(sent: &TableShape) -> SentTypes {
    let fields = sent.columns.iter().filter(|one| one.is_field() || sent.kind == TableKind::Series);
    fields.map(|one| (one.name.clone(), one.column_type())).collect()
}

/// Widens the columns that could hold the sender's values `before`, and cannot hold them any more.
///
/// # Errors
/// 55000 if a column cannot follow without a loss, so that the sender waits.
pub(super) async fn follow(destination: &Destination<'_>, before: &SentTypes) -> Result<()> {
    let (table, mut actions, mut first) = (&destination.sent.name, Vec::new(), None);
    let behind = |(name, here, sent): (&str, &ColumnType, &ColumnType), cause: &str| {
        let (here, sent) = (here.sql(), sent.sql());
        let message = format!(
            "column \"{name}\" of table \"{table}\" is {sent} at the sender now, and {here} here: {cause}"
        );
        Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("give it the sender's type at the destination, or rename it there")
    };
    for (name, sent) in of(destination.sent) {
        let Some((was, here)) = before.get(&name).zip(destination.here.column(&name)) else {
            continue;
        };
        let here = here.column_type();
        if !holds(&here, was) || holds(&here, &sent) {
            continue;
        }
        if !holds(&sent, &here) {
            return Err(behind((&name, &here, &sent), "its values here might not fit"));
        }
        let parts = [&Fragment::name(&name), &Fragment::column_type(&sent)];
        actions.push(Fragment::fill("ALTER COLUMN {0} TYPE {1}", &parts));
        first.get_or_insert((name, here, sent));
    }
    let Some((name, here, sent)) = &first else { return Ok(()) };
    if destination.database.options.strict_write {
        return Err(behind((name, here, sent), "the database has STRICT_WRITE"));
    }
    let alter =
        Fragment::fill("ALTER TABLE {0} {1}", &[&destination.name, &Fragment::join(", ", actions)]);
    run(destination.session, alter)
        .await
        .map(drop)
        .map_err(|error| behind((name, here, sent), &error.message))
}

/// Returns whether a type has all values of another, without rounding.
fn holds(wide: &ColumnType, narrow: &ColumnType) -> bool {
    use ColumnType::{
        Array, Char, Date, F32, F64, FreeNumeric, I16, I32, I64, Json, Jsonb, Numeric, Text,
        Timestamp, TimestampTz, Varchar,
    };
    match (&wide.narrow(), &narrow.narrow()) {
        (Array(wide), Array(narrow)) => holds(wide, narrow),
        (Varchar(Some(more)) | Char(more), Varchar(Some(length)) | Char(length)) => length <= more,
        (Text | Varchar(None), _)
        | (I32 | I64 | F32 | F64, I16)
        | (I64 | F64, I32)
        | (F64, F32)
        | (Timestamp | TimestampTz, Date)
        | (Json, Jsonb)
        | (FreeNumeric(None), I16 | I32 | I64 | Numeric(_) | FreeNumeric(_)) => true,
        (wide @ (Numeric(_) | FreeNumeric(_)), narrow) if wide != narrow => digits(wide)
            .zip(digits(narrow))
            .is_some_and(|(more, own)| own.0 <= more.0 && own.1 <= more.1),
        (wide, narrow) => wide == narrow,
    }
}

/// Returns how many digits the values of an exact number have at most, before and after the point.
fn digits(number: &ColumnType) -> Option<(i32, i32)> {
    let (all, scale) = match *number {
        ColumnType::I16 => (5, 0),
        ColumnType::I32 => (10, 0),
        ColumnType::I64 => (19, 0),
        ColumnType::Numeric(Some((all, scale))) => (i32::from(all), i32::from(scale)),
        ColumnType::FreeNumeric(Some((all, scale))) => (i32::from(all), i32::from(scale)),
        _ => return None,
    };
    Some((all - scale, scale))
}

#[cfg(test)]
mod tests {
    use ColumnType::{F32, F64, FreeNumeric, I32, I64, Numeric, Text, Varchar};

    use super::*;

    #[test]
    fn a_type_holds_another_only_if_no_value_is_rounded_or_refused() {
        let numeric = |all, scale| Numeric(Some((all, scale)));
        for (wide, narrow) in [
            (I64, I32),
            (F64, I32),
            (F64, F32),
            (numeric(10, 3), numeric(8, 1)),
            (numeric(19, 0), I64),
            (FreeNumeric(None), numeric(38, 2)),
            (Text, Varchar(Some(3))),
        ] {
            assert!(holds(&wide, &narrow) && !holds(&narrow, &wide), "{wide:?} {narrow:?}");
        }
        for (one, other) in [(F64, I64), (F32, I32), (numeric(8, 3), numeric(8, 1))] {
            assert!(!holds(&one, &other) && !holds(&other, &one), "{one:?} {other:?}");
        }
    }
}
