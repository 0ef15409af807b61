//! Refuses a number for the time of a series table that counts in a coarser unit than its database.
//!
//! The row would be stored in 1970. Line protocol refuses the same numbers. Smaller and round ones
//! pass, because programs also count time from 0.

use std::ops::Range;

use intake::cells::Cell;
use model::sqlstate::DATETIME_FIELD_OVERFLOW;
use model::time::SECOND_NS;
use values::error::{Error, Result};

/// From 2010 to May 2033.
const RECENT_SECONDS: Range<i64> = 1_262_304_000..1_999_987_200;
/// The units that a sender may have meant, and how many of each make a second.
const UNITS: [(&str, i64); 3] =
    [("seconds", 1), ("milliseconds", 1_000), ("microseconds", 1_000_000)];

/// Checks a literal or a parameter for the time of a row.
pub(super) fn check_unit(cell: Cell<'_>, database: &meta::Database) -> Result<()> {
    let number = match cell {
        Cell::I64(number) => Some(number),
        Cell::F64(number) => Some(number as i64),
        Cell::Number(text) | Cell::Text(text) => {
            text.split_once('.').map_or(text, |(whole, _)| whole).trim().parse().ok()
        }
        Cell::Null | Cell::Bool(_) | Cell::Time(_) => None,
    };
    let Some(number) = number else { return Ok(()) };
    let own_per_second = SECOND_NS / database.options.precision.ns();
    let meant = UNITS.into_iter().find(|(_, per_second)| {
        *per_second < own_per_second && RECENT_SECONDS.contains(&(number / per_second))
    });
    let Some((unit, per_second)) = meant else { return Ok(()) };
    let message = format!(
        "the time {number} looks like {unit}, and lies in 1970 in the precision of database \"{}\"",
        database.name
    );
    let divisor = if per_second == 1 { String::new() } else { format!(" / {per_second}.0") };
    Err(Error::new(DATETIME_FIELD_OVERFLOW, message)
        .hint(format!("write to_timestamp({number}{divisor}), or a time in 1970 as a timestamp")))
}
