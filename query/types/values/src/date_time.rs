//! Dates and times in all the ways PostgreSQL reads them: `January 8, 1999`, `8-Jan-99`, `1/8/1999`, `1999.008`,
//! `J2451187`, `Y1999M01D08`, `04:05 PM`, `99 BC`. `DateStyle` decides the order of day, month and a short year.
//!
//! Texts in the form of ISO 8601 are read faster by `time_zone`, which asks here about all others.

use model::calendar::DateOrder;
use model::time::DAY_NS;
use model::time::SECOND_NS;

use crate::error::Error;

/// The date, the time of day and the zone that a text has.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Written<'a> {
    /// Days since 1970.
    pub days: Option<i64>,
    /// Nanoseconds since midnight, at most those of a day.
    pub of_day: Option<i64>,
    /// An offset or the name of a zone, which is not known to exist.
    pub zone: Option<&'a str>,
}

/// Why a text is no date or time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It does not look like one.
    Syntax,
    /// Such as the 30th of February.
    Range,
}

impl Fault {
    /// Returns the error of a text that is not of a type, which is named as SQL names it.
    pub fn error(self, text: &str, of: &str) -> Error {
        match self {
            Self::Syntax => {
                Error::new("22007", format!("invalid input syntax for type {of}: \"{text}\""))
            }
            Self::Range => {
                Error::new("22008", format!("date/time field value out of range: \"{text}\""))
            }
        }
    }
}

/// Reads a text; digits alone are a time where only one is `wanted`.
///
/// # Errors
/// Why it is none.
pub fn read(text: &str, wanted: Wanted, order: DateOrder) -> Result<Written<'_>, Fault> {
    let mut parts = Parts { wanted: Some(wanted), ..Parts::default() };
    let is_separator = |c: char| c.is_whitespace() || matches!(c, ',' | '\'');
    let words = text.split(is_separator).filter(|word| !word.is_empty());
    for word in words {
        parts.add(word)?;
    }
    parts.finish(order)
}

/// What a text is to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// A date, and a time if there is one.
    Date,
    /// A time, and a date if there is one.
    TimeOfDay,
}

/// A part of a date that is not one of its own.
#[derive(Clone, Copy)]
enum Piece {
    Number { value: i64, len: usize },
    Month(i64),
}

#[derive(Default)]
struct Parts<'a> {
    wanted: Option<Wanted>,
    pieces: Vec<Piece>,
    days: Option<i64>,
    of_day: Option<i64>,
    afternoon: Option<bool>,
    is_bc: bool,
    zone: Option<&'a str>,
}

impl<'a> Parts<'a> {
    fn add(&mut self, word: &'a str) -> Result<(), Fault> {
        let is_digit = |at: usize| word.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
        let lower = word.to_ascii_lowercase();
        match lower.as_str() {
            "am" | "pm" if self.of_day.is_some() && self.afternoon.is_none() => {
                self.afternoon = Some(lower == "pm");
                return Ok(());
            }
            "bc" | "ad" => {
                self.is_bc = lower == "bc";
                return Ok(());
            }
            "at" | "on" => return Ok(()),
            _ if is_weekday(&lower) => return Ok(()),
            _ => {}
        }
        if let Some(half @ ("am" | "pm")) = lower.get(..2)
            && matches!(lower.as_bytes().get(2), Some(b'+' | b'-'))
            && self.of_day.is_some()
        {
            self.afternoon = Some(half == "pm");
            return self.set_zone(&word[2..]);
        }
        if let Some(month) = month(&lower) {
            self.pieces.push(Piece::Month(month));
            return Ok(());
        }
        // `08JAN1999`.
        let name = lower.trim_matches(|c: char| c.is_ascii_digit());
        if month(name).is_some() {
            return self.add_date(lower.replace(name, &format!("-{name}-")).trim_matches('-'));
        }
        match word.as_bytes()[0] {
            b'+' | b'-' if is_digit(1) && self.has_any() => self.set_zone(word),
            b'J' | b'j' if is_digit(1) => self.add_julian(&word[1..]),
            b'Y' | b'y' if is_digit(1) => self.add_labelled(word),
            b'T' | b't' if is_digit(1) => self.add_clock(&word[1..]),
            b'0'..=b'9' => match word.split_once(['T', 't']) {
                Some((date, clock)) if clock.starts_with(|c: char| c.is_ascii_digit()) => {
                    self.add_date(date)?;
                    self.add_clock(clock)
                }
                // Where a date is due, the colon may be that of its zone.
                _ if word.contains(':')
                    && (self.awaits_clock()
                        || word.split('+').next().is_some_and(|own| own.contains(':'))) =>
                {
                    self.add_clock(word)
                }
                _ if self.awaits_clock() && word.find(['+', '-', '.']) == Some(6) => {
                    self.add_clock(word)
                }
                // A date with a zone and nothing between: `1500-01-01Z`.
                _ => match word.find(['+', 'Z', 'z']) {
                    Some(at) => {
                        self.add_date(&word[..at]).and_then(|()| self.set_zone(&word[at..]))
                    }
                    None => self.add_date(word),
                },
            },
            // `Jan-08-1999`.
            _ if word
                .split_once('-')
                .is_some_and(|(name, _)| month(&name.to_ascii_lowercase()).is_some()) =>
            {
                self.add_date(word)
            }
            first if first.is_ascii_alphabetic() && self.has_any() => self.set_zone(word),
            _ => Err(Fault::Syntax),
        }
    }

    fn awaits_clock(&self) -> bool {
        self.days.is_some() || self.pieces.len() >= 3 || self.wanted == Some(Wanted::TimeOfDay)
    }

    /// Adds a Julian day, which a fraction, a time or an offset may follow.
    fn add_julian(&mut self, text: &'a str) -> Result<(), Fault> {
        let (number, rest) = text.split_at(text.find(['T', 't', '+', '-']).unwrap_or(text.len()));
        let (day, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
        self.days = Some(day.parse::<i64>().map_err(|_| Fault::Syntax)? - 2_440_588);
        if !fraction.is_empty() {
            let share =
                fraction.parse::<f64>().ok().filter(|share| *share < 1.0).ok_or(Fault::Syntax)?;
            self.of_day = Some((share * (DAY_NS / 1_000) as f64) as i64 * 1_000);
        }
        if rest.is_empty() { Ok(()) } else { self.add(rest) }
    }

    /// Adds `Y1999M01D08`, which `H04M05S06.7` and an offset may follow.
    fn add_labelled(&mut self, word: &'a str) -> Result<(), Fault> {
        let (fields, zone) = word.split_at(word.find(['+', '-']).unwrap_or(word.len()));
        let labels = fields.replace(|c: char| !c.is_alphabetic(), "").to_lowercase();
        let numbers: Vec<_> =
            fields.split(char::is_alphabetic).filter(|own| !own.is_empty()).collect();
        let clock = match (labels.as_str(), numbers.len()) {
            ("ymd", 3) => None,
            ("ymdhms" | "ymdhmms", 6) if self.of_day.is_none() => {
                Some(of_clock(&numbers[3..].join(":"))?)
            }
            _ => return Err(Fault::Syntax),
        };
        self.of_day = clock.or(self.of_day);
        self.add_date(&format!("{:0>4}-{}", numbers[0], numbers[1..3].join("-")))?;
        if zone.is_empty() { Ok(()) } else { self.set_zone(zone) }
    }

    fn has_any(&self) -> bool {
        self.days.is_some() || self.of_day.is_some() || !self.pieces.is_empty()
    }

    fn set_zone(&mut self, zone: &'a str) -> Result<(), Fault> {
        match self.zone.replace(zone) {
            None => Ok(()),
            Some(_) => Err(Fault::Syntax),
        }
    }

    /// Adds a time of day: `04:05:06.7PM+02`, or digits alone.
    fn add_clock(&mut self, text: &'a str) -> Result<(), Fault> {
        let end = text.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.'));
        let (clock, rest) = text.split_at(end.unwrap_or(text.len()));
        if self.of_day.is_some() {
            return Err(Fault::Syntax);
        }
        self.of_day = Some(if clock.contains(':') { of_clock(clock)? } else { of_digits(clock)? });
        let lower = rest.to_ascii_lowercase();
        let rest = match lower.get(..2) {
            Some(half @ ("am" | "pm")) => {
                self.afternoon = Some(half == "pm");
                &rest[2..]
            }
            _ => rest,
        };
        if rest.is_empty() { Ok(()) } else { self.set_zone(rest) }
    }

    /// Adds a date, or a part of one.
    fn add_date(&mut self, word: &str) -> Result<(), Fault> {
        let Some(separator) = word.find(['-', '/', '.']).map(|at| char::from(word.as_bytes()[at]))
        else {
            return self.add_digits(word);
        };
        let parts: Vec<&str> = word.split(separator).collect();
        let is_number = |part: &&str| part.bytes().all(|byte| byte.is_ascii_digit());
        match parts.as_slice() {
            [digits, fraction] if separator == '.' && is_number(digits) && is_number(fraction) => {
                // A year and a day in it, or a time of day with a fraction.
                if fraction.len() == 3 && self.pieces.is_empty() && self.days.is_none() {
                    let year = digits.parse().map_err(|_| Fault::Range)?;
                    let of_year = fraction.parse().map_err(|_| Fault::Range)?;
                    return self.set_day_of_year(year, of_year);
                }
                if self.of_day.is_some() {
                    return Err(Fault::Syntax);
                }
                self.of_day = Some(of_digits(word)?);
                return Ok(());
            }
            _ => {}
        }
        for part in parts {
            let piece = match month(&part.to_ascii_lowercase()) {
                Some(month) => Piece::Month(month),
                None if !part.is_empty() && is_number(&part) => {
                    let value = part.parse().map_err(|_| Fault::Range)?;
                    Piece::Number { value, len: part.len() }
                }
                None => return Err(Fault::Syntax),
            };
            self.pieces.push(piece);
        }
        Ok(())
    }

    /// Adds digits alone: a year, a month, a day, a whole date or a time.
    fn add_digits(&mut self, digits: &str) -> Result<(), Fault> {
        let value: i64 = digits.parse().map_err(|_| Fault::Syntax)?;
        let has_date = self.days.is_some() || self.pieces.len() >= 3;
        let is_time =
            has_date || (self.wanted == Some(Wanted::TimeOfDay) && self.pieces.is_empty());
        match digits.len() {
            4 | 6 if is_time && self.of_day.is_none() => {
                self.of_day = Some(of_digits(digits)?);
                Ok(())
            }
            8 if !has_date => self.set_date(value / 10_000, value / 100 % 100, value % 100),
            6 if !has_date => {
                self.set_date(full_year(value / 10_000), value / 100 % 100, value % 100)
            }
            len => {
                self.pieces.push(Piece::Number { value, len });
                Ok(())
            }
        }
    }

    fn set_date(&mut self, year: i64, month: i64, day: i64) -> Result<(), Fault> {
        self.days = Some(days_of(year, month, day).ok_or(Fault::Range)?);
        Ok(())
    }

    fn set_day_of_year(&mut self, year: i64, of_year: i64) -> Result<(), Fault> {
        let first = days_of(year, 1, 1).ok_or(Fault::Range)?;
        let next = days_of(year + 1, 1, 1).ok_or(Fault::Range)?;
        if !(1..=next - first).contains(&of_year) {
            return Err(Fault::Range);
        }
        self.days = Some(first + of_year - 1);
        Ok(())
    }

    fn finish(mut self, order: DateOrder) -> Result<Written<'a>, Fault> {
        if !self.pieces.is_empty() {
            if self.days.is_some() {
                return Err(Fault::Syntax);
            }
            let (year, month, day) = self.in_order(order)?;
            self.set_date(year, month, day)?;
        }
        let of_day = match (self.of_day, self.afternoon) {
            (Some(of_day), Some(is_after)) => {
                let hour_ns = 3_600 * SECOND_NS;
                let (hour, rest) = (of_day / hour_ns, of_day % hour_ns);
                if hour > 12 {
                    return Err(Fault::Range);
                }
                Some((hour % 12 + if is_after { 12 } else { 0 }) * hour_ns + rest)
            }
            (of_day, _) => of_day,
        };
        if self.days.is_none() && of_day.is_none() {
            return Err(Fault::Syntax);
        }
        Ok(Written { days: self.days, of_day, zone: self.zone })
    }

    /// Returns year, month and day.
    fn in_order(&self, order: DateOrder) -> Result<(i64, i64, i64), Fault> {
        let [first, second, third] = self.pieces.as_slice() else { return Err(Fault::Syntax) };
        let (year, month, day) = match (*first, *second, *third) {
            (Piece::Month(month), one @ Piece::Number { .. }, other @ Piece::Number { .. })
            | (one @ Piece::Number { .. }, Piece::Month(month), other @ Piece::Number { .. })
            | (one @ Piece::Number { .. }, other @ Piece::Number { .. }, Piece::Month(month)) => {
                let is_first = is_year(one) || (order == DateOrder::YearFirst && !is_year(other));
                let (year, day) = if is_first { (one, other) } else { (other, one) };
                (year, month, number(day))
            }
            (Piece::Month(_), ..) | (_, Piece::Month(_), _) => {
                return Err(Fault::Syntax);
            }
            (year, month, day) if is_year(year) || order == DateOrder::YearFirst => {
                (year, number(month), number(day))
            }
            (day, month, year) if order == DateOrder::DayFirst => {
                (year, number(month), number(day))
            }
            (month, day, year) => (year, number(month), number(day)),
        };
        let Piece::Number { value: written, len } = year else { return Err(Fault::Syntax) };
        let year = if len <= 2 && !self.is_bc { full_year(written) } else { written };
        match (self.is_bc, year) {
            (_, 0) => Err(Fault::Range),
            (true, year) => Ok((1 - year, month, day)),
            (false, year) => Ok((year, month, day)),
        }
    }
}

fn is_year(piece: Piece) -> bool {
    matches!(piece, Piece::Number { len: 3.., .. })
}

fn number(piece: Piece) -> i64 {
    match piece {
        Piece::Number { value, .. } | Piece::Month(value) => value,
    }
}

/// Returns the year between 1970 and 2069 that two digits mean.
fn full_year(digits: i64) -> i64 {
    if digits < 70 { 2_000 + digits } else { 1_900 + digits }
}

/// Finds a month by its name, or by the first three letters of it.
fn month(lower: &str) -> Option<i64> {
    const NAMES: [&str; 12] = [
        "january",
        "february",
        "march",
        "april",
        "may",
        "june",
        "july",
        "august",
        "september",
        "october",
        "november",
        "december",
    ];
    let is_named = |name: &str| name == lower || name[..3] == *lower;
    let at =
        NAMES.iter().position(|name| is_named(name) || (lower == "sept" && *name == "september"));
    at.map(|at| at as i64 + 1)
}

fn is_weekday(lower: &str) -> bool {
    const NAMES: [&str; 12] = [
        "monday",
        "tuesday",
        "tue",
        "tues",
        "wednesday",
        "weds",
        "thursday",
        "thur",
        "thurs",
        "friday",
        "saturday",
        "sunday",
    ];
    NAMES.contains(&lower) || ["mon", "wed", "thu", "fri", "sat", "sun"].contains(&lower)
}

/// Reads `h:mm[:ss[.f]]`.
fn of_clock(text: &str) -> Result<i64, Fault> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = whole.split(':');
    let mut number = || match parts.next() {
        None => Ok(0),
        Some(digits) if (1..=2).contains(&digits.len()) => {
            digits.parse().map_err(|_| Fault::Syntax)
        }
        Some(_) => Err(Fault::Syntax),
    };
    let (hour, minute, second) = (number()?, number()?, number()?);
    if parts.next().is_some() {
        return Err(Fault::Syntax);
    }
    of_parts([hour, minute, second], fraction)
}

/// Reads `hhmmss[.f]` or `hhmm`.
fn of_digits(text: &str) -> Result<i64, Fault> {
    let (digits, fraction) = text.split_once('.').unwrap_or((text, ""));
    let value: i64 = digits.parse().map_err(|_| Fault::Syntax)?;
    match digits.len() {
        6 => of_parts([value / 10_000, value / 100 % 100, value % 100], fraction),
        4 if fraction.is_empty() => of_parts([value / 100, value % 100, 0], fraction),
        _ => Err(Fault::Syntax),
    }
}

fn of_parts([hour, minute, second]: [i64; 3], fraction: &str) -> Result<i64, Fault> {
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(Fault::Syntax);
    }
    // More digits than a nanosecond has are cut off.
    let digits = &fraction[..fraction.len().min(9)];
    let ns: i64 = format!("{digits:0<9}").parse().map_err(|_| Fault::Syntax)?;
    let of_day = (hour * 3_600 + minute * 60 + second) * SECOND_NS + ns;
    let fits = hour <= 24 && minute < 60 && second <= 60 && of_day <= DAY_NS;
    if fits { Ok(of_day) } else { Err(Fault::Range) }
}

/// Returns the days from 1970 to a date; `None` where there is none such. Year 0 is 1 BC. After Hinnant,
/// "chrono-compatible low-level date algorithms".
pub fn days_of(year: i64, month: i64, day: i64) -> Option<i64> {
    const YEAR_MAX: i64 = 5_874_897;
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let last = match month {
        2 => 28 + i64::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => return None,
    };
    if !(1..=last).contains(&day) || !(-4_713..=YEAR_MAX).contains(&year) {
        return None;
    }
    let shifted = if month <= 2 { year - 1 } else { year };
    let (era, of_era) = (shifted.div_euclid(400), shifted.rem_euclid(400));
    let month_shifted = (month + 9) % 12;
    let day_of_year = (153 * month_shifted + 2) / 5 + day - 1;
    let day_of_era = of_era * 365 + of_era / 4 - of_era / 100 + day_of_year;
    Some(era * 146_097 + day_of_era - 719_468).filter(|days| crate::moment::DATES.contains(days))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn date(text: &str) -> Result<i64, Fault> {
        read(text, Wanted::Date, DateOrder::MonthFirst)
            .and_then(|written| written.days.ok_or(Fault::Syntax))
    }

    #[test]
    fn a_date_is_written_in_many_ways() {
        let expected = days_of(1999, 1, 8);
        assert_eq!(expected, Some(10_599));
        let texts = "January 8, 1999|1999-01-08|1/8/1999|1999-Jan-08|Jan-08-1999|08-Jan-1999|19990108|990108|\
            1999.008|J2451187|Fri Jan 8 1999|8 jan 99|Jan 8 04:05:06 1999 PST";
        for text in texts.split('|') {
            assert_eq!(date(text).ok(), expected, "{text}");
        }
        assert_eq!(date("January 8, 99 BC").ok(), days_of(-98, 1, 8));
        for text in ["2024-02-30", "2023-02-29", "13/13/2024", "2024-00-01", "0000-01-01"] {
            assert_eq!(date(text), Err(Fault::Range), "{text}");
        }
        for text in ["", "abc", "2024", "2024-01", "1-2-3-4", "10:00", "2024-01-01 3", "Jan Feb 3"]
        {
            assert_eq!(date(text), Err(Fault::Syntax), "{text}");
        }
    }

    #[test]
    fn a_time_of_day_may_be_before_or_after_noon() {
        let minutes = |text| {
            let written = read(text, Wanted::TimeOfDay, DateOrder::MonthFirst)?;
            written.of_day.map(|ns| ns / (60 * SECOND_NS)).ok_or(Fault::Syntax)
        };
        let cases = [
            ("04:05", 245),
            ("04:05 PM", 965),
            ("12:05 am", 5),
            ("12:05:00pm", 725),
            ("4:05 pm+02", 965),
            ("040506", 245),
            ("0405", 245),
            ("T04:05", 245),
            ("24:00", 1_440),
            ("2024-01-01 04:05", 245),
            ("2024-01-01T04:05:06.789-08:00", 245),
        ];
        for (text, expected) in cases {
            assert_eq!(minutes(text), Ok(expected), "{text}");
        }
        for text in ["25:00", "04:60", "13:00 PM", "24:00:01"] {
            assert_eq!(minutes(text), Err(Fault::Range), "{text}");
        }
        let zone = |text| read(text, Wanted::Date, DateOrder::MonthFirst).unwrap().zone;
        assert_eq!(zone("2024-01-01 04:05:06.7-08"), Some("-08"));
        assert_eq!(zone("1500-01-01Z"), Some("Z"));
        assert_eq!(zone("1500-01-01+05:30"), Some("+05:30"));
        assert_eq!(zone("2024-01-01 04:05PM Asia/Tokyo"), Some("Asia/Tokyo"));
    }
}
