//! Values of composite types. Each field is assigned as a column is, and the record is stored as its
//! text in UTC and in the default styles.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, StringArray, StructArray};
use expressions::functions::size_limits::check_batch;
use model::ordinary::OrdinaryColumn;
use typing::SqlType;
use values::error::Result;
use values::record;
use values::time_zone::Zone;

use super::{assign_from, texts};

pub(super) fn of_texts(
    given: &StringArray,
    from: Option<&SqlType>,
    fields: &[OrdinaryColumn],
    zone: &Zone,
) -> Result<ArrayRef> {
    let rows =
        given.iter().map(|text| text.map(|text| record::parse(text, fields.len())).transpose());
    let rows = rows.collect::<Result<Vec<_>>>()?;
    let column = |at: usize| -> ArrayRef {
        Arc::new(StringArray::from_iter(rows.iter().map(|row| row.as_ref()?[at].as_deref())))
    };
    stored(given, &Vec::from_iter((0..fields.len()).map(column)), from, fields, zone)
}

/// Returns `None` for records with another number of fields.
pub(super) fn of_records(
    given: &StructArray,
    from: Option<&SqlType>,
    fields: &[OrdinaryColumn],
    zone: &Zone,
) -> Result<Option<ArrayRef>> {
    (given.num_columns() == fields.len())
        .then(|| stored(given, &given.flatten().1, from, fields, zone))
        .transpose()
}

fn stored(
    given: &dyn Array,
    columns: &[ArrayRef],
    from: Option<&SqlType>,
    fields: &[OrdinaryColumn],
    zone: &Zone,
) -> Result<ArrayRef> {
    let types = from.and_then(|record| record.fields.as_deref()).unwrap_or_default();
    let written = columns.iter().zip(fields).enumerate().map(|(at, (values, field))| {
        let from = types.get(at).filter(|ty| !ty.is_unknown());
        texts(&assign_from(values, from, field, zone)?, &Zone::default())
    });
    let (columns, mut total_bytes) = (written.collect::<Result<Vec<_>>>()?, 0);
    let text = |row: usize| {
        let text =
            record::joined(columns.iter().map(|all| all.is_valid(row).then(|| all.value(row))));
        total_bytes += text.len();
        check_batch(total_bytes, text.len())?;
        Ok(given.is_valid(row).then(|| format!("({text})")))
    };
    Ok(Arc::new((0..given.len()).map(text).collect::<Result<StringArray>>()?))
}
