//! Conditions on labels, and Go's regular expressions in the syntax of the crate `regex`.

use std::fmt;

use regex::{Regex, RegexBuilder};

use crate::labels::{label_name, quoted};

/// The most memory of one compiled regular expression.
const REGEX_BYTES_MAX: usize = 2 << 20;

/// A condition on the value of a label. A missing label has the empty value.
#[derive(Clone, Debug)]
pub struct Matcher {
    /// The name of the label.
    pub name: String,
    /// What the value is tested for.
    pub test: Test,
    /// Whether the test must fail.
    pub is_negated: bool,
    /// The string that the query has.
    pub(crate) written: String,
    pub(crate) is_regex: bool,
}

/// What a value is tested for.
#[derive(Clone, Debug)]
pub enum Test {
    /// It is one of these, which are sorted. An index can answer this; `=~"a|b"` becomes it too.
    OneOf(Vec<String>),
    /// It matches this expression, which is anchored.
    Matches(Regex),
}

impl Matcher {
    /// Makes the matcher `name="value"`.
    pub fn equal(name: &str, value: &str) -> Self {
        Self {
            name: name.to_owned(),
            test: Test::OneOf(vec![value.to_owned()]),
            is_negated: false,
            written: value.to_owned(),
            is_regex: false,
        }
    }

    /// Makes the matcher `name=~"pattern"`, or says what is wrong with the pattern.
    pub fn regex(name: &str, pattern: &str) -> Result<Self, String> {
        let test = match alternatives(pattern) {
            Some(values) => Test::OneOf(values),
            None => Test::Matches(anchored(pattern)?),
        };
        Ok(Self { test, is_regex: true, ..Self::equal(name, pattern) })
    }

    /// Returns whether a value passes.
    pub fn matches(&self, value: &str) -> bool {
        let passes = match &self.test {
            Test::OneOf(values) => values.binary_search_by(|one| one.as_str().cmp(value)).is_ok(),
            Test::Matches(regex) => regex.is_match(value),
        };
        passes != self.is_negated
    }

    /// Returns the value if the operator is `=`.
    pub fn equal_to(&self) -> Option<&str> {
        (!self.is_regex && !self.is_negated).then_some(&self.written)
    }
}

impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = match (self.is_regex, self.is_negated) {
            (false, false) => "=",
            (false, true) => "!=",
            (true, false) => "=~",
            (true, true) => "!~",
        };
        write!(f, "{}{operator}{}", label_name(&self.name), quoted(&self.written))
    }
}

/// Returns the sorted texts of a pattern such as `a|b\.c` or `(a|b)`, which is how dashboards write lists.
fn alternatives(pattern: &str) -> Option<Vec<String>> {
    let inner = pattern.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let mut letters = inner.unwrap_or(pattern).chars();
    let mut values = vec![String::new()];
    while let Some(letter) = letters.next() {
        match letter {
            '|' => values.push(String::new()),
            '\\' => values.last_mut()?.push(letters.next().filter(char::is_ascii_punctuation)?),
            _ if ".+*?()[]{}^$".contains(letter) => return None,
            _ => values.last_mut()?.push(letter),
        }
    }
    values.sort();
    values.dedup();
    Some(values)
}

/// Compiles a pattern that must match a whole value. A dot matches line breaks too.
pub(crate) fn anchored(pattern: &str) -> Result<Regex, String> {
    /// Each Unicode class takes kilobytes before the size is checked.
    const CLASSES_MAX: usize = 100;
    if pattern.matches(r"\p").chain(pattern.matches(r"\P")).count() > CLASSES_MAX {
        return Err("error parsing regexp: expression too large".to_owned());
    }
    let translated = translated(pattern);
    let compile = |text: &str| {
        RegexBuilder::new(text).size_limit(REGEX_BYTES_MAX).build().map_err(|error| {
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("error parsing regexp: {reason}: `{pattern}`")
        })
    };
    // Otherwise the parentheses of the anchors would complete a pattern such as `a)(b`.
    if translated.contains(')') {
        compile(&translated)?;
    }
    compile(&format!("^(?s:{translated})$"))
}

/// Rewrites what Go reads differently: ASCII classes, quoted text, and signs that are plain there.
fn translated(pattern: &str) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    // Where the members of the open class begin in `out`.
    let mut class: Option<usize> = None;
    while let Some(letter) = rest.chars().next() {
        rest = &rest[letter.len_utf8()..];
        match (letter, class) {
            ('\\', _) => rest = escape(rest, &mut out),
            ('[', None) => {
                let after = rest.strip_prefix('^');
                out += if after.is_some() { "[^" } else { "[" };
                (rest, class) = (after.unwrap_or(rest), Some(out.len()));
            }
            ('[', Some(_)) if rest.starts_with(':') && rest.contains(":]") => {
                let (name, after) = rest.split_once(":]").unwrap_or_default();
                out.extend(["[", name, ":]"]);
                rest = after;
            }
            (']', Some(first)) if first < out.len() => {
                out.push(']');
                class = None;
            }
            ('[' | ']' | '&' | '~', Some(_)) => out.extend(['\\', letter]),
            ('{', None) if !is_repetition(rest) => out += "\\{",
            _ => out.push(letter),
        }
    }
    out
}

/// Rewrites what follows a backslash, and returns the rest.
fn escape<'a>(text: &'a str, out: &mut String) -> &'a str {
    let mut letters = text.chars();
    let (letter, rest) = (letters.next(), letters.as_str());
    match letter {
        Some('d') => *out += "[0-9]",
        Some('D') => *out += "[^0-9]",
        Some('w') => *out += "[0-9A-Za-z_]",
        Some('W') => *out += "[^0-9A-Za-z_]",
        Some('s') => *out += "[\\t\\n\\f\\r ]",
        Some('S') => *out += "[^\\t\\n\\f\\r ]",
        Some(letter @ ('b' | 'B')) => *out += &format!("(?-u:\\{letter})"),
        Some(letter @ ('<' | '>')) => out.push(letter),
        Some('Q') => {
            let (plain, after) = rest.split_once("\\E").unwrap_or((rest, ""));
            *out += &regex::escape(plain);
            return after;
        }
        Some(letter @ ('p' | 'P' | 'x')) if rest.starts_with('{') => {
            let end = rest.find('}').map_or(rest.len(), |at| at + 1);
            *out += &format!("\\{letter}{}", &rest[..end]);
            return &rest[end..];
        }
        other => out.extend(['\\'].into_iter().chain(other)),
    }
    rest
}

/// Returns whether the text after `{` is `n}`, `n,}` or `n,m}`.
fn is_repetition(text: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let rest = text.trim_start_matches(is_digit);
    let end = rest.strip_prefix(',').unwrap_or(rest).trim_start_matches(is_digit);
    rest.len() < text.len() && end.starts_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_in_go() {
        let cases = [
            ("a.b", "a\nb", true),
            ("a|b.", "ab", false),
            (r"\d+", "٣", false),
            (r"[\w-]+", "a-1", true),
            ("/users/{id}.*", "/users/{id}/x", true),
            ("a{2}", "aa", true),
            (r"\Qa.b\E.", "a.bc", true),
            (r"\<a\>.", "<a>b", true),
            ("[[a]+", "[a", true),
            ("[]a]+", "]a", true),
            ("[[:alpha:]]+", "ab", true),
            (r"\p{Greek}", "α", true),
            (r"(10\.0\.0\.1:80|)", "", true),
            ("(a)|(b)", "b", true),
        ];
        for (pattern, value, expected) in cases {
            assert_eq!(Matcher::regex("x", pattern).unwrap().matches(value), expected, "{pattern}");
        }
        assert!(Matcher::regex("x", "a)(b").is_err());
    }

    #[test]
    fn a_list_of_values_needs_no_regular_expression() {
        assert_eq!(alternatives(r"(b\.1|a)"), Some(vec!["a".to_owned(), "b.1".to_owned()]));
        assert_eq!(alternatives("a.|b"), None);
    }
}
