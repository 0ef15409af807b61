//! Texts that are compared with a UUID, in the spelling that columns of that type hold.

use datafusion::logical_expr::Expr;

use crate::functions::by_row::{Definition, Make, Takes, function};

static UUID: Definition = Definition {
    name: "__uuid",
    takes: Takes::Texts(1, 1),
    make: Make::Text(|row| values::declared::uuid(row.text(0)).map(Some)),
};

/// Returns a text as a UUID; computing it fails if the text is none.
pub(crate) fn as_uuid(text: Expr) -> Expr {
    function(&UUID).call(vec![text])
}

pub(super) fn scalar() -> std::sync::Arc<datafusion::logical_expr::ScalarUDF> {
    function(&UUID)
}
