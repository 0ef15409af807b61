//! A point of OpenTSDB, read from a line or from JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use model::labels::tag_of;
use serde_json::Value;

use crate::lines::Precision;
use crate::samples::Samples;

/// A time of this and more is in milliseconds, unless a precision is named.
const MILLISECONDS_FROM: i64 = 10_000_000_000;
/// The most digits of a fraction of a time.
const FRACTION_DIGITS_MAX: usize = 9;

/// Adds the point of a line `metric time value tag=value …`; `put` before it is passed over.
pub fn add_line(samples: &mut Samples, line: &str, unit: Option<Precision>) -> Result<(), String> {
    let (metric, rest) = match first_word(line) {
        ("put", rest) => split_metric(rest),
        _ => split_metric(line),
    };
    let mut words = rest.split_ascii_whitespace();
    let (Some(time), Some(value)) = (words.next(), words.next()) else {
        return Err("a line is: metric time value tag=value …".to_owned());
    };
    let sample = (nanoseconds(time, unit)?, Some(double(value)?));
    let tag = |word: &str| match word.split_once('=') {
        Some((tag, value)) if !tag.is_empty() => Ok((tag_of(tag.to_owned()), value.to_owned())),
        _ => Err(format!("\"{word}\" is no tag=value")),
    };
    let tags: BTreeMap<_, _> = words.map(tag).collect::<Result<_, _>>()?;
    samples.add(&metric, Vec::from_iter(tags), std::iter::once(sample));
    Ok(())
}

fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim_ascii_start();
    text.split_once(|letter: char| letter.is_ascii_whitespace()).unwrap_or((text, ""))
}

/// Splits off the metric. collectd puts a name in quotes if it has a blank, a quote or a backslash, and escapes the last two.
fn split_metric(text: &str) -> (Cow<'_, str>, &str) {
    if let Some(quoted) = text.trim_ascii_start().strip_prefix('"') {
        let (mut name, mut letters) = (String::new(), quoted.chars());
        while let Some(letter) = letters.next() {
            match letter {
                '"' if letters.as_str().starts_with([' ', '\t']) => {
                    return (Cow::Owned(name), letters.as_str());
                }
                '"' => break,
                '\\' => name.extend(letters.next()),
                _ => name.push(letter),
            }
        }
    }
    let (name, rest) = first_word(text);
    (Cow::Borrowed(name), rest)
}

/// Adds a point of JSON, in which numbers may be in quotes.
pub fn add_json(
    samples: &mut Samples,
    point: &Value,
    unit: Option<Precision>,
) -> Result<(), String> {
    let part = |name: &str| {
        let found = text(&point[name]).filter(|text| !text.is_empty());
        found.ok_or_else(|| format!("a point without a {name}"))
    };
    let metric = part("metric")?;
    let sample = (nanoseconds(&part("timestamp")?, unit)?, Some(double(&part("value")?)?));
    let tag = |(tag, value): (&String, &Value)| match text(value) {
        Some(value) => Ok((tag_of(tag.clone()), value.into_owned())),
        None => Err(format!("tag \"{tag}\" is neither a text nor a number")),
    };
    let tags = match &point["tags"] {
        Value::Object(tags) => tags.iter().map(tag).collect::<Result<_, _>>()?,
        Value::Null => Vec::new(),
        _ => return Err("\"tags\" is not an object".to_owned()),
    };
    samples.add(&metric, tags, std::iter::once(sample));
    Ok(())
}

fn text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(Cow::Borrowed(text)),
        Value::Number(_) | Value::Bool(_) => Some(Cow::Owned(value.to_string())),
        _ => None,
    }
}

fn nanoseconds(text: &str, unit: Option<Precision>) -> Result<i64, String> {
    let (whole, digits) = text.split_once('.').unwrap_or((text, "0"));
    let fits = digits.len() <= FRACTION_DIGITS_MAX && !digits.starts_with('+');
    let (Ok(whole), Ok(fraction), true) = (whole.parse::<i64>(), digits.parse::<u32>(), fits)
    else {
        return Err(format!("\"{text}\" is no time"));
    };
    let by_size = if whole < MILLISECONDS_FROM { Precision::S } else { Precision::Ms };
    let unit_ns = i128::from(unit.unwrap_or(by_size).unit_ns(whole));
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let fraction = sign * i128::from(fraction) * unit_ns / 10_i128.pow(digits.len() as u32);
    i64::try_from(i128::from(whole) * unit_ns + fraction)
        .map_err(|_| format!("time {text} is out of range"))
}

/// Returns a value as it is stored.
fn double(text: &str) -> Result<f64, String> {
    match (text.parse::<i64>(), text.parse::<f64>()) {
        (Ok(whole), Ok(number)) if number as i128 != i128::from(whole) => {
            Err(format!("{whole} would lose digits: values are double precision"))
        }
        (_, Ok(number)) if number.is_finite() => Ok(number),
        _ => Err(format!("\"{text}\" is no number")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_with_and_without_put() {
        let is_read = |line| add_line(&mut Samples::default(), line, None).is_ok();
        assert!(is_read("put sys.cpu 1700000000 1.5 host=a dc=x=y") && is_read("sys.cpu 1 1"));
        for refused in ["sys.cpu 1700000000", "sys.cpu now 1", "sys.cpu 1 1 host"] {
            assert!(!is_read(refused), "{refused}");
        }
    }

    #[test]
    fn a_metric_may_be_in_quotes() {
        assert_eq!(split_metric(r#" "Core 0\\\"" 1 2"#), (r#"Core 0\""#.into(), " 1 2"));
        assert_eq!(split_metric(r#""open 1 2"#), (r#""open"#.into(), "1 2"));
        assert_eq!(split_metric(r#""a"b 1 2"#), (r#""a"b"#.into(), "1 2"));
    }

    #[test]
    fn times_are_seconds_or_milliseconds_and_may_have_a_fraction() {
        assert_eq!(nanoseconds("1700000000.25", None), Ok(1_700_000_000_250_000_000));
        assert_eq!(nanoseconds("1700000000250", None), Ok(1_700_000_000_250_000_000));
        assert_eq!(nanoseconds("-0.5", Some(Precision::Ms)), Ok(-500_000));
        for refused in ["1.", "1.-5", "1.+5", "1.0000000001", "9999999999"] {
            assert!(nanoseconds(refused, None).is_err(), "{refused}");
        }
    }

    #[test]
    fn values_are_finite_and_lose_no_digits() {
        assert_eq!(double("9007199254740992"), Ok(9_007_199_254_740_992.0));
        assert_eq!(double("9007199254740994"), Ok(9_007_199_254_740_994.0));
        assert_eq!(double("1e3"), Ok(1000.0));
        for refused in ["9007199254740993", "NaN", "inf", "1e999", "x"] {
            assert!(double(refused).is_err(), "{refused}");
        }
    }
}
