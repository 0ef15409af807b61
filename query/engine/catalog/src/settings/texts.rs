//! The values that settings take, and how they are shown.

use intake::encoding::Encoding;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::settings::definition::{Definition, upgrade_step};

/// The most letters of the name an application gives itself.
const APPLICATION_NAME_MAX: usize = 63;
/// Units of time, the longest first, in microseconds.
const TIMES: [(&str, f64); 6] =
    [("d", 86_400e6), ("h", 3_600e6), ("min", 60e6), ("s", 1e6), ("ms", 1e3), ("us", 1.0)];
/// Units of memory, the largest first, in bytes.
const SIZES: [(&str, f64); 5] = [
    ("TB", 1_099_511_627_776.0),
    ("GB", 1_073_741_824.0),
    ("MB", 1_048_576.0),
    ("kB", 1_024.0),
    ("B", 1.0),
];

/// Checks a value. Returns it as it is kept: numbers in the setting's own unit.
///
/// # Errors
/// 22023 for what the setting cannot be.
pub fn checked(known: &Definition, value: &str) -> Result<String> {
    if let Some(step) = upgrade_step(known.name) {
        let is_default = switch(value).unwrap_or(value).eq_ignore_ascii_case(known.default);
        let default = is_default.then(|| known.default.to_owned());
        return default.ok_or_else(|| invalid(known, value).hint(step));
    }
    match known.name {
        "application_name" => Ok(application(value)),
        "client_encoding" => {
            let name = Encoding::canonical(value).map(str::to_owned);
            let hint = "UTF8, SQL_ASCII, LATIN1, LATIN9 and WIN1252 are supported";
            name.ok_or_else(|| invalid(known, value).hint(hint))
        }
        "DateStyle" => date_style(value).ok_or_else(|| {
            invalid(known, value).hint("only ISO is supported, with MDY, DMY or YMD")
        }),
        "TimeZone" => {
            let zone = Zone::named(value).map(|zone| zone.name().to_owned());
            let hint = "name a zone as in Europe/Berlin, or hours ahead of UTC";
            zone.ok_or_else(|| invalid(known, value).hint(hint))
        }
        "default_with_oids" if switch(value) == Some("on") => {
            Err(Error::unsupported("a table WITH OIDS").hint("use an identity column"))
        }
        "transform_null_equals" if switch(value) == Some("on") => {
            Err(Error::unsupported("transform_null_equals = on").hint("write IS NULL"))
        }
        "array_nulls" if switch(value) == Some("off") => {
            Err(Error::unsupported("array_nulls = off").hint("quote the element: '{\"NULL\"}'"))
        }
        "standard_conforming_strings" if switch(value) == Some("off") => {
            Err(invalid(known, value).hint("a backslash in '…' is itself: write E'…' for escapes"))
        }
        _ => match known.kind {
            "bool" => {
                let message = format!("parameter \"{}\" requires a Boolean value", known.name);
                switch(value).map(str::to_owned).ok_or_else(|| Error::new("22023", message))
            }
            "enum" => choice(known, value),
            "integer" | "real" => number(known, value),
            _ => Ok(value.to_owned()),
        },
    }
}

fn invalid(known: &Definition, value: &str) -> Error {
    let message = format!("invalid value for parameter \"{}\": \"{value}\"", known.name);
    Error::new("22023", message)
}

/// Reads a Boolean value as PostgreSQL does: any beginning of its words that tells them apart.
pub fn switch(value: &str) -> Option<&'static str> {
    let value = value.to_ascii_lowercase();
    let begins = |word: &str, least: usize| value.len() >= least && word.starts_with(&value);
    if value == "1" || begins("on", 2) || begins("true", 1) || begins("yes", 1) {
        return Some("on");
    }
    let is_off = value == "0" || begins("off", 2) || begins("false", 1) || begins("no", 1);
    is_off.then_some("off")
}

fn choice(known: &Definition, value: &str) -> Result<String> {
    let choices = || known.choices.split(',');
    let found = choices().find(|choice| choice.eq_ignore_ascii_case(value));
    let found = found.or_else(|| {
        let switch = switch(value)?;
        choices().find(|choice| *choice == switch)
    });
    found.map(str::to_owned).ok_or_else(|| {
        let available = known.choices.replace(',', ", ");
        invalid(known, value).hint(format!("Available values: {available}"))
    })
}

/// Cuts a name to what PostgreSQL keeps of it.
fn application(value: &str) -> String {
    let shown = |c: char| if c.is_ascii_graphic() || c == ' ' { c } else { '?' };
    value.chars().take(APPLICATION_NAME_MAX).map(shown).collect()
}

/// Reads a style of dates, and the order in which days and months are read where they are numbers.
fn date_style(value: &str) -> Option<String> {
    let mut order = "MDY";
    for word in value.split(',').map(str::trim) {
        order = match word.to_ascii_uppercase().as_str() {
            "ISO" => order,
            "MDY" | "US" | "NONEUROPEAN" => "MDY",
            "DMY" | "EURO" | "EUROPEAN" => "DMY",
            "YMD" => "YMD",
            _ => return None,
        };
    }
    Some(format!("ISO, {order}"))
}

/// Returns the units that a setting's number may be in, and how many of the smallest its own is.
fn units(unit: &str) -> Option<(&'static [(&'static str, f64)], f64)> {
    if unit == "8kB" {
        return Some((&SIZES, 8_192.0));
    }
    let of = |units: &'static [(&'static str, f64)]| {
        units.iter().find(|(name, _)| *name == unit).map(|(_, scale)| (units, *scale))
    };
    of(&TIMES).or_else(|| of(&SIZES))
}

/// Reads a number, with a unit or without.
fn number(known: &Definition, value: &str) -> Result<String> {
    let text = value.trim();
    let is_digit = |c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.');
    let (digits, unit) = text.split_at(text.find(|c| !is_digit(c)).unwrap_or(text.len()));
    let (unit, units) = (unit.trim(), units(known.unit));
    let scale = match (unit, units) {
        ("", _) => Some(1.0),
        (unit, Some((units, own))) => {
            units.iter().find(|(name, _)| *name == unit).map(|(_, scale)| scale / own)
        }
        _ => None,
    };
    let hint = units.map(|(units, _)| {
        let names: Vec<String> =
            units.iter().rev().map(|(name, _)| format!("\"{name}\"")).collect();
        format!("Valid units for this parameter are {}", names.join(", "))
    });
    let read = digits.parse::<f64>().ok().zip(scale).map(|(number, scale)| number * scale);
    let Some(read) = read else {
        let error = invalid(known, value);
        return Err(match hint {
            Some(hint) => error.hint(hint),
            None => error,
        });
    };
    let read = if known.kind == "integer" { read.round_ties_even() } else { read };
    let bound = |text: &str, usual: f64| text.parse::<f64>().unwrap_or(usual);
    let range = bound(known.min, f64::NEG_INFINITY)..=bound(known.max, f64::INFINITY);
    if !range.contains(&read) {
        let unit = if known.unit.is_empty() { String::new() } else { format!(" {}", known.unit) };
        let (name, min, max) = (known.name, known.min, known.max);
        let message = format!(
            "{read}{unit} is outside the valid range for parameter \"{name}\" ({min} .. {max})"
        );
        return Err(Error::new("22023", message));
    }
    Ok(read.to_string())
}

/// Writes a value as SHOW does: numbers in the largest unit that leaves no fraction.
pub fn shown(known: &Definition, value: &str) -> String {
    let number = value.parse::<f64>().ok().filter(|number| *number > 0.0);
    let Some((number, (units, own))) = number.zip(units(known.unit)) else {
        return value.to_owned();
    };
    let amount = number * own;
    let fits = |(_, scale): &&(&str, f64)| amount % scale == 0.0;
    match units.iter().find(fits) {
        Some((unit, scale)) => format!("{}{unit}", amount / scale),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_kept_in_the_unit_of_their_setting_and_shown_in_the_largest() {
        let cases = [
            ("statement_timeout", "2min", "120000", "2min"),
            ("statement_timeout", "1.5 s", "1500", "1500ms"),
            ("statement_timeout", "0", "0", "0"),
            ("work_mem", "4096", "4096", "4MB"),
            ("work_mem", "1GB", "1048576", "1GB"),
            ("temp_buffers", "8MB", "1024", "8MB"),
            ("lock_timeout", "90s", "90000", "90s"),
            ("random_page_cost", "1.1", "1.1", "1.1"),
            ("enable_seqscan", "NO", "off", "off"),
            ("synchronous_commit", "true", "on", "on"),
            ("client_encoding", "'utf-8'", "UTF8", "UTF8"),
            ("client_encoding", "windows-1252", "WIN1252", "WIN1252"),
            ("cnosdb.strict_transactions", "true", "on", "on"),
            ("cnosdb.dialect", "PostgreSQL", "postgresql", "postgresql"),
            ("DateStyle", "iso, dmy", "ISO, DMY", "ISO, DMY"),
        ];
        for (name, value, kept, expected) in cases {
            let known = Definition::find(name).unwrap();
            let found = checked(&known, value).unwrap();
            assert_eq!(
                (found.as_str(), shown(&known, &found).as_str()),
                (kept, expected),
                "{name}"
            );
        }
    }

    #[test]
    fn values_that_a_setting_cannot_have_are_refused() {
        let cases = [
            ("statement_timeout", "soon"),
            ("statement_timeout", "-5"),
            ("work_mem", "1kg"),
            ("work_mem", "1"),
            ("enable_seqscan", "o"),
            ("client_min_messages", "loud"),
            ("client_encoding", "KOI8R"),
            ("standard_conforming_strings", "off"),
            ("cnosdb.strict_transactions", "off"),
            ("cnosdb.dialect", "cnosdb"),
        ];
        for (name, value) in cases {
            let known = Definition::find(name).unwrap();
            assert_eq!(checked(&known, value).unwrap_err().sqlstate, "22023", "{name} {value}");
        }
    }
}
