//! The one spelling in which a whole number, a date or a UUID is stored as a text, so that equal values are one series.

use std::borrow::Cow;

use chrono::{Datelike, NaiveDate};
use model::DeclaredType;
use model::declared::{YEARS, date_of_days, uuid};
use model::input_error::{Error, Result};
use model::time::EPOCH_2000_DAYS;

use crate::cells::Cell;
use crate::numbers::{integer, invalid};

/// Returns the stored spelling of a value.
///
/// # Errors
/// A text that is no value of the type.
pub fn spelling(declared: Option<DeclaredType>, text: &str) -> Result<Cow<'_, str>> {
    Ok(Cow::Owned(match declared {
        None => return Ok(Cow::Borrowed(text)),
        Some(DeclaredType::Integer) => integer(Cell::Text(text))?.to_string(),
        Some(DeclaredType::Date) => date(text)?,
        Some(DeclaredType::Uuid) => uuid(text)?,
    }))
}

/// Reads a date of ISO 8601. A time of day or a zone after it is ignored, as in PostgreSQL.
fn date(text: &str) -> Result<String> {
    let day = text.trim().split([' ', 'T']).next().unwrap_or_default();
    let has_century = day.find('-').is_some_and(|digits| digits >= 4) && !text.ends_with("BC");
    match NaiveDate::parse_from_str(day, "%Y-%m-%d") {
        Ok(date) if has_century && YEARS.contains(&date.year()) => Ok(date.to_string()),
        _ => Err(Error {
            sqlstate: "22007",
            hint: Some("write a date of the years 1 to 9999 as YYYY-MM-DD".to_owned()),
            ..invalid("date", text)
        }),
    }
}

/// Reads a value in the binary format of COPY.
pub(crate) fn binary(declared: DeclaredType, bytes: &[u8]) -> Result<String> {
    let four = bytes.try_into().ok().map(i32::from_be_bytes);
    let text = match declared {
        DeclaredType::Integer => {
            let two = bytes.try_into().ok().map(i16::from_be_bytes).map(i64::from);
            let eight = bytes.try_into().ok().map(i64::from_be_bytes);
            two.or(four.map(i64::from)).or(eight).map(|number| number.to_string())
        }
        DeclaredType::Date => {
            four.and_then(|days| date_of_days(days.checked_add(EPOCH_2000_DAYS)?))
        }
        DeclaredType::Uuid => {
            bytes.try_into().ok().map(|bytes| format!("{:032x}", u128::from_be_bytes(bytes)))
        }
    };
    text.ok_or_else(|| Error::new("22P03", "incorrect binary data format"))
}

#[cfg(test)]
mod tests {
    use DeclaredType::{Date, Integer, Uuid};

    use super::*;

    #[test]
    fn equal_values_have_one_spelling_and_others_none() {
        let id = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
        for (declared, text, stored) in [
            (Integer, " +007 ", Some("7")),
            (Integer, "-0", Some("0")),
            (Integer, "1.5", None),
            (Date, "2026-1-2", Some("2026-01-02")),
            (Date, "2026-01-02 +01", Some("2026-01-02")),
            (Date, "2026-02-30", None),
            (Date, "01-02-03", None),
            (Date, "0044-03-15 BC", None),
            (Uuid, "{A0EEBC999C0B4EF8BB6D6BB9BD380A11}", Some(id)),
            (Uuid, "a0eebc99", None),
        ] {
            assert_eq!(spelling(Some(declared), text).ok().as_deref(), stored, "{text}");
        }
        assert_eq!(binary(Date, &(-1_i32).to_be_bytes()).unwrap(), "1999-12-31");
        assert_eq!(binary(Integer, &(-7_i16).to_be_bytes()).unwrap(), "-7");
        assert!(binary(Uuid, &[0; 15]).is_err());
    }
}
