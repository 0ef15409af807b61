//! Splits JSON into objects and their members: one object a line, objects over several lines, or one array.
//!
//! `NaN` and `Infinity` are numbers, as Python writes them. Digits are kept as written, so none is lost.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use arrow::datatypes::{DataType, Fields};
use memchr::{memchr_iter, memchr2};
use model::input_error::{Error, Result};
use model::schema::COLUMNS_MAX;

use crate::cells::Cell;
use crate::input::{self, Input, ROW_BYTES_MAX};
use crate::sample::Sampled;

/// The most keys of an object or a sample.
pub(crate) const KEYS_MAX: usize = 4 * COLUMNS_MAX;
/// The most values of a list or an object that is taken apart in memory.
pub(crate) const CHILDREN_MAX: usize = 1_000_000;
/// An object that lies deeper, or under a longer path, stays one value.
pub(crate) const DEPTH_MAX: usize = 16;
const PATH_BYTES_MAX: usize = 512;

/// Which objects within a row give their members to it, under keys such as `tags.meter`.
#[derive(Default)]
pub(crate) struct Nesting {
    /// The keys of the row that have such objects.
    pub(crate) parents: HashSet<String>,
    /// Whether all keys count as such.
    pub(crate) takes_all: bool,
    /// The paths below them that stay one value.
    pub(crate) whole: HashSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Bool,
    Number,
    Text,
    /// An object or an array.
    Nested,
}

/// A key and its value, as ranges of [`JsonRecords::text`].
pub(crate) struct Member {
    pub(crate) key: Range<usize>,
    value: Range<usize>,
    pub(crate) kind: Kind,
}

/// A member of an object, or an element of a list with its index as the key.
pub(crate) struct Child {
    pub(crate) key: String,
    pub(crate) text: String,
    pub(crate) kind: Kind,
}

/// Reads one object after another.
pub(crate) struct JsonRecords {
    pub(crate) input: Input,
    pub(crate) nesting: Option<Nesting>,
    is_in_array: bool,
    /// Whether each object that was read stands on one line, and in no array.
    pub(crate) is_line_delimited: bool,
    /// How many line ends were read.
    lines: u64,
    /// The line on which the current object begins.
    pub(crate) line: u64,
    /// The current object, followed by those of its texts that had escapes.
    pub(crate) text: String,
    pub(crate) members: Vec<Member>,
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::new("22P02", format!("invalid input syntax for type json: {why}"))
}

impl JsonRecords {
    pub(crate) fn new(input: Input) -> Self {
        Self {
            input,
            nesting: None,
            is_in_array: false,
            is_line_delimited: true,
            lines: 0,
            line: 1,
            text: String::new(),
            members: Vec::new(),
        }
    }

    /// Reads the next object. Returns false if there is none, or none yet.
    pub(crate) fn advance(&mut self) -> Result<bool> {
        if self.input.is_waiting() || !self.find_object()? {
            return Ok(false);
        }
        let rest = self.input.rest();
        let Some(len) = nested_len(rest) else {
            if self.input.has_ended {
                return Err(invalid("the object is not closed"));
            }
            return self.input.wait().map(|()| false);
        };
        let object = input::text(&rest[..len])?;
        object.clone_into(&mut self.text);
        self.members.clear();
        let nesting = self.nesting.as_ref();
        Parser { object, at: 1, text: &mut self.text, nesting }.members(
            &mut self.members,
            None,
            0,
        )?;
        self.lines += memchr_iter(b'\n', object.as_bytes()).count() as u64;
        self.is_line_delimited &= !self.is_in_array && self.lines < self.line;
        self.input.at += len;
        Ok(true)
    }

    fn find_object(&mut self) -> Result<bool> {
        loop {
            self.line = self.lines + 1;
            match (self.input.rest().first(), self.is_in_array) {
                (None, true) if self.input.has_ended => {
                    return Err(invalid("the array is not closed"));
                }
                (None, _) => return Ok(false),
                (Some(b'{'), _) => return Ok(true),
                (Some(b'\n'), _) => self.lines += 1,
                (Some(b' ' | b'\t' | b'\r' | b','), _) => {}
                (Some(b'['), false) | (Some(b']'), true) => self.is_in_array = !self.is_in_array,
                (Some(other), _) => {
                    let error = invalid(format_args!(
                        "expected an object, found \"{}\"",
                        other.escape_ascii()
                    ));
                    return Err(error
                        .hint("write each row as an object, one after another or in one array"));
                }
            }
            self.input.at += 1;
        }
    }

    /// Returns the value of a member; a nested one as its text.
    pub(crate) fn cell(&self, member: &Member) -> Cell<'_> {
        member.kind.cell(&self.text[member.value.clone()])
    }

    /// Returns the paths to the values within a member that is an object, up to its first error.
    pub(crate) fn paths_within(&self, member: &Member) -> Vec<String> {
        let object = &self.text[member.value.clone()];
        if member.kind != Kind::Nested || !object.starts_with('{') {
            return Vec::new();
        }
        let mut text = [object, &self.text[member.key.clone()]].concat();
        let (parent, nesting) = (object.len()..text.len(), Nesting::default());
        let mut parser = Parser { object, at: 1, text: &mut text, nesting: Some(&nesting) };
        let mut members = Vec::new();
        // An object that is not loaded need not be valid.
        drop(parser.members(&mut members, Some(&parent), 1));
        let filled = members.into_iter().filter(|one| one.kind != Kind::Null);
        filled.map(|one| text[one.key].to_owned()).collect()
    }

    /// Samples the first objects, then goes back to the start. An error after the first is left to the reader.
    pub(crate) fn sample(&mut self, rows: usize) -> Result<Vec<Sampled>> {
        let mut sample: Vec<Sampled> = Vec::new();
        let mut places: HashMap<String, usize> = HashMap::new();
        for row in 0..rows {
            match self.advance() {
                Ok(true) if sample.len() < KEYS_MAX => {}
                Err(error) if row == 0 => return Err(error.on_line(self.line)),
                _ => break,
            }
            for member in &self.members {
                let (key, value) =
                    (&self.text[member.key.clone()], &self.text[member.value.clone()]);
                let at = *places.entry(key.to_owned()).or_insert_with(|| {
                    sample.push(Sampled::named(key));
                    sample.len() - 1
                });
                let data_type = match member.kind {
                    Kind::Null => continue,
                    Kind::Bool => DataType::Boolean,
                    Kind::Number if value.parse::<i64>().is_ok() => DataType::Int64,
                    Kind::Number => DataType::Float64,
                    Kind::Text => DataType::Utf8,
                    Kind::Nested => DataType::Struct(Fields::empty()),
                };
                sample[at].widen(data_type);
                sample[at].values.extend((!value.trim().is_empty()).then(|| value.to_owned()));
            }
        }
        self.input.seek(0);
        (self.is_in_array, self.lines) = (false, 0);
        Ok(sample)
    }
}

impl Kind {
    fn cell(self, text: &str) -> Cell<'_> {
        match self {
            Self::Null => Cell::Null,
            Self::Bool => Cell::Bool(text == "true"),
            Self::Number => Cell::Number(text),
            Self::Text | Self::Nested => Cell::Text(text),
        }
    }
}

impl Child {
    /// Returns its value; a nested one as its text.
    pub(crate) fn cell(&self) -> Cell<'_> {
        self.kind.cell(&self.text)
    }

    pub(crate) fn value(&self) -> Option<&str> {
        (self.kind != Kind::Null).then_some(&self.text)
    }
}

/// Takes a text apart that begins as an object or a list.
pub(crate) fn children(object: &str) -> Result<Vec<Child>> {
    let (mut text, mut found) = (object.to_owned(), Vec::new());
    let (start, end) = if object.starts_with('[') { (b'[', b']') } else { (b'{', b'}') };
    let mut parser = Parser { object, at: 0, text: &mut text, nesting: None };
    parser.pass(start, "an object")?;
    while parser.peek() != Some(end) {
        if found.len() == CHILDREN_MAX {
            let message = format!("a list has more than {CHILDREN_MAX} values");
            return Err(Error::new(model::sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let key = if start == b'{' {
            let key = parser.quoted()?;
            parser.pass(b':', "a colon")?;
            parser.text[key].to_owned()
        } else {
            found.len().to_string()
        };
        let (value, kind) = parser.value()?;
        found.push(Child { key, text: parser.text[value].to_owned(), kind });
        if parser.peek() != Some(end) {
            parser.pass(b',', "a comma")?;
        }
    }
    parser.at += 1;
    if parser.peek().is_some() { Err(parser.expected("the end")) } else { Ok(found) }
}

/// Returns the length of the text in quotes that `bytes` begin with, and whether it has escapes.
fn quoted_len(bytes: &[u8]) -> Option<(usize, bool)> {
    let mut from = 1;
    loop {
        let at = from + memchr2(b'"', b'\\', bytes.get(from..)?)?;
        if bytes[at] == b'"' {
            return Some((at + 1, from > 1));
        }
        from = at + 2;
    }
}

/// Returns the length of the object or array that `bytes` begin with.
pub(crate) fn nested_len(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (0, 0_usize);
    loop {
        match bytes.get(at)? {
            b'"' => at += quoted_len(&bytes[at..])?.0 - 1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => return Some(at + 1),
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}

struct Parser<'a> {
    object: &'a str,
    at: usize,
    text: &'a mut String,
    nesting: Option<&'a Nesting>,
}

impl Parser<'_> {
    /// Reads an object up to its closing brace. `parent` is its path, if it lies in another.
    fn members(
        &mut self,
        members: &mut Vec<Member>,
        parent: Option<&Range<usize>>,
        depth: usize,
    ) -> Result<()> {
        while self.peek() != Some(b'}') {
            if members.len() == KEYS_MAX {
                return Err(Error::new(
                    "54000",
                    format!("an object has more than {KEYS_MAX} keys"),
                ));
            }
            let mut key = self.quoted()?;
            if let Some(parent) = parent {
                let start = self.text.len();
                if start > 2 * ROW_BYTES_MAX {
                    return Err(Error::new("54000", "the paths of an object exceed 16 MiB"));
                }
                self.text.extend_from_within(parent.clone());
                self.text.push('.');
                self.text.extend_from_within(key);
                key = start..self.text.len();
            }
            self.pass(b':', "a colon")?;
            let is_parent = self.nesting.is_some_and(|nesting| {
                let path = &self.text[key.clone()];
                let has_room = depth < DEPTH_MAX && path.len() <= PATH_BYTES_MAX;
                has_room
                    && if depth == 0 {
                        nesting.takes_all || nesting.parents.contains(path)
                    } else {
                        !nesting.whole.contains(path)
                    }
            });
            if is_parent && self.peek() == Some(b'{') {
                self.at += 1;
                self.members(members, Some(&key), depth + 1)?;
                self.at += 1;
            } else {
                let (value, kind) = self.value()?;
                if !(is_parent && depth == 0 && kind == Kind::Null) {
                    members.push(Member { key, value, kind });
                }
            }
            if self.peek() != Some(b'}') {
                self.pass(b',', "a comma")?;
            }
        }
        Ok(())
    }

    fn rest(&self) -> &[u8] {
        &self.object.as_bytes()[self.at..]
    }

    fn peek(&mut self) -> Option<u8> {
        self.at = self.object.len() - self.rest().trim_ascii_start().len();
        self.rest().first().copied()
    }

    fn take(&mut self, len: usize) -> Range<usize> {
        self.at += len;
        self.at - len..self.at
    }

    fn expected(&self, what: &str) -> Error {
        let found = self.object[self.at..].lines().next().unwrap_or_default();
        invalid(format_args!("expected {what} at \"{found:.20}\""))
    }

    fn pass(&mut self, sign: u8, name: &str) -> Result<()> {
        if self.peek() != Some(sign) {
            return Err(self.expected(name));
        }
        self.at += 1;
        Ok(())
    }

    fn quoted(&mut self) -> Result<Range<usize>> {
        let found = (self.peek() == Some(b'"')).then(|| quoted_len(self.rest())).flatten();
        let (len, has_escapes) = found.ok_or_else(|| self.expected("a text in double quotes"))?;
        let range = self.take(len);
        if !has_escapes {
            return Ok(range.start + 1..range.end - 1);
        }
        let start = self.text.len();
        let unescaped = serde_json::from_str::<String>(&self.object[range.clone()]);
        self.text.push_str(
            &unescaped.map_err(|_| {
                invalid(format_args!("invalid escape in {:.40}", &self.object[range]))
            })?,
        );
        Ok(start..self.text.len())
    }

    fn value(&mut self) -> Result<(Range<usize>, Kind)> {
        match self.peek() {
            Some(b'"') => return Ok((self.quoted()?, Kind::Text)),
            Some(b'{' | b'[') => {
                let len = nested_len(self.rest()).ok_or_else(|| self.expected("a value"))?;
                return Ok((self.take(len), Kind::Nested));
            }
            _ => {}
        }
        let is_part =
            |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let len = self.rest().iter().take_while(is_part).count();
        let kind = match &self.object[self.at..self.at + len] {
            "null" => Kind::Null,
            "true" | "false" => Kind::Bool,
            word if word.parse::<f64>().is_ok() => Kind::Number,
            _ => return Err(self.expected("a value")),
        };
        Ok((self.take(len), kind))
    }
}
