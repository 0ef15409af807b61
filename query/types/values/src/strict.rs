//! Checks that refuse literals which the parsers of this crate read, but PostgreSQL does not.

use model::calendar::DateOrder;
use model::declared::is_stored_uuid;
use model::sqlstate::INVALID_TEXT_REPRESENTATION;
use model::time::DAY_NS;

use crate::date_time::{self, Fault, Wanted};
use crate::error::{Error, Result};
use crate::{interval, pg_type as pg};

/// From here on, microseconds round to 24:00.
const LAST_TIME_NS: i64 = DAY_NS - 500;

/// Checks the literal of a type. One that passes may still be invalid.
pub fn check(text: &str, oid: i32) -> Result<()> {
    match oid {
        pg::INTERVAL if interval::repeats_unit(text) => Err(Fault::Syntax.error(text, "interval")),
        pg::INTERVAL if interval::parse(text).is_none() && interval::overflows(text) => {
            Err(Error::new("22015", format!("interval field value out of range: \"{text}\"")))
        }
        pg::DATE if ends_with_month(text) => Err(Fault::Syntax.error(text, "date")),
        pg::DATE | pg::TIME | pg::TIMESTAMP | pg::TIMESTAMPTZ if begins_with_far_offset(text) => {
            Err(Error::new("22009", format!("time zone displacement out of range: \"{text}\"")))
        }
        pg::TIME => match date_time::read(text, Wanted::TimeOfDay, DateOrder::MonthFirst) {
            // The offset of a place depends on the date.
            Ok(time)
                if time.days.is_none()
                    && time
                        .zone
                        .is_some_and(|zone| zone.contains('/') && !zone.starts_with("Etc/")) =>
            {
                Err(Fault::Syntax.error(text, "time"))
            }
            _ => Ok(()),
        },
        pg::UUID if !is_stored_uuid(text) && !has_uuid_groups(text) => Err(Error::new(
            INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type uuid: \"{text}\""),
        )),
        _ => Ok(()),
    }
}

/// Refuses a time of day that only a column would round to 24:00.
pub fn check_rounding(text: &str, oid: i32) -> Result<()> {
    let time =
        (oid == pg::TIME).then(|| date_time::read(text, Wanted::TimeOfDay, DateOrder::MonthFirst));
    match time {
        Some(Ok(time)) if time.of_day >= Some(LAST_TIME_NS) => {
            Err(Fault::Range.error(text, "time"))
        }
        _ => Ok(()),
    }
}

/// Refuses the literal of an array of empty arrays.
pub fn check_array(text: &str) -> Result<()> {
    if text.chars().all(|c| "{}, ".contains(c)) && text.matches('{').count() > 1 {
        return Err(Error::new(
            INVALID_TEXT_REPRESENTATION,
            format!("malformed array literal: \"{text}\""),
        ));
    }
    Ok(())
}

fn ends_with_month(text: &str) -> bool {
    let is_all = |part: &str, test: fn(char) -> bool| !part.is_empty() && part.chars().all(test);
    let [_, day, month] = text.split('-').collect::<Vec<_>>()[..] else { return false };
    is_all(day, char::is_numeric) && is_all(month, char::is_alphabetic)
}

fn begins_with_far_offset(text: &str) -> bool {
    let hours =
        text.strip_prefix(['+', '-']).and_then(|rest| rest.split(' ').next()?.parse::<u8>().ok());
    matches!(hours, Some(16..100))
}

/// A hyphen may follow any group of four digits.
fn has_uuid_groups(text: &str) -> bool {
    let bare = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    bare.split('-').all(|group| {
        !group.is_empty()
            && group.len().is_multiple_of(4)
            && group.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}
