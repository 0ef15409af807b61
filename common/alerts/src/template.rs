//! The templates of labels and annotations. Of Go's template language they know the labels, the
//! value, and one function of the value.
//!
//! Invariant: what is filled in is never read as a template again.

use std::borrow::Cow;

use crate::alert::Labels;
use crate::{Error, numbers};

/// The most digits that `printf` may ask for.
const DIGITS_MAX: usize = 64;
const DECIMALS_DEFAULT: usize = 6;

pub(crate) struct Template<'a>(Vec<Part<'a>>);

#[derive(Clone, Copy)]
enum Part<'a> {
    Text(&'a str),
    Label(&'a str),
    Labels,
    Value,
    Humanized(fn(f64) -> String),
    Printed(fn(f64, usize) -> String, usize),
}

impl<'a> Template<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Error> {
        let unknown = || {
            let known = "{{ $labels.name }}, {{ $labels }} and {{ $value }}, the last also with \
                         printf \"%.2f\" or \"%.3g\", or with one of the functions humanize…";
            Error::Invalid(format!("the template \"{text:.200}\" may contain only {known}"))
        };
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, after)) = rest.split_once("{{") {
            let (action, after) = after.split_once("}}").ok_or_else(unknown)?;
            parts.push(Part::Text(before));
            parts.extend(parse_action(action.trim()).ok_or_else(unknown)?);
            rest = after;
        }
        parts.push(Part::Text(rest));
        Ok(Self(parts))
    }

    pub(crate) fn has_value(&self) -> bool {
        self.0.iter().any(|it| matches!(it, Part::Value | Part::Humanized(_) | Part::Printed(..)))
    }

    pub(crate) fn label_names(self) -> impl Iterator<Item = &'a str> {
        self.0
            .into_iter()
            .filter_map(|it| if let Part::Label(name) = it { Some(name) } else { None })
    }

    /// Fills it in, and takes the length of the result from the bytes that are left. A missing label is empty.
    pub(crate) fn fill(
        &self,
        labels: &Labels,
        (value, value_text): (f64, &str),
        bytes_left: &mut usize,
    ) -> Result<String, Error> {
        let mut filled = String::new();
        for part in &self.0 {
            let text: Cow<'_, str> = match *part {
                Part::Text(text) => text.into(),
                Part::Label(name) => labels.get(name).map_or("", String::as_str).into(),
                Part::Labels => {
                    let given = labels.iter().filter(|(_, value)| !value.is_empty());
                    let pairs: Vec<_> = given.map(|(name, it)| format!("{name}:{it}")).collect();
                    format!("map[{}]", pairs.join(" ")).into()
                }
                Part::Value => value_text.into(),
                Part::Humanized(write) => write(value).into(),
                Part::Printed(write, digits) => write(value, digits).into(),
            };
            *bytes_left = bytes_left.checked_sub(text.len()).ok_or(Error::Limit)?;
            filled.push_str(&text);
        }
        Ok(filled)
    }
}

/// Reads what stands between the braces.
fn parse_action(action: &str) -> Option<Vec<Part<'_>>> {
    if let Some(name) = action.strip_prefix("$labels.") {
        let is_name =
            !name.is_empty() && !name.contains(|it: char| it.is_whitespace() || it == '|');
        return is_name.then(|| vec![Part::Label(name)]);
    }
    let function = match (action, action.strip_prefix("$value")) {
        ("$labels", _) => return Some(vec![Part::Labels]),
        (_, Some("")) => return Some(vec![Part::Value]),
        (_, Some(piped)) => piped.trim_start().strip_prefix('|')?.trim_start(),
        (_, None) => action.strip_suffix("$value")?.strip_suffix(char::is_whitespace)?.trim_end(),
    };
    match function.strip_prefix("printf ") {
        Some(quoted) => parse_format(quoted.trim_start().strip_prefix('"')?.strip_suffix('"')?),
        None => Some(vec![Part::Humanized(numbers::function(function)?)]),
    }
}

/// Reads a format with one verb for a number, and without escapes.
fn parse_format(format: &str) -> Option<Vec<Part<'_>>> {
    if format.contains(['"', '\\']) {
        return None;
    }
    let (mut parts, mut rest, mut verb_count) = (Vec::new(), format, 0);
    while let Some((before, after)) = rest.split_once('%') {
        let end = after.find(['%', 'f', 'g'])?;
        let digits = after[..end].strip_prefix('.').and_then(|digits| digits.parse().ok());
        let part = match (&after[..=end], digits.filter(|digits| *digits <= DIGITS_MAX)) {
            ("%", _) => Part::Text("%"),
            ("f", _) => Part::Printed(numbers::fixed, DECIMALS_DEFAULT),
            (verb, Some(digits)) if verb.ends_with('f') => Part::Printed(numbers::fixed, digits),
            (verb, Some(digits)) if verb.ends_with('g') => {
                Part::Printed(numbers::significant, digits)
            }
            _ => return None,
        };
        verb_count += usize::from(matches!(part, Part::Printed(..)));
        parts.extend([Part::Text(before), part]);
        rest = &after[end + 1..];
    }
    parts.push(Part::Text(rest));
    (verb_count == 1).then_some(parts)
}
