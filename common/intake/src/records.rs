//! Splits CSV and PostgreSQL's text format into records and fields.

use std::borrow::Cow;
use std::ops::Range;

use memchr::{memchr, memchr_iter, memchr2};
use model::calendar::DateOrder;
use model::input_error::{Error, Result};
use model::schema::COLUMNS_MAX;

use crate::cells::Cell;
use crate::input::Input;
use crate::numbers::{NumberStyle, is_fraction};
use crate::options::Options;
use crate::times::NumericDate;

/// The delimiters that are detected, the most usual first.
pub(crate) const DELIMITERS: [u8; 4] = *b",;\t|";
/// The most fields of a line: files may have more columns than the table takes of them.
pub(crate) const FIELDS_MAX: usize = 4 * COLUMNS_MAX;

/// How special characters are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// COPY's text format, with backslashes. A line `\.` ends the rows.
    Text,
    /// COPY's CSV, where a quote opens anywhere in a field. A line `\.` ends the rows.
    CopyCsv,
    /// CSV where a quote within a field is data, as in `5" pipe`.
    FileCsv,
}

/// What a logger of Campbell Scientific writes for a missing value.
pub(crate) const TOA5_NULL: &str = "NAN";

/// How records are written.
#[derive(Clone, Debug)]
pub(crate) struct Dialect {
    pub(crate) syntax: Syntax,
    pub(crate) delimiter: u8,
    quote: u8,
    escape: u8,
    pub(crate) null: Vec<u8>,
    is_null_quoted: bool,
    /// Whether [`TOA5_NULL`] is NULL beside the mark that was given.
    is_toa5: bool,
    /// Whether a fraction without quotes is a number of a workbook, and must be told from its texts.
    pub(crate) has_stored_fractions: bool,
    /// Whether those texts have decimal commas.
    pub(crate) has_decimal_commas: bool,
    pub(crate) skip: u64,
    comment: Option<u8>,
    trims: bool,
}

/// Where a field stands in [`Records::text`].
#[derive(Clone, Copy)]
pub(crate) struct Field {
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) is_null: bool,
    /// Whether it is a workbook's number, which has a point whatever the options say.
    pub(crate) is_number: bool,
}

/// Reads one record after another.
pub(crate) struct Records {
    pub(crate) input: Input,
    pub(crate) dialect: Dialect,
    /// `\r` if the first line ends with that alone, else `\n`.
    line_end: Option<u8>,
    /// How many lines were read.
    pub(crate) lines: u64,
    /// The line on which the current record begins.
    pub(crate) line: u64,
    raw: Range<usize>,
    /// Whether the fields stand in the record as it was sent.
    pub(crate) is_plain: bool,
    unescaped: Vec<u8>,
    pub(crate) fields: Vec<Field>,
}

impl Field {
    #[inline]
    pub(crate) fn cell(self, text: &[u8]) -> Result<Cell<'_>> {
        if self.is_null {
            return Ok(Cell::Null);
        }
        // Escapes may have put the halves of a character into two fields.
        let value = str::from_utf8(&text[self.start..self.end]);
        value
            .map(if self.is_number { Cell::Number } else { Cell::Text })
            .map_err(|_| Error::new("22021", "invalid byte sequence for encoding \"UTF8\""))
    }
}

impl Dialect {
    pub(crate) fn new(syntax: Syntax, options: &Options) -> Self {
        let (delimiter, null) = if syntax == Syntax::Text { (b'\t', "\\N") } else { (b',', "") };
        let quote = options.quote.unwrap_or(b'"');
        let has_decimal_commas = options.is_workbook && NumberStyle::of(options).decimal == ',';
        Self {
            syntax,
            delimiter: options.delimiter.unwrap_or(delimiter),
            quote,
            escape: options.escape.unwrap_or(quote),
            null: options.null.as_deref().unwrap_or(null).into(),
            is_null_quoted: options.is_toa5 || options.is_workbook,
            is_toa5: options.is_toa5,
            has_stored_fractions: has_decimal_commas,
            has_decimal_commas,
            skip: options.skip.unwrap_or(0),
            comment: options.comment,
            trims: options.trim == Some(true),
        }
    }

    /// Returns whether all that a line without quotes needs is to be split.
    fn is_plain(&self) -> bool {
        !(self.trims || self.is_toa5 || self.has_stored_fractions)
    }

    /// Returns the field of CSV that `text` has from `start` on.
    fn field(&self, text: &[u8], start: usize, is_quoted: bool) -> Field {
        let value = &text[start..];
        let is_number = self.has_stored_fractions && !is_quoted && is_fraction(value);
        let with_comma = value.iter().map(|byte| if *byte == b'.' { &b',' } else { byte });
        let is_mark = *value == self.null
            || (is_number && with_comma.eq(&self.null))
            || (self.is_toa5 && value == TOA5_NULL.as_bytes());
        let is_null = is_mark && (!is_quoted || self.is_null_quoted);
        Field { start, end: text.len(), is_null, is_number }
    }
}

impl Records {
    pub(crate) fn new(input: Input, dialect: Dialect) -> Self {
        let (unescaped, fields) = (Vec::new(), Vec::new());
        Self {
            input,
            dialect,
            line_end: None,
            lines: 0,
            line: 1,
            raw: 0..0,
            is_plain: true,
            unescaped,
            fields,
        }
    }

    /// Reads the next record. Returns false if there is none, or none yet.
    pub(crate) fn advance(&mut self) -> Result<bool> {
        loop {
            if self.input.rest().is_empty() || self.input.is_waiting() {
                return Ok(false);
            }
            self.line = self.lines + 1;
            let is_skipped = self.lines < self.dialect.skip
                || self.input.rest().first() == self.dialect.comment.as_ref();
            let Some(len) = self.split(is_skipped)? else {
                return self.input.wait().map(|()| false);
            };
            if self.dialect.syntax != Syntax::FileCsv && self.raw() == b"\\." {
                self.input.stop();
                return Ok(false);
            }
            self.lines += 1;
            if !self.is_plain {
                self.lines +=
                    memchr_iter(self.line_end.unwrap_or(b'\n'), self.raw()).count() as u64;
            }
            self.input.at = self.input.buffer.len().min(self.input.at + len + 1);
            if !is_skipped {
                return Ok(true);
            }
        }
    }

    /// Finds the fields of the next record. Returns its length, if it is complete.
    fn split(&mut self, is_skipped: bool) -> Result<Option<usize>> {
        let (rest, dialect) = (self.input.rest(), &self.dialect);
        let line_end = self.line_end.unwrap_or(b'\r');
        let mut len = find_end(rest, line_end);
        let line = without_returns(&rest[..len]);
        self.fields.clear();
        self.unescaped.clear();
        self.is_plain = is_skipped
            || match dialect.syntax {
                Syntax::Text => memchr(b'\\', line).is_none(),
                _ => dialect.is_plain() && memchr(dialect.quote, line).is_none(),
            };
        let marks = (dialect.delimiter, &dialect.null[..]);
        if self.is_plain {
            split_plain(line, marks, &mut self.fields);
        } else if dialect.syntax == Syntax::Text {
            len = find_unescaped_end(rest, line_end);
            let line = without_returns(&rest[..len]);
            let end = len.min(line.len() + usize::from(ends_with_escape(line)));
            split_text(&rest[..end], marks, &mut self.unescaped, &mut self.fields);
        } else {
            match split_csv(rest, dialect, line_end, &mut self.unescaped, &mut self.fields) {
                Some(found) => len = found,
                None if self.input.has_ended => {
                    return Err(Error::format("unterminated CSV quoted field"));
                }
                None => return Ok(None),
            }
        }
        self.raw = self.input.at..self.input.at + without_returns(&rest[..len]).len();
        if line_end == b'\r' {
            let returns = rest[len..].iter().take_while(|byte| **byte == b'\r').count();
            let end = match rest.get(len + returns) {
                None if !self.input.has_ended => return Ok(None),
                Some(b'\n') => {
                    len += returns;
                    b'\n'
                }
                _ => b'\r',
            };
            self.line_end.get_or_insert(end);
        }
        Ok((len < rest.len() || self.input.has_ended).then_some(len))
    }

    /// Returns the current record as it was sent.
    pub(crate) fn raw(&self) -> &[u8] {
        &self.input.buffer[self.raw.clone()]
    }

    /// Returns the bytes that the fields refer to.
    pub(crate) fn text(&self) -> &[u8] {
        if self.is_plain { self.raw() } else { &self.unescaped }
    }

    /// Returns the fields, with invalid bytes replaced, and a workbook's numbers in the style of its texts.
    pub(crate) fn values(&self) -> impl Iterator<Item = Cow<'_, str>> {
        self.fields.iter().map(|field| {
            let value = String::from_utf8_lossy(&self.text()[field.start..field.end]);
            let has_comma = field.is_number && self.dialect.has_decimal_commas;
            if has_comma { Cow::Owned(value.replace('.', ",")) } else { value }
        })
    }

    pub(crate) fn is_blank(&self) -> bool {
        let is_null_mark = self.dialect.syntax == Syntax::Text && !self.is_plain;
        !is_null_mark
            && self.fields.len() <= FIELDS_MAX
            && self.values().all(|value| value.trim().is_empty())
    }

    /// Returns whether the record of a file is a spreadsheet's empty row, such as `,,,`. COPY keeps PostgreSQL's
    /// meaning, a row of NULLs, wherever the table takes one.
    #[inline]
    pub(crate) fn is_empty_row(&self) -> bool {
        let [first, _, ..] = self.fields[..] else { return false };
        self.dialect.syntax == Syntax::FileCsv
            && self.text()[first.start..first.end].iter().all(u8::is_ascii_whitespace)
            && self.is_blank()
    }

    /// Returns whether a record that is not a valid row carries no data: an empty row, or a comment in a file.
    pub(crate) fn is_filler(&self) -> bool {
        let is_comment = self.fields.len() == 1 && self.raw().starts_with(b"#");
        self.is_blank() || (is_comment && self.dialect.syntax == Syntax::FileCsv)
    }

    /// Goes back to the start of a file.
    pub(crate) fn restart(&mut self) {
        self.input.seek(0);
        (self.lines, self.line_end) = (0, None);
    }

    /// Has the current record read again.
    pub(crate) fn unread(&mut self) {
        self.input.seek(self.raw.start);
        self.lines = self.line - 1;
    }

    /// Lets `look` read on, then goes back.
    pub(crate) fn peek<T>(&mut self, look: impl FnOnce(&mut Self) -> T) -> T {
        let (at, lines) = (self.input.at, self.lines);
        let found = look(self);
        self.input.seek(at);
        self.lines = lines;
        found
    }

    /// Looks ahead for a date in a field that shows the order of day and month.
    pub(crate) fn find_date_order(&mut self, field: usize) -> Option<DateOrder> {
        self.peek(|records| {
            while records.advance().ok()? {
                let value = records.values().nth(field).unwrap_or_default();
                if let Some(order) = NumericDate::of(value.trim()).and_then(|date| date.order()) {
                    return Some(order);
                }
            }
            None
        })
    }

    /// Returns the error of a record that does not have one field for each name.
    pub(crate) fn width_error(&self, names: &[String]) -> Error {
        let error = Error::format(match names.get(self.fields.len()) {
            Some(name) => format!("missing data for column \"{name}\""),
            None => "extra data after last expected column".to_owned(),
        });
        let fits = |other: &u8| {
            let count = memchr_iter(*other, self.raw()).count();
            *other != self.dialect.delimiter && count > 0 && count + 1 == names.len()
        };
        error.hint(match DELIMITERS.into_iter().find(fits) {
            _ if self.raw().starts_with(b"#") => {
                "the option comment '#' skips such lines".to_owned()
            }
            Some(b'\t') => "the line fits the option delimiter E'\\t'".to_owned(),
            Some(other) => format!("the line fits the option delimiter '{}'", char::from(other)),
            None => format!("expected {} fields, found {}", names.len(), self.fields.len()),
        })
    }
}

/// Appends a record of CSV. `None` is NULL.
pub(crate) fn push_record(csv: &mut String, values: impl Iterator<Item = Option<impl AsRef<str>>>) {
    for (at, value) in values.enumerate() {
        csv.extend((at > 0).then_some(','));
        if let Some(value) = value {
            csv.extend(["\"", &value.as_ref().replace('"', "\"\""), "\""]);
        }
    }
    csv.push('\n');
}

/// One field beyond the limit is enough to have a line refused.
#[inline]
fn add_field(fields: &mut Vec<Field>, field: Field) {
    if fields.len() <= FIELDS_MAX {
        fields.push(field);
    }
}

/// Returns the length of the first line.
fn find_end(rest: &[u8], line_end: u8) -> usize {
    let end = if line_end == b'\n' { memchr(b'\n', rest) } else { memchr2(b'\n', b'\r', rest) };
    end.unwrap_or(rest.len())
}

/// As [`find_end`], but a line end after a backslash belongs to the field.
fn find_unescaped_end(rest: &[u8], line_end: u8) -> usize {
    let mut from = 0;
    loop {
        let at = from + find_end(&rest[from..], line_end);
        if !ends_with_escape(&rest[..at]) || at == rest.len() {
            return at;
        }
        from = at + 1;
    }
}

fn ends_with_escape(text: &[u8]) -> bool {
    text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

fn without_returns(mut line: &[u8]) -> &[u8] {
    while let [rest @ .., b'\r'] = line {
        line = rest;
    }
    line
}

/// Splits the first record of `rest`. Returns its length, or `None` if a quote is not closed.
fn split_csv(
    rest: &[u8],
    dialect: &Dialect,
    line_end: u8,
    text: &mut Vec<u8>,
    fields: &mut Vec<Field>,
) -> Option<usize> {
    let Dialect { delimiter, quote, trims, .. } = *dialect;
    let (mut at, mut start, mut quoted_end) = (0, 0, None);
    loop {
        let byte = rest.get(at).copied().unwrap_or(b'\n');
        at += 1;
        let is_last = byte == b'\n' || byte == line_end;
        if is_last || byte == delimiter {
            let is_padding = |byte: &u8| (is_last && *byte == b'\r') || (trims && *byte == b' ');
            while text[quoted_end.unwrap_or(start)..].last().is_some_and(is_padding) {
                text.pop();
            }
            add_field(fields, dialect.field(text, start, quoted_end.is_some()));
            if is_last {
                return Some(at - 1);
            }
            (start, quoted_end) = (text.len(), None);
        } else if byte == quote
            && (dialect.syntax == Syntax::CopyCsv
                || (quoted_end.is_none() && text[start..].trim_ascii_end().is_empty()))
        {
            at += unquote(&rest[at..], dialect, text)?;
            quoted_end = Some(text.len());
        } else if !(trims && byte == b' ' && text.len() == start) {
            text.push(byte);
        }
    }
}

/// Copies what follows an opening quote. Returns its length with the closing quote.
fn unquote(rest: &[u8], dialect: &Dialect, text: &mut Vec<u8>) -> Option<usize> {
    let Dialect { quote, escape, .. } = *dialect;
    let mut from = 0;
    loop {
        let at = from + memchr2(quote, escape, &rest[from..])?;
        text.extend_from_slice(&rest[from..at]);
        from = at + 1;
        match rest.get(from) {
            Some(next) if rest[at] == escape && (*next == quote || *next == escape) => {
                text.push(*next);
                from += 1;
            }
            _ if rest[at] == quote => return Some(from),
            _ => text.push(escape),
        }
    }
}

/// Splits a line in which nothing is escaped or in quotes.
fn split_plain(line: &[u8], (delimiter, null): (u8, &[u8]), fields: &mut Vec<Field>) {
    let mut start = 0;
    for (number, part) in line.chunks(64).enumerate() {
        let mut ends = positions(delimiter, part);
        fields.extend((0..ends.count_ones()).map(|_| {
            let end = number * 64 + ends.trailing_zeros() as usize;
            ends &= ends - 1;
            Field {
                start: std::mem::replace(&mut start, end + 1),
                end,
                is_null: false,
                is_number: false,
            }
        }));
        if fields.len() > FIELDS_MAX {
            break;
        }
    }
    fields.push(Field { start, end: line.len(), is_null: false, is_number: false });
    fields.truncate(FIELDS_MAX + 1);
    // Most lines cannot hold a mark of NULL: it has a backslash, or a letter that they lack.
    if null.first().is_none_or(|first| memchr(*first, line).is_some()) {
        for field in fields {
            field.is_null = line[field.start..field.end] == *null;
        }
    }
}

/// Returns a bit for each of up to 64 bytes: whether it is `byte`. Fields are too short for a call of memchr each.
#[inline]
fn positions(byte: u8, part: &[u8]) -> u64 {
    /// Multiplying by this moves the lowest bit of each byte into the highest byte.
    const GATHERER: u64 = 0x0102_0408_1020_4080;
    let mut padded = [!byte; 64];
    padded[..part.len()].copy_from_slice(part);
    let flags = padded.map(|other| u8::from(other == byte));
    let gather = |flags: &[u8; 8]| u64::from_le_bytes(*flags).wrapping_mul(GATHERER) >> 56;
    flags.as_chunks().0.iter().rev().fold(0, |bits, flags| bits << 8 | gather(flags))
}

fn split_text(
    line: &[u8],
    (delimiter, null): (u8, &[u8]),
    text: &mut Vec<u8>,
    fields: &mut Vec<Field>,
) {
    let (mut raw_start, mut start) = (0, text.len());
    let mut at = 0;
    loop {
        let rest = &line[at..];
        let plain = memchr2(b'\\', delimiter, rest).unwrap_or(rest.len());
        text.extend_from_slice(&rest[..plain]);
        at += plain;
        match line.get(at) {
            Some(byte) if *byte == b'\\' => {
                let (value, used) = unescape(&line[at + 1..]);
                text.extend(value);
                at += 1 + used;
            }
            end => {
                // NULL is told by the raw bytes: an escaped one is a value.
                let is_null = &line[raw_start..at] == null;
                if is_null {
                    text.truncate(start);
                }
                add_field(fields, Field { start, end: text.len(), is_null, is_number: false });
                if end.is_none() {
                    return;
                }
                at += 1;
                (raw_start, start) = (at, text.len());
            }
        }
    }
}

/// Returns what stands behind a backslash, and how many bytes it took.
fn unescape(rest: &[u8]) -> (Option<u8>, usize) {
    let digits = |base: u32, max: usize, from: &[u8]| {
        let digits: Vec<u32> =
            from.iter().take(max).map_while(|byte| char::from(*byte).to_digit(base)).collect();
        let value = digits.iter().fold(0_u32, |value, digit| value * base + digit);
        (Some((value & 0xff) as u8), digits.len())
    };
    match rest.first() {
        None => (Some(b'\\'), 0),
        Some(b'b') => (Some(8), 1),
        Some(b'f') => (Some(12), 1),
        Some(b'n') => (Some(b'\n'), 1),
        Some(b'r') => (Some(b'\r'), 1),
        Some(b't') => (Some(b'\t'), 1),
        Some(b'v') => (Some(11), 1),
        Some(b'x') if rest.get(1).is_some_and(u8::is_ascii_hexdigit) => {
            let (value, used) = digits(16, 2, &rest[1..]);
            (value, used + 1)
        }
        Some(b'0'..=b'7') => digits(8, 3, rest),
        Some(other) => (Some(*other), 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_is_found_beside_any_other() {
        for (byte, other) in
            (0..=u8::MAX).flat_map(|byte| (0..=u8::MAX).map(move |other| (byte, other)))
        {
            let line = [byte, other, other, byte, byte, other, byte, other, other, byte, other];
            let expected = memchr_iter(byte, &line).fold(0, |bits, at| bits | 1 << at);
            assert_eq!(positions(byte, &line), expected, "{byte} beside {other}");
        }
    }

    #[test]
    fn a_plain_line_of_any_length_is_split_at_each_delimiter() {
        for (len, null) in (0..200).flat_map(|len| [(len, ""), (len, "a")]) {
            let line: String = "a,bcd,,efghij,".chars().cycle().take(len).collect();
            let mut fields = Vec::new();
            split_plain(line.as_bytes(), (b',', null.as_bytes()), &mut fields);
            let found = fields.iter().map(|field| (&line[field.start..field.end], field.is_null));
            assert!(found.eq(line.split(',').map(|text| (text, text == null))), "{line}");
        }
    }
}
