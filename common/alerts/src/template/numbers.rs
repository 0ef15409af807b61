//! Numbers as Go writes them, and the functions of Prometheus' templates that write one for people.

use chrono::DateTime;
use model::time::{MILLISECOND_NS, SECOND_NS, Span, parse_span};

use super::Fallible;

const LARGE: [&str; 8] = ["k", "M", "G", "T", "P", "E", "Z", "Y"];
const BINARY: [&str; 8] = ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"];
const SMALL: [&str; 8] = ["m", "u", "n", "p", "f", "a", "z", "y"];
/// The significant digits of all functions but `printf`.
const DIGITS: usize = 4;

/// Writes a number as Prometheus' API does: with an exponent only below 1e-6 and from 1e21.
pub(crate) fn plain(value: f64) -> String {
    match value.abs() {
        f64::INFINITY => fixed(value, 0),
        0.0 | 1e-6..1e21 => value.to_string(),
        _ => format!("{value:e}"),
    }
}

/// Writes a number as Go's `%v` does.
pub(super) fn shortest(value: f64) -> String {
    match value.abs() {
        0.0 | 1e-4..1e6 => value.to_string(),
        _ => with_signed_exponent(&format!("{value:e}")).unwrap_or_else(|| fixed(value, 0)),
    }
}

/// Writes a number as Go's `%.Ne` does.
pub(super) fn scientific(value: f64, decimals: usize) -> String {
    with_signed_exponent(&format!("{value:.decimals$e}")).unwrap_or_else(|| fixed(value, 0))
}

fn with_signed_exponent(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once('e')?;
    Some(format!("{mantissa}e{:+03}", exponent.parse::<i32>().ok()?))
}

/// Writes a number as Go's `%.Nf` does.
pub(super) fn fixed(value: f64, decimals: usize) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => format!("{value:.decimals$}"),
    }
}

/// Writes a number as Go's `%.Ng` does.
pub(super) fn significant(value: f64, digits: usize) -> String {
    let decimals = digits.saturating_sub(1);
    let text = format!("{value:.decimals$e}");
    let Some((mantissa, Ok(exponent))) =
        text.split_once('e').map(|(mantissa, exponent)| (mantissa, exponent.parse::<isize>()))
    else {
        return fixed(value, 0);
    };
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match decimals.checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(decimals) => trimmed(&fixed(value, decimals)),
        None => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

pub(super) fn percentage(value: f64) -> String {
    significant(value * 100.0, DIGITS) + "%"
}

pub(super) fn humanize_1024(value: f64) -> String {
    scaled_down(value, 1024.0, BINARY)
}

pub(super) fn humanize(mut value: f64) -> String {
    if value == 0.0 || value.abs() >= 1.0 || value.is_nan() {
        return scaled_down(value, 1000.0, LARGE);
    }
    let mut prefix = "";
    for next in SMALL {
        if value.abs() < 1.0 {
            (value, prefix) = (value * 1000.0, next);
        }
    }
    significant(value, DIGITS) + prefix
}

fn scaled_down(mut value: f64, step: f64, prefixes: [&str; 8]) -> String {
    let mut prefix = "";
    for next in prefixes {
        if value.is_finite() && value.abs() >= step {
            (value, prefix) = (value / step, next);
        }
    }
    significant(value, DIGITS) + prefix
}

pub(super) fn duration(value: f64) -> String {
    if !value.is_finite() {
        return fixed(value, 0);
    }
    let (sign, all) = (if value < 0.0 { "-" } else { "" }, value.abs() as u64);
    match (all / 86_400, all / 3_600 % 24, all / 60 % 60, all % 60) {
        (0, 0, 0, _) => humanize(value) + "s",
        (0, 0, minutes, seconds) => format!("{sign}{minutes}m {seconds}s"),
        (0, hours, minutes, seconds) => format!("{sign}{hours}h {minutes}m {seconds}s"),
        (days, hours, minutes, seconds) => format!("{sign}{days}d {hours}h {minutes}m {seconds}s"),
    }
}

/// Writes seconds since 1970 as Go writes a time, to the millisecond.
pub(super) fn timestamp(seconds: f64) -> Fallible<String> {
    if !seconds.is_finite() {
        return Ok(fixed(seconds, 0));
    }
    let time_ns = Some(seconds * SECOND_NS as f64).filter(|ns| ns.abs() < i64::MAX as f64);
    let time = time_ns.and_then(|ns| DateTime::from_timestamp_millis(ns as i64 / MILLISECOND_NS));
    let text = time.ok_or("the time is out of range")?.format("%F %T%.3f").to_string();
    Ok(format!("{} +0000 UTC", text.trim_end_matches('0').trim_end_matches('.')))
}

/// Returns the seconds of a duration such as `1h30m`.
pub(super) fn parse_duration(text: &str) -> Fallible<f64> {
    let is_zero = text.trim_end_matches(char::is_alphabetic) == "0";
    match parse_span(text) {
        Ok(Span::Ns(ns)) if text.ends_with(char::is_alphabetic) => Ok(ns as f64 / SECOND_NS as f64),
        _ if is_zero => Ok(0.0),
        _ => Err(format!("invalid duration \"{text:.50}\"")),
    }
}
