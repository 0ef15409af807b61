//! The patterns of `to_char` and of what reads by them, as PostgreSQL 15 documents them
//! (functions-formatting), and times and intervals written by them.

use chrono::{Datelike, NaiveDate, NaiveDateTime, Timelike};
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::Result;

use crate::error::Error;

/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 1 << 16;

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(super) const ROMAN: [&str; 12] =
    ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];
const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// Patterns, the longest first where one begins another.
const PATTERNS: [&str; 66] = [
    "HH24", "HH12", "MONTH", "Month", "month", "Y,YYY", "YYYY", "IYYY", "SSSSS", "SSSS", "A.M.",
    "P.M.", "a.m.", "p.m.", "B.C.", "A.D.", "b.c.", "a.d.", "IDDD", "DDD", "DAY", "Day", "day",
    "MON", "Mon", "mon", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "YYY", "IYY", "TZH", "TZM",
    "HH", "MI", "MM", "MS", "US", "SS", "AM", "PM", "am", "pm", "BC", "AD", "bc", "ad", "YY", "IY",
    "IW", "ID", "DD", "DY", "Dy", "dy", "WW", "CC", "RM", "rm", "TZ", "tz", "OF", "of",
];

/// A piece of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A part of an instant; `fills` where blanks and zeros fill it up; TH or th behind it.
    Part { name: &'static str, fills: bool, suffix: Option<&'static str> },
    /// What stands in quotes.
    Text(&'a str),
    /// What stands for itself.
    Char(char),
}

/// Returns the pattern that a text begins with: in its letters, else in any.
fn known(rest: &str) -> Option<&'static str> {
    // This runs for each row, and the first letter rules out most patterns.
    let first = rest.bytes().next().filter(u8::is_ascii_alphabetic)?;
    let begins = |one: &&str| {
        one.as_bytes()[0].eq_ignore_ascii_case(&first)
            && rest.get(..one.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(one))
    };
    let mut alike = PATTERNS.iter().filter(|one| begins(one)).peekable();
    let any = alike.peek().copied();
    let exact = alike.find(|one| rest.starts_with(**one));
    // What is longer is meant, whatever its letters.
    match (exact, any) {
        (Some(exact), Some(any)) if any.len() > exact.len() => Some(*any),
        (exact, any) => exact.or(any).copied(),
    }
    .or_else(|| ["Q", "W", "D", "J", "Y", "I"].into_iter().find(begins))
}

/// Reads up to the closing quote, before which a backslash makes any letter stand for itself. Returns the pieces between
/// the backslashes, and what follows the quote.
pub(super) fn unquoted(quoted: &str) -> (Vec<&str>, &str) {
    let (mut pieces, mut from, mut letters) = (Vec::new(), 0, quoted.char_indices());
    while let Some((at, letter)) = letters.next() {
        if letter == '"' {
            pieces.push(&quoted[from..at]);
            return (pieces, &quoted[at + 1..]);
        }
        if letter == '\\' && letters.next().is_some() {
            pieces.push(&quoted[from..at]);
            from = at + 1;
        }
    }
    pieces.push(&quoted[from..]);
    (pieces, "")
}

/// Takes a pattern apart.
pub(super) fn tokens(pattern: &str) -> crate::error::Result<Vec<Token<'_>>> {
    let (mut tokens, mut rest, mut fills) = (Vec::new(), pattern, true);
    while let Some(first) = rest.chars().next() {
        crate::token::check()?;
        if let Some(quoted) = rest.strip_prefix('"') {
            let (pieces, after) = unquoted(quoted);
            tokens.extend(pieces.into_iter().map(Token::Text));
            rest = after;
            continue;
        }
        // Names are in English in all languages, and not filled up behind TM either.
        if let Some(after) = rest.strip_prefix("FM").or_else(|| rest.strip_prefix("TM")) {
            (rest, fills) = (after, false);
            continue;
        }
        if let Some(after) = rest.strip_prefix("FX") {
            rest = after;
            continue;
        }
        if let Some(after) = rest.strip_prefix("\\\"") {
            tokens.push(Token::Char('"'));
            rest = after;
            continue;
        }
        let Some(name) = known(rest) else {
            tokens.push(Token::Char(first));
            rest = &rest[first.len_utf8()..];
            continue;
        };
        rest = &rest[name.len()..];
        let suffix = ["TH", "th"].into_iter().find(|one| rest.starts_with(one));
        rest = &rest[suffix.map_or(0, str::len)..];
        tokens.push(Token::Part { name, fills, suffix });
        fills = true;
    }
    Ok(tokens)
}

/// What a pattern is filled with: what clocks show, or an interval.
pub struct Shown {
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    nanosecond: i64,
    /// Of an interval there is none.
    date: Option<NaiveDate>,
    /// The seconds that clocks are ahead of UTC, and what that is called.
    zone: Option<(i32, String)>,
}

impl Shown {
    /// Takes a wall time, and the offset and abbreviation of its zone.
    pub fn time(time: &NaiveDateTime, zone: Option<(i32, String)>) -> Self {
        Self {
            year: time.year().into(),
            month: time.month().into(),
            day: time.day().into(),
            hour: time.hour().into(),
            minute: time.minute().into(),
            second: time.second().into(),
            nanosecond: (time.nanosecond() % 1_000_000_000).into(),
            date: Some(time.date()),
            zone,
        }
    }

    /// Takes an interval.
    pub fn interval(span: IntervalMonthDayNano) -> Self {
        let seconds = span.nanoseconds / 1_000_000_000;
        Self {
            year: (span.months / 12).into(),
            month: (span.months % 12).into(),
            day: span.days.into(),
            hour: seconds / 3_600,
            minute: seconds / 60 % 60,
            second: seconds % 60,
            nanosecond: span.nanoseconds % 1_000_000_000,
            date: None,
            zone: None,
        }
    }
}

/// Writes a time or an interval by a pattern of `to_char`; what is no pattern stays as it is.
pub fn by_pattern(shown: &Shown, pattern: &str) -> Result<String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(Error::new("54000", "requested length too large").into());
    }
    let mut text = String::new();
    for token in tokens(pattern)? {
        match token {
            Token::Char(c) => text.push(c),
            Token::Text(words) => text.push_str(words),
            Token::Part { name, fills, suffix } => {
                let part = part(shown, name)?;
                let part = if fills { part } else { trimmed(&part) };
                text.push_str(&part);
                match suffix {
                    Some("TH") => text.push_str(&ordinal(&part).to_uppercase()),
                    Some(_) => text.push_str(ordinal(&part)),
                    None => {}
                }
            }
        }
    }
    Ok(text)
}

/// Takes blanks and zeros away that only fill.
fn trimmed(made: &str) -> String {
    let made = made.trim_end();
    let (sign, digits) = made.strip_prefix('-').map_or(("", made), |digits| ("-", digits));
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return made.to_owned();
    }
    let number = digits.trim_start_matches('0');
    format!("{sign}{}", if number.is_empty() { "0" } else { number })
}

fn ordinal(number: &str) -> &'static str {
    let digits: Vec<u8> = number.bytes().rev().take(2).collect();
    match (digits.first(), digits.get(1)) {
        (Some(b'1'..=b'3'), Some(b'1')) => "th",
        (Some(b'1'), _) => "st",
        (Some(b'2'), _) => "nd",
        (Some(b'3'), _) => "rd",
        _ => "th",
    }
}

/// Writes a word in the letter case of its pattern.
fn cased(word: &str, pattern: &str) -> String {
    let letters = || pattern.bytes().filter(u8::is_ascii_alphabetic);
    if letters().all(|byte| byte.is_ascii_uppercase()) {
        word.to_uppercase()
    } else if letters().all(|byte| byte.is_ascii_lowercase()) {
        word.to_lowercase()
    } else {
        word.to_owned()
    }
}

fn part(shown: &Shown, pattern: &str) -> Result<String> {
    let year = if shown.date.is_some() && shown.year <= 0 { 1 - shown.year } else { shown.year };
    let (number, width) = match pattern {
        "HH24" => (shown.hour, 2),
        "HH12" | "HH" => (if shown.hour % 12 == 0 { 12 } else { shown.hour % 12 }, 2),
        "MI" => (shown.minute, 2),
        "SS" => (shown.second, 2),
        "MS" => (shown.nanosecond / 1_000_000, 3),
        "US" => (shown.nanosecond / 1_000, 6),
        "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => {
            let digits = u32::from(pattern.as_bytes()[2] - b'0');
            (shown.nanosecond / 10_i64.pow(9 - digits), digits as usize)
        }
        "SSSSS" | "SSSS" => (shown.hour * 3_600 + shown.minute * 60 + shown.second, 1),
        "YYYY" => (year, 4),
        "YYY" => (year % 1_000, 3),
        "YY" => (year % 100, 2),
        "Y" => (year % 10, 1),
        "Y,YYY" => return Ok(format!("{},{:03}", year / 1_000, year.abs() % 1_000)),
        // A minus takes a place of the zeros here.
        "MM" => return Ok(format!("{:02}", shown.month)),
        "DD" => return Ok(format!("{:02}", shown.day)),
        "CC" if shown.date.is_some() && shown.year <= 0 => (shown.year / 100 - 1, 2),
        "CC" => ((year - 1).div_euclid(100) + 1, 2),
        "AM" | "PM" | "am" | "pm" | "A.M." | "P.M." | "a.m." | "p.m." => {
            let is_dotted = pattern.contains('.');
            return Ok(cased(
                match (shown.hour.rem_euclid(24) < 12, is_dotted) {
                    (true, true) => "A.M.",
                    (true, false) => "AM",
                    (false, true) => "P.M.",
                    (false, false) => "PM",
                },
                pattern,
            ));
        }
        "TZ" | "tz" | "OF" | "of" | "TZH" | "TZM" => return Ok(zone_part(shown, pattern)),
        "RM" | "rm" if shown.date.is_none() => {
            let month = match (shown.month, shown.year) {
                (0, 0) => return Ok(String::new()),
                (0, 1..) => 11,
                (month @ 1.., _) => month - 1,
                (month, _) => month.rem_euclid(12),
            };
            return Ok(format!("{:<4}", cased(ROMAN[month as usize], pattern)));
        }
        _ => return date_part(shown, pattern),
    };
    Ok(filled(number, width))
}

/// Writes a number with zeros before it; a minus takes no place of theirs.
fn filled(number: i64, width: usize) -> String {
    let width = width + usize::from(number < 0);
    format!("{number:0width$}")
}

fn zone_part(shown: &Shown, pattern: &str) -> String {
    let Some((offset, name)) = &shown.zone else {
        // Without a zone clocks are taken for those of UTC.
        return if pattern.eq_ignore_ascii_case("TZ") { String::new() } else { "+00".to_owned() };
    };
    let sign = if *offset < 0 { '-' } else { '+' };
    let (hours, minutes) = (offset.abs() / 3_600, offset.abs() / 60 % 60);
    match pattern {
        "TZ" => name.to_uppercase(),
        "tz" => name.to_lowercase(),
        "TZH" => format!("{sign}{hours:02}"),
        "TZM" => format!("{minutes:02}"),
        _ if minutes == 0 => format!("{sign}{hours:02}"),
        _ => format!("{sign}{hours:02}:{minutes:02}"),
    }
}

/// Writes what only a date has.
fn date_part(shown: &Shown, pattern: &str) -> Result<String> {
    let Some(date) = shown.date else {
        let hint = "intervals are not tied to specific calendar dates";
        let message = "invalid format specification for an interval value";
        return Err(Error::new("22007", message).hint(hint).into());
    };
    let week = date.iso_week();
    let iso_year = if week.year() > 0 { week.year() } else { 1 - week.year() };
    let month = MONTHS[date.month0() as usize];
    let day = DAYS[date.weekday().num_days_from_sunday() as usize];
    let (number, width) = match pattern {
        "IYYY" => (i64::from(iso_year), 4),
        "IYY" => (i64::from(iso_year % 1_000), 3),
        "IY" => (i64::from(iso_year % 100), 2),
        "I" => (i64::from(iso_year % 10), 1),
        "IW" => (week.week().into(), 2),
        "DDD" => (date.ordinal().into(), 3),
        "IDDD" => ((week.week0() * 7 + date.weekday().number_from_monday()).into(), 3),
        "D" => (date.weekday().number_from_sunday().into(), 1),
        "ID" => (date.weekday().number_from_monday().into(), 1),
        "WW" => ((date.ordinal0() / 7 + 1).into(), 2),
        "W" => ((date.day0() / 7 + 1).into(), 1),
        "Q" => ((date.month0() / 3 + 1).into(), 1),
        "J" => (i64::from(date.num_days_from_ce()) + 1_721_425, 1),
        "BC" | "AD" | "bc" | "ad" => {
            return Ok(cased(if shown.year > 0 { "AD" } else { "BC" }, pattern));
        }
        "B.C." | "A.D." | "b.c." | "a.d." => {
            return Ok(cased(if shown.year > 0 { "A.D." } else { "B.C." }, pattern));
        }
        "RM" | "rm" => {
            return Ok(format!("{:<4}", cased(ROMAN[date.month0() as usize], pattern)));
        }
        "MON" | "Mon" | "mon" => return Ok(cased(&month[..3], pattern)),
        "DY" | "Dy" | "dy" => return Ok(cased(&day[..3], pattern)),
        // Whole words are filled up with blanks to nine letters.
        "DAY" | "Day" | "day" => return Ok(format!("{:<9}", cased(day, pattern))),
        _ => return Ok(format!("{:<9}", cased(month, pattern))),
    };
    Ok(filled(number, width))
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    #[test]
    fn intervals_have_no_names_of_days() {
        let shown = Shown::interval(IntervalMonthDayNano::new(14, -3, 97_512_345_000_000));
        assert_eq!(
            by_pattern(&shown, "YYYY MM DD HH24:MI:SS.MS").unwrap(),
            "0001 02 -3 27:05:12.345"
        );
        assert!(by_pattern(&shown, "Day").is_err());
    }

    #[test]
    fn instants_are_written_by_pattern_as_postgresql_writes_them() {
        // Friday, 2024-03-08 14:05:09.012345.
        let time = DateTime::from_timestamp_nanos(1_709_906_709_012_345_000).naive_utc();
        let cases = [
            ("YYYY-MM-DD HH24:MI:SS", "2024-03-08 14:05:09"),
            ("Dy, DD Mon YYYY HH12:MI:SS am", "Fri, 08 Mar 2024 02:05:09 pm"),
            ("MS US FF3 SSSS", "012 012345 012 50709"),
            ("FMDay, FMDDth FMMonth", "Friday, 8th March"),
            ("Month|DAY", "March    |FRIDAY   "),
            ("DDD WW W IW ID D Q CC J", "068 10 2 10 5 6 1 21 2460378"),
            ("YY \"year\" IYYY", "24 year 2024"),
            ("[HH]", "[02]"),
            ("yyyy-mm-dd hh24:mi:ss", "2024-03-08 14:05:09"),
            ("Y,YYY RM AD a.d.", "2,024 III  AD a.d."),
            ("TMMonth \\\"x", "March \"x"),
        ];
        for (pattern, expected) in cases {
            assert_eq!(
                by_pattern(&Shown::time(&time, None), pattern).unwrap(),
                expected,
                "{pattern}"
            );
        }
    }
}
