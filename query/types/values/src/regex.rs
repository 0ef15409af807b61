//! PostgreSQL's regular expressions written as those of the library that matches them.
//!
//! | PostgreSQL                                      | here                                    |
//! |-------------------------------------------------|-----------------------------------------|
//! | `.` matches a newline, unless flag `n` is given | `(?s)`                                  |
//! | `\m`, `\M`, `\y`, `\Y`, `\Z`                    | `\b{start}`, `\b{end}`, `\b`, `\B`, `\z` |
//! | the first quantifier decides for all            | all are lazy where the first one is     |
//! | `[a&&b]`, `a{`, `***=a.b`                       | the letters themselves                  |
//! | back references, lookahead, lookbehind          | not translated: `Matcher` has them      |

mod matcher;
mod search;
mod tree;
mod widths;

use crate::error::{Error, Result};
use crate::long_texts::TextUse;

pub use matcher::{Groups, Matcher};

/// Before a pattern, it asks for PostgreSQL's meaning where the library has another: `\b` is a backspace, and
/// the longest alternative matches. The analyzer puts it before each pattern of a statement.
pub const STRICT: &str = "***!";

/// Before a pattern, also behind [`STRICT`], it asks for the rules of the library: the first alternative matches, and
/// `\b` is the edge of a word. Upgraded stored texts have it.
pub const FIRST_MATCH: &str = "***1";

/// Returns the expression that the library reads, its flags within.
///
/// # Errors
/// 22023 for an unknown flag, 0A000 for what the library does not match.
pub fn translated(pattern: &str, flags: &str) -> Result<String> {
    let (options, pattern) = Options::read(pattern, flags)?;
    let body = if options.is_literal {
        escaped(pattern)
    } else {
        Reader::new(pattern, &options).read()?
    };
    let dot = !options.dot_stops && pattern.contains('.') && !options.is_literal;
    let flags = [
        (options.ignores_case, 'i'),
        (dot, 's'),
        (options.has_lines, 'm'),
        (options.is_expanded, 'x'),
    ];
    let flags: String = flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag).collect();
    Ok(if flags.is_empty() { body } else { format!("(?{flags}){body}") })
}

#[derive(Default)]
struct Options {
    ignores_case: bool,
    /// Whether `.` does not match a newline.
    dot_stops: bool,
    /// Whether `^` and `$` match at each line.
    has_lines: bool,
    is_expanded: bool,
    is_literal: bool,
    is_strict: bool,
}

fn invalid(reason: &str) -> Error {
    Error::new("2201B", format!("invalid regular expression: {reason}"))
}

fn compiled(translated: &str) -> Result<regex::Regex> {
    regex::Regex::new(translated).map_err(|error| {
        invalid(error.to_string().rsplit("error: ").next().unwrap_or_default().trim())
    })
}

impl Options {
    /// Returns the options of the flags and of the start of a pattern, and the rest of the pattern.
    fn read<'a>(mut pattern: &'a str, flags: &str) -> Result<(Self, &'a str)> {
        TextUse::Pattern.check(pattern)?;
        let mut options = Self::default();
        while let Some(rest) =
            pattern.strip_prefix(STRICT).or_else(|| pattern.strip_prefix(FIRST_MATCH))
        {
            (options.is_strict, pattern) = (pattern.starts_with(STRICT), rest);
        }
        flags.chars().try_for_each(|flag| options.set(flag))?;
        pattern = pattern.trim_start_matches("***:");
        if let Some(literal) = pattern.strip_prefix("***=") {
            (pattern, options.is_literal) = (literal, true);
        }
        if !options.is_literal
            && let Some((letters, rest)) =
                pattern.strip_prefix("(?").and_then(|it| it.split_once(')'))
            && !letters.is_empty()
            && letters.bytes().all(|letter| letter.is_ascii_lowercase())
        {
            letters.chars().try_for_each(|flag| options.set(flag))?;
            pattern = rest;
        }
        Ok((options, pattern))
    }

    fn set(&mut self, flag: char) -> Result<()> {
        match flag {
            'i' => self.ignores_case = true,
            'c' => self.ignores_case = false,
            'n' | 'm' => (self.dot_stops, self.has_lines) = (true, true),
            'p' => (self.dot_stops, self.has_lines) = (true, false),
            'w' => (self.dot_stops, self.has_lines) = (false, true),
            's' => (self.dot_stops, self.has_lines) = (false, false),
            'x' => self.is_expanded = true,
            't' => self.is_expanded = false,
            'q' => self.is_literal = true,
            // Whether all matches are meant is up to who asks.
            'b' | 'e' | 'g' => {}
            other => {
                let message = format!("invalid regular expression option: \"{other}\"");
                return Err(Error::new("22023", message));
            }
        }
        Ok(())
    }
}

/// Puts backslashes before letters that mean more than themselves.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if "\\.+*?()|[]{}^$#&-~".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

struct Reader<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    made: String,
    /// Where a quantifier ends that takes as much as it can.
    greedy: Vec<usize>,
    /// Whether the first quantifier takes as little as it can.
    is_lazy: Option<bool>,
    is_strict: bool,
}

impl<'a> Reader<'a> {
    fn new(pattern: &'a str, options: &Options) -> Self {
        Self {
            rest: pattern.chars().peekable(),
            made: String::new(),
            greedy: Vec::new(),
            is_lazy: None,
            is_strict: options.is_strict,
        }
    }

    fn read(mut self) -> Result<String> {
        self.longest_first();
        while let Some(c) = self.rest.next() {
            match c {
                '\\' => self.escape()?,
                '[' => self.class(),
                '(' => {
                    self.group()?;
                    self.longest_first();
                }
                '*' | '+' | '?' => {
                    self.made.push(c);
                    self.quantified();
                }
                '{' if self.rest.peek().is_some_and(char::is_ascii_digit) => {
                    self.made.push(c);
                    while let Some(c) = self.rest.next_if(|c| *c != '}') {
                        self.made.push(c);
                    }
                    self.made.extend(self.rest.next());
                    self.quantified();
                }
                '{' => self.made.push_str("\\{"),
                other => self.made.push(other),
            }
        }
        // A match that reaches the end has one length, so each quantifier keeps its own preference.
        let reaches_end = self.made.ends_with('$') && !self.made.ends_with("\\$");
        let are_all_lazy = self.is_lazy == Some(true) && !reaches_end;
        for end in self.greedy.iter().rev() {
            // `{1,1}?` is PostgreSQL's way to make a group lazy.
            if are_all_lazy || self.made[*end..].starts_with("){1,1}?") {
                self.made.insert(*end, '?');
            }
        }
        Ok(self.made)
    }

    /// Sorts alternatives that are plain words, if such come next. The library takes the first that matches, and
    /// PostgreSQL the longest.
    fn longest_first(&mut self) {
        if self.made.ends_with("(?") {
            let Some(colon) = self.rest.next_if_eq(&':') else { return };
            self.made.push(colon);
        }
        if let Some(words) = self.words_ahead().filter(|_| self.is_lazy != Some(true)) {
            self.rest.by_ref().take(words.chars().count()).for_each(drop);
            let mut words: Vec<&str> = words.split('|').collect();
            words.sort_by_key(|word| std::cmp::Reverse(word.chars().count()));
            self.made.push_str(&words.join("|"));
        }
    }

    /// Returns the rest of a group or of the pattern, if it has only plain words as alternatives.
    fn words_ahead(&self) -> Option<String> {
        let mut ahead = self.rest.clone();
        let words: String =
            std::iter::from_fn(|| ahead.next_if(|c| c.is_alphanumeric() || "|._-/% ".contains(*c)))
                .collect();
        matches!(ahead.peek(), None | Some(')')).then_some(words)
    }

    /// Notes a quantifier that was just written.
    fn quantified(&mut self) {
        let is_lazy = self.rest.next_if_eq(&'?').is_some();
        self.is_lazy.get_or_insert(is_lazy);
        if is_lazy {
            self.made.push('?');
        } else {
            self.greedy.push(self.made.len());
        }
    }

    fn group(&mut self) -> Result<()> {
        self.made.push('(');
        if self.rest.next_if_eq(&'?').is_none() {
            return Ok(());
        }
        match self.rest.peek() {
            Some('=' | '!' | '<') => {
                Err(Error::unsupported("lookahead and lookbehind in regular expressions"))
            }
            _ => {
                self.made.push('?');
                Ok(())
            }
        }
    }

    fn escape(&mut self) -> Result<()> {
        let Some(letter) = self.rest.next() else {
            return Err(invalid("invalid escape \\ sequence"));
        };
        match letter {
            'b' if self.is_strict => self.made.push_str("\\x08"),
            'B' if self.is_strict => self.made.push_str("\\\\"),
            'x' | 'u' | 'U' if self.rest.peek() != Some(&'{') => {
                let width = match letter {
                    'u' => 4,
                    'U' => 8,
                    _ if self.is_strict => usize::MAX,
                    _ => 2,
                };
                let digits: String =
                    std::iter::from_fn(|| self.rest.next_if(char::is_ascii_hexdigit))
                        .take(width)
                        .collect();
                self.made.push_str(&format!("\\x{{{digits}}}"));
            }
            'm' => self.made.push_str("\\b{start}"),
            'M' => self.made.push_str("\\b{end}"),
            'y' => self.made.push_str("\\b"),
            'Y' => self.made.push_str("\\B"),
            'Z' => self.made.push_str("\\z"),
            'e' => self.made.push_str("\\x1b"),
            '1'..='9' => return Err(Error::unsupported("back references in regular expressions")),
            // Not PostgreSQL's, but the library's: `\p{L}` is a class of Unicode, `\x{61}` a code.
            'p' | 'P' | 'x' if self.rest.peek() == Some(&'{') => {
                self.made.extend(['\\', letter]);
                while let Some(c) = self.rest.next_if(|c| *c != '}') {
                    self.made.push(c);
                }
                self.made.extend(self.rest.next());
            }
            // Behind a backslash these mean the ends of words to the library.
            '<' | '>' => self.made.push(letter),
            letter if letter.is_alphanumeric() || letter.is_ascii_punctuation() => {
                self.made.push('\\');
                self.made.push(letter);
            }
            other => self.made.push(other),
        }
        Ok(())
    }

    /// Copies what stands in brackets, where some letters mean more to the library.
    fn class(&mut self) {
        self.made.push('[');
        if self.rest.next_if_eq(&'^').is_some() {
            self.made.push('^');
        }
        if self.rest.next_if_eq(&']').is_some() {
            self.made.push_str("\\]");
        }
        while let Some(c) = self.rest.next() {
            match (c, self.rest.peek()) {
                (']', _) => {
                    self.made.push(']');
                    return;
                }
                ('\\', Some('<' | '>')) => self.made.extend(self.rest.next()),
                ('\\', _) => {
                    self.made.push('\\');
                    self.made.extend(self.rest.next());
                }
                ('[', Some(':')) => {
                    self.made.push('[');
                    while let Some(c) = self.rest.next_if(|c| *c != ']') {
                        self.made.push(c);
                    }
                    self.made.extend(self.rest.next());
                }
                ('[' | '&' | '~', _) | ('-', Some('-')) => {
                    self.made.push('\\');
                    self.made.push(c);
                }
                _ => self.made.push(c),
            }
        }
    }
}

/// Returns the regular expression that a pattern of SIMILAR TO means (SQL:2016, 8.6): `%` and `_` as in LIKE,
/// `| * + ? { } ( ) [ ]` as in regular expressions, everything else itself.
#[must_use]
pub fn of_similar(pattern: &str, escape: Option<char>) -> String {
    format!("(?s)^(?:{})$", similar_body(pattern, escape))
}

fn similar_body(pattern: &str, escape: Option<char>) -> String {
    let mut regex = String::new();
    let mut rest = pattern.chars();
    let mut in_class = false;
    while let Some(c) = rest.next() {
        match c {
            c if Some(c) == escape => {
                regex.extend(rest.next().map(|literal| escaped(&literal.to_string())));
            }
            ']' => {
                in_class = false;
                regex.push(c);
            }
            c @ ('[' | '&' | '~') if in_class => {
                regex.push('\\');
                regex.push(c);
            }
            c if in_class => regex.push(c),
            '[' => {
                in_class = true;
                regex.push(c);
            }
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => regex.push_str("(?:"),
            '|' | '*' | '+' | '?' | '{' | '}' | ')' => regex.push(c),
            c => regex.push_str(&escaped(&c.to_string())),
        }
    }

    regex
}

/// Returns the regular expression whose first group is the part of a SIMILAR pattern between its two separators.
///
/// # Errors
/// 22025 for an escape of several characters, 2200C for more separators.
pub fn of_similar_part(pattern: &str, escape: &str) -> Result<String> {
    of_like("", escape)?;
    let (escape, mut rest) = (escape.chars().next(), pattern.chars());
    let (mut parts, mut part) = (Vec::new(), String::new());
    while let Some(c) = rest.next() {
        match (Some(c) == escape).then(|| rest.next()).flatten() {
            Some('"') => parts.push(std::mem::take(&mut part)),
            next => part.extend(std::iter::once(c).chain(next)),
        }
    }
    parts.push(part);
    let (before, wanted, after) = match parts.as_slice() {
        [all] => ("", all, ""),
        [before, wanted] => (before.as_str(), wanted, ""),
        [before, wanted, after] => (before.as_str(), wanted, after.as_str()),
        _ => {
            return Err(Error::new(
                "2200C",
                "SQL regular expression may not contain more than two escape-double-quote separators",
            ));
        }
    };
    let [before, wanted, after] =
        [before, wanted.as_str(), after].map(|part| similar_body(part, escape));
    // The flag U makes the first part as short as it can be.
    Ok(format!("^(?U:{before})({wanted})(?:{after})$"))
}

/// Returns a pattern of LIKE, which has another escape than a backslash, or none, with backslashes.
///
/// # Errors
/// 22025 for an escape of several letters, or one that nothing follows.
pub fn of_like(pattern: &str, escape: &str) -> Result<String> {
    let mut letters = escape.chars();
    let escape = letters.next();
    if letters.next().is_some() {
        let hint = "the escape string must be empty or one character";
        return Err(Error::new("22025", "invalid escape string").hint(hint));
    }
    let (mut written, mut rest) = (String::new(), pattern.chars());
    while let Some(c) = rest.next() {
        match c {
            c if Some(c) == escape => {
                let literal = rest.next().ok_or_else(|| {
                    Error::new("22025", "LIKE pattern must not end with escape character")
                })?;
                written.push('\\');
                written.push(literal);
            }
            '\\' => written.push_str("\\\\"),
            c => written.push(c),
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_mean_what_they_mean_in_postgresql() {
        let cases = [
            ("a.c", "", "(?s)a.c"),
            ("a.c", "n", "(?m)a.c"),
            ("abc", "gi", "(?i)abc"),
            ("(?i)a+", "", "(?i)a+"),
            (r"\mfoo\M\y", "", r"\b{start}foo\b{end}\b"),
            ("Y*?([0-9]{1,3})", "", "Y*?([0-9]{1,3}?)"),
            ("Y*([0-9]{1,3}?)", "", "Y*([0-9]{1,3}?)"),
            ("(a*?)(b*){1,1}?(c*)$", "", "(a*?)(b*?){1,1}?(c*)$"),
            ("[a&&b[]", "", r"[a\&\&b\[]"),
            ("[^]a[:digit:]]{", "", r"[^\]a[:digit:]]\{"),
            ("***=a.b", "", r"a\.b"),
            ("a.b", "q", r"a\.b"),
        ];
        for (pattern, flags, expected) in cases {
            assert_eq!(translated(pattern, flags).unwrap(), expected, "{pattern}");
        }
        for (pattern, flags, sqlstate) in [
            (r"(a)\1", "", "0A000"),
            ("a(?=b)", "", "0A000"),
            ("a\\", "", "2201B"),
            ("a", "z", "22023"),
        ] {
            assert_eq!(translated(pattern, flags).unwrap_err().sqlstate, sqlstate, "{pattern}");
        }
    }

    #[test]
    fn patterns_of_like_get_backslashes() {
        assert_eq!(of_like("a/%/_b\\", "/").unwrap(), "a\\%\\_b\\\\");
        assert_eq!(of_like("a\\%", "").unwrap(), "a\\\\%");
        assert!(of_like("a/", "/").is_err() && of_like("a", "//").is_err());
    }
}
