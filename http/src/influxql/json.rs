//! Results as JSON, byte for byte as InfluxDB writes them: Go's numbers, Go's escapes, no empty lists.

use std::ops::Range;

use query::influxql::{SUBSCRIPTION_COLUMNS, Series, Value, Zone, format_time};

use super::output::Ending;

/// The powers of ten that are written without an exponent.
const PLAIN_POWERS: Range<i32> = -6..21;
/// How many brackets are open in a result: `{"results":[{`.
const RESULT_DEPTH: usize = 3;
/// And in one of its series: `"series":[{`.
const SERIES_DEPTH: usize = RESULT_DEPTH + 2;

/// Writes documents piece by piece.
pub(super) struct Json {
    bytes: Vec<u8>,
    /// One level of indentation, if there are line breaks.
    indent: Option<&'static str>,
    /// What closes each open bracket.
    closers: Vec<u8>,
    /// Whether the innermost bracket has no member yet.
    is_empty: bool,
    /// Where the series of the open result begin, as long as none of them was taken.
    series_start: Option<usize>,
    /// The column of the open series that is a list, with an item in each line. Only SHOW SUBSCRIPTIONS has one.
    list_column: Option<usize>,
}

impl Json {
    pub(super) fn new(indent: Option<&'static str>) -> Self {
        Self {
            bytes: Vec::new(),
            indent,
            closers: Vec::new(),
            is_empty: true,
            series_start: None,
            list_column: None,
        }
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn take(&mut self) -> Vec<u8> {
        self.series_start = None;
        std::mem::take(&mut self.bytes)
    }

    /// Replaces all that was written with an error.
    pub(super) fn refusal(&mut self, message: &str) {
        *self = Self::new(self.indent);
        self.open(b"{}");
        self.text_member("error", message);
        self.end_document();
    }

    pub(super) fn begin_result(&mut self, statement: usize) {
        if self.closers.is_empty() {
            self.open(b"{}");
            self.key("results");
            self.open(b"[]");
        }
        self.member();
        self.open(b"{}");
        self.key("statement_id");
        write_integer(&mut self.bytes, statement);
        self.series_start = Some(self.bytes.len());
    }

    /// Ends the open series, if any, and begins another. Its rows are not written.
    pub(super) fn begin_series(&mut self, series: &Series) {
        if self.closers.len() == RESULT_DEPTH {
            self.key("series");
            self.open(b"[]");
        }
        self.close_to(SERIES_DEPTH - 1);
        self.member();
        self.open(b"{}");
        if !series.name.is_empty() {
            self.text_member("name", &series.name);
        }
        if !series.tags.is_empty() {
            self.key("tags");
            self.open(b"{}");
            series.tags.iter().for_each(|(key, value)| self.text_member(key, value));
            self.close();
        }
        self.list_column =
            (series.columns == SUBSCRIPTION_COLUMNS).then(|| series.columns.len() - 1);
        self.key("columns");
        self.open(b"[]");
        for column in &series.columns {
            self.member();
            write_string(&mut self.bytes, column);
        }
        self.close();
    }

    pub(super) fn rows(&mut self, rows: &[Vec<Value>], zone: Option<&Zone>) {
        if self.closers.len() == SERIES_DEPTH && !rows.is_empty() {
            self.key("values");
            self.open(b"[]");
        }
        for row in rows {
            self.member();
            self.open(b"[]");
            for (column, value) in row.iter().enumerate() {
                self.member();
                match value {
                    Value::String(lines) if self.list_column == Some(column) => self.list(lines),
                    _ => write_value(&mut self.bytes, value, zone),
                }
            }
            self.close();
        }
    }

    /// Says that the open series continues in the next chunk.
    pub(super) fn end_partial_series(&mut self) {
        self.close_to(SERIES_DEPTH);
        self.key("partial");
        self.bytes.extend_from_slice(b"true");
    }

    /// Ends a result. An error replaces its series, or follows them if some were sent.
    pub(super) fn end_result(&mut self, ending: Ending<'_>) {
        self.close_to(RESULT_DEPTH);
        match ending {
            Ending::Done => {}
            Ending::Partial => {
                self.key("partial");
                self.bytes.extend_from_slice(b"true");
            }
            Ending::Warnings(texts) => {
                self.key("messages");
                self.open(b"[]");
                for text in texts {
                    self.member();
                    self.open(b"{}");
                    self.text_member("level", "warning");
                    self.text_member("text", text);
                    self.close();
                }
            }
            Ending::Error(message) => {
                self.bytes.truncate(self.series_start.unwrap_or(self.bytes.len()));
                self.text_member("error", message);
            }
        }
        self.close_to(RESULT_DEPTH - 1);
    }

    pub(super) fn end_document(&mut self) {
        if self.closers.is_empty() {
            self.open(b"{}");
        }
        self.close_to(0);
        self.bytes.push(b'\n');
    }

    fn open(&mut self, [opener, closer]: &[u8; 2]) {
        self.bytes.push(*opener);
        self.closers.push(*closer);
        self.is_empty = true;
    }

    fn list(&mut self, lines: &str) {
        self.open(b"[]");
        for line in lines.lines() {
            self.member();
            write_string(&mut self.bytes, line);
        }
        self.close();
    }

    fn close(&mut self) {
        let closer = self.closers.pop();
        if !std::mem::take(&mut self.is_empty) {
            self.line_break();
        }
        self.bytes.extend(closer);
    }

    fn close_to(&mut self, depth: usize) {
        while self.closers.len() > depth {
            self.close();
        }
    }

    /// Begins a member of the innermost list or object.
    fn member(&mut self) {
        if !std::mem::take(&mut self.is_empty) {
            self.bytes.push(b',');
        }
        self.line_break();
    }

    fn key(&mut self, key: &str) {
        self.member();
        write_string(&mut self.bytes, key);
        self.bytes.push(b':');
        self.bytes.extend(self.indent.map(|_| b' '));
    }

    fn text_member(&mut self, key: &str, text: &str) {
        self.key(key);
        write_string(&mut self.bytes, text);
    }

    fn line_break(&mut self) {
        if let Some(indent) = self.indent {
            self.bytes.push(b'\n');
            self.closers.iter().for_each(|_| self.bytes.extend_from_slice(indent.as_bytes()));
        }
    }
}

fn write_value(bytes: &mut Vec<u8>, value: &Value, zone: Option<&Zone>) {
    match value {
        Value::Float(number) if number.is_finite() => write_float(bytes, *number, PLAIN_POWERS),
        Value::Null | Value::Float(_) => bytes.extend_from_slice(b"null"),
        Value::Integer(number) => write_integer(bytes, *number),
        Value::Unsigned(number) => write_integer(bytes, *number),
        Value::Boolean(is) => bytes.extend_from_slice(if *is { b"true" } else { b"false" }),
        Value::String(text) => write_string(bytes, text),
        Value::Time(time) => write_string(bytes, &format_time(*time, zone)),
    }
}

pub(super) fn write_integer(bytes: &mut Vec<u8>, number: impl lexical_core::ToLexical) {
    bytes.extend_from_slice(lexical_core::write(number, &mut [0; lexical_core::BUFFER_SIZE]));
}

/// Writes the shortest digits that read back as a finite number, without `.0`, and with an exponent only where its
/// power of ten is not one of `plain`. Like Go, and unlike `Display`, it rounds a tie to the even digit.
pub(super) fn write_float(bytes: &mut Vec<u8>, number: f64, plain: Range<i32>) {
    bytes.extend(number.is_sign_negative().then_some(b'-'));
    let mut buffer = [0; lexical_core::BUFFER_SIZE];
    let mut parts = lexical_core::write(number.abs(), &mut buffer).split(|byte| *byte == b'e');
    let digits = parts.next().unwrap_or_default();
    let digits = digits.strip_suffix(b".0").unwrap_or(digits);
    let Some(power) = parts.next().and_then(|power| lexical_core::parse::<i32>(power).ok()) else {
        return bytes.extend_from_slice(digits);
    };
    if !plain.contains(&power) {
        bytes.extend_from_slice(digits);
        return bytes.extend_from_slice(format!("e{power:+}").as_bytes());
    }
    let (mut digits, places) = (digits.iter().filter(|byte| **byte != b'.'), power.unsigned_abs());
    if power < 0 {
        bytes.extend_from_slice(b"0.");
        bytes.extend((1..places).map(|_| b'0'));
    } else {
        bytes.extend((0..=places).map(|_| digits.next().unwrap_or(&b'0')));
        bytes.extend(digits.clone().next().map(|_| b'.'));
    }
    bytes.extend(digits);
}

/// Go also escapes what is special in HTML and JavaScript.
fn write_string(bytes: &mut Vec<u8>, text: &str) {
    let is_escaped =
        |letter| matches!(letter, ..' ' | '"' | '\\' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}');
    bytes.push(b'"');
    let mut plain_from = 0;
    for (at, letter) in text.char_indices().filter(|(_, letter)| is_escaped(*letter)) {
        bytes.extend_from_slice(&text.as_bytes()[plain_from..at]);
        plain_from = at + letter.len_utf8();
        match letter {
            '"' | '\\' => bytes.extend([b'\\', letter as u8]),
            '\n' => bytes.extend_from_slice(br"\n"),
            '\r' => bytes.extend_from_slice(br"\r"),
            '\t' => bytes.extend_from_slice(br"\t"),
            _ => bytes.extend_from_slice(format!(r"\u{:04x}", u32::from(letter)).as_bytes()),
        }
    }
    bytes.extend_from_slice(&text.as_bytes()[plain_from..]);
    bytes.push(b'"');
}
