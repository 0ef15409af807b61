//! Reads line protocol one line at a time, as strings, for a file that is loaded into one table.

use memchr::{memchr, memchr_iter, memrchr};
use model::ValueType;
use model::input_error::{Error, Result};

use super::field::Value;
use super::join::Remarks;
use super::keys::{IN_FIELD, IN_STRING, Series, unescape};
use super::text::{has_values, parse_line};
use crate::input::{self, Input};

/// The remedy for a file that has more than one table.
pub(crate) const LOAD_AS_DATABASE: &str =
    "load it with COPY INTO DATABASE name FROM '…', or send it to /write";

/// A line with values.
pub(crate) struct Point {
    pub(crate) measurement: String,
    pub(crate) tags: Vec<(String, String)>,
    pub(crate) fields: Vec<(String, String)>,
    /// As it is written, in any unit.
    pub(crate) time: i64,
}

/// Reads a file that arrives in pieces.
pub(crate) struct PointReader {
    pub(crate) input: Input,
    /// The line of the last point or error.
    pub(crate) line: u64,
    next_line: u64,
}

/// Returns whether a file begins with a point that has a timestamp, or as InfluxDB's exports do.
pub(crate) fn is_line_protocol(mut start: &[u8]) -> bool {
    while !has_values(start) {
        if is_export_header(start) {
            return true;
        }
        let Some(end) = memchr(b'\n', start) else { return false };
        start = &start[end + 1..];
    }
    matches!(parse_line(start, 1, &mut Vec::new()), Ok(Some(_)))
}

impl PointReader {
    pub(crate) fn new(input: Input) -> Self {
        Self { input, line: 1, next_line: 1 }
    }

    /// Returns the next point; `None` if there is none, or none yet.
    pub(crate) fn next_point(&mut self) -> Result<Option<Point>> {
        while !self.input.is_waiting() && !self.input.rest().is_empty() {
            self.line = self.next_line;
            let (rest, has_ended) = (self.input.rest(), self.input.has_ended());
            let whole_len = memrchr(b'\n', rest).map_or(0, |at| at + 1);
            let lines = if has_ended { rest } else { &rest[..whole_len] };
            let Some((point, len)) = read_line(lines)? else {
                if has_ended {
                    return Err(Error::format("a string has no closing quote"));
                }
                self.input.wait()?;
                break;
            };
            self.next_line += memchr_iter(b'\n', &lines[..len]).count() as u64;
            self.input.at += len;
            if point.is_some() {
                return Ok(point);
            }
        }
        Ok(None)
    }
}

fn is_export_header(line: &[u8]) -> bool {
    line.starts_with(b"# DDL") || line.starts_with(b"# INFLUXDB EXPORT")
}

/// Returns the point of the first line, unless that is a comment, and its length. Returns `None`
/// if the line is incomplete.
fn read_line(lines: &[u8]) -> Result<Option<(Option<Point>, usize)>> {
    if is_export_header(lines) {
        return Err(
            Error::format("it is an export of a database of InfluxDB").hint(LOAD_AS_DATABASE)
        );
    }
    if !has_values(lines) {
        let len = memchr(b'\n', lines).map_or(lines.len(), |at| at + 1);
        return Ok((len > 0).then_some((None, len)));
    }
    let mut fields = Vec::new();
    let Some(line) = parse_line(lines, 1, &mut fields).map_err(Error::format)? else {
        return Ok(None);
    };
    input::text(&lines[..line.len])?;
    let Series { measurement, tags } =
        Series::parse(line.series, &mut Remarks::default()).map_err(Error::format)?;
    let fields = fields
        .into_iter()
        .map(|(name, value_type, value)| (unescaped(name, IN_FIELD), text_of(value_type, value)))
        .collect();
    Ok(Some((Some(Point { measurement, tags, fields, time: line.time }), line.len)))
}

fn unescaped(bytes: &[u8], escaped: &[u8]) -> String {
    String::from_utf8_lossy(&unescape(bytes, escaped)).into_owned()
}

fn text_of(value_type: ValueType, value: Value<'_>) -> String {
    match (value, value_type) {
        (Value::Text(text), _) => unescaped(text, IN_STRING),
        (Value::Word(word), ValueType::F64) => format!("{:?}", f64::from_bits(word)),
        (Value::Word(word), ValueType::I64) => word.cast_signed().to_string(),
        (Value::Word(word), ValueType::Bool) => (word != 0).to_string(),
        (Value::Word(word), _) => word.to_string(),
    }
}
