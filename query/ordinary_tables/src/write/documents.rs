//! Documents in unique keys. An index holds their text, so it would take 1.0 beside 1, which PostgreSQL calls equal.

use datafusion::arrow::array::AsArray;
use datafusion::arrow::record_batch::RecordBatch;
use model::ordinary::{ColumnType, IndexKey};
use values::error::{Error, Result};
use values::json::{has_trailing_zeros, parse};

use crate::write::Table;

/// Refuses the documents whose text is not the only one of their value.
pub(super) fn check_keys(table: &Table<'_>, rows: &RecordBatch) -> Result<()> {
    for key in table.unique_indexes().flat_map(|index| &index.keys) {
        let IndexKey::Column(id, _) = key else { continue };
        let at = table.position(*id)?;
        let column = &table.definition.columns[at];
        if column.column_type != ColumnType::Jsonb {
            continue;
        }
        for text in rows.column(at).as_string::<i32>().iter().flatten() {
            if has_trailing_zeros(&parse(text)?.value) {
                let what = format!(
                    "a number with trailing zeros in the unique jsonb column \"{}\"",
                    column.name
                );
                return Err(Error::unsupported(what).hint("write 1.5 for 1.50, and 1 for 1.0"));
            }
        }
    }
    Ok(())
}
