//! Regular expressions in Go's syntax, translated where the `regex` crate reads them differently.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use regex::{Regex, RegexBuilder};

use crate::error::{Result, invalid};

/// The size of one compiled regular expression.
const COMPILED_BYTES_MAX: usize = 2 << 20;
/// The Unicode classes of one expression. Each takes kilobytes before the size is checked.
const CLASSES_MAX: usize = 100;
/// The characters that have a meaning outside of a class.
const SPECIAL: &str = r"\.+*?()|[]{}^$";

/// A regular expression. It matches anywhere in a text unless it is anchored.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<(String, Regex)>);

impl Pattern {
    /// Compiles the text between the slashes.
    pub fn new(text: &str) -> Result<Self> {
        if text.matches(r"\p").chain(text.matches(r"\P")).count() > CLASSES_MAX {
            return invalid("error parsing regexp: expression too large");
        }
        match RegexBuilder::new(&translate(text)).size_limit(COMPILED_BYTES_MAX).build() {
            Ok(regex) => Ok(Self(Arc::new((text.to_owned(), regex)))),
            Err(error) => invalid(format!("error parsing regexp: {}", describe(&error, text))),
        }
    }

    /// Returns the text as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.0
    }

    /// Returns the same expression in the syntax of the `regex` crate, which SQL uses.
    #[must_use]
    pub fn translated(&self) -> &str {
        self.0.1.as_str()
    }

    /// Returns whether the expression matches.
    #[must_use]
    pub fn is_match(&self, text: &str) -> bool {
        self.0.1.is_match(text)
    }

    /// Returns all texts that match, if the expression is `^a$` or `^(a|b)$`, as Grafana's variables are.
    #[must_use]
    pub fn alternatives(&self) -> Option<Vec<String>> {
        let inner = self.as_str().strip_prefix('^')?.strip_suffix('$')?;
        let group = inner.strip_prefix('(').and_then(|group| group.strip_suffix(')'));
        let mut chars = group.unwrap_or(inner).chars();
        let mut texts = vec![String::new()];
        while let Some(char) = chars.next() {
            match char {
                '|' if group.is_some() => texts.push(String::new()),
                '\\' => texts.last_mut()?.push(chars.next().filter(char::is_ascii_punctuation)?),
                _ if SPECIAL.contains(char) => return None,
                _ => texts.last_mut()?.push(char),
            }
        }
        Some(texts)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Display for Pattern {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "/{}/", self.as_str().replace('/', r"\/"))
    }
}

/// In Go, Perl classes are ASCII, classes do not nest, and a brace that starts no count is a literal.
fn translate(text: &str) -> String {
    let mut translated = String::with_capacity(text.len());
    let mut rest = text;
    let mut in_class = false;
    while let Some(char) = rest.chars().next() {
        rest = &rest[char.len_utf8()..];
        match char {
            '\\' => rest = translate_escape(rest, &mut translated),
            '[' if !in_class => {
                in_class = true;
                let opening = ["^]", "^", "]", ""].iter().find(|start| rest.starts_with(**start));
                let (opening, after) = rest.split_at(opening.map_or(0, |opening| opening.len()));
                translated.extend(["[", opening]);
                rest = after;
            }
            '[' if rest.starts_with(':') && rest.contains(":]") => {
                let (name, after) = rest.split_once(":]").unwrap_or_default();
                translated.extend(["[", name, ":]"]);
                rest = after;
            }
            '[' | '&' | '~' if in_class => translated.extend(['\\', char]),
            '{' if !in_class && !starts_count(rest) => translated.push_str(r"\{"),
            _ => {
                in_class &= char != ']';
                translated.push(char);
            }
        }
    }
    translated
}

fn translate_escape<'a>(rest: &'a str, translated: &mut String) -> &'a str {
    let mut chars = rest.chars();
    let escaped = chars.next();
    let after = chars.as_str();
    match escaped {
        Some('d') => translated.push_str("[0-9]"),
        Some('D') => translated.push_str("[^0-9]"),
        Some('w') => translated.push_str("[0-9A-Za-z_]"),
        Some('W') => translated.push_str("[^0-9A-Za-z_]"),
        Some('s') => translated.push_str(r"[\t\n\f\r ]"),
        Some('S') => translated.push_str(r"[^\t\n\f\r ]"),
        Some('b') => translated.push_str(r"(?-u:\b)"),
        Some(char @ ('<' | '>')) => translated.push(char),
        Some('Q') => {
            let (literal, after) = after.split_once(r"\E").unwrap_or((after, ""));
            translated.push_str(&regex::escape(literal));
            return after;
        }
        Some('p' | 'P' | 'x') if after.starts_with('{') => {
            let (escape, after) = rest.split_at(rest.find('}').unwrap_or(rest.len()));
            translated.extend([r"\", escape]);
            return after;
        }
        other => translated.extend(std::iter::once('\\').chain(other)),
    }
    after
}

fn starts_count(rest: &str) -> bool {
    let after = rest.trim_start_matches(|char: char| char.is_ascii_digit() || char == ',');
    rest.starts_with(|first: char| first.is_ascii_digit()) && after.starts_with('}')
}

/// Words the common mistakes as Go does.
fn describe(error: &regex::Error, text: &str) -> String {
    let message = error.to_string();
    let reason = message.rsplit("error: ").next().unwrap_or_default();
    match reason {
        "unclosed group" => format!("missing closing ): `{text}`"),
        "unopened group" => format!("unexpected ): `{text}`"),
        "unclosed character class" => {
            format!("missing closing ]: `{}`", &text[text.rfind('[').unwrap_or(0)..])
        }
        "repetition operator missing expression" => {
            let operator = text.chars().find(|char| "*+?".contains(*char)).unwrap_or('{');
            format!("missing argument to repetition operator: `{operator}`")
        }
        _ => format!("{reason}: `{text}`"),
    }
}
