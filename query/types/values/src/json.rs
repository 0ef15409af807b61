//! JSON documents: read, and written as PostgreSQL writes `json` and `jsonb`.
//!
//! `jsonb` sorts keys by length, then by bytes, keeps the last of equal keys, and writes numbers as `numeric` does. So two
//! documents are equal where their texts as `jsonb` are.

mod members;
mod order;

use std::borrow::Cow;

use crate::error::{Error, Result};
use crate::patterns::datetime_parse::DateTimeParts;

pub use members::{for_each_key, text_contains};
pub use order::{has_trailing_zeros, order_key};

/// The most bytes of JSON that a function makes of one row.
pub const BYTES_MAX: usize = 16 << 20;
/// The most values of a document that is read: as many as [`BYTES_MAX`] can hold.
const VALUES_MAX: usize = BYTES_MAX / 2;
/// How often a reader looks whether its statement has to stop.
const VALUES_BETWEEN_CHECKS: usize = 1_024;
/// How deep a document may be nested.
const DEPTH_MAX: usize = 500;
/// The most digits that an exponent of a number may stand for.
const ZEROS_MAX: i64 = 16_383;

/// A value of a document.
#[derive(Clone, Debug, PartialEq)]
pub enum Json<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number as it is written.
    Number(Cow<'a, str>),
    /// A text without its escapes.
    Text(Cow<'a, str>),
    /// What `.datetime()` of a path gives. It is written as a string.
    DateTime(DateTimeParts),
    /// The elements of an array.
    Array(Vec<Part<'a>>),
    /// The fields of an object, in their order.
    Object(Vec<(Cow<'a, str>, Part<'a>)>),
}

/// A value and its text in the document; empty where the value was made.
#[derive(Clone, Debug, PartialEq)]
pub struct Part<'a> {
    /// The value.
    pub value: Json<'a>,
    /// Where it was read.
    pub text: &'a str,
}

impl<'a> From<Json<'a>> for Part<'a> {
    fn from(value: Json<'a>) -> Self {
        Self { value, text: "" }
    }
}

/// What stands between the parts of arrays and objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// `{"a":1,"b":2}`
    Compact,
    /// `{"a": 1, "b": 2}`
    Spaced,
}

/// Returns the error of a document beyond [`BYTES_MAX`].
pub fn too_large() -> Error {
    Error::new("54000", format!("JSON of more than {} MiB is too large", BYTES_MAX >> 20))
}

/// Reads a document.
///
/// # Errors
/// 22P02 for what is no JSON, 54001 for what is nested too deeply.
pub fn parse(text: &str) -> Result<Part<'_>> {
    let mut reader = Reader { text, at: 0, values: 0 };
    let part = reader.value(0)?;
    reader.end().map(|()| part)
}

/// Returns the text of a field if the document is an object, or of an element if it is an array.
/// It checks the whole document, but builds no tree.
///
/// # Errors
/// As [`parse`].
pub fn member<'a>(
    text: &'a str,
    key: Option<&str>,
    number: Option<i64>,
) -> Result<Option<&'a str>> {
    let mut reader = Reader { text, at: 0, values: 0 };
    let (mut found, mut elements) = (None, Vec::new());
    match (reader.begin_value(0)?, number) {
        (Some(b'{'), _) => reader.object(|reader, name| {
            let value = reader.skip(1)?;
            found = if key == Some(&name) { Some(value) } else { found };
            Ok(())
        })?,
        (Some(b'['), Some(number)) => {
            reader.array(|reader| reader.skip(1).map(|element| elements.push(element)))?;
            found = place(number, elements.len()).map(|at| elements[at]);
        }
        _ => reader.skip(0).map(|_| ())?,
    }
    reader.end().map(|()| found)
}

/// Returns the text of a document as `jsonb`.
///
/// # Errors
/// As [`parse`], and 22003 for a number that is no `numeric`.
pub fn canonical(text: &str) -> Result<String> {
    let mut out = String::with_capacity(text.len() + text.len() / 4);
    put(&sorted(parse(text)?.value)?, Style::Spaced, &mut out);
    Ok(out)
}

/// Writes a value.
#[must_use]
pub fn written(value: &Json<'_>, style: Style) -> String {
    let mut text = String::new();
    put(value, style, &mut text);
    text
}

/// Brings a value into the form of `jsonb`.
///
/// # Errors
/// 22003 for a number that is no `numeric`, 54000 if the numbers take too many bytes without their exponents.
pub fn sorted(value: Json<'_>) -> Result<Json<'_>> {
    sort(value, &mut 0)
}

fn sort<'a>(value: Json<'a>, digits: &mut usize) -> Result<Json<'a>> {
    Ok(match value {
        Json::Number(number) => {
            let is_plain = !number.starts_with("-0")
                && number.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'));
            let number = if is_plain { number } else { numeric(&number)?.into() };
            *digits += number.len();
            if *digits > BYTES_MAX {
                return Err(too_large());
            }
            Json::Number(number)
        }
        Json::Array(elements) => {
            let elements = elements.into_iter().map(|part| Ok(sort(part.value, digits)?.into()));
            Json::Array(elements.collect::<Result<_>>()?)
        }
        Json::Object(fields) => {
            let mut kept: Vec<(Cow<'_, str>, Part<'_>)> = Vec::with_capacity(fields.len());
            let by_key = |a: &str, b: &str| (a.len(), a).cmp(&(b.len(), b));
            let mut fields = fields;
            fields.sort_by(|(a, _), (b, _)| by_key(a, b));
            for (key, part) in fields {
                let part = sort(part.value, digits)?.into();
                match kept.last_mut() {
                    Some((last, kept)) if *last == key => *kept = part,
                    _ => kept.push((key, part)),
                }
            }
            Json::Object(kept)
        }
        other => other,
    })
}

impl<'a> Json<'a> {
    /// Returns the name that `json_typeof` gives its type.
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::DateTime(time) => time.type_name(),
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// Returns a field of an object; of equal keys the last counts.
    #[must_use]
    pub fn field(&self, key: &str) -> Option<&Part<'a>> {
        let Self::Object(fields) = self else { return None };
        fields.iter().rev().find(|(name, _)| name == key).map(|(_, part)| part)
    }

    /// Returns an element of an array, counted from its end where the number is negative.
    #[must_use]
    pub fn element(&self, number: i64) -> Option<&Part<'a>> {
        let Self::Array(elements) = self else { return None };
        elements.get(place(number, elements.len())?)
    }
}

/// Returns the place of an element that may be counted from the end; `None` where there is none.
#[must_use]
pub fn place(number: i64, len: usize) -> Option<usize> {
    let at = if number < 0 { number.checked_add_unsigned(len as u64)? } else { number };
    usize::try_from(at).ok().filter(|at| *at < len)
}

/// Returns whether a document holds another one, as `@>` defines it: an array holds a plain value that is one of its
/// elements, but only where the two stand alone.
#[must_use]
pub fn contains(whole: &Json<'_>, part: &Json<'_>) -> bool {
    match (whole, part) {
        (Json::Array(elements), part) if !matches!(part, Json::Array(_) | Json::Object(_)) => {
            elements.iter().any(|element| is_same(&element.value, part))
        }
        _ => holds(whole, part),
    }
}

fn holds(whole: &Json<'_>, part: &Json<'_>) -> bool {
    match (whole, part) {
        (Json::Object(_), Json::Object(fields)) => fields.iter().all(|(key, wanted)| {
            whole.field(key).is_some_and(|found| holds(&found.value, &wanted.value))
        }),
        (Json::Array(whole), Json::Array(part)) => {
            part.iter().all(|wanted| whole.iter().any(|found| holds(&found.value, &wanted.value)))
        }
        (whole, part) => is_same(whole, part),
    }
}

fn is_same(one: &Json<'_>, other: &Json<'_>) -> bool {
    match (one, other) {
        // Numbers are the same where their values are: 1, 1.0 and 10e-1.
        (Json::Number(one), Json::Number(other)) => {
            let are_plain = one.bytes().chain(other.bytes()).all(|byte| byte.is_ascii_digit());
            if are_plain { one == other } else { digits(one) == digits(other) }
        }
        (Json::Array(_) | Json::Object(_), _) => false,
        _ => one == other,
    }
}

/// Returns the sign and digits of a number without zeros at its ends, and how many stand before the point.
fn digits(number: &str) -> (bool, String, i64) {
    let (is_negative, number) =
        number.strip_prefix('-').map_or((false, number), |rest| (true, rest));
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, behind) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{behind}");
    let kept = all.trim_start_matches('0');
    let zeros = (all.len() - kept.len()) as i64;
    let point = (whole.len() as i64 - zeros).saturating_add(exponent.parse().unwrap_or(i64::MAX));
    match kept.trim_end_matches('0') {
        "" => (false, String::new(), 0),
        kept => (is_negative, kept.to_owned(), point),
    }
}

/// Writes a number as `numeric` does: without an exponent, with the digits behind the point that it has.
fn numeric(number: &str) -> Result<String> {
    let out_of_range = || Error::new("22003", "value overflows numeric format");
    let (sign, unsigned) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent: i64 = exponent.parse().map_err(|_| out_of_range())?;
    if exponent.saturating_abs() > ZEROS_MAX {
        return Err(out_of_range());
    }
    let (whole, behind) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{behind}");
    let point = whole.len() as i64 + exponent;
    let scale = (behind.len() as i64 - exponent).max(0) as usize;
    let (whole, behind) = match usize::try_from(point) {
        Ok(point) if point >= all.len() => {
            (format!("{all}{}", "0".repeat(point - all.len())), String::new())
        }
        Ok(point) => (all[..point].to_owned(), all[point..].to_owned()),
        Err(_) => (String::new(), format!("{}{all}", "0".repeat(point.unsigned_abs() as usize))),
    };
    let whole = whole.trim_start_matches('0');
    let whole = if whole.is_empty() { "0" } else { whole };
    let is_zero = whole == "0" && behind.bytes().all(|digit| digit == b'0');
    let sign = if is_zero { "" } else { sign };
    Ok(if scale == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{behind}") })
}

fn put(value: &Json<'_>, style: Style, out: &mut String) {
    let (comma, colon) = match style {
        Style::Compact => (",", ":"),
        Style::Spaced => (", ", ": "),
    };
    match value {
        Json::Null => out.push_str("null"),
        Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Json::Number(number) => out.push_str(number),
        Json::Text(text) => put_text(text, out),
        Json::DateTime(time) => put_text(&time.to_string(), out),
        Json::Array(elements) => {
            out.push('[');
            for (at, element) in elements.iter().enumerate() {
                out.push_str(if at > 0 { comma } else { "" });
                put(&element.value, style, out);
            }
            out.push(']');
        }
        Json::Object(fields) => {
            out.push('{');
            for (at, (key, part)) in fields.iter().enumerate() {
                out.push_str(if at > 0 { comma } else { "" });
                put_text(key, out);
                out.push_str(colon);
                put(&part.value, style, out);
            }
            out.push('}');
        }
    }
}

/// Writes a text in quotes.
pub fn put_text(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            c if c < ' ' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Writes a document over several lines, four blanks a level, as `jsonb_pretty` does.
///
/// # Errors
/// 54000 beyond [`BYTES_MAX`].
pub fn pretty(value: &Json<'_>) -> Result<String> {
    let mut text = String::new();
    put_pretty(value, 0, &mut text).map(|()| text)
}

fn put_pretty(value: &Json<'_>, depth: usize, out: &mut String) -> Result<()> {
    let line = |depth: usize, out: &mut String| {
        out.push('\n');
        out.push_str(&"    ".repeat(depth));
    };
    match value {
        Json::Array(elements) => {
            out.push('[');
            for (at, element) in elements.iter().enumerate() {
                out.push_str(if at > 0 { "," } else { "" });
                line(depth + 1, out);
                put_pretty(&element.value, depth + 1, out)?;
            }
            line(depth, out);
            out.push(']');
        }
        Json::Object(fields) => {
            out.push('{');
            for (at, (key, part)) in fields.iter().enumerate() {
                out.push_str(if at > 0 { "," } else { "" });
                line(depth + 1, out);
                put_text(key, out);
                out.push_str(": ");
                put_pretty(&part.value, depth + 1, out)?;
            }
            line(depth, out);
            out.push('}');
        }
        other => put(other, Style::Spaced, out),
    }
    if out.len() > BYTES_MAX { Err(too_large()) } else { Ok(()) }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    values: usize,
}

impl<'a> Reader<'a> {
    fn invalid(&self) -> Error {
        let rest = &self.text[self.at..];
        let token: String = rest.chars().take_while(|c| c.is_alphanumeric()).take(30).collect();
        let message = "invalid input syntax for type json";
        Error::new("22P02", message).hint(match (rest.chars().next(), token.as_str()) {
            (None, _) => "the text ends too early".to_owned(),
            (Some(c), "") => format!("\"{c}\" is not expected there"),
            (_, token) => format!("\"{token}\" is not expected there"),
        })
    }

    fn skip_blanks(&mut self) {
        let rest = &self.text.as_bytes()[self.at..];
        self.at +=
            rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r')).count();
    }

    fn next_is(&mut self, byte: u8) -> bool {
        let is_next = self.text.as_bytes().get(self.at) == Some(&byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn end(&mut self) -> Result<()> {
        self.skip_blanks();
        if self.at < self.text.len() { Err(self.invalid()) } else { Ok(()) }
    }

    /// Checks the limits, and returns the first byte of the next value.
    fn begin_value(&mut self, depth: usize) -> Result<Option<u8>> {
        if depth > DEPTH_MAX {
            return Err(Error::new("54001", "a JSON document is nested too deeply"));
        }
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(too_large());
        }
        if self.values.is_multiple_of(VALUES_BETWEEN_CHECKS) {
            crate::token::check()?;
        }
        self.skip_blanks();
        Ok(self.text.as_bytes().get(self.at).copied())
    }

    /// Checks the next value, and returns its text.
    fn skip(&mut self, depth: usize) -> Result<&'a str> {
        let (first, start) = (self.begin_value(depth)?, self.at);
        match first {
            Some(b'{') => self.object(|reader, _| reader.skip(depth + 1).map(|_| ()))?,
            Some(b'[') => self.array(|reader| reader.skip(depth + 1).map(|_| ()))?,
            Some(b'"') => drop(self.string()?),
            first => drop(self.scalar(first)?),
        }
        Ok(&self.text[start..self.at])
    }

    fn value(&mut self, depth: usize) -> Result<Part<'a>> {
        let (first, start) = (self.begin_value(depth)?, self.at);
        let value = match first {
            Some(b'{') => {
                let mut all = Vec::new();
                self.object(|reader, key| reader.value(depth + 1).map(|one| all.push((key, one))))?;
                Json::Object(all)
            }
            Some(b'[') => {
                let mut all = Vec::new();
                self.array(|reader| reader.value(depth + 1).map(|one| all.push(one)))?;
                Json::Array(all)
            }
            first => self.scalar(first)?,
        };
        Ok(Part { value, text: &self.text[start..self.at] })
    }

    fn scalar(&mut self, first: Option<u8>) -> Result<Json<'a>> {
        Ok(match first {
            Some(b'"') => Json::Text(self.string()?),
            Some(b'-' | b'0'..=b'9') => self.number()?,
            _ => {
                let rest = &self.text[self.at..];
                let words = [
                    ("null", Json::Null),
                    ("true", Json::Bool(true)),
                    ("false", Json::Bool(false)),
                ];
                let found = words.into_iter().find(|(word, _)| rest.starts_with(word));
                let (word, value) = found.ok_or_else(|| self.invalid())?;
                if rest[word.len()..].starts_with(|c: char| c.is_alphanumeric()) {
                    return Err(self.invalid());
                }
                self.at += word.len();
                value
            }
        })
    }

    /// Reads an object. `field` gets each key, and reads its value.
    fn object(
        &mut self,
        mut field: impl FnMut(&mut Self, Cow<'a, str>) -> Result<()>,
    ) -> Result<()> {
        self.at += 1;
        self.skip_blanks();
        if self.next_is(b'}') {
            return Ok(());
        }
        loop {
            self.skip_blanks();
            if self.text.as_bytes().get(self.at) != Some(&b'"') {
                return Err(self.invalid());
            }
            let key = self.string()?;
            self.skip_blanks();
            if !self.next_is(b':') {
                return Err(self.invalid());
            }
            field(self, key)?;
            self.skip_blanks();
            if self.next_is(b'}') {
                return Ok(());
            }
            if !self.next_is(b',') {
                return Err(self.invalid());
            }
        }
    }

    fn array(&mut self, mut element: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.at += 1;
        self.skip_blanks();
        if self.next_is(b']') {
            return Ok(());
        }
        loop {
            element(self)?;
            self.skip_blanks();
            if self.next_is(b']') {
                return Ok(());
            }
            if !self.next_is(b',') {
                return Err(self.invalid());
            }
        }
    }

    fn digits(&mut self) -> usize {
        let rest = &self.text.as_bytes()[self.at..];
        let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        count
    }

    fn number(&mut self) -> Result<Json<'a>> {
        let start = self.at;
        self.next_is(b'-');
        let first = self.at;
        let whole = self.digits();
        let has_zero_first = whole > 1 && self.text.as_bytes()[first] == b'0';
        let mut is_number = whole > 0 && !has_zero_first;
        if self.next_is(b'.') {
            is_number &= self.digits() > 0;
        }
        if self.next_is(b'e') || self.next_is(b'E') {
            let _signed = self.next_is(b'+') || self.next_is(b'-');
            is_number &= self.digits() > 0;
        }
        if !is_number || self.text[self.at..].starts_with(|c: char| c.is_alphanumeric()) {
            self.at = start;
            return Err(self.invalid());
        }
        Ok(Json::Number(self.text[start..self.at].into()))
    }

    fn string(&mut self) -> Result<Cow<'a, str>> {
        self.at += 1;
        let start = self.at;
        let mut made: Option<String> = None;
        loop {
            let rest = &self.text[self.at..];
            let end = rest.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '));
            let end = end.ok_or_else(|| Reader { at: self.text.len(), ..*self }.invalid())?;
            if let Some(made) = &mut made {
                made.push_str(&rest[..end]);
            }
            self.at += end;
            match rest.as_bytes()[end] {
                b'"' => {
                    let plain = &self.text[start..self.at];
                    self.at += 1;
                    return Ok(made.map_or(Cow::Borrowed(plain), Cow::Owned));
                }
                b'\\' => {
                    let before =
                        made.take().unwrap_or_else(|| self.text[start..self.at].to_owned());
                    let escaped = self.escaped()?;
                    made = Some(before + escaped.encode_utf8(&mut [0; 4]));
                }
                _ => return Err(self.invalid()),
            }
        }
    }

    /// Reads what a backslash stands before.
    fn escaped(&mut self) -> Result<char> {
        let letter = self.text.as_bytes().get(self.at + 1).copied();
        let plain = match letter {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode(),
            _ => return Err(self.invalid()),
        };
        self.at += 2;
        Ok(plain)
    }

    /// Reads `\u0041`, or two of them that are one character.
    fn unicode(&mut self) -> Result<char> {
        let unit = |at: usize| {
            let digits = self.text.get(at..at + 6)?.strip_prefix("\\u")?;
            let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            u16::from_str_radix(digits, 16).ok().filter(|_| is_hex)
        };
        let first = unit(self.at).ok_or_else(|| self.invalid())?;
        let second = unit(self.at + 6).filter(|second| (0xdc00..0xe000).contains(second));
        let units = [first, second.unwrap_or(0)];
        let is_pair = (0xd800..0xdc00).contains(&first) && second.is_some();
        let units = if is_pair { &units[..] } else { &units[..1] };
        let found = char::decode_utf16(units.iter().copied()).next().and_then(|read| read.ok());
        let found = found.ok_or_else(|| self.invalid())?;
        if found == '\0' {
            return Err(Error::new("22P05", "unsupported Unicode escape sequence")
                .hint("\\u0000 cannot be converted to text"));
        }
        self.at += 6 * units.len();
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_as_jsonb_has_one_text() {
        let cases = [
            (r#"{"b": 1, "a": 2, "aa": 3}"#, r#"{"a": 2, "b": 1, "aa": 3}"#),
            (r#"{"a":1,"a":2}"#, r#"{"a": 2}"#),
            ("[1.50, 1e3, 1.5e1, 12e-3, -0, -0.0, 0.10e1]", "[1.50, 1000, 15, 0.012, 0, 0.0, 1.0]"),
            (r#" "a\u0041\n\/\ud83d\ude00" "#, "\"aA\\n/\u{1f600}\""),
            ("[]", "[]"),
            ("{ }", "{}"),
            ("null", "null"),
        ];
        for (text, expected) in cases {
            assert_eq!(canonical(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn what_is_no_json_is_refused() {
        let texts = [
            "",
            "{a:1}",
            "[1,]",
            "{\"a\":1,}",
            "01",
            "1.",
            ".5",
            "1e",
            "nul",
            "nullx",
            "\"a",
            "\"\\x\"",
            "[1 2]",
            "{\"a\" 1}",
            "1 2",
            "'a'",
            "\"\\ud83d\"",
            "\"\t\"",
            "-",
            "+1",
            "[",
        ];
        for text in texts {
            assert_eq!(parse(text).unwrap_err().sqlstate, "22P02", "{text}");
            assert_eq!(member(text, Some("a"), Some(0)).unwrap_err().sqlstate, "22P02", "{text}");
        }
        assert_eq!(parse("\"\\u0000\"").unwrap_err().sqlstate, "22P05");
        // Half the stack of a server's thread: that of a test is too small for unoptimized frames.
        let thread = std::thread::Builder::new().stack_size(8 << 20);
        let deep = thread.spawn(|| parse(&"[".repeat(100_000)).unwrap_err().sqlstate);
        assert_eq!(deep.unwrap().join().unwrap(), "54001");
    }

    #[test]
    fn a_part_keeps_its_text() {
        let document = parse(r#"{"a": [1,  {"b": null}], "c" : "x"}"#).unwrap();
        let a = document.value.field("a").unwrap();
        assert_eq!(a.text, r#"[1,  {"b": null}]"#);
        assert_eq!(a.value.element(-1).unwrap().text, r#"{"b": null}"#);
        assert_eq!(a.value.element(2), None);
    }

    #[test]
    fn a_document_contains_another_by_parts() {
        let holds =
            |whole, part| contains(&parse(whole).unwrap().value, &parse(part).unwrap().value);
        assert!(holds(r#"{"a":{"b":[1,2,3]},"c":1}"#, r#"{"a":{"b":[3,1]}}"#));
        assert!(holds("[1,2]", "2"));
        assert!(holds("10e-1", "1.0"));
        assert!(!holds(r#"{"a":1}"#, r#"{"a":2}"#));
        assert!(!holds(r#"[{"a":1}]"#, r#"{"a":1}"#));
        assert!(!holds("[[1,2]]", "[1]"));
        assert!(!holds(r#"{"a":[1]}"#, r#"{"a":1}"#));
        assert!(!holds("9007199254740993", "9007199254740992"));
    }

    #[test]
    fn a_pretty_document_has_a_line_for_each_part() {
        let text = pretty(&parse(r#"[{"f1": 1}, []]"#).unwrap().value).unwrap();
        assert_eq!(text, "[\n    {\n        \"f1\": 1\n    },\n    [\n    ]\n]");
    }
}
