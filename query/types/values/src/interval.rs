//! Intervals as PostgreSQL reads them: `1 day 04:05:06`, `1.5 weeks`, `P1DT2H`, `1-2`, `1 day ago`.

use model::time::{DAY_NS, HOUR_NS, MINUTE_NS, SECOND_NS};

/// More digits of a fraction than these change nothing.
const FRACTION_DIGITS_MAX: usize = 18;

/// Returns an interval in months, days and nanoseconds, in words that the engine reads; `None` where the text is no
/// interval.
pub fn in_words(text: &str) -> Option<String> {
    let (months, days, ns) = parse(text)?;
    let parts = [(i64::from(months), "months"), (i64::from(days), "days"), (ns, "nanoseconds")];
    let written = parts.iter().filter(|(value, _)| *value != 0);
    let words: Vec<String> = written.map(|(value, unit)| format!("{value} {unit}")).collect();
    Some(if words.is_empty() { "0 days".to_owned() } else { words.join(" ") })
}

/// Reads an interval as months, days and nanoseconds; `None` where the text is none, or out of range.
pub fn parse(text: &str) -> Option<(i32, i32, i64)> {
    read(text)?.finish()
}

/// Returns whether a text gives a unit twice. PostgreSQL refuses that, and [`parse`] adds the parts.
pub fn repeats_unit(text: &str) -> bool {
    read(text).is_some_and(|sum| sum.has_repeat)
}

/// Returns whether a text that is no interval has the form of one, with a part that is too large.
pub fn overflows(text: &str) -> bool {
    // PostgreSQL reads the start of a date as years and months.
    let numbers: Vec<_> = text.splitn(3, '-').take(2).map(str::parse::<u32>).collect();
    read(text).is_some() || matches!(numbers[..], [Ok(_), Ok(12..)])
}

fn read(text: &str) -> Option<Sum> {
    let text = text.trim();
    let mut sum = Sum::default();
    if let Some(iso) = text.strip_prefix(['P', 'p']) {
        sum.add_iso(iso)?;
        return Some(sum);
    }
    // A number alone is of seconds, with an exponent too.
    if let Ok(seconds) = text.parse::<f64>()
        && text.contains(['e', 'E'])
        && seconds.abs() < 9e9
    {
        sum.ns = (seconds * 1e9).round() as i128;
        return Some(sum);
    }
    let mut rest = text.strip_prefix('@').unwrap_or(text).trim_start();
    if rest.is_empty() {
        return None;
    }
    while !rest.is_empty() {
        if rest.eq_ignore_ascii_case("ago") {
            sum = Sum { months: -sum.months, days: -sum.days, ns: -sum.ns, ..sum };
            break;
        }
        let is_between = |c: char| c.is_whitespace() || matches!(c, ',' | '@');
        rest = sum.add_next(rest)?.trim_start_matches(is_between);
    }
    Some(sum)
}

/// A number with a sign and a fraction, exactly as it is written.
struct Number {
    is_negative: bool,
    whole: i64,
    /// The digits behind the point as a whole number, and 10 to the power of how many there are.
    fraction: (i128, i128),
}

impl Number {
    /// Reads digits with or without a point.
    fn parse(digits: &str, is_negative: bool) -> Option<Self> {
        let (whole, behind) = digits.split_once('.').unwrap_or((digits, ""));
        let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(whole) || !is_number(behind) || whole.len() + behind.len() == 0 {
            return None;
        }
        let whole = if whole.is_empty() { 0 } else { whole.parse().ok()? };
        let behind = &behind[..behind.len().min(FRACTION_DIGITS_MAX)];
        let value = if behind.is_empty() { 0 } else { behind.parse().ok()? };
        Some(Self { is_negative, whole, fraction: (value, 10_i128.pow(behind.len() as u32)) })
    }

    fn signed(&self, value: i128) -> i128 {
        if self.is_negative { -value } else { value }
    }

    /// Returns the nanoseconds of this many units.
    fn times(&self, unit_ns: i64) -> i128 {
        let unit = i128::from(unit_ns);
        self.signed(i128::from(self.whole) * unit + self.fraction_of(unit))
    }

    /// Returns the fraction of a whole number, rounded.
    fn fraction_of(&self, of: i128) -> i128 {
        let (value, power) = self.fraction;
        (value * of + power / 2) / power
    }
}

/// What the parts of a text come to.
#[derive(Default)]
struct Sum {
    months: i64,
    days: i64,
    ns: i128,
    /// The size of one of each unit that was read.
    units: Vec<(i64, i64, i128)>,
    has_repeat: bool,
}

impl Sum {
    fn note(&mut self, units: &[&str]) -> Option<()> {
        for unit in units {
            let mut one = Self::default();
            one.add(&Number::parse("1", false)?, unit)?;
            let size = (one.months, one.days, one.ns);
            if self.units.contains(&size) { self.has_repeat = true } else { self.units.push(size) }
        }
        Some(())
    }

    fn finish(self) -> Option<(i32, i32, i64)> {
        let months = i32::try_from(self.months).ok()?;
        Some((months, i32::try_from(self.days).ok()?, i64::try_from(self.ns).ok()?))
    }

    /// Adds the part that a text begins with, and returns the rest.
    fn add_next<'a>(&mut self, text: &'a str) -> Option<&'a str> {
        let (is_negative, text) = match text.as_bytes().first()? {
            b'-' => (true, text[1..].trim_start()),
            b'+' => (false, text[1..].trim_start()),
            _ => (false, text),
        };
        let end = |text: &str, more: &[char]| {
            text.find(|c: char| !c.is_ascii_digit() && !more.contains(&c)).unwrap_or(text.len())
        };
        let (digits, rest) = text.split_at(end(text, &['.']));
        if rest.starts_with(':') {
            let (clock, rest) = text.split_at(end(text, &['.', ':']));
            self.ns += clock_ns(clock, is_negative)?;
            self.note(&["h", "m", "s", "ms", "us"])?;
            return Some(rest);
        }
        if let Some(months) = rest.strip_prefix('-').filter(|months| end(months, &[]) > 0) {
            let (months, rest) = months.split_at(end(months, &[]));
            // A date is no interval.
            if rest.starts_with('-') {
                return None;
            }
            let (years, months) = (digits.parse::<i64>().ok()?, months.parse::<i64>().ok()?);
            let all = years.checked_mul(12)?.checked_add(months)?;
            self.months += if is_negative { -all } else { all };
            return Some(rest);
        }
        let number = Number::parse(digits, is_negative)?;
        let behind = rest.trim_start();
        let letters = behind.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(behind.len());
        let (unit, after) = behind.split_at(letters);
        let unit = unit.to_ascii_lowercase();
        if unit.is_empty() || unit == "ago" {
            // A bare number is of days before a time of day, and of seconds at the end.
            let is_last = behind.is_empty() || unit == "ago";
            let before_clock =
                behind[end(behind, &['+', '-']).min(behind.len())..].starts_with(':');
            match (is_last, before_clock) {
                (true, _) => self.add(&number, "s")?,
                (false, true) => self.add(&number, "d")?,
                (false, false) => return None,
            }
            return Some(behind);
        }
        self.add(&number, &unit)?;
        self.note(&[&unit])?;
        if unit.starts_with('s') && number.fraction.0 != 0 {
            self.note(&["ms", "us"])?;
        }
        Some(after)
    }

    fn add(&mut self, number: &Number, unit: &str) -> Option<()> {
        match unit {
            "ns" | "nanosecond" | "nanoseconds" => self.ns += number.times(1),
            "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecond" | "microseconds" => {
                self.ns += number.times(1_000);
            }
            "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecond" | "milliseconds" => {
                self.ns += number.times(1_000_000);
            }
            "s" | "sec" | "secs" | "second" | "seconds" => self.ns += number.times(SECOND_NS),
            "m" | "min" | "mins" | "minute" | "minutes" => self.ns += number.times(MINUTE_NS),
            "h" | "hr" | "hrs" | "hour" | "hours" => self.ns += number.times(HOUR_NS),
            "d" | "day" | "days" => self.add_days(number, 1)?,
            "w" | "week" | "weeks" => self.add_days(number, 7)?,
            "mon" | "mons" | "month" | "months" => {
                let whole = number.signed(i128::from(number.whole));
                self.months = self.months.checked_add(i64::try_from(whole).ok()?)?;
                // What is left of a month is days of thirty.
                self.add_days(&Number { whole: 0, ..*number }, 30)?;
            }
            "y" | "yr" | "yrs" | "year" | "years" => self.add_years(number, 1)?,
            "dec" | "decs" | "decade" | "decades" => self.add_years(number, 10)?,
            "c" | "cent" | "cents" | "century" | "centuries" => self.add_years(number, 100)?,
            "mil" | "mils" | "millennium" | "millenniums" | "millennia" => {
                self.add_years(number, 1_000)?
            }
            _ => return None,
        }
        Some(())
    }

    /// Adds units of some days each; what is left of a day is hours.
    fn add_days(&mut self, number: &Number, each: i64) -> Option<()> {
        let fraction = number.fraction_of(i128::from(each) * i128::from(DAY_NS));
        let whole = i128::from(number.whole) * i128::from(each) + fraction / i128::from(DAY_NS);
        self.days = self.days.checked_add(i64::try_from(number.signed(whole)).ok()?)?;
        self.ns += number.signed(fraction % i128::from(DAY_NS));
        Some(())
    }

    /// Adds units of some years each, to the nearest month.
    fn add_years(&mut self, number: &Number, each: i64) -> Option<()> {
        let months = i128::from(each) * 12;
        let all = i128::from(number.whole) * months + number.fraction_of(months);
        self.months = self.months.checked_add(i64::try_from(number.signed(all)).ok()?)?;
        Some(())
    }

    /// Adds what stands behind the `P` of ISO 8601's durations.
    fn add_iso(&mut self, text: &str) -> Option<()> {
        let (date, time) = text.split_once(['T', 't']).unwrap_or((text, ""));
        if date.is_empty() && time.is_empty() {
            return None;
        }
        let has_units =
            |part: &str| part.is_empty() || part.contains(|c: char| c.is_ascii_alphabetic());
        if has_units(date) {
            self.add_designated(date, &[('Y', "y"), ('M', "mon"), ('W', "w"), ('D', "d")])?;
        } else {
            self.add_positional(date, 4, ["y", "mon", "d"])?;
        }
        if time.contains(':') {
            self.ns += clock_ns(time, false)?;
            return Some(());
        }
        if has_units(time) {
            self.add_designated(time, &[('H', "h"), ('M', "m"), ('S', "s")])
        } else {
            self.add_positional(time, 2, ["h", "m", "s"])
        }
    }

    /// Adds numbers whose places tell their units: `0002-10-15`, `0002-10`, `00021015`, `103020`.
    fn add_positional(&mut self, text: &str, first_width: usize, units: [&str; 3]) -> Option<()> {
        let parts = if text.bytes().take_while(u8::is_ascii_digit).count() == first_width + 4 {
            let (first, rest) = text.split_at(first_width);
            vec![first, &rest[..2], &rest[2..]]
        } else {
            text.splitn(if units[0] == "y" { 3 } else { 1 }, '-').collect()
        };
        parts
            .into_iter()
            .zip(units)
            .try_for_each(|(digits, unit)| self.add(&Number::parse(digits, false)?, unit))
    }

    /// Adds numbers that a letter follows.
    fn add_designated(&mut self, mut text: &str, units: &[(char, &str)]) -> Option<()> {
        while !text.is_empty() {
            let at = text.find(|c: char| c.is_ascii_alphabetic())?;
            let letter = char::from(text.as_bytes()[at]).to_ascii_uppercase();
            let (_, unit) = units.iter().find(|(known, _)| *known == letter)?;
            let (is_negative, digits) = match text[..at].strip_prefix('-') {
                Some(digits) => (true, digits),
                None => (false, text[..at].trim_start_matches('+')),
            };
            self.add(&Number::parse(digits, is_negative)?, unit)?;
            text = &text[at + 1..];
        }
        Some(())
    }
}

/// Reads `h:mm[:ss[.f]]`, or `mm:ss.f`.
fn clock_ns(text: &str, is_negative: bool) -> Option<i128> {
    let parts: Vec<&str> = text.split(':').collect();
    let (hours, minutes, seconds) = match parts.as_slice() {
        [minutes, seconds] if seconds.contains('.') => ("0", *minutes, *seconds),
        [hours, minutes] => (*hours, *minutes, "0"),
        [hours, minutes, seconds] => (*hours, *minutes, *seconds),
        _ => return None,
    };
    let number = |digits: &str| Number::parse(digits, is_negative);
    let (minutes, seconds) = (number(minutes)?, number(seconds)?);
    let fits = minutes.whole < 60 && minutes.fraction.0 == 0 && seconds.whole <= 60;
    let all = number(hours)?.times(HOUR_NS) + minutes.times(MINUTE_NS) + seconds.times(SECOND_NS);
    fits.then_some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_read_as_postgresql_reads_them() {
        let cases = [
            ("1 day 04:05:06", (0, 1, 4 * HOUR_NS + 5 * MINUTE_NS + 6 * SECOND_NS)),
            ("04:05", (0, 0, 4 * HOUR_NS + 5 * MINUTE_NS)),
            ("-1:00:00.5", (0, 0, -HOUR_NS - SECOND_NS / 2)),
            ("P1Y2M3DT4H5M6.5S", (14, 3, 4 * HOUR_NS + 5 * MINUTE_NS + 6_500_000_000)),
            ("P0001-02-03T04:05:06", (14, 3, 4 * HOUR_NS + 5 * MINUTE_NS + 6 * SECOND_NS)),
            ("PT90S", (0, 0, 90 * SECOND_NS)),
            ("1 day 2 hours ago", (0, -1, -2 * HOUR_NS)),
            ("1-2", (14, 0, 0)),
            ("-1-2 +3 days", (-14, 3, 0)),
            ("3 4:05:06", (0, 3, 4 * HOUR_NS + 5 * MINUTE_NS + 6 * SECOND_NS)),
            ("@ 1 hour ago", (0, 0, -HOUR_NS)),
            ("1d12h", (0, 1, 12 * HOUR_NS)),
            ("1.5 weeks", (0, 10, 12 * HOUR_NS)),
            ("1.5 months", (1, 15, 0)),
            ("1.25 years", (15, 0, 0)),
            ("0.1 days", (0, 0, 8_640 * SECOND_NS)),
            ("90", (0, 0, 90 * SECOND_NS)),
            ("1e3", (0, 0, 1_000 * SECOND_NS)),
            ("1.000000001 s", (0, 0, SECOND_NS + 1)),
        ];
        for (text, wanted) in cases {
            assert_eq!(parse(text), Some(wanted), "{text}");
        }
        for text in
            ["", "P", "12:30:15:20", "tomorrow", "1 fortnight", "1 2 days", "ago x", "5 d x"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_interval_in_words_is_the_same_interval() {
        assert_eq!(in_words("1 mon -2 days").as_deref(), Some("1 months -2 days"));
        assert_eq!(in_words("0").as_deref(), Some("0 days"));
        assert_eq!(in_words("1 fortnight"), None);
    }
}
