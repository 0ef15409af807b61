//! LIKE and regular expressions with ANY or ALL of an array that is computed.

use datafusion::arrow::array::{AsArray, BooleanArray, StringArray};
use datafusion::arrow::compute::{ilike, like};
use values::error::Result;
use values::regex::{Matcher, STRICT};

use crate::functions::by_row::{Definition, Make, Row, Takes};

/// Takes a string, an array of patterns, an operator without its `!`, and a boolean. Returns whether
/// the operator gives that boolean for any of the patterns.
pub const MATCHES_ANY: &str = "__matches_any";

pub(super) static DEFINITION: Definition =
    Definition { name: MATCHES_ANY, takes: Takes::KeyOrNull(4, 4), make: Make::Bool(matches_any) };

fn matches_any(row: &Row<'_>) -> Result<Option<bool>> {
    let Some(arrays) = row.arrays[1].as_list_opt::<i32>().filter(|_| row.has(1)) else {
        return Ok(None);
    };
    let (text, patterns) = (row.text(0), arrays.value(row.row));
    if row.is_null(0) || patterns.is_empty() {
        return Ok(patterns.is_empty().then_some(false));
    }
    values::long_texts::TextUse::Pattern.check_all(&patterns)?;
    let results = match row.text(2) {
        "~~" => like(&StringArray::new_scalar(text), &patterns)?,
        "~~*" => ilike(&StringArray::new_scalar(text), &patterns)?,
        regex => {
            let flags = if regex == "~*" { "i" } else { "" };
            let is_match =
                |pattern: &str| Matcher::new(&format!("{STRICT}{pattern}"), flags)?.is_match(text);
            patterns
                .as_string::<i32>()
                .iter()
                .map(|pattern| pattern.map(is_match).transpose())
                .collect::<Result<BooleanArray>>()?
        }
    };
    let is_found = results.iter().any(|result| result == Some(row.flag(3, true)));
    Ok((is_found || patterns.null_count() == 0).then_some(is_found))
}
