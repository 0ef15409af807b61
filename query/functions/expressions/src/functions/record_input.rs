//! Reads the text of a record, `(1,"a b",)`.

use datafusion::arrow::datatypes::DataType::{Int64, Utf8};
use model::sqlstate::INVALID_TEXT_REPRESENTATION;
use values::error::{Error, Result};

use crate::functions::by_row::{Definition, Make, Row, Takes};

/// Gives the texts of the fields. Its second argument is their number.
pub const RECORD_FIELDS: &str = "__record_fields";

pub(super) static FIELDS: Definition = Definition {
    name: RECORD_FIELDS,
    takes: Takes::Types(&[Utf8, Int64], 2),
    make: Make::Texts(read),
};

fn read(row: &Row<'_>) -> Result<Vec<Option<String>>> {
    let (text, count) = (row.text(0), row.whole(1).unwrap_or_default());
    fields(text).filter(|fields| fields.len() as i64 == count).ok_or_else(|| {
        Error::new(INVALID_TEXT_REPRESENTATION, format!("malformed record literal: \"{text}\""))
            .hint(format!("write {count} fields in parentheses"))
    })
}

/// A field without any letter or quote is NULL.
fn fields(text: &str) -> Option<Vec<Option<String>>> {
    let mut letters = text.trim_ascii().strip_prefix('(')?.chars().peekable();
    let (mut all, mut field, mut is_quoted) = (Vec::new(), None::<String>, false);
    loop {
        match letters.next()? {
            '\\' => field.get_or_insert_default().push(letters.next()?),
            '"' => {
                let doubled = letters.next_if(|next| is_quoted && *next == '"');
                field.get_or_insert_default().extend(doubled);
                is_quoted ^= doubled.is_none();
            }
            ',' if !is_quoted => all.push(field.take()),
            ')' if !is_quoted => {
                all.push(field);
                return letters.next().is_none().then_some(all);
            }
            other => field.get_or_insert_default().push(other),
        }
    }
}
