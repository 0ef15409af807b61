//! The text of a record, as PostgreSQL writes it: `(1,"a b",)`.

use std::sync::Arc;

use datafusion::logical_expr::ScalarUDF;

use crate::functions::by_row::{Definition, Make, Row, Takes, function};

/// Takes whether there is a record, and then the texts of its fields.
pub const RECORD_TEXT: &str = "__record_text";

static DEFINITION: Definition = Definition {
    name: RECORD_TEXT,
    takes: Takes::Any(1, usize::MAX),
    make: Make::Text(|row| Ok(written(row))),
};

pub(super) fn scalar() -> Arc<ScalarUDF> {
    function(&DEFINITION)
}

fn written(row: &Row<'_>) -> Option<String> {
    let field = |at: usize| match row.text(at) {
        _ if row.is_null(at) => String::new(),
        text if text.is_empty()
            || text.contains(|c: char| "(),\"\\".contains(c) || c.is_ascii_whitespace()) =>
        {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
        }
        text => text.to_owned(),
    };
    row.flag(0, false)
        .then(|| format!("({})", (1..row.arrays.len()).map(field).collect::<Vec<_>>().join(",")))
}
