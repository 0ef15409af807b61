//! The check of a LIMIT or an OFFSET that is computed while its query runs.

use datafusion::arrow::datatypes::DataType;
use model::sqlstate::{
    INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
};
use values::error::{Error, Result};

use crate::functions::by_row::{Definition, Make, Takes};

/// Calls [`checked`].
pub const ROW_COUNT: &str = "__row_count";

pub(super) static DEFINITION: Definition = Definition {
    name: ROW_COUNT,
    takes: Takes::Types(&[DataType::Int64, DataType::Utf8], 2),
    make: Make::BigInt(|row| checked(row.whole(0), row.text(1))),
};

/// Returns the count of the clause `LIMIT` or `OFFSET`.
///
/// # Errors
/// It is negative.
pub fn checked(count: Option<i64>, clause: &str) -> Result<Option<i64>> {
    let sqlstate = match (count, clause) {
        (None | Some(0..), _) => return Ok(count),
        (_, "LIMIT") => INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
        _ => INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
    };
    Err(Error::new(sqlstate, format!("{clause} must not be negative")))
}
