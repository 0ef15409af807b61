//! Line protocol: bytes to columns.
//!
//! `measurement[,tag=value…] field=value[,field=value…] [time]`, as InfluxDB describes it. Rows of one
//! table with the same fields make one batch, for a batch writes every column it names. A line that is
//! wrong is reported with its number, and the others are kept.
#![deny(clippy::indexing_slicing)]

mod order;
mod pieces;
mod precision;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BooleanBuilder, Float64Builder, Int64Builder, StringBuilder, UInt64Builder,
};
use foldhash::fast::RandomState;
use memchr::{memchr, memchr_iter, memmem};
use model::{RowBatch, TagSet};

use pieces::Piece;
pub use pieces::parse;
pub use precision::Precision;

/// The most lines that are reported one by one.
const REPORTED_MAX: usize = 100;
/// The most tables and sets of fields of one body.
const GROUPS_MAX: usize = 10_000;
/// The most tags of a series, and fields of a line.
const TAGS_MAX: usize = 256;
const FIELDS_MAX: usize = model::schema::SERIES_COLUMNS_MAX;

/// What two backslashes in a name or tag mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backslashes {
    /// One backslash, as InfluxDB's manual says and Vector writes.
    #[default]
    Escaped,
    /// Two, as InfluxDB 1 stores them.
    Kept,
}

/// A line that was not taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadLine {
    /// Its number, from 1.
    pub number: usize,
    /// What is wrong.
    pub reason: String,
}

/// What a body of lines says.
#[derive(Debug, Default)]
pub struct Parsed {
    /// The rows, in batches; beside each the numbers of its lines.
    pub batches: Vec<(RowBatch, Vec<u32>)>,
    /// The lines that were not taken, as far as they are reported.
    pub bad: Vec<BadLine>,
    /// How many were not taken.
    pub bad_count: usize,
    /// How many were.
    pub good_count: usize,
}

/// Reads messages into common batches, up to the first with a bad line. No string runs on into the next
/// message. `time_of` is called with the index of each message that has lines without a time.
pub fn parse_messages<'a>(
    messages: impl Iterator<Item = &'a [u8]>,
    precision: Precision,
    mut time_of: impl FnMut(usize) -> i64,
) -> Result<Vec<RowBatch>, BadLine> {
    let (mut reading, mut parsed, mut number) = (Reading::default(), Parsed::default(), 1);
    for (index, rest) in messages.enumerate() {
        let (mut lines, mut time) = (Lines { rest, number, texts_end: true }, None);
        reading.lines(
            &mut lines,
            precision,
            &mut || *time.get_or_insert_with(|| time_of(index)),
            &mut parsed,
        );
        if let Some(bad) = parsed.bad.first() {
            return Err(BadLine { number: bad.number + 1 - number, reason: bad.reason.clone() });
        }
        number = lines.number;
    }
    parsed.batches = reading.finish();
    order::let_last_lines_win(&mut parsed);
    Ok(parsed.batches.into_iter().map(|(batch, _)| batch).collect())
}

/// Reads some of a body's lines.
fn parse_piece(
    piece: Piece<'_>,
    precision: Precision,
    now_ns: i64,
    backslashes: Backslashes,
) -> Parsed {
    let mut reading = Reading { backslashes, ..Reading::default() };
    let mut parsed = Parsed::default();
    let Piece { bytes, number, texts_end } = piece;
    reading.lines(
        &mut Lines { rest: bytes, number, texts_end },
        precision,
        &mut || now_ns,
        &mut parsed,
    );
    parsed.batches = reading.finish();
    order::let_last_lines_win(&mut parsed);
    parsed
}

/// The lines of a body, one after another.
struct Lines<'a> {
    rest: &'a [u8],
    /// The number of the line that comes next.
    number: usize,
    /// No text that never ends was met so far: each costs a look at all that follows, so only one is.
    texts_end: bool,
}

impl<'a> Iterator for Lines<'a> {
    type Item = (usize, &'a [u8]);

    /// Splits off a line. A newline within a text does not end it.
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let number = self.number;
        let newline = memchr(b'\n', self.rest).unwrap_or(self.rest.len());
        let first = self.rest.get(..newline).unwrap_or_default();
        let mut end = newline;
        if self.texts_end
            && let Some(fields) = fields_with_quotes(first)
        {
            match quoted_end(self.rest.get(fields..).unwrap_or_default()) {
                Some(found) => end = fields + found,
                // It spoils its line, not all that follow.
                None => self.texts_end = false,
            }
        }
        let line = self.rest.get(..end).unwrap_or_default();
        self.rest = self.rest.get(end + 1..).unwrap_or_default();
        self.number += 1 + if end == newline { 0 } else { memchr_iter(b'\n', line).count() };
        Some((number, line))
    }
}

/// Returns where the fields of a line begin, where there are quotes in them: quotes in comments and tags are
/// letters like others.
fn fields_with_quotes(line: &[u8]) -> Option<usize> {
    memchr(b'"', line)?;
    let blanks = line.len() - line.trim_ascii_start().len();
    let line = line.trim_ascii_start();
    if line.starts_with(b"#") {
        return None;
    }
    let (head, fields) = split_unescaped(line, b' ')?;
    memchr(b'"', fields).map(|_| blanks + head.len() + 1)
}

/// Returns where fields with quotes end, and their line; `None` where the last of them never does.
fn quoted_end(bytes: &[u8]) -> Option<usize> {
    // In the name of a field a quote is a letter.
    let (mut quoted, mut escaped, mut in_value) = (false, false, false);
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            b'\n' if !quoted => return Some(at),
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'=' | b',' if !quoted => in_value = *byte == b'=',
            b'"' if in_value => quoted = !quoted,
            _ => {}
        }
    }
    (!quoted).then_some(bytes.len())
}

/// A table and the tags of a series, as a line begins.
#[derive(Clone, Debug)]
struct Head {
    table: String,
    tags: TagSet,
}

/// What the lines read so far say, and what is kept so that the next costs no allocation.
#[derive(Default)]
struct Reading<'a> {
    backslashes: Backslashes,
    groups: Vec<Group>,
    heads: Vec<Head>,
    /// A head as it is written → its place.
    places: HashMap<&'a [u8], u32, RandomState>,
    /// Table and fields with their types → group.
    by_shape: HashMap<Vec<u8>, usize, RandomState>,
    /// The shape of the line being read, and its fields.
    shape: Vec<u8>,
    fields: Vec<(&'a [u8], Value<'a>)>,
    /// The group that `fields` went to; none after a bad line.
    last: Option<usize>,
}

/// Rows of one table that have the same fields.
struct Group {
    table: String,
    /// The places of the heads of its series.
    series: Vec<u32>,
    /// A head's place → the number of its series.
    numbers: HashMap<u32, u32, RandomState>,
    row_series: Vec<u32>,
    times: Vec<i64>,
    lines: Vec<u32>,
    fields: Vec<(String, Column)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Value<'a> {
    F64(f64),
    I64(i64),
    U64(u64),
    Bool(bool),
    /// Between the quotes, escapes and all.
    Text(&'a [u8]),
}

enum Column {
    F64(Float64Builder),
    I64(Int64Builder),
    U64(UInt64Builder),
    Bool(BooleanBuilder),
    Text(StringBuilder),
}

impl<'a> Reading<'a> {
    fn lines(
        &mut self,
        lines: &mut Lines<'a>,
        precision: Precision,
        now_ns: &mut dyn FnMut() -> i64,
        parsed: &mut Parsed,
    ) {
        let backslashes = self.backslashes;
        for (number, line) in lines {
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with(b"#") {
                continue;
            }
            let mut read = |split| self.line(line, split, (precision, &mut *now_ns), number);
            let split: Split = match backslashes {
                Backslashes::Escaped => split_unescaped,
                Backslashes::Kept => split_as_influx1,
            };
            let taken = read(split).or_else(|reason| match memmem::find(line, br"\\") {
                Some(_) if backslashes == Backslashes::Escaped => {
                    read(split_as_influx1).map_err(|_| reason)
                }
                _ => Err(reason),
            });
            match taken {
                Ok(()) => parsed.good_count += 1,
                Err(reason) => {
                    parsed.bad_count += 1;
                    if parsed.bad.len() < REPORTED_MAX {
                        parsed.bad.push(BadLine { number, reason });
                    }
                }
            }
        }
    }

    fn line(
        &mut self,
        line: &'a [u8],
        split: Split,
        (precision, now_ns): (Precision, &mut dyn FnMut() -> i64),
        number: usize,
    ) -> Result<(), String> {
        let (written, rest) = split(line, b' ').ok_or("no fields")?;
        let head = match self.places.get(written) {
            Some(place) => *place,
            None => {
                let place = u32::try_from(self.heads.len()).map_err(|_| "too many series")?;
                self.heads.push(parse_head(written, split, self.backslashes)?);
                self.places.insert(written, place);
                place
            }
        };
        let last = self.last.take();
        let (rest, are_alike) = parse_fields(rest.trim_ascii_start(), &mut self.fields)?;
        let rest = rest.trim_ascii();
        let time = if rest.is_empty() { now_ns() } else { parse_time(rest, precision)? };
        let group = self.group(head, last.filter(|_| are_alike))?;
        self.last = Some(group);
        let group = self.groups.get_mut(group).ok_or("no group")?;
        // All is checked before the first column grows, so that columns stay of one length.
        if self.fields.iter().any(|(_, value)| value.is_bad_text()) {
            return Err("text is not UTF-8".to_owned());
        }
        let next = group.series.len() as u32;
        let series = *group.numbers.entry(head).or_insert(next);
        if series == next {
            group.series.push(head);
        }
        group.row_series.push(series);
        group.times.push(time);
        group.lines.push(number as u32);
        for ((_, column), (_, value)) in group.fields.iter_mut().zip(&self.fields) {
            column.push(value);
        }
        Ok(())
    }

    /// Returns the group of the fields just read, of the table a head names. `alike` is a group with such fields.
    fn group(&mut self, head: u32, alike: Option<usize>) -> Result<usize, String> {
        let head = self.heads.get(head as usize).ok_or("no head")?;
        let is_of_table =
            |at: &usize| self.groups.get(*at).is_some_and(|group| group.table == head.table);
        if let Some(group) = alike.filter(is_of_table) {
            return Ok(group);
        }
        self.shape.clear();
        // Each part behind its length: names may hold any byte.
        let mut put = |code: u8, name: &[u8]| {
            self.shape.push(code);
            self.shape.extend_from_slice(&name.len().to_le_bytes());
            self.shape.extend_from_slice(name);
        };
        put(0, head.table.as_bytes());
        self.fields.iter().for_each(|(name, value)| put(value.code(), name));
        if let Some(group) = self.by_shape.get(&self.shape) {
            return Ok(*group);
        }
        if self.groups.len() == GROUPS_MAX {
            return Err(format!("more than {GROUPS_MAX} tables and sets of fields"));
        }
        self.groups.push(Group::new(&head.table, &self.fields, self.backslashes)?);
        self.by_shape.insert(self.shape.clone(), self.groups.len() - 1);
        Ok(self.groups.len() - 1)
    }

    fn finish(self) -> Vec<(RowBatch, Vec<u32>)> {
        let heads = self.heads;
        self.groups.into_iter().map(|group| group.finish(&heads)).collect()
    }
}

impl Group {
    fn new(
        table: &str,
        fields: &[(&[u8], Value<'_>)],
        backslashes: Backslashes,
    ) -> Result<Self, String> {
        let mut columns: Vec<(String, Column)> = Vec::with_capacity(fields.len());
        for (name, value) in fields {
            let name = unescape(name, backslashes.in_names())?;
            check_name(&name, "field")?;
            columns.push((name, Column::of(*value)));
        }
        Ok(Self {
            table: table.to_owned(),
            series: Vec::new(),
            numbers: HashMap::default(),
            row_series: Vec::new(),
            times: Vec::new(),
            lines: Vec::new(),
            fields: columns,
        })
    }

    fn finish(self, heads: &[Head]) -> (RowBatch, Vec<u32>) {
        let series = self.series.iter().filter_map(|place| heads.get(*place as usize));
        let fields = self.fields.into_iter().map(|(name, column)| (name, column.finish()));
        let batch = RowBatch {
            table: self.table,
            series: series.map(|head| head.tags.clone()).collect(),
            row_series: self.row_series,
            times: self.times,
            fields: fields.collect(),
        };
        (batch, self.lines)
    }
}

impl Value<'_> {
    fn code(&self) -> u8 {
        match self {
            Self::F64(_) => 1,
            Self::I64(_) => 2,
            Self::U64(_) => 3,
            Self::Bool(_) => 4,
            Self::Text(_) => 5,
        }
    }

    /// Returns whether it is a text that is not UTF-8. A backslash more or less changes nothing in that.
    fn is_bad_text(&self) -> bool {
        matches!(self, Self::Text(raw) if std::str::from_utf8(raw).is_err())
    }
}

/// Takes the backslashes away that stand before a quote or a backslash.
fn text_of(raw: &[u8]) -> Cow<'_, str> {
    if memchr(b'\\', raw).is_none() {
        return String::from_utf8_lossy(raw);
    }
    let mut text = Vec::with_capacity(raw.len());
    let mut bytes = raw.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        let escaped = byte == b'\\' && matches!(bytes.peek(), Some(b'"' | b'\\'));
        text.push(if escaped { bytes.next().unwrap_or(byte) } else { byte });
    }
    Cow::Owned(String::from_utf8_lossy(&text).into_owned())
}

impl Column {
    fn of(value: Value<'_>) -> Self {
        match value {
            Value::F64(_) => Self::F64(Float64Builder::with_capacity(0)),
            Value::I64(_) => Self::I64(Int64Builder::with_capacity(0)),
            Value::U64(_) => Self::U64(UInt64Builder::with_capacity(0)),
            Value::Bool(_) => Self::Bool(BooleanBuilder::with_capacity(0)),
            Value::Text(_) => Self::Text(StringBuilder::with_capacity(0, 0)),
        }
    }

    /// Adds a value of the column's type, which the group's shape promises.
    fn push(&mut self, value: &Value<'_>) {
        match (self, value) {
            (Self::F64(builder), Value::F64(value)) => builder.append_value(*value),
            (Self::I64(builder), Value::I64(value)) => builder.append_value(*value),
            (Self::U64(builder), Value::U64(value)) => builder.append_value(*value),
            (Self::Bool(builder), Value::Bool(value)) => builder.append_value(*value),
            (Self::Text(builder), Value::Text(raw)) => builder.append_value(text_of(raw)),
            _ => unreachable!("a group's rows have the types of its shape"),
        }
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::F64(mut builder) => Arc::new(builder.finish()),
            Self::I64(mut builder) => Arc::new(builder.finish()),
            Self::U64(mut builder) => Arc::new(builder.finish()),
            Self::Bool(mut builder) => Arc::new(builder.finish()),
            Self::Text(mut builder) => Arc::new(builder.finish()),
        }
    }
}

/// Splits at the first byte of a value that is not escaped.
type Split = fn(&[u8], u8) -> Option<(&[u8], &[u8])>;

/// Splits as InfluxDB 1 does, where a backslash does not escape another. Its clients write `C:\\ ,` for a tag that
/// ends in a backslash. Lines that cannot be read otherwise are read this way.
fn split_as_influx1(bytes: &[u8], wanted: u8) -> Option<(&[u8], &[u8])> {
    let mut parts =
        memchr_iter(wanted, bytes).filter_map(|at| Some((bytes.get(..at)?, bytes.get(at + 1..)?)));
    parts.find(|(before, _)| !before.ends_with(b"\\"))
}

/// Splits at the first `wanted` that is not escaped by a backslash.
fn split_unescaped(bytes: &[u8], wanted: u8) -> Option<(&[u8], &[u8])> {
    let mut from = 0;
    loop {
        let at = from + memchr(wanted, bytes.get(from..)?)?;
        let before = bytes.get(..at)?;
        let backslashes = before.iter().rev().take_while(|byte| **byte == b'\\').count();
        if backslashes % 2 == 0 {
            return Some((before, bytes.get(at + 1..)?));
        }
        from = at + 1;
    }
}

impl Backslashes {
    /// Returns what a backslash escapes in the name of a measurement or a field.
    fn in_names(self) -> &'static [u8] {
        if self == Self::Kept { b",= \"" } else { b",= \\" }
    }

    /// Returns what it escapes in the name and the value of a tag.
    fn in_tags(self) -> &'static [u8] {
        if self == Self::Kept { b",= " } else { b",= \\" }
    }
}

/// Removes the backslashes that stand before one of the `escaped` bytes.
fn unescape(bytes: &[u8], escaped: &[u8]) -> Result<String, String> {
    let mut text = Vec::with_capacity(bytes.len());
    let mut rest = bytes.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        text.push(rest.next_if(|next| byte == b'\\' && escaped.contains(next)).unwrap_or(byte));
    }
    String::from_utf8(text).map_err(|_| "a name or tag is not UTF-8".to_owned())
}

fn check_name(name: &str, what: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err(format!("empty {what} name"));
    }
    if name.len() > model::schema::NAME_BYTES_MAX {
        return Err(format!("{what} name longer than {} bytes", model::schema::NAME_BYTES_MAX));
    }
    Ok(())
}

fn parse_head(head: &[u8], split: Split, backslashes: Backslashes) -> Result<Head, String> {
    let (table, mut rest) = match split(head, b',') {
        Some((table, rest)) => (table, Some(rest)),
        None => (head, None),
    };
    let table = unescape(table, backslashes.in_names())?;
    check_name(&table, "measurement")?;
    let mut tags: Vec<(String, String)> = Vec::new();
    while let Some(all) = rest {
        let (pair, after) = match split(all, b',') {
            Some((pair, after)) => (pair, Some(after)),
            None => (all, None),
        };
        rest = after;
        let (name, value) = split(pair, b'=').ok_or("a tag without a value")?;
        let (name, value) =
            (unescape(name, backslashes.in_tags())?, unescape(value, backslashes.in_tags())?);
        check_name(&name, "tag")?;
        if value.is_empty() {
            return Err(format!("tag \"{name}\" is empty"));
        }
        if tags.iter().any(|(other, _)| *other == name) {
            return Err(format!("tag \"{name}\" twice"));
        }
        if tags.len() == TAGS_MAX {
            return Err(format!("more than {TAGS_MAX} tags"));
        }
        tags.push((name, value));
    }
    Ok(Head { table, tags: TagSet::new(&tags) })
}

/// Reads the fields in the place of those of the line before. Returns what follows them, and whether they have the
/// names and types of those.
fn parse_fields<'a>(
    mut rest: &'a [u8],
    fields: &mut Vec<(&'a [u8], Value<'a>)>,
) -> Result<(&'a [u8], bool), String> {
    let (mut count, mut are_alike) = (0, true);
    let rest = loop {
        if count == fields.len() {
            fields.push((&[], Value::Bool(false)));
        }
        let (name, value) = fields.get_mut(count).ok_or("no field")?;
        // Comparing a name is quicker than looking for its end.
        let after = match rest.strip_prefix(*name).and_then(|after| after.strip_prefix(b"=")) {
            Some(after) if !name.is_empty() => after,
            _ => {
                are_alike = false;
                let found = parse_field_name(rest)?;
                *name = found.0;
                found.1
            }
        };
        let code = value.code();
        let after = parse_value(after, value)?;
        are_alike &= value.code() == code;
        if count == FIELDS_MAX {
            return Err(format!("more than {FIELDS_MAX} fields"));
        }
        count += 1;
        match after.split_first() {
            Some((b',', more)) => rest = more,
            Some((b' ', more)) => break more,
            None => break after,
            Some(_) => return Err("something follows a field's value".to_owned()),
        }
    };
    are_alike &= count == fields.len();
    fields.truncate(count);
    Ok((rest, are_alike))
}

/// Returns the name of a field, and what follows its equals sign.
fn parse_field_name(bytes: &[u8]) -> Result<(&[u8], &[u8]), String> {
    let is_name = |name: &[u8]| {
        !name.is_empty() && b" ,".iter().all(|byte| split_unescaped(name, *byte).is_none())
    };
    let found = split_unescaped(bytes, b'=').filter(|(name, _)| is_name(name));
    found.ok_or_else(|| "a field without a value".to_owned())
}

/// Reads a value into its place, and returns what follows it. Returning the value would stall the processor on a copy.
fn parse_value<'a>(bytes: &'a [u8], value: &mut Value<'a>) -> Result<&'a [u8], String> {
    if let Some(quoted) = bytes.strip_prefix(b"\"") {
        let (text, after) = split_unescaped(quoted, b'"').ok_or("a text without its end")?;
        *value = Value::Text(text);
        return Ok(after);
    }
    let end = bytes.iter().position(|byte| matches!(byte, b',' | b' ')).unwrap_or(bytes.len());
    let (token, after) = bytes.split_at(end);
    let wrong = || format!("not a value: {}", String::from_utf8_lossy(token));
    match token {
        b"t" | b"T" | b"true" | b"True" | b"TRUE" => *value = Value::Bool(true),
        b"f" | b"F" | b"false" | b"False" | b"FALSE" => *value = Value::Bool(false),
        [digits @ .., b'i'] => {
            *value = Value::I64(lexical_core::parse(digits).map_err(|_| wrong())?)
        }
        [digits @ .., b'u'] => {
            *value = Value::U64(lexical_core::parse(digits).map_err(|_| wrong())?)
        }
        digits => {
            let number =
                lexical_core::parse::<f64>(digits).ok().filter(|number| number.is_finite());
            *value = Value::F64(number.ok_or_else(wrong)?);
        }
    }
    Ok(after)
}

fn parse_time(bytes: &[u8], precision: Precision) -> Result<i64, String> {
    let wrong = || format!("not a time: {}", String::from_utf8_lossy(bytes));
    let number = lexical_core::parse::<i64>(bytes).map_err(|_| wrong())?;
    precision.check(number)?;
    number.checked_mul(precision.unit_ns(number)).ok_or_else(wrong)
}

#[cfg(test)]
mod tests;
