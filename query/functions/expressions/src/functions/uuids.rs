//! Texts as UUIDs and as addresses of rows, in the spelling that columns of these types hold.

use values::tid::Tid;

use crate::functions::by_row::{Definition, Make, Takes, function};

static UUID: Definition = Definition {
    name: "__uuid",
    takes: Takes::Texts(1, 1),
    make: Make::Text(|row| values::declared::uuid(row.text(0)).map(Some)),
};

static TID: Definition = Definition {
    name: "__tid",
    takes: Takes::Texts(1, 1),
    make: Make::Text(|row| Ok(Some(Tid::parse(row.text(0))?.sortable()))),
};

pub(super) fn scalars() -> [std::sync::Arc<datafusion::logical_expr::ScalarUDF>; 2] {
    [&UUID, &TID].map(function)
}
