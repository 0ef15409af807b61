//! Times beyond the narrow form of timestamps: `infinity`, `-infinity`, `9999-12-31`.
//!
//! As bounds of narrow times, they stand for the first and the last narrow timestamp.

use crate::error::Error;

/// Returns the bound that stands for `infinity` or `-infinity`.
pub fn infinity(text: &str) -> Option<i64> {
    match text.trim().to_ascii_lowercase().as_str() {
        "infinity" | "+infinity" => Some(i64::MAX),
        "-infinity" => Some(i64::MIN),
        _ => None,
    }
}

/// Returns the bound that stands for an infinity, or for an ISO date outside the range of timestamps.
pub fn bound(text: &str) -> Option<i64> {
    if let Some(bound) = infinity(text) {
        return Some(bound);
    }
    let (year, month_and_day) = text.trim().split_once('-')?;
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let mut parts = month_and_day.split(['-', ' ', 'T']);
    let is_date = year.len() >= 4
        && is_number(year)
        && parts.next().is_some_and(is_number)
        && parts.next().is_some_and(is_number);
    match year.parse::<i64>().ok().filter(|_| is_date)? {
        1..=1677 => Some(i64::MIN),
        2262..=294_276 => Some(i64::MAX),
        _ => None,
    }
}

/// Returns the error of such a time that is stored, returned or computed with.
pub fn misplaced_bound() -> Error {
    let hint = "times lie between the years 1677 and 2262; others, and infinity, can only be compared with";
    Error::new("22008", "timestamp out of range").hint(hint)
}
