//! Time zones, and instants as people write them.
//!
//! What has no offset is meant in the session's zone. Of a wall time that there was twice, when clocks
//! went back, the second is meant; one that never was, when they went forward, is taken with the offset
//! before: both as PostgreSQL does.

use std::str::FromStr;
use std::sync::Arc;

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::compute::kernels::cast_utils::string_to_timestamp_nanos;
use datafusion::common::config::ConfigOptions;
use model::calendar::{Calendar, DateOrder};
use model::schema::TIME_ZONE;
use model::time::DAY_NS;

use crate::bytes::ByteaOutput;
use crate::date_style::DateStyle;
use crate::date_time::{self, Fault, Wanted};
use crate::interval_style::IntervalStyle;
use crate::moment::Moment;
use crate::zone_rules::Rules;

/// The furthest offset of PostgreSQL, in hours.
const OFFSET_HOURS_MAX: f64 = 15.98;

/// What PostgreSQL takes for abbreviations behind a time, where the database of zones has other names or means the
/// zone with its summer time: `CET` is an hour ahead of UTC all year.
const ABBREVIATIONS: [(&str, &str); 47] = [
    ("ACDT", "+10:30"),
    ("ACST", "+09:30"),
    ("ADT", "-03:00"),
    ("AEDT", "+11:00"),
    ("AEST", "+10:00"),
    ("AKDT", "-08:00"),
    ("AKST", "-09:00"),
    ("AST", "-04:00"),
    ("AWST", "+08:00"),
    ("BRT", "-03:00"),
    ("BST", "+01:00"),
    ("CDT", "-05:00"),
    ("CEST", "+02:00"),
    ("CET", "+01:00"),
    ("CST", "-06:00"),
    ("EAT", "+03:00"),
    ("EDT", "-04:00"),
    ("EEST", "+03:00"),
    ("EET", "+02:00"),
    ("EST", "-05:00"),
    ("HKT", "+08:00"),
    ("HST", "-10:00"),
    ("ICT", "+07:00"),
    ("IDT", "+03:00"),
    ("IST", "+02:00"),
    ("JST", "+09:00"),
    ("KST", "+09:00"),
    ("MDT", "-06:00"),
    ("MEST", "+02:00"),
    ("MESZ", "+02:00"),
    ("MET", "+01:00"),
    ("MEZ", "+01:00"),
    ("MSK", "Europe/Moscow"),
    ("MST", "-07:00"),
    ("NDT", "-02:30"),
    ("NPT", "+05:45"),
    ("NST", "-03:30"),
    ("NZDT", "+13:00"),
    ("NZST", "+12:00"),
    ("PDT", "-07:00"),
    ("PHT", "+08:00"),
    ("PKT", "+05:00"),
    ("PST", "-08:00"),
    ("SAST", "+02:00"),
    ("SGT", "Asia/Singapore"),
    ("WAT", "+01:00"),
    ("WET", "+00:00"),
];

/// A time zone, with the order in which dates are read in it and the styles of intervals and bytes.
#[derive(Clone, Debug)]
pub struct Zone {
    /// As SHOW gives it.
    name: Arc<str>,
    /// As Arrow reads it.
    arrow: Arc<str>,
    /// `None`: UTC.
    rules: Option<Rules>,
    order: DateOrder,
    interval_style: IntervalStyle,
    bytea_output: ByteaOutput,
    /// What the literal `now` means, if not the time at which it is read.
    now_ns: Option<i64>,
}

impl Default for Zone {
    fn default() -> Self {
        Self {
            name: "UTC".into(),
            arrow: TIME_ZONE.into(),
            rules: None,
            order: DateOrder::MonthFirst,
            interval_style: IntervalStyle::Postgres,
            bytea_output: ByteaOutput::Hex,
            now_ns: None,
        }
    }
}

impl Zone {
    /// Finds a zone of the IANA database by its name, or one by its offset: `+02:00`, or hours as in
    /// `SET TIME ZONE -3.5`.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.trim().trim_matches('\'');
        const UTC: [&str; 12] = [
            "UTC", "ETC/UTC", "GMT", "ETC/GMT", "ZULU", "Z", "UCT", "ETC/UCT", "DEFAULT", "LOCAL",
            "+00", "+00:00",
        ];
        if UTC.contains(&name.to_ascii_uppercase().as_str()) {
            return Some(Self::default());
        }
        if let Ok(hours) = name.parse::<f64>()
            && !name.contains(':')
        {
            if !(-OFFSET_HOURS_MAX..=OFFSET_HOURS_MAX).contains(&hours) {
                return None;
            }
            if hours == 0.0 {
                return Some(Self::default());
            }
            let minutes = (hours.abs() * 60.0).round() as i64;
            let sign = if hours < 0.0 { '-' } else { '+' };
            return Self::named(&format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60));
        }
        Self::in_database(name).or_else(|| Self::posix(name))
    }

    /// Finds what an abbreviation such as `PST` or `MSK` stands for.
    pub fn of_abbreviation(text: &str) -> Option<Self> {
        let mut zone = Self::named(abbreviated(text)?)?;
        if let Some(rules) = &mut zone.rules {
            rules.is_abbreviated = true;
        }
        Some(zone)
    }

    /// Returns the zone and the styles that a query is planned with.
    pub fn of_query(options: &ConfigOptions) -> Self {
        let zone = options.execution.time_zone.as_deref().and_then(Self::named);
        let style = options.extensions.get::<DateStyle>();
        let interval_style = options.extensions.get::<IntervalStyle>().copied().unwrap_or_default();
        let zone = zone.unwrap_or_default().with_interval_style(interval_style);
        let zone = zone.with_bytea_output(options.extensions.get().copied().unwrap_or_default());
        zone.with_date_order(style.map(|style| style.0))
    }

    /// Returns the zone with another style of intervals.
    #[must_use]
    pub fn with_interval_style(self, interval_style: IntervalStyle) -> Self {
        Self { interval_style, ..self }
    }

    /// Returns the zone with another style of bytes.
    #[must_use]
    pub fn with_bytea_output(self, bytea_output: ByteaOutput) -> Self {
        Self { bytea_output, ..self }
    }

    /// Returns the style in which bytes are written.
    pub fn bytea_output(&self) -> ByteaOutput {
        self.bytea_output
    }

    /// Returns the zone of a transaction whose clock stands still.
    #[must_use]
    pub fn with_now(self, now_ns: Option<i64>) -> Self {
        Self { now_ns, ..self }
    }

    /// Returns what [`Self::with_now`] was given.
    pub fn now_ns(&self) -> Option<i64> {
        self.now_ns
    }

    /// Returns the time that `now` stands for in a literal.
    pub fn present_ns(&self) -> i64 {
        self.now_ns().or_else(|| Utc::now().timestamp_nanos_opt()).unwrap_or_default()
    }

    /// Returns the style in which intervals are written.
    pub fn interval_style(&self) -> IntervalStyle {
        self.interval_style
    }

    /// Returns the zone with another order of dates; `None` keeps it.
    #[must_use]
    pub fn with_date_order(self, order: Option<DateOrder>) -> Self {
        Self { order: order.unwrap_or(self.order), ..self }
    }

    /// Returns the order in which dates such as `1/2/2024` are read.
    pub fn date_order(&self) -> DateOrder {
        self.order
    }

    /// Reads a zone as POSIX writes it, whose offsets are west of UTC: `GMT-03:00` is three hours ahead of it.
    fn posix(name: &str) -> Option<Self> {
        let bracket = name.find('>').filter(|_| name.starts_with('<'));
        let (letters, hours) =
            name.split_at_checked(bracket.map(|at| at + 1).or_else(|| name.find(['+', '-']))?)?;
        let is_letter = |byte: u8| {
            byte.is_ascii_alphabetic() || (bracket.is_some() && b"<>+-:0123456789".contains(&byte))
        };
        if letters.len() < 3 || !letters.bytes().all(is_letter) {
            return None;
        }
        let west = offset(hours)?.local_minus_utc();
        let sign = if west > 0 { '-' } else { '+' };
        let minutes = west.abs() / 60;
        let found = Self::named(&format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60))?;
        Some(Self { name: name.into(), ..found })
    }

    /// Finds a zone of the IANA database in any case, or an offset with a colon.
    fn in_database(name: &str) -> Option<Self> {
        let title = in_title_case(name).replace("Us/", "US/");
        let spellings = [name.to_owned(), title, name.to_ascii_uppercase()];
        let found = |name: String| {
            let rules = Rules::named(&name, &Tz::from_str(&name).ok()?)?;
            Some(Self {
                name: name.as_str().into(),
                arrow: name.into(),
                rules: Some(rules),
                ..Self::default()
            })
        };
        spellings.into_iter().find_map(found)
    }

    /// Returns a calendar that reads texts in this zone, and numbers in a unit.
    pub fn calendar(self, now_ns: i64, unit_ns: i64) -> Calendar {
        Calendar {
            parse: Arc::new(move |text| parse_zoned_timestamp(text, &self, now_ns)),
            unit_ns,
        }
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a fixed offset as PostgreSQL names it: `<+02>-02`.
    pub fn posix_name(&self) -> String {
        let seconds = self.offset_at(0);
        let size = format!("{:02}:{:02}", seconds.abs() / 3_600, seconds.abs() / 60 % 60);
        let size = size.trim_end_matches(":00");
        if seconds < 0 { format!("<-{size}>+{size}") } else { format!("<+{size}>-{size}") }
    }

    /// Returns whether it is UTC.
    pub fn is_utc(&self) -> bool {
        self.rules.is_none()
    }

    /// Returns whether Arrow has other rules for the zone, of an older release.
    pub fn is_misread_by_arrow(&self) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.differ)
    }

    /// Returns the name Arrow's types have it by.
    pub fn arrow(&self) -> &str {
        &self.arrow
    }

    /// Returns the seconds its clocks are ahead of UTC at an instant, nanoseconds since the epoch.
    pub fn offset_at(&self, ns: i64) -> i32 {
        self.rules.as_ref().map_or(0, |rules| rules.offset_at(ns))
    }

    /// Returns what the time of its clocks is called at an instant: `CEST`.
    pub fn abbreviation_at(&self, ns: i64) -> String {
        Moment(ns.into()).abbreviation_in(self)
    }

    pub(crate) fn rules(&self) -> Option<&Rules> {
        self.rules.as_ref()
    }

    /// Returns what its clocks show at an instant.
    pub fn wall(&self, ns: i64) -> Option<NaiveDateTime> {
        let wall = ns.checked_add(i64::from(self.offset_at(ns)) * 1_000_000_000)?;
        Some(DateTime::from_timestamp_nanos(wall).naive_utc())
    }

    /// Returns the instant at which its clocks show a wall time; `None` beyond what 64 bits hold.
    pub fn instant(&self, wall: &NaiveDateTime) -> Option<i64> {
        let Some(rules) = &self.rules else { return wall.and_utc().timestamp_nanos_opt() };
        at_offset(wall, FixedOffset::east_opt(rules.offset_of_wall(wall)?)?)
    }
}

fn at_offset(wall: &NaiveDateTime, offset: FixedOffset) -> Option<i64> {
    let utc = wall.checked_sub_offset(offset)?;
    utc.and_utc().timestamp_nanos_opt()
}

/// Reads an instant, nanoseconds since the epoch. `now_ns` is what `now`, `today` and the like count from.
pub fn parse_zoned_timestamp(text: &str, zone: &Zone, now_ns: i64) -> Option<i64> {
    let text = text.trim();
    // What nearly all rows have. Arrow would give `CET` a summer time.
    if zone.is_utc()
        && !text.ends_with("ET")
        && let Ok(ns) = string_to_timestamp_nanos(text)
    {
        return Some(ns);
    }
    if let Some(found) = special(text, zone, now_ns) {
        return Some(found);
    }
    let at = |(wall, place): (NaiveDateTime, &str)| match (place.trim(), offset(place.trim())) {
        ("", _) => zone.instant(&wall),
        (_, Some(offset)) => at_offset(&wall, offset),
        (name, None) => named_after(name)?.instant(&wall),
    };
    wall_time(text)
        .and_then(at)
        .or_else(|| written_otherwise(text, zone.order).and_then(at))
        .or_else(|| written_otherwise(&with_date(text, zone, now_ns)?, zone.order).and_then(at))
}

/// Reads a wall time that is not in the form of ISO 8601, and returns the zone that is given with it.
fn written_otherwise(text: &str, order: DateOrder) -> Option<(NaiveDateTime, &str)> {
    let written = date_time::read(text, Wanted::Date, order).ok()?;
    let of_day = written.of_day.unwrap_or(0);
    let seconds = written.days?.checked_mul(86_400)?.checked_add(of_day / 1_000_000_000)?;
    let wall = DateTime::from_timestamp(seconds, (of_day % 1_000_000_000) as u32)?;
    Some((wall.naive_utc(), written.zone.unwrap_or_default()))
}

/// Reads a date as days since 1970.
///
/// # Errors
/// Why the text is none.
pub fn parse_date(text: &str, zone: &Zone, now_ns: i64) -> Result<i32, Fault> {
    let days = match special_wall(text.trim(), zone, now_ns) {
        Some(wall) => wall.div_euclid(DAY_NS),
        None => read_without_zone(text, Wanted::Date, zone.order)?.days.ok_or(Fault::Syntax)?,
    };
    i32::try_from(days).map_err(|_| Fault::Range)
}

/// Does [`parse_date`], and reads the infinities too.
///
/// # Errors
/// Why the text is no date.
pub fn parse_any_date(text: &str, zone: &Zone, now_ns: i64) -> Result<i32, Fault> {
    let infinite =
        || crate::infinity::infinity(text).map(|bound| if bound > 0 { i32::MAX } else { i32::MIN });
    parse_date(text, zone, now_ns).or_else(|fault| infinite().ok_or(fault))
}

/// Reads a time of day as nanoseconds since midnight.
///
/// # Errors
/// Why the text is none.
pub fn parse_time_of_day(text: &str, zone: &Zone, now_ns: i64) -> Result<i64, Fault> {
    if text.trim().eq_ignore_ascii_case("allballs") {
        return Ok(0);
    }
    if text.trim().eq_ignore_ascii_case("now") {
        let now_ns = zone.now_ns().unwrap_or(now_ns);
        let offset = i64::from(zone.offset_at(now_ns)) * 1_000_000_000;
        return Ok(now_ns.saturating_add(offset).rem_euclid(DAY_NS));
    }
    let of_day =
        read_without_zone(text, Wanted::TimeOfDay, zone.order)?.of_day.ok_or(Fault::Syntax)?;
    // Times of day have no 24:00 here.
    if of_day < DAY_NS { Ok(of_day) } else { Err(Fault::Range) }
}

/// Reads a date or a time of day. A zone has no effect on it, but must exist.
fn read_without_zone(
    text: &str,
    wanted: Wanted,
    order: DateOrder,
) -> Result<date_time::Written<'_>, Fault> {
    let written = date_time::read(text, wanted, order)?;
    if written.zone.is_none_or(is_place) { Ok(written) } else { Err(Fault::Syntax) }
}

/// Returns whether what follows a time is an offset, a zone or nothing.
fn is_place(text: &str) -> bool {
    let text = text.trim();
    text.is_empty() || offset(text).is_some() || named_after(text).is_some()
}

/// Returns the offset east of UTC, or the zone, that an abbreviation such as `PST` stands for.
pub fn abbreviated(text: &str) -> Option<&'static str> {
    ABBREVIATIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, zone)| *zone)
}

/// Returns the hours of `+05:30` or `5:30`.
pub fn offset_hours(text: &str) -> Option<f64> {
    let found =
        offset(text).or_else(|| offset(&format!("+{text}"))).filter(|_| text.contains(':'))?;
    Some(f64::from(found.local_minus_utc()) / 3_600.0)
        .filter(|hours| hours.abs() <= OFFSET_HOURS_MAX)
}

/// Returns a value of the setting `TimeZone` under which `+02:00` is ahead of UTC.
pub fn iso_zone_setting(zone: &str) -> String {
    offset_hours(zone).map_or_else(|| zone.to_owned(), |hours| hours.to_string())
}

/// Finds the zone that is named behind a time: by a name, not by hours.
pub(crate) fn named_after(text: &str) -> Option<Zone> {
    if !text.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return None;
    }

    match text.to_ascii_lowercase().as_str() {
        "local" | "default" => None,
        _ => Zone::of_abbreviation(text).or_else(|| Zone::named(text)),
    }
}

/// Writes a zone's name as the database has it: `america/new_york` as `America/New_York`.
fn in_title_case(name: &str) -> String {
    let mut upper = true;
    let letter = |c: char| {
        let made = if upper { c.to_ascii_uppercase() } else { c.to_ascii_lowercase() };
        upper = !c.is_ascii_alphanumeric();
        made
    };
    name.chars().map(letter).collect()
}

/// Reads a wall time: an offset that stands there is passed over, as PostgreSQL does.
pub fn parse_wall(text: &str, zone: &Zone, now_ns: i64) -> Option<i64> {
    let text = text.trim();
    if let Some(found) = special_wall(text, zone, now_ns) {
        return Some(found);
    }
    let known = |(_, place): &(NaiveDateTime, &str)| is_place(place);
    let usual = wall_time(text).filter(known);
    let other = |text: &str| Some(written_otherwise(text, zone.order).filter(known)?.0);
    let wall = usual
        .map(|(wall, _)| wall)
        .or_else(|| other(text))
        .or_else(|| other(&with_date(text, zone, now_ns)?))?;
    wall.and_utc().timestamp_nanos_opt()
}

/// Writes out the date of `today 10:30` and its like.
fn with_date(text: &str, zone: &Zone, now_ns: i64) -> Option<String> {
    let is_day = |word: &&str| {
        ["today", "tomorrow", "yesterday"].iter().any(|day| word.eq_ignore_ascii_case(day))
    };
    let word = text.split_whitespace().find(is_day)?;
    let date = DateTime::from_timestamp_nanos(special_wall(word, zone, now_ns)?).date_naive();
    Some(format!("{date} {}", text.replacen(word, "", 1)))
}

/// Reads `now`, `epoch`, `today`, `tomorrow`, `yesterday`. They count from the start of the
/// transaction if the zone has one, and otherwise from `now_ns`.
fn special(text: &str, zone: &Zone, now_ns: i64) -> Option<i64> {
    let now_ns = zone.now_ns().unwrap_or(now_ns);
    let day = |days: i64| {
        let wall = now_ns.checked_add(i64::from(zone.offset_at(now_ns)) * 1_000_000_000)?;
        let midnight = wall.div_euclid(DAY_NS).checked_add(days)?.checked_mul(DAY_NS)?;
        zone.instant(&DateTime::<Utc>::from_timestamp_nanos(midnight).naive_utc())
    };
    match text.to_ascii_lowercase().as_str() {
        "now" => Some(now_ns),
        "epoch" => Some(0),
        "today" => day(0),
        "tomorrow" => day(1),
        "yesterday" => day(-1),
        _ => None,
    }
}

/// Reads the same as what clocks show. `epoch` is midnight in every zone.
fn special_wall(text: &str, zone: &Zone, now_ns: i64) -> Option<i64> {
    if text.eq_ignore_ascii_case("epoch") {
        return Some(0);
    }
    let found = special(text, zone, now_ns)?;
    found.checked_add(i64::from(zone.offset_at(found)) * 1_000_000_000)
}

/// Reads `+02`, `-0330`, `+05:30`, `Z`.
pub(crate) fn offset(text: &str) -> Option<FixedOffset> {
    if matches!(text, "Z" | "z") {
        return FixedOffset::east_opt(0);
    }
    let (sign, digits) = match text.as_bytes().first()? {
        b'+' => (1, text.get(1..)?),
        b'-' => (-1, text.get(1..)?),
        _ => return None,
    };
    let padding = (digits.find(':') == Some(1)).then_some('0');
    let digits: String = padding.into_iter().chain(digits.chars().filter(|c| *c != ':')).collect();
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let part = |from: usize| digits.get(from..from + 2).map_or(Some(0), |two| two.parse().ok());
    let seconds = match digits.len() {
        1 => digits.parse::<i32>().ok()? * 3_600,
        2 | 4 | 6 => part(0)? * 3_600 + part(2)? * 60 + part(4)?,
        _ => return None,
    };
    FixedOffset::east_opt(sign * seconds)
}

/// Reads `YYYY-MM-DD`, `YYYYMMDD` or `YYYY/MM/DD`, then, if it is there, a time of the day: `HH:MM`, seconds and
/// their fraction if they are there. Returns what follows.
fn wall_time(text: &str) -> Option<(NaiveDateTime, &str)> {
    let date_end = text.find(['T', 't', ' ']).unwrap_or(text.len());
    let (mut date, mut rest) = text.split_at(date_end);
    // A date with a zone and nothing between: 2024-01-01+02, 2024-01-01Z.
    if let Some(end) = date.find(['+', 'Z', 'z']) {
        (date, rest) = text.split_at(end);
    }
    let plain = date.replace('/', "-");
    let date = match plain.len() {
        8 if plain.bytes().all(|byte| byte.is_ascii_digit()) => {
            NaiveDate::parse_from_str(&plain, "%Y%m%d").ok()?
        }
        // One or two digits may as well be a day or a month.
        _ if plain.find('-')? <= 2 => return None,
        _ => NaiveDate::parse_from_str(&plain, "%Y-%m-%d").ok()?,
    };
    let midnight = date.and_time(NaiveTime::MIN);
    let of_day = rest.strip_prefix(['T', 't']).unwrap_or(rest).trim_start();
    if !of_day.starts_with(|c: char| c.is_ascii_digit()) {
        return Some((midnight, rest));
    }
    let end = of_day.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.' | ','));
    let (time, rest) = of_day.split_at(end.unwrap_or(of_day.len()));
    let (whole, fraction) = match time.split_once(['.', ',']) {
        Some((whole, fraction)) => (whole, fraction),
        None => (time, ""),
    };
    let mut parts = whole.split(':');
    let mut number = |max: u32| match parts.next() {
        None => Some(0),
        Some(digits) if (1..=2).contains(&digits.len()) => {
            digits.parse::<u32>().ok().filter(|number| *number <= max)
        }
        Some(_) => None,
    };
    let (hour, minute, second) = (number(24)?, number(59)?, number(60)?);
    if parts.next().is_some() || !whole.contains(':') {
        return None;
    }
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let ns = format!("{fraction:0<9}").parse::<i64>().ok()?;
    let seconds = i64::from(hour) * 3_600 + i64::from(minute) * 60 + i64::from(second);
    if seconds > 86_400 || (seconds == 86_400 && ns > 0) {
        return None;
    }
    let since = chrono::TimeDelta::seconds(seconds) + chrono::TimeDelta::nanoseconds(ns);
    Some((midnight.checked_add_signed(since)?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    use model::time::HOUR_NS;

    fn read(text: &str, zone: &str) -> Option<i64> {
        parse_zoned_timestamp(text, &Zone::named(zone).unwrap(), DAY_NS + HOUR_NS)
    }

    #[test]
    fn an_instant_has_an_offset_or_is_meant_in_the_zone() {
        let hours = |text, zone| read(text, zone).map(|ns| ns / HOUR_NS);
        assert_eq!(hours("1970-01-02", "UTC"), Some(24));
        assert_eq!(hours("1970-01-02 03:00", "UTC"), Some(27));
        assert_eq!(hours("1970-01-02 03:00 UTC", "Europe/Berlin"), Some(27));
        assert_eq!(hours("1970-01-02T03:00:00+02", "UTC"), Some(25));
        assert_eq!(hours("1970-01-02 03:00:00 -0330", "UTC"), Some(30));
        assert_eq!(hours("1970-01-02 03:00:00", "Europe/Berlin"), Some(26));
        assert_eq!(hours("1970-01-02 03:00 Asia/Shanghai", "UTC"), Some(19));
        assert_eq!(hours("1970-07-02 03:00 CET", "UTC"), hours("1970-07-02 02:00", "UTC"));
        assert_eq!(hours("1970-01-02 03:00 pdt", "UTC"), Some(34));
        assert_eq!(hours("19700102", "+02:00"), Some(22));
        assert_eq!(hours("1970/01/02 24:00", "UTC"), Some(48));
        assert_eq!(read("1970-01-01 00:00:00.000000001", "UTC"), Some(1));
        assert_eq!(read("1970-01-01 01:00:00.5", "+01"), Some(500_000_000));
        for (text, hours_) in [("now", 25), ("epoch", 0), ("today", 24), ("Tomorrow", 48)] {
            assert_eq!(hours(text, "UTC"), Some(hours_), "{text}");
        }
        assert_eq!(hours("yesterday", "+02:00"), Some(-2));
        let wrong = [
            "",
            "1970-13-01",
            "1970-01-01 25:00",
            "1970-01-01 3",
            "1970-01-01 03:00 Moon",
            "1970-01-01 03:00 5",
            "x",
        ];
        for text in wrong {
            assert_eq!(read(text, "UTC"), None, "{text}");
            assert_eq!(read(text, "Europe/Berlin"), None, "{text}");
        }
    }

    #[test]
    fn wall_times_around_changes_of_the_clock_are_read_as_postgresql_does() {
        // 2024-03-31 02:30 was skipped, 2024-10-27 02:30 was twice.
        let utc = |text| read(text, "UTC");
        assert_eq!(read("2024-03-31 02:30", "Europe/Berlin"), utc("2024-03-31 01:30"));
        assert_eq!(read("2024-10-27 02:30", "Europe/Berlin"), utc("2024-10-27 01:30"));
        assert_eq!(read("2024-07-01 00:00", "Europe/Berlin"), utc("2024-06-30 22:00"));
    }

    #[test]
    fn zones_have_names_or_offsets() {
        assert_eq!(Zone::named("utc").unwrap().name(), "UTC");
        assert_eq!(Zone::named("-3.5").unwrap().name(), "-03:30");
        assert_eq!(Zone::named("+02:00").unwrap().offset_at(0), 7_200);
        assert_eq!(Zone::named("Asia/Kolkata").unwrap().offset_at(0), 19_800);
        assert_eq!(Zone::named("america/new_york").unwrap().name(), "America/New_York");
        let posix = Zone::named("GMT-03:00").unwrap();
        assert_eq!(
            (posix.offset_at(0), posix.name(), posix.arrow()),
            (10_800, "GMT-03:00", "+03:00")
        );
        assert_eq!(Zone::named("UTC+5").unwrap().offset_at(0), -18_000);
        assert!(Zone::named("Mars/Olympus").is_none());
        assert!(Zone::named("99").is_none());
    }
}
