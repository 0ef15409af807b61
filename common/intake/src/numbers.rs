//! Numbers and booleans: as PostgreSQL reads them, and as spreadsheets write them.

use model::input_error::{Error, Result};

use crate::cells::{Cell, mismatch};
use crate::options::Options;

/// The separators within a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NumberStyle {
    pub(crate) decimal: char,
    pub(crate) thousands: Option<char>,
}

/// The styles that are detected, the simplest first.
pub(crate) const STYLES: [NumberStyle; 7] = [
    NumberStyle::PLAIN,
    NumberStyle { decimal: ',', thousands: None },
    NumberStyle::GROUPED_BY_COMMAS,
    NumberStyle::GROUPED_BY_POINTS,
    NumberStyle { decimal: '.', thousands: Some(' ') },
    NumberStyle { decimal: ',', thousands: Some(' ') },
    NumberStyle { decimal: '.', thousands: Some('\'') },
];

impl NumberStyle {
    pub(crate) const PLAIN: Self = Self { decimal: '.', thousands: None };
    pub(crate) const GROUPED_BY_COMMAS: Self = Self { decimal: '.', thousands: Some(',') };
    pub(crate) const GROUPED_BY_POINTS: Self = Self { decimal: ',', thousands: Some('.') };

    pub(crate) fn of(options: &Options) -> Self {
        let implied = if options.thousands == Some('.') { ',' } else { '.' };
        Self { decimal: options.decimal.unwrap_or(implied), thousands: options.thousands }
    }

    /// Rewrites a number in the plain style; `None` if its separators do not fit this one.
    pub(crate) fn plain(self, text: &str) -> Option<String> {
        let ascii = text.trim().chars().map(|c| match c {
            '\u{2212}' => '-',
            '\u{a0}' | '\u{202f}' | '\u{2009}' => ' ',
            '’' => '\'',
            other => other,
        });
        let mut text: String = ascii.collect();
        if let Some(sign) = self.thousands.filter(|sign| text.contains(*sign)) {
            let (whole, fraction) = text.split_once(self.decimal).unwrap_or((&text, ""));
            let mut groups = whole.trim_start_matches(['-', '+']).split(sign);
            let first = groups.next()?;
            let is_grouped = (1..=3).contains(&first.len())
                && !first.starts_with('0')
                && groups.all(|group| group.len() == 3 && is_digits(group));
            if !is_grouped || fraction.contains(sign) {
                return None;
            }
            text.retain(|c| c != sign);
        }
        if self.decimal == '.' {
            return Some(text);
        }
        (!text.contains('.')).then(|| text.replace(self.decimal, "."))
    }

    pub(crate) fn read(self, text: &str) -> Option<f64> {
        self.plain(text)?.parse().ok()
    }
}

/// Sets the separators in `options` if the values have exactly one reading. Values that are no number in any style
/// are left for the reader to refuse.
pub(crate) fn detect_style(mut values: Vec<&str>, options: &mut Options) {
    if !options.detects()
        || options.is_workbook
        || values.iter().all(|value| value.trim().parse::<f64>().is_ok())
    {
        return;
    }
    values.retain(|value| STYLES.iter().any(|style| style.read(value).is_some_and(f64::is_finite)));
    // One `21,5` among many `21.375` must not multiply those by 1,000: that takes a value such as `1.234,5`.
    let points_may_group = options.decimal.or(options.thousands).is_some()
        || values
            .iter()
            .any(|value| value.contains('.') && NumberStyle::PLAIN.read(value).is_none());
    let allowed = STYLES.into_iter().filter(|style| {
        (points_may_group || style.thousands != Some('.'))
            && options.decimal.is_none_or(|given| given == style.decimal)
            && options.thousands.is_none_or(|given| Some(given) == style.thousands)
    });
    let mut readings = allowed.filter_map(|style| {
        let numbers: Option<Vec<f64>> = values.iter().map(|value| style.read(value)).collect();
        Some((style, numbers?))
    });
    if let Some((style, numbers)) = readings.next()
        && style != NumberStyle::PLAIN
        && readings.all(|(_, others)| others == numbers)
    {
        (options.decimal, options.thousands) = (Some(style.decimal), style.thousands);
    }
}

/// Returns the options that would read a value which was refused as a number.
pub(crate) fn remedy(text: &str, used: NumberStyle) -> Option<String> {
    /// The longest text that is taken for a mark of a missing value.
    const MARK_BYTES_MAX: usize = 10;
    if used.read(text).is_some() {
        return None;
    }
    let mut readings: Vec<(NumberStyle, f64)> = Vec::new();
    for (style, number) in STYLES.into_iter().filter_map(|style| Some((style, style.read(text)?))) {
        if readings.iter().all(|(_, other)| *other != number) {
            readings.push((style, number));
        }
    }
    if readings.is_empty() {
        let is_mark = text.len() <= MARK_BYTES_MAX && !text.contains(char::is_numeric);
        return is_mark.then(|| format!("the option null '{text}' reads it as NULL"));
    }
    let options = readings.into_iter().map(|(style, number)| {
        let option = match style.thousands.map(|sign| sign.to_string().replace('\'', "''")) {
            None => format!("decimal_separator '{}'", style.decimal),
            Some(sign) => format!("thousands '{sign}' with decimal_separator '{}'", style.decimal),
        };
        format!("the option {option} reads it as {number}")
    });
    Some(options.collect::<Vec<_>>().join("; "))
}

/// Returns the digits of `1200.0`, and any other text as it is.
pub(crate) fn without_zero_fraction(text: &str) -> &str {
    match text.split_once('.') {
        Some((whole, zeros))
            if is_digits(whole.trim_start_matches(['-', '+']))
                && zeros.bytes().all(|byte| byte == b'0') =>
        {
            whole
        }
        _ => text,
    }
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether a text is a number with a point, such as `-1.5`.
pub(crate) fn is_fraction(text: &[u8]) -> bool {
    let parts = str::from_utf8(text).ok().and_then(|text| text.trim().split_once('.'));
    parts.is_some_and(|(whole, fraction)| {
        is_digits(whole.strip_prefix('-').unwrap_or(whole)) && is_digits(fraction)
    })
}

pub(crate) fn truth(text: &str) -> Option<bool> {
    let text = trimmed(text);
    let is_any = |words: [&str; 6]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_any(["t", "true", "y", "yes", "on", "1"]) {
        return Some(true);
    }
    is_any(["f", "false", "n", "no", "off", "0"]).then_some(false)
}

pub(crate) fn invalid(type_name: &str, text: &str) -> Error {
    Error::new("22P02", format!("invalid input syntax for type {type_name}: \"{text}\""))
}

pub(crate) fn out_of_range(type_name: &str, text: &str) -> Error {
    Error::new("22003", format!("value \"{text}\" is out of range for type {type_name}"))
}

/// Reads a few digits, perhaps with a minus and a point: the fields of most rows. A double holds both the digits and
/// their power of ten exactly, so the quotient is rounded correctly.
#[inline]
pub(crate) fn short_decimal(text: &[u8]) -> Option<f64> {
    const DIGITS_MAX: usize = 15;
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    if unsigned.len() > DIGITS_MAX || matches!(unsigned, b"" | b".") {
        return None;
    }
    let (mut digits, mut decimals) = (0_i64, None);
    for (at, byte) in unsigned.iter().enumerate() {
        match byte {
            b'0'..=b'9' => digits = digits * 10 + i64::from(byte - b'0'),
            b'.' if decimals.is_none() => decimals = Some((unsigned.len() - at - 1) as u32),
            _ => return None,
        }
    }
    let value =
        decimals.map_or(digits as f64, |decimals| digits as f64 / 10_i64.pow(decimals) as f64);
    Some(if unsigned.len() < text.len() { -value } else { value })
}

/// Returns a text without white space around it; most have none.
fn trimmed(text: &str) -> &str {
    match text.as_bytes() {
        [first, .., last] if first.is_ascii_graphic() && last.is_ascii_graphic() => text,
        _ => text.trim(),
    }
}

pub(crate) fn integer(cell: Cell<'_>) -> Result<i64> {
    const NAME: &str = "bigint";
    let rounded = |value: f64, text: &str| {
        let whole = value.round();
        // 2^63 is the first double beyond the range.
        let inside = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&whole);
        if inside { Ok(whole as i64) } else { Err(out_of_range(NAME, text)) }
    };
    match cell {
        Cell::I64(value) => Ok(value),
        Cell::F64(value) => rounded(value, &value.to_string()),
        Cell::Text(text) => trimmed(text).parse().map_err(|_| {
            if text.trim().parse::<i128>().is_ok() {
                out_of_range(NAME, text)
            } else {
                invalid(NAME, text)
            }
        }),
        Cell::Number(text) => match text.parse() {
            Ok(value) => Ok(value),
            Err(_) if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') => {
                Err(out_of_range(NAME, text))
            }
            Err(_) => rounded(text.parse().map_err(|_| invalid(NAME, text))?, text),
        },
        Cell::Bool(_) => Err(mismatch(NAME, "boolean")),
        Cell::Time(_) | Cell::Null => Err(mismatch(NAME, "timestamp with time zone")),
    }
}

pub(crate) fn unsigned(cell: Cell<'_>) -> Result<u64> {
    const NAME: &str = "bigint unsigned";
    match cell {
        Cell::I64(value) => {
            u64::try_from(value).map_err(|_| out_of_range(NAME, &value.to_string()))
        }
        Cell::Text(text) | Cell::Number(text) => text.trim().parse().map_err(|_| {
            if text.trim().parse::<f64>().is_ok() {
                out_of_range(NAME, text)
            } else {
                invalid(NAME, text)
            }
        }),
        Cell::F64(_) => Err(mismatch(NAME, "double precision")),
        Cell::Bool(_) => Err(mismatch(NAME, "boolean")),
        Cell::Time(_) | Cell::Null => Err(mismatch(NAME, "timestamp with time zone")),
    }
}

pub(crate) fn float(cell: Cell<'_>) -> Result<f64> {
    const NAME: &str = "double precision";
    match cell {
        Cell::F64(value) => Ok(value),
        Cell::I64(value) => Ok(value as f64),
        Cell::Text(text) | Cell::Number(text) => {
            let text = trimmed(text);
            if let Some(value) = short_decimal(text.as_bytes()) {
                return Ok(value);
            }
            let value: f64 = text.parse().map_err(|_| invalid(NAME, text))?;
            let is_spelt = || {
                text.bytes().any(|byte| byte.is_ascii_alphabetic() && !matches!(byte, b'e' | b'E'))
            };
            if value.is_infinite() && !is_spelt() {
                return Err(out_of_range(NAME, text));
            }
            Ok(value)
        }
        Cell::Bool(_) => Err(mismatch(NAME, "boolean")),
        Cell::Time(_) | Cell::Null => Err(mismatch(NAME, "timestamp with time zone")),
    }
}

pub(crate) fn boolean(cell: Cell<'_>) -> Result<bool> {
    const NAME: &str = "boolean";
    match cell {
        Cell::Bool(value) => Ok(value),
        Cell::Text(text) => truth(text).ok_or_else(|| invalid(NAME, text)),
        Cell::Number(_) | Cell::I64(_) => Err(mismatch(NAME, "integer")),
        Cell::F64(_) => Err(mismatch(NAME, "double precision")),
        Cell::Time(_) | Cell::Null => Err(mismatch(NAME, "timestamp with time zone")),
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn a_short_decimal_has_the_bits_that_the_standard_library_reads() {
        let (mut random, mut read) = (StdRng::seed_from_u64(1), 0);
        for _ in 0..100_000 {
            let len = random.random_range(0..18);
            let letters = (0..len).filter_map(|_| b"01234567890123456789..-".choose(&mut random));
            let text: String = letters.map(|byte| char::from(*byte)).collect();
            if let Some(value) = short_decimal(text.as_bytes()) {
                assert_eq!(text.parse().map(f64::to_bits), Ok(value.to_bits()), "{text}");
                read += 1;
            }
        }
        assert!(read > 30_000, "{read}");
    }

    #[test]
    fn numbers_are_read_as_postgresql_reads_them() {
        assert_eq!(integer(Cell::Number("1.5")).unwrap(), 2);
        assert_eq!(integer(Cell::Text(" 7 ")).unwrap(), 7);
        assert_eq!(integer(Cell::Text("x")).unwrap_err().sqlstate, "22P02");
        assert_eq!(integer(Cell::Number("9223372036854775808")).unwrap_err().sqlstate, "22003");
        assert_eq!(integer(Cell::F64(9.3e18)).unwrap_err().sqlstate, "22003");
        assert_eq!(unsigned(Cell::Number("18446744073709551615")).unwrap(), u64::MAX);
        assert_eq!(unsigned(Cell::I64(-1)).unwrap_err().sqlstate, "22003");
        let doubles = [("58", 58.0), ("-0", -0.0), ("999999999999999", 999_999_999_999_999.0)];
        for (text, value) in doubles {
            assert_eq!(float(Cell::Text(text)).unwrap().to_bits(), f64::to_bits(value), "{text}");
        }
        assert_eq!(float(Cell::Text("5/")).unwrap_err().sqlstate, "22P02");
        assert!(float(Cell::Text("Infinity")).unwrap().is_infinite());
        assert!(float(Cell::Text("NaN")).unwrap().is_nan());
        assert_eq!(float(Cell::Number("1e999")).unwrap_err().sqlstate, "22003");
        assert!(boolean(Cell::Text("ON")).unwrap());
    }
}
