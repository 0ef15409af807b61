//! The types of full-text search, `tsvector` and `tsquery`: their strings and their binary forms.
//!
//! The crate `geography` splits documents into words, and matches and ranks them.

mod query;
mod vector;

use std::sync::LazyLock;

use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use regex::Regex;

use crate::error::{Error, Result};

pub use query::{Join, Node, OPERATORS, Query, Term, check_node_count};
pub use vector::{Occurrence, POSITION_MAX, Vector};

/// The most bytes of a lexeme, as in PostgreSQL.
pub const LEXEME_BYTES_MAX: usize = 2_046;
/// The letters of the weights 0 to 3.
const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];

/// Returns the weight that a letter stands for.
pub fn weight_of(letter: char) -> Option<u8> {
    WEIGHTS.iter().position(|own| own.eq_ignore_ascii_case(&letter)).map(|at| at as u8)
}

/// Returns whether a character is a space, unless it is one that forbids a break.
pub fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// Returns whether a character is a letter or a digit of any script.
pub fn begins_word(c: char) -> bool {
    static DIGITS: Class = LazyLock::new(|| Regex::new(r"\p{Nd}"));
    c.is_alphabetic() || c.is_ascii_digit() || is_beyond_ascii_in(&DIGITS, c)
}

/// Returns whether a character is one of those, or a combining mark.
pub fn continues_word(c: char) -> bool {
    static MARKS: Class = LazyLock::new(|| Regex::new(r"\p{M}"));
    begins_word(c) || is_beyond_ascii_in(&MARKS, c)
}

type Class = LazyLock<std::result::Result<Regex, regex::Error>>;

fn is_beyond_ascii_in(class: &Class, c: char) -> bool {
    !c.is_ascii() && class.as_ref().is_ok_and(|own| own.is_match(c.encode_utf8(&mut [0; 4])))
}

fn check_lexeme(lexeme: &str) -> Result<()> {
    if lexeme.len() > LEXEME_BYTES_MAX {
        let message = format!("a lexeme is longer than {LEXEME_BYTES_MAX} bytes");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

fn quoted(lexeme: &str) -> String {
    format!("'{}'", lexeme.replace('\\', r"\\").replace('\'', "''"))
}

/// Takes a string of a binary form, which ends with a zero.
fn take_lexeme(rest: &mut &[u8]) -> Option<String> {
    let length = rest.iter().position(|byte| *byte == 0).filter(|length| *length > 0)?;
    String::from_utf8(rest.split_off(..=length)?[..length].to_vec()).ok()
}

fn take_bytes<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

/// Reads the string of either type.
struct Scanner<'a> {
    type_name: &'static str,
    text: &'a str,
    rest: &'a str,
}

impl Scanner<'_> {
    fn invalid(&self) -> Error {
        Error::syntax(format!("syntax error in {}: \"{}\"", self.type_name, self.text))
    }

    /// Passes over blanks, and returns whether anything is left.
    fn has_more(&mut self) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        !self.rest.is_empty()
    }

    fn next_if(&mut self, fits: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|next| fits(*next))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn take(&mut self, wanted: char) -> bool {
        self.next_if(|next| next == wanted).is_some()
    }

    fn weight(&mut self) -> Option<u8> {
        self.next_if(|next| weight_of(next).is_some()).and_then(weight_of)
    }

    fn number(&mut self) -> Result<u32> {
        let digits = std::iter::from_fn(|| self.next_if(|c| c.is_ascii_digit())?.to_digit(10));
        let number = digits.reduce(|all, digit| all.saturating_mul(10).saturating_add(digit));
        number.ok_or_else(|| self.invalid())
    }

    /// Reads a lexeme. One without quotes ends at a blank, a colon or one of `ends`.
    fn lexeme(&mut self, ends: &[char]) -> Result<String> {
        crate::token::check()?;
        let (mut is_open, mut lexeme) = (self.take('\''), String::new());
        while let Some(next) = self.next_if(|c| {
            is_open || !(is_space(c) || ends.contains(&c) || (c == ':' && !lexeme.is_empty()))
        }) {
            match next {
                '\\' => lexeme.push(self.next_if(|_| true).ok_or_else(|| self.invalid())?),
                '\'' if is_open && !self.take('\'') => {
                    is_open = false;
                    break;
                }
                other => lexeme.push(other),
            }
        }
        if is_open || lexeme.is_empty() { Err(self.invalid()) } else { Ok(lexeme) }
    }
}
