//! The stored spelling of UUIDs and dates in columns of text.

use chrono::{Datelike, NaiveDate, TimeDelta};

use crate::input_error::{Error, Result};

/// The texts of these years sort as their dates do.
pub const YEARS: std::ops::RangeInclusive<i32> = 1..=9_999;

/// Returns a UUID as PostgreSQL writes it: lower case, five groups.
///
/// # Errors
/// A text that is none.
pub fn uuid(text: &str) -> Result<String> {
    if is_stored_uuid(text) {
        return Ok(text.to_owned());
    }
    let bare = text.trim().trim_start_matches('{').trim_end_matches('}').replace('-', "");
    if bare.len() != 32 || !bare.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Error::new("22P02", format!("invalid input syntax for type uuid: \"{text}\"")));
    }
    let bare = bare.to_ascii_lowercase();
    Ok([&bare[..8], &bare[8..12], &bare[12..16], &bare[16..20], &bare[20..]].join("-"))
}

/// Returns whether a text is already spelled as [`uuid`] spells it, as nearly all are.
pub fn is_stored_uuid(text: &str) -> bool {
    let is_digit = |byte: &&u8| byte.is_ascii_digit() | (b'a'..=b'f').contains(byte);
    <&[u8; 36]>::try_from(text.as_bytes()).is_ok_and(|bytes| {
        [8, 13, 18, 23].map(|at| bytes[at]) == [b'-'; 4]
            && bytes.iter().filter(is_digit).count() == 32
    })
}

/// Returns the stored spelling of a date, given as days since 1970; `None` if it has none.
pub fn date_of_days(days: i32) -> Option<String> {
    let date = NaiveDate::default().checked_add_signed(TimeDelta::days(days.into()))?;
    YEARS.contains(&date.year()).then(|| date.to_string())
}
