//! The type of a query's column, as the source of an assignment.
//!
//! The Arrow field of a record does not tell the types of the record's fields. Where their casts
//! depend on that, it gets a note: each type's OID and number of fields, and then those fields.
//! The note of `ROW(inet '::1', 2)` is `2249 2 869 0 705 0`: `unknown` stands for a field
//! whose physical type tells enough.

use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use values::pg_type::{BPCHAR, INET};

use crate::{SqlType, UNKNOWN};

/// The key of the note.
const FIELD_TYPES: &str = "pg.field_types";
/// The deepest nesting of records that a note is read with.
const DEPTH_MAX: usize = 32;

/// Notes the types of a record's fields in its column, if an assignment needs them.
pub fn with_field_types(mut column: Field, ty: &SqlType) -> Field {
    if fields_of(ty).iter().any(has_own_casts) {
        column.metadata_mut().insert(FIELD_TYPES.to_owned(), write_note(ty));
    }
    column
}

/// Returns the type of a column; `None` if its physical type tells it.
pub fn source_type(column: &Field) -> Option<SqlType> {
    let read_fields = |note: &String| {
        let mut numbers = note.split(' ').map_while(|number| number.parse::<i32>().ok());
        read_note(&mut numbers, DEPTH_MAX)?.fields
    };
    (!column.metadata().is_empty()).then(|| SqlType {
        fields: column.metadata().get(FIELD_TYPES).and_then(read_fields),
        ..SqlType::of_field(column)
    })
}

fn fields_of(ty: &SqlType) -> &[SqlType] {
    ty.fields.as_deref().unwrap_or_default()
}

/// Returns whether a type is held as a string which a cast changes, or has such a field.
fn has_own_casts(ty: &SqlType) -> bool {
    matches!(ty.base, BPCHAR | INET) || fields_of(ty).iter().any(has_own_casts)
}

fn write_note(ty: &SqlType) -> String {
    if !has_own_casts(ty) {
        return format!("{UNKNOWN} 0");
    }
    let mut parts = vec![format!("{} {}", ty.oid(), fields_of(ty).len())];
    parts.extend(fields_of(ty).iter().map(write_note));
    parts.join(" ")
}

fn read_note(numbers: &mut dyn Iterator<Item = i32>, depth_left: usize) -> Option<SqlType> {
    let (oid, count, depth_left) = (numbers.next()?, numbers.next()?, depth_left.checked_sub(1)?);
    let mut fields = Vec::new();
    for _ in 0..count {
        fields.push(read_note(numbers, depth_left)?);
    }
    Some(SqlType { fields: (count > 0).then(|| Arc::from(fields)), ..SqlType::of(oid) })
}
