//! Gives the columns of a table their fields, so that the files of kept days go on being read.
//!
//! Invariant: a field of an existing file leaves the schema only by DROP COLUMN. Any other that loses its column is
//! *retired*: it stays, without new values, until a column takes it again or no file has it.

use model::{ColumnId, TableId};

use crate::schema::{Column, Field, iceberg_type};
use crate::state::State;

/// The table that is copied, as it is now.
#[derive(Clone, Copy, Debug)]
pub struct SourceTable<'a> {
    /// Its id.
    pub id: TableId,
    /// Its columns.
    pub columns: &'a [Column],
    /// Whether the ids of columns mean the same as in the last run, as they do after a rewrite.
    pub keeps_ids: bool,
    /// No column of it has ever had this id or a higher one.
    pub next_column: ColumnId,
}

/// Returns whether Iceberg reads values of one type as those of another.
fn is_promotion(from: &str, to: &str) -> bool {
    let digits = |name: &str| {
        let (precision, scale) =
            name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(", ")?;
        Some((precision.parse::<u8>().ok()?, scale.parse::<u8>().ok()?))
    };
    from == to
        || matches!((from, to), ("int", "long") | ("float", "double"))
        || digits(from).zip(digits(to)).is_some_and(|(old, new)| old.0 <= new.0 && old.1 == new.1)
}

impl State {
    /// Returns the fields for a version: those of the columns in their order, then the retired ones. Also returns whether
    /// the existing files still have the table's values.
    pub(crate) fn fields_for(
        &mut self,
        table: SourceTable<'_>,
        version: i64,
    ) -> (Vec<Field>, bool) {
        let mut files_fit = self.table.replace(table.id) == Some(table.id);
        let (mut left, mut fields) = (self.schema().1.to_vec(), Vec::new());
        let is_by_id = |field: &Field| table.keeps_ids && field.retired.is_none();
        let was_dropped = |field: &Field| {
            let is_gone =
                |id| id < table.next_column && table.columns.iter().all(|one| one.id != Some(id));
            is_by_id(field) && field.column.is_some_and(is_gone)
        };
        left.retain(|field| !was_dropped(field));
        for Column { id: column, name, data_type } in table.columns {
            let type_name = iceberg_type(data_type).0;
            let by_id = left.iter().position(|field| is_by_id(field) && field.column == *column);
            let by_name = || left.iter().position(|field| !is_by_id(field) && field.name == *name);
            let known = by_id.or_else(by_name);
            files_fit &= known
                .is_none_or(|at| left[at].type_name == type_name && left[at].retired.is_none());
            let id = match known.filter(|at| is_promotion(&left[*at].type_name, &type_name)) {
                Some(at) => left.remove(at).id,
                None => {
                    self.last_field += 1;
                    self.last_field
                }
            };
            fields.push(Field {
                id,
                name: name.clone(),
                type_name,
                column: *column,
                retired: None,
            });
        }
        for mut field in left {
            while fields.iter().any(|other| other.name == field.name) {
                field.name = format!("{}_{}", field.name, field.id);
            }
            fields.push(Field { column: None, retired: field.retired.or(Some(version)), ..field });
        }
        (fields, files_fit)
    }

    /// Returns whether the schema needs a field: it has a column, or a file is older than its retirement.
    pub(crate) fn needs(&self, field: &Field) -> bool {
        field.retired.is_none_or(|since| {
            self.files.iter().any(|file| file.expired.unwrap_or(file.version) < since)
        })
    }

    /// Makes those fields the current schema that it needs.
    pub(crate) fn set_schema(&mut self, mut fields: Vec<Field>) {
        fields.retain(|field| self.needs(field));
        if fields != self.schema().1 {
            self.schemas.insert(self.schema().0 + 1, fields);
        }
    }
}
