//! psql's variables, and the arguments of backslash commands, in which they may stand.
//!
//! Invariant: `:'name'` is one string and `:"name"` one identifier, whatever the value is.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use crate::quoting;

/// These must be true or false.
const SWITCHES: [&str; 3] = ["AUTOCOMMIT", "ON_ERROR_STOP", "QUIET"];

#[derive(Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, String>,
}

impl Variables {
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), String> {
        if name.is_empty() || !name.chars().all(is_in_name) {
            return Err(format!("invalid variable name: \"{name}\""));
        }
        match value {
            Some(value) if name == "ON_ERROR_ROLLBACK" && boolean(name, value) == Ok(true) => {
                return Err("ON_ERROR_ROLLBACK is not supported; use SAVEPOINT".to_owned());
            }
            Some("") if SWITCHES.contains(&name) => self.note(name, "on"),
            Some(value) if SWITCHES.contains(&name) => {
                boolean(name, value).map(|_| self.note(name, value))?
            }
            Some(value) => self.note(name, value),
            None => drop(self.values.remove(name)),
        }
        Ok(())
    }

    /// Sets one that the client maintains.
    pub(crate) fn note(&mut self, name: &str, value: impl ToString) {
        self.values.insert(name.to_owned(), value.to_string());
    }

    pub(crate) fn is_on(&self, switch: &str) -> bool {
        self.values.get(switch).is_some_and(|value| boolean(switch, value) == Ok(true))
    }

    pub(crate) fn listing(&self) -> String {
        self.values.iter().map(|(name, value)| format!("{name} = '{value}'\n")).collect()
    }

    /// If a text begins with a reference to a variable that is set, returns its length and its SQL.
    pub(crate) fn expand(&self, text: &str) -> Option<(usize, String)> {
        self.expand_with(text, |value| match value.contains('\\') {
            // This means the same after an `E`, and under any `standard_conforming_strings`.
            true => format!(" E{}", quoting::text(&value.replace('\\', r"\\"))),
            false => quoting::text(value),
        })
    }

    fn expand_with(&self, text: &str, quote: fn(&str) -> String) -> Option<(usize, String)> {
        let text = text.strip_prefix(':')?;
        let forms = [("'", "'"), ("\"", "\""), ("{?", "}"), ("", "")];
        let (open, close) = forms.into_iter().find(|(open, _)| text.starts_with(open))?;
        let name = text[open.len()..].split(|c| !is_in_name(c)).next()?;
        let rest = text[open.len() + name.len()..].strip_prefix(close)?;
        let value = self.values.get(name);
        let expanded = match open {
            "'" => quote(value?),
            "\"" => quoting::name(value?),
            "{?" => if value.is_some() { "TRUE" } else { "FALSE" }.to_owned(),
            _ => value?.clone(),
        };
        Some((1 + text.len() - rest.len(), expanded))
    }

    /// Splits the arguments of a command at blanks. Single quotes go, double quotes stay, and a
    /// command in backticks gives its output.
    pub(crate) fn arguments(&self, mut text: &str) -> Result<Vec<String>, String> {
        let (mut all, mut open) = (Vec::new(), None::<String>);
        while let Some(first) = text.chars().next() {
            let length = token_length(text).ok_or("unterminated quoted string")?;
            let (length, part) = match first {
                '\'' => (length, unescape(&text[1..length - 1])),
                '`' => (length, self.output_of(&text[1..length - 1])?),
                _ => self.expand(text).unwrap_or_else(|| (length, text[..length].to_owned())),
            };
            match first.is_ascii_whitespace() {
                true => all.extend(open.take()),
                false => open.get_or_insert_default().push_str(&part),
            }
            text = &text[length..];
        }
        all.extend(open);
        Ok(all)
    }

    fn output_of(&self, mut text: &str) -> Result<String, String> {
        let mut command = String::new();
        while let Some(first) = text.chars().next() {
            let expanded =
                self.expand_with(text, |value| format!("'{}'", value.replace('\'', r"'\''")));
            // Double quotes do not protect a value from a shell.
            let expanded = expanded.filter(|_| !text.starts_with(":\""));
            let (length, part) = expanded.unwrap_or_else(|| (first.len_utf8(), first.into()));
            command.push_str(&part);
            text = &text[length..];
        }
        let done = Command::new("sh").args(["-c", &command]).stderr(Stdio::inherit()).output();
        let output = done.map_err(|error| format!("{command}: {error}"))?.stdout;
        Ok(String::from_utf8_lossy(output.strip_suffix(b"\n").unwrap_or(&output)).into_owned())
    }
}

/// Reads a truth value as psql does, which takes any unique prefix.
pub(crate) fn boolean(name: &str, value: &str) -> Result<bool, String> {
    let lower = value.to_ascii_lowercase();
    let begins = |words: [&str; 4]| words.iter().any(|word| word.starts_with(&lower));
    match (begins(["true", "yes", "on", "1"]), begins(["false", "no", "off", "0"])) {
        (is_true, is_false) if is_true != is_false => Ok(is_true),
        _ => Err(format!("unrecognized value \"{value}\" for \"{name}\": Boolean expected")),
    }
}

/// Returns where the arguments in a line end: at the first backslash that is not quoted.
pub(crate) fn end_of_arguments(line: &str) -> usize {
    let mut at = 0;
    while at < line.len() && !line[at..].starts_with('\\') {
        at = token_length(&line[at..]).map_or(line.len(), |length| at + length);
    }
    at
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

/// Returns the length of the quoted text or the character at the start; `None` if a quote stays open.
fn token_length(text: &str) -> Option<usize> {
    match text.chars().next()? {
        '\'' => crate::tokens::end_of_escaped(text.as_bytes(), 1),
        quote @ ('"' | '`') => Some(text[1..].find(quote)? + 2),
        other => Some(other.len_utf8()),
    }
}

fn unescape(text: &str) -> String {
    let (mut bytes, mut plain) = (text.bytes().peekable(), Vec::new());
    while let Some(byte) = bytes.next() {
        let escaped = bytes.next_if(|_| matches!(byte, b'\\' | b'\''));
        let has_hex = bytes.peek().is_some_and(u8::is_ascii_hexdigit);
        let mut number = |first: u8, radix: u32| {
            let digit = || {
                char::from(bytes.next_if(|next| char::from(*next).is_digit(radix))?).to_digit(radix)
            };
            std::iter::from_fn(digit)
                .take(2)
                .fold(u32::from(first), |sum, digit| sum * radix + digit) as u8
        };
        plain.push(match escaped {
            Some(b'n') => b'\n',
            Some(b't') => b'\t',
            Some(b'r') => b'\r',
            Some(b'b') => 8,
            Some(b'f') => 12,
            Some(b'x') if has_hex => number(0, 16),
            Some(digit @ b'0'..=b'7') => number(digit - b'0', 8),
            other => other.unwrap_or(byte),
        });
    }
    String::from_utf8_lossy(&plain).into_owned()
}
