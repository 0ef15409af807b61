//! A position in the text, and the smallest parts of the language: signs, words, numbers, strings.
//!
//! There is no separate lexer, because a colon is part of a name in one place and a separator in another.

use crate::error::{Error, Result};
use crate::labels::quoted;
use crate::parse::durations::parse_duration;
use crate::syntax::Number;

/// Invariant: no space or comment is at the position.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) text: &'a str,
    pub(super) at: usize,
    /// The end of what was consumed last.
    pub(super) end: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let mut cursor = Self { text, at: 0, end: 0 };
        cursor.advance(0);
        cursor
    }

    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub(super) fn advance(&mut self, bytes: usize) {
        self.end = self.at + bytes;
        let mut rest = &self.text[self.end..];
        loop {
            rest = rest.trim_start_matches([' ', '\t', '\n', '\r']);
            if !rest.starts_with('#') {
                break;
            }
            rest = rest.trim_start_matches(|letter| letter != '\n' && letter != '\r');
        }
        self.at = self.text.len() - rest.len();
    }

    pub(super) fn sees(&self, sign: &str) -> bool {
        self.rest().starts_with(sign)
    }

    /// Consumes a sign, or a keyword in any case, if it is next.
    pub(super) fn eat(&mut self, token: &str) -> bool {
        let is_word = token.starts_with(|first: char| first.is_ascii_alphabetic());
        let is_next =
            if is_word { self.word().eq_ignore_ascii_case(token) } else { self.sees(token) };
        if is_next {
            self.advance(token.len());
        }
        is_next
    }

    /// Consumes a keyword and an opening parenthesis, if both are next.
    pub(super) fn eat_call(&mut self, name: &str) -> bool {
        let mut ahead = *self;
        let is_next = ahead.eat(name) && ahead.eat("(");
        if is_next {
            *self = ahead;
        }
        is_next
    }

    pub(super) fn expect(&mut self, sign: &str, place: &str) -> Result<()> {
        if self.eat(sign) {
            return Ok(());
        }
        Err(self.unexpected(&format!(" in {place}, expected \"{sign}\"")))
    }

    /// Returns the identifier that is next, with its colons; empty if there is none.
    pub(super) fn word(&self) -> &'a str {
        let rest = self.rest();
        if rest.starts_with(|first: char| first.is_ascii_digit()) {
            return "";
        }
        prefix(rest, |byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b':')
    }

    pub(super) fn error(&self, offset: usize, message: impl std::fmt::Display) -> Error {
        Error::parse(self.text, offset, message)
    }

    /// Says what is next, followed by the detail.
    pub(super) fn unexpected(&self, detail: &str) -> Error {
        let found = match (self.rest().chars().next(), self.word()) {
            (None, _) => "end of input".to_owned(),
            (Some('"' | '\'' | '`'), _) => "string".to_owned(),
            (Some('0'..='9'), _) => format!("number {}", quoted(self.digits())),
            (Some(letter), "" | ":") => quoted(letter.encode_utf8(&mut [0; 4])),
            (_, word) => format!("identifier {}", quoted(word)),
        };
        self.error(self.at, format!("unexpected {found}{detail}"))
    }

    /// Returns what is next and may belong to a number or a duration.
    fn digits(&self) -> &'a str {
        let rest = self.rest();
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'.';
        let first = prefix(rest, is_part);
        let has_exponent = first.ends_with(['e', 'E'])
            && !first.contains(['x', 'X'])
            && rest[first.len()..].starts_with(['+', '-']);
        if !has_exponent {
            return first;
        }
        &rest[..first.len() + 1 + prefix(&rest[first.len() + 1..], is_part).len()]
    }

    /// Consumes a number or a duration, if one is next.
    pub(super) fn number(&mut self) -> Result<Option<Number>> {
        for (word, value) in [("inf", f64::INFINITY), ("nan", f64::NAN)] {
            if self.eat(word) {
                return Ok(Some(Number { value, has_unit: false }));
            }
        }
        if !self.rest().starts_with(|first: char| first.is_ascii_digit() || first == '.') {
            return Ok(None);
        }
        let written = self.digits();
        let number = match (plain_number(written), parse_duration(written)) {
            (Some(value), _) => Number { value, has_unit: false },
            (None, Some(ms)) => Number { value: ms as f64 / 1e3, has_unit: true },
            (None, None) => {
                let message = format!("bad number or duration syntax: {}", quoted(written));
                return Err(self.error(self.at, message));
            }
        };
        self.advance(written.len());
        Ok(Some(number))
    }

    /// Consumes a number with an optional sign.
    pub(super) fn signed_number(&mut self, place: &str) -> Result<f64> {
        let sign = if !self.eat("+") && self.eat("-") { -1.0 } else { 1.0 };
        match self.number()? {
            Some(number) => Ok(sign * number.value),
            None => Err(self.unexpected(&format!(" in {place}, expected number"))),
        }
    }

    /// Consumes a string, if one is next. Escaped bytes that are not UTF-8 become U+FFFD.
    pub(super) fn string(&mut self) -> Result<Option<String>> {
        let Some((&quote @ (b'"' | b'\'' | b'`'), mut rest)) = self.rest().as_bytes().split_first()
        else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        loop {
            rest = match rest {
                [byte, after @ ..] if *byte == quote => {
                    self.advance(self.rest().len() - after.len());
                    return Ok(Some(String::from_utf8_lossy(&bytes).into_owned()));
                }
                [b'\\', after @ ..] if quote != b'`' => unescape(after, quote, &mut bytes)
                    .ok_or_else(|| self.error(self.at, "unknown escape sequence in string"))?,
                [byte, after @ ..] if *byte != b'\n' || quote == b'`' => {
                    bytes.push(*byte);
                    after
                }
                _ => return Err(self.error(self.at, "unterminated quoted string")),
            };
        }
    }
}

fn prefix(text: &str, is_part: impl Fn(u8) -> bool) -> &str {
    &text[..text.bytes().take_while(|byte| is_part(*byte)).count()]
}

/// Reads a number as Go does: decimal, hexadecimal or octal, with underscores between digits.
fn plain_number(written: &str) -> Option<f64> {
    if written.ends_with('_') || ["__", "._", "_."].iter().any(|pair| written.contains(pair)) {
        return None;
    }
    let digits = written.replace('_', "").to_ascii_lowercase();
    let integer = match digits.strip_prefix("0x") {
        Some(hexadecimal) => i64::from_str_radix(hexadecimal, 16).ok(),
        None => digits.strip_prefix('0').and_then(|octal| i64::from_str_radix(octal, 8).ok()),
    };
    let float = || digits.parse().ok().filter(|value: &f64| value.is_finite());
    integer.map(|integer| integer as f64).or_else(float)
}

/// Appends what the text after a backslash stands for, and returns the rest.
fn unescape<'a>(text: &'a [u8], quote: u8, out: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (letter, rest) = text.split_first()?;
    if let Some(at) = b"abfnrtv\\".iter().position(|known| known == letter) {
        out.push(b"\x07\x08\x0c\n\r\t\x0b\\"[at]);
        return Some(rest);
    }
    let ((digits, rest), radix) = match letter {
        b'x' => (rest.split_at_checked(2)?, 16),
        b'u' => (rest.split_at_checked(4)?, 16),
        b'U' => (rest.split_at_checked(8)?, 16),
        b'0'..=b'7' => (text.split_at_checked(3)?, 8),
        _ if *letter == quote => {
            out.push(quote);
            return Some(rest);
        }
        _ => return None,
    };
    let digit = |code: u32, digit: &u8| Some(code * radix + char::from(*digit).to_digit(radix)?);
    let code = digits.iter().try_fold(0, digit)?;
    match letter {
        b'u' | b'U' => out.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes()),
        _ => out.push(u8::try_from(code).ok()?),
    }
    Some(rest)
}
