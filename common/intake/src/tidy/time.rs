//! Finds the columns that make up the time of a row, and reads it.
//!
//! Dates are known by their values. Numbers must also be plausible as times, and either advance from
//! row to row or have a heading that says so.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::Range;

use chrono::NaiveDate;
use model::calendar::{DateOrder, ParseTime};
use model::input_error::{Error, Result};
use model::sqlstate;
use model::time::SECOND_NS;

use super::headings::{END_WORDS, TIME_WORDS, has_word, is_among};
use super::source::{Row, values};
use super::zones::{BY_FILE, LocalZone, ZONE_WORDS, Zones};
use super::{FileColumn, column_named};
use crate::cells::Cell;
use crate::numbers::is_digits;
use crate::options::Options;
use crate::report::Report;
use crate::sample::{SAMPLE_ROWS, is_time};
use crate::times::{
    DAY_NUMBERS, NumericDate, TimeReader, is_hour_digits, split_number, unit_by_size,
};

/// The start of the warning for a file without a time.
pub(super) const NO_TIME: &str = "no time was found";
/// How many columns of dates are compared.
const CANDIDATES_MAX: usize = 16;
const TIME_BYTES_MAX: usize = 80;
/// The years 2000 to 2039, in which a number counts as a time whatever its heading is.
const PLAUSIBLE_NS: Range<i64> = 946_684_800 * SECOND_NS..2_208_988_800 * SECOND_NS;
const YEARS: &str = "year yr yy yyyy jahr año ano année annee anno jaar 年";
const MONTHS: &str = "month mo mm mon monat mes mois mese maand 月";
const DAYS: &str = "day dy dd tag día dia jour giorno dag 日";
const DAYS_OF_YEAR: &str = "doy jday day_of_year julian_day";
const HOURS: &str = "hour hr hh stunde hora heure ora uur hour_ending he 时";
const MINUTES: &str = "minute min mn mi mm_2 minuto 分";
const SECONDS: &str = "second sec ss sekunde 秒";
const ZONES: &str = "tz tz_cd timezone time_zone utc_offset";
const CLOCKS: &str = "time hhmmss zeit uhrzeit hora heure ora tijd tid";

/// Reads the time of each row.
pub(super) struct RowTime {
    parts: Parts,
    pub(super) reader: TimeReader,
    pub(super) zone: LocalZone,
}

/// The columns of a time, in the order in which they are joined.
struct Parts(Vec<(usize, Part)>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// A date, perhaps with a time of day; or the start of a period.
    Date,
    /// Such as `2024031406`.
    HourDigits,
    /// Since 1970, or a spreadsheet's serial number.
    Number,
    Year,
    Month,
    Day,
    DayOfYear,
    Clock,
    /// Such as `630` for 06:30.
    ClockDigits,
    Hour,
    Minute,
    Second,
    /// `AM` or `PM`.
    Meridiem,
    Zone,
}

/// The first rows, in which the time is looked for.
struct Search<'a> {
    columns: &'a [FileColumn],
    rows: &'a [Row],
    zones: &'a Zones,
    options: &'a Options,
}

/// Returns whether a text is a date, a time or a period; not a number, nor a version such as `1.2.10`.
pub(super) fn is_dated(text: &str, parse: &ParseTime) -> bool {
    text.len() <= TIME_BYTES_MAX
        && (text.len() >= "2024-03".len() || text.contains('/'))
        && !text.contains([';', '\t', '|'])
        && is_time(&respelled(text), parse)
}

/// Returns whether a text is a time of day, or a period between two.
pub(super) fn is_clock(text: &str) -> bool {
    let Some((hour, rest)) = text.split_once(':') else { return false };
    hour.parse().is_ok_and(|hour: u8| hour <= 24)
        && rest.get(..2).is_some_and(is_digits)
        && rest.chars().all(|sign| sign.is_ascii_digit() || ":.,+-– APMapmZUTCG".contains(sign))
        && rest.matches(['.', ',']).count() < 2
}

/// Returns the time of day at which `Kl. 06-07`, `06 - 07 Uhr` or `kl 06.30` begins.
pub(super) fn hour_start(text: &str) -> Option<String> {
    let marked = text.get(..2).filter(|mark| mark.eq_ignore_ascii_case("kl")).map(|_| &text[2..]);
    let marked = marked.map(|rest| rest.trim_start_matches('.')).or(text.strip_suffix("Uhr"));
    let bare = marked.unwrap_or(text).trim();
    // Without the word for "o'clock", only two digits show an hour.
    let hour = |digits: &str| {
        let is_hour = is_digits(digits) && (marked.is_some() || digits.len() == 2);
        digits.parse::<u8>().ok().filter(|hour| is_hour && *hour <= 24)
    };
    if let Some((start, end)) = bare.split_once(['-', '–'])
        && let Some((start, end)) = hour(start.trim()).zip(hour(end.trim()))
    {
        // When clocks change, an hour is written as 01-03 or 02-02.
        return (marked.is_some() || (end + 24 - start) % 24 <= 2)
            .then(|| format!("{start:02}:00"));
    }
    marked?;
    let clock = if bare.contains(':') { bare.to_owned() } else { bare.replace('.', ":") };
    let of_hour = hour(bare).map(|hour| format!("{hour:02}:00"));
    of_hour.or_else(|| is_clock(&clock).then(|| start_of(&clock).to_owned()))
}

/// Splits a period into its start and its end.
fn split_period(text: &str) -> Option<(&str, &str)> {
    let halves =
        [" - ", " – ", " to ", " bis ", "~"].into_iter().find_map(|sign| text.split_once(sign));
    halves.or_else(|| {
        text.split_once('/')
            .filter(|(start, _)| start.contains('T') && start.contains(':') && !start.contains(' '))
    })
}

/// Rewrites forms that SQL does not read. Of a period it returns the start.
pub(super) fn respelled(text: &str) -> Cow<'_, str> {
    if let Some(at) = text.rfind(['K', 'k']).filter(|at| text[..*at].ends_with(' '))
        && let Some(clock) = hour_start(&text[at..])
    {
        return format!("{} {clock}", text[..at].trim_end_matches([' ', ','])).into();
    }
    let text = match split_period(text) {
        Some((date, clock)) if !date.contains(':') && is_clock(clock) => {
            return with_plain_offset(format!("{date} {clock}")).into();
        }
        Some((start, _)) => start.trim(),
        None => text,
    };
    if let Some((time, offset)) = split_named_offset(text) {
        return format!("{time} {offset}").into();
    }
    if !text.is_ascii() {
        return text.replace(['年', '月'], "-").replace(['日', '\u{a0}', '\u{202f}'], " ").into();
    }
    match text.as_bytes() {
        [b'1' | b'2', _, _, _, b'-', _, _] => format!("{text}-01").into(),
        [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b' ', _, _] => format!("{text}:00").into(),
        [_, _, _, _, _, _, _, _, b':', _, _, _, _] if is_digits(&text[..8]) => {
            format!("{}T{}00", &text[..8], &text[9..]).into()
        }
        [_, _, _, _, _, _, _, _, _, _, b'_' | b'-' | b':', _, _, b':' | b'-', ..]
            if !text[..10].contains(':') =>
        {
            let clock = if text.as_bytes()[13] == b'-' {
                text[11..].replacen('-', ":", 2)
            } else {
                text[11..].to_owned()
            };
            format!("{} {clock}", &text[..10]).into()
        }
        _ => text.into(),
    }
}

/// Splits `06:00 GMT+0200 (CEST)` into the time and its offset. Exports mean the east by it, and SQL the west.
fn split_named_offset(text: &str) -> Option<(&str, &str)> {
    let text = text.split(" (").next()?;
    let (named, offset) = text.split_at(text.rfind(['+', '-'])?);
    let time = named.trim_end_matches(|sign: char| sign.is_ascii_uppercase());
    let is_named = named.len() >= time.len() + "UTC".len() && !time.ends_with(['/', '-']);
    // After a date alone, other letters may be a month, as in `14 MAR-2024`.
    let is_zone = time.contains(':') || named.ends_with(" UTC") || named.ends_with(" GMT");
    (is_named && is_zone && !offset.contains(' ')).then_some((time.trim_end(), offset))
}

fn with_plain_offset(text: String) -> String {
    split_named_offset(&text).map(|(time, offset)| format!("{time} {offset}")).unwrap_or(text)
}

impl RowTime {
    pub(super) fn find(
        columns: &[FileColumn],
        rows: &[Row],
        titles: &[String],
        zones: &Zones,
        report: &mut Report,
    ) -> Result<Option<Self>> {
        let mut options = report.options.clone();
        let search = Search {
            columns,
            rows: &rows[..rows.len().min(SAMPLE_ROWS)],
            zones,
            options: &options,
        };
        let Some(parts) = search.parts(report)? else { return Ok(None) };
        let ((first, part), unread_zone) = (parts.0[0], search.unread_zone(&parts));
        let heading = &columns[first].heading;
        if part == Part::Number && !search.is_told() && search.most(first, is_serial) {
            report.warn(format!(
                "\"{heading}\" is read as a spreadsheet's serial numbers; the option dateformat=excel confirms that"
            ));
            options.has_day_numbers = true;
        }
        if let Some((_, offset)) = values(rows, first).next().and_then(split_named_offset) {
            report
                .note(format!("times are read with offsets from UTC such as {offset}, {BY_FILE}"));
        }
        let parse = &zones.session.calendar.parse;
        let has_patterns = !options.time_patterns.is_empty();
        let texts: Vec<String> = rows.iter().map(|row| parts.text(row, has_patterns)).collect();
        if options.date_order.is_none() && !has_patterns {
            options.date_order = date_order(&texts, parse, report);
            report.options.date_order = options.date_order;
        }
        let said = parts.0.iter().flat_map(|(at, _)| [&*columns[*at].heading, &*columns[*at].unit]);
        let has_offset =
            |text: &String| parse(text).is_some() && parse(&format!("{text} +01")).is_none();
        let is_absolute = match part {
            Part::Number => !options.has_day_numbers,
            _ => texts.first().is_some_and(has_offset),
        };
        let said = said.collect::<Vec<_>>().join(" ");
        if !is_absolute && options.tidy.timezone.is_none() && zones.of_heading(&said).is_none() {
            report.warnings.extend(unread_zone);
        }
        let zone = match is_absolute && options.tidy.timezone.is_none() {
            true => zones.session.clone(),
            false => zones.choose(&said, titles, report)?,
        };
        let mut reader = TimeReader::of_file(zone.calendar.clone(), &options);
        reader.watch(zone.clock.clone());
        Ok(Some(Self { parts, reader, zone }))
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = usize> {
        self.parts.0.iter().map(|(at, _)| *at)
    }

    pub(super) fn read(&mut self, row: &Row) -> Result<i64> {
        let text = self.parts.text(row, self.reader.has_patterns());
        // SQL would read words such as `today`.
        if !text.contains(char::is_numeric) || self.columns().any(|at| row.text(at).is_empty()) {
            let hint = "the option on_error=ignore skips such rows, and time names another column";
            return Err(
                Error::new(sqlstate::INVALID_DATETIME_FORMAT, "the row has no time").hint(hint)
            );
        }
        self.reader.read(Cell::Text(&text))
    }
}

impl Parts {
    fn text(&self, row: &Row, has_patterns: bool) -> String {
        if has_patterns {
            return self.0.iter().map(|(at, _)| row.text(*at)).collect::<Vec<_>>().join(" ");
        }
        let has = |wanted| self.0.iter().any(|(_, part)| *part == wanted);
        let is_clock_apart = has(Part::Clock) || has(Part::ClockDigits) || has(Part::Hour);
        let mut text = String::new();
        for (at, part) in &self.0 {
            let value = row.text(*at);
            let whole = crate::numbers::without_zero_fraction(value);
            text = match part {
                Part::Date if is_clock_apart => without_midnight(&respelled(value)).to_owned(),
                Part::Date => respelled(value).into_owned(),
                Part::HourDigits => format!("{value}00"),
                Part::Number => value.to_owned(),
                Part::Year => whole.to_owned(),
                Part::Month if !has(Part::Day) => format!("{text}-{whole:0>2}-01"),
                Part::Month | Part::Day => format!("{text}-{whole:0>2}"),
                Part::DayOfYear => {
                    let text = format!("{text} day {whole}");
                    NaiveDate::parse_from_str(&text, "%Y day %j")
                        .map_or(text, |date| date.to_string())
                }
                Part::Clock if let Some(start) = hour_start(value) => format!("{text} {start}"),
                Part::Clock => with_plain_offset(format!("{text} {}", start_of(value))),
                Part::ClockDigits => match whole.parse::<u32>() {
                    Ok(digits) => format!("{text} {:02}:{:02}", digits / 100, digits % 100),
                    Err(_) => format!("{text} {value}"),
                },
                Part::Hour if !has(Part::Minute) => format!("{text} {whole:0>2}:00"),
                Part::Hour => format!("{text} {whole:0>2}"),
                Part::Minute | Part::Second => format!("{text}:{whole:0>2}"),
                Part::Meridiem | Part::Zone => with_plain_offset(format!("{text} {value}")),
            };
        }
        text
    }
}

impl Search<'_> {
    fn parts(&self, report: &mut Report) -> Result<Option<Parts>> {
        let all = 0..self.columns.len();
        let given: Vec<usize> = match self.options.tidy.time.as_deref() {
            Some("") => return Ok(None),
            Some(names) => match self.columns.iter().position(|column| column.heading == names) {
                Some(at) => vec![at],
                None => names
                    .split(',')
                    .map(|name| column_named(self.columns, name))
                    .collect::<Result<_>>()?,
            },
            None => all
                .clone()
                .filter(|at| self.columns[*at].renamed(self.options) == Some("time"))
                .collect(),
        };
        let is_open = |at: &usize| match given.is_empty() {
            true => self.columns[*at].renamed(self.options) != Some(""),
            false => given.contains(at),
        };
        let open: Vec<usize> = all.filter(is_open).collect();
        let dates = open.iter().filter_map(|at| Some(vec![(*at, self.date_part(*at)?)]));
        let found = dates
            .take(CANDIDATES_MAX)
            .chain(self.calendar_parts(&open))
            .map(|date| self.completed(date, &open));
        let best = found.min_by_key(|parts| Reverse(self.rank(parts)));
        if let [first, rest @ ..] = &given[..] {
            let joined =
                [(*first, Part::Date)].into_iter().chain(rest.iter().map(|at| (*at, Part::Clock)));
            let best = best.filter(|parts| parts.0.len() == given.len());
            return Ok(Some(best.unwrap_or_else(|| Parts(joined.collect()))));
        }
        report.warnings.extend(self.doubt(best.as_ref()));
        report.warnings.extend(best.as_ref().and_then(|parts| self.unread_clock(parts)));
        Ok(best)
    }

    /// Returns whether nearly all rows pass a test: a damaged row must not hide the time.
    fn most(&self, column: usize, mut test: impl FnMut(&str) -> bool) -> bool {
        let allowed = (self.rows.len() / 10).max(usize::from(self.rows.len() > 2));
        let mut failing = self.rows.iter().filter(|row| !test(row.text(column)));
        !self.rows.is_empty() && failing.nth(allowed).is_none()
    }

    fn is_named(&self, column: usize) -> bool {
        has_word(&self.columns[column].heading, TIME_WORDS)
    }

    /// Returns whether an option says what numbers mean.
    fn is_told(&self) -> bool {
        self.options.has_day_numbers || self.options.unit_ns.is_some()
    }

    fn advances(&self, column: usize) -> bool {
        let numbers =
            values(self.rows, column).filter_map(|text| text.replace(',', ".").parse().ok());
        let numbers: Vec<f64> = numbers.collect();
        let rising = numbers.windows(2).filter(|pair| pair[0] < pair[1]).count();
        let falling = numbers.windows(2).filter(|pair| pair[0] > pair[1]).count();
        rising.max(falling) > 9 * rising.min(falling)
    }

    fn date_part(&self, at: usize) -> Option<Part> {
        let calendar = &self.zones.session.calendar;
        let mut reader = TimeReader::of_file(calendar.clone(), self.options);
        if reader.has_patterns() && self.most(at, |text| reader.read(Cell::Text(text)).is_ok()) {
            return Some(Part::Date);
        }
        if self.most(at, |text| is_dated(text, &calendar.parse)) {
            return Some(Part::Date);
        }
        let is_named = self.is_named(at);
        if !self.most(at, |text| whole_part(text).is_some()) || !(is_named || self.advances(at)) {
            return None;
        }
        let is_date = |text: &str| {
            [8, 12, 14].contains(&text.len())
                && is_digits(text)
                && is_hour_digits(&format!("{text}00")[..10])
        };
        let is_epoch = |text: &str| {
            let ns = whole_part(text).and_then(|whole| whole.checked_mul(unit_by_size(whole)?.ns));
            ns.is_some_and(|ns| is_named || PLAUSIBLE_NS.contains(&ns))
        };
        if !self.is_told() && self.most(at, is_date) {
            return Some(Part::Date);
        }
        if !self.is_told() && self.most(at, is_hour_digits) {
            return Some(Part::HourDigits);
        }
        let has_serials = (is_named || self.options.has_day_numbers) && self.most(at, is_serial);
        (has_serials || (is_named && self.is_told()) || self.most(at, is_epoch))
            .then_some(Part::Number)
    }

    /// Finds a column by its name, if its values are in a range.
    fn counting(&self, open: &[usize], names: &str, range: Range<i64>) -> Option<usize> {
        open.iter().copied().find(|at| {
            let name = &self.columns[*at].name;
            let is_whole = |text: &str| {
                names == SECONDS || is_digits(crate::numbers::without_zero_fraction(text))
            };
            is_among(name.strip_suffix("_utc").unwrap_or(name), names)
                && self.most(*at, |text| {
                    is_whole(text) && whole_part(text).is_some_and(|whole| range.contains(&whole))
                })
        })
    }

    fn calendar_parts(&self, open: &[usize]) -> Option<Vec<(usize, Part)>> {
        let year = (self.counting(open, YEARS, 1_678..2_262)?, Part::Year);
        let month = self.counting(open, MONTHS, 1..13).map(|at| (at, Part::Month));
        let day = self.counting(open, DAYS, 1..32).map(|at| (at, Part::Day));
        match (month, day, self.counting(open, DAYS_OF_YEAR, 1..367)) {
            (Some(month), Some(day), _) => Some(vec![year, month, day]),
            (_, _, Some(at)) => Some(vec![year, (at, Part::DayOfYear)]),
            (month, ..) => Some(vec![year, month?]),
        }
    }

    fn has_clock(&self, (at, part): (usize, Part)) -> bool {
        let is_exact = |text: &str| {
            without_midnight(&respelled(text)).contains(':')
                || (text.len() > 12 && text.get(..8).is_some_and(is_digits))
                || (is_digits(text) && text.len() > 8)
        };
        match part {
            Part::Date => values(self.rows, at).any(is_exact),
            Part::Year | Part::Month | Part::Day | Part::DayOfYear | Part::Zone => false,
            _ => true,
        }
    }

    /// Returns whether a column has times of day. Under another heading, `23-24` may be a season.
    fn has_times_of_day(&self, column: usize) -> bool {
        let is_named = self.is_named(column) || is_among(&self.columns[column].name, HOURS);
        self.most(column, |text| {
            is_clock(text)
                || ((is_named || text.contains(char::is_alphabetic)) && hour_start(text).is_some())
        })
    }

    /// Adds the columns with the time of day and the zone to those of a date.
    fn completed(&self, date: Vec<(usize, Part)>, open: &[usize]) -> Parts {
        let (last, mut parts) = (date[date.len() - 1], Parts(date));
        if !self.has_clock(last) {
            let repeats = self.distinct(&parts) < self.rows.len();
            // One sign is not enough: a daily row may have a duration, or the time of its maximum.
            let belongs = |at: &usize| {
                let signs = [repeats, at.abs_diff(last.0) == 1, self.is_named(*at)];
                *at != last.0 && signs.into_iter().filter(|sign| *sign).count() > 1
            };
            let near = || open.iter().copied().filter(belongs);
            let clocks = near().filter(|at| self.has_times_of_day(*at));
            let rank = |at: &usize| {
                (has_word(&self.columns[*at].heading, END_WORDS), at.abs_diff(last.0 + 1))
            };
            let is_hhmm = |text: &str| text.parse().is_ok_and(|n: u32| n <= 2_400 && n % 100 < 60);
            let has_hhmm = |at: &usize| {
                (self.is_named(*at) || has_word(&self.columns[*at].heading, ZONE_WORDS))
                    && self.most(*at, is_hhmm)
                    && values(self.rows, *at).any(|text| text.len() == 4)
            };
            if let Some(clock) = clocks.min_by_key(rank) {
                parts.0.push((clock, Part::Clock));
            } else if let Some(clock) = near().find(has_hhmm) {
                parts.0.push((clock, Part::ClockDigits));
            } else if let Some(hour) = self.counting(open, HOURS, 0..25) {
                parts.0.push((hour, Part::Hour));
                let finer = [(hour + 1, MINUTES, Part::Minute), (hour + 2, SECONDS, Part::Second)];
                parts.0.extend(finer.into_iter().map_while(|(at, names, part)| {
                    (self.counting(open, names, 0..60) == Some(at)).then_some((at, part))
                }));
            }
        }
        let end = parts.0[parts.0.len() - 1];
        let (next, is_meridiem) = (end.0 + 1, |text: &str| is_among(text, "AM PM am pm"));
        if open.contains(&next)
            && self.most(next, is_meridiem)
            && self.has_clock(end)
            && self.continues(&parts, next)
        {
            parts.0.push((next, Part::Meridiem));
        }
        let is_zone =
            |at: &&usize| is_among(&self.columns[**at].name, ZONES) && self.continues(&parts, **at);
        let has_own = self.zones.of_heading(&self.columns[last.0].heading).is_some();
        let zone = open.iter().find(is_zone).filter(|_| !has_own).map(|at| (*at, Part::Zone));
        parts.0.extend(zone);
        parts
    }

    /// Returns whether each time can be read with the value of a column after it.
    fn continues(&self, parts: &Parts, column: usize) -> bool {
        self.rows.iter().all(|row| {
            let (word, parse) = (row.text(column), &self.zones.session.calendar.parse);
            !word.is_empty()
                && !is_digits(word)
                && is_time(&format!("{} {word}", parts.text(row, false)), parse)
        })
    }

    /// Returns the name and the first value of a column with one of some names, unless it is a part.
    fn unread(&self, parts: &Parts, names: &str) -> Option<(&str, &str)> {
        let mut others =
            (0..self.columns.len()).filter(|at| parts.0.iter().all(|part| part.0 != *at));
        let at = others.find(|at| is_among(&self.columns[*at].name, names))?;
        Some((&self.columns[at].name, values(self.rows, at).next()?))
    }

    fn unread_zone(&self, parts: &Parts) -> Option<String> {
        let (name, value) = self.unread(parts, ZONES)?;
        Some(format!(
            "\"{value:.40}\" in \"{name}\" is not read as a zone, so times are in the session's; the option timezone names another"
        ))
    }

    fn unread_clock(&self, parts: &Parts) -> Option<String> {
        // A heading such as `Time, GMT+02:00` counts only if its values look like times.
        let under_longer_heading = |at: usize| {
            let (name, value) = (&*self.columns[at].name, values(self.rows, at).next()?);
            let is_clock =
                is_among(name.split('_').next()?, CLOCKS) && is_digits(value.split_once(':')?.0);
            (is_clock && parts.0.iter().all(|part| part.0 != at)).then_some((name, value))
        };
        let (name, value) = self
            .unread(parts, CLOCKS)
            .or_else(|| (0..self.columns.len()).find_map(under_longer_heading))?;
        let date: Vec<&str> = parts.0.iter().map(|(at, _)| &*self.columns[*at].name).collect();
        (!parts.0.iter().any(|part| self.has_clock(*part))).then(|| format!(
            "only dates are read; if \"{value:.40}\" is a time of day, use the option time={},{name} with a timestampformat such as '%Y%m%d %H%M%S'",
            date.join(",")
        ))
    }

    /// Warns of periods whose end has more than a time, or is always the same, as an offset is.
    fn unread_end(&self, column: usize, part: Part) -> Option<String> {
        let split = if part == Part::Clock { split_clocks } else { split_period };
        let periods: Vec<_> = values(self.rows, column).map_while(split).collect();
        let (start, end) = *periods.first().filter(|(start, _)| start.contains(':'))?;
        let is_constant =
            periods.iter().all(|one| one.1 == end) && periods.iter().any(|one| one.0 != start);
        let is_open = self.options.tidy.timezone.is_none() || end.ends_with(['M', 'm']);
        (is_open && (is_constant || end.len() > start.len() + 1)).then(|| format!(
            "only \"{start}\" is read of a period, without any zone or PM in \"{end}\"; the option timezone names a zone"
        ))
    }

    fn distinct(&self, parts: &Parts) -> usize {
        self.rows.iter().map(|row| parts.text(row, false)).collect::<HashSet<_>>().len()
    }

    /// Returns the merits of a time, the weightiest first.
    fn rank(&self, parts: &Parts) -> [bool; 7] {
        let (at, part) = parts.0[0];
        let column = &self.columns[at];
        [
            part != Part::Number || self.is_named(at),
            column.name == "time",
            self.distinct(parts) > 1,
            !has_word(&column.heading, END_WORDS),
            parts.0.iter().any(|part| self.has_clock(*part)),
            values(self.rows, at).count() == self.rows.len(),
            part == Part::Number || self.zones.of_heading(&column.heading).is_some(),
        ]
    }

    /// Returns the options for a column of times that has too many other lines among them.
    fn remedy_for_notes(&self, column: usize) -> Option<String> {
        let is_time = |row: &&Row| is_dated(row.text(column), &self.zones.session.calendar.parse);
        let other = self.rows.iter().find(|row| !is_time(row))?;
        (self.rows.iter().filter(is_time).count() * 2 > self.rows.len()).then(|| format!(
            "\"{0}\" has none on line {1} and others, which the options time={0} on_error=ignore skip",
            self.columns[column].name, other.line
        ))
    }

    fn doubt(&self, found: Option<&Parts>) -> Option<String> {
        let Some(Parts(parts)) = found else {
            let mut all = 0..self.columns.len();
            let lists = all.clone().filter_map(|at| {
                Some((values(self.rows, at).next().filter(|text| text.starts_with('['))?.len(), at))
            });
            if let Some((_, at)) = lists.max() {
                return Some(format!(
                    "{NO_TIME}; if the rows are in the lists \"{0}\", the option rows names the path to one, such as 'series.0.{0}'",
                    self.columns[at].heading
                ));
            }
            if let Some(remedy) = all.clone().find_map(|at| self.remedy_for_notes(at)) {
                return Some(format!("{NO_TIME}; {remedy}"));
            }
            let best = all
                .clone()
                .find(|at| self.is_named(*at))
                .or_else(|| all.find(|at| self.advances(*at)));
            let remedy = best.and_then(|at| {
                let (name, value) = (&self.columns[at].name, values(self.rows, at).next()?);
                let option = match value {
                    _ if is_serial(value) => "dateformat=excel",
                    _ if whole_part(value).is_some() => "precision=s",
                    _ => "a timestampformat such as '%d.%m.%Y %H:%M'",
                };
                Some(format!("if \"{value:.40}\" is one, use the option time={name} with {option}"))
            });
            let remedy = remedy.unwrap_or_else(|| "the option time names its column".to_owned());
            return (!self.rows.is_empty()).then(|| format!("{NO_TIME}; {remedy}"));
        };
        parts.iter().find_map(|(at, part)| {
            let name = &self.columns[*at].name;
            match part {
                Part::Number if !self.is_named(*at) && !self.is_told() => Some(format!(
                    "the numbers of \"{name}\" are read as times; the option time={name} confirms that, and time='' makes a table without a time"
                )),
                Part::Hour if values(self.rows, *at).any(|hour| hour == "24") => Some(format!(
                    "\"{name}\" counts up to 24, so each time is the end of its hour; the option time names other columns"
                )),
                Part::Date | Part::Clock => self.unread_end(*at, *part),
                _ => None,
            }
        })
    }
}

/// Finds the order of day and month. Without a day above 12, it is the one that leaves no gaps in a
/// logger's times; dates alone may just as well be monthly.
fn date_order(texts: &[String], parse: &ParseTime, report: &mut Report) -> Option<DateOrder> {
    let first = texts.first().filter(|first| NumericDate::of(first).is_some())?;
    let dates: Vec<NumericDate<'_>> =
        texts.iter().filter_map(|text| NumericDate::of(text)).collect();
    if let Some(order) = dates.iter().find_map(NumericDate::order) {
        return Some(order);
    }
    let span = |order| {
        let times: Vec<i64> =
            dates.iter().map(|date| parse(&date.iso(order))).collect::<Option<_>>()?;
        Some((times.iter().max()?.abs_diff(*times.iter().min()?), order))
    };
    let orders = [DateOrder::DayFirst, DateOrder::MonthFirst, DateOrder::YearFirst];
    let mut spans: Vec<(u64, DateOrder)> = orders.into_iter().filter_map(span).collect();
    spans.sort_by_key(|(span, _)| *span);
    let clocks: HashSet<&str> =
        texts.iter().filter_map(|text| Some(text.split_once(' ')?.1)).collect();
    let has_points = first.split(' ').next()?.contains('.');
    let order = match spans[..] {
        [(_, only)] => return Some(only),
        [(least, order), (next, _), ..] if clocks.len() > 1 && least < next / 2 => order,
        _ if has_points && spans.iter().any(|(_, order)| *order == DateOrder::DayFirst) => {
            DateOrder::DayFirst
        }
        _ => return None,
    };
    report.warn(format!(
        "dates such as \"{first}\" are read as {0}; the option dateformat={0} confirms that",
        order.name()
    ));
    Some(order)
}

/// Splits the period `06:00-06:15`. In `06:00:00-05:00` the second part is an offset.
fn split_clocks(clock: &str) -> Option<(&str, &str)> {
    let (start, end) = clock.split_once(['-', '–'])?;
    (start.matches(':').count() == end.matches(':').count() && split_named_offset(clock).is_none())
        .then_some((start.trim(), end.trim()))
}

fn start_of(clock: &str) -> &str {
    split_clocks(clock).map_or(clock, |(start, _)| start)
}

fn without_midnight(text: &str) -> &str {
    let midnights = [" 00:00:00", "T00:00:00", " 00:00", " 0:00"];
    midnights.into_iter().find_map(|end| text.strip_suffix(end)).unwrap_or(text)
}

fn whole_part(text: &str) -> Option<i64> {
    split_number(text)?.0.parse().ok()
}

fn is_serial(text: &str) -> bool {
    whole_part(text).is_some_and(|days| DAY_NUMBERS.contains(&days))
}
