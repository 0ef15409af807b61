//! Reads line protocol by the rules of InfluxDB 1.x, with the headers that `influx_inspect export` writes:
//!
//! ```text
//! # DDL
//! CREATE DATABASE telegraf WITH NAME autogen
//! # DML
//! # CONTEXT-DATABASE:telegraf
//! # CONTEXT-RETENTION-POLICY:autogen
//! cpu,host=a usage=0.5 1700000000000000000
//! ```
//!
//! Every line needs a timestamp, so that loading a file twice gives the same rows.

use memchr::{memchr, memchr_iter, memchr2};
use model::ValueType;
use model::input_error::{Error, Result};

use super::cursor::Decoded;
use super::field::Value;
use super::join::Joiner;
use super::keys::{IN_FIELD, IN_STRING, split_at, unescape};
use crate::encoding::Encoding;
use crate::input::Input;

/// The most fields of a line.
const FIELDS_MAX: usize = model::schema::SERIES_COLUMNS_MAX;
const CARRIAGE_RETURNS: &str = "lines end with a carriage return alone";

/// What a header says. The joiner is flushed before each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextEvent {
    /// The file defines a database. The text is a statement of InfluxQL.
    Definition(String),
    /// The lines that follow are of this database, in its default retention policy.
    Database(String),
    /// The lines that follow are of this retention policy.
    Policy(String),
}

/// Reads a file that arrives in pieces.
#[derive(Debug)]
pub struct TextReader {
    /// The bytes that are not read yet.
    pub input: Input,
    /// Whether lines with values are checked but not added: they are of a database that is not wanted.
    pub skips_values: bool,
    unit_ns: i64,
    /// The number of the next line.
    line: u64,
    in_definitions: bool,
    /// Whether a program wrote the file, which ends its last line.
    is_export: bool,
}

/// A line with values; strings and names are still escaped.
pub(super) struct Line<'a> {
    pub(super) series: &'a [u8],
    pub(super) time: i64,
    /// Its bytes with the line end.
    pub(super) len: usize,
}

type Fields<'a> = Vec<(&'a [u8], ValueType, Value<'a>)>;

impl TextReader {
    /// Begins a file whose timestamps count units of `unit_ns`.
    pub fn new(encoding: Encoding, unit_ns: i64) -> Self {
        let input = Input::of_file(encoding);
        Self {
            input,
            skips_values: false,
            unit_ns,
            line: 1,
            in_definitions: false,
            is_export: false,
        }
    }

    /// Adds the values of whole lines up to the next header. Returns `None` when it needs more input, or all is read.
    ///
    /// # Errors
    /// 22P04 with the number of an invalid line; what the joiner's receiver says.
    pub fn read(&mut self, joiner: &mut Joiner<'_>) -> Result<Option<TextEvent>> {
        while !self.input.is_waiting() && !self.input.rest().is_empty() {
            if !self.in_definitions {
                self.read_values(joiner)?;
            }
            let rest = self.input.rest();
            let len = memchr(b'\n', rest).map(|at| at + 1);
            let len = len.or(self.input.has_ended().then_some(rest.len()));
            let Some(len) = len.filter(|len| self.in_definitions || !has_values(&rest[..*len]))
            else {
                self.input.wait().map_err(|error| error.on_line(self.line))?;
                break;
            };
            let text = String::from_utf8_lossy(rest[..len].trim_ascii()).into_owned();
            if text.contains('\r') {
                let error = Error::format(CARRIAGE_RETURNS);
                return Err(error.on_line(self.line).hint("save the file with Unix line ends"));
            }
            (self.input.at, self.line) = (self.input.at + len, self.line + 1);
            if let Some(event) = self.header(text) {
                joiner.flush()?;
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    fn header(&mut self, text: String) -> Option<TextEvent> {
        let Some(comment) = text.strip_prefix('#').map(str::trim_start) else {
            return (!text.is_empty()).then_some(TextEvent::Definition(text));
        };
        match comment.split_once(':').map_or((comment, ""), |(key, name)| (key, name.trim())) {
            ("DDL", "") => self.in_definitions = true,
            ("DML", "") => self.in_definitions = false,
            ("INFLUXDB EXPORT", _) => self.is_export = true,
            ("CONTEXT-DATABASE", name) => return Some(TextEvent::Database(name.to_owned())),
            ("CONTEXT-RETENTION-POLICY", name) => return Some(TextEvent::Policy(name.to_owned())),
            _ => {}
        }
        None
    }

    /// Reads lines until one has no values or is incomplete.
    fn read_values(&mut self, joiner: &mut Joiner<'_>) -> Result<()> {
        let (all, has_ended) = (self.input.rest(), self.input.has_ended());
        let whole = memchr::memrchr(b'\n', all).map_or(0, |at| at + 1);
        // No digit can be missing from a timestamp that has the most there are.
        let ends_in_time =
            all.last_chunk::<19>().is_some_and(|end| end.iter().all(u8::is_ascii_digit));
        let mut rest =
            if has_ended && (!self.is_export || ends_in_time) { all } else { &all[..whole] };
        let (mut fields, mut read) = (Fields::new(), 0);
        while has_values(rest) {
            let number = self.line;
            let invalid = |what| Error::format(what).on_line(number);
            let Some(line) = parse_line(rest, self.unit_ns, &mut fields).map_err(invalid)? else {
                match has_ended {
                    true => return Err(invalid("a string has no closing quote")),
                    false => break,
                }
            };
            if !self.skips_values {
                add(&line, &fields, joiner).map_err(invalid)?;
                joiner.flush_if_full()?;
            }
            let has_string = fields.iter().any(|field| field.1 == ValueType::Str);
            self.line +=
                if has_string { memchr_iter(b'\n', &rest[..line.len]).count() as u64 } else { 1 };
            (rest, read) = (&rest[line.len..], read + line.len);
        }
        if has_ended && rest.is_empty() && has_values(&all[read..]) {
            let error = Error::format("the export ends in the middle of a line").on_line(self.line);
            return Err(error.hint("export or copy it again"));
        }
        self.input.at += read;
        Ok(())
    }
}

/// Returns whether the first line is neither empty nor a comment.
pub(super) fn has_values(text: &[u8]) -> bool {
    let first = text.iter().find(|byte| **byte == b'\n' || !byte.is_ascii_whitespace());
    !matches!(first, None | Some(b'\n' | b'#'))
}

fn add(line: &Line<'_>, fields: &Fields<'_>, joiner: &mut Joiner<'_>) -> Decoded<()> {
    let series = joiner.series(line.series)?;
    for (name, value_type, value) in fields {
        let field = (&*unescape(name, IN_FIELD), *value_type);
        match value {
            Value::Text(text) => {
                joiner.push(series, field, line.time, Value::Text(&unescape(text, IN_STRING)));
            }
            Value::Word(_) => joiner.push(series, field, line.time, *value),
        }
    }
    Ok(())
}

/// Reads the first line of a text. Returns `None` if the text ends within a string.
pub(super) fn parse_line<'a>(
    text: &'a [u8],
    unit_ns: i64,
    fields: &mut Fields<'a>,
) -> Decoded<Option<Line<'a>>> {
    fields.clear();
    let start = text.trim_ascii_start();
    let (series, mut rest) = word_before(start, b' ').ok_or("a line has no fields")?;
    rest = &rest[rest.iter().take_while(|byte| **byte == b' ').count()..];
    loop {
        let named = word_before(rest, b'=').filter(|(name, _)| {
            !name.is_empty() && split_at(name, b',').1.is_none() && split_at(name, b' ').1.is_none()
        });
        let (name, value) = named.ok_or("a field has no name or no value")?;
        let Some((value_type, value, after)) = parse_value(value)? else { return Ok(None) };
        if fields.len() == FIELDS_MAX {
            return Err("a line has more fields than a table can have");
        }
        fields.push((name, value_type, value));
        match after {
            [b',', more @ ..] => rest = more,
            [] | [b' ' | b'\r' | b'\n', ..] => break rest = after,
            _ => return Err("a string is followed by neither a comma nor a space"),
        }
    }
    let end = memchr(b'\n', rest).map_or(rest.len(), |at| at + 1);
    let time = match rest[..end].trim_ascii() {
        [] => return Err("a line has no timestamp"),
        digits => number::<i64>(digits).ok_or_else(|| match digits.contains(&b'\r') {
            true => CARRIAGE_RETURNS,
            false => "a timestamp is not a whole number",
        })?,
    };
    let time = time.checked_mul(unit_ns).ok_or("a timestamp is out of range for its precision")?;
    Ok(Some(Line { series, time, len: text.len() - rest.len() + end }))
}

/// Splits at the first separator of the first line that is not escaped.
fn word_before(text: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let mut found = memchr::memchr2_iter(separator, b'\n', text);
    let at = found.find(|at| !text[..*at].ends_with(b"\\"))?;
    (text[at] == separator).then(|| (&text[..at], &text[at + 1..]))
}

/// Returns a value and what follows it; `None` if the text ends within a string.
fn parse_value(text: &[u8]) -> Decoded<Option<(ValueType, Value<'_>, &[u8])>> {
    if let [b'"', quoted @ ..] = text {
        let mut end = 0;
        while let Some(at) = quoted.get(end..).and_then(|rest| memchr2(b'"', b'\\', rest)) {
            end += at;
            if quoted[end] == b'"' {
                return Ok(Some((ValueType::Str, Value::Text(&quoted[..end]), &quoted[end + 1..])));
            }
            end += 2;
        }
        return Ok(None);
    }
    let end = text.iter().position(|byte| matches!(byte, b',' | b' ' | b'\r' | b'\n'));
    let (token, rest) = text.split_at(end.unwrap_or(text.len()));
    let (value_type, word) = match token {
        b"t" | b"T" | b"true" | b"True" | b"TRUE" => (ValueType::Bool, Some(1)),
        b"f" | b"F" | b"false" | b"False" | b"FALSE" => (ValueType::Bool, Some(0)),
        [digits @ .., b'i'] => (ValueType::I64, number(digits).map(i64::cast_unsigned)),
        [digits @ .., b'u'] => (ValueType::U64, number(digits)),
        digits => {
            (ValueType::F64, number::<f64>(digits).filter(|one| one.is_finite()).map(f64::to_bits))
        }
    };
    let word = word.ok_or("a field's value is neither a number, a boolean nor a quoted string")?;
    Ok(Some((value_type, Value::Word(word), rest)))
}

fn number<T: lexical_core::FromLexical>(digits: &[u8]) -> Option<T> {
    lexical_core::parse(digits).ok()
}
