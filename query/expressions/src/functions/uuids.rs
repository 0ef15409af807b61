//! Texts as UUIDs, in the spelling that columns of that type hold.

use crate::functions::by_row::{Definition, Make, Takes, function};

static UUID: Definition = Definition {
    name: "__uuid",
    takes: Takes::Texts(1, 1),
    make: Make::Text(|row| values::declared::uuid(row.text(0)).map(Some)),
};

pub(super) fn scalar() -> std::sync::Arc<datafusion::logical_expr::ScalarUDF> {
    function(&UUID)
}
