//! The text of a record, `(1,"a b",)`, in which columns of composite types hold their values.

use model::sqlstate::INVALID_TEXT_REPRESENTATION;

use crate::error::{Error, Result};

/// Returns the texts of the fields of a record that must have so many.
pub fn parse(text: &str, count: usize) -> Result<Vec<Option<String>>> {
    fields(text).filter(|fields| fields.len() == count).ok_or_else(|| malformed(text, count))
}

/// Does [`parse`], but gives NULL for the last fields if the record lacks them.
pub(crate) fn parse_padded(text: &str, count: usize) -> Result<Vec<Option<String>>> {
    let found = fields(text).filter(|fields| fields.len() <= count);
    let mut fields = found.ok_or_else(|| malformed(text, count))?;
    fields.resize(count, None);
    Ok(fields)
}

fn malformed(text: &str, count: usize) -> Error {
    Error::new(INVALID_TEXT_REPRESENTATION, format!("malformed record literal: \"{text}\""))
        .hint(format!("write {count} fields in parentheses"))
}

/// Returns the text of a record without its parentheses.
pub fn joined<'a>(fields: impl IntoIterator<Item = Option<&'a str>>) -> String {
    let is_special = |one: char| one.is_ascii_whitespace() || r#"(),"\"#.contains(one);
    let written = |field: Option<&str>| match field {
        Some(text) if text.is_empty() || text.contains(is_special) => {
            format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\"\""))
        }
        _ => field.unwrap_or_default().to_owned(),
    };
    fields.into_iter().map(written).collect::<Vec<_>>().join(",")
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
